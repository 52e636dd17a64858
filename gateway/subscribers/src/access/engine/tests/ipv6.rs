//! Tests IPv6 over PPPoE and IPoE, before and after a failover.

use super::*;
use crate::access::ipv6::core_reply;
use dhcp::nd::wire::{ALL_ROUTERS, Advertisement, Message, Packet};
use dhcp::v6::client::{Action, Client, Config, Event};
use dhcp::v6::wire::{ALL_SERVERS, CLIENT_PORT, SERVER_PORT};
use ether::{Ipv6, Udp6};
use model::{Ipv6Net, PoolIpv6, Session, SessionKind};
use std::net::Ipv6Addr;

/// The interface ID of the subscriber's router.
const INTERFACE_ID: u64 = 0x0200_00ff_fe00_0009;
pub(super) const DUID: [u8; 10] = [0, 3, 0, 1, 2, 0, 0, 0, 0, 9];

pub(super) fn net(text: &str) -> Option<Ipv6Net> {
    text.parse().ok()
}

/// Creates a fixture in which both pools have IPv6.
pub(super) fn fixture() -> Fixture {
    let mut fixture = Fixture::new(10);
    for (name, service, n) in [("pppoe", GroupService::Pppoe, 64), ("dhcp", GroupService::Dhcp, 65)]
    {
        let ipv6 = PoolIpv6 {
            links: net(&format!("2001:db8:{n}00::/40")),
            addresses: net(&format!("2001:db8:0:{n}::/64")),
            delegated: net(&format!("2001:db8:7{}00::/40", n % 8)),
            delegated_len: 56,
            dns: vec!["2001:db8::53".parse().unwrap()],
        };
        let pool = Pool { ipv6: Some(Box::new(ipv6)), ..pool(name, service, n, 10) };
        fixture.revision += 1;
        let reply = commit(&mut fixture.state, fixture.revision, Command::PutPool(pool));
        assert_eq!(reply, Reply::Done);
    }
    fixture.take_over();
    fixture
}

impl Fixture {
    /// Delivers the committed changes as the change feed would, and returns the frames sent.
    pub(super) fn deliver(&mut self) -> Vec<Vec<u8>> {
        let changes = std::mem::take(&mut self.committed);
        let revision = Revision(self.revision);
        let at = UnixMs(1_700_000_000_000);
        let batch = ChangeBatch { revision, at, trace: None, changes };
        self.engine.on_changes(&batch, &self.state, self.now);
        self.settle()
    }
}

/// The subscriber's end of the line: PPPoE if it has a SESSION_ID, otherwise IPoE.
#[derive(Clone, Copy)]
pub(super) struct Line {
    pub(super) sid: Option<u16>,
}

impl Line {
    pub(super) fn frame(self, packet: &[u8]) -> Vec<u8> {
        let (ethertype, payload) = match self.sid {
            Some(sid) => {
                let ppp = [&[0x00, 0x57], packet].concat();
                (ethertype::PPPOE_SESSION, ::pppoe::emit_session(sid, &ppp))
            }
            None => (ethertype::IPV6, packet.to_vec()),
        };
        let (dst, vlans) = (group().virtual_mac(), Vlans::NONE);
        Frame { dst, src: MAC, vlans, s_tag: false, ethertype, payload: &payload }.emit()
    }

    pub(super) fn packet(self, bytes: &[u8]) -> Option<Vec<u8>> {
        let frame = Frame::parse(bytes).unwrap();
        assert_eq!((frame.src, frame.dst), (group().virtual_mac(), MAC));
        match (self.sid, frame.ethertype) {
            (Some(own), ethertype::PPPOE_SESSION) => {
                let (sid, ppp) = ::pppoe::parse_session(frame.payload).unwrap();
                assert_eq!(sid, own);
                ppp.strip_prefix(&[0x00, 0x57]).map(<[u8]>::to_vec)
            }
            (None, ethertype::IPV6) => Some(frame.payload.to_vec()),
            _ => None,
        }
    }

    pub(super) fn advertisements(self, frames: &[Vec<u8>]) -> Vec<Advertisement> {
        let packets = frames.iter().filter_map(|frame| self.packet(frame));
        let read = |packet: Vec<u8>| {
            let message = Packet::decode(&packet).unwrap()?.message;
            let Message::RouterAdvertisement(advertisement) = message else { return None };
            Some(advertisement)
        };
        packets.filter_map(read).collect()
    }

