//! Audited writes. A change and its audit record share one Raft log entry, so neither exists without the other.

mod contact;
mod expiry;
mod record;

pub use contact::erase_stored;
pub use expiry::expire_oldest;
pub(crate) use record::counts;
pub use record::page;

use crate::auth::caller::{Caller, IfMatch, Origin};
use crate::cluster::version::Subject;
use crate::errors::{propose_error, refused};
use api::types::CredentialKind;
use api::{ApiError, PermissionSet};
use context::NodeContext;
use context::settings::document;
use model::{Collection, NodeId, Revision};
use raft_store::{
    Command, Committed, DocKey, DocumentBatch, DocumentOp, Expect, Refusal, Reply, RequestId,
    State, Store,
};
use record::AuditDoc;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::net::IpAddr;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Timeout of a write, including forwarding to the leader.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of a write of many customers.
const BULK_WRITE_TIMEOUT: Duration = Duration::from_secs(100);

/// Client ID for the next write without an idempotency key. IDs start at a random value so that processes do not
/// collide, and are consecutive so that the state stores them next to each other.
static NEXT_CLIENT: LazyLock<AtomicU64> = LazyLock::new(|| AtomicU64::new(rand::random()));

/// Returns a new client ID and sequence number, which deduplicate the retries of one write.
pub(crate) fn new_client() -> RequestId {
    RequestId::new(NEXT_CLIENT.fetch_add(1, Ordering::Relaxed), 1)
}

/// The originator of a write, with its idempotency key and `If-Match` condition.
#[derive(Clone, Debug)]
pub struct Actor {
    username: String,
    role: String,
    permissions: PermissionSet,
    credential: &'static str,
    address: Option<IpAddr>,
    request_id: String,
    idempotency_key: Option<String>,
    if_match: IfMatch,
}

impl Actor {
    /// Returns the actor for writes that the cluster makes on its own.
    pub fn system() -> Self {
        Self {
            username: "system".to_owned(),
            role: String::new(),
            permissions: PermissionSet::all(),
            credential: "none",
            address: None,
            request_id: String::new(),
            idempotency_key: None,
            if_match: IfMatch::Any,
        }
    }

    /// Login name.
    pub(super) fn username(&self) -> &str {
        &self.username
    }

    /// Name of the user's role.
    pub(super) fn role(&self) -> &str {
        &self.role
    }

    /// Permissions of the credential.
    pub(super) fn permissions(&self) -> PermissionSet {
        self.permissions
    }

    /// Address of the client; `None` for the cluster's own writes.
    pub(super) fn address(&self) -> Option<IpAddr> {
        self.address
    }

    /// Returns the `If-Match` condition.
    pub(super) fn if_match(&self) -> IfMatch {
        self.if_match
    }

    /// Returns whether the request has an `Idempotency-Key`, so that a retry is applied only once.
    pub(crate) fn is_idempotent(&self) -> bool {
        self.idempotency_key.is_some()
    }

    /// Returns the actor of a login request, whether or not the password was correct.
    pub fn unauthenticated(username: &str, role: &str, origin: &Origin) -> Self {
        Self {
            username: username.to_owned(),
            role: role.to_owned(),
            permissions: PermissionSet::NONE,
            credential: "password",
            address: origin.address,
            request_id: origin.request_id.clone(),
            ..Self::system()
        }
    }

    /// Returns the actor for a node's own request. Retries with the same key are applied once.
    pub fn node(name: &str, idempotency_key: Option<String>) -> Self {
        Self {
            username: format!("node {name}"),
            permissions: PermissionSet::NONE,
            idempotency_key,
            ..Self::system()
        }
    }

    /// Returns the actor for a request that has proved access to this node's data directory.
    pub fn local_root(node: &str, origin: &Origin) -> Self {
        Self {
            username: format!("root on {node}"),
            permissions: PermissionSet::NONE,
            credential: "local",
            address: origin.address,
            request_id: origin.request_id.clone(),
            ..Self::system()
        }
    }

