//! WireGuard checks: a `wg-quick` peer on the core, configured with the file exported by the API.

use super::{Site, TIMEOUT};
use crate::access::checks::{Checks, until};
use crate::lab::cluster::{DATA_NODES, eventually};
use crate::lab::netns::{run, within};
use crate::lab::topology::node_ns;
use crate::lab::vpn::{CORE, TUNNEL_GATEWAY, VPN_ADDRESS, WireGuardPeer};
use anyhow::{Result, ensure};
use api::types::config::{PeerConfig, TunnelConfig};
use api::types::problem::HealthCheck;
use dataplane::boottime_now;
use model::Secret;
use radius::server::Received;
use radius::{Attributes, Code, PACKET_OCTETS_MAX};
use serde_json::json;
use tokio::net::UdpSocket;

/// The peer's address inside the tunnel.
const PEER_ADDRESS: &str = "10.10.0.2";
const RADIUS_SECRET: &str = "shared-with-billing";

/// A peer that is up. Dropping it takes it down.
pub(super) struct Peer {
    id: String,
    _device: WireGuardPeer,
    /// A subscriber that it reaches through the tunnel.
    subscriber: String,
}

impl Peer {
    /// Waits until the peer can ping the gateway and a subscriber through the tunnel.
    pub(super) async fn is_reachable(&self) -> Result<String> {
        let since = boottime_now();
        until("the peer's ping succeeds", 2 * TIMEOUT, || {
            WireGuardPeer::ping(TUNNEL_GATEWAY).and_then(|()| WireGuardPeer::ping(&self.subscriber))
        })
        .await?;
        Ok(format!("after {} ms", boottime_now().since(since).as_millis()))
    }
}

/// Number of nodes that have the WireGuard interface.
fn devices() -> usize {
    (0..DATA_NODES)
        .filter(|n| run("ip", &["-n", &node_ns(*n), "link", "show", "wg0"]).is_ok())
        .count()
}

/// Rejects the logins that come from the cluster's address inside the tunnel, and ignores others. Returns only an error.
async fn reject_logins(socket: UdpSocket) -> Result<String> {
    let secret = Secret::new(RADIUS_SECRET);
    let mut octets = vec![0; PACKET_OCTETS_MAX];
    loop {
        let (len, from) = socket.recv_from(&mut octets).await?;
        if from.ip().to_string() == TUNNEL_GATEWAY {
            let request = Received::open(&octets[..len], &secret)?;
            let reject = request.answer(Code::AccessReject, &Attributes::default(), &secret)?;
            socket.send_to(&reject, from).await?;
        }
    }
}

impl Site {
    /// Runs a RADIUS server on the peer, and has `doctor` test it from the NAS address.
    pub(super) async fn reaches_radius_through_tunnel(&self) -> Result<String> {
        let socket = within("tdm-core", || Ok(std::net::UdpSocket::bind((PEER_ADDRESS, 1812))?))?;
        socket.set_nonblocking(true)?;
        let server = json!({ "address": PEER_ADDRESS, "secret": RADIUS_SECRET });
        let radius = json!({
            "nas_address": TUNNEL_GATEWAY, "source": "nas-address",
            "authentication": { "servers": { "billing": server } },
        });
        let tested = async {
            self.set("radius", radius).await?;
            eventually("the active node reaches the server", TIMEOUT, || async {
                let found = self
                    .cluster
                    .request(async |c| c.with_timeout(TIMEOUT).diagnose().await)
                    .await?;
                let answers = found.notes.iter().any(|note| note.contains("billing answers"));
                let is_unknown = found.unknown.iter().any(|why| why.contains("billing is behind"));
                let has_problem = found.problems.iter().any(|one| one.check == HealthCheck::Radius);
                ensure!(answers && is_unknown && !has_problem, "{found:?}");
                Ok(String::new())
            })
            .await
        };
        tokio::select! {
            result = tested => result,
            error = reject_logins(UdpSocket::from_std(socket)?) => error,
        }
    }

