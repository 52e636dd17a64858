//! What a refused request must leave as it is.

use model::Collection;
use node::daemon::Daemon;
use std::collections::{BTreeMap, BTreeSet};

/// Sections of the state that also change without a write: its own numbers, what repetitions are told, ended sessions until their octets
/// are counted, and what sessions have carried.
const RESTLESS_SECTIONS: [u32; 6] = [1, 12, 50, 150, 151, 152];
/// Documents are compared by collection.
const DOCUMENTS_SECTION: u32 = 13;
/// A refusal is recorded, and webhooks are delivered when their time has come.
const RESTLESS: [Collection; 3] =
    [Collection::Audit, Collection::WebhookCursor, Collection::WebhookDeadLetter];
/// What the leader notes of the members' clocks.
const CLOCK: (Collection, &str) = (Collection::Setting, "clock");

/// The replicated state, without what changes by itself.
#[derive(PartialEq)]
pub(crate) struct Standing {
    sections: BTreeMap<u32, Vec<Vec<u8>>>,
    documents: BTreeMap<(Collection, String), raft_store::Document>,
}

impl Standing {
    pub(crate) fn of(node: &Daemon) -> Self {
        let state = node.member.get().unwrap().local.store.state();
        let mut sections: BTreeMap<u32, Vec<Vec<u8>>> = BTreeMap::new();
        for section in state.sections() {
            if section.kind != DOCUMENTS_SECTION && !RESTLESS_SECTIONS.contains(&section.kind) {
                sections.entry(section.kind).or_default().extend(section.records);
            }
        }
        let still = Collection::ALL.into_iter().filter(|c| !RESTLESS.contains(c));
        let documents = still.flat_map(|collection| {
            let all = state.documents(collection);
            let all = all.filter(move |(key, _)| (collection, *key) != CLOCK);
            all.map(move |(key, document)| ((collection, key.to_owned()), document.clone()))
        });
        Self { sections, documents: documents.collect() }
    }

    /// Names of what differs.
    pub(crate) fn difference(&self, later: &Self) -> String {
        let changed = |kind: &u32| self.sections.get(kind) != later.sections.get(kind);
        let kinds: BTreeSet<_> = self.sections.keys().chain(later.sections.keys()).collect();
        let sections: Vec<_> = kinds.into_iter().filter(|kind| changed(kind)).collect();
        let all = self.documents.keys().chain(later.documents.keys());
        let documents: Vec<_> =
            all.filter(|key| self.documents.get(key) != later.documents.get(key)).collect();
        format!("sections {sections:?} and documents {documents:?}")
    }
}
