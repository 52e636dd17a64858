//! Firewall and NAT rule checks.

use super::endpoints::Channel;
use super::{ALICE, IVAN, KATE, LEO, Run, TIMEOUT, WITNESSED};
use crate::lab::cluster::{GROUP, eventually};
use anyhow::{Context as _, Result, ensure};
use api::types::ClusterStatus;
use api::types::config::{CommitRequest, SetRequest};
use api::types::firewall::{NatRequest, NatType, RuleAction, RuleRequest};
use serde_json::json;

/// The source NAT address for Leo.
pub(super) const OUTSIDE: &str = "203.0.113.77";

impl Run {
    /// Adds the rules. The one against pings goes into the first commit: it enables conntrack, and established pings pass
    /// from then on.
    pub(super) async fn add_rules(&self) -> Result<()> {
        let (ivan, kate) = (self.host(IVAN).address, self.host(KATE).address);
        let value = json!({
            "aliases": { "shut": { "alias_type": "host", "entries": [ivan] } },
            "rules": {
                "from": { "action": "block", "src_addr": "shut" },
                "to": { "action": "block", "dst_addr": "shut" },
                "ping": { "action": "block", "protocol": "icmp", "interface": "access", "direction": "in",
                    "src_addr": kate },
            },
        });
        let wanted = SetRequest { path: "firewall".into(), value };
        self.cluster.request(async |c| c.config_set(&wanted).await).await?;
        self.cluster.request(async |c| c.config_commit(&CommitRequest::default()).await).await?;
        let nat = NatRequest {
            nat_type: Some(NatType::Snat),
            src_addr: Some(self.host(LEO).address.to_string()),
            redirect_addr: Some(OUTSIDE.into()),
            ..NatRequest::default()
        };
        self.cluster.request(async |c| c.create_nat_rule(&nat).await).await?;
        // Open flows would continue, so Ivan and Leo are allowed only now.
        self.allow(IVAN, true).await?;
        self.allow(LEO, true).await
    }

    /// Waits until every rule has counted packets.
    pub(super) async fn count_hits(&self) -> Result<()> {
        eventually("all rules have matched", TIMEOUT, || async {
            for (kind, rules) in [("rules", 3), ("nat", 1)] {
                let hits = self.cluster.request(async |c| c.hits(kind).await).await?.hits;
                let hit = hits.values().filter(|hit| hit.packets > 0 && hit.bytes > hit.packets);
                ensure!(hit.count() == rules, "{hits:?}");
            }
            Ok(())
        })
        .await
    }

    /// Checks that a DHCP reservation, which changes no kernel rule, keeps the hit counters.
    pub(super) async fn keep_hits(&self) -> Result<()> {
        let hits =
            async || anyhow::Ok(self.cluster.request(async |c| c.hits("nat").await).await?.hits);
        let before = hits().await?;
        let wanted = json!({ "ip_address": "100.65.200.1", "mac_address": "02:00:00:09:00:01" });
        let wanted = serde_json::from_value(wanted)?;
        self.cluster.request(async |c| c.reserve(&wanted).await).await?;
        let made = self.cluster.status().await?.revision;
        let is_programmed = |status: &ClusterStatus| {
            status.groups.iter().all(|group| {
                let owner =
                    group.nodes.iter().find(|node| Some(&node.name) == group.owner.as_ref());
                owner.is_some_and(|node| node.programmed_revision >= Some(made))
            })
        };
        self.cluster.wait("the active node has applied the change", TIMEOUT, is_programmed).await?;
        let after = hits().await?;
        let is_kept = |(id, hit)| after.get(id).is_some_and(|now| now.packets >= hit);
        let mut counted = before.iter().map(|(id, hit)| (id, hit.packets));
        ensure!(counted.all(is_kept), "{before:?}, then {after:?}");
        Ok(())
    }

    /// Blocks all traffic, including to the nodes, for longer than a quorum lease, and checks that no failover occurs.
    pub(super) async fn block_everything(&self) -> Result<()> {
        let epoch = async || {
            let status = self.cluster.status().await?;
            let group = status.groups.into_iter().find(|g| g.name == GROUP);
            anyhow::Ok(group.context("the group is gone")?.epoch)
        };
        let before = epoch().await?;
        let mut ids = Vec::new();
        for to in ["any", "self"] {
            let rule = RuleRequest {
                action: Some(RuleAction::Block),
                dst_addr: Some(to.into()),
                ..RuleRequest::default()
            };
            ids.push(self.cluster.request(async |c| c.create_rule(&rule).await).await?.id);
        }
        // Her established flow keeps passing.
        let alice = self.shared().count(ALICE, Channel::Up);
        eventually("alice's traffic still passes", TIMEOUT, || async {
            ensure!(
                self.shared().count(ALICE, Channel::Up) >= alice + 2 * WITNESSED,
                "too few packets"
            );
            Ok(())
        })
        .await?;
        for id in ids {
            self.cluster.request(async |c| c.delete_rule(&id).await).await?;
        }
        let after = epoch().await?;
        ensure!(before == after, "the group failed over: epoch {before}, then {after}");
        Ok(())
    }
}
