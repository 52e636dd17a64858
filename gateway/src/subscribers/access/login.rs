//! Logins of subscribers, PPPoE and IPoE: checked against the cluster's own users, or by a RADIUS server. No I/O: a question leaves as an
//! output, and its answer comes back.

use super::engine::EventCounters;
use super::refused::Refused;
use crate::settings::users::is_suspended;
use crate::settings::users::{account, is_known};
use api::types::config::{LoginOrder, RadiusConfig};
use model::{
    AgentIds, Attachment, Authorisation, DownReason, GroupId, GroupService, Ipv6Use, Ipv6Wish,
    Rate, Session,
};
use ppp::{AuthOutcome, Credentials, Event, LinkParameters};
use raft_store::{LEVEL_ACCESS, LEVEL_CUSTOMERS, PppoeUp, SessionLimits, SessionOp, State};
use std::net::Ipv4Addr;
use std::sync::Arc;
use tracing::warn;

/// Smallest MTU that a login can ask for, in octets: every host takes that much (RFC 791 §3.1).
const MTU_MIN: u16 = 576;

/// Why a customer stays out whom an operator has suspended.
pub(super) const SUSPENDED: &str = "suspended";

/// What to tell of a server's refusal.
pub(super) fn refusal(message: &str) -> String {
    match message {
        "" => "refused by RADIUS".to_owned(),
        message => format!("refused by RADIUS: {message}"),
    }
}

/// Names a question to a RADIUS server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LoginId {
    /// The PPPoE SESSION_ID of the link that waits; 0 for a DHCP client.
    pub sid: u16,
    /// Tells it from earlier questions for the same SESSION_ID.
    pub(super) number: u64,
}

/// A question to a RADIUS server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginRequest {
    /// What the subscriber has shown.
    pub credentials: Credentials,
    /// Where it is attached.
    pub attachment: Attachment,
    /// How it comes in.
    pub service: GroupService,
    /// What the access network says of its line.
    pub agent: AgentIds,
    /// The names by which accounting will know the session.
    pub names: Authorisation,
}

/// What became of a question.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoginOutcome {
    /// The subscriber may come in.
    Accepted(Box<Grant>),
    /// It may not.
    Rejected {
        /// Text for the subscriber.
        message: String,
    },
    /// No server has answered.
    Silence,
}

/// What a login gives. The pool decides on what is `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Grant {
    /// Text for the subscriber; of MS-CHAPv2, the proof that it waits for.
    pub message: String,
    /// What the session remembers.
    pub authorisation: Authorisation,
    /// Rate towards the subscriber.
    pub down_bps: Option<u64>,
    /// Rate from the subscriber.
    pub up_bps: Option<u64>,
    /// Exactly this address.
    pub address: Option<Ipv4Addr>,
    /// This pool.
    pub pool: Option<String>,
    /// Its part of IPv6.
    pub ipv6: Option<Ipv6Wish>,
    /// Most octets of a packet to the subscriber.
    pub mtu: Option<u16>,
}

impl Grant {
    /// The rates, if any is given; the other one is then that of the pool.
    pub(super) fn rate(
        &self,
        group: GroupId,
        service: GroupService,
        state: &State,
    ) -> Option<Rate> {
        if (self.down_bps, self.up_bps) == (None, None) {
            return None;
        }
        let mut pools = state.pools_of(group, service);
        let pool = pools.find(|pool| self.pool.as_ref().is_none_or(|name| *name == pool.name));
        let usual = pool.map(|pool| pool.rate).unwrap_or_default();
        Some(Rate {
            down_bps: self.down_bps.unwrap_or(usual.down_bps),
            up_bps: self.up_bps.unwrap_or(usual.up_bps),
        })
    }
}

/// A question that is open.
struct Question {
    id: LoginId,
    credentials: Credentials,
    names: Authorisation,
}

/// The login of one link.
#[derive(Default)]
pub(super) struct Login {
    question: Option<Box<Question>>,
    given: Option<Box<Grant>>,
    /// What the session that is on its way shall have of IPv6.
    pub(super) wish: Option<Ipv6Wish>,
    /// Whose it is.
    pub(super) user: Option<String>,
    /// The address that it shall have.
    pub(super) address: Option<Ipv4Addr>,
}

impl Login {
    /// The question that nobody waits for any more when the link is over.
    pub(super) fn open(&self) -> Option<LoginId> {
        self.question.as_ref().map(|question| question.id)
    }

