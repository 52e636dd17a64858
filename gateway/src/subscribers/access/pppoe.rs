mod authentication;

use super::calls::{Answer, Calls, agent_of, ppp_config, session_limits};
use super::dialling::Dialling;
use super::engine::{Output, Outside, Pending, Wire};
use super::exhausted::Exhausted;
use super::login::{Login, LoginChecker, tell_unfit};
use super::pppoe_session::{addresses, is_pppoe, sid_of};
use crate::peer::counts::Echo;
use crate::settings::settings;
use crate::subscribers::proposer::OpOutcome;
use ether::{Frame, ethertype};
use model::{
    AgentIds, Attachment, DownReason, Group, GroupId, Session, SessionId, SessionKind, Tick, UnixMs,
};
use ppp::{Action, Event, InterfaceIds, LinkParameters, Networks, Seed, SessionOutcome};
use pppoe::{Packet, Padr, PadsError};
use raft_store::{OpReply, Refusal, SessionLimits, SessionOp, State};
use rand::Rng as _;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use tracing::warn;

/// Links resumed at once after a takeover, and the pause between such steps.
const RESUME_STEP: usize = 50;
const RESUME_PAUSE: Duration = Duration::from_millis(20);
/// A PADR that comes later after its PADO is a slow host's, or somebody's who collects offers.
const PROMPT_MS: u64 = 1000;
/// PADTs for unknown sessions per second: a helpful answer, not an amplifier.
const PADT_PER_S: u32 = 200;

struct Link {
    attachment: Attachment,
    s_tag: bool,
    ppp: ppp::Server,
    /// Known once the session is committed.
    session: Option<SessionId>,
    timer: Option<Tick>,
    /// The PADO that the host took, and its Host-Uniq, to know copies of its PADR.
    offer: Option<(UnixMs, Option<Vec<u8>>)>,
    /// A session of it that ended before this node heard that it began.
    ended: Option<SessionId>,
    agent: AgentIds,
    /// Packets that the host had sent when it was looked after last.
    sent: u64,
    login: Login,
    /// The peer's interface identifier while IPv6CP is open, as the log was told.
    interface_id: Option<u64>,
}

/// PPPoE and PPP of one group.
pub(super) struct PppoeAccess {
    calls: Calls,
    limits: SessionLimits,
    ppp_cfg: ppp::ServerConfig,
    checker: LoginChecker,
    /// Ours on every link: that of the virtual MAC.
    interface_id: u64,
    links: BTreeMap<u16, Link>,
    timers: BTreeSet<(Tick, u16)>,
    dialling: Dialling,
    last_sid: u16,
    /// No number was left for the last call.
    is_full: bool,
    exhausted: Exhausted,
    to_resume: VecDeque<SessionId>,
    /// The number up to which the sessions that are older than this engine have been looked at; `None` when all have.
    resumed: Option<u16>,
    resume_at: Tick,
    padt_window: (u64, u32),
    /// PPPoE sessions of the group.
    sessions: usize,
    outside: Outside,
}

impl PppoeAccess {
    pub(super) fn new(group: &Group, state: &State, outside: Outside, now: Tick) -> Self {
        let settings = settings(state);
        let set = settings.pppoe;
        Self {
            calls: Calls::new(group, state, outside.mtu, &set),
            limits: session_limits(&set),
            ppp_cfg: ppp_config(&set, group, state),
            checker: LoginChecker::new(
                settings.radius,
                outside.counters.clone(),
                group.id,
                set.sessions.per_host <= 1,
            ),
            interface_id: group.virtual_mac().interface_id(),
            links: BTreeMap::new(),
            timers: BTreeSet::new(),
            dialling: Dialling::default(),
            // Numbers that a former engine has told may still be on their way into the log.
            last_sid: rand::random(),
            is_full: false,
            exhausted: Exhausted::default(),
            sessions: state.pppoe_count(group.id),
            to_resume: VecDeque::new(),
            resumed: Some(0),
            resume_at: now,
            padt_window: (0, 0),
            outside,
        }
    }

    pub(super) fn sessions(&self) -> usize {
        self.sessions
    }

