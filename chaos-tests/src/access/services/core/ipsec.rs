//! Site-to-site IPsec against strongSwan, configured with the file exported by the API. Both ends use userspace ESP,
//! which the kernel may lack.

use crate::access::checks::{Checks, until};
use crate::access::clients::inside;
use crate::access::services::{Site, TIMEOUT};
use crate::lab::cluster::eventually;
use crate::lab::netns::{ip_batch, run};
use crate::lab::topology::{CORE_VIP, WORK_DIR};
use anyhow::{Result, ensure};
use api::types::config::IpsecTunnelConfig;
use dataplane::boottime_now;
use serde_json::json;
use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::process::Child;

const VPN_ADDRESS: &str = "203.0.113.250";
const GATEWAY: Ipv4Addr = Ipv4Addr::new(10, 254, 0, 250);
/// A host at the remote site.
const HOST: Ipv4Addr = Ipv4Addr::new(192, 168, 7, 1);

/// The remote site's daemon, killed on drop.
pub(super) struct Peer {
    daemon: Child,
    id: String,
}

impl Drop for Peer {
    fn drop(&mut self) {
        let _ = self.daemon.kill();
        let _ = self.daemon.wait();
    }
}

impl Site {
    pub(super) async fn check_ipsec(&self, checks: &mut Checks) -> Result<Peer> {
        let ns = self.cluster.topology().add_host("core", "site", &format!("{GATEWAY}/24"))?;
        ip_batch(
            Some(&ns),
            &format!("addr add {HOST}/24 dev acc\nroute add {VPN_ADDRESS} via {CORE_VIP}\n"),
        )?;
        self.set("vpn", json!({ "address": VPN_ADDRESS, "ipsec": { "userspace": true } })).await?;
        let tunnel = IpsecTunnelConfig {
            remote_addr: GATEWAY,
            local_networks: vec!["100.65.0.0/16".into()],
            remote_networks: vec![format!("{HOST}/24")],
            ..IpsecTunnelConfig::default()
        };
        let id = self.cluster.request(async |c| c.create_ipsec_tunnel(&tunnel).await).await?.id;
        let exported = self.cluster.request(async |c| c.ipsec_file(&id).await).await?.swanctl;
        let [own, file, socket, log_file] =
            ["conf", "swanctl", "vici", "out"].map(|end| format!("{WORK_DIR}/site.{end}"));
        let settings = format!(
            "charon-systemd {{\nload = random nonce openssl aes sha1 sha2 hmac kdf gcm gmp kernel-libipsec kernel-netlink socket-default vici\n\
             plugins {{\nvici {{\nsocket = unix://{socket}\n}}\n}}\nfilelog {{\nstdout {{\nflush_line = yes\n}}\n}}\n}}\n"
        );
        fs::write(&own, settings)?;
        // Many sites require PFS, which shows only at the first rekey.
        fs::write(
            &file,
            exported
                .expose()
                .replace("start_action", "esp_proposals = aes256-sha256-modp2048\nstart_action"),
        )?;
        let daemon = inside(&ns)
            .arg("charon-systemd")
            .env("STRONGSWAN_CONF", own)
            .stdout(File::create(log_file)?)
            .spawn()?;
        let (peer, uri) = (Peer { daemon, id }, format!("unix://{socket}"));
        let load = || run("swanctl", &["--load-all", "--file", &file, "--uri", &uri]).map(drop);
        until("the remote site loads its configuration", TIMEOUT, load).await?;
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
            self.rekeys(&peer, &uri).await,
        );
        Ok(peer)
    }

    async fn rekeys(&self, peer: &Peer, uri: &str) -> Result<String> {
        run("swanctl", &["--rekey", "--child", &format!("tandem-{}", peer.id), "--uri", uri])?;
        until("the remote site has a child SA with a Diffie-Hellman group", TIMEOUT, || {
            let shown = run("swanctl", &["--list-sas", "--uri", uri])?;
            ensure!(
                shown.lines().any(|line| line.contains("INSTALLED") && line.contains("MODP_2048")),
                "{shown}"
            );
            Ok(())
        })
        .await?;
        self.reaches_site().await
    }

    /// Pings the remote host. The tunnel is its only route back to the subscriber's private address.
    pub(super) async fn reaches_site(&self) -> Result<String> {
        let since = boottime_now();
        until("the remote host replies", TIMEOUT, || self.client.ping_at(HOST)).await?;
        Ok(format!("after {} ms", boottime_now().since(since).as_millis()))
    }

    async fn reports_tunnel_up(&self) -> Result<String> {
        eventually("the tunnel is up", TIMEOUT, || async {
            self.client.ping_at(HOST)?;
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
    pub(super) async fn check_ipsec_ends(&self, checks: &mut Checks, peer: Peer) {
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
                ensure!(!state.is_up && self.client.ping_at(HOST).is_err(), "{state:?}");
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
