//! Tests clients behind a DHCP relay agent, and spoofed relays.

use super::statics::arp;
use super::*;
use dataplane::SessionEntry;
use model::{Line, Relay};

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
    fixture.run(Command::PutPool(Pool { relays, ..pool("behind", GroupService::Dhcp, 66, 10) }));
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
        fixture.frame(&arp(ROUTER, wan, SERVER)).len(),
        1,
        "the router resolves the gateway"
    );
    assert_eq!(fixture.frame(&arp(MAC, wan, AGENT)).len(), 0);
    let mut client = dhcp::client::Client::new(dhcp::client::Config::new(MAC), 7);
    let actions = client.step(dhcp::client::Event::Start, fixture.now);
    dhcp_exchange(&mut fixture, &mut client, actions);
    assert_eq!(client.address().map(|a| a.octets()[1]), Some(65));
}
