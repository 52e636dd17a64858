//! The documents of the configuration: how they are read, and written as their difference from one that is there.

use super::shown;
use super::tree::Tree;
use crate::caller::Meta;
use api::ApiError;
use gateway::settings::document;
use gateway::settings::{RUNNING, parsed, running, unreadable};
use model::{Collection, Revision};
use raft_store::{DocKey, Document, DocumentBase, DocumentOp, Expect, LEVEL_PARTS, Part, State};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::any::Any;
use std::sync::Arc;

pub(super) const CANDIDATE: &str = "candidate";
pub(super) const CONFIRM: &str = "confirm";
/// Largest tree, in octets.
const TREE_OCTETS_MAX: usize = 2 << 20;

/// A tree that is being edited.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Candidate {
    #[serde(skip_serializing)]
    pub(super) tree: Tree,
    pub(super) author: String,
    /// Everybody who has changed it; nobody in one of an earlier build.
    #[serde(default)]
    pub(super) editors: Vec<String>,
}

/// A commit that goes back at its deadline, unless confirmed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Confirm {
    pub(super) deadline_ms: u64,
    #[serde(skip_serializing)]
    pub(super) previous: Tree,
    pub(super) previous_version: u64,
    pub(super) author: String,
    /// Why there is a deadline.
    #[serde(default)]
    pub(super) description: String,
    /// A window that only a confirmation closes, not the next commit.
    #[serde(default)]
    pub(super) window: bool,
}

impl Candidate {
    pub(super) fn text(&self) -> Vec<u8> {
        self.tree.beside("tree", self)
    }
}

impl Confirm {
    pub(super) fn text(&self) -> Vec<u8> {
        self.previous.beside("previous", self)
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

/// The tree that is being edited. One that cannot be read counts as none: nobody could commit it either, and the next edit
/// replaces it.
pub(super) fn candidate(state: &State) -> Option<Arc<Candidate>> {
    let document = state.document(Collection::Config, CANDIDATE)?;
    parsed::read(&document.value, |_| document::read(document).ok_or(())).ok()
}

/// The running tree with its secrets.
///
/// # Errors
/// [`ApiError::OutOfService`] when a newer build has written more than this one understands: what is built on it would
/// take that away.
pub(super) fn running_tree(state: &State) -> Result<Tree, ApiError> {
    if let Some(words) = running(state).complaint() {
        return Err(ApiError::OutOfService { message: words });
    }
    shown::tree(state).map_err(unreadable)
}

/// Revision of a document of the configuration, to expect it unchanged.
pub(super) fn unchanged_since(state: &State, key: &str) -> Expect {
    state
        .document(Collection::Config, key)
        .map_or(Expect::Absent, |document| Expect::Revision(document.modified))
}

pub(super) fn version(state: &State) -> u64 {
    state.document(Collection::Config, RUNNING).map_or(0, |document| document.modified.0)
}

/// What stands beside an answer about what runs.
#[must_use]
pub fn meta_of_running(state: &State) -> Meta {
    Meta::at(state.applied()).of(Revision(version(state)))
}

/// What stands beside the answer to a change that changes nothing: the revision that made what runs.
pub fn unchanged(state: &State) -> Meta {
    Meta::at(Revision(version(state)))
}

/// Writes a document that holds a tree, as its text. What the log gets is the difference from what it replaces, or from the newest
/// archived version.
///
/// # Errors
/// That the tree is too large.
pub(super) fn put<T: Any + Send + Sync>(
    state: &State,
    collection: Collection,
    key: DocKey,
    (document, value): (&Arc<T>, Vec<u8>),
    expect: Expect,
) -> Result<DocumentOp, ApiError> {
    if value.len() > TREE_OCTETS_MAX {
        let message = format!(
            "the whole configuration would have {} KiB, {} KiB are possible",
            value.len().div_ceil(1024),
            TREE_OCTETS_MAX / 1024
        );
        return Err(ApiError::Oversized { message });
    }
    parsed::remember(Arc::from(&*value), Arc::clone(document));
    if let Some((of, base, document)) = base(state, collection, &key)
        && state.level() >= LEVEL_PARTS
    {
        let parts = Part::between(&document.value, &value);
        if Part::cost(&parts) < value.len() / 2 {
            let base =
                DocumentBase { collection: of, key: base.to_owned(), revision: document.modified };
            return Ok(DocumentOp::Patch { collection, key, base, parts, expect });
        }
    }
    Ok(DocumentOp::Put { collection, key, value, expect })
}

/// What a new document is probably much like.
fn base<'a>(
    state: &'a State,
    collection: Collection,
    key: &'a DocKey,
) -> Option<(Collection, &'a str, &'a Document)> {
    let own = match key {
        DocKey::Named(key) => state.document(collection, key).map(|old| (collection, &**key, old)),
        DocKey::FromRevision => None,
    };
    let archive = Collection::ConfigArchive;
    let newest = || state.documents_rev(archive, None, 1).next();
    own.or_else(|| newest().map(|(key, document)| (archive, key, document)))
}