    /// Scopes the `Idempotency-Key` to `operation`, for different operations that write the same document.
    pub(super) fn scoped_to(&self, operation: &str) -> Self {
        let scope = frozen_scope(operation);
        let key = self.idempotency_key.as_ref().map(|key| format!("{key}\0{scope}"));
        Self { idempotency_key: key, ..self.clone() }
    }

    /// Returns the revision of an earlier request with the same key that succeeded within `tries` attempts.
    pub(super) fn earlier_revision(
        &self,
        state: &State,
        audit: &AuditEvent,
        tries: u64,
    ) -> Option<Revision> {
        let replies = (0..tries).filter_map(|attempt| state.reply_to(self.client(audit, attempt)?));
        replies.filter_map(|reply| original_revision(&reply)).next()
    }

    /// Returns the client ID and sequence number for `attempt`. The state also caches rejections, so each attempt needs
    /// its own sequence number.
    fn client(&self, audit: &AuditEvent, attempt: u64) -> Option<RequestId> {
        let operation = format!("{} {}", audit.action, audit.object);
        let client = client(&self.username, self.idempotency_key.as_deref(), &operation)?;
        Some(RequestId::new(client, attempt + 1))
    }
}

/// Returns a commit comment as release 0.2.0 words it. The comment is hashed into the request ID, and a retry must get
/// the same ID on a node of either version.
fn frozen_scope(comment: &str) -> String {
    match comment {
        "GeoIP rule created" => "rule about a country made".to_owned(),
        "conntrack table size changed" => "table of connections changed".to_owned(),
        _ => match comment.strip_suffix(" created") {
            Some(item) => format!("{item} made"),
            None => comment.to_owned(),
        },
    }
}

/// Derives a Raft client ID from the user, the `Idempotency-Key` and the operation; `None` without a key.
pub fn client(username: &str, key: Option<&str>, operation: &str) -> Option<u64> {
    let digest = Sha256::digest(format!("{username}\0{operation}\0{}", key?));
    Some(u64::from_be_bytes(*digest.first_chunk()?))
}

impl From<&Caller> for Actor {
    fn from(caller: &Caller) -> Self {
        Self {
            username: caller.username.clone(),
            role: caller.role.to_string(),
            permissions: caller.permissions,
            credential: match caller.credential {
                CredentialKind::Token => "token",
                CredentialKind::ApiKey => "api_key",
                CredentialKind::Ticket => "ticket",
                CredentialKind::DialectKey => "dialect_key",
            },
            address: caller.address,
            request_id: caller.request_id.clone(),
            idempotency_key: caller.idempotency_key.clone(),
            if_match: caller.if_match,
        }
    }
}

/// Description of a write for the audit log.
#[derive(Clone, Debug)]
pub struct AuditEvent {
    action: &'static str,
    object: String,
    before: Value,
    after: Value,
}

impl AuditEvent {
    /// Creates an event for an action such as `user.update` on an object such as `user/ann`.
    pub fn new(action: &'static str, object: impl Into<String>) -> Self {
        Self { action, object: object.into(), before: Value::Null, after: Value::Null }
    }

    /// Sets the object's state before the write.
    #[must_use]
    pub fn before(mut self, before: Value) -> Self {
        self.before = before;
        self
    }

    /// Sets the object's state after the write.
    #[must_use]
    pub fn after(mut self, after: Value) -> Self {
        self.after = after;
        self
    }
}

/// Changes that are committed in one Raft log entry.
#[derive(Clone, Debug, Default)]
pub struct Write {
    /// Document operations.
    pub ops: Vec<DocumentOp>,
    /// Commands applied in the same entry.
    pub also: Vec<Command>,
    /// Number of earlier attempts that failed with a version conflict.
    pub attempt: u64,
    /// The resource that `If-Match` refers to.
    pub subject: Subject,
}

impl Write {
    /// Sets the attempt number.
    #[must_use]
    pub fn attempt(self, attempt: u64) -> Self {
        Self { attempt, ..self }
    }
}

