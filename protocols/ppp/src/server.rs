//! The access concentrator's end of one session.

use crate::auth::{Authenticator, short_text};
use crate::automaton::{Automaton, Output};
use crate::config::{AuthProtocol, Policy, Seed, ServerConfig};
use crate::echo::{Beat, Echoed, Keepalive};
use crate::error::{Dropped, WireError};
use crate::fsm::State;
use crate::ipcp;
use crate::lcp::{Auth, LcpOptions};
use crate::networks::Networks;
use crate::wire::{self, Packet, code, protocol};
use model::{DownReason, Tick};
use std::time::Duration;

mod auth;
mod event;
mod network;

pub use event::{Action, AuthOutcome, Event, LinkParameters, SessionOutcome};
use network::Ipv6;

/// What a resumed engine tells a peer that negotiates LCP anew.
const DIAL_AGAIN: &str = "please dial in again";

/// How long the peer may speak first. Linux drops what comes before pppd has read the PADS, so a request that is sent at once
/// is mostly lost, and the login would wait for the Restart timer. Hardly a client is silent until the server speaks.
const LISTEN: Duration = Duration::from_millis(250);

/// Where the link stands. RFC 1661 §3.2.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Before `Start`.
    Idle,
    /// The peer may speak first.
    Listen,
    /// LCP negotiates.
    Establish,
    /// LCP is open, the peer proves who it is.
    Authenticate,
    /// The peer is who it says; the cluster has not granted the session yet.
    Authorize,
    /// IPCP or IPv6CP negotiates or is open.
    Network,
    /// Our Terminate-Request is out.
    Terminate(DownReason),
    /// `Down` was emitted.
    Done,
}

/// The server's PPP engine for one PPPoE session.
///
/// The order is LCP, authentication, the cluster's grant, IPCP and IPv6CP. Nothing of IPCP leaves before
/// the grant: an acknowledged address that no majority knows of could be handed out twice. Either of the
/// two may fail, be refused or end while the other goes on; the link ends with the last.
///
/// A peer may negotiate LCP anew at any time: it is authenticated again, and the session and its
/// addresses stay if the name does. An engine from [`Server::resume`] has no fresh challenge for
/// that and closes the link instead; the peer then dials in again.
#[derive(Clone, Debug)]
pub struct Server {
    phase: Phase,
    lcp: Automaton<LcpOptions>,
    ipcp: Automaton<ipcp::ServerOptions>,
    /// `None` where IPv6 is out of the question.
    ipv6: Option<Box<Ipv6>>,
    /// `None` in a resumed engine.
    auth: Option<Authenticator>,
    keepalive: Option<Keepalive>,
    /// What this link can carry, when that is not what the settings say.
    mru_octets: Option<u16>,
    /// When to speak first in [`Phase::Listen`], then when to give up unless IPCP or IPv6CP is open.
    establish_by: Option<Tick>,
    /// Set when the peer is authenticated for the first time, and with it `RequestSession` is out.
    link: Option<LinkParameters>,
    /// Whether the cluster has granted the session.
    granted: bool,
    /// Whether `Up` was emitted.
    announced: bool,
    /// Whether the peer has spoken IPCP or IPv6CP since it was authenticated, and so knows that it was.
    peer_speaks_network: bool,
    /// The newest IPCP Configure-Request from before the grant. The peer may start IPCP as soon as
    /// it is authenticated and would otherwise lose a whole Restart timer; one is enough.
    early_request: Option<Box<[u8]>>,
    dropped: Dropped,
}

impl Server {
    /// An engine that waits for `Start`.
    #[must_use]
    pub fn new(seed: Seed) -> Self {
        let [a, b, c, d, ..] = seed.challenge;
        let salt = u32::from_be_bytes([a, b, c, d]);
        // `start` replaces the placeholders of the configuration.
        let demand = Auth::Demanded(AuthProtocol::ChapMd5);
        let options = LcpOptions::new(demand, crate::lcp::MRU_DEFAULT_OCTETS, seed.magic, salt);
        Self {
            phase: Phase::Idle,
            lcp: Automaton::new(options),
            ipcp: Automaton::new(ipcp::ServerOptions::new(None)),
            ipv6: None,
            auth: Some(Authenticator::new(seed)),
            keepalive: None,
            mru_octets: None,
            establish_by: None,
            link: None,
            granted: false,
            announced: false,
            peer_speaks_network: false,
            early_request: None,
            dropped: Dropped::default(),
        }
    }

    /// The same engine for a link that carries up to `octets`, whatever [`ServerConfig::mru_octets`] says.
    /// RFC 4638.
    #[must_use]
    pub fn with_mru(self, octets: u16) -> Self {
        Self { mru_octets: Some(octets), ..self }
    }

