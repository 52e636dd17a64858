//! Client calls for multi-WAN.

use super::{Answer, Call, Client, ClientError};
use api::types::uplinks::{Migrated, PreviewRequest, UplinkFlowList, UplinkStatus};
use reqwest::Method;

/// Multi-WAN. All methods fail with [`ClientError`].
#[allow(clippy::missing_errors_doc, reason = "documented on the impl block")]
impl Client {
    /// `GET /api/v1/multiwan/status`.
    pub async fn uplinks(&self) -> Result<Answer<UplinkStatus>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "multiwan", "status"])).await
    }

    /// `GET /api/v1/multiwan/flows`.
    pub async fn uplink_flows(&self) -> Result<Answer<UplinkFlowList>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "multiwan", "flows"])).await
    }

    /// `POST /api/v1/multiwan/flows/{label}/migrate`.
    pub async fn migrate_flows(&self, policy: &str) -> Result<Answer<Migrated>, ClientError> {
        let path = ["api", "v1", "multiwan", "flows", policy, "migrate"];
        self.enveloped(Call::new(Method::POST, &path)).await
    }

    /// `POST /api/v1/multiwan/preview`.
    pub async fn preview_uplinks(
        &self,
        request: &PreviewRequest,
    ) -> Result<Answer<UplinkFlowList>, ClientError> {
        let call = Call::new(Method::POST, &["api", "v1", "multiwan", "preview"]);
        self.enveloped(call.json(request)).await
    }
}
