//! IPv6 of a group's subscribers: router advertisements, neighbour discovery and DHCPv6, inside PPPoE and without.
//!
//! What a subscriber has stands in its session, so the next owner goes on with it: it answers whoever speaks, and takes
//! up the regular advertisements of all others in small steps.

mod core;
mod heir;
mod presence;
mod waking;

pub(crate) use core::announcement;
pub(super) use core::core_reply;
pub(super) use heir::hand_on;
pub(super) use waking::Waking6;

use super::engine::{EventCounters, Outside, Pending, Wire};
use super::renewal_requests::waker;
use crate::settings::settings;
use crate::subscribers::proposer::OpOutcome;
use dhcp::nd::{self, Advertiser, RouterConfig};
use dhcp::v6::wire::{IaKind, Message, MessageType, SERVER_PORT};
use dhcp::v6::{
    Action, Commit, Datagram, Held, Holding, Lease, Leases, LinkConfig, Outcome, Server, takes_key,
};
use dhcp::{ClientKey, Token};
use ether::{Frame, Ipv6, Udp6, ethertype, ip_protocol};
use model::{
    Attachment, DownReason, Group, GroupId, Ipv6Net, Ipv6Use, MacAddr, Pool, Session, SessionId,
    SessionKind, Tick, UnixMs,
};
use presence::Presence;
use raft_store::{LeaseIpv6, OpReply, Refusal, SessionOp, State};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;
use std::sync::Arc;
use std::time::Duration;
use tracing::debug;

/// PPP protocol field of an IPv6 packet. RFC 5072 §2.
const PPP_IPV6: [u8; 2] = [0x00, 0x57];
const HOP_LIMIT: u8 = 64;
/// Sessions looked at in one step after a takeover, and the pause between such steps.
const RESUME_STEP: usize = 50;
const RESUME_PAUSE: Duration = Duration::from_millis(20);
/// How long hosts may use the prefix of a link after the newest advertisement, in seconds, and prefer it: short, so that a
/// subscriber with another prefix does not go on with the former. RFC 9096 §3.4.
const LINK_VALID_S: u32 = 5400;
const LINK_PREFERRED_S: u32 = 2700;

/// A packet of a subscriber.
pub(super) struct SubscriberPacket<'a> {
    /// Whose it is.
    pub(super) session: &'a Session,
    /// Whether the outer tag of its frame was a service tag.
    pub(super) s_tag: bool,
    /// From the IPv6 header on.
    pub(super) packet: &'a [u8],
}

impl<'a> SubscriberPacket<'a> {
    /// The packet in a frame of a subscriber; `None` for another kind of frame, or one of nobody who has IPv6.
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
                let is_ipoe = |session: &&Arc<Session>| match session.kind {
                    SessionKind::Pppoe(_) => false,
                    SessionKind::Dhcp(_) | SessionKind::Static(_) => session.ipv6.is_some(),
                };
                (state.sessions_by_attachment(group, &from).find(is_ipoe)?, frame.payload)
            }
            _other => return None,
        };
        let is_its_own = session.attachment == from && session.ipv6.is_some();
        is_its_own.then_some(Self { session, s_tag: frame.s_tag, packet })
    }
}

/// What the DHCPv6 engine may know: the lease of the one session that speaks, and what is free for it.
struct View<'a> {
    state: &'a State,
    session: &'a Session,
}

impl Leases for View<'_> {
    fn by_client(&self, key: &ClientKey) -> Option<Lease> {
        lease_of(self.session).filter(|lease| lease.key.client_id == key.client_id)
    }

    /// What the session has is for its client alone, whatever it calls itself.
    fn free(&self, _key: &ClientKey, kind: IaKind, wanted: Ipv6Net) -> Option<Ipv6Net> {
        let purpose = match kind {
            IaKind::Address => Ipv6Use::Address,
            IaKind::Prefix => Ipv6Use::Delegated,
        };
        let ipv6 = self.session.ipv6.as_deref()?;
        ipv6.get(purpose).or_else(|| self.state.free_ipv6(&ipv6.pool, purpose, wanted))
    }
}

fn lease_of(session: &Session) -> Option<Lease> {
    let ipv6 = session.ipv6.as_deref()?;
    let lease = ipv6.lease.as_ref()?;
    let held = |iaid: Option<u32>, purpose| Some(Held { iaid: iaid?, net: ipv6.get(purpose)? });
    Some(Lease {
        session: session.id,
        key: ClientKey { attachment: session.attachment, client_id: lease.duid.clone() },
        holding: Holding {
            address: held(lease.address_iaid, Ipv6Use::Address),
            prefix: held(lease.prefix_iaid, Ipv6Use::Delegated),
        },
    })
}

