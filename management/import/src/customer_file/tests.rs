mod formats;
mod languages;
mod offices;
mod workbooks;

use super::*;
use api::types::FieldError;
use encoding_rs::{IBM866, KOI8_R, WINDOWS_1250, WINDOWS_1251, WINDOWS_1252, WINDOWS_1254};
use std::assert_matches;

/// 2027-03-10.
const NOW: UnixMs = UnixMs(1_804_680_000_000);

fn options(pairs: serde_json::Value) -> ImportQuery {
    serde_json::from_value(pairs).unwrap()
}

fn error_line(error: &FieldError) -> String {
    format!("! {}: {}", error.path, error.message)
}

/// Describes each customer in one line, followed by the errors. A file with questions is not imported, so it has only
/// those and the errors.
fn read_with(bytes: &[u8], query: &ImportQuery) -> Vec<String> {
    let file = match CustomerFile::read(bytes, query, NOW) {
        Ok(file) => file,
        Err(ApiError::Invalid { errors }) => return errors.iter().map(error_line).collect(),
        Err(other) => panic!("{other}"),
    };
    let customer = |CustomerRow { username, request: r, plan_rate, .. }: &CustomerRow| {
        let mbps = |bps: u64| (bps as f64 / 1e6).to_string();
        let fields = [
            ("password", r.password.as_ref().map(|password| password.expose().to_owned())),
            ("down", r.rate_down.map(mbps)),
            ("up", r.rate_up.map(mbps)),
            ("address", r.address.clone()),
            ("pool", r.pool.clone()),
            ("prefix", r.prefix.clone()),
            ("routes", r.routes.as_ref().map(|routes| routes.join("+"))),
            ("plan", r.plan.clone()),
            ("plan_down", plan_rate.map(|rate| mbps(rate.down_bps))),
            ("state", r.state.map(|state| state.to_string())),
            ("name", r.full_name.clone()),
            ("phone", r.phone.clone()),
            ("email", r.email.clone()),
            ("street", r.street_address.clone()),
            ("note", r.note.clone()),
        ];
        let set = fields.into_iter().filter_map(|(name, value)| {
            value.filter(|value| !value.is_empty()).map(|value| format!(" {name}={value}"))
        });
        username.clone() + &set.collect::<String>()
    };
    let questions = file.questions.iter().map(ImportQuestion::to_error);
    let errors = questions.chain(file.errors.to_list()).map(|error| error_line(&error));
    let rows = if file.questions.is_empty() { &file.rows[..] } else { &[] };
    rows.iter().map(customer).chain(errors).collect()
}

fn read(text: &str) -> Vec<String> {
    read_with(text.as_bytes(), &ImportQuery::default())
}

