//! Reads and edits the running and candidate configurations.

use super::affected::validate;
use super::commit::dry_run;
use super::stored::{
    CANDIDATE, CONFIRM, Candidate, Confirm, candidate, candidate_tree, load, running_tree,
    unchanged_since, version,
};
use super::tree::Tree;
use super::urls::UrlVisibility;
use super::{archive, permissions, recipients, secrets, stored, tree};
use crate::audit::{Actor, AuditEvent, Journal, Write};
use crate::auth::caller::Meta;
use crate::cluster::version::Subject;
use crate::errors::{propose_error, unreadable};
use api::ApiError;
use api::types::config::{
    self, CompareResponse, ConfigChange, ConfigView, ConfirmPending, DeleteRequest,
    DiscardResponse, EditResponse, RollbackRequest, SetRequest,
};
use context::NodeContext;
use context::settings::{RUNNING, document};
use model::{Collection, Revision};
use raft_store::{Expect, State};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::sync::Arc;

/// Maximum number of attempts when edits conflict.
pub(super) const TRIES: u64 = 8;

/// Returns the document that versions the tree `key`, and its revision. Falls back to the running document if the tree
/// has none.
fn subject(state: &State, key: &str) -> (Subject, Revision) {
    match state.document(Collection::Config, key) {
        Some(own) => (Subject::document(Collection::Config, key), own.modified),
        None => (Subject::document(Collection::Config, RUNNING), Revision(version(state))),
    }
}

/// Returns the document that versions the tree `key`, after checking `If-Match` against its revision.
pub(super) fn check_version(state: &State, key: &str, actor: &Actor) -> Result<Subject, ApiError> {
    let (subject, current) = subject(state, key);
    actor.check_precondition(&subject, current)?;
    Ok(subject)
}

/// Returns the differences between two trees, with old and new secrets masked.
pub(super) fn masked_changes(before: &Tree, after: &Tree) -> Vec<ConfigChange> {
    let masked = |tree::Difference { keys, before, after }| ConfigChange {
        path: config::path(&keys),
        before: before.map(|value| secrets::mask_at(&keys, value)),
        after: after.map(|value| secrets::mask_at(&keys, value)),
    };
    tree::differences(before, after).into_iter().map(masked).collect()
}

/// Returns the digest of the masked tree. A digest that covered secrets would allow guessing them.
pub(super) fn hash(tree: &Tree) -> String {
    let masked = secrets::mask_value(&[], Value::from(tree), UrlVisibility::Masked);
    hex::encode(Sha256::digest(masked.to_string()))
}

/// Reads the cluster configuration and proposes changes to it.
#[derive(Clone)]
pub struct ConfigStore {
    pub(super) context: NodeContext,
}

impl ConfigStore {
    /// Creates a handle on this node's store.
    #[must_use]
    pub fn new(context: NodeContext) -> Self {
        Self { context }
    }

    /// Returns the running configuration with secrets masked.
    ///
    /// # Errors
    /// [`ApiError::Internal`] if a stored tree cannot be parsed.
    pub fn view(&self, state: &State) -> Result<(ConfigView, Meta), ApiError> {
        let tree = running_tree(state)?;
        let is_edited = candidate(state).is_some_and(|candidate| candidate.tree != tree);
        self.view_of(state, &tree, is_edited, RUNNING)
    }

    /// Returns the candidate with secrets masked, or the running configuration if there is none.
    ///
    /// # Errors
    /// [`ApiError::Internal`] if a stored tree cannot be parsed.
    pub fn view_candidate(&self, state: &State) -> Result<(ConfigView, Meta), ApiError> {
        let running = running_tree(state)?;
        let tree = candidate_tree(state, &running);
        self.view_of(state, &tree, tree != running, CANDIDATE)
    }

    fn view_of(
        &self,
        state: &State,
        tree: &Tree,
        pending: bool,
        key: &str,
    ) -> Result<(ConfigView, Meta), ApiError> {
        let confirm = load::<Confirm>(state, Collection::Config, CONFIRM)?;
        let view = ConfigView {
            config: secrets::mask(tree),
            version: version(state),
            pending,
            confirm: confirm.map(|(c, _)| ConfirmPending {
                deadline: c.deadline_ms / 1000,
                previous_version: c.previous_version,
                author: c.author.clone(),
                description: c.description.clone(),
            }),
        };
        Ok((view, Meta::at(state.applied()).of(subject(state, key).1)))
    }

