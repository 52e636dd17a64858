//! Clients behind relaying routers: trusted relay agents and reply routing.

use super::*;
use model::Relay;

/// The router's attachment, and its address in the clients' network.
const ROUTER: Attachment = RELAY;
const AGENT: Ipv4Addr = Ipv4Addr::new(10, 70, 0, 1);
/// Our address, as configured in the relay agent.
const OURS: Ipv4Addr = Ipv4Addr::new(10, 9, 0, 1);

fn fixture() -> Fixture {
    let mut f = Fixture::new();
    f.cfg.relays = [(AGENT, Relay { line: ROUTER.line(), mac: Some(ROUTER.mac) })].into();
    f
}

fn relayed(m: Message) -> Message {
    Message { giaddr: AGENT, ..m }
}

fn select_ours(n: u8, address: Ipv4Addr) -> Message {
    relayed(with(reboot(n, address), code::SERVER_ID, &OURS.octets()))
}

impl Fixture {
    fn exchange_from(&mut self, m: &Message, from: Attachment) -> Action {
        let action = self.receive_from(m, from, OURS);
        let Action::Commit { token, ref request } = action else { return action };
        let outcome = self.table.apply(request, self.now);
        self.server.on_committed(token, outcome, self.now, &self.cfg).remove(0)
    }
}

#[test]
fn replies_carry_the_router_and_the_relays_target_as_server_id() {
    let mut f = fixture();
    for m in [relayed(discover(1)), select_ours(1, ip(101)), renew(1, ip(101))] {
        let (to, sent) = reply(&f.exchange_from(&m, ROUTER));
        assert_eq!((to.mac, to.src), (ROUTER.mac, OURS), "{:?}", sent.kind);
        assert_eq!(sent.options.ipv4(code::SERVER_ID), Ok(Some(OURS)), "{:?}", sent.kind);
        assert_eq!(sent.options.ipv4(code::ROUTER), Ok(Some(AGENT)), "{:?}", sent.kind);
    }
    let lease = f.table.by_address(ip(101)).unwrap();
    assert_eq!((lease.key.attachment.mac, lease.router), (mac(1), Some(ROUTER.mac)));
}

#[test]
fn untrusted_senders_are_dropped_for_a_routed_pool() {
    let mut f = fixture();
    f.exchange_from(&select_ours(1, ip(101)), ROUTER);
    let on_other_line = Attachment { vlans: Vlans { outer: 101, inner: 0 }, ..ROUTER };
    let own = Message { giaddr: ip(2), ..discover(2) };
    let rows = [
        ("another station of the line", relayed(discover(2)), at(7)),
        ("the client itself", relayed(discover(2)), at(2)),
        ("the router's address on another line", relayed(discover(2)), on_other_line),
        ("an agent that is not in the list", own, ROUTER),
        ("no agent at all", discover(2), ROUTER),
        ("a release by a neighbour", release(1, ip(101)), at(1)),
        ("a renewal by a neighbour", renew(1, ip(101)), at(7)),
    ];
    for (name, message, from) in rows {
        let got = f.receive_from(&message, from, OURS);
        assert_eq!(text(&got), "drop untrusted_relay", "{name}");
    }
}

#[test]
fn lease_is_granted_again_behind_another_router() {
    let mut f = fixture();
    let other = Attachment { mac: mac(99), ..ROUTER };
    f.cfg.relays.insert(ip(2), Relay { line: other.line(), mac: Some(other.mac) });
    f.exchange_from(&select_ours(1, ip(101)), ROUTER);
    let (_, ack) = reply(&f.exchange_from(&renew(1, ip(101)), other));
    assert_eq!((ack.kind, ack.yiaddr), (MessageType::Ack, ip(101)));
    assert_eq!(f.table.by_address(ip(101)).unwrap().router, Some(other.mac));
}

#[test]
fn nak_reaches_a_client_behind_a_router() {
    let mut f = fixture();
    f.exchange_from(&select_ours(1, ip(101)), ROUTER);
    let (to, nak) = reply(&f.exchange_from(&renew(1, ip(102)), ROUTER));
    assert_eq!((nak.kind, to.ip, to.mac), (MessageType::Nak, ip(102), ROUTER.mac));
    let (to, nak) = reply(&f.exchange_from(&relayed(reboot(1, ip(102))), ROUTER));
    assert_eq!((nak.kind, to.ip, to.port), (MessageType::Nak, AGENT, SERVER_PORT));
}
