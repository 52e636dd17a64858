//! Opens a log and verifies every entry, the vote and the mark file.
//!
//! The *mark file* records, outside the engine, the last entry and vote that this node has acknowledged, so that a log
//! that has lost its tail is detected. Entries are *purged* from the front of the log once a snapshot covers them.

use super::frame::{self, FrameError};
use super::mark::{Mark, MarkFile};
use super::{LogEngine, Position, RecordKind, StoredVote};
use model::{ClusterId, NodeId};
use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

pub(super) const KEY_VOTE: &str = "vote";
pub(super) const KEY_COMMITTED: &str = "committed";
pub(super) const KEY_PURGED: &str = "purged";
pub(super) const KEY_OWNER: &str = "owner";
/// Name of the file that holds the [`Mark`].
pub(crate) const MARK_FILE: &str = "mark";
/// Written by disk probes and never read.
pub(super) const KEY_PROBE: &str = "probe";

/// Error opening a log.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LogError {
    #[error("reading or writing the log")]
    Io(#[source] io::Error),
    /// The log is inconsistent with itself or with its mark.
    #[error("{0}")]
    Corrupt(String),
    #[error("the store belongs to {found}, not to {expected}")]
    Owner { found: String, expected: String },
    #[error("the store was written with another key")]
    WrongKey,
    #[error("the store was written by a build that did not encrypt it")]
    Unencrypted,
    #[error("the store has format version {0}, which this build does not support")]
    Format(u8),
}

impl From<io::Error> for LogError {
    /// Engines report corruption as `InvalidData` or `UnexpectedEof`.
    fn from(e: io::Error) -> Self {
        if matches!(e.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof) {
            Self::Corrupt(e.to_string())
        } else {
            Self::Io(e)
        }
    }
}

/// A verified log.
pub(crate) struct Opened {
    pub(crate) engine: Arc<dyn LogEngine>,
    pub(crate) mark_file: MarkFile,
    pub(crate) mark: Mark,
    pub(crate) vote: Option<StoredVote>,
    pub(crate) committed: Option<Position>,
    pub(crate) purged: Option<Position>,
    /// Last entry, or `purged` when there is none.
    pub(crate) last: Option<Position>,
    /// Indexes of the membership entries, in order.
    pub(crate) memberships: Vec<u64>,
}

/// Verifies the log in `engine` against the mark file in `dir`. A new log is bound to `cluster` and `node`.
pub(crate) fn open(
    engine: Arc<dyn LogEngine>,
    dir: &Path,
    cluster: &ClusterId,
    node: NodeId,
) -> Result<Opened, LogError> {
    let (mark_file, mark) = MarkFile::open(&dir.join(MARK_FILE))?;
    check_owner(engine.as_ref(), mark.is_some(), cluster, node)?;
    let vote = read(engine.as_ref(), KEY_VOTE, decode_vote)?;
    let committed = read(engine.as_ref(), KEY_COMMITTED, decode_position)?;
    let purged = read(engine.as_ref(), KEY_PURGED, decode_position)?;
    if let Some(purged) = purged {
        // Finish a purge that a crash interrupted.
        engine.purge(purged.index)?;
    }
    let (last, memberships) = scan(engine.as_ref(), purged)?;
    let last = last.or(purged);

    let has_mark = mark.is_some();
    let mark = mark.unwrap_or_default();
    let mut opened = Opened { engine, mark_file, mark, vote, committed, purged, last, memberships };
    check_mark(&opened, has_mark)?;
    if !has_mark {
        // The log is new. Its first write reaches the disk before that write's mark, and must not look like a lost mark.
        opened.mark_file.write(&mark, true)?;
    }
    Ok(opened)
}

/// Checks that the log belongs to this node and cluster, or records them as the owner of a new log.
fn check_owner(
    engine: &dyn LogEngine,
    has_mark: bool,
    cluster: &ClusterId,
    node: NodeId,
) -> Result<(), LogError> {
    let expected = format!("node {node} of cluster {cluster}");
    match engine.meta_get(KEY_OWNER)? {
        Some(frame) => {
            let found = frame::decode_value(&frame).map_err(|e| corrupt(KEY_OWNER, e))?;
            let found = String::from_utf8_lossy(found).into_owned();
            if found == expected { Ok(()) } else { Err(LogError::Owner { found, expected }) }
        }
        // The owner is flushed before the first mark is written, so the engine has lost its contents.
        None if has_mark => Err(LogError::Corrupt(
            "the log is empty, but this node has acknowledged entries or votes".to_owned(),
        )),
        None => {
            engine.meta_put(KEY_OWNER, &frame::encode_value(expected.as_bytes()))?;
            Ok(engine.flush()?)
        }
    }
}

