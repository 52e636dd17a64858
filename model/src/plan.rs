//! Service plans, and the options by which a pool chooses and restricts its sessions.

use crate::{KnownNames, LineShare, Rate, VlanSet};
use serde::{Deserialize, Serialize};

/// Peak rates that a subscriber may use for a limited time after a pause. A peak of 0 is no burst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Burst {
    /// Peak download rate.
    pub down_bps: u64,
    /// Peak upload rate.
    pub up_bps: u64,
    /// How long a download can stay at its peak.
    pub down_ms: u32,
    /// How long an upload can stay at its peak.
    pub up_ms: u32,
}

/// Limits on a traffic volume. 0 is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// Limit on both directions together.
    pub total_bytes: u64,
    /// Limit on the download.
    pub down_bytes: u64,
    /// Limit on the upload.
    pub up_bytes: u64,
}

impl Quota {
    /// Whether this traffic has reached one of the limits.
    #[must_use]
    pub fn is_used_up(self, down_bytes: u64, up_bytes: u64) -> bool {
        let total_bytes = down_bytes.saturating_add(up_bytes);
        [(total_bytes, self.total_bytes), (down_bytes, self.down_bytes), (up_bytes, self.up_bytes)]
            .into_iter()
            .any(|(used, limit)| limit > 0 && used >= limit)
    }
}

/// A service plan as it applies now: its schedule has been evaluated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The name by which customers, pools and RADIUS attributes refer to it.
    pub name: String,
    /// Download rate; `None` is the pool's.
    pub down_bps: Option<u64>,
    /// Upload rate; `None` is the pool's.
    pub up_bps: Option<u64>,
    /// Burst above those rates.
    pub burst: Option<Burst>,
    /// Pools for new sessions. The first that belongs to the session's group and service is used.
    pub pools: Vec<String>,
    /// Firewall aliases that its sessions are members of.
    pub filters: Vec<String>,
    /// Whether its sessions are in the walled garden.
    pub is_restricted: bool,
    /// Rates of a session that has used up its quota. Without them the session is restricted.
    pub over_quota_rate: Option<Rate>,
    /// The part of the access line's rates that its sessions may use; the pool's if `None`.
    pub line_share: Option<LineShare>,
    /// The rates that a full shared limit leaves its sessions; 0 is none.
    pub guaranteed: Option<Rate>,
    /// Whether it expects the download rate as a parameter from RADIUS.
    pub expects_down: bool,
    /// The same for the upload.
    pub expects_up: bool,
}

impl Plan {
    /// Whether the plan sets a rate in either direction.
    #[must_use]
    pub fn has_rate(&self) -> bool {
        self.down_bps.or(self.up_bps).is_some()
    }

    /// Returns the plan's rates, with `default` for a direction that it leaves open.
    #[must_use]
    pub fn rate(&self, default: Rate) -> Rate {
        Rate {
            down_bps: self.down_bps.unwrap_or(default.down_bps),
            up_bps: self.up_bps.unwrap_or(default.up_bps),
        }
    }
}

/// The part of the configuration from which the state machine derives each session's policy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlanSet {
    /// The plans, sorted by name.
    pub plans: Vec<Plan>,
    /// Filter names that put a session in the walled garden.
    pub restricting_filters: Vec<String>,
    /// The other names that RADIUS may send. It is `None` in an upgraded cluster until the migration to level 15 has
    /// listed the values that running sessions have. No session is checked before that.
    pub known: Option<KnownNames>,
}

impl PlanSet {
    /// Returns the plans without what the checks of level 15 need, which an older release cannot store.
    #[must_use]
    pub fn without_checks(mut self) -> Self {
        self.known = None;
        for plan in &mut self.plans {
            plan.expects_down = false;
            plan.expects_up = false;
        }
        self
    }

    /// Whether a name from RADIUS puts a session in the walled garden.
    #[must_use]
    pub fn restricts(&self, name: &str) -> bool {
        self.restricting_filters.iter().any(|filter| filter == name)
    }

    /// Whether the operator has said what an unusable value means: nothing, or the walled garden.
    #[must_use]
    pub fn explains(&self, value: &str) -> bool {
        self.restricts(value) || self.known.as_ref().is_some_and(|known| known.lists(value))
    }

    /// Whether any plan has a guaranteed rate.
    #[must_use]
    pub fn has_guarantees(&self) -> bool {
        self.plans.iter().any(|plan| plan.guaranteed.is_some())
    }