    /// The user that a server is being asked about.
    pub(super) fn asked(&self) -> Option<&str> {
        self.question.as_ref().map(|question| question.credentials.username())
    }

    /// The change that brings a session up as its login says.
    pub(super) fn session(
        &mut self,
        group: GroupId,
        attachment: Attachment,
        sid: u16,
        link: LinkParameters,
        line: (AgentIds, SessionLimits),
        state: &State,
    ) -> SessionOp {
        let given = self.given.take().map(|given| *given).unwrap_or_default();
        let has_level = state.level() >= LEVEL_ACCESS;
        let (agent, limits) = if has_level { line } else { Default::default() };
        self.wish = given.ipv6.clone();
        self.user = Some(link.username.clone());
        self.address = given.address;
        let remembers = has_level && given.authorisation != Authorisation::default();
        SessionOp::PppoeUp(PppoeUp {
            attachment,
            sid,
            username: link.username,
            local_magic: link.local_magic,
            peer_magic: link.peer_magic,
            mtu: given.mtu.map_or(link.mtu, |mtu| mtu.max(MTU_MIN).min(link.mtu)),
            mru: link.mru,
            rate: given.rate(group, GroupService::Pppoe, state),
            address: given.address,
            pool: given.pool,
            agent,
            limits,
            authorisation: remembers.then(|| Box::new(given.authorisation)),
            ipv6: given.ipv6.filter(|_| has_level).map(Box::new),
        })
    }
}

/// What follows from credentials.
pub(super) enum Step {
    /// The answer is known.
    Decided(AuthOutcome),
    /// A RADIUS server has to be asked.
    Ask(LoginId, Box<LoginRequest>),
}

/// Says what a login gives of IPv6 and its session has not got: IPv4 goes on without it.
pub(super) fn tell_unfit(wish: Option<&Ipv6Wish>, session: &Session) {
    let Some(wish) = wish else { return };
    let has = |purpose| session.ipv6.as_ref().and_then(|ipv6| ipv6.get(purpose));
    let wanted = Ipv6Use::ALL.into_iter().filter_map(|purpose| Some((purpose, wish.get(purpose)?)));
    let lacks: Vec<String> = wanted
        .filter(|(purpose, net)| has(*purpose) != Some(*net))
        .map(|(_, net)| net.to_string())
        .collect();
    let pool = wish
        .pool
        .as_ref()
        .filter(|pool| session.ipv6.as_ref().is_none_or(|ipv6| ipv6.pool != **pool));
    if !lacks.is_empty() || pool.is_some() {
        let (user, mac, address) = (&session.username, session.attachment.mac, session.address);
        let (line, lacks) = (session.attachment.line(), lacks.join(" "));
        warn!(event = "TANDEM-IPV6-UNFIT", user, %mac, %line, %address, lacks, pool, "IPv6 of a login does not fit its pool; the session goes on without it");
    }
}

/// Decides by the settings whether the cluster's own users count or a RADIUS server, and notes who is refused.
pub(super) struct LoginChecker {
    cfg: RadiusConfig,
    counters: Arc<EventCounters>,
    group: GroupId,
    /// Whether a host that logs in anew takes the place of its former session.
    gives_way: bool,
    asked: u64,
}

impl LoginChecker {
    /// With the settings as they are now.
    pub(super) fn new(
        cfg: RadiusConfig,
        counters: Arc<EventCounters>,
        group: GroupId,
        gives_way: bool,
    ) -> Self {
        Self { cfg, counters, group, gives_way, asked: 0 }
    }

    /// What accounting calls a session that comes up now.
    pub(super) fn names(
        &self,
        username: &str,
        (host, agent): (&Attachment, &AgentIds),
        state: &State,
    ) -> Authorisation {
        let nas_port = || state.free_nas_port(self.group, host, agent, self.gives_way);
        Authorisation {
            nas_port: (state.level() >= LEVEL_CUSTOMERS).then(nas_port),
            username: username.to_owned(),
            nas_address: self.cfg.nas_address(),
            nas_identifier: self.cfg.nas_identifier(state.cluster_id()),
            is_accounted: !self.cfg.accounting.servers.is_empty(),
            ..Authorisation::default()
        }
    }

