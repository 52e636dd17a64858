use super::{Answer, Call, Client, ClientError};
use crate::types::updates::{MachineJobList, MachineOrder, PowerRequest, UpdateStatus};
use reqwest::Method;

/// Packages and power of the machine that answers. Every method fails with [`ClientError`] as described there.
#[allow(clippy::missing_errors_doc, reason = "said once, above")]
impl Client {
    /// `GET /api/v1/updates/status`.
    pub async fn updates(&self) -> Result<Answer<UpdateStatus>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "updates", "status"])).await
    }

    /// `GET /api/v1/updates/history`.
    pub async fn machine_jobs(&self) -> Result<Answer<MachineJobList>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "updates", "history"])).await
    }

    /// `POST /api/v1/updates/reboot`.
    pub async fn reboot(&self, request: PowerRequest) -> Result<Answer<MachineOrder>, ClientError> {
        self.enveloped(Call::new(Method::POST, &["api", "v1", "updates", "reboot"]).json(&request))
            .await
    }
}
