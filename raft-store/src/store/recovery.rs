//! Disaster recovery: backup and restore, forced recovery after permanent quorum loss, and peer requests from a node
//! without a usable store. The local store must not be running during recovery or restore.

use super::open::{open_log, open_snapshots, open_vault};
use super::{CallError, OpenError, RaftTiming, StoreConfig, call_result};
use crate::command::Entry;
use crate::identity::Identity;
use crate::log::{Position, RecordKind, StoredVote, decode, sync_parent};
use crate::net::{Lane, Peers, within};
use crate::raft::snapshot::{read, write};
use crate::raft::wire::{log_id, proto};
use crate::raft::{Membership, SnapshotMeta, StoredMembership};
use crate::state::State;
use crate::vault::{KEY_BYTES, Vault};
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
    let digits = key.trim().strip_prefix(BACKUP_KEY_PREFIX).ok_or(BackupError::Key)?;
    let mut bytes = [0; KEY_BYTES];
    hex::decode_to_slice(digits, &mut bytes).map_err(|_| BackupError::Key)?;
    Ok(Vault::new(&bytes))
}

/// Writes a backup to `path`: a snapshot encrypted with the backup key instead of a node's storage key.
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
    write(path, &vault, cluster, &meta, state.write_sections()).map_err(BackupError::Io)
}

/// Reads a backup of `cluster` written by [`write_backup`].
///
/// # Errors
/// [`BackupError`].
pub fn read_backup(path: &Path, key: &str, cluster: &ClusterId) -> Result<State, BackupError> {
    let vault = backup_vault(key)?;
    let unreadable = |e: &dyn std::fmt::Display| BackupError::Unreadable(e.to_string());
    let handle =
        crate::raft::snapshot::SnapshotHandle::open(path, &vault).map_err(|e| unreadable(&e))?;
    let contents = read(&handle, cluster).map_err(|e| unreadable(&e))?;
    let state = State::from_sections(contents.sections).map_err(|e| unreadable(&e))?;
    if state.level() > crate::LEVEL_SUPPORTED {
        let (level, supported) = (state.level(), crate::LEVEL_SUPPORTED);
        return Err(BackupError::Unreadable(format!(
            "it is at level {level}, this build supports {supported}"
        )));
    }
    Ok(state)
}

fn io_error(dir: &Path) -> impl Fn(io::Error) -> OpenError + use<> {
    let dir = dir.to_owned();
    move |source| OpenError::Io { dir: dir.clone(), source }
}

/// Rebuilds the state from the snapshot and the whole log, and returns it with the highest term. Uncommitted entries
/// are included, so that no acknowledged write that reached this node is lost.
fn replay(cfg: &StoreConfig) -> Result<(State, u64), OpenError> {
    let dir = &cfg.data_dir;
    let corrupt = |what: String| OpenError::Corrupt { dir: dir.clone(), what };
    let vault = open_vault(cfg)?;
    let log = open_log(cfg, &vault)?;
    let snapshots = open_snapshots(cfg, &log, vault)?;
    let mut state = match snapshots.current() {
        None => State::new(),
        Some(current) => {
            let contents =
                read(&current.handle, &cfg.cluster_id).map_err(|e| corrupt(e.to_string()))?;
            State::from_sections(contents.sections).map_err(|e| corrupt(e.to_string()))?
        }
    };
    let from = if state.cluster_id().is_some() { state.applied().0 + 1 } else { 0 };
    let mut fault = None;
    let each = &mut |index: u64, frame: &[u8]| {
        let applied = decode(index, frame).map_err(|e| e.to_string()).and_then(|record| {
            let revision = Revision(index);
            match record.kind {
                RecordKind::Blank | RecordKind::Membership => state.advance(revision),
                RecordKind::Normal => {
                    let entry = Entry::decode(&record.payload).map_err(|e| e.to_string())?;
                    drop(state.apply(revision, &entry));
                }
            }
            Ok(())
        });
        match applied {
            Ok(()) => ControlFlow::Continue(()),
            Err(e) => {
                fault = Some(format!("entry {index}: {e}"));
                ControlFlow::Break(())
            }
        }
    };
    log.engine.range(from, u64::MAX, each).map_err(io_error(dir))?;
    let term = log.vote.map_or(0, |v| v.term).max(log.last.map_or(0, |p| p.term));
    fault.map_or(Ok((state, term)), |what| Err(corrupt(what)))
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
    open_snapshots(cfg, &log, vault)?.save(&meta, state.write_sections()).map_err(io_error(dir))?;
    let vote = StoredVote { term, node: node.id.0, committed: true };
    log.begin_after(last, vote).map_err(io_error(dir))
}

fn with_suffix(dir: &Path, suffix: &str) -> PathBuf {
    let mut path = dir.as_os_str().to_owned();
    path.push(suffix);
    path.into()
}

/// Forces recovery: rebuilds a stopped store as a single-node cluster with all its data. The old store is kept, and its
/// new path is returned.
///
/// It is safe to run again after an interruption at any point.
///
/// # Errors
/// [`OpenError`]. The old store's data is then unchanged.
pub fn recover(cfg: &StoreConfig, node: &Node) -> Result<Option<PathBuf>, OpenError> {
    let dir = &cfg.data_dir;
    let (new, failed) = (with_suffix(dir, ".new"), io_error(dir));
    let mut old_dir = None;
    if dir.exists() {
        if new.exists() {
            std::fs::remove_dir_all(&new).map_err(&failed)?;
        }
        let (state, term) = replay(cfg)?;
        let old = with_suffix(dir, &format!(".before-{}", state.applied()));
        let state = state.into_recovered(cfg.cluster_id.clone(), node);
        create_from_state(
            &StoreConfig { data_dir: new.clone(), ..cfg.clone() },
            &state,
            node,
            term + 1,
        )?;
        std::fs::rename(dir, &old).map_err(&failed)?;
        old_dir = Some(old);
    }
    std::fs::rename(&new, dir).map_err(&failed)?;
    sync_parent(dir).map_err(&failed)?;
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
