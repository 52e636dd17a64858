use super::*;
use crate::dictionary::attr;
use crate::error::WireError;
use crate::request::Credentials;
use crate::server::Received;
use crate::session::{Identity, Nas, PortType};
use crate::{Record, Status, Usage};
use model::{Secret, UnixMs};

pub(super) fn address(server: usize) -> SocketAddr {
    format!("192.0.2.{}:1812", server + 1).parse().unwrap()
}

pub(super) fn secret(server: usize) -> Secret {
    Secret::new(format!("secret of {server}"))
}

pub(super) fn config(servers: usize) -> Config {
    let server = |n| Server { address: address(n), secret: secret(n) };
    Config::authentication((0..servers).map(server).collect())
}

fn identity() -> Identity {
    Identity {
        nas: Nas { identifier: "bng".into(), ..Nas::default() },
        username: "user1@isp".into(),
        session_id: "a7".into(),
        port: None,
        port_id: String::new(),
        port_type: PortType::Ethernet,
        calling_station: String::new(),
        called_station: String::new(),
        circuit_id: vec![],
        remote_id: vec![],
        has_accel_ids: false,
        tunnel: None,
        line: Vec::new(),
    }
}

pub(super) fn login() -> Request {
    Request::access(&identity(), Credentials::Pap { password: Secret::new("secret1").into() })
}

fn record(at: UnixMs, now: UnixMs) -> Request {
    let status = Status::Interim(Usage { input_octets: 7 << 32 | 5, ..Usage::default() });
    let started_at = UnixMs(at.0 - 90_000);
    let (class, addresses) = (vec![b"one".to_vec(), b"two".to_vec()], crate::Addresses::default());
    Record { identity: identity(), class, addresses, started_at, at, status, service: None }
        .request(now)
}

/// A client and the servers' view of what it has sent.
struct Fixture {
    client: Client,
    now: Tick,
    /// Newest last: server, socket, request.
    sent: Vec<(usize, u8, Received)>,
}

impl Fixture {
    fn new(cfg: Config) -> Self {
        Self { client: Client::new(cfg), now: Tick::ZERO, sent: vec![] }
    }

    /// Feeds an event to the client and returns a summary of each action.
    fn step(&mut self, event: Event<'_>) -> Vec<String> {
        let actions = self.client.step(event, self.now);
        actions.into_iter().map(|action| self.record_action(action)).collect()
    }

    fn record_action(&mut self, action: Action) -> String {
        match action {
            Action::Send { socket, to, payload } => {
                let server = (0..9).find(|n| address(*n) == to).unwrap();
                let request = Received::open(&payload, &secret(server)).unwrap();
                let text = format!("send {:?} to {server}", request.packet.code);
                self.sent.push((server, socket, request));
                text
            }
            Action::Answered { token, answer } => match &answer {
                Answer::Accept(accept) => format!("{} accepted {}", token.0, accept.message),
                Answer::Reject(reject) => format!("{} rejected {}", token.0, reject.message),
                Answer::Recorded | Answer::Done | Answer::Refused(_) => {
                    format!("{} {answer:?}", token.0)
                }
            },
            Action::GaveUp { token, why } => format!("{} gave up: {}", token.0, why.label()),
            Action::ServerDown(at) => format!("{at} down"),
            Action::ServerUp(at) => format!("{at} up"),
            Action::Drop(reason) => format!("drop {}", reason.label()),
        }
    }

    fn submit(&mut self, token: u64, request: Request) -> Vec<String> {
        self.step(Event::Submit { token: Token(token), request, random: [3; 16] })
    }

    /// Advances to the next deadline, after checking that an early wake-up does nothing.
    fn wait(&mut self) -> Vec<String> {
        let at = self.client.deadline().expect("a timer is set");
        self.now = at - Duration::from_nanos(1);
        assert_eq!(self.step(Event::Deadline), [""; 0], "woken early");
        self.now = at;
        self.step(Event::Deadline)
    }

