//! Admission: the one way in for PPPoE, L2TP, DHCP, IPv6 solicitations and first packets. No I/O.
//!
//! A transport supplies its facts as an [`Application`], and turns the [`Decision`] into its own replies and into the
//! commit of the session. In between, every login takes the same steps:
//!
//! 1. **Identify** the subscriber by a user name ([`identity`]).
//! 2. **Check the customer.** One who is suspended in the cluster's records is refused, whatever RADIUS says.
//! 3. **Ask RADIUS,** or check the password locally.
//! 4. **Displace** the dead sessions that are in the login's way ([`conflicts`], [`probes`]).
//!
//! An IPoE host repeats its messages, so its decision is remembered for a while. A *grant* holds the attributes of an
//! Access-Accept. If so configured, a rejected subscriber is admitted to the *walled garden*, which reaches only a few
//! destinations such as a payment portal.

mod conflicts;
mod identity;
mod probes;

use super::carrier::LinkId;
use super::engine::{Output, Pending, Shared};
use super::events::EventCounters;
use super::login::{Grant, LoginId, LoginOutcome, LoginRequest};
use super::refused::HostLine;
use config::{LoginOrder, OnReject, RadiusConfig};
pub(super) use conflicts::Cause;
use conflicts::Claims;
use context::settings::settings;
use context::settings::users::{account, is_known, is_suspended};
pub(crate) use identity::start_accounting;
use model::{
    AgentIds, Attachment, Authorisation, DownReason, GroupId, LoginResult, RadiusAnswer, Session,
    SessionId, SessionKind, Terms, Tick, fold_name,
};
use ppp::{AuthOutcome, Credentials};
pub(super) use probes::OnSilence;
use probes::Probes;
use raft_store::{SessionLimits, State};
use status::refusal::{self, SUSPENDED};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

/// The most RADIUS requests that may be outstanding when an IPoE host applies. PPP links are limited by their transports.
const REQUESTS_MAX: usize = 1024;
/// New subscribers are held back only beyond this many logins, however slow the server is.
const PACE_MIN: usize = 32;
/// A client whose lease has this many seconds left will repeat its renewal in time (RFC 2131 §4.4.5).
const RENEWS_AGAIN_S: u64 = 120;
/// The most remembered decisions. The one that expires first is evicted.
const REMEMBERED_MAX: usize = 4096;
/// How long an admission is remembered, to cover the time from DISCOVER to REQUEST.
const ADMITTED_FOR: Duration = Duration::from_secs(30);
/// How long a refusal is remembered, so that a client's retransmissions do not each cause a request.
const REFUSED_FOR: Duration = Duration::from_secs(10);
/// The most ended sessions that are searched for a rejected user.
const ENDED_SCAN_MAX: usize = 1000;
/// The counter label of an Access-Reject.
pub(super) const RADIUS_REJECTED: &str = "radius_rejected";

/// A link or host that wants a session. Each has at most one login at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Applicant {
    /// A PPP link, over PPPoE or L2TP.
    Link(LinkId),
    /// A DHCP client or an IPv6 host.
    Host(Attachment),
    /// A host that has sent its first packet from this address.
    Source(Attachment, Ipv4Addr),
}

/// A transport's facts about a subscriber.
pub(super) struct Application {
    /// Port, VLANs and MAC address.
    pub(super) host: Attachment,
    /// Circuit ID and remote ID.
    pub(super) agent: AgentIds,
    /// The running session that is authorised again.
    pub(super) session: Option<SessionId>,
    pub(super) access: AccessFacts,
}

/// The facts that only one kind of access has.
pub(super) enum AccessFacts {
    Ppp { link: LinkId, credentials: Credentials, limits: SessionLimits },
    Host(HostFacts),
    FirstPacket { address: Ipv4Addr },
}

/// The facts about a DHCP client or an IPv6 host.
pub(super) struct HostFacts {
    pub(super) asks_radius: bool,
    /// Whether only customers are admitted, and the host is none.
    pub(super) is_stranger: bool,
    /// Sub-option 6 of option 82.
    pub(super) subscriber_id: String,
    /// The address of its reservation.
    pub(super) reserved: Option<Ipv4Addr>,
    /// The sessions in its way that only the DHCP server can find.
    pub(super) claims: Vec<(Cause, SessionId)>,
}

