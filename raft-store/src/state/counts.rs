//! An index that counts how often each key occurs.

use imbl::OrdMap;

/// The number of occurrences of each key. No count is 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Counts<K: Clone + Ord>(OrdMap<K, u64>);

impl<K: Clone + Ord> Default for Counts<K> {
    fn default() -> Self {
        Self(OrdMap::new())
    }
}

impl<K: Clone + Ord> Counts<K> {
    pub(super) fn add(&mut self, key: K) {
        *self.0.entry(key).or_default() += 1;
    }

    pub(super) fn remove(&mut self, key: &K) {
        if let Some((key, count)) = self.0.remove_with_key(key)
            && count > 1
        {
            self.0.insert(key, count - 1);
        }
    }

    pub(super) fn add_all(&mut self, keys: &[K]) {
        for key in keys {
            self.add(key.clone());
        }
    }

    pub(super) fn remove_all(&mut self, keys: &[K]) {
        for key in keys {
            self.remove(key);
        }
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = (&K, u64)> {
        self.0.iter().map(|(key, count)| (key, *count))
    }
}
