//! Tests disconnects and suspensions by operators.

use super::ipv6::{connect_subscriber, fixture as dual};
use super::*;
use ::dhcp::client::{Client, Config, Event};

impl Fixture {
    /// Ends a session and executes the engine's outputs.
    pub(super) fn end(&mut self, session: &Session, reason: DownReason) {
        self.run(Command::Disconnect { session: session.id, reason });
        self.settle();
    }

    pub(super) fn suspend(&mut self, username: &str, is_suspended: bool) {
        let known = self.state.subscriber(username).cloned();
        let user = known.unwrap_or_else(|| Subscriber {
            username: username.to_owned(),
            ..Subscriber::default()
        });
        self.run(Command::PutSubscriber(Subscriber { is_suspended, ..user }));
    }

    /// Returns the refused usernames and reasons, newest first.
    fn refused(&self) -> Vec<(String, String)> {
        self.counters.refused.list().into_iter().map(|r| (r.username, r.reason)).collect()
    }
}

/// Connects an IPoE client and returns its session, if any.
fn ipoe(fixture: &mut Fixture) -> Option<Arc<Session>> {
    let mut client = Client::new(Config::new(MAC), 7);
    let actions = client.step(Event::Start, fixture.now);
    dhcp_exchange(fixture, &mut client, actions);
    client.address().and_then(|address| fixture.state.session_by_address(address).cloned())
}

#[test]
fn disconnected_ipoe_client_is_reconnected_with_its_leases() {
    let mut fixture = dual();
    let (_, _, before) = connect_subscriber(&mut fixture, false);
    fixture.end(&before, DownReason::AdminReset);
    assert_eq!(fixture.state.sessions().len(), 0, "the pool could be deleted now");
    // A configuration commit recreates the engine.
    let clients = fixture.engine.take_clients();
    fixture.take_over();
    fixture.engine.set_clients(clients, &fixture.state, fixture.now);
    fixture.until(2_000);
    assert_eq!(fixture.state.sessions().len(), 0);
    fixture.until(4_000);
    let after = fixture.state.sessions().next().expect("reconnected").clone();
    assert_ne!(after.id, before.id);
    assert_eq!((after.address, &after.ipv6), (before.address, &before.ipv6));
    let ends = |session: &Session| match &session.kind {
        SessionKind::Dhcp(lease) => lease.expires_at,
        SessionKind::Ppp(_) | SessionKind::Static(_) => panic!("{session:?}"),
    };
    let later_ms = ends(&after).0 - ends(&before).0;
    assert!(later_ms <= 3_000, "{later_ms} ms after the client's expiry");
    // A revoked lease is not reconnected automatically.
    fixture.end(&after, DownReason::LeaseEnded);
    fixture.until(10_000);
    assert_eq!(fixture.state.sessions().len(), 0);
}

#[test]
fn an_ipv6_packet_restores_the_ipv4_lease_too() {
    let mut fixture = dual();
    let (_, _, before) = connect_subscriber(&mut fixture, false);
    fixture.end(&before, DownReason::IdleTimeout);
    fixture.take_over();
    let (src, message) =
        (MAC.link_local(), ::dhcp::nd::wire::Message::RouterSolicitation { mac: None });
    let packet =
        ::dhcp::nd::wire::Packet { src, dst: ::dhcp::nd::wire::ALL_ROUTERS, message }.encode();
    fixture.frame(&storm::frame(MAC, group().virtual_mac(), ethertype::IPV6, &packet));
    let after = fixture.state.sessions().next().expect("reconnected");
    assert_eq!((after.address, &after.ipv6), (before.address, &before.ipv6));
}

#[test]
fn a_client_that_returns_by_dhcpv4_gets_its_prefixes_back() {
    let mut fixture = dual();
    let (line, ..) = connect_subscriber(&mut fixture, false);
    let mut client =
        ::dhcp::v6::client::Client::new(::dhcp::v6::client::Config::new(ipv6::DUID.to_vec()), 7);
    line.lease(&mut fixture, &mut client, ::dhcp::v6::client::Event::Start).expect("bound");
    let before = fixture.state.sessions().next().unwrap().clone();
    fixture.end(&before, DownReason::IdleTimeout);
    let after = ipoe(&mut fixture).expect("bound");
    let delegated = |session: &Session| session.ipv6.as_ref()?.delegated;
    assert!(after.id != before.id && delegated(&before).is_some());
    assert_eq!(delegated(&after), delegated(&before));
}

