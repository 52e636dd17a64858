//! A peer of WireGuard on the core: `wg-quick` with the file that the API has given out.

use super::{PATIENCE, Site};
use crate::access::checks::{Checks, until};
use crate::lab::cluster::{DATA_NODES, eventually};
use crate::lab::netns::run;
use crate::lab::topology::{WORK_DIR, node_ns};
use anyhow::{Result, ensure};
use api::types::config::{PeerConfig, TunnelConfig};
use dataplane::boottime_now;
use serde_json::json;

/// What peers dial: the core routes its network to the group.
const DIALLED: &str = "203.0.113.250";
/// The gateway within the tunnel.
const INSIDE: &str = "10.10.0.1";
const CORE: &str = "--net=/run/netns/tdm-core";

/// A peer that is up. Dropping it takes it down.
pub(super) struct Peer {
    id: String,
    file: String,
    /// A subscriber that it reaches through the tunnel.
    subscriber: String,
}

impl Drop for Peer {
    fn drop(&mut self) {
        let _ = run("nsenter", &[CORE, "wg-quick", "down", &self.file]);
    }
}

fn ping(target: &str) -> Result<()> {
    run("nsenter", &[CORE, "fping", "-q", "-r", "0", "-t", "300", "-S", "10.10.0.2", target])
        .map(drop)
}

impl Peer {
    /// The gateway answers within the tunnel, and a subscriber behind it.
    pub(super) async fn is_answered(&self) -> Result<String> {
        let since = boottime_now();
        until("the peer is answered", 2 * PATIENCE, || {
            ping(INSIDE).and_then(|()| ping(&self.subscriber))
        })
        .await?;
        Ok(format!("after {} ms", boottime_now().since(since).as_millis()))
    }
}

/// How many nodes have the device.
fn devices() -> usize {
    (0..DATA_NODES)
        .filter(|n| run("ip", &["-n", &node_ns(*n), "link", "show", "wg0"]).is_ok())
        .count()
}

impl Site {
    pub(super) async fn check_tunnel(&self, checks: &mut Checks) -> Result<Peer> {
        self.set("vpn.address", json!(DIALLED)).await?;
        let subscriber = self.address_of(&self.client).await?.to_string();
        let split_routes = vec![subscriber.clone()];
        let tunnel =
            TunnelConfig { split_routes, ..TunnelConfig::new(format!("{INSIDE}/24"), 51820) };
        let tunnel = self.cluster.ask(async |c| c.create_tunnel(&tunnel).await).await?.id;
        let peer = PeerConfig { name: "laptop".into(), ..PeerConfig::default() };
        let id = self.cluster.ask(async |c| c.create_peer(&tunnel, &peer).await).await?.id;
        let files = self.cluster.ask(async |c| c.peer_files(&tunnel, &id).await).await?;
        let file = format!("{WORK_DIR}/tdm-peer.conf");
        std::fs::write(&file, files.split_tunnel.expose())?;
        run("nsenter", &[CORE, "wg-quick", "up", &file])?;
        let peer = Peer { id, file, subscriber };
        checks.note(
            "vpn",
            "a peer connects by the file that it was given",
            peer.is_answered().await,
        );
        checks.note(
            "vpn",
            "the owner alone has the tunnel, and tells of the peer",
            self.is_told().await,
        );
        let mut curl = vec![CORE, "curl", "-ks", "--noproxy", "*", "-m", "1"];
        let url = format!("http://{DIALLED}:8080/");
        curl.push(&url);
        let closed = run("nsenter", &[CORE, "fping", "-q", DIALLED]).and_then(|_| {
            ensure!(run("nsenter", &curl).is_err(), "{url} answers");
            Ok(String::new())
        });
        checks.note("vpn", "nothing else of the node is reached at its address", closed);
        Ok(peer)
    }

    async fn is_told(&self) -> Result<String> {
        eventually("the status has the peer", PATIENCE, || async {
            let status = self.cluster.ask(async |c| c.tunnel_status("wg0").await).await?;
            let is_heard =
                status.peers.iter().any(|peer| peer.handshake_s_ago.is_some() && peer.bytes_in > 0);
            // It answers where packets come from, and a node's own address does not move.
            let dials = run("nsenter", &[CORE, "wg", "show", "tdm-peer", "endpoints"])?;
            ensure!(dials.contains(DIALLED), "the peer dials {dials}");
            let owner = Some(self.cluster.owner().await?.to_string());
            ensure!(
                is_heard && status.node == owner && devices() == 1,
                "{status:?} on {} nodes",
                devices()
            );
            Ok(String::new())
        })
        .await
    }

    /// After a planned move.
    pub(super) async fn check_tunnel_ends(&self, checks: &mut Checks, peer: Peer) {
        let moved = async {
            until("the peer is answered", 2 * PATIENCE, || ping(INSIDE))
                .await
                .and(self.is_told().await)
        };
        checks.note("vpn", "the tunnel moves with its group", moved.await);
        let revoked = async {
            self.cluster.ask(async |c| c.delete_peer("wg0", &peer.id).await).await?;
            until("the peer is shut out", PATIENCE, || {
                ensure!(ping(INSIDE).is_err(), "it is answered");
                Ok(())
            })
            .await?;
            self.set("vpn.wireguard.wg0.enabled", json!(false)).await?;
            until("the device is gone", PATIENCE, || {
                ensure!(devices() == 0, "it is there");
                Ok(())
            })
            .await?;
            Ok(String::new())
        };
        checks.note(
            "vpn",
            "a peer that is removed is shut out, and a tunnel that is off is gone",
            revoked.await,
        );
    }
}
