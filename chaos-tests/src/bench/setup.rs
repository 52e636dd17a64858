//! `bench setup`: PPPoE, L2TP and DHCP session setup rate, compared with Kea.

mod cost;
mod plan_change;

use super::api::keep_data_in;
use super::etcd::Scratch;
use super::kea::{Kea, Mode};
use super::perfdhcp::{self, Exchanges, Offer, PREFIX_LEN, RANGE, RELAY, SERVER};
use crate::access::services::commit;
use crate::lab::cluster::{GROUP, Settings, eventually, pause};
use crate::lab::netns::ip_batch;
use crate::lab::subscribers::{Plan, Wholesale};
use crate::lab::wholesale;
use crate::scenario::{Lab, spinner};
use anyhow::{Context as _, Result, ensure};
use api::types::{InitRequest, PoolInit};
use cost::{Cost, PerSession, Reading};
use dataplane::boottime_now;
use plan_change::PlanChange;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum sessions that a run may create; the data plane holds 131,071.
const SESSIONS_MAX: usize = 130_000;
/// Above what the simulator can send, so that only `--dialling` limits the rate.
const CONNECTS_PER_S: u32 = 50_000;
/// Polling interval for connecting subscribers.
const POLL: Duration = Duration::from_millis(1);
/// Timeout for all subscribers of a round to connect.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(120);
/// Timeout for the cluster to become healthy after a measurement.
const SETTLE: Duration = Duration::from_secs(60);
/// Longer than the benchmark.
const LEASE_S: u32 = 4000;
/// Attempts to get a Kea measurement after which its servers are still healthy.
const KEA_TRIES: u32 = 3;

/// Command-line options of the benchmark.
#[derive(Clone, Debug, clap::Args)]
pub struct SetupArgs {
    /// PPPoE subscribers that come up in each round. As many come up through one L2TP tunnel.
    #[arg(long, default_value_t = 3_000)]
    pub pppoe: usize,
    /// Number of PPPoE subscribers connecting concurrently.
    #[arg(long, default_value_t = 200)]
    pub dialling: usize,
    /// Offered DHCP exchanges per second, separated by commas; each server's best result is reported.
    #[arg(long, value_delimiter = ',', default_value = "3000,9000")]
    pub offered: Vec<u32>,
    /// Duration per server and offered rate in each round.
    #[arg(long, value_name = "S", default_value_t = 2)]
    pub seconds: u32,
    /// Number of rounds.
    #[arg(long, default_value_t = 3)]
    pub rounds: usize,
    /// Keep the nodes' data in memory, so that a disk stall cannot cause a failover and fail the run.
    #[arg(long)]
    pub in_memory: bool,
    /// Print only a final line of JSON.
    #[arg(long)]
    pub json: bool,
}

impl SetupArgs {
    fn offers(&self) -> impl Iterator<Item = Offer> + '_ {
        self.offered.iter().map(|&per_s| Offer { per_s, seconds: self.seconds })
    }

    fn check(&self) -> Result<()> {
        let dhcp: u32 = self.offers().map(Offer::clients).sum();
        let sessions = self.rounds * (2 * self.pppoe + usize::try_from(dhcp)?);
        ensure!(
            sessions <= SESSIONS_MAX,
            "up to {sessions} sessions; the data plane has room for {SESSIONS_MAX}"
        );
        let turns = self.rounds * self.offered.len();
        ensure!((1..=255).contains(&turns), "{turns} turns; the range is 1 to 255");
        ensure!(
            self.pppoe >= 2 * self.dialling && self.dialling > 0,
            "with {} subscribers, --dialling must be between 1 and {}",
            self.pppoe,
            self.pppoe / 2
        );
        Ok(())
    }
}

/// The DHCP server under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
enum Server {
    Tandem,
    Kea,
    KeaHotStandby,
}

const SERVERS: [Server; 3] = [Server::Tandem, Server::Kea, Server::KeaHotStandby];

/// Session type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
enum Kind {
    Pppoe,
    L2tp,
    Dhcp,
}

