//! Proposal pipeline: the leader batches proposals into Raft, and other nodes forward theirs to the leader.
//!
//! A proposal may carry a request id (`client`). The state machine caches the reply for each id, and so applies a
//! repeated proposal only once. The cluster *level* is the version of the replicated format that all members support. A
//! result with `Revision(0)` is a refusal for which nothing was appended.

use super::level::{decode_exactly, level_too_low};
use super::{Committed, Inner, ProposeError, Role};
use crate::command::{Command, Entry, Refusal, Reply, RequestId};
use crate::metrics::add;
use crate::net::{Lane, was_never_sent};
use crate::raft::wire::proto;
use crate::raft::{Payload, TypeConfig};
use crate::span_under;
use futures::StreamExt as _;
use model::{NodeId, Revision};
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{ClientWriteError, Fatal};
use openraft::raft::{WriteOption, WriteResult};
use platform::Bug;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};
use tracing::Span;

/// Maximum outstanding proposals on this node.
pub(super) const OUTSTANDING_MAX: usize = 16_384;
/// Capacity of the local and forwarding queues.
pub(super) const QUEUE_MAX: usize = 4_096;
/// Maximum commands per batch, whether submitted to Raft or forwarded.
const BATCH_MAX: usize = 256;
/// Maximum size of an entry. It must fit in one message, so it is well below the limit in [`crate::net`].
const ENTRY_BYTES_MAX: usize = 16 << 20;
/// Maximum batches in flight. Proposals that arrive meanwhile form the next batch, so under load more of them share a
/// message, a flush and a state machine pass.
const BATCHES_IN_FLIGHT_MAX: usize = 2;
/// Upper bound on any proposal's timeout.
const DEADLINE_MAX: Duration = Duration::from_secs(60);
/// Delay before retrying after a node turned out not to be the leader.
const RETRY_PAUSE: Duration = Duration::from_millis(15);
/// Minimum timeout of one attempt.
const ATTEMPT_MIN: Duration = Duration::from_millis(500);

/// A queued proposal.
pub(crate) struct Pending {
    command: Command,
    client: Option<RequestId>,
    trace: Option<String>,
    deadline: Instant,
    responder: oneshot::Sender<Outcome>,
}

/// The result of one attempt.
#[derive(Clone, Debug)]
enum Outcome {
    Committed(Committed),
    /// Certainly not appended.
    NotLeader,
    /// May have been applied, or may be applied later.
    Unknown,
    Invalid(String),
    /// Not appended, and a retry will fail while this node is the leader.
    DiskFull,
    Stopped,
}

/// The sending ends of the batching tasks' queues.
#[derive(Clone)]
pub(crate) struct Queues {
    local: mpsc::Sender<Pending>,
    forward: mpsc::Sender<(NodeId, Pending)>,
    outstanding: Arc<Semaphore>,
}

/// The receiving ends of the queues.
pub(crate) struct QueueEnds {
    local: mpsc::Receiver<Pending>,
    forward: mpsc::Receiver<(NodeId, Pending)>,
}

pub(crate) fn queues() -> (Queues, QueueEnds) {
    let (local, local_end) = mpsc::channel(QUEUE_MAX);
    let (forward, forward_end) = mpsc::channel(QUEUE_MAX);
    let outstanding = Arc::new(Semaphore::new(OUTSTANDING_MAX));
    let ends = QueueEnds { local: local_end, forward: forward_end };
    (Queues { local, forward, outstanding }, ends)
}

impl Inner {
    /// Returns how long a call waits for a leader: long enough for an election.
    pub(super) fn leader_wait(&self) -> Duration {
        4 * self.timing.election_max
    }

    pub(super) fn no_leader(&self) -> ProposeError {
        ProposeError::NoLeader { retry_after: self.timing.election_max }
    }