    /// Returns the differences between running and candidate, and the errors that a commit would report.
    ///
    /// # Errors
    /// [`ApiError::Internal`] if a stored tree cannot be parsed.
    pub fn compare(&self, state: &State) -> Result<(CompareResponse, Meta), ApiError> {
        let running = running_tree(state)?;
        let edited = candidate(state);
        let candidate = edited.as_ref().map_or_else(|| running.clone(), |c| c.tree.clone());
        let changes = masked_changes(&running, &candidate);
        let editors = match edited {
            Some(edited) if !changes.is_empty() => edited.editors.clone(),
            Some(_) | None => Vec::new(),
        };
        let (warnings, errors) = validate(&candidate, state);
        let response = CompareResponse {
            count: changes.len(),
            text: config::text(&changes),
            errors,
            warnings,
            changes,
            editors,
        };
        Ok((response, Meta::at(state.applied()).of(subject(state, CANDIDATE).1)))
    }

    /// Sets one value of the candidate.
    ///
    /// # Errors
    /// Fails if the path or value is invalid, or the Raft write fails.
    pub async fn set(
        &self,
        request: &SetRequest,
        actor: &Actor,
    ) -> Result<(EditResponse, Meta), ApiError> {
        let keys =
            config::keys(&request.path).map_err(|e| ApiError::invalid("path", e.to_string()))?;
        self.edit(actor, "config.set", &|tree, old| {
            tree::set(tree, &keys, config::typed(&keys, request.value.clone()).into())
                .map_err(|e| ApiError::invalid("path", e.to_string()))?;
            secrets::keep(tree, old).map_err(|errors| ApiError::Invalid { errors })?;
            recipients::check(actor, old, tree, &[&request.value])
        })
        .await
    }

    /// Replaces the whole candidate, as an import does.
    ///
    /// # Errors
    /// As [`ConfigStore::set`].
    pub async fn replace(
        &self,
        new: &Value,
        actor: &Actor,
    ) -> Result<(EditResponse, Meta), ApiError> {
        self.edit(actor, "config.load", &|tree, old| {
            *tree = config::typed(&[], new.clone()).into();
            secrets::keep(tree, old).map_err(|errors| ApiError::Invalid { errors })?;
            recipients::check(actor, old, tree, &[new])
        })
        .await
    }

    /// Loads the running configuration of another state, such as a backup's, as the candidate.
    ///
    /// # Errors
    /// As [`ConfigStore::set`].
    pub async fn load_from(
        &self,
        other: &State,
        actor: &Actor,
    ) -> Result<(EditResponse, Meta), ApiError> {
        self.replace(&Value::from(&running_tree(other)?), actor).await
    }

    /// Removes one key of the candidate.
    ///
    /// # Errors
    /// As [`ConfigStore::set`]; [`ApiError::NotFound`] if the key does not exist.
    pub async fn delete(
        &self,
        request: &DeleteRequest,
        actor: &Actor,
    ) -> Result<(EditResponse, Meta), ApiError> {
        let keys =
            config::keys(&request.path).map_err(|e| ApiError::invalid("path", e.to_string()))?;
        self.edit(actor, "config.delete", &|tree, old| {
            tree::delete(tree, &keys).map_err(|e| match e {
                tree::TreeError::Absent(path) => ApiError::not_found(format!("key {path}")),
                other @ (tree::TreeError::Path(_) | tree::TreeError::NotASection(_)) => {
                    ApiError::invalid("path", other.to_string())
                }
            })?;
            recipients::check(actor, old, tree, &[])
        })
        .await
    }

    /// Loads an archived tree as the candidate.
    ///
    /// # Errors
    /// [`ApiError::NotFound`] when there is no such version, and as [`ConfigStore::set`].
    pub async fn rollback(
        &self,
        request: &RollbackRequest,
        actor: &Actor,
    ) -> Result<(EditResponse, Meta), ApiError> {
        let state = self.context.store.state();
        let archived = match (request.version, request.back) {
            (Some(_), Some(_)) => {
                return Err(ApiError::invalid("back", "give version or back, not both"));
            }
            (Some(version), None) => archive::archived_tree(&state, version)?,
            (None, back) => {
                let back = usize::try_from(back.unwrap_or(1)).unwrap_or(usize::MAX);
                archive::tree_back(&state, back)?
            }
        };
        self.edit(actor, "config.rollback", &|tree, _| {
            *tree = archived.clone();
            Ok(())
        })
        .await
    }

