//! Durable storage for the Raft log and vote: the engine trait, its implementations, and the writer thread.
//!
//! This module is independent of openraft. No engine is trusted: every record carries its own checksum and index, the
//! whole log is verified on open, and a separate [mark file](mark::Mark) records what was acknowledged, to detect an
//! engine that silently lost its tail.

mod disk;
#[cfg(test)]
mod encryption_bench;
#[cfg(test)]
mod engine_bench;
mod frame;
mod from_snapshot;
mod lock;
mod mark;
mod migrate;
#[cfg(test)]
mod powercut;
mod sealed;
mod segments;
mod sled_engine;
#[cfg(test)]
mod tests;
mod verify;
mod writer;

use bytes::Bytes;
use std::io;
use std::ops::ControlFlow;

pub(crate) use crate::files::sync_parent;
pub use disk::DiskHealth;
pub(crate) use disk::DiskWatch;
pub(crate) use frame::decode;
pub(crate) use migrate::LogDir;
pub(crate) use sealed::SealedEngine;
pub(crate) use segments::SegmentEngine;
pub(crate) use sled_engine::SledEngine;
use verify::KEY_OWNER;
#[cfg(test)]
pub(crate) use verify::open;
pub(crate) use verify::{LogError, MARK_FILE, Opened};
pub(crate) use writer::{Done, Op, Writer, WriterHandle};

/// The term and index of a log entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    /// Term of the leader that created the entry.
    pub term: u64,
    /// Its index.
    pub index: u64,
}

/// A persisted Raft vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StoredVote {
    /// The term.
    pub term: u64,
    /// The candidate.
    pub node: u64,
    /// Whether a quorum granted it.
    pub committed: bool,
}

/// The type of a record's payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum RecordKind {
    /// A new leader's first entry.
    Blank = 1,
    /// A command.
    Normal = 2,
    /// A membership change.
    Membership = 3,
}

/// A stored log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    /// Its term and index.
    pub position: Position,
    /// The payload type.
    pub kind: RecordKind,
    /// The payload.
    pub payload: Bytes,
}

/// Storage engine: an ordered store of frames plus a few small metadata values.
///
/// All writes come from one thread, in order. A write is durable only after the next [`LogEngine::flush`] returns.
/// After a crash the engine holds a prefix of the writes.
pub(crate) trait LogEngine: Send + Sync + 'static {
    /// Atomically adds or replaces frames by index.
    ///
    /// # Errors
    /// Any I/O error.
    fn append_batch(&self, frames: &[(u64, Vec<u8>)]) -> io::Result<()>;

    /// Calls `each` for the frames in `from..to`, in order, until it returns `Break`.
    ///
    /// # Errors
    /// Any I/O error.
    fn range(
        &self,
        from: u64,
        to: u64,
        each: &mut dyn FnMut(u64, &[u8]) -> ControlFlow<()>,
    ) -> io::Result<()>;

    /// Removes the frames at and after `from`, last first, so that a crash leaves no gap.
    ///
    /// # Errors
    /// Any I/O error.
    fn truncate(&self, from: u64) -> io::Result<()>;

    /// Removes the frames up to and including `upto`.
    ///
    /// # Errors
    /// Any I/O error.
    fn purge(&self, upto: u64) -> io::Result<()>;

    /// Reads a metadata value.
    ///
    /// # Errors
    /// Any I/O error.
    fn meta_get(&self, key: &str) -> io::Result<Option<Vec<u8>>>;

    /// Writes a metadata value.
    ///
    /// # Errors
    /// Any I/O error.
    fn meta_put(&self, key: &str, value: &[u8]) -> io::Result<()>;

    /// Makes all earlier writes durable.
    ///
    /// # Errors
    /// Any I/O error. Writes since the last flush may then be lost, so the caller must stop.
    fn flush(&self) -> io::Result<()>;

    /// Returns the size on disk.
    ///
    /// # Errors
    /// Any I/O error.
    fn size_bytes(&self) -> io::Result<u64>;
}
