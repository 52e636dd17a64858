//! Resource cost per session: memory, traffic between nodes, and Raft log flushes.

use crate::lab::cluster::{Cluster, DATA_NODES, NodeName};
use crate::lab::topology::mgmt_bytes;
use anyhow::{Context as _, Result};
use serde::Serialize;

/// Cumulative resource use of the cluster at one time.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reading {
    sessions: u64,
    owner_bytes: u64,
    standby_bytes: u64,
    sent_bytes: u64,
    flushes: u64,
}

impl Reading {
    /// Reads the figures from every node.
    ///
    /// # Errors
    /// Fails if a node does not respond or the group has no active node.
    pub(super) async fn take(cluster: &Cluster) -> Result<Self> {
        let owner = cluster.owner().await?;
        let mut this = Self { sent_bytes: mgmt_bytes()?, ..Self::default() };
        for node in (0..cluster.nodes()).map(NodeName) {
            let metrics = cluster.client(node).metrics().await?;
            this.flushes += sum(&metrics, "tandem_log_flushes_total")?;
            if node == owner {
                this.sessions = sum(&metrics, "tandem_sessions")?;
                this.owner_bytes = cluster.memory_bytes(node, "VmRSS")?;
            } else if node.0 < DATA_NODES {
                this.standby_bytes = cluster.memory_bytes(node, "VmRSS")?;
            }
        }
        Ok(this)
    }
}

/// Adds up a metric over its labels.
fn sum(metrics: &str, name: &str) -> Result<u64> {
    let of_name = |line: &&str| {
        line.strip_prefix(name).is_some_and(|rest| rest.starts_with(' ') || rest.starts_with('{'))
    };
    let values = metrics.lines().filter(of_name).map(|line| line.rsplit(' ').next());
    let values: Option<Vec<u64>> = values.map(|value| value?.parse().ok()).collect();
    values.filter(|v| !v.is_empty()).map(|v| v.iter().sum()).with_context(|| format!("no {name}"))
}

/// Resources used by a number of sessions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Cost {
    pub(super) sessions: u64,
    owner_bytes: u64,
    standby_bytes: u64,
    sent_bytes: u64,
    flushes: u64,
}

impl Cost {
    /// Adds the resources used between two readings.
    pub(super) fn add(&mut self, before: Reading, after: Reading) {
        *self = self.plus(Self {
            sessions: after.sessions.saturating_sub(before.sessions),
            owner_bytes: after.owner_bytes.saturating_sub(before.owner_bytes),
            standby_bytes: after.standby_bytes.saturating_sub(before.standby_bytes),
            sent_bytes: after.sent_bytes.saturating_sub(before.sent_bytes),
            flushes: after.flushes.saturating_sub(before.flushes),
        });
    }

    /// Returns the sum of both.
    pub(super) fn plus(self, other: Self) -> Self {
        Self {
            sessions: self.sessions + other.sessions,
            owner_bytes: self.owner_bytes + other.owner_bytes,
            standby_bytes: self.standby_bytes + other.standby_bytes,
            sent_bytes: self.sent_bytes + other.sent_bytes,
            flushes: self.flushes + other.flushes,
        }
    }

    /// Returns the average per session.
    pub(super) fn per_session(self) -> PerSession {
        let share = |of: u64| of / self.sessions.max(1);
        PerSession {
            rss_bytes: Rss { owner: share(self.owner_bytes), standby: share(self.standby_bytes) },
            cluster_bytes: share(self.sent_bytes),
            // Many sessions share a flush.
            log_flushes: share_in_hundredths(self.flushes, self.sessions),
        }
    }
}

fn share_in_hundredths(of: u64, among: u64) -> f64 {
    let hundredths = of.saturating_mul(100) / among.max(1);
    f64::from(u32::try_from(hundredths).unwrap_or(u32::MAX)) / 100.0
}

/// Resources used per session.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(super) struct PerSession {
    pub(super) rss_bytes: Rss,
    /// Bytes sent by all nodes on the management network, including quorum lease renewals.
    pub(super) cluster_bytes: u64,
    /// Raft log flushes, summed over all nodes.
    pub(super) log_flushes: f64,
}

/// Memory of the daemons.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Rss {
    pub(super) owner: u64,
    pub(super) standby: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_metric_is_added_up_over_its_labels_only() {
        let metrics = "# TYPE tandem_sessions gauge\n\
            tandem_sessions{group=\"g1\",type=\"pppoe\"} 7\n\
            tandem_sessions{group=\"g1\",type=\"dhcp\"} 5\ntandem_sessions_more 9\nplain 3\n";
        assert_eq!(sum(metrics, "tandem_sessions").unwrap(), 12);
        assert_eq!(sum(metrics, "plain").unwrap(), 3);
        assert!(sum(metrics, "tandem").is_err());
    }

    #[test]
    fn the_cost_of_a_session_counts_what_grew_in_all_turns() {
        let reading = |sessions, bytes, flushes| Reading {
            sessions,
            owner_bytes: bytes,
            standby_bytes: bytes / 2,
            sent_bytes: bytes,
            flushes,
        };
        let mut cost = Cost::default();
        cost.add(reading(0, 1_000, 5), reading(10, 21_000, 10));
        // Growth between two measurements is excluded.
        cost.add(reading(10, 50_000, 90), reading(20, 70_000, 95));
        let per = cost.per_session();
        assert_eq!(per.rss_bytes, Rss { owner: 2_000, standby: 1_000 });
        assert_eq!((per.cluster_bytes, per.log_flushes), (2_000, 0.5));
        assert_eq!(Cost::default().per_session().cluster_bytes, 0);
    }
}