    /// Waits until a leader is known.
    pub(super) async fn leader(&self, until: Instant) -> Option<NodeId> {
        let mut status = self.status.subscribe();
        let known = status.wait_for(|s| s.leader.is_some());
        let status = timeout_at(until, known).await.ok()?.ok()?;
        status.leader
    }

    /// Sends a command to the leader, which may be this node, and retries for as long as that is safe and `within` has
    /// not passed.
    pub(super) async fn propose(
        &self,
        command: Command,
        client: Option<RequestId>,
        trace: Option<String>,
        within: Duration,
    ) -> Result<Committed, ProposeError> {
        let start = Instant::now();
        let deadline = start + within.min(DEADLINE_MAX);
        add(&self.counters.proposals, 1);

        // Join the caller's trace. Proposals without one, such as session setups, are not traced.
        let trace = trace.or_else(|| crate::trace::parent_of(&Span::current()));
        let node = self.node.0;
        let span = span_under!(trace.as_deref(), "raft.propose", node, command = command.label());
        let trace = crate::trace::parent_of(&span).or(trace);

        let _slot = self.slot(deadline).await?;
        // A store of an old release has its level raised before any other write. The raise must not wait for itself.
        if !matches!(command, Command::RaiseLevel { .. }) {
            self.wait_for_oldest_level(deadline).await?;
        }
        // An older leader would drop the fields that it does not know, and report success. Only tests plant a bug: they
        // switch this check off to prove that they notice.
        if !self.has_level_for(&command, deadline).await? && !Bug::LevelUnchecked.is_planted() {
            return Ok(level_too_low());
        }

        // Without a leader, fail after the time of an election rather than at the deadline.
        let mut leader_deadline = deadline.min(start + self.leader_wait());
        let mut may_be_applied = false;
        let error = loop {
            let Some(leader) = self.leader(leader_deadline).await else {
                break self.no_leader();
            };
            let (responder, outcome) = oneshot::channel();
            // A request id makes a retry idempotent, so give up early on an unresponsive leader.
            let attempt_deadline = match client {
                Some(_) => deadline.min(Instant::now() + self.leader_wait().max(ATTEMPT_MIN)),
                None => deadline,
            };
            let command = command.clone();
            let pending = Pending {
                command,
                client,
                trace: trace.clone(),
                deadline: attempt_deadline,
                responder,
            };
            if let Err(error) = self.enqueue(leader, pending, deadline).await {
                break error;
            }

            let outcome = match timeout_at(attempt_deadline, outcome).await {
                Ok(Ok(outcome)) => outcome,
                Ok(Err(_)) | Err(_) => Outcome::Unknown,
            };
            match outcome {
                Outcome::Committed(committed) => {
                    self.counters.commit.record(start.elapsed());
                    return Ok(committed);
                }
                Outcome::Invalid(text) => {
                    let reply = Reply::Refused(Refusal::Invalid(text));
                    return Ok(Committed { revision: Revision(0), reply });
                }
                // Nothing was appended, so a retry is safe even without a request id.
                Outcome::NotLeader if Instant::now() < leader_deadline => {}
                Outcome::NotLeader => break self.no_leader(),
                Outcome::DiskFull => break ProposeError::DiskFull,
                Outcome::Stopped => break ProposeError::Stopped,
                Outcome::Unknown => {
                    // Without a request id, a retry could apply the command twice.
                    if client.is_none() || Instant::now() >= deadline {
                        return Err(ProposeError::Timeout);
                    }
                    // Only a leader can settle the outcome, so wait for one until the deadline.
                    may_be_applied = true;
                    leader_deadline = deadline;
                }
            }
            tokio::time::sleep_until(deadline.min(Instant::now() + RETRY_PAUSE)).await;
        };
        // `Timeout` tells the caller that the outcome is unknown, and the other errors that nothing was applied. So
        // once an attempt may have been applied, later failures must be reported as a timeout.
        Err(if may_be_applied { ProposeError::Timeout } else { error })
    }

