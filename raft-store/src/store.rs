//! [`Store`], the public interface of the replicated store.

mod compaction;
mod disk_space;
pub(crate) mod level;
mod members;
mod open;
mod paths;
mod propose;
mod read;
mod recovery;
mod reopen;
mod reverted;
mod status;
mod time;
mod types;

use crate::command::{Command, RequestId};
use crate::fatal::{Failure, Remedy};
use crate::identity::Identity;
use crate::log::{DiskHealth, LogEngine, Writer};
use crate::metrics::{Counters, StoreMetrics};
use crate::net::{Lane, Peers};
use crate::raft::Raft;
use crate::raft::feed::{ChangeFeed, Lagged};
use crate::raft::machine::Published;
use crate::raft::snapshot::SnapshotDir;
use crate::raft::wire::proto;
use crate::state::State;
use arc_swap::{ArcSwap, ArcSwapOption};
use members::AdminOp;
use model::{ClusterId, NodeId, Revision, UnixMs};
use openraft::BasicNode;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{InitializeError as RaftInitializeError, RaftError};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use disk_space::DiskProblem;
pub use recovery::{
    BackupError, Replayed, check_up_to, create_from_state, decrypt_backup_file,
    encrypt_backup_file, read_backup, recover, replay, request_member, write_backup,
};
pub use types::{
    CallError, Clock, Committed, Engine, InitializeError, MemberError, Membership, OpenError,
    OpenProgress, ProposeError, RaftStatus, RaftTiming, RequestHandler, Role, StoreConfig,
    TransferError,
};

/// Timeout of [`Store::propose`].
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for each stage of [`Store::shutdown`].
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of [`Store::snapshot_and_purge`].
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);

/// State shared by the store's tasks.
pub(crate) struct Inner {
    pub(crate) node: NodeId,
    pub(crate) cluster: ClusterId,
    pub(crate) identity: Identity,
    /// Replaced when the log is reopened after a failure. Behind a trait object, or the compiler would walk all of
    /// openraft's types each time it proves that something with a [`Store`] is `Send`.
    raft: Box<dyn Deref<Target = ArcSwap<Raft>> + Send + Sync>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) snapshots: Arc<SnapshotDir>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) stop: CancellationToken,
    pub(crate) published: Arc<Published>,
    timing: RaftTiming,
    clock: Clock,
    queues: propose::Queues,
    reads: mpsc::Sender<read::ReadRequest>,
    status: watch::Sender<RaftStatus>,
    /// Time of the last heartbeat from a leader.
    last_heartbeat: Mutex<Option<Instant>>,
    /// Held during a membership change or leadership transfer.
    admin_lock: tokio::sync::Mutex<()>,
    handler: ArcSwapOption<RequestHandler>,
    /// Weak, so that the engine closes together with the log.
    engine: Mutex<Weak<dyn LogEngine>>,
    writer: Mutex<Option<Writer>>,
    address: SocketAddr,
    tasks: TaskTracker,
}

