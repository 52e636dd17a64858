//! Client calls for the acknowledgements of warnings.

use super::{Answer, Call, Client, ClientError};
use api::ReadLevel;
use api::types::Deleted;
use api::types::problem::{AcknowledgeRequest, Acknowledgement, AcknowledgementList};
use reqwest::Method;

/// Acknowledgements. All methods fail with [`ClientError`].
#[allow(clippy::missing_errors_doc, reason = "documented on the impl block")]
impl Client {
    /// `GET /api/v1/cluster/acknowledgements`.
    pub async fn acknowledgements(
        &self,
        level: ReadLevel,
    ) -> Result<Answer<AcknowledgementList>, ClientError> {
        let path = ["api", "v1", "cluster", "acknowledgements"];
        self.enveloped(Call::new(Method::GET, &path).level(level)).await
    }

    /// `PUT /api/v1/cluster/acknowledgements/{id}`.
    pub async fn acknowledge(
        &self,
        id: &str,
        request: &AcknowledgeRequest,
    ) -> Result<Answer<Acknowledgement>, ClientError> {
        let path = ["api", "v1", "cluster", "acknowledgements", id];
        self.enveloped(Call::new(Method::PUT, &path).json(request)).await
    }

    /// `DELETE /api/v1/cluster/acknowledgements/{id}`.
    pub async fn withdraw_acknowledgement(&self, id: &str) -> Result<Answer<Deleted>, ClientError> {
        let path = ["api", "v1", "cluster", "acknowledgements", id];
        self.enveloped(Call::new(Method::DELETE, &path)).await
    }
}
