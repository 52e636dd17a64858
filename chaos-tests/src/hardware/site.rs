//! The guest of a case, its cluster and its configuration.

use super::cases::{Machine, Ports};
use super::machine::{Guest, LINK_MTU_BYTES};
use super::{HardwareArgs, PATIENCE, tunnel};
use crate::access::ipv6;
use crate::access::services::commit;
use crate::lab::cluster::{
    Cluster, DATA_NODES, NodeName, Profile, Settings, eventually, pause, pool,
};
use crate::lab::netns::{self, ip_batch, run};
use crate::lab::topology::{Topology, WORK_DIR, core_addresses, node_ns};
use crate::lab::wholesale::{self, SHARED_ENDPOINT};
use anyhow::{Context as _, Result, ensure};
use api::types::{InitRequest, NatInit, PoolInit, RateInit};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The node in the guest.
pub(super) const GUEST: NodeName = NodeName(0);
/// The other data node of a pair. It runs on the host, because two cores cannot emulate two nodes in time.
pub(super) const PARTNER: NodeName = NodeName(1);
/// Numbers of subscribers; the PPPoE ones come first, and every second of them is behind CGNAT. Four have no rate, so
/// that the fast path redirects frames of sessions on each of two CPUs.
pub(super) const PPPOE: usize = 6;
pub(super) const SUBSCRIBERS: usize = PPPOE + 3;
/// A PPPoE subscriber with a rate that no burst exceeds. The DHCP subscribers have it too.
const FAST: (usize, u64) = (4, 100_000_000);
/// A PPPoE subscriber with a rate that even an emulated node exceeds.
pub(super) const SLOW: (usize, u64) = (5, 1_000_000);
const PRIVATE_POOL: &str = "private";
/// Delay between two requests to a starting node, which take CPU time from it.
const STATUS_POLL: Duration = Duration::from_secs(2);
/// Warnings of a daemon that a failed case prints.
const WARNINGS_SHOWN: usize = 8;

/// Adds the switch of the nodes' core ports, the links of the wire, and the nodes' namespaces on the host.
///
/// # Errors
/// Fails on a kernel error.
pub(super) fn build_network(topology: &Topology) -> Result<()> {
    let sysctl = |namespace, key: &str| {
        netns::within(namespace, || Ok(std::fs::write(format!("/proc/sys/net/{key}"), "1")?))
    };
    // A node would count the switches' own IPv6 packets as drops.
    sysctl("tdm-sw", "ipv6/conf/all/disable_ipv6")?;
    sysctl("tdm-sub", "ipv6/conf/all/disable_ipv6")?;
    // The core sends without Don't Fragment, so that a node has to fragment its jumbo frames.
    sysctl("tdm-core", "ipv4/ip_no_pmtu_disc")?;
    topology.add_switch("uplink")?;
    topology.plug("tdm-sub", "uplink", "uplink", "uplink-wire")?;
    topology.plug("tdm-sub", "router", "core", "core-wire")?;
    let jumbo = |links: &[&str]| -> String {
        links.iter().map(|link| format!("link set {link} mtu {LINK_MTU_BYTES}\n")).collect()
    };
    ip_batch(Some("tdm-sw"), &jumbo(&["uplink-wire", "core-wire", "core-r"]))?;
    ip_batch(Some("tdm-sub"), &jumbo(&["uplink", "router"]))?;
    (0..=DATA_NODES).try_for_each(|node| topology.add_node(node))
}

/// A guest that is a cluster by itself, or one of a pair with a witness.
pub(super) struct Site {
    pub(super) machine: Machine,
    bngd: PathBuf,
    pub(super) guest: Guest,
    cluster: Option<Cluster>,
}

/// The nodes of a case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Nodes {
    Single,
    /// The guest, its [`PARTNER`] and a witness. The partner's ports stay, so no other case can follow.
    Pair,
}

impl Site {
    /// Boots the guest. That of an earlier site must be gone.
    ///
    /// # Errors
    /// Fails if it does not boot.
    pub(super) async fn boot(args: &HardwareArgs, machine: Machine) -> Result<Self> {
        if Path::new(WORK_DIR).exists() {
            std::fs::remove_dir_all(WORK_DIR)?;
        }
        let bngd = args.bngd()?;
        Ok(Self { machine, bngd, guest: Guest::boot(args, machine, GUEST).await?, cluster: None })
    }

    /// Returns the cluster.
    ///
    /// # Errors
    /// Fails before the first [`Site::start`].
    pub(super) fn cluster(&self) -> Result<&Cluster> {
        self.cluster.as_ref().context("no daemon was started")
    }

    /// Like [`Site::cluster`], to stop and start the nodes on the host.
    pub(super) fn cluster_mut(&mut self) -> Result<&mut Cluster> {
        self.cluster.as_mut().context("no daemon was started")
    }

    /// Starts a new cluster on these ports, and waits until one is active.
    ///
    /// # Errors
    /// Fails on timeout.
    pub(super) async fn start(&mut self, ports: &Ports, nodes: Nodes) -> Result<()> {
        ip_batch(Some("tdm-core"), &format!("link set core mtu {}\n", ports.core_mtu_bytes))?;
        run("ip", &["-n", "tdm-core", "-6", "route", "flush", "cache"])?;
        tunnel::set_reachable(ports.has_tunnel)?;
        self.cluster = None;
        self.guest.reset().await?;
        self.cluster = Some(form(nodes, ports, &self.bngd).await?);
        self.guest.start(&self.bngd, ports).await?;
        flush_neighbours()?;
        self.wait_ready().await
    }

