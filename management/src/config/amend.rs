//! Edits and commits single objects of the running configuration in one step. An open candidate, and the version
//! that an unconfirmed commit would roll back to, receive the same edit.

use super::commit::{Plan, commit_event, dry_run, empty_response};
use super::direct::without_candidate;
use super::store::{self, ConfigStore, TRIES};
use super::stored::{
    self, CANDIDATE, CONFIRM, Candidate, Confirm, candidate, running_tree, unchanged_since,
};
use super::tree::{self, Tree};
use super::urls;
use crate::audit::Actor;
use crate::auth::caller::{Meta, Reply};
use crate::errors::unreadable;
use api::ApiError;
use api::types::FieldError;
use api::types::config::{CommitResponse, path};
use context::settings::RUNNING;
use futures::future::BoxFuture;
use imbl::ordmap::DiffItem;
use model::Collection;
use raft_store::{DocumentOp, Expect, State};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use std::sync::Arc;

/// Computes amendments from the current state.
pub type Planner<'a> = dyn Fn(&State) -> Result<Vec<Amendment>, ApiError> + Send + Sync + 'a;

/// A single change to the configuration tree.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Amendment {
    keys: Vec<String>,
    /// The new value; `None` removes the key.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    value: Option<Tree>,
}

/// Deserializes a present field as `Some`, even if it is `null`.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Tree>, D::Error> {
    Tree::deserialize(deserializer).map(Some)
}

impl Amendment {
    /// Sets the value at the path `keys`.
    ///
    /// # Errors
    /// [`ApiError::Internal`] if the value cannot be serialized as JSON.
    pub fn put<T: Serialize>(keys: &[&str], value: &T) -> Result<Self, ApiError> {
        let value = Tree::of(value).map_err(unreadable)?;
        Ok(Self { value: Some(value), ..Self::remove(keys) })
    }

    /// Removes the subtree at the path `keys`.
    #[must_use]
    pub fn remove(keys: &[&str]) -> Self {
        Self { keys: keys.iter().map(|key| (*key).to_owned()).collect(), value: None }
    }

    /// Returns the changes that turn `before` into `after`.
    pub(super) fn between(before: &Tree, after: &Tree) -> Vec<Self> {
        let mut all = Vec::new();
        compare(before, after, &mut Vec::new(), &mut all);
        all
    }

    /// Replaces the masked URLs in the new value with the running ones, which the caller has read that way.
    fn restore_urls(&mut self, running: &Tree) -> Result<(), ApiError> {
        let Some(value) = &self.value else { return Ok(()) };
        let mut new = Value::from(value);
        if urls::has_masked(&new) {
            let old = running.at(&self.keys).map(Value::from).unwrap_or_default();
            urls::restore(&self.keys, &mut new, &old)
                .map_err(|errors| ApiError::Invalid { errors })?;
            self.value = Some(Tree::from(new));
        }
        Ok(())
    }

    pub(super) fn apply(&self, tree: &mut Tree) -> Result<(), ApiError> {
        let done = match &self.value {
            Some(value) => tree::set(tree, &self.keys, value.clone()),
            None => tree::delete(tree, &self.keys),
        };
        done.map_err(|error| ApiError::conflict(error.to_string()))
    }

    /// Applies the change to the candidate too, whose commit would otherwise undo it. Skips it if the candidate deletes
    /// the changed object.
    fn apply_to_candidate(&self, running: &Tree, candidate: &mut Tree) -> Result<(), ApiError> {
        // The candidate has deleted the object if it lacks one of the sections above it. For a removal, it may also
        // lack the key itself.
        let depth_max = match self.value {
            Some(_) => self.keys.len() - 1,
            None => self.keys.len(),
        };
        for depth in 1..=depth_max {
            let keys = &self.keys[..depth];
            if running.at(keys).is_some() && candidate.at(keys).is_none() {
                return Ok(());
            }
        }
        self.apply(candidate).map_err(|_| {
            let location = path(&self.keys);
            ApiError::conflict(format!(
                "the candidate has a conflicting change at {location}; commit it first"
            ))
        })
    }
}

/// Appends to `all` the changes between two subtrees at the path `keys`.
fn compare(before: &Tree, after: &Tree, keys: &mut Vec<String>, all: &mut Vec<Amendment>) {
    let (Some(old), Some(new)) = (before.members(), after.members()) else {
        all.push(Amendment { keys: keys.clone(), value: Some(after.clone()) });
        return;
    };
    for item in old.diff(new) {
        let (key, value) = match item {
            DiffItem::Add(key, value) => (key, Some(value.clone())),
            DiffItem::Remove(key, _) => (key, None),
            DiffItem::Update { old: (key, old), new: (_, new) } => {
                keys.push(key.to_string());
                compare(old, new, keys, all);
                keys.pop();
                continue;
            }
        };
        let keys = keys.iter().cloned().chain([key.to_string()]).collect();
        all.push(Amendment { keys, value });
    }
}