impl From<Command> for Write {
    fn from(command: Command) -> Self {
        Self { also: vec![command], ..Self::default() }
    }
}

impl From<Vec<DocumentOp>> for Write {
    fn from(ops: Vec<DocumentOp>) -> Self {
        Self { ops, ..Self::default() }
    }
}

/// Failure of a write.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// The state machine rejected the write; nothing changed.
    #[error(transparent)]
    Refused(Refusal),
    /// The write did not reach the state machine, or its outcome is unknown.
    #[error(transparent)]
    Failed(ApiError),
}

impl WriteError {
    /// Returns whether the target was modified concurrently.
    pub fn is_conflict(&self) -> bool {
        matches!(
            self,
            Self::Refused(
                Refusal::DocumentConflict { .. }
                    | Refusal::DocumentUnknown { .. }
                    | Refusal::ApiUserConflict { .. }
            )
        )
    }

    /// Returns whether the target does not exist.
    pub fn is_unknown(&self) -> bool {
        matches!(self, Self::Refused(Refusal::DocumentUnknown { .. } | Refusal::UnknownApiUser))
    }
}

impl From<WriteError> for ApiError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::Refused(refusal) => refused(&refusal),
            WriteError::Failed(error) => error,
        }
    }
}

/// Writes API changes and their audit records to the Raft log.
#[derive(Clone)]
pub struct Journal {
    store: Store,
    me: NodeId,
}

impl Journal {
    /// Creates a journal on this node's store.
    pub fn new(context: &NodeContext) -> Self {
        Self { store: context.store.clone(), me: context.me }
    }

    /// This node's name.
    fn node(&self) -> String {
        let state = self.store.state();
        state.node_name(self.me)
    }

    /// Returns the operation that appends an audit record.
    fn append(&self, actor: &Actor, audit: AuditEvent, outcome: &str) -> DocumentOp {
        AuditDoc::new(actor, &self.node(), audit, outcome).append()
    }

    /// Writes documents for a background task, without an audit record.
    pub async fn write(&self, ops: Vec<DocumentOp>) -> Result<(), ApiError> {
        self.propose(Command::Documents(DocumentBatch { ops, also: Vec::new() }), None).await?;
        Ok(())
    }

    /// Proposes a command. Without `client` it gets a new client ID, so only the store's internal retries are
    /// deduplicated.
    pub async fn propose(
        &self,
        command: Command,
        client: Option<RequestId>,
    ) -> Result<Committed, WriteError> {
        let client = client.unwrap_or_else(new_client);
        let timeout = if is_bulk(&command) { BULK_WRITE_TIMEOUT } else { WRITE_TIMEOUT };
        let committed = self
            .store
            .propose_as(command, client, None, timeout)
            .await
            .map_err(|e| WriteError::Failed(propose_error(&e)))?;
        committed.accepted().map_err(WriteError::Refused)
    }

    /// Commits a write and its audit record atomically, subject to the caller's `If-Match`. A rejected write is
    /// recorded as refused, unless the cause was a version conflict.
    pub async fn commit(
        &self,
        actor: &Actor,
        write: impl Into<Write> + Send,
        audit: AuditEvent,
    ) -> Result<Committed, WriteError> {
        self.commit_write(actor, write.into(), audit).await
    }

    /// Non-generic body of [`Journal::commit`].
    async fn commit_write(
        &self,
        actor: &Actor,
        mut write: Write,
        audit: AuditEvent,
    ) -> Result<Committed, WriteError> {
        write.expect(actor, &audit.object).map_err(WriteError::Failed)?;
        let Write { mut ops, also, attempt, subject } = write;
        let client = actor.client(&audit, attempt);
        ops.push(self.append(actor, audit.clone(), "done"));
        let result = self.propose(Command::Documents(DocumentBatch { ops, also }), client).await;

        // A conflict that the caller's `If-Match` has caused is reported as a failed precondition.
        if let Err(WriteError::Refused(refusal)) = &result
            && let Some(error) = actor.outdated(&subject, refusal, &audit.object)
        {
            return Err(WriteError::Failed(error));
        }
        // A refused entry has stored no audit record, so the refusal gets its own. Two refusals are not recorded: a
        // concurrent change, and a command that the cluster's feature level does not allow yet.
        if let Err(error @ WriteError::Refused(refusal)) = &result
            && !error.is_conflict()
            && !matches!(refusal, Refusal::LevelTooLow)
        {
            let outcome = format!("refused: {refusal}");
            let audit = AuditEvent { after: Value::Null, ..audit };
            self.record(self.append(actor, audit, &outcome)).await;
        }
        result.map(with_original_revision)
    }

