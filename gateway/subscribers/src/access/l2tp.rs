//! L2TP as the transport of a group's PPP links.
//!
//! The group is the network server (LNS), and a LAC is the peer that tunnels subscribers to it. A *call* is one L2TP
//! session, and its *link* is the PPP state machine on it. Tunnel state is committed to the Raft log, so that the next
//! active node continues the tunnels. The kernel forwards data packets in XDP. Only control traffic, and data that had
//! to be reassembled from fragments, normally reaches the daemon's UDP socket.

mod call_queue;
mod commits;
mod settings;

pub(crate) use settings::address_of;
pub use settings::endpoint;

use super::carrier::{Carrier, LinkId};
use super::engine::{Output, Pending, Shared, TunnelOutput, Wire};
use super::events::EventCounters;
use super::ppp::{NewLink, PppLinks};
use crate::proposer::OpOutcome;
use call_queue::CallQueue;
use commits::{Commits, Settled};
use dataplane::LnsEndpoint;
use ether::{Frame, ethertype};
use l2tp::{Action, DropReason, Lns};
use model::l2tp::{CallId, Phase, Proxy, TunnelEnd, TunnelLine};
use model::{AgentIds, DownAndUp, Group, GroupId, Tick, Vlans, octets_text};
use ppp::wire::protocol;
use raft_store::{SessionOp, State, Tunnel};
use settings::Settings;
use status::trace::Direction;
use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tracing::{info, warn};

/// How often the tunnels are compared with the stored ones, and failed commits repeated.
const AUDIT_INTERVAL: Duration = Duration::from_millis(250);
/// A refusal is logged at most this often.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
const IPV6_DESTINATION_AT: usize = 24;

/// The L2TP network server of one group.
pub(super) struct L2tpAccess {
    lns: Lns,
    settings: Settings,
    commits: Commits,
    queue: CallQueue,
    audit_at: Tick,
    log_at: Tick,
    counters: Arc<EventCounters>,
}

/// Whether an IPv6 packet is for the link, like neighbour discovery and DHCPv6.
fn stays_on_link(packet: &[u8]) -> bool {
    let to = packet.get(IPV6_DESTINATION_AT..).and_then(<[u8]>::first_chunk::<16>);
    // A truncated packet is not forwarded either.
    let Some(to) = to else { return true };
    let to = Ipv6Addr::from(*to);
    to.is_multicast() || to.is_unicast_link_local()
}

impl L2tpAccess {
    /// Returns `None` unless the group has the endpoint or still has tunnels. The first audit resumes the tunnels.
    pub(super) fn new(group: &Group, state: &State, shared: &Shared) -> Option<Self> {
        let settings = Settings::of(group, state, shared.core_mtu);
        let is_needed =
            !settings.address.is_unspecified() || state.tunnels_of(group.id).next().is_some();
        if !is_needed {
            return None;
        }
        Some(Self {
            lns: Lns::default(),
            settings,
            commits: Commits::default(),
            queue: CallQueue::default(),
            audit_at: Tick::ZERO,
            log_at: Tick::ZERO,
            counters: shared.counters.clone(),
        })
    }

    pub(super) fn deadline(&self) -> Tick {
        self.lns.deadline().map_or(self.audit_at, |at| at.min(self.audit_at))
    }

    pub(super) fn on_datagram(&mut self, from: SocketAddr, datagram: &[u8], now: Tick) {
        self.lns.on_datagram(from, datagram, rand::random(), now, &self.settings.server);
    }

    pub(super) fn on_outcome(&mut self, id: u16, version: u64, outcome: &OpOutcome, now: Tick) {
        match self.commits.settle(id, version, outcome) {
            Some(Settled::Stored) => self.lns.on_committed(id),
            Some(Settled::Gone) => self.lns.reload(id, None, now),
            None => {}
        }
    }

    /// Takes over the tunnels that another engine has changed, and carries out operators' requests.
    pub(super) fn on_time(&mut self, wire: &mut Wire, state: &State, now: Tick) {
        if now < self.audit_at {
            return;
        }
        self.audit_at = now + AUDIT_INTERVAL;
        self.queue.expire(now);
        for tunnel in state.tunnels_of(wire.group) {
            if self.commits.adopt_if_newer(tunnel) {
                self.lns.reload(tunnel.id, Some(tunnel.saved.clone()), now);
                self.readmit(tunnel, state);
            }

            // A tunnel to an address that is no longer the endpoint's is closed.
            let end = if tunnel.address == self.settings.address {
                tunnel.end
            } else {
                Some(TunnelEnd::Close)
            };
            let Some(end) = end else { continue };
            let Some(phase) = self.lns.head(tunnel.id).map(|head| head.phase) else { continue };
            match (end, phase) {
                // The request has already been carried out.
                (_, Phase::Closed) | (TunnelEnd::Drain, Phase::Draining) => {}
                (TunnelEnd::Drain, _) => self.lns.drain(tunnel.id, now),
                (TunnelEnd::Close, _) => self.lns.close(tunnel.id, now),
            }
        }
        self.commits.repeat_failed(wire);
    }