    /// The server's answer to its request number `n`.
    fn answer(&self, n: usize, code: Code, message: &str) -> (u8, SocketAddr, Vec<u8>) {
        let (server, socket, request) = &self.sent[n];
        let mut attributes = Attributes::default();
        attributes.push(attr::REPLY_MESSAGE, &message.to_owned());
        let octets = request.answer(code, &attributes, &secret(*server)).unwrap();
        (*socket, address(*server), octets)
    }

    fn deliver(&mut self, (socket, from, octets): (u8, SocketAddr, Vec<u8>)) -> Vec<String> {
        self.step(Event::Datagram { socket, from, octets: &octets })
    }
}

#[test]
fn access_request_is_retransmitted_unchanged_and_answered_once() {
    let mut fixture = Fixture::new(config(1));
    assert_eq!(fixture.submit(1, login()), ["send AccessRequest to 0"]);
    assert_eq!(fixture.wait(), ["send AccessRequest to 0"]);
    assert_eq!(fixture.sent[0], fixture.sent[1]);
    assert!(fixture.sent[0].2.verify_password("secret1", &secret(0)));
    assert!(!fixture.sent[0].2.verify_password("secret2", &secret(0)));
    let first = fixture.sent[0].2.packet.attributes.iter().next().unwrap().0;
    assert_eq!(first, attr::MESSAGE_AUTHENTICATOR);
    let accept = fixture.answer(0, Code::AccessAccept, "hello");
    assert_eq!(fixture.deliver(accept.clone()), ["1 accepted hello"]);
    assert_eq!(fixture.deliver(accept), ["drop duplicate"]);
    assert!(fixture.client.is_idle());
    assert_eq!(fixture.client.deadline(), None);
}

#[test]
fn timeouts_back_off_with_jitter() {
    let mut cfg = config(1);
    (cfg.attempts, cfg.give_up_after) = (5, Duration::from_secs(60));
    let mut fixture = Fixture::new(cfg);
    let mut before = Tick::ZERO;
    let _ = fixture.submit(1, login());
    for want_s in [2, 4, 8, 8, 8] {
        let actions = fixture.wait();
        let waited = fixture.now.since(before);
        let want = Duration::from_secs(want_s);
        assert!((want * 9 / 10..=want * 11 / 10).contains(&waited), "{waited:?} for {want:?}");
        assert_ne!(waited, want, "no jitter");
        before = fixture.now;
        assert_eq!(actions.len(), if fixture.client.is_idle() { 2 } else { 1 }, "{actions:?}");
    }
    assert!(fixture.client.is_idle());
}

#[test]
fn invalid_responses_are_dropped_and_the_request_stays_open() {
    let mut fixture = Fixture::new(config(2));
    let _ = fixture.submit(1, login());
    let good = || fixture.answer(0, Code::AccessAccept, "hello");
    let change = |at: usize| {
        let (socket, from, mut octets) = good();
        octets[at] ^= 1;
        (socket, from, octets)
    };
    let (socket, from, octets) = good();
    let cut = octets[..octets.len() - 1].to_vec();
    let request = &fixture.sent[0].2.packet;
    let (id, authenticator) = (request.id, request.authenticator);
    let foreign = crate::authenticator::sign_response(
        Code::AccessAccept,
        id,
        &authenticator,
        &Attributes::default(),
        &secret(1),
    );
    let rows = [
        ("another address", (socket, address(7), octets.clone()), "drop unknown_source"),
        ("another server", (socket, address(1), octets.clone()), "drop unknown_id"),
        ("another socket", (socket + 1, from, octets.clone()), "drop unknown_id"),
        ("no such socket", (99, from, octets.clone()), "drop unknown_id"),
        ("another secret", (socket, from, foreign.unwrap()), "drop forged"),
        ("cut off", (socket, from, cut), "drop truncated"),
        ("accept for reject", change(0), "drop forged"),
        ("another id", change(1), "drop unknown_id"),
        ("changed proof", change(10), "drop forged"),
        ("changed attribute", change(octets.len() - 1), "drop forged"),
        (
            "another kind",
            fixture.answer(0, Code::AccountingResponse, ""),
            "drop no_message_authenticator",
        ),
        ("still another kind", fixture.answer(0, Code::CoaAck, ""), "drop unexpected_code"),
    ];
    for (row, datagram, want) in rows {
        assert_eq!(fixture.deliver(datagram), [want], "{row}");
    }
    let reject = fixture.answer(0, Code::AccessReject, "blocked");
    assert_eq!(fixture.deliver(reject), ["1 rejected blocked"]);
}

