//! The lease thread: drives the `quorum_lease` state machines and moves the kernel's fence.

use super::fence_gaps::FenceGaps;
use super::net::{Peers, Transport};
use super::paths::Paths;
use crate::clock;
use crate::supervisor;
use model::{Epoch, FenceGap, GroupId, NodeId, Tick};
use quorum_lease::{Event, Holder, Membership, Message, Promise, SealState, Sealer, Timing, Voter};
use raft_store::Identity;
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::runtime;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{AbortHandle, JoinSet};
use tracing::{debug, info, warn};

/// Settings of the lease thread.
pub struct Settings {
    /// This node.
    pub me: NodeId,
    /// Lease timing, the same on all nodes.
    pub timing: Timing,
    /// Listen address for lease datagrams.
    pub listen: SocketAddr,
    /// Certificates.
    pub identity: Identity,
    /// Sets the kernel's fence deadline. Called for each quorum of acknowledgements; `Tick::ZERO` closes the fence.
    pub fence: Arc<dyn Fn(GroupId, Tick) + Send + Sync>,
    /// Index of the newest membership appended to the log, set before the append is acknowledged.
    pub logged_membership: Arc<AtomicU64>,
}

enum Command {
    Peers(Peers),
    Membership { newest_index: u64, committed: Membership },
    Groups(BTreeSet<GroupId>),
    Acquire { group: GroupId, epoch: Epoch },
    Release { group: GroupId },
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

/// Starts the lease thread with its own single-threaded runtime.
///
/// # Errors
/// The socket cannot be bound or the thread cannot start.
pub fn spawn(settings: Settings) -> std::io::Result<Handle> {
    let (commands, inbox) = mpsc::unbounded_channel();
    let (publish, status) =
        watch::channel(LeaseStatus { quarantined: true, ..LeaseStatus::default() });
    let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    let paths = Paths::default();
    let shared = paths.clone();
    let (ready, bound) = std::sync::mpsc::channel();
    std::thread::Builder::new().name("lease".into()).spawn(move || {
        dataplane::raise_thread_priority();
        runtime.block_on(async move {
            match Transport::bind(settings.listen, &settings.identity, settings.timing, shared) {
                Ok(transport) => {
                    let _ = ready.send(Ok(()));
                    supervisor::vital(Actor::new(&settings, transport, publish).run(inbox)).await;
                }
                Err(error) => {
                    let _ = ready.send(Err(error));
                }
            }
        });
    })?;
    bound
        .recv()
        .unwrap_or_else(|_| Err(std::io::Error::other("the lease thread died at start")))?;
    Ok(Handle { commands, status, runtime: handle, paths })
}

struct Seal {
    sealer: Sealer,
    done: oneshot::Sender<Result<(), Epoch>>,
}

struct Actor {
    me: NodeId,
    timing: Timing,
    membership: Membership,
    logged_membership: Arc<AtomicU64>,
    newest_index: u64,
    voter: Voter,
    holder: Holder,
    seals: BTreeMap<GroupId, Seal>,
    seal_seq: u64,
    open: BTreeMap<GroupId, (Epoch, Tick)>,
    gaps: FenceGaps,
    transport: Transport,
    fence: Arc<dyn Fn(GroupId, Tick) + Send + Sync>,
    publish: watch::Sender<LeaseStatus>,
    groups: BTreeSet<GroupId>,
}

impl Actor {
    fn new(settings: &Settings, transport: Transport, publish: watch::Sender<LeaseStatus>) -> Self {
        let empty = Membership::default();
        Self {
            me: settings.me,
            timing: settings.timing,
            voter: Voter::new(clock::now(), settings.timing),
            holder: Holder::new(settings.me, settings.timing, empty.clone()),
            membership: empty,
            logged_membership: settings.logged_membership.clone(),
            newest_index: 0,
            seals: BTreeMap::new(),
            seal_seq: clock::now().as_ns(),
            open: BTreeMap::new(),
            gaps: FenceGaps::new(settings.timing),
            transport,
            fence: settings.fence.clone(),
            publish,
            groups: BTreeSet::new(),
        }
    }

