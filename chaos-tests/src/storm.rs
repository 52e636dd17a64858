//! Reconnect storm: all subscribers connect at once, then lose power and reconnect while the cluster still holds their
//! old sessions. Then one line floods the cluster while others log in.

mod flood;
mod slow_radius;

use crate::lab::cluster::{DATA_NODES, NodeName, Profile, Settings, eventually};
use crate::lab::outcome::end_check;
use crate::lab::probe::Percentiles;
use crate::lab::subscribers::Plan;
use crate::scenario::{Lab, spinner};
use anyhow::{Context as _, Result, ensure};
use api::types::ClusterStatus;
use dataplane::boottime_now;
use serde_json::{Value, json};
use std::fmt;
use std::time::Duration;

/// Timeout for one round.
const ROUND: Duration = Duration::from_secs(120);
/// Timeout for Raft leadership to move off the active node before the storm.
const PLACED: Duration = Duration::from_secs(20);
/// Memory limit of a data node: a base amount, plus an amount per subscriber including its login.
const IDLE_KIB: u64 = 256 << 10;
const PER_SUBSCRIBER_KIB: u64 = 64;

/// Command-line options of the storm.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct StormArgs {
    /// Number of subscribers. The default is 5000, or 12000 with --radius-rate.
    #[arg(long)]
    pub clients: Option<usize>,
    /// A slow RADIUS server, for another scenario.
    #[command(flatten)]
    pub radius: slow_radius::RadiusArgs,
    /// Timer profile of the cluster.
    #[arg(long, value_enum, default_value_t)]
    pub profile: Profile,
    /// Print only a final line of JSON.
    #[arg(long)]
    pub json: bool,
}

/// Results of one round.
struct Round {
    name: &'static str,
    clients: usize,
    /// Time from the first packet until the last subscriber had an address.
    took: Duration,
    logins: Percentiles,
    /// Peak memory so far of the active node and the standby.
    memory_kib: [u64; 2],
}

impl Round {
    fn per_s(&self) -> f64 {
        let clients = u32::try_from(self.clients).map_or(f64::INFINITY, f64::from);
        (clients / self.took.as_secs_f64()).round()
    }

    fn json(&self) -> Value {
        let [owner, standby] = self.memory_kib.map(|kib| kib >> 10);
        let all_up_s = (self.took.as_secs_f64() * 1000.0).round() / 1000.0;
        json!({
            "all_up_s": all_up_s,
            "per_s": self.per_s(),
            "login_ms": self.logins,
            "memory_peak_mib": {"owner": owner, "standby": standby},
        })
    }
}

impl fmt::Display for Round {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Percentiles { p50, p99, max } = self.logins;
        let [owner, standby] = self.memory_kib.map(|kib| kib >> 10);
        write!(
            f,
            "{}: {} up after {:.2} s, {} a second; a login took {p50} ms (p50), {p99} ms (p99), {max} ms at most; \
             memory at most {owner} MiB on the active node, {standby} MiB on the standby",
            self.name,
            self.clients,
            self.took.as_secs_f64(),
            self.per_s()
        )
    }
}

/// Runs the scenario on the lab network.
///
/// # Errors
/// Returns an error if a step fails, the leader or active node changes, or memory exceeds the limit.
pub async fn run(args: StormArgs) -> Result<()> {
    if let Some(per_s) = args.radius.radius_rate {
        return slow_radius::run(args, per_s).await;
    }
    let clients = args.clients.unwrap_or(5000);
    let lab = start(args, clients).await?;
    let before = settled(&lab).await?;
    let nodes = roles(&lab, &before)?;
    let mut rounds = Vec::new();
    for name in ["dial", "redial"] {
        let round = storm(&lab, name, nodes, args.json).await?;
        if !args.json {
            println!("{round}");
        }
        rounds.push(round);
    }
    lab.subscribers.probe(true);
    lab.probe_all().await?;
    lab.wait_ready(Duration::from_secs(20)).await?;
    let after = lab.cluster.status().await?;
    let leaders = after.term - before.term;
    let owners = epoch(&after) - epoch(&before);
    let on_wire = lab.watcher.owners_max();
    end_check(is_stable(leaders, owners))?;
    flood::check(&lab, args.json).await?;
    let mut line = json!({
        "clients": clients,
        "leader_changes": leaders,
        "owner_changes": owners,
        "owners_on_wire_max": on_wire,
    });
    for round in &rounds {
        line[round.name] = round.json();
    }
    println!("{line}");
    ensure!(on_wire == 1, "{on_wire} nodes sent from the virtual MAC at one time");
    let sessions = after.groups.first().map_or(0, |group| group.sessions.pppoe);
    ensure!(usize::try_from(sessions)? == clients, "the cluster has {sessions} sessions");
    let bound = IDLE_KIB + PER_SUBSCRIBER_KIB * u64::try_from(clients)?;
    let most = rounds.iter().flat_map(|round| round.memory_kib).max().unwrap_or(0);
    ensure!(most <= bound, "a data node used {most} KiB, more than {bound}");
    Ok(())
}

