//! Reading and editing the trees.

use super::affected::judged;
use super::commit::dry_run;
use super::stored::{
    CANDIDATE, CONFIRM, Candidate, Confirm, candidate, load, put, running_tree, unchanged_since,
    version,
};
use super::tree::Tree;
use super::{archive, secrets, stored, tree};
use crate::audit::{Act, Journal, Who, Write};
use crate::caller::Meta;
use crate::errors::propose_error;
use crate::version::Subject;
use api::ApiError;
use api::types::config::{
    self, CompareResponse, ConfigChange, ConfigView, ConfirmPending, DeleteRequest,
    DiscardResponse, EditResponse, RollbackRequest, SetRequest,
};
use gateway::peer::NodeContext;
use gateway::settings::RUNNING;
use gateway::settings::document;
use gateway::settings::unreadable;
use model::{Collection, Revision};
use raft_store::{DocKey, Expect, State};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::sync::Arc;

/// How often an edit is tried again when another edit came between.
pub(super) const TRIES: u64 = 8;

/// What the versions of a tree are those of: its own document, or that of what runs while there is none.
fn subject(state: &State, key: &str) -> (Subject, Revision) {
    let of = |key| Some(state.document(Collection::Config, key)?.modified);
    let own = of(key).map(|revision| (key, revision));
    let (key, revision) = own.unwrap_or((RUNNING, Revision(version(state))));
    (Subject::document(Collection::Config, key), revision)
}

/// The same, unless the caller named another version than the present one.
pub(super) fn demanded(state: &State, key: &str, who: &Who) -> Result<Subject, ApiError> {
    let (subject, present) = subject(state, key);
    who.demand(&subject, present)?;
    Ok(subject)
}

/// Secrets out of differences: what was and what comes are both hidden.
pub(super) fn masked_changes(before: &Tree, after: &Tree) -> Vec<ConfigChange> {
    let shown = |tree::Difference { keys, before, after }| ConfigChange {
        path: config::path(&keys),
        before: before.map(|value| secrets::mask_at(&keys, value)),
        after: after.map(|value| secrets::mask_at(&keys, value)),
    };
    tree::differences(before, after).into_iter().map(shown).collect()
}

/// Digest of a tree as it is shown: one of a secret could be guessed.
pub(super) fn hash(tree: &Tree) -> String {
    hex::encode(Sha256::digest(secrets::mask(tree).to_string()))
}

/// The configuration as this node can read and propose it.
#[derive(Clone)]
pub struct ConfigStore {
    pub(super) local: NodeContext,
}

impl ConfigStore {
    /// Over the store of this node.
    #[must_use]
    pub fn new(local: NodeContext) -> Self {
        Self { local }
    }

    /// What runs, secrets masked.
    ///
    /// # Errors
    /// [`ApiError::Internal`] when a stored tree cannot be read.
    pub fn view(&self, state: &State) -> Result<(ConfigView, Meta), ApiError> {
        let tree = running_tree(state)?;
        let is_edited = candidate(state).is_some_and(|candidate| candidate.tree != tree);
        self.view_of(state, &tree, is_edited, RUNNING)
    }

