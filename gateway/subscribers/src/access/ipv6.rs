//! IPv6 for PPPoE and IPoE subscribers: router advertisements (SLAAC), neighbour discovery and DHCPv6 with prefix
//! delegation.
//!
//! All assignments are stored in the session, so the next owner can continue. It responds to any subscriber immediately
//! and resumes periodic advertisements in small batches.
//!
//! The *owner* is the group's active node, and a *takeover* is a change of owner. An *IPv6-only* session
//! (`waits_for_dhcp`) is that of an IPoE host without a DHCPv4 lease. No DHCPv4 renewal extends it, so its host is
//! probed with neighbour solicitations. A DHCPv6 binding is *proposed* to the Raft log, and the client gets its reply
//! only after the commit.

mod core;
mod presence;
mod reconfigure;
mod relayed;
mod settings;
mod successor;

pub(crate) use core::announcement;
pub(super) use core::core_reply;
pub(super) use reconfigure::Reconfigure;
pub(super) use relayed::{RouterFrame, dhcpv6_line};
pub(super) use successor::transfer_lease;

use super::carrier::Carrier;
use super::engine::{Pending, Shared, Wire};
use super::events::EventCounters;
use crate::proposer::OpOutcome;
use context::settings::settings;
use dhcp::nd::{self, Advertiser};
use dhcp::v6::wire::{IaKind, Message, MessageType, SERVER_PORT};
use dhcp::v6::{
    Action, Binding, Commit, Datagram, Holding, Lease, Leases, Outcome, Relayed, Server,
    accepts_reconfigure,
};
use dhcp::{ClientKey, Token};
use ether::{Frame, Ipv6, Udp6, ethertype, ip_protocol};
use model::{
    Attachment, DownReason, Group, GroupId, Ipv6Net, Ipv6Subnets, Ipv6Use, Pool, Session,
    SessionId, SessionKind, Tick, UnixMs,
};
use presence::Presence;
use raft_store::{LeaseIpv6, OpReply, Refusal, SessionOp, State};
use relayed::record_line;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;
use std::sync::Arc;
use std::time::Duration;
use tracing::debug;

/// PPP protocol field of an IPv6 packet. RFC 5072 §2.
const PPP_IPV6: [u8; 2] = [0x00, 0x57];
const HOP_LIMIT: u8 = 64;
/// Sessions resumed per batch after a takeover.
const RESUME_BATCH: usize = 50;
const RESUME_INTERVAL: Duration = Duration::from_millis(20);
/// Valid and preferred lifetimes of a link prefix, in seconds. Short, so that a renumbered subscriber stops using the
/// old prefix. RFC 9096 §3.4.
const LINK_VALID_S: u32 = 5400;
const LINK_PREFERRED_S: u32 = 2700;

/// An IPv6 packet from a subscriber.
pub(super) struct SubscriberPacket<'a> {
    /// The sender's session.
    pub(super) session: &'a Session,
    /// The frame's sender: the subscriber, or its router.
    from: Attachment,
    /// Whether the frame's outer tag was an S-tag.
    pub(super) s_tag: bool,
    /// The packet, starting at the IPv6 header.
    pub(super) packet: &'a [u8],
}

impl<'a> SubscriberPacket<'a> {
    /// Returns a packet from a PPP link, if its session has IPv6.
    pub(super) fn of_link(session: &'a Session, packet: &'a [u8]) -> Option<Self> {
        session.ipv6.is_some().then_some(Self {
            session,
            from: session.attachment,
            s_tag: false,
            packet,
        })
    }

