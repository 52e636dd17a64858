//! Derives each session's rate and policy from its own attributes, its customer record, its pool and the plans.
//!
//! This runs whenever one of those changes, in the same entry. A session thus never exists without its policy, and every
//! node has it before a failover.
//!
//! A *plan* is a tariff: rates, and optionally a burst, a quota and filters. A session's *terms* are the values that
//! result from all these sources. The cluster *level* is the version of the replicated format. Comparisons with it make
//! the log of an older release replay as it did then.

use super::State;
use super::apply::Effects;
use super::config::{check_name, invalid};
use crate::command::{
    LEVEL_EXACT_OWN_RATE, LEVEL_PLANS, LEVEL_SOURCES, OpReply, Refusal, own_rate_of_pair,
};
use model::{
    Authorisation, Derived, Effective, GroupId, Plan, PlanSet, Rate, Resolved, Restriction,
    Session, SessionId, Source, Sources, Subscriber,
};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The sessions whose policy an entry may have changed.
#[derive(Default)]
pub(super) struct Outdated {
    pub(super) is_all: bool,
    pub(super) customers: BTreeSet<String>,
    pub(super) sessions: BTreeSet<SessionId>,
}

/// Returns a session's effective terms with another rate. Below [`LEVEL_SOURCES`] the rate is not always derived, so a
/// command must set it.
pub(super) fn with_rate(session: &Session, rate: Rate) -> Derived<Effective> {
    Derived::new(Effective { rate, ..Effective::clone(&session.effective) })
}

impl State {
    /// Returns the plans in effect.
    #[must_use]
    pub fn plans(&self) -> &PlanSet {
        &self.plans
    }

    /// Returns the plan that RADIUS names, or else the customer's. A name without a plan is skipped.
    #[must_use]
    pub fn named_plan(
        &self,
        authorisation: Option<&Authorisation>,
        user: Option<&Subscriber>,
    ) -> Option<&Plan> {
        let framed = authorisation.and_then(|given| given.answer.terms.plan.as_deref());
        [framed, user.map(|user| &*user.plan)]
            .into_iter()
            .flatten()
            .find_map(|name| self.plans.get(name))
    }

    pub(super) fn put_plans(
        &mut self,
        plans: &PlanSet,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        plans.plans.iter().try_for_each(|plan| check_name(&plan.name, "a plan's name"))?;
        if !plans.plans.is_sorted_by(|a, b| a.name < b.name) {
            return invalid("plans are sorted by name, and each name is used once");
        }
        self.check_names_in_use(plans)?;

        let mut new = plans.clone();
        let starts_checks = self.plans.known.is_none() && new.known.is_some();
        // A commit that was planned before the migration must not switch the checks off again.
        if new.known.is_none() {
            new.known.clone_from(&self.plans.known);
        }
        self.plans = Arc::new(new);
        if starts_checks {
            self.keep_rates_without_service(effects);
        }
        effects.outdated.is_all = true;
        Ok(())
    }

    /// Gives the running sessions whose plan was deactivated before the upgrade their present rates as their own. They
    /// would otherwise be restricted, although billing has left them online under the former rules.
    fn keep_rates_without_service(&mut self, effects: &mut Effects) {
        let has_no_service = |session: &&Arc<Session>| {
            let restriction = self.resolve(session).and_then(|terms| terms.restriction);
            restriction == Some(Restriction::NoService)
        };
        let sessions: Vec<_> = self.sessions().filter(has_no_service).cloned().collect();
        for session in sessions {
            self.change(&session, effects, |new| {
                new.overrides.set_own_rate(Some(session.effective.rate))
            });
        }
    }

    /// Returns the plans as this cluster can store them now.
    #[must_use]
    pub fn storable_plans(&self, plans: PlanSet) -> PlanSet {
        if self.plans.known.is_some() { plans } else { plans.without_checks() }
    }

