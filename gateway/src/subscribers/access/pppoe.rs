//! PPPoE sessions of one group: runs discovery and one PPP state machine per link, and resumes links after a failover.

mod authentication;

use super::engine::{Output, Pending, Shared, Timestamps, Wire};
use super::exhausted::ExhaustedPools;
use super::login::{HostLine, LineLimits, Login, LoginChecker, log_ipv6_mismatch};
use super::pppoe_discovery::{Discovery, DiscoveryResult, agent_of, ppp_config, session_limits};
use super::pppoe_session::{addresses, is_pppoe, sid_of};
use super::pppoe_setup::SetupTable;
use crate::peer::counters::Echo;
use crate::settings::settings;
use crate::subscribers::proposer::OpOutcome;
use authentication::{random_seed, rechallenge_at};
use ether::{Frame, ethertype};
use model::{
    AgentIds, Attachment, DownReason, Group, GroupId, Session, SessionId, SessionKind, Tick, UnixMs,
};
use ppp::{Action, Event, InterfaceIds, LinkParameters, Networks, SessionOutcome};
use pppoe::{Packet, Padr, PadsError};
use raft_store::{OpReply, Refusal, SessionLimits, SessionOp, State};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use tracing::warn;

/// Links resumed per batch after a takeover.
const RESUME_BATCH: usize = 50;
const RESUME_INTERVAL: Duration = Duration::from_millis(20);
/// A PADR later than this after its PADO comes from a slow host or from an attacker that hoards offers.
const PROMPT_MS: u64 = 1000;
/// Rate limit of PADTs for unknown sessions, to prevent amplification.
const PADT_PER_S: u32 = 200;

struct Link {
    attachment: Attachment,
    s_tag: bool,
    ppp: ppp::Server,
    /// Set once the session is committed.
    session: Option<SessionId>,
    timer: Option<Tick>,
    /// The accepted PADO's time and the Host-Uniq, which identify a retransmitted PADR.
    offer: Option<(UnixMs, Option<Vec<u8>>)>,
    /// A session of this link that ended before its commit was reported here.
    ended: Option<SessionId>,
    agent: AgentIds,
    /// The host's upstream packet count at the last keepalive check.
    packets_sent: u64,
    login: Login,
    /// The peer's interface ID while IPv6CP is open, as last proposed.
    interface_id: Option<u64>,
    /// When the peer is authenticated again.
    rechallenge_at: Option<Tick>,
}

/// PPPoE and PPP of one group.
pub(super) struct PppoeAccess {
    discovery: Discovery,
    limits: SessionLimits,
    ppp_cfg: ppp::ServerConfig,
    checker: LoginChecker,
    /// The local interface ID on every link, derived from the virtual MAC.
    interface_id: u64,
    links: BTreeMap<u16, Link>,
    timers: BTreeSet<(Tick, u16)>,
    setups: SetupTable,
    last_sid: u16,
    /// The last PADR found no free session ID.
    is_full: bool,
    exhausted: ExhaustedPools,
    to_resume: VecDeque<SessionId>,
    /// The session ID up to which existing sessions have been resumed; `None` when all are done.
    resumed: Option<u16>,
    resume_at: Tick,
    padt_window: (u64, u32),
    /// Number of PPPoE sessions in the group.
    sessions: usize,
    shared: Shared,
}

impl PppoeAccess {
    pub(super) fn new(group: &Group, state: &State, shared: Shared, now: Tick) -> Self {
        let settings = settings(state);
        let config = settings.pppoe;
        Self {
            discovery: Discovery::new(group, state, shared.mtu, &config),
            limits: session_limits(&config),
            ppp_cfg: ppp_config(&config, group, state),
            checker: LoginChecker::new(
                settings.radius,
                shared.counters.clone(),
                group.id,
                config.sessions.per_host <= 1,
            ),
            interface_id: group.virtual_mac().interface_id(),
            links: BTreeMap::new(),
            timers: BTreeSet::new(),
            setups: SetupTable::default(),
            // Start at random, because IDs that the previous engine assigned may not be committed yet.
            last_sid: rand::random(),
            is_full: false,
            exhausted: ExhaustedPools::default(),
            sessions: state.pppoe_count(group.id),
            to_resume: VecDeque::new(),
            resumed: Some(0),
            resume_at: now,
            padt_window: (0, 0),
            shared,
        }
    }

