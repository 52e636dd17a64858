//! Fuzz targets for the PPP server and client.

use crate::script::{Step, steps};
use model::{DownReason, Tick};
use ppp::client::{self, Client, ClientConfig};
use ppp::wire::{code, protocol};
use ppp::{
    Action, Addresses, AuthOutcome, AuthProtocol, Event, InterfaceIds, LinkParameters, Networks,
    Seed, Server, ServerConfig, SessionOutcome,
};
use std::net::Ipv4Addr;
use std::time::Duration;

/// The frames that the engine has sent, for building replies.
#[derive(Default)]
struct SentFrames {
    frames: Vec<Vec<u8>>,
    /// Whether CHAP responses have the MS-CHAPv2 length.
    ms_chap: bool,
}

impl SentFrames {
    fn push(&mut self, frame: Vec<u8>) {
        assert_eq!(usize::from(frame[4]) << 8 | usize::from(frame[5]), frame.len() - 2);
        self.frames.push(frame);
    }

    fn last(&self, protocol: u16, code: u8) -> Option<&Vec<u8>> {
        let head = protocol.to_be_bytes();
        self.frames.iter().rev().find(|f| f[..2] == head && f[2] == code)
    }

    /// Returns the frame that the peer sends for a step, if any.
    fn frame(&self, step: Step<'_>) -> Option<Vec<u8>> {
        match step {
            Step::Frame(octets) => Some(octets.to_vec()),
            Step::Agree(of) => {
                let request = self.last(of, code::CONFIGURE_REQUEST)?;
                Some(packet(of, code::CONFIGURE_ACK, request[3], &request[6..]))
            }
            Step::Respond => {
                let challenge = self.last(protocol::CHAP, 1)?;
                let length = if self.ms_chap { 49 } else { 16 };
                let data = [&[length][..], &vec![1; length.into()], b"user1@isp"].concat();
                Some(packet(protocol::CHAP, 2, challenge[3], &data))
            }
            Step::Wait(_) | Step::Verdict(_) | Step::Grant(_) | Step::Close => None,
        }
    }
}

fn packet(protocol: u16, code: u8, id: u8, data: &[u8]) -> Vec<u8> {
    let length = u16::try_from(data.len() + 4).expect("the engine's own frames are short");
    [&protocol.to_be_bytes()[..], &[code, id], &length.to_be_bytes(), data].concat()
}

fn networks(ipv6: bool) -> Networks {
    let addresses = Addresses {
        local: Ipv4Addr::new(100, 64, 0, 1),
        peer: Ipv4Addr::new(100, 64, 0, 2),
        dns: vec![Ipv4Addr::new(192, 0, 2, 53), Ipv4Addr::new(192, 0, 2, 54)],
    };
    let ipv6 = ipv6.then_some(InterfaceIds { local: 1, peer: 2 });
    Networks { ipv4: Some(addresses), ipv6 }
}

/// The first octet selects a new or resumed engine, its authentication protocols, and IPv6.
pub(crate) fn server(data: &[u8]) {
    let Some((mode, script)) = data.split_first() else { return };
    let mut auth = match mode >> 1 & 3 {
        0 => vec![AuthProtocol::ChapMd5, AuthProtocol::Pap],
        1 => vec![AuthProtocol::Pap],
        2 => vec![AuthProtocol::ChapMd5],
        _ => vec![],
    };
    let (ipv6, ms_chap) = (mode & 8 != 0, mode & 16 != 0);
    if ms_chap {
        auth.insert(0, AuthProtocol::MsChapV2);
    }
    let cfg = ServerConfig { auth, auth_retries: 1, ipv6, ..ServerConfig::default() };
    let resumed = mode & 1 == 1;
    let mut now = Tick::ZERO;
    let mut server = if resumed {
        let link = LinkParameters {
            username: "user1@isp".to_owned(),
            local_magic: 5,
            peer_magic: 6,
            mtu: 1492,
            mru: 1492,
        };
        Server::resume(link, networks(ipv6), now, &cfg)
    } else {
        Server::new(Seed { magic: 0x1234_5678, challenge: [7; 16], chap_id: 1 })
    };
    let mut sent = SentFrames { ms_chap, ..SentFrames::default() };
    let (mut check_requested, mut accepted, mut requested, mut granted) =
        (false, resumed, resumed, resumed);
    let mut downs = 0;
    let mut actions = server.step(Event::Start, now, &cfg);
    for step in steps(script) {
        for action in actions.drain(..) {
            match action {
                Action::Send(frame) => {
                    assert!(granted || frame[0] != 0x80, "NCP frame before the grant");
                    sent.push(frame);
                }
                Action::Authenticate(_) => check_requested = true,
                Action::RequestSession(_) => {
                    assert!(accepted && !requested, "unauthenticated or repeated session request");
                    requested = true;
                }
                Action::Up(_) => assert!(accepted && granted),
                Action::Networks(_) => assert!(ipv6 && granted),
                Action::Down(_) => downs += 1,
            }
        }
        assert!(downs <= 1, "a link went down twice");
        let message = String::new();
        actions = match (step, sent.frame(step)) {
            (_, Some(frame)) => server.step(Event::Frame(&frame), now, &cfg),
            (Step::Verdict(good), None) => {
                accepted |= good && check_requested;
                let outcome = if good {
                    AuthOutcome::Accepted { message }
                } else {
                    AuthOutcome::Rejected { message }
                };
                server.step(Event::Auth(outcome), now, &cfg)
            }
            (Step::Grant(good), None) => {
                granted |= good && requested;
                let outcome = if good {
                    SessionOutcome::GrantedNetworks(networks(ipv6))
                } else {
                    SessionOutcome::Refused { message }
                };
                server.step(Event::Session(outcome), now, &cfg)
            }
            (Step::Close, None) => server.step(Event::Close(DownReason::AdminReset), now, &cfg),
            (Step::Wait(ms), None) => {
                now = now + Duration::from_millis(ms);
                server.step(Event::Deadline, now, &cfg)
            }
            (Step::Frame(_) | Step::Agree(_) | Step::Respond, None) => vec![],
        };
    }
}

/// Fuzzes the client, which ignores verdict and grant steps.
pub(crate) fn client(data: &[u8]) {
    let cfg = ClientConfig {
        username: "user1@isp".to_owned(),
        password: model::Secret::new("secret1"),
        auth: vec![AuthProtocol::MsChapV2, AuthProtocol::ChapMd5, AuthProtocol::Pap],
        ipv6: Some(9),
        ..ClientConfig::default()
    };
    let mut now = Tick::ZERO;
    let mut client = Client::new(77);
    let mut sent = SentFrames::default();
    let mut downs = 0;
    let mut actions = client.step(client::Event::Start, now, &cfg);
    for step in steps(data) {
        for action in actions.drain(..) {
            match action {
                client::Action::Send(frame) => sent.push(frame),
                client::Action::Up { .. } | client::Action::Networks(_) => assert_eq!(downs, 0),
                client::Action::Down(_) => downs += 1,
            }
        }
        assert!(downs <= 1, "a link went down twice");
        actions = match (step, sent.frame(step)) {
            (_, Some(frame)) => client.step(client::Event::Frame(&frame), now, &cfg),
            (Step::Close, None) => client.step(client::Event::Close, now, &cfg),
            (Step::Wait(ms), None) => {
                now = now + Duration::from_millis(ms);
                client.step(client::Event::Deadline, now, &cfg)
            }
            (_, None) => vec![],
        };
    }
}