/// Seconds until a time, at least one.
fn left_s(until: UnixMs, now: UnixMs) -> u32 {
    let left = until.as_secs().saturating_sub(now.as_secs()).max(1);
    u32::try_from(left).unwrap_or(u32::MAX)
}

/// The change that a request of the DHCPv6 engine is.
fn op(request: Commit, session: &Session, now: UnixMs) -> SessionOp {
    let had = lease_of(session);
    let duid = had.as_ref().map(|lease| lease.key.client_id.clone()).unwrap_or_default();
    let had = had.map(|lease| lease.holding).unwrap_or_default();
    let lease = |duid, holding: Holding, lease_s| {
        let Holding { address, prefix } = holding;
        SessionOp::Ipv6Lease(LeaseIpv6 { session: session.id, duid, address, prefix, lease_s })
    };
    match request {
        Commit::Grant { key, holding, valid_s, .. } => lease(key.client_id, holding, valid_s),
        Commit::Renew { valid_s, .. } => lease(duid, had, valid_s),
        Commit::Release { holding: gone, .. } => {
            let left = |had: Option<Held>, gone: Option<Held>| had.filter(|_| had != gone);
            let address = left(had.address, gone.address);
            // What is left ends when it would have.
            let until = session.ipv6.as_ref().and_then(|ipv6| ipv6.lease.as_ref());
            let lease_s = until.map_or(1, |lease| left_s(lease.expires_at, now));
            lease(duid, Holding { address, prefix: left(had.prefix, gone.prefix) }, lease_s)
        }
        Commit::Decline { .. } => SessionOp::Ipv6Decline { session: session.id },
    }
}

/// The router as one subscriber sees it.
struct Host {
    advertiser: Advertiser,
    timer: Option<Tick>,
    /// Of one that has no DHCPv4 lease.
    presence: Option<Presence>,
}

/// IPv6 of one group.
pub(super) struct Ipv6Access {
    /// Identifies the cluster to DHCPv6 clients.
    server_id: Vec<u8>,
    servers: BTreeMap<String, Server>,
    hosts: BTreeMap<SessionId, Host>,
    timers: BTreeSet<(Tick, SessionId)>,
    /// The next look at sessions that are older than this engine; `None` when all have been looked at.
    resume_at: Option<Tick>,
    resumed: Option<SessionId>,
    pub(super) waking: Waking6,
    /// Lease time of new clients that cannot be asked to renew.
    first_lease_s: Option<u32>,
    counters: Arc<EventCounters>,
    /// Packets that a session has sent.
    sent: Arc<dyn Fn(SessionId) -> Option<u64> + Send + Sync>,
}

/// Whether a group has IPv6 for anybody.
pub(crate) fn is_served(group: &Group, state: &State) -> bool {
    state.pools().any(|pool| pool.group == group.id && pool.ipv6.is_some())
}

/// Whether the subscriber hears advertisements: on a PPP link only while IPv6CP is open.
fn listens(session: &Session) -> bool {
    session.ipv6.as_ref().is_some_and(|ipv6| match session.kind {
        SessionKind::Pppoe(_) => ipv6.interface_id.is_some(),
        SessionKind::Dhcp(_) | SessionKind::Static(_) => session.attachment.is_known(),
    })
}

fn pool_of<'a>(session: &Session, state: &'a State) -> Option<&'a Pool> {
    state.pool(&session.ipv6.as_ref()?.pool).filter(|pool| pool.ipv6.is_some())
}

/// The DNS servers of a subscriber: those that its login gave, else the pool's.
fn dns(session: Option<&Session>, pool: &Pool) -> Vec<Ipv6Addr> {
    let given = session.and_then(|session| session.authorisation.as_ref());
    let given = given.map(|given| &given.dns_v6).filter(|dns| !dns.is_empty());
    given.or(pool.ipv6.as_ref().map(|ipv6| &ipv6.dns)).cloned().unwrap_or_default()
}

