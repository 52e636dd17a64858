use super::*;
use crate::Addresses;
use crate::auth::{chap, chap_value, pap_request};
use model::Secret;
use std::assert_matches;
use std::net::Ipv4Addr;
use std::time::Duration;

mod networks;

const SEED: Seed = Seed { magic: 0x0a0b_0c0d, challenge: [0x33; 16], chap_id: 5 };
const PEER_MAGIC: [u8; 6] = [5, 6, 0x11, 0x22, 0x33, 0x44];

fn addresses() -> Addresses {
    Addresses {
        local: Ipv4Addr::new(100, 64, 0, 1),
        peer: Ipv4Addr::new(100, 64, 0, 2),
        dns: vec![Ipv4Addr::new(192, 0, 2, 53), Ipv4Addr::new(192, 0, 2, 54)],
    }
}

fn parameters() -> LinkParameters {
    LinkParameters {
        username: "user".to_owned(),
        local_magic: 0x0a0b_0c0d,
        peer_magic: 0x1122_3344,
        mtu: 1492,
        mru: 1492,
    }
}

/// A server with a scripted peer.
struct Fixture {
    server: Server,
    cfg: ServerConfig,
    now: Tick,
}

impl Fixture {
    fn new() -> Self {
        let cfg = ServerConfig { name: "bng1".to_owned(), ..ServerConfig::default() };
        Self { server: Server::new(SEED), cfg, now: Tick::ZERO }
    }

    fn resumed() -> Self {
        let cfg = ServerConfig { name: "bng1".to_owned(), ..ServerConfig::default() };
        let server = Server::resume(parameters(), addresses(), Tick::ZERO, &cfg);
        Self { server, cfg, now: Tick::ZERO }
    }

    fn step(&mut self, event: Event<'_>) -> Vec<Action> {
        self.server.step(event, self.now, &self.cfg)
    }

    fn receive(&mut self, protocol: u16, code: u8, id: u8, data: &[u8]) -> Vec<Action> {
        self.step(Event::Frame(&wire::frame(protocol, code, id, data)))
    }

    fn accept(&mut self) -> Vec<Action> {
        self.step(Event::Auth(AuthOutcome::Accepted { message: String::new() }))
    }

    fn grant(&mut self) -> Vec<Action> {
        self.step(Event::Session(SessionOutcome::Granted(addresses())))
    }

    /// Opens LCP in both directions. `id` is the identifier of our request.
    fn lcp_opens(&mut self, id: u8) -> Vec<Action> {
        let _ = self.receive(protocol::LCP, 1, 1, &PEER_MAGIC);
        self.receive(protocol::LCP, 2, id, &OUR_LCP)
    }

    fn response(&mut self, id: u8, name: &str) -> Vec<Action> {
        self.step(Event::Frame(&chap_value(chap::RESPONSE, id, &[1; 16], name)))
    }

    fn authorized() -> Self {
        let mut fixture = Self::new();
        let _ = fixture.step(Event::Start);
        let _ = fixture.lcp_opens(1);
        let _ = fixture.response(5, "user");
        let _ = fixture.accept();
        fixture
    }

    fn up() -> Self {
        let mut fixture = Self::authorized();
        let _ = fixture.grant();
        let _ = fixture.receive(protocol::IPCP, 1, 1, &[3, 6, 100, 64, 0, 2]);
        let up = fixture.receive(protocol::IPCP, 2, 1, &[3, 6, 100, 64, 0, 1]);
        assert_eq!(up, [Action::Up(parameters())]);
        fixture
    }

    fn dropped(&self) -> Option<&'static str> {
        self.server.dropped().last.map(WireError::label)
    }
}

const OUR_LCP: [u8; 15] = [3, 5, 0xc2, 0x23, 5, 1, 4, 0x05, 0xd4, 5, 6, 0x0a, 0x0b, 0x0c, 0x0d];

fn sends(protocol: u16, code: u8, id: u8, data: &[u8]) -> Action {
    Action::Send(wire::frame(protocol, code, id, data))
}

#[test]
fn nothing_is_answered_before_the_start() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.receive(protocol::LCP, 1, 1, &PEER_MAGIC), []);
    assert_eq!(fixture.dropped(), Some("not_running"));
    assert_eq!(fixture.server.deadline(), None);
    assert_eq!(fixture.step(Event::Close(DownReason::AdminReset)).len(), 1, "only Down");
    assert_eq!(fixture.step(Event::Start), [], "finished");
}

