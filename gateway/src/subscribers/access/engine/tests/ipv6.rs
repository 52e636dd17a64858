//! IPv6 over both kinds of access, before and after a takeover.

use super::*;
use crate::subscribers::access::ipv6::core_reply;
use dhcp::nd::wire::{ALL_ROUTERS, Advertisement, Message, Packet};
use dhcp::v6::client::{Action, Client, Config, Event};
use dhcp::v6::wire::{ALL_SERVERS, CLIENT_PORT, SERVER_PORT};
use ether::{Ipv6, Udp6};
use model::{Ipv6Net, PoolIpv6, Session, SessionKind};
use std::net::Ipv6Addr;

/// Of the subscriber's router on its link.
const OWN: u64 = 0x0200_00ff_fe00_0009;
pub(super) const DUID: [u8; 10] = [0, 3, 0, 1, 2, 0, 0, 0, 0, 9];

pub(super) fn net(text: &str) -> Option<Ipv6Net> {
    text.parse().ok()
}

/// Both pools have IPv6.
pub(super) fn bench() -> Bench {
    let mut bench = Bench::new(10);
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
        bench.revision += 1;
        let reply = commit(&mut bench.state, bench.revision, Command::PutPool(pool));
        assert_eq!(reply, Reply::Done);
    }
    bench.take_over();
    bench
}

impl Bench {
    /// Delivers what was committed, as the change feed does, and returns the frames that leave.
    pub(super) fn deliver(&mut self) -> Vec<Vec<u8>> {
        let changes = std::mem::take(&mut self.committed);
        let revision = Revision(self.revision);
        let at = UnixMs(1_700_000_000_000);
        let batch = ChangeBatch { revision, at, trace: None, changes };
        self.engine.on_changes(&batch, &self.state, self.now);
        self.settle()
    }
}