    /// Discards the candidate.
    ///
    /// # Errors
    /// Fails if the Raft write fails.
    pub async fn discard(&self, actor: &Actor) -> Result<(DiscardResponse, Meta), ApiError> {
        let state = self.fresh().await?;
        let subject = check_version(&state, CANDIDATE, actor)?;
        let expect = unchanged_since(&state, CANDIDATE);
        if expect == Expect::Absent {
            return Ok((DiscardResponse { count: 0 }, Meta::at(state.applied())));
        }
        // An unreadable candidate is deleted too.
        let (changes, author) = match candidate(&state) {
            Some(edited) => {
                (masked_changes(&running_tree(&state)?, &edited.tree), edited.author.clone())
            }
            None => (Vec::new(), String::new()),
        };
        let delete = document::delete(Collection::Config, CANDIDATE, Expect::Any);
        let before = json!({ "author": author, "changes": changes_json(&changes)? });
        let audit = AuditEvent::new("config.discard", "config/candidate").before(before);
        let revision =
            self.commit_as(actor, Write::from(vec![delete]).about(subject), audit).await?;
        Ok((DiscardResponse { count: changes.len() }, Meta::at(revision)))
    }

    /// Edits the candidate, retrying after a concurrent edit.
    pub(super) async fn edit(
        &self,
        actor: &Actor,
        action: &'static str,
        change: &(dyn Fn(&mut Tree, &Tree) -> Result<(), ApiError> + Sync),
    ) -> Result<(EditResponse, Meta), ApiError> {
        for attempt in 0..TRIES {
            let state = self.fresh().await?;
            let subject = check_version(&state, CANDIDATE, actor)?;
            let running = running_tree(&state)?;
            let old = candidate_tree(&state, &running);
            let mut tree = old.clone();
            change(&mut tree, &old)?;
            tree::check_depth(&old, &tree)?;
            permissions::check_edit(actor, &running, &old, &tree)?;
            let changes = masked_changes(&running, &tree);
            let errors = dry_run(&tree, &state).err().unwrap_or_default();
            let audit = AuditEvent::new(action, "config/candidate")
                .after(changes_json(&masked_changes(&old, &tree))?);
            let author = actor.username().to_owned();
            // A candidate without changes starts a new list of editors.
            let mut editors = match stored::candidate(&state) {
                Some(previous) if previous.tree != running => previous.editors.clone(),
                Some(_) | None => Vec::new(),
            };
            if !editors.contains(&author) {
                editors.push(author.clone());
            }
            let candidate = Candidate { tree, author, editors };
            let op = candidate.into_op(&state, unchanged_since(&state, CANDIDATE))?;
            let write = Write::from(vec![op]).attempt(attempt).about(subject);
            match self.commit_as(actor, write, audit).await {
                Ok(revision) => {
                    let response = EditResponse { count: changes.len(), changes, errors };
                    return Ok((response, Meta::at(revision)));
                }
                Err(ApiError::Conflict { .. }) => {}
                Err(other) => return Err(other),
            }
        }
        Err(ApiError::conflict("too many concurrent edits of the candidate; try again"))
    }

    /// Returns the state after a linearizable read barrier.
    pub(super) async fn fresh(&self) -> Result<Arc<State>, ApiError> {
        let store = &self.context.store;
        store.read_index().await.map_err(|e| propose_error(&e))?;
        Ok(store.state())
    }

    /// Returns an up-to-date state, after checking `If-Match` against the running version.
    pub async fn fresh_for(&self, actor: &Actor) -> Result<Arc<State>, ApiError> {
        let state = self.fresh().await?;
        check_version(&state, RUNNING, actor)?;
        Ok(state)
    }

    /// Commits a write with its audit record; returns the new revision.
    pub(super) async fn commit_as(
        &self,
        actor: &Actor,
        write: impl Into<Write> + Send,
        audit: AuditEvent,
    ) -> Result<Revision, ApiError> {
        let committed = Journal::new(&self.context).commit(actor, write, audit).await?;
        Ok(committed.revision)
    }
}

/// Serializes changes for an audit record.
pub(super) fn changes_json(changes: &[ConfigChange]) -> Result<Value, ApiError> {
    serde_json::to_value(changes).map_err(unreadable)
}
