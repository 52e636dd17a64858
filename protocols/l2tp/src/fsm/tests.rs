//! The server's answers to single messages.

use super::*;
use crate::ProxyAuth;
use crate::avp::attribute::*;
use crate::avp::kind::*;
use crate::avp::{body, challenge_response};
use model::{Secret, SecretOctets};
use std::assert_matches;
use std::net::Ipv4Addr;
use std::time::Duration;

pub(super) const PEER: SocketAddr =
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), 40_000);
/// The first call, since all random values are 0.
const CALL: CallId = CallId { tunnel: 1, session: 1 };

pub(super) fn config() -> Config {
    Config::new("lns", vec![Lac::new("192.0.2.0/24".parse().unwrap())])
}

pub(super) fn sccrq(more: &[(u16, &[u8])]) -> Vec<u8> {
    body(SCCRQ, &[more, &[(PROTOCOL_VERSION, &[1, 0]), (ASSIGNED_TUNNEL_ID, &[0, 9])]].concat())
}

pub(super) fn icrq(id: u16) -> Vec<u8> {
    body(ICRQ, &[(ASSIGNED_SESSION_ID, &id.to_be_bytes())])
}

/// A server whose commits succeed at once.
struct Fixture {
    lns: Lns,
    cfg: Config,
    store: BTreeMap<u16, Saved>,
    now: Tick,
    /// The header of the LAC's next message.
    next: Control<'static>,
    /// The actions other than commits and control messages.
    events: Vec<Action>,
}

impl Fixture {
    fn new() -> Self {
        let next = Control { tunnel: 0, session: 0, ns: 0, nr: 0, body: &[] };
        Self {
            lns: Lns::default(),
            cfg: config(),
            store: BTreeMap::new(),
            now: Tick::ZERO,
            next,
            events: vec![],
        }
    }

    /// Returns a tunnel with [`CALL`], which the LAC knows as 100.
    fn with_call() -> Self {
        let mut fixture = Self::new();
        for (session, message) in
            [(0, sccrq(&[])), (0, body(SCCCN, &[])), (0, icrq(100)), (1, body(ICCN, &[]))]
        {
            fixture.send(session, &message);
        }
        fixture.events.clear();
        fixture
    }

    /// Executes all actions. Returns the messages sent, each as its type followed by any result and error code.
    fn settle(&mut self) -> Vec<Vec<u16>> {
        let mut sent = Vec::new();
        while let actions @ [_, ..] = &self.lns.poll(self.now, &self.cfg)[..] {
            for action in actions.iter().cloned() {
                if let Action::Commit { tunnel, update } = action {
                    update.apply(tunnel, &mut self.store);
                    self.lns.on_committed(tunnel);
                } else if let Action::Send { datagram, .. } = &action
                    && let Ok(Packet::Control(control)) = Packet::parse(datagram)
                {
                    let message = Message::parse(control.body, None);
                    let codes =
                        message.get(RESULT_CODE).unwrap_or_default().as_chunks().0.iter().take(2);
                    sent.push(
                        [message.kind]
                            .into_iter()
                            .chain(codes.copied().map(u16::from_be_bytes))
                            .collect(),
                    );
                    self.next.tunnel = message.u16(ASSIGNED_TUNNEL_ID).unwrap_or(self.next.tunnel);
                    self.next.nr = control.ns + u16::from(message.kind != ZLB);
                } else {
                    self.events.push(action);
                }
            }
        }
        sent
    }

    fn deliver(&mut self, from: SocketAddr, packet: Packet<'_>) -> Vec<Vec<u16>> {
        self.lns.on_datagram(from, &packet.emit(), [0; 18], self.now, &self.cfg);
        self.settle()
    }

    fn send(&mut self, session: u16, body: &[u8]) -> Vec<Vec<u16>> {
        let control = Control { session, body, ..self.next };
        self.next.ns += u16::from(!body.is_empty());
        self.deliver(PEER, Packet::Control(control))
    }

