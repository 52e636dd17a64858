//! Customer import, suspension, search and usage through the API of a running node.

use crate::support::site::Site;
use api::ReadLevel;
use api::types::SubscriberQuery;
use api::types::import::{ImportQuery, ImportReport};
use api::types::local_user::{BulkRequest, LocalUserOrder, LocalUserQuery, UsageQuery, UserState};
use client::ClientError;
use std::assert_matches;

async fn import(
    client: &client::Client,
    file: &[u8],
    dry_run: bool,
) -> Result<ImportReport, ClientError> {
    let is_latin = std::str::from_utf8(file).is_err();
    let encoding = is_latin.then(|| "windows-1252".to_owned());
    let query = ImportQuery { dry_run, encoding, ..ImportQuery::default() };
    Ok(client.import_users(file.to_vec(), &query, |_| {}).await?.data)
}

/// Imports a file that must be refused, and returns the locations of its errors.
async fn import_errors(client: &client::Client, file: &[u8]) -> Vec<String> {
    let refused = import(client, file, false).await.unwrap_err();
    let ClientError::Api { status: 422, body, .. } = refused else { panic!("{refused:?}") };
    body.errors.into_iter().map(|error| error.path).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_customer_import_is_all_or_nothing() {
    let site = Site::start(&[]).await;
    site.add_plans(&["Gold"]).await;
    site.allow_unlimited().await;
    let client = site.client().await;
    let state = || site.daemon.member.get().unwrap().context.store.state();
    let before = state().subscribers().count();
    // A CSV file as the German version of Excel saves it.
    let list = b"Kunden;;;;;\r\nUser Name;Password;Download;Upload;IP;Tariff\r\nj\xfcrgen;gr\xfc\xdfe;100 Mbit/s;20M;;Gold\r\n02-00-00-00-00-AA;;;;100.64.200.7;\r\n";
    let report = import(&client, list, true).await.unwrap();
    assert_eq!((report.added, report.dry_run, state().subscribers().count()), (2, true, before));
    let report = import(&client, list, false).await.unwrap();
    assert_eq!((report.added, report.encoding.as_str()), (2, "windows-1252"));
    let user = state().subscriber("jürgen").unwrap().clone();
    assert_eq!((user.password.expose(), user.plan.as_str()), ("grüße", "Gold"));
    assert_eq!(user.rate.unwrap().down_bps, 100_000_000);
    assert!(state().subscriber("02:00:00:00:00:aa").is_some(), "normalised like an IPoE username");

    // A later import without rate and password columns keeps those values.
    let later = "user,note\njürgen,pays late\n02:00:00:00:00:aa,\nnew,\n";
    assert_eq!(import_errors(&client, later.as_bytes()).await, ["line 4, password"]);
    assert_eq!(state().subscriber("jürgen").unwrap().note, "", "nothing was imported");
    let report = import(&client, later.replace("new,\n", "").as_bytes(), false).await;
    let report = report.unwrap();
    assert_eq!((report.added, report.changed, report.unchanged), (0, 1, 1));
    assert_eq!(report.updated.first, ["jürgen (note)"]);
    assert_eq!(state().subscriber("jürgen").unwrap().rate, user.rate);

    let clash = "user,password,ip\na,x,100.64.200.7\nb,x,192.0.2.1\n";
    assert_eq!(
        import_errors(&client, clash.as_bytes()).await,
        ["line 3, address", "line 2, address"]
    );
    let taken = import(&client, clash.replace("192.0.2.1", "").as_bytes(), false).await;
    assert!(taken.unwrap_err().to_string().contains("customer 02:00:00:00:00:aa"));
    assert_eq!(state().subscribers().count(), before + 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_suspended_customer_is_disconnected_and_listed_as_suspended() {
    let site = Site::start(&[]).await;
    let client = site.client().await;
    let all = client.subscribers(&SubscriberQuery::default(), ReadLevel::Linearizable).await;
    let name = all.unwrap().data.sessions[0].username.clone();
    let done = client.set_user_state(&name, UserState::Suspended).await.unwrap().data;
    assert_eq!((done.ended, done.state), (1, UserState::Suspended));
    let again = client.set_user_state(&name, UserState::Suspended).await.unwrap().data;
    assert_eq!(again.ended, 0);
    let suspended = LocalUserQuery { state: Some(UserState::Suspended), ..Default::default() };
    let names = async || {
        let list = client.local_users(&suspended).await.unwrap().data.users;
        list.into_iter().map(|user| user.username).collect::<Vec<_>>()
    };
    assert_eq!(names().await, std::slice::from_ref(&name));
    let state = || site.daemon.member.get().unwrap().context.store.state();
    assert!(state().sessions().all(|session| session.username != name));
    client.set_user_state(&name, UserState::Active).await.unwrap();
    assert_eq!(names().await, [""; 0]);
    let trail = client.audit(&api::types::AuditQuery::default()).await.unwrap().data.audit;
    let states = trail.iter().filter(|entry| entry.action == "local_user.state");
    assert_eq!(states.count(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_is_found_by_name_address_or_mac_in_any_notation() {
    let site = Site::start(&[]).await;
    let client = site.client().await;
    let found = async |text: &str| {
        let search = Some(text.to_owned());
        let query = SubscriberQuery { search, ..SubscriberQuery::default() };
        let list = client.subscribers(&query, ReadLevel::Linearizable).await.unwrap().data;
        list.sessions.iter().map(|session| session.id.0).collect::<Vec<_>>()
    };
    let all = client.subscribers(&SubscriberQuery::default(), ReadLevel::Linearizable).await;
    let all = all.unwrap().data.sessions;
    let one = all.iter().find(|session| session.username.contains('@')).unwrap();
    let mac = one.mac_address.to_string();
    let cisco = mac.replace(':', "");
    let cisco = format!("{}.{}.{}", &cisco[..4], &cisco[4..8], &cisco[8..]);
    let searches = [
        one.username.to_uppercase(),
        one.username[..5].to_owned(),
        one.ip_address.to_string(),
        format!("{}/32", one.ip_address),
        mac.replace(':', "-").to_uppercase(),
        cisco,
    ];
    for text in searches {
        assert_eq!(found(&text).await, [one.id.0], "{text}");
    }
    let network = all[0].ip_address.octets();
    let network = format!("{}.{}.0.0/16", network[0], network[1]);
    assert_eq!(found(&network).await.len(), 2, "the others are in the other pool");
    assert_eq!(found("nobody").await, [0; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_date_ranges_are_refused() {
    let site = Site::start(&[]).await;
    let client = site.client().await;
    for (from, to) in [("2026-02-30", None), ("2026-02-02", Some("2026-02-01"))] {
        let (from, to) = (Some(from.to_owned()), to.map(str::to_owned));
        let refused = client.usage(&UsageQuery { from, to, ..UsageQuery::default() }).await;
        assert_matches!(refused, Err(ClientError::Api { status: 422, .. }));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_names_who_is_let_in_and_suspended() {
    let site = Site::start(&[]).await;
    let client = site.client().await;
    let first = "user,password,state,plan\nann,x,suspended,\nbob,x,suspended,\ncid,x,,gold\n02 00 00 00 ab 04,,,\n020000-00ab02,,,\n";
    site.add_plans(&["gold"]).await;
    assert_eq!(
        import_errors(&client, first.as_bytes()).await,
        ["line 5, plan"],
        "the hosts have no plan"
    );
    site.allow_unlimited().await;
    let report = import(&client, first.as_bytes(), false).await.unwrap();
    assert_eq!(report.let_in.first, ["cid", "02:00:00:00:ab:04", "02:00:00:00:ab:02"]);
    assert_eq!(report.suspended.count, 2);
    assert_eq!(
        client.local_user("020000-00ab02").await.unwrap().data.username,
        "02:00:00:00:ab:02"
    );

    let second = b"user,state\nann,\nbob,active\ncid,stopped\n";
    let report = import(&client, second, false).await.unwrap();
    assert_eq!(
        (report.let_in.first, report.suspended.first),
        (vec!["bob".to_owned()], vec!["cid".to_owned()])
    );
    assert_eq!(client.local_user("ann").await.unwrap().data.state, UserState::Suspended);

    assert_eq!(
        import_errors(&client, b"user,password,state\nBob,x,suspended\n").await,
        ["line 2, username"]
    );
    let twice = b"user,note\n02:00:00:00:ab:04,\n0200.0000.ab04,\n";
    assert_eq!(import_errors(&client, twice).await, ["line 3, username"]);
    let preview = ImportQuery { preview: true, ..ImportQuery::default() };
    let report = client.import_users(twice.to_vec(), &preview, |_| {}).await.unwrap().data;
    assert_eq!((report.errors.len(), report.columns.len(), report.dry_run), (1, 2, true));
}

#[tokio::test(flavor = "multi_thread")]
async fn customers_are_sorted_searched_and_changed_in_bulk() {
    let site = Site::start(&[]).await;
    let client = site.client().await;
    site.add_plans(&["a", "b", "c"]).await;
    let file = "user,password,plan,full name,phone\nx-ann,pw,b,Ann Hart,+1 555 0100\nx-bob,pw,a,,\nx-cid,pw,c,,\n";
    import(&client, file.as_bytes(), false).await.unwrap();
    let list = async |query: LocalUserQuery| {
        let list = client.local_users(&query).await.unwrap().data;
        (list.users.into_iter().map(|user| user.username).collect::<Vec<_>>().join(" "), list.total)
    };
    let search = |text: &str| LocalUserQuery { search: Some(text.into()), ..Default::default() };
    let by_plan = LocalUserQuery {
        order: Some(LocalUserOrder::Plan),
        reverse: true,
        offset: Some(1),
        ..search("x-")
    };
    assert_eq!(list(by_plan).await, ("x-ann x-bob".to_owned(), Some(3)));
    assert_eq!(list(search("555-01")).await.0, "x-ann");
    assert_eq!(list(search("hart")).await.0, "x-ann");

    let of = |names: &[&str]| BulkRequest {
        usernames: names.iter().map(|name| (*name).to_owned()).collect(),
        ..Default::default()
    };
    let mistyped = BulkRequest { plan: Some("A".to_owned()), ..of(&["x-ann", "x-bob"]) };
    assert_eq!(client.change_users(&mistyped).await.unwrap_err().code(), Some("invalid"));
    let suspend = |names| BulkRequest { state: Some(UserState::Suspended), ..of(names) };
    let refused = client.change_users(&suspend(&["x-cid", "nobody"])).await.unwrap_err();
    assert_eq!(refused.code(), Some("not_found"));
    assert_eq!(client.change_users(&suspend(&["x-ann", "x-bob"])).await.unwrap().data.changed, 2);
    let suspended = LocalUserQuery { state: Some(UserState::Suspended), ..search("x-") };
    assert_eq!(list(suspended).await.0, "x-ann x-bob");
    let state = site.daemon.member.get().unwrap().context.store.state();
    let ann = state.subscriber("x-ann").unwrap();
    assert_eq!((ann.password.expose(), &*ann.plan, &*ann.full_name), ("pw", "b", "Ann Hart"));
    client.change_users(&BulkRequest { remove: true, ..of(&["x-ann", "x-cid"]) }).await.unwrap();
    assert_eq!(list(search("x-")).await.0, "x-bob");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_imported_plan_matches_in_any_spelling_and_one_for_debtors_must_restrict() {
    let plans = serde_json::json!({ "Básico 10": { "rate_down": "10M", "rate_up": "2M" }, "isolir": {}, "morosos": { "restricted": true } });
    let site = Site::start(&[]).await;
    let client = site.client().await;
    let changes = vec![api::types::config::SetRequest { path: "plans".into(), value: plans }];
    let request = api::types::config::ApplyRequest { changes, comment: String::new() };
    client.config_apply(&request).await.unwrap();
    assert_eq!(import_errors(&client, b"user,password,plan\na,x,ISOLIR\n").await, ["line 2, plan"]);
    let file = "user,password,plan\na,x,Morosos\nb,x,BA\u{301}SICO\u{a0}10\n";
    assert_eq!(import(&client, file.as_bytes(), false).await.unwrap().unknown_plans.count, 0);
    assert_eq!(
        import(&client, b"user,plan,down,up\na,,10M,2M\n", false).await.unwrap().let_in.count,
        0
    );
    assert_eq!(client.local_user("a").await.unwrap().data.plan, "morosos");
    assert_eq!(
        import_errors(&client, b"user,password,down,up\nc,x,10M,2M\nd,x,,\n").await,
        ["line 3, plan"]
    );
    import(&client, b"user,max_sessions\nb,3\n", false).await.unwrap();
    assert_eq!(client.local_user("b").await.unwrap().data.max_sessions, Some(3));
    assert_eq!(import(&client, b"user,plan\nb,\n", false).await.unwrap().unchanged, 1);
    assert_eq!(client.local_user("b").await.unwrap().data.plan, "Básico 10");
}