/// Tables with `~` as their separator, and the customers in them.
const TABLES: &[(&str, &[&str])] = &[
    (
        "Our customers~~~~~\nName~User Name~Download~Upload~IP~Tariff\nZoë Hart~zoe@isp~100 Mbit/s~20M~100.64.0.9~gold\n~bo~~~~",
        &["zoe@isp down=100 up=20 address=100.64.0.9 plan=gold name=Zoë Hart", "bo"],
    ),
    ("username~plan~state\nann~gold~", &["ann plan=gold"]),
    (
        "name~password~service~caller-id~profile~remote-address~disabled\na~1~pppoe~~home~100.64.8.1~false\n\
         b~2~any~~home~guests~true\nc~3~l2tp~~vpn~~false",
        &[
            "a password=1 address=100.64.8.1 plan=home state=active",
            "b password=2 pool=guests plan=home state=suspended",
        ],
    ),
    (
        "user~suspended~status\na~yes~active\nb~no~restricted",
        &["a state=suspended", "b state=restricted"],
    ),
    (
        "user~expiration\na~2027-03-09\nb~09 Mar 2027 12:00\nc~March 9 2027\nd~01/02/2027\ne~0000-00-00",
        &["a state=suspended", "b state=suspended", "c state=suspended", "d state=suspended", "e"],
    ),
    ("Login~Download speed (kbps)~Upload (Mbit/s)\na~51200~10", &["a down=51.2 up=10"]),
    ("username~rate_down~rate_up\na~12345678~0", &["a down=12.345678 up=0"]),
    (
        "user~state~down~up~address~pool\na~active~30000000~5M~'-~'-",
        &["a down=30 up=5 state=active"],
    ),
    (
        "Circuit ID~Circuit Name~MAC~IPv4~IPv6~Download Min Mbps~Upload Min Mbps~Download Max Mbps~Upload Max Mbps\n\
         7~Mill Lane 2~02:00:00:00:00:07~\"100.65.5.1/32, 192.0.2.8/29\"~2001:db8:7::/56~5~1~155~20",
        &[
            "02:00:00:00:00:07 down=155 up=20 address=100.65.5.1 prefix=2001:db8:7::/56 routes=192.0.2.8/29 name=Mill Lane 2",
        ],
    ),
    (
        "id~plan~status~login~password~ipv4\n1~4~active~a~x~0.0.0.0\n2~4~stopped~b~y~\n3~4~pending~c~z~",
        &[
            "a password=x plan=4 state=active",
            "b password=y plan=4 state=suspended",
            "c password=z plan=4 state=suspended",
        ],
    ),
    (
        "username~first name~last name~phone~address~E-Mail~City\na~Ann~Hart~555 0100~2 Mill Lane~ann@example.net~Leeds",
        &["a name=Ann Hart phone=555 0100 email=ann@example.net street=2 Mill Lane, Leeds"],
    ),
    (
        "username~Address 1~Address 2~City~State~Zip\na~\"1 Oak St\nRear\"~~Tulsa~OK~74103\nb~2 Elm St~Flat 2~Waco~TX~76701",
        &[
            "a street=1 Oak St, Rear, Tulsa, OK, 74103",
            "b street=2 Elm St, Flat 2, Waco, TX, 76701",
        ],
    ),
    (
        "username~password\na~\" edge \"\nb~ plain \nc~'-x\nd~007\ne~cleartext$y\nf~*",
        &[
            "a password= edge ",
            "b password=plain",
            "c password='-x",
            "d password=007",
            "e password=y",
            "f password=*",
        ],
    ),
    (
        "id~username~attribute~op~value\n1~a~Cleartext-Password~:=~x\n2~b~User-Password~:=~y\n3~a~Auth-Type~:=~Reject\n\
         4~b~Mikrotik-Rate-Limit~=~5M/50M 8M/80M\n5~b~Framed-Route~+=~192.0.2.0/29 0.0.0.0 1\n\
         6~b~Framed-Route~+=~192.0.2.8/29\n7~b~Simultaneous-Use~:=~1",
        &[
            "a password=x state=suspended",
            "b password=y down=50 up=5 routes=192.0.2.0/29+192.0.2.8/29",
        ],
    ),
    (
        "Id~ Fullname~ Username~ Attribute~ Auth\n1~Ann Hart~a~Cleartext-Password~x",
        &["a password=x name=Ann Hart"],
    ),
];

const ROUTEROS: &str = r#"# 2027-01-05 08:00:00 by RouterOS 7.16
/ip pool
add name=guests ranges=100.64.9.2-100.64.9.9
/ppp profile
add name=home rate-limit="10M/50M 20M/80M"
/ppp secret
add comment="Mill Lane 2, \"B\"" name=a password="x y\\" profile=home \
    remote-address=100.64.8.1 service=pppoe
add disabled=yes name=b pass\
    word=\C3\A9\$
add name=office password=z service=sstp
/ip/dhcp-server/lease add address=100.65.0.7 mac-address=02:00:00:00:00:07 rate-limit=1M/2M
"#;
const CHAP_SECRETS: &str =
    "# comment\n\na * x 100.64.6.1 10240/2048\n\"b c\"\tbng 'y#z' * # left\nd * w guests\n";