    async fn run(mut self, mut inbox: mpsc::UnboundedReceiver<Command>) {
        loop {
            let wake = self.next_wakeup();
            tokio::select! {
                biased;
                datagram = self.transport.recv() => match datagram {
                    Some((from, bytes)) => self.on_datagram(from, &bytes),
                    None => return,
                },
                command = inbox.recv() => match command {
                    Some(command) => self.on_command(command),
                    None => return,
                },
                () = clock::until(wake) => {}
            }
            self.on_time();
            self.publish();
        }
    }

    fn on_command(&mut self, command: Command) {
        let now = clock::now();
        match command {
            Command::Peers(peers) => self.transport.set_peers(&peers),
            Command::Membership { newest_index, committed } => {
                self.newest_index = newest_index;
                self.holder.set_membership(committed.clone());
                self.membership = committed;
            }
            Command::Groups(groups) => {
                self.gaps.retain(&groups);
                self.groups = groups;
            }
            Command::Acquire { group, epoch } => {
                if !self.holder.acquire(group, epoch, now) {
                    debug!(%group, %epoch, "this epoch was already released");
                }
            }
            Command::Release { group } => self.release(group, now),
            Command::Seal { group, epoch, done } => {
                self.seal_seq += 1;
                let sealer = Sealer::new(
                    group,
                    epoch,
                    self.membership.clone(),
                    self.seal_seq,
                    now,
                    self.timing,
                );
                self.seals.insert(group, Seal { sealer, done });
            }
            // The caller may have stopped waiting.
            Command::Ping { done } => drop(done.send(())),
        }
    }

    fn on_datagram(&mut self, from: NodeId, bytes: &[u8]) {
        match Message::decode(bytes) {
            Ok(message) => self.on_message(from, &message),
            Err(error) => warn!(%from, label = error.label(), %error, "lease datagram refused"),
        }
    }

    fn on_message(&mut self, from: NodeId, message: &Message) {
        let now = clock::now();
        match message {
            Message::Renew { .. } | Message::Seal { .. } | Message::Release { .. } => {
                for group in self.holder.snoop(from, message, now) {
                    self.release(group, now);
                }
                let logged = self.logged_membership.load(Ordering::Acquire);
                self.voter.set_membership_index(logged.max(self.newest_index));
                if let Message::Renew { grants, .. } = message
                    && from == self.me
                {
                    self.gaps.before_renewal(&self.voter, grants);
                }
                let reply = self.voter.on_message(from, message, now);
                if let Message::Release { group, .. } = message {
                    self.gaps.after_release(&self.voter, *group, now);
                }
                if let Some(reply) = reply {
                    self.deliver(from, &reply);
                }
            }
            Message::RenewAck { .. } => {
                for event in self.holder.on_ack(from, message, now) {
                    self.on_event(event);
                }
            }
            Message::SealAck { group, .. } => {
                if let Some(seal) = self.seals.get_mut(group) {
                    seal.sealer.on_ack(from, message, now);
                }
            }
        }
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::Deadline { group, epoch, until } => {
                debug_assert_eq!(
                    self.holder.epoch(group),
                    Some(epoch),
                    "a fence opens only under this node's quorum lease"
                );
                debug_assert!(
                    until <= clock::now() + self.timing.lease,
                    "a fence never outlasts its quorum lease"
                );
                debug_assert!(
                    self.open.get(&group).is_none_or(|(open, _)| *open <= epoch),
                    "the epoch of an open fence only grows"
                );
                (self.fence)(group, until);
                if self.open.insert(group, (epoch, until)).is_none_or(|(e, _)| e != epoch) {
                    self.gaps.opened(group, epoch, clock::now());
                    info!(%group, %epoch, "fence open");
                }
            }
            Event::Lost { group, reason } => {
                info!(%group, ?reason, "quorum lease lost");
                // Release now, so that the next owner need not wait for the promises to expire.
                self.release(group, clock::now());
            }
        }
    }