impl Inner {
    /// Records a heartbeat from the current leader.
    pub(crate) fn record_leader_heartbeat(&self) {
        *self.last_heartbeat.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    /// Returns the current Raft instance. While the store has failed, it rejects every call.
    pub(crate) fn raft(&self) -> Arc<Raft> {
        self.raft.load_full()
    }

    /// Reports a failure that only a restart of the process ends.
    pub(crate) fn fail(&self, reason: String) {
        self.published.fatal.report_with(Remedy::Exit, reason);
    }

    fn engine(&self) -> Option<Arc<dyn LogEngine>> {
        self.engine.lock().unwrap_or_else(PoisonError::into_inner).upgrade()
    }

    async fn stop_raft(&self) {
        if let Err(e) = self.raft().shutdown().await {
            tracing::warn!(error = %e, "Raft did not shut down cleanly");
        }
    }

    /// Waits until the queued writes are done and the log's files are closed. Raft must have stopped.
    async fn close_log(&self) {
        let writer = self.writer.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(writer) = writer
            && tokio::time::timeout(SHUTDOWN_TIMEOUT, writer.join()).await.is_err()
        {
            tracing::warn!("the log is still being written");
        }
        // The files stay open until the last reader has dropped the engine.
        let deadline = Instant::now() + SHUTDOWN_TIMEOUT;
        while self.engine().is_some() && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    pub(crate) fn is_member(&self, node: NodeId) -> bool {
        self.status.borrow().membership.addresses.contains_key(&node)
    }

    /// Returns whether `node` has been removed from both the state and the Raft membership.
    pub(crate) fn is_removed(&self, node: NodeId) -> bool {
        self.published.state.load().is_retired(node) && !self.is_member(node)
    }

    pub(crate) fn is_lost_member(&self, node: NodeId) -> bool {
        self.published.state.load().lost_member(node).is_some()
    }

    /// Returns all members except this node.
    fn others(&self) -> Vec<NodeId> {
        let status = self.status.borrow();
        status.membership.addresses.keys().copied().filter(|node| *node != self.node).collect()
    }

    fn client(&self, node: NodeId, lane: Lane) -> Result<crate::net::Client, CallError> {
        let addr = self.status.borrow().membership.addresses.get(&node).cloned();
        let addr = addr.ok_or(CallError::UnknownNode(node))?;
        self.peers
            .client(node.0, &addr, lane)
            .map_err(|s| CallError::Unreachable { node, reason: s.message().to_owned() })
    }

    pub(crate) async fn serve_call(
        &self,
        from: NodeId,
        kind: String,
        payload: Vec<u8>,
    ) -> proto::CallReply {
        use proto::call_reply::Outcome;
        let outcome = match self.handler.load_full() {
            Some(handler) => match handler(from, kind, payload).await {
                Ok(payload) => Outcome::Payload(payload),
                Err(error) => Outcome::Error(error),
            },
            None => Outcome::Error("this node answers no requests yet".to_owned()),
        };
        proto::CallReply { outcome: Some(outcome) }
    }
}

/// A node's replica of the store. Clones are handles to the same replica.
#[derive(Clone)]
pub struct Store {
    inner: Arc<Inner>,
}

impl std::fmt::Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Store").field("node", &self.inner.node).finish_non_exhaustive()
    }
}

impl Store {
    /// Opens and verifies the store, then starts Raft and its transport.
    ///
    /// # Errors
    /// [`OpenError`]. The message of [`OpenError::Corrupt`] includes the remedy.
    pub async fn open(cfg: StoreConfig) -> Result<Self, OpenError> {
        Self::open_watched(cfg, watch::Sender::default()).await
    }

    /// Like [`Store::open`], and reports progress to `opening`.
    ///
    /// # Errors
    /// See [`Store::open`].
    pub async fn open_watched(
        cfg: StoreConfig,
        opening: watch::Sender<OpenProgress>,
    ) -> Result<Self, OpenError> {
        open::open(cfg, opening).await
    }

    /// Initialises the Raft membership. Call this only on the first node, which must be in `members`.
    ///
    /// # Errors
    /// [`InitializeError`].
    pub async fn initialize(
        &self,
        members: BTreeMap<NodeId, SocketAddr>,
    ) -> Result<(), InitializeError> {
        let members: BTreeMap<u64, BasicNode> =
            members.into_iter().map(|(id, addr)| (id.0, BasicNode::new(addr))).collect();
        match self.inner.raft().initialize(members).await {
            Ok(()) => Ok(()),
            Err(RaftError::APIError(RaftInitializeError::NotAllowed(_))) => {
                Err(InitializeError::AlreadyInitialized)
            }
            Err(RaftError::APIError(
                RaftInitializeError::NotInMembers(_) | RaftInitializeError::InvalidMembership(_),
            )) => Err(InitializeError::NotAMember),
            Err(RaftError::Fatal(_)) => Err(InitializeError::Stopped),
        }
    }

    /// Proposes a command, forwarding it to the leader if necessary.
    ///
    /// On success the leader has applied the command; this node may apply it slightly later (see [`Store::applied`]).
    ///
    /// # Errors
    /// [`ProposeError`]. A refusal by `apply` is a [`crate::Reply`], not an error.
    pub async fn propose(&self, command: Command) -> Result<Committed, ProposeError> {
        self.inner.propose(command, None, None, PROPOSE_TIMEOUT).await
    }

    /// Proposes a command with a request id and a trace context. The id makes retries idempotent, so this retries until
    /// the deadline if the leader stops responding.
    ///
    /// # Errors
    /// See [`Store::propose`].
    pub async fn propose_as(
        &self,
        command: Command,
        client: RequestId,
        trace: Option<String>,
        deadline: Duration,
    ) -> Result<Committed, ProposeError> {
        self.inner.propose(command, Some(client), trace, deadline).await
    }