fn is_stable(elections: u64, failovers: u64) -> Result<()> {
    ensure!(elections == 0, "{elections} elections during the storm");
    ensure!(failovers == 0, "the group failed over {failovers} times");
    Ok(())
}

/// Starts the cluster; no subscriber connects yet.
async fn start(args: StormArgs, clients: usize) -> Result<Lab> {
    let plain = Settings::plain(clients, 3600, "policer")?;
    let settings = Settings { profile: args.profile, sees_real_memory: true, ..plain };
    // No rate limit: all connect at once.
    let plan = Plan { connects_per_s: u32::MAX, ..Plan::new(clients, flood::NEIGHBOURS) };
    Lab::start(plan, settings, args.json).await
}

/// Waits until Raft leadership has moved off the active node, which happens automatically.
async fn settled(lab: &Lab) -> Result<ClusterStatus> {
    let placed = |status: &ClusterStatus| {
        let owner = status.groups.first().and_then(|group| group.owner.as_ref());
        lab.cluster.is_ready(status) && status.leader.as_ref() != owner
    };
    lab.cluster.wait("the leader is not the active node", PLACED, placed).await
}

/// Returns the active node and the standby.
fn roles(lab: &Lab, status: &ClusterStatus) -> Result<[NodeName; 2]> {
    let owner = status.groups.first().and_then(|group| group.owner.as_deref());
    let owner = lab.cluster.by_name(owner.context("the group has no active node")?)?;
    let standby = (0..DATA_NODES).map(NodeName).find(|node| *node != owner);
    Ok([owner, standby.context("there is no standby")?])
}

fn epoch(status: &ClusterStatus) -> u64 {
    status.groups.first().map_or(0, |group| group.epoch.0)
}

async fn storm(lab: &Lab, name: &'static str, nodes: [NodeName; 2], quiet: bool) -> Result<Round> {
    let clients = lab.subscribers.plan().pppoe;
    let step = spinner(quiet, &format!("{name}: {clients} at once"));
    let began = boottime_now();
    if lab.subscribers.up() == (0, 0) {
        lab.subscribers.connect_all();
    } else {
        lab.subscribers.power_cut().await?;
    }
    eventually("all subscribers are up", ROUND, || async {
        lab.subscribers.check()?;
        let (up, dhcp) = lab.subscribers.up();
        ensure!(up == clients, "{up} of {clients} are up");
        ensure!(dhcp == flood::NEIGHBOURS, "{dhcp} DHCP clients are up");
        Ok(())
    })
    .await?;
    let took = boottime_now().since(began);
    step.finish_and_clear();
    let seen = &lab.subscribers.shared().seen[..clients];
    let mut logins: Vec<Duration> = seen.iter().filter_map(|seen| seen.login()).collect();
    ensure!(logins.len() == clients, "{} of {clients} logins were measured", logins.len());
    let mut memory_kib = [0; 2];
    for (kib, node) in memory_kib.iter_mut().zip(nodes) {
        *kib = lab.cluster.memory_bytes(node, "VmHWM")? / 1024;
    }
    Ok(Round { name, clients, took, logins: Percentiles::of(&mut logins), memory_kib })
}
