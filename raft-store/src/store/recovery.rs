//! Disaster recovery: backup and restore, forced recovery after permanent quorum loss, and peer requests from a node
//! without a usable store. The local store must not be running during recovery or restore.
//!
//! A *revision* is the index of a Raft log entry. The cluster *level* is the version of the replicated format. `up_to`
//! lets an operator discard the end of the log, from a committed entry that no node can apply.

#[cfg(test)]
mod tests;

use super::open::{open_log, open_snapshots, open_vault};
use super::{CallError, OpenError, RaftTiming, StoreConfig, call_result};
use crate::command::Entry;
use crate::identity::Identity;
use crate::log::{Position, RecordKind, StoredVote, decode, sync_parent};
use crate::net::{Lane, Peers, within};
use crate::raft::entry::{catch_panic, recovery_advice};
use crate::raft::machine::check_level;
use crate::raft::snapshot::{load, write};
use crate::raft::wire::{log_id, proto};
use crate::raft::{Membership, SnapshotMeta, StoredMembership};
use crate::state::State;
use crate::vault::{KEY_BYTES, Purpose, Vault};
use model::{ClusterId, Node, NodeId, Revision};
use openraft::BasicNode;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Prefix of a backup key, followed by its hex digits.
const BACKUP_KEY_PREFIX: &str = "tandem-backup-key-1:";

/// Error writing or reading a backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The cluster is not bootstrapped.
    #[error("there is no cluster to back up")]
    Empty,
    /// The backup key is malformed.
    #[error("the backup key must be one line {BACKUP_KEY_PREFIX}<64 hexadecimal digits>")]
    Key,
    /// I/O error.
    #[error("the backup file")]
    Io(#[source] io::Error),
    /// The key is wrong, or the file is corrupt or from a newer build.
    #[error("the backup cannot be read with this key: {0}")]
    Unreadable(String),
}

impl BackupError {
    /// Returns the stable name used in logs.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Self::Empty => "empty",
            Self::Key => "key",
            Self::Io(_) => "io",
            Self::Unreadable(_) => "unreadable",
        }
    }
}

fn backup_vault(key: &str) -> Result<Vault, BackupError> {
    // A node's local backups are encrypted with its storage key.
    let prefixes = [BACKUP_KEY_PREFIX, crate::vault::key_file::PREFIX];
    let digits = prefixes.iter().find_map(|prefix| key.trim().strip_prefix(prefix));
    let digits = digits.ok_or(BackupError::Key)?;
    let mut bytes = [0; KEY_BYTES];
    hex::decode_to_slice(digits, &mut bytes).map_err(|_| BackupError::Key)?;
    Ok(Vault::new(&bytes))
}

/// Writes a backup to `path`, and reads it back. It is a snapshot encrypted with `key`, which is the text of a
/// backup key or of a storage key.
///
/// # Errors
/// [`BackupError`].
pub fn write_backup(state: &State, key: &str, path: &Path) -> Result<(), BackupError> {
    let vault = backup_vault(key)?;
    let cluster = state.cluster_id().ok_or(BackupError::Empty)?;
    let meta = SnapshotMeta {
        last_log_id: Some(log_id(0, state.applied().0)),
        last_membership: StoredMembership::default(),
    };
    write(path, &vault, cluster, &meta, state.sections()).map_err(BackupError::Io)?;
    read_backup(path, key, cluster).map(drop)
}

/// Reads a backup of `cluster` written by [`write_backup`].
///
/// # Errors
/// [`BackupError`].
pub fn read_backup(path: &Path, key: &str, cluster: &ClusterId) -> Result<State, BackupError> {
    let vault = backup_vault(key)?;
    let handle = crate::raft::snapshot::SnapshotHandle::open(path, &vault)
        .map_err(|e| BackupError::Unreadable(e.to_string()))?;
    let contents = load(&handle, cluster).map_err(|e| BackupError::Unreadable(e.to_string()))?;
    contents.state.map_err(BackupError::Unreadable)
}

/// Encrypts a file that accompanies a backup. Decryption needs the same `name`.
///
/// # Errors
/// [`BackupError`].
pub fn encrypt_backup_file(key: &str, name: &str, plain: &[u8]) -> Result<Vec<u8>, BackupError> {
    let mut sealed = Vec::new();
    let vault = backup_vault(key)?;
    vault
        .seal(Purpose::BackupFile, name.as_bytes(), plain, &mut sealed)
        .map_err(BackupError::Io)?;
    Ok(sealed)
}