    /// Records the start of an action that is not itself a Raft log entry.
    pub async fn begin(&self, actor: &Actor, audit: AuditEvent) -> PendingRecord {
        let op = self.append(actor, audit.clone(), "requested");
        let collection = op.collection();
        let committed = self.record(op).await;
        let key = committed.and_then(|c| written_keys(&c.reply).last().cloned());
        PendingRecord { actor: actor.clone(), audit, collection, key }
    }

    /// Records a completed action that is not a Raft log entry; returns whether the record was stored.
    pub async fn record_done(&self, actor: &Actor, audit: AuditEvent) -> bool {
        self.record(self.append(actor, audit, "done")).await.is_some()
    }

    /// Adds the outcome to the record that [`Journal::begin`] wrote.
    pub async fn end(&self, pending: PendingRecord, outcome: &str, after: Value) {
        let PendingRecord { actor, audit, collection, key: Some(key) } = pending else { return };
        let record = AuditDoc::new(&actor, &self.node(), AuditEvent { after, ..audit }, outcome);
        self.record(record.put(collection, DocKey::Named(key), Expect::Present)).await;
    }

    async fn record(&self, op: DocumentOp) -> Option<Committed> {
        let recorded = self.propose(Command::Documents(vec![op].into()), None).await;
        recorded
            .inspect_err(|error| {
                tracing::warn!(
                    event = "TANDEM-AUDIT-FAILED",
                    %error,
                    "failed to write an audit record"
                );
            })
            .ok()
    }
}

/// Whether a command writes many customers at once.
fn is_bulk(command: &Command) -> bool {
    let Command::Documents(batch) = command else { return false };
    batch.also.iter().any(|command| matches!(command, Command::PutSubscribers(_)))
}

/// Returns the keys of the documents that an entry wrote.
fn written_keys(reply: &Reply) -> &[String] {
    if let Reply::Documents { keys } = reply { keys } else { &[] }
}

/// Gives a retried request the revision of the original write, taken from the key of its audit record.
fn with_original_revision(committed: Committed) -> Committed {
    let first = original_revision(&committed.reply);
    Committed { revision: first.unwrap_or(committed.revision), ..committed }
}

fn original_revision(reply: &Reply) -> Option<Revision> {
    written_keys(reply).last().and_then(|key| document::revision_of(key))
}

/// The audit record of an action in progress.
pub struct PendingRecord {
    actor: Actor,
    audit: AuditEvent,
    collection: Collection,
    key: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idempotency_key_is_scoped_to_user_and_operation() {
        assert_eq!(client("a", None, "x"), None);
        assert_eq!(client("a", Some("k"), "x"), client("a", Some("k"), "x"));
        assert_ne!(client("a", Some("k"), "x"), client("b", Some("k"), "x"));
        assert_ne!(client("a", Some("k"), "x"), client("a", Some("k"), "y"));
    }

    #[test]
    fn idempotency_scopes_equal_those_of_release_0_2_0() {
        let rows = [
            ("rule created", "rule made"),
            ("GeoIP rule created", "rule about a country made"),
            ("conntrack table size changed", "table of connections changed"),
            ("rule changed", "rule changed"),
        ];
        for (comment, scope) in rows {
            let actor = Actor::node("n1", Some("k".to_owned())).scoped_to(comment);
            assert_eq!(actor.idempotency_key, Some(format!("k\0{scope}")));
        }
    }
}
