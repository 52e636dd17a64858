//! Two data nodes without a witness.

use super::{NOTICED_WITHIN, epoch, roles};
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
async fn is_pair(lab: &Lab) -> Result<String> {
    let is_settled = |s: &ClusterStatus| {
        let is_right = |n: &api::types::NodeStatus| {
            n.reachable && n.voter == (s.groups[0].owner.as_ref() == Some(&n.name))
        };
        s.nodes.len() == 2
            && s.nodes.iter().all(is_right)
            && s.groups[0].nodes.iter().all(|n| n.eligible)
            && s.problems.is_empty()
    };
    lab.cluster.wait("only the active node votes", NOTICED_WITHIN, is_settled).await?;
    lab.flowing(boottime_now()).await.map(|()| String::new())
}

async fn remove_witness(lab: &mut Lab) -> Result<String> {
    let ([active, standby], status) = (roles(lab).await?, lab.cluster.status().await?);
    let witness = status.nodes.iter().find(|node| node.name == "n3").context("no witness")?.id;
    lab.cluster.kill(standby)?;
    let removed =
        lab.cluster.client(active).with_timeout(NOTICED_WITHIN).remove_member(witness).await;
    let refusal = removed.err().context("it was removed while the standby was down")?;
    ensure!(refusal.to_string().contains("would have no quorum"), "{refusal}");
    lab.cluster.spawn(standby)?;
    super::healthy(lab).await?;
    lab.cluster.retire(NodeName(2), NOTICED_WITHIN).await?;
    is_pair(lab).await
}

/// Checks that the traffic outlasts a lease without `node`, and starts it again.
async fn goes_on_without(lab: &mut Lab, node: NodeName) -> Result<String> {
    lab.flowing(boottime_now() + WATCHED).await?;
    lab.cluster.ensure_running(node)?;
    is_pair(lab).await
}

async fn kill_standby(lab: &mut Lab) -> Result<String> {
    let ([_, standby], before) = (roles(lab).await?, epoch(lab).await?);
    lab.cluster.kill(standby)?;
    goes_on_without(lab, standby).await?;
    ensure!(epoch(lab).await? == before, "the group moved");
    Ok(String::new())
}

async fn stop_active(lab: &mut Lab, moves_first: bool) -> Result<String> {
    let ([active, _], until) = (roles(lab).await?, boottime_now() + NOTICED_WITHIN);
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

/// The former voter boots without its management link, so only the port probes can tell it of the takeover.
async fn take_over(lab: &mut Lab) -> Result<String> {
    let ([old, new], mark) = (roles(lab).await?, lab.subscribers.mark());
    let request =
        RecoverRequest { cluster_id: lab.cluster.status().await?.cluster_id, up_to: None };
    let client = |lab: &Lab, node| lab.cluster.client(node).with_timeout(NOTICED_WITHIN);
    let token = lab.cluster.bootstrap(new)?;
    client(lab, new)
        .recover(&request, &token)
        .await
        .err()
        .context("it recovered beside the voter")?;
    lab.cluster.kill(old)?;
    let killed_at = boottime_now();
    client(lab, new).recover(&request, &token).await?;
    lab.flowing(boottime_now() + WATCHED).await?;
    let took_s = boottime_now().since(killed_at).as_secs_f64();
    Fault::Partition.inject(&mut lab.cluster, old).await?;
    lab.cluster.spawn(old)?;
    let marker = lab.cluster.data(old).join("taken-out");
    eventually("it learns that it was removed", NOTICED_WITHIN, || async {
        Ok(marker.metadata()?)
    })
    .await?;
    Fault::Partition.heal(&mut lab.cluster, old)?;
    let (request, token) = (RejoinRequest { token: None }, lab.cluster.bootstrap(old)?);
    eventually("it rejoins", NOTICED_WITHIN, || async {
        Ok(client(lab, old).rejoin(&request, &token).await?)
    })
    .await?;
    ensure!(lab.cluster.data(old).join("raft.old").is_dir(), "its old store is gone");
    is_pair(lab).await?;
    let kept = lab.subscribers.kept(&mark);
    ensure!(
        kept.kept == kept.sessions && lab.watcher.owners_max() == 1,
        "{kept:?}, or both nodes forwarded"
    );
    lab.watcher.frame_report().verdict()?;
    Ok(format!("traffic was back within {took_s:.1} s"))
}