#[test]
fn response_without_message_authenticator_is_dropped() {
    let mut fixture = Fixture::new(config(1));
    let _ = fixture.submit(1, login());
    // Simulates an MD5 collision attack: the Response Authenticator is valid.
    let (socket, from, good) = fixture.answer(0, Code::AccessAccept, "hello");
    let mut octets = [&good[..20], &good[38..]].concat();
    octets[3] -= 18;
    octets[4..20].copy_from_slice(&fixture.sent[0].2.packet.authenticator);
    let digest = {
        use md5::{Digest as _, Md5};
        Md5::new().chain_update(&octets).chain_update(secret(0).expose()).finalize()
    };
    octets[4..20].copy_from_slice(&digest);
    assert_eq!(fixture.deliver((socket, from, octets)), ["drop no_message_authenticator"]);
}

#[test]
fn dead_server_is_skipped_and_later_tried_by_one_request() {
    let mut cfg = config(2);
    (cfg.dead_after, cfg.attempts) = (2, 2);
    let mut fixture = Fixture::new(cfg);
    let _ = fixture.submit(1, login());
    assert_eq!(fixture.wait(), ["send AccessRequest to 0"]);
    assert_eq!(fixture.wait(), ["192.0.2.1:1812 down", "send AccessRequest to 1"]);
    let (old, new) = (&fixture.sent[0].2.packet, &fixture.sent[2].2.packet);
    assert_ne!(old.authenticator, new.authenticator, "each server gets a new authenticator");
    assert!(fixture.sent[2].2.verify_password("secret1", &secret(1)));
    let late = fixture.answer(0, Code::AccessAccept, "");
    assert_eq!(fixture.deliver(late), ["drop late"]);
    let accept = fixture.answer(2, Code::AccessAccept, "");
    assert_eq!(fixture.deliver(accept), ["1 accepted "]);
    // Further requests go directly to the second server until the dead time ends.
    assert_eq!(fixture.submit(2, login()), ["send AccessRequest to 1"]);
    let accept = fixture.answer(3, Code::AccessAccept, "");
    assert_eq!(fixture.deliver(accept), ["2 accepted "]);
    assert_eq!(fixture.wait(), [""; 0]);
    assert_eq!(fixture.submit(3, login()), ["send AccessRequest to 0"]);
    assert_eq!(fixture.submit(4, login()), ["send AccessRequest to 1"]);
    let accept = fixture.answer(4, Code::AccessAccept, "");
    assert_eq!(fixture.deliver(accept), ["3 accepted ", "192.0.2.1:1812 up"]);
    assert_eq!(fixture.submit(5, login()), ["send AccessRequest to 0"]);
}

