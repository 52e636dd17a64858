//! The log writer thread.
//!
//! It implements group commit: it drains the queue, writes everything, flushes once, and then runs the callbacks.
//! Votes, appends, truncations and purges share one queue because Raft needs them in order. After a failed write or
//! flush the disk contents cannot be trusted, so the thread reports the error once and fails all later operations.
//!
//! The *mark* is the last acknowledged entry and vote. It is kept in a file outside the engine, so that the next start
//! detects a log that has lost its tail. A *purge* drops old entries that a snapshot covers; they are removed from the
//! engine in small steps between the batches.

use super::mark::{Mark, MarkFile};
use super::verify::{
    KEY_COMMITTED, KEY_PROBE, KEY_PURGED, KEY_VOTE, Opened, encode_position, encode_vote,
};
use super::{LogEngine, Position, Record, StoredVote, frame};
use crate::metrics::{Counters, add};
use futures::FutureExt as _;
use platform::Bug;
use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

/// Queue capacity. Raft blocks while the queue is full.
const QUEUE_MAX: usize = 1024;
/// Maximum operations per flush.
const COALESCE_MAX: usize = 512;
/// Purged entries removed per step. Concurrent writes wait for one step.
const REMOVALS_AT_ONCE: u64 = 256;

/// Callback that runs once the operation is durable or has failed.
pub(crate) type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// A write operation.
pub(crate) enum Op {
    Append {
        records: Vec<Record>,
        queued: Instant,
        done: Done,
    },
    Vote {
        vote: StoredVote,
        done: Done,
    },
    /// The commit index, a hint that speeds up restarts. It becomes durable with the next flush.
    Committed(Option<Position>),
    Truncate {
        after: Option<Position>,
        done: Done,
    },
    Purge {
        upto: Position,
        done: Done,
    },
    /// A small write and flush that measures disk latency while the log is idle.
    Probe,
}

/// Handle for sending operations to the writer thread.
#[derive(Clone)]
pub(crate) struct WriterHandle {
    queue: mpsc::Sender<Op>,
    written: Arc<AtomicU64>,
}

impl WriterHandle {
    pub(crate) async fn send(&self, op: Op) -> io::Result<()> {
        let sent = self.queue.send(op).await;
        sent.map_err(|_| io::Error::new(io::ErrorKind::BrokenPipe, "the log writer has stopped"))
    }

    /// Returns one past the highest index that can be read from the engine.
    pub(crate) fn written_end(&self) -> u64 {
        self.written.load(Ordering::Acquire)
    }
}

/// The running writer thread.
pub(crate) struct Writer {
    /// Signalled when the thread has closed the log.
    ended: oneshot::Receiver<()>,
    /// Weak, so that the thread exits when the last handle is dropped.
    probes: mpsc::WeakSender<Op>,
}

impl Writer {
    /// Starts the thread. `failed` is called once, with the reason, if a write fails.
    pub(crate) fn start(
        opened: Opened,
        counters: Arc<Counters>,
        failed: Box<dyn FnOnce(String) + Send>,
    ) -> io::Result<(Self, WriterHandle)> {
        let (queue, ops) = mpsc::channel(QUEUE_MAX);
        let probes = queue.downgrade();
        let written = Arc::new(AtomicU64::new(opened.last.map_or(0, |p| p.index + 1)));
        let handle = WriterHandle { queue, written: Arc::clone(&written) };
        let mark = Mark { last: opened.last, vote: opened.vote };
        let state = State {
            engine: opened.engine,
            mark_file: opened.mark_file,
            mark,
            marked: opened.mark,
            written,
            counters,
            probes: 0,
            purge_target: 0,
            removed: opened.purged.map_or(0, |p| p.index + 1),
            has_written: false,
        };
        let (end, ended) = oneshot::channel();
        platform::spawn_thread("raft-log", async move {
            state.run(ops, failed).await;
            // Nobody may be waiting.
            let _ = end.send(());
        })?;
        Ok((Self { ended, probes }, handle))
    }

    /// Queues a disk probe without blocking. A full queue needs no probe.
    pub(crate) fn probe(&self) {
        if let Some(queue) = self.probes.upgrade() {
            let _ = queue.try_send(Op::Probe);
        }
    }

    /// Waits for the thread to write its queue and exit. All handles must have been dropped.
    pub(crate) async fn join(self) {
        if self.ended.await.is_err() {
            tracing::error!("the log writer panicked");
        }
    }
}