    /// Whether somebody new is to be answered now.
    pub(super) fn admits(&mut self, now: Tick) -> bool {
        self.dialling.admits(now)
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
        // Those that a new session of the host replaces do not keep it out.
        let own = state.sessions_by_attachment(wire.group, &from).filter(|s| is_pppoe(s)).count();
        let (what, sessions) = ((frame, &packet), self.sessions.saturating_sub(own));
        match self.calls.on_packet(wire, from, what, sessions, (now, wall)) {
            Answer::Offered => self.dialling.offered(now),
            Answer::Refused => {}
            Answer::Open(request) => {
                self.open(wire, from, frame.s_tag, &request, state, (now, wall));
            }
            Answer::Close(sid) => self.on_padt(wire, from, sid, state),
            Answer::Dropped(reason) => self.count("pppoe_drop", reason),
        }
    }

    fn count(&self, name: &'static str, label: &'static str) {
        self.outside.counters.add(name, label);
    }

    /// A PADR with a good cookie: PADS, and LCP at once.
    fn open(
        &mut self,
        wire: &mut Wire,
        from: Attachment,
        s_tag: bool,
        request: &Padr,
        state: &State,
        (now, wall): (Tick, UnixMs),
    ) {
        if let Some(sid) = self.opened_by(wire.group, from, request, state) {
            let pads = pppoe::pads(&self.calls.cfg, request, sid);
            return wire.send(from, s_tag, from.mac, ethertype::PPPOE_DISCOVERY, &pads);
        }
        // Whoever asks anew has given up what it had begun, unless it may have several sessions, or dials for several lines.
        let agent = agent_of(request);
        let is_host =
            |sid: &u16| self.links.get(sid).is_none_or(|link| !link.agent.is_other_line(&agent));
        let begun: Vec<u16> = self.dialling.of(from).filter(is_host).collect();
        let excess = (begun.len() + 1).saturating_sub(self.limits.per_host.max(1).into());
        let given_up = begun.into_iter().take(excess).chain(self.dialling.giving_way(from));
        for sid in given_up.collect::<Vec<_>>() {
            self.finish(wire, sid, DownReason::Replaced, true);
        }
        let Some(sid) = self.free_sid(wire, state) else {
            self.count("pppoe_drop", "no_session_id");
            if !std::mem::replace(&mut self.is_full, true) {
                warn!(event = "TANDEM-SESSIONS-EXHAUSTED", group = %wire.group, "every PPPoE session id of the group is taken");
            }
            let text = "too many sessions";
            let refusal =
                pppoe::pads_refused(&self.calls.cfg, request, PadsError::AcSystemError, text);
            return wire.send(from, s_tag, from.mac, ethertype::PPPOE_DISCOVERY, &refusal);
        };
        let pads = pppoe::pads(&self.calls.cfg, request, sid);
        wire.send(from, s_tag, from.mac, ethertype::PPPOE_DISCOVERY, &pads);
        let mut rng = rand::rng();
        let seed = Seed {
            magic: rng.random_range(1..=u32::MAX),
            challenge: rng.random(),
            chap_id: rng.random(),
        };
        let is_prompt = wall.0.saturating_sub(request.offered_at.0) < PROMPT_MS;
        let mru = pppoe::mru_max(self.calls.cfg.mtu, request.max_payload);
        let link = Link {
            attachment: from,
            s_tag,
            ppp: ppp::Server::new(seed).with_mru(mru.unwrap_or(self.ppp_cfg.mru_octets)),
            session: None,
            timer: None,
            offer: Some((request.offered_at, request.host_uniq.clone())),
            ended: None,
            agent,
            sent: 0,
            login: Login::default(),
            interface_id: None,
        };
        self.links.insert(sid, link);
        self.dialling.begin(sid, from, is_prompt, now);
        self.step(wire, sid, Event::Start, state, now);
    }

    /// The link that a copy of this very PADR has opened: its PADS got lost, or the host was impatient.
    fn opened_by(
        &self,
        group: GroupId,
        from: Attachment,
        request: &Padr,
        state: &State,
    ) -> Option<u16> {
        let up = state.sessions_by_attachment(group, &from).filter_map(|session| sid_of(session));
        let mut own = self.dialling.of(from).chain(up);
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

    /// A PPP frame of a session; unknown sessions get a PADT.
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

    /// Goes on with a session that another node, or this one before, has opened.
    fn resume(&mut self, session: &Session, s_tag: bool, state: &State, now: Tick) {
        let SessionKind::Pppoe(saved) = &session.kind else { return };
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
            agent: AgentIds::default(),
            sent: (self.outside.sent)(session.id).unwrap_or(0),
            login: Login::default(),
            interface_id: session.ipv6.as_ref().and_then(|ipv6| ipv6.interface_id),
        };
        self.links.insert(saved.sid, link);
        self.arm(saved.sid);
    }

