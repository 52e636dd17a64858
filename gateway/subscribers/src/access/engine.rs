//! The sans-I/O access engine of one group: dispatches frames to PPPoE, L2TP, DHCP, IPv6 and static access.
//!
//! A *group* is the unit of failover: access ports, pools and a virtual MAC address. Only its active node runs an
//! engine, and a change of the settings replaces the engine. The engine changes sessions by *proposing* operations to
//! the Raft log, which needs a quorum of nodes. A proposal's result arrives twice, in either order: as its outcome in
//! `on_outcome`, and as a committed change in `on_changes`. `OpOutcome::Unknown` means that the operation may or may
//! not have been applied. A *link* is the PPP state machine of a session, and exists only in the engine. To *resume* a
//! session is to create its link from the replicated state.

mod ipv6_events;
mod logins;
mod no_quorum;
mod output;
mod probes;
mod transports;

pub use output::{Output, Pending, TunnelOutput};

use super::admission::Admission;
use super::arp::{arp_reply, proxy_arp_target};
use super::dhcp::{DhcpAccess, ForceRenew, Reconnects};
use super::events::EventCounters;
use super::first_packet::{self, FirstPacketAccess, Source};
use super::gateway_watch::GatewayWatch;
use super::ipv6::{self, Ipv6Access, Reconfigure, SubscriberPacket};
use super::login::log_withheld_routes;
use super::ppp::UnconfirmedLogins;
use super::prober::Prober;
use super::share::{self, NOT_SERVED};
use super::statics::StaticAccess;
use crate::pending_hosts::PendingHosts;
use crate::proposer::OpOutcome;
use dataplane::UnknownSource;
use ether::{Arp, ArpOperation, Frame, Udp4, ethertype};
use model::l2tp::CallId;
use model::{
    Attachment, DownReason, Group, GroupId, GroupService, MacAddr, Pool, PortId, SessionId, Tick,
    UnixMs,
};
use no_quorum::Quorum;
use raft_store::{Change, ChangeBatch, OpReply, SessionOp, State};
use std::net::Ipv4Addr;
use std::sync::Arc;
use transports::PppAccess;

/// The drop reason of a request that needs a commit while there is no quorum.
pub(super) const NO_QUORUM: &str = "no_quorum";

/// Returns a session's upstream packet count from the kernel.
pub type PacketsSent = Arc<dyn Fn(SessionId) -> Option<u64> + Send + Sync>;

/// The state that the engine shares with its driver.
#[derive(Clone)]
pub struct Shared {
    /// Drop reasons and events.
    pub counters: Arc<EventCounters>,
    /// Unknown hosts awaiting admission.
    pub pending_hosts: Arc<PendingHosts>,
    /// The MTU of the access ports in bytes, excluding the Ethernet header and outer tag.
    pub mtu: u16,
    /// The MTU of the core ports.
    pub core_mtu: u16,
    /// The kernel's counters.
    pub packets_sent: PacketsSent,
}

/// Client state that one engine passes to its successor on the same node.
#[derive(Default)]
pub(super) struct ClientState {
    reconnects: Reconnects,
    presence: first_packet::Presence,
    renewals: ForceRenew,
    renewals6: Reconfigure,
    ppp: Option<PppAccess>,
    prober: Prober,
    unconfirmed: UnconfirmedLogins,
}

/// The parts that all kinds of access share: the engine's output queue, admission, and the group's ID and virtual MAC.
pub(super) struct Wire {
    pub(super) group: GroupId,
    pub(super) vmac: MacAddr,
    pub(super) output: Vec<Output>,
    /// PPP frames that have yet to be put into their tunnels.
    pub(super) call_frames: Vec<(CallId, Vec<u8>)>,
    pub(super) admission: Admission,
    pub(super) quorum: Quorum,
    pub(super) unconfirmed: UnconfirmedLogins,
    pub(super) prober: Prober,
    /// When the kernel received the frame that is being handled.
    arrived_at: Option<Tick>,
}

/// The origin of a received frame.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ingress {
    /// The sender's port, VLANs and MAC address.
    pub(super) from: Attachment,
    /// Whether the outer tag was an S-tag.
    pub(super) s_tag: bool,
}

/// The current time on both clocks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timestamps {
    /// This node's monotonic time.
    pub(super) now: Tick,
    /// Cluster time.
    pub(super) wall: UnixMs,
}

