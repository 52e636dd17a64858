//! `bench api`: API throughput and latency with subscribers connected, compared with etcd.

use super::etcd::{Etcd, Scratch};
use crate::lab::cluster::{NodeName, Settings, eventually, pool};
use crate::lab::probe::Percentiles;
use crate::lab::subscribers::{Kept, Plan};
use crate::lab::topology::{self, Topology};
use crate::scenario::{DATA_NODES, Lab, spinner};
use anyhow::{Context as _, Result, ensure};
use api::ReadLevel;
use api::types::{InitRequest, SubscriberQuery};
use generators::requests::tandem::{self, Writer};
use generators::requests::{Tally, Turn, etcd};
use model::SessionId;
use serde::Serialize;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Unmeasured start of each turn, while connections open and caches fill.
const WARM_UP: Duration = Duration::from_millis(500);
/// Networks for the static subscribers that pad the session list.
const STATIC_NETS: [u8; 2] = [66, 67];
/// Static subscribers per network.
const STATICS_PER_NET: usize = 60_000;
/// Timeout for creating one, including a possible election.
const CREATE_TIMEOUT: Duration = Duration::from_secs(20);
/// Number of searches by user name and by address.
const SEARCHES: usize = 20;

/// Command-line options of the benchmark.
#[derive(Clone, Debug, clap::Args)]
pub struct ApiArgs {
    /// Sessions connected during the run, half PPPoE and half DHCP.
    #[arg(long, default_value_t = 5_000)]
    pub sessions: usize,
    /// Concurrent API clients, each with its own connection.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..=400))]
    pub callers: u16,
    /// Number of rounds; each measures every kind of request.
    #[arg(long, default_value_t = 5)]
    pub rounds: usize,
    /// Duration of each measurement.
    #[arg(long, value_name = "S", default_value_t = 2)]
    pub seconds: u64,
    /// Number of sessions for the pagination benchmark; 0 skips it.
    #[arg(long, default_value_t = 100_000)]
    pub listed: usize,
    /// Print only a final line of JSON.
    #[arg(long)]
    pub json: bool,
}

/// The Raft role of the node that receives the requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Target {
    Leader,
    Follower,
}

/// Kind of request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
enum Work {
    /// Tandem and etcd writes run back to back, so that both see the same noise.
    Write,
    EtcdWrite,
    ReadLocal,
    ReadLinearizable,
}

const WORKS: [Work; 4] = [Work::Write, Work::EtcdWrite, Work::ReadLocal, Work::ReadLinearizable];

/// The JSON summary printed with `--json`.
#[derive(Debug, Serialize)]
struct Report {
    read_local_per_s: f64,
    read_linearizable_per_s: f64,
    write_per_s: f64,
    etcd_write_per_s: f64,
    write_ratio: f64,
    list_page_ms: Option<Percentiles>,
    listed_sessions: usize,
    sessions: usize,
    sessions_kept: usize,
    callers: u16,
    /// Figures per Raft role and kind of request.
    through: BTreeMap<Target, BTreeMap<Work, Figures>>,
}

#[derive(Clone, Copy, Debug, Serialize)]
struct Figures {
    per_s: f64,
    ms: Percentiles,
    failed: usize,
}

/// Runs the benchmark on the lab network.
///
/// # Errors
/// Returns an error if the lab or etcd fails, or a session or an acknowledged write is lost.
pub async fn run(args: ApiArgs) -> Result<()> {
    let scratch = Scratch::new()?;
    keep_data_in(&scratch)?;
    let half = args.sessions / 2;
    let plan = Plan::new(args.sessions - half, half);
    let settings = Settings {
        adjust: with_networks_for_statics,
        ..Settings::plain(plan.pppoe, 3600, "policer")?
    };
    let lab = Lab::start_connected(plan, settings, args.json).await?;
    // Probes would distort the measurement. LCP echoes and renewals keep the sessions up.
    lab.subscribers.probe(false);
    let mut bench =
        Bench { etcd: Etcd::start(scratch.path()).await?, lab, args, all: BTreeMap::new() };
    let kept = bench.rounds().await?;
    let Bench { etcd, lab, args, all } = bench;
    drop(etcd);
    let pages = match args.listed {
        0 => None,
        listed => {
            fill(&lab, listed, &args).await?;
            Some(list_pages(&lab, listed).await?)
        }
    };
    let report = report(&args, all, kept, pages);
    if !args.json {
        print_table(&report);
    }
    println!("{}", serde_json::to_string(&report)?);
    ensure!(kept.kept == kept.sessions, "sessions were lost under load: {kept:?}");
    Ok(())
}

