//! Tries the RADIUS replies that another gateway has got. No I/O.
//!
//! Each reply takes the way of a real one: through admission, and into a copy of the state that has no other session.

mod coa;
mod requests;

use super::admission::{Admission, Decision};
use super::carrier::Carrier;
use super::engine::{Output, Shared};
use super::login::{Grant, LoginOutcome, lacking_ipv6};
use super::ppp::PppLogin;
use crate::radius::{accept, dynamic};
use ::radius::{Answer, BadValue, Code, Packet, Problem, attr};
use context::settings::{Running, running};
use model::{AgentIds, Attachment, GroupId, Session, Tick};
use raft_store::{OpReply, SessionLimits, State};
use status::rehearsal::{
    CapturedExchange, CapturedLogin, LoginKind, RehearsalResponse, RehearsedOutcome,
    RehearsedResult,
};
use std::sync::Arc;

/// Returns the outcomes of `exchanges` in a state without sessions.
///
/// # Errors
/// The index of an exchange with a malformed packet.
pub fn rehearse(
    group: GroupId,
    exchanges: &[CapturedExchange],
    state: &State,
) -> Result<RehearsalResponse, usize> {
    let mut rehearsal = Rehearsal::new(group, state);
    for (index, exchange) in exchanges.iter().enumerate() {
        let CapturedExchange { login, reply, coa, .. } = exchange;
        rehearsal.check_coa_path(exchange);
        let reply = reply.as_deref().map(|text| decode(text).ok_or(index)).transpose()?;
        let outcome = match coa {
            Some(text) => rehearsal.coa(login, reply, &decode(text).ok_or(index)?),
            None => {
                let reply = reply.ok_or(index)?;
                rehearsal.check_signature(login, &reply);
                rehearsal.log_in(login, &reply).0
            }
        };
        rehearsal.response.outcomes.push(outcome);
    }
    Ok(rehearsal.response)
}

fn decode(text: &str) -> Option<Packet> {
    Packet::decode(&hex::decode(text).ok()?).ok()
}

/// A session, and the state in which it is the only one.
type Started = (Arc<Session>, State);

struct Rehearsal<'a> {
    group: GroupId,
    state: &'a State,
    settings: Arc<Running>,
    /// The meanings of attributes, and the rest of what reading a CoA needs.
    radius: ::radius::coa::Config,
    admission: Admission,
    response: RehearsalResponse,
    /// Whether the reply to the present login names a pool that does not fit.
    lacks_pool: bool,
}

fn add_once(texts: &mut Vec<String>, text: &str) {
    if !texts.iter().any(|known| known == text) {
        texts.push(text.to_owned());
    }
}

/// Lists the attributes that have no effect.
fn add_problems(outcome: &mut RehearsedOutcome, problems: Vec<Problem>) {
    for Problem { attribute, value, why } in problems {
        outcome.ignores_filter |= why == BadValue::NoAlias;
        // The rates beside a priority do apply, so the attribute cannot be set to `ignore`.
        if why == BadValue::Priority {
            add_once(&mut outcome.remarks, &format!("{attribute}: {why}"));
        } else {
            add_once(&mut outcome.problems, &format!("{attribute} = {value}: {why}"));
        }
    }
}

fn set_terms(outcome: &mut RehearsedOutcome, session: &Session) {
    outcome.result = match session.effective.restriction {
        Some(_) => RehearsedResult::Restricted,
        None => RehearsedResult::Online,
    };
    outcome.rate_down = session.effective.rate.down_bps;
    outcome.rate_up = session.effective.rate.up_bps;
    outcome.plan.clone_from(&session.effective.plan);
    outcome.pool = Some(session.pool.clone());
    outcome.filters = session.radius_filters().to_vec();
    for value in &session.effective.unusable {
        add_once(&mut outcome.remarks, &status::unusable::advice(value));
    }
}

/// Says where a session would be online, but its addresses might not work.
fn add_address_problems(
    outcome: &mut RehearsedOutcome,
    session: &Session,
    grant: &Grant,
    state: &State,
) {
    let Some(pool) = state.pool(&session.pool) else { return };
    if !pool.contains(session.address) {
        if pool.nat.is_some() && model::private_block(session.address).is_some() {
            outcome
                .problems
                .push("its private address is outside the pools, and so gets no CGNAT".to_owned());
        } else {
            outcome
                .remarks
                .push("its address is outside the pools: route it to the group".to_owned());
        }
    }
    if !session.effective.routes.is_empty() {
        outcome.remarks.push("it has a routed network: route that to the group".to_owned());
    }
    let is_shared = state.group(session.group).is_some_and(|group| group.shares_pool(pool));
    if is_shared && grant.address.is_none() {
        outcome.problems.push(
            "its pool lacks `beside`, so the old gateway may assign the same address".to_owned(),
        );
    }
}

impl<'a> Rehearsal<'a> {
    fn new(group: GroupId, state: &'a State) -> Self {
        let shared = Shared {
            counters: Arc::default(),
            pending_hosts: Arc::default(),
            mtu: super::ETHERNET_MTU,
            core_mtu: super::ETHERNET_MTU,
            packets_sent: Arc::new(|_| None),
        };
        let settings = running(state);
        let rows = settings.config.radius.attributes.values();
        let mapped_attributes = rows.map(|row| row.attribute.clone()).collect();
        Self {
            group,
            state,
            radius: dynamic::server_config(&settings.config.radius, state),
            admission: Admission::new(group, state, &shared),
            response: RehearsalResponse { mapped_attributes, ..RehearsalResponse::default() },
            settings,
            lacks_pool: false,
        }
    }