/// Returns a text in each encoding and with each line ending.
pub(crate) fn variants(text: &str) -> Vec<Vec<u8>> {
    let encodings = |text: String| {
        let utf_16 = [0xfeff].into_iter().chain(text.encode_utf16()).flat_map(u16::to_le_bytes);
        let latin = WINDOWS_1252.encode(&text).0.into_owned();
        [utf_16.collect(), latin, format!("\u{feff}{text}").into_bytes(), text.into_bytes()]
    };
    ["\n", "\r\n", "\r"].into_iter().flat_map(|end| encodings(text.replace('\n', end))).collect()
}

#[test]
fn every_kind_of_list_reads_the_same_with_any_separator_encoding_and_line_ending() {
    let tables = TABLES.iter().flat_map(|(text, want)| {
        [",", ";", "\t", "|"].map(|separator| (text.replace('~', separator), *want))
    });
    let routeros: &[&str] = &[
        "a password=x y\\ address=100.64.8.1 plan=home plan_down=50 state=active note=Mill Lane 2, \"B\"",
        "b password=é$ state=suspended",
        "02:00:00:00:00:07 down=2 up=1 address=100.65.0.7 state=active",
    ];
    let secrets: &[&str] = &[
        "a password=x down=10.24 up=2.048 address=100.64.6.1",
        "b c password=y#z",
        "d password=w pool=guests",
    ];
    let others = [(ROUTEROS.to_owned(), routeros), (CHAP_SECRETS.to_owned(), secrets)];
    for (text, want) in tables.chain(others) {
        for (variant, bytes) in variants(&text).iter().enumerate() {
            assert_eq!(
                read_with(bytes, &ImportQuery::default()),
                want,
                "variant {variant} of {text}"
            );
        }
    }
}

#[test]
fn a_table_of_the_mysql_client_is_read() {
    let border = "+----+----------+--------------------+-------+";
    let text = format!(
        "{border}\n| id | username | attribute | value |\n{border}\n|  1 | a | Cleartext-Password | x |\n{border}\n"
    );
    assert_eq!(read(&text), ["a password=x"]);
}

#[test]
fn whatever_is_in_doubt_is_refused_with_the_option_that_settles_it() {
    use serde_json::json;
    let queues = "/ppp secret\nadd name=a\n/queue simple\nadd max-limit=1M/2M target=100.64.0.1";
    let rows = [
        (
            "user,download,upload\na,102400,20480",
            "--rate-unit",
            json!({"rate_unit": "kbit/s"}),
            "a down=102.4 up=20.48",
        ),
        ("user,Download (MB/s)\na,10", "--rate-unit", json!({"rate_unit": "M"}), "a down=10"),
        (
            "user,note,speed\na,,100M/20M",
            "--column 3=",
            json!({"columns": "speed=rate_down_up"}),
            "a down=100 up=20",
        ),
        (
            "user,plan,IsBlockedNow\na,,1",
            "--column 3=suspended",
            json!({"columns": "3=suspended"}),
            "a state=suspended",
        ),
        (
            "user,plan,kondisi\na,,blocked",
            "--column 3=state",
            json!({"columns": "3=state"}),
            "a state=suspended",
        ),
        (
            "user,state\na,debtor",
            "--state",
            json!({"states": "Debtor=restricted"}),
            "a state=restricted",
        ),
        ("user,state\na,lead\nb,on", "--state", json!({"states": "lead=skip"}), "b state=active"),
        (
            "user,expires\na,2027-03-10",
            "--ignore-future-expiry",
            json!({"ignore_future_expiry": true}),
            "a",
        ),
        (
            "Vertrag,Tarif\na,1",
            "--column TITLE=username",
            json!({"columns": "Vertrag=username,Tarif=plan", "plans": "1=gold"}),
            "a plan=gold",
        ),
        (
            "username,attribute,value\na,NT-Password,8846F7EAEE8FB117",
            "clear text",
            json!({"columns": "NT-Password=skip"}),
            "a",
        ),
        (queues, "a rate", json!({"columns": "queue simple max-limit=skip"}), "a state=active"),
        (
            "/ppp secret\nadd name=a comment=\\C4\\E0",
            "--encoding",
            json!({"encoding": "cp1251"}),
            "a state=active note=Да",
        ),
    ];
    for (text, advice, settled, want) in rows {
        assert!(
            read(text).iter().any(|line| line.starts_with('!') && line.contains(advice)),
            "{:?}",
            read(text)
        );
        assert_eq!(read_with(text.as_bytes(), &options(settled)), [want], "{text}");
    }
}