    /// An engine for a session that another node brought up: LCP, and IPCP and IPv6CP where granted, are
    /// open with the same magic numbers, MRU, addresses and interface identifiers.
    ///
    /// Should the peer not have seen one open, its Configure-Request gets the same answers again.
    /// Echoes start at once, spread over one interval, so that a peer that died during the takeover
    /// is found within `echo_interval * (echo_unanswered_max + 1)`.
    #[must_use]
    pub fn resume(
        link: LinkParameters,
        networks: impl Into<Networks>,
        now: Tick,
        cfg: &ServerConfig,
    ) -> Self {
        let networks = networks.into();
        let policy = &cfg.policy();
        // The peer may still hold packets of the other node; identifiers that start at another
        // place in each session make a mix-up unlikely.
        let [id, ..] = link.local_magic.to_le_bytes();
        let demand = Auth::Demanded(AuthProtocol::ChapMd5);
        let lcp = LcpOptions::agreed(demand, link.mru, link.local_magic, link.mtu, link.peer_magic);
        let ipv6 = networks.ipv6.map(|ids| Ipv6::opened(ids, networks.ipv4.is_some(), id, policy));
        let mut ipcp = Automaton::new(ipcp::ServerOptions::new(None));
        if let Some(addresses) = networks.ipv4 {
            ipcp = Automaton::opened(ipcp.options, id, policy);
            ipcp.options.grant(addresses);
        }
        let first_echo = now + Keepalive::jitter(link.local_magic, cfg.echo_interval);
        Self {
            phase: Phase::Network,
            lcp: Automaton::opened(lcp, id, policy),
            ipcp,
            ipv6: ipv6.map(Box::new),
            auth: None,
            keepalive: (!cfg.echo_interval.is_zero()).then(|| Keepalive::new(first_echo, id)),
            mru_octets: None,
            establish_by: None,
            link: Some(link),
            granted: true,
            announced: true,
            peer_speaks_network: true,
            early_request: None,
            dropped: Dropped::default(),
        }
    }

    /// Consumes one event; the only place where the engine changes.
    #[must_use]
    pub fn step(&mut self, event: Event<'_>, now: Tick, cfg: &ServerConfig) -> Vec<Action> {
        let mut policy = cfg.policy();
        policy.mru_octets = self.mru_octets.unwrap_or(policy.mru_octets);
        let mut run = Run { now, cfg, policy, actions: Vec::new() };
        match event {
            Event::Start => self.start(&mut run),
            Event::Frame(frame) => {
                if let Err(error) = self.frame(frame, &mut run) {
                    self.dropped.note(error);
                }
            }
            Event::Deadline => self.expire(&mut run),
            Event::Heard => {
                if let Some(keepalive) = &mut self.keepalive {
                    keepalive.heard(now, cfg.echo_interval);
                }
            }
            Event::Auth(outcome) => self.auth_decided(&outcome, &mut run),
            Event::Session(outcome) => self.session_decided(outcome, &mut run),
            Event::Close(reason) => self.close(reason, "", &mut run),
        }
        run.actions
    }