    /// Waits for one of the [`OUTSTANDING_MAX`] permits, which the proposal holds until it ends.
    async fn slot(&self, deadline: Instant) -> Result<OwnedSemaphorePermit, ProposeError> {
        if self.stop.is_cancelled() {
            return Err(ProposeError::Stopped);
        }
        let slot = Arc::clone(&self.queues.outstanding).acquire_owned();
        match timeout_at(deadline, slot).await {
            Ok(Ok(slot)) => Ok(slot),
            Ok(Err(_)) => Err(ProposeError::Stopped),
            Err(_) => Err(self.overloaded()),
        }
    }

    fn overloaded(&self) -> ProposeError {
        add(&self.counters.overloaded, 1);
        ProposeError::Overloaded { retry_after: self.timing.heartbeat }
    }

    /// Queues a proposal for `leader`. Fails if the store has stopped, or the queue stays full until the deadline.
    async fn enqueue(
        &self,
        leader: NodeId,
        pending: Pending,
        deadline: Instant,
    ) -> Result<(), ProposeError> {
        let queued = if leader == self.node {
            timeout_at(deadline, self.queues.local.send(pending)).await.map(|r| r.is_ok())
        } else {
            add(&self.counters.forwarded, 1);
            let sent = self.queues.forward.send((leader, pending));
            timeout_at(deadline, sent).await.map(|r| r.is_ok())
        };
        match queued {
            Ok(true) => Ok(()),
            Ok(false) => Err(ProposeError::Stopped),
            Err(_) => Err(self.overloaded()),
        }
    }

    pub(super) fn leads(&self) -> bool {
        self.status.borrow().role == Role::Leader
    }

    /// Handles proposals forwarded by a peer. They are never forwarded again: a non-leader returns `NotLeader`.
    pub(crate) async fn serve_proposals(
        &self,
        request: proto::ProposeRequest,
    ) -> proto::ProposeReply {
        use proto::propose_result::Outcome as Out;
        // `deadline_ms` is a duration, so the clocks of the two nodes need not agree.
        let deadline =
            Instant::now() + Duration::from_millis(request.deadline_ms).min(DEADLINE_MAX);

        // Queue all proposals before waiting for any, so that they can share a batch. Each element is the receiver of a
        // queued proposal's outcome, or the response to a proposal that was not queued.
        let mut waiting = Vec::with_capacity(request.proposals.len());
        for proposal in request.proposals {
            let command = match decode_exactly(&proposal.command) {
                Ok(Some(command)) => command,
                // The sender is a newer build, and this build would drop fields of its command.
                Ok(None) => {
                    waiting.push(Err(Outcome::Committed(level_too_low()).into()));
                    continue;
                }
                Err(e) => {
                    waiting.push(Err(Out::Invalid(e.to_string())));
                    continue;
                }
            };
            let (responder, outcome) = oneshot::channel();
            let client = proposal.client.map(|c| RequestId::new(c.id, c.sequence));
            let pending = Pending { command, client, trace: proposal.trace, deadline, responder };
            let queued = timeout_at(deadline, self.queues.local.send(pending)).await;
            waiting.push(match queued {
                Ok(Ok(())) => Ok(outcome),
                // Nothing was appended, and `NotLeader` lets the sender retry.
                Ok(Err(_)) | Err(_) => Err(Out::NotLeader(true)),
            });
        }

        // The sender matches the results to its proposals by position.
        let mut results = Vec::with_capacity(waiting.len());
        for outcome in waiting {
            let outcome = match outcome {
                Ok(outcome) => match timeout_at(deadline, outcome).await {
                    Ok(Ok(outcome)) => outcome.into(),
                    // The proposal was queued, so it may have been appended.
                    Ok(Err(_)) | Err(_) => Out::Unknown(true),
                },
                Err(out) => out,
            };
            results.push(proto::ProposeResult { outcome: Some(outcome) });
        }
        proto::ProposeReply { results }
    }
}