#[test]
fn server_without_auth_protocols_refuses_every_peer() {
    let mut fixture = Fixture::new();
    fixture.cfg.auth.clear();
    assert_eq!(fixture.step(Event::Start), [Action::Down(DownReason::NegotiationFailed)]);
}

#[test]
fn ipcp_waits_for_the_grant_and_then_answers_the_newest_early_request() {
    let mut fixture = Fixture::authorized();
    assert_eq!(fixture.receive(protocol::IPCP, 1, 1, &[3, 6, 0, 0, 0, 0]), []);
    assert_eq!(fixture.receive(protocol::IPCP, 1, 2, &[3, 6, 9, 9, 9, 9]), []);
    assert_eq!(fixture.receive(protocol::IPCP, 2, 1, &[]), []);
    let want = [
        sends(protocol::IPCP, 1, 1, &[3, 6, 100, 64, 0, 1]),
        sends(protocol::IPCP, 3, 2, &[3, 6, 100, 64, 0, 2]),
    ];
    assert_eq!(fixture.grant(), want);
    let other = Addresses { peer: Ipv4Addr::new(9, 9, 9, 9), ..addresses() };
    assert_eq!(fixture.step(Event::Session(SessionOutcome::Granted(other))), [], "granted once");
    let got = fixture.receive(protocol::IPCP, 1, 3, &[3, 6, 9, 9, 9, 9]);
    assert_eq!(got, [sends(protocol::IPCP, 3, 3, &[3, 6, 100, 64, 0, 2])]);
    assert!(!fixture.server.is_up());
}

#[test]
fn ipcp_before_authentication_is_dropped() {
    let mut fixture = Fixture::new();
    let _ = fixture.step(Event::Start);
    let _ = fixture.lcp_opens(1);
    assert_eq!(fixture.receive(protocol::IPCP, 1, 1, &[3, 6, 0, 0, 0, 0]), []);
    assert_eq!(fixture.dropped(), Some("out_of_phase"));
    assert_eq!(fixture.receive(0x8057, 1, 1, &[]), [], "RFC 1661 §3.5: discarded silently");
}

#[test]
fn unknown_protocols_are_rejected_once_the_peer_is_authenticated() {
    let mut fixture = Fixture::up();
    for (n, protocol) in [0x8057_u16, 0x80fd, 0x8281, 0x0057].into_iter().enumerate() {
        let id = u8::try_from(n).unwrap() + 2;
        let data = [&protocol.to_be_bytes()[..], &[1, 1, 0, 4]].concat();
        assert_eq!(
            fixture.receive(protocol, 1, 1, &[]),
            [sends(protocol::LCP, 8, id, &data)],
            "{protocol:#06x}"
        );
    }
    assert_eq!(fixture.receive(protocol::IPV4, 0x45, 0, &[]), []);
    assert_eq!(fixture.dropped(), Some("out_of_phase"));
}

#[test]
fn a_repeated_response_after_the_success_gets_it_again() {
    let mut fixture = Fixture::up();
    assert_eq!(fixture.response(5, "user"), [sends(protocol::CHAP, chap::SUCCESS, 5, &[])]);
    assert!(fixture.server.is_up());
}

#[test]
fn ipcp_renegotiation_gives_the_same_answers_and_no_second_up() {
    let mut fixture = Fixture::up();
    let got = fixture.receive(protocol::IPCP, 1, 9, &[3, 6, 0, 0, 0, 0]);
    let want = [
        sends(protocol::IPCP, 1, 2, &[3, 6, 100, 64, 0, 1]),
        sends(protocol::IPCP, 3, 9, &[3, 6, 100, 64, 0, 2]),
    ];
    assert_eq!(got, want);
    assert!(fixture.server.is_up(), "the subscriber's packets still flow");
    let got = fixture.receive(protocol::IPCP, 1, 10, &[3, 6, 100, 64, 0, 2]);
    assert_eq!(got, [sends(protocol::IPCP, 2, 10, &[3, 6, 100, 64, 0, 2])]);
    assert_eq!(fixture.receive(protocol::IPCP, 2, 2, &[3, 6, 100, 64, 0, 1]), []);
}