    pub(super) async fn check_tunnel(&self, checks: &mut Checks) -> Result<Peer> {
        self.set("vpn.address", json!(VPN_ADDRESS)).await?;
        let subscriber = self.address_of(&self.client).await?.to_string();
        let split_routes = vec![subscriber.as_str().into()];
        let tunnel = TunnelConfig {
            split_routes,
            ..TunnelConfig::new(format!("{TUNNEL_GATEWAY}/24").into(), 51820)
        };
        let tunnel = self.cluster.request(async |c| c.create_tunnel(&tunnel).await).await?.id;
        let peer = PeerConfig { name: "laptop".into(), ..PeerConfig::default() };
        let id = self.cluster.request(async |c| c.create_peer(&tunnel, &peer).await).await?.id;
        let files = self.cluster.request(async |c| c.peer_files(&tunnel, &id).await).await?;
        let peer =
            Peer { id, _device: WireGuardPeer::up(files.split_tunnel.expose())?, subscriber };
        checks.note(
            "vpn",
            "a peer connects with the exported configuration",
            peer.is_reachable().await,
        );
        checks.note(
            "vpn",
            "only the active node has the tunnel, and it reports the peer",
            self.reports_peer().await,
        );
        let mut curl = vec![CORE, "curl", "-ks", "--noproxy", "*", "-m", "1"];
        let url = format!("http://{VPN_ADDRESS}:8080/");
        curl.push(&url);
        let closed = run("nsenter", &[CORE, "fping", "-q", VPN_ADDRESS]).and_then(|_| {
            ensure!(run("nsenter", &curl).is_err(), "{url} answers");
            Ok(String::new())
        });
        checks.note("vpn", "no other service is reachable at the VPN address", closed);
        Ok(peer)
    }

    async fn reports_peer(&self) -> Result<String> {
        eventually("the status has the peer", TIMEOUT, || async {
            let status = self.cluster.request(async |c| c.tunnel_status("wg0").await).await?;
            let has_handshake =
                status.peers.iter().any(|peer| peer.handshake_s_ago.is_some() && peer.bytes_in > 0);
            // A peer replies to the source of the last packet. That must be the VPN address, since a node's own address
            // does not fail over.
            let endpoint = run("nsenter", &[CORE, "wg", "show", "tdm-peer", "endpoints"])?;
            ensure!(endpoint.contains(VPN_ADDRESS), "the peer's endpoint is {endpoint}");
            let owner = Some(self.cluster.owner().await?.to_string());
            ensure!(
                has_handshake && status.node == owner && devices() == 1,
                "{status:?} on {} nodes",
                devices()
            );
            Ok(String::new())
        })
        .await
    }

    /// Checks the tunnel after a planned failover, then removes the peer and the tunnel.
    pub(super) async fn check_tunnel_ends(&self, checks: &mut Checks, peer: Peer) {
        let moved = async {
            until("the peer's ping succeeds", 2 * TIMEOUT, || WireGuardPeer::ping(TUNNEL_GATEWAY))
                .await
                .and(self.reports_peer().await)
        };
        checks.note("vpn", "the tunnel moves with its group", moved.await);
        let revoked = async {
            self.cluster.request(async |c| c.delete_peer("wg0", &peer.id).await).await?;
            until("the peer loses access", TIMEOUT, || {
                ensure!(WireGuardPeer::ping(TUNNEL_GATEWAY).is_err(), "ping succeeded");
                Ok(())
            })
            .await?;
            self.set("vpn.wireguard.wg0.enabled", json!(false)).await?;
            until("the device is gone", TIMEOUT, || {
                ensure!(devices() == 0, "wg0 remains");
                Ok(())
            })
            .await?;
            Ok(String::new())
        };
        checks.note(
            "vpn",
            "a removed peer loses access, and a disabled tunnel is deleted",
            revoked.await,
        );
    }
}