    pub(super) fn sessions(&self) -> usize {
        self.sessions
    }

    /// Returns whether a new PADI may be answered now.
    pub(super) fn admits(&mut self, now: Tick) -> bool {
        self.setups.admits(now)
    }

    pub(super) fn on_discovery(
        &mut self,
        wire: &mut Wire,
        from: Attachment,
        frame: &Frame<'_>,
        state: &State,
        now: Tick,
        wall: UnixMs,
    ) {
        let packet = match Packet::parse(frame.payload) {
            Ok(packet) => packet,
            Err(error) => return self.count("pppoe_drop", error.label()),
        };
        // Sessions that this host's new one would replace do not count towards the limit.
        let own = state.sessions_by_attachment(wire.group, &from).filter(|s| is_pppoe(s)).count();
        let (sessions, time) = (self.sessions.saturating_sub(own), Timestamps { now, wall });
        match self.discovery.on_packet(wire, from, frame, &packet, sessions, time) {
            DiscoveryResult::Offered => self.setups.offered(now),
            DiscoveryResult::Refused => {}
            DiscoveryResult::Open(request) => {
                self.open(wire, from, frame.s_tag, &request, state, time);
            }
            DiscoveryResult::Close(sid) => self.on_padt(wire, from, sid, state),
            DiscoveryResult::Dropped(reason) => self.count("pppoe_drop", reason),
        }
    }

    fn count(&self, name: &'static str, label: &'static str) {
        self.shared.counters.add(name, label);
    }

    /// Handles a PADR with a valid cookie: sends the PADS and starts LCP.
    fn open(
        &mut self,
        wire: &mut Wire,
        from: Attachment,
        s_tag: bool,
        request: &Padr,
        state: &State,
        Timestamps { now, wall }: Timestamps,
    ) {
        if let Some(sid) = self.opened_by(wire.group, from, request, state) {
            let pads = pppoe::pads(&self.discovery.cfg, request, sid);
            return wire.send(from, s_tag, from.mac, ethertype::PPPOE_DISCOVERY, &pads);
        }
        // A new PADR replaces the host's unfinished links, except those on other lines or within its session limit.
        let agent = agent_of(request);
        let is_host =
            |sid: &u16| self.links.get(sid).is_none_or(|link| !link.agent.is_other_line(&agent));
        let unfinished: Vec<u16> = self.setups.of(from).filter(is_host).collect();
        let excess = (unfinished.len() + 1).saturating_sub(self.limits.per_host.max(1).into());
        let evicted = unfinished.into_iter().take(excess).chain(self.setups.link_to_evict(from));
        for sid in evicted.collect::<Vec<_>>() {
            self.finish(wire, sid, DownReason::Replaced, true);
        }
        let Some(sid) = self.free_sid(wire, state) else {
            self.count("pppoe_drop", "no_session_id");
            if !std::mem::replace(&mut self.is_full, true) {
                warn!(event = "TANDEM-SESSIONS-EXHAUSTED", group = %wire.group, "all PPPoE session IDs of the group are in use");
            }
            let text = "too many sessions";
            let refusal =
                pppoe::pads_refused(&self.discovery.cfg, request, PadsError::AcSystemError, text);
            return wire.send(from, s_tag, from.mac, ethertype::PPPOE_DISCOVERY, &refusal);
        };
        let pads = pppoe::pads(&self.discovery.cfg, request, sid);
        wire.send(from, s_tag, from.mac, ethertype::PPPOE_DISCOVERY, &pads);
        let is_prompt = wall.0.saturating_sub(request.offered_at.0) < PROMPT_MS;
        let mru = self.discovery.mru(request).unwrap_or(self.ppp_cfg.mru_octets);
        let link = Link {
            attachment: from,
            s_tag,
            ppp: ppp::Server::new(random_seed()).with_mru(mru),
            session: None,
            timer: None,
            offer: Some((request.offered_at, request.host_uniq.clone())),
            ended: None,
            agent,
            packets_sent: 0,
            login: Login::for_service(&request.service),
            interface_id: None,
            rechallenge_at: None,
        };
        self.links.insert(sid, link);
        self.setups.begin(sid, from, is_prompt, now);
        self.step(wire, sid, Event::Start, state, now);
    }

