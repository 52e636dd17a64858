//! PPP server for one session: the access concentrator's end.
//!
//! The engine does no I/O: its *driver* passes it events and carries out its actions. The *grant* is the cluster's
//! commit of the session and its addresses to the Raft log. At a *takeover*, another node *resumes* the link from what
//! was committed, and the peer does not negotiate again. The NCPs are IPCP and IPv6CP.

use crate::auth::{Authenticator, short_text};
use crate::automaton::{Automaton, Output};
use crate::config::{AuthProtocol, Policy, Seed, ServerConfig};
use crate::echo::{EchoResult, Keepalive, KeepaliveAction};
use crate::error::{Dropped, WireError};
use crate::fsm::State;
use crate::ipcp;
use crate::lcp::{Auth, LcpOptions};
use crate::networks::Networks;
use crate::wire::{self, Packet, code, protocol};
use model::{DownReason, Tick};
use std::num::NonZeroU16;
use std::time::Duration;

mod auth;
mod event;
mod network;
mod progress;
mod proxy;

pub use event::{Action, AuthOutcome, Event, LinkParameters, SessionOutcome};
use network::{EarlyRequest, Ipv6};
use progress::Progress;
pub use progress::Unfinished;

/// Terminate-Request message of a resumed engine whose peer renegotiates LCP.
const RECONNECT_MESSAGE: &str = "please dial in again";

/// Time to wait for the peer's first frame before sending ours. Linux drops frames that arrive before pppd has read the
/// PADS, so an immediate request is usually lost and the login would wait for the Restart timer. Almost all clients
/// send first.
const LISTEN_TIME: Duration = Duration::from_millis(250);

/// The link phase. RFC 1661 §3.2.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Before `Start`.
    Idle,
    /// Waiting for the peer's first frame.
    Listen,
    /// LCP is negotiating.
    Establish,
    /// LCP is open and authentication is in progress.
    Authenticate,
    /// The peer is authenticated; the cluster has not granted the session yet.
    Authorize,
    /// IPCP or IPv6CP negotiates or is open.
    Network,
    /// We have sent a Terminate-Request.
    Terminate(DownReason),
    /// `Down` was emitted.
    Done,
}

/// The server's PPP engine for one PPPoE session.
///
/// The order is LCP, authentication, the cluster's grant, then IPCP and IPv6CP. No IPCP packet is sent before the
/// grant, because an acknowledged address that no quorum has committed could be assigned twice. Either NCP may fail, be
/// rejected or end while the other stays up; the link ends with the last one.
///
/// A peer may renegotiate LCP at any time. It is then authenticated again, and keeps its session and addresses if the
/// user name is the same. An engine from [`Server::resume`] has no fresh challenge, so it closes the link instead and
/// the peer reconnects.
#[derive(Clone, Debug)]
pub struct Server {
    phase: Phase,
    lcp: Automaton<LcpOptions>,
    ipcp: Automaton<ipcp::ServerOptions>,
    /// `None` if IPv6 is disabled or not granted.
    ipv6: Option<Box<Ipv6>>,
    /// `None` in a resumed engine, until it challenges the peer again.
    auth: Option<Authenticator>,
    keepalive: Option<Keepalive>,
    /// Per-link override of the configured MRU.
    mru_octets: Option<NonZeroU16>,
    /// In [`Phase::Listen`], the time to send our first frame. Afterwards, the deadline for IPCP or IPv6CP to open.
    establish_by: Option<Tick>,
    /// Set when the peer is first authenticated and `RequestSession` is emitted.
    link: Option<LinkParameters>,
    /// Whether the cluster has granted the session.
    granted: bool,
    /// Whether `Up` was emitted.
    announced: bool,
    /// Whether the peer has sent IPCP or IPv6CP since authentication, which shows that it received the outcome.
    peer_started_ncp: bool,
    /// See [`Server::with_success_in_doubt`].
    success: Option<Box<auth::Repetition>>,
    /// The newest IPCP Configure-Request received before the grant. The peer may start IPCP right after authentication,
    /// and dropping the request would cost it a Restart period.
    early_request: Option<Box<EarlyRequest>>,
    progress: Progress,
    dropped: Dropped,
}