#[test]
fn status_server_probes_a_dead_server() {
    let mut cfg = config(2);
    (cfg.dead_after, cfg.attempts, cfg.status_server) = (1, 1, true);
    let mut fixture = Fixture::new(cfg);
    let _ = fixture.submit(1, login());
    assert_eq!(fixture.wait(), ["192.0.2.1:1812 down", "send AccessRequest to 1"]);
    let accept = fixture.answer(1, Code::AccessAccept, "");
    assert_eq!(fixture.deliver(accept), ["1 accepted "]);
    for _ in 0..300 {
        assert_eq!(fixture.wait(), ["send StatusServer to 0"]);
    }
    assert_eq!(fixture.submit(2, login()), ["send AccessRequest to 1"]);
    let old = fixture.answer(2, Code::AccessAccept, "");
    assert_eq!(fixture.deliver(old), ["drop late"]);
    let alive = fixture.answer(301, Code::AccessAccept, "");
    assert_eq!(fixture.deliver(alive), ["192.0.2.1:1812 up"]);
    assert_eq!(fixture.submit(3, login()), ["send AccessRequest to 0"]);
}

#[test]
fn request_gives_up_when_no_server_responds() {
    for servers in 0..4 {
        let mut fixture = Fixture::new(config(servers));
        let mut actions = fixture.submit(1, login());
        while !fixture.client.is_idle() {
            actions = fixture.wait();
        }
        let why = if servers == 0 { "no_server" } else { "no_answer" };
        assert_eq!(actions.last().unwrap(), &format!("1 gave up: {why}"), "{servers} servers");
        assert_eq!(fixture.sent.len(), 2 * servers);
        assert!(fixture.now <= Tick::from_ms(30_000), "{:?}", fixture.now);
    }
}

#[test]
fn acct_delay_time_grows_with_each_transmission() {
    let mut cfg = config(1);
    cfg.attempts = 3;
    let mut fixture = Fixture::new(cfg);
    let (at, now) = (UnixMs(1_700_000_000_000), UnixMs(1_700_000_100_000));
    assert_eq!(fixture.submit(1, record(at, now)), ["send AccountingRequest to 0"]);
    let _ = fixture.wait();
    let _ = fixture.wait();
    let value = |n: usize, id| {
        let packet: &Packet = &fixture.sent[n].2.packet;
        packet.attributes.get(id).map(|octets| octets.iter().fold(0, |n, o| n << 8 | u64::from(*o)))
    };
    let delays: Vec<_> = (0..3).map(|n| value(n, attr::ACCT_DELAY_TIME).unwrap()).collect();
    assert!(delays[0] == 100 && (101..=102).contains(&delays[1]), "{delays:?}");
    assert!((105..=106).contains(&delays[2]), "{delays:?}");
    for (n, sent) in fixture.sent[..3].iter().enumerate() {
        assert_eq!(value(n, attr::EVENT_TIMESTAMP), Some(1_700_000_000));
        assert_eq!(value(n, attr::ACCT_SESSION_TIME), Some(90));
        assert_eq!(value(n, attr::ACCT_INPUT_GIGAWORDS), Some(7));
        assert_eq!(value(n, attr::ACCT_INPUT_OCTETS), Some(5));
        let class: Vec<_> = sent.2.packet.attributes.all(attr::CLASS).collect();
        assert_eq!(class, [b"one", b"two"]);
    }
    let slot = |n: usize| (fixture.sent[n].1, fixture.sent[n].2.packet.id);
    assert!(slot(0) != slot(1) && slot(1) != slot(2), "each is a separate packet");
    // A slow server answers the first one.
    let response = fixture.answer(0, Code::AccountingResponse, "");
    assert_eq!(fixture.deliver(response), ["1 Recorded"]);
    let response = fixture.answer(1, Code::AccountingResponse, "");
    assert_eq!(fixture.deliver(response), ["drop duplicate"]);
}