    /// Returns the link that an earlier copy of this PADR opened, if this is a retransmission.
    fn opened_by(
        &self,
        group: GroupId,
        from: Attachment,
        request: &Padr,
        state: &State,
    ) -> Option<u16> {
        let up = state.sessions_by_attachment(group, &from).filter_map(|session| sid_of(session));
        let mut own = self.setups.of(from).chain(up);
        let is_copy = |link: &Link| {
            let offer = link.offer.as_ref();
            offer.is_some_and(|(at, uniq)| (*at, uniq) == (request.offered_at, &request.host_uniq))
        };
        own.find(|sid| self.links.get(sid).is_some_and(is_copy))
    }

    fn free_sid(&mut self, wire: &Wire, state: &State) -> Option<u16> {
        let links = &self.links;
        let sid = state.next_sid(wire.group, self.last_sid, &|sid| links.contains_key(&sid))?;
        (self.last_sid, self.is_full) = (sid, false);
        Some(sid)
    }

    /// Handles a PPP frame. Unknown sessions get a PADT.
    pub(super) fn on_session(
        &mut self,
        wire: &mut Wire,
        from: Attachment,
        frame: &Frame<'_>,
        state: &State,
        now: Tick,
    ) {
        let (sid, ppp) = match pppoe::parse_session(frame.payload) {
            Ok(parsed) => parsed,
            Err(error) => return self.count("pppoe_drop", error.label()),
        };
        if wire.unconfirmed.is_abandoned(wire.group, sid, state) {
            return self.refuse(wire, from, frame.s_tag, sid, now);
        }
        if !self.links.contains_key(&sid) {
            match state.session_by_pppoe(wire.group, sid) {
                Some(session) if session.attachment == from => {
                    self.resume(session, frame.s_tag, state, now)
                }
                Some(_) | None => return self.refuse(wire, from, frame.s_tag, sid, now),
            }
        }
        if self.links.get(&sid).is_some_and(|l| l.attachment == from) {
            self.step(wire, sid, Event::Frame(ppp), state, now);
        } else {
            self.refuse(wire, from, frame.s_tag, sid, now);
        }
    }

    fn refuse(&mut self, wire: &mut Wire, to: Attachment, s_tag: bool, sid: u16, now: Tick) {
        self.count("pppoe_drop", "unknown_session");
        let second = now.as_ms() / 1000;
        if self.padt_window.0 != second {
            self.padt_window = (second, 0);
        }
        self.padt_window.1 += 1;
        if self.padt_window.1 <= PADT_PER_S {
            let padt = pppoe::padt(sid, Some("unknown session"));
            wire.send(to, s_tag, to.mac, ethertype::PPPOE_DISCOVERY, &padt);
        }
    }

    fn on_padt(&mut self, wire: &mut Wire, from: Attachment, sid: u16, state: &State) {
        if self.links.get(&sid).is_some_and(|l| l.attachment == from) {
            self.finish(wire, sid, DownReason::UserRequest, false);
        } else if let Some(session) = state.session_by_pppoe(wire.group, sid)
            && session.attachment == from
        {
            let (session, reason) = (session.id, DownReason::UserRequest);
            wire.propose(Pending::Down { session }, SessionOp::Down { session, reason });
        }
    }