struct State {
    engine: Arc<dyn LogEngine>,
    mark_file: MarkFile,
    /// The current end of the log and the current vote.
    mark: Mark,
    /// The contents of the mark file.
    marked: Mark,
    written: Arc<AtomicU64>,
    counters: Arc<Counters>,
    probes: u64,
    /// Entries below this index are logically purged.
    purge_target: u64,
    /// Entries below this index have also been removed from the engine.
    removed: u64,
    /// Whether the previous step wrote a batch rather than removing purged entries.
    has_written: bool,
}

impl State {
    /// Writes batches and runs their callbacks until all handles are dropped.
    async fn run(mut self, mut ops: mpsc::Receiver<Op>, failed: Box<dyn FnOnce(String) + Send>) {
        // The first failure takes the callback.
        let mut on_failure = Some(failed);
        while let Some(batch) = self.next_batch(&mut ops).await {
            let has_failed = on_failure.is_none();
            if has_failed {
                // The disk cannot be trusted any more, so an unfinished purge is abandoned too.
                self.purge_target = self.removed;
                fail_batch(batch);
                continue;
            }

            let mut callbacks = Vec::with_capacity(batch.len());
            // The disk's health report shows how long a write has been unfinished, and takes its latency only from
            // batches that were flushed.
            self.counters.disk.begin(Instant::now());
            // The engine may panic on a failing disk. Treat that like an I/O error.
            let written = AssertUnwindSafe(async {
                // An empty batch means that a purge step is due, which needs no flush.
                if batch.is_empty() {
                    self.remove_purged().map(|()| false)
                } else {
                    self.write(batch, &mut callbacks).await
                }
            });
            let result = written.catch_unwind().await;
            let result =
                result.unwrap_or_else(|_| Err(io::Error::other("the storage engine panicked")));
            let was_flushed = matches!(result, Ok(true));
            self.counters.disk.end(Instant::now(), was_flushed);

            if let Err(e) = &result
                && let Some(failed) = on_failure.take()
            {
                failed(format!(
                    "the Raft log cannot be written: {e}. Check the disk that holds the data directory \
                     (free space, kernel log); the node recovers by itself once it accepts writes"
                ));
            }
            for done in callbacks {
                done(copy_result(&result));
            }
        }
    }

    /// Returns the next batch to write, an empty batch if a purge step is due, or `None` on shutdown.
    async fn next_batch(&mut self, ops: &mut mpsc::Receiver<Op>) -> Option<Vec<Op>> {
        let mut batch = Vec::new();
        let is_purging = self.removed < self.purge_target;
        if !is_purging {
            batch.push(ops.recv().await?);
        } else if std::mem::take(&mut self.has_written) {
            // Alternate with writes, or a busy log would never finish the purge.
            return Some(batch);
        }
        while batch.len() < COALESCE_MAX {
            match ops.try_recv() {
                Ok(op) => batch.push(op),
                Err(mpsc::error::TryRecvError::Empty) => break,
                // The rest of the purge is done on the next open.
                Err(mpsc::error::TryRecvError::Disconnected) if batch.is_empty() => return None,
                Err(mpsc::error::TryRecvError::Disconnected) => break,
            }
        }
        self.has_written = !batch.is_empty();
        Some(batch)
    }

