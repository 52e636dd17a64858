//! The local certificate authority, which issues certificates for the operator's own servers and clients.

use super::FieldError;
use super::config::is_domain;
use model::Secret;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use utoipa::ToSchema;

/// `ub-common-name` and `ub-organization-name` of RFC 5280.
const NAME_CHARS_MAX: usize = 64;
const SANS_MAX: usize = 32;
const VALIDITY_DAYS_MAX: u32 = 36_500;

/// Request to create the CA.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct CaRequest {
    /// The CA's name.
    #[schema(default = "Tandem Local CA", max_length = 64)]
    pub common_name: String,
    /// The organisation in its subject.
    #[schema(max_length = 64)]
    pub organization: Option<String>,
    /// How long it is valid.
    #[schema(default = 3650, minimum = 1, maximum = 36_500)]
    pub validity_days: u32,
    /// Replace an existing CA, and delete its key and certificates.
    pub replace: bool,
}

impl Default for CaRequest {
    fn default() -> Self {
        Self {
            common_name: "Tandem Local CA".to_owned(),
            organization: None,
            validity_days: 3650,
            replace: false,
        }
    }
}

/// The CA.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Ca {
    /// Its distinguished name.
    #[schema(example = "O=Example, CN=Example CA")]
    pub subject: String,
    /// Its serial number, in hexadecimal.
    pub serial: String,
    /// Start of validity (Unix seconds).
    pub not_before: u64,
    /// End of validity (Unix seconds).
    pub not_after: u64,
    /// SHA-256 of its certificate, in hexadecimal.
    pub fingerprint: String,
    /// Its certificate.
    pub certificate_pem: String,
    /// A revocation list, which is valid for seven days from now.
    pub crl_pem: String,
}

/// The purpose of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum CertificateType {
    /// A TLS server.
    Server,
    /// A TLS client.
    Client,
}

impl CertificateType {
    /// Returns its name in the API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Server => "server",
            Self::Client => "client",
        }
    }
}

/// Request to issue a certificate with a new key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CertificateRequest {
    /// Its purpose.
    pub cert_type: CertificateType,
    /// Its name. A server's is also a subject alternative name, if it is a host name or an address.
    #[schema(example = "bng.example.net", max_length = 64)]
    pub common_name: String,
    /// Subject alternative names: host names, wildcards such as `*.example.net`, IP addresses and email addresses.
    #[serde(default)]
    #[schema(max_items = 32)]
    pub sans: Vec<String>,
    /// How long it is valid, at most until the CA expires.
    #[serde(default = "one_year")]
    #[schema(default = 365, minimum = 1, maximum = 36_500)]
    pub validity_days: u32,
}

const fn one_year() -> u32 {
    365
}

/// A subject alternative name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlternativeName<'a> {
    /// A host name or a wildcard.
    Dns(&'a str),
    /// An IP address.
    Address(IpAddr),
    /// An email address.
    Email(&'a str),
}

/// Returns whether a name is a domain name without a trailing dot.
fn is_host(name: &str) -> bool {
    is_domain(name) && !name.ends_with('.')
}

impl<'a> AlternativeName<'a> {
    /// Recognises the kind of a name.
    #[must_use]
    pub fn parse(text: &'a str) -> Option<Self> {
        if let Ok(address) = text.parse() {
            return Some(Self::Address(address));
        }
        if let Some((user, host)) = text.split_once('@') {
            let is_user = (1..=NAME_CHARS_MAX).contains(&user.len())
                && user.bytes().all(|b| b.is_ascii_graphic());
            return if is_user && is_host(host) { Some(Self::Email(text)) } else { None };
        }
        let host = text.trim_prefix("*.");
        if is_host(host) { Some(Self::Dns(text)) } else { None }
    }
}

/// The state of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum CertificateStatus {
    /// It is valid.
    Active,
    /// It was revoked.
    Revoked,
    /// Its validity has ended.
    Expired,
}

