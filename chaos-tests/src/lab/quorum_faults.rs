//! Faults that take the Raft majority, its network or a switch away and leave the active node able to forward. A single gateway
//! would survive each of them, so the cluster must too.

use super::cluster::{Cluster, DATA_NODES, GROUP, NodeName, eventually, pause};
use super::disk;
use super::faults::{is_up, links};
use super::netns::ip_batch;
use anyhow::{Context as _, Result, ensure};
use dataplane::boottime_now;
use nix::sys::signal::Signal;
use std::fmt;
use std::time::Duration;

/// Event logged by a daemon whose store has failed.
const STORE_FAILED: &str = "TANDEM-STORE-FAILED";
/// The witness of a lab.
const WITNESS: NodeName = NodeName(DATA_NODES);
/// Timeout for a graceful stop, and for a hold to begin or end.
const STEP_MAX: Duration = Duration::from_secs(10);
/// Timeout for a request while the cluster may lack a quorum.
const QUORUM_MAX: Duration = Duration::from_secs(30);
/// Timeout for the stores on full disks to fail.
const FAILURE_MAX: Duration = Duration::from_secs(20);
/// Customers of 2 KB each in an import that exceeds the 256 KiB which a Raft log preallocates.
const IMPORTED: usize = 150;
const IMPORT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a link flaps.
pub const FLAP: Duration = Duration::from_millis(300);
const POLL: Duration = Duration::from_millis(100);

/// A fault of several nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuorumFault {
    /// The management links of all nodes go down.
    ManagementSwitch,
    /// The witness is drained and stopped. Once the active node has a hold, the standby is killed.
    WitnessThenStandby,
    /// The file systems of all nodes fill up, and the stores of a majority fail.
    DisksFull,
    /// A second access switch, without subscribers, loses power. Needs `Settings::has_second_switch`.
    AccessSwitch,
    /// As [`Self::WitnessThenStandby`], and then the active node's core link goes down for [`FLAP`].
    FlapOnHold,
    /// Standby and witness are killed together. Needs `Settings::continues`.
    StandbyAndWitness,
}

/// A [`QuorumFault`] that has not been healed yet.
#[derive(Debug)]
pub struct Outstanding {
    fault: QuorumFault,
    /// The node that was active at the start.
    pub active: NodeName,
    /// Whether the fault certainly took effect. For full disks, the stores of a majority have failed.
    pub acted: bool,
    /// Unmet expectations of the cluster.
    pub violation: Option<String>,
}

impl QuorumFault {
    /// All faults, in report order.
    pub const ALL: [Self; 6] = [
        Self::ManagementSwitch,
        Self::WitnessThenStandby,
        Self::DisksFull,
        Self::AccessSwitch,
        Self::FlapOnHold,
        Self::StandbyAndWitness,
    ];

    /// The name in reports and flags.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::ManagementSwitch => "management-switch",
            Self::WitnessThenStandby => "witness-then-standby",
            Self::DisksFull => "disks-full",
            Self::AccessSwitch => "access-switch",
            Self::FlapOnHold => "flap-on-hold",
            Self::StandbyAndWitness => "standby-and-witness",
        }
    }

    /// Returns the longest gap in the traffic that is correct.
    #[must_use]
    pub fn gap_max(self, lease: Duration) -> Duration {
        if self == Self::FlapOnHold { FLAP + lease } else { lease }
    }

    /// Injects the fault into a healthy cluster.
    ///
    /// # Errors
    /// Fails on a lab error, or if the cluster is not healthy.
    pub async fn inject(self, cluster: &mut Cluster) -> Result<Outstanding> {
        let active = eventually("a node is active", STEP_MAX, || cluster.owner()).await?;
        let mut violation = None;
        let acted = match self {
            Self::ManagementSwitch => {
                management_links("down")?;
                !is_up("mgmt", active)?
            }
            Self::WitnessThenStandby | Self::FlapOnHold => {
                drain_witness(cluster, true).await?;
                stop(cluster, WITNESS).await?;
                if let Err(error) = wait_for_hold(cluster, true).await {
                    violation = Some(format!("{error:#}"));
                }
                let active = cluster.owner().await.unwrap_or(active);
                cluster.kill(standby_of(active))?;
                if self == Self::FlapOnHold {
                    links(active, &["core"], false)?;
                    pause(FLAP).await;
                    links(active, &["core"], true)?;
                }
                true
            }
            Self::AccessSwitch => {
                second_switch("down")?;
                !is_up("acc2", active)?
            }
            Self::StandbyAndWitness => {
                cluster.kill(standby_of(active))?;
                cluster.kill(WITNESS)?;
                true
            }
            Self::DisksFull => fill_disks(cluster, active).await?,
        };
        Ok(Outstanding { fault: self, active, acted, violation })
    }
}

impl Outstanding {
    /// Undoes the fault. The caller waits for a healthy cluster.
    ///
    /// # Errors
    /// Fails if the fault cannot be healed, or a hold outlasts it.
    pub async fn heal(&mut self, cluster: &mut Cluster) -> Result<()> {
        match self.fault {
            QuorumFault::ManagementSwitch => management_links("up"),
            QuorumFault::AccessSwitch => second_switch("up"),
            QuorumFault::StandbyAndWitness => start_stopped(cluster).map(drop),
            QuorumFault::WitnessThenStandby | QuorumFault::FlapOnHold => {
                start_stopped(cluster)?;
                drain_witness(cluster, false).await?;
                // A hold that remained would delay the takeover after the next fault.
                wait_for_hold(cluster, false).await
            }
            QuorumFault::DisksFull => {
                for node in nodes() {
                    disk::free(&cluster.data(node))?;
                }
                if let Some(node) = start_stopped(cluster)?.first() {
                    self.violation = Some(format!("{node} exited because its disk was full"));
                }
                Ok(())
            }
        }
    }
}