    /// Continues the tunnels of the engine with the former settings. The outcomes of its commits are lost.
    pub(super) fn succeed(&mut self, former: Self, group: GroupId, state: &State) {
        self.lns = former.lns;
        self.commits = former.commits;
        self.lns.on_config();
        self.commits.fail_all();
        for tunnel in state.tunnels_of(group) {
            self.readmit(tunnel, state);
        }
    }

    /// Makes the calls without a session negotiate LCP again.
    fn readmit(&mut self, tunnel: &Tunnel, state: &State) {
        for &session in tunnel.saved.calls.keys() {
            let call = CallId { tunnel: tunnel.id, session };
            if self.lns.call(call).is_some_and(|(_, call)| call.is_connected)
                && state.session_by_link(tunnel.group, LinkId::L2tp(call)).is_none()
            {
                self.queue.push(call, None);
            }
        }
    }

    /// Notes that a call's session is committed.
    pub(super) fn on_established(&mut self, call: CallId) {
        self.queue.end(call);
    }

    fn new_link(&self, id: CallId, proxy: Option<Box<Proxy>>) -> Option<NewLink> {
        let (head, call) = self.lns.call(id)?;
        let SocketAddr::V4(lac) = head.peer else { return None };
        let mut rates = DownAndUp { down: 0, up: 0 };
        if let Some(reported) = self.lns.line_rates(id) {
            rates = reported;
        } else if self.settings.is_connect_speed_line_rate(head.peer.ip()) {
            rates = DownAndUp { down: call.info.down_bps.into(), up: call.info.up_bps.into() };
        }
        let line = TunnelLine {
            lac,
            lac_name: head.peer_name.clone(),
            lns: self.settings.address,
            peer_tunnel: head.peer_id,
            peer_session: call.peer_id,
            info: call.info.clone(),
        };
        let service_name = self.settings.service_name(head.peer.ip()).to_owned();
        Some(NewLink {
            agent: AgentIds::of_call(line, rates),
            service_name,
            mru: Some(self.settings.mtu),
            proxy,
        })
    }

    /// Ends the call of a link that is gone.
    pub(super) fn disconnect(&mut self, call: CallId) {
        self.lns.disconnect(call);
    }

    /// Puts the queued PPP frames into their tunnels, unless their call has just ended.
    pub(super) fn send_frames(&mut self, wire: &mut Wire) {
        for (call, ppp) in wire.call_frames.drain(..) {
            if self.lns.call(call).is_some() {
                self.counters.tracer.on_call_frame(Direction::Out, call, &ppp);
                self.lns.send_ppp(call, &ppp);
            }
        }
    }

    /// Opens the links of admitted calls, and returns the actions for [`Self::act`].
    pub(super) fn poll(
        &mut self,
        links: &mut PppLinks,
        wire: &mut Wire,
        state: &State,
        now: Tick,
    ) -> Vec<Action> {
        while let Some((call, proxy)) = self.queue.next(wire.admission.room_for_links(), now) {
            // The call may have ended, or got its link, while it waited.
            let has_link = links.agent(LinkId::L2tp(call)).is_some();
            if !has_link && let Some(new) = self.new_link(call, proxy) {
                links.open(wire, Carrier::L2tp(call), new, state, now);
            } else {
                self.queue.end(call);
            }
        }
        self.send_frames(wire);
        self.lns.poll(now, &self.settings.server)
    }

