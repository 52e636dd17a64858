//! `bench restart`: time from starting a data node's process until it completes a planned takeover.

mod aged;

use super::api::keep_data_in;
use super::etcd::Scratch;
use crate::lab::cluster::{Cluster, DATA_NODES, GROUP, NodeName, Settings, eventually, pause};
use crate::lab::subscribers::Plan;
use crate::scenario::{Lab, spinner};
use anyhow::{Result, bail, ensure};
use api::ReadLevel;
use api::types::{FailoverRequest, SubscriberQuery};
use generators::requests::Caller as _;
use generators::requests::tandem::Writer;
use serde_json::{Map, Value, json};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Number of writers that fill the Raft log, each on its own session.
const WRITERS: usize = 64;
/// Timeout for the writes, and the delay after a failed one.
const WRITTEN_WITHIN: Duration = Duration::from_secs(600);
const BACKOFF: Duration = Duration::from_millis(20);
/// Polling interval for a starting node.
const POLL: Duration = Duration::from_millis(2);
/// Timeout for a node to return.
const BACK_WITHIN: Duration = Duration::from_secs(60);

/// Command-line options of the benchmark.
#[derive(Clone, Debug, clap::Args)]
pub struct RestartArgs {
    /// Sessions, half PPPoE and half DHCP.
    #[arg(long, default_value_t = 10_000)]
    pub sessions: usize,
    /// Raft log entries to write after the sessions are up; ascending, separated by commas.
    #[arg(long, value_delimiter = ',', default_value = "1000,10000,100000")]
    pub entries: Vec<u64>,
    /// Subscribers of the last row, whose state has the history of a year; 0 omits it.
    #[arg(long, default_value_t = 50_000)]
    pub aged: u16,
    /// Raft log entries after that state's snapshot. The default is just below the number that triggers the next one.
    #[arg(long, default_value_t = 47_500)]
    pub aged_entries: u64,
    /// Restarts per log size.
    #[arg(long, default_value_t = 3)]
    pub runs: usize,
    /// Print only a final line of JSON.
    #[arg(long)]
    pub json: bool,
}

/// Milestones of one restart, measured from process start.
#[derive(Clone, Copy, Debug)]
struct Start {
    /// The API responded.
    answers: Duration,
    /// The Raft log was applied.
    member: Duration,
    /// The kernel was programmed and the node was eligible.
    eligible: Duration,
    /// The planned failover to the node completed.
    ready: Duration,
}

impl std::fmt::Display for Start {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let ms = |time: Duration| time.as_millis();
        let (answers, member) = (ms(self.answers), ms(self.member));
        let (eligible, ready) = (ms(self.eligible), ms(self.ready));
        write!(
            f,
            "API after {answers} ms, log applied {member}, eligible {eligible}, group taken {ready}"
        )
    }
}

/// Runs the benchmark on the lab network.
///
/// # Errors
/// Fails if a node does not restart in time, or on a lab error.
pub async fn run(args: RestartArgs) -> Result<()> {
    let scratch = Scratch::new()?;
    keep_data_in(&scratch)?;
    let half = args.sessions / 2;
    let plan = Plan::new(args.sessions - half, half);
    // Allocating the maps is part of a restart.
    let settings =
        Settings { sees_real_memory: true, ..Settings::plain(plan.pppoe, 3600, "policer")? };
    let lab = Lab::start_connected(plan, settings, args.json).await?;
    // Probes would distort the measurement. LCP echoes and renewals keep the sessions up.
    lab.subscribers.probe(false);
    let began_at = lab.cluster.status().await?.revision.0;
    let Lab { watcher, subscribers, mut cluster } = lab;
    drop(watcher);
    let mut ready_ms = Map::new();
    for &entries in &args.entries {
        write_up_to(&cluster, began_at + entries, args.json).await?;
        let median = median_ms(&mut cluster, &args, &format!("{entries} entries")).await?;
        ready_ms.insert(entries.to_string(), median.into());
    }
    drop(subscribers);
    let mut result = json!({ "ready_ms": Value::Object(ready_ms) });
    if args.aged > 0 {
        result["aged"] = aged_row(&mut cluster, &args, &scratch).await?;
    }
    println!("{result}");
    Ok(())
}

