//! Archive of configuration versions. The newest is stored in full and each older one as a delta against its successor,
//! so the oldest can always be dropped.

use super::running::normalised;
use super::store::{ConfigStore, hash};
use super::stored::{self, running_tree, version};
use super::tree::Tree;
use super::{secrets, tree};
use crate::auth::caller::Meta;
use crate::errors::unreadable;
use api::ApiError;
use api::types::config::{ArchiveEntry, ArchiveList, ConfigView};
use context::settings::document::{self, revision_of};
use context::settings::parsed;
use model::{Collection, Revision};
use raft_store::{DocKey, Document, DocumentOp, Expect, Part, State};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use std::sync::Arc;

/// Key of the cluster's initial configuration, from before the first commit.
const FIRST: &str = "00000000000000000000-0000";

/// An archived configuration version.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Archived {
    /// The full tree as JSON text.
    #[serde(default, deserialize_with = "raw_json", skip_serializing)]
    tree: Option<Box<str>>,
    /// Alternatively, the delta that rebuilds the text from that of the next version.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    of_next: Vec<Piece>,
    pub(super) author: String,
    pub(super) comment: String,
    pub(super) changed: usize,
    /// For the automatic rollback of an unconfirmed commit: the version that it restored.
    #[serde(default)]
    pub(super) back_to: Option<u64>,
    /// Unix time of the commit. Set when the document is rewritten as a delta.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    at: Option<u64>,
}

fn raw_json<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Box<str>>, D::Error> {
    Ok(Option::<Box<RawValue>>::deserialize(deserializer)?.map(Box::from))
}

/// JSON form of a [`Part`]: `[offset, length]` or a string.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum Piece {
    Keep(usize, usize),
    Insert(String),
}

/// Converts parts to their JSON form; `None` if one is not UTF-8.
fn pieces(parts: Vec<Part>) -> Option<Vec<Piece>> {
    let piece = |part| match part {
        Part::Keep { from, len: octets } => Some(Piece::Keep(from, octets)),
        Part::Insert(octets) => String::from_utf8(octets).ok().map(Piece::Insert),
    };
    parts.into_iter().map(piece).collect()
}

fn assemble(pieces: &[Piece], next: &str) -> Option<String> {
    let part = |piece: &Piece| match piece {
        Piece::Keep(from, octets) => Part::Keep { from: *from, len: *octets },
        Piece::Insert(text) => Part::Insert(text.clone().into_bytes()),
    };
    let parts: Vec<_> = pieces.iter().map(part).collect();
    String::from_utf8(Part::assemble(&parts, next.as_bytes())?).ok()
}

/// Returns the number of values in a tree, and its digest.
fn summary(tree: &Tree) -> (usize, String) {
    (tree::differences(&Tree::default(), tree).len(), hash(tree))
}

impl Archived {
    pub(super) fn new(tree: &Tree, author: &str, comment: &str) -> Result<Self, ApiError> {
        let mut text = Vec::new();
        tree.to_stored().write(&mut text);
        let text = String::from_utf8(text).map_err(unreadable)?;
        Ok(Self {
            tree: Some(text.into()),
            author: author.to_owned(),
            comment: comment.to_owned(),
            ..Self::default()
        })
    }

    fn text(&self) -> Vec<u8> {
        match &self.tree {
            Some(tree) => tree::embed("tree", tree.as_bytes(), self),
            None => serde_json::to_vec(self).expect("a plain struct always serializes"),
        }
    }

    /// Returns this version as a delta against `next`, if that is less than half the size.
    fn delta_against(&self, next: &Self) -> Option<Self> {
        let own = self.tree.as_ref()?;
        let next = next.tree.as_ref()?;
        let parts = Part::between(next.as_bytes(), own.as_bytes());
        if Part::cost(&parts) >= own.len() / 2 {
            return None;
        }
        Some(Self {
            tree: None,
            of_next: pieces(parts)?,
            author: self.author.clone(),
            comment: self.comment.clone(),
            changed: self.changed,
            back_to: self.back_to,
            at: self.at,
        })
    }
}

/// Returns the operation that stores `new` as the newest version.
pub(super) fn put_newest(state: &State, new: &Arc<Archived>) -> Result<DocumentOp, ApiError> {
    stored::put(
        state,
        Collection::ConfigArchive,
        DocKey::FromRevision,
        new,
        new.text(),
        Expect::Absent,
    )
}

/// Returns the operation that stores a version other than the newest.
fn put_older(key: &str, version: &Archived, expect: Expect) -> DocumentOp {
    let key = DocKey::Named(key.to_owned());
    DocumentOp::Put { collection: Collection::ConfigArchive, key, value: version.text(), expect }
}

