//! Two data nodes without a witness.

use super::{NOTICED_WITHIN, Roles, epoch, roles};
use crate::access::checks::Checks;
use crate::lab::cluster::{NodeName, eventually, pause};
use crate::lab::faults::Fault;
use crate::scenario::Lab;
use anyhow::{Context as _, Result, ensure};
use api::types::ClusterStatus;
use api::types::operations::{RecoverRequest, RejoinRequest};
use dataplane::boottime_now;
use nix::sys::signal::Signal;
use std::time::Duration;

/// Longer than the lease of the lab's timer profile.
const WATCHED: Duration = Duration::from_secs(2);

/// Each check continues from the one before, so the first failure ends them.
pub(super) async fn run(lab: &mut Lab, checks: &mut Checks) {
    let failed = checks.failed();
    checks.note(
        "pair",
        "without the witness only the active node votes",
        remove_witness(lab).await,
    );
    if checks.failed() == failed {
        checks.note("pair", "the standby can fail", kill_standby(lab).await);
    }
    if checks.failed() == failed {
        checks.note("pair", "the active node can be stopped", stop_active(lab, false).await);
    }
    if checks.failed() == failed {
        checks.note("pair", "also right after a failover", stop_active(lab, true).await);
    }
    if checks.failed() == failed {
        checks.note(
            "pair",
            "one command takes over, and one brings the old node back",
            take_over(lab).await,
        );
    }
}

/// Waits until both nodes are ready, and only the active one votes.
async fn wait_for_pair(lab: &Lab) -> Result<String> {
    lab.cluster.wait("only the active node votes", NOTICED_WITHIN, is_settled).await?;
    lab.flowing(boottime_now()).await?;
    Ok(String::new())
}

/// Whether the cluster consists of two healthy nodes, of which only the active one votes.
fn is_settled(status: &ClusterStatus) -> bool {
    if status.nodes.len() != 2 {
        return false;
    }
    for node in &status.nodes {
        if !node.reachable {
            return false;
        }
        let is_active = status.groups[0].owner.as_ref() == Some(&node.name);
        if node.voter != is_active {
            return false;
        }
    }
    status.groups[0].nodes.iter().all(|node| node.eligible) && status.problems.is_empty()
}

/// Returns a node's API for requests that take long.
fn slow_client(lab: &Lab, node: NodeName) -> client::Client {
    lab.cluster.client(node).with_timeout(NOTICED_WITHIN)
}

/// Checks that the witness cannot be removed while the standby is down, and then removes it.
async fn remove_witness(lab: &mut Lab) -> Result<String> {
    let Roles { active, standby } = roles(lab).await?;
    let status = lab.cluster.status().await?;
    let witness = status.nodes.iter().find(|node| node.name == "n3").context("no witness")?.id;
    lab.cluster.kill(standby)?;
    let removed = slow_client(lab, active).remove_member(witness).await;
    let refusal = removed.err().context("it was removed while the standby was down")?;
    ensure!(refusal.to_string().contains("would have no quorum"), "{refusal}");
    lab.cluster.spawn(standby)?;
    super::healthy(lab).await?;
    lab.cluster.retire(NodeName(2), NOTICED_WITHIN).await?;
    wait_for_pair(lab).await
}

/// Checks that the traffic outlasts a lease without `node`, and starts it again.
async fn goes_on_without(lab: &mut Lab, node: NodeName) -> Result<String> {
    lab.flowing(boottime_now() + WATCHED).await?;
    lab.cluster.ensure_running(node)?;
    wait_for_pair(lab).await
}

async fn kill_standby(lab: &mut Lab) -> Result<String> {
    let standby = roles(lab).await?.standby;
    let before = epoch(lab).await?;
    lab.cluster.kill(standby)?;
    goes_on_without(lab, standby).await?;
    ensure!(epoch(lab).await? == before, "the group moved");
    Ok(String::new())
}

/// Stops the active node gracefully. With `moves_first`, that node has handed the group over just before.
async fn stop_active(lab: &mut Lab, moves_first: bool) -> Result<String> {
    let active = roles(lab).await?.active;
    let until = boottime_now() + NOTICED_WITHIN;
    if moves_first {
        lab.cluster.planned().await?;
    }
    lab.cluster.signal(active, Signal::SIGTERM)?;
    while lab.cluster.is_running(active) {
        ensure!(boottime_now() < until, "{active} does not stop");
        pause(Duration::from_millis(50)).await;
    }
    goes_on_without(lab, active).await
}

/// Kills the active node, recovers the cluster on the standby, and lets the old node rejoin.
async fn take_over(lab: &mut Lab) -> Result<String> {
    let Roles { active: old, standby: new } = roles(lab).await?;
    let mark = lab.subscribers.mark();
    let request =
        RecoverRequest { cluster_id: lab.cluster.status().await?.cluster_id, up_to: None };
    let token = lab.cluster.bootstrap(new)?;
    // The standby must refuse to take over while the voter is alive.
    let too_early = slow_client(lab, new).recover(&request, &token).await;
    ensure!(too_early.is_err(), "it recovered beside the voter");

    lab.cluster.kill(old)?;
    let killed_at = boottime_now();
    slow_client(lab, new).recover(&request, &token).await?;
    lab.flowing(boottime_now() + WATCHED).await?;
    let took_s = boottime_now().since(killed_at).as_secs_f64();

    // The former voter boots without its management link, so it can learn of the takeover only from the port probes.
    Fault::Partition.inject(&mut lab.cluster, old).await?;
    lab.cluster.spawn(old)?;
    let marker = lab.cluster.data(old).join("taken-out");
    eventually("it learns that it was removed", NOTICED_WITHIN, || async {
        Ok(marker.metadata()?)
    })
    .await?;

    Fault::Partition.heal(&mut lab.cluster, old)?;
    let request = RejoinRequest { token: None };
    let token = lab.cluster.bootstrap(old)?;
    eventually("it rejoins", NOTICED_WITHIN, || async {
        Ok(slow_client(lab, old).rejoin(&request, &token).await?)
    })
    .await?;
    ensure!(lab.cluster.data(old).join("raft.old").is_dir(), "its old store is gone");
    wait_for_pair(lab).await?;
    let kept = lab.subscribers.kept(&mark);
    ensure!(
        kept.kept == kept.sessions && lab.watcher.owners_max() == 1,
        "{kept:?}, or both nodes forwarded"
    );
    lab.watcher.frame_report().verdict()?;
    Ok(format!("traffic was back within {took_s:.1} s"))
}
