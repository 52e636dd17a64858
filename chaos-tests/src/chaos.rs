//! Chaos test: seeded random faults while subscribers connect and disconnect and API requests go to random nodes.
//!
//! Each round injects a fault, holds it, heals it, and requires a healthy cluster with traffic on every session within
//! [`RECOVERY_MAX`], plus host stalls and daemon starts. Checked throughout: one active node and silent standbys
//! ([`crate::lab::wire`]), unique addresses and monotonic epochs and revisions ([`check`]), linearizable exactly-once
//! writes ([`registers`], [`history`]), timely lease expiry ([`lease_expiry`]), complete event delivery ([`listeners`]), and
//! no daemon exit. A fault that takes the majority away must not stop traffic at all ([`quorum`]).

mod check;
mod event_log;
mod history;
mod lease_expiry;
mod listeners;
mod nemesis;
mod quorum;
mod registers;
mod report;

pub use nemesis::FaultKind;

use crate::lab::cluster::{NodeName, Settings, pause};
use crate::lab::outcome::{Spoiled, note_violation};
use crate::lab::stalls::Stalls;
use crate::lab::subscribers::{Mark, Plan};
use crate::scenario::Lab;
use anyhow::{Context as _, Result, bail, ensure};
use api::ReadLevel;
use check::Checker;
use clap::ValueEnum as _;
use dataplane::boottime_now;
use lease_expiry::LeaseExpiry;
use listeners::Listeners;
use nemesis::{Injected, Nemesis, Roles};
use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64;
use registers::Registers;
use report::{Faults, Timeline};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Time allowed from healing a fault until all sessions carry traffic.
pub const RECOVERY_MAX: Duration = Duration::from_secs(5);
/// Added for each daemon that a repair starts. An unoptimised one needs seconds of CPU time, which it shares with the lab.
const START_MAX: Duration = Duration::from_secs(5);
/// Subscribers of each kind.
const EACH: usize = 60;
/// Subscribers of each kind that stay connected; the others churn.
const STAY: usize = 40;
/// Number of DHCP subscribers (the last ones) that abandon their lease.
const ABANDONING: usize = 4;
/// Short, so that renewals coincide with faults and leases expire within a run.
const LEASE: Duration = Duration::from_secs(60);
/// Probes only check liveness here.
const PROBE_INTERVAL: Duration = Duration::from_millis(20);
/// Writes start up to this long before a fault, so that they are in flight when it hits.
const IN_FLIGHT_MS: u64 = 5;
/// Polling interval during recovery. A status request takes CPU time on every node.
const POLL: Duration = Duration::from_millis(100);

/// Command-line options of the chaos run.
#[derive(Clone, Debug, clap::Args)]
pub struct ChaosArgs {
    /// Duration of the run.
    #[arg(long, default_value_t = 3)]
    pub minutes: u64,
    /// Seed of a run to replay; every run prints its seed.
    #[arg(long)]
    pub seed: Option<u64>,
    /// Only these faults, separated by commas.
    #[arg(long, value_delimiter = ',', value_enum)]
    pub faults: Vec<FaultKind>,
    /// Print only a final line of JSON.
    #[arg(long)]
    pub json: bool,
}

struct Run {
    lab: Lab,
    /// Draws the faults.
    rng: Pcg64,
    /// Draws the workload. The number of draws depends on timing, and must not change a seed's faults.
    workload_rng: Pcg64,
    checker: Checker,
    registers: Registers,
    lease_expiry: LeaseExpiry,
    listeners: Listeners,
    timeline: Timeline,
    faults: Faults,
    recovery: Vec<Duration>,
    stalls: Stalls,
}

