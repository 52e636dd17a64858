//! Difference between the actual and the desired set of kernel objects.

use crate::config::Drift;
use std::collections::BTreeMap;

/// Difference between the actual and desired objects of one kind.
#[derive(Debug)]
pub(crate) struct Difference<K, V> {
    pub(crate) stale: Vec<K>,
    /// Missing or changed objects: key, desired value, and whether the key exists.
    pub(crate) wrong: Vec<(K, V, bool)>,
}

impl<K: Ord + Clone, V: PartialEq + Clone> Difference<K, V> {
    pub(crate) fn between(actual: &BTreeMap<K, V>, wanted: &BTreeMap<K, V>) -> Self {
        let stale = actual.keys().filter(|k| !wanted.contains_key(k)).cloned().collect();
        let wrong = wanted
            .iter()
            .filter(|(k, v)| actual.get(k) != Some(v))
            .map(|(k, v)| (k.clone(), v.clone(), actual.contains_key(k)))
            .collect();
        Self { stale, wrong }
    }

    pub(crate) fn count(&self, drift: &mut Drift) {
        let number = |n: usize| u64::try_from(n).unwrap_or(u64::MAX);
        let changed = self.wrong.iter().filter(|(_, _, exists)| *exists).count();
        drift.stale += number(self.stale.len());
        drift.changed += number(changed);
        drift.missing += number(self.wrong.len() - changed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_separates_missing_changed_and_stale() {
        let actual = BTreeMap::from([(1, 'a'), (2, 'b'), (3, 'c')]);
        let wanted = BTreeMap::from([(2, 'b'), (3, 'x'), (4, 'd'), (5, 'e')]);
        let difference = Difference::between(&actual, &wanted);
        let mut drift = Drift::default();
        difference.count(&mut drift);
        assert_eq!(drift, Drift { missing: 2, stale: 1, changed: 1 });
        assert_eq!(difference.wrong, [(3, 'x', true), (4, 'd', false), (5, 'e', false)]);
    }
}