/// Puts the nodes' data on the same disk as etcd's.
pub(super) fn keep_data_in(scratch: &Scratch) -> Result<()> {
    let lab = Topology { nodes: DATA_NODES + 1 };
    for node in 0..lab.nodes {
        let data = scratch.path().join(topology::node_name(node));
        std::fs::create_dir_all(&data)?;
        std::fs::create_dir_all(lab.data_dir(node))?;
        std::os::unix::fs::symlink(data, lab.data_dir(node).join("data"))?;
    }
    Ok(())
}

fn with_networks_for_statics(request: &mut InitRequest) {
    request.pools.extend(STATIC_NETS.map(|net| pool(&format!("static{net}"), "dhcp", net)));
}

struct Bench {
    lab: Lab,
    etcd: Etcd,
    args: ApiArgs,
    all: BTreeMap<(Target, Work), Tally>,
}

impl Bench {
    async fn rounds(&mut self) -> Result<Kept> {
        let mark = self.lab.subscribers.mark();
        let sessions = self.sessions().await?;
        for round in 1..=self.args.rounds {
            let step = spinner(self.args.json, &format!("round {round}/{}", self.args.rounds));
            for target in [Target::Leader, Target::Follower] {
                for work in WORKS {
                    let tally = self.turn(target, work, &sessions).await?;
                    if let Some(failure) = &tally.failure {
                        eprintln!(
                            "{work:?} through the {target:?}: {} failed: {failure}",
                            tally.failed
                        );
                    }
                    self.all.entry((target, work)).or_default().add(tally);
                }
            }
            step.finish_with_message(format!("round {round}/{}: done", self.args.rounds));
        }
        Ok(self.lab.subscribers.kept(&mark))
    }

    /// One session for each caller.
    async fn sessions(&self) -> Result<Vec<SessionId>> {
        let query = SubscriberQuery { limit: Some(self.args.callers.into()), ..Default::default() };
        let client = self.lab.cluster.client(NodeName(0));
        let page = client.subscribers(&query, ReadLevel::Linearizable).await?.data;
        ensure!(page.count == usize::from(self.args.callers), "only {} sessions", page.count);
        Ok(page.sessions.iter().map(|session| session.id).collect())
    }

    async fn turn(&self, target: Target, work: Work, sessions: &[SessionId]) -> Result<Tally> {
        let turn = Turn { warm_up: WARM_UP, lasts: Duration::from_secs(self.args.seconds) };
        let client = client(&self.lab, target).await?;
        match work {
            Work::EtcdWrite => {
                let leader = self.etcd.leader().await?;
                let member = if target == Target::Leader { leader } else { (leader + 1) % 3 };
                let channels = sessions.iter().map(|_| self.etcd.connect(member));
                etcd::put(channels.collect::<Result<_>>()?, turn).await?
            }
            Work::Write => {
                let (writers, tally) = tandem::write(&client, sessions, turn).await??;
                for writer in &writers {
                    check_written(&client, writer).await?;
                }
                Ok(tally)
            }
            Work::ReadLocal => tandem::read(&client, sessions, ReadLevel::Local, turn).await?,
            Work::ReadLinearizable => {
                tandem::read(&client, sessions, ReadLevel::Linearizable, turn).await?
            }
        }
    }
}

/// Returns a client of the Raft leader or of a follower data node.
pub(super) async fn client(lab: &Lab, target: Target) -> Result<client::Client> {
    let leader = lab.cluster.leader().await?;
    let node = match target {
        Target::Leader => leader,
        Target::Follower => NodeName(usize::from(leader == NodeName(0))),
    };
    Ok(lab.cluster.client(node).clone())
}

/// Fails unless the writer's session has the last acknowledged rate or a later one.
async fn check_written(client: &client::Client, writer: &Writer) -> Result<()> {
    let id = writer.session();
    let rate = eventually(&format!("session {id} is read"), CREATE_TIMEOUT, || async {
        Ok(client.subscriber(id, ReadLevel::Linearizable).await?.data.rate_down_bps)
    })
    .await?;
    let known = writer.possible_rates();
    ensure!(known.contains(&rate), "session {id} has {rate}, not {known:?}");
    Ok(())
}

