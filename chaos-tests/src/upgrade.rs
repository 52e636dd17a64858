//! Upgrade test: a former release and this build in one cluster. It follows `docs/operate/upgrade.md` through an
//! upgrade of the data nodes, their rollback and a full upgrade, with sessions, traffic and writes throughout.

mod slips;
mod traffic;
mod writes;

use crate::access::checks::Checks;
use crate::access::{self, Bngctl};
use crate::lab::cluster::{NodeName, Settings, eventually, sibling, user_name};
use crate::lab::netns;
use crate::lab::subscribers::Plan;
use crate::lab::topology::{WORK_DIR, mgmt};
use crate::scenario::{DATA_NODES, Lab};
use anyhow::{Context as _, Result, ensure};
use api::types::ClusterStatus;
use dataplane::boottime_now;
use nix::sys::signal::Signal;
use raft_store::LEVEL_SUPPORTED;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;
use writes::Writers;

/// Numbers of simulated subscribers; the last PPPoE ones are behind CGNAT.
const PPPOE: usize = 4 + access::PRIVATE;
const DHCP: usize = 6;
/// Short enough to be renewed by both builds.
const LEASE_S: u32 = 30;
const WITNESS: NodeName = NodeName(DATA_NODES);
/// Timeout for each awaited condition.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Command-line options of the scenario.
#[derive(Clone, Debug, clap::Args)]
pub struct UpgradeArgs {
    /// Directory with the `bngd` of the former release.
    #[arg(long, value_name = "DIR")]
    pub old_bin: PathBuf,
    /// Print only a final line of JSON.
    #[arg(long)]
    pub json: bool,
}

/// One of the two builds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Build {
    Old,
    New,
}

/// A node by its current role.
#[derive(Clone, Copy, Debug)]
enum Role {
    Witness,
    Standby,
    Active,
}

/// The restarts, with the section of the report. The witness leads after each, so that both builds forward their writes
/// to a leader of the other.
const STEPS: [(&str, Role, Build); 7] = [
    ("trial", Role::Standby, Build::New),
    ("trial", Role::Active, Build::New),
    ("rollback", Role::Standby, Build::Old),
    ("rollback", Role::Active, Build::Old),
    ("upgrade", Role::Witness, Build::New),
    ("upgrade", Role::Standby, Build::New),
    ("upgrade", Role::Active, Build::New),
];

/// The running lab.
struct Site {
    writers: Writers,
    lab: Lab,
    bngctl: Bngctl,
    old_bngd: PathBuf,
    /// The cluster level of the former release.
    old_level: u32,
    /// The nodes that run this build.
    upgraded: BTreeSet<NodeName>,
    blocked: Vec<traffic::Blocked>,
}

/// Runs the scenario on the lab network.
///
/// # Errors
/// Fails if a step or a check does not succeed.
pub async fn run(args: UpgradeArgs) -> Result<()> {
    let mut checks = Checks::new(args.json);
    let started = boottime_now();
    let outcome = scenario(&mut checks, &args).await;
    checks.note("run", "the scenario completed", outcome.map(|()| String::new()));
    checks.report(boottime_now().since(started))
}

async fn scenario(checks: &mut Checks, args: &UpgradeArgs) -> Result<()> {
    let mut site = Site::start(args).await?;
    let _radius = site.add_slips().await?;
    site.block_subscribers(checks).await?;
    for (number, (section, role, build)) in (1..).zip(STEPS) {
        let node = site.node(role).await?;
        let step = format!("step {number}, {node} to {build:?}").to_lowercase();
        let before = site.mark().await.with_context(|| format!("before {step}"))?;
        site.restart(node, build).await.with_context(|| step.clone())?;
        let mut note = |what: &str, found| checks.note(section, &format!("{step}: {what}"), found);
        note("the cluster level", site.check_level().await);
        note("sessions carry IPv4, IPv6 and NAT traffic", site.check_traffic(&before).await);
        note("blocked subscribers stay blocked", site.check_blocked());
        note("subscribers log in", site.check_logins().await);
        note("acknowledged writes read back", site.writers.check().await);
        note("each node commits settings", site.writers.check_settings(&step).await);
        if !site.upgraded.is_empty() {
            let found = site.writers.check_new_settings(&site.upgraded, site.level()).await;
            note("new settings wait for their level", found);
        }
        if site.upgraded.contains(&node) && node != WITNESS {
            note(
                "both builds take part in a trace and a capture",
                site.check_troubleshooting(node),
            );
        }
    }
    let before = site.mark().await.context("after the upgrade")?;
    checks.note(
        "migration",
        "the values that sessions need are kept",
        site.check_migration().await,
    );
    checks.note("migration", "sessions carry traffic", site.check_traffic(&before).await);
    checks.note("migration", "their subscribers log in", site.check_logins_with_slips().await);
    checks.note("run", "one node at a time is active on the wire", site.check_wire());
    Ok(())
}

/// Returns the cluster level that a node reports.
async fn level_on(lab: &Lab, node: NodeName) -> Result<u32> {
    let about: Value = serde_json::from_str(&lab.cluster.client(node).text("api/v1/about").await?)?;
    let level = about["data"]["cluster_level"].as_u64().context("no cluster level")?;
    Ok(u32::try_from(level)?)
}

