//! Changes that bypass the candidate and take effect immediately, and confirmation windows.

use super::affected::validate;
use super::archive::tree_of;
use super::commit::{Plan, comment_error, dry_run, empty_response, reject, timeout_error};
use super::store::{ConfigStore, check_version, hash, masked_changes};
use super::stored::{self, CANDIDATE, CONFIRM, Confirm, candidate, running_tree, unchanged_since};
use super::tree::Tree;
use super::{Amendment, Planner, permissions, recipients, secrets, tree};
use crate::audit::{Actor, AuditEvent, Write};
use crate::auth::caller::Meta;
use api::ApiError;
use api::types::config::{
    ApplyRequest, CommitResponse, CompareResponse, ConfirmPending, SetRequest, keys, text, typed,
};
use api::types::history::{ArmRequest, CheckResponse, DiffResponse};
use context::settings::{RUNNING, document};
use model::Collection;
use raft_store::{DocumentOp, Expect, State};
use serde_json::{Value, json};
use std::sync::Arc;

/// Selects the tree to preview or apply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TreeSource {
    /// The given tree. Masked secrets keep their current values.
    Tree(Value),
    /// An archived version.
    Version(u64),
    /// The running configuration.
    Running,
    /// The running configuration with these changes.
    Edited(Vec<SetRequest>),
}

impl ConfigStore {
    fn resolve(&self, state: &State, source: &TreeSource) -> Result<Tree, ApiError> {
        match source {
            TreeSource::Running => running_tree(state),
            TreeSource::Edited(changes) => edited(&running_tree(state)?, changes),
            TreeSource::Version(version) => tree_of(state, *version),
            TreeSource::Tree(tree) => {
                let mut tree = Tree::from(tree.clone());
                secrets::keep(&mut tree, &running_tree(state)?)
                    .map_err(|errors| ApiError::Invalid { errors })?;
                Ok(tree)
            }
        }
    }

    /// Returns the differences between two versions. `to` defaults to the running version.
    ///
    /// # Errors
    /// [`ApiError::NotFound`].
    pub fn diff(
        &self,
        state: &State,
        from: u64,
        to: Option<u64>,
    ) -> Result<(DiffResponse, Meta), ApiError> {
        let to = to.unwrap_or_else(|| stored::version(state));
        let old = tree_of(state, from)?;
        let new = tree_of(state, to)?;
        let changes = masked_changes(&old, &new);
        let diff = DiffResponse {
            v1: from,
            v2: to,
            v1_hash: hash(&old),
            v2_hash: hash(&new),
            identical: changes.is_empty(),
            count: changes.len(),
            text: text(&changes),
            changes,
        };
        Ok((diff, Meta::at(state.applied())))
    }

    /// Returns the changes, warnings and errors that applying a tree would produce.
    ///
    /// # Errors
    /// [`ApiError::NotFound`]; [`ApiError::Invalid`] for a masked secret that has no current value.
    pub async fn preview(&self, source: TreeSource) -> Result<(CompareResponse, Meta), ApiError> {
        let state = self.fresh().await?;
        let tree = self.resolve(&state, &source)?;
        let changes = masked_changes(&running_tree(&state)?, &tree);
        let (warnings, errors) = validate(&tree, &state);
        let response = CompareResponse {
            count: changes.len(),
            text: text(&changes),
            errors,
            warnings,
            changes,
            editors: Vec::new(),
        };
        Ok((response, Meta::at(state.applied())))
    }

    /// Validates the running configuration, and warns about an open candidate or a pending confirmation.
    ///
    /// # Errors
    /// [`ApiError::Internal`] if a stored tree cannot be parsed.
    pub fn check(&self, state: &State) -> Result<(CheckResponse, Meta), ApiError> {
        let running = running_tree(state)?;
        let errors = error_lines(&running, state);
        let mut warnings = Vec::new();
        if let Some(candidate) = candidate(state).filter(|candidate| candidate.tree != running) {
            let count = tree::differences(&running, &candidate.tree).len();
            warnings.push(format!(
                "the candidate edited by {} has {count} uncommitted changes",
                candidate.author
            ));
            let refused = error_lines(&candidate.tree, state);
            warnings.extend(refused.into_iter().map(|e| format!("the candidate is invalid: {e}")));
        }
        if let Some((unconfirmed, _)) = stored::load::<Confirm>(state, Collection::Config, CONFIRM)?
        {
            let left = unconfirmed.deadline_ms.saturating_sub(self.context.store.now().0) / 1000;
            warnings.push(format!(
                "rolls back to version {} in {left} s unless confirmed",
                unconfirmed.previous_version
            ));
        }
        let info = vec![format!(
            "running version {}: {} groups, {} pools",
            stored::version(state),
            state.groups().count(),
            state.pools().count()
        )];
        let valid = errors.is_empty();
        Ok((CheckResponse { valid, errors, warnings, info }, Meta::at(state.applied())))
    }