/// Creates static subscribers through the API until the cluster has `listed` sessions.
async fn fill(lab: &Lab, listed: usize, args: &ApiArgs) -> Result<()> {
    let client = client(lab, Target::Leader).await?;
    let there = client.subscriber_totals(ReadLevel::Linearizable).await?.data.total;
    let missing = listed.saturating_sub(usize::try_from(there)?);
    ensure!(missing <= STATICS_PER_NET * STATIC_NETS.len(), "at most 120,000 more sessions");
    let step = spinner(args.json, &format!("adding {missing} static subscribers"));
    let address = |n: usize| {
        let [.., high, low] = (n % STATICS_PER_NET + 2).to_be_bytes();
        Ipv4Addr::new(100, STATIC_NETS[n / STATICS_PER_NET], high, low)
    };
    let callers = usize::from(args.callers);
    let begun = Instant::now();
    let mut making = JoinSet::new();
    for first in 0..callers {
        let client = client.clone();
        let mine: Vec<_> = (first..missing).step_by(callers).map(address).collect();
        making.spawn(async move {
            for address in mine {
                let made = || async { Ok(client.allow(address, true).await.map(drop)?) };
                eventually("the subscriber is created", CREATE_TIMEOUT, made).await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(made) = making.join_next().await {
        made??;
    }
    let took = begun.elapsed().as_secs();
    step.finish_with_message(format!("added {missing} static subscribers in {took}s"));
    lab.wait_ready(Duration::from_secs(60)).await
}

/// Measures the latency of paging through the session list at the maximum page size, and of searching it.
async fn list_pages(lab: &Lab, listed: usize) -> Result<Percentiles> {
    let mut took = Vec::new();
    for target in [Target::Leader, Target::Follower] {
        let client = client(lab, target).await?;
        let mut page = async |query: &SubscriberQuery| {
            let (page, latency) = tandem::list(client.clone(), query.clone()).await??;
            took.push(latency);
            anyhow::Ok(page)
        };
        let limit = Some(SubscriberQuery::LIMIT_MAX);
        let mut query = SubscriberQuery { limit, ..Default::default() };
        let (mut seen, mut last) = (0, None);
        loop {
            let list = page(&query).await?;
            seen += list.count;
            last = list.sessions.into_iter().last().or(last);
            if list.next.is_none() {
                break;
            }
            query.after = list.next;
        }
        ensure!(seen >= listed, "{seen} sessions in the pages, {listed} in the cluster");
        let last = last.context("an empty list")?;
        for _ in 0..SEARCHES {
            let all = SubscriberQuery { limit, ..Default::default() };
            let by_name = SubscriberQuery { username: Some(last.username.clone()), ..all.clone() };
            let by_address = SubscriberQuery { ip: Some(last.ip_address), ..all };
            for query in [by_name, by_address] {
                let found = page(&query).await?;
                ensure!(found.count == 1, "{} sessions for {query:?}", found.count);
            }
        }
    }
    Ok(Percentiles::of(&mut took))
}

fn report(
    args: &ApiArgs,
    mut all: BTreeMap<(Target, Work), Tally>,
    kept: Kept,
    pages: Option<Percentiles>,
) -> Report {
    let whole = |n: f64| n.round();
    let mean = |work: Work| {
        let through = [Target::Leader, Target::Follower].map(|target| all.get(&(target, work)));
        through.iter().flatten().map(|tally| tally.per_s()).sum::<f64>() / 2.0
    };
    let (write, etcd) = (mean(Work::Write), mean(Work::EtcdWrite));
    let (local, linearizable) = (mean(Work::ReadLocal), mean(Work::ReadLinearizable));
    let mut through: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
    for ((target, work), tally) in &mut all {
        let ms = Percentiles::of(&mut tally.answered);
        let figures = Figures { per_s: whole(tally.per_s()), ms, failed: tally.failed };
        through.entry(*target).or_default().insert(*work, figures);
    }
    Report {
        read_local_per_s: whole(local),
        read_linearizable_per_s: whole(linearizable),
        write_per_s: whole(write),
        etcd_write_per_s: whole(etcd),
        write_ratio: whole(write / etcd.max(1.0) * 100.0) / 100.0,
        list_page_ms: pages,
        listed_sessions: args.listed,
        sessions: kept.sessions,
        sessions_kept: kept.kept,
        callers: args.callers,
        through,
    }
}

fn print_table(report: &Report) {
    println!("\nTHROUGH    CALL               PER S     p50/p99/max ms        FAILED");
    for (target, works) in &report.through {
        for (work, f) in works {
            let (target, work) = (format!("{target:?}"), format!("{work:?}"));
            let ms = format!("{}/{}/{}", f.ms.p50, f.ms.p99, f.ms.max);
            println!("{target:<10} {work:<18} {:<9} {ms:<21} {}", f.per_s, f.failed);
        }
    }
    println!("write rate relative to etcd: {}", report.write_ratio);
    if let Some(ms) = report.list_page_ms {
        println!(
            "a page of {} sessions: p50 {} ms, p99 {} ms, max {} ms",
            report.listed_sessions, ms.p50, ms.p99, ms.max
        );
    }
    println!("sessions kept: {}/{}", report.sessions_kept, report.sessions);
}
