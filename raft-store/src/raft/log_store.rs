//! openraft's log storage: caches recent entries in memory and persists all entries through the writer thread.

use super::logged_holds::LoggedHolds;
use super::logged_membership::LoggedMembership;
use super::wire::{log_id, proto};
use super::{LogEntry, LogId, LogPayload, Payload, TypeConfig, Vote};
use crate::log::{LogEngine, Op, Opened, Position, Record, RecordKind, StoredVote, WriterHandle};
use bytes::Bytes;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::vote::RaftLeaderId as _;
use openraft::{EntryPayload, LogState, OptionalSend, RaftLogReader};
use prost::Message as _;
use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, ControlFlow, RangeBounds};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::oneshot;
use tokio::time::Instant;

/// Maximum cached entries, once they have been written to the engine.
const CACHE_ENTRIES_MAX: usize = 16_384;
/// Maximum cached payload.
const CACHE_BYTES_MAX: usize = 16 << 20;
/// Maximum payload of an append request, unless its first entry alone is larger.
const READ_BYTES_MAX: usize = 1 << 20;
/// A read of at least this many uncached entries is treated as sequential and triggers read-ahead.
const SEQUENTIAL_MIN: u64 = 64;
/// Maximum payload of a read-ahead.
const READ_AHEAD_BYTES_MAX: usize = 4 << 20;

#[derive(Debug, Default)]
struct Cache {
    /// Consecutive entries, ending with the last entry of the log.
    entries: VecDeque<LogEntry>,
    bytes: usize,
}

impl Cache {
    fn first(&self) -> Option<u64> {
        self.entries.front().map(|e| e.log_id.index)
    }

    fn push(&mut self, entry: LogEntry) {
        self.bytes += entry_size(&entry);
        self.entries.push_back(entry);
    }

    /// Evicts old entries that have already been written to the engine.
    fn trim(&mut self, written_end: u64) {
        while (self.entries.len() > CACHE_ENTRIES_MAX || self.bytes > CACHE_BYTES_MAX)
            && self.first().is_some_and(|first| first < written_end)
        {
            self.pop_front();
        }
    }

    fn pop_front(&mut self) {
        if let Some(entry) = self.entries.pop_front() {
            self.bytes -= entry_size(&entry);
        }
    }

    fn truncate(&mut self, from: u64) {
        while self.entries.back().is_some_and(|e| e.log_id.index >= from)
            && let Some(entry) = self.entries.pop_back()
        {
            self.bytes -= entry_size(&entry);
        }
    }

    fn purge(&mut self, upto: u64) {
        while self.first().is_some_and(|first| first <= upto) {
            self.pop_front();
        }
    }

    /// Returns the cached entries in `start..end`.
    fn range(&self, start: u64, end: u64) -> impl Iterator<Item = &LogEntry> {
        self.entries
            .iter()
            .skip_while(move |e| e.log_id.index < start)
            .take_while(move |e| e.log_id.index < end)
    }
}

fn entry_size(entry: &LogEntry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(p) => p.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 64,
    }
}

/// Read-ahead buffer. At startup openraft reads 64 entries at a time, and each engine read waits for a blocking thread,
/// which dominates startup on a busy machine.
#[derive(Debug, Default)]
struct ReadAhead {
    entries: VecDeque<LogEntry>,
    /// Incremented on each truncation or purge, to discard reads that were in flight.
    generation: u64,
}

impl ReadAhead {
    /// Takes the entries in `start..end` if all of them are buffered.
    fn take(&mut self, start: u64, end: u64) -> Option<Vec<LogEntry>> {
        let is_buffered = self.entries.front().is_some_and(|e| e.log_id.index == start)
            && self.entries.back().is_some_and(|e| e.log_id.index + 1 >= end);
        if !is_buffered {
            return None;
        }
        let n = self.entries.partition_point(|e| e.log_id.index < end);
        Some(self.entries.drain(..n).collect())
    }

    fn keep(&mut self, entries: Vec<LogEntry>, generation: u64) {
        if generation == self.generation {
            self.entries = entries.into();
        }
    }

    fn invalidate(&mut self) {
        self.entries.clear();
        self.generation += 1;
    }
}

#[derive(Debug)]
struct Shared {
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    last: Option<LogId>,
    cache: Cache,
    read_ahead: ReadAhead,
}

/// openraft's log storage and log reader.
#[derive(Clone)]
pub(crate) struct LogStore {
    shared: Arc<Mutex<Shared>>,
    engine: Arc<dyn LogEngine>,
    writer: WriterHandle,
    membership: LoggedMembership,
    holds: LoggedHolds,
}

/// The parts of an opened log that [`LogStore`] needs, extracted before the writer takes ownership.
pub(crate) struct Parts {
    shared: Shared,
    engine: Arc<dyn LogEngine>,
}

