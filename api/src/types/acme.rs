//! The state of ACME certificates.

use model::Secret;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// The account at the ACME CA.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AcmeAccount {
    /// The CA's directory.
    pub directory_url: String,
    /// The account's email address.
    pub contact_email: String,
    /// Whether the CA has an account with this address.
    pub registered: bool,
}

/// Sets the account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AcmeAccountRequest {
    /// The account's email address. Setting it accepts the CA's terms of service.
    pub contact_email: String,
    /// The CA's directory; unchanged if absent.
    #[serde(default)]
    pub directory_url: Option<String>,
}

/// The main fields of a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct AcmeCertificate {
    /// Its name in the configuration.
    pub id: String,
    /// The first host name.
    pub common_name: String,
    /// Its state.
    pub status: AcmeStatus,
}

/// The state of a certificate. Times are Unix seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AcmeStatus {
    /// A summary.
    pub state: AcmeState,
    /// Start of the current certificate's validity.
    pub issued_at: Option<u64>,
    /// End of its validity.
    pub expires_at: Option<u64>,
    /// Time of the latest order.
    pub attempted_at: Option<u64>,
    /// Why that order is not complete. With a manual DNS provider, it lists the records to create.
    pub error: Option<String>,
    /// The latest request to each webhook target.
    pub webhooks: BTreeMap<String, AcmeDelivery>,
}

/// A summary of a certificate's state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum AcmeState {
    /// It has not been issued yet.
    #[default]
    Pending,
    /// It is valid.
    Active,
    /// An order is running.
    Renewing,
    /// The latest order failed. An earlier certificate stays in use.
    Failed,
    /// It has expired.
    Expired,
}

impl AcmeState {
    /// Returns its name in the API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Active => "active",
            Self::Renewing => "renewing",
            Self::Failed => "failed",
            Self::Expired => "expired",
        }
    }
}

/// A request to a webhook target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AcmeDelivery {
    /// Its time in Unix seconds.
    pub at: u64,
    /// Why it failed.
    pub error: Option<String>,
}

/// The body of a request to a webhook target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeExport {
    /// The host names.
    pub names: Vec<String>,
    /// The certificate, followed by its chain.
    pub cert_pem: String,
    /// The private key (PKCS #8).
    pub key_pem: Secret,
    /// End of its validity in Unix seconds.
    pub expires_at: u64,
}