    fn step(&mut self, wire: &mut Wire, sid: u16, event: Event<'_>, state: &State, now: Tick) {
        let Some(link) = self.links.get_mut(&sid) else { return };
        let before = link.ppp.dropped().count;
        let actions = link.ppp.step(event, now, &self.ppp_cfg);
        if let Some((session, echo)) = link.session.zip(link.ppp.take_echo()) {
            self.outside.counters.echoed(Echo(session, echo.answered_ms));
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
            // MS-CHAPv2 peers want a proof in the message of an acceptance; who asks a RADIUS server has it from the
            // answer's MS-CHAP2-Success.
            Action::Authenticate(credentials) => {
                self.authenticate(wire, sid, credentials, state, now);
            }
            Action::RequestSession(parameters) => {
                let Some(link) = self.links.get_mut(&sid) else { return };
                let line = (link.agent.clone(), self.limits);
                let op = link.login.session(wire.group, to, sid, parameters, line, state);
                wire.propose(Pending::PppoeUp { sid }, op);
            }
            Action::Up(_) => self.count("sessions", "pppoe_up"),
            Action::Networks(open) => self.note_ipv6(wire, sid, open.ipv6.map(|ids| ids.peer)),
            Action::Down(reason) => self.finish(wire, sid, reason, true),
        }
    }

    /// Hangs up on those that have no session yet, so that they dial anew at once.
    pub(super) fn end_begun(&mut self, wire: &mut Wire) {
        let begun = self.links.iter().filter(|(_, link)| link.session.is_none());
        for sid in begun.map(|(sid, _)| *sid).collect::<Vec<_>>() {
            self.finish(wire, sid, DownReason::AdminReset, true);
        }
    }