/// Runs chaos on the lab network.
///
/// # Errors
/// The first violation, with the seed and the timeline.
pub async fn run(args: ChaosArgs) -> Result<()> {
    let seed = args.seed.unwrap_or_else(rand::random);
    // Print it first, in case setup fails.
    eprintln!("chaos: seed {seed}");
    // That fault needs a setting which is not the default, so only every other seed has it.
    let is_drawn = |kind: &FaultKind| *kind != FaultKind::StandbyAndWitness || seed % 2 == 1;
    let all = || FaultKind::value_variants().iter().copied().filter(is_drawn).collect();
    let faults = Faults::choose(&if args.faults.is_empty() { all() } else { args.faults.clone() });
    let lease_s = u32::try_from(LEASE.as_secs())?;
    let settings = Settings {
        own_disks: [FaultKind::DiskFull, FaultKind::DiskStall, FaultKind::DisksFull]
            .into_iter()
            .any(|kind| faults.has(kind)),
        own_clocks: faults.has(FaultKind::Clock),
        has_second_switch: faults.has(FaultKind::AccessSwitch),
        continues: faults.has(FaultKind::StandbyAndWitness),
        ..Settings::plain(EACH, lease_s, "policer")?
    };
    let plan = Plan { probe_interval: PROBE_INTERVAL, ..Plan::new(EACH, EACH) };
    let lab = Lab::start_connected(plan, settings, args.json).await?;
    let checker = Checker::start(&lab)?;
    let registers = Registers::start(&lab).await?;
    let listeners = Listeners::start(&lab).await?;
    let mut run = Run {
        lab,
        rng: Pcg64::seed_from_u64(seed),
        workload_rng: Pcg64::seed_from_u64(!seed),
        checker,
        registers,
        lease_expiry: LeaseExpiry::new(2 * EACH - ABANDONING..2 * EACH, LEASE)?,
        listeners,
        timeline: Timeline::start(args.json),
        faults,
        recovery: Vec::new(),
        stalls: Stalls::watch(),
    };
    let outcome = run.rounds(Duration::from_secs(60 * args.minutes)).await;
    let line = run.line(seed, outcome.is_err());
    if let Err(error) = outcome {
        eprintln!("chaos: seed {seed}: {error:#}\n{}", run.timeline);
        println!("{line}");
        // The deadlines already allow for stalls, and the invariants must hold during them.
        if error.is::<Spoiled>() {
            return Err(error.context(format!("seed {seed}")));
        }
        note_violation();
        bail!("violation with seed {seed}: {error:#}");
    }
    drop(run);
    println!("{line}");
    Ok(())
}

impl Run {
    async fn rounds(&mut self, length: Duration) -> Result<()> {
        for (kind, reason) in self.faults.skipped() {
            self.timeline.note(&format!("no {kind}: {reason}"));
        }
        while self.timeline.elapsed() < length {
            self.round().await?;
        }
        self.registers.finish(&self.lab).await?;
        self.check_now().await?;
        self.listeners.finish(&self.lab).await?;
        self.faults.all_acted()
    }

    async fn round(&mut self) -> Result<()> {
        let mark = self.lab.subscribers.mark();
        let kind = self.faults.draw(&mut self.rng)?;
        if kind == FaultKind::Rolling {
            return self.restart_all(&mark).await;
        }
        if let Some(fault) = kind.quorum_fault() {
            return self.lose_majority(kind, fault, &mark).await;
        }
        let injected = self.inject(kind).await?;
        self.hold_and_heal(injected, &mark).await
    }

    /// Rolling restart: restarts each node in turn, waiting for a healthy cluster in between.
    async fn restart_all(&mut self, mark: &Mark) -> Result<()> {
        self.timeline.note("rolling restart");
        for node in (0..self.lab.cluster.nodes()).map(NodeName) {
            let restart = Nemesis::Restart(node);
            self.timeline.note(&format!("inject {restart}"));
            let injected = restart.inject(&mut self.lab).await?;
            self.hold_and_heal(vec![injected], mark).await?;
        }
        self.faults.count(FaultKind::Rolling, true);
        Ok(())
    }

    /// Holds the injected faults for a random time, heals them, and checks the cluster.
    async fn hold_and_heal(&mut self, mut injected: Vec<Injected>, mark: &Mark) -> Result<()> {
        let length = Duration::from_millis(self.rng.random_range(500..3000));
        self.run_workload(length).await;
        let extra: Duration = injected.iter().map(|s| s.nemesis.kind().extra_recovery()).sum();
        let starts = self.start_count();
        // Heal in reverse order, except for faults that need the others healed first.
        injected.reverse();
        injected.sort_by_key(|s| s.nemesis.heals_last());
        for one in injected {
            let (nemesis, kind) = (one.nemesis, one.nemesis.kind());
            if nemesis.heals_last() {
                self.quorum(extra + self.start_time(starts)).await?;
            }
            let acted = one.heal(&mut self.lab).await.with_context(|| format!("heal {nemesis}"))?;
            self.faults.count(kind, acted);
            let shown = if acted { "" } else { " (no effect observed)" };
            self.timeline.note(&format!("heal {nemesis}{shown}"));
        }
        self.recover(extra + self.start_time(starts), mark).await
    }

