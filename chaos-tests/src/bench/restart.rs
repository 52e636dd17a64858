//! `bench restart`: time from starting a data node's process until it completes a planned takeover.

use super::api::{Writer, client, keep_data_in};
use super::etcd::Scratch;
use super::load::Caller as _;
use crate::lab::cluster::{DATA_NODES, GROUP, NodeName, Settings, pause};
use crate::lab::subscribers::Plan;
use crate::scenario::{Lab, spinner};
use anyhow::{Result, bail, ensure};
use api::ReadLevel;
use api::types::{FailoverRequest, SubscriberQuery};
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
    let mut lab =
        Lab::start_connected(plan, Settings::plain(plan.pppoe, 3600, "policer")?, args.json)
            .await?;
    // Probes would distort the measurement. LCP echoes and renewals keep the sessions up.
    lab.subscribers.probe(false);
    let began_at = lab.cluster.status().await?.revision.0;
    let mut ready_ms = Map::new();
    for &entries in &args.entries {
        write_up_to(&lab, began_at + entries, args.json).await?;
        let mut ready = Vec::new();
        for run in 1..=args.runs {
            let start = restart(&mut lab).await?;
            ready.push(start.ready);
            if !args.json {
                println!("{entries} entries, {run}/{}: {start}", args.runs);
            }
        }
        ready.sort_unstable();
        let median = ready.get(ready.len() / 2).copied().unwrap_or_default();
        ready_ms.insert(entries.to_string(), u64::try_from(median.as_millis())?.into());
    }
    println!("{}", json!({ "ready_ms": Value::Object(ready_ms) }));
    Ok(())
}

/// Writes session rates until the Raft log reaches `index`.
async fn write_up_to(lab: &Lab, index: u64, quiet: bool) -> Result<()> {
    let step = spinner(quiet, &format!("writing up to entry {index}"));
    let client = client(lab, super::api::Target::Leader).await?;
    let query = SubscriberQuery { limit: Some(u32::try_from(WRITERS)?), ..Default::default() };
    let page = client.subscribers(&query, ReadLevel::Linearizable).await?.data;
    ensure!(page.count > 0, "no session is up");
    let missing = index.saturating_sub(lab.cluster.status().await?.revision.0);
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
async fn restart(lab: &mut Lab) -> Result<Start> {
    lab.wait_ready(BACK_WITHIN).await?;
    let owner = lab.cluster.owner().await?;
    let Some(node) = (0..DATA_NODES).map(NodeName).find(|node| *node != owner) else {
        bail!("there is no second data node");
    };
    lab.cluster.kill(node)?;
    let began = Instant::now();
    lab.cluster.spawn(node)?;
    let own = lab.cluster.client(node).clone();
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
    let request = FailoverRequest { to: Some(name.clone()) };
    let ready =
        until(began, async || lab.cluster.client(owner).failover(GROUP, &request).await.is_ok());
    let ready = ready.await?;
    ensure!(lab.cluster.owner().await? == node, "{name} did not keep the group");
    Ok(Start { answers, member, eligible, ready })
}

async fn until(began: Instant, mut condition: impl AsyncFnMut() -> bool) -> Result<Duration> {
    while !condition().await {
        ensure!(began.elapsed() < BACK_WITHIN, "the node restart timed out");
        pause(POLL).await;
    }
    Ok(began.elapsed())
}