    /// When `Event::Deadline` is wanted; earlier or repeated ones are harmless.
    #[must_use]
    pub fn deadline(&self) -> Option<Tick> {
        if self.phase == Phase::Done {
            return None;
        }
        [
            self.lcp.deadline(),
            self.ipcp.deadline(),
            self.ipv6.as_ref().and_then(|ipv6| ipv6.ncp.deadline()),
            self.auth.as_ref().and_then(Authenticator::deadline),
            self.keepalive.as_ref().map(Keepalive::deadline),
            self.establish_by,
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Whether the next [`Event::Deadline`] would probe the peer, or give it up.
    #[must_use]
    pub fn is_echo_due(&self, now: Tick) -> bool {
        self.keepalive.as_ref().is_some_and(|keepalive| keepalive.deadline() <= now)
    }

    /// What has become of an echo, if the last event has ended one.
    pub fn take_echo(&mut self) -> Option<Echoed> {
        self.keepalive.as_mut()?.take_ended()
    }

    /// Whether the subscriber may send: from `Up` until the link starts to end.
    #[must_use]
    pub fn is_up(&self) -> bool {
        self.announced && !self.is_ending()
    }

    /// Frames that were dropped so far, and why the last one was.
    #[must_use]
    pub fn dropped(&self) -> Dropped {
        self.dropped
    }

    fn is_ending(&self) -> bool {
        match self.phase {
            Phase::Terminate(_) | Phase::Done => true,
            Phase::Idle
            | Phase::Listen
            | Phase::Establish
            | Phase::Authenticate
            | Phase::Authorize
            | Phase::Network => false,
        }
    }

    fn start(&mut self, run: &mut Run<'_>) {
        if self.phase != Phase::Idle {
            return;
        }
        let Some(&best) = run.cfg.auth.first() else {
            // Nobody may come in unasked.
            return self.finish(DownReason::NegotiationFailed, run);
        };
        self.lcp.options.configure(Auth::Demanded(best), run.policy.mru_octets);
        self.ipv6 = run.cfg.ipv6.then(|| Box::new(Ipv6::new()));
        self.phase = Phase::Listen;
        self.establish_by = Some(run.now + LISTEN);
        let mut out = Vec::new();
        self.lcp.open(run.now, &run.policy, &mut out);
        self.lcp_outputs(out, None, run);
    }

    /// Begins to speak, unless it has.
    fn speak(&mut self, run: &mut Run<'_>) {
        if self.phase == Phase::Listen {
            self.phase = Phase::Establish;
            self.establish_by = Some(run.now + run.cfg.auth_timeout);
            let mut out = Vec::new();
            self.lcp.lower_up(run.now, &run.policy, &mut out);
            self.lcp_outputs(out, None, run);
        }
    }

    fn frame(&mut self, frame: &[u8], run: &mut Run<'_>) -> Result<(), WireError> {
        let (protocol, information) = wire::split(frame)?;
        if matches!(self.phase, Phase::Idle | Phase::Done) {
            return Err(WireError::NotRunning);
        }
        self.speak(run);
        match protocol {
            protocol::LCP => self.lcp_frame(Packet::parse(information)?, run),
            protocol::PAP | protocol::CHAP => self.auth_frame(protocol, information, run),
            protocol::IPCP | protocol::IPV6CP => self.ncp_frame(protocol, information, run),
            other => self.foreign_frame(other, information, run),
        }
    }

    fn lcp_frame(&mut self, packet: Packet<'_>, run: &mut Run<'_>) -> Result<(), WireError> {
        let renegotiates = matches!(packet.code, code::CONFIGURE_REQUEST | code::TERMINATE_ACK);
        if renegotiates && self.auth.is_none() && !self.is_ending() {
            self.close(DownReason::NegotiationFailed, DIAL_AGAIN, run);
            return Ok(());
        }
        let mut out = Vec::new();
        self.lcp.receive(packet, run.now, &run.policy, &mut out)?;
        if packet.code == code::TERMINATE_REQUEST && !self.is_ending() {
            // Only the Ack leaves. RFC 1661 §4.4 would wait here for a Restart timer in case the
            // Ack gets lost; the PADT that follows `Down` ends the session on its own.
            for output in out {
                if let Output::Send(frame) = output {
                    run.send(frame);
                }
            }
            self.finish(DownReason::UserRequest, run);
            return Ok(());
        }
        if out.is_empty() && packet.code >= code::PROTOCOL_REJECT {
            // RFC 1661 §5.8: silently discarded unless opened.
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
                    let reason = match self.phase {
                        Phase::Terminate(reason) => reason,
                        Phase::Idle
                        | Phase::Listen
                        | Phase::Establish
                        | Phase::Authenticate
                        | Phase::Authorize
                        | Phase::Network
                        | Phase::Done => DownReason::NegotiationFailed,
                    };
                    self.finish(reason, run);
                }
                Output::GiveUp => {
                    self.close(DownReason::NegotiationFailed, "options do not converge", run);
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
        let (Auth::Demanded(protocol), Some(auth)) = (self.lcp.options.auth, &mut self.auth) else {
            return;
        };
        self.phase = Phase::Authenticate;
        let output = auth.begin(protocol, &run.cfg.name, run.now, &run.policy);
        self.auth_output(output, run);
    }

    /// LCP is negotiated anew, or ends.
    fn lcp_down(&mut self, run: &mut Run<'_>) {
        if self.is_ending() {
            return;
        }
        self.leave_network(run);
        if self.lcp.state() == State::Stopping {
            // RFC 1661 §4.3 RXJ-: the peer refuses what LCP cannot do without.
            self.establish_by = None;
            self.phase = Phase::Terminate(DownReason::NegotiationFailed);
            return;
        }
        self.phase = Phase::Establish;
        if self.establish_by.is_none() {
            self.establish_by = Some(run.now + run.cfg.auth_timeout);
        }
    }

    fn leave_network(&mut self, run: &Run<'_>) {
        // What they say on their way down is not for the peer: there is no link to say it on.
        self.ipcp.lower_down(run.now, &run.policy, &mut Vec::new());
        if let Some(ipv6) = &mut self.ipv6 {
            ipv6.lower_down(run);
        }
        if let Some(auth) = &mut self.auth {
            auth.reset();
        }
        self.keepalive = None;
        self.peer_speaks_network = false;
        self.early_request = None;
    }

    /// Codes from Protocol-Reject on, LCP being open.
    fn lcp_extended(&mut self, packet: Packet<'_>, run: &mut Run<'_>) {
        match packet.code {
            code::PROTOCOL_REJECT => self.protocol_rejected(packet, run),
            code::ECHO_REQUEST | code::ECHO_REPLY => match self.lcp.options.echoed(packet) {
                Ok(Some(reply)) => run.send(reply),
                Ok(None) => {
                    if let Some(keepalive) = &mut self.keepalive {
                        keepalive.replied(packet.id, run.now);
                    }
                }
                Err(error) => self.dropped.note(error),
            },
            // Discard-Request, Identification and Time-Remaining want nothing.
            _ => {}
        }
    }

    fn protocol_rejected(&mut self, packet: Packet<'_>, run: &mut Run<'_>) {
        let protocol = match wire::split(packet.data) {
            Ok((protocol, _)) => protocol,
            Err(error) => return self.dropped.note(error),
        };
        match protocol {
            protocol::LCP | protocol::PAP | protocol::CHAP => {
                self.close(DownReason::NegotiationFailed, "a needed protocol was rejected", run);
            }
            protocol::IPCP => self.ncp_rejected(protocol::IPCP, run),
            // A resumed engine may send datagrams of a protocol that the peer has closed meanwhile.
            protocol::IPV6CP | protocol::IPV6 => self.ncp_rejected(protocol::IPV6CP, run),
            // Nothing else was ever sent.
            _ => {}
        }
    }

    fn parameters(&self, username: String, run: &Run<'_>) -> LinkParameters {
        let lcp = &self.lcp.options;
        LinkParameters {
            username,
            local_magic: lcp.magic,
            peer_magic: lcp.peer_magic,
            mtu: lcp.peer_mru.min(run.policy.mru_octets),
            mru: lcp.mru(),
        }
    }

    fn expire(&mut self, run: &mut Run<'_>) {
        if self.phase == Phase::Done {
            return;
        }
        if self.establish_by.is_some_and(|at| at <= run.now) {
            if self.phase != Phase::Listen {
                return self.close(DownReason::NegotiationFailed, "the link took too long", run);
            }
            self.speak(run);
        }
        let mut out = Vec::new();
        self.lcp.expire(run.now, &run.policy, &mut out);
        self.lcp_outputs(out, None, run);
        let (mut ipv4, mut ipv6) = (Vec::new(), Vec::new());
        self.ipcp.expire(run.now, &run.policy, &mut ipv4);
        if let Some(ours) = &mut self.ipv6 {
            ours.ncp.expire(run.now, &run.policy, &mut ipv6);
        }
        let speaks = !ipv4.is_empty() || !ipv6.is_empty();
        if speaks && !self.peer_speaks_network {
            self.repeat_success(run);
        }
        self.ncp_outputs(protocol::IPCP, ipv4, run);
        self.ncp_outputs(protocol::IPV6CP, ipv6, run);
        if let Some(auth) = &mut self.auth {
            let output = auth.expire(&run.cfg.name, run.now, &run.policy);
            self.auth_output(output, run);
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
            Beat::Quiet => {}
            Beat::Probe(id) => run.send(self.lcp.options.probe(id)),
            // Nobody is there to hear a Terminate-Request.
            Beat::Dead => self.finish(DownReason::LostCarrier, run),
        }
    }

    /// Ends the link in order: Terminate-Request, and `Down` once it is acknowledged or given up.
    fn close(&mut self, reason: DownReason, message: &str, run: &mut Run<'_>) {
        if self.is_ending() {
            return;
        }
        self.leave_network(run);
        self.establish_by = None;
        self.phase = Phase::Terminate(reason);
        let mut out = Vec::new();
        self.lcp.close(short_text(message), run.now, &run.policy, &mut out);
        self.lcp_outputs(out, None, run);
        if self.lcp.deadline().is_none() {
            self.finish(reason, run);
        }
    }

    fn finish(&mut self, reason: DownReason, run: &mut Run<'_>) {
        if self.phase == Phase::Done {
            return;
        }
        self.phase = Phase::Done;
        self.leave_network(run);
        run.actions.push(Action::Down(reason));
    }
}

/// What one step works with.
struct Run<'a> {
    now: Tick,
    cfg: &'a ServerConfig,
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
