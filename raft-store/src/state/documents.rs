//! Document store: opaque values in size-limited collections, with conditional writes and eviction by age.
//!
//! Documents hold the management plane's records, such as the configuration, API keys and audit records. A *revision*
//! is the index of a Raft log entry. `Effects` collects the entry's changes for the change feed.

mod shares;

use super::State;
use super::apply::Effects;
use super::config::check_name;
use crate::change::Change;
use crate::command::{
    Command, DocKey, DocumentBase, DocumentBatch, DocumentOp, Expect, LEVEL_OPERATIONS,
    LEVEL_SAFE_DEFAULTS, Part, Refusal, Reply,
};
use imbl::{OrdMap, OrdSet};
use model::{Collection, Revision, UnixMs, WhenFull};
use shares::Shares;
use std::ops::Bound;
use std::sync::Arc;

/// Maximum number of expired documents that one write removes. It bounds the work of a write, and the loss if the
/// cluster time is far ahead.
const EXPIRED_PER_WRITE_MAX: usize = 2;
const DAY_S: u64 = 86_400;

/// A stored document.
#[derive(Clone, PartialEq, Eq)]
pub struct Document {
    /// The opaque value.
    pub value: Arc<[u8]>,
    /// Revision at which it was created.
    pub created: Revision,
    /// Revision at which it was last written.
    pub modified: Revision,
    /// Cluster time of the last write.
    pub at: UnixMs,
}

impl std::fmt::Debug for Document {
    /// Omits the value, which may be secret.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Document")
            .field("bytes", &self.value.len())
            .field("created", &self.created)
            .field("modified", &self.modified)
            .field("at", &self.at)
            .finish()
    }
}

/// The documents of one collection.
#[derive(Clone, Debug, Default)]
struct Table {
    documents: OrdMap<Arc<str>, Document>,
    /// Keys by last write. Only maintained for collections that evict.
    by_age: OrdSet<(Revision, Arc<str>)>,
    /// Only maintained for collections that evict by source.
    shares: Shares,
    /// Total size of the values.
    size: u64,
}

impl Table {
    /// Returns the key of the least recently written document, unless it was written at `revision`.
    fn oldest(&self, revision: Revision) -> Option<Arc<str>> {
        let (modified, key) = self.by_age.get_min()?;
        (*modified < revision).then(|| Arc::clone(key))
    }
}

fn value_size(document: &Document) -> u64 {
    u64::try_from(document.value.len()).unwrap_or(u64::MAX)
}

/// The target of a write operation.
struct Target<'a> {
    /// Index of the operation in its batch.
    number: usize,
    collection: Collection,
    key: &'a DocKey,
    expect: Expect,
    at: UnixMs,
}

impl Target<'_> {
    fn check_length(&self, size: usize) -> Result<(), Refusal> {
        let collection = self.collection;
        let max = collection.limits().value_octets_max;
        if size > max {
            let why = format!("a document of {collection} has at most {max} octets");
            return Err(Refusal::Invalid(why));
        }
        Ok(())
    }
}

/// All collections. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(super) struct Documents {
    tables: OrdMap<Collection, Table>,
}

