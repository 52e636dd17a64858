//! IPoE hosts without a DHCPv4 lease.

use super::ipv6::{DUID, Line, bench, dial_in, link_local, net};
use super::*;
use ::dhcp::nd::wire::{ALL_ROUTERS, Message, Packet};
use ::dhcp::v6::client::{Action, Client, Config, Event};
use model::{Authorisation, PoolIpv6, Session};
use serde_json::json;

const IPOE: Line = Line { sid: None };

/// The log's time, which passes as the node's.
pub(super) fn wall(now: Tick) -> UnixMs {
    UnixMs(1_700_000_000_000 + now.as_ms())
}

fn frame_of(mac: MacAddr, message: Message, dst: std::net::Ipv6Addr) -> Vec<u8> {
    let packet = Packet { src: link_local(), dst, message }.encode();
    let (vmac, vlans) = (group().virtual_mac(), Vlans::NONE);
    let ethertype = ethertype::IPV6;
    Frame { dst: vmac, src: mac, vlans, s_tag: false, ethertype, payload: &packet }.emit()
}

fn solicitation(mac: MacAddr) -> Vec<u8> {
    frame_of(mac, Message::RouterSolicitation { mac: Some(mac) }, ALL_ROUTERS)
}

/// How many of the frames ask the host whether it is there.
fn questions(frames: &[Vec<u8>]) -> usize {
    let is_question = |packet: &Vec<u8>| match Packet::decode(packet).unwrap() {
        Some(Packet { src, dst, message: Message::NeighborSolicitation { target, mac } }) => {
            let vmac = group().virtual_mac();
            assert_eq!((src, mac), (vmac.link_local(), Some(vmac)));
            assert_eq!((dst, target), (link_local(), link_local()));
            true
        }
        _ => false,
    };
    frames.iter().filter_map(|frame| IPOE.packet(frame)).filter(is_question).count()
}

impl Bench {
    /// The host answers that it is there.
    fn answer(&mut self) -> Vec<Vec<u8>> {
        let (target, router, solicited, overrides) = (link_local(), false, true, true);
        let mac = Some(MAC);
        let message = Message::NeighborAdvertisement { target, router, solicited, overrides, mac };
        self.frame(&frame_of(MAC, message, group().virtual_mac().link_local()))
    }

    /// A host that has come by a router solicitation.
    fn host(&mut self) -> Arc<Session> {
        let asked = self.frame(&solicitation(MAC));
        assert_eq!((asked.len(), questions(&asked)), (1, 1), "asked, and told nothing yet");
        assert_eq!(self.state.sessions().len(), 0);
        self.answer();
        let session = self.state.sessions().next().expect("a session").clone();
        let heard = IPOE.advertisements(&self.deliver());
        assert_eq!(Some(heard[0].prefixes[0].net), session.ipv6.as_ref().unwrap().link);
        session
    }

    /// Time passes without a word of the host; returns how often it was asked.
    fn silent_until(&mut self, s: u64) -> usize {
        let from = self.now.as_ms() / 1000 + 1;
        let mut asked = 0;
        for s in from..=s {
            let frames = self.until(s * 1000);
            asked += questions(&frames);
            self.deliver();
        }
        asked
    }

    fn expires_s(&self, session: &Session) -> u64 {
        let session = self.state.session(session.id).expect("it goes on");
        session.ends_at().expect("it ends").as_secs() - 1_700_000_000
    }
}

#[test]
fn a_host_without_a_lease_has_ipv6_and_keeps_all_of_it_when_it_asks_by_dhcpv4() {
    let mut bench = bench();
    let session = bench.host();
    assert_eq!(session.ipv6.as_ref().unwrap().link_local(), Some(link_local()));
    let mut client6 = Client::new(Config::new(DUID.to_vec()), 7);
    let bound = IPOE.lease(&mut bench, &mut client6, Event::Start).expect("bound");
    bench.take_over();
    assert_eq!(IPOE.solicit(&mut bench).len(), 1, "the new owner knows it");

    let mut client = ::dhcp::client::Client::new(::dhcp::client::Config::new(MAC), 7);
    let actions = client.step(::dhcp::client::Event::Start, bench.now);
    dhcp_exchange(&mut bench, &mut client, actions);
    assert_eq!(client.address(), Some(session.address), "the one that waited");
    let leased = bench.state.session(session.id).expect("the same session").clone();
    assert!(!leased.waits_for_dhcp());
    assert_eq!(leased.ipv6.as_ref().unwrap().link, session.ipv6.as_ref().unwrap().link);
    bench.now = client6.deadline().expect("T1");
    assert_eq!(IPOE.lease(&mut bench, &mut client6, Event::Deadline), Some(bound));
    assert_eq!(bench.state.sessions().len(), 1);
}

#[test]
fn invented_hosts_leave_nothing_behind() {
    let mut bench = bench();
    let mut client = Client::new(Config::new(DUID.to_vec()), 7);
    for n in 0..10_000_u32 {
        let [_, b, c, d] = n.to_be_bytes();
        let answers = bench.frame(&solicitation(MacAddr([2, 7, 0, b, c, d])));
        assert_eq!(answers.len(), 1, "no more than was asked");
    }
    assert_eq!(IPOE.lease(&mut bench, &mut client, Event::Start), None);
    assert_eq!((bench.state.sessions().len(), bench.committed.len()), (0, 0));
    bench.host();
}

