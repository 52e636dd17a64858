//! Lists as offices and billing systems keep them.

use super::*;
use serde_json::json;
use std::assert_matches;

fn file(text: &str) -> CustomerFile {
    CustomerFile::read(text.as_bytes(), &ImportQuery::default(), NOW).unwrap()
}

/// Returns the flags of each answer, for each question.
fn answers(text: &str) -> Vec<Vec<String>> {
    let questions = file(text).questions;
    questions
        .iter()
        .map(|question| question.answers.iter().map(ImportAnswer::flags).collect())
        .collect()
}

#[test]
fn titles_are_recognised_by_their_words() {
    for (titles, active, suspended) in [
        (
            "Service login,Service password,Tariff plan,Customer status",
            "Active",
            "Suspended (unpaid)",
        ),
        (
            "PPPoE Username (custom attribute),PPPoE-Passwort,Tarif,Vertragsstatus",
            "aktiv",
            "gesperrt",
        ),
        ("PPPoE,Senha PPPoE,Plano contratado,Status do contrato", "Ativo", "Bloqueado"),
        ("Nome utente,Password,Piano tariffario,Stato", "Attivo", "Sospeso"),
        ("KULLANICI ADI,Şifre,Tarife,Durum", "Aktif", "Askıda"),
        ("Login PPPoE,Hasło,Taryfa,Status umowy", "aktywny", "odłączony"),
        ("Логин / Login,Пароль / Password,Тариф,Активен (да/нет)", "да", "нет"),
        ("Login PPP,Mot de passe PPP,Internet plans,État", "Actif", "Ended"),
        ("pppoeUser,pppoe_pass,ServicePlan,is_blocked", "0", "1"),
        ("宽带账号,密码,套餐,状态", "正常", "停机"),
    ] {
        let got = read(&format!("{titles}\nann,x,home,{active}\nbob,y,home,{suspended}"));
        let want =
            ["ann password=x plan=home state=active", "bob password=y plan=home state=suspended"];
        assert_eq!(got, want, "{titles}");
    }
}

#[test]
fn the_login_is_that_of_pppoe() {
    for text in [
        "Name,PPPoE,Password\nAnn Hart,ann,x",
        "Account,Name,PPPoE ID,Password\n10001,Ann Hart,ann,x",
        "Username,PPPoE Username (custom attribute),Password\nportal@example.net,ann,x",
        "Login,Password,Service login,Service password\nportal,p,ann,x",
        "Portal login,Portal password,Login,Password,WiFi password\nportal,p,ann,x,w",
        "User,Username,Password\nAnn Hart,ann,x",
    ] {
        assert!(read(text)[0].starts_with("ann password=x"), "{:?}", read(text));
    }
}

#[test]
fn a_contested_or_missing_login_is_asked_for() {
    for (text, want) in [
        ("Username,Login,Password\na1,b1,x", &["--column 1=username", "--column 2=username"][..]),
        ("Name,Kennung,Password\nAnn Hart,ann,x", &["--column 2=username", "--column 1=username"]),
        ("Account,Zugang,Password\n10001,ann,x", &["--column 1=username", "--column 2=username"]),
        ("Përdoruesi,Password,Plan\nann,x,home", &["--column 1=username"]),
    ] {
        assert_eq!(answers(text)[0], want, "{text}");
    }
    let unknown = file("Përdoruesi,Fjalëkalimi,Emri\nann1,hidden1,Ann Hart\nbob2,hidden2,Bo Li");
    assert!(!format!("{:?}{:?}", unknown.columns, unknown.questions).contains("hidden"));
    assert_eq!(unknown.password_question.unwrap().answers[0].flags(), "--column 2=password");
}