#[test]
fn lcp_renegotiation_reauthenticates_and_keeps_the_session() {
    for (name, keeps) in [("user", true), ("other", false)] {
        let mut fixture = Fixture::up();
        let got = fixture.receive(protocol::LCP, 1, 7, &PEER_MAGIC);
        let want = [sends(protocol::LCP, 1, 2, &OUR_LCP), sends(protocol::LCP, 2, 7, &PEER_MAGIC)];
        assert_eq!(got, want);
        let challenge = fixture.receive(protocol::LCP, 2, 2, &OUR_LCP);
        let [Action::Send(challenge)] = challenge.as_slice() else { panic!("{challenge:?}") };
        assert_eq!(challenge[..4], [0xc2, 0x23, chap::CHALLENGE, 6]);
        assert_ne!(challenge[7..23], SEED.challenge);
        assert_matches!(fixture.response(6, name)[..], [Action::Authenticate(_)]);
        let got = fixture.accept();
        if keeps {
            let request = sends(protocol::IPCP, 1, 2, &[3, 6, 100, 64, 0, 1]);
            assert_eq!(got[1..], [request], "no second RequestSession");
            let _ = fixture.receive(protocol::IPCP, 1, 3, &[3, 6, 100, 64, 0, 2]);
            assert_eq!(fixture.receive(protocol::IPCP, 2, 2, &[3, 6, 100, 64, 0, 1]), []);
            assert!(fixture.server.is_up());
        } else {
            assert!(!fixture.server.is_up(), "one session has one user");
        }
    }
}

#[test]
fn a_smaller_mru_during_the_session_makes_the_peer_dial_again() {
    let mut fixture = Fixture::up();
    let request = [&PEER_MAGIC[..], &[1, 4, 0x05, 0x78]].concat();
    let _ = fixture.receive(protocol::LCP, 1, 7, &request);
    let _ = fixture.receive(protocol::LCP, 2, 2, &OUR_LCP);
    let _ = fixture.response(6, "user");
    let got = fixture.accept();
    let terminate = sends(protocol::LCP, 5, 3, RECONNECT_MESSAGE.as_bytes());
    assert!(got.contains(&terminate), "{got:?}");
}

#[test]
fn grant_during_renegotiation_is_kept_for_later() {
    let mut fixture = Fixture::authorized();
    let _ = fixture.receive(protocol::LCP, 1, 7, &PEER_MAGIC);
    assert_eq!(fixture.grant(), []);
    let _ = fixture.receive(protocol::LCP, 2, 2, &OUR_LCP);
    let _ = fixture.response(6, "user");
    let got = fixture.accept();
    assert_eq!(got[1..], [sends(protocol::IPCP, 1, 1, &[3, 6, 100, 64, 0, 1])]);
}

#[test]
fn a_session_that_takes_too_long_is_closed() {
    let mut fixture = Fixture::authorized();
    fixture.now = Tick::from_ms(29_999);
    assert_eq!(fixture.step(Event::Deadline), []);
    assert_eq!(fixture.server.deadline(), Some(Tick::from_ms(30_000)));
    fixture.now = Tick::from_ms(30_000);
    let got = fixture.step(Event::Deadline);
    assert_eq!(got, [sends(protocol::LCP, 5, 2, b"the link took too long")]);
    assert_eq!(
        fixture.server.deadline(),
        Some(Tick::from_ms(33_000)),
        "for the Terminate-Ack only"
    );
    assert_eq!(fixture.step(Event::Close(DownReason::AdminReset)), [], "the first reason stays");
    let got = fixture.receive(protocol::LCP, 6, 2, &[]);
    assert_eq!(got, [Action::Down(DownReason::NegotiationFailed)]);
    assert_eq!(fixture.grant(), [], "too late");
}

#[test]
fn terminate_request_is_acknowledged_in_every_phase() {
    let mut starting = Fixture::new();
    let _ = starting.step(Event::Start);
    starting.now = starting.server.deadline().unwrap();
    let _ = starting.step(Event::Deadline);
    for (name, mut fixture) in [
        ("establish", starting),
        ("authorize", Fixture::authorized()),
        ("up", Fixture::up()),
        ("resumed", Fixture::resumed()),
    ] {
        let want = [sends(protocol::LCP, 6, 9, &[]), Action::Down(DownReason::UserRequest)];
        assert_eq!(fixture.receive(protocol::LCP, 5, 9, b"bye"), want, "{name}");
        assert_eq!(fixture.server.deadline(), None, "{name}");
        assert_eq!(fixture.receive(protocol::LCP, 5, 9, b"bye"), [], "{name}");
    }
}