    fn calls(&self) -> usize {
        self.store.values().map(|tunnel| tunnel.calls.len()).sum()
    }
}

const ZLB: u16 = 0;

#[test]
fn a_restarted_lac_at_its_limit_can_replace_its_tunnel() {
    let mut f = Fixture::with_call();
    f.cfg.lacs[0].tunnels_max = 1;
    let open = Control { body: &sccrq(&[]), ..Fixture::new().next };
    assert_eq!(f.deliver(PEER, Packet::Control(open))[0][0], SCCRP);
}

#[test]
fn a_stray_packet_gets_no_answer_and_changes_nothing() {
    let mut f = Fixture::with_call();
    f.cfg.lacs[0].tunnels_max = 1;
    let (before, request, stop) =
        (f.store.clone(), sccrq(&[]), body(STOP_CCN, &[(ASSIGNED_TUNNEL_ID, &[0, 9])]));
    let open = Packet::Control(Control { body: &request, ..Fixture::new().next });
    let stop = Control { body: &stop, ..f.next };
    let data = |session| Packet::Data { tunnel: 1, session, ppp: &[0xc0, 0x21] };
    let [stranger, neighbour] =
        ["198.51.100.1:1701", "192.0.2.2:40000"].map(|text| text.parse().unwrap());
    for (from, packet, why) in [
        (stranger, open, DropReason::UnknownLac),
        (SocketAddr::new(PEER.ip(), 40_001), open, DropReason::TunnelLimit),
        (neighbour, Packet::Control(stop), DropReason::WrongPeer),
        (neighbour, data(1), DropReason::WrongPeer),
        (PEER, data(2), DropReason::UnknownSession),
        (PEER, Packet::Control(Control { tunnel: 0, ..stop }), DropReason::UnknownTunnel),
        (PEER, Packet::Control(Control { ns: 1000, ..stop }), DropReason::OutOfWindow),
        (PEER, Packet::Control(Control { nr: 1000, ..stop }), DropReason::WrongAck),
    ] {
        assert!(f.deliver(from, packet).is_empty(), "{why}");
        assert_eq!((std::mem::take(&mut f.events), &f.store), (vec![Action::Drop(why)], &before));
    }
    assert!(f.send(0, &[]).is_empty(), "a ZLB is not acknowledged");
    f.lns.send_ppp(CALL, &[0xc0, 0x21]);
    f.deliver(PEER, data(1));
    let sent = Action::Send { to: PEER, datagram: vec![0, 2, 0, 9, 0, 100, 0xff, 3, 0xc0, 0x21] };
    assert_eq!(f.events, [sent, Action::Frame { call: CALL, ppp: vec![0xc0, 0x21] }]);
}

#[test]
fn a_tunnel_with_a_secret_takes_calls_only_after_the_right_response() {
    let response = |kind, secret| {
        body(
            SCCCN,
            &[(CHALLENGE_RESPONSE, &challenge_response(kind, &Secret::new(secret), &[0; 16]))],
        )
    };
    for (second, reply, calls) in [
        (response(SCCCN, "right"), &[ZLB][..], 1),
        (response(SCCCN, "wrong"), &[STOP_CCN, 4, 6], 0),
        // What the server itself would answer to its challenge.
        (response(SCCRP, "right"), &[STOP_CCN, 4, 6], 0),
        (body(SCCCN, &[]), &[STOP_CCN, 4, 6], 0),
        (icrq(1), &[STOP_CCN, 2, 3], 0),
    ] {
        let mut f = Fixture::new();
        f.cfg.lacs.push(Lac { secret: Some(Secret::new("right")), ..Lac::new(PEER.ip().into()) });
        assert_eq!(f.send(0, &sccrq(&[])), [[SCCRP]]);
        assert_eq!(f.send(0, &second), [reply]);
        f.send(0, &icrq(2));
        assert_eq!(f.calls(), calls);
    }
    assert_eq!(Fixture::new().send(0, &sccrq(&[(CHALLENGE, b"x")])), [[STOP_CCN, 4, 6]]);
}