/// The subscriber's end of the line: PPPoE with a SESSION_ID, else plain Ethernet.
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

    pub(super) fn packet(self, octets: &[u8]) -> Option<Vec<u8>> {
        let frame = Frame::parse(octets).unwrap();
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

    /// The answer to a router solicitation.
    pub(super) fn solicit(self, bench: &mut Bench) -> Vec<Advertisement> {
        let message = Message::RouterSolicitation { mac: None };
        let packet = Packet { src: link_local(), dst: ALL_ROUTERS, message }.encode();
        let answers = bench.frame(&self.frame(&packet));
        self.advertisements(&answers)
    }

    /// Plays a DHCPv6 client until it falls silent; returns what it was bound to last.
    pub(super) fn lease(
        self,
        bench: &mut Bench,
        client: &mut Client,
        event: Event<'_>,
    ) -> Option<(Option<Ipv6Addr>, Option<Ipv6Net>)> {
        match self.bind(bench, client, event)? {
            Action::Bound { address, prefix, .. } => Some((address, prefix)),
            Action::Send(_) | Action::Lost => None,
        }
    }

    /// The same with all that the client was told.
    pub(super) fn bind(
        self,
        bench: &mut Bench,
        client: &mut Client,
        event: Event<'_>,
    ) -> Option<Action> {
        let mut actions = client.step(event, bench.now);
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
                    for answer in bench.frame(&self.frame(&packet.emit())) {
                        let Some(packet) = self.packet(&answer) else { continue };
                        // Neighbour discovery is not for the client.
                        let Some(udp) = Udp6::parse(&packet).unwrap() else { continue };
                        assert_eq!(udp.src, group().virtual_mac().link_local());
                        actions.extend(client.step(Event::Message(udp.payload), bench.now));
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
    Ipv6Addr::from(0xfe80_u128 << 112 | u128::from(OWN))
}

fn dual_stack(password: &str) -> Dialler {
    let mut dialler = Dialler::new(password);
    dialler.cfg.ipv6 = Some(OWN);
    dialler
}

/// A subscriber that is up, and what it heard when it came up.
pub(super) fn dial_in(bench: &mut Bench, is_ppp: bool) -> (Line, Vec<Advertisement>, Arc<Session>) {
    let line = if is_ppp {
        let mut dialler = dual_stack("right");
        dialler.dial(bench);
        assert!(dialler.address.is_some(), "IPv4 beside it");
        Line { sid: Some(dialler.sid) }
    } else {
        let mut client = ::dhcp::client::Client::new(::dhcp::client::Config::new(MAC), 7);
        let actions = client.step(::dhcp::client::Event::Start, bench.now);
        dhcp_exchange(bench, &mut client, actions);
        Line { sid: None }
    };
    let frames = bench.deliver();
    let session = bench.state.sessions().next().expect("one session").clone();
    (line, line.advertisements(&frames), session)
}

#[test]
fn a_subscriber_keeps_its_prefixes_at_the_new_owner_over_both_kinds_of_access() {
    for is_ppp in [true, false] {
        let mut bench = bench();
        let (line, heard, session) = dial_in(&mut bench, is_ppp);
        let link = session.ipv6.as_ref().unwrap().link.expect("a prefix for the link");
        assert_eq!(heard.len(), 1, "told at once, PPP {is_ppp}");
        assert_eq!((heard[0].prefixes[0].net, heard[0].dns.len()), (link, 1));
        assert_eq!(heard[0].mac, (!is_ppp).then(|| group().virtual_mac()));

        let mut client = Client::new(Config::new(DUID.to_vec()), 7);
        let bound = line.lease(&mut bench, &mut client, Event::Start).expect("bound");
        let (Some(address), Some(prefix)) = bound else { panic!("{bound:?}") };
        for address in [address, prefix.last(), link.last()] {
            let holder = bench.state.session_by_ipv6(address).map(|s| s.id);
            assert_eq!(holder, Some(session.id), "{address}");
        }

        bench.take_over();
        assert_eq!(line.solicit(&mut bench)[0].prefixes[0].net, link);
        let before = bench.state.session(session.id).unwrap().modified;
        bench.now = client.deadline().expect("T1");
        assert_eq!(line.lease(&mut bench, &mut client, Event::Deadline), Some(bound));
        assert!(bench.state.session(session.id).unwrap().modified > before, "in the log");

        line.lease(&mut bench, &mut client, Event::Release);
        let ipv6 = bench.state.session(session.id).unwrap().ipv6.clone().unwrap();
        assert_eq!((ipv6.lease, ipv6.delegated), (None, Some(prefix)), "it waits for its client");
        let mut other = Client::new(Config::new(vec![0, 4, 9]), 8);
        assert_eq!(line.lease(&mut bench, &mut other, Event::Start), Some(bound), "or the next");
    }
}

#[test]
fn ipv6cp_that_closes_alone_leaves_ipv4_up_and_can_open_again() {
    let mut bench = bench();
    let (line, _, session) = dial_in(&mut bench, true);
    let interface_id = |bench: &Bench| {
        bench.state.session(session.id).unwrap().ipv6.as_ref().unwrap().interface_id
    };
    assert_eq!(interface_id(&bench), Some(OWN));
    let says = |ppp: &[u8]| {
        let payload = ::pppoe::emit_session(line.sid.unwrap(), ppp);
        let (dst, vlans) = (group().virtual_mac(), Vlans::NONE);
        let ethertype = ethertype::PPPOE_SESSION;
        Frame { dst, src: MAC, vlans, s_tag: false, ethertype, payload: &payload }.emit()
    };
    bench.frame(&says(&[0x80, 0x57, 5, 7, 0, 4])); // Terminate-Request
    assert_eq!(interface_id(&bench), None);
    bench.deliver();
    let SessionKind::Pppoe(saved) = &session.kind else { panic!("{session:?}") };
    let magic = saved.peer_magic.to_be_bytes();
    let echo = bench.frame(&says(&[&[0xc0, 0x21, 9, 1, 0, 8], &magic[..]].concat()));
    assert_eq!(echo.len(), 1, "LCP goes on");
    assert_eq!(bench.state.sessions().len(), 1);
    let mut later = vec![];
    for ms in (2_000..60_000).step_by(1_000) {
        later.extend(bench.until(ms));
    }
    assert_eq!(line.advertisements(&later), [], "nobody listens");
}

#[test]
fn hosts_that_say_nothing_hear_of_the_new_owner_too_and_of_the_end() {
    let mut bench = bench();
    let (line, _, session) = dial_in(&mut bench, false);
    bench.take_over();
    let mut heard = vec![];
    for ms in (1_000..602_000).step_by(1_000) {
        heard.extend(line.advertisements(&bench.until(ms)));
    }
    assert!((1..=2).contains(&heard.len()), "regular advertisements alone, not {}", heard.len());
    assert!(heard[0].lifetime_s > 600);

    bench.revision += 1;
    let reason = DownReason::AdminReset;
    let disconnect = Command::Disconnect { session: session.id, reason };
    let (_, changes) = bench.state.apply(Revision(bench.revision), &entry(disconnect));
    bench.committed = changes;
    let last = line.advertisements(&bench.deliver());
    assert_eq!((last[0].lifetime_s, last[0].prefixes[0].preferred_s), (0, 0));
}

#[test]
fn the_core_finds_the_next_hop_of_ipv6_at_the_virtual_mac() {
    let (router, vmac) = (MacAddr([2, 0, 0, 0, 0, 0xfe]), group().virtual_mac());
    let ask = |target| {
        let src: Ipv6Addr = "fe80::fe".parse().unwrap();
        let dst: Ipv6Addr = "ff02::1:ff00:133".parse().unwrap();
        let message = Message::NeighborSolicitation { target, mac: Some(router) };
        let payload = Packet { src, dst, message }.encode();
        let dst = MacAddr([0x33, 0x33, 0xff, 0, 1, 0x33]);
        let (vlans, ethertype) = (Vlans::NONE, ethertype::IPV6);
        let frame = Frame { dst, src: router, vlans, s_tag: false, ethertype, payload: &payload };
        core_reply(&group(), &frame.emit(), Tick::ZERO)
    };
    let answer = ask(vmac.link_local()).expect("an answer");
    let frame = Frame::parse(&answer).unwrap();
    assert_eq!((frame.src, frame.dst), (vmac, router));
    let Message::NeighborAdvertisement { target, mac, .. } =
        Packet::decode(frame.payload).unwrap().unwrap().message
    else {
        panic!("no advertisement");
    };
    assert_eq!((target, mac), (vmac.link_local(), Some(vmac)));
    assert_eq!(ask("fe80::1".parse().unwrap()), None);
}

#[test]
fn the_gateway_answers_pings_on_its_link() {
    for is_ppp in [true, false] {
        let mut bench = bench();
        let (line, ..) = dial_in(&mut bench, is_ppp);
        let ping = |dst: Ipv6Addr| {
            let mut payload = [128, 0, 0, 0, 0, 7, 0, 1, 42];
            let src = link_local();
            let ip = Ipv6 { src, dst, next_header: 58, hop_limit: 64, payload: &payload };
            let sum = ip.payload_checksum().to_be_bytes();
            payload[2..4].copy_from_slice(&sum);
            Ipv6 { src, dst, next_header: 58, hop_limit: 64, payload: &payload }.emit()
        };
        let gateway = group().virtual_mac().link_local();
        let answers = bench.frame(&line.frame(&ping(gateway)));
        let packet = answers.iter().find_map(|frame| line.packet(frame)).expect("an answer");
        let reply = Ipv6::parse(&packet).unwrap();
        assert_eq!((reply.src, reply.dst, reply.payload_checksum()), (gateway, link_local(), 0));
        assert_eq!((reply.payload[0], &reply.payload[4..]), (129, &[0, 7, 0, 1, 42][..]));
        let elsewhere = bench.frame(&line.frame(&ping("fe80::1".parse().unwrap())));
        assert!(elsewhere.iter().all(|frame| line.packet(frame).is_none()), "{elsewhere:?}");
    }
}

#[test]
fn a_client_that_gives_its_ipv4_address_back_keeps_its_ipv6() {
    let mut bench = bench();
    let mut ipv4 = ::dhcp::client::Client::new(::dhcp::client::Config::new(MAC), 7);
    let actions = ipv4.step(::dhcp::client::Event::Start, bench.now);
    dhcp_exchange(&mut bench, &mut ipv4, actions);
    bench.deliver();
    let address = ipv4.address().expect("bound");
    let mut ipv6 = Client::new(Config::new(DUID.to_vec()), 7);
    let bound = Line { sid: None }.lease(&mut bench, &mut ipv6, Event::Start).expect("bound");
    let before = bench.state.session_by_address(address).expect("its session").id;
    // What restarting the interface of a router does: its DHCPv6 client knows nothing of it.
    for event in [::dhcp::client::Event::Release, ::dhcp::client::Event::Start] {
        let actions = ipv4.step(event, bench.now);
        dhcp_exchange(&mut bench, &mut ipv4, actions);
        let session = bench.state.session_by_address(address).expect("still there");
        assert_eq!((session.id, session.ipv6.as_ref().unwrap().delegated), (before, bound.1));
    }
    assert_eq!(ipv4.address(), Some(address));
}