/// Decrypts the output of [`encrypt_backup_file`] in place.
///
/// # Errors
/// [`BackupError`].
pub fn decrypt_backup_file<'a>(
    key: &str,
    name: &str,
    sealed: &'a mut [u8],
) -> Result<&'a [u8], BackupError> {
    let plain = backup_vault(key)?.open(Purpose::BackupFile, name.as_bytes(), sealed);
    plain.map_err(|error| BackupError::Unreadable(error.to_string()))
}

fn io_error(dir: &Path) -> impl Fn(io::Error) -> OpenError + use<> {
    let dir = dir.to_owned();
    move |source| OpenError::Io { dir: dir.clone(), source }
}

/// The contents of a stopped store.
#[derive(Debug)]
pub struct Replayed {
    /// The state after the last entry that was applied.
    pub state: State,
    /// The last revision in the log.
    last: Revision,
    /// The highest term.
    term: u64,
}

/// Checks that a store can be rebuilt as of `up_to`, given the revisions of its newest snapshot and last entry.
///
/// # Errors
/// The valid range, as a message.
pub fn check_up_to(up_to: Revision, snapshot: Revision, last: Revision) -> Result<(), String> {
    if (snapshot..=last).contains(&up_to) {
        return Ok(());
    }
    Err(format!(
        "this node can recover to a revision from {snapshot} (its newest snapshot) to {last} (its last entry), but not \
         to {up_to}. Use another node, or restore a backup"
    ))
}

/// Returns the message for an entry that cannot be decoded, with the remedy.
fn undecodable(revision: Revision, error: impl std::fmt::Display) -> String {
    format!("entry {revision} cannot be decoded: {error}. {}", recovery_advice(revision))
}

/// Decodes and applies one stored entry. An error is a message with the remedy.
fn apply_frame(state: &mut State, revision: Revision, frame: &[u8]) -> Result<(), String> {
    let record = decode(revision.0, frame).map_err(|e| undecodable(revision, e))?;
    match record.kind {
        RecordKind::Blank | RecordKind::Membership => state.advance(revision),
        RecordKind::Normal => {
            let entry = Entry::decode(&record.payload).map_err(|e| undecodable(revision, e))?;
            catch_panic(revision, || drop(state.apply(revision, &entry)))?;
        }
    }
    check_level(state, revision).map_err(|what| format!("{what}. {}", recovery_advice(revision)))
}

