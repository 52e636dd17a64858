//! Clients behind a router with a relay agent, and who may pose as one.

use super::statics::arp;
use super::*;
use dataplane::SessionEntry;
use model::{Line, Relay};

const ROUTER: MacAddr = MacAddr([2, 0, 0, 0, 9, 1]);
const SECOND_ROUTER: MacAddr = MacAddr([2, 0, 0, 0, 9, 2]);
/// The router's address in its clients' network, and the group's in the network where the router is.
const AGENT: Ipv4Addr = Ipv4Addr::new(100, 66, 0, 1);
const OURS: Ipv4Addr = Ipv4Addr::new(100, 65, 0, 1);

/// A second pool, the first by its name, behind two routers.
fn bench() -> Bench {
    let mut bench = Bench::new(10);
    let relay = |mac| Relay { line: Line { port: PORT, vlans: Vlans::NONE }, mac: Some(mac) };
    let second = Ipv4Addr::new(100, 66, 0, 200);
    let relays = [(AGENT, relay(ROUTER)), (second, relay(SECOND_ROUTER))].into();
    bench.run(Command::PutPool(Pool { relays, ..pool("behind", GroupService::Dhcp, 66, 10) }));
    bench.take_over();
    bench
}

/// What becomes of a client's message on its way through a router: a broadcast is relayed, all else is routed.
fn through(router: MacAddr, action: &dhcp::client::Action) -> Option<Vec<u8>> {
    let dhcp::client::Action::Send { payload, src_ip, dst_ip, .. } = action else { return None };
    let mut payload = payload.clone();
    let (mut src, mut dst, mut src_port) = (*src_ip, *dst_ip, 68);
    if dst_ip.is_broadcast() {
        payload[24..28].copy_from_slice(&AGENT.octets());
        (src, dst, src_port) = (AGENT, OURS, 67);
    }
    let packet = Udp4 { src, dst, src_port, dst_port: 67, ttl: 63, payload: &payload }.emit();
    let dst = group().virtual_mac();
    let (vlans, s_tag, ethertype) = (Vlans::NONE, false, ethertype::IPV4);
    Some(Frame { dst, src: router, vlans, s_tag, ethertype, payload: &packet }.emit())
}

fn exchange(
    bench: &mut Bench,
    client: &mut dhcp::client::Client,
    mut actions: Vec<dhcp::client::Action>,
) {
    while !actions.is_empty() {
        let frames = actions.iter().filter_map(|action| through(ROUTER, action));
        let answers: Vec<_> = frames.flat_map(|frame| bench.frame(&frame)).collect();
        actions.clear();
        for answer in &answers {
            let frame = Frame::parse(answer).unwrap();
            let udp = Udp4::parse(frame.payload).unwrap().unwrap();
            assert_eq!((frame.dst, udp.src), (ROUTER, OURS), "to the router, from our own address");
            actions.extend(client.step(dhcp::client::Event::Message(udp.payload), bench.now));
        }
    }
}

fn bound(bench: &mut Bench, mac: MacAddr) -> dhcp::client::Client {
    let mut client = dhcp::client::Client::new(dhcp::client::Config::new(mac), 7);
    let actions = client.step(dhcp::client::Event::Start, bench.now);
    exchange(bench, &mut client, actions);
    client
}

#[test]
fn a_client_behind_a_router_leases_and_renews_there_also_at_the_new_owner() {
    let mut bench = bench();
    let mut client = bound(&mut bench, MAC);
    let address = client.address().expect("bound");
    assert_eq!(address.octets()[..2], [100, 66]);
    let other = bound(&mut bench, MacAddr([2, 0, 0, 0, 0, 10])).address().expect("bound");
    assert_ne!(other, address);
    let place = Attachment { port: PORT, vlans: Vlans::NONE, mac: ROUTER };
    for address in [address, other] {
        let session = bench.state.session_by_address(address).expect("committed");
        assert_eq!(SessionEntry::from(&**session).attachment, place, "by the router's address");
        assert_ne!(session.attachment.mac, ROUTER, "and known by its own");
    }

    let before = bench.state.session_by_address(address).unwrap().clone();
    bench.take_over();
    bench.now = client.deadline().expect("T1");
    let actions = client.step(dhcp::client::Event::Deadline, bench.now);
    exchange(&mut bench, &mut client, actions);
    let after = bench.state.session_by_address(address).expect("still there");
    assert_eq!((after.id, after.station()), (before.id, place));
    assert!(after.modified > before.modified, "the renewal is in the log");
}

#[test]
fn a_subscriber_that_poses_as_the_relay_agent_gets_nothing() {
    let mut bench = bench();
    let client = bound(&mut bench, MAC);
    let before = bench.state.session_by_address(client.address().unwrap()).unwrap().clone();
    // It claims to relay for the client whose traffic it wants, and for one that it has made up.
    for victim in [MAC, MacAddr([2, 0, 0, 0, 0, 77])] {
        let mut forged = dhcp::client::Client::new(dhcp::client::Config::new(victim), 9);
        let actions = forged.step(dhcp::client::Event::Start, bench.now);
        for posing in [MacAddr([2, 0, 0, 0, 0, 66]), victim] {
            let frame = through(posing, &actions[0]).expect("a DISCOVER");
            assert_eq!(bench.frame(&frame), Vec::<Vec<u8>>::new());
        }
    }
    assert_eq!(count(&bench, "dhcp_drop", "untrusted_relay"), 4);
    assert_eq!(bench.state.session(before.id), Some(&before));
    assert_eq!(bench.state.sessions().len(), 1);
}

#[test]
fn subscribers_follow_their_packets_to_the_second_router_and_to_nobody_else() {
    let mut bench = bench();
    let address = bound(&mut bench, MAC).address().expect("bound");
    let place = |mac| Attachment { port: PORT, vlans: Vlans::NONE, mac };
    let station = |bench: &Bench| bench.state.session_by_address(address).unwrap().station();
    bench.heard(address, place(MacAddr([2, 0, 0, 0, 0, 66])));
    assert_eq!(station(&bench), place(ROUTER));
    assert_eq!(count(&bench, "source_refused", "held_by_another"), 1);
    bench.heard(address, place(SECOND_ROUTER));
    assert_eq!(station(&bench), place(SECOND_ROUTER));
}

#[test]
fn the_routers_own_address_is_not_answered_for_and_clients_beside_it_have_their_own_pool() {
    let mut bench = bench();
    let wan = Ipv4Addr::new(100, 65, 0, 9);
    assert_eq!(bench.frame(&arp(ROUTER, wan, OURS)).len(), 1, "the way of the router to us");
    assert_eq!(bench.frame(&arp(MAC, wan, AGENT)).len(), 0);
    let mut client = dhcp::client::Client::new(dhcp::client::Config::new(MAC), 7);
    let actions = client.step(dhcp::client::Event::Start, bench.now);
    dhcp_exchange(&mut bench, &mut client, actions);
    assert_eq!(client.address().map(|a| a.octets()[1]), Some(65));
}
