//! The names of plans and filters as references: a new one must exist, and one in use cannot be deleted.

use super::State;
use crate::command::{LEVEL_SAFE_DEFAULTS, Refusal};
use model::{PlanSet, Subscriber, UnusableValue};
use std::collections::BTreeSet;

/// Returns the names that are filters under these plans.
fn filter_names(plans: &PlanSet) -> BTreeSet<&str> {
    let aliases = plans.known.iter().flat_map(|known| &known.aliases);
    aliases.chain(&plans.restricting_filters).map(String::as_str).collect()
}

/// A plan or filter that a change would delete although it is in use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NameInUse<'a> {
    /// The plan's or the filter's name.
    pub name: &'a str,
    /// Whether it is a plan.
    pub is_plan: bool,
    /// The name of a customer or session that has it.
    pub user: &'a str,
}

impl State {
    /// Returns whether a customer's record may be stored with its plan. Older releases took any text as a label, so a
    /// record may keep a name that it already has.
    #[must_use]
    pub fn has_valid_plan(&self, customer: &Subscriber) -> bool {
        let plan = &customer.plan;
        plan.is_empty()
            || self.plans.get(plan).is_some()
            || self.subscriber(&customer.username).is_some_and(|stored| stored.plan == *plan)
    }

    /// Returns the customers' plans that do not exist, each with its number of customers.
    pub fn unknown_customer_plans(&self) -> impl Iterator<Item = (&str, u64)> {
        let named = self.customers_by_plan.iter().map(|(name, count)| (name.as_str(), count));
        named.filter(|(name, _)| !name.is_empty() && self.plans.get(name).is_none())
    }

    /// Returns the unusable values that sessions have from RADIUS, each with its number of sessions.
    pub fn unusable_values(&self) -> impl ExactSizeIterator<Item = (&UnusableValue, u64)> {
        self.unusable_counts.iter()
    }

    /// Returns the plans and filters in use that `new` lacks, each once.
    #[must_use]
    pub fn names_in_use(&self, new: &PlanSet) -> Vec<NameInUse<'_>> {
        let names = self.plans.plans.iter().map(|plan| plan.name.as_str());
        let mut plans: BTreeSet<&str> = names.filter(|name| new.get(name).is_none()).collect();
        let remaining = filter_names(new);
        let mut filters = filter_names(&self.plans);
        // The operator may declare that a filter means nothing from now on.
        filters.retain(|name| !remaining.contains(name) && !new.explains(name));

        // Most changes delete nothing, and need not read any customer or session.
        let mut found = Vec::new();
        if !plans.is_empty() {
            for customer in self.subscribers() {
                if let Some(name) = plans.take(customer.plan.as_str()) {
                    found.push(NameInUse { name, is_plan: true, user: &customer.username });
                }
            }
        }
        if plans.is_empty() && filters.is_empty() {
            return found;
        }
        for session in self.sessions() {
            let user = session.account();
            for name in session.radius_plans() {
                if plans.remove(name) {
                    found.push(NameInUse { name, is_plan: true, user });
                }
            }
            for name in session.radius_filters() {
                if filters.remove(name.as_str()) {
                    found.push(NameInUse { name, is_plan: false, user });
                }
            }
        }
        found
    }

    /// Refuses a customer whose new plan does not exist.
    pub(super) fn check_plan_of(&self, customer: &Subscriber) -> Result<(), Refusal> {
        if self.level >= LEVEL_SAFE_DEFAULTS && !self.has_valid_plan(customer) {
            return Err(Refusal::Invalid(format!("there is no plan {:?}", customer.plan)));
        }
        Ok(())
    }

    /// Refuses plans that lack a name in use.
    pub(super) fn check_names_in_use(&self, new: &PlanSet) -> Result<(), Refusal> {
        if self.level < LEVEL_SAFE_DEFAULTS {
            return Ok(());
        }
        match self.names_in_use(new).first() {
            Some(NameInUse { name, user, .. }) => {
                Err(Refusal::InUse(format!("{user:?} has {name:?}")))
            }
            None => Ok(()),
        }
    }
}
