//! Server network phase: the session grant, IPCP, IPv6CP and unsupported protocols.
//!
//! The *grant* is the cluster's commit of the session to the Raft log. It decides whether the session has IPv4, IPv6 or
//! both. In `Phase::Authorize` the peer is authenticated and the grant is awaited. The NCPs, IPCP and IPv6CP, start
//! only with the grant, since an address that no quorum has committed could be assigned twice.

use super::{Action, Phase, Run, Server, SessionOutcome};
use crate::automaton::{Automaton, Output};
use crate::config::Policy;
use crate::echo::Keepalive;
use crate::error::WireError;
use crate::fsm::State;
use crate::ipv6cp;
use crate::networks::{InterfaceIds, Networks, OpenNetworks};
use crate::wire::{self, Packet, code, protocol};
use model::DownReason;

/// IPv6CP state of one session. The server boxes it, since most sessions in an IPv4 network never use it.
#[derive(Clone, Debug)]
pub(super) struct Ipv6 {
    pub(super) ncp: Automaton<ipv6cp::Options>,
    /// As [`Server::early_request`], for IPv6CP.
    early_request: Option<Box<EarlyRequest>>,
    /// The state last reported to the driver.
    reported: OpenNetworks,
}

impl Ipv6 {
    /// Creates the state before the grant, with placeholder identifiers.
    pub(super) fn new() -> Self {
        let options = ipv6cp::Options::server(InterfaceIds { local: 1, peer: 0 });
        Self {
            ncp: Automaton::new(options),
            early_request: None,
            reported: OpenNetworks::default(),
        }
    }

    /// IPv6CP that another node opened.
    pub(super) fn opened(ids: InterfaceIds, ipv4: bool, id: u8, p: &Policy<'_>) -> Self {
        let ncp = Automaton::opened(ipv6cp::Options::server(ids), id, p);
        Self { ncp, early_request: None, reported: OpenNetworks { ipv4, ipv6: Some(ids) } }
    }

    /// LCP went down.
    pub(super) fn lower_down(&mut self, run: &Run<'_>) {
        self.ncp.lower_down(run.now, &run.policy, &mut Vec::new());
        self.early_request = None;
    }
}

/// A Configure-Request that waits for the grant. Boxed, this type takes one word in each session, where a boxed slice
/// would take two.
#[derive(Clone, Debug)]
pub(super) struct EarlyRequest(Vec<u8>);

impl Server {
    pub(super) fn session_decided(&mut self, outcome: SessionOutcome, run: &mut Run<'_>) {
        // The decision is ignored if no session was requested, it is granted already, or the link is ending.
        if self.link.is_none() || self.granted || self.is_ending() {
            return;
        }
        match outcome {
            SessionOutcome::Granted(addresses) => self.grant(addresses.into(), run),
            SessionOutcome::GrantedNetworks(networks) => self.grant(networks, run),
            SessionOutcome::Refused { message } => {
                self.close(DownReason::NegotiationFailed, &message, run);
            }
        }
    }

    fn grant(&mut self, networks: Networks, run: &mut Run<'_>) {
        self.granted = true;
        if let Some(addresses) = networks.ipv4 {
            self.ipcp.options.grant(addresses);
        }
        let early_ipv6 = match networks.ipv6 {
            Some(ids) => {
                let ipv6 = self.ipv6.get_or_insert_with(|| Box::new(Ipv6::new()));
                ipv6.ncp.options = ipv6cp::Options::server(ids);
                None
            }
            // Without IPv6 in the grant, a waiting IPv6CP request gets a Protocol-Reject below.
            None => self.ipv6.take().and_then(|ipv6| ipv6.early_request),
        };
        // In any other phase LCP is renegotiating, and the NCPs start after the next authentication.
        if self.phase == Phase::Authorize {
            self.start_networks(run);
            self.early_frame(protocol::IPV6CP, early_ipv6, run);
        }
    }

