//! Power cut of a whole three-node cluster, all nodes within one second.

use super::ledger::Ledger;
use super::node::{BACK_WITHIN, Node};
use super::targeted;
use super::watch::Phase;
use super::writers::{self, Load, Writers, lock};
use crate::access::checks::Checks;
use crate::lab::cluster::{NodeName, eventually, pause};
use crate::lab::topology::{Topology, mgmt};
use anyhow::{Context as _, Result, ensure};
use dataplane::boottime_now;
use model::NodeRole;
use rand::RngExt as _;
use rand_pcg::Pcg64;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Node index of the first of the three; lower ones belong to other tests.
const FIRST: usize = 1;
/// Range of acknowledged writes before the first node loses power.
const WRITES: std::ops::Range<u64> = 10..100;
/// Range of delays before each node's cut.
const APART_MS: std::ops::Range<u64> = 0..1_000;

/// Forms a three-node cluster and cuts all power `cuts` times during writes.
///
/// # Errors
/// Fails if the cluster does not form, or does not recover by itself with all acknowledged writes.
pub(super) async fn run(
    topology: &Topology,
    dir: &Path,
    cuts: u32,
    rng: &mut Pcg64,
    checks: &mut Checks,
) -> Result<()> {
    let mut nodes = Vec::new();
    for n in 0..3 {
        let role = if n == 2 { NodeRole::Witness } else { NodeRole::Data };
        nodes.push(Node::make(topology, dir, NodeName(FIRST + n), role)?);
    }
    nodes.iter_mut().try_for_each(Node::on)?;
    let mut client = form(&nodes).await?;
    writers::prepare(&client).await?;
    let ledger = Arc::new(Mutex::new(Ledger::default()));
    for cut in 1..=cuts {
        let writes = rng.random_range(WRITES);
        let apart: Vec<u64> = nodes.iter().map(|_| rng.random_range(APART_MS)).collect();
        let before = lock(&ledger).acknowledged();
        let writers = Writers::start(&client, &nodes[0].url(), &ledger, Load::Large);
        writers::written(&ledger, writes).await;
        cut_all(&mut nodes, &apart).await?;
        drop(writers);
        let written = lock(&ledger).acknowledged() - before;
        let off = boottime_now();
        nodes.iter_mut().try_for_each(Node::on)?;
        let name = format!("cut {cut}, three nodes after {apart:?} ms");
        let back = async {
            client = nodes[0].log_in().await?;
            wait_healthy(&client, nodes.len()).await?;
            let back = boottime_now().since(off);
            let found = writers::read(&client).await?;
            let verdict = lock(&ledger).compare(&found);
            ensure!(verdict.missing.is_empty(), "{}", verdict.summary());
            let (all, ms) = (verdict.acknowledged, back.as_millis());
            Ok(format!(
                "{written} writes acknowledged, all {all} objects are intact, healthy after {ms} ms"
            ))
        };
        let back = back.await.map_err(|error| nodes[0].with_log(&error));
        let is_back = back.is_ok();
        checks.note("cluster", &name, back);
        ensure!(is_back, "stopped at the first loss");
    }
    truncated(&mut nodes, &ledger, rng, checks).await
}

/// Partitions the leader during writes, then cuts its power while it truncates the uncommitted entries.
async fn truncated(
    nodes: &mut [Node],
    ledger: &Arc<Mutex<Ledger>>,
    rng: &mut Pcg64,
    checks: &mut Checks,
) -> Result<()> {
    let phase = Phase::Truncation;
    let step = rng.random_range(phase.steps());
    let client = nodes[0].log_in().await?;
    let leader = leader(&client, nodes).await?;
    let (other, others) = ((leader + 1) % nodes.len(), others(leader, nodes.len()));
    let writers =
        Writers::start(&nodes[leader].log_in().await?, &nodes[leader].url(), ledger, Load::Small);
    writers::written(ledger, WRITES.start).await;
    let apart = |verb: &str| {
        let route = |n: &usize| format!("ip route {verb} blackhole {}/32\n", mgmt(FIRST + n));
        others.iter().map(route).collect::<String>()
    };
    nodes[leader].run_commands(&apart("add"))?;
    let client = nodes[other].log_in().await?;
    eventually("a new leader is elected", BACK_WITHIN, || async {
        let new = self::leader(&client, nodes).await?;
        ensure!(new != leader, "still the old leader");
        Ok(())
    })
    .await?;
    drop(writers);
    let writers = Writers::start(&client, &nodes[other].url(), ledger, Load::Users);
    writers::written(ledger, WRITES.start).await;
    drop(writers);
    nodes[leader].run_commands(&format!("{}{}", targeted::watcher(phase, step)?, apart("del")))?;
    let is_hit = targeted::goes_off(&mut nodes[leader], BACK_WITHIN).await?;
    nodes[leader].on()?;
    let back = async {
        wait_healthy(&client, nodes.len()).await?;
        let found = writers::read(&nodes[leader].log_in().await?).await?;
        let verdict = lock(ledger).compare(&found);
        ensure!(verdict.missing.is_empty(), "{}", verdict.summary());
        Ok(format!("at step {step} of the phase, all {} objects are intact", verdict.acknowledged))
    };
    let back = back.await.map_err(|error| nodes[leader].with_log(&error));
    if is_hit || back.is_err() {
        checks.note("aimed", "a cut during a truncation", back);
    } else {
        checks.skip("aimed", "a cut during a truncation", "no cut hit this phase");
    }
    Ok(())
}

fn others(node: usize, nodes: usize) -> Vec<usize> {
    (0..nodes).filter(|other| *other != node).collect()
}

/// Returns the index of the leader, as reported through `client`.
async fn leader(client: &client::Client, nodes: &[Node]) -> Result<usize> {
    eventually("there is a leader", BACK_WITHIN, || async {
        let leader = client.cluster().await?.data.leader.context("no leader")?;
        nodes.iter().position(|node| node.name() == leader).context("unknown leader")
    })
    .await
}

/// Cuts each node's power after its delay.
async fn cut_all(nodes: &mut [Node], after_ms: &[u64]) -> Result<()> {
    let mut order: Vec<(u64, &mut Node)> = after_ms.iter().copied().zip(nodes).collect();
    order.sort_by_key(|(after, _)| *after);
    let mut passed = 0;
    for (after, node) in order {
        pause(Duration::from_millis(after - passed)).await;
        passed = after;
        node.cut()?;
    }
    Ok(())
}

async fn form(nodes: &[Node]) -> Result<client::Client> {
    for node in nodes {
        node.wait_for_api().await?;
    }
    nodes[0].init().await?;
    let client = nodes[0].log_in().await?;
    for node in &nodes[1..] {
        node.join(&client).await?;
    }
    wait_healthy(&client, nodes.len()).await?;
    Ok(client)
}

/// Waits until all nodes are reachable voters and there is a leader.
async fn wait_healthy(client: &client::Client, nodes: usize) -> Result<()> {
    eventually("the cluster is healthy", BACK_WITHIN, || async {
        let status = client.cluster().await?.data;
        let good = status.nodes.iter().filter(|node| node.voter && node.reachable).count();
        ensure!(status.leader.is_some() && good == nodes, "{good} of {nodes} voters are up");
        Ok(())
    })
    .await
}
