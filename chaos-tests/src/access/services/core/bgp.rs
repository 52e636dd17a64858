//! Managed BGP, checked against FRR on the core router.

use super::PUBLIC;
use crate::access::checks::{Checks, until};
use crate::access::clients::is_installed;
use crate::access::services::{Service, Site, TIMEOUT, add_user};
use crate::lab::cluster::{DATA_NODES, eventually};
use crate::lab::frr::Frr;
use crate::lab::netns::run;
use crate::lab::topology::{CORE_VIP, TARGET, WORK_DIR, node_ns};
use anyhow::{Result, ensure};
use serde_json::{Value, json};
use std::path::Path;

/// The router announces the probe target and a prefix inside a subscriber pool.
const ROUTER: &str = "\
router bgp 65000
 bgp router-id 10.254.0.254
 no bgp ebgp-requires-policy
 no bgp network import-check
 neighbor NODES peer-group
 neighbor NODES remote-as 65001
 neighbor NODES password both-know-it
 neighbor 10.254.0.11 peer-group NODES
 neighbor 10.254.0.12 peer-group NODES
 address-family ipv4 unicast
  network 198.51.100.1/32
  network 100.65.7.0/24
";
const EXTRA_NETWORK: &str = "192.0.2.0/24";
const PROXY: &str = "203.0.113.251";

fn shown(router: &Frr, what: &str) -> Result<Value> {
    Ok(serde_json::from_str(&router.show(&format!("show bgp ipv4 unicast {what} json"), "bgpd")?)?)
}

/// Waits until the router has learned `network` from `from` nodes, with the group's address as next hop.
async fn learned(router: &Frr, network: &str, from: usize) -> Result<String> {
    let is_there = || {
        let shown = shown(router, network)?;
        let paths = shown["paths"].as_array().cloned().unwrap_or_default();
        let is_ours = |path: &Value| path["nexthops"][0]["ip"] == CORE_VIP.to_string();
        ensure!(paths.len() == from && paths.iter().all(is_ours), "{network}: {shown}");
        Ok(())
    };
    until("the router has the expected paths", TIMEOUT, is_there).await.map(|()| String::new())
}

impl Site {
    async fn check_proxy_announced(&self, checks: &mut Checks, router: &Frr) {
        let name = "the reverse proxy's address is announced while it is enabled";
        if !is_installed("traefik") {
            return checks.skip("bgp", name, "traefik is not installed");
        }
        let announced = async {
            add_user("tandem-proxy")?;
            let network = format!("{PROXY}/32");
            let entrypoints = json!({ "web": { "port": 80 } });
            let proxy = json!({ "enabled": true, "address": PROXY, "entrypoints": entrypoints });
            self.set("proxy", proxy).await?;
            learned(router, &network, DATA_NODES).await?;
            self.set("proxy.enabled", json!(false)).await?;
            learned(router, &network, 0).await
        };
        checks.note("bgp", name, announced.await);
    }

    pub(super) async fn check_bgp(&self, checks: &mut Checks) -> Result<()> {
        let router = Frr::start("tdm-core", &Path::new(WORK_DIR).join("frr-core"), ROUTER).await?;
        let neighbor =
            json!({ "address": "10.254.0.254", "asn": 65000, "password": "both-know-it" });
        self.set(
            "bgp",
            json!({ "enabled": true, "asn": 65001, "neighbors": { "core": neighbor } }),
        )
        .await?;
        let public = async {
            learned(&router, PUBLIC.1, DATA_NODES).await?;
            learned(&router, "100.64.0.0/16", DATA_NODES).await?;
            learned(&router, "100.65.0.0/16", 0).await
        };
        checks.note("bgp", "the core learns the public networks, and no private one", public.await);
        let taken = eventually("the nodes have the router's route", TIMEOUT, || async {
            let routes = run("ip", &["-n", &node_ns(0), "route", "show", "proto", "bgp"])?;
            ensure!(
                routes.contains(&TARGET.to_string()) && !routes.contains("100.65."),
                "{routes}"
            );
            let status = self.cluster.request(async |c| c.bgp().await).await?;
            ensure!(status.neighbors.iter().any(|one| one.state == "Established"), "{status:?}");
            Ok(String::new())
        });
        checks.note(
            "bgp",
            "a node accepts the core's routes, except into subscriber pools",
            taken.await,
        );
        let changed = async {
            let group = self.cluster.status().await?.groups.remove(0).name;
            self.set("bgp.networks", json!({ EXTRA_NETWORK: group })).await?;
            learned(&router, EXTRA_NETWORK, DATA_NODES).await?;
            self.set("bgp.networks", json!({})).await?;
            learned(&router, EXTRA_NETWORK, 0).await?;
            let peers = shown(&router, "summary")?["peers"].take();
            let mut dropped = peers
                .as_object()
                .into_iter()
                .flatten()
                .map(|(_, peer)| &peer["connectionsDropped"]);
            ensure!(dropped.all(|count| *count == 0), "{peers}");
            Ok(String::new())
        };
        checks.note("bgp", "adding and removing a network resets no BGP session", changed.await);
        self.check_proxy_announced(checks, &router).await;
        let again = async {
            self.kill(&Service { name: "bgp", program: "bgpd", query: |_| Ok(()) }).await?;
            learned(&router, PUBLIC.1, DATA_NODES).await
        };
        checks.note("bgp", "a killed daemon is restarted and reconfigured", again.await);
        let off = async {
            self.cluster
                .request(async |c| c.service_action(&["services", "bgp"], "stop").await)
                .await?;
            learned(&router, PUBLIC.1, 0).await
        };
        checks.note("bgp", "the daemon stops when disabled", off.await);
        Ok(())
    }
}