impl Site {
    /// Starts a cluster of the former release.
    async fn start(args: &UpgradeArgs) -> Result<Self> {
        let old_bngd = args.old_bin.join("bngd");
        ensure!(old_bngd.is_file(), "{} is missing", old_bngd.display());
        let plan = Plan {
            private: access::PRIVATE,
            ipv6: true,
            probe_interval: Duration::from_millis(20),
            ..Plan::new(PPPOE, DHCP)
        };
        let settings = Settings {
            bngd: old_bngd.clone(),
            adjust: access::adjust,
            ..Settings::plain(PPPOE, LEASE_S, "policer")?
        };
        let lab = Lab::start_connected(plan, settings, args.json).await?;
        let old_level =
            eventually("the level is known", TIMEOUT, || level_on(&lab, WITNESS)).await?;
        Ok(Self {
            writers: Writers::start(lab.cluster.nodes()).await?,
            bngctl: Bngctl::login(&lab.cluster)?,
            lab,
            old_bngd,
            old_level,
            upgraded: BTreeSet::new(),
            blocked: Vec::new(),
        })
    }

    async fn node(&self, role: Role) -> Result<NodeName> {
        let active = eventually("a node is active", TIMEOUT, || self.lab.cluster.owner()).await?;
        Ok(match role {
            Role::Witness => WITNESS,
            Role::Standby => NodeName((active.0 + 1) % DATA_NODES),
            Role::Active => active,
        })
    }

    /// Restarts a node with another build as the guide says, then makes the witness the leader.
    async fn restart(&mut self, node: NodeName, build: Build) -> Result<()> {
        let bngd = match build {
            Build::Old => self.old_bngd.clone(),
            Build::New => sibling("bngd")?,
        };
        let config = self.lab.cluster.topology().data_dir(node.0).join("bngd.toml");
        netns::run(
            &bngd.to_string_lossy(),
            &["--config", &config.to_string_lossy(), "check-config"],
        )?;
        self.node_command("drain", node).await?;
        let cluster = &mut self.lab.cluster;
        cluster.signal(node, Signal::SIGTERM)?;
        let stopped = || std::future::ready(cluster.ended(node).context("it is running"));
        let status = eventually("the daemon stops", TIMEOUT, stopped).await?;
        ensure!(status.success(), "the daemon stopped with {status}");
        cluster.set_bngd(bngd);
        cluster.spawn(node)?;
        match build {
            Build::Old => self.upgraded.remove(&node),
            Build::New => self.upgraded.insert(node),
        };
        eventually("the node is back", TIMEOUT, || level_on(&self.lab, node)).await?;
        self.node_command("undrain", node).await?;
        self.lab.wait_ready(TIMEOUT).await?;
        self.make_witness_lead().await
    }

    async fn node_command(&self, command: &str, node: NodeName) -> Result<()> {
        let run = || std::future::ready(self.bngctl.run(&["node", command, &node.to_string()]));
        eventually(command, TIMEOUT, run).await.map(drop)
    }

    async fn make_witness_lead(&self) -> Result<()> {
        let (cluster, name) = (&self.lab.cluster, Some(WITNESS.to_string()));
        eventually("the witness leads", TIMEOUT, || async {
            let ClusterStatus { leader, .. } = cluster.client(WITNESS).cluster().await?.data;
            if leader != name {
                cluster.client(WITNESS).move_leader(name.clone()).await?;
            }
            ensure!(leader == name, "the leader is {}", json!(leader));
            Ok(())
        })
        .await
    }

    /// The level that the cluster must have: that of the former release, until the last node is upgraded.
    fn level(&self) -> u32 {
        if self.upgraded.len() == self.lab.cluster.nodes() {
            LEVEL_SUPPORTED
        } else {
            self.old_level
        }
    }

    async fn check_level(&self) -> Result<String> {
        let want = self.level();
        for node in (0..self.lab.cluster.nodes()).map(NodeName) {
            eventually(&format!("{node} is at level {want}"), TIMEOUT, || async {
                let level = level_on(&self.lab, node).await?;
                ensure!(level == want, "it is at level {level}");
                Ok(())
            })
            .await?;
        }
        let leader = if self.upgraded.contains(&WITNESS) { "new" } else { "old" };
        Ok(format!("{want}, with the {leader} build leading"))
    }

    /// Runs a trace and a capture through an upgraded data node.
    fn check_troubleshooting(&self, through: NodeName) -> Result<String> {
        let (url, user) = (format!("https://{}:8443", mgmt(through.0)), user_name(0));
        let run = |args: &[&str]| {
            let (global, limit) =
                (["--insecure", "--url", &url, "session"], ["--seconds", "1", &user]);
            self.bngctl.run(&[&global, args, &limit].concat())
        };
        let file = format!("{WORK_DIR}/upgrade.pcapng");
        run(&["capture", "-w", &file])?;
        for output in [run(&["trace"])?, String::from_utf8_lossy_owned(std::fs::read(file)?)] {
            ensure!(!output.contains("it runs an older release"), "a node takes no part: {output}");
        }
        Ok(String::new())
    }

    fn check_wire(&self) -> Result<String> {
        self.lab.watcher.check()?;
        let active = self.lab.watcher.owners_max();
        ensure!(active == 1, "{active} nodes sent from the virtual MAC address at the same time");
        Ok(String::new())
    }
}
