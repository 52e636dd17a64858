//! Computes what a session gets from what each source has said.
//!
//! The sources are stored apart from each other: the pool, the plans, the customer's record, the last Access-Accept
//! ([`RadiusAnswer`](crate::RadiusAnswer)), CoA-Requests ([`Overrides`](crate::Overrides)) and an operator's rate.
//!
//! A session's *terms* are its rates, burst and restriction. A *plan* is a tariff. An *additive service* is a further
//! plan on top of it, such as a speed boost. An *upload policy* is a plan of which RADIUS has requested the upload rate
//! in place of that of the session's plan.

mod restriction;

use crate::{
    Authorisation, Burst, Direction, DownAndUp, Ipv4Net, Plan, PlanSet, Pool, Quota, Rate,
    Restriction, Service, Session, Subscriber, Terms, TermsPatch, UnusableValue,
};
use ipnet::IpNet;
use std::borrow::Cow;
use std::net::IpAddr;

/// The lowest rate that a line can impose.
const LINE_BPS_MIN: u64 = 8_000;

/// Where a value comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The access line's rate.
    Line,
    /// The plan's rates for a used-up quota.
    Quota,
    /// A rate that was set for this session.
    Session,
    /// An additive service.
    Service,
    /// A CoA-Request.
    Coa,
    /// The last Access-Accept.
    Radius,
    /// The customer's record.
    Customer,
    /// The plan in effect.
    Plan,
    /// The pool.
    Pool,
}

impl Source {
    /// Returns the stable name used in the API.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Line => "line",
            Self::Quota => "quota",
            Self::Service => "service",
            Self::Session => "session",
            Self::Coa => "coa",
            Self::Radius => "radius",
            Self::Customer => "customer",
            Self::Plan => "plan",
            Self::Pool => "pool",
        }
    }
}

/// Everything that decides a session's terms.
#[derive(Clone, Copy, Debug)]
pub struct Sources<'a> {
    /// The session, with what RADIUS and operators have set for it.
    pub session: &'a Session,
    /// Its customer's record.
    pub customer: Option<&'a Subscriber>,
    /// Whether that record, or that of another of its names, is restricted.
    pub is_restricted: bool,
    /// Whether its plan has pools, all of which are restricted. The session may have started in another pool.
    pub has_restricted_pools: bool,
    /// Its pool.
    pub pool: &'a Pool,
    /// All plans.
    pub plans: &'a PlanSet,
}

/// The terms in effect.
#[derive(Clone, Debug)]
pub struct Resolved<'a> {
    /// The plan, and who has named it.
    pub plan: Option<(&'a Plan, Source)>,
    /// The rates.
    pub rate: Rate,
    /// The sources of the download and the upload rate.
    pub rate_sources: DownAndUp<Source>,
    /// The burst.
    pub burst: Option<Burst>,
    /// The rates that a full shared limit leaves the session.
    pub guaranteed: Option<Rate>,
    /// Why the session is in the walled garden, if it is.
    pub restriction: Option<Restriction>,
    /// The values from RADIUS that the session lacks, and that the operator has not explained.
    pub unusable: Vec<UnusableValue>,
}