    /// The link is over: the session leaves the log, the peer hears it.
    fn finish(&mut self, wire: &mut Wire, sid: u16, reason: DownReason, tell: bool) {
        let Some(link) = self.links.remove(&sid) else { return };
        if let Some(at) = link.timer {
            self.timers.remove(&(at, sid));
        }
        self.dialling.end(sid);
        self.count("pppoe_down", reason.label());
        if let Some(id) = link.login.open() {
            wire.output.push(Output::ForgetLogin(id));
        }
        if let Some(session) = link.session {
            wire.propose(Pending::Down { session }, SessionOp::Down { session, reason });
        }
        if tell {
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
                    // The peer hung up while the entry was on its way.
                    let (session, reason) = (session.id, DownReason::UserRequest);
                    let op = SessionOp::Down { session, reason };
                    return wire.propose(Pending::Down { session }, op);
                };
                if link.ended == Some(session.id) {
                    return self.finish(wire, sid, DownReason::Replaced, true);
                }
                link.session = Some(session.id);
                tell_unfit(link.login.wish.take().as_ref(), session);
                self.dialling.end(sid);
                let has_free = || state.free_address(&session.pool, None, &|_| false).is_some();
                self.exhausted.granted(&session.pool, has_free);
                self.step(
                    wire,
                    sid,
                    Event::Session(SessionOutcome::GrantedNetworks(networks)),
                    state,
                    now,
                );
            }
            OpOutcome::Committed(OpReply::Refused(refusal)) => {
                self.count("session_refused", refusal.label());
                if let Refusal::PoolExhausted { pool } | Refusal::NatExhausted { pool } = refusal {
                    self.exhausted.refused(pool);
                }
                self.tell_refused(sid, refusal, state);
                let message = refusal.to_string();
                self.step(
                    wire,
                    sid,
                    Event::Session(SessionOutcome::Refused { message }),
                    state,
                    now,
                );
            }
            OpOutcome::Committed(OpReply::Done) | OpOutcome::Unknown => {
                self.count("session_refused", "no_answer");
                self.step(wire, sid, Event::Close(DownReason::NegotiationFailed), state, now);
            }
        }
    }

    /// Says why an authenticated subscriber gets no session.
    fn tell_refused(&self, sid: u16, refusal: &Refusal, state: &State) {
        let Some(link) = self.links.get(&sid) else { return };
        let Some(user) = link.login.user.as_deref() else { return };
        let (host, agent) = (&link.attachment, &link.agent);
        if self.checker.refuse(user, (host, agent), &refusal.to_string(), state) {
            let (mac, line, circuit) = (host.mac, host.line(), &agent.circuit_id);
            let address = link.login.address.map(|address| address.to_string());
            warn!(event = "TANDEM-SESSION-REFUSED", user, %mac, %line, circuit, address, %refusal, "no session for an authenticated subscriber");
        }
    }

    /// A session is in the log.
    pub(super) fn on_up(&mut self, session: &Session) {
        if is_pppoe(session) {
            self.sessions += 1;
            // Whoever asked for it may have given up by now.
            self.look_after(session.id);
        }
    }

    /// Makes sure that somebody asks the host of a session whether it is there.
    pub(super) fn look_after(&mut self, id: SessionId) {
        self.to_resume.push_back(id);
    }

    /// A session has left the log; if its link lives here, it is closed towards the peer.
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
                    // The subscriber has dialled anew, here or elsewhere: a PADT is enough.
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
        self.calls.on_time(wire, now);
        while let Some(&(at, sid)) = self.timers.first() {
            if at > now {
                break;
            }
            self.timers.pop_first();
            if self.is_heard(sid, now) {
                self.step(wire, sid, Event::Heard, state, now);
            }
            self.step(wire, sid, Event::Deadline, state, now);
        }
        if self.is_resuming() && now >= self.resume_at {
            self.resume_at = now + RESUME_PAUSE;
            self.resume_some(wire.group, state, now);
        }
    }

    /// Whether the host of a link whose time has come has sent packets since it was looked after last: then it needs
    /// no echo. The kernel knows, on whichever node the session began.
    fn is_heard(&mut self, sid: u16, now: Tick) -> bool {
        let Some(link) = self.links.get_mut(&sid) else { return false };
        link.timer = None;
        let Some(session) = link.session.filter(|_| link.ppp.is_echo_due(now)) else {
            return false;
        };
        let sent = (self.outside.sent)(session).unwrap_or(link.sent);
        std::mem::replace(&mut link.sent, sent) < sent
    }

    fn is_resuming(&self) -> bool {
        self.resumed.is_some() || !self.to_resume.is_empty()
    }

    /// Goes on with some sessions that nobody has been heard of.
    fn resume_some(&mut self, group: GroupId, state: &State, now: Tick) {
        let named = self.to_resume.drain(..RESUME_STEP.min(self.to_resume.len()));
        let mut next: Vec<_> = named.filter_map(|id| state.session(id)).collect();
        let (named, room) = (next.len(), RESUME_STEP - next.len());
        if let Some(after) = self.resumed {
            next.extend(state.pppoe_after(group, after).take(room));
            let is_all = next.len() < RESUME_STEP;
            let last = next[named..].last().and_then(|session| sid_of(session));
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
        let others = [self.dialling.admits_at(), self.calls.deadline()];
        [resume, timer].into_iter().chain(others).flatten().min()
    }

    /// Lets the next owner know whether IPv6CP is open.
    fn note_ipv6(&mut self, wire: &mut Wire, sid: u16, interface_id: Option<u64>) {
        if let Some(link) = self.links.get_mut(&sid)
            && let Some(session) = link.session
            && link.interface_id != interface_id
        {
            link.interface_id = interface_id;
            let what = if interface_id.is_some() { "ipv6_up" } else { "ipv6_down" };
            self.count("sessions", what);
            wire.propose(Pending::Nothing, SessionOp::Ipv6Link { session, interface_id });
        }
    }

    /// What the link of a session speaks.
    fn networks(&self, session: &Session, state: &State) -> Option<Networks> {
        let ipv4 = addresses(session, state)?;
        // One without an identifier of its own is told this one, which nobody else on the link has.
        let ipv6 = session.ipv6.as_ref().map(|ipv6| InterfaceIds {
            local: self.interface_id,
            peer: ipv6.interface_id.unwrap_or(session.id.0),
        });
        Some(Networks { ipv4: Some(ipv4), ipv6 })
    }

    fn arm(&mut self, sid: u16) {
        let Some(link) = self.links.get_mut(&sid) else { return };
        let next = link.ppp.deadline();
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
