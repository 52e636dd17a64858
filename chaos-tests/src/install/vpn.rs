//! WireGuard and IPsec under the package's units, each with traffic from a real peer.

use super::host_management::Admin;
use super::{Site, TIMEOUT};
use crate::access::checks::until;
use crate::lab::Topology;
use crate::lab::vpn::{
    IpsecSite, SITE_GATEWAY, SITE_NETWORK, TUNNEL_GATEWAY, VPN_ADDRESS, WireGuardPeer,
};
use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

/// The gateway address of the example's DHCP pool.
const POOL_GATEWAY: &str = "100.65.0.1";

fn text(reply: &Value, field: &str) -> Result<String> {
    reply[field].as_str().map(str::to_owned).with_context(|| format!("no {field} in {reply}"))
}

impl Site {
    pub(super) async fn vpn(&self, admin: &Admin<'_>) -> Result<()> {
        admin.commit(&[(
            "vpn",
            json!({ "address": VPN_ADDRESS, "ipsec": { "userspace": true } }),
        )])?;
        wireguard(admin).await?;
        self.passed("a WireGuard peer reaches the active node under its unit");
        ipsec(admin, &Topology { nodes: self.machines.len() }).await?;
        self.passed("strongSwan runs as a unit, and its tunnel survives a rekey with PFS");
        Ok(())
    }
}

async fn wireguard(admin: &Admin<'_>) -> Result<()> {
    let tunnel = json!({ "address": format!("{TUNNEL_GATEWAY}/24"), "listen_port": 51820 });
    let id = text(&admin.request_ok("POST", "vpn/wg", &tunnel)?, "id")?;
    let peers = format!("vpn/wg/{id}/peers");
    let peer = text(&admin.request_ok("POST", &peers, &json!({ "name": "laptop" }))?, "id")?;
    let files = admin.get(&format!("{peers}/{peer}/config"))?;
    let _peer = WireGuardPeer::up(&text(&files, "split_tunnel")?)?;
    until("the peer's ping succeeds", TIMEOUT, || WireGuardPeer::ping(TUNNEL_GATEWAY)).await
}

async fn ipsec(admin: &Admin<'_>, topology: &Topology) -> Result<()> {
    let tunnel = json!({
        "remote_addr": SITE_GATEWAY,
        "local_networks": [format!("{POOL_GATEWAY}/32")],
        "remote_networks": [SITE_NETWORK],
    });
    let id = text(&admin.request_ok("POST", "vpn/ipsec", &tunnel)?, "id")?;
    until("strongSwan runs on both data nodes", TIMEOUT, || admin.all_run(&["ipsec"])).await?;
    let exported = text(&admin.get(&format!("vpn/ipsec/{id}/config"))?, "swanctl")?;
    let site = IpsecSite::start(topology, id, &exported).await?;
    let carries_traffic = || {
        site.ping(POOL_GATEWAY)?;
        let state = admin.get("vpn/ipsec")?["tunnels"][0]["state"].take();
        ensure!(state["bytes_in"].as_u64() > Some(0), "{state}");
        Ok(())
    };
    until("the site's ping succeeds", TIMEOUT, carries_traffic).await?;
    site.rekey().await?;
    until("the site's ping succeeds after the rekey", TIMEOUT, carries_traffic).await
}