#[test]
fn a_bad_message_ends_only_what_it_is_about() {
    let with = |message: Vec<u8>, avp: &str| [message, hex::decode(avp).unwrap()].concat();
    for (session, message, reply, calls) in [
        (0, with(icrq(7), "800600090001"), &[CDN, 2, 8][..], 2),
        (0, with(icrq(7), "c00700000016aa"), &[CDN, 2, 2], 2),
        (0, icrq(7), &[CDN, 2, 4], 2),
        (0, icrq(0), &[ZLB], 2),
        (0, icrq(100), &[ICRP], 2),
        (2, with(body(ICCN, &[]), "00"), &[CDN, 2, 2], 1),
        (2, body(ICCN, &[(SEQUENCING_REQUIRED, &[])]), &[CDN, 2, 6], 1),
        (0, body(CDN, &[(ASSIGNED_SESSION_ID, &[0, 101])]), &[ZLB], 1),
        (0, with(vec![], "000800000000001c"), &[ZLB], 2),
        (0, body(99, &[]), &[STOP_CCN, 2, 3], 0),
        (0, with(body(HELLO, &[]), "800600090001"), &[STOP_CCN, 2, 8], 0),
    ] {
        let mut f = Fixture::with_call();
        f.cfg.lacs[0].sessions_max = 2;
        f.send(0, &icrq(101));
        assert_eq!(
            (f.send(session, &message), f.calls()),
            (vec![reply.to_vec()], calls),
            "{message:x?}"
        );
    }
}

#[test]
fn a_call_has_its_line_and_credentials_also_across_a_failover() {
    let mut f = Fixture::with_call();
    let request = body(ICRQ, &[(ASSIGNED_SESSION_ID, &[0, 5]), (CALLING_NUMBER, b"555")]);
    f.send(0, &[request, hex::decode("00070de9000163").unwrap()].concat());
    f.lns = Lns::resume(f.store.clone(), f.now);
    let avps = [
        (TX_CONNECT_SPEED, &[0, 0, 0, 80][..]),
        (RX_CONNECT_SPEED, &[0, 0, 0, 20]),
        (LAST_SENT_LCP_CONFREQ, &[3, 4, 0xc0, 0x23]),
        (LAST_RECEIVED_LCP_CONFREQ, &[]),
        (PROXY_AUTHEN_TYPE, &[0, 3]),
        (PROXY_AUTHEN_NAME, b"ann"),
        (PROXY_AUTHEN_ID, &[0, 7]),
        (PROXY_AUTHEN_RESPONSE, b"pw"),
    ];
    f.send(2, &body(ICCN, &avps));
    let [Action::Connected { call, proxy: Some(proxy) }] = &f.events[..] else {
        panic!("{:?}", f.events)
    };
    let info = &f.lns.call(*call).unwrap().1.info;
    assert_eq!([&*info.calling_number, &info.circuit_id], [&b"555"[..], b"c"]);
    assert_eq!((info.down_bps, info.up_bps), (80, 20));
    let response = SecretOctets::new(*b"pw");
    assert_eq!(
        proxy.auth,
        Some(ProxyAuth { name: b"ann".into(), id: 7, challenge: None, response })
    );
}

#[test]
fn a_drained_tunnel_refuses_calls_and_closes_after_its_last() {
    let mut f = Fixture::with_call();
    f.lns.drain(CALL.tunnel, f.now);
    f.settle();
    f.lns = Lns::resume(f.store.clone(), f.now);
    f.settle();
    assert_eq!((f.send(0, &icrq(7)), f.calls()), (vec![vec![CDN, 2, 7]], 1));
    assert_eq!(f.send(1, &body(CDN, &[])), [[STOP_CCN, 1, 0]]);
}

