//! Client calls for L2TP tunnels.

use super::{Answer, Call, Client, ClientError};
use api::ReadLevel;
use api::types::l2tp::{L2tpTunnel, L2tpTunnelList};
use reqwest::Method;

/// L2TP tunnels. All methods fail with [`ClientError`].
#[allow(clippy::missing_errors_doc, reason = "documented on the impl block")]
impl Client {
    /// `GET /api/v1/l2tp/tunnels`.
    pub async fn l2tp_tunnels(
        &self,
        level: ReadLevel,
    ) -> Result<Answer<L2tpTunnelList>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "l2tp", "tunnels"]).level(level)).await
    }

    /// `GET /api/v1/l2tp/tunnels/{id}`.
    pub async fn l2tp_tunnel(&self, id: u16) -> Result<Answer<L2tpTunnel>, ClientError> {
        let id = id.to_string();
        self.enveloped(Call::new(Method::GET, &["api", "v1", "l2tp", "tunnels", &id])).await
    }

    /// `POST /api/v1/l2tp/tunnels/{id}/drain`.
    pub async fn drain_l2tp_tunnel(&self, id: u16) -> Result<Answer<L2tpTunnel>, ClientError> {
        let id = id.to_string();
        self.enveloped(Call::new(Method::POST, &["api", "v1", "l2tp", "tunnels", &id, "drain"]))
            .await
    }

    /// `POST /api/v1/l2tp/tunnels/{id}/close`.
    pub async fn close_l2tp_tunnel(&self, id: u16) -> Result<Answer<L2tpTunnel>, ClientError> {
        let id = id.to_string();
        self.enveloped(Call::new(Method::POST, &["api", "v1", "l2tp", "tunnels", &id, "close"]))
            .await
    }
}