impl fmt::Display for QuorumFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

fn nodes() -> impl Iterator<Item = NodeName> {
    (0..=DATA_NODES).map(NodeName)
}

/// Sets the management links of all nodes in one `ip` process, so that no node is the only one cut off for long.
fn management_links(state: &str) -> Result<()> {
    let lines: String = nodes().map(|node| format!("link set mgmt-{node} {state}\n")).collect();
    ip_batch(Some("tdm-sw"), &lines)
}

fn second_switch(state: &str) -> Result<()> {
    let lines: String =
        nodes().take(DATA_NODES).map(|node| format!("link set acc2-{node} {state}\n")).collect();
    ip_batch(Some("tdm-sw"), &lines)
}

pub(crate) fn standby_of(active: NodeName) -> NodeName {
    NodeName((active.0 + 1) % DATA_NODES)
}

/// Fills all disks, and returns whether the stores of the followers have failed.
///
/// A log that has preallocated space keeps working on a full disk, and a leader with a full disk refuses large writes. So
/// the followers' disks fill first, then a large entry reaches them, and the leader's disk fills last.
async fn fill_disks(cluster: &Cluster, active: NodeName) -> Result<bool> {
    let status = cluster.wait("there is a leader", STEP_MAX, |s| s.leader.is_some()).await?;
    let leader = cluster.by_name(&status.leader.unwrap_or_default())?;
    let before = failures(cluster)?;
    let followers = [standby_of(active), WITNESS, active].into_iter().filter(|n| *n != leader);
    let followers: Vec<NodeName> = followers.collect();
    for &node in &followers {
        disk::fill(&cluster.data(node))?;
    }
    let failed = eventually("the followers' stores fail", FAILURE_MAX, || async {
        let text = format!("{:0>1000}", boottime_now().as_ns());
        let rows: String = (0..IMPORTED).map(|i| format!("bulk{i},pw,{text},{text}\n")).collect();
        let file = format!("username,password,street_address,note\n{rows}").into_bytes();
        let client = cluster.client(leader);
        let query = Default::default();
        // Once the followers have failed, the import waits for a quorum.
        let import = client.import_users(file, &query, |_| {});
        let imported =
            tokio::time::timeout(IMPORT_TIMEOUT, import).await.map(|done| done.map(drop));
        let now = failures(cluster)?;
        ensure!(followers.iter().all(|n| now[n.0] > before[n.0]), "import: {imported:?}");
        Ok(())
    });
    let stores_failed = failed.await;
    if let Err(error) = &stores_failed {
        eprintln!("lab: {error:#}");
    }
    disk::fill(&cluster.data(leader))?;
    Ok(stores_failed.is_ok())
}

/// Starts the daemons that are not running, and returns them.
fn start_stopped(cluster: &mut Cluster) -> Result<Vec<NodeName>> {
    let stopped: Vec<NodeName> = nodes().filter(|node| !cluster.is_running(*node)).collect();
    for &node in &stopped {
        cluster.ensure_running(node)?;
    }
    Ok(stopped)
}

/// Stops a daemon gracefully and waits until it has exited.
async fn stop(cluster: &mut Cluster, node: NodeName) -> Result<()> {
    cluster.signal(node, Signal::SIGTERM)?;
    let until = boottime_now() + STEP_MAX;
    while cluster.is_running(node) {
        ensure!(boottime_now() < until, "{node} does not stop after SIGTERM");
        pause(POLL).await;
    }
    Ok(())
}

async fn drain_witness(cluster: &Cluster, drained: bool) -> Result<()> {
    eventually("the witness is drained or undrained", QUORUM_MAX, || async {
        let nodes = cluster.status().await?.nodes;
        let witness = nodes.iter().find(|node| node.name == WITNESS.to_string());
        let id = witness.context("the witness is not a member")?.id;
        let request = api::types::operations::DrainRequest { drained, force: false };
        cluster.request(async |c| c.drain(id, request).await).await.map(drop)
    })
    .await
}

/// Waits until the active node's metrics show a hold, or none.
async fn wait_for_hold(cluster: &Cluster, is_wanted: bool) -> Result<()> {
    let what = if is_wanted { "the active node has a hold" } else { "the hold has ended" };
    eventually(what, STEP_MAX, || async {
        let active = cluster.owner().await?;
        let is_held = has_hold(&cluster.client(active).metrics().await?);
        ensure!(is_held == is_wanted, "tandem_group_hold of {active} is {}", u8::from(is_held));
        Ok(())
    })
    .await
}

fn has_hold(metrics: &str) -> bool {
    let sample = format!("tandem_group_hold{{group=\"{GROUP}\"}} 1");
    metrics.lines().any(|line| line == sample)
}

/// Returns how often each node has logged a failure of its store.
fn failures(cluster: &Cluster) -> Result<Vec<usize>> {
    let mut counts = Vec::new();
    for node in nodes() {
        let log = std::fs::read(cluster.log_path(node))?;
        counts.push(String::from_utf8_lossy(&log).matches(STORE_FAILED).count());
    }
    Ok(counts)
}
