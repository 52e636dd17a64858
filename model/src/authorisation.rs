//! Session authorisation attributes and usage counters.
//!
//! A session keeps two [`Terms`]: those of its last Access-Accept, and the sum of its CoAs (RFC 5176), whose values
//! take precedence. A *plan* is a tariff. A *service* is a plan that RADIUS activates by name: it either becomes the
//! session's plan, or is *additive* and applies beside that plan. A *shared limit* is a rate that several subscribers
//! share.

use crate::{
    Burst, DownReason, Ipv4Net, Ipv6Net, Quota, Rate, Service, Session, SessionId, SessionKind,
    UnixMs,
};
use serde::{Deserialize, Serialize};
use std::net::{Ipv4Addr, Ipv6Addr};

/// The authorisation attributes of a session and its identity in accounting.
///
/// Servers correlate accounting records by this identity, so it is fixed at login and survives failover. The other
/// accounting attributes (port, MAC address, Acct-Session-Id) derive from immutable fields of the session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authorisation {
    /// User-Name for accounting: the login name, or the server's replacement for it.
    pub username: String,
    /// NAS-IP-Address.
    pub nas_address: Option<Ipv4Addr>,
    /// NAS-Identifier.
    pub nas_identifier: String,
    /// Whether accounting Start and Stop records are sent.
    pub is_accounted: bool,
    /// The terms of the last Access-Accept. Below cluster level 11, a CoA changes them.
    pub terms: Terms,
    /// DNS servers; override the pool's.
    pub dns: Vec<Ipv4Addr>,
    /// Framed routes: networks behind the subscriber.
    pub routes: Vec<Ipv4Net>,
    /// DNS servers for router advertisements and DHCPv6; override the pool's.
    pub dns_v6: Vec<Ipv6Addr>,
    /// A unique NAS-Port. With `None`, NAS-Port is derived from the session's attachment.
    pub nas_port: Option<u32>,
    /// Identifiers in the operator's format.
    pub station_ids: Option<Box<StationIds>>,
    /// Settings for a DHCP client; they override the pool's.
    pub dhcp: Option<DhcpSettings>,
    /// Whether each service has accounting records of its own.
    #[serde(default)]
    pub accounts_services: bool,
    /// Whether the line's rates are reported in kbit/s instead of bit/s.
    #[serde(default)]
    pub has_line_kbps: bool,
    /// An IPoE host's User-Name in the Access-Request, if the server has replaced it.
    #[serde(default)]
    pub login: String,
    /// Framed IPv6 routes.
    #[serde(default)]
    pub routes_v6: Vec<Ipv6Net>,
    /// The Acct-Session-Id of the Access-Request. A new session moves it to its policy, so that no successor inherits it.
    #[serde(default)]
    pub early_id: Option<EarlyId>,
    /// Set if a PPP peer is authenticated again at its Session-Timeout.
    #[serde(default)]
    pub rechallenge: Option<Box<Rechallenge>>,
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
    /// Access-Accept with a rate, plan or pool that cannot be honoured: the session is in the walled garden.
    Unusable,
}

impl Authorisation {
    /// Returns it with what the server has said in `other`. Its identity in accounting stays.
    #[must_use]
    pub fn with_answer_of(&self, other: &Self) -> Self {
        let Self { terms, dns, routes, routes_v6, dns_v6, dhcp, rechallenge, .. } = other.clone();
        Self { terms, dns, routes, routes_v6, dns_v6, dhcp, rechallenge, ..self.clone() }
    }

    /// Returns the accounting user name: the one in the authorisation if set, otherwise `login`.
    #[must_use]
    pub fn account<'a>(authorisation: Option<&'a Self>, login: &'a str) -> &'a str {
        authorisation
            .map(|authorisation| &*authorisation.username)
            .filter(|name| !name.is_empty())
            .unwrap_or(login)
    }
}

