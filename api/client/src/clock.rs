//! Client calls for the cluster time.

use super::{Answer, Call, Client, ClientError};
use api::types::clock::ClockInfo;
use reqwest::Method;

/// Cluster time. All methods fail with [`ClientError`].
#[allow(clippy::missing_errors_doc, reason = "documented on the impl block")]
impl Client {
    /// `GET /api/v1/cluster/clock`.
    pub async fn clock(&self) -> Result<Answer<ClockInfo>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "cluster", "clock"])).await
    }

    /// `POST /api/v1/cluster/clock`.
    pub async fn set_clock(&self) -> Result<Answer<ClockInfo>, ClientError> {
        self.enveloped(Call::new(Method::POST, &["api", "v1", "cluster", "clock"])).await
    }
}