    /// Sends a router solicitation and returns the advertisements.
    pub(super) fn solicit(self, fixture: &mut Fixture) -> Vec<Advertisement> {
        let message = Message::RouterSolicitation { mac: None };
        let packet = Packet { src: link_local(), dst: ALL_ROUTERS, message }.encode();
        let answers = fixture.frame(&self.frame(&packet));
        self.advertisements(&answers)
    }

    /// Runs a DHCPv6 client until it is silent. Returns its last address and prefix.
    pub(super) fn lease(
        self,
        fixture: &mut Fixture,
        client: &mut Client,
        event: Event<'_>,
    ) -> Option<(Option<Ipv6Addr>, Option<Ipv6Net>)> {
        match self.bind(fixture, client, event)? {
            Action::Bound { address, prefix, .. } => Some((address, prefix)),
            Action::Send(_) | Action::Lost => None,
        }
    }

    /// Like `lease`, but returns the whole binding.
    pub(super) fn bind(
        self,
        fixture: &mut Fixture,
        client: &mut Client,
        event: Event<'_>,
    ) -> Option<Action> {
        let mut actions = client.step(event, fixture.now);
        let mut bound = None;
        while let Some(action) = actions.pop() {
            match action {
                Action::Send(payload) => {
                    let packet = Udp6 {
                        src: link_local(),
                        dst: ALL_SERVERS,
                        src_port: CLIENT_PORT,
                        dst_port: SERVER_PORT,
                        hop_limit: 1,
                        payload: &payload,
                    };
                    for answer in fixture.frame(&self.frame(&packet.emit())) {
                        let Some(packet) = self.packet(&answer) else { continue };
                        // Skip neighbour discovery packets.
                        let Some(udp) = Udp6::parse(&packet).unwrap() else { continue };
                        assert_eq!(udp.src, group().virtual_mac().link_local());
                        actions.extend(client.step(Event::Message(udp.payload), fixture.now));
                    }
                }
                Action::Bound { .. } => bound = Some(action),
                Action::Lost => panic!("lost"),
            }
        }
        bound
    }
}

pub(super) fn link_local() -> Ipv6Addr {
    Ipv6Addr::from(0xfe80_u128 << 112 | u128::from(INTERFACE_ID))
}

fn dual_stack(password: &str) -> PppoeClient {
    let mut ppp_client = PppoeClient::new(password);
    ppp_client.cfg.ipv6 = Some(INTERFACE_ID);
    ppp_client
}

/// Connects a subscriber. Returns its line, first advertisements and session.
pub(super) fn connect_subscriber(
    fixture: &mut Fixture,
    is_ppp: bool,
) -> (Line, Vec<Advertisement>, Arc<Session>) {
    let line = if is_ppp {
        let mut ppp_client = dual_stack("right");
        ppp_client.connect(fixture);
        assert!(ppp_client.address.is_some(), "IPv4 is up too");
        Line { sid: Some(ppp_client.sid) }
    } else {
        let mut client = ::dhcp::client::Client::new(::dhcp::client::Config::new(MAC), 7);
        let actions = client.step(::dhcp::client::Event::Start, fixture.now);
        dhcp_exchange(fixture, &mut client, actions);
        Line { sid: None }
    };
    let frames = fixture.deliver();
    let session = fixture.state.sessions().next().expect("one session").clone();
    (line, line.advertisements(&frames), session)
}

