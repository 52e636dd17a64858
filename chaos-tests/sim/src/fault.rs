//! Faults and operator actions, and how they are carried out.

use crate::cluster::Cluster;
use crate::disk::Health;
use crate::network::{Faults, Segment};
use crate::site::{Link, Node, Switch};
use context::node_config::Profile;
use context::peer::request::ExtendHold;
use gateway::member::Member;
use model::{GroupId, MoveReason, UnixMs};
use raft_store::Command;
use std::sync::Arc;
use std::time::Duration;

/// The nodes that an action applies to. Roles are those at the time of the action, in the first group
/// unless another is named.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Node(Node),
    Active,
    /// The active node of any group.
    ActiveOf(GroupId),
    /// The data nodes that are not active.
    Standby,
    Witness,
    Leader,
    All,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// SIGKILL. The service manager starts the daemon again.
    Kill(Target),
    PowerOff(Target),
    /// The power fails at the nth write or sync from now.
    PowerOffAtWrite(Target, u32),
    PowerOn(Target),
    /// Cuts all links of the nodes.
    Isolate(Target),
    /// Cuts one direction between two nodes, on one network or on both.
    CutLink {
        from: Node,
        to: Node,
        segment: Option<Segment>,
    },
    /// The switch of a network fails.
    CutSegment(Segment),
    /// A cable loses carrier: for good, or for that many milliseconds.
    Unplug(Target, Link, Option<u64>),
    /// A switch port passes no frames, although it has carrier.
    Silence(Target, Switch),
    /// A filter drops TCP and lets UDP pass.
    BlockTcp(Target),
    Loss {
        percent: u32,
    },
    Jitter {
        ms: u64,
    },
    RepairNetwork,
    Disk(Target, Health),
    /// The hypervisor takes a snapshot of the disk.
    TakeImage(Target),
    /// The hypervisor reverts the disk of a machine that is off.
    RevertDisk(Target),
    StepWallClock(Target, i64),
    /// Restarts the daemon with another timer profile.
    SetProfile(Target, Profile),
    /// `bngctl group hold extend` on every running data node.
    ForceHold(GroupId),
    /// A planned failover.
    Switchover(GroupId),
    Drain(Target, bool),
    TransferLeadership(Target),
    /// Writes a snapshot and purges the log, so that a lagging node needs the snapshot.
    Compact(Target),
}

impl Action {
    /// Returns whether the action may cost traffic counters: it is neither planned nor harmless.
    pub(crate) fn is_unplanned(self) -> bool {
        !matches!(
            self,
            Self::Switchover(_) | Self::Drain(..) | Self::TransferLeadership(_) | Self::Compact(_)
        )
    }

    /// Returns the nodes whose daemons lose their memory, or may.
    pub(crate) fn victims(self, cluster: &Cluster) -> Vec<Node> {
        let (Self::Kill(target)
        | Self::SetProfile(target, _)
        | Self::PowerOff(target)
        | Self::PowerOffAtWrite(target, _)) = self
        else {
            return Vec::new();
        };
        cluster.resolve(target)
    }
}

impl Cluster {
    fn resolve(&self, target: Target) -> Vec<Node> {
        let group = if let Target::ActiveOf(group) = target { group } else { GroupId(1) };
        let owner = self.state.group(group).and_then(|group| group.owner);
        let leader = self.leader();
        let is_meant = |node: &Node| match target {
            Target::Node(one) => *node == one,
            Target::Active | Target::ActiveOf(_) => owner == Some(node.id()),
            Target::Standby => owner != Some(node.id()) && !self.site.is_witness(*node),
            Target::Witness => self.site.is_witness(*node),
            Target::Leader => leader == Some(*node),
            Target::All => true,
        };
        self.site.nodes().filter(is_meant).collect()
    }

    fn each(&mut self, target: Target, action: impl Fn(&mut Self, Node)) {
        self.resolve(target).into_iter().for_each(|node| action(self, node));
    }

    /// Cuts the links for which `is_cut(from, to, segment)` holds.
    fn cut(&self, is_cut: impl Fn(Node, Node, Segment) -> bool) {
        for (from, to) in self.site.nodes().flat_map(|a| self.site.nodes().map(move |b| (a, b))) {
            let segments = Segment::ALL.into_iter().filter(|segment| is_cut(from, to, *segment));
            let links = segments.map(|segment| (segment.address(from), segment.address(to)));
            self.network.with_faults(|faults| faults.cuts.extend(links));
        }
    }

