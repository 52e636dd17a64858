//! Traefik and Suricata under the package's units.

use super::host_management::Admin;
use super::{Site, TIMEOUT};
use crate::access::checks::until;
use crate::access::clients::is_installed;
use crate::lab::cluster::DATA_NODES;
use crate::lab::netns::run;
use anyhow::{Result, ensure};
use serde_json::{Value, json};

const PROXY: &str = "203.0.113.251";

impl Site {
    /// Starts both, changes each while it runs, and stops them.
    pub(super) async fn addons(&self, admin: &Admin<'_>) -> Result<()> {
        if !["traefik", "suricata"].into_iter().all(is_installed) {
            println!("SKIPPED: traefik or suricata is not installed, so their units did not run");
            return Ok(());
        }
        let rules = |count: u32| {
            Value::from_iter(
                (1..=count)
                    .map(|sid| format!("alert ip any any -> 192.0.2.{sid} any (sid:{sid};)")),
            )
        };
        let proxy = json!({
            "enabled": true, "address": PROXY, "entrypoints": { "web": { "port": 80 } },
            "http_services": { "a": { "config": { "servers": [{ "url": "http://127.0.0.1:1" }] } } },
        });
        admin.commit(&[("proxy", proxy), ("ids", json!({ "enabled": true, "home_net": ["192.0.2.0/24"], "rulesets": { "own": { "rules": rules(1) } } }))])?;
        let works = async |status: &str, loaded: u32| {
            until("Traefik responds and Suricata has its rules", TIMEOUT, || {
                let curl = format!("netns exec tdm-core curl -s --noproxy * --max-time 2 -o /dev/null -w %{{http_code}} http://{PROXY}/");
                let (found, stats) = (run("ip", &Vec::from_iter(curl.split(' ')))?, admin.get("ids/stats")?);
                let nodes = stats["nodes"].as_object().into_iter().flat_map(|nodes| nodes.values());
                ensure!(found == status && nodes.filter(|node| node["loaded_rules"] == loaded).count() == DATA_NODES, "{found}, {stats}");
                Ok(())
            })
            .await
        };
        works("404", 1).await?;
        admin.commit(&[
            ("proxy.http_routers.a", json!({ "rule": "Path(`/`)", "service": "a" })),
            ("ids.rulesets.own.rules", rules(2)),
        ])?;
        works("502", 2).await?;
        self.passed("Traefik and Suricata run as units, and take changes");
        admin.commit(&[("proxy.enabled", json!(false)), ("ids.enabled", json!(false))])
    }
}