impl CertificateStatus {
    /// Returns its name in the API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Revoked => "revoked",
            Self::Expired => "expired",
        }
    }
}

/// A certificate that the CA has issued.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Certificate {
    /// Its serial number, in hexadecimal.
    pub id: String,
    /// Its purpose.
    pub cert_type: CertificateType,
    /// Its name.
    pub common_name: String,
    /// Its subject alternative names.
    pub sans: Vec<String>,
    /// Its state.
    pub status: CertificateStatus,
    /// Start of validity (Unix seconds).
    pub not_before: u64,
    /// End of validity (Unix seconds).
    pub not_after: u64,
    /// When it was issued (Unix seconds).
    pub created_at: u64,
    /// When it was revoked (Unix seconds).
    pub revoked_at: Option<u64>,
    /// The certificate itself.
    pub certificate_pem: String,
}

/// The issued certificates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CertificateList {
    /// The certificates, oldest first.
    pub certificates: Vec<Certificate>,
}

/// A new certificate with its key.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct IssuedCertificate {
    /// The certificate.
    #[serde(flatten)]
    pub certificate: Certificate,
    /// Its private key (PKCS #8).
    #[schema(value_type = String, format = Password)]
    pub private_key_pem: Secret,
    /// The CA's certificate.
    pub ca_certificate_pem: String,
}

/// Adds an error unless `name` can be part of a certificate's subject.
fn check_name(errors: &mut Vec<FieldError>, path: &str, name: &str) {
    let is_valid = !name.trim().is_empty()
        && name.chars().count() <= NAME_CHARS_MAX
        && !name.contains(char::is_control);
    if !is_valid {
        errors.push(FieldError::new(
            path,
            format!("must be 1 to {NAME_CHARS_MAX} printable characters"),
        ));
    }
}

/// Adds an error unless `days` is an allowed period of validity.
fn check_days(errors: &mut Vec<FieldError>, days: u32) {
    if !(1..=VALIDITY_DAYS_MAX).contains(&days) {
        errors.push(FieldError::new("validity_days", format!("must be 1 to {VALIDITY_DAYS_MAX}")));
    }
}

impl CaRequest {
    /// Returns all validation errors.
    #[must_use]
    pub fn errors(&self) -> Vec<FieldError> {
        let mut errors = Vec::new();
        check_name(&mut errors, "common_name", &self.common_name);
        if let Some(organization) = &self.organization {
            check_name(&mut errors, "organization", organization);
        }
        check_days(&mut errors, self.validity_days);
        errors
    }
}

impl CertificateRequest {
    /// Returns the subject alternative names. TLS clients ignore a server's common name, so it is among them.
    #[must_use]
    pub fn alternative_names(&self) -> Vec<String> {
        let name = &self.common_name;
        let needs_common_name = self.cert_type == CertificateType::Server
            && !self.sans.contains(name)
            && AlternativeName::parse(name).is_some();
        let mut names = self.sans.clone();
        if needs_common_name {
            names.insert(0, name.clone());
        }
        names
    }

    /// Returns all validation errors.
    #[must_use]
    pub fn errors(&self) -> Vec<FieldError> {
        let mut errors = Vec::new();
        check_name(&mut errors, "common_name", &self.common_name);
        check_days(&mut errors, self.validity_days);
        if self.sans.len() > SANS_MAX {
            errors.push(FieldError::new("sans", format!("must have at most {SANS_MAX} entries")));
        } else if let Some(n) =
            self.sans.iter().position(|name| AlternativeName::parse(name).is_none())
        {
            errors.push(FieldError::new(
                format!("sans[{n}]"),
                "must be a host name in ASCII, an IP address or an email address",
            ));
        } else if self.cert_type == CertificateType::Server && self.alternative_names().is_empty() {
            errors.push(FieldError::new("sans", "a server needs a host name or an IP address"));
        }
        errors
    }
}
