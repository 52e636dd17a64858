//! Stores what RADIUS says about a running session: a CoA, or the answer to a later authentication.

use super::State;
use super::accounting::check_authorisation;
use super::apply::Effects;
use crate::command::{ChangeTerms, LEVEL_SOURCES, OpReply, Refusal};
use model::{Authorisation, LoginResult, Rate, Service, Session, SessionKind, Terms, UnixMs};
use platform::Bug;
use std::sync::Arc;

/// Returns `rate` with the directions that `change` sets.
fn changed(rate: Rate, change: &ChangeTerms) -> Rate {
    Rate {
        down_bps: change.down_bps.unwrap_or(rate.down_bps),
        up_bps: change.up_bps.unwrap_or(rate.up_bps),
    }
}

/// Adds a CoA to the earlier ones. It also replaces an operator's rate, in the directions that it sets.
fn add_coa(session: &mut Session, change: &ChangeTerms, now: UnixMs) {
    let mut terms =
        Terms { down_bps: change.down_bps, up_bps: change.up_bps, ..change.terms.clone() };
    session.resolve_services(&mut terms);
    if let (SessionKind::Dhcp(lease), Some(left_s)) = (&session.kind, terms.session_timeout_s) {
        session.policy.times_out_at =
            Some(now.plus_secs(left_s.into())).filter(|at| *at < lease.expires_at);
    }
    if let Some(given) = &mut session.authorisation {
        // It is the lease time too, and the next Access-Accept sets it again.
        let (old, new) = (given.terms.session_timeout_s, terms.session_timeout_s.take());
        // In the walled garden it is the time of the next login, which only an Access-Accept may postpone.
        let is_retry = matches!(given.terms.result, LoginResult::Rejected | LoginResult::Unusable);
        given.terms.session_timeout_s =
            if is_retry { old.into_iter().chain(new).min() } else { new.or(old) };
        if Bug::CoaLiftsReject.is_planted() {
            given.terms.result = LoginResult::Accepted;
        }
    }
    let policy = &mut session.policy;
    let replaces_both = terms.sets_plan() || terms.down_bps.and(terms.up_bps).is_some();
    policy.own_rate = policy.own_rate.filter(|_| !replaces_both).map(|rate| changed(rate, change));
    if terms.quota.is_some() {
        (policy.before_quota_down_bytes, policy.before_quota_up_bytes) = (0, 0);
    }
    policy.coa.get_or_insert_default().change(&terms);
}

impl State {
    pub(super) fn change_terms(
        &mut self,
        change: &ChangeTerms,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        let session = self.session(change.session).cloned().ok_or(Refusal::UnknownSession)?;
        let mut new = Session::clone(&session);
        if self.level >= LEVEL_SOURCES {
            add_coa(&mut new, change, self.time);
        } else {
            self.merge_coa(&mut new, change)?;
        }
        check_authorisation(new.current_authorisation().as_deref())?;
        // An Access-Accept may have activated more.
        if new.services().len() > Service::ACTIVE_MAX.max(session.services().len()) {
            return Err(Refusal::Invalid(format!(
                "a session has at most {} services",
                Service::ACTIVE_MAX
            )));
        }
        self.end_own_rate_for_service(&session, &mut new);
        self.derive_policy(&mut new);
        if new != *session {
            let usage = change.usage.unwrap_or_else(|| self.checkpoint(session.id));
            self.store_with_services(new, usage, effects);
        }
        Ok(())
    }

    /// Ends an operator's rate if it would hide that of a newly activated service.
    fn end_own_rate_for_service(&self, old: &Session, new: &mut Session) {
        let has_rate = |service: &Service| {
            service.down_bps.or(service.up_bps).is_some()
                || self.plans.get(service.name()).is_some_and(model::Plan::has_rate)
        };
        let mut added = new.services().iter().filter(|service| !old.services().contains(service));
        if added.any(|service| service.is_additive && has_rate(service)) {
            new.policy.own_rate = None;
        }
    }