impl From<Outcome> for proto::propose_result::Outcome {
    fn from(outcome: Outcome) -> Self {
        match outcome {
            Outcome::Committed(c) => Self::Committed(proto::Committed {
                revision: c.revision.0,
                reply: c.reply.encode(),
            }),
            Outcome::NotLeader => Self::NotLeader(true),
            Outcome::Unknown | Outcome::Stopped => Self::Unknown(true),
            Outcome::Invalid(text) => Self::Invalid(text),
            Outcome::DiskFull => Self::DiskFull(true),
        }
    }
}

impl From<proto::ProposeResult> for Outcome {
    fn from(result: proto::ProposeResult) -> Self {
        use proto::propose_result::Outcome as Out;
        match result.outcome {
            Some(Out::Committed(c)) => match Reply::decode(&c.reply) {
                Ok(reply) => Self::Committed(Committed { revision: Revision(c.revision), reply }),
                Err(e) => {
                    tracing::error!(error = %e, "cannot decode the leader's reply");
                    Self::Unknown
                }
            },
            Some(Out::NotLeader(_)) => Self::NotLeader,
            Some(Out::Invalid(text)) => Self::Invalid(text),
            Some(Out::DiskFull(_)) => Self::DiskFull,
            Some(Out::Unknown(_)) | None => Self::Unknown,
        }
    }
}

fn respond_all(pending: Vec<Pending>, outcome: &Outcome) {
    for p in pending {
        // The caller may have gone away.
        drop(p.responder.send(outcome.clone()));
    }
}

/// Waits for an in-flight slot and returns the proposals queued by then, or `None` when the store stops.
async fn next_batch(
    inner: &Inner,
    queue: &mut mpsc::Receiver<Pending>,
    slots: &Arc<Semaphore>,
) -> Option<(Vec<Pending>, OwnedSemaphorePermit)> {
    let mut batch = Vec::with_capacity(BATCH_MAX);
    loop {
        let next = async {
            let slot = Arc::clone(slots).acquire_owned().await.ok()?;
            let received = queue.recv_many(&mut batch, BATCH_MAX).await;
            // Only a closed queue returns nothing.
            if received == 0 { None } else { Some(slot) }
        };
        let slot = tokio::select! {
            // Prefer this branch, so that dequeued proposals get a reply.
            biased;
            slot = next => slot?,
            () = inner.stop.cancelled() => return None,
        };
        // Skip the proposals whose callers no longer wait.
        let now = Instant::now();
        batch.retain(|p| p.deadline > now && !p.responder.is_closed());
        if !batch.is_empty() {
            return Some((batch, slot));
        }
    }
}

async fn drain_queue(mut queue: mpsc::Receiver<Pending>) {
    queue.close();
    while let Some(p) = queue.recv().await {
        drop(p.responder.send(Outcome::Stopped));
    }
}

/// Timestamps local proposals and submits them to Raft until the store stops.
pub(super) async fn run_local(inner: Arc<Inner>, mut queue: mpsc::Receiver<Pending>) {
    let slots = Arc::new(Semaphore::new(BATCHES_IN_FLIGHT_MAX));
    while let Some((batch, slot)) = next_batch(&inner, &mut queue, &slots).await {
        if inner.leads() {
            write_batch(&inner, batch, slot).await;
        } else {
            respond_all(batch, &Outcome::NotLeader);
        }
    }
    drain_queue(queue).await;
}

/// Returns the outcome for a command that must not be appended because some member could not decode it.
fn reject_undecodable(inner: &Inner, command: &Command) -> Option<Outcome> {
    if let Command::Documents(batch) = command
        && batch.also.iter().any(|also| matches!(also, Command::Documents(_)))
    {
        return Some(Outcome::Invalid("document batches cannot be nested".to_owned()));
    }
    if command.fits_level(inner.level()) {
        return None;
    }
    let metrics = inner.raft().metrics();
    let metrics = metrics.borrow_watched();
    // A new leader may not have applied the entry that raised the level yet.
    let is_caught_up =
        metrics.last_applied.is_some_and(|id| id.leader_id.term == metrics.current_term);
    if !is_caught_up {
        return Some(Outcome::NotLeader);
    }
    Some(Outcome::Committed(level_too_low()))
}