    /// Resumes a session that predates this engine.
    fn resume(&mut self, session: &Session, s_tag: bool, state: &State, now: Tick) {
        let SessionKind::Ppp(saved) = &session.kind else { return };
        let link = LinkParameters {
            username: session.username.clone(),
            local_magic: saved.local_magic,
            peer_magic: saved.peer_magic,
            mtu: saved.mtu,
            mru: saved.mru,
        };
        let Some(networks) = self.networks(session, state) else { return };
        let ppp = ppp::Server::resume(link, networks, now, &self.ppp_cfg);
        let link = Link {
            attachment: session.attachment,
            s_tag,
            ppp,
            session: Some(session.id),
            timer: None,
            offer: None,
            ended: None,
            agent: saved.agent.clone(),
            packets_sent: (self.shared.packets_sent)(session.id).unwrap_or(0),
            login: Login::default(),
            interface_id: session.ipv6.as_ref().and_then(|ipv6| ipv6.interface_id),
            rechallenge_at: rechallenge_at(session, state, now),
        };
        let model::PppTransport::Pppoe { sid } = saved.transport;
        self.links.insert(sid, link);
        self.arm(sid);
    }

    fn step(&mut self, wire: &mut Wire, sid: u16, event: Event<'_>, state: &State, now: Tick) {
        let Some(link) = self.links.get_mut(&sid) else { return };
        let before = link.ppp.dropped().count;
        let actions = link.ppp.step(event, now, &self.ppp_cfg);
        if let Some((session, echo)) = link.session.zip(link.ppp.take_echo()) {
            self.shared.counters.record_echo(Echo(session, echo.answered_ms));
        }
        let dropped = link.ppp.dropped();
        if let Some(why) = dropped.last.filter(|_| dropped.count != before) {
            self.count("ppp_drop", why.label());
        }
        for action in actions {
            self.act(wire, sid, action, state, now);
        }
        self.arm(sid);
    }

    fn act(&mut self, wire: &mut Wire, sid: u16, action: Action, state: &State, now: Tick) {
        let Some(link) = self.links.get(&sid) else { return };
        let (to, s_tag) = (link.attachment, link.s_tag);
        match action {
            Action::Send(ppp) => {
                let payload = pppoe::emit_session(sid, &ppp);
                wire.send(to, s_tag, to.mac, ethertype::PPPOE_SESSION, &payload);
            }
            // An MS-CHAPv2 peer expects the authenticator response in the success message. With RADIUS it comes from
            // MS-CHAP2-Success.
            Action::Authenticate(credentials) => {
                self.authenticate(wire, sid, credentials, state, now);
            }
            Action::RequestSession(parameters) => {
                let Some(link) = self.links.get_mut(&sid) else { return };
                let line = LineLimits { agent: link.agent.clone(), limits: self.limits };
                let op = link.login.session(wire.group, to, sid, parameters, line, state);
                wire.propose(Pending::PppoeUp { sid }, op);
            }
            Action::Up(_) => self.count("sessions", "pppoe_up"),
            Action::Networks(open) => self.record_ipv6cp(wire, sid, open.ipv6.map(|ids| ids.peer)),
            Action::Down(reason) => self.finish(wire, sid, reason, true),
        }
    }

    /// Terminates links that have no session yet, so that their hosts reconnect immediately.
    pub(super) fn abort_setups(&mut self, wire: &mut Wire) {
        let unfinished = self.links.iter().filter(|(_, link)| link.session.is_none());
        for sid in unfinished.map(|(sid, _)| *sid).collect::<Vec<_>>() {
            self.finish(wire, sid, DownReason::AdminReset, true);
        }
    }

    /// Closes a link and proposes the end of its session. Sends a PADT if `send_padt` is set.
    fn finish(&mut self, wire: &mut Wire, sid: u16, reason: DownReason, send_padt: bool) {
        let Some(link) = self.links.remove(&sid) else { return };
        if let Some(at) = link.timer {
            self.timers.remove(&(at, sid));
        }
        self.setups.end(sid);
        self.count("pppoe_down", reason.label());
        if let Some(id) = link.login.pending_id() {
            wire.output.push(Output::CancelLogin(id));
        }
        if let Some(session) = link.session {
            wire.propose(Pending::Down { session }, SessionOp::Down { session, reason });
        }
        if send_padt {
            let padt = pppoe::padt(sid, None);
            wire.send(
                link.attachment,
                link.s_tag,
                link.attachment.mac,
                ethertype::PPPOE_DISCOVERY,
                &padt,
            );
        }
    }