#[test]
fn a_peer_that_closes_ipcp_or_rejects_it_ends_the_link() {
    let mut fixture = Fixture::up();
    let want = [sends(protocol::IPCP, 6, 3, &[]), sends(protocol::LCP, 5, 2, &[])];
    assert_eq!(fixture.receive(protocol::IPCP, 5, 3, &[]), want);
    let got = fixture.receive(protocol::LCP, 6, 2, &[]);
    assert_eq!(got, [Action::Down(DownReason::UserRequest)]);

    let mut fixture = Fixture::up();
    let rejected = [0x80, 0x21, 1, 1, 0, 4];
    let _ = fixture.receive(protocol::LCP, 8, 3, &rejected);
    assert!(!fixture.server.is_up());
    let got = fixture.receive(protocol::LCP, 6, 2, &[]);
    assert_eq!(got, [Action::Down(DownReason::NegotiationFailed)]);
    let mut fixture = Fixture::up();
    assert_eq!(fixture.receive(protocol::LCP, 8, 3, &[0x80, 0x57]), [], "IPv6CP was never started");
    assert!(fixture.server.is_up());
}

#[test]
fn a_resumed_server_uses_the_same_magic_and_finds_a_dead_peer_in_time() {
    let mut fixture = Fixture::resumed();
    let magic = [0x0a, 0x0b, 0x0c, 0x0d];
    let reply = sends(protocol::LCP, 10, 4, &magic);
    assert_eq!(fixture.receive(protocol::LCP, 9, 4, &[0x11, 0x22, 0x33, 0x44]), [reply]);
    let mut probes = 0;
    let died_at = loop {
        fixture.now = fixture.server.deadline().expect("an echo is always due");
        match fixture.step(Event::Deadline).as_slice() {
            [Action::Send(frame)] => {
                assert_eq!(frame[6..10], magic);
                probes += 1;
            }
            other => {
                assert_eq!(other, [Action::Down(DownReason::LostCarrier)]);
                break fixture.now;
            }
        }
    };
    assert_eq!(probes, 3);
    assert!(died_at <= Tick::ZERO + fixture.cfg.echo_interval * 4, "{died_at:?}");
}

#[test]
fn a_resumed_server_answers_a_peer_that_missed_the_outcome_or_ipcp() {
    let mut fixture = Fixture::resumed();
    let pap = pap_request(8, "user", &Secret::new("x"));
    assert_eq!(fixture.step(Event::Frame(&pap)), [sends(protocol::PAP, 2, 8, &[0])]);
    assert_eq!(fixture.response(3, "user"), [sends(protocol::CHAP, chap::SUCCESS, 3, &[])]);
    let got = fixture.receive(protocol::IPCP, 1, 1, &[3, 6, 100, 64, 0, 2]);
    assert_eq!(got[1], sends(protocol::IPCP, 2, 1, &[3, 6, 100, 64, 0, 2]));
    assert!(fixture.server.is_up());
}

#[test]
fn resumed_server_closes_the_link_on_lcp_renegotiation() {
    let mut fixture = Fixture::resumed();
    let got = fixture.receive(protocol::LCP, 1, 1, &PEER_MAGIC);
    assert_eq!(got, [sends(protocol::LCP, 5, 0x0e, RECONNECT_MESSAGE.as_bytes())]);
    let got = fixture.receive(protocol::LCP, 6, 0x0e, &[]);
    assert_eq!(got, [Action::Down(DownReason::NegotiationFailed)]);
}

#[test]
fn an_echo_interval_of_zero_sends_none() {
    let mut fixture = Fixture::resumed();
    fixture.cfg.echo_interval = Duration::ZERO;
    let server = Server::resume(parameters(), addresses(), Tick::ZERO, &fixture.cfg);
    assert_eq!(server.deadline(), None);
    fixture.now = fixture.server.deadline().unwrap();
    assert_eq!(fixture.step(Event::Deadline), [], "switched off while running");
    assert_eq!(fixture.server.deadline(), None);
}

#[test]
fn no_echoes_are_sent_while_the_link_is_not_open() {
    for close in [false, true] {
        let mut fixture = Fixture::up();
        let _ = if close {
            fixture.step(Event::Close(DownReason::AdminReset))
        } else {
            fixture.receive(protocol::LCP, 1, 7, &PEER_MAGIC)
        };
        fixture.now = Tick::ZERO + fixture.cfg.echo_interval;
        let is_echo = |a: &Action| matches!(a, Action::Send(f) if f[..3] == [0xc0, 0x21, 9]);
        assert!(!fixture.step(Event::Deadline).iter().any(is_echo), "close: {close}");
    }
}

