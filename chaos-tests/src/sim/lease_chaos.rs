//! Fault injection for the lease simulation, and the leader that reassigns groups.

use super::clock::TrueNs;
use super::lease::{Entry, SimEvent, World};
use super::net::Faults;
use model::{Epoch, GroupId, NodeId};
use quorum_lease::{Membership, Timing};
use rand::RngExt as _;
use rand::seq::{IndexedRandom, SliceRandom};
use rand_pcg::Pcg64Mcg;

/// Interval at which the leader checks its promises, in microseconds.
const LEAD_US: u64 = 5_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Disturbance {
    Acquire,
    Seal,
    Resign,
    Crash,
    Pause,
    DelayLog,
    CutLink,
    Isolate,
    Members,
    ClockRate,
    Uncommitted,
    Leader,
    Net,
}

/// Base weight of each disturbance, before the per-seed multiplier.
const DISTURBANCES: [(Disturbance, u32); 13] = [
    (Disturbance::Acquire, 40),
    (Disturbance::Seal, 8),
    (Disturbance::Resign, 6),
    (Disturbance::Crash, 6),
    (Disturbance::Pause, 5),
    (Disturbance::DelayLog, 6),
    (Disturbance::CutLink, 4),
    (Disturbance::Isolate, 3),
    (Disturbance::Members, 7),
    (Disturbance::ClockRate, 4),
    (Disturbance::Uncommitted, 2),
    (Disturbance::Leader, 3),
    (Disturbance::Net, 2),
];

/// Returns a random clock drift, usually at an extreme of the allowed range, where bugs show.
pub(super) fn any_rate(rng: &mut Pcg64Mcg, timing: Timing) -> u32 {
    match rng.random_range(0..5) {
        0 | 1 => 0,
        2 | 3 => timing.drift_ppm,
        _ => rng.random_range(0..=timing.drift_ppm),
    }
}

impl World {
    /// Starts injecting faults. Each seed disables some kinds and boosts others, because a uniform mix hides bugs that
    /// a few kinds expose.
    pub fn unleash(&mut self) {
        self.calm = false;
        for (disturbance, _) in DISTURBANCES {
            let boost = *[0, 1, 1, 4].choose(&mut self.rng).unwrap_or(&1);
            self.boost
                .insert(disturbance, if disturbance == Disturbance::Acquire { 1 } else { boost });
        }
        self.schedule(self.now, SimEvent::Chaos);
    }

    /// Ends all faults: heals the network, restarts all nodes and applies the whole log. Messages in flight still
    /// arrive.
    pub fn heal(&mut self) {
        self.calm = true;
        self.net.heal();
        let ids: Vec<NodeId> = self.nodes.keys().copied().collect();
        let (now, entries) = (self.now, self.log.len());
        for node in ids {
            (self.node(node).paused_until, self.node(node).log_delayed_until) = (now, now);
            self.start(node);
            if let Some(process) = self.process(node) {
                process.sealers.clear();
            }
            self.schedule(self.now, SimEvent::Apply { node, entries });
        }
    }

    /// Cuts the power of a node: its process and its kernel's fences are gone.
    pub fn power_off(&mut self, id: NodeId) {
        self.node(id).process = None;
        self.fences.power_off(id);
    }

    /// Delays a node's Raft entries for `ms` milliseconds.
    pub fn cut_off_from_log(&mut self, id: NodeId, ms: u64) {
        self.node(id).log_delayed_until = self.in_ms(ms);
    }

    /// The node that may act for the group, if its fence is open.
    #[must_use]
    pub fn acting_owner(&self, group: GroupId) -> Option<NodeId> {
        let &(owner, _) = self.owners.get(&group)?;
        self.fences.open_at(group, self.now, &self.clocks).filter(|&node| node == owner)
    }

    /// Commits a planned failover without a seal.
    pub fn switch(&mut self, group: GroupId, target: NodeId) {
        let by = self.leader;
        let current = self.owners.get(&group).map_or(Epoch(0), |&(_, epoch)| epoch);
        let seen = self.process(by).map_or(Epoch(0), |p| p.voter.highest_epoch(group));
        self.propose(by, group, target, current.max(seen).next());
    }

    fn groups(&self) -> impl Iterator<Item = GroupId> + use<> {
        (1..=self.setup.groups).map(GroupId)
    }

    fn any_group(&mut self) -> GroupId {
        GroupId(self.rng.random_range(1..=self.setup.groups))
    }

    fn any_node(&mut self) -> NodeId {
        NodeId(self.rng.random_range(1..=self.setup.voters + self.setup.spares))
    }

