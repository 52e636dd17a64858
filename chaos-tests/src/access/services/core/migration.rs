//! The migration of a policy's flows, for a subscriber behind a source NAT rule.

use super::uplinks::{PORT, exchange, open_flow, within};
use crate::access::checks::until;
use crate::access::clients::{Program, RealClient};
use crate::access::services::{Site, TIMEOUT};
use crate::lab::cluster::{GROUP, eventually};
use crate::lab::topology::TARGET;
use anyhow::{Result, ensure};
use model::MacAddr;
use serde_json::json;
use std::net::{Ipv4Addr, UdpSocket};

/// The start of the subscriber's own address.
const OWN: &str = "100.66.0.";
const OLD: &str = "203.0.113.100";
const NEW: &str = "203.0.113.101";
/// More flows than the API lists.
const FLOWS: u16 = 1200;

/// Waits until the target sees the flow come from `address`.
async fn comes_from(flow: &UdpSocket, address: &str) -> Result<()> {
    until(&format!("the flow comes from {address}"), TIMEOUT, || {
        let reply = exchange(flow)?;
        ensure!(reply.contains(address), "the target replied {reply}");
        Ok(())
    })
    .await
}

impl Site {
    /// Connects a subscriber without CGNAT, which would take precedence over the rule.
    async fn connect_without_cgnat(&self) -> Result<RealClient> {
        let pool = json!({
            "group": GROUP, "service": "dhcp", "range": "100.66.0.2-9", "prefix_len": 24, "gateway": "100.66.0.1",
        });
        self.set("pools.plain", pool).await?;
        self.set("pools.dhcp.on_request", json!(true)).await?;
        let mac = MacAddr([2, 0x75, 0, 0, 1, 1]);
        let client = RealClient::start_as(self.cluster.topology(), Program::Udhcpc, "plain", mac)?;
        // The client sets its default route after its address.
        until("the subscriber has a default route", TIMEOUT, || open_flow(&client.ns).map(drop))
            .await?;
        Ok(client)
    }

    pub(super) async fn migrates_flows(&self) -> Result<String> {
        let uplinks = json!({
            "gateways": { "core": { "next_hop": "10.254.0.254" } }, "policies": { "all": { "target_id": "core" } },
        });
        self.set("uplinks", uplinks).await?;
        let client = self.connect_without_cgnat().await?;
        let flow = open_flow(&client.ns)?;
        comes_from(&flow, OWN).await?;
        let rule = json!({ "nat_type": "snat", "src_addr": "100.66.0.0/24", "redirect_addr": OLD });
        self.set("firewall.nat.out", rule).await?;
        until("a new flow has the rule's address", TIMEOUT, || {
            ensure!(exchange(&open_flow(&client.ns)?)?.contains(OLD), "it has its own");
            Ok(())
        })
        .await?;
        comes_from(&flow, OWN).await?;

        let many = within(&client.ns, || UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)))?;
        let migrated = eventually("all flows are migrated", TIMEOUT, || async {
            (1..=FLOWS).try_for_each(|n| many.send_to(b"x", (TARGET, PORT + n)).map(drop))?;
            let count = self.cluster.request(async |c| c.migrate_flows("all").await).await?.killed;
            ensure!(count >= usize::from(FLOWS), "only {count}");
            Ok(count)
        });
        let count = migrated.await?;
        comes_from(&flow, OLD).await?;
        // A changed rule ends its flows without a migration.
        self.set("firewall.nat.out.redirect_addr", json!(NEW)).await?;
        comes_from(&flow, NEW).await?;
        Ok(format!("{count} flows"))
    }
}
