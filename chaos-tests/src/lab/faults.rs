//! Node faults: injection and healing.

use super::cluster::{Cluster, NodeName};
use super::loss;
use super::netns::{ip_batch, run};
use anyhow::Result;
use nix::sys::signal::Signal;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// A fault of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Fault {
    /// SIGKILL of the daemon; the kernel keeps running.
    Kill,
    /// SIGSTOP of the daemon for 5 s.
    Pause,
    /// All links of the node go down at the same instant.
    Power,
    /// The node is cut off from the others on every path: no Raft, no lease. Subscriber traffic is unaffected.
    Partition,
    /// Planned failover by an operator.
    Planned,
    /// The access switch passes no frames of the node, although the link is up.
    #[serde(rename = "silent-port")]
    SilentPort,
}

impl Fault {
    /// All faults, in report order.
    pub const ALL: [Self; 6] =
        [Self::Kill, Self::Pause, Self::Power, Self::Partition, Self::Planned, Self::SilentPort];

    /// The name in reports and flags.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Pause => "pause",
            Self::Power => "power",
            Self::Partition => "partition",
            Self::Planned => "planned",
            Self::SilentPort => "silent-port",
        }
    }

    /// Injects the fault on `node`.
    ///
    /// # Errors
    /// Returns an error if injection fails.
    pub async fn inject(self, cluster: &mut Cluster, node: NodeName) -> Result<()> {
        match self {
            Self::Kill => cluster.kill(node),
            Self::Pause => cluster.signal(node, Signal::SIGSTOP),
            // The paths to the other nodes go down first, because a machine without power cannot report that its ports
            // are down.
            Self::Power if cluster.is_routed() => routed_links(node, "down"),
            Self::Power => links(node, &["mgmt", "core", "acc"], false),
            Self::Partition => {
                loss::cut_core_path(node)?;
                links(node, &["mgmt"], false)
            }
            Self::Planned => cluster.planned().await.map(|_| ()),
            Self::SilentPort => {
                ip_batch(Some("tdm-sw"), &format!("link set acc-{node} nomaster\n"))
            }
        }
    }

    /// Undoes the fault.
    ///
    /// # Errors
    /// Fails if the fault cannot be healed.
    pub fn heal(self, cluster: &mut Cluster, node: NodeName) -> Result<()> {
        match self {
            Self::Kill => cluster.spawn(node),
            Self::Pause => cluster.signal(node, Signal::SIGCONT),
            Self::Power if cluster.is_routed() => routed_links(node, "up"),
            Self::Power => links(node, &["acc", "core", "mgmt"], true),
            Self::Partition => {
                links(node, &["mgmt"], true)?;
                loss::restore_core_path(node)
            }
            Self::Planned => Ok(()),
            Self::SilentPort => {
                ip_batch(Some("tdm-sw"), &format!("link set acc-{node} master br-acc\n"))
            }
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Sets all links of a node on a routed core `up` or `down`, at the switch end.
fn routed_links(node: NodeName, state: &str) -> Result<()> {
    let ports = [
        format!("mgmt-{node}"),
        format!("{node}r1-a"),
        format!("{node}r2-a"),
        format!("acc-{node}"),
    ];
    ip_batch(Some("tdm-sw"), &ports.map(|port| format!("link set {port} {state}\n")).concat())
}

/// Whether a node's link is up at the switch end.
///
/// # Errors
/// Returns an error if `ip` fails.
pub fn is_up(cable: &str, node: NodeName) -> Result<bool> {
    let shown =
        run("ip", &["-n", "tdm-sw", "-o", "link", "show", "dev", &format!("{cable}-{node}")])?;
    // `ip` prints the flags as in `<BROADCAST,MULTICAST,UP>`.
    let Some((_, rest)) = shown.split_once('<') else { return Ok(false) };
    let Some((flags, _)) = rest.split_once('>') else { return Ok(false) };
    Ok(flags.split(',').any(|flag| flag == "UP"))
}

/// Sets a node's links down or up at the switch end, in one `ip` process.
///
/// # Errors
/// Fails if `ip` reports an error.
pub fn links(node: NodeName, cables: &[&str], up: bool) -> Result<()> {
    let state = if up { "up" } else { "down" };
    let lines: String = cables.iter().map(|c| format!("link set {c}-{node} {state}\n")).collect();
    ip_batch(Some("tdm-sw"), &lines)
}

/// Kills the active node, and waits until another has taken over. Returns the killed node.
///
/// # Errors
/// If no node takes over in time.
pub async fn kill_active(cluster: &mut Cluster, timeout: Duration) -> Result<NodeName> {
    let active = cluster.owner().await?;
    cluster.kill(active)?;
    super::cluster::eventually("the standby takes over", timeout, || async {
        anyhow::ensure!(cluster.owner().await? != active, "not yet");
        Ok(())
    })
    .await?;
    Ok(active)
}

/// Starts a killed node again, and waits until the cluster is healthy.
///
/// # Errors
/// If that takes longer than `timeout`.
pub async fn restart(cluster: &mut Cluster, node: NodeName, timeout: Duration) -> Result<()> {
    cluster.spawn(node)?;
    cluster
        .wait("the cluster is healthy again", timeout, |status| cluster.is_ready(status))
        .await?;
    Ok(())
}