impl Application {
    pub(super) fn applicant(&self) -> Applicant {
        match self.access {
            AccessFacts::Ppp { link, .. } => Applicant::Link(link),
            AccessFacts::Host(_) => Applicant::Host(self.host),
            AccessFacts::FirstPacket { address } => Applicant::Source(self.host, address),
        }
    }

    fn line(&self) -> HostLine<'_> {
        HostLine { host: &self.host, agent: &self.agent }
    }
}

/// The result of a login.
#[derive(Clone, Debug)]
pub(super) enum Decision {
    /// Without a grant, a new session gets its customer's and its pool's settings, and a running one keeps its own.
    Admit(Option<Arc<Grant>>),
    /// The subscriber has no right to a session. `label` names the counter, and `message` is for a PPP peer.
    Reject { label: &'static str, message: String },
    /// A session that still answers has what the subscriber needs.
    InUse,
    /// The subscriber is to try again: the server is busy, or its reject may be due to a session that has just ended.
    Retry,
    /// No RADIUS server has responded.
    Unanswered,
}

impl Decision {
    /// Returns the label under which a message is counted that gets no reply because of this decision.
    pub(super) fn label(&self) -> &'static str {
        match self {
            Self::Admit(_) => "admitted",
            Self::Reject { label, .. } => label,
            Self::InUse => "in_use",
            Self::Retry => "radius_busy",
            Self::Unanswered => "radius_silent",
        }
    }
}

/// A login that has been identified.
struct Login {
    application: Application,
    credentials: Credentials,
    /// The identifiers for RADIUS, such as User-Name and NAS-Port, before a server has added attributes.
    names: Authorisation,
}

/// The decision that stands unless displacement changes it.
struct Verdict {
    decision: Decision,
    is_rejected_by_radius: bool,
}

enum Stage {
    Asking { number: u64, login: Box<Login> },
    Displacing { login: Box<Login>, verdict: Verdict, probed: Vec<SessionId> },
    Decided { agent: AgentIds, decision: Decision, until: Tick },
}

impl Stage {
    fn agent(&self) -> &AgentIds {
        match self {
            Self::Asking { login, .. } | Self::Displacing { login, .. } => &login.application.agent,
            Self::Decided { agent, .. } => agent,
        }
    }
}

/// The logins of one group.
pub(super) struct Admission {
    group: GroupId,
    radius: RadiusConfig,
    counters: Arc<EventCounters>,
    stages: BTreeMap<Applicant, Stage>,
    remembered: BTreeSet<(Tick, Applicant)>,
    /// The number of logins that wait for RADIUS.
    asking: usize,
    /// How many of them are those of running sessions.
    renewing: usize,
    request_count: u64,
    /// How many requests the server answers without a long queue. `None` if no server responds.
    capacity: Option<usize>,
    probes: Probes,
    decisions: Vec<(Applicant, Decision)>,
}

impl Admission {
    pub(super) fn new(group: GroupId, state: &State, shared: &Shared) -> Self {
        Self {
            group,
            radius: settings(state).radius,
            counters: shared.counters.clone(),
            stages: BTreeMap::new(),
            remembered: BTreeSet::new(),
            asking: 0,
            renewing: 0,
            request_count: 0,
            capacity: None,
            probes: Probes::new(group, shared.packets_sent.clone()),
            decisions: Vec::new(),
        }
    }

    pub(super) fn set_capacity(&mut self, capacity: Option<usize>) {
        self.capacity = capacity;
    }

    /// Returns how many further logins may start without waiting long for RADIUS.
    pub(super) fn room(&self) -> usize {
        // As many may be on their way as the server has in hand, so that it never idles. Without a server there is
        // nothing to protect, and a fallback must not be slowed down.
        match self.capacity {
            Some(capacity) => capacity.saturating_mul(2).max(PACE_MIN).saturating_sub(self.asking),
            None => usize::MAX,
        }
    }