    fn unplug(&self, node: Node, link: Link, for_ms: Option<u64>) {
        let until = for_ms.map_or(Duration::MAX, |ms| self.now + Duration::from_millis(ms));
        if !self.site.is_witness(node) {
            self.network.with_faults(|faults| faults.no_carrier.insert((node, link), until));
        }
    }

    fn force_hold(&self, node: Node, group: GroupId) {
        let request = ExtendHold { group, duration_s: 3_600, by: "admin".to_owned() };
        self.spawn(node, |member| async move {
            drop(member.context.request(node.id(), &request, Duration::from_secs(4)).await);
        });
    }

    /// Runs an operator's request on the leader, if there is one. It may fail like any request.
    fn request<F>(&self, request: impl FnOnce(Arc<Member>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        if let Some(leader) = self.leader() {
            self.spawn(leader, request);
        }
    }

    fn transfer_leadership(&mut self, to: Node) {
        self.request(
            |member| async move { drop(member.context.store.transfer_leader(to.id()).await) },
        );
    }

    fn compact(&mut self, node: Node) {
        self.spawn(node, |member| async move {
            let _ = member.context.store.snapshot_and_purge().await;
        });
    }

    pub(crate) fn propose(&self, command: Command) {
        self.request(|member| async move { drop(member.context.store.propose(command).await) });
    }

    pub(crate) fn apply(&mut self, action: Action) {
        tracing::warn!(?action, leader = ?self.leader(), "next action");
        match action {
            Action::Kill(target) => self.each(target, Self::kill),
            Action::PowerOff(target) => self.each(target, Self::power_off),
            Action::PowerOffAtWrite(target, nth) => {
                self.each(target, |this, node| this.machine(node).disk.fail_power_in(Some(nth)));
            }
            Action::PowerOn(target) => self.each(target, Self::start),
            Action::Isolate(target) => {
                self.each(target, |this, node| this.cut(|from, to, _| from == node || to == node));
            }
            Action::CutLink { from, to, segment } => {
                self.cut(|a, b, on| (a, b) == (from, to) && segment.is_none_or(|only| only == on));
            }
            Action::CutSegment(segment) => self.cut(|_, _, on| on == segment),
            Action::Unplug(target, link, for_ms) => {
                self.each(target, |this, node| this.unplug(node, link, for_ms))
            }
            Action::Silence(target, switch) => self.each(target, |this, node| {
                this.network
                    .with_faults(|faults| faults.silent.insert((node, Link::Access(switch))));
            }),
            Action::BlockTcp(target) => self.each(target, |this, node| {
                this.network.with_faults(|faults| faults.no_tcp.insert(node));
            }),
            Action::TakeImage(target) => {
                self.each(target, |this, node| this.machine(node).disk.take_image())
            }
            Action::RevertDisk(target) => {
                self.each(target, |this, node| this.machine(node).disk.revert())
            }
            Action::SetProfile(target, profile) => self.each(target, |this, node| {
                this.machine(node).state().profile = profile;
                this.kill(node);
            }),
            Action::ForceHold(group) => {
                self.each(Target::All, |this, node| this.force_hold(node, group))
            }
            Action::Loss { percent } => self.network.with_faults(|f| f.loss_percent = percent),
            Action::Jitter { ms } => self.network.with_faults(|f| f.jitter_ms = ms),
            Action::RepairNetwork => self.network.with_faults(|f| *f = Faults::default()),
            Action::Disk(target, health) => {
                self.each(target, |this, node| this.machine(node).disk.set_health(health));
            }
            Action::StepWallClock(target, by_ms) => self.each(target, |this, node| {
                let wall = &mut this.machine(node).state().wall_at_start;
                *wall = UnixMs(wall.0.saturating_add_signed(by_ms));
            }),
            Action::Switchover(group) => self.request(|member| async move {
                drop(member.manager.switch(group, None, MoveReason::Operator).await);
            }),
            Action::Drain(target, drained) => self.each(target, |this, node| {
                this.propose(Command::DrainNode { node: node.id(), drained });
            }),
            Action::TransferLeadership(target) => self.each(target, Self::transfer_leadership),
            Action::Compact(target) => self.each(target, Self::compact),
        }
    }

    /// Ends all faults, and upgrades the nodes of an older release.
    pub(crate) fn heal(&mut self) {
        self.apply(Action::RepairNetwork);
        self.each(Target::All, |this, node| {
            let machine = this.machine(node);
            machine.disk.set_health(Health::Healthy);
            machine.disk.fail_power_in(None);
            let was_older = std::mem::take(&mut machine.state().is_older_release);
            if was_older {
                this.kill(node);
            }
            this.start(node);
        });
    }
}
