//! `bench failover`: traffic outage for each fault, compared with keepalived.

mod quorum;
mod steady;

use super::hosts::{Hosts, with_private_pool, with_public_pool};
use super::new_flows::{FlowGenerator, Report as NewFlows};
use crate::lab::churn::Churn;
use crate::lab::cluster::{Profile, Settings};
use crate::lab::faults::Fault;
use crate::lab::keepalived::{ADVERTS_MS, Keepalived};
use crate::lab::probe::{Gap, Losses, Percentiles};
use crate::lab::quorum_faults::QuorumFault;
use crate::lab::subscribers::{Kept, Plan};
use crate::scenario::{Lab, Measured};
use anyhow::{Context as _, Result, ensure};
use generators::connections::{self, Connections, Outcome};
use serde_json::{Map, Value, json};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// Additional DHCP subscribers that log in and out under steady load and during quorum faults.
const CHURNERS: usize = 100;
/// Their logins and logouts per 10 ms.
const LOGINS_PER_TICK: usize = 2;
/// Size of a node's file system for `disks-full`, and what each session adds to it.
const DISK_BYTES: u64 = 128 << 20;
const DISK_BYTES_PER_SESSION: u64 = 8 << 10;

const SILENT_PORT_GAP_MAX_MS: f64 = 2_000.0;

/// A fault that the benchmark can inject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BenchFault {
    /// Another node takes over from the active one.
    Node(Fault),
    /// The active node keeps forwarding.
    Quorum(QuorumFault),
}

impl BenchFault {
    fn all() -> impl Iterator<Item = Self> {
        Fault::ALL.map(Self::Node).into_iter().chain(QuorumFault::ALL.map(Self::Quorum))
    }

    fn name(self) -> &'static str {
        match self {
            Self::Node(fault) => fault.name(),
            Self::Quorum(fault) => fault.name(),
        }
    }
}

impl fmt::Display for BenchFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for BenchFault {
    type Err = anyhow::Error;

    fn from_str(s: &str) -> Result<Self> {
        Self::all().find(|fault| fault.name() == s).with_context(|| {
            let names: Vec<_> = Self::all().map(Self::name).collect();
            format!("unknown fault {s:?}; use {}", names.join(", "))
        })
    }
}

/// Command-line options of the benchmark.
#[derive(Clone, Debug, clap::Args)]
pub struct FailoverArgs {
    /// Sessions, half PPPoE and half DHCP.
    #[arg(long, default_value_t = 200)]
    pub sessions: usize,
    /// Repeat the benchmark with this many sessions.
    #[arg(long, value_name = "SESSIONS", default_value_t = 0)]
    pub then: usize,
    /// TCP downloads, uploads, idle connections and UDP flows, a quarter each. They run behind CGNAT, from public
    /// addresses, over IPv6 and through a port forward, with a firewall that blocks new inbound flows.
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub connections: usize,
    /// New single-packet UDP flows per second from the subscribers behind CGNAT.
    #[arg(long, value_name = "N", default_value_t = 0, requires = "connections")]
    pub new_flows: u64,
    /// Give those subscribers public addresses instead of NAT.
    #[arg(long, requires = "connections")]
    pub public: bool,
    /// Runs per fault.
    #[arg(long, default_value_t = 5)]
    pub runs: usize,
    /// Faults, separated by commas.
    #[arg(long, value_delimiter = ',', default_values_t = BenchFault::all())]
    pub faults: Vec<BenchFault>,
    /// Duration of the faults that the active node must forward through.
    #[arg(long, value_name = "SECONDS", default_value_t = 5)]
    pub duration: u64,
    /// First run this long under load without a fault, and fail if the group moves.
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    pub steady: u64,
    /// Timer profile of the cluster.
    #[arg(long, value_enum, default_value_t)]
    pub profile: Profile,
    /// Print only a final line of JSON.
    #[arg(long)]
    pub json: bool,
}

struct Row {
    fault: BenchFault,
    up: Vec<Gap>,
    down: Vec<Gap>,
    /// One value per run: the median session's gap.
    medians: Vec<f64>,
    kept: Kept,
    recovery: Vec<Duration>,
    connections: Outcome,
    /// Logins that succeeded during a quorum fault.
    logins: u64,
    violations: Vec<String>,
}

/// Results for one session count.
struct Series {
    sessions: usize,
    rows: Vec<Row>,
}