    /// Returns the state after the last entry applied on this node. Never blocks.
    #[must_use]
    pub fn state(&self) -> Arc<State> {
        self.inner.published.state.load_full()
    }

    /// Watches the last revision applied on this node. [`Store::state`] is at least as new.
    #[must_use]
    pub fn applied(&self) -> watch::Receiver<Revision> {
        self.inner.published.applied.subscribe()
    }

    /// Subscribes to the changes after `after`.
    ///
    /// # Errors
    /// [`Lagged`] if they have been dropped. Read [`Store::state`] and subscribe from its revision.
    pub fn changes(&self, after: Revision) -> Result<ChangeFeed, Lagged> {
        self.inner.published.feed.follow(after)
    }

    /// Barrier for linearizable reads: afterwards, [`Store::state`] includes everything committed before the call.
    ///
    /// # Errors
    /// [`ProposeError`], except `Overloaded`.
    pub async fn read_index(&self) -> Result<Revision, ProposeError> {
        if platform::Bug::StaleRead.is_planted() {
            return Ok(self.state().applied());
        }
        self.inner.read_index().await
    }

    /// Returns the index of the newest membership in this node's log or snapshot. It is updated before the entry is
    /// acknowledged to the leader, as the quorum lease voter requires.
    #[must_use]
    pub fn logged_membership(&self) -> Arc<AtomicU64> {
        self.inner.published.membership.newest()
    }

    /// Returns the epochs of the holds in this node's log or snapshot. They are updated before an entry is acknowledged
    /// to the leader, as the quorum lease voter requires.
    #[must_use]
    pub fn logged_holds(&self) -> crate::LoggedHolds {
        self.inner.published.holds.clone()
    }

    /// Watches this node's Raft status.
    #[must_use]
    pub fn status(&self) -> watch::Receiver<RaftStatus> {
        self.inner.status.subscribe()
    }

    /// Returns the current cluster time. On the leader, this is the timestamp the next entry would get.
    ///
    /// A wrong local wall clock affects its rate by at most 0.2 %, so use it for deadlines that nodes must agree on,
    /// such as leases and tokens.
    #[must_use]
    pub fn now(&self) -> UnixMs {
        self.inner.published.clock.now((self.inner.clock)(), Instant::now())
    }

    /// Transfers leadership to a voter that has caught up.
    ///
    /// # Errors
    /// [`TransferError`].
    pub async fn transfer_leader(&self, to: NodeId) -> Result<(), TransferError> {
        self.inner.admin(AdminOp::TransferLeader(to)).await.into()
    }

    /// Returns whether this node's votes and heartbeats reach `node`. They have their own connection, which may still be
    /// waiting for a TCP retransmission when the others work again.
    pub async fn can_ask_for_vote(&self, node: NodeId) -> bool {
        self.inner.level_of(node, Lane::Control).await.is_some()
    }

    /// Adds a learner, which replicates the log but does not vote.
    ///
    /// # Errors
    /// [`MemberError`].
    pub async fn add_learner(&self, node: NodeId, addr: SocketAddr) -> Result<(), MemberError> {
        self.inner.admin(AdminOp::AddLearner(node, addr)).await.into()
    }

    /// Changes the address of a member. Only the leader can.
    ///
    /// # Errors
    /// [`MemberError`].
    pub async fn set_address(&self, node: NodeId, addr: SocketAddr) -> Result<(), MemberError> {
        self.inner.set_address(node, addr).await.into()
    }

    /// Promotes a learner that has caught up to voter.
    ///
    /// # Errors
    /// [`MemberError`].
    pub async fn promote(&self, node: NodeId) -> Result<(), MemberError> {
        self.inner.admin(AdminOp::Promote(node)).await.into()
    }

    /// Makes a voter a learner. Only the leader can, and not with itself.
    ///
    /// # Errors
    /// [`MemberError`].
    pub async fn demote(&self, node: NodeId) -> Result<(), MemberError> {
        self.inner.demote(node).await.into()
    }

    /// Returns whether `node` has been removed from both the state and the Raft membership.
    #[must_use]
    pub fn is_removed(&self, node: NodeId) -> bool {
        self.inner.is_removed(node)
    }

    /// Stops the store for good, because the member `by` says that this node was removed.
    pub fn report_removed(&self, by: NodeId) {
        self.inner.published.fatal.report_removal(by);
    }

    /// Removes a member. Its id is never reused.
    ///
    /// # Errors
    /// [`MemberError`].
    pub async fn remove(&self, node: NodeId) -> Result<(), MemberError> {
        self.inner.admin(AdminOp::Remove(node)).await.into()
    }