    fn start_count(&self) -> usize {
        self.lab.cluster.starts().iter().map(|count| count.load(Ordering::Acquire)).sum()
    }

    /// Returns the time allowed for the daemons that were started since [`Self::start_count`] returned `before`.
    fn start_time(&self, before: usize) -> Duration {
        (before..self.start_count()).map(|_| START_MAX).sum()
    }

    /// Waits for a healthy cluster after the last fault was healed, and checks it. Allows `extra` beyond
    /// [`RECOVERY_MAX`].
    async fn recover(&mut self, extra: Duration, mark: &Mark) -> Result<()> {
        let healed = boottime_now();
        self.wait_healthy(healed, extra).await?;
        let took = boottime_now().since(healed);
        self.recovery.push(took);
        self.timeline.note(&format!("healthy after {} ms", took.as_millis()));
        let kept = self.stable_sessions_lost(mark);
        ensure!(kept.is_empty(), "sessions ended unexpectedly: subscribers {kept:?}");
        self.check_now().await
    }

    /// Injects a fault of this kind, and sometimes a second one.
    async fn inject(&mut self, kind: FaultKind) -> Result<Vec<Injected>> {
        let mut kinds = vec![kind];
        if self.rng.random_bool(0.3) {
            kinds.push(self.faults.draw(&mut self.rng)?);
        }
        // A node that already continues without a quorum keeps its fence open when it loses its links as well.
        if self.faults.has(FaultKind::StandbyAndWitness) && kinds.contains(&FaultKind::Power) {
            kinds.truncate(1);
        }
        let mut injected: Vec<Injected> = Vec::new();
        for kind in kinds {
            let roles = self.roles().await;
            let nemesis = Nemesis::draw(kind, roles, &mut self.rng);
            if let Some(nemesis) = nemesis
                && injected.iter().all(|s| s.nemesis.goes_with(nemesis))
            {
                self.timeline.note(&format!("inject {nemesis}"));
                self.registers.burst(&self.lab, &mut self.workload_rng);
                pause(Duration::from_millis(self.rng.random_range(0..IN_FLIGHT_MS))).await;
                let one = nemesis.inject(&mut self.lab).await;
                injected.push(one.with_context(|| format!("inject {nemesis}"))?);
            }
            let apart = Duration::from_millis(self.rng.random_range(50..400));
            self.run_workload(apart).await;
        }
        Ok(injected)
    }

    /// Fails if a daemon has exited by itself, which no fault justifies.
    fn check_running(&mut self) -> Result<()> {
        for node in (0..self.lab.cluster.nodes()).map(NodeName) {
            if let Some(status) = self.lab.cluster.ended(node) {
                bail!("{node} exited unexpectedly: {status}");
            }
        }
        Ok(())
    }

    /// Waits for a quorum. After a member was removed both remaining nodes are needed.
    async fn quorum(&mut self, extra: Duration) -> Result<()> {
        let started = boottime_now();
        let begun = (started + extra, self.stalls.total());
        loop {
            self.check_running()?;
            let totals =
                async |c: &client::Client| c.subscriber_totals(ReadLevel::Linearizable).await;
            let Err(error) = self.lab.cluster.request(totals).await else { break };
            self.in_time(begun, error.context("the remaining members have no quorum"))?;
            pause(POLL).await;
        }
        self.recovery.push(boottime_now().since(started));
        Ok(())
    }

    /// Waits until the cluster is healthy and every stable session carries traffic.
    async fn wait_healthy(&mut self, healed: model::Tick, extra: Duration) -> Result<()> {
        let begun = (healed + extra, self.stalls.total());
        loop {
            self.check_running()?;
            let Err(error) = self.is_healthy(healed).await else { return Ok(()) };
            self.in_time(begun, error)?;
            pause(POLL).await;
        }
    }

