//! Subscriber authentication for PPPoE and IPoE, against local users or RADIUS. No I/O: RADIUS requests leave as
//! outputs and return as outcomes.
//!
//! A *link* is one PPP connection, over PPPoE or L2TP. An `Authorisation` called `names` holds only the identifiers for
//! RADIUS, such as User-Name and NAS-Port, before a server has added attributes. A customer who is *suspended* in the
//! cluster's records is refused whatever RADIUS says. If so configured, a rejected subscriber is admitted to the
//! *walled garden*, which reaches only a few destinations such as a payment portal.

use super::carrier::{Carrier, LinkId};
use super::events::EventCounters;
use super::refused::Refused;
use config::{LoginOrder, OnReject, RadiusConfig, RadiusFormats, TemplateValues};
use context::settings::users::{account, is_known, is_suspended};
use model::{
    AgentIds, Attachment, Authorisation, DownReason, EarlyId, GroupId, GroupService, Ipv6Request,
    Ipv6Use, LoginResult, Rate, Session, StationIds, Terms,
};
use ppp::{AuthOutcome, Credentials, Event, LinkParameters};
use raft_store::{PppoeUp, SessionLimits, SessionOp, State};
use std::net::Ipv4Addr;
use std::sync::Arc;
use tracing::warn;

/// Smallest MTU that RADIUS can set, in bytes. Every host accepts this size (RFC 791 §3.1).
const MTU_MIN: u16 = 576;

/// Starts the name of a PPPoE session that RADIUS has rejected.
const UNAUTHENTICATED: &str = "unauthenticated:";
/// The size limit of User-Name.
const USERNAME_BYTES_MAX: usize = 253;

/// Refusal reason for a suspended customer.
pub(super) const SUSPENDED: &str = status::refusal::SUSPENDED;

/// Returns the refusal reason for an Access-Reject with this Reply-Message.
pub(super) fn refusal(message: &str) -> String {
    match message {
        "" => status::refusal::RADIUS_REJECT.to_owned(),
        message => format!("{}: {message}", status::refusal::RADIUS_REJECT),
    }
}

/// Returns the identifiers for a rejected subscriber's session. That session must get nothing of the customer whose
/// name the subscriber claims.
pub(super) fn unauthenticated(claimed: &str, names: &Authorisation) -> Authorisation {
    let mut username = format!("{UNAUTHENTICATED}{claimed}");
    username.truncate(username.floor_char_boundary(USERNAME_BYTES_MAX));
    Authorisation { username, is_accounted: false, ..names.clone() }
}

/// A subscriber's host and access line.
#[derive(Clone, Copy, Debug)]
pub(super) struct HostLine<'a> {
    /// Port, VLANs and MAC address.
    pub(super) host: &'a Attachment,
    /// Circuit ID and remote ID.
    pub(super) agent: &'a AgentIds,
}

/// A link's line IDs and the session limits that apply to it.
#[derive(Debug, Default)]
pub(super) struct LineLimits {
    pub(super) agent: AgentIds,
    pub(super) limits: SessionLimits,
}

/// The origin of a login request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Requester {
    /// A DHCP client or an IPv6 host.
    Host,
    Link(LinkId),
    /// A host that has sent its first packet.
    FirstPacket,
}

/// Identifies a RADIUS login request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LoginId {
    pub(super) requester: Requester,
    /// Distinguishes the request from the requester's earlier requests.
    pub(super) number: u64,
}

/// A RADIUS login request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginRequest {
    /// The subscriber's credentials.
    pub credentials: Credentials,
    /// Where it is attached.
    pub attachment: Attachment,
    /// The group that serves it.
    pub group: GroupId,
    /// The access type.
    pub service: GroupService,
    /// The circuit ID and remote ID of its access line.
    pub agent: AgentIds,
    /// The identifiers that accounting will use for the session.
    pub names: Authorisation,
    /// The address of a host that logs in at its first packet.
    pub address: Option<Ipv4Addr>,
}

/// The outcome of a RADIUS login request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoginOutcome {
    /// Access-Accept.
    Accepted(Box<Grant>),
    /// Access-Reject.
    Rejected {
        /// Text for the subscriber.
        message: String,
    },
    /// No server responded.
    Timeout,
}