    /// Extracts the IPv6 packet from a frame. Returns `None` for other frames, or if the sender has no IPv6 session.
    pub(super) fn of(
        frame: &Frame<'a>,
        from: Attachment,
        group: GroupId,
        state: &'a State,
    ) -> Option<Self> {
        let (session, packet) = match frame.ethertype {
            ethertype::PPPOE_SESSION => {
                let (sid, ppp) = pppoe::parse_session(frame.payload).ok()?;
                let packet = ppp.strip_prefix(&PPP_IPV6)?;
                (state.session_by_pppoe(group, sid)?, packet)
            }
            ethertype::IPV6 => {
                let session = state.sessions_by_attachment(group, &from).find(|session| {
                    match session.kind {
                        SessionKind::Ppp(_) => false,
                        SessionKind::Dhcp(_) | SessionKind::Static(_) => session.ipv6.is_some(),
                    }
                })?;
                (session, frame.payload)
            }
            _other => return None,
        };
        // A PPPoE session ID can be spoofed, so the frame must come from the session's own neighbour.
        let is_valid = session.station() == from && session.ipv6.is_some();
        is_valid.then_some(Self { session, from, s_tag: frame.s_tag, packet })
    }
}

/// The DHCPv6 server's view of the state: the sender's lease and the addresses available to it.
struct LeaseView<'a> {
    state: &'a State,
    session: &'a Session,
}

impl Leases for LeaseView<'_> {
    fn by_client(&self, key: &ClientKey) -> Option<Lease> {
        lease_of(self.session).filter(|lease| lease.key.client_id == key.client_id)
    }

    /// A session's existing assignment goes to its client regardless of the DUID.
    fn free(&self, _key: &ClientKey, kind: IaKind, wanted: Ipv6Net) -> Option<Ipv6Net> {
        let purpose = match kind {
            IaKind::Address => Ipv6Use::Address,
            IaKind::Prefix => Ipv6Use::Delegated,
        };
        let ipv6 = self.session.ipv6.as_deref()?;
        ipv6.get(purpose).or_else(|| self.state.free_ipv6(&ipv6.pool, purpose, wanted))
    }

    /// Starts at the customer's last prefix. Otherwise derives the prefix from the customer's name, or else from the line,
    /// so that a new router gets the same prefix.
    fn first_position(&self, _key: &ClientKey, kind: IaKind, pool: Ipv6Subnets) -> u64 {
        let history = self.state.past_sessions_of_user(self.session.account());
        let last = history.iter().find_map(|(_, past)| past.prefix);
        if let Some(last) = last
            && kind == IaKind::Prefix
            && pool.contains(last)
        {
            return pool.position(last);
        }
        let circuit_id = self.session.agent_ids().circuit_id;
        let has_name = self.session.account() != self.session.attachment.mac.to_string();
        let key =
            if has_name || circuit_id.is_empty() { self.session.account() } else { &circuit_id };
        raft_store::hash_name(key)
    }
}

/// Returns the binding of an assignment that the client has requested under an IAID.
fn binding(iaid: Option<u32>, net: Option<Ipv6Net>) -> Option<Binding> {
    Some(Binding { iaid: iaid?, net: net? })
}

/// Returns a session's DHCPv6 lease, in the server's format.
fn lease_of(session: &Session) -> Option<Lease> {
    let ipv6 = session.ipv6.as_deref()?;
    let lease = ipv6.lease.as_ref()?;
    Some(Lease {
        session: session.id,
        key: ClientKey { attachment: session.attachment, client_id: lease.duid.clone() },
        holding: Holding {
            address: binding(lease.address_iaid, ipv6.get(Ipv6Use::Address)),
            prefix: binding(lease.prefix_iaid, ipv6.get(Ipv6Use::Delegated)),
        },
    })
}

/// Returns the seconds until `until`, at least one.
fn remaining_s(until: UnixMs, now: UnixMs) -> u32 {
    let seconds = until.as_secs().saturating_sub(now.as_secs()).max(1);
    u32::try_from(seconds).unwrap_or(u32::MAX)
}

