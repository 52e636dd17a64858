//! `cargo xtask sim`: runs the cluster simulation for many seeds, one process each, on all CPUs.

use crate::host::{self, LogTarget};
use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::process::{ExitCode, Stdio};
use std::sync::{Mutex, PoisonError, mpsc};
use std::time::Duration;

/// Seeds per run if no limit is given.
const SEEDS_DEFAULT: u64 = 100;
/// This many consecutive seeds include every scenario. A time limit does not cut them off.
const SEEDS_MIN: u64 = 22;
/// Seeds with rare faults, which `cargo xtask test` would not reach.
const REGRESSION_SEEDS: [u64; 8] = [
    979,     // The active node has lost links, and the leader does not reach the standby.
    2655,    // The same.
    2053,    // The voters change while the active node is cut off from Raft.
    6449,    // Of five voters, the active node reaches the leader but no majority.
    8315,    // Leadership is due to move to a node whose connection for votes has stalled.
    2459,    // A group moves twice before its final counters arrive.
    700_789, // A learner is added while the active node is cut off from Raft.
    700_999, // A learner is due to vote while all disks are read-only.
];
/// One seed in this many runs twice, and must send the same packets both times.
const REPEAT_EVERY: u64 = 101;
/// CPU time after which a seed counts as a livelock.
const CPU_SECONDS_MAX: u32 = 300;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// Flags of `sim`.
#[derive(clap::Args, Default)]
pub(crate) struct Options {
    /// The first seed.
    #[arg(long, value_name = "S", default_value_t = 0)]
    from: u64,
    /// Number of seeds [default: 100, or as many as fit in --minutes].
    #[arg(long, value_name = "N")]
    seeds: Option<u64>,
    /// Start no further seed after this time.
    #[arg(long, value_name = "M")]
    minutes: Option<u64>,
    /// Print only the result to standard output. It is the last line in any case.
    #[arg(long)]
    json: bool,
    /// Print the faults and the nodes' logs of the first seed. RUST_LOG sets the detail.
    #[arg(long, conflicts_with_all = ["minutes", "bugs"])]
    trace: bool,
    /// Plant this bug.
    #[arg(long, value_name = "NAME")]
    bug: Option<String>,
    /// Test the simulation itself: plant each bug in turn, and fail unless it is found.
    #[arg(long, conflicts_with_all = ["from", "seeds", "minutes", "bug"])]
    bugs: bool,
    /// Seeds that run before the others.
    #[arg(skip)]
    first: &'static [u64],
}

impl Options {
    /// Returns the options of `cargo xtask test`.
    pub(crate) fn for_minutes(minutes: u64, from: u64) -> Self {
        Self { from, minutes: Some(minutes), first: &REGRESSION_SEEDS, ..Self::default() }
    }

    fn replay_command(&self, seed: u64) -> String {
        let bug = self.bug.as_ref().map(|bug| format!(" --bug {bug}")).unwrap_or_default();
        format!("cargo xtask sim --from {seed} --trace{bug}")
    }
}

/// The `sim` program.
pub(crate) struct Simulator {
    pub(crate) program: PathBuf,
    /// Whether it gets only the CPU time that no other process wants.
    pub(crate) is_idle: bool,
}

/// The result of one seed.
struct Outcome(Value);

impl Outcome {
    fn violation(&self) -> Option<&str> {
        self.0["violation"].as_str()
    }

    fn number(&self, key: &str) -> u64 {
        self.0[key].as_u64().unwrap_or(0)
    }
}

#[derive(Default)]
pub(crate) struct Summary {
    faults: u64,
    pub(crate) violations: u64,
    /// Those of the violations that concern availability.
    avoidable_outages: u64,
    outages_ms: Vec<u64>,
    recoveries_ms: Vec<u64>,
}

impl Summary {
    fn add(&mut self, outcome: &Outcome) {
        self.faults += outcome.number("faults");
        self.violations += u64::from(outcome.violation().is_some());
        self.avoidable_outages += outcome.number("avoidable_outages");
        self.outages_ms.push(outcome.number("outage_ms"));
        self.recoveries_ms.push(outcome.number("recovery_ms"));
    }

    pub(crate) fn text(&self) -> String {
        let Self { faults, violations, outages_ms, .. } = self;
        format!("{} seeds, {faults} faults, {violations} violations", outages_ms.len())
    }

    fn json(&self) -> String {
        let spread = |values: &[u64]| {
            let mut sorted = values.to_vec();
            sorted.sort_unstable();
            format!(
                r#"{{"p50":{},"max":{}}}"#,
                json!(sorted.get(sorted.len() / 2)),
                json!(sorted.last())
            )
        };
        let (seeds, faults, violations) = (self.outages_ms.len(), self.faults, self.violations);
        let (outage, recovery) = (spread(&self.outages_ms), spread(&self.recoveries_ms));
        let avoidable = self.avoidable_outages;
        format!(
            r#"{{"seeds":{seeds},"faults":{faults},"violations":{violations},"avoidable_outages":{avoidable},"outage_ms":{outage},"recovery_ms":{recovery}}}"#
        )
    }
}

