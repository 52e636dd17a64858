//! Session authorisation attributes and usage counters.
//!
//! A session keeps the [`Terms`] of its last Access-Accept, and apart from them the sum of its CoAs, which takes
//! precedence. A *plan* is a tariff. A *service* is a plan that RADIUS activates by name: it either becomes the
//! session's plan, or is *additive* and applies beside that plan. A *shared limit* is a rate that several subscribers
//! share.

use crate::{
    Burst, DownReason, Ipv4Net, Ipv6Net, Quota, Rate, Service, Session, SessionId, SessionKind,
    UnixMs,
};
use serde::{Deserialize, Serialize};
use std::net::{Ipv4Addr, Ipv6Addr};

/// The result of a login in which RADIUS has a part.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Authorisation {
    /// How the servers know the session.
    pub identity: RadiusIdentity,
    /// The attributes of the server's last answer.
    pub answer: RadiusAnswer,
}

/// The identity of a session in accounting and CoA.
///
/// Servers correlate accounting records by this identity, so it is fixed at login and survives failover. The other
/// accounting attributes (port, MAC address, Acct-Session-Id) derive from immutable fields of the session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RadiusIdentity {
    /// User-Name for accounting: the login name, or the server's replacement for it.
    pub username: String,
    /// An IPoE host's User-Name in the Access-Request, if the server has replaced it.
    pub login: String,
    /// NAS-IP-Address.
    pub nas_address: Option<Ipv4Addr>,
    /// NAS-Identifier.
    pub nas_identifier: String,
    /// A unique NAS-Port. With `None`, NAS-Port is derived from the session's attachment.
    pub nas_port: Option<u32>,
    /// Identifiers in the operator's format.
    pub station_ids: Option<Box<StationIds>>,
    /// The Acct-Session-Id of the Access-Request. A new session moves it to its marks, so that no successor inherits it.
    pub early_id: Option<EarlyId>,
    /// Whether accounting Start and Stop records are sent.
    pub is_accounted: bool,
    /// Whether each service has accounting records of its own.
    pub accounts_services: bool,
    /// Whether the line's rates are reported in kbit/s instead of bit/s.
    pub has_line_kbps: bool,
}

/// The attributes of an Access-Accept that a session keeps. The next Access-Accept replaces them as a whole.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RadiusAnswer {
    /// The terms. Below cluster level 11, a CoA changes them.
    pub terms: Terms,
    /// DNS servers; override the pool's.
    pub dns: Vec<Ipv4Addr>,
    /// DNS servers for router advertisements and DHCPv6; override the pool's.
    pub dns_v6: Vec<Ipv6Addr>,
    /// Framed routes: networks behind the subscriber.
    pub routes: Vec<Ipv4Net>,
    /// Framed IPv6 routes.
    pub routes_v6: Vec<Ipv6Net>,
    /// Settings for a DHCP client; they override the pool's.
    pub dhcp: Option<DhcpSettings>,
    /// Set if a PPP peer is authenticated again at its Session-Timeout.
    pub rechallenge: Option<Box<Rechallenge>>,
}

impl From<Terms> for RadiusAnswer {
    fn from(terms: Terms) -> Self {
        Self { terms, ..Self::default() }
    }
}

/// The meaning of a session's Session-Timeout, in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timeout {
    /// The server has sent none.
    None,
    /// The session ends, or is authenticated again, this long after its start.
    SinceStart(u32),
    /// It is the lease time of a DHCP client, whose every renewal asks the server.
    Lease(u32),
}

/// The parameters of a PPP peer's next authentication: Termination-Action = RADIUS-Request, RFC 2865 §5.29.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rechallenge {
    /// Whether the peer uses MS-CHAPv2, and not CHAP.
    pub is_ms_chap: bool,
    /// The State attribute, which the next Access-Request returns.
    pub state: Vec<u8>,
}

impl Rechallenge {
    /// How long a session outlives its Session-Timeout while it is authenticated, in seconds.
    pub const GRACE_S: u64 = 60;
}

/// A random Acct-Session-Id, chosen before the session has an ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EarlyId(pub u64);

impl EarlyId {
    /// Parses an Acct-Session-Id of this form.
    #[must_use]
    pub fn of_accounting_id(text: &str) -> Option<Self> {
        u64::from_str_radix(text.strip_prefix(ACCOUNTING_ID_PREFIX)?, 16).ok().map(Self)
    }
}

impl std::fmt::Display for EarlyId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{ACCOUNTING_ID_PREFIX}{:016x}", self.0)
    }
}

/// The attributes that name a session's line and host. An empty one has its default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StationIds {
    /// NAS-Port-Id.
    pub port_id: String,
    /// Calling-Station-Id.
    pub calling: String,
    /// Called-Station-Id.
    pub called: String,
}

/// A DHCP client's settings from RADIUS, besides its address and DNS servers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DhcpSettings {
    /// Default router.
    pub gateway: Option<Ipv4Addr>,
    /// Length of the subnet mask.
    pub prefix_len: Option<u8>,
    /// Lease time.
    pub lease_s: Option<u32>,
}