impl Wire {
    pub(super) fn send(
        &mut self,
        to: Attachment,
        s_tag: bool,
        dst: MacAddr,
        ethertype: u16,
        payload: &[u8],
    ) {
        let frame =
            Frame { dst, src: self.vmac, vlans: to.vlans, s_tag, ethertype, payload }.emit();
        self.output.push(Output::Send { port: to.port, frame });
    }

    /// Returns whether a sender can be a subscriber: its MAC address is not zero, multicast or the group's own.
    pub(super) fn is_station(&self, from: &Attachment) -> bool {
        from.is_known() && !from.mac.is_multicast() && from.mac != self.vmac
    }

    pub(super) fn propose(&mut self, pending: Pending, op: SessionOp) {
        self.unconfirmed.on_proposal(&op);
        self.output.push(Output::Propose { pending, op });
    }
}

/// The protocol state of one group while this node is active. No I/O and no clock.
pub struct Engine {
    wire: Wire,
    ppp: Option<PppAccess>,
    dhcp: Option<DhcpAccess>,
    ipv6: Option<Ipv6Access>,
    statics: StaticAccess,
    first_packet: FirstPacketAccess,
    packets_sent: PacketsSent,
    pending_hosts: Arc<PendingHosts>,
    gateways: Vec<Ipv4Addr>,
    gateway_watch: GatewayWatch,
    group: Group,
    counters: Arc<EventCounters>,
}

impl Engine {
    /// Creates an engine that resumes the sessions in `state`. Takes constant time: links are resumed on their next
    /// frame, or in small batches by `on_time`.
    #[must_use]
    pub fn new(group: &Group, state: &State, shared: Shared, now: Tick) -> Self {
        let ppp = if group.services.contains(&GroupService::Pppoe) {
            Some(PppAccess::new(group, state, &shared, now))
        } else {
            None
        };
        let ipv6 = if ipv6::is_served(group, state) {
            Some(Ipv6Access::new(state, shared.clone(), now))
        } else {
            None
        };
        let admission = Admission::new(group.id, state, &shared);
        let Shared { counters, pending_hosts, packets_sent, .. } = shared;
        let unconfirmed = UnconfirmedLogins::new(group.id, state);
        let dhcp = if group.services.contains(&GroupService::Dhcp) {
            Some(DhcpAccess::new(group, state, counters.clone()))
        } else {
            None
        };

        Self {
            wire: Wire {
                group: group.id,
                vmac: group.virtual_mac(),
                output: Vec::new(),
                call_frames: Vec::new(),
                admission,
                quorum: Quorum::default(),
                unconfirmed,
                prober: Prober::new(counters.clone(), state, now),
                arrived_at: None,
            },
            ppp,
            dhcp,
            ipv6,
            statics: StaticAccess::new(pending_hosts.clone(), counters.clone()),
            first_packet: FirstPacketAccess::new(group.id, state, counters.clone(), now),
            packets_sent,
            pending_hosts,
            // The addresses for which the engine answers ARP. PPP needs no ARP, and the gateway of a pool behind a
            // relay belongs to that router.
            gateways: state
                .pools_of(group.id, GroupService::Dhcp)
                .filter_map(Pool::own_gateway)
                .collect(),
            gateway_watch: GatewayWatch::new(counters.second_gateways.clone(), now),
            group: group.clone(),
            counters,
        }
    }

    /// Returns the number of PPPoE sessions.
    #[must_use]
    pub fn pppoe_sessions(&self) -> usize {
        self.ppp.as_ref().map_or(0, |ppp| ppp.pppoe.sessions())
    }