    /// Returns how many further sessions may be challenged again. They get half of the room, whoever else waits.
    pub(super) fn room_for_rechallenges(&self) -> usize {
        match self.capacity {
            Some(capacity) => capacity.max(PACE_MIN / 2).saturating_sub(self.renewing),
            None => usize::MAX,
        }
    }

    /// Like [`Self::room`], for PPP links, which may not need RADIUS.
    pub(super) fn room_for_links(&self) -> usize {
        if self.radius.login == LoginOrder::Local { usize::MAX } else { self.room() }
    }

    /// Starts a login. Returns the decision, or `None` if that will come from [`Self::take_decisions`].
    pub(super) fn apply(
        &mut self,
        out: &mut Vec<Output>,
        application: Application,
        state: &State,
        now: Tick,
    ) -> Option<Decision> {
        let applicant = application.applicant();
        // These checks come first, so that no remembered decision overrules them. The customer record of an IPoE host
        // may be named after its MAC address.
        let name = application.host.mac.to_string();
        let is_ipoe = !matches!(application.access, AccessFacts::Ppp { .. });
        if is_ipoe && let Some(decision) = self.check_suspended(&name, application.line(), state) {
            return Some(decision);
        }
        if let AccessFacts::Host(facts) = &application.access {
            if facts.is_stranger {
                return Some(self.reject(
                    &name,
                    &application,
                    "unknown_customer",
                    refusal::UNKNOWN_USER,
                    state,
                ));
            }
            match self.stages.get(&applicant) {
                Some(stage) if !holds_for(stage.agent(), &application.agent) => {}
                Some(Stage::Decided { decision, until, .. }) if now < *until => {
                    return Some(decision.clone());
                }
                Some(Stage::Asking { .. } | Stage::Displacing { .. }) => return None,
                Some(Stage::Decided { .. }) | None => {}
            }
        }
        self.withdraw(out, applicant);

        let Some((credentials, names)) =
            identity::of(&application, &self.radius, self.group, state)
        else {
            let reason = "its request lacks the line ID for its user name";
            return Some(self.reject(&name, &application, "no_circuit_id", reason, state));
        };
        if let Some(decision) =
            self.check_suspended(credentials.username(), application.line(), state)
        {
            self.counters.add("auth", SUSPENDED);
            return Some(decision);
        }

        let login = Box::new(Login { application, credentials, names });
        if self.needs_radius(&login, state) {
            return self.ask(out, login, state);
        }
        let verdict =
            Verdict { decision: self.check_locally(&login, state), is_rejected_by_radius: false };
        self.displace(login, verdict, state, now).map(|(_, decision)| decision)
    }

    /// Returns the decision for a suspended customer, and records the refusal.
    pub(super) fn check_suspended(
        &self,
        username: &str,
        from: HostLine<'_>,
        state: &State,
    ) -> Option<Decision> {
        if !is_suspended(state, username) {
            return None;
        }
        self.counters.refuse(username, from, SUSPENDED, state);
        Some(Decision::Reject { label: SUSPENDED, message: SUSPENDED.to_owned() })
    }

    fn reject(
        &self,
        username: &str,
        application: &Application,
        label: &'static str,
        reason: &str,
        state: &State,
    ) -> Decision {
        self.counters.refuse(username, application.line(), reason, state);
        Decision::Reject { label, message: reason.to_owned() }
    }

    fn needs_radius(&self, login: &Login, state: &State) -> bool {
        match &login.application.access {
            AccessFacts::Ppp { credentials, .. } => match self.radius.login {
                LoginOrder::Local => false,
                LoginOrder::Radius | LoginOrder::RadiusThenLocal => true,
                LoginOrder::LocalThenRadius => !is_known(state, credentials.username()),
            },
            AccessFacts::Host(facts) => facts.asks_radius,
            AccessFacts::FirstPacket { .. } => true,
        }
    }

