//! The checks that run while the simulation does.

use crate::cluster::Cluster;
use crate::disk::Health;
use crate::network::Faults;
use crate::scenario::ONE_LEASE;
use crate::site::Node;
use crate::writes::Writes;
use anyhow::{Context as _, Result, bail, ensure};
use model::{Epoch, GroupId, Revision};
use std::collections::BTreeMap;
use std::time::Duration;

/// Terms that may pass after an action while the network and the disks work: an election, and a few transfers.
const TERMS_MAX: u64 = 6;

#[derive(Default)]
pub(crate) struct Checks {
    /// Added to the limits, if a node has slower timers.
    pub(crate) slack: Duration,
    /// When each group was last forwarded.
    forwarded_at: BTreeMap<GroupId, Duration>,
    /// The longest time for which a group was not forwarded.
    pub(crate) longest_gap: Duration,
    /// From this time on, only a planned failover may interrupt forwarding.
    pub(crate) in_service_from: Option<Duration>,
    digests: BTreeMap<Revision, (Node, [u8; 32])>,
    /// The highest term, and the epoch of each group.
    progress: (u64, Vec<Epoch>),
    /// When those last changed.
    pub(crate) changed_at: Duration,
    /// The term at the last action or fault.
    calm_term: u64,
}

impl Checks {
    /// Checks that no group has two open fences, and measures the gaps.
    pub(crate) fn fences(&mut self, cluster: &Cluster) -> Result<()> {
        for group in cluster.site.group_ids() {
            let mut open = cluster.forwarding(group).map(|(node, _)| node);
            match (open.next(), open.next()) {
                (Some(a), Some(b)) => bail!("{a} and {b} both forward for group {group}"),
                (Some(_), None) => drop(self.forwarded_at.insert(group, cluster.now)),
                (None, _) => {
                    let since = self.forwarded_at.get(&group).copied().unwrap_or(cluster.now);
                    self.longest_gap = self.longest_gap.max(cluster.now - since);
                    let is_late =
                        |from: Duration| cluster.now > from.max(since + ONE_LEASE + self.slack);
                    ensure!(
                        !self.in_service_from.is_some_and(is_late),
                        "group {group} is out of service again"
                    );
                }
            }
        }
        Ok(())
    }

    pub(crate) fn on_action(&mut self) {
        self.calm_term = self.progress.0;
    }

    /// Checks that leadership does not bounce, and that a store fails only with its disk.
    pub(crate) fn stability(&mut self, cluster: &Cluster) -> Result<()> {
        let epochs = cluster.state.groups().map(|group| group.epoch).collect();
        let progress = (cluster.term().max(self.progress.0), epochs);
        if progress != self.progress {
            (self.progress, self.changed_at) = (progress, cluster.now);
        }
        let mut health = cluster.machines.iter().map(|machine| machine.disk.health());
        let disks_work =
            health.all(|health| matches!(health, Health::Healthy | Health::LowSpace(_)));
        if !disks_work || cluster.network.with_faults(|faults| *faults != Faults::default()) {
            self.on_action();
        }
        let terms = self.progress.0 - self.calm_term;
        ensure!(terms <= TERMS_MAX, "{terms} terms passed without a new fault");
        for (node, member) in cluster.members() {
            if let Some(failure) = member.context.store.failure()
                && !cluster.machine(node).disk.has_failed()
            {
                bail!("the store of {node} failed although its disk works: {}", failure.reason);
            }
        }
        Ok(())
    }

    /// Checks each node's state: its invariants, the acknowledged writes, and that it equals the others' at its revision.
    pub(crate) fn states(&mut self, cluster: &Cluster, writes: &Writes) -> Result<()> {
        for (node, member) in cluster.members() {
            let state = member.context.store.state();
            let (revision, digest) = (state.applied(), state.digest());
            if let Some((first, known)) = self.digests.get(&revision) {
                ensure!(digest == *known, "{first} and {node} differ at revision {revision}");
            } else {
                state
                    .check_invariants()
                    .with_context(|| format!("{node} at revision {revision}"))?;
                writes.check(&state, node, revision)?;
                self.digests.insert(revision, (node, digest));
            }
        }
        Ok(())
    }
}