#[test]
fn a_code_page_is_detected_and_a_name_in_it_is_shown() {
    for (encoding, name) in [
        (WINDOWS_1250, "Łukasz Wałęsa"),
        (WINDOWS_1251, "Олег Иванов"),
        (WINDOWS_1252, "Jürgen Müller"),
    ] {
        let text = format!("username;password;name\na;x;{name}");
        let file =
            CustomerFile::read(&encoding.encode(&text).0, &ImportQuery::default(), NOW).unwrap();
        assert_eq!(file.rows[0].request.full_name.as_deref(), Some(name));
        assert!(file.warnings.first[0].contains(name), "{:?}", file.warnings);
    }
}

#[test]
fn a_guessed_encoding_is_refused_for_passwords() {
    let files = [
        (WINDOWS_1251, "user;password\nОлег;пароль", "Олег password=пароль"),
        (WINDOWS_1252, "user;password\na;süß1", "a password=süß1"),
        (WINDOWS_1252, "user;password\na;pa£s", "a password=pa£s"),
    ];
    for (encoding, text, want) in files {
        let bytes = encoding.encode(text).0;
        assert!(read_with(&bytes, &ImportQuery::default())[0].contains("--encoding"), "{text}");
        let named =
            ImportQuery { encoding: Some(encoding.name().into()), ..ImportQuery::default() };
        assert_eq!(read_with(&bytes, &named), [want]);
    }
}

#[test]
fn each_error_names_its_line() {
    let rows = [
        ("username,rate_down\nann,fast", "! line 2, rate_down: "),
        ("username,plan\n\n,gold", "! line 3, username: is missing"),
        ("username,note\nann,Mill Lane 2, top floor", "! line 2: has more cells than the header"),
        ("user,password\nann,$6$salt$0123456789abcdef", "! line 2, password: is a hash"),
        ("user,password\nann,\"open\nbob,x", "! line 2, password: has several lines"),
        ("user,expiry\nann,01/05/2027", "! line 2, expiry: \"01/05/2027\" is ambiguous"),
        ("a * x\nb * \"y", "! line 2: has an open quote"),
        ("ann,secret,100M", "! file: has no header"),
        ("ann,name,100M", "! file: has no header"),
        ("INSERT INTO radcheck VALUES (1);", "! file: is an SQL dump"),
        ("# by RouterOS 7.1\n/ip pool\nadd name=a", "! file: has no PPP secrets"),
    ];
    for (text, want) in rows {
        let lines = read(text);
        assert!(lines.last().is_some_and(|line| line.starts_with(want)), "{lines:?}");
    }
    let long = "ü".repeat(30_000);
    let lines = read(&format!("user,rate_down\n{long},{long}\n"));
    assert_matches!(&lines[..], [one] if one.len() < 400);
}