/// The attributes granted by a login. Fields that are `None` default to the pool's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Grant {
    /// Text for the subscriber; for MS-CHAPv2, the authenticator response.
    pub message: String,
    /// The attributes stored in the session.
    pub authorisation: Authorisation,
    /// Whether the server has returned a User-Name.
    pub is_named: bool,
    /// Download rate that becomes the session's own. From cluster level 11 the authorisation has the server's rates.
    pub down_bps: Option<u64>,
    /// The same for the upload.
    pub up_bps: Option<u64>,
    /// The assigned address.
    pub address: Option<Ipv4Addr>,
    /// The assigned pool.
    pub pool: Option<String>,
    /// The assigned IPv6 pool, address and prefixes.
    pub ipv6: Option<Ipv6Request>,
    /// MTU towards the subscriber, in bytes.
    pub mtu: Option<u16>,
}

impl Grant {
    /// Returns whether the session has an address that only RADIUS can have assigned, and this accept assigns none.
    pub(super) fn withdraws_address(&self, session: &Session, state: &State) -> bool {
        if self.address.is_some() || self.authorisation.terms.result != LoginResult::Accepted {
            return false;
        }
        let Some(pool) = state.pool(&session.pool) else { return false };
        let is_from_pool =
            pool.contains(session.address) || pool.reservations.contains_key(&session.address);
        !is_from_pool && state.reserved_for(session.address).is_none()
    }

    /// Returns the granted rates, if any. A missing direction defaults to the rate of the granted plan, or of the pool.
    pub(super) fn rate(
        &self,
        group: GroupId,
        service: GroupService,
        state: &State,
    ) -> Option<Rate> {
        if self.down_bps.is_none() && self.up_bps.is_none() {
            return None;
        }
        let pools = state.pools_for((group, service), self.pool.as_deref(), Default::default());
        let pool_rate = pools.first().map(|pool| pool.rate).unwrap_or_default();
        let default = state
            .named_plan(Some(&self.authorisation), None)
            .map_or(pool_rate, |plan| plan.rate(pool_rate));
        Some(Rate {
            down_bps: self.down_bps.unwrap_or(default.down_bps),
            up_bps: self.up_bps.unwrap_or(default.up_bps),
        })
    }
}

/// An outstanding RADIUS request.
struct PendingRequest {
    id: LoginId,
    credentials: Credentials,
    names: Authorisation,
    /// Whether this is a first login, and not the reauthentication of a session that has an authorisation.
    is_new: bool,
}

/// The login state of one PPP link.
#[derive(Default)]
pub(super) struct Login {
    pending: Option<Box<PendingRequest>>,
    granted: Option<Box<Grant>>,
    /// The IPv6 assignment requested for the pending session.
    pub(super) wish: Option<Ipv6Request>,
    /// The username of the pending session.
    pub(super) user: Option<String>,
    /// The address requested for the pending session.
    pub(super) address: Option<Ipv4Addr>,
    /// The PPPoE service name that the host asked for.
    pub(super) service_name: String,
}

impl Login {
    /// Starts the login of a host that asked for this PPPoE service.
    pub(super) fn for_service(name: &[u8]) -> Self {
        Self { service_name: String::from_utf8_lossy(name).into_owned(), ..Self::default() }
    }

    /// Returns the outstanding request, to cancel it when the link closes.
    pub(super) fn pending_id(&self) -> Option<LoginId> {
        self.pending.as_ref().map(|pending| pending.id)
    }

    /// Returns the username of the outstanding request.
    pub(super) fn pending_username(&self) -> Option<&str> {
        self.pending.as_ref().map(|pending| pending.credentials.username())
    }

    /// Takes the grant of a link that has a session already.
    pub(super) fn take_grant(&mut self) -> Option<Grant> {
        self.granted.take().map(|granted| *granted)
    }