/// The RADIUS result with which a session was admitted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum LoginResult {
    /// Access-Accept, or a local login.
    #[default]
    Accepted,
    /// Access-Reject: the session is in the walled garden.
    Rejected,
    /// No server responded: the session has provisional attributes.
    Unanswered,
    /// Access-Accept with a value that cannot be honoured, below cluster level 15: the session is in the walled garden.
    Unusable,
}

impl Authorisation {
    /// Returns the accounting user name: the one in the authorisation if set, otherwise `login`.
    #[must_use]
    pub fn account<'a>(authorisation: Option<&'a Self>, login: &'a str) -> &'a str {
        authorisation
            .map(|authorisation| &*authorisation.identity.username)
            .filter(|name| !name.is_empty())
            .unwrap_or(login)
    }
}

/// Rates, timeouts, plan, quota, filters and Class that an Access-Accept gives a session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Terms {
    /// Session-Timeout in seconds. [`Session::timeout`] says what it means for a session.
    pub session_timeout_s: Option<u32>,
    /// Seconds from the session's start after which it logs in again, if an unusable value still restricts it.
    pub retry_s: Option<u32>,
    /// Idle-Timeout: seconds without upstream traffic before the session ends.
    pub idle_timeout_s: Option<u32>,
    /// Seconds between interim updates.
    pub interim_s: Option<u32>,
    /// The names of its filters.
    pub filters: Vec<String>,
    /// The same names by attribute. Empty below cluster level 15.
    pub filter_groups: Vec<crate::FilterGroup>,
    /// Class attributes: opaque, echoed in every accounting record.
    pub class: Vec<Vec<u8>>,
    /// Name of the plan.
    pub plan: Option<String>,
    /// Limits on the traffic since the session's start.
    pub quota: Option<Quota>,
    /// The burst that came with the rates.
    pub burst: Option<Burst>,
    /// How the session was admitted.
    pub result: LoginResult,
    /// Whether a RADIUS server has sent them. A local login has terms too. Not recorded below cluster level 15.
    pub is_from_server: bool,
    /// Download rate.
    pub down_bps: Option<u64>,
    /// Upload rate.
    pub up_bps: Option<u64>,
    /// Name of the pool that was asked for.
    pub pool: Option<String>,
    /// Describes each rate, plan or pool that could not be honoured.
    pub unusable: Vec<String>,
    /// The values that could not be honoured, apart from the names in `plan` and `filters`.
    pub unusable_values: Vec<crate::UnusableValue>,
    /// Name of a plan whose upload rate replaces that of `plan`.
    pub upload_plan: Option<String>,
    /// The active services.
    pub services: Vec<Service>,
    /// The Filter-Id values of an Access-Accept that are a plan or a rate.
    pub rate_filters: Vec<String>,
    /// Name of the shared limit. A server that says "none" overrules an earlier CoA, unlike one that says nothing.
    pub limit: crate::Update<String>,
    /// The guaranteed rates that came with the rates.
    pub guaranteed: Option<Rate>,
}

impl Terms {
    /// Whether they have a rate for either direction.
    #[must_use]
    pub fn has_rate(&self) -> bool {
        self.down_bps.or(self.up_bps).is_some()
    }

    /// Whether the rates, the burst and the plan are the same.
    #[must_use]
    pub fn has_same_rates(&self, other: &Self) -> bool {
        (self.down_bps, self.up_bps, self.burst, &self.plan, &self.upload_plan)
            == (other.down_bps, other.up_bps, other.burst, &other.plan, &other.upload_plan)
    }
}

/// Traffic counters of a session, summed across failovers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Bytes from the subscriber.
    pub octets_up: u64,
    /// Packets from the subscriber.
    pub packets_up: u64,
    /// Bytes to the subscriber.
    pub octets_down: u64,
    /// Packets to the subscriber.
    pub packets_down: u64,
}

impl Usage {
    /// Returns the traffic that was counted after `before`.
    #[must_use]
    pub fn since(self, before: Self) -> Self {
        Self {
            octets_up: self.octets_up.saturating_sub(before.octets_up),
            packets_up: self.packets_up.saturating_sub(before.packets_up),
            octets_down: self.octets_down.saturating_sub(before.octets_down),
            packets_down: self.packets_down.saturating_sub(before.packets_down),
        }
    }
}

/// The accounting of a session that its login has not started: there was no accounting server then, or RADIUS had no
/// part in the login.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LateAccount {
    /// The time of its Start record.
    pub started_at: UnixMs,
    /// The session's counters then, which its records leave out.
    pub before: Usage,
    /// The identifiers of a session that has no authorisation.
    pub identity: Option<RadiusIdentity>,
}

/// Prefix of every Acct-Session-Id.
const ACCOUNTING_ID_PREFIX: &str = "tandem-";

