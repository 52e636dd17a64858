//! Computes what a session gets from what each source has said.
//!
//! The sources are stored apart from each other: the pool, the plans, the customer's record, the last Access-Accept
//! ([`Authorisation::terms`]), CoA-Requests ([`SessionPolicy::coa`](crate::SessionPolicy::coa)) and an operator's rate.

use crate::{
    Authorisation, Burst, Ipv4Net, LoginResult, Plan, PlanSet, Pool, Rate, Restriction, Session,
    Subscriber, Terms,
};
use ipnet::IpNet;
use std::borrow::Cow;
use std::net::IpAddr;

/// Where a value comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The plan's rates for a used-up quota.
    Quota,
    /// A rate that was set for this session.
    Session,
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
            Self::Quota => "quota",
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
    /// Its pool.
    pub pool: &'a Pool,
    /// All plans.
    pub plans: &'a PlanSet,
}

/// The terms in effect.
#[derive(Clone, Copy, Debug)]
pub struct Resolved<'a> {
    /// The plan, and who has named it.
    pub plan: Option<(&'a Plan, Source)>,
    /// The rates.
    pub rate: Rate,
    /// The sources of the download and the upload rate.
    pub rate_sources: [Source; 2],
    /// The burst.
    pub burst: Option<Burst>,
    /// Why the session is in the walled garden, if it is.
    pub restriction: Option<Restriction>,
}

impl<'a> Sources<'a> {
    /// Computes the terms.
    #[must_use]
    pub fn resolve(&self) -> Resolved<'a> {
        let Self { session, customer, pool, plans } = *self;
        let by_radius = match session.policy.coa.as_ref().and_then(|coa| coa.plan.as_deref()) {
            Some(name) => (Some(name), Source::Coa),
            None => (session.accepted().and_then(|terms| terms.plan.as_deref()), Source::Radius),
        };
        let names = [
            by_radius,
            (customer.map(|customer| &*customer.plan), Source::Customer),
            (pool.options.plan.as_deref(), Source::Pool),
        ];
        let plan = names.into_iter().find_map(|(name, source)| Some((plans.get(name?)?, source)));
        let [(down_bps, down), (up_bps, up)] = [0, 1].map(|direction| self.rate(direction, plan));
        let burst = |source| self.burst(source, plan.map(|(plan, _)| plan));
        Resolved {
            plan,
            rate: Rate { down_bps, up_bps },
            rate_sources: [down, up],
            burst: Burst::join(burst(down), burst(up)),
            restriction: self.restriction(plan.map(|(plan, _)| plan)),
        }
    }

    /// Returns the download (0) or upload (1) rate.
    fn rate(&self, direction: usize, plan: Option<(&Plan, Source)>) -> (u64, Source) {
        let Self { session, customer, pool, .. } = *self;
        let (policy, coa) = (&session.policy, session.policy.coa.as_deref());
        let of_rate = |rate: Rate| [rate.down_bps, rate.up_bps][direction];
        let of_terms = |terms: &Terms| [terms.down_bps, terms.up_bps][direction];
        let throttled =
            plan.and_then(|(plan, _)| plan.over_quota_rate).filter(|_| policy.is_over_quota);
        let by_coa = coa.and_then(of_terms);
        // A plan from RADIUS replaces the rates of the weaker sources.
        let accepted = session.accepted().filter(|_| coa.is_none_or(|coa| coa.plan.is_none()));
        let customer =
            customer.filter(|_| !matches!(plan, Some((_, Source::Coa | Source::Radius))));
        let candidates = [
            (throttled.map(of_rate), Source::Quota),
            (policy.own_rate.map(of_rate).filter(|bps| Some(*bps) != by_coa), Source::Session),
            (by_coa, Source::Coa),
            (accepted.and_then(of_terms), Source::Radius),
            (customer.and_then(|customer| customer.rate).map(of_rate), Source::Customer),
            (plan.and_then(|(plan, _)| [plan.down_bps, plan.up_bps][direction]), Source::Plan),
        ];
        let first = candidates.into_iter().find_map(|(bps, source)| Some((bps?, source)));
        first.unwrap_or((of_rate(pool.rate), Source::Pool))
    }

    /// Returns the burst that belongs to a rate from this source.
    fn burst(&self, source: Source, plan: Option<&Plan>) -> Option<Burst> {
        let accepted = self.session.accepted();
        match source {
            Source::Quota | Source::Customer => None,
            // Below cluster level 11, rates from RADIUS are stored as the session's own.
            Source::Session => accepted.filter(|terms| !terms.has_rate())?.burst,
            Source::Coa => self.session.policy.coa.as_ref()?.burst,
            Source::Radius => accepted?.burst,
            Source::Plan | Source::Pool => plan?.burst,
        }
    }

    fn restriction(&self, plan: Option<&Plan>) -> Option<Restriction> {
        let Self { session, customer, pool, plans } = *self;
        let result = session.accepted().map(|terms| terms.result);
        let mut filters =
            session.radius_filters().iter().chain(plan.iter().flat_map(|plan| &plan.filters));
        let is_throttled = plan.is_some_and(|plan| plan.over_quota_rate.is_some());
        let reasons = [
            (result == Some(LoginResult::Rejected), Restriction::Reject),
            (result == Some(LoginResult::Unusable), Restriction::Unusable),
            (customer.is_some_and(|customer| customer.is_restricted), Restriction::Customer),
            (filters.any(|name| plans.restricting_filters.contains(name)), Restriction::Filter),
            (plan.is_some_and(|plan| plan.is_restricted), Restriction::Plan),
            (pool.options.is_restricted, Restriction::Pool),
            (session.policy.is_over_quota && !is_throttled, Restriction::Quota),
        ];
        reasons.into_iter().find_map(|(applies, reason)| applies.then_some(reason))
    }
}

