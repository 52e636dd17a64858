//! Index of a collection's documents by source, for [`model::WhenFull::DropFromLargest`].

use super::{Document, value_size};
use imbl::{OrdMap, OrdSet};
use model::{Collection, Revision};
use std::sync::Arc;

/// The first bytes of a value, padded with zeros.
type Source = [u8; Collection::SOURCE_BYTES];

/// The space that each source uses. It is derived from the documents, so snapshots do not contain it.
#[derive(Clone, Debug, Default)]
pub(super) struct Shares {
    weights: OrdMap<Source, u64>,
    by_weight: OrdSet<(u64, Source)>,
    by_age: OrdSet<(Source, Revision, Arc<str>)>,
}

fn source(document: &Document) -> Source {
    std::array::from_fn(|at| document.value.get(at).copied().unwrap_or(0))
}

/// Returns a document's size, but at least the average size in a full collection. Many small documents and a few large
/// ones thus count by the limit that they exhaust first.
fn weight(collection: Collection, document: &Document) -> u64 {
    let limits = collection.limits();
    let documents_max = u64::try_from(limits.documents_max).unwrap_or(u64::MAX);
    value_size(document).max(limits.total_octets_max / documents_max)
}

impl Shares {
    pub(super) fn insert(&mut self, collection: Collection, key: Arc<str>, document: &Document) {
        let source = source(document);
        self.by_age.insert((source, document.modified, key));
        self.update(source, |total| total + weight(collection, document));
    }

    pub(super) fn remove(&mut self, collection: Collection, key: Arc<str>, document: &Document) {
        let source = source(document);
        if self.by_age.remove(&(source, document.modified, key)).is_some() {
            self.update(source, |total| total - weight(collection, document));
        }
    }

    fn update(&mut self, source: Source, change: impl FnOnce(u64) -> u64) {
        let old = self.weights.remove(&source).unwrap_or(0);
        self.by_weight.remove(&(old, source));
        let new = change(old);
        if new > 0 {
            self.weights.insert(source, new);
            self.by_weight.insert((new, source));
        }
    }

    /// Returns the key of the oldest document of the largest source that has one from before `revision`.
    pub(super) fn next_to_evict(&self, revision: Revision) -> Option<Arc<str>> {
        self.by_weight.iter().rev().find_map(|(_, source)| {
            let first = (*source, Revision(0), Arc::<str>::from(""));
            let (_, modified, key) = self.by_age.range(first..).next()?;
            (*modified < revision).then(|| Arc::clone(key))
        })
    }
}
