//! The PPP links of one group, whatever carries them: their state machines, timers and sessions.
//!
//! A *link* is the PPP state machine of one subscriber, and exists only on the active node. Its *session* is the record
//! in the Raft log, which the link *proposes* after authentication. The proposal's outcome and the committed changes
//! arrive separately, in either order. The *carrier* is the link's PPPoE session or L2TP call.

mod authentication;
mod login;
mod resumption;
mod settings;
mod unconfirmed;

pub(super) use login::Login as PppLogin;
pub(super) use unconfirmed::UnconfirmedLogins;

use super::admission::Applicant;
use super::carrier::{Carrier, LinkId};
use super::engine::{Pending, Shared, Wire};
use super::events::EventCounters;
use super::exhausted::ExhaustedPools;
use super::login::{Grant, log_ipv6_mismatch};
use super::refused::HostLine;
use crate::proposer::OpOutcome;
use authentication::{random_seed, rechallenge_at};
use context::peer::counters::Echo;
use login::Login;
use model::l2tp::Proxy;
use model::{AgentIds, DownReason, Group, Session, SessionId, Tick};
use ppp::{Action, Event, InterfaceIds, Networks, SessionOutcome, Unfinished};
use raft_store::{OpReply, SessionLimits, SessionOp, State};
use resumption::Backlog;
use settings::{addresses, ppp_config, session_limits};
use status::refusal;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A link event for its transport.
pub(super) enum Notice {
    /// The link's session is committed.
    Established(LinkId),
    /// The link is gone, and the transport should tell the peer.
    Closed(Carrier),
}

/// The parameters of a new link, from its transport.
#[derive(Default)]
pub(super) struct NewLink {
    pub(super) agent: AgentIds,
    /// The service name by which pools select the subscriber.
    pub(super) service_name: String,
    /// The largest MRU that it can carry; by default the configured one.
    pub(super) mru: Option<u16>,
    /// The negotiation that a LAC has done.
    pub(super) proxy: Option<Box<Proxy>>,
}

struct Link {
    carrier: Carrier,
    ppp: ppp::Server,
    /// Set once the session is committed.
    session: Option<SessionId>,
    timer: Option<Tick>,
    /// A session of this link that ended before its commit was reported here.
    ended: Option<SessionId>,
    agent: AgentIds,
    /// The host's upstream packet count at the last keepalive check.
    packets_sent: u64,
    /// Set until the peer has its IPv4 address, or has failed to take it.
    login: Option<Box<Login>>,
    /// The peer's interface ID while IPv6CP is open, as last proposed.
    interface_id: Option<u64>,
    /// Whether IPCP has failed, as last proposed.
    has_failed_ipcp: bool,
    /// When the peer is authenticated again.
    rechallenge_at: Option<Tick>,
}

impl Link {
    fn new(carrier: Carrier, ppp: ppp::Server, agent: AgentIds) -> Self {
        Self {
            carrier,
            ppp,
            session: None,
            timer: None,
            ended: None,
            agent,
            packets_sent: 0,
            login: None,
            interface_id: None,
            has_failed_ipcp: false,
            rechallenge_at: None,
        }
    }

    fn grant(&self) -> Option<&Grant> {
        self.login.as_ref()?.grant.as_deref()
    }

    /// Returns a refusal's reason with the address and the pool that RADIUS has given.
    fn explain(&self, refusal: &raft_store::Refusal) -> String {
        let mut reason = refusal.to_string();
        let Some(grant) = self.grant() else { return reason };
        if let Some(address) = grant.address {
            reason += &format!("; RADIUS gives the address {address}");
        }
        if let Some(pool) = &grant.authorisation.answer.terms.pool {
            reason += &format!("; RADIUS names the pool {pool:?}");
        }
        reason
    }

    /// Records why an authenticated peer gets no session.
    fn record_refusal(&mut self, counters: &EventCounters, reason: &str, state: &State) {
        let address = self.grant().and_then(|grant| grant.address);
        let Some(login) = &mut self.login else { return };
        login.is_refused = true;
        let from = HostLine { host: &self.carrier.attachment(), agent: &self.agent };
        let user = login.username.as_deref().unwrap_or_default();
        counters.refuse_session(user, from, address, reason, state);
    }