    pub(super) fn start_networks(&mut self, run: &mut Run<'_>) {
        debug_assert!(self.granted, "NCPs start only after the grant");
        self.phase = Phase::Network;
        if self.ipcp.options.addresses().is_some() {
            let mut out = Vec::new();
            self.ipcp.open(run.now, &run.policy, &mut out);
            self.ipcp.lower_up(run.now, &run.policy, &mut out);
            self.ncp_outputs(protocol::IPCP, out, run);
        }
        if let Some(ipv6) = &mut self.ipv6 {
            let mut out = Vec::new();
            ipv6.ncp.open(run.now, &run.policy, &mut out);
            ipv6.ncp.lower_up(run.now, &run.policy, &mut out);
            self.ncp_outputs(protocol::IPV6CP, out, run);
        }
        let early = self.early_request.take();
        self.early_frame(protocol::IPCP, early, run);
        let early = self.ipv6.as_mut().and_then(|ipv6| ipv6.early_request.take());
        self.early_frame(protocol::IPV6CP, early, run);
    }

    fn early_frame(&mut self, protocol: u16, early: Option<Box<EarlyRequest>>, run: &mut Run<'_>) {
        if let Some(information) = early
            && let Err(error) = self.ncp_frame(protocol, &information.0, run)
        {
            self.dropped.record(error);
        }
    }

    /// Handles a packet of IPCP or IPv6CP.
    pub(super) fn ncp_frame(
        &mut self,
        protocol: u16,
        information: &[u8],
        run: &mut Run<'_>,
    ) -> Result<(), WireError> {
        // Before the grant, the session may still get an IPv4 address, so IPCP is not rejected. `self.ipv6` is `None`
        // if IPv6 is disabled or was not granted. A protocol that the session does not have gets a Protocol-Reject, so
        // that the peer stops requesting it.
        let has_ipv4 = !self.granted || self.ipcp.options.addresses().is_some();
        let is_enabled = if protocol == protocol::IPCP { has_ipv4 } else { self.ipv6.is_some() };
        if !is_enabled {
            return self.foreign_frame(protocol, information, run);
        }

        let packet = Packet::parse(information)?;
        match self.phase {
            Phase::Network => {
                let mut out = Vec::new();
                match &mut self.ipv6 {
                    Some(ipv6) if protocol == protocol::IPV6CP => {
                        ipv6.ncp.receive(packet, run.now, &run.policy, &mut out)?;
                    }
                    Some(_) | None => {
                        self.ipcp.receive(packet, run.now, &run.policy, &mut out)?;
                    }
                }
                // A peer that sends NCP packets has received the outcome of its authentication. Both ways of repeating
                // that outcome can stop: before NCP retransmissions, and on the timer of a resumed link (`success`).
                self.peer_started_ncp = true;
                self.success = None;
                self.ncp_outputs(protocol, out, run);
                // The automaton would report the end only after a Restart period, and that would count as a failed
                // negotiation. The peer has requested the end, so act on it now.
                if packet.code == code::TERMINATE_REQUEST {
                    self.ncp_ended(protocol, DownReason::UserRequest, "", run);
                }
                Ok(())
            }
            // The peer may start right after authentication, but the reply needs the cluster's grant. Keep the request,
            // since dropping it would cost the peer a Restart period.
            Phase::Authorize if packet.code == code::CONFIGURE_REQUEST => {
                let early = Some(Box::new(EarlyRequest(packet.whole.into())));
                match &mut self.ipv6 {
                    Some(ipv6) if protocol == protocol::IPV6CP => ipv6.early_request = early,
                    Some(_) | None => self.early_request = early,
                }
                Ok(())
            }
            // No NCP runs before authentication or while the link ends, and only a request is worth keeping for the
            // grant.
            Phase::Idle
            | Phase::Listen
            | Phase::Establish
            | Phase::Authenticate
            | Phase::Authorize
            | Phase::Terminate(_)
            | Phase::Done => Err(WireError::OutOfPhase { protocol }),
        }
    }

    pub(super) fn ncp_outputs(&mut self, protocol: u16, out: Vec<Output>, run: &mut Run<'_>) {
        for output in out {
            match output {
                Output::Send(frame) => run.send(frame),
                Output::Up => self.ncp_up(run),
                Output::Down => {
                    // With no NCP left open, the peer has a limited time to open one again.
                    let is_ipv6_open =
                        self.ipv6.as_ref().is_some_and(|ipv6| ipv6.ncp.state() == State::Opened);
                    let is_any_open = self.ipcp.state() == State::Opened || is_ipv6_open;
                    if !is_any_open && self.establish_by.is_none() {
                        self.establish_by = Some(run.now + run.cfg.auth_timeout);
                    }
                }
                Output::Finished | Output::GiveUp => {
                    let message = "no agreement on addresses";
                    self.ncp_ended(protocol, DownReason::NegotiationFailed, message, run);
                }
                // IPCP and IPv6CP have no codes beyond Code-Reject.
                Output::Extended => {}
            }
        }
    }

