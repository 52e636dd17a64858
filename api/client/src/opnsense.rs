//! Import from OPNsense.

use super::{Answer, Call, Client, ClientError};
use api::types::opnsense::{OpnsenseImport, OpnsenseRequest};
use reqwest::Method;

impl Client {
    /// `POST /api/v1/config/preview-opnsense`.
    pub async fn preview_opnsense(
        &self,
        request: &OpnsenseRequest,
    ) -> Result<Answer<OpnsenseImport>, ClientError> {
        self.enveloped(
            Call::new(Method::POST, &["api", "v1", "config", "preview-opnsense"]).json(request),
        )
        .await
    }

    /// `POST /api/v1/config/import-opnsense`.
    pub async fn import_opnsense(
        &self,
        request: &OpnsenseRequest,
    ) -> Result<Answer<OpnsenseImport>, ClientError> {
        self.enveloped(
            Call::new(Method::POST, &["api", "v1", "config", "import-opnsense"]).json(request),
        )
        .await
    }
}
