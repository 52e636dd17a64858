//! Three nodes, each on a machine of its own, lose power within a second of each other.

use super::aimed;
use super::book::Book;
use super::callers::{self, Callers, Load, lock};
use super::node::{BACK_WITHIN, Node};
use super::watch::Phase;
use crate::access::checks::Checks;
use crate::lab::cluster::{NodeName, eventually, pause};
use crate::lab::topology::{Topology, mgmt};
use anyhow::{Context as _, Result, ensure};
use dataplane::boottime_now;
use model::NodeRole;
use rand::Rng as _;
use rand_pcg::Pcg64;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The first machine of the three; others have the places before.
const FIRST: usize = 1;
/// After how many acknowledged writes the first of them loses power.
const WRITES: std::ops::Range<u64> = 10..100;
/// Within so long all have lost power.
const APART_MS: std::ops::Range<u64> = 0..1_000;

/// Makes a cluster of three and cuts the power of all of them `cuts` times while callers write.
///
/// # Errors
/// When there is no cluster, or it does not come back by itself with everything that was acknowledged.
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
    callers::prepare(&client).await?;
    let book = Arc::new(Mutex::new(Book::default()));
    for cut in 1..=cuts {
        let writes = rng.random_range(WRITES);
        let apart: Vec<u64> = nodes.iter().map(|_| rng.random_range(APART_MS)).collect();
        let before = lock(&book).acknowledged();
        let callers = Callers::start(&client, &nodes[0].url(), &book, Load::Large);
        callers::written(&book, writes).await;
        cut_all(&mut nodes, &apart).await?;
        drop(callers);
        let written = lock(&book).acknowledged() - before;
        let off = boottime_now();
        nodes.iter_mut().try_for_each(Node::on)?;
        let name = format!("cut {cut}, three nodes after {apart:?} ms");
        let back = async {
            client = nodes[0].log_in().await?;
            whole(&client, nodes.len()).await?;
            let back = boottime_now().since(off);
            let found = callers::read(&client).await?;
            let verdict = lock(&book).compare(&found);
            ensure!(verdict.missing.is_empty(), "{}", verdict.words());
            let (all, ms) = (verdict.acknowledged, back.as_millis());
            Ok(format!(
                "{written} writes acknowledged, all {all} things are there, whole after {ms} ms"
            ))
        };
        let back = back.await.map_err(|error| nodes[0].with_log(&error));
        let is_back = back.is_ok();
        checks.note("cluster", &name, back);
        ensure!(is_back, "stopped at the first loss");
    }
    truncated(&mut nodes, &book, rng, checks).await
}

/// Keeps the leader apart from the others while callers write through it, and cuts its power when it takes back what nobody else
/// has got.
async fn truncated(
    nodes: &mut [Node],
    book: &Arc<Mutex<Book>>,
    rng: &mut Pcg64,
    checks: &mut Checks,
) -> Result<()> {
    let phase = Phase::Truncation;
    let step = rng.random_range(phase.steps());
    let client = nodes[0].log_in().await?;
    let leader = leader(&client, nodes).await?;
    let (other, others) = ((leader + 1) % nodes.len(), others(leader, nodes.len()));
    let callers =
        Callers::start(&nodes[leader].log_in().await?, &nodes[leader].url(), book, Load::Small);
    callers::written(book, WRITES.start).await;
    let apart = |verb: &str| {
        let route = |n: &usize| format!("ip route {verb} blackhole {}/32\n", mgmt(FIRST + n));
        others.iter().map(route).collect::<String>()
    };
    nodes[leader].tell(&apart("add"))?;
    let client = nodes[other].log_in().await?;
    eventually("the others have a leader", BACK_WITHIN, || async {
        let new = self::leader(&client, nodes).await?;
        ensure!(new != leader, "it is the former one");
        Ok(())
    })
    .await?;
    drop(callers);
    let callers = Callers::start(&client, &nodes[other].url(), book, Load::Users);
    callers::written(book, WRITES.start).await;
    drop(callers);
    nodes[leader].tell(&format!("{}{}", aimed::watcher(phase, step)?, apart("del")))?;
    let is_hit = aimed::goes_off(&mut nodes[leader], BACK_WITHIN).await?;
    nodes[leader].on()?;
    let back = async {
        whole(&client, nodes.len()).await?;
        let found = callers::read(&nodes[leader].log_in().await?).await?;
        let verdict = lock(book).compare(&found);
        ensure!(verdict.missing.is_empty(), "{}", verdict.words());
        Ok(format!("at step {step} of it, all {} things are there", verdict.acknowledged))
    };
    let back = back.await.map_err(|error| nodes[leader].with_log(&error));
    if is_hit || back.is_err() {
        checks.note("aimed", "a cut during a truncation", back);
    } else {
        checks.skip("aimed", "a cut during a truncation", "none fell into one");
    }
    Ok(())
}

fn others(node: usize, nodes: usize) -> Vec<usize> {
    (0..nodes).filter(|other| *other != node).collect()
}

/// The place of the leader that a node knows of.
async fn leader(client: &api::Client, nodes: &[Node]) -> Result<usize> {
    eventually("there is a leader", BACK_WITHIN, || async {
        let leader = client.cluster().await?.data.leader.context("there is none")?;
        nodes.iter().position(|node| node.name() == leader).context("it is none of these")
    })
    .await
}

/// Cuts the power of each node when its time has come.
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

async fn form(nodes: &[Node]) -> Result<api::Client> {
    for node in nodes {
        node.answers().await?;
    }
    nodes[0].init().await?;
    let client = nodes[0].log_in().await?;
    for node in &nodes[1..] {
        node.join(&client).await?;
    }
    whole(&client, nodes.len()).await?;
    Ok(client)
}

/// Waits until all nodes vote and answer, and there is a leader.
async fn whole(client: &api::Client, nodes: usize) -> Result<()> {
    eventually("the cluster is whole", BACK_WITHIN, || async {
        let status = client.cluster().await?.data;
        let good = status.nodes.iter().filter(|node| node.voter && node.reachable).count();
        ensure!(status.leader.is_some() && good == nodes, "{good} of {nodes} vote and answer");
        Ok(())
    })
    .await
}
