//! The local certificate authority.

use super::{Answer, Call, Client, ClientError};
use api::types::ca::{
    Ca, CaRequest, Certificate, CertificateList, CertificateRequest, IssuedCertificate,
};
use reqwest::Method;

const CA: [&str; 3] = ["api", "v1", "ca"];
const CERTIFICATES: [&str; 4] = ["api", "v1", "ca", "certs"];

impl Client {
    /// `GET /api/v1/ca`.
    pub async fn ca(&self) -> Result<Answer<Ca>, ClientError> {
        self.enveloped(Call::new(Method::GET, &CA)).await
    }

    /// `POST /api/v1/ca`.
    pub async fn create_ca(&self, request: &CaRequest) -> Result<Answer<Ca>, ClientError> {
        self.enveloped(Call::new(Method::POST, &CA).json(request)).await
    }

    /// `GET /api/v1/ca/certs`.
    pub async fn certificates(&self) -> Result<Answer<CertificateList>, ClientError> {
        self.enveloped(Call::new(Method::GET, &CERTIFICATES)).await
    }

    /// `POST /api/v1/ca/certs`.
    pub async fn issue_certificate(
        &self,
        request: &CertificateRequest,
    ) -> Result<Answer<IssuedCertificate>, ClientError> {
        self.enveloped(Call::new(Method::POST, &CERTIFICATES).json(request)).await
    }

    /// `POST /api/v1/ca/certs/{id}/revoke`.
    pub async fn revoke_certificate(&self, id: &str) -> Result<Answer<Certificate>, ClientError> {
        self.enveloped(Call::new(Method::POST, &["api", "v1", "ca", "certs", id, "revoke"])).await
    }

    /// `DELETE /api/v1/ca/certs/{id}`.
    pub async fn delete_certificate(&self, id: &str) -> Result<Answer<Certificate>, ClientError> {
        self.enveloped(Call::new(Method::DELETE, &["api", "v1", "ca", "certs", id])).await
    }
}