impl Documents {
    fn get(&self, collection: Collection, key: &str) -> Option<&Document> {
        self.tables.get(&collection)?.documents.get(key)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Collection, &str, &Document)> + '_ {
        self.tables.iter().flat_map(|(collection, table)| {
            table.documents.iter().map(|(key, document)| (*collection, &**key, document))
        })
    }

    fn insert(&mut self, collection: Collection, key: Arc<str>, document: Document) {
        self.remove(collection, &key);
        let table = self.tables.entry(collection).or_default();
        table.size += value_size(&document);
        let when_full = collection.limits().when_full;
        if when_full != WhenFull::Refuse {
            table.by_age.insert((document.modified, Arc::clone(&key)));
        }
        if matches!(when_full, WhenFull::DropFromLargest { .. }) {
            table.shares.insert(collection, Arc::clone(&key), &document);
        }
        table.documents.insert(key, document);
    }

    fn remove(&mut self, collection: Collection, key: &str) -> Option<Arc<str>> {
        let table = self.tables.get_mut(&collection)?;
        let (key, document) = table.documents.remove_with_key(key)?;
        table.size -= value_size(&document);
        table.by_age.remove(&(document.modified, Arc::clone(&key)));
        table.shares.remove(collection, Arc::clone(&key), &document);
        Some(key)
    }

    /// Restores a document from a snapshot. Returns false if it already exists.
    pub(super) fn restore(
        &mut self,
        collection: Collection,
        key: Arc<str>,
        document: Document,
    ) -> bool {
        let new = self.get(collection, &key).is_none();
        self.insert(collection, key, document);
        new
    }

    fn exceeds_limits(&self, collection: Collection) -> bool {
        let limits = collection.limits();
        self.tables.get(&collection).is_some_and(|table| {
            table.documents.len() > limits.documents_max || table.size > limits.total_octets_max
        })
    }

    /// Returns the key of the oldest document if it is older than the collection's retention period.
    fn expired(&self, collection: Collection, revision: Revision, now: UnixMs) -> Option<Arc<str>> {
        let WhenFull::DropFromLargest { retention_days } = collection.limits().when_full else {
            return None;
        };
        let key = self.tables.get(&collection)?.oldest(revision)?;
        let age_s = now.as_secs().saturating_sub(self.get(collection, &key)?.at.as_secs());
        (age_s > u64::from(retention_days) * DAY_S).then_some(key)
    }

    /// Returns the key of the document to evict from a full collection, or `None` if no document may be evicted.
    fn next_to_evict(&self, collection: Collection, revision: Revision) -> Option<Arc<str>> {
        let table = self.tables.get(&collection)?;
        match collection.limits().when_full {
            WhenFull::Refuse => None,
            WhenFull::DropOldest => table.oldest(revision),
            WhenFull::DropFromLargest { .. } => table.shares.next_to_evict(revision),
        }
    }

    /// Removes expired documents, then evicts until the collection is within its limits, and returns the keys.
    /// Documents written at `revision` are never evicted.
    fn evict(
        &mut self,
        collection: Collection,
        revision: Revision,
        now: UnixMs,
    ) -> Result<Vec<Arc<str>>, Refusal> {
        let mut dropped = Vec::new();
        while dropped.len() < EXPIRED_PER_WRITE_MAX
            && let Some(key) = self.expired(collection, revision, now)
        {
            self.remove(collection, &key);
            dropped.push(key);
        }
        while self.exceeds_limits(collection) {
            let key = self
                .next_to_evict(collection, revision)
                .ok_or(Refusal::CollectionFull { collection })?;
            self.remove(collection, &key);
            dropped.push(key);
        }
        Ok(dropped)
    }

    fn check(&self, collection: Collection, key: &str, expect: Expect) -> Result<(), Refusal> {
        let revision = self.get(collection, key).map(|document| document.modified);
        let met = match expect {
            Expect::Any => true,
            Expect::Absent => revision.is_none(),
            Expect::Present if revision.is_none() => {
                return Err(Refusal::DocumentUnknown { collection, key: key.to_owned() });
            }
            Expect::Present => true,
            Expect::Revision(wanted) => revision == Some(wanted),
        };
        if met {
            return Ok(());
        }
        Err(Refusal::DocumentConflict { collection, key: key.to_owned(), revision })
    }

    /// Returns whether `op` is certain to succeed: it appends a new record to a collection that evicts.
    fn cannot_fail(&self, op: &DocumentOp, revision: Revision) -> bool {
        let DocumentOp::Put { collection, key: DocKey::FromRevision, value, expect: Expect::Any } =
            op
        else {
            return false;
        };
        let limits = collection.limits();
        limits.when_full != WhenFull::Refuse
            && value.len() <= limits.value_octets_max
            && self.get(*collection, &DocKey::at(revision, 0)).is_none()
    }

    /// Applies a patch to its base, which must be unchanged since the proposer read it.
    fn assemble(&self, base: &DocumentBase, parts: &[Part]) -> Result<Vec<u8>, Refusal> {
        let DocumentBase { collection, key, revision } = base;
        self.check(*collection, key, Expect::Revision(*revision))?;
        let value = self.get(*collection, key).map(|document| &*document.value);
        let patched = Part::assemble(parts, value.unwrap_or_default());
        patched.ok_or_else(|| Refusal::Invalid(format!("a part lies outside {collection} {key:?}")))
    }

    /// Writes a document and returns its key. A refusal may leave the collection changed, so [`State::document_batch`]
    /// runs on a copy any batch that can be refused here.
    fn write(
        &mut self,
        target: &Target<'_>,
        value: &[u8],
        effects: &mut Effects,
    ) -> Result<String, Refusal> {
        let collection = target.collection;
        let revision = effects.revision;
        let key = match target.key {
            DocKey::Named(name) => name.clone(),
            DocKey::FromRevision => {
                let key = DocKey::at(revision, target.number);
                // A proposer may have chosen a named key that looks like this one. An append must not overwrite it.
                self.check(collection, &key, Expect::Absent)?;
                key
            }
        };
        check_name(&key, "a document's key")?;
        self.check(collection, &key, target.expect)?;
        target.check_length(value.len())?;

        let old = self.get(collection, &key);
        let created = old.map_or(revision, |old| old.created);
        let shared: Arc<str> = Arc::from(key.as_str());
        let document =
            Document { value: Arc::from(value), created, modified: revision, at: target.at };
        self.insert(collection, Arc::clone(&shared), document);
        effects.push(Change::DocumentPut { collection, key: shared });

        // Eviction is part of the write, so that every replica evicts the same documents.
        for key in self.evict(collection, revision, target.at)? {
            effects.push(Change::DocumentDeleted { collection, key });
        }
        Ok(key)
    }

    /// Applies operation `number` of a batch at the cluster time `at`, and returns its key.
    fn run(
        &mut self,
        number: usize,
        op: &DocumentOp,
        at: UnixMs,
        effects: &mut Effects,
    ) -> Result<String, Refusal> {
        match op {
            DocumentOp::Put { collection, key, value, expect } => {
                let target = Target { number, collection: *collection, key, expect: *expect, at };
                self.write(&target, value, effects)
            }
            DocumentOp::Patch { collection, key, base, parts, expect } => {
                let target = Target { number, collection: *collection, key, expect: *expect, at };
                // Check the size before assembling, since a short delta can produce a large document.
                target.check_length(Part::sum(parts))?;
                let value = self.assemble(base, parts)?;
                self.write(&target, &value, effects)
            }
            DocumentOp::Delete { collection, key, expect } => {
                self.check(*collection, key, *expect)?;
                if let Some(key) = self.remove(*collection, key) {
                    effects.push(Change::DocumentDeleted { collection: *collection, key });
                }
                Ok(key.clone())
            }
            // A check writes nothing. It makes the whole batch depend on a document that the proposer has read.
            DocumentOp::Check { collection, key, expect } => {
                self.check(*collection, key, *expect)?;
                Ok(key.clone())
            }
        }
    }
}

