//! Simulates a whole cluster for one seed, and prints the outcome as a line of JSON.
//!
//! Each seed needs a process of its own, because libraries keep counters and random number generators in static
//! variables. `cargo xtask sim` starts them. See `docs/internals/simulation.md`.

mod accounting;
mod availability;
mod billing;
mod bugs;
mod checks;
mod cluster;
mod daemon;
mod disk;
mod fault;
mod lac;
mod machine;
mod network;
mod run;
mod scenario;
mod site;
mod subscribers;
mod tls;
mod trace;
mod writes;

use anyhow::Result;
use availability::AvoidableOutage;
use clap::Parser;
use platform::Bug;
use rand::SeedableRng as _;
use rand_pcg::Pcg64;
use run::Run;
use scenario::{Plan, Scenario};
use serde::Serialize;
use std::sync::{Mutex, MutexGuard, PoisonError};

#[derive(Parser)]
struct Args {
    #[arg(required_unless_present = "list_bugs")]
    seed: Option<u64>,
    /// Plant this bug.
    #[arg(long, value_parser = bugs::parse)]
    bug: Option<Bug>,
    /// Print the faults and the daemons' logs.
    #[arg(long)]
    trace: bool,
    /// Print the bugs that can be planted.
    #[arg(long)]
    list_bugs: bool,
}

#[derive(Default, Serialize)]
struct Outcome {
    faults: usize,
    violation: Option<String>,
    /// 1 if the violation is an avoidable outage.
    avoidable_outages: u8,
    /// The longest time for which a group was not forwarded.
    outage_ms: u128,
    recovery_ms: u128,
    simulated_ms: u128,
    /// A hash of all packets between the nodes.
    digest: u64,
}

impl Outcome {
    /// Prints the outcome and exits, without dropping the simulated daemons.
    fn exit(&self) -> ! {
        println!("{}", serde_json::json!(self));
        std::process::exit(0)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn main() -> Result<()> {
    let args = Args::parse();
    tls::install()?;
    let Some(seed) = args.seed else {
        println!("{}", serde_json::json!(bugs::list()));
        return Ok(());
    };
    // From here on, the C library's random numbers and clocks depend only on the seed.
    mad_turmoil::rand::set_rng(rand::rngs::StdRng::seed_from_u64(seed));
    let _clocks = mad_turmoil::time::SimClocksGuard::init();
    // tokio would catch a panic and let the daemon go on without the task.
    std::panic::set_hook(Box::new(|panic| {
        eprint!("{}", std::backtrace::Backtrace::capture());
        Outcome { violation: Some(panic.to_string()), ..Outcome::default() }.exit()
    }));
    if args.trace {
        trace::enable()?;
    }
    let (scenario, mut rng) = (Scenario::of(seed), Pcg64::seed_from_u64(seed));
    let mut plan = Plan::new(scenario, &mut rng);
    // The seeds that find the planted bugs were recorded without L2TP.
    plan.site.has_lac = lac::is_in(seed) && args.bug.is_none() && !plan.site.has_older_witness;
    tracing::warn!(?scenario, ?plan);
    let mut run = Run::new(&plan, args.bug, seed, rng)?;
    let result = run.execute(&plan);
    Outcome {
        faults: plan.steps.len(),
        avoidable_outages: result.as_ref().is_err_and(|error| error.is::<AvoidableOutage>()).into(),
        violation: result
            .err()
            .map(|error| format!("{scenario:?}, at {:?}: {error:#}", run.cluster.now)),
        outage_ms: run.checks.longest_gap.as_millis(),
        recovery_ms: run.recovery.as_millis(),
        simulated_ms: run.cluster.now.as_millis(),
        digest: run.cluster.network.digest(),
    }
    .exit()
}