/// Rates, timeouts, plan, quota, filters and Class of a session. In an update, `None` or an empty list keeps the current value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    /// Session-Timeout in seconds from the session's start. For a DHCP client, the lease time.
    pub session_timeout_s: Option<u32>,
    /// Idle-Timeout: seconds without upstream traffic before the session ends.
    pub idle_timeout_s: Option<u32>,
    /// Seconds between interim updates.
    pub interim_s: Option<u32>,
    /// Filter-Id values.
    pub filters: Vec<String>,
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
    /// Download rate.
    #[serde(default)]
    pub down_bps: Option<u64>,
    /// Upload rate.
    #[serde(default)]
    pub up_bps: Option<u64>,
    /// Whether an update replaces the filters although it has none.
    #[serde(default)]
    pub clears_filters: bool,
    /// Name of the pool that was asked for.
    #[serde(default)]
    pub pool: Option<String>,
    /// Describes each rate, plan or pool that could not be honoured.
    #[serde(default)]
    pub unusable: Vec<String>,
    /// Name of a plan whose upload rate replaces that of `plan`.
    #[serde(default)]
    pub upload_plan: Option<String>,
    /// Whether an update removes the plan and the rates although it has no plan.
    #[serde(default)]
    pub clears_plan: bool,
    /// The active services. In a new CoA, those that it activates.
    #[serde(default)]
    pub services: Vec<Service>,
    /// Whether an update replaces the services although it has none.
    #[serde(default)]
    pub clears_services: bool,
    /// The services that a new CoA deactivates.
    #[serde(default)]
    pub deactivated: Vec<String>,
    /// The Filter-Id values of an Access-Accept that are a plan or a rate.
    #[serde(default)]
    pub rate_filters: Vec<String>,
    /// Name of the shared limit, or [`Terms::NO_LIMIT`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<String>,
    /// The guaranteed rates that came with the rates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub guaranteed: Option<Rate>,
}

impl Terms {
    /// The name with which a CoA withdraws a shared limit. No limit can have it.
    pub const NO_LIMIT: &str = "-";

    /// Whether they have a rate for either direction.
    #[must_use]
    pub fn has_rate(&self) -> bool {
        self.down_bps.or(self.up_bps).is_some()
    }

    /// Whether, as an update, they replace the plan and with it the rates.
    #[must_use]
    pub fn sets_plan(&self) -> bool {
        self.clears_plan || self.plan.is_some()
    }

    pub(crate) fn sets_services(&self) -> bool {
        self.clears_services || !self.services.is_empty()
    }

    pub(crate) fn sets_filters(&self) -> bool {
        self.clears_filters || !self.filters.is_empty()
    }

    /// Whether the rates, the burst and the plan are the same.
    #[must_use]
    pub fn has_same_rates(&self, other: &Self) -> bool {
        (self.down_bps, self.up_bps, self.burst, &self.plan, &self.upload_plan)
            == (other.down_bps, other.up_bps, other.burst, &other.plan, &other.upload_plan)
    }

    /// Updates the sum of a session's CoAs, `self`, when a reauthorisation replaces the Access-Accept `old` by `new`.
    ///
    /// A CoA's value stays while the server only repeats its earlier reply. Where `new` differs from `old`, the server
    /// has spoken more recently than the CoA, so the CoA's value is removed and `new` applies.
    pub fn forget_changed(&mut self, old: &Self, new: &Self) {
        // Rates, burst and plan count as one attribute, as in `change`, where a plan replaces the rates.
        let rates_changed = !old.has_same_rates(new);
        if rates_changed {
            self.down_bps = None;
            self.up_bps = None;
            self.burst = None;
            self.guaranteed = None;
            self.plan = None;
            self.upload_plan = None;
            self.clears_plan = false;
        }
        // The CoAs' list of services hides the whole list of the Access-Accept, so the server's changes must be merged
        // into it.
        if self.sets_services() {
            // The service that is the plan is reset with the rates. An additive service follows the Access-Accept only
            // if the server has added or dropped that service.
            let is_reset = |one: &Service| !one.is_additive && rates_changed;
            let added: Vec<_> = new
                .services
                .iter()
                .filter(|one| is_reset(one) || !old.services.contains(one))
                .cloned()
                .collect();
            self.services.retain(|one| {
                let is_dropped = old.services.contains(one) && !new.services.contains(one);
                let is_replaced = added.iter().any(|other| other.name() == one.name());
                !is_reset(one) && !is_dropped && !is_replaced
            });
            self.services.extend(added);
            // Without the flag, an empty list would let the services of the Access-Accept apply again.
            self.clears_services = self.services.is_empty();
        }
        // Both lists come from Filter-Id, and any change of that attribute ends the CoAs' filters.
        if old.filters != new.filters || old.rate_filters != new.rate_filters {
            self.filters.clear();
            self.clears_filters = false;
        }
        if old.class != new.class {
            self.class.clear();
        }
        if old.quota != new.quota {
            self.quota = None;
        }
        if old.limit != new.limit {
            self.limit = None;
        }
        if old.idle_timeout_s != new.idle_timeout_s {
            self.idle_timeout_s = None;
        }
        if old.interim_s != new.interim_s {
            self.interim_s = None;
        }
    }

