//! Configuration documents: parsing, and writing as a patch against an existing document.

use super::tree::Tree;
use crate::auth::caller::Meta;
use crate::errors::unreadable;
use api::ApiError;
use context::settings::{RUNNING, document, parsed, running};
use model::{Collection, Revision};
use raft_store::{DocKey, Document, DocumentBase, DocumentOp, Expect, Part, State};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::any::Any;
use std::sync::Arc;

pub(super) const CANDIDATE: &str = "candidate";
pub(super) const CONFIRM: &str = "confirm";
/// Maximum size of a serialized tree.
const TREE_BYTES_MAX: usize = 2 << 20;

/// The candidate configuration.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Candidate {
    #[serde(skip_serializing, deserialize_with = "Tree::from_stored")]
    pub(super) tree: Tree,
    pub(super) author: String,
    /// All users who edited it; empty if an older build wrote it.
    #[serde(default)]
    pub(super) editors: Vec<String>,
}

/// A pending commit, which is rolled back at its deadline unless confirmed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Confirm {
    pub(super) deadline_ms: u64,
    #[serde(skip_serializing, deserialize_with = "Tree::from_stored")]
    pub(super) previous: Tree,
    pub(super) previous_version: u64,
    pub(super) author: String,
    /// The operator's comment.
    #[serde(default)]
    pub(super) description: String,
    /// Whether this is a confirmation window, which a later commit does not confirm.
    #[serde(default)]
    pub(super) window: bool,
    /// Sections that the rollback leaves unchanged, because the user who scheduled it may not change them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) kept: Vec<String>,
}

impl Candidate {
    pub(super) fn text(&self) -> Vec<u8> {
        self.tree.to_stored().embed("tree", self)
    }

    /// Returns the operation that stores this as the candidate.
    pub(super) fn into_op(self, state: &State, expect: Expect) -> Result<DocumentOp, ApiError> {
        let key = DocKey::Named(CANDIDATE.to_owned());
        let text = self.text();
        put(state, Collection::Config, key, &Arc::new(self), text, expect)
    }
}

impl Confirm {
    pub(super) fn text(&self) -> Vec<u8> {
        self.previous.to_stored().embed("previous", self)
    }

    /// Returns the operation that stores this as the pending commit.
    pub(super) fn into_op(self, state: &State, expect: Expect) -> Result<DocumentOp, ApiError> {
        let key = DocKey::Named(CONFIRM.to_owned());
        let text = self.text();
        put(state, Collection::Config, key, &Arc::new(self), text, expect)
    }
}

/// Reads one document of the configuration.
pub(super) fn load<T: DeserializeOwned + Any + Send + Sync>(
    state: &State,
    collection: Collection,
    key: &str,
) -> Result<Option<(Arc<T>, Revision)>, ApiError> {
    let Some(document) = state.document(collection, key) else { return Ok(None) };
    let value = parsed::read(&document.value, |text| serde_json::from_slice(text));
    Ok(Some((value.map_err(unreadable)?, document.modified)))
}

/// Returns the candidate. An unreadable one counts as absent: it cannot be committed, and the next edit replaces it.
pub(super) fn candidate(state: &State) -> Option<Arc<Candidate>> {
    let document = state.document(Collection::Config, CANDIDATE)?;
    parsed::read(&document.value, |_| document::read(document).ok_or(())).ok()
}

/// Returns the tree that an edit starts from: that of the candidate, or `running` if there is no candidate.
pub(super) fn candidate_tree(state: &State, running: &Tree) -> Tree {
    match candidate(state) {
        Some(candidate) => candidate.tree.clone(),
        None => running.clone(),
    }
}

/// Returns the running tree, including secrets.
///
/// # Errors
/// [`ApiError::OutOfService`] if a newer build wrote settings that this one does not understand; an edit would drop
/// them.
pub(super) fn running_tree(state: &State) -> Result<Tree, ApiError> {
    if let Some(message) = running(state).unsupported() {
        return Err(ApiError::OutOfService { message });
    }
    super::running::tree(state).map_err(unreadable)
}

/// Returns the precondition that the document `key` is unchanged since `state`.
pub(super) fn unchanged_since(state: &State, key: &str) -> Expect {
    state
        .document(Collection::Config, key)
        .map_or(Expect::Absent, |document| Expect::Revision(document.modified))
}

pub(super) fn version(state: &State) -> u64 {
    state.document(Collection::Config, RUNNING).map_or(0, |document| document.modified.0)
}

/// Returns the response metadata for a read of the running configuration.
#[must_use]
pub fn meta_of_running(state: &State) -> Meta {
    Meta::at(state.applied()).of(Revision(version(state)))
}

/// Returns the response metadata for a write without effect: the revision of the running configuration.
pub fn unchanged(state: &State) -> Meta {
    Meta::at(Revision(version(state)))
}

/// Checks the size of a serialized tree.
///
/// # Errors
/// [`ApiError::Oversized`] if the tree is too large.
pub(super) fn check_size(bytes: usize) -> Result<(), ApiError> {
    if bytes <= TREE_BYTES_MAX {
        return Ok(());
    }
    let message = format!(
        "the configuration would be {} KiB; the limit is {} KiB",
        bytes.div_ceil(1024),
        TREE_BYTES_MAX / 1024
    );
    Err(ApiError::Oversized { message })
}

/// Returns the operation that writes `document`, serialized as `value`. Where it saves space, the operation is a patch
/// against the replaced document or the newest archived version.
///
/// # Errors
/// [`ApiError::Oversized`] if the tree is too large.
pub(super) fn put<T: Any + Send + Sync>(
    state: &State,
    collection: Collection,
    key: DocKey,
    document: &Arc<T>,
    value: Vec<u8>,
    expect: Expect,
) -> Result<DocumentOp, ApiError> {
    check_size(value.len())?;
    parsed::remember(Arc::from(&*value), Arc::clone(document));
    if let Some((of, base, document)) = base(state, collection, &key) {
        let parts = Part::between(&document.value, &value);
        if Part::cost(&parts) < value.len() / 2 {
            let base =
                DocumentBase { collection: of, key: base.to_owned(), revision: document.modified };
            return Ok(DocumentOp::Patch { collection, key, base, parts, expect });
        }
    }
    Ok(DocumentOp::Put { collection, key, value, expect })
}

/// Returns the existing document that is likely the best base for a patch.
fn base<'a>(
    state: &'a State,
    collection: Collection,
    key: &'a DocKey,
) -> Option<(Collection, &'a str, &'a Document)> {
    if let DocKey::Named(key) = key
        && let Some(replaced) = state.document(collection, key)
    {
        return Some((collection, key.as_str(), replaced));
    }
    let archive = Collection::ConfigArchive;
    let (key, newest) = state.documents_rev(archive, None, 1).next()?;
    Some((archive, key, newest))
}