    /// Returns whether two versions of a customer's record differ in something that a session's policy is derived from.
    fn affects_policy(&self, old: Option<&Subscriber>, new: Option<&Subscriber>) -> bool {
        let old_plan = old.and_then(|user| self.plans.get(&user.plan));
        let new_plan = new.and_then(|user| self.plans.get(&user.plan));
        // In older builds a running session follows its customer's rate only if there are plans.
        let follows_rate = self.level >= LEVEL_SOURCES || !self.plans.plans.is_empty();
        let has_other_rate = old.and_then(|user| user.rate) != new.and_then(|user| user.rate);
        let was_restricted = old.is_some_and(|user| user.is_restricted);
        let is_restricted = new.is_some_and(|user| user.is_restricted);
        let was_suspended = old.is_some_and(|user| user.is_suspended);
        let is_suspended = new.is_some_and(|user| user.is_suspended);
        let old_routes = old.map(|user| user.routes.as_slice()).unwrap_or_default();
        let new_routes = new.map(|user| user.routes.as_slice()).unwrap_or_default();

        old_plan != new_plan
            || (follows_rate && has_other_rate)
            || was_restricted != is_restricted
            || (self.plans.known.is_some() && was_suspended != is_suspended)
            || old_routes != new_routes
    }

    /// Returns whether a record that is added or removed has a namesake in another spelling. The record may then take
    /// sessions from the namesake, or leave them to it.
    fn has_namesake(
        &self,
        username: &str,
        old: Option<&Subscriber>,
        new: Option<&Subscriber>,
    ) -> bool {
        if self.level < LEVEL_SOURCES {
            return false;
        }
        match (old, new) {
            (None, _) => self.is_ambiguous(username),
            (_, None) => self.customer(username).is_some(),
            (Some(_), Some(_)) => false,
        }
    }

    /// Notes a change of a customer's record, if it can affect a running session.
    pub(super) fn note_customer(
        &self,
        old: Option<&Subscriber>,
        new: Option<&Subscriber>,
        effects: &mut Effects,
    ) {
        let Some(Subscriber { username, .. }) = new.or(old) else { return };
        if self.affects_policy(old, new) || self.has_namesake(username, old, new) {
            effects.outdated.customers.insert(username.clone());
        }
    }

    /// Brings the outdated sessions up to date, at the end of an entry.
    pub(super) fn update_policies(&mut self, effects: &mut Effects) {
        let Outdated { is_all, customers, mut sessions } = std::mem::take(&mut effects.outdated);
        if is_all {
            sessions.extend(self.sessions.keys());
        } else {
            sessions.extend(self.sessions_of_customers(&customers));
        }
        while let Some(id) = sessions.pop_first() {
            let Some(session) = self.session(id) else { continue };
            let mut new = Session::clone(session);
            self.derive_policy(&mut new);
            if new != **session {
                self.store_version(new, effects);
                // Another session may get a network that this one has given up.
                sessions.extend(std::mem::take(&mut effects.outdated.sessions));
            }
        }
    }

    /// Returns a session's terms, with their sources.
    #[must_use]
    pub fn resolve<'a>(&'a self, session: &'a Session) -> Option<Resolved<'a>> {
        Some(self.sources(session)?.resolve())
    }

    /// Returns what a session's terms are derived from, or `None` at a cluster level without plans.
    #[must_use]
    pub fn sources<'a>(&'a self, session: &'a Session) -> Option<Sources<'a>> {
        if self.level < LEVEL_PLANS {
            return None;
        }
        let pool = self.pool(&session.pool)?;
        let customer = self.customer_of(session);
        // The record of any of its names restricts a session, or a restriction would be lost when RADIUS returns
        // another name.
        let mut records = customer.into_iter().chain(self.customers_of(session));
        // A suspension ends other sessions, but that of a static subscriber lasts until an operator removes it.
        let outlasts_suspension =
            self.plans.known.is_some() && matches!(session.kind, model::SessionKind::Static(_));
        let is_restricted =
            records.any(|one| one.is_restricted || (one.is_suspended && outlasts_suspension));
        let has_restricted_pools = self.has_restricted_pools(session, customer);
        Some(Sources {
            session,
            customer,
            is_restricted,
            has_restricted_pools,
            pool,
            plans: &self.plans,
        })
    }