#[test]
fn a_silent_lac_gets_hellos_and_then_loses_its_tunnel() {
    let (mut f, mut sent_s) = (Fixture::with_call(), Vec::new());
    while let Some(at) = f.lns.deadline() {
        f.now = at;
        sent_s.extend(f.settle().iter().map(|sent| (sent[0], at.as_ms() / 1000)));
    }
    assert_eq!(sent_s, [60, 61, 63, 67, 75, 83, 91, 99, 107, 115, 123].map(|s| (HELLO, s)));
    let reason = EndReason::Timeout;
    assert_eq!(
        f.events,
        [
            Action::Disconnected { call: CALL, reason },
            Action::TunnelDown { tunnel: 1, peer: PEER, was_open: true, reason }
        ]
    );
    assert!(f.store.is_empty() && f.lns.tunnels.is_empty() && f.lns.by_address.is_empty());
}

#[test]
fn a_restarted_lac_replaces_its_tunnel_only_once_the_new_one_is_established() {
    let mut f = Fixture::with_call();
    f.next = Fixture::new().next;
    assert_eq!((f.send(0, &sccrq(&[])), f.calls()), (vec![vec![SCCRP]], 1));
    assert_eq!((f.send(0, &body(SCCCN, &[])), f.calls(), f.store.len()), (vec![vec![ZLB]], 0, 1));
}

#[test]
fn a_lac_that_leaves_the_settings_loses_its_tunnel() {
    let mut f = Fixture::with_call();
    f.cfg.lacs.clear();
    f.lns.on_config();
    assert_eq!((f.settle().pop(), f.calls()), (Some(vec![STOP_CCN, 1, 0]), 0));
}

#[test]
fn a_lac_at_its_limit_can_close_and_reopen_its_tunnel_for_ever() {
    let mut f = Fixture::new();
    f.cfg.lacs[0].tunnels_max = 1;
    for id in 1..=600_u16 {
        let (request, first) =
            (sccrq(&[(ASSIGNED_TUNNEL_ID, &id.to_be_bytes())]), Fixture::new().next);
        let is_accepted = |_attempt| {
            (f.next, f.now) = (first, f.now + Duration::from_millis(100));
            f.send(0, &request) == [[SCCRP]]
        };
        assert!((0..2).any(is_accepted), "{id}");
        f.send(0, &body(SCCCN, &[]));
        f.send(0, &body(STOP_CCN, &[]));
        assert!(f.store.len() <= 1 + NOT_OPEN_MAX);
    }
}

#[test]
fn a_tunnel_in_the_way_of_a_new_one_gets_one_early_hello() {
    let mut f = Fixture::with_call();
    (f.cfg.lacs[0].tunnels_max, f.now) = (1, Tick::from_ms(5000));
    let (request, restarted) = (sccrq(&[]), SocketAddr::new(PEER.ip(), 40_001));
    let open = Packet::Control(Control { body: &request, ..Fixture::new().next });
    assert_eq!(f.deliver(restarted, open), [[HELLO]]);
    assert!(f.deliver(restarted, open).is_empty());
}

#[test]
fn only_an_sccrq_with_the_same_challenge_is_a_retransmission() {
    let mut f = Fixture::new();
    f.cfg.lacs[0].secret = Some(Secret::new("s"));
    for (challenge, id) in [(b"a", 1), (b"a", 1), (b"b", 2)] {
        f.next = Fixture::new().next;
        assert_eq!(
            (f.send(0, &sccrq(&[(CHALLENGE, challenge)])), f.next.tunnel, f.store.len()),
            (vec![vec![SCCRP]], id, 1)
        );
    }
}