impl LogStore {
    pub(crate) fn parts(opened: &Opened) -> Parts {
        let shared = Shared {
            vote: opened.vote.map(from_stored_vote),
            committed: opened.committed.map(from_position),
            purged: opened.purged.map(from_position),
            last: opened.last.map(from_position),
            cache: Cache::default(),
            read_ahead: ReadAhead::default(),
        };
        Parts { shared, engine: Arc::clone(&opened.engine) }
    }

    pub(crate) fn new(
        parts: Parts,
        writer: WriterHandle,
        membership: LoggedMembership,
        holds: LoggedHolds,
    ) -> Self {
        Self {
            shared: Arc::new(Mutex::new(parts.shared)),
            engine: parts.engine,
            writer,
            membership,
            holds,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues an operation and waits until it is durable.
    async fn durable(&self, op: impl FnOnce(crate::log::Done) -> Op) -> io::Result<()> {
        let (tx, rx) = oneshot::channel();
        // The receiver is dropped only when openraft has stopped.
        self.writer.send(op(Box::new(move |result| drop(tx.send(result))))).await?;
        rx.await
            .map_err(|_| io::Error::new(io::ErrorKind::BrokenPipe, "the log writer has stopped"))?
    }

    /// Reads `start..end`, stopping early once the payload exceeds `bytes_max`, which bounds the size of an append
    /// request.
    async fn read(&self, start: u64, end: u64, bytes_max: usize) -> io::Result<Vec<LogEntry>> {
        let (start, cache_first, mut cached) = {
            let shared = self.lock();
            // The writer removes purged entries lazily, so the engine may still have some.
            let start = start.max(shared.purged.map_or(0, |p| p.index + 1));
            // Only written entries are evicted, so with an empty cache the engine has everything.
            let first = shared.cache.first().unwrap_or(u64::MAX);
            (start, first, shared.cache.range(start, end).cloned().collect::<Vec<_>>())
        };

        // The cache holds the end of the log. Anything older comes from the engine.
        let mut out = Vec::new();
        let uncached_end = cache_first.min(end);
        if start < uncached_end {
            out = self.read_uncached(start, uncached_end, cache_first, bytes_max).await?;
            // If the read stopped early, adding the cached entries would leave a gap.
            if let Some(last) = out.last()
                && last.log_id.index + 1 < uncached_end
            {
                return Ok(out);
            }
        }
        out.append(&mut cached);

        let mut total_bytes = 0;
        let mut fitting = 0_usize;
        for entry in &out {
            total_bytes += entry_size(entry);
            if total_bytes > bytes_max {
                break;
            }
            fitting += 1;
        }
        // The first entry is returned even if it alone exceeds the limit. Otherwise replication could never pass it.
        out.truncate(fitting.max(1));
        Ok(out)
    }

    /// Reads `start..end` from the engine. A sequential read also prefetches entries up to `cache_first`, the index at
    /// which the cache begins.
    async fn read_uncached(
        &self,
        start: u64,
        end: u64,
        cache_first: u64,
        bytes_max: usize,
    ) -> io::Result<Vec<LogEntry>> {
        let generation = {
            let mut shared = self.lock();
            if let Some(entries) = shared.read_ahead.take(start, end) {
                return Ok(entries);
            }
            shared.read_ahead.generation
        };

        let engine = Arc::clone(&self.engine);
        let read = platform::spawn_blocking(move || {
            let wanted = read_engine(engine.as_ref(), start, end, bytes_max)?;
            // Reading ahead helps only after a long read that reached its end: the next read then starts there.
            let is_sequential = end - start >= SEQUENTIAL_MIN
                && wanted.last().is_some_and(|e| e.log_id.index + 1 == end);
            let more = if is_sequential {
                read_engine(engine.as_ref(), end, cache_first, READ_AHEAD_BYTES_MAX)?
            } else {
                Vec::new()
            };
            Ok::<_, io::Error>((wanted, more))
        });
        let (wanted, more) = read.await.map_err(io::Error::other)??;
        if !more.is_empty() {
            // The lock was not held during the read. `keep` drops the entries if the log was truncated or purged
            // meanwhile.
            self.lock().read_ahead.keep(more, generation);
        }
        Ok(wanted)
    }
}

/// Reads and decodes `start..end`, stopping after the entry that takes the payload above `bytes_max`.
fn read_engine(
    engine: &dyn LogEngine,
    start: u64,
    end: u64,
    bytes_max: usize,
) -> io::Result<Vec<LogEntry>> {
    let mut out = Vec::new();
    let mut total = 0;
    let mut fault = None;
    engine.range(start, end, &mut |key, frame| {
        let record = crate::log::decode(key, frame).map_err(|e| e.to_string());
        match record.and_then(entry) {
            Ok(entry) => {
                total += entry_size(&entry);
                out.push(entry);
                if total > bytes_max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            }
            Err(e) => {
                fault = Some(format!("log entry {key}: {e}"));
                ControlFlow::Break(())
            }
        }
    })?;
    match fault {
        Some(text) => Err(io::Error::new(io::ErrorKind::InvalidData, text)),
        None => Ok(out),
    }
}

fn entry(record: Record) -> Result<LogEntry, String> {
    let payload = match record.kind {
        RecordKind::Blank => LogPayload::Blank,
        RecordKind::Normal => LogPayload::Normal(Payload(record.payload)),
        RecordKind::Membership => {
            let m = proto::Membership::decode(record.payload).map_err(|e| e.to_string())?;
            LogPayload::Membership(m.try_into().map_err(|e: super::wire::WireError| e.to_string())?)
        }
    };
    Ok(LogEntry { log_id: log_id(record.position.term, record.position.index), payload })
}

fn record(entry: &LogEntry) -> Record {
    let (kind, payload) = match &entry.payload {
        EntryPayload::Blank => (RecordKind::Blank, Bytes::new()),
        EntryPayload::Normal(p) => (RecordKind::Normal, p.0.clone()),
        EntryPayload::Membership(m) => {
            (RecordKind::Membership, proto::Membership::from(m).encode_to_vec().into())
        }
    };
    Record { position: position(entry.log_id), kind, payload }
}

fn position(id: LogId) -> Position {
    Position { term: id.leader_id.term, index: id.index }
}

fn from_position(position: Position) -> LogId {
    log_id(position.term, position.index)
}

fn from_stored_vote(vote: StoredVote) -> Vote {
    Vote { leader_id: super::LeaderId::new(vote.term, vote.node), committed: vote.committed }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<LogEntry>> {
        let start = match range.start_bound() {
            Bound::Included(n) => *n,
            Bound::Excluded(n) => n + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(n) => n + 1,
            Bound::Excluded(n) => *n,
            Bound::Unbounded => u64::MAX,
        };
        if start >= end { Ok(Vec::new()) } else { self.read(start, end, usize::MAX).await }
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<LogEntry>> {
        if start >= end { Ok(Vec::new()) } else { self.read(start, end, READ_BYTES_MAX).await }
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.lock().vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let shared = self.lock();
        Ok(LogState { last_purged_log_id: shared.purged, last_log_id: shared.last })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let stored = StoredVote {
            term: vote.leader_id.term,
            node: vote.leader_id.voted_for,
            committed: vote.committed,
        };
        self.durable(|done| Op::Vote { vote: stored, done }).await?;
        self.lock().vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.lock().committed = committed;
        self.writer.send(Op::Committed(committed.map(position))).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = LogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let records = {
            let mut shared = self.lock();
            let mut records = Vec::new();
            for entry in entries {
                records.push(record(&entry));
                // The quorum lease voter must know of a membership or a hold before the entry is acknowledged.
                if matches!(entry.payload, EntryPayload::Membership(_)) {
                    self.membership.add(entry.log_id.index);
                }
                self.holds.observe(&entry);
                shared.last = Some(entry.log_id);
                shared.cache.push(entry);
            }
            shared.cache.trim(self.writer.written_end());
            records
        };
        let done = Box::new(move |result| callback.io_completed(result));
        self.writer.send(Op::Append { records, queued: Instant::now(), done }).await
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        {
            let mut shared = self.lock();
            shared.cache.truncate(last.map_or(0, |id| id.index + 1));
            shared.read_ahead.invalidate();
            if shared.last.map(|id| id.index) > last.map(|id| id.index) {
                shared.last = last;
            }
        }
        self.membership.truncate(last.map(|id| id.index));
        self.durable(|done| Op::Truncate { after: last.map(position), done }).await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        {
            let mut shared = self.lock();
            shared.purged = shared.purged.max(Some(upto));
            shared.last = shared.last.max(Some(upto));
            shared.cache.purge(upto.index);
            shared.read_ahead.invalidate();
        }
        // Do not wait for the flush: openraft blocks until this returns, and the queue keeps later writes in order.
        self.writer.send(Op::Purge { upto: position(upto), done: Box::new(drop) }).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::suite_tests::Fresh;
    use openraft::storage::RaftLogStorageExt as _;
    use openraft::testing::log::StoreBuilder as _;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn purged_entries_that_the_engine_still_has_are_not_read() {
        let (_dir, mut log, _machine) = Fresh.build().await.unwrap();
        let entries = [0, 1, 2, 3]
            .map(|index| LogEntry { log_id: log_id(1, index), payload: LogPayload::Blank });
        log.blocking_append(entries).await.unwrap();
        // The entries have left the cache, and the writer has not yet carried out the purge.
        log.lock().cache = Cache::default();
        log.lock().purged = Some(log_id(1, 1));

        let read = log.read(0, 4, usize::MAX).await.unwrap();
        let indexes: Vec<u64> = read.iter().map(|entry| entry.log_id.index).collect();
        assert_eq!(indexes, [2, 3]);
    }
}
