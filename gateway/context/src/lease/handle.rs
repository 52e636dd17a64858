//! Lets other tasks send commands to the lease thread and read its status.

use crate::lease::Paths;
use crate::supervisor;
use model::{Epoch, FenceGap, GroupId, NodeId, Revision, Tick};
use quorum_lease::{HoldGrant, Membership, ProbeRound};
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::runtime;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{AbortHandle, JoinSet};
use tracing::warn;

/// The ID and lease address of every other voter.
pub type Peers = BTreeMap<NodeId, SocketAddr>;

/// A message to the lease thread.
#[expect(missing_docs, reason = "the methods of `Handle` describe the commands")]
pub enum Command {
    Peers(Peers),
    Membership { newest_index: u64, committed: Membership },
    Groups(BTreeSet<GroupId>),
    Acquire { group: GroupId, epoch: Epoch },
    Release { group: GroupId },
    Hold(HoldGrant),
    ProbeRound(ProbeRound),
    ForceHold { group: GroupId, epoch: Epoch, until: Tick, done: oneshot::Sender<bool> },
    EndHold { group: GroupId, revision: Revision, done: oneshot::Sender<Revision> },
    Seal { group: GroupId, epoch: Epoch, done: oneshot::Sender<Result<(), Epoch>> },
    Ping { done: oneshot::Sender<()> },
}

/// Published lease state. Changes on transitions only, not on every renewal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseStatus {
    /// Unexpired promises of this node's voter: holder and epoch by group.
    pub promises: BTreeMap<GroupId, (NodeId, Epoch)>,
    /// Groups whose fence is open on this node.
    pub open: BTreeMap<GroupId, Epoch>,
    /// The highest epoch that this node's voter has seen of each group.
    pub seen: BTreeMap<GroupId, Epoch>,
    /// The newest epoch of each group that this node's voter saw released.
    pub released: BTreeMap<GroupId, Epoch>,
    /// Outage duration and new epoch of each group that this node took over.
    pub gaps: BTreeMap<GroupId, (Epoch, FenceGap)>,
    /// The voters that have not answered this node's renewals for a lease, and since when. Empty on a standby.
    pub silent: BTreeMap<NodeId, Tick>,
    /// The end of each of this node's holds, which may have passed.
    pub holds: BTreeMap<GroupId, Tick>,
    /// The groups with a hold that an operator forced, each with its epoch.
    pub forced: BTreeMap<GroupId, Epoch>,
    /// Whether a takeover would have to wait, because another node may not yet know that it must not continue.
    pub is_announcing: bool,
    /// When this node last gave up a hold.
    pub hold_ended_at: Option<Tick>,
    /// The voter has just started and does not respond yet.
    pub quarantined: bool,
    /// The membership has been known for long enough that a fence may open.
    pub settled: bool,
}

impl LeaseStatus {
    /// Returns whether this node's voter holds a promise for `group` at `epoch` or later.
    #[must_use]
    pub fn has_promised(&self, group: GroupId, epoch: Epoch) -> bool {
        self.promises.get(&group).is_some_and(|(_, promised)| *promised >= epoch)
    }
}

/// Handle to the lease thread. Cheap to clone and never blocks.
#[derive(Clone)]
pub struct Handle {
    commands: mpsc::UnboundedSender<Command>,
    status: watch::Receiver<LeaseStatus>,
    runtime: runtime::Handle,
    paths: Paths,
}

impl Handle {
    /// Creates the handle of a thread that receives `commands`, publishes `status` and runs `runtime`.
    #[must_use]
    pub fn new(
        commands: mpsc::UnboundedSender<Command>,
        status: watch::Receiver<LeaseStatus>,
        runtime: runtime::Handle,
        paths: Paths,
    ) -> Self {
        Self { commands, status, runtime, paths }
    }

