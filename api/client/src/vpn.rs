//! Client calls for WireGuard and IPsec tunnels.

use super::{Answer, Call, Client, ClientError};
use api::types::Deleted;
use api::types::config::{IpsecTunnelConfig, PeerConfig, TunnelConfig};
use api::types::vpn::{
    IpsecFile, IpsecTunnel, IpsecTunnelList, Peer, PeerFiles, PeerList, Tunnel, TunnelList,
    TunnelStatus,
};
use reqwest::Method;

/// WireGuard and IPsec tunnels. All methods fail with [`ClientError`].
#[allow(clippy::missing_errors_doc, reason = "documented on the impl block")]
impl Client {
    /// `GET /api/v1/vpn/ipsec`.
    pub async fn ipsec_tunnels(&self) -> Result<Answer<IpsecTunnelList>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "vpn", "ipsec"])).await
    }

    /// `POST /api/v1/vpn/ipsec`.
    pub async fn create_ipsec_tunnel(
        &self,
        tunnel: &IpsecTunnelConfig,
    ) -> Result<Answer<IpsecTunnel>, ClientError> {
        self.enveloped(Call::new(Method::POST, &["api", "v1", "vpn", "ipsec"]).json(tunnel)).await
    }

    /// `GET /api/v1/vpn/ipsec/{id}/config`.
    pub async fn ipsec_file(&self, id: &str) -> Result<Answer<IpsecFile>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "vpn", "ipsec", id, "config"])).await
    }

    /// `GET /api/v1/vpn/wg`.
    pub async fn tunnels(&self) -> Result<Answer<TunnelList>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "vpn", "wg"])).await
    }

    /// `POST /api/v1/vpn/wg`.
    pub async fn create_tunnel(
        &self,
        tunnel: &TunnelConfig,
    ) -> Result<Answer<Tunnel>, ClientError> {
        self.enveloped(Call::new(Method::POST, &["api", "v1", "vpn", "wg"]).json(tunnel)).await
    }

    /// `GET /api/v1/vpn/wg/{id}/status`.
    pub async fn tunnel_status(&self, id: &str) -> Result<Answer<TunnelStatus>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "vpn", "wg", id, "status"])).await
    }

    /// `GET /api/v1/vpn/wg/{id}/peers`.
    pub async fn peers(&self, id: &str) -> Result<Answer<PeerList>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "vpn", "wg", id, "peers"])).await
    }

    /// `POST /api/v1/vpn/wg/{id}/peers`.
    pub async fn create_peer(
        &self,
        id: &str,
        peer: &PeerConfig,
    ) -> Result<Answer<Peer>, ClientError> {
        self.enveloped(Call::new(Method::POST, &["api", "v1", "vpn", "wg", id, "peers"]).json(peer))
            .await
    }

    /// `DELETE /api/v1/vpn/wg/{id}/peers/{peer}`.
    pub async fn delete_peer(&self, id: &str, peer: &str) -> Result<Answer<Deleted>, ClientError> {
        self.enveloped(Call::new(Method::DELETE, &["api", "v1", "vpn", "wg", id, "peers", peer]))
            .await
    }

    /// `GET /api/v1/vpn/wg/{id}/peers/{peer}/config`.
    pub async fn peer_files(&self, id: &str, peer: &str) -> Result<Answer<PeerFiles>, ClientError> {
        self.enveloped(Call::new(
            Method::GET,
            &["api", "v1", "vpn", "wg", id, "peers", peer, "config"],
        ))
        .await
    }
}