    /// Writes a batch and returns whether it was flushed.
    async fn write(&mut self, batch: Vec<Op>, callbacks: &mut Vec<Done>) -> io::Result<bool> {
        let mut outcome = Ok(());
        let mut voted = false;
        let mut probed = false;
        for op in batch {
            // After a failure, skip the remaining writes but still collect their callbacks.
            outcome = match op {
                Op::Append { records, queued, done } => {
                    callbacks.push(done);
                    outcome.and_then(|()| self.append(&records, queued))
                }
                Op::Vote { vote, done } => {
                    callbacks.push(done);
                    voted = true;
                    outcome.and_then(|()| {
                        self.mark.vote = Some(vote);
                        self.engine.meta_put(KEY_VOTE, &encode_vote(vote))
                    })
                }
                Op::Committed(Some(p)) => {
                    outcome.and_then(|()| self.engine.meta_put(KEY_COMMITTED, &encode_position(p)))
                }
                // Nothing is known to be committed, so there is no hint to store.
                Op::Committed(None) => outcome,
                Op::Probe => {
                    probed = true;
                    outcome.and_then(|()| {
                        self.probes += 1;
                        self.engine.meta_put(KEY_PROBE, &self.probes.to_le_bytes())
                    })
                }
                Op::Truncate { after, done } => {
                    callbacks.push(done);
                    outcome.and_then(|()| self.truncate(after))
                }
                Op::Purge { upto, done } => {
                    callbacks.push(done);
                    outcome.and_then(|()| self.purge(upto))
                }
            };
        }
        outcome?;

        // Every operation with a callback must be durable, and a probe exists to time a flush. A commit index alone
        // waits for the next flush.
        let flush = probed || !callbacks.is_empty();
        if flush {
            // Only a simulation plants this bug, to prove that its checks find it.
            if Bug::AckBeforeSync.is_planted() {
                for done in callbacks.drain(..) {
                    done(Ok(()));
                }
            }
            let start = Instant::now();
            // This waits only in a simulation, whose disk does not block.
            platform::disk_latency().await;
            self.engine.flush()?;
            self.counters.flush.record(start.elapsed());
            add(&self.counters.flushes, 1);
            // The mark follows the flush, so that it is never ahead of the disk. It is synced only for a vote, which
            // spares appends a second sync. A mark that lags behind the appends is still a valid lower bound.
            self.write_mark(voted)?;
        }
        Ok(flush)
    }

    /// Removes the next few purged entries from the engine.
    fn remove_purged(&mut self) -> io::Result<()> {
        let end = self.purge_target.min(self.removed + REMOVALS_AT_ONCE);
        if self.removed < end {
            self.engine.purge(end - 1)?;
            self.removed = end;
        }
        Ok(())
    }

    fn append(&mut self, records: &[Record], queued: Instant) -> io::Result<()> {
        let Some(last) = records.last() else { return Ok(()) };
        let frames: Vec<_> = records.iter().map(|r| (r.position.index, frame::encode(r))).collect();
        self.engine.append_batch(&frames)?;
        self.mark.last = Some(last.position);
        self.written.store(last.position.index + 1, Ordering::Release);
        let bytes: usize = records.iter().map(|r| r.payload.len()).sum();
        add(&self.counters.entries_appended, u64::try_from(records.len()).unwrap_or(u64::MAX));
        add(&self.counters.bytes_appended, u64::try_from(bytes).unwrap_or(u64::MAX));
        self.counters.append.record(queued.elapsed());
        Ok(())
    }

    fn truncate(&mut self, after: Option<Position>) -> io::Result<()> {
        let from = after.map_or(0, |p| p.index + 1);
        // Lower the mark before removing the entries, which were never committed. Start from the mark on disk, because
        // earlier writes of this batch are not flushed yet.
        self.mark.last = self.mark.last.min(after);
        let kept = Mark { last: self.marked.last.min(after), vote: self.marked.vote };
        if kept != self.marked {
            self.mark_file.write(&kept, true)?;
            self.marked = kept;
        }
        self.written.fetch_min(from, Ordering::AcqRel);
        self.engine.truncate(from)
    }

    fn purge(&mut self, upto: Position) -> io::Result<()> {
        self.engine.meta_put(KEY_PURGED, &encode_position(upto))?;
        // Defer the removal: it may cover 20,000 entries and must not block Raft.
        let end = self.written.load(Ordering::Acquire).min(upto.index + 1);
        self.purge_target = self.purge_target.max(end);
        self.mark.last = self.mark.last.max(Some(upto));
        self.written.fetch_max(upto.index + 1, Ordering::AcqRel);
        Ok(())
    }

    fn write_mark(&mut self, durable: bool) -> io::Result<()> {
        if self.mark != self.marked {
            self.mark_file.write(&self.mark, durable)?;
            self.marked = self.mark;
        }
        Ok(())
    }
}

fn fail_batch(batch: Vec<Op>) {
    for op in batch {
        match op {
            Op::Append { done, .. }
            | Op::Vote { done, .. }
            | Op::Truncate { done, .. }
            | Op::Purge { done, .. } => {
                done(Err(io::Error::other("an earlier write of the raft log failed")));
            }
            Op::Committed(_) | Op::Probe => {}
        }
    }
}

/// Copies a batch's result for one of its callbacks. `io::Error` cannot be cloned.
fn copy_result(result: &io::Result<bool>) -> io::Result<()> {
    match result {
        Ok(_) => Ok(()),
        Err(e) => Err(io::Error::new(e.kind(), e.to_string())),
    }
}