#[test]
fn a_missing_rate_and_an_empty_state_keep_their_values() {
    let rate = Some(Rate { down_bps: 100_000_000, up_bps: 20_000_000 });
    let existing =
        Subscriber { username: "a".into(), rate, is_suspended: true, ..Subscriber::default() };
    let rows = [
        ("username,rate_down\na,300M", Some((300_000_000, 20_000_000))),
        ("username,rate_down\na,", Some((100_000_000, 20_000_000))),
        ("username,rate_down,rate_up,state\na,,1M,", Some((100_000_000, 1_000_000))),
        ("username,rate_down,rate_up\na,,", Some((100_000_000, 20_000_000))),
        ("username,rate_down,rate_up,plan\na,,,gold", None),
        ("username,rate_down,rate_up\na,unlimited,unlimited", Some((0, 0))),
    ];
    for (text, want) in rows {
        let mut file = CustomerFile::read(text.as_bytes(), &ImportQuery::default(), NOW).unwrap();
        let request = &mut file.rows[0].request;
        fill_missing(request, file.present_columns, Some(&existing));
        let new = request.plan("a", Some(&existing), [].into_iter(), Default::default()).unwrap();
        assert_eq!(new.rate.map(|rate| (rate.down_bps, rate.up_bps)), want, "{text}");
        assert_eq!(api::types::local_user::LocalUser::from(&new).state, UserState::Suspended);
    }
}

#[test]
fn damaged_files_never_panic() {
    let texts = TABLES.iter().chain(formats::FILES).map(|(text, _)| text.replace('~', ","));
    for text in texts.chain([ROUTEROS.to_owned(), CHAP_SECRETS.to_owned()]) {
        for at in 0..text.len() {
            let (head, tail) = text.as_bytes().split_at(at);
            let noise = [b'"', b'\\', b'/', 0xe9, b'\n', b'='][at % 6];
            for bytes in [head.to_vec(), [head, &[noise], tail].concat()] {
                let lines = read_with(&bytes, &ImportQuery::default());
                assert!(lines.len() <= text.lines().count() + 1 + ERRORS_MAX);
            }
        }
    }
}

#[test]
fn a_password_that_a_separator_has_moved_is_neither_imported_nor_shown() {
    let files = [
        "username,name,password,state\na,Silva, J,SEKRET1",
        "username,name,password,rate_down\na,Silva, J,SEKRET1",
        "username,name,expiry,password\na,,SEKRET1",
        "username,name,password,note\na,Silva, J,SEKRET1,late",
        "username,name,password,note\na,Silva, J,SEKRET1,\nb,Bo,x,",
        "username,name,password,note,state\na,Silva, J, Jr,SEKRET1",
        "username,expiry,name,phone,password\na,SEKRET1",
        "username,name,password,note,state,phone\na,Silva,J,Jr,SEKRET1\nb,Bo,x,,active,",
        "username,name,password,note,state,phone\na,Silva, J, Jr,SEKRET1,\nb,Bo,x,,active,",
        "username,name,password,note\na,Silva,J,SEKRET1,\nb,Lima,A,SEKRET2,\nc,Bo,x,late",
        "username,name,password,note\na,Silva, J,SEKRET1,\nb,Lima, A,SEKRET2,",
    ];
    for text in files {
        let file = CustomerFile::read(text.as_bytes(), &ImportQuery::default(), NOW).unwrap();
        assert!(file.errors.to_list()[0].path.starts_with("line 2"), "{file:?}");
        assert!(!format!("{file:?}").contains("SEKRET"), "{file:?}");
    }
    let rows = Vec::from_iter((0..600).map(|n| format!("u{n},Bo,x,"))).join("\n");
    let sparse = format!("username,name,password,rate_down\n{rows}\na,Silva, J,SEKRET1");
    let file = CustomerFile::read(sparse.as_bytes(), &ImportQuery::default(), NOW).unwrap();
    assert!(!format!("{file:?}").contains("SEKRET"), "{:?}", file.columns);
    assert!(read("user,password\na,x,\nb,y,\nc,z").concat().contains("after the last column"));
    assert!(!read("user,password,note\na,x,n,\nb,y").concat().contains("more cells"));
    assert!(
        read("user,password,name,state\na,x,A,dormant7\nb,y,B,active")
            .concat()
            .contains("dormant7")
    );
    assert!(read("user,password,state\na,x,dormant7\nb,y,dormant7")[0].contains("dormant7"));
    assert_eq!(read("user,password\na,x,\nb,y,"), ["a password=x", "b password=y"]);
}