    /// Sends the RADIUS request, unless the server is too busy.
    fn ask(&mut self, out: &mut Vec<Output>, login: Box<Login>, state: &State) -> Option<Decision> {
        let Application { host, agent, session, access } = &login.application;
        let is_ipoe = !matches!(access, AccessFacts::Ppp { .. });
        let is_full = self.asking >= REQUESTS_MAX;
        if is_ipoe && session.is_none() && (is_full || self.room() == 0) {
            return Some(Decision::Retry);
        }
        // A renewal is not paced. If it cannot even be queued, it is treated as in an outage, so that a flood of new
        // hosts cannot take existing subscribers offline.
        if is_ipoe && is_full {
            let is_authorised =
                session.and_then(|id| state.session(id)).is_some_and(|own| !own.marks.is_rejected);
            let must_extend = is_authorised && !self.can_renew_later(&login.application, state);
            return Some(if must_extend { Decision::Admit(None) } else { Decision::Retry });
        }

        let request = LoginRequest {
            credentials: login.credentials.clone(),
            attachment: *host,
            group: self.group,
            service: identity::service_of(access),
            agent: agent.clone(),
            names: login.names.clone(),
            address: identity::source_address(access),
            is_renewal: session.is_some(),
        };
        self.request_count += 1;
        self.asking += 1;
        self.renewing += usize::from(request.is_renewal);
        let id = LoginId { applicant: login.application.applicant(), number: self.request_count };
        self.stages.insert(id.applicant, Stage::Asking { number: id.number, login });
        out.push(Output::Login { id, request: Box::new(request) });
        None
    }

    fn on_request_closed(&mut self, login: &Login) {
        self.asking -= 1;
        self.renewing -= usize::from(login.application.session.is_some());
    }

    /// Returns whether a DHCP client is to repeat a renewal for which a working server has had no time. Otherwise its
    /// lease would be extended unchecked, as in an outage.
    fn can_renew_later(&self, application: &Application, state: &State) -> bool {
        let session = application.session.and_then(|id| state.session(id));
        let Some(SessionKind::Dhcp(lease)) = session.map(|session| &session.kind) else {
            return false;
        };
        self.capacity.is_some()
            && self.asking > 0
            && state.time().plus_secs(RENEWS_AGAIN_S) < lease.expires_at
    }

    /// Decides without RADIUS. Only PPP has a password to check.
    fn check_locally(&self, login: &Login, state: &State) -> Decision {
        let AccessFacts::Ppp { credentials, limits, .. } = &login.application.access else {
            return Decision::Admit(None);
        };
        let username = credentials.username();
        let account = account(state, username, state.time());
        match credentials.check(account.as_ref().map(|account| account.password.expose())) {
            AuthOutcome::Accepted { message } => {
                let mut grant = Grant { message, ..Grant::default() };
                grant.max_sessions = state.customer(username).and_then(|own| own.max_sessions);
                // No server counts the sessions of a local login, so one password would serve any number of households.
                if grant.max_sessions.is_none() && limits.per_user == 0 {
                    grant.max_sessions = state.default_max_sessions();
                }
                // Accounting and CoA need the identifiers, even for a local login.
                if login.names.identity.is_accounted || !self.radius.coa.senders.is_empty() {
                    grant.authorisation = login.names.clone();
                }
                Decision::Admit(Some(Arc::new(grant)))
            }
            AuthOutcome::Rejected { message } => {
                let reason = match account {
                    Some(_) => refusal::WRONG_PASSWORD,
                    None if is_known(state, username) => refusal::INACTIVE_OR_EXPIRED,
                    None => refusal::UNKNOWN_USER,
                };
                self.counters.refuse(username, login.application.line(), reason, state);
                self.counters.add("auth", "rejected");
                Decision::Reject { label: "rejected", message }
            }
        }
    }