#[test]
fn further_columns_are_ignored_if_the_state_is_known() {
    let text = "Username,Password,Plan,Status,State,Connection status,Monthly Fee,Install Date,Tower,Speed,Autopay,Status date\n\
        ann,x,home,Active,TX,Offline,29.90,2024-03-10,North,50/10,no,2024-01-01\n\
        bob,y,home,Blocked,OK,Online,29.90,2024-03-11,South,50/10,yes,2024-01-01\n\
        cid,z,home,Active,NM,Offline,39.90,2024-03-12,South,50/10,yes,2024-01-01";
    let want =
        ["ann password=x plan=home state=active", "bob password=y plan=home state=suspended"];
    assert_eq!(read(text)[..2], want);
    assert_eq!(file(text).columns.iter().filter(|c| c.field.as_deref() == Some("skip")).count(), 8);
}

#[test]
fn the_first_answer_keeps_debtors_out() {
    for (title, payer, debtor) in [
        ("Standing", "Good", "Suspended"),
        ("Payment status", "Paid", "Unpaid"),
        ("Gjendja", "hapur", "mbyllur"),
        ("Cut for debt", "", "x"),
        ("Prerë", "no", "yes"),
        ("Paid this month", "yes", "no"),
        ("Balance", "12.50", "-30.00"),
        ("Amount owed", "0", "30"),
        ("Paid until", "2027-04-01", "2027-02-01"),
        ("Notes", "dog in yard", "suspended since May"),
        ("Notes", "dog in yard", "CUT OFF 12/11 no payment"),
    ] {
        let text = format!(
            "Login,Password,Tower,{title}\na,x,N,{payer}\nb,y,N,{debtor}\nc,z,S,{payer}\nd,w,S,{payer}"
        );
        let file = file(&text);
        assert!(!file.questions[0].answers[0].flags().contains("skip"), "{title}");
        let debtor = file.rows.iter().find(|row| row.username == "b");
        // A value that may be a password is an error instead.
        assert!(
            debtor.is_none_or(|row| row.request.state == Some(UserState::Suspended)),
            "{title}"
        );
        assert!(debtor.is_some() || !file.errors.to_list().is_empty(), "{title}");
    }
}

#[test]
fn a_column_that_may_hold_the_plans_is_not_dropped() {
    let list = |title, plan| format!("Login,Status,{title}\na,active,{plan}\nb,active,{plan}");
    for title in ["Bundle", "Monthly Package", "Billing Plan", "Plan Type"] {
        assert_eq!(read(&list(title, "gold"))[0], "a plan=gold state=active", "{title}");
    }
    for (title, plan) in [("Pako", "Shtëpi 20M"), ("Pako", "gold"), ("Plan no", "4")] {
        assert_eq!(answers(&list(title, plan)), [["--column 3=plan", "--column 3=skip"]], "{plan}");
    }
    assert_eq!(
        answers(&list("Billing Plan,Plan Type", "gold,prepaid")),
        [["--column 3=plan", "--column 4=plan", "--column 3=skip --column 4=skip"]]
    );
}

#[test]
fn prices_and_places_are_not_taken_for_states() {
    let prices = "Login,Password,Montant\na,x,30\nb,y,45\nc,z,30";
    let places = "Login,Expiry,Location\na,2020-01-01,Hill\nb,2020-01-01,Mill\nc,2020-01-01,Hill";
    assert_eq!((answers(prices), answers(places)), (vec![], vec![]));
}

#[test]
fn a_date_that_contradicts_the_state_is_asked_about() {
    let list = |title| format!("User,Status,{title}\na,active,31.03.2024\nb,blocked,31.03.2024");
    assert_eq!(answers(&list("Expiry")), [["--column 3=expiry", "--column 3=skip"]]);
    assert_eq!(answers(&list("Vertragsende")), [["--column 3=skip", "--column 3=expiry"]]);
    let agreeing = "User,Status,Expiry\na,active,01/04/27\nb,blocked,31/01/27\nc,active,never";
    assert_eq!(read(agreeing), ["a state=active", "b state=suspended", "c state=active"]);
    assert!(file(agreeing).warnings.first[0].contains("not stored"));
}