#[test]
fn a_looped_back_echo_is_dropped() {
    let mut fixture = Fixture::up();
    assert_eq!(fixture.receive(protocol::LCP, 9, 4, &[0x0a, 0x0b, 0x0c, 0x0d]), []);
    assert_eq!(fixture.dropped(), Some("looped_back"));
}

#[test]
fn identification_and_discard_get_no_reply() {
    let mut fixture = Fixture::up();
    for code in [11, 12, 13] {
        assert_eq!(fixture.receive(protocol::LCP, code, 4, &[0x11, 0x22, 0x33, 0x44]), []);
    }
    assert_eq!(fixture.server.dropped().count, 0);
}

#[test]
fn code_reject_of_a_required_lcp_code_ends_the_link() {
    let mut fixture = Fixture::up();
    let got = fixture.receive(protocol::LCP, 7, 4, &[1, 1, 0, 4]);
    assert_eq!(got, [sends(protocol::LCP, 5, 2, &[])]);
    assert!(!fixture.server.is_up());
    let got = fixture.receive(protocol::LCP, 6, 2, &[]);
    assert_eq!(got, [Action::Down(DownReason::NegotiationFailed)]);
}

#[test]
fn a_session_fits_four_hundred_octets() {
    let size = size_of::<Server>();
    assert!(size <= 400, "{size} octets");
}

#[test]
fn mru_override_is_requested_in_lcp() {
    let mut fixture = Fixture::new();
    fixture.server = Server::new(SEED).with_mru(1500);
    let requested = [3, 5, 0xc2, 0x23, 5, 1, 4, 0x05, 0xdc, 5, 6, 0x0a, 0x0b, 0x0c, 0x0d];
    assert_eq!(fixture.step(Event::Start), [], "waits for the peer's first frame");
    fixture.now = fixture.server.deadline().unwrap();
    assert_eq!(fixture.step(Event::Deadline), [sends(protocol::LCP, 1, 1, &requested)]);
}

#[test]
fn local_address_is_omitted_after_max_failure_naks_and_a_reject() {
    let mut fixture = Fixture::authorized();
    let _ = fixture.grant();
    let ours = [3, 6, 100, 64, 0, 1];
    for id in 1..=5 {
        let got = fixture.receive(protocol::IPCP, 3, id, &[3, 6, 10, 0, 0, 1]);
        assert_eq!(got, [sends(protocol::IPCP, 1, id + 1, &ours)], "{id}");
    }
    assert_eq!(fixture.receive(protocol::IPCP, 4, 6, &ours), [sends(protocol::IPCP, 1, 7, &[])]);
}

#[test]
fn first_frame_from_the_peer_triggers_our_request_and_an_ack() {
    let mut fixture = Fixture::new();
    let _ = fixture.step(Event::Start);
    let (request, ack) =
        (sends(protocol::LCP, 1, 1, &OUR_LCP), sends(protocol::LCP, 2, 1, &PEER_MAGIC));
    assert_eq!(fixture.receive(protocol::LCP, 1, 1, &PEER_MAGIC), [request, ack]);
}

#[test]
fn peer_traffic_postpones_an_echo() {
    let mut fixture = Fixture::up();
    let due = |fixture: &Fixture| fixture.server.is_echo_due(fixture.now);
    assert!(!due(&fixture));
    fixture.now = Tick::from_ms(30_000);
    assert!(due(&fixture));
    assert_eq!(fixture.step(Event::TrafficSeen), []);
    assert!(!due(&fixture));
    assert_eq!(fixture.step(Event::Deadline), []);
    fixture.now = Tick::from_ms(60_000);
    assert_matches!(fixture.step(Event::Deadline).as_slice(), [Action::Send(_)]);
}

#[test]
fn a_resumed_link_repeats_the_success_for_a_peer_that_may_have_missed_it() {
    for has_traffic in [false, true] {
        let mut fixture = Fixture::resumed();
        fixture.server = fixture.server.with_success_in_doubt(fixture.now, &fixture.cfg);
        let mut sent = if has_traffic { fixture.step(Event::TrafficSeen) } else { Vec::new() };
        for _ in 0..60 {
            fixture.now = fixture.now + Duration::from_secs(1);
            sent.extend(fixture.step(Event::Deadline));
        }
        sent.retain(|action| *action == sends(protocol::CHAP, chap::SUCCESS, 0, &[]));
        assert_eq!(sent.len(), if has_traffic { 0 } else { 4 });
        assert_eq!(fixture.receive(protocol::LCP, code::PROTOCOL_REJECT, 1, &[0xc2, 0x23]), []);
    }
}
