//! A session's filters from RADIUS, by the attribute that has named them.
//!
//! Billing systems use one attribute to block a debtor and another for a speed or an access list. So a CoA or a new
//! Access-Accept replaces only the filters of the attributes that it changes.

use crate::{Session, Terms, TermsPatch};

/// The filters that one attribute has named.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FilterGroup {
    /// The attribute's name.
    pub attribute: String,
    /// The filters. There are none if the attribute has named only a plan or a rate.
    pub names: Vec<String>,
}

impl FilterGroup {
    /// The attribute that can name a filter, a plan or a rate.
    pub const FILTER_ID: &str = "Filter-Id";
}

/// Returns the filters that an attribute has named.
fn names_of<'a>(groups: &'a [FilterGroup], attribute: &str) -> &'a [String] {
    match groups.iter().find(|group| group.attribute == attribute) {
        Some(group) => &group.names,
        None => &[],
    }
}

impl TermsPatch {
    /// Replaces the filters of one attribute.
    fn put_filter_group(&mut self, new: FilterGroup) {
        self.filter_groups.retain(|group| group.attribute != new.attribute);
        self.filter_groups.push(new);
        // A fixed order makes a repeated CoA give the same session.
        self.filter_groups.sort_by(|a, b| a.attribute.cmp(&b.attribute));
        let names = self.filter_groups.iter().flat_map(|group| &group.names);
        self.filters = Some(names.cloned().collect());
    }

    /// Gives the CoAs' filters up for each attribute that differs between the Access-Accepts `old` and `new`.
    pub(crate) fn forget_changed_filters(&mut self, old: &Terms, new: &Terms) {
        let has_other_rate_filters = old.rate_filters != new.rate_filters;
        if old.filters == new.filters && !has_other_rate_filters {
            return;
        }
        // The CoAs have set no filters, or are from before cluster level 15, which records the attributes.
        if self.filter_groups.is_empty() {
            self.filters = None;
            return;
        }
        let groups = old.filter_groups.iter().chain(&new.filter_groups);
        let attributes = groups.map(|group| group.attribute.as_str());
        for attribute in attributes.chain([FilterGroup::FILTER_ID]) {
            let names = names_of(&new.filter_groups, attribute);
            let has_changed = names != names_of(&old.filter_groups, attribute)
                || (attribute == FilterGroup::FILTER_ID && has_other_rate_filters);
            if has_changed {
                let attribute = attribute.to_owned();
                self.put_filter_group(FilterGroup { attribute, names: names.to_vec() });
            }
        }
    }
}

impl Session {
    fn filter_groups(&self) -> &[FilterGroup] {
        match (self.coa(), self.accepted()) {
            (Some(coa), _) if coa.filters.is_some() => &coa.filter_groups,
            (_, Some(accepted)) => &accepted.filter_groups,
            (_, None) => &[],
        }
    }

    /// Adds the session's filters from other attributes to a CoA's patch, so that the CoA leaves them in place.
    pub fn resolve_filters(&self, patch: &mut TermsPatch) {
        if patch.filter_groups.is_empty() {
            return;
        }
        let changed = std::mem::replace(&mut patch.filter_groups, self.filter_groups().to_vec());
        for group in changed {
            patch.put_filter_group(group);
        }
    }
}