#[test]
fn all_open_points_come_at_once_and_equal_errors_are_one() {
    let rows =
        (0..150).map(|n| format!("u{n},l{n},x,{},50,10,fast{n}\n", ["active", "late"][n % 2]));
    let text = format!(
        "Username,Login,Password,Status,Download,Upload,Expiry\n{}",
        String::from_iter(rows)
    );
    let first = Vec::from_iter(answers(&text).into_iter().map(|answers| answers[0].clone()));
    assert_eq!(first, ["--column 1=username", "--state late=suspended", "--rate-unit M"]);

    let rows = (0..150).map(|n| format!("u{n},fast{n}\n"));
    let errors = read(&format!("user,rate_down\n{}", String::from_iter(rows)));
    assert_matches!(&errors[..], [one] if one.ends_with("(likewise lines 3, 4, 5, 6, 7 and 144 more)"));
}

#[test]
fn a_list_may_mix_pppoe_and_dhcp_and_have_headings_and_totals() {
    let text = "Report,,,,\nUser:,admin,Status:,All,\nName,Username,Password,MAC,Status,IP\nNorth tower,,,,,\n\
        Total Fitness,ann,x,02:00:00:00:00:01,Active,Dynamic\nBo,-,-,02-00-00-00-00-02,Active,100.65.0.2\n\
        Name,Username,Password,MAC,Status,IP\nCid,,,,Cancelled,\nTotal: 3,,,,,\n,TOTAL,3,,,\nPrinted on 1 March";
    let want = [
        "ann password=x state=active name=Total Fitness",
        "02:00:00:00:00:02 address=100.65.0.2 state=active name=Bo",
    ];
    assert_eq!(read(text), want);
    assert_eq!(file(text).skipped, 6);

    let unnamed = "Name,Username,Password,Plan\nAnn,ann,x,home\nBo,,,home";
    assert_eq!(answers(unnamed), [["--skip-unnamed"]]);
    assert_eq!(read_with(unnamed.as_bytes(), &options(json!({ "skip_unnamed": true }))).len(), 1);
    assert!(
        read("Username,Password,Plan\nann,x,home\nNorth tower,,\nbob,y,home")[0]
            .contains("is a heading")
    );
}

#[test]
fn titles_reveal_other_code_pages() {
    for (encoding, text) in [
        (WINDOWS_1250, "Login;Hasło;Status\na;z;odłączony"),
        (WINDOWS_1254, "Kullanıcı Adı;Şifre;Durum\na;s;Askıda"),
    ] {
        assert_eq!(read_with(&encoding.encode(text).0, &ImportQuery::default()), read(text));
    }
}

fn read_as(text: &str, columns: &str) -> Vec<String> {
    read_with(text.as_bytes(), &options(json!({ "columns": columns })))
}

#[test]
fn a_position_never_moves_the_header() {
    let numbered = "No,Contract,Password\n1,c1,x\n2,c2,y";
    assert_eq!(read_as(numbered, "2=username"), ["c1 password=x", "c2 password=y"]);
    let titled = "List of 2027\nKodi,Password,Plan\nc1,x,home";
    assert_eq!(read_as(titled, "1=username"), ["c1 password=x plan=home"]);
    let bare = "c1,x,active\nann,secret,active";
    assert_eq!(read_as(bare, "1=username,2=password,3=state").len(), 2);
    assert_eq!(read_as("Login,Kodi\nann,x", "2=password"), ["ann password=x"]);
}

#[test]
fn a_further_column_is_asked_about_only_if_it_blocks_an_active_customer() {
    for (title, payer, debtor, field) in [
        ("Billing Status", "Active", "Suspended", "state"),
        ("Contract Status", "Active", "Expired", "state"),
        ("Status Financeiro", "Em dia", "Bloqueado", "state"),
        ("Servicio", "Activo", "Cortado", "state"),
        ("Access", "", "Suspended", "state"),
        ("Moroso", "No", "Yes", "suspended"),
        ("On Hold", "No", "Yes", "suspended"),
        ("is_deleted", "0", "1", "suspended"),
        ("Paid Until", "2027-04-01", "2027-02-01", "expiry"),
    ] {
        let list = |state| {
            format!("Login,Plan,Status,{title}\na,home,Active,{payer}\nb,home,{state},{debtor}")
        };
        let want = [[format!("--column 4={field}"), "--column 4=skip".to_owned()]];
        assert_eq!(answers(&list("Active")), want, "{title}");
        assert_eq!(file(&list("Active")).rows[1].request.state, Some(UserState::Suspended));
        assert_eq!(read_as(&list("Active"), "4=skip")[1], "b plan=home state=active");
        assert!(answers(&list("Blocked")).is_empty(), "{title}");
    }
}