/// Converts a DHCPv6 server's commit request to a session operation.
fn op(request: Commit, session: &Session, now: UnixMs) -> SessionOp {
    let current = lease_of(session);
    let duid = current.as_ref().map(|lease| lease.key.client_id.clone()).unwrap_or_default();
    let current = current.map(|lease| lease.holding).unwrap_or_default();

    let (duid, Holding { address, prefix }, lease_s) = match request {
        Commit::Grant { key, holding, valid_s, .. } => (key.client_id, holding, valid_s),
        Commit::Renew { valid_s, .. } => (duid, current, valid_s),
        Commit::Release { holding: released, .. } => {
            let mut remaining = current;
            if remaining.address == released.address {
                remaining.address = None;
            }
            if remaining.prefix == released.prefix {
                remaining.prefix = None;
            }
            // The remaining bindings keep their expiry.
            let lease = session.ipv6.as_ref().and_then(|ipv6| ipv6.lease.as_ref());
            let lease_s = lease.map_or(1, |lease| remaining_s(lease.expires_at, now));
            (duid, remaining, lease_s)
        }
        Commit::Decline { .. } => return SessionOp::Ipv6Decline { session: session.id },
    };
    SessionOp::Ipv6Lease(LeaseIpv6 { session: session.id, duid, address, prefix, lease_s })
}

/// Per-subscriber router state.
struct Host {
    advertiser: Advertiser,
    timer: Option<Tick>,
    /// Liveness tracking, for a host without a DHCPv4 lease.
    presence: Option<Presence>,
}

/// IPv6 of one group.
pub(super) struct Ipv6Access {
    /// Identifies the cluster to DHCPv6 clients.
    server_id: Vec<u8>,
    servers: BTreeMap<String, Server>,
    hosts: BTreeMap<SessionId, Host>,
    timers: BTreeSet<(Tick, SessionId)>,
    /// When the next batch of existing sessions is resumed; `None` when all are done.
    resume_at: Option<Tick>,
    resumed: Option<SessionId>,
    pub(super) renewals: Reconfigure,
    /// IPv6-only sessions that are in use, and to be extended.
    pub(super) to_extend: Vec<SessionId>,
    /// Lease time for new clients that do not support Reconfigure.
    first_lease_s: Option<u32>,
    counters: Arc<EventCounters>,
    /// Returns a session's upstream packet count.
    packets_sent: Arc<dyn Fn(SessionId) -> Option<u64> + Send + Sync>,
}

/// Returns whether any of the group's pools has IPv6.
pub(crate) fn is_served(group: &Group, state: &State) -> bool {
    state.pools().any(|pool| pool.group == group.id && pool.ipv6.is_some())
}

/// Returns whether the subscriber gets advertisements. A PPP link needs IPv6CP to be open, and a routed
/// subscriber gets them from its own router.
fn gets_advertisements(session: &Session) -> bool {
    session.ipv6.as_ref().is_some_and(|ipv6| match session.kind {
        SessionKind::Ppp(_) => ipv6.interface_id.is_some(),
        SessionKind::Dhcp(_) | SessionKind::Static(_) => {
            session.attachment.is_known() && session.station() == session.attachment
        }
    })
}

/// Returns the prefix that a session's router advertisements carry.
fn link_prefix(session: &Session) -> Option<Ipv6Net> {
    session.ipv6.as_ref()?.link
}

fn pool_of<'a>(session: &Session, state: &'a State) -> Option<&'a Pool> {
    state.pool(&session.ipv6.as_ref()?.pool).filter(|pool| pool.ipv6.is_some())
}

/// Returns a subscriber's DNS servers: those from RADIUS, otherwise the pool's.
fn dns(session: Option<&Session>, pool: &Pool) -> Vec<Ipv6Addr> {
    let assigned = session.and_then(|session| session.authorisation.as_ref());
    let assigned = assigned.map(|assigned| &assigned.answer.dns_v6).filter(|dns| !dns.is_empty());
    assigned.or(pool.ipv6.as_ref().map(|ipv6| &ipv6.dns)).cloned().unwrap_or_default()
}