    /// Commits whether IPCP has failed, so that the session shows it on every node.
    fn record_ipcp(&mut self, wire: &mut Wire) {
        let Some(session) = self.session else { return };
        let has_failed = self.ppp.unfinished() == Some(Unfinished::Ipcp);
        let op = SessionOp::MarkIpcp { session, has_failed };
        if has_failed != self.has_failed_ipcp {
            self.has_failed_ipcp = has_failed;
            wire.propose(Pending::Nothing, op);
        }
    }

    /// Records the step that the peer has not completed, if there is one.
    fn record_failure(&self, counters: &EventCounters, state: &State) {
        let Some(login) = self.login.as_ref().filter(|login| !login.is_refused) else { return };
        let Some(step) = self.ppp.unfinished() else { return };
        let reason = match step {
            Unfinished::Lcp => refusal::LCP_FAILED,
            Unfinished::AuthProtocol => refusal::NO_AUTH_PROTOCOL,
            Unfinished::Authentication if login.username.is_none() => refusal::NO_CREDENTIALS,
            Unfinished::Authentication => refusal::GAVE_UP,
            Unfinished::Ipcp => refusal::IPCP_FAILED,
        };
        let host = self.carrier.attachment();
        let user = match &login.username {
            Some(name) => name.clone(),
            None if host.l2tp_call().is_some() => self.agent.circuit_or_number(),
            None => host.mac.to_string(),
        };
        counters.refuse(&user, HostLine { host: &host, agent: &self.agent }, reason, state);
    }
}

/// The PPP links of one group.
pub(super) struct PppLinks {
    limits: SessionLimits,
    ppp_cfg: ppp::ServerConfig,
    /// The local interface ID on every link, derived from the virtual MAC.
    interface_id: u64,
    links: BTreeMap<LinkId, Link>,
    /// The links from before a change of the settings, until they are resumed.
    former: BTreeMap<LinkId, Link>,
    timers: BTreeSet<(Tick, LinkId)>,
    /// When the rechallenges were sent whose responses may still be on their way.
    challenged: VecDeque<Tick>,
    exhausted: ExhaustedPools,
    backlog: Backlog,
    notices: Vec<Notice>,
    shared: Shared,
}

impl PppLinks {
    pub(super) fn new(group: &Group, state: &State, shared: Shared, now: Tick) -> Self {
        let config = context::settings::settings(state).pppoe;
        Self {
            limits: session_limits(&config),
            ppp_cfg: ppp_config(&config, group, state),
            interface_id: group.virtual_mac().interface_id(),
            links: BTreeMap::new(),
            former: BTreeMap::new(),
            timers: BTreeSet::new(),
            challenged: VecDeque::new(),
            exhausted: ExhaustedPools::default(),
            backlog: Backlog::new(now),
            notices: Vec::new(),
            shared,
        }
    }

    /// Continues the LCP echoes of the previous engine's links. Otherwise frequent changes of the settings would keep a
    /// dead peer's session up.
    pub(super) fn succeed(&mut self, former: Self) {
        self.former = former.links;
    }

    fn count(&self, name: &'static str, label: &'static str) {
        self.shared.counters.add(name, label);
    }

    pub(super) fn take_notices(&mut self) -> impl Iterator<Item = Notice> {
        self.notices.drain(..)
    }

    /// Returns the line IDs of a link, if it exists.
    pub(super) fn agent(&self, id: LinkId) -> Option<&AgentIds> {
        self.links.get(&id).map(|link| &link.agent)
    }

