//! Site-to-site IPsec against strongSwan, configured with the file exported by the API. Both ends use userspace ESP,
//! which the kernel may lack.

use crate::access::checks::{Checks, until};
use crate::access::services::{Site, TIMEOUT};
use crate::lab::cluster::eventually;
use crate::lab::vpn::{IpsecSite, SITE_GATEWAY, SITE_HOST, SITE_NETWORK, VPN_ADDRESS};
use anyhow::{Result, ensure};
use api::types::config::IpsecTunnelConfig;
use dataplane::boottime_now;
use serde_json::json;

impl Site {
    pub(super) async fn check_ipsec(&self, checks: &mut Checks) -> Result<IpsecSite> {
        self.set("vpn", json!({ "address": VPN_ADDRESS, "ipsec": { "userspace": true } })).await?;
        let tunnel = IpsecTunnelConfig {
            remote_addr: SITE_GATEWAY,
            local_networks: vec!["100.65.0.0/16".into()],
            remote_networks: vec![SITE_NETWORK.into()],
            ..IpsecTunnelConfig::default()
        };
        let id = self.cluster.request(async |c| c.create_ipsec_tunnel(&tunnel).await).await?.id;
        let exported = self.cluster.request(async |c| c.ipsec_file(&id).await).await?.swanctl;
        let peer = IpsecSite::start(self.cluster.topology(), id, exported.expose()).await?;
        checks.note(
            "ipsec",
            "a remote site connects with the exported configuration",
            self.reaches_site().await,
        );
        checks.note(
            "ipsec",
            "the active node reports the tunnel as up",
            self.reports_tunnel_up().await,
        );
        checks.note(
            "ipsec",
            "the tunnel survives a rekey with PFS",
            peer.rekey().await.and(self.reaches_site().await),
        );
        Ok(peer)
    }

    /// Pings the remote host. The tunnel is its only route back to the subscriber's private address.
    pub(super) async fn reaches_site(&self) -> Result<String> {
        let since = boottime_now();
        until("the remote host replies", TIMEOUT, || self.client.ping_at(SITE_HOST)).await?;
        Ok(format!("after {} ms", boottime_now().since(since).as_millis()))
    }

    async fn reports_tunnel_up(&self) -> Result<String> {
        eventually("the tunnel is up", TIMEOUT, || async {
            self.client.ping_at(SITE_HOST)?;
            let state = self
                .cluster
                .request(async |c| c.ipsec_tunnels().await)
                .await?
                .tunnels
                .remove(0)
                .state;
            let owner = Some(self.cluster.owner().await?.to_string());
            ensure!(state.is_up && state.node == owner && state.bytes_in > 0, "{state:?}");
            Ok(state.cipher.unwrap_or_default())
        })
        .await
    }

    /// Checks the tunnel after a planned failover and after a key change.
    pub(super) async fn check_ipsec_ends(&self, checks: &mut Checks, peer: IpsecSite) {
        checks.note(
            "ipsec",
            "the remote site is reachable after the failback",
            self.reaches_site().await,
        );
        checks.note("ipsec", "the tunnel has moved with its group", self.reports_tunnel_up().await);
        let other_key = async {
            self.set(
                &format!("vpn.ipsec.tunnels.{}.preshared_key", peer.id),
                json!("what the site does not know"),
            )
            .await?;
            eventually("the tunnel is down", TIMEOUT, || async {
                let state = self
                    .cluster
                    .request(async |c| c.ipsec_tunnels().await)
                    .await?
                    .tunnels
                    .remove(0)
                    .state;
                ensure!(!state.is_up && self.client.ping_at(SITE_HOST).is_err(), "{state:?}");
                Ok(String::new())
            })
            .await
        };
        checks.note(
            "ipsec",
            "changing the pre-shared key closes the tunnel at once",
            other_key.await,
        );
    }
}