/// Rebuilds the state of a stopped store from its snapshot and its log, up to and including the revision `up_to` if
/// given. Uncommitted entries are included, so that no acknowledged write that reached this node is lost.
///
/// # Errors
/// [`OpenError::Recovery`] if an entry cannot be applied or `up_to` is out of range, or any error of opening the store.
pub fn replay(cfg: &StoreConfig, up_to: Option<Revision>) -> Result<Replayed, OpenError> {
    let vault = open_vault(cfg)?;
    let log = open_log(cfg, &vault)?;
    let snapshots = open_snapshots(cfg, &log, vault)?;
    let (mut state, from) = match (snapshots.take_loaded(), snapshots.current()) {
        (Some(loaded), _) => (loaded.state, loaded.meta.last_log_id.map_or(0, |id| id.index + 1)),
        (None, None) => (State::new(), 0),
        // A snapshot that is intact but was not loaded is from a higher cluster level.
        (None, Some(_)) => {
            let what = "a newer build wrote the snapshot: upgrade this node";
            return Err(OpenError::Recovery(what.to_owned()));
        }
    };
    // The log may be empty, or end before a snapshot that came from a peer.
    let last = state.applied().max(Revision(log.last.map_or(0, |p| p.index)));
    let up_to = up_to.unwrap_or(last);
    // A snapshot cannot be rolled back, so `up_to` must not lie before it.
    check_up_to(up_to, state.applied(), last).map_err(OpenError::Recovery)?;

    let mut applied = Ok(());
    let read = log.engine.range(from, up_to.0 + 1, &mut |index, frame| {
        applied = apply_frame(&mut state, Revision(index), frame);
        if applied.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    read.map_err(io_error(&cfg.data_dir))?;
    applied.map_err(OpenError::Recovery)?;
    // The bootstrap entry was not reached, so there is nothing to recover.
    if state.cluster_id().is_none() {
        let what = format!("the cluster did not exist yet at revision {up_to}");
        return Err(OpenError::Recovery(what));
    }

    // The recovered store starts in a term above any that this node has seen, in a vote or in an entry.
    let vote_term = log.vote.map_or(0, |vote| vote.term);
    let last_entry_term = log.last.map_or(0, |position| position.term);
    Ok(Replayed { state, last, term: vote_term.max(last_entry_term) })
}

/// Creates the store of a single-node cluster from `state` (see [`State::into_recovered`]).
///
/// # Errors
/// [`OpenError`], also if a store already exists.
pub fn create_from_state(
    cfg: &StoreConfig,
    state: &State,
    node: &Node,
    term: u64,
) -> Result<(), OpenError> {
    let dir = &cfg.data_dir;
    let vault = open_vault(cfg)?;
    let log = open_log(cfg, &vault)?;
    if log.last.is_some() {
        let source = io::Error::new(io::ErrorKind::AlreadyExists, "a store already exists");
        return Err(io_error(dir)(source));
    }
    let last = Position { term, index: state.applied().0 };
    let nodes = BTreeMap::from([(node.id.0, BasicNode::new(node.raft_addr))]);
    let members = Membership::new(vec![BTreeSet::from([node.id.0])], nodes)
        .map_err(|e| OpenError::Raft(e.to_string()))?;
    let id = log_id(last.term, last.index);
    let meta = SnapshotMeta {
        last_log_id: Some(id),
        last_membership: StoredMembership::new(Some(id), members),
    };
    open_snapshots(cfg, &log, vault)?.save(&meta, state).map_err(io_error(dir))?;
    let vote = StoredVote { term, node: node.id.0, committed: true };
    log.begin_after(last, vote).map_err(io_error(dir))
}

fn with_suffix(dir: &Path, suffix: &str) -> PathBuf {
    let mut path = dir.as_os_str().to_owned();
    path.push(suffix);
    path.into()
}

/// Forces recovery: rebuilds a stopped store as a single-node cluster with all its data, or without the entries after
/// `up_to`. The old store is kept, and its new path is returned. The result is `None` if an interrupted run has already
/// moved the old store.
///
/// It is safe to run again after an interruption at any point.
///
/// # Errors
/// [`OpenError`]. The old store's data is then unchanged.
pub fn recover(
    cfg: &StoreConfig,
    node: &Node,
    up_to: Option<Revision>,
) -> Result<Option<PathBuf>, OpenError> {
    let dir = &cfg.data_dir;
    let new = with_suffix(dir, ".new");
    let mut old_dir = None;
    // If the directory is missing, an earlier run was interrupted between the two renames, and the new store is ready.
    if dir.exists() {
        // An interrupted run may have left an incomplete new store.
        if new.exists() {
            std::fs::remove_dir_all(&new).map_err(io_error(dir))?;
        }
        let Replayed { mut state, last, term } = replay(cfg, up_to)?;
        let old = with_suffix(dir, &format!(".before-{}", state.applied()));
        // Node and session ids derive from revisions, so those of the discarded entries must not be reused either.
        state.advance(last);
        let state = state.into_recovered(cfg.cluster_id.clone(), node);

        // The new store is built beside the old one, which stays intact until the new one is complete.
        let new_cfg = StoreConfig { data_dir: new.clone(), ..cfg.clone() };
        if let Err(error) = create_from_state(&new_cfg, &state, node, term + 1) {
            let _best_effort = std::fs::remove_dir_all(&new);
            let cause = std::error::Error::source(&error).unwrap_or(&error);
            return Err(OpenError::Recovery(format!("the new store cannot be written: {cause}")));
        }
        std::fs::rename(dir, &old).map_err(io_error(dir))?;
        old_dir = Some(old);
    }

    std::fs::rename(&new, dir).map_err(io_error(dir))?;
    sync_parent(dir).map_err(io_error(dir))?;
    Ok(old_dir)
}

/// Sends a request to `member` from a node whose own store cannot run. The node's certificate authenticates it as long
/// as it is still a member.
///
/// # Errors
/// [`CallError`].
pub async fn request_member(
    identity: &Identity,
    timing: &RaftTiming,
    member: NodeId,
    addr: &str,
    payload: Vec<u8>,
    limit: Duration,
) -> Result<Vec<u8>, CallError> {
    let unreachable = |reason: String| CallError::Unreachable { node: member, reason };
    let peers = Peers::new(identity.clone(), timing).map_err(unreachable)?;
    let mut client = peers
        .client(member.0, addr, Lane::Forward)
        .map_err(|s| unreachable(s.message().to_owned()))?;
    let request = proto::CallRequest { kind: "node".to_owned(), payload };
    let reply = within(limit, client.call(request)).await;
    call_result(member, reply.map_err(|s| unreachable(s.message().to_owned()))?.outcome)
}
