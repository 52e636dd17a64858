//! Batches this node's session changes into Raft proposals.
//!
//! A group's changes within one millisecond share an entry, and entries are pipelined. Each entry carries a client
//! sequence number, so a retry after a timeout or a leader change is applied only once.
//!
//! A group's *epoch* grows with each change of its active node. The state machine refuses a batch from an earlier
//! epoch, so a node that has lost the group cannot change its sessions.

use context::{clock, supervisor};
use model::{Epoch, GroupId, NodeId};
use raft_store::{
    Command, OpReply, ProposeError, Reply, RequestId, SessionBatch, SessionOp, Store,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tracing::{debug, warn};

/// Queue capacity. The access task sheds new subscribers as the queue fills.
const QUEUE_MAX: usize = 4096;
/// Maximum changes per entry.
const BATCH_MAX: usize = 256;
/// How long the first change of a batch waits for others.
const LINGER: Duration = Duration::from_millis(1);
/// Maximum entries in flight.
const IN_FLIGHT_MAX: usize = 16;
/// Timeout of one attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(600);
/// Timeout of all attempts together.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay between attempts. An election takes a few of these.
const RETRY_DELAY: Duration = Duration::from_millis(25);

struct Item {
    epoch: Epoch,
    op: SessionOp,
    done: oneshot::Sender<OpOutcome>,
}

/// The outcome of one proposed change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpOutcome {
    /// The state machine's reply.
    Committed(OpReply),
    /// No reply arrived in time. The change may or may not have been applied.
    Unknown,
}

/// A client identity for deduplicating proposals. The state machine remembers the latest commands of a few thousand
/// clients, so a new client per command would evict all others.
#[derive(Debug)]
pub struct LogClient {
    id: u64,
    next: AtomicU64,
}

impl Default for LogClient {
    fn default() -> Self {
        Self::new()
    }
}

impl LogClient {
    /// Creates a client with a random ID.
    pub fn new() -> Self {
        Self { id: rand::random(), next: AtomicU64::new(1) }
    }

    /// Returns the ID for the next command.
    pub fn next_request(&self) -> RequestId {
        RequestId::new(self.id, self.next.fetch_add(1, Ordering::Relaxed))
    }
}

/// The proposal queue of one group.
#[derive(Clone)]
pub struct Proposer {
    queue: mpsc::Sender<Item>,
}

impl Proposer {
    /// Starts the batching task of one group.
    #[must_use]
    pub fn start(store: Store, me: NodeId, group: GroupId) -> Self {
        let (queue, inbox) = mpsc::channel(QUEUE_MAX);
        supervisor::spawn_vital(batch(store, me, group, inbox));
        Self { queue }
    }

    /// Queues a change. Returns `None` if the queue is full.
    pub fn propose(&self, epoch: Epoch, op: SessionOp) -> Option<oneshot::Receiver<OpOutcome>> {
        let (done, outcome) = oneshot::channel();
        self.queue.try_send(Item { epoch, op, done }).ok()?;
        Some(outcome)
    }

    /// Returns the queue level in percent, used to hold back PADOs and OFFERs.
    #[must_use]
    pub fn load_percent(&self) -> usize {
        (QUEUE_MAX - self.queue.capacity()) * 100 / QUEUE_MAX
    }
}

/// Collects queued changes into batches, and proposes each batch in a task of its own.
async fn batch(store: Store, me: NodeId, group: GroupId, mut inbox: mpsc::Receiver<Item>) {
    let client = LogClient::new();
    let in_flight = Arc::new(Semaphore::new(IN_FLIGHT_MAX));
    // A batch carries one epoch, so a change of another epoch is held back to start the next batch.
    let mut held: Option<Item> = None;
    loop {
        let first = match held.take() {
            Some(item) => item,
            None => match inbox.recv().await {
                Some(item) => item,
                // Every `Proposer` has been dropped.
                None => return,
            },
        };
        let epoch = first.epoch;
        let mut items = vec![first];
        let close_at = clock::now() + LINGER;
        while items.len() < BATCH_MAX {
            let next = tokio::select! {
                // Take what is already queued even after the deadline, so that a backlog fills its batches.
                biased;
                item = inbox.recv() => item,
                () = clock::until(Some(close_at)) => None,
            };
            match next {
                Some(item) if item.epoch == epoch => items.push(item),
                Some(item) => {
                    held = Some(item);
                    break;
                }
                None => break,
            }
        }

        // While all permits are taken, the queue fills, which makes the access task shed new subscribers.
        let Ok(permit) = in_flight.clone().acquire_owned().await else { return };
        let store = store.clone();
        // All retries of this batch use the same request ID.
        let request_id = client.next_request();
        tokio::spawn(async move {
            let (ops, waiters): (Vec<_>, Vec<_>) =
                items.into_iter().map(|i| (i.op, i.done)).unzip();
            let batch = SessionBatch { group, node: me, epoch, ops };
            deliver(commit(&store, batch, request_id).await, waiters);
            drop(permit);
        });
    }
}

/// Proposes a batch, retrying until it is committed or times out.
async fn commit(store: &Store, batch: SessionBatch, client: RequestId) -> Option<Reply> {
    let deadline = clock::now() + TOTAL_TIMEOUT;
    let command = Command::Sessions(batch);
    loop {
        match store.propose_as(command.clone(), client, None, ATTEMPT_TIMEOUT).await {
            Ok(committed) => return Some(committed.reply),
            Err(ProposeError::Stopped) => return None,
            Err(error) if clock::now() >= deadline => {
                warn!(%error, "proposal of session changes timed out");
                return None;
            }
            Err(error) => debug!(%error, "retrying a proposal of session changes"),
        }
        clock::until(Some(clock::now() + RETRY_DELAY)).await;
    }
}

fn deliver(reply: Option<Reply>, waiters: Vec<oneshot::Sender<OpOutcome>>) {
    match reply {
        Some(Reply::Sessions(replies)) => {
            for (done, reply) in waiters.into_iter().zip(replies) {
                let _ = done.send(OpOutcome::Committed(reply));
            }
        }
        Some(Reply::Refused(refusal)) => {
            for done in waiters {
                let _ = done.send(OpOutcome::Committed(OpReply::Refused(refusal.clone())));
            }
        }
        Some(Reply::Done | Reply::Acquired { .. } | Reply::NodeId(_) | Reply::Documents { .. })
        | None => {
            for done in waiters {
                let _ = done.send(OpOutcome::Unknown);
            }
        }
    }
}
