//! The steps of a sequence, what is compared after each, and the site on which they run.

use crate::limits::{Limits, Named};
use std::fmt;

/// Subscribers 0 and 1 use PPPoE or L2TP. 2 uses DHCP and is known by its MAC address, 3 by the User-Name that RADIUS returns.
pub(crate) const SUBSCRIBERS: usize = 4;
pub(crate) const RENAMED: usize = 3;
/// The networks that can be routed to a subscriber.
pub(crate) const NETWORKS: [&str; 2] = ["203.0.113.0/29", "203.0.113.8/29"];
/// Each step takes this long.
pub(crate) const STEP_S: u32 = 40;
/// The Session-Timeout of a CoA.
pub(crate) const TOP_UP_S: u32 = 100;
/// The volume of the plan with a quota, and the traffic of one step.
pub(crate) const QUOTA_BYTES: u64 = 1_000_000;
pub(crate) const TRAFFIC_BYTES: u64 = 600_000;
/// The rates after the quota.
pub(crate) const THROTTLE: Rates = [2, 1];
/// The pools' first rates.
pub(crate) const POOL_RATES: Rates = [10, 5];

/// Mbit/s down and up. A pool's rate can be 0, which sets no limit.
pub(crate) type Rates = [u32; 2];
/// The same, if given.
pub(crate) type SomeRates = [Option<u32>; 2];

/// Whether each subscriber arrives through L2TP.
pub(crate) type Tunnelled = [bool; SUBSCRIBERS];

pub(crate) fn is_dhcp(subscriber: usize) -> bool {
    subscriber >= 2
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Plan {
    Gold,
    /// It sets only the download rate.
    Half,
    /// It has a quota.
    Small,
    /// It is restricted.
    Blocked,
}

impl Plan {
    pub(crate) const ALL: [Self; 4] = [Self::Gold, Self::Half, Self::Small, Self::Blocked];
    pub(crate) const FIRST_RATES: [SomeRates; 4] =
        [[Some(100), Some(20)], [Some(30), None], [Some(50), Some(8)], [None, None]];

    pub(crate) fn has_minimum(self) -> bool {
        matches!(self, Self::Gold | Self::Small)
    }

    pub(crate) fn name(self) -> &'static str {
        ["gold", "half", "small", "blocked"][self as usize]
    }
}

/// An additive service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extra {
    /// Its parameter is the download rate.
    Turbo(u32),
    /// It is restricted, and has [`THROTTLE`].
    Redirect,
}

impl Extra {
    pub(crate) fn name(self) -> &'static str {
        if self == Self::Redirect { "redirect" } else { "turbo" }
    }
}

/// PPP and DHCP have one pool of each kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Pool {
    /// It has CGNAT.
    #[default]
    Usual,
    OnRequest,
    Restricted,
}

impl Pool {
    pub(crate) const ALL: [Self; 3] = [Self::Usual, Self::OnRequest, Self::Restricted];

    pub(crate) fn name(self, subscriber: usize) -> String {
        let service = if is_dhcp(subscriber) { "dhcp" } else { "pppoe" };
        format!("{service}-{}", ["usual", "public", "garden"][self as usize])
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Filter {
    /// It is in `walled_garden.filters`.
    Debtors,
    /// It is in `radius.ignored`.
    Other,
    /// The configuration does not have it.
    Unknown,
}

impl Filter {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Debtors => "debtors",
            Self::Other => "other",
            Self::Unknown => "Reject_1",
        }
    }
}

/// A value of a message that the gateway cannot honour. It takes the place of the message's plan, pool or rates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mistake {
    UnknownPlan,
    UnknownPool,
    BadRate,
}

impl Mistake {
    pub(crate) const ALL: [Self; 3] = [Self::UnknownPlan, Self::UnknownPool, Self::BadRate];

    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::UnknownPlan => "platinum",
            Self::UnknownPool => "expired",
            Self::BadRate => "512/768",
        }
    }
}

/// Whose attributes a server uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Vendor {
    #[default]
    Tandem,
    Mikrotik,
    Cisco,
    Huawei,
    /// A service for the plan, with the rates as parameters if there are both.
    Juniper,
    /// Filter-Id for the plan, and for the rates if there are both.
    AccelPpp,
}