    /// Fails with `error` if recovery takes too long. `begun` holds its start time and the host's total stall time at
    /// that point.
    fn in_time(&self, begun: (model::Tick, Duration), error: anyhow::Error) -> Result<()> {
        let stalled = self.stalls.total().saturating_sub(begun.1);
        if boottime_now().since(begun.0) <= RECOVERY_MAX + stalled {
            return Ok(());
        }
        Err(error
            .context(format!("not recovered in time; host stalled for {} ms", stalled.as_millis())))
    }

    async fn is_healthy(&self, healed: model::Tick) -> Result<()> {
        let status = self.lab.cluster.status().await?;
        let missing = self.lab.cluster.missing(&status);
        ensure!(missing.is_empty(), "{}: {}", missing.join(", "), serde_json::to_string(&status)?);
        ensure!(self.stable_sessions_flow(healed), "some sessions are silent");
        Ok(())
    }

    async fn check_now(&mut self) -> Result<()> {
        let owners = self.lab.watcher.owners_max();
        ensure!(owners <= 1, "{owners} nodes sent from the virtual MAC at the same time");
        self.lab.watcher.check()?;
        self.lab.watcher.frame_report().verdict()?;
        self.lab.subscribers.check()?;
        check::addresses(&self.lab, &self.listeners).await?;
        self.registers.verdict()?;
        self.lease_expiry.check(&self.lab).await?;
        self.checker.verdict()
    }

    async fn roles(&self) -> Roles {
        let status = self.lab.cluster.status().await.ok();
        let leader = status.and_then(|s| s.leader).and_then(|n| self.lab.cluster.by_name(&n).ok());
        let owner = self.lab.cluster.owner().await.ok();
        Roles { owner, leader, nodes: self.lab.cluster.nodes() }
    }

    /// Generates subscriber churn and API requests for `time`.
    async fn run_workload(&mut self, time: Duration) {
        let until = boottime_now() + time;
        while boottime_now() < until {
            pause(Duration::from_millis(self.workload_rng.random_range(5..30))).await;
            let churn = self.churner();
            if self.workload_rng.random_bool(0.5) {
                self.lab.subscribers.disconnect(churn);
            } else {
                self.lab.subscribers.connect(churn);
            }
            if self.workload_rng.random_bool(0.7) {
                self.registers.spawn(&self.lab, &mut self.workload_rng);
            }
        }
    }

    fn churner(&mut self) -> usize {
        let kind = if self.workload_rng.random_bool(0.5) { 0 } else { EACH };
        kind + self.workload_rng.random_range(STAY..EACH - ABANDONING)
    }

    fn stable_subscribers() -> impl Iterator<Item = usize> {
        (0..STAY).chain(EACH..EACH + STAY)
    }

    fn stable_sessions_flow(&self, since: model::Tick) -> bool {
        let seen = &self.lab.subscribers.shared().seen;
        Self::stable_subscribers().all(|i| seen[i].up.last() > since && seen[i].down.last() > since)
    }

    fn stable_sessions_lost(&self, mark: &Mark) -> Vec<usize> {
        Self::stable_subscribers().filter(|i| !self.lab.subscribers.is_kept(mark, *i)).collect()
    }

    /// Returns the JSON summary.
    fn line(&mut self, seed: u64, violated: bool) -> serde_json::Value {
        report::line(report::Summary {
            seed,
            violated,
            faults: &self.faults,
            recovery: std::mem::take(&mut self.recovery),
            frame_report: &self.lab.watcher.frame_report(),
            history: self.registers.size(),
            events: self.listeners.size(),
            leases_lapsed: self.lease_expiry.lapsed(),
        })
    }
}

/// Returns a node's wall clock minus the replicated time, in seconds, from its metrics.
fn clock_offset_s(metrics: &str) -> Result<i64> {
    let line = metrics.lines().find_map(|l| l.strip_prefix("tandem_clock_offset_seconds "));
    Ok(line.context("the metrics have no tandem_clock_offset_seconds")?.trim().parse()?)
}