/// Calls `work` for each job on all CPUs, and `done` with each result on this thread.
fn in_parallel<J, R: Send>(
    jobs: impl Iterator<Item = J> + Send,
    work: impl Fn(J) -> R + Sync,
    done: impl FnMut(R) -> Result<()>,
) -> Result<()> {
    let jobs = Mutex::new(jobs);
    let next = || jobs.lock().unwrap_or_else(PoisonError::into_inner).next();
    std::thread::scope(|scope| {
        let (sender, results) = mpsc::channel();
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            let (sender, next, work) = (sender.clone(), &next, &work);
            scope.spawn(move || {
                std::iter::from_fn(next).try_for_each(|job| sender.send(work(job))).is_ok()
            });
        }
        drop(sender);
        results.into_iter().try_for_each(done)
    })
}

impl Simulator {
    fn run(&self, seed: u64, bug: Option<&str>, trace: bool) -> Result<Outcome> {
        let mut command =
            if self.is_idle { host::idle_command("prlimit") } else { host::command("prlimit") };
        command.arg(format!("--cpu={CPU_SECONDS_MAX}")).arg(&self.program).arg(seed.to_string());
        command.args(bug.map(|bug| format!("--bug={bug}"))).args(trace.then_some("--trace"));
        let output = command.stderr(Stdio::inherit()).output().context("cannot run prlimit")?;
        let status = output.status;
        if status.code().is_none() {
            return Ok(Outcome(
                json!({"violation": format!("the simulation ended with {status}")}),
            ));
        }
        ensure!(status.success(), "seed {seed} did not run: {status}");
        Ok(Outcome(serde_json::from_slice(&output.stdout)?))
    }

    fn run_checked(&self, seed: u64, options: &Options) -> Result<Outcome> {
        let mut outcome = self.run(seed, options.bug.as_deref(), options.trace)?;
        if seed % REPEAT_EVERY == 1 && outcome.0 != self.run(seed, options.bug.as_deref(), false)?.0
        {
            outcome.0["violation"] = json!("two runs of the seed differ");
        }
        Ok(outcome)
    }

    /// Runs the seeds, and prints each violation and the progress.
    pub(crate) fn run_seeds(
        &self,
        options: &Options,
        mut print: impl FnMut(&str),
    ) -> Result<Summary> {
        let count = match (options.seeds, options.minutes) {
            _ if options.trace => 1,
            (None, None) => SEEDS_DEFAULT,
            (seeds, _) => seeds.unwrap_or(u64::MAX),
        };
        let (started, limit) = (host::now(), options.minutes.map(Duration::from_mins));
        let is_in_time =
            |n: &u64| *n < SEEDS_MIN || limit.is_none_or(|limit| started.elapsed() < limit);
        let seeds = (0..count).take_while(is_in_time).map(|n| options.from.wrapping_add(n));
        let seeds = options.first.iter().copied().chain(seeds);
        let (mut summary, mut printed_at) = (Summary::default(), started);
        in_parallel(
            seeds,
            |seed| (seed, self.run_checked(seed, options)),
            |(seed, outcome)| {
                let outcome = outcome?;
                summary.add(&outcome);
                if let Some(violation) = outcome.violation() {
                    print(&format!(
                        "seed {seed}: {violation}\n  replay: {}",
                        options.replay_command(seed)
                    ));
                }
                if printed_at.elapsed() >= PROGRESS_INTERVAL {
                    printed_at = host::now();
                    print(&summary.text());
                }
                Ok(())
            },
        )?;
        Ok(summary)
    }

    /// Returns the first of a bug's seeds that causes its violation.
    fn find(&self, bug: &Value) -> Result<Option<u64>> {
        let expected = bug["violation"].as_str().context("a bug without a violation")?;
        for seed in bug["seeds"].as_array().into_iter().flatten().filter_map(Value::as_u64) {
            let outcome = self.run(seed, bug["name"].as_str(), false)?;
            if outcome
                .violation()
                .is_some_and(|found| expected.split('|').any(|part| found.contains(part)))
            {
                return Ok(Some(seed));
            }
        }
        Ok(None)
    }

    /// Plants each bug, and returns how many there are.
    ///
    /// # Errors
    /// A bug was not found.
    pub(crate) fn find_bugs(&self, mut print: impl FnMut(&str)) -> Result<usize> {
        let list = host::output(host::command(&self.program).arg("--list-bugs"))?;
        let bugs: Vec<Value> = serde_json::from_slice(&list.stdout)?;
        let mut missed = Vec::new();
        in_parallel(
            bugs.iter(),
            |bug| (bug["name"].as_str().unwrap_or_default(), self.find(bug)),
            |(name, seed)| {
                match seed? {
                    Some(seed) => print(&format!("{name}: found by seed {seed}")),
                    None => missed.push(name),
                }
                Ok(())
            },
        )?;
        ensure!(missed.is_empty(), "the simulation does not find {}", missed.join(", "));
        Ok(bugs.len())
    }
}

/// Builds the optimised simulator and runs it.
///
/// # Errors
/// It does not build or start, or misses a planted bug. A violation shows only in the exit code.
pub(crate) fn run(options: &Options) -> Result<ExitCode> {
    let log = LogTarget::for_json(options.json);
    crate::debian::ensure(&[crate::debian::BUILD], log)?;
    host::check(host::cargo().args(["build", "--locked", "--profile", "sim", "-p", "sim"]), log)?;
    let simulator = Simulator { program: host::target_dir()?.join("sim/sim"), is_idle: false };
    if options.bugs {
        let found = simulator.find_bugs(|line| log.print(line))?;
        println!("{}", json!({"bugs_found": found}));
        return Ok(ExitCode::SUCCESS);
    }
    let summary = simulator.run_seeds(options, |line| log.print(line))?;
    println!("{}", summary.json());
    Ok(if summary.violations == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
