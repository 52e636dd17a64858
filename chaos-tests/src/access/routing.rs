//! Routing checks: BGP to the core with real FRR daemons and the sample configuration, and static routes.

use super::Site;
use super::checks::Checks;
use crate::lab::cluster::{DATA_NODES, NodeName, eventually};
use crate::lab::frr::{self, Frr};
use crate::lab::netns::run;
use crate::lab::topology::{CORE_VIP, TARGET, WORK_DIR, node_ns};
use anyhow::{Context as _, Result, anyhow, ensure};
use api::types::route::StaticRouteRequest;
use serde_json::Value;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

const SECTION: &str = "routing";
const SAMPLE: &str = include_str!("../../../deploy/frr/frr.conf");
/// The address of the node that the sample is for.
const SAMPLE_NODE: &str = "10.254.0.11";
const ROUTER: Ipv4Addr = Ipv4Addr::new(10, 254, 0, 254);
/// A network that the sample announces, and that the lab's DHCP pool has.
const NETWORK: &str = "100.65.0.0/16";
const STATIC: &str = "192.0.2.0/24";
/// BGP sessions come up a few seconds after the daemon starts.
const BGP: Duration = Duration::from_secs(20);
/// Nodes check their static routes every 5 s.
const REPAIR: Duration = Duration::from_secs(10);

/// The core router: accepts any neighbour on the core network and announces the probe target.
const ROUTER_CONF: &str = "\
router bgp 65000
 bgp router-id 10.254.0.254
 no bgp ebgp-requires-policy
 neighbor NODES peer-group
 neighbor NODES remote-as external
 neighbor NODES passive
 bgp listen range 10.254.0.0/24 peer-group NODES
 address-family ipv4 unicast
  network 198.51.100.1/32
";

/// The daemons of the core router and of each data node.
pub(super) struct Routing {
    router: Frr,
    nodes: Vec<Option<Frr>>,
}

/// Returns the FRR socket directory of a node.
pub(super) fn socket_of(node: usize) -> PathBuf {
    Path::new(WORK_DIR).join(format!("frr-n{}", node + 1))
}

fn own_address(node: usize) -> String {
    format!("10.254.0.{}", 11 + node)
}

async fn start_node(node: usize) -> Result<Frr> {
    let config = SAMPLE.replace(SAMPLE_NODE, &own_address(node));
    Frr::start(&node_ns(node), &socket_of(node), &config).await
}

impl Site {
    /// Starts FRR, if it is installed.
    pub(super) async fn start_routing(&mut self, checks: &mut Checks) -> Result<()> {
        if !frr::is_installed() {
            checks.skip(SECTION, "bgp", "package frr is not installed");
            return Ok(());
        }
        let dir = Path::new(WORK_DIR).join("frr-core");
        let router = Frr::start("tdm-core", &dir, ROUTER_CONF).await?;
        let mut nodes = Vec::new();
        for node in 0..DATA_NODES {
            nodes.push(Some(start_node(node).await?));
        }
        self.routing = Some(Routing { router, nodes });
        Ok(())
    }

    /// Checks the BGP sessions, their status in the API, and the router's routes.
    pub(super) async fn check_routing(&self, checks: &mut Checks, when: &str) {
        let Some(routing) = &self.routing else { return };
        for node in (0..DATA_NODES).map(NodeName) {
            let found = eventually("the API shows the session", BGP, || self.bgp_of(node)).await;
            checks.note(SECTION, &format!("{node} has an established BGP session: {when}"), found);
        }
        let all: Vec<_> = (0..DATA_NODES).map(own_address).collect();
        let found = eventually("the router has the expected paths", BGP, || async {
            routing.learned(&all)
        });
        checks.note(SECTION, &format!("the core learns {NETWORK}: {when}"), found.await);
    }