#[test]
fn a_state_with_two_meanings_is_not_guessed() {
    let list = |title, most, one| format!("Login,{title}\na,{most}\nb,{most}\nc,{one}");
    let proposed = |text: String| Vec::from_iter(answers(&text).into_iter().map(|a| a[0].clone()));
    assert_eq!(proposed(list("Status", "0", "1")), ["--state 0=suspended", "--state 1=suspended"]);
    assert_eq!(
        proposed(list("Status", "Connected", "Disconnected")),
        ["--state disconnected=suspended"]
    );
    assert!(proposed(list("Status", "1", "0")).is_empty());
    assert!(proposed(list("Enabled", "0", "1")).is_empty());
    assert!(proposed(list("Status", "Active", "Disconnected")).is_empty());
}

#[test]
fn the_address_list_of_one_secret_is_named() {
    let text = "/ppp profile\nadd name=p address-list=aviso\n/ppp secret\nadd name=a password=x\n\
        add name=b password=y profile=p";
    assert_eq!(answers(text)[0][0], "--state aviso=suspended");
}

#[test]
fn the_customers_under_a_heading_of_debtors_are_kept_out() {
    for text in [
        "Name,Login,Plan\nAnn,a,home\nSUSPENDED CUSTOMERS,,\nBob,b,home",
        "Login,Name,Plan\na,Ann,home\nDisconnected,,\nb,Bob,home",
        "Name,Login,Status\nAnn,a,Active\nDebtors,,\nBob,b,Active",
        "Suspended customers\nName,Login,Plan\nBob,b,home\nActive,,\nAnn,a,home",
    ] {
        assert_eq!(answers(text)[0], ["--column 4=state", "--column 4=skip"], "{text}");
        let mut rows = file(text).rows;
        rows.retain(|row| row.request.state != Some(UserState::Suspended));
        assert_matches!(&rows[..], [one] if one.username == "a", "{text}");
    }
}

#[test]
fn a_sign_or_a_date_with_two_readings_first_suspends_in_both() {
    let want = ["a state=suspended", "b state=suspended", "c"];
    let balances = "Login,Balance,Note\na,-20,\nb,150,\nc,0,";
    assert_eq!(answers(balances)[0][0], "--column 2=amount");
    assert_eq!(read_as(balances, "2=amount"), want);

    let dates = "Login,Expiry\na,01/05/2027\nb,05/01/2027\nc,";
    assert_eq!(answers(dates)[0][0], "--column 2=expiry_earlier");
    assert_eq!(read_as(dates, "2=expiry_earlier"), want);
    for (columns, want) in [
        ("2=expiry_dmy", ["a", "b state=suspended", "c"]),
        ("2=expiry_mdy", ["a state=suspended", "b", "c"]),
    ] {
        let query = options(json!({ "columns": columns, "ignore_future_expiry": true }));
        assert_eq!(read_with(dates.as_bytes(), &query), want);
    }
}

#[test]
fn the_likeliest_login_is_proposed() {
    for (text, want) in [
        ("S/N,Client ID,Password,Plan\n1,ann1,x,home\n2,bob2,y,home", "--column 2=username"),
        ("id,password,disable,deposit\na,x,0,10\nb,y,1,-100", "--column 1=username"),
        ("Rruga,Llogaria,Password\nQ1,ann,x\nQ3,bob,y", "--column 2=username"),
        ("Llogaria,City,Password\nann1,Ames,x\nbob2,Boone,y", "--column 1=username"),
        ("Name,Account,Password\nAnn,ann1,x\nBob,bob2,y", "--column 2=username"),
        ("No,Nama,Secret,Password\n1,Ann Lee,ann,x\n2,Bob Ray,bob,y", "--column 3=username"),
    ] {
        assert_eq!(answers(text)[0][0], want, "{text}");
    }
}

