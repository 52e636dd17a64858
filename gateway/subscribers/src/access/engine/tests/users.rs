//! Tests logins of local users, including batch-created ones.

use super::*;
use model::Collection;
use raft_store::{DocKey, DocumentOp, Expect};
use serde_json::{Value, json};

pub(super) fn put(
    fixture: &mut Fixture,
    collection: Collection,
    key: &str,
    value: &Value,
) -> Revision {
    fixture.revision += 1;
    let (key, value) = (DocKey::Named(key.to_owned()), value.to_string().into_bytes());
    let op = DocumentOp::Put { collection, key, value, expect: Expect::Any };
    let reply = commit(&mut fixture.state, fixture.revision, Command::Documents(vec![op].into()));
    assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
    Revision(fixture.revision)
}

#[test]
fn batch_user_logs_in_until_disabled_or_expired() {
    // Cluster time is 22:13 on the 14th.
    for (is_active, last_day, is_accepted) in [
        (true, None, true),
        (false, None, false),
        (true, Some("2023-11-14"), true),
        (true, Some("2023-11-13"), false),
    ] {
        let mut fixture = Fixture::new(10);
        let batch = json!({
            "strategy": "prefix", "file": null, "prefix": "wifi", "expiration_date": last_day,
            "users": 1, "is_complete": true
        });
        let created = put(&mut fixture, Collection::RadiusBatch, "b", &batch);
        let user = json!({
            "password": "made up", "email": "", "first_name": "", "last_name": "",
            "is_active": is_active, "batch": "b", "begun": created
        });
        put(&mut fixture, Collection::RadiusUser, "wifi1", &user);
        let mut ppp_client = PppoeClient::new("made up");
        ppp_client.cfg.username = "wifi1".into();
        ppp_client.connect(&mut fixture);
        assert_eq!(ppp_client.address.is_some(), is_accepted, "{is_active} {last_day:?}");

        put(&mut fixture, Collection::RadiusUser, &MAC.to_string(), &user);
        let mut client = dhcp::client::Client::new(dhcp::client::Config::new(MAC), 7);
        let actions = client.step(dhcp::client::Event::Start, fixture.now);
        dhcp_exchange(&mut fixture, &mut client, actions);
        assert_eq!(client.address().is_some(), is_accepted, "DHCP: {is_active} {last_day:?}");
    }
}

#[test]
fn changed_rate_applies_to_running_and_new_sessions() {
    let mut fixture = Fixture::new(10);
    PppoeClient::new("right").connect(&mut fixture);
    let rate = Rate { down_bps: 50_000_000, up_bps: 10_000_000 };
    let user = fixture.state.subscriber("user").unwrap().clone();
    fixture.revision += 1;
    let changed = Command::PutSubscriber(Subscriber { rate: Some(rate), ..user });
    assert_eq!(commit(&mut fixture.state, fixture.revision, changed), Reply::Done);
    let mut other = PppoeClient::new("right");
    other.mac = MacAddr([2, 0, 0, 0, 0, 10]);
    other.connect(&mut fixture);
    let rates: Vec<_> = fixture.state.sessions().map(|session| session.effective.rate).collect();
    assert_eq!(rates, [rate, rate]);
}

#[test]
fn dhcp_client_gets_its_static_address_unless_declined() {
    for is_declined in [false, true] {
        let mut fixture = Fixture::new(200);
        let address = Ipv4Addr::new(100, 65, 0, 90);
        let (username, password) = (MAC.to_string(), Secret::new("unused"));
        let user =
            Subscriber { username, password, address: Some(address), ..Subscriber::default() };
        let decline = SessionOp::Decline { address, pool: "dhcp".into() };
        let batch = SessionBatch { group: GROUP, node: ME, epoch: EPOCH, ops: vec![decline] };
        let commands = [Command::PutSubscriber(user), Command::Sessions(batch)];
        for command in commands.into_iter().take(if is_declined { 2 } else { 1 }) {
            fixture.revision += 1;
            let reply = commit(&mut fixture.state, fixture.revision, command);
            assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
        }
        let mut client = dhcp::client::Client::new(dhcp::client::Config::new(MAC), 7);
        let actions = client.step(dhcp::client::Event::Start, fixture.now);
        dhcp_exchange(&mut fixture, &mut client, actions);
        let got = client.address().expect("bound");
        assert_eq!(got == address, !is_declined, "{got}");
    }
}

#[test]
fn a_record_without_a_password_leaves_the_login_to_radius_and_admits_nobody_itself() {
    // The login order, the router's password, and the server's answer if it is asked.
    type Answer = fn(&LoginRequest) -> LoginOutcome;
    let silent: Answer = |_| LoginOutcome::Timeout;
    let rows: [(&str, &str, Option<Answer>, bool); 5] = [
        ("local-then-radius", "the server's", Some(logins::accepted), true),
        ("local-then-radius", "", Some(silent), false),
        ("radius-then-local", "", Some(silent), false),
        ("local", "", None, false),
        ("local", "any", None, false),
    ];
    for (login, password, answer, is_online) in rows {
        let mut fixture = Fixture::with_radius(login);
        let full_name = "Dora Example".to_owned();
        let record = Subscriber { username: "dora".into(), full_name, ..Subscriber::default() };
        fixture.run(Command::PutSubscriber(record));
        let mut client = PppoeClient::new(password);
        client.cfg.username = "dora".into();
        client.connect(&mut fixture);
        if let Some(answer) = answer {
            let (id, request) = fixture.take_login();
            client.answered(&mut fixture, id, answer(&request));
        }
        assert_eq!((client.address.is_some(), client.down), (is_online, !is_online), "{login}");
    }
}