impl<'a> Sources<'a> {
    /// Computes the terms.
    #[must_use]
    pub fn resolve(&self) -> Resolved<'a> {
        let Self { session, customer, pool, plans, .. } = *self;
        let names = [
            session.radius_plan(),
            (customer.map(|customer| &*customer.plan), Source::Customer),
            (pool.options.plan.as_deref(), Source::Pool),
        ];
        let plan = names.into_iter().find_map(|(name, source)| Some((plans.get(name?)?, source)));
        let (down_bps, down_source) = self.rate(Direction::Down, plan);
        let (up_bps, up_source) = self.rate(Direction::Up, plan);
        let own_plan = plan.map(|(plan, _)| plan);
        let mut terms = Resolved {
            plan,
            rate: Rate { down_bps, up_bps },
            rate_sources: DownAndUp { down: down_source, up: up_source },
            burst: Burst::join(self.burst(down_source, own_plan), self.burst(up_source, own_plan)),
            guaranteed: None,
            restriction: None,
            unusable: Vec::new(),
        };
        if let Some(share) = own_plan.and_then(|plan| plan.line_share).or(pool.options.line_share) {
            let line = session.agent_ids().line_bps();
            terms.limit_to_line(DownAndUp {
                down: line.down.map(|bps| bps / 100 * u64::from(share.down_percent)),
                up: line.up.map(|bps| bps / 100 * u64::from(share.up_percent)),
            });
        }
        self.restrict(&mut terms);
        // The guarantee comes last, because it must not exceed the final rates.
        terms.guaranteed = self.guaranteed(own_plan, terms.rate);
        terms
    }

    /// Returns the guaranteed rates that came with RADIUS's latest rates, or else the plan's. They are at most `rate`.
    fn guaranteed(&self, plan: Option<&Plan>, rate: Rate) -> Option<Rate> {
        let by_radius = match self.session.coa() {
            Some(coa) if coa.changes_rates() => coa.guaranteed,
            _ => self.session.accepted().and_then(|terms| terms.guaranteed),
        };
        let wanted = by_radius.or_else(|| plan?.guaranteed)?;
        Some(wanted.within(rate))
    }

    /// Returns the additive services with their plans, newest first.
    fn additive_services(&self) -> impl Iterator<Item = (&'a Service, &'a Plan)> + use<'a> {
        let plans = self.plans;
        let additive = self.session.services().iter().rev().filter(|service| service.is_additive);
        additive.filter_map(move |service| Some((service, plans.get(service.name())?)))
    }

    /// Returns the plan of an upload policy.
    fn upload_plan(&self) -> Option<&'a Plan> {
        self.plans.get(self.session.upload_plan()?)
    }

    /// Returns the plans whose filters and restriction apply beside those of the session's plan.
    pub fn further_plans(&self) -> impl Iterator<Item = &'a Plan> + use<'a> {
        self.additive_services().map(|(_, plan)| plan).chain(self.upload_plan())
    }

    /// Returns the rate in one direction, from the strongest source that has one. A rate of 0 means unlimited, and
    /// hides weaker sources like any other. `plan` is the plan in effect, with the source that named it.
    fn rate(&self, direction: Direction, plan: Option<(&Plan, Source)>) -> (u64, Source) {
        let Self { session, customer, pool, .. } = *self;
        let coa = session.coa();
        let of_rate = |rate: Rate| rate.bps(direction);
        let of_terms = |terms: &Terms| terms.bps(direction);
        let of_plan = |plan: &Plan| plan.bps(direction);

        // A plan without `over_quota_rate` does not throttle: `restriction` puts the session in the walled garden
        // instead.
        let throttled = match plan {
            Some((plan, _)) if session.marks.is_over_quota => plan.over_quota_rate,
            _ => None,
        };
        let by_service = self
            .additive_services()
            .find_map(|(service, plan)| service.bps(direction).or(of_plan(plan)));
        let by_coa = coa.and_then(|coa| coa.bps(direction));

        // A CoA that names a plan replaces the rates of the Access-Accept, which would otherwise hide the new plan's.
        // An upload policy does so for the upload only.
        let coa_names_plan = coa.is_some_and(|coa| {
            coa.plan.is_change() || (direction == Direction::Up && coa.upload_plan.is_some())
        });
        let accepted = if coa_names_plan { None } else { session.accepted() };

        // Likewise, a plan from RADIUS replaces the rates in the customer's record.
        let upload_plan = if direction == Direction::Up { self.upload_plan() } else { None };
        let radius_names_plan =
            upload_plan.is_some() || matches!(plan, Some((_, Source::Coa | Source::Radius)));
        let customer = if radius_names_plan { None } else { customer };

        // The pool's plan stands in for a rate that the pool lacks. A plan of only filters or a quota would otherwise lift
        // the limit.
        let lacks_pool_rate = self.plans.known.is_some()
            && of_rate(pool.rate) == 0
            && !pool.options.is_unlimited[direction];
        let pool_plan = match &pool.options.plan {
            Some(name) if lacks_pool_rate => self.plans.get(name),
            Some(_) | None => None,
        };

        // The strongest source comes first.
        let candidates = [
            (throttled.map(of_rate), Source::Quota),
            (session.overrides.own_rate[direction], Source::Session),
            (by_service, Source::Service),
            (by_coa, Source::Coa),
            (accepted.and_then(of_terms), Source::Radius),
            (customer.and_then(|customer| customer.rate).map(of_rate), Source::Customer),
            (upload_plan.and_then(of_plan), Source::Plan),
            (plan.and_then(|(plan, _)| of_plan(plan)), Source::Plan),
            (pool_plan.and_then(of_plan), Source::Pool),
        ];
        let first = candidates.into_iter().find_map(|(bps, source)| Some((bps?, source)));
        first.unwrap_or((of_rate(pool.rate), Source::Pool))
    }

    /// Returns the burst that belongs to a rate from this source.
    fn burst(&self, source: Source, plan: Option<&Plan>) -> Option<Burst> {
        let accepted = self.session.accepted();
        match source {
            Source::Line | Source::Quota | Source::Service | Source::Customer => None,
            // Below cluster level 11, rates from RADIUS are stored as the session's own.
            Source::Session => accepted.filter(|terms| !terms.has_rate())?.burst,
            Source::Coa => self.session.overrides.coa.as_ref()?.burst,
            Source::Radius => accepted?.burst,
            Source::Plan | Source::Pool => plan?.burst,
        }
    }
}

