//! Power cuts targeted at storage operations: snapshots, log purges and migration between engines.

use super::ledger::Ledger;
use super::node::{BACK_WITHIN, DISK, Node};
use super::watch::{OFF_MARK, Phase};
use super::writers::{self, Load, Writers, lock};
use crate::access::checks::Checks;
use crate::lab::cluster::{NodeName, eventually, pause};
use crate::lab::topology::Topology;
use crate::uml::HOST;
use anyhow::{Result, anyhow, ensure};
use model::NodeRole;
use rand::RngExt as _;
use rand_pcg::Pcg64;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Timeout for the writes to trigger a phase.
const PHASE_TIMEOUT: Duration = Duration::from_secs(180);
/// Timeout for a restarted node to resume the interrupted operation; it checks every second.
const RESUME_TIMEOUT: Duration = Duration::from_secs(4);
/// Minimum number of writes in the sled log before migration.
const SLED_WRITES: u64 = 60;
const SLED: &str = "[storage]\nengine = \"sled\"\n";
/// The node used for the migration test.
const SLED_NODE: NodeName = NodeName(4);

/// Returns shell commands that power the guest off at `step` of `phase`.
pub(super) fn watcher(phase: Phase, step: u32) -> Result<String> {
    let program = std::env::current_exe()?;
    let program = program.display();
    Ok(format!(
        "rm -f /run/watching
        {HOST}{program} watch --phase {phase} --step {step} --store {DISK}/data/raft > /run/watching &
        until [ -s /run/watching ] || ! kill -0 $!; do sleep 0.1; done\n"
    ))
}

/// Counts the cuts in each phase, from the guests' console logs.
pub(super) fn tally(dir: &Path) -> Result<BTreeMap<Phase, usize>> {
    let mut counts: BTreeMap<Phase, usize> = Phase::ALL.map(|phase| (phase, 0)).into();
    for node in std::fs::read_dir(dir)? {
        let output = std::fs::read(node?.path().join("console")).unwrap_or_default();
        let output = String::from_utf8_lossy(&output);
        for summary in output.lines().filter_map(|line| line.split_once(OFF_MARK)) {
            let phase = Phase::ALL.iter().find(|phase| summary.1.starts_with(&phase.to_string()));
            phase.and_then(|phase| counts.get_mut(phase)).into_iter().for_each(|count| *count += 1);
        }
    }
    Ok(counts)
}

/// Cuts a bootstrapped node's power `times` in a row in each phase, during writes. With `times` = 1 (a short run),
/// phases that need a second snapshot are skipped.
///
/// # Errors
/// Fails if a cut loses data.
pub(super) async fn run(
    node: &mut Node,
    ledger: &Arc<Mutex<Ledger>>,
    times: u32,
    rng: &mut Pcg64,
    checks: &mut Checks,
) -> Result<()> {
    let phases = [Phase::Snapshot, Phase::Purge];
    for phase in phases.into_iter().filter(|phase| times > 1 || *phase == Phase::Snapshot) {
        node.cut()?;
        let mut steps = Vec::new();
        for time in 0..times {
            let step = rng.random_range(phase.steps());
            node.on_after(&watcher(phase, step)?)?;
            steps.extend(run_until_cut(node, ledger, time == 0).await?.then_some(step));
        }
        verify(node, ledger, checks, phase, &steps).await?;
    }
    Ok(())
}

/// Creates a node with a sled log and cuts its power `times` during migration.
///
/// # Errors
/// Fails if a cut loses data or the node cannot be created.
pub(super) async fn carried_over(
    topology: &Topology,
    dir: &Path,
    times: u32,
    rng: &mut Pcg64,
    checks: &mut Checks,
) -> Result<()> {
    let phase = Phase::CarryOver;
    let mut node = Node::make(topology, dir, SLED_NODE, NodeRole::Data)?;
    node.configure(SLED)?;
    node.on()?;
    node.wait_for_api().await?;
    node.init().await?;
    let client = node.log_in().await?;
    writers::prepare(&client).await?;
    let ledger = Arc::new(Mutex::new(Ledger::default()));
    let writers = Writers::start(&client, &node.url(), &ledger, Load::Large);
    writers::written(&ledger, SLED_WRITES).await;
    drop(writers);
    // Kill the daemon so that it restarts with the new engine, as after an upgrade. The disk is not flushed in between.
    node.configure("")?;
    let mut steps = Vec::new();
    for time in 0..times {
        let step = rng.random_range(phase.steps());
        let watcher = watcher(phase, step)?;
        let is_hit = if time == 0 {
            node.run_commands(&format!("{watcher}kill -KILL $(pidof bngd)\n"))?;
            goes_off(&mut node, PHASE_TIMEOUT).await?
        } else {
            node.on_after(&watcher)?;
            run_until_cut(&mut node, &ledger, false).await?
        };
        steps.extend(is_hit.then_some(step));
    }
    verify(&mut node, &ledger, checks, phase, &steps).await?;
    node.cut()
}

/// Waits for the watcher to power the node off, and returns whether it did. The node is off afterwards. With `writing`,
/// generates writes meanwhile.
async fn run_until_cut(
    node: &mut Node,
    ledger: &Arc<Mutex<Ledger>>,
    writing: bool,
) -> Result<bool> {
    let within = if writing { PHASE_TIMEOUT } else { RESUME_TIMEOUT };
    let wait_for_api = async {
        loop {
            match node.try_log_in().await {
                Ok(client) => return Some(client),
                Err(_) if node.is_off() => return None,
                Err(_) => pause(Duration::from_millis(25)).await,
            }
        }
    };
    let client = tokio::time::timeout(BACK_WITHIN, wait_for_api).await.ok().flatten();
    let url = node.url();
    let writers = client.as_ref().filter(|_| writing);
    let writers = writers.map(|client| Writers::start(client, &url, ledger, Load::Huge));
    let is_hit = goes_off(node, within).await;
    drop(writers);
    is_hit
}

/// Waits for the node to power itself off, and returns whether it did. Cuts the power otherwise.
pub(super) async fn goes_off(node: &mut Node, within: Duration) -> Result<bool> {
    let gone = eventually("the guest powers off", within, || {
        let is_off = node.is_off();
        std::future::ready(if is_off { Ok(()) } else { Err(anyhow!("not yet")) })
    });
    let is_hit = gone.await.is_ok();
    node.cut()?;
    Ok(is_hit)
}

/// Boots the node and records whether all data survived the cuts at `steps` of `phase`.
async fn verify(
    node: &mut Node,
    ledger: &Mutex<Ledger>,
    checks: &mut Checks,
    phase: Phase,
    steps: &[u32],
) -> Result<()> {
    node.on()?;
    let back = async {
        let client = node.log_in().await?;
        let found = writers::read(&client).await.map_err(|error| node.with_log(&error))?;
        let verdict = lock(ledger).compare(&found);
        ensure!(verdict.missing.is_empty(), "{}", verdict.summary());
        Ok(format!(
            "at steps {steps:?} of the phase, all {} objects are intact",
            verdict.acknowledged
        ))
    };
    let back = back.await;
    let is_back = back.is_ok();
    if steps.is_empty() && is_back {
        checks.skip("aimed", &format!("cuts during a {phase}"), "no cut hit this phase");
    } else {
        checks.note("aimed", &format!("cuts during a {phase}"), back);
    }
    ensure!(is_back, "stopped at the first loss");
    Ok(())
}
