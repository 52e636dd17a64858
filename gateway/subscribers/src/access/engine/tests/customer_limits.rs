//! Tests that one account does not serve any number of households.

use super::lease_limits::Host;
use super::logins::{accepted, radius};
use super::*;
use serde_json::json;

impl Fixture {
    /// Sets the limit in a customer's record, which is added if there is none.
    pub(super) fn set_max_sessions(&mut self, username: &str, max_sessions: Option<u16>) {
        let known = self.state.subscriber(username).cloned().unwrap_or_default();
        let username = username.to_owned();
        self.run(Command::PutSubscriber(Subscriber { username, max_sessions, ..known }));
    }

    fn accept_all(&mut self) {
        for (id, request) in std::mem::take(&mut self.logins) {
            self.engine.on_login(id, accepted(&request), &self.state, self.now);
        }
    }

    /// Connects a router of `user` in its own VLAN, while those in `living` answer probes.
    fn connect_router(&mut self, number: u8, living: &mut [PppoeClient]) -> PppoeClient {
        let mut client = PppoeClient {
            mac: MacAddr([2, 0, 0, 0, 0, number]),
            vlans: Vlans { outer: number.into(), inner: 0 },
            ..PppoeClient::new("right")
        };
        client.connect(self);
        self.accept_all();
        let mut all = Vec::from_iter(living.iter_mut());
        all.push(&mut client);
        self.await_probes(&mut all);
        client
    }

    /// Lets a DHCP client try for as long as a round of probes takes. With `are_others_alive`, the sessions have traffic.
    fn tries_for_lease(&mut self, host: Host, are_others_alive: bool) -> bool {
        host.ask(self, None);
        self.accept_all();
        self.settle();
        if are_others_alive {
            self.packets_sent.fetch_add(1, Ordering::Relaxed);
        }
        self.await_probes(&mut []);
        self.deliver();
        host.gets_lease(self)
    }
}

#[test]
fn a_local_ppp_user_has_one_session_unless_its_record_or_the_configuration_allows_more() {
    // The login order, the record's limit, `per_user`, and how many of four routers get online.
    let rows = [
        ("local", None, None, 1),
        ("local", Some(3), None, 3),
        ("local", Some(3), Some(1), 3),
        ("local", Some(1), Some(3), 1),
        ("radius", None, None, 4),
        ("radius", Some(2), None, 2),
    ];
    for (login, max_sessions, per_user, online) in rows {
        let mut fixture = Fixture::new(10);
        let pppoe = json!({"sessions": {"per_user": per_user}});
        fixture.configure(&json!({"radius": radius(login), "pppoe": pppoe}));
        fixture.set_max_sessions("user", max_sessions);
        let mut routers = Vec::new();
        for number in 1..=4 {
            let router = fixture.connect_router(number, &mut routers);
            routers.push(router);
        }
        let are_up = Vec::from_iter(routers.iter().map(|one| one.address.is_some() && !one.down));
        let want = Vec::from_iter((0..4).map(|number| number < online));
        assert_eq!(are_up, want, "{login} {max_sessions:?} {per_user:?}");
        assert_eq!(fixture.state.sessions().len(), online);
    }
}

#[test]
fn a_replaced_router_takes_the_place_of_its_customers_dead_session() {
    let mut fixture = Fixture::new(10);
    fixture.set_max_sessions("user", None);
    fixture.connect_router(1, &mut []);
    let new = fixture.connect_router(2, &mut []);
    assert!(new.address.is_some() && !new.down);
    assert_eq!(Vec::from_iter(fixture.state.sessions().map(|one| one.attachment.mac)), [new.mac]);
}

#[test]
fn a_customers_mac_address_is_online_on_one_line() {
    // The record's limit, whether the first line answers, and the VLANs that are online in the end.
    let rows: [(_, _, &[u16]); 3] =
        [(None, true, &[100]), (None, false, &[200]), (Some(2), true, &[100, 200])];
    for (max_sessions, is_alive, want) in rows {
        let mut fixture = Fixture::new(10);
        fixture.configure(&json!({"dhcp": {"customers_only": true}}));
        let first = Host(100, 1, "");
        fixture.set_max_sessions(&first.mac().to_string(), max_sessions);
        assert!(first.gets_lease(&mut fixture));
        assert_eq!(fixture.tries_for_lease(Host(200, 1, ""), is_alive), want.contains(&200));
        let vlans = fixture.state.sessions().map(|session| session.attachment.vlans.outer);
        assert_eq!(Vec::from_iter(vlans), want);
        assert_eq!(first.gets_lease(&mut fixture), want.contains(&100), "the first line renews");
    }
}

#[test]
fn a_line_that_is_the_radius_account_has_one_lease_unless_the_configuration_allows_more() {
    // `radius.dhcp`, `per_circuit`, whether the first device answers, and the devices that are online in the end.
    let rows: [(_, _, _, &[u8]); 4] = [
        ("circuit-id", None, true, &[1]),
        ("circuit-id", None, false, &[2]),
        ("circuit-id", Some(2), true, &[1, 2]),
        ("mac", None, true, &[1, 2]),
    ];
    for (login, per_circuit, is_alive, want) in rows {
        let mut fixture = Fixture::new(10);
        let mut config = radius("radius");
        config["dhcp"] = json!(login);
        let dhcp = json!({"leases": {"per_circuit": per_circuit}});
        fixture.configure(&json!({"radius": config, "dhcp": dhcp}));
        assert!(fixture.tries_for_lease(Host(100, 1, "a"), true));
        fixture.tries_for_lease(Host(100, 2, "a"), is_alive);
        let devices = fixture.state.sessions().map(|session| session.attachment.mac.0[5]);
        assert_eq!(Vec::from_iter(devices), want, "{login} {per_circuit:?} {is_alive}");
        assert!(fixture.tries_for_lease(Host(100, 3, "b"), true), "another line");
    }
}