    /// Spawns `task` on the lease thread, for as long as the caller's runtime exists. Use it for short,
    /// failover-critical work that must not queue behind per-session work.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        let mut tasks = JoinSet::new();
        tasks.spawn_on(supervisor::vital(task), &self.runtime);
        // Dropping the set aborts the task, which may hold the last handle to this thread.
        tokio::spawn(async move { tasks.join_next().await }).abort_handle()
    }

    /// Subscribes to the lease status.
    #[must_use]
    pub fn status(&self) -> watch::Receiver<LeaseStatus> {
        self.status.clone()
    }

    /// Returns the network paths to the other members.
    #[must_use]
    pub fn paths(&self) -> &Paths {
        &self.paths
    }

    /// Sets the peers and their addresses.
    pub fn set_peers(&self, peers: Peers) {
        self.send(Command::Peers(peers));
    }

    /// Sets the voters: the newest committed membership, and the index of the newest in the log.
    pub fn set_membership(&self, newest_index: u64, committed: Membership) {
        self.send(Command::Membership { newest_index, committed });
    }

    /// Sets the groups whose promises are reported in the status.
    pub fn set_groups(&self, groups: BTreeSet<GroupId>) {
        self.send(Command::Groups(groups));
    }

    /// Starts renewing. Call after applying the entry that makes this node the owner.
    pub fn acquire(&self, group: GroupId, epoch: Epoch) {
        self.send(Command::Acquire { group, epoch });
    }

    /// Closes the fence and releases the voters' promises.
    pub fn release(&self, group: GroupId) {
        self.send(Command::Release { group });
    }

    /// Releases the group when the next owner requests it, or after `within`. This node keeps forwarding until then.
    pub async fn hand_over(&self, group: GroupId, within: Duration) {
        let mut status = self.status();
        // The lease thread releases the group itself when it sees the next owner's renewal.
        let _ =
            tokio::time::timeout(within, status.wait_for(|s| !s.open.contains_key(&group))).await;
        self.release(group);
    }

    /// Starts or renews a hold that the Raft log has accepted.
    pub fn hold(&self, grant: HoldGrant) {
        self.send(Command::Hold(grant));
    }

    /// Reports a round of port probes.
    pub fn on_probe_round(&self, round: ProbeRound) {
        self.send(Command::ProbeRound(round));
    }

    /// Opens the fence until `until` without a quorum. `epoch` is that of the Raft log. Returns
    /// `false` if another node is renewing its lease for the group.
    pub async fn force_hold(&self, group: GroupId, epoch: Epoch, until: Tick) -> bool {
        let (done, extended) = oneshot::channel();
        self.send(Command::ForceHold { group, epoch, until, done });
        extended.await.unwrap_or(false)
    }

    /// Gives up this node's holds on a group, at least up to `revision`. Returns the revision up to which the Raft log
    /// may now end them, or `None` if the thread has exited.
    pub async fn end_hold(&self, group: GroupId, revision: Revision) -> Option<Revision> {
        // The fence of an earlier process has closed by the end of the quarantine.
        self.status().wait_for(|status| !status.quarantined).await.ok()?;
        let (done, ended) = oneshot::channel();
        self.send(Command::EndHold { group, revision, done });
        ended.await.ok()
    }

    /// Seals `epoch` at a quorum and waits for the longest outstanding promise to expire.
    ///
    /// # Errors
    /// The higher epoch that a voter has seen, or `epoch` itself if the thread has exited.
    pub async fn seal(&self, group: GroupId, epoch: Epoch) -> Result<(), Epoch> {
        let (done, sealed) = oneshot::channel();
        self.send(Command::Seal { group, epoch, done });
        sealed.await.unwrap_or(Err(epoch))
    }

    /// Returns once the thread responds. Never returns if it hangs or has exited.
    pub async fn ping(&self) {
        let (done, pong) = oneshot::channel();
        self.send(Command::Ping { done });
        if pong.await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    fn send(&self, command: Command) {
        if self.commands.send(command).is_err() {
            warn!("the lease thread has ended");
        }
    }
}