/// Verifies every entry. Returns the last position, or `None` without entries, and the indexes of the membership
/// entries. The quorum lease voter must know the newest membership in the log, even before Raft has applied it. The
/// caller has removed all entries up to `purged`, so the first entry must be the one after it, or entry 0.
fn scan(
    engine: &dyn LogEngine,
    purged: Option<Position>,
) -> Result<(Option<Position>, Vec<u64>), LogError> {
    let mut previous = purged;
    let mut last = None;
    let mut memberships = Vec::new();
    let mut fault = None;
    engine.range(0, u64::MAX, &mut |key, bytes| {
        let next = previous.map_or(0, |p| p.index + 1);
        let record = match frame::decode(key, bytes) {
            Ok(record) => record,
            Err(e) => {
                fault = Some(format!("entry {key}: {e}"));
                return ControlFlow::Break(());
            }
        };
        // A Raft log has no gaps, and its terms never decrease.
        if key != next {
            fault = Some(format!("entries {next} to {} are missing", key - 1));
            return ControlFlow::Break(());
        }
        if previous.is_some_and(|p| p.term > record.position.term) {
            fault = Some(format!("entry {key}: its term is lower than the one before"));
            return ControlFlow::Break(());
        }
        if record.kind == RecordKind::Membership {
            memberships.push(key);
        }
        previous = Some(record.position);
        last = previous;
        ControlFlow::Continue(())
    })?;
    match fault {
        Some(text) => Err(LogError::Corrupt(text)),
        None => Ok((last, memberships)),
    }
}

/// Checks that the log still has every entry and vote that the mark file records as acknowledged.
fn check_mark(opened: &Opened, has_mark: bool) -> Result<(), LogError> {
    let was_in_use = opened.last.is_some() || opened.vote.is_some();
    if was_in_use && !has_mark {
        return Err(LogError::Corrupt(
            "the mark file, which records acknowledged writes, is missing or corrupt".to_owned(),
        ));
    }
    let mark = opened.mark;
    if mark.last > opened.last {
        return Err(LogError::Corrupt(format!(
            "the log ends at {:?}, but this node has acknowledged entries up to {:?}",
            opened.last, mark.last
        )));
    }
    if mark.vote.map(vote_rank) > opened.vote.map(vote_rank) {
        return Err(LogError::Corrupt(format!(
            "the stored vote is {:?}, but this node has voted {:?}",
            opened.vote, mark.vote
        )));
    }
    Ok(())
}

/// Returns the key that orders votes: by term, and within a term a vote that a quorum granted is the higher.
fn vote_rank(vote: StoredVote) -> (u64, bool) {
    (vote.term, vote.committed)
}

/// Reads, verifies and decodes the metadata value `key`.
fn read<T>(
    engine: &dyn LogEngine,
    key: &'static str,
    decode: fn(&[u8]) -> Option<T>,
) -> Result<Option<T>, LogError> {
    let Some(frame) = engine.meta_get(key)? else { return Ok(None) };
    let value = frame::decode_value(&frame).map_err(|e| corrupt(key, e))?;
    let value = decode(value)
        .ok_or_else(|| LogError::Corrupt(format!("{key} has {} bytes", value.len())))?;
    Ok(Some(value))
}

fn corrupt(what: &str, e: FrameError) -> LogError {
    LogError::Corrupt(format!("{what}: {e}"))
}

pub(super) fn encode_position(p: Position) -> Vec<u8> {
    frame::encode_value(&[p.term.to_le_bytes(), p.index.to_le_bytes()].concat())
}

fn decode_position(bytes: &[u8]) -> Option<Position> {
    let (term, index) = bytes.split_first_chunk::<8>()?;
    let index: [u8; 8] = index.try_into().ok()?;
    Some(Position { term: u64::from_le_bytes(*term), index: u64::from_le_bytes(index) })
}

pub(super) fn encode_vote(v: StoredVote) -> Vec<u8> {
    let committed = u64::from(v.committed);
    frame::encode_value(
        &[v.term.to_le_bytes(), v.node.to_le_bytes(), committed.to_le_bytes()].concat(),
    )
}

fn decode_vote(bytes: &[u8]) -> Option<StoredVote> {
    let (term, rest) = bytes.split_first_chunk::<8>()?;
    let (node, committed) = rest.split_first_chunk::<8>()?;
    let committed: [u8; 8] = committed.try_into().ok()?;
    Some(StoredVote {
        term: u64::from_le_bytes(*term),
        node: u64::from_le_bytes(*node),
        committed: u64::from_le_bytes(committed) == 1,
    })
}