#[test]
fn prefixes_survive_failover_over_pppoe_and_ipoe() {
    for is_ppp in [true, false] {
        let mut fixture = fixture();
        let (line, advertised, session) = connect_subscriber(&mut fixture, is_ppp);
        let link = session.ipv6.as_ref().unwrap().link.expect("a prefix for the link");
        assert_eq!(advertised.len(), 1, "advertised immediately, PPP {is_ppp}");
        assert_eq!((advertised[0].prefixes[0].net, advertised[0].dns.len()), (link, 1));
        assert_eq!(advertised[0].mac, (!is_ppp).then(|| group().virtual_mac()));

        let mut client = Client::new(Config::new(DUID.to_vec()), 7);
        let bound = line.lease(&mut fixture, &mut client, Event::Start).expect("bound");
        let (Some(address), Some(prefix)) = bound else { panic!("{bound:?}") };
        for address in [address, prefix.last(), link.last()] {
            let holder = fixture.state.session_by_ipv6(address).map(|s| s.id);
            assert_eq!(holder, Some(session.id), "{address}");
        }

        fixture.take_over();
        assert_eq!(line.solicit(&mut fixture)[0].prefixes[0].net, link);
        let before = fixture.state.session(session.id).unwrap().modified;
        fixture.now = client.deadline().expect("T1");
        assert_eq!(line.lease(&mut fixture, &mut client, Event::Deadline), Some(bound));
        assert!(fixture.state.session(session.id).unwrap().modified > before, "in the log");

        line.lease(&mut fixture, &mut client, Event::Release);
        let ipv6 = fixture.state.session(session.id).unwrap().ipv6.clone().unwrap();
        assert_eq!(
            (ipv6.lease, ipv6.delegated),
            (None, Some(prefix)),
            "the prefix is held for the client"
        );
        let mut other = Client::new(Config::new(vec![0, 4, 9]), 8);
        assert_eq!(
            line.lease(&mut fixture, &mut other, Event::Start),
            Some(bound),
            "or for its replacement"
        );
    }
}

#[test]
fn a_session_says_whether_its_router_has_taken_the_ipv4_address() {
    for takes_address in [true, false] {
        let mut fixture = fixture();
        let mut client = dual_stack("right");
        client.cfg.ipv4 = takes_address;
        client.connect(&mut fixture);
        fixture.deliver();
        let session = fixture.state.sessions().next().unwrap();
        assert_eq!(session.marks.has_failed_ipcp, !takes_address);
    }
}

#[test]
fn ipv6cp_that_closes_alone_leaves_ipv4_up_and_can_open_again() {
    let mut fixture = fixture();
    let (line, _, session) = connect_subscriber(&mut fixture, true);
    let interface_id = |fixture: &Fixture| {
        fixture.state.session(session.id).unwrap().ipv6.as_ref().unwrap().interface_id
    };
    assert_eq!(interface_id(&fixture), Some(INTERFACE_ID));
    let ppp_frame = |ppp: &[u8]| {
        let payload = ::pppoe::emit_session(line.sid.unwrap(), ppp);
        let (dst, vlans) = (group().virtual_mac(), Vlans::NONE);
        let ethertype = ethertype::PPPOE_SESSION;
        Frame { dst, src: MAC, vlans, s_tag: false, ethertype, payload: &payload }.emit()
    };
    fixture.frame(&ppp_frame(&[0x80, 0x57, 5, 7, 0, 4])); // Terminate-Request
    assert_eq!(interface_id(&fixture), None);
    fixture.deliver();
    let SessionKind::Ppp(saved) = &session.kind else { panic!("{session:?}") };
    let magic = saved.peer_magic.to_be_bytes();
    let echo = fixture.frame(&ppp_frame(&[&[0xc0, 0x21, 9, 1, 0, 8], &magic[..]].concat()));
    assert_eq!(echo.len(), 1, "LCP stays up");
    assert_eq!(fixture.state.sessions().len(), 1);
    let mut later = vec![];
    for ms in (2_000..60_000).step_by(1_000) {
        later.extend(fixture.until(ms));
    }
    assert_eq!(line.advertisements(&later), [], "no advertisements without IPv6CP");
}

#[test]
fn silent_hosts_get_advertisements_after_failover_and_on_disconnect() {
    let mut fixture = fixture();
    let (line, _, session) = connect_subscriber(&mut fixture, false);
    fixture.take_over();
    let mut advertised = vec![];
    for ms in (1_000..602_000).step_by(1_000) {
        advertised.extend(line.advertisements(&fixture.until(ms)));
    }
    assert!(
        (1..=2).contains(&advertised.len()),
        "regular advertisements alone, not {}",
        advertised.len()
    );
    assert!(advertised[0].lifetime_s > 600);

    fixture.revision += 1;
    let reason = DownReason::AdminReset;
    let disconnect = Command::Disconnect { session: session.id, reason };
    let (_, changes) = fixture.state.apply(Revision(fixture.revision), &entry(disconnect));
    fixture.committed = changes;
    let last = line.advertisements(&fixture.deliver());
    assert_eq!((last[0].lifetime_s, last[0].prefixes[0].preferred_s), (0, 0));
}

