//! A wholesaler's network: LACs behind the core router, their subscribers' links, and Debian's l2tpns.

use super::cluster::{Cluster, DATA_NODES, NodeName, eventually};
use super::netns::{ip_batch, run, within};
use super::subscribers::mac_of;
use super::topology::{Topology, WORK_DIR, node_ns};
use anyhow::{Context as _, Result, ensure};
pub(crate) use generators::network::{
    L2TPNS_LINK, LAC_NAMESPACE, LAN_GATEWAY, LAN_LINK, SIMULATED_LAC, TUNNEL_SECRET, lac_socket,
};
use model::l2tp::PORT;
use serde_json::{Value, json};
use std::fs::{self, File};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// An L2TP endpoint in the core network.
pub(crate) const SHARED_ENDPOINT: Ipv4Addr = Ipv4Addr::new(10, 254, 0, 2);
pub(crate) const NETWORK: &str = "192.0.2.0/28";
pub(crate) const ROUTER: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 14);
pub(crate) const L2TPNS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
/// Further addresses in [`LAC_NAMESPACE`]: one more allowed LAC, and one that the cluster does not know.
pub(crate) const SPARE: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 3);
pub(crate) const UNKNOWN: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 9);
/// The core router's interface towards the LACs.
pub(crate) const LAC_LINK: &str = "lac";
const L2TPNS_NAMESPACE: &str = "tdm-c-l2tpns";
const TOPOLOGY: Topology = Topology { nodes: DATA_NODES + 1 };

/// Adds the network to the lab. Subscribers with a wholesale plan need it.
pub(crate) fn build() -> Result<()> {
    for (ns, link) in [("tdm-core", LAC_LINK), ("tdm-sub", LAN_LINK)] {
        TOPOLOGY.add_switch(link)?;
        TOPOLOGY.plug(ns, link, link, &format!("{link}-up"))?;
    }
    ip_batch(Some("tdm-core"), &format!("addr add {ROUTER}/28 dev {LAC_LINK}\n"))?;
    for setting in ["ipv4/ip_forward", "ipv6/conf/all/forwarding"] {
        within("tdm-core", || Ok(fs::write(format!("/proc/sys/net/{setting}"), "1")?))?;
    }
    for (name, address) in [("l2tpns", L2TPNS), ("lac", SIMULATED_LAC)] {
        let ns = TOPOLOGY.add_host(LAC_LINK, name, &format!("{address}/28"))?;
        ip_batch(Some(&ns), &format!("route add default via {ROUTER}\n"))?;
    }
    ip_batch(
        Some(LAC_NAMESPACE),
        &format!("addr add {SPARE} dev acc\naddr add {UNKNOWN} dev acc\n"),
    )?;
    TOPOLOGY.add_link(L2TPNS_LINK, [("tdm-sub", L2TPNS_LINK), (L2TPNS_NAMESPACE, L2TPNS_LINK)])
}

/// Returns the cluster's `l2tp` section. Hellos are frequent, so that they coincide with takeovers.
pub(crate) fn settings(lns: Ipv4Addr) -> Value {
    let lacs = json!({
        "l2tpns": { "address": L2TPNS, "secret": TUNNEL_SECRET },
        "simulated": { "address": format!("{SIMULATED_LAC}/31"), "secret": TUNNEL_SECRET },
    });
    json!({ "address": lns, "hello_interval": 5, "lacs": lacs })
}

/// Returns the data nodes that listen on the L2TP port.
pub(crate) fn listeners() -> Result<Vec<NodeName>> {
    let mut nodes = Vec::new();
    for node in 0..DATA_NODES {
        let sockets =
            within(&node_ns(node), || run("ss", &["-Huan", &format!("sport = :{PORT}")]))?;
        nodes.extend((!sockets.trim().is_empty()).then_some(NodeName(node)));
    }
    Ok(nodes)
}

/// Waits until the active node, and no other, listens on the L2TP port.
pub(crate) async fn wait_for_port(cluster: &Cluster) -> Result<()> {
    eventually("only the active node listens", Duration::from_secs(20), || async {
        let nodes = listeners()?;
        ensure!(nodes == [cluster.owner().await?], "{nodes:?} listen");
        Ok(())
    })
    .await
}

/// Adds a host that uses these addresses of subscriber `i` with the kernel's IP stack. Returns its namespace.
pub(crate) fn add_lan_host(i: usize, ipv4: Ipv4Addr, ipv6: Ipv6Addr) -> Result<String> {
    let ns = TOPOLOGY.add_host(LAN_LINK, &format!("lan{i}"), &ipv4.to_string())?;
    let mut lines =
        format!("link set acc address {} mtu 1500\naddr add {ipv6} dev acc nodad\n", mac_of(i));
    for (all, gateway) in [("0.0.0.0/0", "169.254.0.1"), ("::/0", "fe80::1")] {
        lines += &format!("neigh add {gateway} lladdr {LAN_GATEWAY} dev acc\n");
        lines += &format!("route add {all} via {gateway} dev acc onlink\n");
    }
    ip_batch(Some(&ns), &lines).map(|()| ns)
}

/// A program in a namespace, killed on drop.
pub(crate) struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Starts a command line, with its output in `NAME.out` and `NAME.log` in the lab's directory.
    pub(crate) fn start(ns: &str, name: &str, command: &[&str]) -> Result<Self> {
        let log = Path::new(WORK_DIR).join(format!("{name}.log"));
        let child = Command::new("nsenter")
            .arg(format!("--net=/run/netns/{ns}"))
            .args(command)
            // l2tpns signals its whole process group.
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(File::create(log.with_extension("out"))?)
            .stderr(File::create(&log)?)
            .spawn()
            .with_context(|| format!("cannot start {name}"))?;
        Ok(Self { child, log })
    }

    /// Waits until its log contains `text`.
    pub(crate) async fn wait_for(&self, text: &str) -> Result<()> {
        eventually(text, Duration::from_secs(40), || async {
            let log = fs::read_to_string(&self.log)?;
            ensure!(log.contains(text), "{}: {log}", self.log.display());
            Ok(())
        })
        .await
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Starts l2tpns as a PPPoE server that forwards the lab's users to `lns`.
pub(crate) fn start_l2tpns(lns: Ipv4Addr) -> Result<Process> {
    // It verifies the server with the secret of `setforward`, and responds to a challenge with `l2tp_secret`.
    let settings = format!(
        r#"set debug 3
set log_file "{WORK_DIR}/l2tpns.log"
set pid_file "{WORK_DIR}/l2tpns.pid"
set cli_bind_address 127.0.0.1
set cluster_interface "acc"
set cluster_hb_timeout 20
set bind_address 192.0.2.129
set iftun_address 192.0.2.129
set bind_address_remotelns {L2TPNS}
set bind_portremotelns {PORT}
set l2tp_secret "{TUNNEL_SECRET}"
set primary_radius 127.0.0.1
set radius_secret "unused"
set radius_authtypes "pap"
set pppoe_if_to_bind "{L2TPNS_LINK}"
setforward @lab {lns} {PORT} {TUNNEL_SECRET}
"#
    );
    let path = format!("{WORK_DIR}/l2tpns.conf");
    fs::write(&path, settings)?;
    // Its waits for a CPU would count as outages.
    Process::start(L2TPNS_NAMESPACE, "l2tpns", &["nice", "-n", "-20", "l2tpns", "-c", &path])
}