/// Submits a batch to Raft. A task sends the outcomes, and holds the in-flight `slot` until it has sent them all.
async fn write_batch(inner: &Inner, batch: Vec<Pending>, slot: OwnedSemaphorePermit) {
    // `apply` reads no clock: each entry carries the cluster time, by which leases expire. A node that has just started
    // first learns that time from its peers, so that its own wrong clock cannot expire them.
    inner.ensure_time_known().await;
    let at = inner.published.clock.stamp((inner.clock)(), Instant::now());

    let mut entries = Vec::with_capacity(batch.len());
    let mut responders = Vec::with_capacity(batch.len());
    let disk_problem = inner.snapshots.disk_problem();
    for Pending { command, client, trace, responder, .. } in batch {
        // A failed log write would stop this node, so refuse the command before it is appended. A disk that is only
        // short of space still takes the commands that keep subscribers online and let groups fail over.
        if let Some(problem) = disk_problem
            && problem.blocks(&command)
        {
            drop(responder.send(Outcome::DiskFull));
            continue;
        }
        if let Some(outcome) = reject_undecodable(inner, &command) {
            drop(responder.send(outcome));
            continue;
        }

        let node = inner.node.0;
        let label = command.label();
        let span = span_under!(trace.as_deref(), "raft.replicate", node, command = label);
        let trace = crate::trace::parent_of(&span).or(trace);
        let entry = Entry { at, client, trace, command }.encode();
        if entry.len() > ENTRY_BYTES_MAX {
            let why = format!("an entry has at most {ENTRY_BYTES_MAX} bytes");
            drop(responder.send(Outcome::Invalid(why)));
            continue;
        }
        // Once committed, an entry that cannot be decoded would stop every node at each start.
        if let Err(e) = Entry::decode(&entry) {
            drop(responder.send(Outcome::Invalid(e.to_string())));
            continue;
        }
        entries.push(Payload(entry.into()));
        responders.push((responder, span));
    }
    if entries.is_empty() {
        return;
    }

    match inner.raft().client_write_many(entries, WriteOption::default()).await {
        Ok(results) => {
            // The stream ends early if Raft stops, and must not be polled again for the remaining proposals.
            let mut results = results.fuse();
            tokio::spawn(async move {
                for (responder, span) in responders {
                    drop(responder.send(outcome(results.next().await)));
                    drop(span);
                }
                drop(slot);
            });
        }
        // Raft may have accepted the batch before it stopped, so the outcome is unknown.
        Err(_) => {
            for (responder, _) in responders {
                drop(responder.send(Outcome::Unknown));
            }
        }
    }
}

fn outcome(result: Option<Result<WriteResult<TypeConfig>, Fatal<TypeConfig>>>) -> Outcome {
    match result {
        Some(Ok(Ok(written))) => match written.response.0 {
            Some(reply) => {
                Outcome::Committed(Committed { revision: Revision(written.log_id.index), reply })
            }
            None => Outcome::Unknown,
        },
        Some(Ok(Err(ClientWriteError::ForwardToLeader(_)))) => Outcome::NotLeader,
        // A discarded entry may still be committed by another leader.
        Some(Ok(Err(
            ClientWriteError::LogEntryDiscarded(_)
            | ClientWriteError::ChangeMembershipError(_)
            | ClientWriteError::PreconditionFailed(_),
        )))
        | Some(Err(_))
        | None => Outcome::Unknown,
    }
}

