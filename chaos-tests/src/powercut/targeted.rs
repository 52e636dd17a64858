//! Cuts in the midst of what a store does now and then: its snapshots, its purges, and its way from one engine to another.

use super::book::Book;
use super::callers::{self, Callers, Load, lock};
use super::node::{BACK_WITHIN, DISK, Node};
use super::watch::{OFF_MARK, Phase};
use crate::access::checks::Checks;
use crate::lab::cluster::{NodeName, eventually, pause};
use crate::lab::topology::Topology;
use crate::uml::HOST;
use anyhow::{Result, anyhow, ensure};
use model::NodeRole;
use rand::Rng as _;
use rand_pcg::Pcg64;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// How long callers may write until a phase comes.
const COMES_WITHIN: Duration = Duration::from_secs(180);
/// How long a node that answers again may take until it goes on with what was cut short. It looks every second.
const GOES_ON_WITHIN: Duration = Duration::from_secs(4);
/// What a log of sled is to hold at least when it is carried over.
const SLED_WRITES: u64 = 60;
const SLED: &str = "[storage]\nengine = \"sled\"\n";
/// The machine of the node with that log.
const SLED_NODE: NodeName = NodeName(4);

/// Shell commands for a guest that switch it off in a phase of its store's work.
pub(super) fn watcher(phase: Phase, step: u32) -> Result<String> {
    let program = std::env::current_exe()?;
    let program = program.display();
    Ok(format!(
        "rm -f /run/watching
        {HOST}{program} watch --phase {phase} --step {step} --store {DISK}/data/raft > /run/watching &
        until [ -s /run/watching ] || ! kill -0 $!; do sleep 0.1; done\n"
    ))
}

/// How many cuts fell into each phase, by what the machines of a run have said.
pub(super) fn tally(dir: &Path) -> Result<BTreeMap<Phase, usize>> {
    let mut counts: BTreeMap<Phase, usize> = Phase::ALL.map(|phase| (phase, 0)).into();
    for node in std::fs::read_dir(dir)? {
        let said = std::fs::read(node?.path().join("console")).unwrap_or_default();
        let said = String::from_utf8_lossy(&said);
        for words in said.lines().filter_map(|line| line.split_once(OFF_MARK)) {
            let phase = Phase::ALL.iter().find(|phase| words.1.starts_with(&phase.to_string()));
            phase.and_then(|phase| counts.get_mut(phase)).into_iter().for_each(|count| *count += 1);
        }
    }
    Ok(counts)
}

/// Cuts the power of a node that is a cluster `times` in each phase, one directly after the other, while callers write. A single
/// time is for a short run, which leaves out what needs a second snapshot.
///
/// # Errors
/// When a cut has cost something.
pub(super) async fn run(
    node: &mut Node,
    book: &Arc<Mutex<Book>>,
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
            steps.extend(struck(node, book, time == 0).await?.then_some(step));
        }
        judged(node, book, checks, phase, &steps).await?;
    }
    Ok(())
}

/// Makes a node with a log of sled, and cuts its power `times` while that is carried over.
///
/// # Errors
/// When a cut has cost something, or there is no such node.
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
    node.answers().await?;
    node.init().await?;
    let client = node.log_in().await?;
    callers::prepare(&client).await?;
    let book = Arc::new(Mutex::new(Book::default()));
    let callers = Callers::start(&client, &node.url(), &book, Load::Large);
    callers::written(&book, SLED_WRITES).await;
    drop(callers);
    // The daemon ends at once and comes back as one that was upgraded. Nobody has told the disk anything meanwhile.
    node.configure("")?;
    let mut steps = Vec::new();
    for time in 0..times {
        let step = rng.random_range(phase.steps());
        let watcher = watcher(phase, step)?;
        let is_hit = if time == 0 {
            node.tell(&format!("{watcher}kill -KILL $(pidof bngd)\n"))?;
            goes_off(&mut node, COMES_WITHIN).await?
        } else {
            node.on_after(&watcher)?;
            struck(&mut node, &book, false).await?
        };
        steps.extend(is_hit.then_some(step));
    }
    judged(&mut node, &book, checks, phase, &steps).await?;
    node.cut()
}

/// Waits until the power of a node goes by itself, and leaves it off; returns whether it did. With `writing`, callers give
/// its store something to do.
async fn struck(node: &mut Node, book: &Arc<Mutex<Book>>, writing: bool) -> Result<bool> {
    let within = if writing { COMES_WITHIN } else { GOES_ON_WITHIN };
    let answers = async {
        loop {
            match node.try_log_in().await {
                Ok(client) => return Some(client),
                Err(_) if node.is_off() => return None,
                Err(_) => pause(Duration::from_millis(25)).await,
            }
        }
    };
    let client = tokio::time::timeout(BACK_WITHIN, answers).await.ok().flatten();
    let url = node.url();
    let callers = client.as_ref().filter(|_| writing);
    let callers = callers.map(|client| Callers::start(client, &url, book, Load::Huge));
    let is_hit = goes_off(node, within).await;
    drop(callers);
    is_hit
}

/// Waits until the power of a node goes by itself, and sees to it that it is off.
pub(super) async fn goes_off(node: &mut Node, within: Duration) -> Result<bool> {
    let gone = eventually("the power goes", within, || {
        let is_off = node.is_off();
        std::future::ready(if is_off { Ok(()) } else { Err(anyhow!("it does not")) })
    });
    let is_hit = gone.await.is_ok();
    node.cut()?;
    Ok(is_hit)
}

/// Starts a node that is off, and notes whether everything is there after cuts at `steps` of a phase.
async fn judged(
    node: &mut Node,
    book: &Mutex<Book>,
    checks: &mut Checks,
    phase: Phase,
    steps: &[u32],
) -> Result<()> {
    node.on()?;
    let back = async {
        let client = node.log_in().await?;
        let found = callers::read(&client).await.map_err(|error| node.with_log(&error))?;
        let verdict = lock(book).compare(&found);
        ensure!(verdict.missing.is_empty(), "{}", verdict.words());
        Ok(format!("at steps {steps:?} of it, all {} things are there", verdict.acknowledged))
    };
    let back = back.await;
    let is_back = back.is_ok();
    if steps.is_empty() && is_back {
        checks.skip("aimed", &format!("cuts during a {phase}"), "none fell into one");
    } else {
        checks.note("aimed", &format!("cuts during a {phase}"), back);
    }
    ensure!(is_back, "stopped at the first loss");
    Ok(())
}