/// Returns the operation that keeps a rollback of an unconfirmed commit from undoing these changes too, which may revoke
/// somebody's access.
fn keep_through_rollback(
    state: &State,
    running: &Tree,
    amendments: &[Amendment],
) -> Result<Option<DocumentOp>, ApiError> {
    let pending = stored::load::<Confirm>(state, Collection::Config, CONFIRM)?;
    let Some((pending, revision)) = pending else { return Ok(None) };
    // A confirmation window is meant to undo the changes that are made while it is open.
    if pending.window {
        return Ok(None);
    }
    let mut kept = Confirm::clone(&pending);
    let is_applied = amendments.iter().all(|amendment| match amendment.value {
        None => amendment.apply_to_candidate(running, &mut kept.previous).is_ok(),
        // A value that the commit has changed, such as a list, would carry the unconfirmed part along.
        Some(_) => {
            pending.previous.at(&amendment.keys) == running.at(&amendment.keys)
                && amendment.apply(&mut kept.previous).is_ok()
        }
    });
    let known = dry_run(&pending.previous, state).err().unwrap_or_default();
    if !is_applied || has_new_errors(&kept.previous, state, &known) {
        return Err(ApiError::conflict(format!(
            "this depends on the unconfirmed commit by {}; confirm that first",
            pending.author
        )));
    }
    kept.into_op(state, Expect::Revision(revision)).map(Some)
}

/// Returns whether a tree has validation errors besides the `known` ones.
fn has_new_errors(tree: &Tree, state: &State, known: &[FieldError]) -> bool {
    dry_run(tree, state).is_err_and(|errors| errors.iter().any(|error| !known.contains(error)))
}

impl ConfigStore {
    /// Commits the changes that `plan` computes from the current state. Retries after a concurrent commit.
    ///
    /// # Errors
    /// The errors of [`ConfigStore::commit`] and of `plan`.
    pub fn amend<'a>(
        &'a self,
        comment: &'a str,
        actor: &'a Actor,
        plan: &'a Planner<'a>,
    ) -> BoxFuture<'a, Reply<CommitResponse>> {
        // Boxed, so that the future's code is compiled once instead of in every caller.
        Box::pin(
            async move { self.amend_on(self.fresh().await?, None, comment, actor, plan).await },
        )
    }

    /// Body of [`ConfigStore::amend`]. The first attempt uses `state` and, if given, `planned`.
    pub(super) async fn amend_on(
        &self,
        mut state: Arc<State>,
        mut planned: Option<Vec<Amendment>>,
        comment: &str,
        actor: &Actor,
        plan: &Planner<'_>,
    ) -> Result<(CommitResponse, Meta), ApiError> {
        let actor = &actor.scoped_to(comment);
        for attempt in 0..TRIES {
            if attempt > 0 {
                state = self.fresh().await?;
            }
            // Detect a retried request before planning: `plan` would reject what the original already created or
            // deleted.
            if let Some(at) = actor.earlier_revision(&state, &commit_event(), TRIES) {
                return Ok((empty_response(at.0), Meta::at(at)));
            }
            let subject = store::check_version(&state, RUNNING, actor)?;
            let mut amendments = match planned.take() {
                Some(amendments) => amendments,
                None => plan(&state)?,
            };
            let running = running_tree(&state)?;
            let mut tree = running.clone();
            for amendment in &mut amendments {
                amendment.restore_urls(&running)?;
                amendment.apply(&mut tree)?;
            }
            let expect = unchanged_since(&state, CANDIDATE);
            let candidate = match candidate(&state) {
                Some(candidate) => {
                    let mut candidate = Candidate::clone(&candidate);
                    for amendment in &amendments {
                        amendment.apply_to_candidate(&running, &mut candidate.tree)?;
                    }
                    candidate.into_op(&state, expect)?
                }
                None => without_candidate(expect),
            };
            let mut ops = Vec::new();
            if let Some(op) = keep_through_rollback(&state, &running, &amendments)? {
                ops.push(op);
            }
            ops.push(candidate);
            let plan =
                Plan { tree, actor, comment, ops, attempt, subject, needs_confirmation: false };
            match self.execute(&state, plan).await {
                Err(ApiError::Conflict { .. }) => {}
                done => return done,
            }
        }
        Err(ApiError::conflict("too many concurrent configuration changes; try again"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn serialized_amendments_rebuild_the_same_tree() {
        let base = json!({ "a": { "b": 1, "c": { "d": [1], "e": null } }, "f": {}, "g": "x" });
        let rows = [
            (base.clone(), 0),
            (json!({ "a": { "b": 2, "c": { "d": [1], "e": null } }, "f": {}, "g": "x" }), 1),
            (json!({ "a": { "b": null, "c": { "e": 1 } }, "f": { "h": { "i": 1 } }, "g": "x" }), 4),
            (json!({ "a": { "c": 7 }, "g": { "x": {} } }), 4),
            (json!({}), 3),
        ];
        for (want, count) in rows {
            let (before, after) = (Tree::from(base.clone()), Tree::from(want.clone()));
            let changes = serde_json::to_vec(&Amendment::between(&before, &after)).unwrap();
            let changes: Vec<Amendment> = serde_json::from_slice(&changes).unwrap();
            assert_eq!(changes.len(), count, "{want}");
            let mut rebuilt = before;
            changes.iter().for_each(|change| change.apply(&mut rebuilt).unwrap());
            assert_eq!(Value::from(&rebuilt), want);
        }
    }
}