/// The JSON summary printed with `--json`.
#[derive(Debug, Serialize)]
struct Report {
    pppoe_per_s: f64,
    l2tp_per_s: f64,
    l2tp_vs_pppoe: f64,
    dhcp_per_s: f64,
    kea_per_s: f64,
    kea_hot_standby_per_s: f64,
    ratio_vs_hot_standby: f64,
    ratio_vs_kea: f64,
    rss_bytes_per_session: cost::Rss,
    sessions: u64,
    plan_change: PlanChange,
    per_session: BTreeMap<Kind, PerSession>,
    /// Figures per server and offered rate.
    dhcp: BTreeMap<Server, BTreeMap<u32, Figures>>,
}

/// A server's results at one offered rate, over all rounds.
#[derive(Clone, Copy, Debug, Serialize)]
struct Figures {
    done_per_s: f64,
    /// Exchanges that did not complete.
    dropped: u64,
}

impl Figures {
    fn of(turns: &[Exchanges]) -> Self {
        Self {
            done_per_s: mean(turns.iter().map(|turn| turn.per_s)).round(),
            dropped: turns.iter().map(|turn| turn.begun.saturating_sub(turn.done)).sum(),
        }
    }
}

/// Runs the benchmark on the lab network.
///
/// # Errors
/// Returns an error if the lab or Kea fails, a subscriber does not come up, or the group fails over.
pub async fn run(args: SetupArgs) -> Result<()> {
    args.check()?;
    let scratch = Scratch::new()?;
    if !args.in_memory {
        keep_data_in(&scratch)?;
    }
    wholesale::build()?;
    let (simulated, lns) = (args.pppoe * args.rounds, wholesale::SHARED_ENDPOINT);
    let wholesale = Some(Wholesale { lns, l2tpns: 0, simulated, tunnels: 1, uses_proxy: false });
    let plan = Plan { connects_per_s: CONNECTS_PER_S, wholesale, ..Plan::new(2 * simulated, 0) };
    let settings = Settings {
        adjust: with_large_pool,
        sees_real_memory: true,
        ..Settings::plain(plan.pppoe, LEASE_S, "policer")?
    };
    let lab = Lab::start(plan, settings, args.json).await?;
    commit(&lab.cluster, "l2tp", wholesale::settings(lns)).await?;
    wholesale::wait_for_port(&lab.cluster).await?;
    let network = lab.cluster.topology();
    let mut bench = Bench {
        client: add_relay_agent(&lab).await?,
        kea: Kea::start(network, Mode::Alone, scratch.path()).await?,
        pair: Kea::start(network, Mode::HotStandby, scratch.path()).await?,
        lab,
        logins: BTreeMap::new(),
        dhcp: BTreeMap::new(),
        costs: BTreeMap::new(),
        turn: 0,
    };
    let owner = bench.lab.cluster.owner().await?;
    for round in 0..args.rounds {
        let step = spinner(args.json, &format!("round {}/{}", round + 1, args.rounds));
        bench.round(round, &args).await?;
        step.finish_with_message(format!("round {}/{}: done", round + 1, args.rounds));
    }
    let now = bench.lab.cluster.owner().await?;
    ensure!(owner == now, "the group moved from {owner} to {now} in load");
    let report = bench.report(plan_change::measure(&bench.lab.cluster).await?)?;
    if !args.json {
        print_table(&report);
    }
    println!("{}", serde_json::to_string(&report)?);
    Ok(())
}

/// Adds perfdhcp's host, and returns its namespace. It relays from its own MAC address, so the cluster must trust it.
async fn add_relay_agent(lab: &Lab) -> Result<String> {
    const MAC: model::MacAddr = model::MacAddr([2, 0x0b, 0, 0, 0, 2]);
    let ns = lab.cluster.topology().add_host("acc", "perf", &format!("{RELAY}/{PREFIX_LEN}"))?;
    ip_batch(Some(&ns), &format!("link set acc address {MAC}\n"))?;
    let address = RELAY.parse()?;
    lab.cluster.request(async |c| c.allow(address, true).await).await?;
    lab.cluster.request(async |c| c.bind(address, Some(MAC)).await).await?;
    Ok(ns)
}

