//! Client call for flow export.

use super::{Answer, Call, Client, ClientError};
use api::ReadLevel;
use api::types::flow_export::FlowExportStatus;
use reqwest::Method;

impl Client {
    /// `GET /api/v1/flow-export/status`.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn flow_export_status(
        &self,
        level: ReadLevel,
    ) -> Result<Answer<FlowExportStatus>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "flow-export", "status"]).level(level))
            .await
    }
}