    /// Builds the operation that creates the session, and consumes the grant. A local login may have no grant, and then
    /// gets the defaults of its customer and pool.
    pub(super) fn session(
        &mut self,
        group: GroupId,
        carrier: Carrier,
        link: LinkParameters,
        line: LineLimits,
        state: &State,
    ) -> SessionOp {
        let granted = self.take_grant().unwrap_or_default();
        let LineLimits { agent, limits } = line;
        // These are kept for the log, in case the session is refused or does not get what it requested.
        self.wish = granted.ipv6.clone();
        self.user = Some(link.username.clone());
        self.address = granted.address;

        // A local login without accounting or CoA has no authorisation to store.
        let stores_authorisation = granted.authorisation != Authorisation::default();
        let is_rejected = granted.authorisation.terms.result == LoginResult::Rejected;
        // A rejected subscriber must not get the name that it claims. A subscriber without a name may be known to the
        // server by its line alone.
        let username = if is_rejected || link.username.is_empty() {
            granted.authorisation.username.clone()
        } else {
            link.username
        };
        // The service name only serves to select a pool. So it is stored only if a pool has it, and in that pool's
        // spelling.
        let service_name = state
            .pools_of(group, GroupService::Pppoe)
            .flat_map(|pool| &pool.options.service_names)
            .find(|name| name.eq_ignore_ascii_case(&self.service_name))
            .cloned()
            .unwrap_or_default();
        // RADIUS can only lower the negotiated MTU, because the peer accepts nothing larger.
        let mtu = match granted.mtu {
            Some(mtu) => mtu.max(MTU_MIN).min(link.mtu),
            None => link.mtu,
        };
        let (sid, limits) = match carrier.link() {
            LinkId::Pppoe { sid } => (sid, limits),
            // An L2TP call has no PPPoE session ID, hence 0. Each call is a host and a line of its own, so it has one
            // session and needs no limit per line (0 is unlimited).
            LinkId::L2tp(_) => (0, SessionLimits { per_host: 1, per_line: 0, ..limits }),
        };

        SessionOp::PppoeUp(PppoeUp {
            attachment: carrier.attachment(),
            sid,
            service_name,
            username,
            local_magic: link.local_magic,
            peer_magic: link.peer_magic,
            mtu,
            mru: link.mru,
            rate: granted.rate(group, GroupService::Pppoe, state),
            address: granted.address,
            pool: granted.pool,
            agent,
            limits,
            authorisation: if stores_authorisation {
                Some(Box::new(granted.authorisation))
            } else {
                None
            },
            ipv6: granted.ipv6.map(Box::new),
        })
    }
}

/// The next step after receiving credentials.
pub(super) enum Step {
    /// The result was decided locally.
    Decided(AuthOutcome),
    /// A RADIUS request is needed.
    Radius(LoginId, Box<LoginRequest>),
}

/// Logs IPv6 attributes of a login that the session did not get. IPv4 is unaffected.
pub(super) fn log_ipv6_mismatch(wish: Option<&Ipv6Request>, session: &Session) {
    let Some(wish) = wish else { return };
    let mut lacks: Vec<String> = Vec::new();
    for purpose in Ipv6Use::ALL {
        let assigned = session.ipv6.as_ref().and_then(|ipv6| ipv6.get(purpose));
        if let Some(wanted) = wish.get(purpose)
            && assigned != Some(wanted)
        {
            lacks.push(wanted.to_string());
        }
    }
    // The requested pool, if the session is not in it.
    let pool = wish
        .pool
        .as_ref()
        .filter(|pool| session.ipv6.as_ref().is_none_or(|ipv6| ipv6.pool != **pool));
    if !lacks.is_empty() || pool.is_some() {
        let user = &session.username;
        let mac = session.attachment.mac;
        let address = session.address;
        let line = session.line_name();
        let lacks = lacks.join(" ");
        warn!(event = "TANDEM-IPV6-UNFIT", user, %mac, %line, %address, lacks, pool, "the login's IPv6 attributes do not match its pool; the session continues without them");
    }
}

/// Logs the networks that a new session does not get.
pub(super) fn log_withheld_routes(session: &Session, state: &State) {
    for network in &session.policy.withheld_routes {
        let user = session.account();
        let holder = state.session_by_route(*network).map(Session::account);
        warn!(event = "TANDEM-ROUTE-TAKEN", user, %network, holder, "the network belongs to another session or to the cluster; this session gets it when it is free");
    }
}

/// Chooses between local and RADIUS authentication, and records refusals.
pub(super) struct LoginChecker {
    cfg: RadiusConfig,
    counters: Arc<EventCounters>,
    group: GroupId,
    /// Whether a host's new login replaces its previous session.
    replaces_session: bool,
    request_count: u64,
}