    /// Handles the outcome of a RADIUS request.
    pub(super) fn on_login(
        &mut self,
        id: LoginId,
        outcome: LoginOutcome,
        state: &State,
        now: Tick,
    ) {
        let is_awaited = matches!(self.stages.get(&id.applicant), Some(Stage::Asking { number, .. }) if *number == id.number);
        if !is_awaited {
            return;
        }
        let Some(Stage::Asking { login, .. }) = self.stages.remove(&id.applicant) else { return };
        self.on_request_closed(&login);

        let is_rejected_by_radius = matches!(outcome, LoginOutcome::Rejected { .. });
        let decision = match outcome {
            LoginOutcome::Accepted(grant) => self.on_accept(&login, *grant, state),
            LoginOutcome::Rejected { message } => self.on_reject(&login, message, state),
            LoginOutcome::Timeout => self.on_timeout(&login, state),
        };
        let verdict = Verdict { decision, is_rejected_by_radius };
        if let Some((login, decision)) = self.displace(login, verdict, state, now) {
            self.announce(login.application, decision, now);
        }
    }

    fn on_accept(&self, login: &Login, mut grant: Grant, state: &State) -> Decision {
        // The server may return another User-Name than the one that was checked before the request.
        let name = &grant.authorisation.identity.username;
        if let Some(decision) = self.check_suspended(name, login.application.line(), state) {
            self.counters.add("auth", SUSPENDED);
            return decision;
        }
        let customer =
            state.customer(login.credentials.username()).or_else(|| state.customer(name));
        grant.max_sessions = customer.and_then(|own| own.max_sessions);
        self.counters.add("auth", "radius_accepted");
        Decision::Admit(Some(Arc::new(grant)))
    }

    fn on_reject(&self, login: &Login, message: String, state: &State) -> Decision {
        self.counters.add("auth", RADIUS_REJECTED);
        let reason = match message.as_str() {
            "" => refusal::RADIUS_REJECT.to_owned(),
            message => format!("{}: {message}", refusal::RADIUS_REJECT),
        };
        self.counters.refuse(
            login.credentials.username(),
            login.application.line(),
            &reason,
            state,
        );

        if self.radius.on_reject == OnReject::Restrict
            && let Some(names) = identity::in_walled_garden(login)
        {
            let terms = Terms {
                result: LoginResult::Rejected,
                plan: self.radius.reject_plan.clone(),
                // The timeout makes the subscriber log in again.
                session_timeout_s: Some(self.radius.retry_s()),
                ..Terms::default()
            };
            let authorisation = Authorisation {
                identity: names.identity,
                answer: RadiusAnswer { terms, ..names.answer },
            };
            return Decision::Admit(Some(Arc::new(Grant {
                message,
                authorisation,
                ..Grant::default()
            })));
        }
        Decision::Reject { label: RADIUS_REJECTED, message }
    }

    fn on_timeout(&self, login: &Login, state: &State) -> Decision {
        self.counters.add("auth", "radius_silent");
        let application = &login.application;
        let is_ppp = matches!(application.access, AccessFacts::Ppp { .. });
        // A PPP session that RADIUS has authorised continues in an outage. Its user need not have a local password.
        let session = application.session.and_then(|id| state.session(id));
        if is_ppp && session.is_some_and(|session| session.rechallenge_at().is_some()) {
            return Decision::Unanswered;
        }
        if is_ppp && self.radius.login == LoginOrder::RadiusThenLocal {
            return self.check_locally(login, state);
        }
        if self.can_renew_later(application, state) {
            return Decision::Retry;
        }
        // A lease that was authorised continues in an outage, so its host is not refused.
        let has_lease = !is_ppp
            && (application.session.is_some()
                || state.kept_lease_of(self.group, application.host).is_some());
        if !has_lease {
            let name = login.credentials.username();
            self.counters.refuse(name, application.line(), refusal::RADIUS_TIMEOUT, state);
        }
        Decision::Unanswered
    }