/// Adds the pool for perfdhcp's clients, with the same range as Kea's.
fn with_large_pool(request: &mut InitRequest) {
    request.pools.push(PoolInit {
        name: "perf".into(),
        group: GROUP.into(),
        service: "dhcp".into(),
        range: format!("{}-{}", RANGE.0, RANGE.1),
        extra_ranges: Vec::new(),
        prefix_len: PREFIX_LEN.into(),
        gateway: SERVER.into(),
        dns: vec![],
        lease_s: LEASE_S,
        nat: None,
        rate: None,
        ipv6: None,
    });
}

struct Bench {
    lab: Lab,
    kea: Kea,
    pair: Kea,
    /// Namespace in which perfdhcp runs against Tandem.
    client: String,
    /// Sessions per second, of each round.
    logins: BTreeMap<Kind, Vec<f64>>,
    dhcp: BTreeMap<(Server, u32), Vec<Exchanges>>,
    costs: BTreeMap<Kind, Cost>,
    /// Counts perfdhcp runs, so that each uses new clients.
    turn: u8,
}

impl Bench {
    async fn round(&mut self, round: usize, args: &SetupArgs) -> Result<()> {
        let mut kinds = [(Kind::Pppoe, 0), (Kind::L2tp, args.rounds * args.pppoe)];
        kinds.rotate_left(round % 2);
        for (kind, first) in kinds {
            let before = Reading::take(&self.lab.cluster).await?;
            let per_s = self.connect(first + round * args.pppoe, args).await?;
            self.logins.entry(kind).or_default().push(per_s);
            self.record_cost(kind, before).await?;
        }
        for offer in args.offers() {
            self.turn += 1;
            // Rotate the order: a server that runs later finds a warmer or busier host.
            for server in SERVERS.iter().cycle().skip(round % SERVERS.len()).take(SERVERS.len()) {
                self.exchange(*server, offer).await?;
            }
        }
        Ok(())
    }

    /// Connects the next subscribers, `--dialling` at a time. Returns the setup rate up to the start of the last one.
    async fn connect(&self, from: usize, args: &SetupArgs) -> Result<f64> {
        let subscribers = &self.lab.subscribers;
        let all = &subscribers.shared().seen[from..from + args.pppoe];
        let count = || all.iter().filter(|seen| seen.address().is_some()).count();
        let began = boottime_now();
        let mut started = 0;
        let (up, took) = loop {
            let (up, took) = (count(), boottime_now().since(began));
            if started == all.len() {
                break (up, took);
            }
            ensure!(
                took < CONNECT_TIMEOUT,
                "{up} of {} are up after {} s",
                all.len(),
                took.as_secs()
            );
            subscribers.check()?;
            let next = all.len().min(up + args.dialling);
            (started..next).for_each(|i| subscribers.connect(from + i));
            started = started.max(next);
            pause(POLL).await;
        };
        eventually("all subscribers are up", SETTLE, || async {
            ensure!(count() == all.len(), "{} of {} are up", count(), all.len());
            Ok(())
        })
        .await?;
        Ok(f64::from(u32::try_from(up)?) / took.as_secs_f64())
    }

    async fn exchange(&mut self, server: Server, offer: Offer) -> Result<()> {
        let (kea, ns) = match server {
            Server::Tandem => (None, &self.client),
            Server::Kea => (Some(&self.kea), &self.kea.client),
            Server::KeaHotStandby => (Some(&self.pair), &self.pair.client),
        };
        let done = if let Some(kea) = kea {
            let mut left = KEA_TRIES;
            loop {
                kea.ready().await?;
                let done = perfdhcp::run(ns, self.turn, offer).await?;
                let Err(error) = kea.is_healthy().await else { break done };
                eprintln!("{server:?} at {} per s does not count: {error:#}", offer.per_s);
                left -= 1;
                if left == 0 {
                    return Ok(());
                }
            }
        } else {
            let before = Reading::take(&self.lab.cluster).await?;
            let done = perfdhcp::run(ns, self.turn, offer).await?;
            self.record_cost(Kind::Dhcp, before).await?;
            done
        };
        self.dhcp.entry((server, offer.per_s)).or_default().push(done);
        Ok(())
    }