    /// Handles a frame from an access port.
    pub fn on_frame(&mut self, port: PortId, bytes: &[u8], state: &State, now: Tick, wall: UnixMs) {
        let frame = match Frame::parse(bytes) {
            Ok(frame) => frame,
            Err(error) => return self.counters.add("access_drop", error.label()),
        };
        let is_pppoe =
            matches!(frame.ethertype, ethertype::PPPOE_DISCOVERY | ethertype::PPPOE_SESSION);
        if is_pppoe && frame.dst != self.wire.vmac && !frame.dst.is_multicast() {
            // A frame for another access concentrator, flooded by the switches.
            return self.counters.add("access_drop", "to_another");
        }
        let from = Attachment { port, vlans: frame.vlans, mac: frame.src };
        // The other gateway itself is not among the chosen hosts, so it is looked for first.
        if frame.ethertype == ethertype::ARP
            && let Ok(arp) = Arp::parse(frame.payload)
            && self.gateways.contains(&arp.sender_ip)
            && arp.sender_mac != self.wire.vmac
        {
            self.gateway_watch.on_second_holder(arp.sender_ip, from, now);
        }
        if self.is_for_other_gateway(from, &frame, state, now) {
            return self.counters.add("access_drop", NOT_SERVED);
        }
        // A new session could not be committed without a quorum.
        if self.wire.quorum.is_lost() && no_quorum::starts_pppoe_session(&frame) {
            return self.counters.add("pppoe_drop", NO_QUORUM);
        }

        // A router that a pool trusts as its relay agent may be a subscriber too. Look for the DHCPv6 that it relays
        // first, or that would be taken for the router's own.
        if self.on_router_frame(from, &frame, state, now) {
            return;
        }
        if let Some(ipv6) = &mut self.ipv6
            && let Some(incoming) = SubscriberPacket::of(&frame, from, self.wire.group, state)
        {
            self.wire.admission.on_heard(incoming.session.id);
            if probes::is_neighbour_advertisement(incoming.packet) {
                self.wire.on_probe_reply(incoming.session.id, None, now);
            }
            ipv6.on_packet(&mut self.wire, &incoming, state, now);
            // The packet may show that a host without a DHCPv4 lease is still there, which extends its session.
            return self.extend_ipv6_hosts(state, now);
        }

        match frame.ethertype {
            ethertype::PPPOE_DISCOVERY => self.with_ppp(|PppAccess { links, pppoe, .. }, wire| {
                pppoe.on_discovery(links, wire, from, &frame, state, Timestamps { now, wall });
            }),
            ethertype::PPPOE_SESSION => self.with_ppp(|PppAccess { links, pppoe, .. }, wire| {
                pppoe.on_session(links, wire, from, &frame, state, now);
            }),
            ethertype::ARP => self.on_arp(from, &frame, bytes, state, Timestamps { now, wall }),
            ethertype::IPV4 => self.on_ipv4(from, &frame, state, now),
            // The sender has no session with IPv6. DHCP may create a session for it as an IPv6-only host.
            ethertype::IPV6 => match &mut self.dhcp {
                // That session could not be committed without a quorum.
                Some(_) if self.wire.quorum.is_lost() => self.counters.add("ipv6_drop", NO_QUORUM),
                Some(dhcp) => dhcp.on_ipv6(&mut self.wire, from, &frame, state, now),
                None => self.counters.add("ipv6_drop", "no_session"),
            },
            _other => self.counters.add("access_drop", "unknown_ethertype"),
        }
    }

    /// Returns whether a frame is left to another gateway, because its sender is not in the group's share.
    fn is_for_other_gateway(
        &mut self,
        from: Attachment,
        frame: &Frame<'_>,
        state: &State,
        now: Tick,
    ) -> bool {
        let group = self.wire.group;
        if no_quorum::starts_pppoe_session(frame) && !share::is_chosen(group, &from, state) {
            share::on_login_elsewhere(&mut self.wire, &from, state, now);
            return true;
        }
        // A DHCP message may be relayed, so it is judged later, by its `chaddr`.
        frame.ethertype != ethertype::IPV4 && !share::is_heard(group, &from, state)
    }

    /// Handles an ARP packet. `bytes` is the whole of `frame`.
    fn on_arp(
        &mut self,
        from: Attachment,
        frame: &Frame<'_>,
        bytes: &[u8],
        state: &State,
        Timestamps { now, wall }: Timestamps,
    ) {
        if let Ok(arp) = Arp::parse(frame.payload)
            && let Some(session) = state.session_by_address(arp.sender_ip)
            && session.attachment == from
        {
            self.wire.admission.on_heard(session.id);
            if arp.operation == ArpOperation::Reply {
                self.wire.on_probe_reply(session.id, None, now);
            }
        }

        // A request for a gateway address.
        if let Some(reply) = arp_reply(&self.group, &self.gateways, bytes) {
            self.wire.output.push(Output::Send { port: from.port, frame: reply });
            return self.on_arp_sender(from, frame.payload, state, now, wall);
        }

        // A request for a neighbour, which the subscriber can reach only through the gateway.
        if let Some(other) = proxy_arp_target(self.wire.group, from, frame.payload, state)
            && let Some(reply) = arp_reply(&self.group, &[other], bytes)
        {
            return self.wire.output.push(Output::Send { port: from.port, frame: reply });
        }

        // A host's own reply to the gateway's probe shows that its source address is not spoofed.
        if let Ok(arp) = Arp::parse(frame.payload)
            && arp.operation == ArpOperation::Reply
            && arp.sender_mac == from.mac
            && frame.dst == self.wire.vmac
        {
            self.on_first_packet((from, arp.sender_ip), true, state, now);
        }
    }

