//! Client calls for host updates and reboot.

use super::{Answer, Call, Client, ClientError};
use api::types::updates::{MachineJobList, MachineOrder, PowerRequest, UpdateStatus};
use reqwest::Method;

/// Updates and reboot of the responding node's host. All methods fail with [`ClientError`].
#[allow(clippy::missing_errors_doc, reason = "documented on the impl block")]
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
