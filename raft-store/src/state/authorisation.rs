//! Stores what RADIUS says about a running session: a CoA, or the answer to a later authentication.
//!
//! A session's *terms* are its rates, plan (tariff), services, filters, quota and timeouts. From [`LEVEL_SOURCES`] on,
//! their sources are stored apart: the last Access-Accept in `authorisation`, the sum of the CoAs in `overrides.coa`, and
//! an operator's rate, which overrides both, in `overrides.own_rate`. `derive_policy` computes what is in effect. The
//! *walled garden* is the restricted access of a login that was rejected or whose attributes were unusable. A
//! *checkpoint* is the highest counters of a session that the Raft log has stored.
//!
//! The *cluster level* is the version of the replicated format. Every node must reach the same state from the same log,
//! also from entries that an older release applied, so the behaviour of lower levels stays behind tests of
//! `self.level`.

use super::State;
use super::accounting::check_authorisation;
use super::apply::Effects;
use super::plans::with_rate;
use crate::command::{
    ChangeTerms, LEVEL_EXACT_OWN_RATE, LEVEL_SAFE_DEFAULTS, LEVEL_SOURCES, OpReply, Refusal,
};
use model::{
    Authorisation, Direction, LoginResult, Rate, Restriction, Service, Session, SessionKind, Terms,
    TermsPatch, UnixMs,
};
use platform::Bug;
use std::sync::Arc;

/// Adds a CoA to the earlier ones. It also ends an operator's rate, in the directions that it decides.
fn add_coa(session: &mut Session, change: &ChangeTerms, now: UnixMs) {
    let mut patch = change.patch.clone();
    session.resolve_services(&change.deactivated, &change.activated, &mut patch);
    session.resolve_filters(&mut patch);

    // For a DHCP session, a CoA's Session-Timeout is the time that is left. It matters only if it is over before the
    // lease, whose end also ends the session.
    if let SessionKind::Dhcp(lease) = &session.kind
        && let Some(left_s) = change.session_timeout_s
    {
        let timeout_at = now.plus_secs(left_s.into());
        session.overrides.times_out_at =
            if timeout_at < lease.expires_at { Some(timeout_at) } else { None };
    }

    if let Some(given) = &mut session.authorisation {
        // The Session-Timeout is stored with the Access-Accept and not with the CoAs, because it is the lease time too
        // and the next Access-Accept sets it again.
        let old = given.answer.terms.session_timeout_s;
        let new = change.session_timeout_s;
        // In the walled garden the timeout is the time of the next login, which only an Access-Accept may postpone.
        let awaits_next_login = given.answer.terms.result == LoginResult::Rejected
            || session.effective.restriction == Some(Restriction::Unusable);
        given.answer.terms.session_timeout_s = match (old, new) {
            (Some(old), Some(new)) if awaits_next_login => Some(old.min(new)),
            _ => new.or(old),
        };
        // Only a test plants this bug, to prove that its checks find it.
        if Bug::CoaLiftsReject.is_planted() {
            given.answer.terms.result = LoginResult::Accepted;
        }
    }

    for direction in [Direction::Down, Direction::Up] {
        if patch.plan.is_change() || patch.bps(direction).is_some() {
            session.overrides.own_rate[direction] = None;
        }
    }

    // All of the session's traffic counts towards a quota from a CoA, so the part that `reauthorise` has exempted from
    // an earlier quota is reset.
    if patch.quota.is_some() {
        session.marks.before_quota_down_bytes = 0;
        session.marks.before_quota_up_bytes = 0;
    }
    session.overrides.coa.get_or_insert_default().add(patch);
}

impl State {
    /// Applies a CoA to a running session.
    pub(super) fn change_terms(
        &mut self,
        change: &ChangeTerms,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        let session = self.session(change.session).cloned().ok_or(Refusal::UnknownSession)?;
        let mut new = Session::clone(&session);
        if self.level >= LEVEL_SOURCES {
            add_coa(&mut new, change, self.time);
            if self.level >= LEVEL_EXACT_OWN_RATE && change.patch.upload_plan.is_some() {
                new.overrides.own_rate.up = None;
            }
        } else {
            self.apply_coa_in_place(&mut new, change)?;
        }

        // The size is checked on the sum, because CoAs accumulate.
        check_authorisation(new.current_authorisation().as_deref())?;
        // An Access-Accept may have activated more services than the limit. Such a session can lose services, but
        // cannot gain any.
        if new.services().len() > Service::ACTIVE_MAX.max(session.services().len()) {
            return Err(Refusal::Invalid(format!(
                "a session has at most {} services",
                Service::ACTIVE_MAX
            )));
        }

        self.end_own_rate_for_service(&session, &mut new);
        self.derive_policy(&mut new);
        // A CoA that repeats what is in effect makes no new version of the session.
        if new != *session {
            // The counters open and close the accounting of services. The checkpoint stands in if the CoA has none.
            let usage = change.usage.unwrap_or_else(|| self.checkpoint(session.id));
            self.store_with_services(new, usage, effects);
        }
        Ok(())
    }

    /// Returns whether a service sets a rate, itself or through its plan.
    fn service_has_rate(&self, service: &Service) -> bool {
        service.down_bps.is_some()
            || service.up_bps.is_some()
            || self.plans.get(service.name()).is_some_and(model::Plan::has_rate)
    }

    /// Ends an operator's rate if it would hide the rate of a newly activated service.
    fn end_own_rate_for_service(&self, old: &Session, new: &mut Session) {
        let mut added = new.services().iter().filter(|service| !old.services().contains(service));
        if added.any(|service| service.is_additive && self.service_has_rate(service)) {
            new.overrides.set_own_rate(None);
        }
    }