    async fn bgp_of(&self, node: NodeName) -> Result<String> {
        let client = self.lab.cluster.client(node);
        let status = client.bgp().await?.data;
        ensure!(status.running, "{}", status.reason.unwrap_or_default());
        let neighbor = status.neighbors.first().context("no neighbour")?;
        ensure!(neighbor.address == ROUTER.to_string(), "{neighbor:?}");
        ensure!(neighbor.state == "Established" && neighbor.prefixes_sent > 0, "{neighbor:?}");
        let routes = client.kernel_routes().await?.data.routes;
        let learned = routes.iter().find(|route| route.destination == TARGET.to_string());
        let learned = learned.with_context(|| format!("no route to {TARGET}"))?;
        ensure!(learned.protocol.as_deref() == Some("bgp"), "{learned:?}");
        Ok(format!(
            "{} prefixes sent, {} received",
            neighbor.prefixes_sent, neighbor.prefixes_received
        ))
    }

    /// Stops FRR on the former active node and checks that the new one's announcement suffices.
    pub(super) async fn check_router_without(&mut self, checks: &mut Checks, new: NodeName) {
        let Some(routing) = &mut self.routing else { return };
        let old = (0..DATA_NODES).find(|node| *node != new.0).unwrap_or_default();
        routing.nodes[old] = None;
        let only = [own_address(new.0)];
        let found = eventually("the router has only the new active node's path", BGP, || async {
            routing.learned(&only)
        });
        checks.note(SECTION, "the new active node's announcement suffices", found.await);
        match start_node(old).await {
            Ok(frr) => routing.nodes[old] = Some(frr),
            Err(error) => checks.note(SECTION, "FRR starts again", Err(error)),
        }
    }

    /// Checks that a static route is installed on every data node and restored after deletion.
    pub(super) async fn check_static_route(&self, checks: &mut Checks) {
        let request = StaticRouteRequest {
            interface: None,
            fib: 0,
            destination: STATIC.to_owned(),
            gateway: ROUTER.into(),
            metric: 0,
            enabled: true,
            description: String::new(),
        };
        let added = self.lab.cluster.request(async |c| c.add_route(&request).await).await;
        let added = match added {
            Ok(_) => eventually("the route is installed", REPAIR, || async { has_static() }).await,
            Err(error) => Err(error),
        };
        checks.note(SECTION, "a static route is on every data node", added);
        let repaired = async {
            run("ip", &["-n", &node_ns(0), "route", "del", STATIC])?;
            eventually("repair", REPAIR, || async { has_static() }).await
        };
        checks.note(SECTION, "a deleted static route is restored", repaired.await);
    }
}

fn has_static() -> Result<String> {
    for node in 0..DATA_NODES {
        let shown = run("ip", &["-n", &node_ns(node), "route", "show", STATIC])?;
        ensure!(shown.contains(&format!("via {ROUTER}")), "node {}: {shown:?}", node + 1);
    }
    Ok(format!("{STATIC} via {ROUTER}"))
}

impl Routing {
    /// Checks that the router has learned the network from exactly these neighbours and installed it.
    fn learned(&self, from: &[String]) -> Result<String> {
        let shown = self.router.show(&format!("show bgp ipv4 unicast {NETWORK} json"), "bgpd")?;
        let shown: Value = serde_json::from_str(&shown)?;
        let paths = shown["paths"].as_array().ok_or_else(|| anyhow!("no path: {shown}"))?;
        let mut peers = Vec::new();
        for path in paths {
            let hop = path["nexthops"][0]["ip"].as_str().unwrap_or_default();
            ensure!(hop == CORE_VIP.to_string(), "next hop {hop}, not the group's address");
            peers.push(path["peer"]["peerId"].as_str().unwrap_or_default().to_owned());
        }
        peers.sort();
        ensure!(peers == from, "learned from {peers:?}, not from {from:?}");
        let route = run("ip", &["-n", "tdm-core", "route", "show", NETWORK])?;
        ensure!(route.contains(&format!("via {CORE_VIP}")) && route.contains("bgp"), "{route:?}");
        Ok(format!("via {CORE_VIP}, from {}", peers.join(" and ")))
    }
}
