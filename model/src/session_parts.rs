//! The parts of a session that change while it runs, apart from the server's answer.
//!
//! [`Overrides`] and [`Marks`] are inputs, which commands write. [`Effective`] is the result of all inputs.

use crate::{
    Authorisation, Burst, Direction, DownAndUp, EarlyId, IpNet, Ipv4Net, Ipv6Net, LateAccount,
    Rate, Restriction, ServiceAccount, Session, TermsPatch, UnixMs, UnusableValue,
};
use std::ops::Deref;

/// The changes that an operator or a CoA has made to a running session. They take precedence over the server's answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Overrides {
    /// Rates that an operator has set for this session, or below cluster level 11 RADIUS. A CoA ends them in the
    /// directions that it decides.
    pub own_rate: DownAndUp<Option<u64>>,
    /// The sum of its CoA-Requests, apart from the Session-Timeout.
    pub coa: Option<Box<TermsPatch>>,
    /// When the Session-Timeout of a CoA ends it, unless its DHCP client renews first.
    pub times_out_at: Option<UnixMs>,
}

impl Overrides {
    /// Returns the session's own rates as a pair. A direction that a CoA has taken over has the CoA's rate.
    #[must_use]
    pub fn own_rate_pair(&self) -> Option<Rate> {
        if self.own_rate == DownAndUp::both(None) {
            return None;
        }
        let bps =
            |direction| self.own_rate[direction].or_else(|| self.coa.as_ref()?.bps(direction));
        Some(Rate { down_bps: bps(Direction::Down)?, up_bps: bps(Direction::Up)? })
    }

    /// Gives the session these rates as its own, or takes its own rates away.
    pub fn set_own_rate(&mut self, rate: Option<Rate>) {
        self.own_rate = DownAndUp::from_fn(|direction| Some(rate?.bps(direction)));
    }
}

/// The facts about a running session that later decisions and accounting need.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Marks {
    /// The download that preceded the quota from RADIUS, and does not count towards it.
    pub before_quota_down_bytes: u64,
    /// The same for the upload.
    pub before_quota_up_bytes: u64,
    /// Whether its quota is used up, as the active node has found.
    pub is_over_quota: bool,
    /// The accounting sessions of its active services.
    pub service_accounts: Vec<ServiceAccount>,
    /// How many of those it has had.
    pub services_opened: u32,
    /// Its Acct-Session-Id, if the Access-Request had one.
    pub early_id: Option<EarlyId>,
    /// Set if its accounting has begun after its login.
    pub late_account: Option<Box<LateAccount>>,
    /// When RADIUS has last accepted its DHCP client again.
    pub reauthorised_at: Option<UnixMs>,
    /// Whether RADIUS has rejected its DHCP client since, so that only an accept extends or restores it.
    pub is_rejected: bool,
    /// Its fixed delegated prefix, if that was not available at its start.
    pub missing_prefix: Option<Ipv6Net>,
    /// The DNS servers that its pool has lost since its start. Its router may still use them.
    pub former_dns: Vec<std::net::Ipv4Addr>,
    /// Whether its PPP peer has failed to take the IPv4 address, and has only IPv6.
    pub has_failed_ipcp: bool,
}

/// The terms in effect, which the data plane enforces.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Effective {
    /// The rates in both directions.
    pub rate: Rate,
    /// The plan.
    pub plan: Option<String>,
    /// The burst.
    pub burst: Option<Burst>,
    /// The rates that a full shared limit leaves it; 0 is none.
    pub guaranteed: Option<Rate>,
    /// The filters of its plans.
    pub filters: Vec<String>,
    /// The customer's routed networks.
    pub routes: Vec<Ipv4Net>,
    /// The networks that should be routed to it, but that another session has.
    pub withheld_routes: Vec<IpNet>,
    /// Why it is in the walled garden, if it is.
    pub restriction: Option<Restriction>,
    /// The values from RADIUS that it lacks, and that the operator has not explained.
    pub unusable: Vec<UnusableValue>,
}

/// A value that is computed from others. It can be replaced as a whole, but not edited, so a command that wants another
/// result must change an input.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Derived<T>(T);

impl<T> Derived<T> {
    /// Wraps the result of a derivation.
    pub const fn new(value: T) -> Self {
        Self(value)
    }
}

impl<T> Deref for Derived<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

/// The terms that a successor inherits if the server is not asked about it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inheritance {
    /// The last answer, with the changes by CoA. `None` if RADIUS had no part in the login.
    pub authorisation: Option<Box<Authorisation>>,
    /// The rates that were set for the session itself. All other rates are derived again.
    pub own_rate: Option<Rate>,
}

impl Session {
    /// Returns what its successor gets without a new answer. A successor without an authorisation starts afresh.
    #[must_use]
    pub fn inheritance(&self) -> Inheritance {
        match self.current_authorisation() {
            Some(given) => {
                Inheritance { authorisation: Some(given), own_rate: self.overrides.own_rate_pair() }
            }
            None => Inheritance::default(),
        }
    }
}
