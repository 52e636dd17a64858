//! Errors of ACME accounts and orders.

use crate::addons::dns_provider::DnsError;
use crate::outbound::{HttpError, one_line};
use api::ApiError;
use instant_acme::Error;
use std::time::Duration;

/// A failure to open the account or to order a certificate.
#[derive(Debug, thiserror::Error)]
pub(super) enum AcmeError {
    /// An error of the ACME client. Only its summary is kept, since it may hold the account's URL.
    #[error("{summary}")]
    Client { summary: String },
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error(transparent)]
    Credentials(#[from] serde_json::Error),
    #[error(transparent)]
    Store(#[from] ApiError),
    #[error(transparent)]
    Dns(#[from] DnsError),
    #[error("the order did not end within {} s", timeout.as_secs())]
    Timeout { timeout: Duration },
    #[error("{}", one_line(&format!("the CA asks for proof of {host}, which was not ordered")))]
    UnorderedName { host: String },
    #[error("the CA does not offer this challenge type")]
    ChallengeNotOffered,
    #[error("no node can answer the challenge{}", failed.concat())]
    NoListener { failed: Vec<String> },
    #[error("{}", one_line(&format!("{host}: {problem}")))]
    ChallengeFailed { host: String, problem: String },
    #[error("the CA has refused the order")]
    Refused,
    /// A failed validation, with a remark on proofs that may not have been published.
    #[error("{why}{remark}")]
    Validation { why: Box<Self>, remark: String },
    #[error("the CA has sent no certificate")]
    NoCertificate,
    #[error("the CA has sent a malformed certificate")]
    MalformedCertificate,
    #[error("the CA's certificate lacks the name {0}")]
    MissingName(String),
    #[error("the CA's certificate has another key")]
    WrongKey,
}

impl From<Error> for AcmeError {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the library's enum is not exhaustive")]
    fn from(error: Error) -> Self {
        let summary = one_line(&match error {
            Error::Other(cause) => format!("no response from the CA: {cause}"),
            Error::Api(problem) => format!(
                "the CA says: {}",
                problem.detail.unwrap_or_else(|| problem.r#type.unwrap_or_default())
            ),
            other => other.to_string(),
        });
        Self::Client { summary }
    }
}
