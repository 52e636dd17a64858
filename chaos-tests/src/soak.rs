//! `lab soak`: a healthy site that is busy and has grown. Whatever happens here is a normal day for a provider, so no
//! warning may be false, no group may move, nothing may be lost, and the daemons must not keep growing.

mod activity;
mod incidents;
mod problems;
mod resources;
mod servers;

use crate::lab::cluster::{Cluster, DATA_NODES, GROUP, NodeName, Profile, Settings, pause};
use crate::lab::distant_link::DistantLink;
use crate::lab::netns;
use crate::lab::outcome::note_violation;
use crate::lab::subscribers::Plan;
use crate::lab::topology::Topology;
use crate::scenario::{Lab, judge};
use activity::{Coas, Logins};
use anyhow::{Result, ensure};
use api::types::config::{CommitRequest, SetRequest};
use dataplane::boottime_now;
use incidents::{Excuses, Incidents};
use problems::Problems;
use resources::Resources;
use serde::Serialize;
use serde_json::json;
use std::sync::atomic::Ordering;
use std::time::Duration;

const WITNESS: NodeName = NodeName(DATA_NODES);
const WITNESS_ROUND_TRIP: Duration = Duration::from_millis(40);
/// Number of addresses in the first PPPoE pool, which is 100.70.0.0/24.
const FIRST_POOL_SIZE: usize = 50;
const FIRST_POOL_NET: [u8; 3] = [100, 70, 0];
/// The subscribers of a large site come online at this rate. Half of them use DHCP, and later renew at the same pace.
const CONNECTS_PER_S: u32 = 100;
/// The rate for a small site. It must exceed that of [`Logins`], which shares the limit.
const CONNECTS_PER_S_MIN: u32 = 20;
/// Half of the shortest DHCP lease.
const RENEWAL_S_MIN: u32 = 30;

/// Command-line options of the scenario.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct SoakArgs {
    /// Duration, from when all subscribers are online.
    #[arg(long, value_name = "N", default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..))]
    pub minutes: u32,
    /// Number of subscribers; half use PPPoE and half DHCP.
    #[arg(long, value_name = "N", default_value_t = 20_000, value_parser = clap::value_parser!(u32).range(200..=100_000))]
    pub subscribers: u32,
    /// Timer profile of the cluster.
    #[arg(long, value_enum, default_value = "wan")]
    pub profile: Profile,
    /// Show no progress bars. The last line is JSON in any case.
    #[arg(long)]
    pub json: bool,
}

/// The last line of the output.
#[derive(Serialize)]
struct Summary {
    minutes: u32,
    false_warnings: usize,
    takeovers: u64,
    lost: u64,
    rss_growth_percent: f64,
}

/// Runs the scenario on the lab network.
///
/// # Errors
/// Fails if one of the three counts is not 0, if a resource does not level off, or on a lab error.
pub async fn run(args: SoakArgs) -> Result<()> {
    let topology = Topology { nodes: DATA_NODES + 1 };
    let _link =
        DistantLink::start(&topology, "mgmt", format!("mgmt-{WITNESS}"), WITNESS_ROUND_TRIP)?;
    let mut incidents = Incidents::new(servers::start().await?);
    let mut lab = start(args).await?;
    let first_epoch = epoch(&lab.cluster).await?;
    connect(&lab, args.json).await?;

    let excuses = Excuses::default();
    let problems = Problems::new(&excuses);
    let mut logins = Logins::new(lab.subscribers.plan());
    let mut coas = Coas::default();
    let mut resources = Resources::default();
    let mut is_memory_warm = false;
    for minute in 1..=args.minutes {
        // An access token lasts only an hour.
        lab.cluster.log_in_again().await?;
        // The incidents take a minute. The others run until then, unless they fail.
        tokio::select! {
            result = incidents.run_minute(minute, &lab, &excuses) => result?,
            result = problems.poll_status(&lab.cluster) => result?,
            result = problems.run_doctor(&lab.cluster) => result?,
            result = logins.run(&lab.subscribers) => result?,
            result = coas.run(lab.subscribers.plan()) => result?,
            result = resources.sample(&lab.cluster) => result?,
        }
        let revision = lab.cluster.status().await?.revision;
        eprintln!(
            "minute {minute} of {}: {logins}, {coas}, revision {revision}; {resources}",
            args.minutes
        );
        // The daemons' memory grows until their change feed is full. The end is compared with the middle of the run.
        if 2 * minute <= args.minutes && revision.0 >= raft_store::FEED_BATCHES_MAX as u64 {
            is_memory_warm = true;
        }
    }
    logins.finish(&lab.subscribers).await;

    problems.print_counts();
    let trends = resources.trends();
    for trend in &trends {
        eprintln!("{trend}");
    }
    let summary = Summary {
        minutes: args.minutes,
        false_warnings: problems.false_count(),
        takeovers: epoch(&lab.cluster).await? - first_epoch,
        lost: lost_sessions(&lab).await? + logins.failed() + coas.failed(),
        rss_growth_percent: resources::memory_growth_percent(&trends),
    };
    println!("{}", serde_json::to_string(&summary)?);

    let senders = lab.watcher.owners_max();
    let mut checks = vec![
        ("active nodes on the wire".to_owned(), unless(senders == 1, senders)),
        ("false warnings".to_owned(), unless(summary.false_warnings == 0, summary.false_warnings)),
        ("takeovers".to_owned(), unless(summary.takeovers == 0, summary.takeovers)),
        ("lost".to_owned(), unless(summary.lost == 0, summary.lost)),
    ];
    for trend in &trends {
        if trend.is_memory() && !is_memory_warm {
            eprintln!("SKIPPED: the run is too short to judge that {trend}");
        } else if !trend.levels_off() {
            // In a run of this length the host nearly always stalls once, but no stall makes a daemon grow.
            note_violation();
            checks.push(("still growing".to_owned(), Some(trend.to_string())));
        }
    }
    judge(&checks)
}