    /// Logs in a host that uses an address without a lease, if its pool allows that.
    fn on_first_packet(&mut self, source: Source, is_verified: bool, state: &State, now: Tick) {
        self.first_packet.on_source(&mut self.wire, source, is_verified, state, now);
        if let Some(dhcp) = &mut self.dhcp {
            dhcp.on_former_client(&mut self.wire, source, is_verified, state, now);
        }
    }

    /// Learns a host's attachment from its ARP request for the gateway, before any traffic flows.
    fn on_arp_sender(
        &mut self,
        from: Attachment,
        payload: &[u8],
        state: &State,
        now: Tick,
        wall: UnixMs,
    ) {
        let Ok(arp) = Arp::parse(payload) else { return };
        // Ignore probes, which have no sender address (RFC 5227 §2.1.1), and proxies, which speak for another host.
        if !arp.sender_ip.is_unspecified() && arp.sender_mac == from.mac {
            self.on_unknown(
                &[UnknownSource { address: arp.sender_ip, attachment: from }],
                state,
                now,
                wall,
            );
        }
    }

    /// Handles source addresses for which the kernel found no session.
    pub fn on_unknown(
        &mut self,
        sources: &[UnknownSource],
        state: &State,
        now: Tick,
        wall: UnixMs,
    ) {
        for &UnknownSource { address, attachment } in sources {
            let wire = &mut self.wire;
            if let Some(pool) = state.ipoe_pool_of(address)
                && pool.group == wire.group
                && state.session_by_address(address).is_none()
            {
                self.gateway_watch.on_stranger(wire, attachment.line(), pool, now);
            }
            if !share::is_heard(wire.group, &attachment, state) {
                self.counters.add("source_refused", NOT_SERVED);
                continue;
            }
            // The kernel reports the sender of an IPv6 packet without an address.
            if address.is_unspecified() {
                if let Some(dhcp) = &mut self.dhcp {
                    dhcp.on_ipv6_source(wire, attachment, state, now);
                }
                continue;
            }
            // A DHCP client whose session has ended may still hold a lease for the address.
            if let Some(dhcp) = &mut self.dhcp
                && dhcp.on_source(wire, (address, attachment), state, now)
            {
                continue;
            }
            self.statics.on_source(wire, address, attachment, state, now, wall);
            self.on_first_packet((attachment, address), false, state, now);
        }
    }

    fn on_ipv4(&mut self, from: Attachment, frame: &Frame<'_>, state: &State, now: Tick) {
        let Some(dhcp) = &mut self.dhcp else { return };
        match Udp4::parse(frame.payload) {
            Ok(Some(udp)) if udp.dst_port == ::dhcp::wire::SERVER_PORT => {
                dhcp.on_message(&mut self.wire, from, frame.s_tag, &udp, state, now);
            }
            Ok(_) => self.counters.add("access_drop", "not_dhcp"),
            Err(error) => self.counters.add("access_drop", error.label()),
        }
    }