/// Validates the size and composition of a batch.
fn check_batch(batch: &DocumentBatch) -> Result<(), Refusal> {
    // The reply lists the key of every operation, and is cached for retries.
    if batch.ops.len() > DocumentBatch::OPS_MAX {
        let why = format!("a batch has at most {} operations", DocumentBatch::OPS_MAX);
        return Err(Refusal::Invalid(why));
    }
    // `also` holds the typed commands that are applied atomically with the documents, such as a change of an API user
    // with its audit record.
    if batch.also.len() > DocumentBatch::ALSO_MAX {
        let why = format!("a batch has at most {} commands", DocumentBatch::ALSO_MAX);
        return Err(Refusal::Invalid(why));
    }

    // A new static subscriber gets the first session id of the entry's revision, so two would get the same id.
    if batch.also.iter().filter(|also| matches!(also, Command::PutStatic(_))).count() > 1 {
        return Err(Refusal::Invalid("a batch has at most one new static subscriber".to_owned()));
    }

    // The batch is one log entry, and an entry must fit in one network message.
    let size: usize = batch
        .ops
        .iter()
        .map(|op| match op {
            DocumentOp::Put { value, .. } => value.len(),
            // Count the patched size, since a short delta can produce a large document.
            DocumentOp::Patch { parts, .. } => Part::sum(parts),
            DocumentOp::Delete { .. } | DocumentOp::Check { .. } => 0,
        })
        .fold(0, usize::saturating_add);
    if size > DocumentBatch::BYTES_MAX {
        let why = format!("the values of a batch have at most {} octets", DocumentBatch::BYTES_MAX);
        return Err(Refusal::Invalid(why));
    }
    Ok(())
}

impl State {
    /// Applies a batch's commands and document operations atomically.
    pub(super) fn document_batch(
        &mut self,
        batch: &DocumentBatch,
        effects: &mut Effects,
    ) -> Result<Reply, Refusal> {
        check_batch(batch)?;
        self.check_deleted_roles(batch)?;
        let mut done = Effects::new(effects.revision);
        let keys = if self.needs_no_trial(batch, effects.revision) {
            self.run_batch(batch, &mut done)?
        } else {
            let mut trial = self.clone();
            let keys = trial.run_batch(batch, &mut done)?;
            *self = trial;
            keys
        };
        effects.join(done);
        Ok(Reply::Documents { keys })
    }

