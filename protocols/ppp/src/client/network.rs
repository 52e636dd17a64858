//! Client network phase: IPCP and IPv6CP. Either may end while the other stays up.

use super::{Action, Cause, Client, Phase, Run};
use crate::automaton::Output;
use crate::echo::Keepalive;
use crate::error::WireError;
use crate::fsm::State;
use crate::wire::{Packet, code, protocol};

impl Client {
    pub(super) fn start_networks(&mut self, run: &mut Run<'_>) {
        self.phase = Phase::Network;
        if run.cfg.ipv4 {
            let mut out = Vec::new();
            self.ipcp.open(run.now, &run.policy, &mut out);
            self.ipcp.lower_up(run.now, &run.policy, &mut out);
            self.ncp_outputs(protocol::IPCP, out, run);
        }
        if let Some(ipv6cp) = &mut self.ipv6cp {
            let mut out = Vec::new();
            ipv6cp.open(run.now, &run.policy, &mut out);
            ipv6cp.lower_up(run.now, &run.policy, &mut out);
            self.ncp_outputs(protocol::IPV6CP, out, run);
        }
    }

    /// Handles a packet of IPCP or IPv6CP.
    pub(super) fn ncp_frame(
        &mut self,
        protocol: u16,
        packet: Packet<'_>,
        run: &mut Run<'_>,
    ) -> Result<(), WireError> {
        if self.phase != Phase::Network {
            return Err(WireError::OutOfPhase { protocol });
        }
        let mut out = Vec::new();
        match &mut self.ipv6cp {
            Some(ipv6cp) if protocol == protocol::IPV6CP => {
                ipv6cp.receive(packet, run.now, &run.policy, &mut out)?;
            }
            Some(_) | None => self.ipcp.receive(packet, run.now, &run.policy, &mut out)?,
        }
        self.ncp_outputs(protocol, out, run);
        if packet.code == code::TERMINATE_REQUEST {
            let message = String::from_utf8_lossy(packet.data).into_owned();
            self.ncp_ended(protocol, Cause::PeerTerminated { message }, "", run);
        }
        Ok(())
    }

    pub(super) fn ncp_outputs(&mut self, protocol: u16, out: Vec<Output>, run: &mut Run<'_>) {
        for output in out {
            match output {
                Output::Send(frame) => run.send(frame),
                Output::Up => self.ncp_up(protocol, run),
                Output::Down => {
                    // With no NCP left open, the peer has a limited time to open one again.
                    let is_ipv6_open =
                        self.ipv6cp.as_ref().is_some_and(|ipv6cp| ipv6cp.state() == State::Opened);
                    let is_any_open = self.ipcp.state() == State::Opened || is_ipv6_open;
                    if !is_any_open && self.establish_by.is_none() {
                        self.establish_by = Some(run.now + run.cfg.establish_timeout);
                    }
                }
                Output::Finished | Output::GiveUp => {
                    let message = "no agreement on addresses";
                    self.ncp_ended(protocol, Cause::NegotiationFailed, message, run);
                }
                // IPCP and IPv6CP have no codes beyond Code-Reject.
                Output::Extended => {}
            }
        }
    }

    fn ncp_up(&mut self, protocol: u16, run: &mut Run<'_>) {
        self.establish_by = None;
        if self.keepalive.is_none() && !run.cfg.echo_interval.is_zero() {
            self.keepalive = Some(Keepalive::new(run.now + run.cfg.echo_interval, 0));
        }
        if protocol == protocol::IPCP {
            let ipcp = &self.ipcp.options;
            let up = Action::Up {
                local: ipcp.local,
                peer: ipcp.peer,
                dns: ipcp.dns(),
                mtu: self.lcp.options.peer_mru.min(run.cfg.mru_octets),
            };
            if self.announced.as_ref() != Some(&up) {
                self.announced = Some(up.clone());
                run.actions.push(up);
            }
        }
        self.report_networks(run);
    }

    /// Handles the end of one NCP. The link stays up if the other is alive.
    fn ncp_ended(&mut self, ended: u16, cause: Cause, message: &str, run: &mut Run<'_>) {
        let is_other_alive = if ended == protocol::IPCP {
            self.ipv6cp.as_ref().is_some_and(|ipv6cp| ipv6cp.state().is_alive())
        } else {
            self.ipcp.state().is_alive()
        };
        if !is_other_alive {
            return self.close(cause, message, run);
        }
        let mut out = Vec::new();
        match &mut self.ipv6cp {
            Some(ipv6cp) if ended == protocol::IPV6CP => {
                ipv6cp.abandon(message, run.now, &run.policy, &mut out);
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

    /// Handles the server's Protocol-Reject of IPCP or IPv6CP.
    pub(super) fn ncp_rejected(&mut self, rejected: u16, run: &mut Run<'_>) {
        match &mut self.ipv6cp {
            Some(ipv6cp) if rejected == protocol::IPV6CP => {
                ipv6cp.lower_down(run.now, &run.policy, &mut Vec::new());
            }
            // IPv6CP was never started.
            None if rejected == protocol::IPV6CP => return,
            Some(_) | None => self.ipcp.lower_down(run.now, &run.policy, &mut Vec::new()),
        }
        let message = "a needed protocol was rejected";
        self.ncp_ended(rejected, Cause::NegotiationFailed, message, run);
    }

    fn report_networks(&mut self, run: &mut Run<'_>) {
        let Some(ipv6cp) = &self.ipv6cp else { return };
        let open = self.open.updated(self.ipcp.state(), ipv6cp);
        if open != self.open {
            self.open = open;
            run.actions.push(Action::Networks(open));
        }
    }
}
