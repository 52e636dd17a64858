//! The manual's rules for a session's filters: a message changes only those of the attributes that it has.

use crate::step::{Attributes, Filter, Plan, SomeRates, Vendor};
use std::collections::BTreeMap;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Attribute {
    FilterId,
    AddressList,
    CiscoAcl,
}

impl Attribute {
    const ALL: [Self; 3] = [Self::FilterId, Self::AddressList, Self::CiscoAcl];

    fn of(vendor: Vendor) -> Self {
        match vendor {
            Vendor::Mikrotik => Self::AddressList,
            Vendor::Cisco => Self::CiscoAcl,
            Vendor::Tandem | Vendor::Huawei | Vendor::Juniper | Vendor::AccelPpp => Self::FilterId,
        }
    }

    /// Returns the filter that a message has in this attribute.
    fn filter_in(self, given: Attributes) -> Option<Filter> {
        if Self::of(given.vendor) == self { given.filter } else { None }
    }
}

/// Returns the plan and the rates that a message has in Filter-Id.
fn filter_ids(given: Attributes) -> (Option<Plan>, Option<SomeRates>) {
    let rates = Some(given.rates).filter(|rates| rates.iter().all(Option::is_some));
    if given.vendor == Vendor::AccelPpp { (given.plan, rates) } else { (None, None) }
}

#[derive(Clone, Default)]
pub(super) struct Filters {
    by_attribute: BTreeMap<Attribute, Option<Filter>>,
    has_changed_by_coa: bool,
}

impl Filters {
    pub(super) fn of(reply: Attributes) -> Self {
        let by_attribute = [(Attribute::of(reply.vendor), reply.filter)].into();
        Self { by_attribute, has_changed_by_coa: false }
    }

    pub(super) fn contains(&self, filter: Filter) -> bool {
        self.by_attribute.values().any(|own| *own == Some(filter))
    }

    pub(super) fn on_coa(&mut self, change: Attributes) {
        if change.filter.is_some() || filter_ids(change) != (None, None) {
            self.by_attribute.insert(Attribute::of(change.vendor), change.filter);
            self.has_changed_by_coa = true;
        }
    }

    /// The server's `new` answer ends what a CoA has set in each attribute in which it differs from the `old` one.
    pub(super) fn on_reply(&mut self, old: Attributes, new: Attributes) {
        if !self.has_changed_by_coa {
            *self = Self::of(new);
            return;
        }
        let has_other_filter_ids = filter_ids(old) != filter_ids(new);
        if old.filter == new.filter && !has_other_filter_ids {
            return;
        }
        for attribute in Attribute::ALL {
            let differs = attribute.filter_in(old) != attribute.filter_in(new)
                || (attribute == Attribute::FilterId && has_other_filter_ids);
            if differs {
                self.by_attribute.insert(attribute, attribute.filter_in(new));
            }
        }
    }
}