    /// Makes a tree the running configuration.
    ///
    /// # Errors
    /// [`ApiError::Conflict`] while the candidate has changes, since its commit would undo this one. Otherwise the
    /// errors of [`ConfigStore::commit`].
    pub async fn apply(
        &self,
        source: TreeSource,
        comment: &str,
        actor: &Actor,
    ) -> Result<(CommitResponse, Meta), ApiError> {
        reject(comment_error("comment", comment))?;
        let state = self.fresh().await?;
        let subject = check_version(&state, RUNNING, actor)?;
        let running = running_tree(&state)?;
        let is_unchanged = source == TreeSource::Running;
        let tree = self.resolve(&state, &source)?;
        if let TreeSource::Tree(request) = &source {
            recipients::check(actor, &running, &tree, &[request])?;
        }
        let expect = unchanged_since(&state, CANDIDATE);
        let ops = match candidate(&state) {
            // The running tree does not change, so a candidate stays valid.
            _ if is_unchanged => vec![],
            Some(candidate) if candidate.tree != running => {
                return Err(ApiError::conflict(format!(
                    "{} is editing a candidate; commit or discard it first",
                    candidate.author
                )));
            }
            Some(_) | None => vec![without_candidate(expect)],
        };
        let plan =
            Plan { tree, actor, comment, ops, attempt: 0, subject, needs_confirmation: false };
        let (response, meta) = self.execute(&state, plan).await?;
        Ok((self.with_deadline(&state, response)?, meta))
    }

    /// Adds the rollback deadline to the response: a direct change does not confirm a pending commit.
    fn with_deadline(
        &self,
        state: &State,
        response: CommitResponse,
    ) -> Result<CommitResponse, ApiError> {
        let unconfirmed = stored::load::<Confirm>(state, Collection::Config, CONFIRM)?;
        let confirm_deadline = unconfirmed.map(|(unconfirmed, _)| unconfirmed.deadline_ms / 1000);
        Ok(CommitResponse { confirm_deadline, ..response })
    }

    /// Sets individual values of the running configuration. Creates no version if nothing changes.
    ///
    /// # Errors
    /// As [`ConfigStore::amend`].
    pub async fn change(
        &self,
        values: &[SetRequest],
        comment: &str,
        actor: &Actor,
    ) -> Result<(CommitResponse, Meta), ApiError> {
        let plan = |state: &State| amendments(&running_tree(state)?, values);
        self.amend_if_changed(comment, actor, &plan).await
    }

    /// Like [`ConfigStore::change`], for input from users: values are coerced to their types, masked secrets are kept,
    /// and null deletes a key.
    ///
    /// # Errors
    /// As [`ConfigStore::amend`].
    pub async fn apply_values(
        &self,
        ApplyRequest { changes, comment }: &ApplyRequest,
        actor: &Actor,
    ) -> Result<(CommitResponse, Meta), ApiError> {
        reject(comment_error("comment", comment))?;
        self.amend_if_changed(comment, actor, &|state| {
            let running = running_tree(state)?;
            let new = edited(&running, changes)?;
            let request = Vec::from_iter(changes.iter().map(|change| &change.value));
            recipients::check(actor, &running, &new, &request)?;
            Ok(Amendment::between(&running, &new))
        })
        .await
    }

    async fn amend_if_changed(
        &self,
        comment: &str,
        actor: &Actor,
        plan: &Planner<'_>,
    ) -> Result<(CommitResponse, Meta), ApiError> {
        let state = self.fresh().await?;
        let planned = plan(&state)?;
        if planned.is_empty() {
            check_version(&state, RUNNING, actor)?;
            return Ok((empty_response(stored::version(&state)), stored::unchanged(&state)));
        }
        let before = Arc::clone(&state);
        let (response, meta) = self.amend_on(state, Some(planned), comment, actor, plan).await?;
        Ok((self.with_deadline(&before, response)?, meta))
    }

