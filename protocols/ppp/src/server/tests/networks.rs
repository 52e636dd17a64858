//! Dual stack: IPCP and IPv6CP on one link.

use super::*;
use crate::networks::{InterfaceIds, OpenNetworks};

const IDS: InterfaceIds = InterfaceIds { local: 1, peer: 2 };
const OUR_ID: [u8; 10] = [1, 10, 0, 0, 0, 0, 0, 0, 0, 1];
const PEER_ID: [u8; 10] = [1, 10, 0, 0, 0, 0, 0, 0, 0, 9];

fn open(ipv4: bool, ipv6: bool) -> Action {
    let ids = InterfaceIds { peer: 9, ..IDS };
    Action::Networks(OpenNetworks { ipv4, ipv6: ipv6.then_some(ids) })
}

/// Returns an authenticated peer that requested IPv6 before the grant, and the grant's actions.
fn with_early_ipv6cp(ipv6: Option<InterfaceIds>) -> (Fixture, Vec<Action>) {
    let mut fixture = Fixture::new();
    fixture.cfg.ipv6 = true;
    let _ = fixture.step(Event::Start);
    let _ = fixture.lcp_opens(1);
    let _ = fixture.response(5, "user");
    let _ = fixture.accept();
    assert_eq!(fixture.receive(protocol::IPV6CP, 1, 1, &PEER_ID), []);
    let networks = Networks { ipv4: Some(addresses()), ipv6 };
    let actions = fixture.step(Event::Session(SessionOutcome::GrantedNetworks(networks)));
    (fixture, actions)
}

fn dual_stack() -> Fixture {
    let (mut fixture, _) = with_early_ipv6cp(Some(IDS));
    let _ = fixture.receive(protocol::IPCP, 1, 1, &[3, 6, 100, 64, 0, 2]);
    let got = fixture.receive(protocol::IPCP, 2, 1, &[3, 6, 100, 64, 0, 1]);
    assert_eq!(got, [Action::Up(parameters()), open(true, false)]);
    assert_eq!(fixture.receive(protocol::IPV6CP, 2, 1, &OUR_ID), [open(true, true)]);
    fixture
}

#[test]
fn an_early_ipv6cp_request_is_answered_with_the_grant() {
    let (_, got) = with_early_ipv6cp(Some(IDS));
    let want = [
        sends(protocol::IPCP, 1, 1, &[3, 6, 100, 64, 0, 1]),
        sends(protocol::IPV6CP, 1, 1, &OUR_ID),
        sends(protocol::IPV6CP, 2, 1, &PEER_ID),
    ];
    assert_eq!(got, want);
    let (_, got) = with_early_ipv6cp(None);
    let rejected = [&[0x80, 0x57, 1, 1, 0, 14][..], &PEER_ID].concat();
    let want = [
        sends(protocol::IPCP, 1, 1, &[3, 6, 100, 64, 0, 1]),
        sends(protocol::LCP, 8, 2, &rejected),
    ];
    assert_eq!(got, want);
}

#[test]
fn the_link_ends_with_the_last_of_its_networks() {
    let closes = |b: &mut Fixture, protocol| b.receive(protocol, 5, 7, &[]);
    let rejects =
        |b: &mut Fixture, protocol: u16| b.receive(protocol::LCP, 8, 7, &protocol.to_be_bytes());
    type PeerAction = fn(&mut Fixture, u16) -> Vec<Action>;
    for (name, act) in [("closes", closes as PeerAction), ("rejects", rejects as PeerAction)] {
        for (first, second, left) in [
            (protocol::IPCP, protocol::IPV6CP, open(false, true)),
            (protocol::IPV6CP, protocol::IPCP, open(true, false)),
        ] {
            let mut fixture = dual_stack();
            let got = act(&mut fixture, first);
            assert_eq!(got.last(), Some(&left), "{name} {first:#06x}");
            assert!(fixture.server.is_up(), "{name} {first:#06x}");
            let _ = act(&mut fixture, second);
            assert!(!fixture.server.is_up(), "{name} {second:#06x}");
        }
    }
}

#[test]
fn a_network_that_the_peer_closed_can_be_opened_again() {
    let mut fixture = dual_stack();
    let _ = fixture.receive(protocol::IPV6CP, 5, 7, &[]);
    fixture.now = fixture.server.deadline().unwrap();
    let _ = fixture.step(Event::Deadline);
    let got = fixture.receive(protocol::IPV6CP, 1, 8, &PEER_ID);
    let want = [sends(protocol::IPV6CP, 1, 2, &OUR_ID), sends(protocol::IPV6CP, 2, 8, &PEER_ID)];
    assert_eq!(got, want);
    assert_eq!(fixture.receive(protocol::IPV6CP, 2, 2, &OUR_ID), [open(true, true)]);
}

#[test]
fn ipv6cp_timeout_leaves_ipcp_up() {
    let mut fixture = dual_stack();
    // The peer renegotiates and then never agrees.
    let _ = fixture.receive(protocol::IPV6CP, 1, 8, &[]);
    fixture.cfg.echo_interval = Duration::ZERO;
    let mut actions = vec![];
    while let Some(at) = fixture.server.deadline() {
        fixture.now = at;
        actions.extend(fixture.step(Event::Deadline));
    }
    actions.retain(|action| !matches!(action, Action::Send(_)));
    assert_eq!(actions, [open(true, false)]);
    assert!(fixture.server.is_up());
}

#[test]
fn a_resumed_server_cannot_repeat_an_ms_chap_success() {
    let mut fixture = Fixture::resumed();
    let response = chap_value(chap::RESPONSE, 5, &[1; 49], "user");
    let got = fixture.step(Event::Frame(&response));
    assert_eq!(got, [sends(protocol::LCP, 5, 0x0e, RECONNECT_MESSAGE.as_bytes())]);
}
