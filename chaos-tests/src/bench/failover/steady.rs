//! Load without a fault, during which no group may move.

use super::LOGINS_PER_TICK;
use crate::lab::NodeName;
use crate::lab::churn::Churn;
use crate::lab::probe::Percentiles;
use crate::lab::stalls::Stalls;
use crate::scenario::Lab;
use anyhow::{Context as _, Result};
use std::fmt;
use std::time::Duration;

/// The result of a run under steady load.
#[derive(Debug, serde::Serialize)]
pub(super) struct Steady {
    seconds: u64,
    logins: u64,
    /// Increase of the group's epoch.
    pub(super) takeovers: u64,
    /// Increase of the Raft term.
    elections: u64,
    gap_ms: Percentiles,
    /// The longest stall of the host, if one reached 30 ms.
    host_stall_ms: u128,
    /// The causes for which each node reports itself too slow at the end, such as `n1 cpu`.
    slow: Vec<String>,
}

/// Sends probes, and logs subscribers in and out, for `time`.
pub(super) async fn run(lab: &Lab, churn: &mut Churn, time: Duration) -> Result<Steady> {
    let stalls = Stalls::watch();
    let (epoch, term) = epoch_and_term(lab).await?;
    let mark = lab.subscribers.mark();
    churn.take_logins();
    churn.run(&lab.subscribers, time, LOGINS_PER_TICK).await;
    churn.stop(&lab.subscribers);
    let (up, down) = lab.subscribers.gaps(&mark);
    lab.wait_ready(Duration::from_secs(30)).await?;
    let (last_epoch, last_term) = epoch_and_term(lab).await?;
    let mut slow = Vec::new();
    for node in (0..lab.cluster.nodes()).map(NodeName) {
        let metrics = lab.cluster.client(node).metrics().await?;
        let causes = metrics
            .lines()
            .filter_map(|line| line.strip_circumfix("tandem_node_slow{cause=\"", "\"} 1"));
        slow.extend(causes.map(|cause| format!("{node} {cause}")));
    }
    Ok(Steady {
        seconds: time.as_secs(),
        logins: churn.take_logins(),
        takeovers: last_epoch.saturating_sub(epoch),
        elections: last_term.saturating_sub(term),
        gap_ms: Percentiles::of_gaps(&[&up, &down]),
        host_stall_ms: stalls.longest().as_millis(),
        slow,
    })
}

async fn epoch_and_term(lab: &Lab) -> Result<(u64, u64)> {
    let status = lab.cluster.status().await?;
    Ok((status.groups.first().context("no group")?.epoch.0, status.term))
}

impl fmt::Display for Steady {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seconds, logins, takeovers, elections, gap_ms, host_stall_ms, slow } = self;
        write!(
            f,
            "{seconds} s without a fault: {logins} logins, {takeovers} takeovers, {elections} elections, \
             longest gap {} ms, longest host stall {host_stall_ms} ms, too slow: {slow:?}",
            gap_ms.max
        )
    }
}