    /// Probes the sessions that are in a login's way. Returns the login and its decision if there is nothing to wait for.
    fn displace(
        &mut self,
        login: Box<Login>,
        verdict: Verdict,
        state: &State,
        now: Tick,
    ) -> Option<(Box<Login>, Decision)> {
        let applicant = login.application.applicant();
        let mut probed = Vec::new();
        let mut must_wait = false;
        for conflict in Claims::of(self.group, &login, &verdict, state).conflicts() {
            // A DHCP client may only be asleep. If nobody needs its address, it keeps its lease, as after an idle
            // timeout, and its next packet starts a new session.
            let keeps_lease = conflict.cause == Cause::Reject
                && matches!(conflict.session.kind, SessionKind::Dhcp(_));
            let reason = if keeps_lease { DownReason::IdleTimeout } else { DownReason::Replaced };
            self.probes.start(conflict.session.id, OnSilence::End(reason), now);
            // The limits on leases refuse each message by themselves, for as long as the leases are there.
            if conflict.cause != Cause::LeaseLimit {
                must_wait |= self.probes.wait_for(conflict.session.id, applicant);
                probed.push(conflict.session.id);
            }
        }
        if must_wait {
            self.stages.insert(applicant, Stage::Displacing { login, verdict, probed });
            return None;
        }
        let decision = self.conclude(&login, verdict, &probed, state);
        Some((login, decision))
    }

    /// Returns the decision, once the `probed` sessions have answered or ended.
    fn conclude(
        &self,
        login: &Login,
        verdict: Verdict,
        probed: &[SessionId],
        state: &State,
    ) -> Decision {
        // A server that limits simultaneous use may have counted a session that is gone now.
        if verdict.is_rejected_by_radius && login.application.session.is_none() {
            let has_displaced = probed.iter().any(|id| state.session(*id).is_none());
            let is_ppp = matches!(login.application.access, AccessFacts::Ppp { .. });
            if has_displaced || (is_ppp && has_unsent_stop(login.credentials.username(), state)) {
                return Decision::Retry;
            }
        }
        let claims = Claims::of(self.group, login, &verdict, state);
        let Some((label, reason)) = claims.obstacle(probed) else { return verdict.decision };
        self.counters.add("session_refused", label);
        self.counters.refuse_session(
            claims.account(),
            login.application.line(),
            None,
            &reason,
            state,
        );
        Decision::InUse
    }

    /// Queues a decision for its transport, and remembers that of an IPoE host.
    fn announce(&mut self, application: Application, decision: Decision, now: Tick) {
        let applicant = application.applicant();
        self.decisions.push((applicant, decision.clone()));
        if !matches!(applicant, Applicant::Host(_)) {
            return;
        }
        let until = match &decision {
            Decision::Admit(Some(grant)) if grant.is_rejected() => now + REFUSED_FOR,
            Decision::Admit(_) => now + ADMITTED_FOR,
            Decision::Reject { .. } | Decision::InUse => now + REFUSED_FOR,
            Decision::Retry | Decision::Unanswered => return,
        };
        if self.remembered.len() >= REMEMBERED_MAX
            && let Some((_, oldest)) = self.remembered.pop_first()
        {
            self.stages.remove(&oldest);
        }
        self.remembered.insert((until, applicant));
        self.stages.insert(applicant, Stage::Decided { agent: application.agent, decision, until });
    }

    /// Forgets an applicant's login or decision, and cancels its request.
    pub(super) fn withdraw(&mut self, out: &mut Vec<Output>, applicant: Applicant) {
        match self.stages.remove(&applicant) {
            Some(Stage::Asking { number, login }) => {
                self.on_request_closed(&login);
                out.push(Output::CancelLogin(LoginId { applicant, number }));
            }
            Some(Stage::Decided { until, .. }) => {
                self.remembered.remove(&(until, applicant));
            }
            Some(Stage::Displacing { .. }) | None => {}
        }
    }

    /// Returns whether an applicant waits for its decision.
    pub(super) fn is_deciding(&self, applicant: Applicant) -> bool {
        matches!(self.stages.get(&applicant), Some(Stage::Asking { .. } | Stage::Displacing { .. }))
    }

    /// Returns the remembered grant of an IPoE host.
    pub(super) fn grant_of(&self, host: Attachment) -> Option<Arc<Grant>> {
        match self.stages.get(&Applicant::Host(host))? {
            Stage::Decided { decision: Decision::Admit(grant), .. } => grant.clone(),
            Stage::Asking { .. } | Stage::Displacing { .. } | Stage::Decided { .. } => None,
        }
    }