/// Returns the figure as the error of a check that is not good.
fn unless(is_good: bool, figure: impl std::fmt::Display) -> Option<String> {
    if is_good { None } else { Some(figure.to_string()) }
}

/// Starts and configures the cluster. No subscriber connects yet.
async fn start(args: SoakArgs) -> Result<Lab> {
    // The core router must return the probes of `doctor`.
    netns::within("tdm-core", || testbed::netns::sysctl("net/ipv4/ip_forward", "1"))?;
    // The first clients renew just when the last ones have come online, so the renewals are spread evenly.
    let renewal_s = (args.subscribers / CONNECTS_PER_S).max(RENEWAL_S_MIN);
    let settings = Settings {
        profile: args.profile,
        sees_real_memory: true,
        ..Settings::plain(0, 2 * renewal_s, "policer")?
    };
    let each = usize::try_from(args.subscribers / 2)?;
    let plan = Plan {
        connects_per_s: (args.subscribers / renewal_s).max(CONNECTS_PER_S_MIN),
        measured_each: 5,
        probed_each: 25,
        ..Plan::light(each, each)
    };
    let lab = Lab::start(plan, settings, args.json).await?;

    let first_pool = json!({
        "group": GROUP,
        "service": "pppoe",
        "range": format!("100.70.0.2-100.70.0.{}", FIRST_POOL_SIZE + 1),
        "prefix_len": 24,
        "gateway": "100.70.0.1",
        "next": "pppoe",
    });
    for (path, value) in [
        ("pools.first", first_pool),
        ("radius", servers::configuration()),
        ("line_probes.interval_s", json!(10)),
    ] {
        let request = SetRequest { path: path.into(), value };
        lab.cluster.request(async |c| c.config_set(&request).await).await?;
    }
    lab.cluster.request(async |c| c.config_commit(&CommitRequest::default()).await).await?;
    Ok(lab)
}

/// Brings all subscribers online, and checks that they have filled the first pool.
async fn connect(lab: &Lab, quiet: bool) -> Result<()> {
    let plan = lab.subscribers.plan();
    // The two kinds take turns, so that the DHCP clients are spread over the whole time.
    for i in 0..plan.pppoe {
        lab.subscribers.connect(i);
        lab.subscribers.connect(plan.pppoe + i);
    }
    let ramp = Duration::from_secs(1) * u32::try_from(plan.total())? / plan.connects_per_s;
    eprintln!("{} subscribers come online within {} s", plan.total(), ramp.as_secs());
    pause(ramp).await;
    lab.connect_subscribers(plan.pppoe, plan.dhcp, quiet).await?;

    let addresses = lab.subscribers.shared().seen.iter().filter_map(|seen| seen.address());
    let used = addresses.filter(|address| address.octets().starts_with(&FIRST_POOL_NET)).count();
    ensure!(used == FIRST_POOL_SIZE, "the first pool is not full: it has {used} sessions");
    Ok(())
}

/// Returns the group's epoch, which rises with each move.
async fn epoch(cluster: &Cluster) -> Result<u64> {
    Ok(cluster.status().await?.groups.iter().map(|group| group.epoch.0).sum())
}

/// Counts the sessions that have ended against their subscriber's will, and those that now carry no traffic.
async fn lost_sessions(lab: &Lab) -> Result<u64> {
    let since = boottime_now();
    let mut silent = 0;
    if let Err(error) = lab.probe_all().await {
        eprintln!("LOST: {error:#}");
        silent = lab.subscribers.silent(since).len();
    }
    let seen = &lab.subscribers.shared().seen;
    let ended: u64 = seen.iter().map(|seen| seen.lost.load(Ordering::Acquire)).sum();
    if ended > 0 {
        eprintln!("LOST: {ended} sessions have ended");
    }
    Ok(ended + u64::try_from(silent)?)
}