    /// Closes the fence, then releases the promises.
    fn release(&mut self, group: GroupId, now: Tick) {
        self.close_fence(group);
        if let Some(release) = self.holder.release(group, now) {
            self.broadcast(&release);
        }
    }

    /// Sends due messages and handles expired seals and fences.
    fn on_time(&mut self) {
        let now = clock::now();
        for message in self.holder.step(now) {
            self.broadcast(&message);
        }
        let mut messages = Vec::new();
        for seal in self.seals.values_mut() {
            messages.extend(seal.sealer.step(now));
        }
        for message in messages {
            self.broadcast(&message);
        }
        self.finish_seals(now);
        self.open.retain(|group, (epoch, until)| {
            if *until <= now {
                info!(%group, %epoch, "fence closed: no quorum acknowledged a renewal in time");
            }
            *until > now
        });
    }

    fn finish_seals(&mut self, now: Tick) {
        let finished: Vec<(GroupId, Result<(), Epoch>)> = self
            .seals
            .iter()
            .filter_map(|(group, seal)| match seal.sealer.state(now) {
                SealState::Waiting | SealState::WaitUntil(_) => {
                    seal.done.is_closed().then_some((*group, Err(Epoch(0))))
                }
                SealState::Ready => Some((*group, Ok(()))),
                SealState::Superseded { seen } => Some((*group, Err(seen))),
            })
            .collect();
        for (group, result) in finished {
            if let Some(seal) = self.seals.remove(&group)
                && seal.done.send(result).is_err()
            {
                debug!(%group, "the seal was abandoned");
            }
        }
    }

    fn close_fence(&mut self, group: GroupId) {
        (self.fence)(group, Tick::ZERO);
        self.open.remove(&group);
    }

    fn broadcast(&mut self, message: &Message) {
        let voters: Vec<NodeId> = self.membership.nodes().into_iter().collect();
        for to in voters {
            self.deliver(to, message);
        }
    }

    fn deliver(&mut self, to: NodeId, message: &Message) {
        if to == self.me {
            self.on_message(to, message);
        } else {
            self.transport.send(to, message.encode());
        }
    }

    /// Returns the unexpired promises of this node's voter.
    fn promises(&self, now: Tick) -> impl Iterator<Item = (GroupId, Promise)> + '_ {
        let live = move |g: &GroupId| self.voter.promise(*g).filter(|p| now < p.expires_at);
        self.groups.iter().filter_map(move |g| live(g).map(|p| (*g, p)))
    }

    fn next_wakeup(&self) -> Option<Tick> {
        let now = clock::now();
        let promises = self.promises(now).map(|(_, p)| p.expires_at).min();
        let quarantine = Some(self.voter.quarantined_until()).filter(|at| *at > now);
        let settled = self.holder.settled_at().filter(|at| *at > now);
        let seals = self.seals.values().filter_map(|s| s.sealer.next_wakeup()).min();
        let fences = self.open.values().map(|(_, until)| *until).min();
        let all = [self.holder.next_wakeup(), promises, quarantine, settled, seals, fences];
        all.into_iter().flatten().min()
    }

    fn publish(&mut self) {
        let now = clock::now();
        let status = LeaseStatus {
            promises: self.promises(now).map(|(g, p)| (g, (p.holder, p.epoch))).collect(),
            open: self.open.iter().map(|(g, (e, _))| (*g, *e)).collect(),
            seen: self.groups.iter().map(|g| (*g, self.voter.highest_epoch(*g))).collect(),
            released: self.gaps.released.clone(),
            gaps: self.gaps.measured.clone(),
            quarantined: self.voter.quarantined_until() > now,
            settled: self.holder.settled_at().is_some_and(|at| at <= now),
        };
        self.publish.send_if_modified(|old| {
            let changed = *old != status;
            if changed {
                *old = status;
            }
            changed
        });
    }
}
