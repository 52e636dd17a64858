//! `lab site`: mistakes in the set-up of a site, one at a time, and what must not count as one. Then a pair of nodes
//! without a witness.

mod mistakes;
mod pair;
mod probes;

use crate::access::checks::Checks;
use crate::lab::cluster::{NodeName, Profile, Settings, eventually};
use crate::lab::netns::run as command;
use crate::lab::subscribers::{Plan, Tagging};
use crate::scenario::Lab;
use anyhow::{Result, ensure};
use api::types::config::Ipv6Config;
use api::types::problem::{Diagnosis, Problem, ReturnPath};
use api::types::{InitRequest, NatInit};
use dataplane::boottime_now;
use std::time::Duration;

/// The Overview must show a mistake within this time, and be green again as soon after its repair.
const NOTICED_WITHIN: Duration = Duration::from_secs(30);
/// Number of PPPoE and of DHCP subscribers.
const EACH: usize = 6;
/// Size of each node's own file system, which one of the mistakes fills.
const DISK_BYTES: u64 = 1 << 30;

/// Command-line options of the scenario.
#[derive(Clone, Debug, clap::Args)]
pub struct SiteArgs {
    /// Make only the mistakes whose name contains one of these words.
    #[arg(value_name = "MISTAKE")]
    pub only: Vec<String>,
    /// Make only a few of the mistakes.
    #[arg(long, conflicts_with = "only")]
    pub quick: bool,
    /// Print only a final line of JSON.
    #[arg(long)]
    pub json: bool,
}

/// Gives the PPPoE pool IPv6, and adds a pool behind CGNAT.
fn adjust(request: &mut InitRequest) {
    let links = Some("2001:db8:6000::/40".into());
    request.pools[0].ipv6 = Some(Ipv6Config {
        links,
        addresses: None,
        delegated: None,
        delegated_len: 56,
        dns: vec![],
    });
    let mut private = crate::lab::cluster::pool("private", "pppoe", 66);
    private.nat = Some(NatInit {
        public: "203.0.113.8-203.0.113.15".into(),
        ports_per_block: 1024,
        extra_blocks: 0,
    });
    request.pools.push(private);
}

/// Runs the scenario on the lab network.
///
/// # Errors
/// Fails if a check fails, or on a lab error.
pub async fn run(args: SiteArgs) -> Result<()> {
    let started = boottime_now();
    let mut checks = Checks::new(args.json);
    command(
        "nsenter",
        &[
            "--net=/run/netns/tdm-core",
            "sysctl",
            "-qw",
            "net.ipv4.ip_forward=1",
            "net.ipv6.conf.all.forwarding=1",
        ],
    )?;
    // No check depends on the lease, and a stall of the host must not add problems.
    let plain = Settings::plain(EACH, 3600, "policer")?;
    let settings =
        Settings { profile: Profile::Wan, tmpfs_bytes: Some(DISK_BYTES), adjust, ..plain };
    let probe_interval = Duration::from_millis(20);
    let plan = Plan { tagging: Tagging::Mixed, probe_interval, ..Plan::new(EACH, EACH) };
    let mut lab = Lab::start_connected(plan, settings, args.json).await?;

    checks.note("healthy", "a healthy site shows no warning", healthy(&lab).await);
    mistakes::run(&mut lab, &mut checks, &args).await?;
    probes::run(&mut lab, &mut checks).await;
    checks.note(
        "probes",
        "no standby has sent as the gateway",
        lab.watcher.frame_report().verdict().map(|()| String::new()),
    );
    pair::run(&mut lab, &mut checks).await;
    checks.report(boottime_now().since(started))
}

/// Joins the causes of all problems into one line.
fn causes(problems: &[Problem]) -> String {
    problems.iter().map(|problem| problem.cause.as_str()).collect::<Vec<_>>().join("; ")
}

/// Requests the diagnosis that `bngctl doctor` prints.
async fn doctor(lab: &Lab) -> Result<Diagnosis> {
    lab.cluster.request(async |c| c.with_timeout(NOTICED_WITHIN).diagnose().await).await
}

/// Waits until neither `doctor` nor the Overview has a problem, and all subscribers have traffic.
async fn healthy(lab: &Lab) -> Result<String> {
    let found = eventually("the site is healthy", NOTICED_WITHIN, || async {
        let found = doctor(lab).await?;
        ensure!(found.problems.is_empty(), "{}", causes(&found.problems));
        let status = lab.cluster.status().await?;
        ensure!(
            status.problems.is_empty() && lab.cluster.is_ready(&status),
            "{}",
            causes(&status.problems)
        );
        Ok(found)
    })
    .await?;
    lab.flowing(boottime_now()).await?;
    let tested = found.routes.iter().filter(|route| route.return_path == ReturnPath::Works);
    ensure!(tested.count() == found.routes.len(), "not all routes were tested: {:?}", found.routes);
    Ok(format!("{} routes tested", found.routes.len()))
}

/// The two data nodes.
#[derive(Clone, Copy)]
struct Roles {
    active: NodeName,
    standby: NodeName,
}

/// Returns the current roles of the data nodes.
async fn roles(lab: &Lab) -> Result<Roles> {
    let active = lab.cluster.owner().await?;
    Ok(Roles { active, standby: NodeName(1 - active.0) })
}

/// Returns the group's epoch, which rises with each move.
async fn epoch(lab: &Lab) -> Result<u64> {
    Ok(lab.cluster.status().await?.groups.iter().map(|group| group.epoch.0).sum())
}