    /// Adds a link and starts LCP.
    pub(super) fn open(
        &mut self,
        wire: &mut Wire,
        carrier: Carrier,
        NewLink { agent, service_name, mru, proxy }: NewLink,
        state: &State,
        now: Tick,
    ) {
        let ppp = ppp::Server::new(random_seed()).with_mru(mru.unwrap_or(self.ppp_cfg.mru_octets));
        let login = Some(Box::new(Login { service_name, ..Login::default() }));
        self.links.insert(carrier.link(), Link { login, ..Link::new(carrier, ppp, agent) });
        let start = match carrier.link() {
            LinkId::Pppoe { .. } => Event::Start,
            LinkId::L2tp(_) => Event::Connected(proxy.as_deref()),
        };
        self.step(wire, carrier.link(), start, state, now);
    }

    /// Whether the link that a frame names exists, and belongs to its sender.
    fn has_link(&self, from: Carrier) -> bool {
        self.links
            .get(&from.link())
            .is_some_and(|link| link.carrier.attachment() == from.attachment())
    }

    /// Handles a PPP frame. Returns false if its sender has no such link.
    pub(super) fn on_frame(
        &mut self,
        wire: &mut Wire,
        from: Carrier,
        ppp: &[u8],
        state: &State,
        now: Tick,
    ) -> bool {
        let id = from.link();
        // The session of an abandoned login is about to end, so its host must not be given an address.
        if wire.unconfirmed.is_abandoned(wire.group, id, state) {
            return false;
        }
        // After a failover, the first frame from a session's host creates its link.
        if !self.links.contains_key(&id)
            && let Some(session) = state.session_by_link(wire.group, id)
            && session.attachment == from.attachment()
        {
            self.resume(session, from, state, now);
        }
        let is_known = self.has_link(from);
        if is_known {
            if let Some(session) = self.links.get(&id).and_then(|link| link.session) {
                wire.admission.on_heard(session);
                if let Some(echo_id) = ppp::echo_reply_id(ppp) {
                    wire.on_probe_reply(session, Some(echo_id), now);
                }
            }
            self.step(wire, id, Event::Frame(ppp), state, now);
        }
        is_known
    }

    /// Ends the link or session of a peer that has closed its carrier. Returns whether it had a link.
    pub(super) fn on_hangup(&mut self, wire: &mut Wire, from: Carrier, state: &State) -> bool {
        let reason = DownReason::UserRequest;
        if self.has_link(from) {
            return self.remove(wire, from.link(), reason, state).is_some();
        }
        // The session may not have been resumed yet.
        if let Some(session) = state.session_by_link(wire.group, from.link())
            && session.attachment == from.attachment()
        {
            let session = session.id;
            wire.propose(Pending::Down { session }, SessionOp::Down { session, reason });
        }
        false
    }

    /// Passes an event to a link's state machine, carries out its actions, and updates the link's timer.
    fn step(&mut self, wire: &mut Wire, id: LinkId, event: Event<'_>, state: &State, now: Tick) {
        let Some(link) = self.links.get_mut(&id) else { return };
        let before = link.ppp.dropped().count;
        let actions = link.ppp.step(event, now, &self.ppp_cfg);
        // The keepalive's echoes measure the line only while nothing better does.
        if let Some(echo) = link.ppp.take_echo()
            && !wire.prober.is_on()
            && let Some(session) = link.session
        {
            self.shared.counters.record_echo(Echo(session, echo.answered_ms));
        }
        let dropped = link.ppp.dropped();
        if dropped.count != before
            && let Some(why) = dropped.last
        {
            self.shared.counters.add("ppp_drop", why.label());
        }
        // The link may stay up for IPv6 although IPCP has failed.
        if link.ppp.is_ipcp_over() {
            link.record_failure(&self.shared.counters, state);
            link.login = None;
            link.record_ipcp(wire);
        }
        for action in actions {
            self.act(wire, id, action, state, now);
        }
        self.arm(id);
    }