    /// Returns the access line for which an IPoE host has logged in.
    pub(super) fn line_of(&self, host: Attachment) -> Option<&AgentIds> {
        self.stages.get(&Applicant::Host(host)).map(Stage::agent)
    }

    /// Removes a new session's Acct-Session-Id from the remembered grant, so that a second session gets another ID.
    pub(super) fn on_up(&mut self, out: &mut Vec<Output>, session: &Session) {
        // The host's next start must be a new login, which probes the holder of its prefix again.
        if session.marks.missing_prefix.is_some() {
            return self.withdraw(out, Applicant::Host(session.attachment));
        }
        if session.marks.early_id.is_some()
            && let Some(Stage::Decided { decision: Decision::Admit(Some(grant)), .. }) =
                self.stages.get_mut(&Applicant::Host(session.attachment))
        {
            Arc::make_mut(grant).authorisation.identity.early_id = None;
        }
    }

    /// Starts the accounting of a session whose login has not. This does not wait for the periodic check, which would
    /// miss a short session.
    pub(super) fn account(&self, out: &mut Vec<Output>, session: &Session, state: &State) {
        if let Some(op) = start_accounting(session, &self.radius, state) {
            out.push(Output::Propose { pending: Pending::Nothing, op });
        }
    }

    /// Probes a session for which no login waits here.
    pub(super) fn probe(&mut self, session: SessionId, on_silence: OnSilence, now: Tick) {
        self.probes.start(session, on_silence, now);
    }

    /// Stops waiting for a session of another group that no node can probe.
    pub(super) fn on_unreachable(&mut self, session: SessionId) {
        for stage in self.stages.values_mut() {
            if let Stage::Displacing { probed, .. } = stage {
                probed.retain(|id| *id != session);
            }
        }
        self.probes.end_round(session);
    }

    /// Notes that a session's host has sent something.
    pub(super) fn on_heard(&mut self, session: SessionId) {
        self.probes.on_heard(session);
    }

    pub(super) fn on_down(&mut self, session: SessionId) {
        self.probes.end_round(session);
    }

    /// Ends the sessions that have stayed silent, and continues the logins that have waited for them. Returns the
    /// sessions that their transports must probe now.
    pub(super) fn on_time(
        &mut self,
        out: &mut Vec<Output>,
        state: &State,
        now: Tick,
    ) -> Vec<SessionId> {
        let due = self.probes.on_time(out, state, now);
        for applicant in self.probes.take_released() {
            let Some(Stage::Displacing { probed, .. }) = self.stages.get(&applicant) else {
                continue;
            };
            if probed.iter().any(|id| self.probes.is_awaited(*id, applicant)) {
                continue;
            }
            if let Some(Stage::Displacing { login, verdict, probed }) =
                self.stages.remove(&applicant)
            {
                let decision = self.conclude(&login, verdict, &probed, state);
                self.announce(login.application, decision, now);
            }
        }
        due
    }

    pub(super) fn deadline(&self) -> Option<Tick> {
        self.probes.deadline()
    }

    /// Takes the decisions that [`Self::apply`] has left open.
    pub(super) fn take_decisions(&mut self) -> Vec<(Applicant, Decision)> {
        std::mem::take(&mut self.decisions)
    }
}

/// Returns whether a login from the line `known` also holds for a message from the line `now`. The same MAC address on
/// another line may belong to another customer, and RADIUS may decide otherwise once it is told the line.
pub(super) fn holds_for(known: &AgentIds, now: &AgentIds) -> bool {
    now.circuit_id.is_empty() || now.circuit_id == known.circuit_id
}

/// Returns whether the user has an ended session whose Stop still waits for its final counters, as after a failover.
/// RADIUS considers it active.
fn has_unsent_stop(username: &str, state: &State) -> bool {
    let name = fold_name(username);
    state.uncounted().take(ENDED_SCAN_MAX).any(|record| fold_name(&record.session.username) == name)
}