    fn ncp_up(&mut self, run: &mut Run<'_>) {
        self.establish_by = None;
        if self.keepalive.is_none() && !run.cfg.echo_interval.is_zero() {
            let first_at = run.now + run.cfg.echo_interval;
            self.keepalive = Some(Keepalive::new(first_at, 0));
        }
        let Some(old) = self.link.take() else { return };
        let link = self.parameters(old.username.clone(), run);
        if !self.announced || link != old {
            self.announced = true;
            run.actions.push(Action::Up(link.clone()));
        }
        self.link = Some(link);
        self.report_networks(run);
    }

    /// Handles the end of one NCP. The link stays up if the other is alive, and is closed otherwise.
    fn ncp_ended(&mut self, ended: u16, reason: DownReason, message: &str, run: &mut Run<'_>) {
        let is_other_alive = if ended == protocol::IPCP {
            self.ipv6.as_ref().is_some_and(|ipv6| ipv6.ncp.state().is_alive())
        } else {
            self.ipcp.state().is_alive()
        };
        if !is_other_alive {
            return self.close(reason, message, run);
        }
        // After a failed negotiation this sends a Terminate-Request; otherwise it does nothing.
        let mut out = Vec::new();
        match &mut self.ipv6 {
            Some(ipv6) if ended == protocol::IPV6CP => {
                ipv6.ncp.abandon(message, run.now, &run.policy, &mut out);
            }
            Some(_) | None => self.ipcp.abandon(message, run.now, &run.policy, &mut out),
        }
        for output in out {
            if let Output::Send(frame) = output {
                run.send(frame);
            }
        }
        self.report_networks(run);
    }

    /// Handles the peer's Protocol-Reject of IPCP, IPv6CP or their datagrams.
    pub(super) fn ncp_rejected(&mut self, rejected: u16, run: &mut Run<'_>) {
        match &mut self.ipv6 {
            Some(ipv6) if rejected == protocol::IPV6CP => {
                ipv6.lower_down(run);
            }
            // IPv6CP was never started.
            None if rejected == protocol::IPV6CP => return,
            Some(_) | None => self.ipcp.lower_down(run.now, &run.policy, &mut Vec::new()),
        }
        let message = "a needed protocol was rejected";
        self.ncp_ended(rejected, DownReason::NegotiationFailed, message, run);
    }

    /// Reports a change in the open protocols. IPv4-only sessions need only `Up` and `Down`.
    fn report_networks(&mut self, run: &mut Run<'_>) {
        let Some(ipv6) = &mut self.ipv6 else { return };
        let open = ipv6.reported.updated(self.ipcp.state(), &ipv6.ncp);
        if open != ipv6.reported {
            ipv6.reported = open;
            run.actions.push(Action::Networks(open));
        }
    }

    /// Handles a frame of any other protocol. RFC 1661 §3.4, §5.7.
    pub(super) fn foreign_frame(
        &mut self,
        protocol: u16,
        information: &[u8],
        run: &mut Run<'_>,
    ) -> Result<(), WireError> {
        let is_datagram =
            protocol == protocol::IPV4 || (protocol == protocol::IPV6 && self.ipv6.is_some());
        match self.phase {
            // The data plane forwards a session's datagrams, so this datagram came before or after the session was up.
            Phase::Authorize | Phase::Network if is_datagram => {
                Err(WireError::OutOfPhase { protocol })
            }
            Phase::Authorize | Phase::Network => {
                let id = self.lcp.next_id();
                run.send(wire::protocol_reject(id, protocol, information));
                Ok(())
            }
            Phase::Idle
            | Phase::Listen
            | Phase::Establish
            | Phase::Authenticate
            | Phase::Terminate(_)
            | Phase::Done => Err(WireError::OutOfPhase { protocol }),
        }
    }
}
