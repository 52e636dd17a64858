//! Derives each session's rate and policy from its own attributes, its customer record, its pool and the plans.
//!
//! This runs whenever one of those changes, in the same entry. A session thus never exists without its policy, and every
//! node has it before a failover.

use super::State;
use super::accounting::check_authorisation;
use super::apply::Effects;
use super::config::{check_name, invalid};
use crate::command::{LEVEL_PLANS, OpReply, Refusal};
use model::{
    Authorisation, GroupId, LoginResult, MacAddr, Plan, PlanSet, Pool, Rate, Restriction, Session,
    SessionId, SessionKind, Subscriber,
};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The sessions whose policy an entry may have changed.
#[derive(Default)]
pub(super) struct Outdated {
    pub(super) is_all: bool,
    pub(super) customers: BTreeSet<String>,
}

impl State {
    /// Returns the plans in effect.
    #[must_use]
    pub fn plans(&self) -> &PlanSet {
        &self.plans
    }

    /// Returns the record of a session's customer, by login name or else by accounting name.
    #[must_use]
    pub fn customer_of(&self, session: &Session) -> Option<&Subscriber> {
        self.subscriber_by_login(&session.username).or_else(|| self.subscriber(session.account()))
    }

    /// Returns the plan that RADIUS names, or else the customer's. A name without a plan is skipped.
    #[must_use]
    pub fn named_plan(
        &self,
        authorisation: Option<&Authorisation>,
        user: Option<&Subscriber>,
    ) -> Option<&Plan> {
        let framed = authorisation.and_then(|given| given.terms.plan.as_deref());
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
        self.plans = Arc::new(plans.clone());
        effects.outdated.is_all = true;
        Ok(())
    }

    /// Notes a change of a customer's record, if it can affect a running session.
    pub(super) fn note_customer(
        &self,
        old: Option<&Subscriber>,
        new: Option<&Subscriber>,
        effects: &mut Effects,
    ) {
        let inputs = |user: Option<&Subscriber>| {
            let plan = user.and_then(|user| self.plans.get(&user.plan));
            let rate = user.and_then(|user| user.rate).filter(|_| !self.plans.plans.is_empty());
            let routes = user.map(|user| user.routes.clone()).unwrap_or_default();
            (plan, rate, user.is_some_and(|user| user.is_restricted), routes)
        };
        if let Some(user) = new.or(old).filter(|_| inputs(old) != inputs(new)) {
            effects.outdated.customers.insert(user.username.clone());
        }
    }

    /// Brings the outdated sessions up to date, at the end of an entry.
    pub(super) fn update_policies(&mut self, effects: &mut Effects) {
        let Outdated { is_all, customers } = std::mem::take(&mut effects.outdated);
        let sessions: Vec<Arc<Session>> = if is_all {
            self.sessions().cloned().collect()
        } else {
            self.sessions_of_customers(&customers)
        };
        for session in sessions {
            let mut new = Session::clone(&session);
            self.derive_policy(&mut new);
            if new != *session {
                self.store_version(new, effects);
            }
        }
    }

    fn sessions_of_customers(&self, names: &BTreeSet<String>) -> Vec<Arc<Session>> {
        let mut ids = BTreeSet::new();
        for (name, index) in
            names.iter().flat_map(|name| [(name, &self.by_user), (name, &self.by_account)])
        {
            let all = (name.clone(), SessionId(0))..=(name.clone(), SessionId(u64::MAX));
            ids.extend(index.range(all).map(|(_, id)| *id));
        }
        // IPoE sessions have no index by name.
        if !names.is_empty() && self.sessions.len() > self.by_user.len() {
            let macs: BTreeSet<MacAddr> =
                names.iter().filter_map(|name| name.parse().ok()).collect();
            let ipoe =
                self.sessions().filter(|session| !matches!(session.kind, SessionKind::Pppoe(_)));
            let named =
                ipoe.filter(|s| macs.contains(&s.attachment.mac) || names.contains(s.account()));
            ids.extend(named.map(|session| session.id));
        }
        ids.into_iter().filter_map(|id| self.session(id).cloned()).collect()
    }

