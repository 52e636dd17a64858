//! Suricata on the traffic of a subscriber behind CGNAT.

use super::super::{Site, TIMEOUT, kill_program};
use super::{LARGE_BYTES, PORT, curl};
use crate::access::checks::{Checks, until};
use crate::access::clients::inside;
use crate::access::ipv6;
use crate::lab::cluster::{DATA_NODES, eventually};
use crate::lab::netns::thread_in;
use crate::lab::topology::{TARGET, node_ns};
use anyhow::{Context as _, Result, anyhow, ensure};
use api::types::ids::AlertQuery;
use serde_json::json;
use std::net::{IpAddr, SocketAddr};

/// Signature IDs. Each rule matches the path of that number.
pub(super) const BEFORE: u32 = 1001;
pub(super) const AFTER: u32 = 1002;
const RESTARTED: u32 = 1003;
const DROPS: u32 = 1004;
/// Where each node finds the rule set.
const MIRROR: &str = "127.0.0.1:8099";

fn rule(action: &str, sid: u32) -> String {
    format!(
        "{action} http $HOME_NET any -> $EXTERNAL_NET any (msg:\"test\"; http.uri; content:\"/{sid}\"; sid:{sid};)"
    )
}

async fn serve_rules() -> Result<()> {
    let rules = async || [BEFORE, AFTER, RESTARTED].map(|sid| rule("alert", sid)).join("\n");
    Ok(axum::serve(
        tokio::net::TcpListener::bind(MIRROR).await?,
        axum::Router::new().fallback(rules),
    )
    .await?)
}

impl Site {
    fn fetch(&self, path: &str) -> Result<String> {
        curl(&self.client.ns, &format!("http://{TARGET}:{PORT}/{path}"))
    }

    /// Downloads a large file, and returns the number of its packets that the active node's IP stack has forwarded.
    async fn packets_through_kernel(&self) -> Result<u64> {
        let namespace = node_ns(self.cluster.owner().await?.0);
        let count = || -> Result<u64> {
            let output = inside(&namespace).args(["nstat", "-asz", "IpForwDatagrams"]).output()?;
            Ok(String::from_utf8(output.stdout)?
                .split_whitespace()
                .nth(2)
                .context("no counter")?
                .parse()?)
        };
        let before = count()?;
        ensure!(self.fetch("large")?.len() == LARGE_BYTES, "the download is incomplete");
        Ok(count()? - before)
    }

    pub(super) async fn enable_ids(&self, checks: &mut Checks) -> Result<()> {
        for node in 0..DATA_NODES {
            thread_in(&node_ns(node), "rules", serve_rules)?;
        }
        let sets = |own: String| json!({ "own": { "rules": [own] }, "public": { "source_url": format!("http://{MIRROR}/") } });
        let mut ids = json!({ "enabled": true, "home_net": ["100.65.200.0/24"], "rulesets": sets(rule("drop", DROPS).replace("content", "conten")) });
        let error = self.set("ids", ids.clone()).await.err().map(|error| format!("{error:#}"));
        let is_named = error.as_ref().is_some_and(|error| error.contains("'conten'"));
        let refused = is_named.then(String::new).ok_or_else(|| anyhow!("{error:?}"));
        checks.note("ids", "a rule that Suricata refuses does not pass the commit", refused);
        ids["rulesets"] = sets(rule("drop", DROPS));
        self.set("ids", ids).await?;
        let split = async {
            let unchosen = self.packets_through_kernel().await?;
            let address = self.address_of(&self.client).await?;
            self.set("ids.home_net", json!([address, ipv6::config(1).links])).await?;
            eventually("the chosen subscriber leaves the fast path", TIMEOUT, || async {
                let chosen = self.packets_through_kernel().await?;
                ensure!(
                    chosen > 100 + 10 * unchosen,
                    "{chosen} packets through the kernel, and {unchosen} before"
                );
                Ok(format!("{unchosen} packets through the kernel before, {chosen} after"))
            })
            .await
        };
        checks.note("ids", "only a chosen subscriber leaves the fast path", split.await);
        Ok(())
    }

    /// Triggers a rule with requests to `target` until the active node has stored its alert.
    pub(super) async fn alerts(&self, sid: u32, target: IpAddr) -> Result<String> {
        let query = AlertQuery { signature_id: Some(sid), ..AlertQuery::default() };
        eventually("the alert is stored", TIMEOUT, || async {
            curl(&self.client.ns, &format!("http://{}/{sid}", SocketAddr::new(target, PORT)))?;
            let alerts = self.cluster.request(async |c| c.ids_alerts(&query).await).await?.alerts;
            let alert = alerts.iter().find(|alert| alert.dst_ip == target).context("no alert")?;
            let (owner, address) =
                (self.cluster.owner().await?.to_string(), self.address_of(&self.client).await?);
            ensure!(
                alert.node == owner
                    && (target.is_ipv6() || alert.src_ip == address)
                    && alert.subscriber == Some(self.client.mac.to_string()),
                "{alert:?}"
            );
            Ok(format!("{} on {owner}", self.client.mac))
        })
        .await
    }

    pub(super) async fn survives_suricata(&self) -> Result<String> {
        kill_program(self.cluster.owner().await?, "Suricata-Main")?;
        self.packets_through_kernel().await?;
        self.alerts(RESTARTED, TARGET.into()).await
    }

    pub(super) async fn bans(&self) -> Result<String> {
        self.set("ids.ban_s", json!(6)).await?;
        self.set("ids.block", json!(true)).await?;
        until("the subscriber is banned", TIMEOUT, || {
            self.fetch(&DROPS.to_string()).err().map(drop).context("it still gets through")
        })
        .await?;
        until("the ban ends", TIMEOUT, || self.fetch("").map(drop)).await?;
        Ok(String::new())
    }
}