#[test]
fn a_tunnel_counts_towards_the_limit_once_it_is_established() {
    let mut f = Fixture::new();
    f.cfg.lacs[0].tunnels_max = 1;
    let headers = [1, 2].map(|id| {
        f.next = Fixture::new().next;
        assert_eq!(f.send(0, &sccrq(&[(ASSIGNED_TUNNEL_ID, &[0, id])])), [[SCCRP]]);
        f.next
    });
    for (header, reply) in headers.into_iter().zip([&[ZLB][..], &[STOP_CCN, 2, 4]]) {
        f.next = header;
        assert_eq!(f.send(0, &body(SCCCN, &[])), [reply]);
    }
}

#[test]
fn a_tunnel_from_an_older_backup_is_closed_with_the_lacs_numbers() {
    for is_restored in [false, true] {
        let mut f = Fixture::with_call();
        if is_restored {
            f.lns = Lns::resume(f.store.clone(), f.now);
            assert_eq!(f.settle(), [[ZLB], [HELLO]]);
        }
        let request = Packet::Control(Control { ns: 50, nr: 30, body: &icrq(7), ..f.next });
        let replies = [(); 3].map(|()| f.deliver(PEER, request)).concat();
        let wanted = if is_restored {
            (vec![vec![ZLB], vec![STOP_CCN, 2, 3]], 31, 0)
        } else {
            (vec![], 2, 1)
        };
        assert_eq!((replies, f.next.nr, f.calls()), wanted);
    }
}

#[test]
fn the_lacs_result_code_gives_the_reason_for_accounting() {
    use DownReason::{LostCarrier, UserRequest};
    for (kind, result, reason) in
        [(CDN, 1, LostCarrier), (CDN, 3, UserRequest), (STOP_CCN, 3, LostCarrier)]
    {
        let mut f = Fixture::with_call();
        let end =
            Control { session: 1, body: &body(kind, &[(RESULT_CODE, &[0, result])]), ..f.next };
        f.lns.on_datagram(PEER, &Packet::Control(end).emit(), [0; 18], f.now, &f.cfg);
        let actions = f.lns.poll(f.now, &f.cfg);
        let [Action::Commit { update: Update::Put { ended, .. }, .. }] = &actions[..] else {
            panic!("{actions:?}")
        };
        assert_eq!(ended, &[(1, reason)]);
    }
}

#[test]
fn an_sccrq_that_may_be_forged_gets_one_reply() {
    for request in [sccrq(&[]), sccrq(&[(CHALLENGE, b"x")])] {
        let mut f = Fixture::new();
        let mut sent = f.send(0, &request);
        while let Some(at) = f.lns.deadline() {
            f.now = at;
            sent.extend(f.settle());
        }
        assert_eq!((sent.len(), f.store.len()), (1, 0));
    }
}

#[test]
fn wrong_numbers_do_no_harm_once_the_lac_has_answered_the_new_node() {
    let mut f = Fixture::with_call();
    f.lns = Lns::resume(f.store.clone(), f.now);
    assert_eq!((f.settle(), f.send(0, &[])), (vec![vec![ZLB], vec![HELLO]], vec![]));
    for _ in 0..5 {
        assert!(f.deliver(PEER, Packet::Control(Control { nr: 99, ..f.next })).is_empty());
    }
}

#[test]
fn ppp_begins_before_the_iccn_is_stored_or_acknowledged() {
    let mut f = Fixture::with_call();
    f.send(0, &icrq(101));
    let iccn = Packet::Control(Control { session: 2, body: &body(ICCN, &[]), ..f.next });
    for packet in [iccn, Packet::Data { tunnel: 1, session: 2, ppp: &[0xc0, 0x21] }] {
        f.lns.on_datagram(PEER, &packet.emit(), [0; 18], f.now, &f.cfg);
    }
    let actions = f.lns.poll(f.now, &f.cfg);
    assert_matches!(
        actions[..],
        [Action::Connected { .. }, Action::Frame { .. }, Action::Commit { .. }]
    );
}