    /// Notes that somebody is not let in; whether that is news.
    pub(super) fn refuse(
        &self,
        username: &str,
        (host, agent): (&Attachment, &AgentIds),
        reason: &str,
        state: &State,
    ) -> bool {
        self.counters.refused.note(Refused::new(username, host, agent, reason, state.time()))
    }

    /// Whether an operator keeps somebody out, which is noted.
    pub(super) fn keeps_out(
        &self,
        username: &str,
        from: (&Attachment, &AgentIds),
        state: &State,
    ) -> bool {
        let is_out = is_suspended(state, username);
        if is_out {
            self.refuse(username, from, SUSPENDED, state);
        }
        is_out
    }

    /// The name of a new question.
    pub(super) fn question(&mut self, sid: u16) -> LoginId {
        self.asked += 1;
        LoginId { sid, number: self.asked }
    }

    /// Takes what a subscriber shows on a link, with what the access network says of its line. `known` is what an
    /// earlier login gave the same session.
    pub(super) fn receive(
        &mut self,
        login: &mut Login,
        (sid, attachment, agent): (u16, Attachment, &AgentIds),
        known: Option<&Authorisation>,
        credentials: Credentials,
        state: &State,
    ) -> Step {
        let username = credentials.username();
        let from = (&attachment, agent);
        if self.keeps_out(username, from, state) {
            self.counters.add("auth", SUSPENDED);
            return Step::Decided(AuthOutcome::Rejected { message: SUSPENDED.to_owned() });
        }
        let names = known.cloned().unwrap_or_else(|| self.names(username, from, state));
        let asks = match self.cfg.login {
            LoginOrder::Local => false,
            LoginOrder::Radius | LoginOrder::RadiusThenLocal => true,
            LoginOrder::LocalThenRadius => !is_known(state, username),
        };
        if !asks {
            return Step::Decided(self.check(login, &credentials, names, from, state));
        }
        let id = self.question(sid);
        let (agent, service) = (agent.clone(), GroupService::Pppoe);
        let request = LoginRequest { credentials, attachment, service, agent, names };
        let LoginRequest { credentials, names, .. } = request.clone();
        login.question = Some(Box::new(Question { id, credentials, names }));
        Step::Ask(id, Box::new(request))
    }

    /// Takes the answer to a question; `None` when nobody waits for it.
    pub(super) fn answer(
        &self,
        login: &mut Login,
        from: (&Attachment, &AgentIds),
        id: LoginId,
        outcome: LoginOutcome,
        state: &State,
    ) -> Option<Event<'static>> {
        let question = login.question.take_if(|question| question.id == id)?;
        Some(Event::Auth(match outcome {
            LoginOutcome::Accepted(grant) => {
                self.counters.add("auth", "radius_accepted");
                let message = grant.message.clone();
                login.given = Some(grant);
                AuthOutcome::Accepted { message }
            }
            LoginOutcome::Rejected { message } => {
                self.counters.add("auth", "radius_rejected");
                let username = question.credentials.username();
                self.refuse(username, from, &refusal(&message), state);
                AuthOutcome::Rejected { message }
            }
            LoginOutcome::Silence => {
                self.counters.add("auth", "radius_silent");
                if self.cfg.login != LoginOrder::RadiusThenLocal {
                    let username = question.credentials.username();
                    self.refuse(username, from, "no RADIUS server answers", state);
                    // No word on the password: routers that hear that theirs is wrong stop dialling. RFC 1994 §4.2.
                    return Some(Event::Close(DownReason::NegotiationFailed));
                }
                let Question { credentials, names, .. } = *question;
                self.check(login, &credentials, names, from, state)
            }
        }))
    }

    /// Checks against the cluster's own users.
    fn check(
        &self,
        login: &mut Login,
        credentials: &Credentials,
        names: Authorisation,
        from: (&Attachment, &AgentIds),
        state: &State,
    ) -> AuthOutcome {
        let username = credentials.username();
        let account = account(state, username, state.time());
        let outcome = credentials.check(account.as_ref().map(|a| a.password.expose()));
        if matches!(outcome, AuthOutcome::Rejected { .. }) {
            let why = match account {
                Some(_) => "wrong password",
                None if is_known(state, username) => "not active, or expired",
                None => "unknown user",
            };
            self.refuse(username, from, why, state);
            self.counters.add("auth", "rejected");
        } else if names.is_accounted || !self.cfg.coa.senders.is_empty() {
            login.given = Some(Box::new(Grant { authorisation: names, ..Grant::default() }));
        }
        outcome
    }
}