    /// Applies the values that a CoA has set. `self` is the sum of the earlier CoAs, or the terms of an Access-Accept.
    ///
    /// A rate takes precedence over a plan, so a new plan removes the earlier rates, which would hide it. The burst and
    /// the guaranteed rates belong to the rates that they came with, so a new plan or rate removes them.
    pub fn change(&mut self, change: &Self) {
        let Self {
            session_timeout_s,
            idle_timeout_s,
            interim_s,
            filters,
            class,
            plan,
            quota,
            burst,
            down_bps,
            up_bps,
            clears_filters,
            upload_plan,
            clears_plan,
            services,
            clears_services,
            limit,
            guaranteed,
            // `Session::resolve_services` has already turned the deactivations into the resulting `services`. The other
            // four describe the Access-Accept.
            deactivated: _,
            rate_filters: _,
            result: _,
            pool: _,
            unusable: _,
        } = change;
        // First remove the values that the change supersedes, then take those that it has.
        if change.sets_plan() {
            self.down_bps = None;
            self.up_bps = None;
            self.upload_plan = None;
        }
        if upload_plan.is_some() {
            self.up_bps = None;
        }
        if change.sets_plan() || change.has_rate() {
            self.burst = None;
            self.guaranteed = None;
        }

        self.burst = burst.or(self.burst);
        self.guaranteed = guaranteed.or(self.guaranteed);
        self.limit = limit.clone().or(self.limit.take());
        self.down_bps = down_bps.or(self.down_bps);
        self.up_bps = up_bps.or(self.up_bps);
        self.upload_plan = upload_plan.clone().or(self.upload_plan.take());
        if change.sets_plan() {
            self.plan.clone_from(plan);
            // The `clears_` flags are kept, because the sum of the CoAs is itself an update to the Access-Accept.
            self.clears_plan = *clears_plan;
        }
        if change.sets_services() {
            self.services.clone_from(services);
            self.clears_services = *clears_services;
        }
        self.quota = quota.or(self.quota);
        self.session_timeout_s = session_timeout_s.or(self.session_timeout_s);
        self.idle_timeout_s = idle_timeout_s.or(self.idle_timeout_s);
        self.interim_s = interim_s.or(self.interim_s);
        if change.sets_filters() {
            self.filters.clone_from(filters);
            self.clears_filters = *clears_filters;
        }
        if !class.is_empty() {
            self.class.clone_from(class);
        }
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

/// Prefix of every Acct-Session-Id.
const ACCOUNTING_ID_PREFIX: &str = "tandem-";

impl Session {
    /// Returns the Acct-Session-Id, which is never reused.
    #[must_use]
    pub fn accounting_id(&self) -> String {
        match self.policy.early_id {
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
        let requested = self.authorisation.as_ref().map(|given| &*given.login);
        let others = requested.into_iter().chain([self.account()]);
        std::iter::once(&*self.username)
            .chain(others.filter(|name| !name.is_empty() && *name != self.username))
    }

    /// Whether RADIUS has admitted it at its first packet. An operator's static subscriber has no authorisation.
    #[must_use]
    pub fn is_first_packet_login(&self) -> bool {
        matches!(self.kind, SessionKind::Static(_)) && self.authorisation.is_some()
    }

    /// Whether accounting is enabled for this session.
    #[must_use]
    pub fn is_accounted(&self) -> bool {
        self.authorisation.as_ref().is_some_and(|authorisation| authorisation.is_accounted)
    }

    /// Whether its last Access-Accept may stand in for a silent server after it has ended for this reason.
    #[must_use]
    pub fn is_authorised_after(&self, reason: DownReason) -> bool {
        let has_used_volume = self.policy.is_over_quota && self.term(|terms| terms.quota).is_some();
        reason != DownReason::QuotaUsedUp && !has_used_volume && !self.policy.is_rejected
    }

    /// Whether RADIUS has given it a Session-Timeout.
    #[must_use]
    pub fn has_timeout(&self) -> bool {
        self.authorisation.as_ref().is_some_and(|given| given.terms.session_timeout_s.is_some())
    }

    /// Returns the expiry time: the end of the DHCP lease, or of the Session-Timeout for other sessions.
    #[must_use]
    pub fn ends_at(&self) -> Option<UnixMs> {
        if let SessionKind::Dhcp(lease) = &self.kind {
            return Some(lease.expires_at);
        }
        let given = self.authorisation.as_ref()?;
        let grace_s = if given.rechallenge.is_some() { Rechallenge::GRACE_S } else { 0 };
        Some(self.started_at.plus_secs(u64::from(given.terms.session_timeout_s?) + grace_s))
    }

    /// Returns when a PPP peer is to be authenticated again.
    #[must_use]
    pub fn rechallenge_at(&self) -> Option<UnixMs> {
        let given = self.authorisation.as_ref().filter(|given| given.rechallenge.is_some())?;
        Some(self.started_at.plus_secs(given.terms.session_timeout_s?.into()))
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
    fn update_keeps_values_that_it_does_not_set() {
        let mut terms = Terms {
            session_timeout_s: Some(3600),
            idle_timeout_s: None,
            interim_s: Some(600),
            filters: vec!["a".into()],
            class: vec![vec![1]],
            ..Terms::default()
        };
        let change = Terms { idle_timeout_s: Some(60), class: vec![vec![2]], ..Terms::default() };
        terms.change(&change);
        let want = Terms {
            session_timeout_s: Some(3600),
            idle_timeout_s: Some(60),
            interim_s: Some(600),
            filters: vec!["a".into()],
            class: vec![vec![2]],
            ..Terms::default()
        };
        assert_eq!(terms, want);
    }

    #[test]
    fn a_new_answer_ends_only_the_services_in_which_it_differs() {
        let with = |plan: &str, names: &[&str]| {
            let service = |name: &&str| Service {
                text: (*name).to_owned(),
                is_additive: *name != plan,
                ..Service::default()
            };
            Terms {
                plan: Some(plan.to_owned()),
                services: names.iter().map(service).collect(),
                ..Terms::default()
            }
        };
        let mut coa = Terms { plan: None, ..with("slow", &["slow", "tv", "redirect"]) };
        coa.forget_changed(
            &with("slow", &["slow", "tv", "voice"]),
            &with("fast", &["fast", "voice", "turbo"]),
        );
        assert_eq!(coa.services, with("fast", &["redirect", "fast", "turbo"]).services);
    }

    #[test]
    fn session_id_is_parsed_from_accounting_id() {
        assert_eq!(SessionId::of_accounting_id("tandem-1700000000-42"), Some(SessionId(42)));
        for bad in ["", "42", "tandem-42", "tandem-1-", "tandem-1-x", "other-1-42"] {
            assert_eq!(SessionId::of_accounting_id(bad), None, "{bad:?}");
        }
    }
}