/// What the subscriber is told of its router.
fn router_config(session: &Session, pool: &Pool, vmac: MacAddr) -> RouterConfig {
    let ipv6 = pool.ipv6.as_deref();
    RouterConfig {
        mac: match session.kind {
            SessionKind::Pppoe(_) => None,
            SessionKind::Dhcp(_) | SessionKind::Static(_) => Some(vmac),
        },
        managed: ipv6.is_some_and(|ipv6| ipv6.addresses.is_some()),
        preferred_s: LINK_PREFERRED_S,
        valid_s: LINK_VALID_S,
        dns: dns(Some(session), pool),
        ..RouterConfig::new(vmac.link_local())
    }
}

impl Ipv6Access {
    pub(super) fn new(state: &State, outside: Outside, now: Tick) -> Self {
        let cluster = state.cluster_id().cloned().unwrap_or_default();
        Self {
            server_id: dhcp::v6::server_id(&cluster),
            servers: BTreeMap::new(),
            hosts: BTreeMap::new(),
            timers: BTreeSet::new(),
            resume_at: Some(now),
            resumed: None,
            waking: Waking6::default(),
            first_lease_s: settings(state).dhcp.first_lease_s,
            counters: outside.counters,
            sent: outside.sent,
        }
    }

    fn link_config(&self, session: Option<&Session>, pool: &Pool, state: &State) -> LinkConfig {
        let ipv6 = pool.ipv6.as_deref();
        let parts = |purpose| ipv6.and_then(|ipv6| ipv6.parts(purpose));
        LinkConfig {
            server_id: self.server_id.clone(),
            on_link: ipv6.and_then(|ipv6| ipv6.addresses),
            addresses: parts(Ipv6Use::Address),
            prefixes: parts(Ipv6Use::Delegated),
            preferred_s: pool.lease_s - pool.lease_s / 5,
            valid_s: pool.lease_s,
            dns: dns(session, pool),
            domain: String::new(),
            rapid_commit: true,
            waker: Some(waker(state)),
        }
    }

    /// Consumes a packet of a subscriber.
    pub(super) fn on_packet(
        &mut self,
        wire: &mut Wire,
        heard: &SubscriberPacket<'_>,
        state: &State,
        now: Tick,
    ) {
        let Some(pool) = pool_of(heard.session, state) else {
            return self.counters.add("ipv6_drop", "no_pool");
        };
        note_interface(wire, heard);
        match Ipv6::parse(heard.packet) {
            Ok(ip) if ip.next_header == ip_protocol::UDP => {
                self.on_udp(wire, heard, pool, state, now);
            }
            Ok(ip) => {
                let reply = ip.echo_reply().filter(|_| ip.dst == wire.vmac.link_local());
                if let Some(reply) = reply {
                    return send(wire, heard.session, heard.s_tag, &reply);
                }
                if !self.hosts.contains_key(&heard.session.id) {
                    self.begin(wire, heard.session, nd::Event::Resume, state, now);
                }
                if self.is_answer(wire, heard.session, heard.packet, state) {
                    return;
                }
                let event = nd::Event::Packet(heard.packet);
                self.step(wire, heard.session, heard.s_tag, event, state, now);
            }
            Err(error) => self.counters.add("ipv6_drop", error.label()),
        }
    }

    fn on_udp(
        &mut self,
        wire: &mut Wire,
        heard: &SubscriberPacket<'_>,
        pool: &Pool,
        state: &State,
        now: Tick,
    ) {
        let udp = match Udp6::parse(heard.packet) {
            Ok(Some(udp)) if udp.dst_port == SERVER_PORT => udp,
            Ok(_) => return self.counters.add("ipv6_drop", "not_dhcp"),
            Err(error) => return self.counters.add("ipv6_drop", error.label()),
        };
        let mut cfg = self.link_config(Some(heard.session), pool, state);
        if MessageType::of(udp.payload) == Some(MessageType::Confirm) {
            // From this link only the session's own address passes.
            let own = heard.session.ipv6.as_deref().and_then(|ipv6| ipv6.address);
            cfg.on_link = cfg.on_link.map(|net| Ipv6Net::host(own.unwrap_or(net.address())));
        }
        if Message::decode(udp.payload).is_ok_and(|message| takes_key(&message)) {
            self.waking.note(heard.session.attachment, udp.src);
        } else if let Some(first_s) = self.first_lease_s
            && lease_of(heard.session).is_none()
        {
            cfg.valid_s = cfg.valid_s.min(first_s);
            cfg.preferred_s = cfg.preferred_s.min(cfg.valid_s);
        }
        let view = View { state, session: heard.session };
        let from = heard.session.attachment;
        let datagram = Datagram { from, src: udp.src, dst: udp.dst, payload: udp.payload };
        let server = self.servers.entry(pool.name.clone()).or_default();
        let actions = server.on_message(&view, &datagram, now, &cfg);
        self.act(wire, heard.session, heard.s_tag, (pool, state.time()), actions);
    }