impl Burst {
    /// Combines the download of one burst with the upload of another.
    fn join(down: Option<Self>, up: Option<Self>) -> Option<Self> {
        down.or(up)?;
        let (down, Self { up_bps, up_ms, .. }) = (down.unwrap_or_default(), up.unwrap_or_default());
        Some(Self { up_bps, up_ms, ..down })
    }
}

impl Session {
    /// Returns the terms of its last Access-Accept.
    fn accepted(&self) -> Option<&Terms> {
        Some(&self.authorisation.as_ref()?.terms)
    }

    /// Returns a value that RADIUS has set: by CoA, or else in the Access-Accept.
    pub fn term<'a, T>(&'a self, value: impl Fn(&'a Terms) -> Option<T>) -> Option<T> {
        self.policy.coa.as_deref().into_iter().chain(self.accepted()).find_map(value)
    }

    /// Returns its authorisation with the changes by CoA.
    #[must_use]
    pub fn current_authorisation(&self) -> Option<Box<Authorisation>> {
        let mut authorisation = self.authorisation.clone()?;
        self.policy.coa.iter().for_each(|coa| authorisation.terms.change(coa));
        Some(authorisation)
    }

    /// Returns its filters from RADIUS.
    #[must_use]
    pub fn radius_filters(&self) -> &[String] {
        self.term(|terms| terms.sets_filters().then_some(&terms.filters[..])).unwrap_or_default()
    }

    /// Returns its filters from RADIUS and from its plan.
    pub fn filters(&self) -> impl Iterator<Item = &String> + '_ {
        self.radius_filters().iter().chain(&self.policy.filters)
    }

    /// Returns the networks that RADIUS and its customer's record want routed to it.
    pub fn claimed_routes(&self) -> impl Iterator<Item = Ipv4Net> + '_ {
        let framed = self.authorisation.iter().flat_map(|given| &given.routes);
        framed.chain(&self.policy.routes).copied()
    }

    /// Returns the networks that are routed to it.
    pub fn routes(&self) -> impl Iterator<Item = Ipv4Net> + '_ {
        self.claimed_routes().filter(|route| !self.policy.withheld_routes.contains(route))
    }

    /// Returns all that it can use as a source: its address, its IPv6 prefixes and its routed networks.
    pub fn networks(&self) -> impl Iterator<Item = IpNet> + '_ {
        let ipv6 = self.ipv6.iter().flat_map(|ipv6| ipv6.networks());
        let ipv6 = ipv6.map(|net| (IpAddr::from(net.address()), net.prefix_len()));
        let routes = self.routes().map(|net| (net.address().into(), net.prefix_len()));
        let others = ipv6.chain(routes).filter_map(|(address, len)| IpNet::new(address, len).ok());
        std::iter::once(IpAddr::from(self.address).into()).chain(others)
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