#[test]
fn a_client_can_release_a_lease_without_a_session() {
    let mut fixture = Fixture::new(10);
    let mut client = Client::new(Config::new(MAC), 7);
    let actions = client.step(Event::Start, fixture.now);
    dhcp_exchange(&mut fixture, &mut client, actions);
    let session = fixture.state.sessions().next().expect("bound").clone();
    fixture.end(&session, DownReason::AdminReset);
    assert!(fixture.state.kept_lease(session.address).is_some());
    let actions = client.step(Event::Release, fixture.now);
    dhcp_exchange(&mut fixture, &mut client, actions);
    assert!(fixture.state.kept_lease(session.address).is_none());
    fixture.until(20_000);
    assert_eq!(fixture.state.sessions().len(), 0, "a session for a client that has left");
}

#[test]
fn suspended_customer_is_refused_until_resumed() {
    let mut fixture = Fixture::new(10);
    let session = ipoe(&mut fixture).expect("bound");
    fixture.suspend(&MAC.to_string().replace(':', "").to_uppercase(), true);
    fixture.end(&session, DownReason::AdminReset);
    fixture.until(20_000);
    assert_eq!(fixture.state.sessions().len(), 0, "no automatic reconnection");
    assert_eq!(ipoe(&mut fixture), None);
    assert_eq!(fixture.refused()[0], (MAC.to_string(), "suspended".to_owned()));

    fixture.suspend("user", true);
    let mut ppp_client = PppoeClient::new("right");
    ppp_client.connect(&mut fixture);
    assert!(ppp_client.address.is_none() && ppp_client.down);
    assert_eq!(fixture.refused()[0], ("user".to_owned(), "suspended".to_owned()));

    // The client still holds its lease and sends no DHCP.
    fixture.suspend(&MAC.to_string().replace(':', "").to_uppercase(), false);
    fixture.until(25_000);
    let back = fixture.state.sessions().next().expect("reconnected");
    assert_eq!(back.address, session.address);
    fixture.suspend("user", false);
    PppoeClient::new("right").connect(&mut fixture);
    assert_eq!(fixture.state.sessions().len(), 2);
}

#[test]
fn wrong_password_is_listed_as_a_refusal() {
    let mut fixture = Fixture::new(10);
    PppoeClient::new("wrong").connect(&mut fixture);
    let refused = fixture.counters.refused.list();
    let [one] = &refused[..] else { panic!("{refused:?}") };
    assert_eq!((one.username.as_str(), one.mac, one.times), ("user", MAC, 1));
    assert!(one.reason.contains("password"), "{one:?}");
}

#[test]
fn a_disconnected_client_gets_the_new_address_or_pool_of_its_customer() {
    let user = Subscriber { username: MAC.to_string(), ..Subscriber::default() };
    let with_address =
        |net| Subscriber { address: Some(Ipv4Addr::new(100, net, 0, 90)), ..user.clone() };
    let with_pool = |name: &str| Subscriber { pool: Some(name.into()), ..user.clone() };
    for (user, want_pool, is_restored) in [
        (with_address(65), "dhcp", false),
        (with_address(66), "other", false),
        (with_pool("other"), "other", false),
        (with_pool("dhcp"), "dhcp", true),
    ] {
        let mut fixture = Fixture::new(10);
        fixture.run(Command::PutPool(pool("other", GroupService::Dhcp, 66, 10)));
        fixture.take_over();
        let first = ipoe(&mut fixture).expect("bound");
        fixture.run(Command::PutSubscriber(user.clone()));
        fixture.end(&first, DownReason::AdminReset);
        fixture.until(5_000);
        assert_eq!(fixture.state.sessions().len(), usize::from(is_restored), "{user:?}");
        let next = ipoe(&mut fixture).expect("bound");
        assert_eq!((&*next.pool, next.address), (want_pool, user.address.unwrap_or(next.address)));
    }
}

#[test]
fn only_customers_get_a_session_and_removal_ends_it() {
    let mut fixture = Fixture::new(200);
    fixture.configure(&serde_json::json!({ "dhcp": { "customers_only": true } }));
    assert_eq!(ipoe(&mut fixture), None);
    assert_eq!(fixture.refused().len(), 1);
    let other = MacAddr([2, 0, 0, 0, 7, 7]).to_string();
    for name in [&other, &MAC.to_string()] {
        fixture.suspend(name, false);
    }
    let before = ipoe(&mut fixture).expect("a customer");
    for (name, left) in [(other, 1), (MAC.to_string(), 0)] {
        fixture.run(Command::RemoveSubscriber(name));
        fixture.settle();
        assert_eq!(fixture.state.sessions().len(), left);
    }
    fixture.until(10_000);
    assert_eq!(fixture.state.sessions().len(), 0, "not reconnected");
    // The client still has its lease, so a removal by mistake can be undone.
    fixture.suspend(&MAC.to_string(), false);
    fixture.until(20_000);
    assert_eq!(fixture.state.sessions().next().map(|s| s.address), Some(before.address));
}
