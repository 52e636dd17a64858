//! Tests the limits on the leases of one access line.

use super::settings::configured;
use super::*;
use ::dhcp::nd::wire::{Message as NdMessage, Packet};
use ::dhcp::wire::{Message, MessageType, code};
use model::{Reservation, ReservationKey};
use serde_json::{Value, json};

/// A DHCP client: its VLAN, the end of its MAC address, and its circuit ID.
#[derive(Clone, Copy)]
pub(super) struct Host(pub(super) u16, pub(super) u8, pub(super) &'static str);

impl Host {
    pub(super) fn mac(self) -> MacAddr {
        MacAddr([2, 0, 0, 0, 0, self.1])
    }

    pub(super) fn emit(self, dst: MacAddr, ethertype: u16, payload: &[u8]) -> Vec<u8> {
        let vlans = Vlans { outer: self.0, inner: 0 };
        Frame { dst, src: self.mac(), vlans, s_tag: false, ethertype, payload }.emit()
    }

    /// Returns a DISCOVER, or the REQUEST for an offered address.
    fn frame(self, offered: Option<Ipv4Addr>) -> Vec<u8> {
        let kind = if offered.is_some() { MessageType::Request } else { MessageType::Discover };
        self.message(kind, offered)
    }

    fn message(self, kind: MessageType, offered: Option<Ipv4Addr>) -> Vec<u8> {
        let mut message = Message::from_client(kind, 7, self.mac());
        if let Some(address) = offered {
            message.options.push(code::REQUESTED_ADDRESS, &address.octets());
            message.options.push(code::SERVER_ID, &[100, 65, 0, 1]);
        }
        if !self.2.is_empty() {
            let header = [1, u8::try_from(self.2.len()).unwrap()];
            message.options.push(code::RELAY_INFO, &[&header, self.2.as_bytes()].concat());
        }
        let (src, dst, payload) = (Ipv4Addr::UNSPECIFIED, Ipv4Addr::BROADCAST, &message.encode());
        let packet = Udp4 { src, dst, src_port: 68, dst_port: 67, ttl: 64, payload }.emit();
        self.emit(MacAddr::BROADCAST, ethertype::IPV4, &packet)
    }

    /// Sends a message and returns the address in the reply.
    pub(super) fn ask(self, fixture: &mut Fixture, offered: Option<Ipv4Addr>) -> Option<Ipv4Addr> {
        let reply = fixture.frame(&self.frame(offered)).pop()?;
        let udp = Udp4::parse(Frame::parse(&reply).unwrap().payload).unwrap().unwrap();
        Some(Message::decode(udp.payload).unwrap().yiaddr).filter(|a| !a.is_unspecified())
    }

    fn answers_ipv6_probe(self, fixture: &mut Fixture) {
        let vmac = group().virtual_mac();
        let (target, mac) = (self.mac().link_local(), Some(self.mac()));
        let (router, solicited, overrides) = (false, true, true);
        let message =
            NdMessage::NeighborAdvertisement { target, router, solicited, overrides, mac };
        let packet = Packet { src: target, dst: vmac.link_local(), message }.encode();
        fixture.frame(&self.emit(vmac, ethertype::IPV6, &packet));
    }

    pub(super) fn gets_lease(self, fixture: &mut Fixture) -> bool {
        let leased = self.ask(fixture, None).and_then(|offer| self.ask(fixture, Some(offer)));
        fixture.deliver();
        leased.is_some()
    }
}

/// Returns a fixture with 249 addresses and these `dhcp.leases`.
fn with(leases: &Value) -> Fixture {
    configured(Fixture::new(250), json!({"dhcp": {"leases": leases}}))
}

/// Returns how many of 255 hosts in a VLAN get a lease.
fn take_all(fixture: &mut Fixture, vlan: u16) -> usize {
    (1..=u8::MAX).filter(|n| Host(vlan, *n, "").gets_lease(fixture)).count()
}

#[test]
fn by_default_one_vlan_cannot_take_the_last_addresses_from_its_neighbours() {
    let mut fixture = with(&json!({}));
    assert!(Host(200, 1, "").gets_lease(&mut fixture));
    assert_eq!(take_all(&mut fixture, 100), 248 - 249 / 32);
    assert!(Host(201, 1, "").gets_lease(&mut fixture));
    assert!(Host(100, 1, "").gets_lease(&mut fixture), "an existing lease continues");
    let refused = fixture.counters.refused.list();
    let listed: Vec<_> = refused.iter().map(|r| (r.interface.as_str(), r.times)).collect();
    assert_eq!(listed, [("port1.100", count(&fixture, "dhcp_drop", "lease_reserve"))]);
}

#[test]
fn a_shared_vlan_gets_every_address_unless_a_reserve_has_users() {
    let rows = [
        ("the only line", json!({}), 100, false),
        ("untagged", json!({"per_vlan": 1}), 0, true),
        ("no reserve", json!({"reserve": 0}), 100, true),
    ];
    for (what, leases, vlan, has_neighbour) in rows {
        let mut fixture = with(&leases);
        let neighbours = usize::from(has_neighbour && Host(200, 1, "").gets_lease(&mut fixture));
        assert_eq!(take_all(&mut fixture, vlan), 249 - neighbours, "{what}");
    }
}

#[test]
fn configured_limits_hold_across_a_takeover_and_free_up_when_a_lease_ends() {
    let rows = [
        (json!({"per_vlan": 2}), Host(101, 3, "a"), Host(100, 3, "b")),
        (json!({"per_circuit": 2}), Host(100, 4, "b"), Host(100, 3, "a")),
    ];
    for (leases, neighbour, third) in rows {
        let mut fixture = with(&leases);
        assert!(Host(100, 1, "a").gets_lease(&mut fixture), "{leases}");
        let session = fixture.state.sessions().next().unwrap().id;
        assert!(Host(100, 2, "a").gets_lease(&mut fixture), "{leases}");
        assert!(!third.gets_lease(&mut fixture), "{leases}");
        fixture.take_over();
        assert!(!third.gets_lease(&mut fixture), "{leases}");
        assert!(neighbour.gets_lease(&mut fixture), "{leases}");
        assert_eq!(count(&fixture, "dhcp_drop", "lease_limit"), 2, "{leases}");
        let release = SessionOp::Down { session, reason: DownReason::UserRequest };
        fixture.engine.wire.propose(Pending::Nothing, release);
        fixture.settle();
        fixture.deliver();
        assert!(third.gets_lease(&mut fixture), "{leases}");
    }
}

#[test]
fn requests_that_arrive_before_the_first_commit_do_not_exceed_a_limit() {
    for leases in [json!({"per_vlan": 2}), json!({"per_circuit": 2})] {
        let mut fixture = with(&leases);
        let hosts = [1, 2, 3, 4, 5].map(|n| Host(100, n, "a"));
        let requests = hosts.map(|host| host.frame(host.ask(&mut fixture, None)));
        requests.iter().for_each(|request| fixture.receive_frame(request));
        fixture.settle();
        assert_eq!(fixture.state.sessions().len(), 2, "{leases}");
    }
}

#[test]
fn a_client_with_a_reservation_is_exempt() {
    let mut fixture = with(&json!({"per_vlan": 1}));
    let (client, hostname) = (ReservationKey::Mac(Host(100, 3, "").mac()), String::new());
    let reservation = Reservation { client, hostname, description: String::new() };
    let reservations = [(Ipv4Addr::new(100, 65, 0, 9), reservation)].into_iter().collect();
    fixture
        .run(Command::PutPool(Pool { reservations, ..pool("dhcp", GroupService::Dhcp, 65, 250) }));
    let got = [1, 2, 3].map(|n| Host(100, n, "").gets_lease(&mut fixture));
    assert_eq!(got, [true, false, true]);
}

#[test]
fn ipv6_only_hosts_count_towards_the_limit_of_their_vlan() {
    let mut fixture = configured(ipv6::fixture(), json!({"dhcp": {"leases": {"per_vlan": 2}}}));
    for host in [1, 2, 3].map(|n| Host(100, n, "")) {
        host.answers_ipv6_probe(&mut fixture);
    }
    assert_eq!(fixture.state.sessions().len(), 2);
    assert_eq!(count(&fixture, "ipv6_drop", "lease_limit"), 1);
}

#[test]
fn a_host_that_starts_with_ipv6_gets_no_lease_beyond_the_limit_of_its_circuit() {
    let mut fixture = configured(ipv6::fixture(), json!({"dhcp": {"leases": {"per_circuit": 1}}}));
    assert!(Host(100, 1, "a").gets_lease(&mut fixture));
    for (host, gets_lease) in [(Host(100, 2, "a"), false), (Host(100, 3, "b"), true)] {
        host.answers_ipv6_probe(&mut fixture);
        assert_eq!(host.gets_lease(&mut fixture), gets_lease);
    }
}

#[test]
fn a_circuit_id_from_another_vlan_takes_a_reservation_only_from_a_silent_host() {
    let mut fixture = with(&json!({}));
    let address = Ipv4Addr::new(100, 65, 0, 9);
    let client = ReservationKey::CircuitId(b"a".to_vec());
    let reservation = Reservation { client, hostname: String::new(), description: String::new() };
    let reservations = [(address, reservation)].into_iter().collect();
    fixture
        .run(Command::PutPool(Pool { reservations, ..pool("dhcp", GroupService::Dhcp, 65, 250) }));
    let (customer, other) = (Host(100, 1, "a"), Host(200, 2, "a"));
    assert!(customer.gets_lease(&mut fixture));

    for (is_alive, holder) in [(true, customer), (false, other)] {
        assert!(!other.gets_lease(&mut fixture), "it waits for the probes");
        fixture.packets_sent.fetch_add(is_alive.into(), Ordering::Relaxed);
        fixture.await_probes(&mut []);
        assert_eq!(other.gets_lease(&mut fixture), !is_alive);
        let session = fixture.state.session_by_address(address).unwrap();
        assert_eq!(session.attachment.mac, holder.mac());
        // The refusal is remembered for a while.
        fixture.until(fixture.now.as_ms() + 11_000);
    }
}

#[test]
fn a_router_that_restarts_gets_the_address_that_its_customer_has_been_given() {
    let mut fixture = with(&json!({}));
    let (router, address) = (Host(100, 1, ""), Some(Ipv4Addr::new(100, 65, 0, 200)));
    assert!(router.gets_lease(&mut fixture));
    let username = router.mac().to_string();
    fixture.run(Command::PutSubscriber(Subscriber { username, address, ..Subscriber::default() }));
    assert!(router.gets_lease(&mut fixture));
    assert!(fixture.state.sessions().map(|session| session.address).eq(address));
}

#[test]
fn a_decline_from_another_circuit_ends_no_lease() {
    let mut fixture = with(&json!({}));
    assert!(Host(100, 1, "a").gets_lease(&mut fixture));
    let address = fixture.state.sessions().next().unwrap().address;
    for (circuit, sessions) in [("b", 1), ("a", 0)] {
        fixture.frame(&Host(100, 1, circuit).message(MessageType::Decline, Some(address)));
        assert_eq!(fixture.state.sessions().len(), sessions, "from {circuit}");
    }
}
