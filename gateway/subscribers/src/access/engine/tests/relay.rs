//! Tests clients behind a DHCP relay agent, and spoofed relays.

use super::statics::arp;
use super::*;
use dataplane::SessionEntry;
use dhcp::nd::wire::{Message, Packet};
use dhcp::v6::Relayed;
use dhcp::v6::client::{Action, Client, Config, Event};
use dhcp::v6::wire::{ALL_SERVERS, Options, SERVER_PORT, code};
use ether::Udp6;
use model::{Ipv6Net, Line, PoolIpv6, Relay};
use std::net::Ipv6Addr;

const ROUTER: MacAddr = MacAddr([2, 0, 0, 0, 9, 1]);
const SECOND_ROUTER: MacAddr = MacAddr([2, 0, 0, 0, 9, 2]);
/// The relay's address in its clients' network. `SERVER` is the group's address in the relay's network.
const AGENT: Ipv4Addr = Ipv4Addr::new(100, 66, 0, 1);
const SERVER: Ipv4Addr = Ipv4Addr::new(100, 65, 0, 1);

/// Adds a pool behind two relays, whose name sorts first.
fn fixture() -> Fixture {
    let mut fixture = Fixture::new(10);
    let relay = |mac| Relay { line: Line { port: PORT, vlans: Vlans::NONE }, mac: Some(mac) };
    let second = Ipv4Addr::new(100, 66, 0, 200);
    let relays = [(AGENT, relay(ROUTER)), (second, relay(SECOND_ROUTER))].into();
    let ipv6 = Some(Box::new(PoolIpv6 {
        links: None,
        addresses: super::ipv6::net("2001:db8:0:66::1:0/112"),
        delegated: super::ipv6::net("2001:db8:7600::/40"),
        delegated_len: 56,
        dns: vec![],
    }));
    fixture.run(Command::PutPool(Pool {
        relays,
        ipv6,
        ..pool("behind", GroupService::Dhcp, 66, 10)
    }));
    fixture.take_over();
    fixture
}

/// Forwards a client's message through a router, which relays broadcasts and routes the rest.
fn through(router: MacAddr, action: &dhcp::client::Action) -> Option<Vec<u8>> {
    let dhcp::client::Action::Send { payload, src_ip, dst_ip, .. } = action else { return None };
    let mut payload = payload.clone();
    let (mut src, mut dst, mut src_port) = (*src_ip, *dst_ip, 68);
    if dst_ip.is_broadcast() {
        payload[24..28].copy_from_slice(&AGENT.octets());
        (src, dst, src_port) = (AGENT, SERVER, 67);
    }
    let packet = Udp4 { src, dst, src_port, dst_port: 67, ttl: 63, payload: &payload }.emit();
    let dst = group().virtual_mac();
    let (vlans, s_tag, ethertype) = (Vlans::NONE, false, ethertype::IPV4);
    Some(Frame { dst, src: router, vlans, s_tag, ethertype, payload: &packet }.emit())
}

fn exchange(
    fixture: &mut Fixture,
    client: &mut dhcp::client::Client,
    mut actions: Vec<dhcp::client::Action>,
) {
    while !actions.is_empty() {
        let frames = actions.iter().filter_map(|action| through(ROUTER, action));
        let answers: Vec<_> = frames.flat_map(|frame| fixture.frame(&frame)).collect();
        actions.clear();
        for answer in &answers {
            let frame = Frame::parse(answer).unwrap();
            let udp = Udp4::parse(frame.payload).unwrap().unwrap();
            assert_eq!(
                (frame.dst, udp.src),
                (ROUTER, SERVER),
                "to the router, from our own address"
            );
            actions.extend(client.step(dhcp::client::Event::Message(udp.payload), fixture.now));
        }
    }
}

fn bound(fixture: &mut Fixture, mac: MacAddr) -> dhcp::client::Client {
    let mut client = dhcp::client::Client::new(dhcp::client::Config::new(mac), 7);
    let actions = client.step(dhcp::client::Event::Start, fixture.now);
    exchange(fixture, &mut client, actions);
    client
}