#[test]
fn the_core_finds_the_next_hop_of_ipv6_at_the_virtual_mac() {
    let (router, vmac) = (MacAddr([2, 0, 0, 0, 0, 0xfe]), group().virtual_mac());
    let solicit_core = |target| {
        let src: Ipv6Addr = "fe80::fe".parse().unwrap();
        let dst: Ipv6Addr = "ff02::1:ff00:133".parse().unwrap();
        let message = Message::NeighborSolicitation { target, mac: Some(router) };
        let payload = Packet { src, dst, message }.encode();
        let dst = MacAddr([0x33, 0x33, 0xff, 0, 1, 0x33]);
        let (vlans, ethertype) = (Vlans::NONE, ethertype::IPV6);
        let frame = Frame { dst, src: router, vlans, s_tag: false, ethertype, payload: &payload };
        core_reply(&group(), &frame.emit(), Tick::ZERO)
    };
    for next_hop in [vmac.link_local(), "2001:db8:fe::200:5eff:fe00:133".parse().unwrap()] {
        let answer = solicit_core(next_hop).expect("a reply");
        let frame = Frame::parse(&answer).unwrap();
        assert_eq!((frame.src, frame.dst), (vmac, router));
        let Message::NeighborAdvertisement { target, mac, .. } =
            Packet::decode(frame.payload).unwrap().unwrap().message
        else {
            panic!("no advertisement");
        };
        assert_eq!((target, mac), (next_hop, Some(vmac)));
    }
    assert_eq!(solicit_core("2001:db8:fe::133".parse().unwrap()), None);
    assert_eq!(solicit_core("fe80::1".parse().unwrap()), None);
}

#[test]
fn the_gateway_answers_pings_on_its_link() {
    for is_ppp in [true, false] {
        let mut fixture = fixture();
        let (line, ..) = connect_subscriber(&mut fixture, is_ppp);
        let ping = |dst: Ipv6Addr| {
            let mut payload = [128, 0, 0, 0, 0, 7, 0, 1, 42];
            let src = link_local();
            let ip = Ipv6 { src, dst, next_header: 58, hop_limit: 64, payload: &payload };
            let sum = ip.payload_checksum().to_be_bytes();
            payload[2..4].copy_from_slice(&sum);
            Ipv6 { src, dst, next_header: 58, hop_limit: 64, payload: &payload }.emit()
        };
        let gateway = group().virtual_mac().link_local();
        let answers = fixture.frame(&line.frame(&ping(gateway)));
        let packet = answers.iter().find_map(|frame| line.packet(frame)).expect("a reply");
        let reply = Ipv6::parse(&packet).unwrap();
        assert_eq!((reply.src, reply.dst, reply.payload_checksum()), (gateway, link_local(), 0));
        assert_eq!((reply.payload[0], &reply.payload[4..]), (129, &[0, 7, 0, 1, 42][..]));
        let elsewhere = fixture.frame(&line.frame(&ping("fe80::1".parse().unwrap())));
        assert!(elsewhere.iter().all(|frame| line.packet(frame).is_none()), "{elsewhere:?}");
    }
}

#[test]
fn dhcpv4_release_keeps_ipv6() {
    let mut fixture = fixture();
    let mut ipv4 = ::dhcp::client::Client::new(::dhcp::client::Config::new(MAC), 7);
    let actions = ipv4.step(::dhcp::client::Event::Start, fixture.now);
    dhcp_exchange(&mut fixture, &mut ipv4, actions);
    fixture.deliver();
    let address = ipv4.address().expect("bound");
    let mut ipv6 = Client::new(Config::new(DUID.to_vec()), 7);
    let bound = Line { sid: None }.lease(&mut fixture, &mut ipv6, Event::Start).expect("bound");
    let before = fixture.state.session_by_address(address).expect("its session").id;
    // A router does this when its interface restarts, without involving its DHCPv6 client.
    for event in [::dhcp::client::Event::Release, ::dhcp::client::Event::Start] {
        let actions = ipv4.step(event, fixture.now);
        dhcp_exchange(&mut fixture, &mut ipv4, actions);
        let session = fixture.state.session_by_address(address).expect("still up");
        assert_eq!((session.id, session.ipv6.as_ref().unwrap().delegated), (before, bound.1));
    }
    assert_eq!(ipv4.address(), Some(address));
}