/// Measures a state with a year of history and a long log after its snapshot.
async fn aged_row(cluster: &mut Cluster, args: &RestartArgs, scratch: &Scratch) -> Result<Value> {
    let what = format!("{} subscribers after a year", args.aged);
    let step = spinner(args.json, &format!("creating the state of {what}"));
    aged::restore(cluster, args.aged, scratch.path()).await?;
    // A node with a single snapshot writes another after a minute, which would shorten the log.
    write_up_to(cluster, cluster.status().await?.revision.0 + 1, true).await?;
    let snapshot_bytes = eventually("each data node has two snapshots", WRITTEN_WITHIN, || async {
        let sizes = (0..DATA_NODES).map(|node| aged::snapshot_bytes(cluster, NodeName(node)));
        sizes.sum::<Result<u64>>().map(|sum| sum / DATA_NODES as u64)
    });
    let snapshot_bytes = snapshot_bytes.await?;
    step.finish_with_message(format!("its snapshot has {} MB", snapshot_bytes / 1_000_000));
    write_up_to(cluster, cluster.status().await?.revision.0 + args.aged_entries, args.json).await?;
    let ready_ms = median_ms(cluster, args, &what).await?;
    Ok(json!({
        "subscribers": args.aged,
        "entries": args.aged_entries,
        "snapshot_bytes": snapshot_bytes,
        "witness_peak_memory_bytes": cluster.memory_bytes(NodeName(DATA_NODES), "VmHWM")?,
        "ready_ms": ready_ms,
    }))
}

/// Restarts the standby several times, and returns the median time until it has taken the group.
async fn median_ms(cluster: &mut Cluster, args: &RestartArgs, what: &str) -> Result<u64> {
    let mut ready = Vec::new();
    for run in 1..=args.runs {
        let start = restart(cluster).await?;
        ready.push(start.ready);
        if !args.json {
            println!("{what}, {run}/{}: {start}", args.runs);
        }
    }
    ready.sort_unstable();
    let median = ready.get(ready.len() / 2).copied().unwrap_or_default();
    Ok(u64::try_from(median.as_millis())?)
}

/// Writes session rates until the Raft log reaches `index`.
async fn write_up_to(cluster: &Cluster, index: u64, quiet: bool) -> Result<()> {
    let step = spinner(quiet, &format!("writing up to entry {index}"));
    let client = cluster.client(cluster.leader().await?);
    let query = SubscriberQuery { limit: Some(u32::try_from(WRITERS)?), ..Default::default() };
    let page = client.subscribers(&query, ReadLevel::Linearizable).await?.data;
    ensure!(page.count > 0, "no session is up");
    let missing = index.saturating_sub(cluster.status().await?.revision.0);
    let each = usize::try_from(missing)?.div_ceil(page.count);
    let mut writing = JoinSet::new();
    for session in page.sessions {
        let mut writer = Writer::new(client.clone(), session.id);
        writing.spawn(async move {
            let mut written = 0;
            let give_up = Instant::now() + WRITTEN_WITHIN;
            while written < each {
                match writer.call().await {
                    Ok(()) => written += 1,
                    // Possibly an election; retry.
                    Err(_) if Instant::now() < give_up => pause(BACKOFF).await,
                    Err(error) => return Err(error),
                }
            }
            anyhow::Ok(())
        });
    }
    while let Some(written) = writing.join_next().await {
        written??;
    }
    step.finish_with_message(format!("the log is at entry {index}"));
    Ok(())
}

/// Kills the standby, restarts it, and fails the group over to it.
async fn restart(cluster: &mut Cluster) -> Result<Start> {
    cluster.wait("the cluster is healthy", BACK_WITHIN, |s| cluster.is_ready(s)).await?;
    let owner = cluster.owner().await?;
    let Some(node) = (0..DATA_NODES).map(NodeName).find(|node| *node != owner) else {
        bail!("there is no second data node");
    };
    cluster.kill(node)?;
    let began = Instant::now();
    cluster.spawn(node)?;
    let own = cluster.client(node).clone();
    let answers = until(began, async || own.health().await.is_ok()).await?;
    let mut error_code = None;
    let member = until(began, async || match own.members().await {
        Ok(_) => true,
        Err(e) => {
            error_code = e.code().map(str::to_owned).or(error_code.take());
            false
        }
    });
    let member = member.await?;
    ensure!(
        error_code.as_deref().is_none_or(|code| code == "starting"),
        "unexpected error code during startup: {error_code:?}"
    );
    let name = node.to_string();
    let eligible = until(began, async || {
        let Ok(status) = own.cluster().await else { return false };
        let mut nodes = status.data.groups.into_iter().flat_map(|group| group.nodes);
        nodes.any(|node| node.name == name && node.eligible)
    });
    let eligible = eligible.await?;
    let request = FailoverRequest { to: Some(name.clone()), force: false };
    let ready =
        until(began, async || cluster.client(owner).failover(GROUP, &request).await.is_ok());
    let ready = ready.await?;
    ensure!(cluster.owner().await? == node, "{name} did not keep the group");
    Ok(Start { answers, member, eligible, ready })
}

async fn until(began: Instant, mut condition: impl AsyncFnMut() -> bool) -> Result<Duration> {
    while !condition().await {
        ensure!(began.elapsed() < BACK_WITHIN, "the node restart timed out");
        pause(POLL).await;
    }
    Ok(began.elapsed())
}