#[test]
fn relayed_client_leases_and_renews_after_failover() {
    let mut fixture = fixture();
    let mut client = bound(&mut fixture, MAC);
    let address = client.address().expect("bound");
    assert_eq!(address.octets()[..2], [100, 66]);
    let other = bound(&mut fixture, MacAddr([2, 0, 0, 0, 0, 10])).address().expect("bound");
    assert_ne!(other, address);
    let attachment_of = Attachment { port: PORT, vlans: Vlans::NONE, mac: ROUTER };
    for address in [address, other] {
        let session = fixture.state.session_by_address(address).expect("committed");
        assert_eq!(
            SessionEntry::from(&**session).attachment,
            attachment_of,
            "by the router's address"
        );
        assert_ne!(session.attachment.mac, ROUTER, "and known by its own");
    }

    let before = fixture.state.session_by_address(address).unwrap().clone();
    fixture.take_over();
    fixture.now = client.deadline().expect("T1");
    let actions = client.step(dhcp::client::Event::Deadline, fixture.now);
    exchange(&mut fixture, &mut client, actions);
    let after = fixture.state.session_by_address(address).expect("still up");
    assert_eq!((after.id, after.station()), (before.id, attachment_of));
    assert!(after.modified > before.modified, "the renewal is in the log");
}

#[test]
fn spoofed_relay_agent_is_ignored() {
    let mut fixture = fixture();
    let client = bound(&mut fixture, MAC);
    let before = fixture.state.session_by_address(client.address().unwrap()).unwrap().clone();
    // The attacker claims to relay for an existing client and for an invented one.
    for victim in [MAC, MacAddr([2, 0, 0, 0, 0, 77])] {
        let mut forged = dhcp::client::Client::new(dhcp::client::Config::new(victim), 9);
        let actions = forged.step(dhcp::client::Event::Start, fixture.now);
        for posing in [MacAddr([2, 0, 0, 0, 0, 66]), victim] {
            let frame = through(posing, &actions[0]).expect("a DISCOVER");
            assert_eq!(fixture.frame(&frame), Vec::<Vec<u8>>::new());
        }
    }
    assert_eq!(count(&fixture, "dhcp_drop", "untrusted_relay"), 4);
    assert_eq!(fixture.state.session(before.id), Some(&before));
    assert_eq!(fixture.state.sessions().len(), 1);
}

#[test]
fn on_a_direct_network_only_a_bound_relay_agent_speaks_for_other_mac_addresses() {
    use dhcp::wire::{Message, MessageType};
    let (none, agent) = (Ipv4Addr::UNSPECIFIED, Ipv4Addr::new(100, 65, 0, 200));
    let (access_node, host) = (MacAddr([2, 0, 0, 0, 8, 1]), MacAddr([2, 0, 0, 0, 0, 66]));
    // The sender, `giaddr`, `ciaddr`, the MAC address to which `agent` is bound, and the drop.
    let rows = [
        (host, none, agent, None, Some("hardware_address_mismatch")),
        (host, agent, none, None, Some("untrusted_relay")),
        (host, agent, none, Some(access_node), Some("untrusted_relay")),
        (ROUTER, agent, none, Some(access_node), Some("untrusted_relay")),
        (access_node, agent, none, Some(access_node), None),
    ];
    for (n, (sender, giaddr, ciaddr, mac, drop)) in rows.into_iter().enumerate() {
        let mut fixture = fixture();
        let fixed = model::StaticSession { mac, line: None, allowed: true };
        let put =
            raft_store::PutStatic { group: GROUP, address: agent, fixed, rate: None, seen: None };
        fixture.run(Command::PutStatic(put));
        let discover = Message::from_client(MessageType::Discover, 7, MAC);
        let payload = &Message { giaddr, ciaddr, ..discover }.encode();
        let packet =
            Udp4 { src: agent, dst: SERVER, src_port: 67, dst_port: 67, ttl: 64, payload }.emit();
        let replies =
            fixture.frame(&storm::frame(sender, group().virtual_mac(), ethertype::IPV4, &packet));
        assert_eq!(replies.len(), usize::from(drop.is_none()), "row {n}");
        if let Some(label) = drop {
            assert_eq!(count(&fixture, "dhcp_drop", label), 1, "row {n}");
        }
    }
}

