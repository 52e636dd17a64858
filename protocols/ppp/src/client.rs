//! PPP client for one session, used by simulated subscribers and tests.

use crate::auth::short_text;
use crate::automaton::{Automaton, Output};
use crate::config::{AuthProtocol, Policy};
use crate::echo::{Keepalive, KeepaliveAction};
use crate::error::{Dropped, WireError};
use crate::fsm::State;
use crate::ipcp::ClientOptions;
use crate::ipv6cp;
use crate::lcp::{Auth, LcpOptions, MRU_DEFAULT_OCTETS};
use crate::networks::OpenNetworks;
use crate::wire::{self, Packet, code, protocol};
use model::Tick;

mod auth;
mod network;
mod types;

pub use types::{Action, Cause, ClientConfig, Event};

#[derive(Clone, Debug, PartialEq, Eq)]
enum Phase {
    Idle,
    Establish,
    Authenticate,
    Network,
    Terminate(Cause),
    Done,
}

/// A PAP request or CHAP response that is retransmitted until its outcome arrives.
///
/// RFC 1994 leaves retransmission to the peer: the server answers a repeated response, but does not retransmit a lost
/// Success by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Attempt {
    /// `None` for PAP, whose frame contains the password and is built on demand.
    chap_response: Option<Vec<u8>>,
    id: u8,
    /// The authenticator response expected from an MS-CHAPv2 server.
    proof: Option<String>,
    attempts_left: u8,
    deadline: Tick,
}

/// The client's PPP engine for one PPPoE session.
#[derive(Clone, Debug)]
pub struct Client {
    phase: Phase,
    lcp: Automaton<LcpOptions>,
    ipcp: Automaton<ClientOptions>,
    /// `None` if IPv6 is not requested.
    ipv6cp: Option<Box<Automaton<ipv6cp::Options>>>,
    attempt: Option<Attempt>,
    keepalive: Option<Keepalive>,
    establish_by: Option<Tick>,
    /// The last `Up` action.
    announced: Option<Action>,
    /// The state in the last `Networks` action.
    open: OpenNetworks,
    dropped: Dropped,
}

/// Makes our sequence of magic numbers differ from a server's.
const MAGIC_SALT: u32 = 0xc11e_4700;

impl Client {
    /// An engine that waits for `Start`.
    #[must_use]
    pub fn new(magic: u32) -> Self {
        // `start` replaces these placeholders with the configured values.
        let lcp = LcpOptions::new(Auth::Agreed(None), MRU_DEFAULT_OCTETS, magic, MAGIC_SALT);
        Self {
            phase: Phase::Idle,
            lcp: Automaton::new(lcp),
            ipcp: Automaton::new(ClientOptions::new()),
            ipv6cp: None,
            attempt: None,
            keepalive: None,
            establish_by: None,
            announced: None,
            open: OpenNetworks::default(),
            dropped: Dropped::default(),
        }
    }

    /// Consumes one event; the only place where the engine changes.
    #[must_use]
    pub fn step(&mut self, event: Event<'_>, now: Tick, cfg: &ClientConfig) -> Vec<Action> {
        let mut run = Run { now, cfg, policy: cfg.policy(), actions: Vec::new() };
        match event {
            Event::Start => self.start(&mut run),
            Event::Frame(frame) => {
                if let Err(error) = self.frame(frame, &mut run) {
                    self.dropped.record(error);
                }
            }
            Event::Deadline => self.expire(&mut run),
            Event::Close => self.close(Cause::Closed, "User request", &mut run),
        }
        run.actions
    }