impl LoginChecker {
    /// Creates a checker for the given settings.
    pub(super) fn new(
        cfg: RadiusConfig,
        counters: Arc<EventCounters>,
        group: GroupId,
        replaces_session: bool,
    ) -> Self {
        Self { cfg, counters, group, replaces_session, request_count: 0 }
    }

    /// Returns the templates for request attributes.
    pub(super) fn formats(&self) -> &RadiusFormats {
        &self.cfg.formats
    }

    /// Returns the grant for a rejected subscriber, if those are admitted to the walled garden.
    pub(super) fn restricted_grant(&self, names: Authorisation) -> Option<Grant> {
        if self.cfg.on_reject != OnReject::Restrict {
            return None;
        }
        let terms = Terms {
            result: LoginResult::Rejected,
            plan: self.cfg.reject_plan.clone(),
            // The timeout makes the subscriber log in again.
            session_timeout_s: Some(self.cfg.retry_s()),
            ..Terms::default()
        };
        Some(Grant { authorisation: Authorisation { terms, ..names }, ..Grant::default() })
    }

    /// Returns the accounting identifiers for a new session.
    pub(super) fn names(
        &self,
        username: &str,
        values: TemplateValues<'_>,
        state: &State,
    ) -> Authorisation {
        let TemplateValues { host, agent, .. } = values;
        let formats = &self.cfg.formats;
        let [port_id, calling, called] =
            [&formats.nas_port_id, &formats.calling_station_id, &formats.called_station_id]
                .map(|template| values.render(template).unwrap_or_default().0);
        let station_ids = Some(StationIds { port_id, calling, called })
            .filter(|ids| *ids != StationIds::default());
        let nas_port =
            state.free_nas_port(self.group, host, agent, username, self.replaces_session);
        let early_id =
            if formats.session_id_in_request { Some(EarlyId(rand::random())) } else { None };
        Authorisation {
            nas_port: Some(nas_port),
            username: username.to_owned(),
            nas_address: self.cfg.nas_address(),
            nas_identifier: self.cfg.nas_identifier(state.cluster_id()),
            is_accounted: !self.cfg.accounting.servers.is_empty(),
            station_ids: station_ids.map(Box::new),
            accounts_services: self.cfg.accounting.services,
            has_line_kbps: formats.line_rate_kbit,
            early_id,
            ..Authorisation::default()
        }
    }

    /// Records a refusal. Returns whether it should be logged.
    pub(super) fn refuse(
        &self,
        username: &str,
        HostLine { host, agent }: HostLine<'_>,
        reason: &str,
        state: &State,
    ) -> bool {
        self.counters
            .tracer
            .on_decision(&[username], host, || format!("login of {username:?} refused: {reason}"));
        self.counters.refused.note(Refused::new(username, host, agent, reason, state.time()))
    }

    /// Returns whether the customer is suspended, and records the refusal if so.
    pub(super) fn check_suspended(
        &self,
        username: &str,
        from: HostLine<'_>,
        state: &State,
    ) -> bool {
        let suspended = is_suspended(state, username);
        if suspended {
            self.refuse(username, from, SUSPENDED, state);
        }
        suspended
    }

    /// Allocates a request ID.
    pub(super) fn next_id(&mut self, requester: Requester) -> LoginId {
        self.request_count += 1;
        LoginId { requester, number: self.request_count }
    }

    /// Handles the credentials received on a link. `known` is the session's existing authorisation when it
    /// reauthenticates.
    pub(super) fn receive(
        &mut self,
        login: &mut Login,
        link: LinkId,
        from: HostLine<'_>,
        known: Option<&Authorisation>,
        credentials: Credentials,
        state: &State,
    ) -> Step {
        let username = credentials.username();

        if self.check_suspended(username, from, state) {
            self.counters.add("auth", SUSPENDED);
            return Step::Decided(AuthOutcome::Rejected { message: SUSPENDED.to_owned() });
        }

        let values =
            TemplateValues { host: from.host, agent: from.agent, subscriber_id: "", address: None };
        // A session that reauthenticates keeps its accounting identifiers.
        let names = known.cloned().unwrap_or_else(|| self.names(username, values, state));
        let uses_radius = match self.cfg.login {
            LoginOrder::Local => false,
            LoginOrder::Radius | LoginOrder::RadiusThenLocal => true,
            LoginOrder::LocalThenRadius => !is_known(state, username),
        };
        if !uses_radius {
            return Step::Decided(self.check_locally(login, &credentials, names, from, state));
        }

        let id = self.next_id(Requester::Link(link));
        let request = LoginRequest {
            credentials,
            attachment: *from.host,
            group: self.group,
            service: GroupService::Pppoe,
            agent: from.agent.clone(),
            names,
            address: None,
        };
        // The credentials are kept for the answer, and for a local check if no server responds.
        let LoginRequest { credentials, names, .. } = request.clone();
        login.pending =
            Some(Box::new(PendingRequest { id, credentials, names, is_new: known.is_none() }));
        Step::Radius(id, Box::new(request))
    }