    /// Carries out an action of the LNS. `sender` is the source of the datagram that caused it, if any, for the log.
    /// Returns a call's link-local IPv6 packet, which the caller must pass to neighbour discovery and DHCPv6.
    pub(super) fn act(
        &mut self,
        links: &mut PppLinks,
        wire: &mut Wire,
        (action, sender): (Action, Option<SocketAddr>),
        state: &State,
        now: Tick,
    ) -> Option<(CallId, Vec<u8>)> {
        match action {
            Action::Send { to, datagram } => {
                wire.output.push(Output::Tunnel(TunnelOutput::Datagram(to, datagram)))
            }
            Action::Commit { tunnel, update } => {
                self.commits.propose(wire, tunnel, self.settings.address, update)
            }
            Action::Frame { call, ppp } => {
                return self.on_frame(links, wire, call, &ppp, state, now);
            }
            // The call waits in a queue that paces logins, and `poll` opens its link.
            Action::Connected { call, proxy } => self.queue.push(call, proxy),
            Action::LineRates { call, rates } => {
                let session = state.session_by_link(wire.group, LinkId::L2tp(call))?.id;
                let op =
                    SessionOp::SetCallRates { session, down_bps: rates.down, up_bps: rates.up };
                wire.propose(Pending::Nothing, op);
            }
            Action::Disconnected { call, reason } => {
                self.queue.end(call);
                // The log entry that ends a call also ends its session, so the link proposes nothing.
                links.forget(wire, LinkId::L2tp(call), reason.into(), state);
            }
            Action::TunnelUp { tunnel } => {
                self.counters.add("l2tp_tunnel", "up");
                let head = self.lns.head(tunnel)?;
                info!(tunnel, lac = %head.peer, name = octets_text(&head.peer_name), "L2TP tunnel established");
            }
            Action::TunnelDown { tunnel, peer, was_open, reason } => {
                self.counters.add("l2tp_tunnel", reason.label());
                // Any sender can start a tunnel that never opens, so those messages are rate-limited.
                if was_open || self.may_log(now) {
                    warn!(event = "TANDEM-L2TP-TUNNEL-DOWN", tunnel, lac = %peer, %reason, "an L2TP tunnel has ended");
                }
            }
            // A node that cannot commit acknowledges messages anyway, to keep the tunnel up. After a failover in that
            // state the stored sequence number is too low, and the LNS has now skipped ahead.
            Action::Missed { tunnel, messages } => {
                self.counters.add("l2tp_tunnel", "resynchronised");
                warn!(
                    tunnel,
                    messages,
                    "skipped L2TP messages that the former active node may have acknowledged"
                );
            }
            Action::Drop(reason) => self.on_drop(reason, sender, now),
        }
        None
    }

    /// Returns whether a log message that any sender can cause is allowed now, and starts the next interval if so.
    fn may_log(&mut self, now: Tick) -> bool {
        let is_due = now >= self.log_at;
        if is_due {
            self.log_at = now + LOG_INTERVAL;
        }
        is_due
    }

    fn on_drop(&mut self, reason: DropReason, sender: Option<SocketAddr>, now: Tick) {
        self.counters.add("l2tp_drop", reason.label());
        let is_routine = matches!(reason, DropReason::Duplicate | DropReason::UnknownSession);
        if let Some(lac) = sender
            && !is_routine
            && self.may_log(now)
        {
            warn!(event = "TANDEM-L2TP-REFUSED", %lac, %reason, "an L2TP packet was refused");
        }
    }

    /// Handles a call's PPP frame. Returns a link-local IPv6 packet for the caller to handle.
    fn on_frame(
        &self,
        links: &mut PppLinks,
        wire: &mut Wire,
        call: CallId,
        ppp: &[u8],
        state: &State,
        now: Tick,
    ) -> Option<(CallId, Vec<u8>)> {
        let (ethertype, payload) = match ppp::wire::split(ppp) {
            Ok((protocol::IPV4, packet)) => (ethertype::IPV4, packet),
            Ok((protocol::IPV6, packet)) if !stays_on_link(packet) => (ethertype::IPV6, packet),
            control => {
                self.counters.tracer.on_call_frame(Direction::In, call, ppp);
                if let Ok((protocol::IPV6, packet)) = control {
                    return Some((call, packet.to_vec()));
                }
                if !links.on_frame(wire, Carrier::L2tp(call), ppp, state, now) {
                    self.counters.add("l2tp_drop", "no_link");
                }
                return None;
            }
        };

        // An IP packet that has reached the daemon is handed back to the kernel, which checks, counts and routes it
        // like any other. The kernel recognises the frame by the source `INJECTED`, and finds the session by the
        // destination, a MAC address that stands for the call.
        self.counters.add("l2tp_data", "through_daemon");
        let frame = Frame {
            dst: call.attachment().mac,
            src: LnsEndpoint::INJECTED,
            vlans: Vlans::NONE,
            s_tag: false,
            ethertype,
            payload,
        };
        wire.output.push(Output::Tunnel(TunnelOutput::Inject(frame.emit())));
        None
    }
}