/// The attributes of an Access-Accept or a CoA-Request.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Attributes {
    pub(crate) vendor: Vendor,
    pub(crate) rates: SomeRates,
    pub(crate) plan: Option<Plan>,
    pub(crate) filter: Option<Filter>,
    pub(crate) pool: Option<Pool>,
    /// An index of [`NETWORKS`].
    pub(crate) route: Option<usize>,
    pub(crate) has_timeout: bool,
    pub(crate) limit: Option<Named>,
    /// Whether a Mikrotik-Rate-Limit has guaranteed rates.
    pub(crate) has_minimum: bool,
    pub(crate) mistake: Option<Mistake>,
}

impl Attributes {
    pub(crate) fn has(&self, mistake: Mistake) -> bool {
        self.mistake == Some(mistake)
    }
}

impl fmt::Debug for Attributes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = [
            self.rates[0].map(|mbps| format!("{mbps}M down")),
            self.rates[1].map(|mbps| format!("{mbps}M up")),
            self.plan.map(|plan| format!("plan {plan:?}")),
            self.filter.map(|filter| format!("filter {filter:?}")),
            self.pool.map(|pool| format!("pool {pool:?}")),
            self.route.map(|route| format!("route {}", NETWORKS[route])),
            self.has_timeout.then(|| "Session-Timeout".to_owned()),
            self.limit.map(|limit| format!("limit {limit:?}")),
            self.has_minimum.then(|| "guaranteed rates".to_owned()),
            self.mistake.map(|mistake| format!("{mistake:?}")),
        ];
        write!(f, "{:?}: {}", self.vendor, Vec::from_iter(all.into_iter().flatten()).join(", "))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Standing {
    #[default]
    Active,
    Restricted,
    Suspended,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Customer {
    pub(crate) standing: Standing,
    pub(crate) plan: Option<Plan>,
    pub(crate) rates: Option<Rates>,
    pub(crate) route: Option<usize>,
}

/// How a PPPoE router writes its user name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Spelling {
    Exact,
    Capitals,
    TrailingSpace,
}

impl Spelling {
    pub(crate) const ALL: [Self; 3] = [Self::Exact, Self::Capitals, Self::TrailingSpace];

    pub(crate) fn of(self, name: String) -> String {
        match self {
            Self::Exact => name,
            Self::Capitals => name.to_uppercase(),
            Self::TrailingSpace => name + " ",
        }
    }
}

/// What happens to one subscriber.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// The server changes its answer. `None` is a reject.
    Billing(Option<Attributes>),
    /// The router starts, or dials again after a power cut.
    Connect(Spelling),
    Logout,
    Renew,
    Coa(Attributes),
    /// A CoA that activates or deactivates an additive service, or deactivates a plan.
    Activate(Extra),
    Deactivate(Extra),
    DeactivatePlan(Plan),
    DisconnectRequest,
    IdleTimeout,
    /// A DHCP client sends a packet.
    Packet,
    Traffic,
    EditCustomer(Customer),
    /// An operator tries to give the customer a plan that does not exist.
    MistypePlan,
    RemoveCustomer,
    /// `bngctl session rate`.
    OperatorRates(Rates),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Subscriber(usize, Event),
    EditPlan(Plan, SomeRates),
    /// Sets the rates and the plan of all pools.
    EditPools(Rates, Option<Plan>),
    EditLimits(Limits),
    /// An operator tries to delete a plan that a customer has, or that RADIUS has given to a session.
    DeletePlan(Plan),
    /// Adds the unknown filter and the values of all mistakes to `radius.ignored`, or removes them.
    IgnoreMistakes(bool),
    /// A node that has only a snapshot and the assignment log's files becomes active.
    Takeover,
}

#[derive(Clone, Debug)]
pub(crate) struct Sequence {
    /// Whether `radius.on_reject` is `restrict`.
    pub(crate) restricts_rejected: bool,
    pub(crate) tunnelled: Tunnelled,
    pub(crate) steps: Vec<Step>,
}

/// What a subscriber gets while it is online.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Service {
    pub(crate) pool: String,
    pub(crate) rates: Rates,
    pub(crate) plan: Option<String>,
    pub(crate) restricted_by: Option<&'static str>,
    pub(crate) routes: Vec<String>,
    /// Its shared limit, and its guaranteed rates there.
    pub(crate) limit: Option<(String, Rates)>,
}

/// What the accounting server knows of a subscriber.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Account {
    pub(crate) starts: u32,
    pub(crate) stops: u32,
    pub(crate) bytes: u64,
    /// Additive services with a Start and no Stop.
    pub(crate) extras: usize,
}