    /// Applies a CoA as levels below [`LEVEL_SOURCES`] do. They have one set of terms, and keep the rates outside it.
    fn apply_coa_in_place(
        &self,
        session: &mut Session,
        change: &ChangeTerms,
    ) -> Result<(), Refusal> {
        let TermsPatch { down_bps, up_bps, .. } = change.patch;
        let terms =
            &mut session.authorisation.as_mut().ok_or(Refusal::UnknownSession)?.answer.terms;
        *terms = Terms {
            down_bps: None,
            up_bps: None,
            result: LoginResult::Accepted,
            session_timeout_s: change.session_timeout_s.or(terms.session_timeout_s),
            ..terms.patched(change.patch.clone())
        };

        let old = session.overrides.own_rate_pair().unwrap_or(session.effective.rate);
        if down_bps.is_some() || up_bps.is_some() {
            let rate = Rate {
                down_bps: down_bps.unwrap_or(old.down_bps),
                up_bps: up_bps.unwrap_or(old.up_bps),
            };
            Self::set_own_rate(self.level, session, rate);
        } else if change.patch.plan.is_change() {
            session.overrides.set_own_rate(None);
        }
        Ok(())
    }

    /// Replaces the last Access-Accept. Where the new one differs, it also ends what a CoA or an operator has set.
    ///
    /// `rate` becomes the session's own rate. It is how lower levels pass the server's rates; from [`LEVEL_SOURCES`] on
    /// those are in `given` instead.
    pub(super) fn reauthorise(
        &mut self,
        session: &Arc<Session>,
        rate: Option<Rate>,
        given: &Authorisation,
        usage: Option<model::Usage>,
        effects: &mut Effects,
    ) -> Result<OpReply, Refusal> {
        check_authorisation(Some(given))?;
        let mut new = Session::clone(session);
        // A session that started without a login's attributes has no Access-Accept to replace.
        let old = new.authorisation.as_mut().ok_or(Refusal::UnknownSession)?;
        let terms = &given.answer.terms;

        if self.level >= LEVEL_SOURCES {
            let mut repeats_rates = old.answer.terms.has_same_rates(terms);
            if let Some(coa) = &mut new.overrides.coa {
                repeats_rates |= self.level >= LEVEL_EXACT_OWN_RATE
                    && coa.is_repeated_by(&old.answer.terms, terms);
                coa.forget_changed(&old.answer.terms, terms);
            }
            // An operator's rate lasts only while the server repeats its earlier rates.
            if rate.is_some() || !repeats_rates {
                new.overrides.set_own_rate(rate);
            }
            // A changed quota is what is left: the server has subtracted the traffic that it knows of, which is at most
            // the last checkpoint. That traffic must not count a second time.
            if old.answer.terms.quota != terms.quota {
                let reported = self.checkpoint(session.id);
                new.marks.before_quota_down_bytes = reported.octets_down;
                new.marks.before_quota_up_bytes = reported.octets_up;
            }
        } else {
            // Lower levels store the server's rate as the session's own. Without one, the session returns to the rate
            // of its customer or pool.
            let inherited = self.inherited_rate(session);
            new.effective =
                with_rate(session, rate.or(inherited).unwrap_or(session.effective.rate));
            new.overrides.set_own_rate(rate);
        }

        old.answer = given.answer.clone();
        // After a reject, a DHCP session is not extended until an accept such as this one.
        new.marks.is_rejected = false;
        if self.level >= LEVEL_SAFE_DEFAULTS && matches!(session.kind, SessionKind::Dhcp(_)) {
            new.marks.reauthorised_at = Some(self.time);
        }

        // The stored Session-Timeout of a PPP session counts from the session's start, but the new one counts from now.
        if matches!(session.kind, SessionKind::Ppp(_))
            && let Some(timeout_s) = &mut old.answer.terms.session_timeout_s
        {
            let online_s = self.time.0.saturating_sub(session.started_at.0).div_ceil(1000);
            *timeout_s = timeout_s.saturating_add(u32::try_from(online_s).unwrap_or(u32::MAX));
        }

        self.end_own_rate_for_service(session, &mut new);
        self.derive_policy(&mut new);
        let usage = usage.unwrap_or_else(|| self.checkpoint(session.id));
        self.store_with_services(new, usage, effects);
        Ok(OpReply::Done)
    }

    /// Runs when the cluster reaches [`LEVEL_SOURCES`], and changes no session's rate.
    ///
    /// The own rate of a DHCP session that is authorised again counts as the server's, so that the next answer replaces
    /// it. A session that still has a former rate of its customer or pool keeps that rate as its own.
    pub(super) fn separate_sources(&mut self) {
        for session in self.sessions().cloned().collect::<Vec<_>>() {
            let mut new = Session::clone(&session);
            // A DHCP session is authorised again if it has a Session-Timeout.
            if matches!(session.kind, SessionKind::Dhcp(_))
                && let Some(given) = &mut new.authorisation
                && given.answer.terms.session_timeout_s.is_some()
                && let Some(rate) = session.overrides.own_rate_pair()
            {
                given.answer.terms.down_bps = Some(rate.down_bps);
                given.answer.terms.up_bps = Some(rate.up_bps);
                new.overrides.set_own_rate(None);
            }
            if new.effective.plan.is_none()
                && self.resolve(&new).is_some_and(|terms| terms.rate != new.effective.rate)
            {
                new.overrides.set_own_rate(Some(new.effective.rate));
            }
            if new != *session {
                self.sessions.insert(session.id, Arc::new(new));
            }
        }
    }
}
