//! Webhooks, cursors and dead letters as replicated documents.

use crate::audit::{Actor, AuditEvent, Journal, Write};
use crate::auth::caller::Meta;
use crate::cluster::version::Subject;
use crate::config::UrlVisibility;
use api::ApiError;
use api::types::event::{EventId, EventKind, SubscriberEvent};
use api::types::webhook::{
    DeadLetter, DeadLetterList, DeadLetterQuery, Webhook, WebhookCreated, WebhookDeleted,
    WebhookFailing, WebhookList, WebhookRequest,
};
use context::NodeContext;
use context::settings::document;
use model::{Collection, Revision, Secret};
use raft_store::{Command, DocKey, DocumentBatch, DocumentOp, Expect, RequestId, State};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Maximum length of a stored error message.
const ERROR_CHARS_MAX: usize = 200;
/// Maximum number of random IDs to try.
const TRIES: u64 = 4;

/// The ID under which the plugin `webhook` has its cursor and dead letters. Its settings are in the configuration.
pub(crate) const PLUGIN_ID: &str = "plugin";

/// A stored webhook. Immutable after creation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Hook {
    pub(super) url: String,
    pub(super) events: Vec<EventKind>,
    pub(super) secret: Secret,
    created_by: String,
    created_ms: u64,
}

/// Delivery position of a webhook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cursor {
    pub(crate) at: EventId,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) failing: Option<WebhookFailing>,
}

/// A stored dead letter: an abandoned delivery.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct StoredDeadLetter {
    pub(super) webhook: String,
    pub(super) attempts: u32,
    pub(super) error: String,
    pub(super) event: Option<SubscriberEvent>,
}

fn internal(cause: impl std::fmt::Display) -> ApiError {
    ApiError::internal(format!("webhooks: {cause}"))
}

fn decoded<T: for<'a> Deserialize<'a>>(value: &[u8]) -> Result<T, ApiError> {
    serde_json::from_slice(value).map_err(internal)
}

/// Truncates an error message and strips control characters, which JSON escaping expands, so that it fits into a
/// cursor.
pub(super) fn truncate(error: &str) -> String {
    error.chars().filter(|c| !c.is_control()).take(ERROR_CHARS_MAX).collect()
}

/// Returns a webhook's stored cursor.
pub(crate) fn cursor(state: &State, id: &str) -> Option<Cursor> {
    decoded(&state.document(Collection::WebhookCursor, id)?.value).ok()
}

/// Returns the ID and the error of each webhook whose deliveries fail.
pub(crate) fn failing(state: &State) -> impl Iterator<Item = (&str, String)> {
    state
        .documents(Collection::WebhookCursor)
        .filter_map(|(id, _)| Some((id, cursor(state, id)?.failing?.error)))
}

/// Returns all webhooks with their cursors.
pub(super) fn hooks(state: &State) -> BTreeMap<String, (Hook, Cursor)> {
    let read = |(id, document): (&str, &raft_store::Document)| {
        let hook: Hook = decoded(&document.value).ok()?;
        let cursor = cursor(state, id)
            .unwrap_or(Cursor { at: EventId::all_of(document.modified), failing: None });
        Some((id.to_owned(), (hook, cursor)))
    };
    state.documents(Collection::Webhook).filter_map(read).collect()
}

/// Reads webhooks and proposes changes to them.
#[derive(Clone)]
pub struct Webhooks {
    pub(super) context: NodeContext,
}

impl Webhooks {
    /// Creates a handle on this node's store.
    pub fn new(context: NodeContext) -> Self {
        Self { context }
    }

    async fn commit(
        &self,
        actor: &Actor,
        write: Write,
        audit: AuditEvent,
    ) -> Result<Revision, ApiError> {
        Ok(Journal::new(&self.context).commit(actor, write, audit).await?.revision)
    }