    /// Waits until a node is active and all are eligible.
    ///
    /// # Errors
    /// Fails on timeout.
    pub(super) async fn wait_ready(&self) -> Result<()> {
        let cluster = self.cluster()?;
        eventually("the cluster is ready", PATIENCE, || async {
            pause(STATUS_POLL).await;
            let missing = cluster.missing(&cluster.status().await?);
            ensure!(missing.is_empty(), "{}", missing.join(", "));
            Ok(())
        })
        .await
    }

    /// Saves the logs outside the lab's private `/run`, and prints the last warnings.
    pub(super) async fn keep_logs(&mut self, case: &str) {
        let dir =
            std::env::temp_dir().join(format!("tandem-lab-logs/{}/{case}", std::process::id()));
        let _ = std::fs::create_dir_all(&dir);
        let _ = std::fs::write(dir.join("console"), self.guest.console());
        let script = "tc -s qdisc; ip -s -s link; bpftool prog";
        if let Ok((_, counters)) =
            self.guest.run_within(script, Duration::from_secs(60), |_| ()).await
        {
            let _ = std::fs::write(dir.join("counters"), counters);
        }
        for node in (0..=DATA_NODES).map(NodeName) {
            let path = Path::new(WORK_DIR).join(node.to_string()).join("bngd.log");
            let Ok(log) = std::fs::read_to_string(path) else { continue };
            let is_warning = |line: &&str| line.contains("WARN") || line.contains("ERROR");
            let warnings: Vec<&str> = log.lines().filter(is_warning).collect();
            for line in &warnings[warnings.len().saturating_sub(WARNINGS_SHOWN)..] {
                eprintln!("{node}: {line}");
            }
            let _ = std::fs::write(dir.join(format!("{node}.log")), &log);
        }
        eprintln!("the logs are in {}", dir.display());
    }
}

/// Makes all hosts resolve the nodes' addresses again, after those have moved to other NICs.
fn flush_neighbours() -> Result<()> {
    let hosts = ["tdm-core", "tdm-ops", &node_ns(DATA_NODES)];
    hosts.into_iter().try_for_each(|host| ip_batch(Some(host), "neigh flush all\n"))
}

/// Forms a new cluster with a firewall rule against new inbound flows, and stops its first node for the guest to take
/// its place. This runs on the host, because a guest can need longer to load the programs than a join may take.
async fn form(nodes: Nodes, ports: &Ports, bngd: &Path) -> Result<Cluster> {
    let topology = Topology { nodes: if nodes == Nodes::Pair { DATA_NODES + 1 } else { 1 } };
    if nodes == Nodes::Pair {
        let partner = node_ns(PARTNER.0);
        topology.plug(&partner, "acc", "acc", "acc-partner")?;
        topology.plug(&partner, "core", "uplink", "core-partner")?;
        ip_batch(Some(&partner), &core_addresses(PARTNER.0, "core"))?;
    }
    for node in 0..topology.nodes {
        let data = topology.data_dir(node).join("data");
        if data.exists() {
            std::fs::remove_dir_all(data)?;
        }
        ip_batch(Some(&node_ns(node)), "link set mgmt up\n")?;
    }
    flush_neighbours()?;
    let settings = Settings {
        bngd: bngd.to_owned(),
        profile: Profile::Wan,
        simulated: 1,
        sees_real_memory: true,
        adjust,
        ..Settings::plain(PPPOE, 3600, "policer")?
    };
    let mut cluster = Cluster::start(topology, settings).await?;
    let networks = ["100.64.0.0/10", "2001:db8:6000::/35"];
    let value = json!({
        "aliases": { "subscribers": { "alias_type": "network", "entries": networks } },
        "rules": { "inbound": { "action": "block", "interface": "core", "direction": "in", "dst_addr": "subscribers" } },
    });
    eventually("the rule is committed", PATIENCE, || commit(&cluster, "firewall", value.clone()))
        .await?;
    if ports.has_tunnel {
        let enable = || commit(&cluster, "l2tp", wholesale::settings(SHARED_ENDPOINT));
        eventually("L2TP is enabled", PATIENCE, enable).await?;
    }
    cluster.kill(GUEST)?;
    ip_batch(Some(&node_ns(GUEST.0)), "link set mgmt down\n")?;
    Ok(cluster)
}

/// Adds CGNAT, IPv6 and the rates.
fn adjust(request: &mut InitRequest) {
    let rate = |bps| Some(RateInit { down_bps: bps, up_bps: bps });
    let public = "203.0.113.8-203.0.113.9".into();
    let nat = Some(NatInit { public, ports_per_block: 1024, extra_blocks: 0 });
    request.pools.push(PoolInit { nat, ..pool(PRIVATE_POOL, "pppoe", 66) });
    for (n, pool) in (0..).zip(&mut request.pools) {
        pool.ipv6 = Some(ipv6::config(n));
        pool.rate = rate(FAST.1).filter(|_| pool.service == "dhcp");
    }
    for user in request.subscribers.iter_mut().skip(1).step_by(2) {
        user.pool = Some(PRIVATE_POOL.into());
    }
    for (subscriber, bps) in [FAST, SLOW] {
        request.subscribers[subscriber].rate = rate(bps);
    }
}
