//! Neighbours that misbehave or vanish must harm no subscriber.

use super::faults::set_ports;
use super::routers::{ROUTERS, link, route, router_ns};
use super::{Protocol, Site, TIMEOUT};
use crate::access::checks::{Checks, until};
use crate::lab::cluster::{DATA_NODES, eventually};
use crate::lab::netns::ip_batch;
use crate::lab::topology::node_ns;
use anyhow::{Result, ensure};
use api::types::routing::Routing;
use serde_json::{Value, json};

/// Parts of a pool and of the management network.
const PROTECTED: [&str; 2] = ["100.64.7.0/24", "10.255.0.0/25"];
const HARMLESS: &str = "198.18.0.0/24";
const MAX_PREFIXES: usize = 50;

/// Makes FRR announce networks with `add`, or withdraw them with `del`.
fn announce(verb: &str, networks: impl IntoIterator<Item = impl std::fmt::Display>) -> Result<()> {
    let lines: String =
        networks.into_iter().map(|network| format!("route {verb} blackhole {network}\n")).collect();
    ip_batch(Some(&router_ns(1)), &lines)
}

impl Site {
    pub(super) async fn check_bad_neighbors(&self, checks: &mut Checks) {
        let section = self.protocol.name();
        checks.note(
            section,
            "routes into a pool or the management network are ignored",
            self.ignores_protected().await,
        );
        if self.protocol == Protocol::Bgp {
            checks.note(
                section,
                "a failover and a commit reset no session",
                self.keeps_sessions().await,
            );
            checks.note(
                section,
                "a node without neighbours hands its groups over",
                self.hands_over().await,
            );
            checks.note(
                section,
                "a neighbour with too many routes is dropped and reported",
                self.limits_routes().await,
            );
        }
    }

    /// Waits until the first node's status satisfies `is_reached`.
    async fn reports(&self, what: &str, is_reached: impl Fn(&Routing) -> bool) -> Result<()> {
        eventually(what, TIMEOUT, || async {
            let routing = self
                .lab
                .cluster
                .request(async |c| c.routing().await)
                .await?
                .nodes
                .remove(0)
                .routing;
            ensure!(routing.as_ref().is_some_and(&is_reached), "{routing:?}");
            Ok(())
        })
        .await
    }

    async fn ignores_protected(&self) -> Result<String> {
        self.settled().await?;
        let all = || PROTECTED.into_iter().chain([HARMLESS]);
        announce("add", all())?;
        for ns in (0..DATA_NODES).map(node_ns) {
            let has = |network| route(&ns, network).starts_with(network);
            until("the harmless route arrives", TIMEOUT, || {
                ensure!(has(HARMLESS), "not on {ns}");
                Ok(())
            })
            .await?;
            self.flowing().await?;
            ensure!(!PROTECTED.into_iter().any(has), "{ns} has installed one");
        }
        if self.protocol == Protocol::Bgp {
            self.reports("they are counted", |routing| routing.rejected_routes > 0).await?;
        }
        announce("del", all()).map(|()| String::new())
    }

    /// Returns how often FRR's sessions have been dropped.
    fn drops(&self) -> Result<u64> {
        let summary: Value =
            serde_json::from_str(&self.routers.frr.show("show bgp summary json", "bgpd")?)?;
        let peers = ["ipv4Unicast", "ipv6Unicast"]
            .into_iter()
            .filter_map(|family| summary[family]["peers"].as_object());
        Ok(peers.flatten().filter_map(|(_, peer)| peer["connectionsDropped"].as_u64()).sum())
    }

    async fn keeps_sessions(&self) -> Result<String> {
        let before = self.drops()?;
        self.lab.cluster.planned().await?;
        let custom = [
            "router bgp 65001",
            " address-family ipv4 unicast",
            "  network 198.18.1.0/24 route-map ANNOUNCE4",
            " exit-address-family",
            "ip prefix-list OWN permit 198.18.1.0/24",
        ];
        self.commit(&[("bgp.custom", json!(custom))]).await?;
        until("both nodes announce the network of the custom lines", TIMEOUT, || {
            let shown: Value = serde_json::from_str(
                &self.routers.frr.show("show bgp ipv4 198.18.1.0/24 json", "bgpd")?,
            )?;
            let paths = shown["paths"].as_array().cloned().unwrap_or_default();
            let is_direct = |path: &&Value| {
                path["peer"]["type"] == "external" && path["community"]["string"] == "65001:7"
            };
            ensure!(paths.iter().filter(is_direct).count() == DATA_NODES, "{shown}");
            Ok(())
        })
        .await?;
        self.settled().await?;
        ensure!(self.drops()? == before, "a session was reset");
        let refused = self
            .commit(&[("bgp.custom", json!(["router bgp 65001", " neighbor x nonsense"]))])
            .await;
        self.lab.cluster.request(async |c| c.config_discard().await).await?;
        ensure!(refused.is_err(), "a line that FRR does not know was committed");
        Ok(String::new())
    }

    /// Cuts the active node's links at the routers' ends, so that it keeps its carrier.
    async fn hands_over(&self) -> Result<String> {
        let node = self.lab.cluster.owner().await?;
        let ports: Vec<String> =
            (0..ROUTERS).map(|router| format!("{}-b", link(node.0, router))).collect();
        set_ports(&ports, "down")?;
        self.moved_from(node).await?;
        self.flowing().await?;
        set_ports(&ports, "up")?;
        self.settled().await
    }

    async fn limits_routes(&self) -> Result<String> {
        self.commit(&[(
            &format!("bgp.neighbors.{}.max_prefixes", link(0, 1)),
            json!(MAX_PREFIXES),
        )])
        .await?;
        let many = || (0..=MAX_PREFIXES).map(|n| format!("198.19.{n}.0/24"));
        announce("add", many())?;
        self.reports("the session is closed", |routing| {
            routing.neighbors.iter().any(|one| one.state.contains("PfxCt"))
        })
        .await?;
        self.flowing().await?;
        announce("del", many()).map(|()| String::new())
    }
}