/// Forwards proposals until the store stops. Each leader has its own queue, so that an unresponsive previous leader
/// blocks nothing.
pub(super) async fn run_forward(inner: Arc<Inner>, mut queue: mpsc::Receiver<(NodeId, Pending)>) {
    let mut tasks = JoinSet::new();
    let mut lanes: BTreeMap<NodeId, mpsc::Sender<Pending>> = BTreeMap::new();
    loop {
        let next = tokio::select! {
            () = inner.stop.cancelled() => break,
            next = queue.recv() => next,
        };
        let Some((leader, pending)) = next else { break };
        let lane = lanes.entry(leader).or_insert_with(|| {
            let (lane, ends) = mpsc::channel(OUTSTANDING_MAX);
            tasks.spawn(run_lane(Arc::clone(&inner), leader, ends));
            lane
        });
        // The queue fits all outstanding proposals and lives as long as the store. If this fails anyway, nothing was
        // sent.
        if let Err(TrySendError::Full(p) | TrySendError::Closed(p)) = lane.try_send(pending) {
            drop(p.responder.send(Outcome::NotLeader));
        }
    }

    queue.close();
    while let Some((_, p)) = queue.recv().await {
        drop(p.responder.send(Outcome::Stopped));
    }
    while tasks.join_next().await.is_some() {}
}

/// Forwards the proposals for one leader in batches, until the store stops.
async fn run_lane(inner: Arc<Inner>, leader: NodeId, mut queue: mpsc::Receiver<Pending>) {
    let slots = Arc::new(Semaphore::new(BATCHES_IN_FLIGHT_MAX));
    while let Some((batch, slot)) = next_batch(&inner, &mut queue, &slots).await {
        let inner = Arc::clone(&inner);
        tokio::spawn(async move {
            forward(&inner, leader, batch).await;
            drop(slot);
        });
    }
    drain_queue(queue).await;
}

/// Sends one batch to the leader, and passes each outcome to its proposal's caller.
async fn forward(inner: &Inner, leader: NodeId, pending: Vec<Pending>) {
    let now = Instant::now();
    // The request lasts until the latest deadline in the batch. Each caller enforces its own in `propose`.
    let deadline = pending.iter().map(|p| p.deadline).max().unwrap_or(now);
    let within = deadline.saturating_duration_since(now);
    let proposals = pending
        .iter()
        .map(|p| proto::Proposal {
            command: p.command.encode(),
            client: p.client.map(|r| proto::Client { id: r.client, sequence: r.sequence }),
            trace: p.trace.clone(),
        })
        .collect();
    let deadline_ms = u64::try_from(within.as_millis()).unwrap_or(u64::MAX);

    // `Lane::Forward` keeps the request apart from Raft's own messages. Without a client nothing was sent, so
    // `NotLeader` lets the callers retry.
    let Ok(mut client) = inner.client(leader, Lane::Forward) else {
        return respond_all(pending, &Outcome::NotLeader);
    };
    let call = client.propose(proto::ProposeRequest { proposals, deadline_ms });
    match tokio::time::timeout(within, call).await {
        Ok(Ok(reply)) => {
            // The results are in the order of the proposals. A proposal without one may still have been applied.
            let mut results = reply.into_inner().results.into_iter();
            for p in pending {
                let outcome = results.next().map_or(Outcome::Unknown, Into::into);
                drop(p.responder.send(outcome));
            }
        }
        Ok(Err(status)) => {
            tracing::debug!(%leader, reason = status.message(), "forwarding failed");
            // `NotLeader` allows a retry, which is safe only if the leader's Raft never saw the batch.
            let outcome =
                if was_never_sent(&status) { Outcome::NotLeader } else { Outcome::Unknown };
            respond_all(pending, &outcome);
        }
        // The leader may have appended the batch although its response is late.
        Err(_) => respond_all(pending, &Outcome::Unknown),
    }
}

impl QueueEnds {
    pub(super) fn split(self) -> (mpsc::Receiver<Pending>, mpsc::Receiver<(NodeId, Pending)>) {
        (self.local, self.forward)
    }
}
