//! VPN peers on the core network, configured with the files that the API exports: `wg-quick` and strongSwan.

use super::netns::{ip_batch, run};
use super::topology::{CORE_VIP, Topology, WORK_DIR};
use crate::access::checks::until;
use anyhow::{Result, ensure};
use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::process::{Child, Command};
use std::time::Duration;

/// The cluster's VPN address; the core routes it to the group.
pub(crate) const VPN_ADDRESS: &str = "203.0.113.250";
/// The cluster's address inside the WireGuard tunnel.
pub(crate) const TUNNEL_GATEWAY: &str = "10.10.0.1";
/// The remote site's gateway.
pub(crate) const SITE_GATEWAY: Ipv4Addr = Ipv4Addr::new(10, 254, 0, 250);
/// The remote site's network.
pub(crate) const SITE_NETWORK: &str = "192.168.7.0/24";
/// A host in that network.
pub(crate) const SITE_HOST: Ipv4Addr = Ipv4Addr::new(192, 168, 7, 1);
/// The option of `nsenter` for the namespace of the WireGuard peer.
pub(crate) const CORE: &str = "--net=/run/netns/tdm-core";
const TIMEOUT: Duration = Duration::from_secs(60);

fn ping(namespace: &str, source: &str, target: &str) -> Result<()> {
    run("nsenter", &[namespace, "fping", "-q", "-r", "0", "-t", "300", "-S", source, target])
        .map(drop)
}

/// The first peer of a WireGuard tunnel. Dropping it takes it down.
pub(crate) struct WireGuardPeer {
    file: String,
}

impl WireGuardPeer {
    pub(crate) fn up(exported: &str) -> Result<Self> {
        let file = format!("{WORK_DIR}/tdm-peer.conf");
        fs::write(&file, exported)?;
        run("nsenter", &[CORE, "wg-quick", "up", &file])?;
        Ok(Self { file })
    }

    /// Sends one ping through the tunnel.
    pub(crate) fn ping(target: &str) -> Result<()> {
        ping(CORE, "10.10.0.2", target)
    }
}

impl Drop for WireGuardPeer {
    fn drop(&mut self) {
        let _ = run("nsenter", &[CORE, "wg-quick", "down", &self.file]);
    }
}

/// The remote end of an IPsec tunnel, killed on drop. It uses user-space ESP, which works on every kernel.
pub(crate) struct IpsecSite {
    /// The tunnel's ID.
    pub(crate) id: String,
    daemon: Child,
    namespace: String,
    uri: String,
}

impl IpsecSite {
    pub(crate) async fn start(topology: &Topology, id: String, exported: &str) -> Result<Self> {
        let ns = topology.add_host("core", "site", &format!("{SITE_GATEWAY}/24"))?;
        let lines =
            format!("addr add {SITE_HOST}/24 dev acc\nroute add {VPN_ADDRESS} via {CORE_VIP}\n");
        ip_batch(Some(&ns), &lines)?;
        let [own, file, socket, log_file] =
            ["conf", "swanctl", "vici", "out"].map(|end| format!("{WORK_DIR}/site.{end}"));
        let settings = format!(
            "charon-systemd {{\nload = random nonce openssl aes sha1 sha2 hmac kdf gcm gmp kernel-libipsec kernel-netlink socket-default vici\n\
             plugins {{\nvici {{\nsocket = unix://{socket}\n}}\n}}\nfilelog {{\nstdout {{\nflush_line = yes\n}}\n}}\n}}\n"
        );
        fs::write(&own, settings)?;
        // Many sites require PFS, which shows only at the first rekey.
        let with_pfs = "esp_proposals = aes256-sha256-modp2048\nstart_action";
        fs::write(&file, exported.replace("start_action", with_pfs))?;
        let namespace = format!("--net=/run/netns/{ns}");
        let daemon = Command::new("nsenter")
            .args([&namespace, "charon-systemd"])
            .env("STRONGSWAN_CONF", own)
            .stdout(File::create(log_file)?)
            .spawn()?;
        let site = Self { id, daemon, namespace, uri: format!("unix://{socket}") };
        let load =
            || run("swanctl", &["--load-all", "--file", &file, "--uri", &site.uri]).map(drop);
        until("the remote site loads its configuration", TIMEOUT, load).await?;
        Ok(site)
    }

    /// Sends one ping through the tunnel.
    pub(crate) fn ping(&self, target: &str) -> Result<()> {
        ping(&self.namespace, &SITE_HOST.to_string(), target)
    }

    /// Replaces the child SA with one that has PFS.
    pub(crate) async fn rekey(&self) -> Result<()> {
        run(
            "swanctl",
            &["--rekey", "--child", &format!("tandem-{}", self.id), "--uri", &self.uri],
        )?;
        until("the remote site has a child SA with a Diffie-Hellman group", TIMEOUT, || {
            let shown = run("swanctl", &["--list-sas", "--uri", &self.uri])?;
            let has_pfs = |line: &str| line.contains("INSTALLED") && line.contains("MODP_2048");
            ensure!(shown.lines().any(has_pfs), "{shown}");
            Ok(())
        })
        .await
    }
}

impl Drop for IpsecSite {
    fn drop(&mut self) {
        let _ = self.daemon.kill();
        let _ = self.daemon.wait();
    }
}
