//! Replicates pending hosts to the other data nodes every few seconds, and once more after releasing a group. Hosts
//! missed by an unplanned failover reappear when they next send.

use super::PendingHosts;
use context::{NodeContext, clock};

use context::peer::pending_hosts::PendingHostsReport;
use futures::future::join_all;
use model::{Epoch, GroupId, NodeRole};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tracing::debug;

/// Time between reports.
const INTERVAL: Duration = Duration::from_secs(5);
/// Timeout for a peer to accept a report.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// Reports the lists of this node's groups for the life of the daemon.
pub async fn run(context: NodeContext, pending_hosts: Arc<PendingHosts>) {
    let mut lease = context.lease.status();
    let mut open: BTreeMap<GroupId, Epoch> = BTreeMap::new();
    let mut due = clock::now() + INTERVAL;
    loop {
        tokio::select! {
            changed = lease.changed() => if changed.is_err() { return },
            () = clock::until(Some(due)) => {}
        }
        let now_open = lease.borrow_and_update().open.clone();

        // Groups that were just released get a final report at once. The others are reported when that is due.
        let mut to_report = open;
        to_report.retain(|group, _| !now_open.contains_key(group));
        if clock::now() >= due {
            due = clock::now() + INTERVAL;
            to_report.extend(now_open.clone());
        }
        join_all(
            to_report
                .iter()
                .map(|(group, epoch)| send_list(&context, &pending_hosts, *group, *epoch)),
        )
        .await;
        open = now_open;
    }
}

/// Sends one group's list to the other data nodes.
pub async fn send_list(
    context: &NodeContext,
    pending_hosts: &PendingHosts,
    group: GroupId,
    epoch: Epoch,
) {
    let sources = pending_hosts.list(group, clock::now());
    let report = PendingHostsReport { group, epoch, now: clock::wall(), sources };
    let state = context.store.state();
    let others = state.nodes().filter(|node| node.id != context.me && node.role == NodeRole::Data);
    let report = &report;
    let requests = others.map(|node| async move {
        if let Err(error) = context.request(node.id, report, REQUEST_TIMEOUT).await {
            debug!(to = %node.id, %group, %error, "cannot send the pending hosts");
        }
    });
    join_all(requests).await;
}

/// Merges a peer's report.
pub fn on_report(context: &NodeContext, pending_hosts: &PendingHosts, report: &PendingHostsReport) {
    let state = context.store.state();
    let Some(group) = state.group(report.group) else { return };
    // A standby replaces its list with the report. The owner only adds to its own list.
    if group.owner != Some(context.me) {
        if report.epoch < group.epoch {
            return; // The report is from a previous owner.
        }
        pending_hosts.clear(report.group);
    }
    pending_hosts.merge(report.group, &report.sources, report.now, clock::now());
}
