//! Power cut test: cuts power to real nodes (Debian's stock kernel, ext4) during API writes and checks that every
//! acknowledged write survives.

mod bootstrap;
mod disks;
mod ledger;
mod node;
mod targeted;
mod three_nodes;
mod watch;
mod writers;

use crate::access::checks::Checks;
use crate::lab::cluster::{self, NodeName};
use crate::lab::topology::Topology;
use anyhow::{Context as _, Result, anyhow, ensure};
use dataplane::boottime_now;
use ledger::Ledger;
use model::NodeRole;
use node::Node;
use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64;
use serde_json::json;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
pub use watch::{WatchArgs, run as watch};
use writers::{Load, Writers, lock};

/// Command-line options of the suite.
#[derive(Clone, Debug, clap::Args)]
pub struct PowercutArgs {
    /// Number of power cuts during writes.
    #[arg(long, value_name = "N", default_value_t = 6)]
    pub cuts: u32,
    /// Seed of a run to replay; every run prints its seed.
    #[arg(long, value_name = "S")]
    pub seed: Option<u64>,
    /// Run only this part.
    #[arg(long, value_enum, value_name = "PART")]
    pub only: Option<Part>,
    /// Print only a final line of JSON.
    #[arg(long)]
    pub json: bool,
}

/// A part of the suite.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Part {
    /// Cuts during writes, and disk faults, on one node.
    Writes,
    /// Cuts that target storage operations, such as snapshots.
    Aimed,
    /// Cuts of a cluster of three nodes.
    Cluster,
}

impl PowercutArgs {
    fn includes(&self, part: Part) -> bool {
        self.only.is_none_or(|only| only == part)
    }

    /// Like [`Self::includes`], for slow checks that a short run has only on request.
    fn includes_slow(&self, part: Part) -> bool {
        match self.only {
            Some(only) => only == part,
            None => self.cuts >= LONG,
        }
    }
}

/// Range of acknowledged writes before a cut.
const WRITES: std::ops::Range<u64> = 20..400;
/// One three-node cut is made per this many single-node cuts.
const THREE_EVERY: u32 = 5;
/// A run with at least this many cuts includes all disk faults, the migration and the three-node test.
const LONG: u32 = 10;
/// Consecutive cuts per targeted phase, in a short and in a long run.
const TARGETED_CUTS: [u32; 2] = [1, 3];
/// Range of delays between `cluster init` and the cut.
const BOOTSTRAP_CUT_MS: std::ops::Range<u64> = 0..3_000;

/// Runs the suite. Call before spawning threads.
///
/// # Errors
/// Fails if a cut loses data or the guests cannot be created.
pub fn run(args: &PowercutArgs) -> Result<()> {
    let topology = Topology::build_private()?;
    cluster::enter_ops()?;
    let seed = args.seed.unwrap_or_else(rand::random);
    eprintln!("powercut: seed {seed}");
    let dir = PathBuf::from(format!("/var/tmp/tandem-powercut-{}", std::process::id()));
    std::fs::create_dir_all(&dir)?;
    let mut checks = Checks::new(args.json);
    let started = boottime_now();
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let ended = runtime.block_on(async {
        let mut rng = Pcg64::seed_from_u64(seed);
        tokio::select! {
            ended = suite(&topology, &dir, args, &mut rng, &mut checks) => ended,
            _ = tokio::signal::ctrl_c() => Err(anyhow!("interrupted")),
        }
    });
    checks.note("run", "the suite completed", ended.map(|()| String::new()));
    let mut line = checks.json(boottime_now().since(started));
    line["seed"] = json!(seed);
    let phases = targeted::tally(&dir)?;
    line["phases"] = phases.iter().map(|(phase, cuts)| (phase.to_string(), json!(cuts))).collect();
    if checks.failed() == 0 {
        std::fs::remove_dir_all(&dir)?;
    } else {
        eprintln!("powercut: disks and logs are in {}", dir.display());
        line["kept"] = json!(dir);
    }
    if args.json {
        println!("{line}")
    } else {
        let phases: Vec<_> = phases.iter().map(|(phase, cuts)| format!("{cuts} {phase}")).collect();
        println!("\n{checks}; cuts by phase: {}", phases.join(", "))
    }
    checks.judge().with_context(|| format!("seed {seed}"))
}

async fn suite(
    topology: &Topology,
    dir: &Path,
    args: &PowercutArgs,
    rng: &mut Pcg64,
    checks: &mut Checks,
) -> Result<()> {
    if args.includes(Part::Writes) || args.includes(Part::Aimed) {
        one_node(topology, dir, args, rng, checks).await?;
    }
    if args.includes_slow(Part::Aimed) {
        targeted::carried_over(topology, dir, targeted_cuts(args.cuts), rng, checks).await?;
    }
    if args.includes_slow(Part::Cluster) {
        three_nodes::run(topology, dir, args.cuts.div_ceil(THREE_EVERY), rng, checks).await?;
    }
    Ok(())
}

fn targeted_cuts(cuts: u32) -> u32 {
    TARGETED_CUTS[usize::from(cuts >= LONG)]
}

/// Single-node test: cuts power during bootstrap, then repeatedly during writes.
async fn one_node(
    topology: &Topology,
    dir: &Path,
    args: &PowercutArgs,
    rng: &mut Pcg64,
    checks: &mut Checks,
) -> Result<()> {
    // The aimed cuts need stored objects to lose, so two rounds of writes precede them in any case.
    let cuts = if args.includes(Part::Writes) { args.cuts } else { 2 };
    let mut node = Node::make(topology, dir, NodeName(0), NodeRole::Data)?;
    let after = Duration::from_millis(rng.random_range(BOOTSTRAP_CUT_MS));
    let bootstrapped = bootstrap::cut(&mut node, after).await;
    let is_bootstrapped = bootstrapped.is_ok();
    checks.note("found", "a cut during `cluster init`", bootstrapped);
    ensure!(is_bootstrapped, "bootstrap failed");
    let mut client = node.log_in().await?;
    writers::prepare(&client).await?;
    let ledger = Arc::new(Mutex::new(Ledger::default()));
    for cut in 1..=cuts {
        let (writes, large) = (rng.random_range(WRITES), cut % 2 == 0);
        let before = lock(&ledger).acknowledged();
        let load = if large { Load::Large } else { Load::Small };
        let writers = Writers::start(&client, &node.url(), &ledger, load);
        writers::written(&ledger, writes).await;
        node.cut()?;
        drop(writers);
        let written = lock(&ledger).acknowledged() - before;
        let off = boottime_now();
        node.on()?;
        let name = format!("cut {cut}, {} writes", if large { "small and large" } else { "small" });
        let back = async {
            client = node.log_in().await?;
            let back = boottime_now().since(off);
            let found = writers::read(&client).await?;
            let verdict = lock(&ledger).compare(&found);
            ensure!(verdict.missing.is_empty(), "{}", verdict.summary());
            Ok(format!(
                "{written} writes acknowledged, all {} objects are intact, back after {} ms",
                verdict.acknowledged,
                back.as_millis()
            ))
        };
        let back = back.await;
        let is_back = back.is_ok();
        checks.note("writes", &name, back);
        // Stop at the first loss: later results add nothing, and the disk image is worth keeping.
        ensure!(is_back, "stopped at the first loss");
    }
    if args.includes(Part::Writes) {
        disks::run(&mut node, &ledger, checks, cuts >= LONG).await?;
    }
    if args.includes(Part::Aimed) {
        targeted::run(&mut node, &ledger, targeted_cuts(args.cuts), rng, checks).await?;
    }
    Ok(())
}