impl Session {
    /// Returns the Acct-Session-Id, which is never reused.
    #[must_use]
    pub fn accounting_id(&self) -> String {
        match self.marks.early_id {
            Some(id) => id.to_string(),
            None => format!("{ACCOUNTING_ID_PREFIX}{}-{}", self.started_at.as_secs(), self.id),
        }
    }

    /// Returns the accounting user name: the one in the authorisation if set, otherwise the login name.
    #[must_use]
    pub fn account(&self) -> &str {
        Authorisation::account(self.authorisation.as_deref(), &self.username)
    }

    /// Returns its login name, an IPoE host's User-Name if the server has replaced it, and its accounting name.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let requested = self.authorisation.as_ref().map(|given| &*given.identity.login);
        let others = requested.into_iter().chain([self.account()]);
        std::iter::once(&*self.username)
            .chain(others.filter(|name| !name.is_empty() && *name != self.username))
    }

    /// Whether RADIUS has admitted it at its first packet. An operator's static subscriber has no authorisation.
    #[must_use]
    pub fn is_first_packet_login(&self) -> bool {
        matches!(self.kind, SessionKind::Static(_)) && self.authorisation.is_some()
    }

    /// Returns the identifiers by which RADIUS servers know it, if any do.
    #[must_use]
    pub fn radius_identity(&self) -> Option<&RadiusIdentity> {
        match &self.authorisation {
            Some(given) => Some(&given.identity),
            None => self.marks.late_account.as_ref()?.identity.as_ref(),
        }
    }

    /// Whether accounting is enabled for this session.
    #[must_use]
    pub fn is_accounted(&self) -> bool {
        self.radius_identity().is_some_and(|identity| identity.is_accounted)
    }

    /// Returns the time of its Start record.
    #[must_use]
    pub fn accounted_since(&self) -> UnixMs {
        self.marks.late_account.as_ref().map_or(self.started_at, |late| late.started_at)
    }

    /// Returns the part of its counters `total` that its accounting records report.
    #[must_use]
    pub fn accounted_usage(&self, total: Usage) -> Usage {
        self.marks.late_account.as_ref().map_or(total, |late| total.since(late.before))
    }

    /// Whether its last Access-Accept may stand in for a silent server after it has ended for this reason.
    #[must_use]
    pub fn is_authorised_after(&self, reason: DownReason) -> bool {
        let has_used_volume = self.marks.is_over_quota && self.quota().is_some();
        reason != DownReason::QuotaUsedUp && !has_used_volume && !self.marks.is_rejected
    }

    /// Returns its Session-Timeout, which a CoA changes in the terms of the Access-Accept.
    #[must_use]
    pub fn timeout(&self) -> Timeout {
        match (self.accepted().and_then(|terms| terms.session_timeout_s), &self.kind) {
            (None, _) => Timeout::None,
            (Some(seconds), SessionKind::Dhcp(_)) => Timeout::Lease(seconds),
            (Some(seconds), SessionKind::Ppp(_) | SessionKind::Static(_)) => {
                Timeout::SinceStart(seconds)
            }
        }
    }

    /// Returns the expiry time: the end of the DHCP lease, or of the Session-Timeout for other sessions.
    #[must_use]
    pub fn ends_at(&self) -> Option<UnixMs> {
        if let SessionKind::Dhcp(lease) = &self.kind {
            return Some(lease.expires_at);
        }
        if let Some(due) = self.rechallenge_at() {
            return Some(due.plus_secs(Rechallenge::GRACE_S));
        }
        let terms = self.accepted()?;
        let is_unusable = self.effective.restriction == Some(crate::Restriction::Unusable);
        let retry_s = if is_unusable { terms.retry_s } else { None };
        let seconds = terms.session_timeout_s.into_iter().chain(retry_s).min()?;
        Some(self.started_at.plus_secs(seconds.into()))
    }

    /// Returns when a PPP peer is to be authenticated again.
    #[must_use]
    pub fn rechallenge_at(&self) -> Option<UnixMs> {
        self.authorisation.as_ref()?.answer.rechallenge.as_ref()?;
        let Timeout::SinceStart(seconds) = self.timeout() else { return None };
        Some(self.started_at.plus_secs(seconds.into()))
    }
}

impl SessionId {
    /// Extracts the session ID from an Acct-Session-Id. Compare with [`Session::accounting_id`] to confirm the match.
    #[must_use]
    pub fn of_accounting_id(text: &str) -> Option<Self> {
        let (_, id) = text.strip_prefix(ACCOUNTING_ID_PREFIX)?.split_once('-')?;
        id.parse().ok().map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_id_is_parsed_from_accounting_id() {
        assert_eq!(SessionId::of_accounting_id("tandem-1700000000-42"), Some(SessionId(42)));
        for bad in ["", "42", "tandem-42", "tandem-1-", "tandem-1-x", "other-1-42"] {
            assert_eq!(SessionId::of_accounting_id(bad), None, "{bad:?}");
        }
    }
}
