//! Property tests with arbitrary frames: the engines never panic and never admit an unauthenticated peer.

#![expect(clippy::unwrap_used, reason = "a test helper may panic")]

use model::{DownReason, Tick};
use ppp::client::{self, Client, ClientConfig};
use ppp::{
    Action, Addresses, AuthOutcome, AuthProtocol, Event, InterfaceIds, Networks, Seed, Server,
    ServerConfig, SessionOutcome,
};
use proptest::prelude::*;
use std::net::Ipv4Addr;

const SEED: Seed = Seed { magic: 0x1234_5678, challenge: [7; 16], chap_id: 1 };

/// One step by the peer, the driver or the clock.
#[derive(Clone, Debug)]
enum Step {
    Raw(Vec<u8>),
    Packet {
        protocol: u16,
        code: u8,
        id: u8,
        data: Vec<u8>,
    },
    /// Acknowledges the newest Configure-Request of this protocol, to reach later states.
    Agree {
        protocol: u16,
    },
    /// An acceptable Configure-Request.
    Request {
        protocol: u16,
    },
    Response,
    Wait {
        ms: u16,
    },
    Verdict(bool),
    Grant(bool),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let protocol = prop_oneof![
        Just(0xc021_u16),
        Just(0xc021),
        Just(0x8021),
        Just(0xc023),
        Just(0xc223),
        Just(0x8057),
        any::<u16>(),
    ];
    let nego = || prop_oneof![Just(0xc021_u16), Just(0x8021), Just(0x8057)];
    let option = (prop_oneof![1..14_u8, Just(129_u8), any::<u8>()], 0..8_u8, any::<[u8; 6]>())
        .prop_map(|(kind, length, data)| {
            let mut option = vec![kind, length];
            option.extend_from_slice(&data[..usize::from(length.saturating_sub(2)).min(6)]);
            option
        });
    let data = prop_oneof![
        prop::collection::vec(any::<u8>(), 0..40),
        prop::collection::vec(option, 0..4).prop_map(|options| options.concat()),
    ];
    let step = prop_oneof![
        1 => prop::collection::vec(any::<u8>(), 0..64).prop_map(Step::Raw),
        4 => (protocol, 0..16_u8, 0..6_u8, data)
            .prop_map(|(protocol, code, id, data)| Step::Packet { protocol, code, id, data }),
        4 => nego().prop_map(|protocol| Step::Agree { protocol }),
        4 => nego().prop_map(|protocol| Step::Request { protocol }),
        2 => Just(Step::Response),
        1 => (0..5000_u16).prop_map(|ms| Step::Wait { ms }),
        2 => any::<bool>().prop_map(Step::Verdict),
        2 => any::<bool>().prop_map(Step::Grant),
    ];
    prop::collection::vec(step, 0..60)
}

fn packet(protocol: u16, code: u8, id: u8, data: &[u8]) -> Vec<u8> {
    let mut frame = protocol.to_be_bytes().to_vec();
    frame.extend_from_slice(&[code, id]);
    frame.extend_from_slice(&u16::try_from(data.len() + 4).unwrap().to_be_bytes());
    frame.extend_from_slice(data);
    frame
}

/// Returns the frame for a step. `sent` is what the engine has sent so far.
fn frame(step: &Step, sent: &[Vec<u8>], ms_chap: bool) -> Option<Vec<u8>> {
    let last = |protocol: u16, code: u8| {
        let head = protocol.to_be_bytes();
        sent.iter().rev().find(|f| f[..2] == head && f[2] == code)
    };
    match step {
        Step::Raw(frame) => Some(frame.clone()),
        Step::Packet { protocol, code, id, data } => Some(packet(*protocol, *code, *id, data)),
        Step::Agree { protocol } => last(*protocol, 1).map(|f| packet(*protocol, 2, f[3], &f[6..])),
        Step::Request { protocol: 0xc021 } => Some(packet(0xc021, 1, 1, &[5, 6, 9, 9, 9, 9])),
        Step::Request { protocol: 0x8057 } => {
            Some(packet(0x8057, 1, 1, &[1, 10, 0, 0, 0, 0, 0, 0, 0, 9]))
        }
        Step::Request { protocol } => Some(packet(*protocol, 1, 1, &[3, 6, 100, 64, 0, 2])),
        Step::Response => last(0xc223, 1).map(|challenge| {
            // MS-CHAPv2 challenges look like MD5 ones, but the response value is longer.
            let length = if ms_chap { 49 } else { 16 };
            let data = [&[length][..], &vec![1; length.into()], b"user"].concat();
            packet(0xc223, 2, challenge[3], &data)
        }),
        Step::Wait { .. } | Step::Verdict(_) | Step::Grant(_) => None,
    }
}

fn addresses() -> Addresses {
    Addresses {
        local: Ipv4Addr::new(100, 64, 0, 1),
        peer: Ipv4Addr::new(100, 64, 0, 2),
        dns: vec![],
    }
}