    /// Handles the outcome of a proposal. `state` may not have the change yet.
    pub fn on_outcome(&mut self, pending: Pending, outcome: &OpOutcome, state: &State, now: Tick) {
        match pending {
            Pending::PppUp { link } => {
                self.wire.unconfirmed.on_outcome(link, outcome, now);
                self.with_ppp(|ppp, wire| ppp.links.on_outcome(wire, link, outcome, state, now));
            }
            Pending::Dhcp { pool, token, s_tag } => {
                if let Some(dhcp) = &mut self.dhcp {
                    dhcp.on_outcome(&mut self.wire, &pool, token, s_tag, outcome, state, now);
                }
            }
            Pending::Dhcpv6 { session, pool, token, s_tag } => {
                if let Some(ipv6) = &mut self.ipv6 {
                    let wire = &mut self.wire;
                    ipv6.on_outcome(wire, session, &pool, token, s_tag, outcome, state, now);
                }
                self.extend_ipv6_hosts(state, now);
            }
            Pending::StaticSeen { address } => self.statics.on_outcome(address, outcome),
            Pending::Source { source, username } => {
                self.first_packet.on_outcome(source, &username, outcome, state)
            }
            Pending::Host { at, previous } => {
                if let Some(dhcp) = &mut self.dhcp {
                    dhcp.on_host(&at, outcome);
                }
                // This is the session of an IPv6-only host. If it succeeds an ended session, the host still uses that
                // session's DHCPv6 lease, which is transferred as after a reconnect.
                if let Some(previous) = previous {
                    self.on_outcome(Pending::Reconnect { previous }, outcome, state, now);
                }
            }
            // An IPoE client has not noticed that `previous` ended, so its DHCPv6 lease moves to the new session.
            Pending::Reconnect { previous } => match (outcome, &self.dhcp) {
                (OpOutcome::Committed(OpReply::Session(session)), _) => {
                    ipv6::transfer_lease(&mut self.wire, &previous, session, state);
                }
                (OpOutcome::Committed(OpReply::Refused(refusal)), Some(dhcp)) => {
                    dhcp.on_reconnect_refused(&previous, refusal, state);
                }
                _ => {}
            },
            Pending::Down { session } => {
                // The link is gone, but its session may not have ended. Resume it, so that the session is ended again
                // when its LCP echoes go unanswered.
                if matches!(outcome, OpOutcome::Unknown)
                    && let Some(ppp) = &mut self.ppp
                {
                    ppp.links.queue_resume(session);
                }
            }
            Pending::Reauthorised { session } => {
                // The server's answer may not have been stored, so ask for it again.
                if matches!(outcome, OpOutcome::Unknown)
                    && let Some(ppp) = &mut self.ppp
                {
                    ppp.links.repeat_rechallenge(session, state, now);
                }
            }
            Pending::Tunnel { id, version } => {
                self.with_l2tp(|l2tp, _, _| l2tp.on_outcome(id, version, outcome, now))
            }
            Pending::Nothing => {}
        }
    }

    /// Handles committed changes: sessions that started, were disconnected or were replaced, and IPv6 changes.
    pub fn on_changes(&mut self, batch: &ChangeBatch, state: &State, now: Tick) {
        // A changed customer record may lift a suspension, so hosts that were kept offline may try again.
        if batch.changes.iter().any(|change| matches!(change, Change::SubscriberChanged(_))) {
            self.first_packet.on_customers_changed();
        }
        if let Some(dhcp) = &mut self.dhcp {
            let names = batch.changes.iter().filter_map(|change| {
                if let Change::SubscriberChanged(name) = change { Some(name) } else { None }
            });
            dhcp.on_customers_changed(&mut self.wire, &names.collect(), state, now);
        }

        for change in &batch.changes {
            self.on_ipv6_change(change, state, now);
            if let Some(dhcp) = &mut self.dhcp {
                dhcp.limiter.on_change(change);
            }
            if let Change::SessionUp(session) = change
                && session.group == self.wire.group
            {
                // The address has a session now, so it no longer waits for an operator to admit it.
                self.pending_hosts.forget(session.group, session.address);
                log_withheld_routes(session, state);
                self.wire.admission.on_up(&mut self.wire.output, session);
                if let Some(ppp) = &mut self.ppp
                    && session.kind.ppp_transport().is_some()
                {
                    ppp.pppoe.on_up(session);
                    // The session's link may have closed during the commit. A session with a link is not resumed.
                    ppp.links.queue_resume(session.id);
                }
            }
            // A static subscriber comes online by a change of its session.
            if let Change::SessionUp(session) | Change::SessionChanged(session) = change
                && session.group == self.wire.group
            {
                self.wire.admission.account(&mut self.wire.output, session, state);
            }
            if let Change::SessionChanged(session) = change
                && let Some(ppp) = &mut self.ppp
            {
                // A CoA or a new Access-Accept may have moved the time at which the peer is authenticated again.
                ppp.links.on_changed(session, state, now);
            }
            if let Change::SessionDown { session, .. } = change {
                // A login may wait for a session of any group.
                self.wire.admission.on_down(session.id);
            }
            if let Change::SessionDown { session, reason } = change
                && session.group == self.wire.group
            {
                // Hosts that log in at their first packet are probed by ARP, and lose their session if they stay
                // silent. The next session with this address must not inherit the unanswered probes, so clear them.
                self.first_packet.presence.on_heard(session.address);
                if let Some(dhcp) = &mut self.dhcp {
                    dhcp.on_down(&mut self.wire, session, *reason, state, now);
                }
                self.with_ppp(|ppp, wire| {
                    ppp.pppoe.on_down(session);
                    ppp.links.on_down(wire, session, *reason, state, now);
                });
            }
        }
    }