    pub(super) fn on_outcome(
        &mut self,
        wire: &mut Wire,
        sid: u16,
        outcome: &OpOutcome,
        state: &State,
        now: Tick,
    ) {
        match outcome {
            OpOutcome::Committed(OpReply::Session(session)) => {
                let networks = self.networks(session, state);
                let ours = self.links.get_mut(&sid).filter(|l| l.attachment == session.attachment);
                let (Some(link), Some(networks)) = (ours, networks) else {
                    // The peer disconnected while the session was being committed.
                    let (session, reason) = (session.id, DownReason::UserRequest);
                    let op = SessionOp::Down { session, reason };
                    return wire.propose(Pending::Down { session }, op);
                };
                if link.ended == Some(session.id) {
                    return self.finish(wire, sid, DownReason::Replaced, true);
                }
                link.session = Some(session.id);
                link.rechallenge_at = rechallenge_at(session, state, now);
                log_ipv6_mismatch(link.login.wish.take().as_ref(), session);
                self.setups.end(sid);
                self.exhausted.on_session(&session.pool, state);
                let granted = Event::Session(SessionOutcome::GrantedNetworks(networks));
                self.step(wire, sid, granted, state, now);
            }
            OpOutcome::Committed(OpReply::Refused(refusal)) => {
                self.count("session_refused", refusal.label());
                self.exhausted.on_refusal(refusal);
                self.log_refusal(sid, refusal, state);
                let message = refusal.to_string();
                let refused = Event::Session(SessionOutcome::Refused { message });
                self.step(wire, sid, refused, state, now);
            }
            OpOutcome::Committed(OpReply::Done) | OpOutcome::Unknown => {
                self.count("session_refused", "no_answer");
                self.step(wire, sid, Event::Close(DownReason::NegotiationFailed), state, now);
            }
        }
    }

    /// Logs why an authenticated subscriber gets no session.
    fn log_refusal(&self, sid: u16, refusal: &Refusal, state: &State) {
        let Some(link) = self.links.get(&sid) else { return };
        let Some(user) = link.login.user.as_deref() else { return };
        let (host, agent) = (&link.attachment, &link.agent);
        if self.checker.refuse(user, HostLine { host, agent }, &refusal.to_string(), state) {
            let (mac, line, circuit) = (host.mac, host.line(), &agent.circuit_id);
            let address = link.login.address.map(|address| address.to_string());
            warn!(event = "TANDEM-SESSION-REFUSED", user, %mac, %line, circuit, address, %refusal, "no session for an authenticated subscriber");
        }
    }

    /// Handles a committed session.
    pub(super) fn on_up(&mut self, session: &Session) {
        if is_pppoe(session) {
            self.sessions += 1;
            // Its link may have closed in the meantime.
            self.queue_resume(session.id);
        }
    }

    /// Queues a session for resumption, so that LCP keepalives run for it.
    pub(super) fn queue_resume(&mut self, id: SessionId) {
        self.to_resume.push_back(id);
    }

    /// Handles an ended session by closing its link towards the peer.
    pub(super) fn on_down(
        &mut self,
        wire: &mut Wire,
        session: &Session,
        reason: DownReason,
        state: &State,
        now: Tick,
    ) {
        let Some(sid) = sid_of(session) else { return };
        self.sessions = self.sessions.saturating_sub(1);
        match self.links.get_mut(&sid) {
            Some(link) if link.session == Some(session.id) => {
                link.session = None;
                if reason == DownReason::Replaced {
                    // The subscriber has reconnected, here or elsewhere, so a PADT is enough.
                    return self.finish(wire, sid, reason, true);
                }
                self.step(wire, sid, Event::Close(reason), state, now);
            }
            Some(link) => link.ended = Some(session.id),
            None => {
                let padt = pppoe::padt(sid, None);
                let to = session.attachment;
                let s_tag = to.vlans.has_service_tag();
                wire.send(to, s_tag, to.mac, ethertype::PPPOE_DISCOVERY, &padt);
            }
        }
    }

