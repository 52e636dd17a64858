//! Subscribers whose sessions operators end, and whom they keep out.

use super::ipv6::{bench as dual, dial_in};
use super::*;
use ::dhcp::client::{Client, Config, Event};

impl Bench {
    /// Ends a session, and lets the engine do what follows from it.
    fn end(&mut self, session: &Session, reason: DownReason) {
        self.run(Command::Disconnect { session: session.id, reason });
        self.settle();
    }

    fn suspend(&mut self, username: &str, is_suspended: bool) {
        let known = self.state.subscriber(username).cloned();
        let user = known.unwrap_or_else(|| Subscriber {
            username: username.to_owned(),
            ..Subscriber::default()
        });
        self.run(Command::PutSubscriber(Subscriber { is_suspended, ..user }));
    }

    /// Names and reasons of those who were refused, the newest first.
    fn refused(&self) -> Vec<(String, String)> {
        self.counters.refused.list().into_iter().map(|r| (r.username, r.reason)).collect()
    }
}

/// The session of a new IPoE client, if it gets one.
fn ipoe(bench: &mut Bench) -> Option<Arc<Session>> {
    let mut client = Client::new(Config::new(MAC), 7);
    let actions = client.step(Event::Start, bench.now);
    dhcp_exchange(bench, &mut client, actions);
    client.address().and_then(|address| bench.state.session_by_address(address).cloned())
}

#[test]
fn an_ipoe_client_whose_session_is_ended_is_back_soon_with_its_leases() {
    let mut bench = dual();
    let (_, _, before) = dial_in(&mut bench, false);
    bench.end(&before, DownReason::AdminReset);
    assert_eq!(bench.state.sessions().len(), 0, "its pool can go now");
    // A commit makes another engine.
    let clients = bench.engine.take_clients();
    bench.take_over();
    bench.engine.set_clients(clients, &bench.state, bench.now);
    bench.until(2_000);
    assert_eq!(bench.state.sessions().len(), 0);
    bench.until(4_000);
    let after = bench.state.sessions().next().expect("it is back").clone();
    assert_ne!(after.id, before.id);
    assert_eq!((after.address, &after.ipv6), (before.address, &before.ipv6));
    let ends = |session: &Session| match &session.kind {
        SessionKind::Dhcp(lease) => lease.expires_at,
        SessionKind::Pppoe(_) | SessionKind::Static(_) => panic!("{session:?}"),
    };
    let later_ms = ends(&after).0 - ends(&before).0;
    assert!(later_ms <= 3_000, "{later_ms} ms later than its client has it");
    // Whose lease an operator ends has to ask.
    bench.end(&after, DownReason::Expired);
    bench.until(10_000);
    assert_eq!(bench.state.sessions().len(), 0);
}

#[test]
fn who_is_suspended_stays_out_until_that_ends() {
    let mut bench = Bench::new(10);
    let session = ipoe(&mut bench).expect("bound");
    bench.suspend(&MAC.to_string().replace(':', "").to_uppercase(), true);
    bench.end(&session, DownReason::AdminReset);
    bench.until(20_000);
    assert_eq!(bench.state.sessions().len(), 0, "it does not come back by itself");
    assert_eq!(ipoe(&mut bench), None);
    assert_eq!(bench.refused()[0], (MAC.to_string(), "suspended".to_owned()));

    bench.suspend("user", true);
    let mut dialler = Dialler::new("right");
    dialler.dial(&mut bench);
    assert!(dialler.address.is_none() && dialler.down);
    assert_eq!(bench.refused()[0], ("user".to_owned(), "suspended".to_owned()));

    // Its client still has its lease, and asks for nothing.
    bench.suspend(&MAC.to_string().replace(':', "").to_uppercase(), false);
    bench.until(25_000);
    let back = bench.state.sessions().next().expect("it is back");
    assert_eq!(back.address, session.address);
    bench.suspend("user", false);
    Dialler::new("right").dial(&mut bench);
    assert_eq!(bench.state.sessions().len(), 2);
}

#[test]
fn a_wrong_password_is_on_the_list_of_the_refused() {
    let mut bench = Bench::new(10);
    Dialler::new("wrong").dial(&mut bench);
    let refused = bench.counters.refused.list();
    let [one] = &refused[..] else { panic!("{refused:?}") };
    assert_eq!((one.username.as_str(), one.mac, one.times), ("user", MAC, 1));
    assert!(one.reason.contains("password"), "{one:?}");
}