    /// Makes the leader take over groups whose lease has not been renewed.
    pub(super) fn lead(&mut self) {
        self.schedule(self.now.plus_us(LEAD_US), SimEvent::Lead);
        if self.calm {
            // A leader that is not a voter steps down.
            let voters = self.membership(self.log.len()).nodes();
            self.leader = *voters.first().expect("memberships have voters");
        }
        let id = self.leader;
        let (now, groups) = (self.local(id), self.groups());
        for group in groups {
            let target = if self.calm { None } else { Some(self.any_node()) };
            let up: Vec<NodeId> = self.up();
            let target = target.or_else(|| up.choose(&mut self.rng).copied()).unwrap_or(id);
            let current = self.owners.get(&group).map_or(Epoch(0), |&(_, epoch)| epoch);
            let Some(process) = self.process(id) else { return };
            let in_holdoff = process.holdoff_until.get(&group).is_some_and(|&until| now < until);
            let busy = process.sealers.contains_key(&group);
            if !in_holdoff && !busy && process.voter.suspects(group, now) {
                let epoch = current.max(process.voter.highest_epoch(group)).next();
                self.seal(id, group, target, epoch);
            }
        }
    }

    fn up(&self) -> Vec<NodeId> {
        self.nodes.iter().filter(|(_, n)| n.process.is_some()).map(|(&id, _)| id).collect()
    }

    pub(super) fn chaos(&mut self) {
        if self.calm {
            return;
        }
        let (low, high) = self.setup.chaos_us;
        let next = self.now.plus_us(self.rng.random_range(low..=high));
        self.schedule(next, SimEvent::Chaos);
        let (id, group) = (self.any_node(), self.any_group());
        let disturbance = DISTURBANCES.choose_weighted(&mut self.rng, |&(disturbance, weight)| {
            weight * self.boost.get(&disturbance).copied().unwrap_or(1)
        });
        match disturbance.map_or(Disturbance::Acquire, |&(disturbance, _)| disturbance) {
            Disturbance::Acquire => self.unsealed_acquire(id, group),
            Disturbance::Seal => self.stale_seal(id, group),
            Disturbance::Resign => self.owner_resigns(group),
            Disturbance::Crash => self.crash_some(id),
            Disturbance::Pause => {
                self.node(id).paused_until = next.plus_us(self.rng.random_range(0..400_000));
            }
            Disturbance::DelayLog => self.delay_log(id),
            Disturbance::CutLink => self.cut_one_link(id),
            Disturbance::Isolate => self.isolate(id),
            Disturbance::Members => self.change_members(),
            Disturbance::ClockRate => {
                let (now, ppm) = (self.now, any_rate(&mut self.rng, self.setup.timing));
                self.clocks.entry(id).and_modify(|clock| clock.set_rate(now, ppm));
            }
            Disturbance::Uncommitted => self.uncommitted_members(id),
            Disturbance::Leader => self.leader = id,
            Disturbance::Net => {
                let Faults { lost, doubled, slow } = self.setup.faults;
                let mut up_to = |most| self.rng.random_range(0..=2 * most);
                self.net.faults =
                    Faults { lost: up_to(lost), doubled: up_to(doubled), slow: up_to(slow) };
            }
        }
    }

    /// Makes the owner resign, as on loss of carrier on the access port; sometimes it also crashes.
    fn owner_resigns(&mut self, group: GroupId) {
        let Some(owner) = self.fences.open_at(group, self.now, &self.clocks) else { return };
        self.give_up(owner, group);
        if self.rng.random_bool(0.5) {
            self.crash(owner);
        }
    }

    /// Makes any node act as leader, however stale its state.
    fn stale_seal(&mut self, id: NodeId, group: GroupId) {
        let (target, jump) = (self.any_node(), self.rng.random_range(1..3));
        if let Some(process) = self.process(id) {
            let own = process.holder.epoch(group).unwrap_or_default();
            let epoch = own.max(process.voter.highest_epoch(group));
            self.seal(id, group, target, Epoch(epoch.0 + jump));
        }
    }

    /// Commits an owner without a seal, as in a planned failover or with a leader that did not wait. The previous owner
    /// may learn of it late and keep acting.
    fn unsealed_acquire(&mut self, by: NodeId, group: GroupId) {
        let target = self.any_node();
        let acting = self.fences.open_at(group, self.now, &self.clocks);
        if let Some(owner) = acting.filter(|_| self.rng.random_bool(0.4)) {
            self.delay_log(owner);
        }
        let current = self.owners.get(&group).map_or(Epoch(0), |&(_, epoch)| epoch);
        let seen = self.process(by).map_or(Epoch(0), |p| p.voter.highest_epoch(group));
        let epoch = if self.rng.random_bool(0.5) { current } else { current.max(seen) };
        self.propose(by, group, target, epoch.next());
    }

