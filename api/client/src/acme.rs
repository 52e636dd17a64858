//! ACME certificates.

use super::{Answer, Call, Client, ClientError};
use api::types::acme::{AcmeCertificate, AcmeStatus};
use api::types::object::ObjectList;
use reqwest::Method;

impl Client {
    /// `GET /api/v1/acme/certs`.
    pub async fn acme_certificates(
        &self,
    ) -> Result<Answer<ObjectList<AcmeCertificate>>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "acme", "certs"])).await
    }

    /// `POST /api/v1/acme/certs/{id}/renew`.
    pub async fn acme_renew(&self, id: &str) -> Result<Answer<AcmeStatus>, ClientError> {
        self.enveloped(Call::new(Method::POST, &["api", "v1", "acme", "certs", id, "renew"])).await
    }

    /// `POST /api/v1/acme/certs/{id}/publish`.
    pub async fn acme_publish(&self, id: &str) -> Result<Answer<AcmeStatus>, ClientError> {
        self.enveloped(Call::new(Method::POST, &["api", "v1", "acme", "certs", id, "publish"]))
            .await
    }

    /// `POST /api/v1/acme/dns-providers/{id}/test`.
    pub async fn test_dns_provider(
        &self,
        id: &str,
    ) -> Result<Answer<serde_json::Value>, ClientError> {
        self.enveloped(Call::new(Method::POST, &["api", "v1", "acme", "dns-providers", id, "test"]))
            .await
    }
}