#[test]
fn requests_beyond_the_in_flight_limit_use_a_bounded_queue() {
    let mut cfg = config(1);
    (cfg.in_flight_max, cfg.queue_max) = (2, 2);
    let mut fixture = Fixture::new(cfg);
    let sent = ["send AccessRequest to 0"];
    let rows: [(u64, &[&str]); 5] =
        [(1, &sent), (2, &sent), (3, &[]), (4, &[]), (5, &["5 gave up: queue_full"])];
    for (token, want) in rows {
        assert_eq!(fixture.submit(token, login()), want, "request {token}");
    }
    assert_eq!(fixture.client.waiting(), 2);
    assert_eq!(fixture.step(Event::Cancel(Token(3))), [""; 0]);
    let accept = fixture.answer(0, Code::AccessAccept, "");
    assert_eq!(fixture.deliver(accept), ["1 accepted ", "send AccessRequest to 0"]);
    assert_eq!(fixture.step(Event::Cancel(Token(2))), [""; 0]);
    let late = fixture.answer(1, Code::AccessAccept, "");
    assert_eq!(fixture.deliver(late), ["drop late"]);
    let accept = fixture.answer(2, Code::AccessAccept, "");
    assert_eq!(fixture.deliver(accept), ["4 accepted "]);
    assert!(fixture.client.is_idle());
}

#[test]
fn queued_request_times_out() {
    let mut cfg = config(1);
    (cfg.in_flight_max, cfg.attempts, cfg.give_up_after) = (1, 9, Duration::from_secs(5));
    let mut fixture = Fixture::new(cfg);
    let _ = fixture.submit(1, login());
    assert_eq!(fixture.submit(2, login()), [""; 0]);
    let _ = fixture.wait();
    assert_eq!(fixture.wait(), ["2 gave up: never_sent"]);
    assert_eq!(fixture.now, Tick::from_ms(5_000));
}

#[test]
fn request_with_the_same_token_replaces_the_old_one() {
    let mut fixture = Fixture::new(config(1));
    let now = UnixMs(1_700_000_000_000);
    let _ = fixture.submit(1, record(now, now));
    assert_eq!(fixture.submit(1, record(now, now)), ["send AccountingRequest to 0"]);
    let old = fixture.answer(0, Code::AccountingResponse, "");
    assert_eq!(fixture.deliver(old), ["drop late"]);
    let new = fixture.answer(1, Code::AccountingResponse, "");
    assert_eq!(fixture.deliver(new), ["1 Recorded"]);
}

#[test]
fn unencodable_request_fails_immediately() {
    let mut fixture = Fixture::new(config(1));
    let password = Secret::new("p".repeat(129)).into();
    let request = Request::access(&identity(), Credentials::Pap { password });
    assert_eq!(fixture.submit(1, request), ["1 gave up: unsendable"]);
    assert!(fixture.client.is_idle() && fixture.client.deadline().is_none());
    assert_eq!(fixture.submit(2, login()), ["send AccessRequest to 0"]);
}

#[test]
fn identifiers_are_allocated_across_all_sockets() {
    let mut cfg = config(1);
    (cfg.in_flight_max, cfg.attempts, cfg.dead_after) = (usize::MAX, 1, 1);
    let mut fixture = Fixture::new(cfg);
    for token in 0..4000 {
        let _ = fixture.submit(token, login());
    }
    // The window grows with each response, until the identifiers run out.
    let mut in_flight_max = 0;
    for n in 0..4000 {
        let in_flight = &fixture.sent[n..];
        if in_flight.len() > in_flight_max {
            in_flight_max = in_flight.len();
            let slots: BTreeSet<_> = in_flight.iter().map(|(_, s, r)| (*s, r.packet.id)).collect();
            assert_eq!(slots.len(), in_flight_max);
        }
        let accept = fixture.answer(n, Code::AccessAccept, "");
        assert_eq!(fixture.deliver(accept)[0], format!("{n} accepted "));
    }
    assert_eq!(in_flight_max, 1023);
    assert!(fixture.client.is_idle());
}

#[test]
fn malformed_datagram_is_counted_by_its_error() {
    let mut fixture = Fixture::new(config(1));
    let reason = DropReason::from(WireError::Truncated { have: 1, need: 20 });
    assert_eq!(fixture.deliver((0, address(0), vec![2])), [format!("drop {}", reason.label())]);
}