    /// Returns when `Event::Deadline` is due. Early or repeated events are harmless.
    #[must_use]
    pub fn deadline(&self) -> Option<Tick> {
        if self.phase == Phase::Done {
            return None;
        }
        [
            self.lcp.deadline(),
            self.ipcp.deadline(),
            self.ipv6cp.as_ref().and_then(|ipv6cp| ipv6cp.deadline()),
            self.attempt.as_ref().map(|attempt| attempt.deadline),
            self.keepalive.as_ref().map(Keepalive::deadline),
            self.establish_by,
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Whether IPCP or IPv6CP has opened and the link is not ending.
    #[must_use]
    pub fn is_up(&self) -> bool {
        (self.announced.is_some() || self.open.ipv6.is_some()) && !self.is_ending()
    }

    /// Returns the number of dropped frames and the last reason.
    #[must_use]
    pub fn dropped(&self) -> Dropped {
        self.dropped
    }

    fn is_ending(&self) -> bool {
        match self.phase {
            Phase::Terminate(_) | Phase::Done => true,
            Phase::Idle | Phase::Establish | Phase::Authenticate | Phase::Network => false,
        }
    }

    fn start(&mut self, run: &mut Run<'_>) {
        if self.phase != Phase::Idle {
            return;
        }
        self.lcp.options.configure(Auth::Agreed(None), run.cfg.mru_octets);
        let ipv6cp = run.cfg.ipv6.map(ipv6cp::Options::client);
        self.ipv6cp = ipv6cp.map(|options| Box::new(Automaton::new(options)));
        self.phase = Phase::Establish;
        self.establish_by = Some(run.now + run.cfg.establish_timeout);
        let mut out = Vec::new();
        self.lcp.open(run.now, &run.policy, &mut out);
        self.lcp.lower_up(run.now, &run.policy, &mut out);
        self.lcp_outputs(out, None, run);
    }

    fn frame(&mut self, frame: &[u8], run: &mut Run<'_>) -> Result<(), WireError> {
        let (protocol, information) = wire::split(frame)?;
        if matches!(self.phase, Phase::Idle | Phase::Done) {
            return Err(WireError::NotRunning);
        }
        match protocol {
            protocol::LCP => self.lcp_frame(Packet::parse(information)?, run),
            protocol::PAP => self.pap_frame(Packet::parse(information)?, run),
            protocol::CHAP => self.chap_frame(Packet::parse(information)?, run),
            protocol::IPCP if run.cfg.ipv4 => {
                self.ncp_frame(protocol, Packet::parse(information)?, run)
            }
            protocol::IPV6CP if self.ipv6cp.is_some() => {
                self.ncp_frame(protocol, Packet::parse(information)?, run)
            }
            // The engine handles no datagrams, but must not reject those of a protocol that it negotiates.
            protocol::IPV6 if self.ipv6cp.is_some() => Err(WireError::OutOfPhase { protocol }),
            // Unsupported protocols are rejected, but only after authentication. RFC 1661 §3.5, §5.7.
            other if self.phase == Phase::Network && other != protocol::IPV4 => {
                let id = self.lcp.next_id();
                run.send(wire::protocol_reject(id, other, information));
                Ok(())
            }
            other => Err(WireError::OutOfPhase { protocol: other }),
        }
    }

    fn lcp_frame(&mut self, packet: Packet<'_>, run: &mut Run<'_>) -> Result<(), WireError> {
        let mut out = Vec::new();
        self.lcp.receive(packet, run.now, &run.policy, &mut out)?;
        // The server ends the link. Send only the Ack, and finish without waiting for the Restart timer.
        if packet.code == code::TERMINATE_REQUEST && !self.is_ending() {
            for output in out {
                if let Output::Send(frame) = output {
                    run.send(frame);
                }
            }
            let message = String::from_utf8_lossy(packet.data).into_owned();
            self.finish(Cause::PeerTerminated { message }, run);
            return Ok(());
        }
        // The automaton ignores Protocol-Rejects and echoes unless LCP is open. RFC 1661 §5.7, §5.8.
        if out.is_empty() && packet.code >= code::PROTOCOL_REJECT {
            return Err(WireError::OutOfPhase { protocol: protocol::LCP });
        }
        self.lcp_outputs(out, Some(packet), run);
        Ok(())
    }

    fn lcp_outputs(&mut self, out: Vec<Output>, packet: Option<Packet<'_>>, run: &mut Run<'_>) {
        for output in out {
            match output {
                Output::Send(frame) => run.send(frame),
                Output::Up => self.lcp_up(run),
                Output::Down => self.lcp_down(run),
                Output::Finished => {
                    let cause = match &self.phase {
                        Phase::Terminate(cause) => cause.clone(),
                        Phase::Idle
                        | Phase::Establish
                        | Phase::Authenticate
                        | Phase::Network
                        | Phase::Done => Cause::NegotiationFailed,
                    };
                    self.finish(cause, run);
                }
                Output::GiveUp => {
                    self.close(Cause::NegotiationFailed, "options do not converge", run);
                }
                Output::Extended => {
                    if let Some(packet) = packet {
                        self.lcp_extended(packet, run);
                    }
                }
            }
        }
    }

    fn lcp_up(&mut self, run: &mut Run<'_>) {
        self.phase = Phase::Authenticate;
        match self.lcp.options.auth {
            Auth::Agreed(Some(AuthProtocol::Pap)) => {
                let id = self.lcp.next_id();
                self.begin_attempt(id, None, None, run);
            }
            // With CHAP, wait for the server's challenge.
            Auth::Agreed(Some(AuthProtocol::ChapMd5 | AuthProtocol::MsChapV2)) => {}
            Auth::Agreed(None) | Auth::Required(_) => self.start_networks(run),
        }
    }

    fn lcp_down(&mut self, run: &mut Run<'_>) {
        if self.is_ending() {
            return;
        }
        self.leave_network(run);
        if self.lcp.state() == State::Stopping {
            // RFC 1661 §4.3 RXJ-: the server rejected a code that LCP requires.
            self.establish_by = None;
            self.phase = Phase::Terminate(Cause::NegotiationFailed);
            return;
        }
        self.phase = Phase::Establish;
        if self.establish_by.is_none() {
            self.establish_by = Some(run.now + run.cfg.establish_timeout);
        }
    }

    fn leave_network(&mut self, run: &Run<'_>) {
        self.ipcp.lower_down(run.now, &run.policy, &mut Vec::new());
        if let Some(ipv6cp) = &mut self.ipv6cp {
            ipv6cp.lower_down(run.now, &run.policy, &mut Vec::new());
        }
        self.attempt = None;
        self.keepalive = None;
    }

    fn lcp_extended(&mut self, packet: Packet<'_>, run: &mut Run<'_>) {
        match packet.code {
            code::PROTOCOL_REJECT => match wire::split(packet.data) {
                Ok((protocol::LCP | protocol::PAP | protocol::CHAP, _)) => {
                    self.close(Cause::NegotiationFailed, "a needed protocol was rejected", run);
                }
                Ok((protocol @ (protocol::IPCP | protocol::IPV6CP), _)) => {
                    self.ncp_rejected(protocol, run);
                }
                Ok(_) => {}
                Err(error) => self.dropped.record(error),
            },
            code::ECHO_REQUEST | code::ECHO_REPLY => match self.lcp.options.on_echo(packet) {
                Ok(Some(reply)) => run.send(reply),
                Ok(None) => {
                    if let Some(keepalive) = &mut self.keepalive {
                        keepalive.answered();
                    }
                }
                Err(error) => self.dropped.record(error),
            },
            // Discard-Request, Identification and Time-Remaining need no reply.
            _ => {}
        }
    }

    fn expire(&mut self, run: &mut Run<'_>) {
        if self.phase == Phase::Done {
            return;
        }
        if self.establish_by.is_some_and(|at| at <= run.now) {
            return self.close(Cause::NegotiationFailed, "the link took too long", run);
        }
        let mut out = Vec::new();
        self.lcp.expire(run.now, &run.policy, &mut out);
        self.lcp_outputs(out, None, run);
        let mut out = Vec::new();
        self.ipcp.expire(run.now, &run.policy, &mut out);
        self.ncp_outputs(protocol::IPCP, out, run);
        if let Some(ipv6cp) = &mut self.ipv6cp {
            let mut out = Vec::new();
            ipv6cp.expire(run.now, &run.policy, &mut out);
            self.ncp_outputs(protocol::IPV6CP, out, run);
        }
        if self.attempt.as_ref().is_some_and(|attempt| attempt.deadline <= run.now) {
            self.send_attempt(run);
        }
        self.echo(run);
    }

    fn echo(&mut self, run: &mut Run<'_>) {
        let Some(keepalive) = &mut self.keepalive else { return };
        if run.cfg.echo_interval.is_zero() {
            self.keepalive = None;
            return;
        }
        match keepalive.expire(run.now, run.cfg.echo_interval, run.cfg.echo_unanswered_max) {
            KeepaliveAction::Wait => {}
            KeepaliveAction::Probe(id) => run.send(self.lcp.options.probe(id)),
            KeepaliveAction::Dead => self.finish(Cause::LostCarrier, run),
        }
    }

    fn close(&mut self, cause: Cause, message: &str, run: &mut Run<'_>) {
        if self.is_ending() {
            return;
        }
        self.leave_network(run);
        self.establish_by = None;
        self.phase = Phase::Terminate(cause.clone());
        let mut out = Vec::new();
        self.lcp.close(short_text(message), run.now, &run.policy, &mut out);
        self.lcp_outputs(out, None, run);
        // Without a timer, LCP has sent no Terminate-Request, so there is no Ack to wait for.
        if self.lcp.deadline().is_none() {
            self.finish(cause, run);
        }
    }

    fn finish(&mut self, cause: Cause, run: &mut Run<'_>) {
        if self.phase == Phase::Done {
            return;
        }
        self.phase = Phase::Done;
        self.leave_network(run);
        run.actions.push(Action::Down(cause));
    }
}

/// The context of one step.
struct Run<'a> {
    now: Tick,
    cfg: &'a ClientConfig,
    policy: Policy<'a>,
    actions: Vec<Action>,
}

impl Run<'_> {
    fn send(&mut self, frame: Vec<u8>) {
        self.actions.push(Action::Send(frame));
    }
}

#[cfg(test)]
mod tests;