    /// Handles due timers. Call it before [`Engine::take_output`]. Early and repeated calls are harmless.
    pub fn on_time(&mut self, state: &State, now: Tick) {
        self.with_l2tp(|l2tp, _, wire| l2tp.on_time(wire, state, now));
        self.with_ppp(|ppp, wire| {
            ppp.pppoe.on_time(wire, now);
            ppp.links.on_time(wire, state, now);
        });
        if let Some(dhcp) = &mut self.dhcp {
            dhcp.on_time(&mut self.wire, state, now);
        }
        if let Some(ipv6) = &mut self.ipv6 {
            ipv6.on_time(&mut self.wire, state, now);
        }
        self.extend_ipv6_hosts(state, now);
        self.first_packet.presence.on_time(&mut self.wire, &*self.packets_sent, state, now);
        self.gateway_watch.on_time(&mut self.wire, now);
        self.continue_logins(state, now);
        self.measure_lines(state, now);

        // End the sessions that were committed after their links had given up.
        for session in self.wire.unconfirmed.on_time(self.wire.group, state, now) {
            let op = SessionOp::Down { session, reason: DownReason::NegotiationFailed };
            self.wire.propose(Pending::Down { session }, op);
        }

        // These steps come last, because they handle the output of all the steps above.
        self.poll_tunnels(None, state, now);
        self.withhold_proposals(state, now);
    }

    /// Terminates links that are still in setup, because the next engine will not know them.
    pub fn abort_setups(&mut self, state: &State) {
        self.with_ppp(|ppp, wire| ppp.links.abort_setups(wire, state));
    }

    /// Takes the state that the next engine continues with after a change of the settings.
    pub(super) fn take_clients(&mut self) -> ClientState {
        let presence = std::mem::take(&mut self.first_packet.presence);
        let mut clients = ClientState { presence, ppp: self.ppp.take(), ..ClientState::default() };
        clients.prober = std::mem::take(&mut self.wire.prober);
        if let Some(dhcp) = &mut self.dhcp {
            clients.reconnects = std::mem::take(&mut dhcp.reconnects);
            clients.renewals = std::mem::take(&mut dhcp.renewals);
        }
        if let Some(ipv6) = &mut self.ipv6 {
            clients.renewals6 = std::mem::take(&mut ipv6.renewals);
        }
        clients
    }

    /// Leaves the logins that await their commit to the next engine.
    pub(super) fn leave_logins(&mut self, clients: &mut ClientState) {
        clients.unconfirmed = std::mem::take(&mut self.wire.unconfirmed);
    }

    /// Continues with the client state of the previous engine.
    pub(super) fn set_clients(&mut self, clients: ClientState, state: &State, now: Tick) {
        let ClientState { reconnects, presence, renewals, renewals6, ppp, prober, unconfirmed } =
            clients;
        self.wire.prober.succeed(prober);
        if let Some(former) = ppp
            && let Some(ppp) = &mut self.ppp
        {
            ppp.succeed(former, self.group.id, state);
        }
        // Continue the previous engine's round of probes, if it had one.
        if presence.deadline().is_some() {
            self.first_packet.presence = presence;
        }
        self.wire.unconfirmed.adopt(unconfirmed, now);
        if let Some(dhcp) = &mut self.dhcp {
            dhcp.reconnects = reconnects;
            dhcp.set_renewals(renewals, state, now);
        }
        if let Some(ipv6) = &mut self.ipv6 {
            ipv6.set_renewals(renewals6, state, now);
        }
    }

    /// Returns when [`Engine::on_time`] is next due.
    #[must_use]
    pub fn deadline(&self) -> Option<Tick> {
        let ppp = self.ppp.as_ref().and_then(PppAccess::deadline);
        let dhcp = self.dhcp.as_ref().and_then(DhcpAccess::deadline);
        let ipv6 = self.ipv6.as_ref().and_then(Ipv6Access::deadline);
        let presence = self.first_packet.presence.deadline();
        [
            ppp,
            dhcp,
            ipv6,
            presence,
            self.gateway_watch.deadline(),
            self.wire.prober.deadline(),
            self.wire.admission.deadline(),
            self.wire.unconfirmed.deadline(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Takes the queued actions, in order.
    pub fn take_output(&mut self) -> Vec<Output> {
        std::mem::take(&mut self.wire.output)
    }
}

#[cfg(test)]
mod tests;