impl Resolved<'_> {
    /// Lowers the rates and the burst to these download and upload rates.
    fn limit_to_line(&mut self, limits: DownAndUp<Option<u64>>) {
        for direction in [Direction::Down, Direction::Up] {
            let Some(limit) = limits[direction] else { continue };
            let limit = limit.max(LINE_BPS_MIN);
            let bps = match direction {
                Direction::Down => &mut self.rate.down_bps,
                Direction::Up => &mut self.rate.up_bps,
            };
            let is_unlimited = *bps == 0;
            if is_unlimited || limit < *bps {
                *bps = limit;
                self.rate_sources[direction] = Source::Line;
            }
            // A burst remains only if the line has room above the rate.
            if let Some(burst) = &mut self.burst {
                let peak = match direction {
                    Direction::Down => &mut burst.down_bps,
                    Direction::Up => &mut burst.up_bps,
                };
                *peak = if limit > *bps { limit.min(*peak) } else { 0 };
            }
        }
        if self.burst.is_some_and(|burst| burst.down_bps == 0 && burst.up_bps == 0) {
            self.burst = None;
        }
    }
}

impl Rate {
    /// Returns these guaranteed rates, lowered to a subscriber's `own` where that is not unlimited.
    #[must_use]
    pub fn within(self, own: Self) -> Self {
        let lower = |bps: u64, own: u64| if own == 0 { bps } else { bps.min(own) };
        Self {
            down_bps: lower(self.down_bps, own.down_bps),
            up_bps: lower(self.up_bps, own.up_bps),
        }
    }
}

impl Terms {
    /// Returns the rate that RADIUS has set in one direction.
    #[must_use]
    pub fn bps(&self, direction: Direction) -> Option<u64> {
        match direction {
            Direction::Down => self.down_bps,
            Direction::Up => self.up_bps,
        }
    }
}

impl Plan {
    /// Returns the rate that the plan sets in one direction.
    #[must_use]
    pub fn bps(&self, direction: Direction) -> Option<u64> {
        match direction {
            Direction::Down => self.down_bps,
            Direction::Up => self.up_bps,
        }
    }
}

impl Service {
    /// Returns the rate that the service sets in one direction.
    fn bps(&self, direction: Direction) -> Option<u64> {
        match direction {
            Direction::Down => self.down_bps,
            Direction::Up => self.up_bps,
        }
    }
}

impl Burst {
    /// Combines the download of one burst with the upload of another.
    fn join(down: Option<Self>, up: Option<Self>) -> Option<Self> {
        if down.is_none() && up.is_none() {
            return None;
        }
        let Self { up_bps, up_ms, .. } = up.unwrap_or_default();
        Some(Self { up_bps, up_ms, ..down.unwrap_or_default() })
    }
}

impl Session {
    /// Returns the terms of its last Access-Accept.
    pub(crate) fn accepted(&self) -> Option<&Terms> {
        Some(&self.authorisation.as_ref()?.answer.terms)
    }

    /// Returns the sum of its CoAs.
    pub(crate) fn coa(&self) -> Option<&TermsPatch> {
        self.overrides.coa.as_deref()
    }

    /// Returns the plan that RADIUS has named, and by which message.
    #[must_use]
    pub fn radius_plan(&self) -> (Option<&str>, Source) {
        match self.coa().filter(|coa| coa.plan.is_change()) {
            Some(coa) => (coa.plan.value().map(String::as_str), Source::Coa),
            None => (self.accepted().and_then(|terms| terms.plan.as_deref()), Source::Radius),
        }
    }

    /// Returns the names of all plans that RADIUS has given it.
    pub fn radius_plans(&self) -> impl Iterator<Item = &str> {
        let (plan, _) = self.radius_plan();
        let services = self.services().iter().map(Service::name);
        plan.into_iter().chain(self.upload_plan()).chain(services)
    }

