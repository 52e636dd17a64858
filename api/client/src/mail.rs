//! Email notification.

use super::{Answer, Call, Client, ClientError};
use api::types::mail::MailSent;
use reqwest::Method;

impl Client {
    /// `POST /api/v1/notify/smtp/test`, with the running settings.
    pub async fn mail_test(&self) -> Result<Answer<MailSent>, ClientError> {
        self.enveloped(Call::new(Method::POST, &["api", "v1", "notify", "smtp", "test"])).await
    }
}