impl Ipv6Access {
    pub(super) fn new(state: &State, shared: Shared, now: Tick) -> Self {
        let cluster = state.cluster_id().cloned().unwrap_or_default();
        Self {
            server_id: dhcp::v6::server_id(&cluster),
            servers: BTreeMap::new(),
            hosts: BTreeMap::new(),
            timers: BTreeSet::new(),
            resume_at: Some(now),
            resumed: None,
            renewals: Reconfigure::default(),
            to_extend: Vec::new(),
            first_lease_s: settings(state).dhcp.first_lease_s,
            counters: shared.counters,
            packets_sent: shared.packets_sent,
        }
    }

    /// Handles a packet from a subscriber.
    pub(super) fn on_packet(
        &mut self,
        wire: &mut Wire,
        incoming: &SubscriberPacket<'_>,
        state: &State,
        now: Tick,
    ) {
        let Some(pool) = pool_of(incoming.session, state) else {
            return self.counters.add("ipv6_drop", "no_pool");
        };
        // The previous owner may have failed before it committed that IPv6CP is open. The packet shows that it is.
        presence::record_interface_id(wire, incoming);
        match Ipv6::parse(incoming.packet) {
            Ok(ip) if ip.next_header == ip_protocol::UDP => {
                self.on_udp(wire, incoming, pool, state, now);
            }
            Ok(ip) => {
                // The gateway answers pings to its link-local address.
                if ip.dst == wire.vmac.link_local()
                    && let Some(reply) = ip.echo_reply()
                {
                    return send(wire, incoming.session, incoming.s_tag, &reply);
                }
                // After a takeover, a subscriber is answered before its batch is resumed.
                if !self.hosts.contains_key(&incoming.session.id) {
                    self.begin(wire, incoming.session, nd::Event::Resume, state, now);
                }
                // The answer to a probe extends an IPv6-only session, and is of no use to the advertiser.
                if self.on_probe_reply(wire, incoming.session, incoming.packet) {
                    return;
                }
                let event = nd::Event::Packet(incoming.packet);
                self.step(wire, incoming.session, incoming.s_tag, event, state, now);
            }
            Err(error) => self.counters.add("ipv6_drop", error.label()),
        }
    }

    /// Passes a DHCPv6 message to the server of the subscriber's pool.
    fn on_udp(
        &mut self,
        wire: &mut Wire,
        incoming: &SubscriberPacket<'_>,
        pool: &Pool,
        state: &State,
        now: Tick,
    ) {
        let udp = match Udp6::parse(incoming.packet) {
            Ok(Some(udp)) if udp.dst_port == SERVER_PORT => udp,
            Ok(_) => return self.counters.add("ipv6_drop", "not_dhcp"),
            Err(error) => return self.counters.add("ipv6_drop", error.label()),
        };
        if !relayed::is_server(udp.dst, wire, state) {
            return self.counters.add("dhcpv6_drop", "other_server");
        }

        let mut cfg = self.link_config(Some(incoming.session), pool, state);
        // This also decodes a message without relay headers. A malformed message is left to the server, which counts
        // it.
        let relayed = Relayed::decode(udp.payload).ok();
        if let Some(relayed) = &relayed {
            // A session that a router solicitation has started learns its line IDs only from DHCPv6 relay options.
            record_line(wire, incoming.session, relayed);
        }
        if relayed.is_some_and(|all| all.message.kind == MessageType::Confirm) {
            // A CONFIRM checks only that the client's addresses are in `on_link`, but the pool's prefix is shared by
            // all subscribers. Narrow it to the session's own address, or to the prefix's zero address if the session
            // has none, so that a client with any other address gets `NotOnLink`.
            let own = incoming.session.ipv6.as_deref().and_then(|ipv6| ipv6.address);
            cfg.on_link = cfg.on_link.map(|net| Ipv6Net::host(own.unwrap_or(net.address())));
        }
        // A client without Reconfigure learns of changes only when it renews, so its first lease may be shorter.
        if Message::decode(udp.payload).is_ok_and(|message| accepts_reconfigure(&message)) {
            self.renewals.register(incoming.session.attachment, udp.src);
        } else if let Some(first_s) = self.first_lease_s
            && lease_of(incoming.session).is_none()
        {
            cfg.valid_s = cfg.valid_s.min(first_s);
            cfg.preferred_s = cfg.preferred_s.min(cfg.valid_s);
        }

        let view = LeaseView { state, session: incoming.session };
        let from = incoming.from;
        let datagram = Datagram { from, src: udp.src, dst: udp.dst, payload: udp.payload };
        let server = self.servers.entry(pool.name.clone()).or_default();
        let actions = server.on_message(&view, &datagram, now, &cfg);
        self.act(wire, incoming.session, incoming.s_tag, pool, state.time(), actions);
    }

