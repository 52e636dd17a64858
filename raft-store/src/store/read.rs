//! Linearizable reads (ReadIndex): get the commit index from the leader, then wait until it is applied locally.

use super::{Inner, ProposeError, Role};
use crate::net::Lane;
use crate::raft::wire::proto;
use model::{NodeId, Revision};
use openraft::ReadPolicy;
use openraft::errors::{LinearizableReadError, RaftError};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

/// Maximum reads that share one ReadIndex round.
const SHARED_MAX: usize = 1024;
/// Maximum queued reads.
pub(super) const QUEUE_MAX: usize = 4096;
/// Timeout for a read.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// Delay before retrying with the leader.
const RETRY_PAUSE: Duration = Duration::from_millis(15);

/// A queued read.
pub(crate) struct ReadRequest {
    /// Set for a forwarded read, which only a leader may serve.
    local_only: bool,
    responder: oneshot::Sender<Result<u64, ReadError>>,
}

#[derive(Clone, Copy, Debug)]
enum ReadError {
    NotLeader,
    Stopped,
}

impl Inner {
    /// Waits until this node has applied everything that was committed before the call, and returns its revision.
    pub(super) async fn read_index(&self) -> Result<Revision, ProposeError> {
        let start = Instant::now();
        let deadline = start + READ_TIMEOUT;
        // Without a leader, fail after the time of an election rather than at the deadline.
        let leader_deadline = start + self.leader_wait();
        let index = loop {
            if self.stop.is_cancelled() {
                return Err(ProposeError::Stopped);
            }
            if self.leader(leader_deadline).await.is_none() {
                return Err(self.no_leader());
            }
            match self.request_index(false, deadline).await {
                Some(Ok(index)) => break index,
                Some(Err(ReadError::Stopped)) => return Err(ProposeError::Stopped),
                // The known leader is outdated, unreachable or without a quorum. An election may soon replace it.
                Some(Err(ReadError::NotLeader)) if Instant::now() < leader_deadline => {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                Some(Err(ReadError::NotLeader)) => return Err(self.no_leader()),
                // No leader has confirmed an index by the deadline. A read has no side effects, so unlike a proposal it
                // leaves no unknown outcome to report.
                None => return Err(self.no_leader()),
            }
        };

        // A revision is a log index. This node's state may lag behind the leader's commit index.
        let revision = Revision(index);
        let mut applied = self.published.applied.subscribe();
        let reached = applied.wait_for(|at| *at >= revision);
        match timeout_at(deadline, reached).await {
            Ok(Ok(at)) => Ok(*at),
            Ok(Err(_)) => Err(ProposeError::Stopped),
            Err(_) => Err(ProposeError::Timeout),
        }
    }

    /// Queues a read and waits for the leader's commit index. Returns `None` at the deadline.
    async fn request_index(
        &self,
        local_only: bool,
        deadline: Instant,
    ) -> Option<Result<u64, ReadError>> {
        let (responder, index) = oneshot::channel();
        let request = ReadRequest { local_only, responder };
        match timeout_at(deadline, self.reads.send(request)).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) => return Some(Err(ReadError::Stopped)),
            Err(_) => return None,
        }
        match timeout_at(deadline, index).await {
            Ok(Ok(index)) => Some(index),
            Ok(Err(_)) => Some(Err(ReadError::Stopped)),
            Err(_) => None,
        }
    }

    pub(crate) async fn serve_read_index(&self) -> proto::ReadIndexReply {
        use proto::read_index_reply::Outcome;
        let outcome = match self.request_index(true, Instant::now() + READ_TIMEOUT).await {
            Some(Ok(index)) => Outcome::Index(index),
            Some(Err(_)) | None => Outcome::NotLeader(true),
        };
        proto::ReadIndexReply { outcome: Some(outcome) }
    }

    /// Returns the timeout for one round trip to a quorum or the leader.
    pub(super) fn round_timeout(&self) -> Duration {
        (2 * self.timing.election_max).max(Duration::from_millis(300))
    }

    async fn leader_index(&self) -> Result<u64, ReadError> {
        let raft = self.raft();
        let quorum = raft.get_read_linearizer(ReadPolicy::ReadIndex);
        match timeout(self.round_timeout(), quorum).await {
            Ok(Ok(linearizer)) => Ok(linearizer.read_log_id().index()),
            Ok(Err(RaftError::APIError(
                LinearizableReadError::ForwardToLeader(_)
                | LinearizableReadError::QuorumNotEnough(_),
            )))
            | Err(_) => Err(ReadError::NotLeader),
            Ok(Err(RaftError::Fatal(_))) => Err(ReadError::Stopped),
        }
    }

    async fn remote_index(&self, leader: NodeId) -> Result<u64, ReadError> {
        use proto::read_index_reply::Outcome;
        let mut client = self.client(leader, Lane::Forward).map_err(|_| ReadError::NotLeader)?;
        let call = client.read_index(proto::ReadIndexRequest {});
        match timeout(self.round_timeout(), call).await {
            Ok(Ok(reply)) => match reply.into_inner().outcome {
                Some(Outcome::Index(index)) => Ok(index),
                Some(Outcome::NotLeader(_)) | None => Err(ReadError::NotLeader),
            },
            Ok(Err(_)) | Err(_) => Err(ReadError::NotLeader),
        }
    }
}

/// Serves queued reads, one ReadIndex round per batch, until the store stops.
pub(super) async fn run(inner: Arc<Inner>, mut queue: mpsc::Receiver<ReadRequest>) {
    let mut waiting = Vec::with_capacity(SHARED_MAX);
    loop {
        tokio::select! {
            () = inner.stop.cancelled() => return,
            n = queue.recv_many(&mut waiting, SHARED_MAX) => if n == 0 { return },
        }
        // Every read in `waiting` arrived before this round starts, so its result is fresh enough for all of them.
        let (role, leader) = {
            let status = inner.status.borrow();
            (status.role, status.leader)
        };
        let is_leader = role == Role::Leader;
        let result = if is_leader {
            inner.leader_index().await
        } else if let Some(leader) = leader
            && waiting.iter().any(|request| !request.local_only)
        {
            inner.remote_index(leader).await
        } else {
            Err(ReadError::NotLeader)
        };

        for request in waiting.drain(..) {
            // A read that a peer has forwarded is never forwarded again, or nodes that disagree about the leader could
            // pass it in a circle. The peer retries instead.
            let is_refused = request.local_only && !is_leader;
            let result = if is_refused { Err(ReadError::NotLeader) } else { result };
            let _ = request.responder.send(result);
        }
    }
}