    fn act(
        &self,
        wire: &mut Wire,
        session: &Session,
        s_tag: bool,
        (pool, time): (&Pool, UnixMs),
        actions: Vec<Action>,
    ) {
        for action in actions {
            match action {
                Action::Reply { to, payload } => {
                    let packet = Udp6 {
                        src: wire.vmac.link_local(),
                        dst: to.ip,
                        src_port: SERVER_PORT,
                        dst_port: to.port,
                        hop_limit: HOP_LIMIT,
                        payload: &payload,
                    };
                    send(wire, session, s_tag, &packet.emit());
                }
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

    /// Consumes what became of a DHCPv6 client's request.
    #[expect(
        clippy::too_many_arguments,
        reason = "one call site; the driver's view of one outcome"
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
        let session = state.session(session);
        let cfg = self.link_config(session.map(|session| &**session), pool, state);
        let Some(server) = self.servers.get_mut(&pool.name) else { return };
        let outcome = match outcome {
            OpOutcome::Committed(OpReply::Session(_) | OpReply::Done) => Outcome::Done,
            // Not the owner any more: another node answers, this one stays silent.
            OpOutcome::Committed(OpReply::Refused(Refusal::StaleEpoch { .. }))
            | OpOutcome::Unknown => Outcome::Unknown,
            OpOutcome::Committed(OpReply::Refused(refusal)) => {
                self.counters.add("session_refused", refusal.label());
                debug!(%refusal, "a DHCPv6 request was refused");
                Outcome::Refused
            }
        };
        let actions = server.on_committed(token, outcome, now, &cfg);
        // Without its session there is nobody left to answer.
        if let Some(session) = session {
            self.act(wire, session, s_tag, (pool, state.time()), actions);
            if outcome == Outcome::Done {
                presence::end_if_empty(wire, session);
            }
        }
    }

    /// Consumes a session that came up or changed: from now on its subscriber hears advertisements, or no more.
    pub(super) fn on_session(
        &mut self,
        wire: &mut Wire,
        session: &Session,
        state: &State,
        now: Tick,
    ) {
        let is_known = self.hosts.contains_key(&session.id);
        match (is_known, listens(session)) {
            (false, true) => {
                // One that was there before this node owned the group knows its router.
                let is_new = self.resume_at.is_none() || session.created == session.modified;
                let is_ppp = matches!(session.kind, SessionKind::Pppoe(_));
                let event = if is_new || is_ppp { nd::Event::Start } else { nd::Event::Resume };
                self.begin(wire, session, event, state, now);
            }
            (true, false) => self.forget(session.id),
            (true, true) => {
                let link = session.ipv6.as_ref().and_then(|ipv6| ipv6.link);
                let s_tag = session.attachment.vlans.has_service_tag();
                self.watch(session, state, now);
                self.step(wire, session, s_tag, nd::Event::Prefix(link), state, now);
            }
            (false, false) => {}
        }
    }

    /// Consumes the end of a session. A host that stays on its line is told that it has no router any more.
    pub(super) fn on_down(
        &mut self,
        wire: &mut Wire,
        session: &Session,
        reason: DownReason,
        state: &State,
        now: Tick,
    ) {
        let is_ppp = matches!(session.kind, SessionKind::Pppoe(_));
        let link = |session: &Session| session.ipv6.as_ref().and_then(|ipv6| ipv6.link);
        let mut heirs = state.sessions_by_attachment(session.group, &session.attachment);
        let goes_on = reason == DownReason::Replaced
            && heirs.any(|heir| heir.id != session.id && link(heir) == link(session));
        if !is_ppp && !goes_on {
            let s_tag = session.attachment.vlans.has_service_tag();
            self.step(wire, session, s_tag, nd::Event::Stop, state, now);
        }
        self.forget(session.id);
        self.waking.forget(&session.attachment);
    }

    fn forget(&mut self, id: SessionId) {
        let timer = self.hosts.remove(&id).and_then(|host| host.timer);
        timer.map(|at| self.timers.remove(&(at, id)));
    }

    fn begin(
        &mut self,
        wire: &mut Wire,
        session: &Session,
        event: nd::Event<'_>,
        state: &State,
        now: Tick,
    ) {
        let link = session.ipv6.as_ref().and_then(|ipv6| ipv6.link);
        let advertiser = Advertiser::new(link, session.id.0);
        self.hosts.insert(session.id, Host { advertiser, timer: None, presence: None });
        self.watch(session, state, now);
        let s_tag = session.attachment.vlans.has_service_tag();
        self.step(wire, session, s_tag, event, state, now);
    }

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
        let cfg = router_config(session, pool, wire.vmac);
        for action in host.advertiser.step(event, now, &cfg) {
            match action {
                nd::Action::Send(packet) => send(wire, session, s_tag, &packet),
                nd::Action::Drop(reason) => self.counters.add("ipv6_drop", reason.label()),
            }
        }
        let look = host.presence.as_ref().and_then(Presence::deadline);
        let next = host.advertiser.deadline().into_iter().chain(look).min();
        if next != host.timer {
            host.timer.map(|at| self.timers.remove(&(at, session.id)));
            next.map(|at| self.timers.insert((at, session.id)));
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
                    self.look(wire, session, state, now);
                    self.step(wire, session, s_tag, nd::Event::Deadline, state, now);
                }
                None => self.forget(id),
            }
        }
        if self.resume_at.is_some_and(|at| at <= now) {
            self.resume_some(wire, state, now);
        }
        self.wake_next(wire, state, now);
        for server in self.servers.values_mut() {
            server.step(now);
        }
    }

    /// Goes on with the advertisements of some sessions that others, or this node before, have begun.
    fn resume_some(&mut self, wire: &mut Wire, state: &State, now: Tick) {
        self.resume_at = None;
        for (n, session) in state.sessions_after(self.resumed).take(RESUME_STEP).enumerate() {
            self.resumed = Some(session.id);
            if n + 1 == RESUME_STEP {
                self.resume_at = Some(now + RESUME_PAUSE);
            }
            if session.group == wire.group
                && listens(session)
                && !self.hosts.contains_key(&session.id)
            {
                self.begin(wire, session, nd::Event::Resume, state, now);
            }
        }
    }

    pub(super) fn deadline(&self) -> Option<Tick> {
        let timer = self.timers.first().map(|(at, _)| *at);
        let servers = self.servers.values().filter_map(Server::deadline);
        servers.chain(timer).chain(self.resume_at).chain(self.waking.deadline()).min()
    }
}

