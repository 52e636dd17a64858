//! The changes that CoA-Requests (RFC 5176) make to the terms of an Access-Accept.
//!
//! An Access-Accept is a value, [`Terms`]. A CoA is a patch, and so is the sum of a session's CoAs.
//! [`TermsPatch::add`] is the only place that decides what a later message does to an earlier one.

use crate::{Burst, Direction, FilterGroup, Quota, Rate, Service, Terms};

/// A patch's effect on a value that a session can be without.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Update<T> {
    /// The earlier value stays.
    #[default]
    Keep,
    /// This value replaces it.
    Set(T),
    /// It is removed.
    Clear,
}

impl<T> Update<T> {
    /// Whether the earlier value is replaced or removed.
    #[must_use]
    pub const fn is_change(&self) -> bool {
        !matches!(self, Self::Keep)
    }

    /// Returns the value that is in effect after the update.
    #[must_use]
    pub const fn over<'a>(&'a self, earlier: Option<&'a T>) -> Option<&'a T> {
        match self {
            Self::Keep => earlier,
            Self::Set(value) => Some(value),
            Self::Clear => None,
        }
    }

    /// Returns the value that the update sets.
    #[must_use]
    pub const fn value(&self) -> Option<&T> {
        self.over(None)
    }
}

/// An attribute that a message leaves out keeps its value.
impl<T> From<Option<T>> for Update<T> {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Keep, Self::Set)
    }
}

/// A change of a session's terms. `None` keeps the earlier value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TermsPatch {
    /// Download rate.
    pub down_bps: Option<u64>,
    /// Upload rate.
    pub up_bps: Option<u64>,
    /// The burst that came with the rates.
    pub burst: Option<Burst>,
    /// The guaranteed rates that came with the rates.
    pub guaranteed: Option<Rate>,
    /// Name of the plan. A change also ends the earlier rates.
    pub plan: Update<String>,
    /// Name of a plan whose upload rate replaces that of `plan`.
    pub upload_plan: Option<String>,
    /// All active services.
    pub services: Option<Vec<Service>>,
    /// The names of all filters.
    pub filters: Option<Vec<String>>,
    /// The same names by attribute. Empty below cluster level 15.
    pub filter_groups: Vec<FilterGroup>,
    /// All Class attributes.
    pub class: Option<Vec<Vec<u8>>>,
    /// Limits on the traffic since the session's start.
    pub quota: Option<Quota>,
    /// Name of the shared limit.
    pub limit: Update<String>,
    /// Idle-Timeout.
    pub idle_timeout_s: Update<u32>,
    /// Seconds between interim updates.
    pub interim_s: Option<u32>,
}

impl TermsPatch {
    /// The name with which RADIUS withdraws a shared limit. No limit can have it.
    pub const NO_LIMIT: &str = "-";

    /// Returns what a message means that names this shared limit, or none.
    #[must_use]
    pub fn limit_of(name: Option<String>) -> Update<String> {
        if name.as_deref() == Some(Self::NO_LIMIT) { Update::Clear } else { name.into() }
    }

    /// Returns the rate that it sets in one direction.
    #[must_use]
    pub const fn bps(&self, direction: Direction) -> Option<u64> {
        match direction {
            Direction::Down => self.down_bps,
            Direction::Up => self.up_bps,
        }
    }

    /// Whether it decides a rate, itself or through the plan.
    #[must_use]
    pub const fn changes_rates(&self) -> bool {
        self.plan.is_change() || self.down_bps.is_some() || self.up_bps.is_some()
    }

    /// Adds a later patch to this one.
    pub fn add(&mut self, later: Self) {
        // A rate takes precedence over a plan, so a new plan removes the earlier rates, which would hide it.
        if later.plan.is_change() {
            self.down_bps = None;
            self.up_bps = None;
            self.upload_plan = None;
        }
        if later.upload_plan.is_some() {
            self.up_bps = None;
        }
        // The burst and the guaranteed rates belong to the rates that they came with.
        if later.changes_rates() {
            self.burst = None;
            self.guaranteed = None;
        }

        let earlier = std::mem::take(self);
        let filter_groups =
            if later.filters.is_some() { later.filter_groups } else { earlier.filter_groups };
        *self = Self {
            down_bps: later.down_bps.or(earlier.down_bps),
            up_bps: later.up_bps.or(earlier.up_bps),
            burst: later.burst.or(earlier.burst),
            guaranteed: later.guaranteed.or(earlier.guaranteed),
            plan: latest(later.plan, earlier.plan),
            upload_plan: later.upload_plan.or(earlier.upload_plan),
            services: later.services.or(earlier.services),
            filters: later.filters.or(earlier.filters),
            filter_groups,
            class: later.class.or(earlier.class),
            quota: later.quota.or(earlier.quota),
            limit: latest(later.limit, earlier.limit),
            idle_timeout_s: latest(later.idle_timeout_s, earlier.idle_timeout_s),
            interim_s: later.interim_s.or(earlier.interim_s),
        };
    }

    /// Returns whether the Access-Accept `new` only repeats the rates and the plan that this patch has made of `old`.
    #[must_use]
    pub fn is_repeated_by(&self, old: &Terms, new: &Terms) -> bool {
        let rates_of = |terms: &Terms| Self {
            down_bps: terms.down_bps,
            up_bps: terms.up_bps,
            plan: terms.plan.clone().into(),
            upload_plan: terms.upload_plan.clone(),
            ..Self::default()
        };
        let mut now = rates_of(old);
        now.add(self.clone());
        (now.down_bps, now.up_bps, now.plan.value(), &now.upload_plan)
            == (new.down_bps, new.up_bps, new.plan.as_ref(), &new.upload_plan)
    }