    /// Reports replies that would be dropped for lack of a Message-Authenticator.
    fn check_signature(&mut self, login: &CapturedLogin, reply: &Packet) {
        let is_signed = reply.attributes.get(attr::MESSAGE_AUTHENTICATOR).is_some();
        if is_signed || self.settings.config.radius.authentication.unsigned_answers {
            return;
        }
        if login.is_signed {
            let text = "Replies without a Message-Authenticator are dropped. Update the server, or set radius.authentication.unsigned_answers.";
            add_once(&mut self.response.problems, text);
        } else {
            // Some servers sign only their replies to signed requests.
            let text = "Some replies have no Message-Authenticator. Check with `bngctl radius test` that those to Tandem have one.";
            add_once(&mut self.response.notes, text);
        }
    }

    /// Returns the outcome of a login, and its session if it gets one.
    fn log_in(
        &mut self,
        login: &CapturedLogin,
        reply: &Packet,
    ) -> (RehearsedOutcome, Option<Started>) {
        let mut outcome = RehearsedOutcome::default();
        self.lacks_pool = false;
        let host = requests::host(login, self.group, self.state);
        let started = match self.admit(login, host, reply, &mut outcome) {
            Ok(Some(grant)) => self.start(login, host, &grant, &mut outcome),
            Ok(None) => {
                outcome.result = RehearsedResult::Offline;
                return (outcome, None);
            }
            Err(reason) => Err(reason),
        };
        match started {
            Ok(started) => {
                set_terms(&mut outcome, &started.0);
                (outcome, Some(started))
            }
            Err(reason) => {
                // A pool that does not fit is the attribute's own problem. Other attributes need not be the cause.
                if !self.lacks_pool {
                    outcome.problems.insert(0, reason);
                }
                (outcome, None)
            }
        }
    }

    /// Returns the grant of a login, `None` if RADIUS rejects it, or why it is refused here.
    fn admit(
        &mut self,
        login: &CapturedLogin,
        host: Attachment,
        reply: &Packet,
        outcome: &mut RehearsedOutcome,
    ) -> Result<Option<Arc<Grant>>, String> {
        let state = self.state;
        let is_accept = reply.code == Code::AccessAccept;
        let application = requests::application(login, host, self.group, state)?;
        let applicant = application.applicant();
        let mut outputs = Vec::new();
        let at_once = self.admission.apply(&mut outputs, application, state, Tick::ZERO);
        let Some(Output::Login { id, request }) = outputs.pop() else {
            return match at_once {
                Some(Decision::Reject { label: status::refusal::SUSPENDED, .. }) if !is_accept => {
                    Ok(None)
                }
                Some(Decision::Reject { label: status::refusal::SUSPENDED, .. }) => {
                    Err("RADIUS accepts a customer who is suspended here".to_owned())
                }
                Some(_) | None => Err(requests::why_not_asked(login.kind).to_owned()),
            };
        };
        requests::compare(login, &request, &mut self.response.differences);

        let answer = match Answer::read(Code::AccessRequest, reply, &self.radius.table) {
            Some(Answer::Accept(accept)) => {
                let (answer, problems) = accept::outcome(*accept, &request, state);
                self.lacks_pool = problems.iter().any(|problem| problem.why == BadValue::NoPool);
                add_problems(outcome, problems);
                answer
            }
            Some(_) | None => {
                LoginOutcome::Rejected { message: "Service-Type is not Framed".to_owned() }
            }
        };
        self.admission.on_login(id, answer, state, Tick::ZERO);
        let decision = self.admission.take_decisions().pop();
        // The decision for a DHCP client is remembered, and the next reply may be for the same client.
        self.admission.withdraw(&mut outputs, applicant);
        match decision {
            Some((_, Decision::Admit(Some(grant)))) => Ok(Some(grant)),
            _ if !is_accept => Ok(None),
            Some((_, Decision::Reject { message, .. })) => Err(message),
            Some(_) | None => Err("its address is not available".to_owned()),
        }
    }

    /// Starts the session of an admitted login.
    fn start(
        &self,
        login: &CapturedLogin,
        host: Attachment,
        grant: &Arc<Grant>,
        outcome: &mut RehearsedOutcome,
    ) -> Result<Started, String> {
        let op = match login.kind {
            LoginKind::Dhcp => super::dhcp::first_lease(self.group, host, grant, self.state)?,
            LoginKind::Ppp => {
                let carrier = Carrier::Pppoe { to: host, s_tag: false, sid: requests::SID };
                // RouterOS puts the service name into Called-Station-Id.
                let admitted = PppLogin::admitted(login.called_station_id.clone(), grant.clone());
                let link = requests::link(login);
                let limits = SessionLimits::default();
                admitted.session(self.group, carrier, link, AgentIds::default(), limits, self.state)
            }
        };
        let mut state = self.state.clone();
        let session = match state.try_session_op(self.group, op) {
            OpReply::Session(session) => session,
            OpReply::Refused(refusal) => return Err(refusal.to_string()),
            OpReply::Done => return Err("no session has started".to_owned()),
        };

        // These texts name no network, so that equal cases are counted together.
        if grant.ipv6.as_ref().is_some_and(|wish| !lacking_ipv6(wish, &session).is_empty()) {
            outcome.problems.push("its IPv6 address or prefix does not fit its pool".to_owned());
        }
        if !session.effective.withheld_routes.is_empty() {
            outcome.problems.push("its Framed-Route overlaps a network of the cluster".to_owned());
        }
        add_address_problems(outcome, &session, grant, &state);
        Ok((session, state))
    }
}
