//! Decides whether a session belongs in the walled garden.
//!
//! A pool without a rate sets no limit. That is right for a session about which nobody has said anything else. It is
//! wrong if RADIUS has meant the session to have less, so such a session is restricted instead.

use super::{Resolved, Source, Sources};
use crate::{Direction, LoginResult, Restriction, UnusableKind, UnusableValue, Update};

const DIRECTIONS: [Direction; 2] = [Direction::Down, Direction::Up];

impl Resolved<'_> {
    /// Whether a direction is unlimited only because no source has a rate for it.
    fn lacks_rate(&self, direction: Direction) -> bool {
        self.rate_sources[direction] == Source::Pool && self.rate.bps(direction) == 0
    }

    /// Whether a direction has a rate that RADIUS would have replaced, had its own been usable.
    fn has_fallback_rate(&self) -> bool {
        DIRECTIONS.into_iter().any(|direction| {
            matches!(self.rate_sources[direction], Source::Customer | Source::Plan | Source::Pool)
        })
    }
}

impl Sources<'_> {
    /// Sets the restriction and the unusable values of terms whose plan and rates are known.
    pub(super) fn restrict(&self, terms: &mut Resolved<'_>) {
        let mut unusable = self.unusable_values(terms);
        // The operator can give an unknown plan or pool the meaning of a filter of the walled garden.
        let names_garden = unusable.iter().any(|one| self.plans.restricts(&one.value));
        if self.plans.known.as_ref().is_some_and(|known| known.ignores_all) {
            unusable.clear();
        }
        unusable.retain(|one| !self.plans.explains(&one.value));
        terms.unusable = unusable;
        terms.restriction = self.restriction(terms, names_garden);
    }

    /// Returns the values from RADIUS that the session lacks, sorted.
    fn unusable_values(&self, terms: &Resolved<'_>) -> Vec<UnusableValue> {
        let Self { session, plans, .. } = *self;
        let mut all = Vec::new();
        let Some(known) = &plans.known else { return all };

        // Plans and filters are looked up each time, so that a name takes effect as soon as the operator defines it.
        for name in session.radius_plans().filter(|name| plans.get(name).is_none()) {
            all.push(UnusableValue::new(UnusableKind::Plan, name));
        }
        for name in session.radius_filters() {
            if !known.is_alias(name) && !plans.restricts(name) {
                all.push(UnusableValue::new(UnusableKind::Filter, name));
            }
        }
        for one in session.accepted().iter().flat_map(|accepted| &accepted.unusable_values) {
            // A CoA or an operator may have set the rates since.
            let is_lacking = match one.kind {
                UnusableKind::Rate => terms.has_fallback_rate(),
                UnusableKind::Limit => {
                    DIRECTIONS.into_iter().any(|direction| terms.lacks_rate(direction))
                }
                UnusableKind::Plan
                | UnusableKind::Filter
                | UnusableKind::Pool
                | UnusableKind::Other => true,
            };
            if is_lacking {
                all.push(one.clone());
            }
        }
        if let Some((plan, _)) = terms.plan {
            let lacks_parameter = (plan.expects_down && terms.lacks_rate(Direction::Down))
                || (plan.expects_up && terms.lacks_rate(Direction::Up));
            if lacks_parameter {
                all.push(UnusableValue::new(UnusableKind::Rate, &plan.name));
            }
        }
        all.sort();
        all.dedup();
        all
    }

    /// Whether RADIUS has deactivated the session's plan, and left it with the bare rates of its pool.
    fn has_no_service(&self, terms: &Resolved<'_>) -> bool {
        let is_deactivated = self.session.coa().is_some_and(|coa| coa.plan == Update::Clear);
        let has_pool_rate =
            DIRECTIONS.into_iter().any(|direction| terms.rate_sources[direction] == Source::Pool);
        self.plans.known.is_some() && is_deactivated && terms.plan.is_none() && has_pool_rate
    }

    /// Returns the first reason for which the session belongs in the walled garden.
    fn restriction(&self, terms: &Resolved<'_>, names_garden: bool) -> Option<Restriction> {
        let Self { session, customer, is_restricted, has_restricted_pools, pool, plans } = *self;
        let plan = terms.plan.map(|(plan, _)| plan);
        let result = session.accepted().map(|terms| terms.result);
        let all = || plan.into_iter().chain(self.further_plans());
        let mut filters =
            session.radius_filters().iter().chain(all().flat_map(|plan| &plan.filters));
        // A plan from RADIUS replaces the customer's rates, but does not lift its block.
        let own_plan = customer.and_then(|customer| plans.get(&customer.plan));
        let has_blocking_plan =
            plans.known.is_some() && own_plan.is_some_and(|plan| plan.is_restricted);
        let is_throttled = plan.is_some_and(|plan| plan.over_quota_rate.is_some());
        // An unusable rate does not restrict a session that has finite rates from elsewhere.
        let lacks_rate = DIRECTIONS.into_iter().any(|direction| terms.lacks_rate(direction));
        let has_unusable =
            terms.unusable.iter().any(|one| !one.kind.only_limits_rate() || lacks_rate);

        if result == Some(LoginResult::Rejected) {
            Some(Restriction::Reject)
        } else if result == Some(LoginResult::Unusable) {
            Some(Restriction::Unusable)
        } else if is_restricted {
            Some(Restriction::Customer)
        } else if names_garden || filters.any(|name| plans.restricts(name)) {
            Some(Restriction::Filter)
        } else if has_blocking_plan || all().any(|plan| plan.is_restricted) {
            Some(Restriction::Plan)
        } else if pool.options.is_restricted || has_restricted_pools {
            Some(Restriction::Pool)
        } else if session.marks.is_over_quota && !is_throttled {
            Some(Restriction::Quota)
        } else if has_unusable {
            Some(Restriction::Unusable)
        } else if self.has_no_service(terms) {
            Some(Restriction::NoService)
        } else {
            None
        }
    }
}