#[test]
fn relayed_subscriber_moves_only_between_trusted_relays() {
    let mut fixture = fixture();
    let address = bound(&mut fixture, MAC).address().expect("bound");
    let attachment_of = |mac| Attachment { port: PORT, vlans: Vlans::NONE, mac };
    let station = |fixture: &Fixture| fixture.state.session_by_address(address).unwrap().station();
    fixture.unknown_source(address, attachment_of(MacAddr([2, 0, 0, 0, 0, 66])));
    assert_eq!(station(&fixture), attachment_of(ROUTER));
    assert_eq!(count(&fixture, "source_refused", "held_by_another"), 1);
    fixture.unknown_source(address, attachment_of(SECOND_ROUTER));
    assert_eq!(station(&fixture), attachment_of(SECOND_ROUTER));
}

#[test]
fn relay_address_gets_no_arp_reply_and_direct_clients_use_their_own_pool() {
    let mut fixture = fixture();
    let wan = Ipv4Addr::new(100, 65, 0, 9);
    assert_eq!(
        arp_replies(fixture.frame(&arp(ROUTER, wan, SERVER))).len(),
        1,
        "the router resolves the gateway"
    );
    assert_eq!(fixture.frame(&arp(MAC, wan, AGENT)).len(), 0);
    let mut client = dhcp::client::Client::new(dhcp::client::Config::new(MAC), 7);
    let actions = client.step(dhcp::client::Event::Start, fixture.now);
    dhcp_exchange(&mut fixture, &mut client, actions);
    assert_eq!(client.address().map(|a| a.octets()[1]), Some(65));
}

fn ipv6_frame(src: MacAddr, payload: &[u8]) -> Vec<u8> {
    let (dst, vlans) = (group().virtual_mac(), Vlans::NONE);
    Frame { dst, src, vlans, s_tag: false, ethertype: ethertype::IPV6, payload }.emit()
}

/// A DHCPv6 relay agent that states its client's MAC address.
#[derive(Clone, Copy)]
struct Agent6 {
    router: MacAddr,
    client: MacAddr,
    server: Ipv6Addr,
}

const AGENT6: Agent6 = Agent6 { router: ROUTER, client: MAC, server: ALL_SERVERS };

impl Agent6 {
    /// Relays a client's message and returns the replies.
    fn relay(self, fixture: &mut Fixture, payload: &[u8]) -> Vec<Vec<u8>> {
        let mut options = Options::default();
        options.push(code::CLIENT_LINK_LAYER, &[&[0, 1], &self.client.0[..]].concat());
        let (link, peer) = ("2001:db8:0:66::1".parse().unwrap(), "fe80::77".parse().unwrap());
        let relays = vec![dhcp::v6::Relay { hop_count: 0, link, peer, options }];
        let payload = &Relayed { relays, ..Relayed::decode(payload).unwrap() }.encode_forward();
        let (src, src_port, dst_port) = (self.router.link_local(), SERVER_PORT, SERVER_PORT);
        let packet = Udp6 { src, dst: self.server, src_port, dst_port, hop_limit: 8, payload };
        let unwrap = |bytes: Vec<u8>| {
            let frame = Frame::parse(&bytes).unwrap();
            let udp = Udp6::parse(frame.payload).unwrap().unwrap();
            assert_eq!((frame.dst, udp.dst, udp.dst_port), (self.router, src, SERVER_PORT));
            assert!(self.server.is_multicast() || udp.src == self.server, "from {}", udp.src);
            Relayed::decode(udp.payload).unwrap().message.encode()
        };
        fixture.frame(&ipv6_frame(self.router, &packet.emit())).into_iter().map(unwrap).collect()
    }

    /// Runs a client until it is silent. Returns the prefix that it has bound.
    fn lease(
        self,
        fixture: &mut Fixture,
        client: &mut Client,
        event: Event<'_>,
    ) -> Option<Ipv6Net> {
        let mut actions = client.step(event, fixture.now);
        while let Some(action) = actions.pop() {
            match action {
                Action::Send(payload) => {
                    for reply in self.relay(fixture, &payload) {
                        actions.extend(client.step(Event::Message(&reply), fixture.now));
                    }
                }
                Action::Bound { address, prefix, .. } => return address.and(prefix),
                Action::Lost => {}
            }
        }
        None
    }