/// A subscriber speaks over IPv6CP that was opened just before its former owner died: the log has not heard of it.
fn note_interface(wire: &mut Wire, heard: &SubscriberPacket<'_>) {
    let session = heard.session;
    let is_unheard = session.ipv6.as_ref().is_some_and(|ipv6| ipv6.interface_id.is_none());
    if is_unheard
        && matches!(session.kind, SessionKind::Pppoe(_))
        && let Ok(ip) = Ipv6::parse(heard.packet)
        && ip.src.is_unicast_link_local()
    {
        let interface_id = Some(interface_id(ip.src));
        let op = SessionOp::Ipv6Link { session: session.id, interface_id };
        wire.propose(Pending::Nothing, op);
    }
}

/// The last 64 bits of an address.
pub(super) fn interface_id(address: Ipv6Addr) -> u64 {
    let [.., a, b, c, d, e, f, g, h] = address.octets();
    u64::from_be_bytes([a, b, c, d, e, f, g, h])
}

/// Asks an IPoE host for an address that it has: who answers is there.
pub(super) fn ask(wire: &mut Wire, to: Attachment, s_tag: bool, address: Ipv6Addr) {
    let message = nd::wire::Message::NeighborSolicitation { target: address, mac: Some(wire.vmac) };
    let packet = nd::wire::Packet { src: wire.vmac.link_local(), dst: address, message }.encode();
    wire.send(to, s_tag, to.mac, ethertype::IPV6, &packet);
}

/// Sends an IPv6 packet to a subscriber, and to nobody else on its VLAN. RFC 6085.
fn send(wire: &mut Wire, session: &Session, s_tag: bool, packet: &[u8]) {
    let to = session.attachment;
    if let SessionKind::Pppoe(pppoe) = &session.kind {
        let ppp = [&PPP_IPV6, packet].concat();
        let payload = pppoe::emit_session(pppoe.sid, &ppp);
        wire.send(to, s_tag, to.mac, ethertype::PPPOE_SESSION, &payload);
    } else {
        wire.send(to, s_tag, to.mac, ethertype::IPV6, packet);
    }
}