/// Returns the operations that add a version, turn its predecessor into a delta, and prune the archive to `keep`
/// versions. In a batch they must follow any patch that uses the archive as its base.
pub(super) fn add(
    state: &State,
    new: &Arc<Archived>,
    before: &Tree,
    keep: usize,
) -> Result<Vec<DocumentOp>, ApiError> {
    let archive = Collection::ConfigArchive;
    let mut ops = vec![put_newest(state, new)?];
    let keys: Vec<&str> = state.documents(archive).map(|(key, _)| key).collect();
    let excess = (keys.len() + 1).saturating_sub(keep);
    match state.documents_rev(archive, None, 1).next() {
        // The predecessor is pruned below.
        Some(_) if excess >= keys.len() => {}
        Some((key, document)) => {
            let read: Result<Arc<Archived>, ()> =
                parsed::read(&document.value, |_| document::read(document).ok_or(()));
            if let Ok(previous) = read
                && let Some(mut delta) = previous.delta_against(new)
            {
                // Rewriting the document changes its time, so the delta records that of the commit.
                delta.at = Some(document.at.as_secs());
                ops.push(put_older(key, &delta, Expect::Revision(document.modified)));
            }
        }
        // The first commit also archives the configuration that it replaces.
        None => {
            let first = Archived::new(before, "bootstrap", "initial configuration")?;
            let first = first.delta_against(new).unwrap_or(first);
            ops.push(put_older(FIRST, &first, Expect::Absent));
        }
    }
    ops.extend(keys.iter().take(excess).map(|key| document::delete(archive, key, Expect::Any)));
    Ok(ops)
}

/// An archived version and its JSON text, if that can be rebuilt.
struct Version<'a> {
    key: &'a str,
    document: &'a Document,
    archived: Archived,
    text: Option<String>,
}

/// Returns the readable versions, newest first.
fn versions(state: &State) -> impl Iterator<Item = Version<'_>> {
    let all = state.documents_rev(Collection::ConfigArchive, None, usize::MAX);
    // The text of the next newer version, which is the base of a delta.
    let mut next: Option<String> = None;
    all.filter_map(move |(key, document)| {
        let Some(archived) = document::read::<Archived>(document) else {
            // The deltas before an unreadable version cannot be rebuilt.
            next = None;
            return None;
        };
        let text = match &archived.tree {
            Some(tree) => Some(tree.to_string()),
            None => next.as_deref().and_then(|next| assemble(&archived.of_next, next)),
        };
        next.clone_from(&text);
        Some(Version { key, document, archived, text })
    })
}

impl Version<'_> {
    fn number(&self) -> u64 {
        revision_of(self.key).unwrap_or(Revision(0)).0
    }

    fn tree(&self) -> Option<Tree> {
        Tree::from_stored(&mut serde_json::Deserializer::from_str(self.text.as_deref()?)).ok()
    }
}

fn unknown(version: impl std::fmt::Display) -> ApiError {
    ApiError::not_found(format!("configuration version {version}"))
}

/// Returns the tree of an archived version, including secrets.
///
/// # Errors
/// [`ApiError::NotFound`].
pub(super) fn archived_tree(state: &State, number: u64) -> Result<Tree, ApiError> {
    let version = versions(state).find(|version| version.number() == number);
    version.and_then(|version| version.tree()).map(normalised).ok_or_else(|| unknown(number))
}

/// Returns the tree `back` versions before the newest, including secrets.
pub(super) fn tree_back(state: &State, back: usize) -> Result<Tree, ApiError> {
    let version = versions(state).nth(back);
    version
        .and_then(|v| v.tree())
        .map(normalised)
        .ok_or_else(|| ApiError::not_found(format!("version {back} back")))
}

/// Returns the tree of the running or an archived version, including secrets. Works before the first commit too.
pub(super) fn tree_of(state: &State, number: u64) -> Result<Tree, ApiError> {
    if number == version(state) { running_tree(state) } else { archived_tree(state, number) }
}

impl ConfigStore {
    /// Returns the tree of a version with secrets masked.
    ///
    /// # Errors
    /// [`ApiError::NotFound`].
    pub fn version(&self, state: &State, version: u64) -> Result<(ConfigView, Meta), ApiError> {
        let config = secrets::mask(&tree_of(state, version)?);
        let view = ConfigView { config, version, pending: false, confirm: None };
        Ok((view, Meta::at(state.applied())))
    }

    /// Archived versions, newest first.
    #[must_use]
    pub fn history(&self, state: &State, limit: usize) -> (ArchiveList, Meta) {
        let running = version(state);
        // Versions above this one were not confirmed and were rolled back.
        let mut rolled_back_above = None;
        let mut entries = Vec::new();
        for version in versions(state).take(limit) {
            let number = version.number();
            let taken_back = rolled_back_above.is_some_and(|last| number > last);
            let (values, hash) = version.tree().map(|tree| summary(&tree)).unwrap_or_default();
            let archived = version.archived;
            if archived.back_to.is_some() {
                rolled_back_above = archived.back_to;
            }
            entries.push(ArchiveEntry {
                version: number,
                at: archived.at.unwrap_or(version.document.at.as_secs()),
                author: archived.author,
                comment: archived.comment,
                changed: archived.changed,
                values,
                hash,
                running: number == running,
                taken_back,
            });
        }
        let list = ArchiveList { count: entries.len(), versions: entries };
        (list, Meta::at(state.applied()))
    }
}