    /// Returns whether the plan from RADIUS, or else the customer's, gives addresses only in the walled garden.
    fn has_restricted_pools(&self, session: &Session, customer: Option<&Subscriber>) -> bool {
        let (from_radius, _) = session.radius_plan();
        let plan = from_radius
            .and_then(|name| self.plans.get(name))
            .or_else(|| self.named_plan(None, customer));
        self.plans.known.is_some() && plan.is_some_and(|plan| self.are_all_restricted(&plan.pools))
    }

    /// Returns whether a plan with these pools has any, and all of them are in the walled garden.
    #[must_use]
    pub fn are_all_restricted(&self, pools: &[String]) -> bool {
        !pools.is_empty()
            && pools
                .iter()
                .all(|name| self.pool(name).is_some_and(|pool| pool.options.is_restricted))
    }

    /// Computes a session's effective terms from its inputs.
    pub(super) fn derive_policy(&self, session: &mut Session) {
        // At a cluster level without plans there is nothing to derive, and the session keeps the rate of its login.
        let Some(sources) = self.sources(session) else { return };
        let Resolved { plan, rate, rate_sources, burst, guaranteed, restriction, unusable } =
            sources.resolve();
        let routes = sources.customer.map(|user| user.routes.clone()).unwrap_or_default();

        // Beside its main plan, a session may have additive services and a separate plan for uploads. The filters of
        // all these plans apply, each once.
        let mut filters = plan.map(|(plan, _)| plan.filters.clone()).unwrap_or_default();
        let plan = plan.map(|(plan, _)| plan.name.clone());
        for name in sources.further_plans().flat_map(|plan| &plan.filters) {
            if !filters.contains(name) {
                filters.push(name.clone());
            }
        }

        // Below `LEVEL_SOURCES`, a session without a plan keeps the rate that its customer or pool had at the login.
        // The rate still changes if the session has just lost its plan (`effective.plan` is the previous one), or has a
        // rate of its own.
        let keeps_rate = self.level < LEVEL_SOURCES
            && plan.is_none()
            && session.effective.plan.is_none()
            && rate_sources.down != Source::Session;
        let rate = if keeps_rate { session.effective.rate } else { rate };

        // A network is routed to only one session. Those that another session or the cluster has are withheld.
        let withheld_routes = self.withheld_routes(session, &routes);
        session.effective = Derived::new(Effective {
            rate,
            plan,
            burst,
            guaranteed,
            filters,
            routes,
            withheld_routes,
            restriction,
            unusable,
        });
    }

    /// Gives a session rates that override its plan's.
    pub(super) fn set_own_rate(level: u32, session: &mut Session, rate: Rate) {
        let overrides = &mut session.overrides;
        if level >= LEVEL_EXACT_OWN_RATE {
            overrides.set_own_rate(Some(rate));
        } else if level >= LEVEL_PLANS {
            overrides.own_rate = own_rate_of_pair(Some(rate), overrides.coa.as_deref());
        }
        session.effective = with_rate(session, rate);
    }

    /// Returns the rate of a session's customer, or else of its pool.
    pub(super) fn inherited_rate(&self, session: &Session) -> Option<Rate> {
        let of_customer = self.customer_of(session).and_then(|user| user.rate);
        of_customer.or_else(|| Some(self.pool(&session.pool)?.rate))
    }

    /// Runs when the cluster reaches [`LEVEL_PLANS`]. Older sessions do not record where their rate came from, so one
    /// that differs from the customer's or the pool's counts as their own.
    pub(super) fn mark_own_rates(&mut self) {
        let with_own_rate: Vec<Arc<Session>> = self
            .sessions()
            .filter(|session| self.inherited_rate(session) != Some(session.effective.rate))
            .cloned()
            .collect();
        for mut session in with_own_rate {
            let rate = session.effective.rate;
            Arc::make_mut(&mut session).overrides.set_own_rate(Some(rate));
            self.sessions.insert(session.id, session);
        }
    }

    pub(super) fn mark_quota(
        &mut self,
        group: GroupId,
        id: SessionId,
        is_used_up: bool,
        effects: &mut Effects,
    ) -> Result<OpReply, Refusal> {
        let session = Arc::clone(self.group_session(group, id)?);
        if session.marks.is_over_quota != is_used_up {
            self.change(&session, effects, |new| new.marks.is_over_quota = is_used_up);
        }
        Ok(OpReply::Done)
    }
}