    /// The candidate, secrets masked; what runs when there is none.
    ///
    /// # Errors
    /// [`ApiError::Internal`] when a stored tree cannot be read.
    pub fn view_candidate(&self, state: &State) -> Result<(ConfigView, Meta), ApiError> {
        let running = running_tree(state)?;
        let edited = candidate(state);
        let tree = edited.map_or_else(|| running.clone(), |edited| edited.tree.clone());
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

    /// The differences between running and candidate, and what a commit would refuse.
    ///
    /// # Errors
    /// [`ApiError::Internal`] when a stored tree cannot be read.
    pub fn compare(&self, state: &State) -> Result<(CompareResponse, Meta), ApiError> {
        let running = running_tree(state)?;
        let edited = candidate(state);
        let candidate = edited.as_ref().map_or_else(|| running.clone(), |c| c.tree.clone());
        let changes = masked_changes(&running, &candidate);
        let editors = edited.filter(|_| !changes.is_empty()).map(|edited| edited.editors.clone());
        let (warnings, errors) = judged(&candidate, state);
        let response = CompareResponse {
            count: changes.len(),
            text: config::text(&changes),
            errors,
            warnings,
            changes,
            editors: editors.unwrap_or_default(),
        };
        Ok((response, Meta::at(state.applied()).of(subject(state, CANDIDATE).1)))
    }

    /// Sets one value of the candidate.
    ///
    /// # Errors
    /// The path, a value that cannot be there, or the log's refusal.
    pub async fn set(
        &self,
        request: &SetRequest,
        who: &Who,
    ) -> Result<(EditResponse, Meta), ApiError> {
        let keys =
            config::keys(&request.path).map_err(|e| ApiError::invalid("path", e.to_string()))?;
        self.edit(who, "config.set", |tree, old| {
            tree::set(tree, &keys, config::typed(&keys, request.value.clone()).into())
                .map_err(|e| ApiError::invalid("path", e.to_string()))?;
            secrets::keep(tree, old).map_err(|errors| ApiError::Invalid { errors })
        })
        .await
    }

    /// Replaces the whole candidate, as an import does.
    ///
    /// # Errors
    /// As [`ConfigStore::set`].
    pub async fn replace(&self, new: &Value, who: &Who) -> Result<(EditResponse, Meta), ApiError> {
        self.edit(who, "config.load", |tree, old| {
            *tree = config::typed(&[], new.clone()).into();
            secrets::keep(tree, old).map_err(|errors| ApiError::Invalid { errors })
        })
        .await
    }

    /// Removes one key of the candidate.
    ///
    /// # Errors
    /// As [`ConfigStore::set`], or that there is no such key.
    pub async fn delete(
        &self,
        request: &DeleteRequest,
        who: &Who,
    ) -> Result<(EditResponse, Meta), ApiError> {
        let keys =
            config::keys(&request.path).map_err(|e| ApiError::invalid("path", e.to_string()))?;
        self.edit(who, "config.delete", |tree, _| {
            tree::delete(tree, &keys).map_err(|e| match e {
                tree::TreeError::Absent(path) => ApiError::not_found(format!("key {path}")),
                other @ (tree::TreeError::Path(_) | tree::TreeError::NotASection(_)) => {
                    ApiError::invalid("path", other.to_string())
                }
            })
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
        who: &Who,
    ) -> Result<(EditResponse, Meta), ApiError> {
        let state = self.local.store.state();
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
        self.edit(who, "config.rollback", |tree, _| {
            *tree = archived.clone();
            Ok(())
        })
        .await
    }

    /// Drops the candidate.
    ///
    /// # Errors
    /// The log's refusal.
    pub async fn discard(&self, who: &Who) -> Result<(DiscardResponse, Meta), ApiError> {
        let state = self.fresh().await?;
        let subject = demanded(&state, CANDIDATE, who)?;
        let expect = unchanged_since(&state, CANDIDATE);
        if expect == Expect::Absent {
            return Ok((DiscardResponse { count: 0 }, Meta::at(state.applied())));
        }
        // What nobody can read goes, too.
        let (changes, author) = match candidate(&state) {
            Some(edited) => {
                (masked_changes(&running_tree(&state)?, &edited.tree), edited.author.clone())
            }
            None => (Vec::new(), String::new()),
        };
        let delete = document::delete(Collection::Config, CANDIDATE, Expect::Any);
        let before = json!({ "author": author, "changes": told(&changes)? });
        let act = Act::new("config.discard", "config/candidate").before(before);
        let revision = self.commit_as(who, Write::from(vec![delete]).about(subject), act).await?;
        Ok((DiscardResponse { count: changes.len() }, Meta::at(revision)))
    }

    /// Changes the candidate; tries again when another editor was faster.
    async fn edit(
        &self,
        who: &Who,
        action: &'static str,
        change: impl Fn(&mut Tree, &Tree) -> Result<(), ApiError>,
    ) -> Result<(EditResponse, Meta), ApiError> {
        for attempt in 0..TRIES {
            let state = self.fresh().await?;
            let subject = demanded(&state, CANDIDATE, who)?;
            let running = running_tree(&state)?;
            let old = candidate(&state).map_or_else(|| running.clone(), |old| old.tree.clone());
            let mut tree = old.clone();
            change(&mut tree, &old)?;
            tree::check_depth(&old, &tree)?;
            let changes = masked_changes(&running, &tree);
            let errors = dry_run(&tree, &state).err().unwrap_or_default();
            let act =
                Act::new(action, "config/candidate").after(told(&masked_changes(&old, &tree))?);
            let author = who.username().to_owned();
            // A candidate that differs in nothing is begun anew.
            let former = stored::candidate(&state).filter(|former| former.tree != running);
            let mut editors = former.map(|former| former.editors.clone()).unwrap_or_default();
            if !editors.contains(&author) {
                editors.push(author.clone());
            }
            let candidate = Arc::new(Candidate { tree, author, editors });
            let key = DocKey::Named(CANDIDATE.to_owned());
            let expect = unchanged_since(&state, CANDIDATE);
            let document = (&candidate, candidate.text());
            let op = put(&state, Collection::Config, key, document, expect)?;
            let write = Write::from(vec![op]).attempt(attempt).about(subject);
            match self.commit_as(who, write, act).await {
                Ok(revision) => {
                    let response = EditResponse { count: changes.len(), changes, errors };
                    return Ok((response, Meta::at(revision)));
                }
                Err(ApiError::Conflict { .. }) => {}
                Err(other) => return Err(other),
            }
        }
        Err(ApiError::conflict("others keep changing the candidate; try again"))
    }

    /// A state that holds everything that was committed before now.
    pub(super) async fn fresh(&self) -> Result<Arc<State>, ApiError> {
        let store = &self.local.store;
        store.read_index().await.map_err(|e| propose_error(&e))?;
        Ok(store.state())
    }

    /// The same, for a change of what runs, unless its caller named another version than the present one.
    pub async fn fresh_for(&self, who: &Who) -> Result<Arc<State>, ApiError> {
        let state = self.fresh().await?;
        demanded(&state, RUNNING, who)?;
        Ok(state)
    }

    /// Writes with an audit record in the same entry; the revision it made.
    pub(super) async fn commit_as(
        &self,
        who: &Who,
        write: impl Into<Write> + Send,
        act: Act,
    ) -> Result<Revision, ApiError> {
        let committed = Journal::new(&self.local).commit(who, write, act).await?;
        Ok(committed.revision)
    }
}

/// Differences as an audit record holds them.
pub(super) fn told(changes: &[ConfigChange]) -> Result<Value, ApiError> {
    serde_json::to_value(changes).map_err(unreadable)
}