    /// Returns the plan of this name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Plan> {
        self.plans.get(self.plans.binary_search_by(|plan| (*plan.name).cmp(name)).ok()?)
    }
}

/// A pool's optional settings: further ranges, which subscribers it takes, and what it gives them besides an address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PoolOptions {
    /// Address ranges besides the first one.
    pub extra_ranges: Vec<crate::Ipv4Range>,
    /// The plan of sessions that have none of their own.
    pub plan: Option<String>,
    /// Whether it takes only subscribers for whom it, or one of its addresses, is named.
    pub is_on_request: bool,
    /// Whether its sessions are in the walled garden. Implies `is_on_request`, unless there is a selector.
    pub is_restricted: bool,
    /// The pool that continues this one when it is full.
    pub next: Option<String>,
    /// Selector: outer VLANs.
    pub vlans: VlanSet,
    /// Selector: PPPoE service names.
    pub service_names: Vec<String>,
    /// Selector: the part of the user name after `@`, in any case.
    pub realms: Vec<String>,
    /// How a host logs in that uses an address of its network without a lease; `None` if it cannot.
    pub first_packet: Option<FirstPacketLogin>,
    /// The part of the access line's rates that its sessions may use.
    pub line_share: Option<LineShare>,
    /// Its place among the default pools. One that is added later has a higher number.
    pub order: u32,
    /// Whether a DHCP pool serves PPPoE too.
    pub has_pppoe: bool,
    /// Whether the operator has declared that no other gateway uses its network.
    pub is_beside: bool,
    /// The directions in which the operator has written `unlimited`. In any other, a rate of 0 means that nobody has
    /// said anything.
    pub is_unlimited: crate::DownAndUp<bool>,
}

impl PoolOptions {
    /// Returns whether RADIUS is asked about a host with a static address.
    #[must_use]
    pub fn has_first_packet_login(&self) -> bool {
        self.first_packet == Some(FirstPacketLogin::Radius)
    }
}

/// The login of a host that uses an address without a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FirstPacketLogin {
    /// The address is static, and RADIUS decides.
    Radius,
    /// The host has a lease of a former DHCP server, and logs in as a DHCP client does.
    Dhcp,
}

/// The attributes of a login that a pool's selectors match.
#[derive(Clone, Copy, Debug, Default)]
pub struct PoolSelection<'a> {
    /// Outer VLAN; 0 for none.
    pub vlan: u16,
    /// PPPoE service name.
    pub service_name: &'a str,
    /// The login name.
    pub username: &'a str,
}

/// Returns the part of a login name after `@`, or nothing if it has none.
#[must_use]
pub fn realm_of(username: &str) -> &str {
    username.rsplit_once('@').map_or("", |(_, realm)| realm)
}

impl PoolOptions {
    /// Whether the pool is limited to certain VLANs, service names or realms.
    #[must_use]
    pub fn has_selector(&self) -> bool {
        !self.vlans.is_empty() || !self.service_names.is_empty() || !self.realms.is_empty()
    }

    /// Whether the pool has selectors and the subscriber matches all of them.
    #[must_use]
    pub fn selects(&self, subscriber: PoolSelection<'_>) -> bool {
        let allows = |list: &[String], value: &str| {
            list.is_empty() || list.iter().any(|one| one.eq_ignore_ascii_case(value))
        };
        self.has_selector()
            && (self.vlans.is_empty() || self.vlans.contains(subscriber.vlan))
            && allows(&self.service_names, subscriber.service_name)
            && allows(&self.realms, realm_of(subscriber.username))
    }
}

/// Why a session is in the walled garden.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Restriction {
    /// RADIUS rejected the login.
    Reject,
    /// An operator has restricted the customer.
    Customer,
    /// It has one of the walled garden's filters.
    Filter,
    /// Its plan is restricted.
    Plan,
    /// Its pool is restricted.
    Pool,
    /// It has used up its quota.
    Quota,
    /// RADIUS has given a value that cannot be honoured.
    Unusable,
    /// RADIUS has deactivated its plan, and nothing else gives it one.
    #[serde(rename = "no_service")]
    NoService,
}

impl Restriction {
    /// Returns the stable name used in the API and in events.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Reject => "reject",
            Self::Customer => "customer",
            Self::Filter => "filter",
            Self::Plan => "plan",
            Self::Pool => "pool",
            Self::Quota => "quota",
            Self::Unusable => "unusable",
            Self::NoService => "no_service",
        }
    }
}
