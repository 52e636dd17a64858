//! Customer import, suspension, search and usage through the API of a running node.

use crate::support::site::Site;
use api::types::SubscriberQuery;
use api::types::local_user::{ImportReport, LocalUserQuery, UsageQuery, UserState};
use api::{ClientError, ReadLevel};

/// Imports a file that must be refused, and returns the locations of its errors.
async fn import_errors(client: &api::Client, file: &[u8]) -> Vec<String> {
    let refused = client.import_users(file.to_vec(), false).await.unwrap_err();
    let ClientError::Api { status: 422, body, .. } = refused else { panic!("{refused:?}") };
    body.errors.into_iter().map(|error| error.path).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_customer_import_is_all_or_nothing() {
    let site = Site::start(&[]).await;
    let client = site.client().await;
    let state = || site.daemon.member.get().unwrap().context.store.state();
    let before = state().subscribers().count();
    // A CSV file as the German version of Excel saves it.
    let list = b"Kunden;;;;;\r\nUser Name;Password;Download;Upload;IP;Tariff\r\nj\xfcrgen;gr\xfc\xdfe;100 Mbit/s;20M;;Gold\r\n02-00-00-00-00-AA;;;;100.64.200.7;\r\n";
    let report = client.import_users(list.to_vec(), true).await.unwrap().data;
    assert_eq!((report.added, report.dry_run, state().subscribers().count()), (2, true, before));
    let report = client.import_users(list.to_vec(), false).await.unwrap().data;
    assert_eq!((report.added, report.encoding.as_str()), (2, "windows-1252"));
    let user = state().subscriber("jürgen").unwrap().clone();
    assert_eq!((user.password.expose(), user.plan.as_str()), ("grüße", "Gold"));
    assert_eq!(user.rate.unwrap().down_bps, 100_000_000);
    assert!(state().subscriber("02:00:00:00:00:aa").is_some(), "normalised like an IPoE username");

    // A later import without rate and password columns keeps those values.
    let later = "user,note\njürgen,pays late\n02:00:00:00:00:aa,\nnew,\n";
    assert_eq!(import_errors(&client, later.as_bytes()).await, ["line 4, password"]);
    assert_eq!(state().subscriber("jürgen").unwrap().note, "", "nothing was imported");
    let report = client.import_users(later.replace("new,\n", "").into_bytes(), false).await;
    let want =
        ImportReport { changed: 1, unchanged: 1, encoding: "UTF-8".into(), ..Default::default() };
    assert_eq!(report.unwrap().data, want);
    let user = state().subscriber("jürgen").unwrap().clone();
    assert_eq!((user.password.expose(), user.note.as_str()), ("grüße", "pays late"));
    assert_eq!(user.rate.unwrap().up_bps, 20_000_000);

    let clash = "user,password,ip\na,x,100.64.200.7\nb,x,192.0.2.1\n";
    assert_eq!(import_errors(&client, clash.as_bytes()).await, ["line 3, address"]);
    let taken = client.import_users(clash.replace("192.0.2.1", "").into_bytes(), false).await;
    assert!(taken.unwrap_err().to_string().contains("\"a\""), "the error names the customer");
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
        assert!(matches!(refused, Err(ClientError::Api { status: 422, .. })), "{refused:?}");
    }
}