    /// Sets the derived part of a session's policy, and its rate.
    pub(super) fn derive_policy(&self, session: &mut Session) {
        let Some(pool) = self.pool(&session.pool).filter(|_| self.level >= LEVEL_PLANS) else {
            return;
        };
        let (user, authorisation) = (self.customer_of(session), session.authorisation.as_deref());
        let plan = self
            .named_plan(authorisation, user)
            .or_else(|| self.plans.get(pool.options.plan.as_ref()?));
        // A plan that RADIUS names overrides the customer's record, as its rates do.
        let customer_rate = user
            .and_then(|user| user.rate)
            .filter(|_| self.named_plan(authorisation, None).is_none());
        let throttled =
            plan.and_then(|plan| plan.over_quota_rate).filter(|_| session.policy.is_over_quota);
        let (rate, burst) = match (throttled, session.policy.own_rate, customer_rate, plan) {
            (Some(rate), ..) => (rate, None),
            (None, Some(rate), ..) => (rate, authorisation.and_then(|given| given.terms.burst)),
            // Without a plan, a change to the customer's or the pool's rate waits for the next login.
            (None, None, _, None) if session.policy.plan.is_none() => (session.rate, None),
            (None, None, Some(rate), _) => (rate, None),
            (None, None, None, Some(plan)) => (plan.rate(pool.rate), plan.burst),
            (None, None, None, None) => (pool.rate, None),
        };
        (session.rate, session.policy.burst) = (rate, burst);
        session.policy.plan = plan.map(|plan| plan.name.clone());
        session.policy.filters = plan.map(|plan| plan.filters.clone()).unwrap_or_default();
        session.policy.routes = user.map(|user| user.routes.clone()).unwrap_or_default();
        session.policy.restriction = self.restriction(session, user, plan, pool);
    }

    fn restriction(
        &self,
        session: &Session,
        user: Option<&Subscriber>,
        plan: Option<&Plan>,
        pool: &Pool,
    ) -> Option<Restriction> {
        let result = session.authorisation.as_ref().map(|given| given.terms.result);
        let is_throttled = plan.is_some_and(|plan| plan.over_quota_rate.is_some());
        let reasons = [
            (result == Some(LoginResult::Rejected), Restriction::Reject),
            (user.is_some_and(|user| user.is_restricted), Restriction::Customer),
            (
                session.filters().any(|name| self.plans.restricting_filters.contains(name)),
                Restriction::Filter,
            ),
            (plan.is_some_and(|plan| plan.is_restricted), Restriction::Plan),
            (pool.options.is_restricted, Restriction::Pool),
            (session.policy.is_over_quota && !is_throttled, Restriction::Quota),
        ];
        reasons.into_iter().find_map(|(applies, reason)| applies.then_some(reason))
    }

    /// Gives a session rates that override its plan's.
    pub(super) fn set_own_rate(level: u32, session: &mut Session, rate: Rate) {
        session.rate = rate;
        session.policy.own_rate = Some(rate).filter(|_| level >= LEVEL_PLANS);
    }

    /// Runs when the cluster reaches [`LEVEL_PLANS`]. Older sessions do not record where their rate came from, so one
    /// that differs from the customer's or the pool's counts as their own.
    pub(super) fn mark_own_rates(&mut self) {
        let has_own_rate = |session: &&Arc<Session>| {
            let of_pool = || Some(self.pool(&session.pool)?.rate);
            self.customer_of(session).and_then(|user| user.rate).or_else(of_pool)
                != Some(session.rate)
        };
        for mut session in self.sessions().filter(has_own_rate).cloned().collect::<Vec<_>>() {
            Arc::make_mut(&mut session).policy.own_rate = Some(session.rate);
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
        if session.policy.is_over_quota != is_used_up {
            self.change(&session, effects, |new| new.policy.is_over_quota = is_used_up);
        }
        Ok(OpReply::Done)
    }

    pub(super) fn reauthorise(
        &mut self,
        session: &Arc<Session>,
        rate: Option<Rate>,
        given: &Authorisation,
        effects: &mut Effects,
    ) -> Result<OpReply, Refusal> {
        check_authorisation(Some(given))?;
        let mut new = Session::clone(session);
        let old = new.authorisation.as_mut().ok_or(Refusal::UnknownSession)?;
        let Authorisation { terms, dns, routes, dns_v6, dhcp, .. } = given.clone();
        (old.terms, old.dns, old.routes, old.dns_v6, old.dhcp) = (terms, dns, routes, dns_v6, dhcp);
        let inherited = self.customer_of(session).and_then(|user| user.rate);
        let inherited = inherited.or_else(|| Some(self.pool(&session.pool)?.rate));
        (new.rate, new.policy.own_rate) = (rate.or(inherited).unwrap_or(new.rate), rate);
        self.derive_policy(&mut new);
        self.store_version(new, effects);
        Ok(OpReply::Done)
    }
}