    /// Handles the outcome of a RADIUS request. Returns `None` if the link is not waiting for it.
    pub(super) fn answer(
        &self,
        login: &mut Login,
        from: HostLine<'_>,
        id: LoginId,
        outcome: LoginOutcome,
        state: &State,
    ) -> Option<Event<'static>> {
        let pending = login.pending.take_if(|pending| pending.id == id)?;
        let result = match outcome {
            // `receive` has checked the name that the subscriber sent, but the server may return another User-Name,
            // which may be that of a suspended customer.
            LoginOutcome::Accepted(grant)
                if self.check_suspended(&grant.authorisation.username, from, state) =>
            {
                self.counters.add("auth", SUSPENDED);
                AuthOutcome::Rejected { message: SUSPENDED.to_owned() }
            }
            LoginOutcome::Accepted(grant) => {
                self.counters.add("auth", "radius_accepted");
                let message = grant.message.clone();
                login.granted = Some(grant);
                AuthOutcome::Accepted { message }
            }
            LoginOutcome::Rejected { message } => {
                self.counters.add("auth", "radius_rejected");
                let username = pending.credentials.username();
                self.refuse(username, from, &refusal(&message), state);
                let names = unauthenticated(username, &pending.names);
                // Only a new link can be admitted to the walled garden, because that needs the name from
                // `unauthenticated`, and a running session's name is fixed at login. An MS-CHAPv2 peer cannot be
                // admitted, because it verifies the server and would notice that we do not know its password.
                let can_admit =
                    pending.is_new && !matches!(pending.credentials, Credentials::MsChapV2 { .. });
                login.granted =
                    if can_admit { self.restricted_grant(names).map(Box::new) } else { None };
                if login.granted.is_some() {
                    AuthOutcome::Accepted { message }
                } else {
                    AuthOutcome::Rejected { message }
                }
            }
            LoginOutcome::Timeout => {
                self.counters.add("auth", "radius_silent");
                if self.cfg.login != LoginOrder::RadiusThenLocal {
                    let username = pending.credentials.username();
                    self.refuse(username, from, status::refusal::RADIUS_TIMEOUT, state);
                    // Close the link without an authentication failure (RFC 1994 §4.2), because some routers stop
                    // retrying after such a failure.
                    return Some(Event::Close(DownReason::NegotiationFailed));
                }
                let PendingRequest { credentials, names, .. } = *pending;
                self.check_locally(login, &credentials, names, from, state)
            }
        };
        Some(Event::Auth(result))
    }

    /// Authenticates against the local users.
    fn check_locally(
        &self,
        login: &mut Login,
        credentials: &Credentials,
        names: Authorisation,
        from: HostLine<'_>,
        state: &State,
    ) -> AuthOutcome {
        let username = credentials.username();
        let account = account(state, username, state.time());
        let outcome = credentials.check(account.as_ref().map(|a| a.password.expose()));
        if matches!(outcome, AuthOutcome::Rejected { .. }) {
            let why = match account {
                Some(_) => status::refusal::WRONG_PASSWORD,
                None if is_known(state, username) => status::refusal::INACTIVE_OR_EXPIRED,
                None => status::refusal::UNKNOWN_USER,
            };
            self.refuse(username, from, why, state);
            self.counters.add("auth", "rejected");
        } else if names.is_accounted || !self.cfg.coa.senders.is_empty() {
            // Accounting and CoA need the identifiers, even for a local login.
            login.granted = Some(Box::new(Grant { authorisation: names, ..Grant::default() }));
        }
        outcome
    }
}