    /// Updates the sum of a session's CoAs when a reauthorisation replaces the Access-Accept `old` by `new`.
    ///
    /// A CoA's value stays while the server only repeats its earlier reply. Where `new` differs from `old`, the server
    /// has spoken more recently than the CoA, so the CoA's value is removed and `new` applies.
    pub fn forget_changed(&mut self, old: &Terms, new: &Terms) {
        // Rates, burst and plan count as one attribute, as in `add`, where a plan replaces the rates.
        let rates_changed = !old.has_same_rates(new);
        if rates_changed {
            self.down_bps = None;
            self.up_bps = None;
            self.burst = None;
            self.guaranteed = None;
            self.plan = Update::Keep;
            self.upload_plan = None;
        }
        // The CoAs' list of services hides the whole list of the Access-Accept, so the server's changes must be merged
        // into it.
        if let Some(services) = &mut self.services {
            // The service that is the plan is reset with the rates. An additive service follows the Access-Accept only
            // if the server has added or dropped that service.
            let is_reset = |one: &Service| !one.is_additive && rates_changed;
            let added: Vec<_> = new
                .services
                .iter()
                .filter(|one| is_reset(one) || !old.services.contains(one))
                .cloned()
                .collect();
            services.retain(|one| {
                let is_dropped = old.services.contains(one) && !new.services.contains(one);
                let is_replaced = added.iter().any(|other| other.name() == one.name());
                !is_reset(one) && !is_dropped && !is_replaced
            });
            services.extend(added);
        }
        self.forget_changed_filters(old, new);
        if old.class != new.class {
            self.class = None;
        }
        if old.quota != new.quota {
            self.quota = None;
        }
        if old.limit != new.limit {
            self.limit = Update::Keep;
        }
        if old.idle_timeout_s != new.idle_timeout_s {
            self.idle_timeout_s = Update::Keep;
        }
        if old.interim_s != new.interim_s {
            self.interim_s = None;
        }
    }
}

fn latest<T>(later: Update<T>, earlier: Update<T>) -> Update<T> {
    if later.is_change() { later } else { earlier }
}

fn unless_empty<T>(list: Vec<T>) -> Option<Vec<T>> {
    if list.is_empty() { None } else { Some(list) }
}

/// The patch that sets what the terms have, and keeps the rest.
impl From<Terms> for TermsPatch {
    fn from(terms: Terms) -> Self {
        Self {
            down_bps: terms.down_bps,
            up_bps: terms.up_bps,
            burst: terms.burst,
            guaranteed: terms.guaranteed,
            plan: terms.plan.into(),
            upload_plan: terms.upload_plan,
            services: unless_empty(terms.services),
            filters: unless_empty(terms.filters),
            filter_groups: terms.filter_groups,
            class: unless_empty(terms.class),
            quota: terms.quota,
            limit: terms.limit,
            idle_timeout_s: terms.idle_timeout_s.into(),
            interim_s: terms.interim_s,
        }
    }
}

impl Terms {
    /// Returns the terms after a patch.
    #[must_use]
    pub fn patched(&self, patch: TermsPatch) -> Self {
        let mut sum = TermsPatch::from(self.clone());
        sum.add(patch);
        Self {
            down_bps: sum.down_bps,
            up_bps: sum.up_bps,
            burst: sum.burst,
            guaranteed: sum.guaranteed,
            plan: sum.plan.value().cloned(),
            upload_plan: sum.upload_plan,
            services: sum.services.unwrap_or_default(),
            filters: sum.filters.unwrap_or_default(),
            filter_groups: sum.filter_groups,
            class: sum.class.unwrap_or_default(),
            quota: sum.quota,
            limit: sum.limit,
            idle_timeout_s: sum.idle_timeout_s.value().copied(),
            interim_s: sum.interim_s,
            ..self.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_patch_keeps_sets_and_clears() {
        let terms = Terms {
            session_timeout_s: Some(3600),
            idle_timeout_s: Some(60),
            interim_s: Some(600),
            filters: vec!["a".into()],
            class: vec![vec![1]],
            ..Terms::default()
        };
        let patch = TermsPatch {
            idle_timeout_s: Update::Clear,
            class: Some(vec![vec![2]]),
            ..TermsPatch::default()
        };
        let want = Terms { idle_timeout_s: None, class: vec![vec![2]], ..terms.clone() };
        assert_eq!(terms.patched(patch), want);
    }

    #[test]
    fn a_new_answer_ends_only_the_services_in_which_it_differs() {
        let with = |plan: &str, names: &[&str]| {
            let service = |name: &&str| Service {
                text: (*name).to_owned(),
                is_additive: *name != plan,
                ..Service::default()
            };
            Terms {
                plan: Some(plan.to_owned()),
                services: names.iter().map(service).collect(),
                ..Terms::default()
            }
        };
        let services = Some(with("slow", &["slow", "tv", "redirect"]).services);
        let mut coa = TermsPatch { services, ..TermsPatch::default() };
        coa.forget_changed(
            &with("slow", &["slow", "tv", "voice"]),
            &with("fast", &["fast", "voice", "turbo"]),
        );
        assert_eq!(coa.services, Some(with("fast", &["redirect", "fast", "turbo"]).services));
    }
}