    /// Applies a CoA as older builds do, which have one set of terms.
    fn merge_coa(&self, session: &mut Session, change: &ChangeTerms) -> Result<(), Refusal> {
        let terms = &mut session.authorisation.as_mut().ok_or(Refusal::UnknownSession)?.terms;
        let has_rate = change.down_bps.or(change.up_bps).is_some();
        let old = session.policy.own_rate.unwrap_or(session.rate);
        if has_rate || change.terms.plan.is_some() {
            (terms.burst, session.policy.own_rate) = (None, None);
        }
        terms.change(&change.terms);
        terms.result = change.terms.result;
        if has_rate {
            Self::set_own_rate(self.level, session, changed(old, change));
        }
        Ok(())
    }

    /// Replaces the last Access-Accept. Where the new one differs, it also ends what a CoA or an operator has set.
    pub(super) fn reauthorise(
        &mut self,
        session: &Arc<Session>,
        rate: Option<Rate>,
        (given, usage): (&Authorisation, Option<model::Usage>),
        effects: &mut Effects,
    ) -> Result<OpReply, Refusal> {
        check_authorisation(Some(given))?;
        let mut new = Session::clone(session);
        let (old, policy) =
            (new.authorisation.as_mut().ok_or(Refusal::UnknownSession)?, &mut new.policy);
        let terms = &given.terms;
        if self.level >= LEVEL_SOURCES {
            policy.coa.iter_mut().for_each(|coa| coa.forget_changed(&old.terms, terms));
            policy.own_rate = rate.or(policy.own_rate.filter(|_| old.terms.has_same_rates(terms)));
            // The server has subtracted the traffic that it knows of, which is at most the last checkpoint.
            if old.terms.quota != terms.quota {
                let reported = self.checkpoint(session.id);
                policy.before_quota_down_bytes = reported.octets_down;
                policy.before_quota_up_bytes = reported.octets_up;
            }
        } else {
            let inherited = self.customer_of(session).and_then(|user| user.rate);
            let inherited = inherited.or_else(|| Some(self.pool(&session.pool)?.rate));
            (new.rate, policy.own_rate) = (rate.or(inherited).unwrap_or(session.rate), rate);
        }
        **old = old.with_answer_of(given);
        policy.is_rejected = false;
        if let (SessionKind::Ppp(_), Some(timeout_s)) =
            (&session.kind, &mut old.terms.session_timeout_s)
        {
            let online_s = self.time.0.saturating_sub(session.started_at.0).div_ceil(1000);
            *timeout_s = timeout_s.saturating_add(u32::try_from(online_s).unwrap_or(u32::MAX));
        }
        self.end_own_rate_for_service(session, &mut new);
        self.derive_policy(&mut new);
        self.store_with_services(
            new,
            usage.unwrap_or_else(|| self.checkpoint(session.id)),
            effects,
        );
        Ok(OpReply::Done)
    }

    /// Runs when the cluster reaches [`LEVEL_SOURCES`], and changes no session's rate.
    ///
    /// The own rate of a DHCP session that is authorised again counts as the server's, so that the next answer replaces it. A
    /// session that still has a former rate of its customer or pool keeps that as its own.
    pub(super) fn separate_sources(&mut self) {
        for session in self.sessions().cloned().collect::<Vec<_>>() {
            let mut new = Session::clone(&session);
            let renewed = new.authorisation.as_mut().filter(|given| {
                matches!(session.kind, SessionKind::Dhcp(_))
                    && given.terms.session_timeout_s.is_some()
            });
            if let Some((given, rate)) = renewed.zip(session.policy.own_rate) {
                (given.terms.down_bps, given.terms.up_bps) =
                    (Some(rate.down_bps), Some(rate.up_bps));
                new.policy.own_rate = None;
            }
            if new.policy.plan.is_none()
                && self.resolve(&new).is_some_and(|terms| terms.rate != new.rate)
            {
                new.policy.own_rate = Some(new.rate);
            }
            if new != *session {
                self.sessions.insert(session.id, Arc::new(new));
            }
        }
    }
}