    fn start(self, fixture: &mut Fixture) -> (Client, Option<Ipv6Net>) {
        let mut client = Client::new(Config::new(vec![0, 2, 0, 0, 0, 9, self.client.0[5]]), 7);
        let prefix = self.lease(fixture, &mut client, Event::Start);
        (client, prefix)
    }
}

#[test]
fn relayed_clients_get_their_own_prefixes_and_renew_through_the_second_router_after_failover() {
    let mut fixture = fixture();
    let neighbour = MacAddr([2, 0, 0, 0, 0, 10]);
    let addresses = [MAC, neighbour].map(|mac| bound(&mut fixture, mac).address().expect("bound"));
    let (mut client, prefix) = AGENT6.start(&mut fixture);
    let server = "2001:db8:0:66::1:1".parse().unwrap();
    let (_, other) = Agent6 { client: neighbour, server, ..AGENT6 }.start(&mut fixture);
    for (prefix, address) in [prefix, other].into_iter().zip(addresses) {
        let session = fixture.state.session_by_ipv6(prefix.expect("bound").address());
        assert_eq!(session.map(|session| session.address), Some(address));
    }
    assert_eq!(fixture.deliver(), Vec::<Vec<u8>>::new(), "no router advertisements");

    fixture.take_over();
    fixture.now = client.deadline().expect("T1");
    let second = Agent6 { router: SECOND_ROUTER, ..AGENT6 };
    assert_eq!(second.lease(&mut fixture, &mut client, Event::Deadline), prefix);
}

#[test]
fn relayed_dhcpv6_needs_a_trusted_router_a_session_and_our_address() {
    let mut fixture = fixture();
    let address = bound(&mut fixture, MAC).address().expect("bound");
    let stranger = MacAddr([2, 0, 0, 0, 0, 66]);
    let agents = [
        Agent6 { router: stranger, ..AGENT6 },
        Agent6 { router: MAC, ..AGENT6 },
        Agent6 { client: stranger, ..AGENT6 },
        Agent6 { server: "2001:db8:ffff::547".parse().unwrap(), ..AGENT6 },
    ];
    for agent in agents {
        let mut client = Client::new(Config::new(super::ipv6::DUID.to_vec()), 7);
        let actions = client.step(Event::Start, fixture.now);
        let [Action::Send(solicit)] = &actions[..] else { panic!("{actions:?}") };
        assert_eq!(agent.relay(&mut fixture, solicit), Vec::<Vec<u8>>::new());
    }
    assert_eq!(count(&fixture, "dhcpv6_drop", "no_session"), 1);
    assert_eq!(count(&fixture, "dhcpv6_drop", "other_server"), 1);
    let session = fixture.state.session_by_address(address).unwrap();
    assert_eq!(session.ipv6.as_ref().map(|ipv6| ipv6.delegated), Some(None));
}

#[test]
fn a_trusted_router_resolves_the_ipv6_gateway_without_a_session() {
    let mut fixture = fixture();
    let target = group().virtual_mac().link_local();
    for (src, replies) in [(ROUTER, 1), (MAC, 0)] {
        let message = Message::NeighborSolicitation { target, mac: Some(src) };
        let packet = Packet { src: src.link_local(), dst: target, message }.encode();
        assert_eq!(fixture.frame(&ipv6_frame(src, &packet)).len(), replies, "{src}");
    }
    assert_eq!(fixture.state.sessions().len(), 0);
}