/// Runs the benchmark on the lab network.
///
/// # Errors
/// Fails on a violation, if the cluster does not recover from a fault, or on a lab error.
pub async fn failover(args: FailoverArgs) -> Result<()> {
    let most = connections::MAX;
    ensure!(args.connections <= most, "--connections must be at most {most}");
    ensure!(args.then == 0 || args.then > args.sessions, "--then must be greater than --sessions");
    let (pppoe, dhcp) = halves(args.sessions.max(args.then));
    let plan = Plan { is_realtime: true, ..Plan::new(pppoe, dhcp + CHURNERS) };
    let mut churn = Churn::new(pppoe + dhcp..plan.total());
    let mut lab = Lab::start(plan, settings(&args, &plan)?, args.json).await?;
    let hosts = match args.connections {
        0 => None,
        _ => Some(Hosts::plug_in(&lab).await?),
    };
    let mut generator = match &hosts {
        Some(hosts) if args.new_flows > 0 => Some(FlowGenerator::start(hosts, args.new_flows)?),
        Some(_) | None => None,
    };
    let (mut all, mut steady) = (Vec::new(), None);
    for sessions in [args.sessions, args.then].into_iter().filter(|sessions| *sessions > 0) {
        let (pppoe, dhcp) = halves(sessions);
        lab.connect_subscribers(pppoe, dhcp, args.json).await?;
        if args.steady > 0 && steady.is_none() {
            steady = Some(steady::run(&lab, &mut churn, Duration::from_secs(args.steady)).await?);
        }
        let (hosts, generator) = (hosts.as_ref(), generator.as_mut());
        let rows = measure_faults(&mut lab, &args, &mut churn, hosts, generator).await?;
        all.push(Series { sessions, rows });
    }
    let new_flows = generator.as_ref().map(FlowGenerator::report);
    drop(generator);
    let owners = lab.watcher.owners_max();
    let mut violations: Vec<String> =
        all.iter().flat_map(|s| &s.rows).flat_map(|row| row.violations.clone()).collect();
    violations.extend((owners > 1).then(|| format!("{owners} nodes were active at the same time")));
    violations.extend(lab.watcher.frame_report().both_open.map(|_| "two fences were open".into()));
    violations.extend(steady.iter().filter(|s| s.takeovers > 0).map(ToString::to_string));
    drop(lab);
    let keepalived = Keepalived::start()?;
    let runs = args.runs.max(3);
    let gaps = tokio::task::spawn_blocking(move || keepalived.gaps(runs)).await??;
    let baselines = gaps.map(|mut gaps| Percentiles::of(&mut gaps));
    let [baseline, shortest_adverts] = baselines;
    if !args.json {
        for series in &all {
            print_table(series, baseline);
        }
        for (advert_ms, Percentiles { p50, max, .. }) in ADVERTS_MS.into_iter().zip(baselines) {
            println!("keepalived ({advert_ms} ms adverts, cable cut): p50 {p50} ms, max {max} ms");
        }
        steady.iter().for_each(|steady| println!("{steady}"));
        println!("active nodes at the same time, at most: {owners}");
    }
    let mut line = json_line(&all, baseline, owners, new_flows);
    line["keepalived_10ms_gap_ms"] = json!(shortest_adverts);
    line["violations"] = json!(violations);
    if let Some(steady) = steady {
        line["steady"] = json!(steady);
    }
    println!("{line}");
    ensure!(violations.is_empty(), "{}", violations.join("; "));
    Ok(())
}

fn settings(args: &FailoverArgs, plan: &Plan) -> Result<Settings> {
    let plain = Settings::plain(plan.pppoe, 3600, "policer")?;
    let mut settings = Settings { profile: args.profile, ..plain };
    // New flows need a flow table of the real size.
    settings.sees_real_memory = args.new_flows > 0;
    settings.has_second_switch =
        args.faults.contains(&BenchFault::Quorum(QuorumFault::AccessSwitch));
    if args.connections > 0 {
        settings.adjust = if args.public { with_public_pool } else { with_private_pool };
    }
    if args.faults.contains(&BenchFault::Quorum(QuorumFault::DisksFull)) {
        let sessions = u64::try_from(plan.total())?;
        settings.tmpfs_bytes = Some(DISK_BYTES + DISK_BYTES_PER_SESSION * sessions);
    }
    Ok(settings)
}

/// Splits `sessions` into PPPoE and DHCP.
fn halves(sessions: usize) -> (usize, usize) {
    (sessions - sessions / 2, sessions / 2)
}

/// Injects and measures each fault `--runs` times.
async fn measure_faults(
    lab: &mut Lab,
    args: &FailoverArgs,
    churn: &mut Churn,
    hosts: Option<&Hosts>,
    mut generator: Option<&mut FlowGenerator>,
) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for &fault in &args.faults {
        let mut row = Row::new(fault);
        lab.cluster
            .set_continues(fault == BenchFault::Quorum(QuorumFault::StandbyAndWitness))
            .await?;
        for run in 1..=args.runs {
            let open = match hosts {
                Some(hosts) => Some(hosts.connect(args.connections).await?),
                None => None,
            };
            if let Some(generator) = &mut generator {
                generator.sample(lab).await?;
            }
            open.iter().for_each(Connections::mark);
            let measured = match fault {
                BenchFault::Node(fault) => lab.measure(fault).await?,
                BenchFault::Quorum(fault) => {
                    let duration = Duration::from_secs(args.duration);
                    let done = quorum::measure(lab, churn, fault, duration).await?;
                    let violations = done.violations(fault, args.profile.lease());
                    row.violations.extend(violations.iter().map(|v| format!("{fault} {run}: {v}")));
                    row.logins += done.logins;
                    done.measured
                }
            };
            let outcome = match &open {
                Some(open) => open.judge().await,
                None => Outcome::default(),
            };
            if !args.json {
                let gap = measured.gap();
                let led = if measured.led { ", the active node was the Raft leader" } else { "" };
                let lived = if open.is_some() { format!(", {outcome}") } else { String::new() };
                println!(
                    "{fault} {run}/{}: p50 {} ms, max {} ms{led}{lived}",
                    args.runs, gap.p50, gap.max
                );
            }
            if fault == BenchFault::Node(Fault::SilentPort)
                && measured.gap().max > SILENT_PORT_GAP_MAX_MS
            {
                row.violations.push(format!("{fault} {run}: a gap of {} ms", measured.gap().max));
            }
            row.add(&measured);
            row.connections.add(&outcome);
        }
        rows.push(row);
    }
    Ok(rows)
}