    /// Refuses to delete a role that a user has. The proposer cannot check that, since a user may get the role meanwhile,
    /// and would then have the permissions of any later role of that name. A role's key is its name.
    fn check_deleted_roles(&self, batch: &DocumentBatch) -> Result<(), Refusal> {
        if self.level < LEVEL_SAFE_DEFAULTS {
            return Ok(());
        }
        for op in &batch.ops {
            if let DocumentOp::Delete { collection: Collection::Role, key, .. } = op
                && let Some(user) = self.api_users().find(|user| user.role.as_str() == key)
            {
                return Err(Refusal::InUse(format!("user {} has role {key}", user.username)));
            }
        }
        Ok(())
    }

    /// Returns whether the batch cannot be refused after it has changed something. That holds for the common case of
    /// one command plus its audit record, and saves a trial run, which copies every tree node on the modified paths.
    fn needs_no_trial(&self, batch: &DocumentBatch, revision: Revision) -> bool {
        let [op] = &*batch.ops else { return false };
        let is_simple = matches!(
            &*batch.also,
            [] | [Command::SetRate { .. }
                | Command::ResetRate(_)
                | Command::Disconnect { .. }
                | Command::PutStatic(_)]
        );
        is_simple && self.documents.cannot_fail(op, revision)
    }

    /// Applies a batch in order, stopping at the first refusal.
    fn run_batch(
        &mut self,
        batch: &DocumentBatch,
        done: &mut Effects,
    ) -> Result<Vec<String>, Refusal> {
        for also in &batch.also {
            // Only commands that reply `Done` are allowed, because other replies would be lost. That also rules out
            // nested batches. The exceptions have results that can be read from the state: a static subscriber is found
            // by its address, and the id of a new node is the revision.
            let is_static = matches!(also, Command::PutStatic(_) | Command::EditStatic { .. });
            let is_join =
                matches!(also, Command::UseJoinToken { .. }) && self.level >= LEVEL_OPERATIONS;
            let may_lose_reply = is_static || is_join;
            let reply = self.run(also, done)?;
            if reply != Reply::Done && !may_lose_reply {
                let why = format!("{} cannot go with documents", also.label());
                return Err(Refusal::Invalid(why));
            }
        }

        let at = self.time;
        let ops = batch.ops.iter().enumerate();
        ops.map(|(number, op)| self.documents.run(number, op, at, done)).collect()
    }

    /// Returns a document.
    #[must_use]
    pub fn document(&self, collection: Collection, key: &str) -> Option<&Document> {
        self.documents.get(collection, key)
    }

    /// Returns the documents of a collection in key order.
    pub fn documents(
        &self,
        collection: Collection,
    ) -> impl DoubleEndedIterator<Item = (&str, &Document)> + '_ {
        let table = self.documents.tables.get(&collection);
        table.into_iter().flat_map(|s| s.documents.iter().map(|(key, doc)| (&**key, doc)))
    }

    /// Returns a page of at most `limit` documents with keys after `after`, in key order.
    pub fn documents_from<'a>(
        &'a self,
        collection: Collection,
        after: Option<&str>,
        limit: usize,
    ) -> impl Iterator<Item = (&'a str, &'a Document)> + use<'a> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.page(collection, (from, Bound::Unbounded)).take(limit)
    }

    /// Returns a page of at most `limit` documents with keys before `before`, in reverse key order. For
    /// [`DocKey::FromRevision`] keys this is newest first.
    pub fn documents_rev<'a>(
        &'a self,
        collection: Collection,
        before: Option<&str>,
        limit: usize,
    ) -> impl Iterator<Item = (&'a str, &'a Document)> + use<'a> {
        let to = before.map_or(Bound::Unbounded, Bound::Excluded);
        self.page(collection, (Bound::Unbounded, to)).rev().take(limit)
    }

    fn page<'a>(
        &'a self,
        collection: Collection,
        range: (Bound<&str>, Bound<&str>),
    ) -> impl DoubleEndedIterator<Item = (&'a str, &'a Document)> + use<'a> {
        let table = self.documents.tables.get(&collection);
        table
            .map(|table| table.documents.range::<_, str>(range))
            .into_iter()
            .flatten()
            .map(|(key, document)| (&**key, document))
    }

    /// Returns the number of documents in a collection.
    #[must_use]
    pub fn document_count(&self, collection: Collection) -> usize {
        self.documents.tables.get(&collection).map_or(0, |table| table.documents.len())
    }

    /// Returns the total size of a collection's values.
    #[must_use]
    pub fn document_bytes(&self, collection: Collection) -> u64 {
        self.documents.tables.get(&collection).map_or(0, |table| table.size)
    }
}