    fn delay_log(&mut self, id: NodeId) {
        self.node(id).log_delayed_until = self.now.plus_us(self.rng.random_range(0..1_500_000));
    }

    /// Crashes one or more nodes together, as on a shared power strip.
    fn crash_some(&mut self, id: NodeId) {
        self.crash(id);
        while self.rng.random_bool(0.5) {
            let other = self.any_node();
            self.crash(other);
        }
    }

    fn crash(&mut self, id: NodeId) {
        if self.node(id).process.take().is_none() {
            return;
        }
        if self.rng.random_bool(0.3) {
            self.fences.power_off(id);
        }
        if self.rng.random_bool(0.3) {
            // Entries applied since the last snapshot are reapplied only once the leader confirms that they are
            // committed.
            let applied = self.node(id).applied;
            self.node(id).applied =
                self.rng.random_range(applied.saturating_sub(5).max(1)..=applied);
        }
        let longest = if self.rng.random_bool(0.8) { 60_000 } else { 1_000_000 };
        let at = self.now.plus_us(self.rng.random_range(1_000..longest));
        self.schedule(at, SimEvent::Restart(id));
    }

    fn cut_one_link(&mut self, from: NodeId) {
        let (to, until) =
            (self.any_node(), self.now.plus_us(self.rng.random_range(10_000..800_000)));
        self.net.cut(from, to, until);
    }

    fn isolate(&mut self, id: NodeId) {
        let until = self.now.plus_us(self.rng.random_range(10_000..800_000));
        let ids: Vec<NodeId> = self.nodes.keys().copied().collect();
        for other in ids {
            self.net.cut(id, other, until);
            self.net.cut(other, id, until);
        }
    }

    /// A follower's log holds a membership that will be truncated.
    fn uncommitted_members(&mut self, id: NodeId) {
        let index = u64::try_from(self.log.len()).expect("index fits") + 1;
        if let Some(process) = self.process(id) {
            process.voter.set_membership_index(index);
        }
    }

    /// Starts a membership change. The protocol requires changes to be one lease apart.
    fn change_members(&mut self) {
        let newest = self.membership(self.log.len());
        let [old] = newest.voters.as_slice() else { return };
        if self.now < self.next_change_at {
            return;
        }
        let mut new: Vec<NodeId> = self.nodes.keys().copied().collect();
        new.shuffle(&mut self.rng);
        new.truncate(old.len());
        let joint = vec![old.clone(), new];
        if self.commit_members(joint) {
            let longest = if self.rng.random_bool(0.7) { 3_000 } else { 300_000 };
            let at = self.now.plus_us(self.rng.random_range(0..longest));
            self.schedule(at, SimEvent::LeaveJoint);
        }
    }

    pub(super) fn leave_joint(&mut self) {
        let newest = self.membership(self.log.len());
        let [_, new] = newest.voters.as_slice() else { return };
        if self.commit_members(vec![new.clone()]) {
            let pause = self.setup.timing.quarantine() + self.setup.timing.margin;
            let us = u64::try_from(pause.as_micros()).expect("lease fits in u64");
            self.next_change_at = self.now.plus_us(us);
        } else {
            self.schedule(self.now.plus_us(50_000), SimEvent::LeaveJoint);
        }
    }

    /// Commits a membership, appending it on just enough running nodes for a quorum. Returns whether there was one.
    fn commit_members(&mut self, voters: Vec<Vec<NodeId>>) -> bool {
        let proposed = Membership { log_index: 0, voters: voters.clone() };
        let now = self.now;
        let mut have = self.up();
        have.retain(|id| {
            let node = &self.nodes[id];
            node.paused_until.max(node.log_delayed_until) <= now && proposed.contains(*id)
        });
        have.shuffle(&mut self.rng);
        let enough = (0..=have.len()).find(|&n| proposed.has_quorum(|id| have[..n].contains(&id)));
        let Some(enough) = enough else { return false };
        self.commit(Entry::Members(voters));
        let entries = self.log.len();
        for id in have.into_iter().take(enough) {
            self.append(id, entries);
        }
        true
    }

    /// Returns the true time `ms` milliseconds from now.
    #[must_use]
    pub fn in_ms(&self, ms: u64) -> TrueNs {
        self.now.plus_us(ms * 1_000)
    }
}