    /// Returns all webhooks.
    pub fn list(&self, state: &State, urls: UrlVisibility) -> (WebhookList, Meta) {
        let mut dead: BTreeMap<String, usize> = BTreeMap::new();
        for (_, document) in state.documents(Collection::WebhookDeadLetter) {
            if let Ok(letter) = decoded::<StoredDeadLetter>(&document.value) {
                *dead.entry(letter.webhook).or_default() += 1;
            }
        }
        let to_api = |(id, (hook, cursor)): (String, (Hook, Cursor))| Webhook {
            dead_letters: dead.get(&id).copied().unwrap_or_default(),
            revision: state.document(Collection::Webhook, &id).map_or(Revision(0), |d| d.modified),
            id,
            url: urls.show(&hook.url),
            events: hook.events,
            created_by: hook.created_by,
            created_at: hook.created_ms / 1000,
            cursor: cursor.at,
            failing: cursor.failing,
        };
        let webhooks: Vec<_> = hooks(state).into_iter().map(to_api).collect();
        (WebhookList { count: webhooks.len(), webhooks }, Meta::at(state.applied()))
    }

    /// Creates a webhook. `ids` and `secret` are random, but stable across retries with the same `Idempotency-Key`.
    pub async fn add(
        &self,
        request: WebhookRequest,
        ids: [u8; 32],
        secret: Secret,
        actor: &Actor,
    ) -> Result<(WebhookCreated, Meta), ApiError> {
        let secret = request.secret.unwrap_or(secret);
        let hook = Hook {
            url: request.url,
            events: request.events,
            secret,
            created_by: actor.username().to_owned(),
            created_ms: self.context.store.now().0,
        };
        for (attempt, id) in (0..TRIES).zip(ids.as_chunks::<4>().0) {
            let id = hex::encode(id);
            // Delete any cursor left by an earlier webhook with this ID.
            let unused = document::delete(Collection::WebhookCursor, &id, Expect::Any);
            let ops = vec![document::put(Collection::Webhook, &id, &hook, Expect::Absent), unused];
            let after = json!({ "id": id, "url": hook.url, "events": hook.events });
            let audit = AuditEvent::new("webhook.create", "webhook").after(after);
            match self.commit(actor, Write::from(ops).attempt(attempt), audit).await {
                Ok(revision) => {
                    let Hook { url, events, secret, .. } = hook;
                    let created = WebhookCreated { id, url, events, secret };
                    return Ok((created, Meta::at(revision)));
                }
                // Another webhook has this ID, so the next ID is tried.
                Err(ApiError::Conflict { .. })
                    if self.context.store.state().document(Collection::Webhook, &id).is_some() => {}
                Err(other) => return Err(other),
            }
        }
        Err(ApiError::conflict("no free id was found; try again"))
    }

    /// Deletes a webhook and its cursor.
    pub async fn delete(
        &self,
        state: &State,
        id: &str,
        actor: &Actor,
    ) -> Result<(WebhookDeleted, Meta), ApiError> {
        let hook: Option<Hook> = load_for_delete(state, Collection::Webhook, "webhook", id, actor)?;
        let ops = vec![
            document::delete(Collection::Webhook, id, Expect::Present),
            document::delete(Collection::WebhookCursor, id, Expect::Any),
        ];
        let snapshot = |hook: Hook| json!({ "url": hook.url, "events": hook.events, "created_by": hook.created_by });
        let audit = AuditEvent::new("webhook.delete", format!("webhook/{id}"));
        let audit = audit.before(hook.map_or(Value::Null, snapshot));
        let write = Write::from(ops).about(Subject::document(Collection::Webhook, id));
        let revision = self.commit(actor, write, audit).await;
        let revision = revision.map_err(|e| name_not_found(e, "webhook", id))?;
        Ok((WebhookDeleted { id: id.to_owned() }, Meta::at(revision)))
    }