#[test]
fn a_routed_client_without_dhcpv4_gets_a_session_that_its_later_lease_joins() {
    let mut fixture = fixture();
    fixture.configure(&serde_json::json!({"dhcp": {"routed_ipv6_only": true}}));
    let (mut client, prefix) = AGENT6.start(&mut fixture);
    assert_eq!(prefix, None, "its first message only creates the session");
    fixture.now = client.deadline().expect("a retransmission");
    let prefix = AGENT6.lease(&mut fixture, &mut client, Event::Deadline).expect("bound");
    let session = fixture.state.session_by_ipv6(prefix.address()).unwrap().clone();
    assert_eq!((&*session.pool, session.station().mac), ("behind", ROUTER));
    assert_eq!(bound(&mut fixture, MAC).address(), Some(session.address));
    assert_eq!(Vec::from_iter(fixture.state.sessions().map(|session| session.id)), [session.id]);
}

/// RFC 6221 §6.1: the access node keeps the client's addresses, and adds an Interface-Id.
#[test]
fn a_lightweight_relay_agent_names_the_line_of_an_ipv6_only_host() {
    let mut fixture = ipv6::fixture();
    let server = serde_json::json!({"address": "192.0.2.10", "secret": "shared with it"});
    fixture.set_radius(
        &serde_json::json!({"dhcp": "circuit-id", "authentication": {"servers": {"a": server}}}),
    );
    let actions = Client::new(Config::new(ipv6::DUID.to_vec()), 7).step(Event::Start, fixture.now);
    let [Action::Send(solicit)] = &actions[..] else { panic!("{actions:?}") };
    let (mut options, src) = (Options::default(), ipv6::link_local());
    options.push(code::INTERFACE_ID, b"olt 1/7");
    let relays =
        vec![dhcp::v6::Relay { hop_count: 0, link: Ipv6Addr::UNSPECIFIED, peer: src, options }];
    let payload = &Relayed { relays, ..Relayed::decode(solicit).unwrap() }.encode_forward();
    let packet = Udp6 {
        src,
        dst: ALL_SERVERS,
        src_port: SERVER_PORT,
        dst_port: SERVER_PORT,
        hop_limit: 1,
        payload,
    };
    let frame = ipv6_frame(MAC, &packet.emit());
    fixture.frame(&frame);
    let (id, request) = fixture.take_login();
    let grant = Box::new(Grant { authorisation: request.names, ..Grant::default() });
    fixture.engine.on_login(id, LoginOutcome::Accepted(grant), &fixture.state, fixture.now);
    fixture.settle();
    fixture.reply_to_probe();
    let session = fixture.state.sessions().next().expect("a session");
    assert_eq!((session.account(), &*session.agent_ids().circuit_id), ("olt 1/7", "olt 1/7"));
    let replies = fixture.frame(&frame);
    let reply = Udp6::parse(Frame::parse(&replies[0]).unwrap().payload).unwrap().unwrap();
    let relay = &Relayed::decode(reply.payload).unwrap().relays[0];
    assert_eq!(
        (reply.dst, reply.dst_port, relay.options.get(code::INTERFACE_ID)),
        (src, SERVER_PORT, Some(&b"olt 1/7"[..]))
    );
}

#[test]
fn a_lightweight_relay_names_the_line_of_a_session_that_has_none() {
    let mut fixture = super::ipv6::fixture();
    fixture.host();
    let mut client = Client::new(Config::new(super::ipv6::DUID.to_vec()), 7);
    let actions = client.step(Event::Start, fixture.now);
    let [Action::Send(solicit)] = &actions[..] else { panic!("{actions:?}") };
    for line in ["olt1 1/1/7", "another line"] {
        let (mut options, src) = (Options::default(), super::ipv6::link_local());
        options.push(code::INTERFACE_ID, line.as_bytes());
        let relays =
            vec![dhcp::v6::Relay { hop_count: 0, link: Ipv6Addr::UNSPECIFIED, peer: src, options }];
        let payload = &Relayed { relays, ..Relayed::decode(solicit).unwrap() }.encode_forward();
        let (dst, src_port, dst_port) = (ALL_SERVERS, SERVER_PORT, SERVER_PORT);
        let packet = Udp6 { src, dst, src_port, dst_port, hop_limit: 1, payload };
        fixture.frame(&ipv6_frame(MAC, &packet.emit()));
        assert_eq!(fixture.state.sessions().next().unwrap().agent_ids().circuit_id, "olt1 1/1/7");
    }
}