    /// Sends an application request to another node over the Raft transport. The caller limits the time to wait.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn request(
        &self,
        to: NodeId,
        kind: &str,
        payload: Vec<u8>,
    ) -> Result<Vec<u8>, CallError> {
        let kind = kind.to_owned();
        if to == self.inner.node {
            let reply = self.inner.serve_call(to, kind, payload).await;
            return call_result(to, reply.outcome);
        }
        let mut client = self.inner.client(to, Lane::Forward)?;
        let reply = client.call(proto::CallRequest { kind, payload }).await.map_err(|status| {
            CallError::Unreachable { node: to, reason: status.message().to_owned() }
        })?;
        call_result(to, reply.into_inner().outcome)
    }

    /// Sets the handler for incoming [`Store::request`] calls.
    pub fn on_request(&self, handler: RequestHandler) {
        self.inner.handler.store(Some(Arc::new(handler)));
    }

    /// Returns the failure that keeps this node out of Raft, if any. [`Store::state`], [`Store::logged_membership`] and
    /// [`Store::request`] work regardless.
    #[must_use]
    pub fn failure(&self) -> Option<Failure> {
        self.inner.published.fatal.failure()
    }

    /// Watches the reason of [`Store::failure`].
    #[must_use]
    pub fn fatal(&self) -> watch::Receiver<Option<String>> {
        self.inner.published.fatal.subscribe()
    }

    /// Returns the listening address of the Raft transport.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.inner.address
    }

    /// Returns this node's id.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.inner.node
    }

    /// Returns the latency of the disk that holds the log. Never blocks on I/O.
    #[must_use]
    pub fn disk(&self) -> DiskHealth {
        self.inner.counters.disk.read(Instant::now())
    }

    /// Queues a small write and flush, so that [`Store::disk`] stays current while Raft is idle.
    pub fn probe_disk(&self) {
        if let Some(writer) = &*self.inner.writer.lock().unwrap_or_else(PoisonError::into_inner) {
            writer.probe();
        }
    }

    /// Returns the store's metrics.
    #[must_use]
    pub fn metrics(&self) -> StoreMetrics {
        let bytes = self.inner.engine().and_then(|e| e.size_bytes().ok()).unwrap_or(0);
        self.inner.counters.read(bytes, &self.inner.snapshots)
    }

    /// Triggers a snapshot without waiting for it.
    ///
    /// # Errors
    /// If the store has stopped.
    pub async fn snapshot(&self) -> Result<(), ProposeError> {
        self.inner.raft().trigger().snapshot().await.map_err(|_| ProposeError::Stopped)
    }

    /// Writes a snapshot of everything applied so far and purges the log up to it.
    ///
    /// # Errors
    /// [`ProposeError::Timeout`] if the snapshot is not written in time.
    pub async fn snapshot_and_purge(&self) -> Result<(), ProposeError> {
        let inner = &self.inner;
        let applied = inner.raft().metrics().borrow_watched().last_applied.map_or(0, |id| id.index);
        self.snapshot().await?;
        let mut status = inner.status.subscribe();
        let written = status.wait_for(|s| s.snapshot.is_some_and(|at| at >= applied));
        match tokio::time::timeout(SNAPSHOT_TIMEOUT, written).await {
            Ok(Ok(_)) => {}
            Ok(Err(_)) => return Err(ProposeError::Stopped),
            Err(_) => return Err(ProposeError::Timeout),
        }
        inner.raft().trigger().purge_log(applied).await.map_err(|_| ProposeError::Stopped)
    }

    /// Stops Raft, then the transport, and finally flushes and closes the log.
    pub async fn shutdown(self) {
        let inner = self.inner;
        inner.stop.cancel();
        inner.stop_raft().await;
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, inner.tasks.wait()).await.is_err() {
            tracing::warn!("some tasks of the store are still running");
        }
        inner.close_log().await;
    }
}

fn call_result(
    node: NodeId,
    outcome: Option<proto::call_reply::Outcome>,
) -> Result<Vec<u8>, CallError> {
    use proto::call_reply::Outcome;
    match outcome {
        Some(Outcome::Payload(payload)) => Ok(payload),
        Some(Outcome::Error(error)) => Err(CallError::Refused(error)),
        None => Err(CallError::Unreachable { node, reason: "empty response".to_owned() }),
    }
}