    fn act(&mut self, wire: &mut Wire, id: LinkId, action: Action, state: &State, now: Tick) {
        let Some(link) = self.links.get(&id) else { return };
        let carrier = link.carrier;
        match action {
            Action::Send(ppp) => wire.send_ppp(carrier, &ppp),
            // An MS-CHAPv2 peer expects the authenticator response in the success message. With RADIUS it comes from
            // MS-CHAP2-Success.
            Action::Authenticate(credentials) => {
                self.authenticate(wire, id, credentials, state, now);
            }
            Action::RequestSession(parameters) => {
                let Some(login) = &link.login else { return };
                let agent = link.agent.clone();
                let op = login.session(wire.group, carrier, parameters, agent, self.limits, state);
                wire.propose(Pending::PppUp { link: id }, op);
            }
            Action::Up(_) => self.count("sessions", carrier.counter_names().up),
            Action::Networks(open) => self.record_ipv6cp(wire, id, open.ipv6.map(|ids| ids.peer)),
            Action::Down(reason) => self.finish(wire, id, reason, state),
        }
    }

    /// Terminates links that have no session yet, so that their hosts reconnect immediately. L2TP calls stay, and
    /// negotiate again with the next engine.
    pub(super) fn abort_setups(&mut self, wire: &mut Wire, state: &State) {
        let unfinished = self
            .links
            .iter()
            .filter(|(id, link)| link.session.is_none() && matches!(id, LinkId::Pppoe { .. }));
        for id in unfinished.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.finish(wire, id, DownReason::AdminReset, state);
        }
    }

    /// Like [`Self::remove`], with a notice for the transport.
    fn finish(&mut self, wire: &mut Wire, id: LinkId, reason: DownReason, state: &State) {
        if let Some(carrier) = self.remove(wire, id, reason, state) {
            self.notices.push(Notice::Closed(carrier));
        }
    }

    /// Removes a link whose session, if it had one, has ended with its carrier.
    pub(super) fn forget(
        &mut self,
        wire: &mut Wire,
        id: LinkId,
        reason: DownReason,
        state: &State,
    ) {
        if let Some(link) = self.links.get_mut(&id) {
            link.session = None;
        }
        self.remove(wire, id, reason, state);
    }

    /// Removes a link and proposes the end of its session.
    pub(super) fn remove(
        &mut self,
        wire: &mut Wire,
        id: LinkId,
        reason: DownReason,
        state: &State,
    ) -> Option<Carrier> {
        let link = self.links.remove(&id)?;
        if let Some(at) = link.timer {
            self.timers.remove(&(at, id));
        }
        self.count(link.carrier.counter_names().down, reason.label());
        // The other reasons are the gateway's own.
        if matches!(reason, DownReason::NegotiationFailed | DownReason::UserRequest) {
            link.record_failure(&self.shared.counters, state);
        }
        wire.admission.withdraw(&mut wire.output, Applicant::Link(id));
        if let Some(session) = link.session {
            wire.propose(Pending::Down { session }, SessionOp::Down { session, reason });
        }
        Some(link.carrier)
    }

    /// Handles the outcome of the proposal for a link's session.
    pub(super) fn on_outcome(
        &mut self,
        wire: &mut Wire,
        id: LinkId,
        outcome: &OpOutcome,
        state: &State,
        now: Tick,
    ) {
        match outcome {
            OpOutcome::Committed(OpReply::Session(session)) => {
                let networks = self.networks(session, state);
                // Another host may have been given the link ID in the meantime.
                let ours = self
                    .links
                    .get_mut(&id)
                    .filter(|l| l.carrier.attachment() == session.attachment);
                let (Some(link), Some(networks)) = (ours, networks) else {
                    // The peer disconnected while the session was being committed, or the session's pool is gone, so
                    // IPCP has no gateway to offer. End the session, which would otherwise hold its address unused.
                    let session = session.id;
                    let op = SessionOp::Down { session, reason: DownReason::UserRequest };
                    return wire.propose(Pending::Down { session }, op);
                };
                // `on_down` has seen the session end before this outcome arrived. Without this check, the peer would
                // get an address for which nothing is forwarded.
                if link.ended == Some(session.id) {
                    return self.finish(wire, id, DownReason::Replaced, state);
                }

                link.session = Some(session.id);
                link.rechallenge_at = rechallenge_at(session, state, now);
                log_ipv6_mismatch(link.grant().and_then(|grant| grant.ipv6.as_ref()), session);
                self.notices.push(Notice::Established(id));
                // A pool that was reported as exhausted may have room again.
                self.exhausted.on_session(&session.pool, state);
                let granted = Event::Session(SessionOutcome::GrantedNetworks(networks));
                self.step(wire, id, granted, state, now);
            }
            OpOutcome::Committed(OpReply::Refused(refusal)) => {
                self.shared.counters.on_refusal(refusal);
                self.exhausted.on_refusal(refusal);
                if let Some(link) = self.links.get_mut(&id) {
                    link.record_refusal(&self.shared.counters, &link.explain(refusal), state);
                }
                let message = refusal.to_string();
                let refused = Event::Session(SessionOutcome::Refused { message });
                self.step(wire, id, refused, state, now);
            }
            // No session is confirmed, so the link closes and the peer connects again. If the session is committed
            // after all, `UnconfirmedLogins` ends it.
            OpOutcome::Committed(OpReply::Done) | OpOutcome::Unknown => {
                self.count("session_refused", "no_answer");
                self.step(wire, id, Event::Close(DownReason::NegotiationFailed), state, now);
            }
        }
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
        let Some(carrier) = Carrier::of(session, None) else { return };
        let id = carrier.link();
        match self.links.get_mut(&id) {
            Some(link) if link.session == Some(session.id) => {
                link.session = None;
                if reason == DownReason::Replaced {
                    // The subscriber has reconnected, here or elsewhere, so closing the carrier is enough.
                    return self.finish(wire, id, reason, state);
                }
                self.step(wire, id, Event::Close(reason), state, now);
            }
            // The link may still be waiting for the outcome that announces this session.
            Some(link) => link.ended = Some(session.id),
            None => self.notices.push(Notice::Closed(carrier)),
        }
    }

    pub(super) fn on_time(&mut self, wire: &mut Wire, state: &State, now: Tick) {
        while let Some(&(at, id)) = self.timers.first() {
            if at > now {
                break;
            }
            self.timers.pop_first();
            // Without a quorum a subscriber could not reconnect, so no echo times out.
            if self.has_recent_traffic(id, now) || wire.quorum.is_lost() {
                self.step(wire, id, Event::TrafficSeen, state, now);
            }
            self.rechallenge_if_due(wire, id, state, now);
            self.step(wire, id, Event::Deadline, state, now);
        }
        self.resume_batch(wire.group, state, now);
    }

    /// Returns whether a link that is due for an LCP echo has carried upstream traffic, which makes the echo
    /// unnecessary. Uses kernel counters, so it also works after a failover.
    fn has_recent_traffic(&mut self, id: LinkId, now: Tick) -> bool {
        let Some(link) = self.links.get_mut(&id) else { return false };
        link.timer = None;
        let Some(session) = link.session else { return false };
        if !link.ppp.is_echo_due(now) {
            return false;
        }
        let packets_sent = (self.shared.packets_sent)(session).unwrap_or(link.packets_sent);
        let has_sent = packets_sent > link.packets_sent;
        link.packets_sent = packets_sent;
        has_sent
    }

    pub(super) fn deadline(&self) -> Option<Tick> {
        let timer = self.timers.first().map(|(at, _)| *at);
        timer.into_iter().chain(self.backlog.deadline()).min()
    }

    /// Commits the IPv6CP state, for the next owner.
    fn record_ipv6cp(&mut self, wire: &mut Wire, id: LinkId, interface_id: Option<u64>) {
        if let Some(link) = self.links.get_mut(&id)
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

    /// Sets a link's timer to its next PPP deadline or authentication, whichever comes first.
    fn arm(&mut self, id: LinkId) {
        let Some(link) = self.links.get_mut(&id) else { return };
        let next = link.ppp.deadline().into_iter().chain(link.rechallenge_at).min();
        if next == link.timer {
            return;
        }
        if let Some(at) = link.timer {
            self.timers.remove(&(at, id));
        }
        if let Some(at) = next {
            self.timers.insert((at, id));
        }
        link.timer = next;
    }
}