fn auth() -> impl Strategy<Value = AuthProtocol> {
    prop_oneof![Just(AuthProtocol::Pap), Just(AuthProtocol::ChapMd5), Just(AuthProtocol::MsChapV2)]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn link_is_never_up_without_authentication_and_grant(steps in steps(), auth in auth(), ipv6 in any::<bool>()) {
        let cfg = ServerConfig { auth: vec![auth], auth_retries: 1, ipv6, ..ServerConfig::default() };
        let mut server = Server::new(SEED);
        let mut now = Tick::ZERO;
        let mut sent: Vec<Vec<u8>> = vec![];
        let (mut checks, mut accepted, mut granted) = (0_u32, false, false);
        let (mut requests, mut downs) = (0, 0);
        let mut queue = server.step(Event::Start, now, &cfg);
        for step in &steps {
            if let Step::Wait { ms } = step {
                now = now + std::time::Duration::from_millis(u64::from(*ms));
            }
            let bytes = frame(step, &sent, auth == AuthProtocol::MsChapV2);
            queue.extend(match (step, &bytes) {
                (_, Some(bytes)) => server.step(Event::Frame(bytes), now, &cfg),
                (Step::Verdict(true), _) => {
                    accepted |= checks > 0;
                    checks = 0;
                    let message = String::new();
                    server.step(Event::Auth(AuthOutcome::Accepted { message }), now, &cfg)
                }
                (Step::Verdict(false), _) => {
                    checks = 0;
                    let message = String::new();
                    server.step(Event::Auth(AuthOutcome::Rejected { message }), now, &cfg)
                }
                (Step::Grant(true), _) => {
                    granted |= requests > 0;
                    let ids = InterfaceIds { local: 1, peer: 2 };
                    let ipv6 = ipv6.then_some(ids);
                    let networks = Networks { ipv4: Some(addresses()), ipv6 };
                    let grant = SessionOutcome::GrantedNetworks(networks);
                    server.step(Event::Session(grant), now, &cfg)
                }
                (Step::Grant(false), _) => {
                    let message = String::new();
                    server.step(Event::Session(SessionOutcome::Refused { message }), now, &cfg)
                }
                (_, None) => server.step(Event::Deadline, now, &cfg),
            });
            for action in queue.drain(..) {
                match action {
                    Action::Send(frame) => {
                        let is_ipcp = frame[0] == 0x80;
                        prop_assert!(!is_ipcp || granted, "IPCP before the grant: {frame:02x?}");
                        prop_assert_eq!(usize::from(frame[4]) << 8 | usize::from(frame[5]), frame.len() - 2);
                        sent.push(frame);
                    }
                    Action::Authenticate(_) => {
                        checks += 1;
                        prop_assert_eq!(checks, 1, "a second check is pending");
                    }
                    Action::RequestSession(_) => {
                        requests += 1;
                        prop_assert!(accepted, "session requested without authentication");
                    }
                    Action::Up(_) => prop_assert!(accepted && granted && downs == 0),
                    Action::Networks(_) => prop_assert!(granted && ipv6 && downs == 0),
                    Action::Down(_) => downs += 1,
                }
            }
            prop_assert!(requests <= 1 && downs <= 1);
            prop_assert!(downs == 0 || server.deadline().is_none());
        }
        let mut last = server.step(Event::Close(DownReason::AdminReset), now, &cfg);
        for _ in 0..4 {
            if let Some(at) = server.deadline() {
                last.extend(server.step(Event::Deadline, at, &cfg));
            }
        }
        downs += last.iter().filter(|action| matches!(action, Action::Down(_))).count();
        prop_assert_eq!(downs, 1);
        prop_assert!(server.deadline().is_none(), "a closed engine must terminate");
    }

    #[test]
    fn a_client_survives_any_server(steps in steps(), ipv6 in any::<Option<u64>>()) {
        let auth = vec![AuthProtocol::MsChapV2, AuthProtocol::ChapMd5, AuthProtocol::Pap];
        let cfg = ClientConfig { username: "user".to_owned(), auth, ipv6, ..ClientConfig::default() };
        let mut client = Client::new(77);
        let mut now = Tick::ZERO;
        let mut sent: Vec<Vec<u8>> = vec![];
        let mut downs = 0;
        let mut queue = client.step(client::Event::Start, now, &cfg);
        for step in &steps {
            if let Step::Wait { ms } = step {
                now = now + std::time::Duration::from_millis(u64::from(*ms));
            }
            queue.extend(match frame(step, &sent, false) {
                Some(bytes) => client.step(client::Event::Frame(&bytes), now, &cfg),
                None => client.step(client::Event::Deadline, now, &cfg),
            });
            for action in queue.drain(..) {
                match action {
                    client::Action::Send(frame) => sent.push(frame),
                    client::Action::Up { .. } | client::Action::Networks(_) => {
                        prop_assert_eq!(downs, 0);
                    }
                    client::Action::Down(_) => downs += 1,
                }
            }
            prop_assert!(downs <= 1);
        }
    }

    #[test]
    fn a_resumed_server_survives_any_client(steps in steps(), ipv6 in any::<Option<u64>>()) {
        let cfg = ServerConfig::default();
        let link = ppp::LinkParameters {
            username: "user".to_owned(), local_magic: 5, peer_magic: 6, mtu: 1492, mru: 1492,
        };
        let ipv6 = ipv6.map(|peer| InterfaceIds { local: 1, peer });
        let networks = Networks { ipv4: Some(addresses()), ipv6 };
        let mut server = Server::resume(link, networks, Tick::ZERO, &cfg);
        let mut now = Tick::ZERO;
        for step in &steps {
            if let Step::Wait { ms } = step {
                now = now + std::time::Duration::from_millis(u64::from(*ms));
            }
            let actions = match frame(step, &[], false) {
                Some(bytes) => server.step(Event::Frame(&bytes), now, &cfg),
                None => server.step(Event::Deadline, now, &cfg),
            };
            let is_request = |a: &Action| matches!(a, Action::Authenticate(_) | Action::RequestSession(_));
            prop_assert!(!actions.iter().any(is_request));
        }
    }
}