    /// Carries out the actions of a pool's DHCPv6 server.
    fn act(
        &self,
        wire: &mut Wire,
        session: &Session,
        s_tag: bool,
        pool: &Pool,
        time: UnixMs,
        actions: Vec<Action>,
    ) {
        for action in actions {
            match action {
                Action::Reply { to, payload } => {
                    // Reply from the address that the client has used, unless that is a multicast group.
                    let src =
                        if to.server.is_multicast() { wire.vmac.link_local() } else { to.server };
                    let packet = Udp6 {
                        src,
                        dst: to.ip,
                        src_port: SERVER_PORT,
                        dst_port: to.port,
                        hop_limit: HOP_LIMIT,
                        payload: &payload,
                    };
                    send_to(wire, session, to.attachment, s_tag, &packet.emit());
                }
                // The server withholds its reply until `on_outcome` returns `token` with the result.
                Action::Commit { token, request } => {
                    let pool_name = pool.name.clone();
                    let pending =
                        Pending::Dhcpv6 { session: session.id, pool: pool_name, token, s_tag };
                    wire.propose(pending, op(request, session, time));
                }
                Action::Drop(reason) => self.counters.add("dhcpv6_drop", reason.label()),
            }
        }
    }

    /// Handles the outcome of a DHCPv6 proposal.
    #[expect(
        clippy::too_many_arguments,
        reason = "single call site that passes the fields of one outcome"
    )]
    pub(super) fn on_outcome(
        &mut self,
        wire: &mut Wire,
        session: SessionId,
        pool: &str,
        token: Token,
        s_tag: bool,
        outcome: &OpOutcome,
        state: &State,
        now: Tick,
    ) {
        let Some(pool) = state.pool(pool) else { return };
        // Prefer the committed session, because `state` may not have the change yet.
        let session = match outcome {
            OpOutcome::Committed(OpReply::Session(committed)) => Some(committed),
            OpOutcome::Committed(_) | OpOutcome::Unknown => state.session(session),
        };
        let cfg = self.link_config(session.map(|session| &**session), pool, state);
        let Some(server) = self.servers.get_mut(&pool.name) else { return };
        let outcome = match outcome {
            OpOutcome::Committed(OpReply::Session(_) | OpReply::Done) => Outcome::Done,
            // A stale epoch means that another node has become the owner, which says nothing about the request. As
            // after an unknown outcome, send no reply, so that the client retransmits.
            OpOutcome::Committed(OpReply::Refused(Refusal::StaleEpoch { .. }))
            | OpOutcome::Unknown => Outcome::Unknown,
            OpOutcome::Committed(OpReply::Refused(refusal)) => {
                self.counters.on_refusal(refusal);
                debug!(%refusal, "a DHCPv6 request was refused");
                Outcome::Refused
            }
        };
        let actions = server.on_committed(token, outcome, now, &cfg);

        // If the session has ended, there is no client to reply to.
        let Some(session) = session else { return };
        self.act(wire, session, s_tag, pool, state.time(), actions);
        if outcome == Outcome::Done {
            // After a RELEASE, an IPv6-only session may have no address left, and then ends.
            presence::end_if_empty(wire, session);
            // DHCPv6 does not extend an IPv6-only session beyond its Access-Accept. Only RADIUS can do that, so the
            // session is queued for the engine, which has it authorised again.
            let is_bound = lease_of(session).is_some();
            if is_bound && session.waits_for_dhcp() && state.renewal_needs_radius(session) {
                self.to_extend.push(session.id);
            }
        }
    }

    /// Handles a new or changed session by starting, updating or stopping its advertisements.
    pub(super) fn on_session(
        &mut self,
        wire: &mut Wire,
        session: &Session,
        state: &State,
        now: Tick,
    ) {
        let is_known = self.hosts.contains_key(&session.id);
        match (is_known, gets_advertisements(session)) {
            (false, true) => {
                // A session that predates this node's takeover already knows its router.
                let is_new = self.resume_at.is_none() || session.created == session.modified;
                let is_ppp = matches!(session.kind, SessionKind::Ppp(_));
                let event = if is_new || is_ppp { nd::Event::Start } else { nd::Event::Resume };
                self.begin(wire, session, event, state, now);
            }
            (true, false) => self.forget(session.id),
            (true, true) => {
                let link = link_prefix(session);
                let s_tag = session.attachment.vlans.has_service_tag();
                self.track_presence(session, state, now);
                self.step(wire, session, s_tag, nd::Event::Prefix(link), state, now);
            }
            (false, false) => {}
        }
    }

    /// Handles the end of a session. An IPoE host gets a final advertisement that withdraws the router.
    pub(super) fn on_down(
        &mut self,
        wire: &mut Wire,
        session: &Session,
        reason: DownReason,
        state: &State,
        now: Tick,
    ) {
        let is_ppp = matches!(session.kind, SessionKind::Ppp(_));
        let mut successors = state.sessions_by_attachment(session.group, &session.attachment);
        // The router must not be withdrawn if the host's next session has the same prefix.
        let keeps_prefix = reason == DownReason::Replaced
            && successors.any(|successor| {
                successor.id != session.id && link_prefix(successor) == link_prefix(session)
            });
        if !is_ppp && !keeps_prefix {
            let s_tag = session.attachment.vlans.has_service_tag();
            self.step(wire, session, s_tag, nd::Event::Stop, state, now);
        }
        self.forget(session.id);
        self.renewals.forget(&session.attachment);
    }

    fn forget(&mut self, id: SessionId) {
        if let Some(host) = self.hosts.remove(&id)
            && let Some(at) = host.timer
        {
            self.timers.remove(&(at, id));
        }
    }

    /// Creates a session's router state, and passes the first event to it.
    fn begin(
        &mut self,
        wire: &mut Wire,
        session: &Session,
        event: nd::Event<'_>,
        state: &State,
        now: Tick,
    ) {
        let advertiser = Advertiser::new(link_prefix(session), session.id.0);
        self.hosts.insert(session.id, Host { advertiser, timer: None, presence: None });
        self.track_presence(session, state, now);
        let s_tag = session.attachment.vlans.has_service_tag();
        self.step(wire, session, s_tag, event, state, now);
    }

    /// Passes an event to a session's advertiser, carries out its actions, and updates the session's timer.
    fn step(
        &mut self,
        wire: &mut Wire,
        session: &Session,
        s_tag: bool,
        event: nd::Event<'_>,
        state: &State,
        now: Tick,
    ) {
        let Some(pool) = pool_of(session, state) else { return };
        let Some(host) = self.hosts.get_mut(&session.id) else { return };
        let cfg = settings::router_config(session, pool, wire.vmac, state);
        for action in host.advertiser.step(event, now, &cfg) {
            match action {
                nd::Action::Send(packet) => send(wire, session, s_tag, &packet),
                nd::Action::Drop(reason) => self.counters.add("ipv6_drop", reason.label()),
            }
        }
        let check = host.presence.as_ref().map(Presence::deadline);
        let next = host.advertiser.deadline().into_iter().chain(check).min();
        if next != host.timer {
            if let Some(at) = host.timer {
                self.timers.remove(&(at, session.id));
            }
            if let Some(at) = next {
                self.timers.insert((at, session.id));
            }
            host.timer = next;
        }
    }

    pub(super) fn on_time(&mut self, wire: &mut Wire, state: &State, now: Tick) {
        while let Some(&(at, id)) = self.timers.first()
            && at <= now
        {
            self.timers.pop_first();
            let Some(host) = self.hosts.get_mut(&id) else { continue };
            host.timer = None;
            match state.session(id) {
                Some(session) => {
                    let s_tag = session.attachment.vlans.has_service_tag();
                    self.check_presence(wire, session, now);
                    self.step(wire, session, s_tag, nd::Event::Deadline, state, now);
                }
                None => self.forget(id),
            }
        }
        if self.resume_at.is_some_and(|at| at <= now) {
            self.resume_batch(wire, state, now);
        }
        self.send_due_renewals(wire, state, now);
        for server in self.servers.values_mut() {
            server.step(now);
        }
    }

    /// Resumes advertisements for one batch of sessions that predate this engine.
    fn resume_batch(&mut self, wire: &mut Wire, state: &State, now: Tick) {
        self.resume_at = None;
        for (n, session) in state.sessions_after(self.resumed).take(RESUME_BATCH).enumerate() {
            self.resumed = Some(session.id);
            // More sessions may follow a full batch.
            if n + 1 == RESUME_BATCH {
                self.resume_at = Some(now + RESUME_INTERVAL);
            }
            if session.group == wire.group
                && gets_advertisements(session)
                && !self.hosts.contains_key(&session.id)
            {
                self.begin(wire, session, nd::Event::Resume, state, now);
            }
        }
    }

    pub(super) fn deadline(&self) -> Option<Tick> {
        let timer = self.timers.first().map(|(at, _)| *at);
        let servers = self.servers.values().filter_map(Server::deadline);
        servers.chain(timer).chain(self.resume_at).chain(self.renewals.deadline()).min()
    }
}