    /// Returns the name of its upload policy. A CoA that names a plan ends that of the Access-Accept.
    #[must_use]
    pub fn upload_plan(&self) -> Option<&str> {
        match self.coa() {
            Some(coa) if coa.plan.is_change() || coa.upload_plan.is_some() => {
                coa.upload_plan.as_deref()
            }
            _ => self.accepted()?.upload_plan.as_deref(),
        }
    }

    /// Returns the name of the shared limit that RADIUS has put it in.
    #[must_use]
    pub fn radius_limit(&self) -> Option<&str> {
        let accepted = self.accepted().and_then(|terms| terms.limit.value());
        self.coa().map_or(accepted, |coa| coa.limit.over(accepted)).map(String::as_str)
    }

    /// Returns its Idle-Timeout.
    #[must_use]
    pub fn idle_timeout_s(&self) -> Option<u32> {
        let accepted = self.accepted().and_then(|terms| terms.idle_timeout_s.as_ref());
        self.coa().map_or(accepted, |coa| coa.idle_timeout_s.over(accepted)).copied()
    }

    /// Returns the seconds between its interim updates, if RADIUS has set them.
    #[must_use]
    pub fn interim_s(&self) -> Option<u32> {
        self.coa().and_then(|coa| coa.interim_s).or_else(|| self.accepted()?.interim_s)
    }

    /// Returns its quota from RADIUS.
    #[must_use]
    pub fn quota(&self) -> Option<Quota> {
        self.coa().and_then(|coa| coa.quota).or_else(|| self.accepted()?.quota)
    }

    /// Returns the Class attributes for its accounting records.
    #[must_use]
    pub fn class(&self) -> &[Vec<u8>] {
        let by_coa = self.coa().and_then(|coa| coa.class.as_deref());
        by_coa.or(self.accepted().map(|terms| &terms.class[..])).unwrap_or_default()
    }

    /// Returns its authorisation with the changes by CoA.
    #[must_use]
    pub fn current_authorisation(&self) -> Option<Box<Authorisation>> {
        let mut authorisation = self.authorisation.clone()?;
        if let Some(coa) = self.coa() {
            authorisation.answer.terms = authorisation.answer.terms.patched(coa.clone());
        }
        Some(authorisation)
    }

    /// Returns its filters from RADIUS.
    #[must_use]
    pub fn radius_filters(&self) -> &[String] {
        let by_coa = self.coa().and_then(|coa| coa.filters.as_deref());
        by_coa.or(self.accepted().map(|terms| &terms.filters[..])).unwrap_or_default()
    }

    /// Returns its filters from RADIUS and from its plan.
    pub fn filters(&self) -> impl Iterator<Item = &String> + '_ {
        self.radius_filters().iter().chain(&self.effective.filters)
    }

    /// The shortest IPv4 prefix outside the pools that the data nodes route to a session by themselves.
    pub const ROUTE_LEN_MIN: u8 = 20;

    /// Returns the networks that RADIUS and its customer's record want routed to it.
    pub fn claimed_routes(&self) -> impl Iterator<Item = IpNet> + '_ {
        self.claimed_routes_with(&self.effective.routes)
    }

    /// Returns the networks that it would claim if its customer's record had these.
    pub fn claimed_routes_with<'a>(
        &'a self,
        of_customer: &'a [Ipv4Net],
    ) -> impl Iterator<Item = IpNet> + 'a {
        let ipv4 =
            self.authorisation.iter().flat_map(|given| &given.answer.routes).chain(of_customer);
        let ipv6 = self.authorisation.iter().flat_map(|given| &given.answer.routes_v6);
        ipv4.copied().map(IpNet::from).chain(ipv6.copied().map(IpNet::from))
    }

    /// Returns the networks that are routed to it.
    pub fn routes(&self) -> impl Iterator<Item = IpNet> + '_ {
        self.claimed_routes().filter(|route| !self.effective.withheld_routes.contains(route))
    }

    /// Returns all that it can use as a source: its address, its IPv6 prefixes and its routed networks.
    pub fn networks(&self) -> impl Iterator<Item = IpNet> + '_ {
        let ipv6 = self.ipv6.iter().flat_map(|ipv6| ipv6.networks()).map(IpNet::from);
        std::iter::once(IpAddr::from(self.address).into()).chain(ipv6).chain(self.routes())
    }
}

/// Returns a name in lower case and without surrounding spaces. RADIUS servers often accept every such spelling.
#[must_use]
pub fn fold_name(name: &str) -> Cow<'_, str> {
    let name = name.trim();
    if name.bytes().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase()) {
        Cow::Borrowed(name)
    } else {
        Cow::Owned(name.to_lowercase())
    }
}
