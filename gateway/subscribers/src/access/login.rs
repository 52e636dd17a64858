//! The messages between admission and RADIUS: a login's request, and the *grant* that holds the attributes of an Access-Accept.

use super::admission::Applicant;
use model::{
    AgentIds, Attachment, Authorisation, GroupId, GroupService, Ipv6Request, Ipv6Use, LoginResult,
    Rate, Session,
};
use ppp::Credentials;
use raft_store::{SessionLimits, State};
use std::net::Ipv4Addr;
use tracing::warn;

/// Identifies a RADIUS login request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LoginId {
    pub(super) applicant: Applicant,
    /// Distinguishes the request from the applicant's earlier requests.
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
    /// Whether a running session is authorised again.
    pub is_renewal: bool,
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
    /// The rates that a session inherits as its own. The server's rates are in the authorisation.
    pub own_rate: Option<Rate>,
    /// The assigned address.
    pub address: Option<Ipv4Addr>,
    /// The assigned pool.
    pub pool: Option<String>,
    /// The assigned IPv6 pool, address and prefixes.
    pub ipv6: Option<Ipv6Request>,
    /// MTU towards the subscriber, in bytes.
    pub mtu: Option<u16>,
    /// The most PPP sessions of the customer, in place of `pppoe.sessions.per_user`. Admission sets it.
    pub max_sessions: Option<u16>,
}

impl Grant {
    /// Returns whether it admits a rejected subscriber to the walled garden.
    pub(super) fn is_rejected(&self) -> bool {
        self.authorisation.answer.terms.result == LoginResult::Rejected
    }

    /// Returns the limits of a PPP session with this grant.
    pub(super) fn limits(&self, configured: SessionLimits) -> SessionLimits {
        SessionLimits { per_user: self.max_sessions.unwrap_or(configured.per_user), ..configured }
    }

    /// Returns whether the session has an address that only RADIUS can have assigned, and this accept assigns none.
    pub(super) fn withdraws_address(&self, session: &Session, state: &State) -> bool {
        if self.address.is_some() || self.authorisation.answer.terms.result != LoginResult::Accepted
        {
            return false;
        }
        let Some(pool) = state.pool(&session.pool) else { return false };
        let is_from_pool =
            pool.contains(session.address) || pool.reservations.contains_key(&session.address);
        !is_from_pool && state.reserved_for(session.address).is_none()
    }
}

/// Returns the IPv6 addresses and prefixes of a login that the session did not get.
pub(super) fn lacking_ipv6(wish: &Ipv6Request, session: &Session) -> Vec<String> {
    let mut lacks = Vec::new();
    for purpose in Ipv6Use::ALL {
        let assigned = session.ipv6.as_ref().and_then(|ipv6| ipv6.get(purpose));
        if let Some(wanted) = wish.get(purpose)
            && assigned != Some(wanted)
        {
            lacks.push(wanted.to_string());
        }
    }
    lacks
}

/// Logs IPv6 attributes of a login that the session did not get. IPv4 is unaffected.
pub(super) fn log_ipv6_mismatch(wish: Option<&Ipv6Request>, session: &Session) {
    let Some(wish) = wish else { return };
    let lacks = lacking_ipv6(wish, session);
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
    for network in &session.effective.withheld_routes {
        let user = session.account();
        let holder = state.session_by_route(*network).map(Session::account);
        warn!(event = "TANDEM-ROUTE-TAKEN", user, %network, holder, "the network belongs to another session or to the cluster; this session gets it when it is free");
    }
}