    pub(super) fn on_time(&mut self, wire: &mut Wire, state: &State, now: Tick) {
        self.discovery.on_time(wire, now);
        while let Some(&(at, sid)) = self.timers.first() {
            if at > now {
                break;
            }
            self.timers.pop_first();
            // Without a quorum a subscriber could not reconnect, so no echo times out.
            if self.has_recent_traffic(sid, now) || wire.quorum.is_lost() {
                self.step(wire, sid, Event::TrafficSeen, state, now);
            }
            self.rechallenge_if_due(wire, sid, state, now);
            self.step(wire, sid, Event::Deadline, state, now);
        }
        if self.is_resuming() && now >= self.resume_at {
            self.resume_at = now + RESUME_INTERVAL;
            self.resume_batch(wire.group, state, now);
        }
    }

    /// Returns whether a link that is due for an LCP echo has carried upstream traffic, which makes the echo
    /// unnecessary. Uses kernel counters, so it also works after a failover.
    fn has_recent_traffic(&mut self, sid: u16, now: Tick) -> bool {
        let Some(link) = self.links.get_mut(&sid) else { return false };
        link.timer = None;
        let Some(session) = link.session.filter(|_| link.ppp.is_echo_due(now)) else {
            return false;
        };
        let packets_sent = (self.shared.packets_sent)(session).unwrap_or(link.packets_sent);
        std::mem::replace(&mut link.packets_sent, packets_sent) < packets_sent
    }

    fn is_resuming(&self) -> bool {
        self.resumed.is_some() || !self.to_resume.is_empty()
    }

    /// Resumes one batch of sessions that have no link yet.
    fn resume_batch(&mut self, group: GroupId, state: &State, now: Tick) {
        let queued = self.to_resume.drain(..RESUME_BATCH.min(self.to_resume.len()));
        let mut next: Vec<_> = queued.filter_map(|id| state.session(id)).collect();
        let (queued, room) = (next.len(), RESUME_BATCH - next.len());
        if let Some(after) = self.resumed {
            next.extend(state.pppoe_after(group, after).take(room));
            let is_all = next.len() < RESUME_BATCH;
            let last = next[queued..].last().and_then(|session| sid_of(session));
            self.resumed = last.or(self.resumed).filter(|_| !is_all);
        }
        for session in next {
            if sid_of(session).is_some_and(|sid| !self.links.contains_key(&sid)) {
                let s_tag = session.attachment.vlans.has_service_tag();
                self.resume(session, s_tag, state, now);
            }
        }
    }

    pub(super) fn deadline(&self) -> Option<Tick> {
        let resume = self.is_resuming().then_some(self.resume_at);
        let timer = self.timers.first().map(|(at, _)| *at);
        let others = [self.setups.admits_at(), self.discovery.deadline()];
        [resume, timer].into_iter().chain(others).flatten().min()
    }

    /// Commits the IPv6CP state, for the next owner.
    fn record_ipv6cp(&mut self, wire: &mut Wire, sid: u16, interface_id: Option<u64>) {
        if let Some(link) = self.links.get_mut(&sid)
            && let Some(session) = link.session
            && link.interface_id != interface_id
        {
            link.interface_id = interface_id;
            let label = if interface_id.is_some() { "ipv6_up" } else { "ipv6_down" };
            self.count("sessions", label);
            wire.propose(Pending::Nothing, SessionOp::Ipv6Link { session, interface_id });
        }
    }

    /// Returns the IPCP and IPv6CP parameters of a session.
    fn networks(&self, session: &Session, state: &State) -> Option<Networks> {
        let ipv4 = addresses(session, state)?;
        // A peer without its own interface ID is offered the session ID, which is unique on the link.
        let ipv6 = session.ipv6.as_ref().map(|ipv6| InterfaceIds {
            local: self.interface_id,
            peer: ipv6.interface_id.unwrap_or(session.id.0),
        });
        Some(Networks { ipv4: Some(ipv4), ipv6 })
    }

    fn arm(&mut self, sid: u16) {
        let Some(link) = self.links.get_mut(&sid) else { return };
        let next = link.ppp.deadline().into_iter().chain(link.rechallenge_at).min();
        if next == link.timer {
            return;
        }
        if let Some(at) = link.timer {
            self.timers.remove(&(at, sid));
        }
        if let Some(at) = next {
            self.timers.insert((at, sid));
        }
        link.timer = next;
    }
}