    /// Waits until all nodes have caught up and records the resources used since `before`.
    async fn record_cost(&mut self, kind: Kind, before: Reading) -> Result<()> {
        self.lab.wait_ready(SETTLE).await?;
        let after = Reading::take(&self.lab.cluster).await?;
        self.costs.entry(kind).or_default().add(before, after);
        Ok(())
    }

    fn report(&self, plan_change: PlanChange) -> Result<Report> {
        let mut dhcp: BTreeMap<Server, BTreeMap<u32, Figures>> = BTreeMap::new();
        for ((server, offered), turns) in &self.dhcp {
            dhcp.entry(*server).or_default().insert(*offered, Figures::of(turns));
        }
        let best = |server: Server| {
            let figures = dhcp.get(&server).into_iter().flat_map(BTreeMap::values);
            let best = figures.map(|f| f.done_per_s).reduce(f64::max).filter(|best| *best > 0.0);
            best.with_context(|| format!("{server:?} has no result"))
        };
        let (ours, kea, pair) =
            (best(Server::Tandem)?, best(Server::Kea)?, best(Server::KeaHotStandby)?);
        let ratio = |other: f64| (ours / other * 100.0).round() / 100.0;
        let all = self.costs.values().fold(Cost::default(), |sum, cost| sum.plus(*cost));
        let [pppoe, l2tp] =
            [Kind::Pppoe, Kind::L2tp].map(|kind| mean(self.logins[&kind].iter().copied()));
        Ok(Report {
            pppoe_per_s: pppoe.round(),
            l2tp_per_s: l2tp.round(),
            l2tp_vs_pppoe: (l2tp / pppoe * 100.0).round() / 100.0,
            dhcp_per_s: ours,
            kea_per_s: kea,
            kea_hot_standby_per_s: pair,
            ratio_vs_hot_standby: ratio(pair),
            ratio_vs_kea: ratio(kea),
            rss_bytes_per_session: all.per_session().rss_bytes,
            sessions: all.sessions,
            plan_change,
            per_session: self.costs.iter().map(|(kind, c)| (*kind, c.per_session())).collect(),
            dhcp,
        })
    }
}

fn mean(values: impl Iterator<Item = f64>) -> f64 {
    let (sum, count) = values.fold((0.0, 0.0), |(sum, count), value| (sum + value, count + 1.0));
    if count > 0.0 { sum / count } else { 0.0 }
}

fn print_table(report: &Report) {
    println!("\nSERVER          BEGUN PER S   DONE PER S   DROPPED");
    for (server, rates) in &report.dhcp {
        for (begun, Figures { done_per_s, dropped }) in rates {
            println!("{:<15} {begun:<13} {done_per_s:<12} {dropped}", format!("{server:?}"));
        }
    }
    println!(
        "DHCP rate relative to Kea: {}, relative to Kea in hot standby: {}",
        report.ratio_vs_kea, report.ratio_vs_hot_standby
    );
    println!("PPPoE sessions per second: {}", report.pppoe_per_s);
    println!(
        "L2TP sessions per second through one tunnel: {}, relative to PPPoE: {}",
        report.l2tp_per_s, report.l2tp_vs_pppoe
    );
    let PlanChange { sessions, ms } = report.plan_change;
    println!("A plan change reached {sessions} sessions in {ms} ms");
    println!("\nPER SESSION  ACTIVE BYTES STANDBY BYTES  SENT BETWEEN NODES  FLUSHES");
    for (kind, per) in &report.per_session {
        let cost::Rss { owner, standby } = per.rss_bytes;
        println!(
            "{:<12} {owner:<12} {standby:<14} {:<19} {}",
            format!("{kind:?}"),
            per.cluster_bytes,
            per.log_flushes
        );
    }
}
