//! Snapshot of the replicated state, to check that a refused request changed nothing.

use model::Collection;
use node::daemon::Daemon;
use std::collections::{BTreeMap, BTreeSet};

/// State sections that change without an API write.
const VOLATILE_SECTIONS: [u32; 8] = [
    1,   // The cluster time and internal counters.
    12,  // Cached replies for retries.
    50,  // Accounting records that wait to be sent.
    150, // Usage.
    151, // Usage marks.
    152, // Ended sessions, which get their final counters later.
    153, // Takeovers, which get their outage a second later. A takeover also changes its group, which is compared.
    240, // Checkpoints of the sessions' counters.
];
/// The section of documents, which are compared by collection instead.
const DOCUMENTS_SECTION: u32 = 13;
/// Collections that change on their own: refusals are audited, and webhooks are delivered in the background.
const VOLATILE_COLLECTIONS: [Collection; 3] =
    [Collection::AuditRefused, Collection::WebhookCursor, Collection::WebhookDeadLetter];
/// The documents that the leader writes by a timer: the members' clocks, the assignment log's limits in effect, and
/// the start of the time for the first backup.
const PERIODIC: [(Collection, &str); 4] = [
    (Collection::Setting, "clock"),
    (Collection::Config, "clock-offsets"),
    (Collection::Config, "assignment-retention"),
    (Collection::Config, "backup-download"),
];

/// Returns whether a background task may change this document at any time. The leader deletes the downloads of a
/// blocklist, and the progress of a certificate's order, some seconds after the object itself.
fn is_volatile(collection: Collection, key: &str) -> bool {
    let prefixes = ["blocklist/", "blocklist-state/", "acme-progress/"];
    let is_deleted_later = prefixes.iter().any(|prefix| key.starts_with(prefix));
    PERIODIC.contains(&(collection, key)) || (collection == Collection::Config && is_deleted_later)
}

/// Returns whether this is the audit record of an operation that has not succeeded. An operation outside the Raft log,
/// such as a failover, is recorded before it begins, and its record stays among the changes if it is refused.
fn is_attempt(collection: Collection, document: &raft_store::Document) -> bool {
    if !collection.label().starts_with("audit") {
        return false;
    }
    let record: serde_json::Value = serde_json::from_slice(&document.value).unwrap();
    let outcome = record["outcome"].as_str().unwrap();
    ["requested", "refused", "failed"].iter().any(|word| outcome.starts_with(word))
}

/// The replicated state without its volatile parts.
#[derive(PartialEq)]
pub(crate) struct StateSnapshot {
    sections: BTreeMap<u32, Vec<Vec<u8>>>,
    documents: BTreeMap<(Collection, String), raft_store::Document>,
}

impl StateSnapshot {
    pub(crate) fn of(node: &Daemon) -> Self {
        let state = node.member.get().unwrap().context.store.state();
        let mut sections: BTreeMap<u32, Vec<Vec<u8>>> = BTreeMap::new();
        for section in state.sections() {
            if section.kind != DOCUMENTS_SECTION && !VOLATILE_SECTIONS.contains(&section.kind) {
                sections.entry(section.kind).or_default().extend(section.records);
            }
        }
        let stable = Collection::ALL.into_iter().filter(|c| !VOLATILE_COLLECTIONS.contains(c));
        let documents = stable.flat_map(|collection| {
            let all = state.documents(collection);
            let all = all.filter(move |(key, _)| !is_volatile(collection, key));
            let all = all.filter(move |(_, document)| !is_attempt(collection, document));
            all.map(move |(key, document)| ((collection, key.to_owned()), document.clone()))
        });
        Self { sections, documents: documents.collect() }
    }

    /// Asserts that the node's state is still this one.
    #[track_caller]
    pub(crate) fn assert_unchanged(&self, node: &Daemon) {
        let after = Self::of(node);
        assert!(after == *self, "the state has changed: {}", self.difference(&after));
    }

    /// Names the sections and documents that differ.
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