    /// Opens a confirmation window: the current configuration is restored at the deadline unless the changes are
    /// confirmed.
    ///
    /// # Errors
    /// [`ApiError::Conflict`] if a confirmation is already pending.
    pub async fn arm(
        &self,
        request: ArmRequest,
        actor: &Actor,
    ) -> Result<(ConfirmPending, Meta), ApiError> {
        let ArmRequest { timeout_secs, description } = request;
        let timeout = timeout_error("timeout_secs", timeout_secs);
        reject(comment_error("description", &description).into_iter().chain(timeout))?;
        let state = self.fresh().await?;
        let subject = check_version(&state, RUNNING, actor)?;
        if let Some((unconfirmed, _)) =
            stored::load::<Confirm>(&state, Collection::Config, CONFIRM)?
        {
            return Err(ApiError::conflict(format!(
                "changes by {} are already awaiting confirmation; confirm them first",
                unconfirmed.author
            )));
        }
        let confirm = Confirm {
            deadline_ms: self.context.store.now().plus_secs(u64::from(timeout_secs)).0,
            previous: running_tree(&state)?,
            previous_version: stored::version(&state),
            author: actor.username().to_owned(),
            description,
            window: true,
            kept: permissions::kept_sections(actor),
        };
        let pending = ConfirmPending {
            deadline: confirm.deadline_ms / 1000,
            previous_version: confirm.previous_version,
            author: confirm.author.clone(),
            description: confirm.description.clone(),
        };
        let ops = vec![
            check(RUNNING, unchanged_since(&state, RUNNING)),
            confirm.into_op(&state, Expect::Absent)?,
        ];
        let audit = AuditEvent::new("config.window_opened", "config/running")
            .after(json!({ "deadline": pending.deadline, "description": pending.description }));
        let revision = self.commit_as(actor, Write::from(ops).about(subject), audit).await?;
        Ok((pending, Meta::at(revision)))
    }

    /// Confirms the running configuration; returns its version, or `None` if no confirmation is pending.
    ///
    /// # Errors
    /// Fails if the Raft write fails.
    pub async fn confirm_pending(&self, actor: &Actor) -> Result<(Option<u64>, Meta), ApiError> {
        let state = self.fresh().await?;
        let subject = check_version(&state, RUNNING, actor)?;
        let unconfirmed = stored::load::<Confirm>(&state, Collection::Config, CONFIRM)?;
        let Some((pending, revision)) = unconfirmed else {
            return Ok((None, Meta::at(state.applied())));
        };
        let (confirmed, meta) = self.confirm(&state, &pending, revision, subject, actor).await?;
        Ok((Some(confirmed.version), meta))
    }
}

/// Returns a line for each validation error of a tree.
fn error_lines(tree: &Tree, state: &State) -> Vec<String> {
    let errors = dry_run(tree, state).err().unwrap_or_default();
    errors.iter().map(|error| format!("{}: {}", error.path, error.message)).collect()
}

fn invalid_path(error: &dyn std::fmt::Display) -> ApiError {
    ApiError::invalid("path", error.to_string())
}

/// Returns the running tree with a user's changes. Null deletes a key, if there is one.
fn edited(running: &Tree, changes: &[SetRequest]) -> Result<Tree, ApiError> {
    let mut new = running.clone();
    for SetRequest { path, value } in changes {
        let keys = keys(path).map_err(|e| invalid_path(&e))?;
        if !value.is_null() {
            tree::set(&mut new, &keys, typed(&keys, value.clone()).into())
                .map_err(|e| invalid_path(&e))?;
        } else if new.at(&keys).is_some() {
            tree::delete(&mut new, &keys).map_err(|e| invalid_path(&e))?;
        }
    }
    tree::check_depth(running, &new)?;
    secrets::keep(&mut new, running).map_err(|errors| ApiError::Invalid { errors })?;
    Ok(new)
}

/// Returns amendments for the values that differ from the tree. An empty string equals an absent value.
fn amendments(tree: &Tree, values: &[SetRequest]) -> Result<Vec<Amendment>, ApiError> {
    let mut all = Vec::new();
    for SetRequest { path, value } in values {
        let keys = keys(path).map_err(|e| invalid_path(&e))?;
        let is_unchanged = match tree.at(&keys) {
            Some(current) => *current == Tree::from(value.clone()),
            None => value.as_str() == Some(""),
        };
        if !is_unchanged {
            let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
            all.push(Amendment::put(&keys, value)?);
        }
    }
    Ok(all)
}

/// Returns the operation that deletes an unchanged or unreadable candidate, or asserts that there is none.
pub(super) fn without_candidate(expect: Expect) -> DocumentOp {
    match expect {
        Expect::Absent => check(CANDIDATE, expect),
        Expect::Any | Expect::Present | Expect::Revision(_) => {
            document::delete(Collection::Config, CANDIDATE, expect)
        }
    }
}

fn check(key: &str, expect: Expect) -> DocumentOp {
    DocumentOp::Check { collection: Collection::Config, key: key.to_owned(), expect }
}