impl Row {
    fn new(fault: BenchFault) -> Self {
        Self {
            fault,
            up: vec![],
            down: vec![],
            medians: vec![],
            kept: Kept::default(),
            recovery: vec![],
            connections: Outcome::default(),
            logins: 0,
            violations: vec![],
        }
    }

    fn add(&mut self, m: &Measured) {
        self.medians.push(m.gap().p50);
        self.up.extend(&m.up);
        self.down.extend(&m.down);
        self.kept.sessions += m.kept.sessions;
        self.kept.kept += m.kept.kept;
        self.kept.lost += m.kept.lost;
        self.kept.redialled += m.kept.redialled;
        self.recovery.push(m.recovery);
    }

    fn gap(&self) -> Percentiles {
        Percentiles::of_gaps(&[&self.up, &self.down])
    }

    fn json(&self, baseline: Percentiles) -> Value {
        let gap = self.gap();
        let mut value = json!({
            "runs": self.medians.len(),
            "gap_ms": gap,
            "gap_up_ms": Percentiles::of_gaps(&[&self.up]),
            "gap_down_ms": Percentiles::of_gaps(&[&self.down]),
            "probes_lost_up": Losses::of(&self.up),
            "probes_lost_down": Losses::of(&self.down),
            "recovery_ms": Percentiles::of(&mut self.recovery.clone()),
            "kept": self.kept.kept,
            "lost": self.kept.lost,
            "redialled": self.kept.redialled,
            "vs_keepalived": (gap.p50 / baseline.p50.max(0.001) * 100.0).round() / 100.0,
        });
        if matches!(self.fault, BenchFault::Quorum(_)) {
            value["logins"] = json!(self.logins);
        }
        if let Some(survival) = self.connections.survival() {
            value["connections"] = json!(survival);
        }
        value
    }
}

fn print_table(series: &Series, baseline: Percentiles) {
    println!("\n{} sessions", series.sessions);
    println!(
        "FAULT                UP p50/p99/max ms        DOWN p50/p99/max ms      PROBES LOST UP, DOWN p50/max  KEPT         LOST  REDIALLED  VS KEEPALIVED  CONNECTIONS"
    );
    for row in &series.rows {
        let text = |p: Percentiles| format!("{}/{}/{}", p.p50, p.p99, p.max);
        let (up, down) = (Percentiles::of_gaps(&[&row.up]), Percentiles::of_gaps(&[&row.down]));
        let lost = |gaps| format!("{}/{}", Losses::of(gaps).p50, Losses::of(gaps).max);
        let ratio = row.gap().p50 / baseline.p50.max(0.001);
        let kept = format!("{}/{}", row.kept.kept, row.kept.sessions);
        println!(
            "{:<20} {:<24} {:<24} {:<29} {kept:<12} {:<5} {:<10} {ratio:<14.2} {}",
            row.fault.name(),
            text(up),
            text(down),
            format!("{}, {}", lost(&row.up), lost(&row.down)),
            row.kept.lost,
            row.kept.redialled,
            row.connections
        );
    }
}

/// Returns the JSON summary: the first series at the top level, the second under `then`.
fn json_line(
    all: &[Series],
    baseline: Percentiles,
    owners: usize,
    new_flows: Option<NewFlows>,
) -> Value {
    let faults = |series: &Series| -> Map<String, Value> {
        let row = |row: &Row| (row.fault.name().to_owned(), row.json(baseline));
        series.rows.iter().map(row).collect()
    };
    let mut line = Value::default();
    for (n, series) in all.iter().enumerate() {
        let value = json!({ "sessions": series.sessions, "faults": faults(series) });
        if n == 0 {
            line = value;
        } else {
            line["then"] = value;
        }
    }
    line["keepalived_gap_ms"] = json!(baseline);
    line["owners_on_wire_max"] = json!(owners);
    if let Some(new_flows) = new_flows {
        line["new_flows"] = json!(new_flows);
    }
    line
}