/// Returns the last 64 bits of an address.
pub(super) fn interface_id(address: Ipv6Addr) -> u64 {
    let [.., a, b, c, d, e, f, g, h] = address.octets();
    u64::from_be_bytes([a, b, c, d, e, f, g, h])
}

/// Sends a neighbour solicitation to check that an IPoE host is present.
pub(super) fn probe_host(wire: &mut Wire, to: Attachment, s_tag: bool, address: Ipv6Addr) {
    let message = nd::wire::Message::NeighborSolicitation { target: address, mac: Some(wire.vmac) };
    let packet = nd::wire::Packet { src: wire.vmac.link_local(), dst: address, message }.encode();
    wire.send(to, s_tag, to.mac, ethertype::IPV6, &packet);
}

/// Sends an IPv6 packet to a subscriber as link-layer unicast. RFC 6085.
fn send(wire: &mut Wire, session: &Session, s_tag: bool, packet: &[u8]) {
    send_to(wire, session, session.station(), s_tag, packet);
}

/// Like [`send`], through one of the subscriber's routers.
fn send_to(wire: &mut Wire, session: &Session, to: Attachment, s_tag: bool, packet: &[u8]) {
    if let Some(carrier) = Carrier::of(session, Some(s_tag)) {
        wire.send_ppp(carrier, &[&PPP_IPV6, packet].concat());
    } else {
        wire.send(to, s_tag, to.mac, ethertype::IPV6, packet);
    }
}
