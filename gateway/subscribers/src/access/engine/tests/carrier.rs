//! A PPP link works without Ethernet.

use super::*;
use crate::access::carrier::{Carrier, LinkId};
use crate::access::ppp::NewLink;
use ppp::client::{Action, Event};
use ppp::wire::{code, protocol};

const CARRIER: Carrier = Carrier::Bare {
    to: Attachment { port: PORT, vlans: Vlans::NONE, mac: MAC },
    link: LinkId::Pppoe { sid: 7 },
};

/// Delivers a PPP frame, and returns all that the engine sends.
fn deliver(fixture: &mut Fixture, frame: &[u8]) -> Vec<Vec<u8>> {
    let Fixture { engine, state, now, .. } = fixture;
    engine.with_ppp(|ppp, wire| assert!(ppp.links.on_frame(wire, CARRIER, frame, state, *now)));
    fixture.settle()
}

#[test]
fn a_link_logs_in_resumes_and_closes_over_another_carrier() {
    let mut fixture = Fixture::new(10);
    let PppoeClient { ppp: mut client, cfg, .. } = PppoeClient::new("right");
    let Fixture { engine, state, now, .. } = &mut fixture;
    engine.with_ppp(|ppp, wire| ppp.links.open(wire, CARRIER, NewLink::default(), state, *now));
    let mut actions =
        std::collections::VecDeque::from(client.step(Event::Start, fixture.now, &cfg));
    let mut address = None;
    while let Some(action) = actions.pop_front() {
        if let Action::Up { local, .. } = action {
            address = Some(local);
        } else if let Action::Send(frame) = action {
            for reply in deliver(&mut fixture, &frame) {
                actions.extend(client.step(Event::Frame(&reply), fixture.now, &cfg));
            }
        }
    }
    let session = fixture.state.session_by_link(GROUP, CARRIER.link()).unwrap().clone();
    assert_eq!(address, Some(session.address));

    fixture.take_over();
    let SessionKind::Ppp(saved) = &session.kind else { panic!("{session:?}") };
    let lcp = |code, data: &[u8]| ppp::wire::frame(protocol::LCP, code, 9, data);
    let replies = deliver(&mut fixture, &lcp(code::ECHO_REQUEST, &saved.peer_magic.to_be_bytes()));
    assert_eq!(replies, [lcp(code::ECHO_REPLY, &saved.local_magic.to_be_bytes())]);

    let mut sent = deliver(&mut fixture, &lcp(code::TERMINATE_REQUEST, &[]));
    sent.extend(fixture.until(60_000));
    assert_eq!(sent, [lcp(code::TERMINATE_ACK, &[])], "and no PADT");
    assert_eq!(fixture.state.sessions().len(), 0);
}