    /// Returns a page of dead letters, newest first.
    pub fn dead_letters(
        &self,
        state: &State,
        query: &DeadLetterQuery,
    ) -> Result<(DeadLetterList, Meta), ApiError> {
        let limit = query.limit.unwrap_or(DeadLetterQuery::LIMIT_DEFAULT);
        let limit = usize::try_from(limit.min(DeadLetterQuery::LIMIT_MAX)).unwrap_or_default();
        let page =
            state.documents_rev(Collection::WebhookDeadLetter, query.before.as_deref(), limit);
        let to_api = |(id, document): (&str, &raft_store::Document)| {
            let StoredDeadLetter { webhook, attempts, error, event } = decoded(&document.value)?;
            let at = document.at.as_secs();
            Ok(DeadLetter { id: id.to_owned(), webhook, at, attempts, error, event })
        };
        let dead_letters = page.map(to_api).collect::<Result<Vec<_>, ApiError>>()?;
        // Only a full page may be followed by another.
        let next = if dead_letters.len() == limit {
            dead_letters.last().map(|letter| letter.id.clone())
        } else {
            None
        };
        let list = DeadLetterList { count: dead_letters.len(), dead_letters, next };
        Ok((list, Meta::at(state.applied())))
    }

    /// Deletes a dead letter.
    pub async fn delete_letter(
        &self,
        state: &State,
        id: &str,
        actor: &Actor,
    ) -> Result<(WebhookDeleted, Meta), ApiError> {
        let letter: Option<StoredDeadLetter> =
            load_for_delete(state, Collection::WebhookDeadLetter, "dead letter", id, actor)?;
        let op = document::delete(Collection::WebhookDeadLetter, id, Expect::Present);
        let audit = AuditEvent::new("dead_letter.delete", format!("dead_letter/{id}"));
        let audit = audit.before(serde_json::to_value(letter).map_err(internal)?);
        let revision = self.commit(actor, Write::from(vec![op]), audit).await;
        let revision = revision.map_err(|e| name_not_found(e, "dead letter", id))?;
        Ok((WebhookDeleted { id: id.to_owned() }, Meta::at(revision)))
    }

    /// Writes a webhook's cursor and an optional dead letter in one entry, deduplicated by `client`. Returns
    /// [`ApiError::NotFound`] if the webhook was deleted.
    pub(super) async fn save(
        &self,
        id: &str,
        cursor: &Cursor,
        letter: Option<&StoredDeadLetter>,
        client: RequestId,
    ) -> Result<(), ApiError> {
        let mut ops = Vec::new();
        // A deleted webhook must get no cursor. The plugin is in the configuration, and has no document to check.
        if id != PLUGIN_ID {
            ops.push(DocumentOp::Check {
                collection: Collection::Webhook,
                key: id.to_owned(),
                expect: Expect::Present,
            });
        }
        ops.push(document::put(Collection::WebhookCursor, id, cursor, Expect::Any));
        if let Some(letter) = letter {
            let collection = Collection::WebhookDeadLetter;
            ops.push(document::put_at(collection, DocKey::FromRevision, letter, Expect::Absent));
        }
        // No audit record: this is not a user's action.
        let command = Command::Documents(DocumentBatch::from(ops));
        let saved = Journal::new(&self.context).propose(command, Some(client)).await;
        saved.map(drop).map_err(|e| name_not_found(e.into(), "webhook", id))
    }
}

/// Loads the document to delete. Returns `None` if it is absent and the request may be a retry.
fn load_for_delete<T: for<'a> Deserialize<'a>>(
    state: &State,
    collection: Collection,
    kind: &str,
    id: &str,
    actor: &Actor,
) -> Result<Option<T>, ApiError> {
    match state.document(collection, id) {
        Some(document) => decoded(&document.value).map(Some),
        None if actor.is_idempotent() => Ok(None),
        None => Err(ApiError::not_found(format!("{kind} {id}"))),
    }
}

/// Rewrites a not-found error to name the missing object.
fn name_not_found(error: ApiError, kind: &str, id: &str) -> ApiError {
    if matches!(error, ApiError::NotFound { .. }) {
        return ApiError::not_found(format!("{kind} {id}"));
    }
    error
}