#[test]
fn a_host_stays_while_it_sends_or_answers_and_no_longer() {
    let mut bench = bench();
    let session = bench.host();
    assert_eq!(bench.expires_s(&session), 61, "the lease time of its pool");
    assert_eq!(bench.silent_until(40), 0);
    assert_eq!(bench.silent_until(42), 1);
    bench.answer();
    bench.deliver();
    assert_eq!(bench.expires_s(&session), 102);
    bench.answer();
    assert_eq!(bench.expires_s(&session), 102, "an answer without a question counts for nothing");

    bench.take_over();
    bench.sent.store(7, Ordering::Relaxed);
    assert_eq!(bench.silent_until(43), 0, "the new owner takes it up");
    bench.sent.store(8, Ordering::Relaxed);
    assert_eq!(bench.silent_until(90), 0, "its packets say enough");
    let end = bench.expires_s(&session);
    assert!(end > 140, "{end}");
    assert!((3..8).contains(&bench.silent_until(end + 60)), "asked until its time is over");
    assert_eq!(bench.expires_s(&session), end);
}

#[test]
fn a_host_that_an_operator_disconnects_comes_back_when_it_is_there() {
    for (reason, asked) in [(DownReason::AdminReset, 1), (DownReason::UserRequest, 0)] {
        let mut bench = bench();
        let session = bench.host();
        bench.revision += 1;
        let disconnect = Command::Disconnect { session: session.id, reason };
        let (_, changes) = bench.state.apply(Revision(bench.revision), &entry(disconnect));
        bench.committed = changes;
        let frames = bench.deliver();
        assert_eq!(IPOE.advertisements(&frames)[0].lifetime_s, 0);
        assert_eq!(questions(&frames), asked, "{reason:?}");
    }
}

#[test]
fn a_dhcpv6_client_alone_begins_a_session_and_ends_it_with_its_last_lease() {
    let mut bench = bench();
    let ipv6 = PoolIpv6 {
        links: None,
        addresses: None,
        delegated: net("2001:db8:7100::/40"),
        delegated_len: 56,
        dns: vec![],
    };
    let pool = Pool { ipv6: Some(Box::new(ipv6)), ..pool("dhcp", GroupService::Dhcp, 65, 10) };
    bench.revision += 1;
    assert_eq!(commit(&mut bench.state, bench.revision, Command::PutPool(pool)), Reply::Done);
    bench.take_over();
    let mut client = Client::new(Config::new(DUID.to_vec()), 7);
    assert_eq!(IPOE.lease(&mut bench, &mut client, Event::Start), None);
    bench.answer();
    bench.now = client.deadline().expect("it repeats its SOLICIT");
    let bound = IPOE.lease(&mut bench, &mut client, Event::Deadline).expect("bound");
    assert!(bound.1.is_some(), "{bound:?}");
    IPOE.lease(&mut bench, &mut client, Event::Release);
    assert_eq!(bench.state.sessions().len(), 0);
}

#[test]
fn a_radius_server_decides_about_hosts_without_a_lease_too() {
    let server = json!({"address": "192.0.2.10", "secret": "shared with it"});
    let radius = json!({
        "dhcp": "mac", "nas_address": "192.0.2.1", "authentication": {"servers": {"a": server}},
    });
    for is_welcome in [true, false] {
        let mut bench = bench();
        bench.set_radius(&radius);
        for _ in 0..2 {
            assert!(bench.frame(&solicitation(MAC)).is_empty(), "the server has the word");
        }
        assert!(bench.answer().is_empty(), "nor does it help to answer first");
        let (id, request) = bench.question();
        let authorisation = request.names.clone();
        let outcome = if is_welcome {
            let grant = Grant { authorisation, down_bps: Some(5_000_000), ..Grant::default() };
            LoginOutcome::Accepted(Box::new(grant))
        } else {
            LoginOutcome::Rejected { message: String::new() }
        };
        bench.engine.on_login(id, outcome, &bench.state, bench.now);
        assert_eq!(questions(&bench.settle()), usize::from(is_welcome));
        bench.answer();
        assert_eq!(bench.state.sessions().len(), usize::from(is_welcome));
        assert!(bench.asked.is_empty());
        if let Some(session) = bench.state.sessions().next() {
            assert_eq!(session.authorisation.as_deref(), Some(&request.names));
            assert_eq!(session.rate.down_bps, 5_000_000);
        }
    }
}

#[test]
fn a_radius_server_may_name_other_dns_servers() {
    let server = json!({"address": "192.0.2.10", "secret": "shared with it"});
    let mut bench = bench();
    bench.set_radius(&json!({"dhcp": "mac", "authentication": {"servers": {"a": server}}}));
    assert!(bench.frame(&solicitation(MAC)).is_empty());
    let (id, request) = bench.question();
    let own: Vec<std::net::Ipv6Addr> = vec!["2001:db8::9".parse().unwrap()];
    let authorisation = Authorisation { dns_v6: own.clone(), ..request.names };
    let grant = Box::new(Grant { authorisation, ..Grant::default() });
    bench.engine.on_login(id, LoginOutcome::Accepted(grant), &bench.state, bench.now);
    bench.settle();
    bench.answer();
    assert_eq!(IPOE.advertisements(&bench.deliver())[0].dns, own);
    let mut client = Client::new(Config::new(DUID.to_vec()), 7);
    let told = IPOE.bind(&mut bench, &mut client, Event::Start);
    let Some(Action::Bound { dns, .. }) = told else { panic!("{told:?}") };
    assert_eq!(dns, own);
}

#[test]
fn a_host_with_a_session_gets_no_second_one() {
    let mut bench = bench();
    dial_in(&mut bench, true);
    assert!(bench.frame(&solicitation(MAC)).is_empty(), "its session is PPPoE's");
    bench.answer();
    assert_eq!(bench.state.sessions().len(), 1);
    assert_eq!(count(&bench, "ipv6_drop", "no_session"), 2);
}