impl Server {
    /// An engine that waits for `Start`.
    #[must_use]
    pub fn new(seed: Seed) -> Self {
        let [a, b, c, d, ..] = seed.challenge;
        let salt = u32::from_be_bytes([a, b, c, d]);
        // `start` replaces these placeholders with the configured values.
        let required = Auth::Required(AuthProtocol::ChapMd5);
        let options = LcpOptions::new(required, crate::lcp::MRU_DEFAULT_OCTETS, seed.magic, salt);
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
            peer_started_ncp: false,
            success: None,
            early_request: None,
            progress: Progress::Lcp,
            dropped: Dropped::default(),
        }
    }

    /// Overrides [`ServerConfig::mru_octets`] for this link. RFC 4638.
    #[must_use]
    pub fn with_mru(self, octets: u16) -> Self {
        Self { mru_octets: NonZeroU16::new(octets), ..self }
    }

    /// Resumes a session that another node established. LCP and the granted NCPs start in the Opened state with the
    /// same magic numbers, MRU, addresses and interface identifiers.
    ///
    /// If the peer has not finished opening an NCP, its Configure-Request gets the same replies again. Echoes start
    /// immediately, spread over one interval, so a peer that died during the takeover is detected within `echo_interval
    /// * (echo_unanswered_max + 1)`.
    #[must_use]
    pub fn resume(
        link: LinkParameters,
        networks: impl Into<Networks>,
        now: Tick,
        cfg: &ServerConfig,
    ) -> Self {
        let networks = networks.into();
        let policy = &cfg.policy();
        // `id` starts the identifiers of our requests. The former node's last identifier is not stored, and the peer
        // may still reply to its packets. A starting value that differs by session makes a collision unlikely.
        let [id, ..] = link.local_magic.to_le_bytes();
        // A placeholder: `link` does not name the negotiated protocol, and a resumed engine never negotiates LCP.
        let required = Auth::Required(AuthProtocol::ChapMd5);
        let lcp =
            LcpOptions::agreed(required, link.mru, link.local_magic, link.mtu, link.peer_magic);
        let ipv6 = networks.ipv6.map(|ids| Ipv6::opened(ids, networks.ipv4.is_some(), id, policy));
        let mut ipcp = Automaton::new(ipcp::ServerOptions::new(None));
        // In an IPv6-only session, IPCP stays in its initial state.
        if let Some(addresses) = networks.ipv4 {
            ipcp = Automaton::opened(ipcp.options, id, policy);
            ipcp.options.grant(addresses);
        }
        // All links resume at about the same time, so the jitter keeps their echoes from leaving in one burst. An
        // interval of zero disables echoes.
        let first_echo = now + Keepalive::jitter(link.local_magic, cfg.echo_interval);
        let keepalive =
            if cfg.echo_interval.is_zero() { None } else { Some(Keepalive::new(first_echo, id)) };

        Self {
            phase: Phase::Network,
            lcp: Automaton::opened(lcp, id, policy),
            ipcp,
            ipv6: ipv6.map(Box::new),
            auth: None,
            keepalive,
            mru_octets: None,
            establish_by: None,
            link: Some(link),
            // The former node has been through these steps, so the driver gets no `RequestSession` and no first `Up`.
            granted: true,
            announced: true,
            peer_started_ncp: true,
            success: None,
            early_request: None,
            progress: Progress::Complete,
            dropped: Dropped::default(),
        }
    }

    /// Makes a resumed link continue the echoes of its former server.
    #[must_use]
    pub fn with_echoes_of(mut self, former: &Self, now: Tick, cfg: &ServerConfig) -> Self {
        if let Some(keepalive) = &mut self.keepalive
            && let Some(continued) = former.keepalive
        {
            *keepalive = continued.due_by(now + cfg.echo_interval);
        }
        self
    }

    /// Makes a resumed link send a few CHAP Successes, in case the former server's Success was lost. They stop when the
    /// peer sends traffic or an NCP packet.
    #[must_use]
    pub fn with_success_in_doubt(self, now: Tick, cfg: &ServerConfig) -> Self {
        let success = Some(Box::new(auth::Repetition { at: now + cfg.restart, sent: 0 }));
        Self { success, ..self }
    }

    /// Consumes one event; the only place where the engine changes.
    #[must_use]
    pub fn step(&mut self, event: Event<'_>, now: Tick, cfg: &ServerConfig) -> Vec<Action> {
        let mut policy = cfg.policy();
        policy.mru_octets = self.mru_octets.map_or(policy.mru_octets, NonZeroU16::get);
        let mut run = Run { now, cfg, policy, actions: Vec::new() };
        match event {
            Event::Start => self.start(&mut run),
            Event::Connected(proxy) => self.connected(proxy, &mut run),
            Event::Frame(frame) => {
                if let Err(error) = self.frame(frame, &mut run) {
                    self.dropped.record(error);
                }
            }
            Event::Deadline => self.expire(&mut run),
            Event::TrafficSeen => {
                // A peer that sends traffic has received its CHAP Success.
                self.success = None;
                if let Some(keepalive) = &mut self.keepalive {
                    keepalive.on_traffic(now, cfg.echo_interval);
                }
            }
            Event::Auth(outcome) => self.auth_decided(&outcome, &mut run),
            Event::AuthUnavailable => self.auth_unavailable(&mut run),
            Event::Session(outcome) => self.session_decided(outcome, &mut run),
            Event::Rechallenge(protocol, seed) => self.rechallenge(protocol, seed, &mut run),
            Event::Close(reason) => self.close(reason, "", &mut run),
        }
        self.note_progress();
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
            self.ipv6.as_ref().and_then(|ipv6| ipv6.ncp.deadline()),
            self.auth.as_ref().and_then(Authenticator::deadline),
            self.keepalive.as_ref().map(Keepalive::deadline),
            self.success.as_ref().map(|success| success.at),
            self.establish_by,
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Whether the next [`Event::Deadline`] would probe a silent peer, or declare it dead.
    #[must_use]
    pub fn is_echo_due(&self, now: Tick) -> bool {
        self.keepalive.as_ref().is_some_and(|keepalive| keepalive.deadline() <= now)
            || self.success.as_ref().is_some_and(|success| success.at <= now)
    }

    /// Takes the result of an echo, if the last event completed one.
    pub fn take_echo(&mut self) -> Option<EchoResult> {
        self.keepalive.as_mut()?.take_result()
    }

    /// Whether the subscriber may send: from `Up` until the link starts to end.
    #[must_use]
    pub fn is_up(&self) -> bool {
        self.announced && !self.is_ending()
    }

    /// Returns the number of dropped frames and the last reason.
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
            // Without an authentication protocol, no peer is admitted.
            return self.finish(DownReason::NegotiationFailed, run);
        };
        self.lcp.options.configure(Auth::Required(best), run.policy.mru_octets);
        self.ipv6 = if run.cfg.ipv6 { Some(Box::new(Ipv6::new())) } else { None };
        self.phase = Phase::Listen;
        self.establish_by = Some(run.now + LISTEN_TIME);
        let mut out = Vec::new();
        self.lcp.open(run.now, &run.policy, &mut out);
        self.lcp_outputs(out, None, run);
    }

    /// Leaves [`Phase::Listen`] and starts LCP negotiation.
    fn start_lcp(&mut self, run: &mut Run<'_>) {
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
        self.start_lcp(run);
        match protocol {
            protocol::LCP => self.lcp_frame(Packet::parse(information)?, run),
            protocol::PAP | protocol::CHAP => self.auth_frame(protocol, information, run),
            protocol::IPCP | protocol::IPV6CP => self.ncp_frame(protocol, information, run),
            other => self.foreign_frame(other, information, run),
        }
    }

    fn lcp_frame(&mut self, packet: Packet<'_>, run: &mut Run<'_>) -> Result<(), WireError> {
        // Both codes make an open LCP negotiate again (RFC 1661 §4.1), and authentication would follow. A resumed
        // engine has no fresh challenge for that, so it closes the link and the peer reconnects.
        let renegotiates = matches!(packet.code, code::CONFIGURE_REQUEST | code::TERMINATE_ACK);
        let is_resumed = self.auth.as_ref().is_none_or(|auth| auth.is_resumed);
        if renegotiates && is_resumed && !self.is_ending() {
            self.close(DownReason::NegotiationFailed, RECONNECT_MESSAGE, run);
            return Ok(());
        }

        let mut out = Vec::new();
        self.lcp.receive(packet, run.now, &run.policy, &mut out)?;
        if packet.code == code::TERMINATE_REQUEST && !self.is_ending() {
            // Send only the Ack. RFC 1661 §4.4 would wait one Restart period in case it is lost, but the PADT that
            // follows `Down` ends the session anyway.
            for output in out {
                if let Output::Send(frame) = output {
                    run.send(frame);
                }
            }
            self.finish(DownReason::UserRequest, run);
            return Ok(());
        }
        if out.is_empty() && packet.code >= code::PROTOCOL_REJECT {
            // Protocol-Rejects and echoes are silently discarded unless LCP is open. RFC 1661 §5.7, §5.8.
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
        let (Auth::Required(protocol), Some(auth)) = (self.lcp.options.auth, &mut self.auth) else {
            return;
        };
        self.phase = Phase::Authenticate;
        let output = auth.begin(protocol, &run.cfg.name, run.now, &run.policy);
        self.auth_output(output, run);
    }

    /// Handles LCP going down, for renegotiation or termination.
    fn lcp_down(&mut self, run: &mut Run<'_>) {
        if self.is_ending() {
            return;
        }
        self.leave_network(run);
        if self.lcp.state() == State::Stopping {
            // RFC 1661 §4.3 RXJ-: the peer rejected a code that LCP requires.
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
        // Discard the NCPs' output: there is no link to send it on.
        self.ipcp.lower_down(run.now, &run.policy, &mut Vec::new());
        if let Some(ipv6) = &mut self.ipv6 {
            ipv6.lower_down(run);
        }
        if let Some(auth) = &mut self.auth {
            auth.reset();
        }
        self.keepalive = None;
        self.peer_started_ncp = false;
        self.early_request = None;
    }

    /// Handles Protocol-Reject and higher codes while LCP is open.
    fn lcp_extended(&mut self, packet: Packet<'_>, run: &mut Run<'_>) {
        match packet.code {
            code::PROTOCOL_REJECT => self.protocol_rejected(packet, run),
            code::ECHO_REQUEST | code::ECHO_REPLY => match self.lcp.options.on_echo(packet) {
                Ok(Some(reply)) => run.send(reply),
                Ok(None) => {
                    if let Some(keepalive) = &mut self.keepalive {
                        keepalive.replied(packet.id, run.now);
                    }
                }
                Err(error) => self.dropped.record(error),
            },
            // Discard-Request, Identification and Time-Remaining need no reply.
            _ => {}
        }
    }

    fn protocol_rejected(&mut self, packet: Packet<'_>, run: &mut Run<'_>) {
        let protocol = match wire::split(packet.data) {
            Ok((protocol, _)) => protocol,
            Err(error) => return self.dropped.record(error),
        };
        match protocol {
            // The peer of a resumed link may have used PAP.
            protocol::CHAP if self.auth.is_none() => self.success = None,
            protocol::LCP | protocol::PAP | protocol::CHAP => {
                self.close(DownReason::NegotiationFailed, "a needed protocol was rejected", run);
            }
            protocol::IPCP => self.ncp_rejected(protocol::IPCP, run),
            // A resumed session may carry datagrams of a protocol that the peer has since closed.
            protocol::IPV6CP | protocol::IPV6 => self.ncp_rejected(protocol::IPV6CP, run),
            // We send no other protocols.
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

    /// Runs the timers that are due. Each part checks its own deadline, so an early call does nothing.
    fn expire(&mut self, run: &mut Run<'_>) {
        if self.phase == Phase::Done {
            return;
        }
        if self.establish_by.is_some_and(|at| at <= run.now) {
            // While listening, the deadline only ends the wait for the peer's first frame. Later it bounds the whole
            // setup, so that a peer that never completes it cannot keep its PPPoE session.
            if self.phase != Phase::Listen {
                return self.close(DownReason::NegotiationFailed, "the link took too long", run);
            }
            self.start_lcp(run);
        }

        let mut out = Vec::new();
        self.lcp.expire(run.now, &run.policy, &mut out);
        self.lcp_outputs(out, None, run);

        let mut ipv4 = Vec::new();
        let mut ipv6 = Vec::new();
        self.ipcp.expire(run.now, &run.policy, &mut ipv4);
        if let Some(ours) = &mut self.ipv6 {
            ours.ncp.expire(run.now, &run.policy, &mut ipv6);
        }
        // A peer that has sent no NCP packet by the time of a retransmission may have missed the outcome of its
        // authentication, so the outcome is repeated first. Common clients do not retransmit their CHAP response, so
        // one lost Success would deadlock both ends.
        let has_ncp_output = !ipv4.is_empty() || !ipv6.is_empty();
        if has_ncp_output && !self.peer_started_ncp {
            self.repeat_success(run);
        }
        self.ncp_outputs(protocol::IPCP, ipv4, run);
        self.ncp_outputs(protocol::IPV6CP, ipv6, run);

        if let Some(auth) = &mut self.auth {
            let output = auth.expire(&run.cfg.name, run.now, &run.policy);
            self.auth_output(output, run);
        }
        // Only on a resumed link: see `with_success_in_doubt`.
        self.replace_lost_success(run);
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
            // The peer is unreachable, so skip the Terminate-Request.
            KeepaliveAction::Dead => self.finish(DownReason::LostCarrier, run),
        }
    }

    /// Closes the link gracefully: sends a Terminate-Request, and emits `Down` on its Ack or on timeout.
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
        // Without a timer, LCP has sent no Terminate-Request, so there is no Ack to wait for.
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

/// The context of one step.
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