#[test]
fn a_dhcp_customer_is_stored_under_its_mac_address() {
    let dhcp = "Login,Password,MAC,Connection Type\na,x,02:00:00:00:00:01,DHCP";
    let mixed = format!("{dhcp}\nb,y,02:00:00:00:00:02,PPPoE");
    assert_eq!(read(&mixed), ["02:00:00:00:00:01", "b password=y"]);
    assert_eq!(answers(dhcp), [["--column 4=service", "--column 4=skip"]]);
}

#[test]
fn traffic_beside_a_plan_is_no_rate() {
    assert_eq!(read("Login,Plan,Download,Upload\na,home,3.7 GB,512 MB"), ["a plan=home"]);
}

#[test]
fn the_ordinary_states_of_billing_systems_need_no_answer() {
    for (active, suspended) in [
        ("Live", "Ceased"),
        ("Actief", "Opgezegd"),
        ("فعال", "منتهي"),
        ("正常", "欠费停机"),
        ("Gratis", "Dado de baja"),
        ("Действующий", "Финансовая блокировка"),
        ("Đang sử dụng", "Hết hạn"),
    ] {
        let got = read(&format!("Login,Status\na,{active}\nb,{suspended}"));
        assert_eq!(got, ["a state=active", "b state=suspended"], "{suspended}");
    }
    let access = "Login,Ativo,Status acesso\na,Sim,Ativo\nb,Sim,Bloqueio Automático";
    assert_eq!(read(access), ["a state=active", "b state=suspended"]);
}

#[test]
fn the_value_of_ordinary_customers_is_proposed_as_active() {
    for (states, want) in [
        (["Residential", "Residential", "Blocked"], "--state residential=active"),
        (["clients", "clients", "clients"], "--state clients=active"),
        (["Unpaid", "Unpaid", "Unpaid"], "--state unpaid=suspended"),
        (["Unpaid", "Unpaid", "Blocked"], "--state unpaid=suspended"),
        (["aviso", "Active", "Blocked"], "--state aviso=suspended"),
        (["aviso", "", "Blocked"], "--state aviso=suspended"),
        (["hapur", "hapur", "mbyllur"], "--state hapur=suspended"),
    ] {
        let [a, b, c] = states;
        assert_eq!(answers(&format!("Login,Status\na,{a}\nb,{b}\nc,{c}"))[0][0], want);
    }
}

#[test]
fn a_fixed_address_is_found_under_a_describing_title() {
    for title in ["Dedicated IP", "Public IP", "IP Pública", "Framed IP", "WAN IP address"] {
        let text = format!("Login,Status,Address,{title}\na,on,,192.0.2.9\nb,on,,");
        assert_eq!(read(&text), ["a address=192.0.2.9 state=active", "b state=active"], "{title}");
    }
    assert_eq!(read("Login,Note,Public IP\na,,192.0.2.9\nb,,192.0.2.9"), ["a", "b"]);
    assert_eq!(
        read("Login,Public IP,Customer IP\na,192.0.2.9,100.64.0.9"),
        ["a address=100.64.0.9"]
    );
}

#[test]
fn a_formula_that_only_quotes_a_text_is_that_text() {
    let text = "Login,Password\n\"=\"\"00123\"\"\",=\"0456\"\nb,=x";
    assert_eq!(read(text), ["00123 password=0456", "b password==x"]);
}

#[test]
fn a_tier_is_the_plan_for_lack_of_another() {
    assert_eq!(read("Login,Note,Tier\na,,Gold"), ["a plan=Gold"]);
    assert_eq!(read("Login,Tier,Service plan\na,Gold,home"), ["a plan=home"]);
}
