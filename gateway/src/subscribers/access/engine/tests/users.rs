//! Users of a batch, who are documents, dial in like the subscribers that the cluster began with.

use super::*;
use model::Collection;
use raft_store::{DocKey, DocumentOp, Expect};
use serde_json::{Value, json};

pub(super) fn put(bench: &mut Bench, collection: Collection, key: &str, value: &Value) -> Revision {
    bench.revision += 1;
    let (key, value) = (DocKey::Named(key.to_owned()), value.to_string().into_bytes());
    let op = DocumentOp::Put { collection, key, value, expect: Expect::Any };
    let reply = commit(&mut bench.state, bench.revision, Command::Documents(vec![op].into()));
    assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
    Revision(bench.revision)
}

#[test]
fn a_user_of_a_batch_dials_in_until_it_is_shut_out_or_expires() {
    // The log's time is 22:13 on the 14th.
    for (is_active, last_day, comes_in) in [
        (true, None, true),
        (false, None, false),
        (true, Some("2023-11-14"), true),
        (true, Some("2023-11-13"), false),
    ] {
        let mut bench = Bench::new(10);
        let batch = json!({
            "strategy": "prefix", "file": null, "prefix": "wifi", "expiration_date": last_day,
            "users": 1, "is_complete": true
        });
        let begun = put(&mut bench, Collection::RadiusBatch, "b", &batch);
        let user = json!({
            "password": "made up", "email": "", "first_name": "", "last_name": "",
            "is_active": is_active, "batch": "b", "begun": begun
        });
        put(&mut bench, Collection::RadiusUser, "wifi1", &user);
        let mut dialler = Dialler::new("made up");
        dialler.cfg.username = "wifi1".into();
        dialler.dial(&mut bench);
        assert_eq!(dialler.address.is_some(), comes_in, "{is_active} {last_day:?}");
    }
}

#[test]
fn a_changed_rate_holds_from_the_next_login_on() {
    let mut bench = Bench::new(10);
    Dialler::new("right").dial(&mut bench);
    let rate = Rate { down_bps: 50_000_000, up_bps: 10_000_000 };
    let user = bench.state.subscriber("user").unwrap().clone();
    bench.revision += 1;
    let changed = Command::PutSubscriber(Subscriber { rate: Some(rate), ..user });
    assert_eq!(commit(&mut bench.state, bench.revision, changed), Reply::Done);
    let mut other = Dialler::new("right");
    other.mac = MacAddr([2, 0, 0, 0, 0, 10]);
    other.dial(&mut bench);
    let rates: Vec<_> = bench.state.sessions().map(|session| session.rate).collect();
    assert_eq!(rates, [Rate::default(), rate]);
}

#[test]
fn a_dhcp_client_gets_the_address_of_its_user_unless_that_rests() {
    for rests in [false, true] {
        let mut bench = Bench::new(200);
        let address = Ipv4Addr::new(100, 65, 0, 90);
        let (username, password) = (MAC.to_string(), Secret::new("unused"));
        let user =
            Subscriber { username, password, address: Some(address), ..Subscriber::default() };
        let decline = SessionOp::Decline { address, pool: "dhcp".into() };
        let batch = SessionBatch { group: GROUP, node: ME, epoch: EPOCH, ops: vec![decline] };
        let commands = [Command::PutSubscriber(user), Command::Sessions(batch)];
        for command in commands.into_iter().take(if rests { 2 } else { 1 }) {
            bench.revision += 1;
            let reply = commit(&mut bench.state, bench.revision, command);
            assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
        }
        let mut client = dhcp::client::Client::new(dhcp::client::Config::new(MAC), 7);
        let actions = client.step(dhcp::client::Event::Start, bench.now);
        dhcp_exchange(&mut bench, &mut client, actions);
        let got = client.address().expect("bound");
        assert_eq!(got == address, !rests, "{got}");
    }
}
