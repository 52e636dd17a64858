//! The authenticated caller of a request, its `If-Match` condition, and response metadata.

mod identity;
pub mod jwt;

pub use identity::{CredentialRef, FirstStep, Identity, Origin, Presented, Refresh, Session};
pub use jwt::Claims;

use api::types::CredentialKind;
use api::{ApiError, PermissionSet};
use model::{ApiRole, Revision};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// Response metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Meta {
    /// Revision that a read reflects or a write created.
    pub revision: Option<Revision>,
    /// Version of the resource, if it has one. A write passes it in `If-Match`.
    pub version: Option<Revision>,
}

impl Meta {
    /// Creates metadata for `revision`.
    #[must_use]
    pub fn at(revision: Revision) -> Self {
        Self { revision: Some(revision), version: None }
    }

    /// Adds the resource's version.
    #[must_use]
    pub fn of(self, version: Revision) -> Self {
        Self { version: Some(version), ..self }
    }
}

/// Precondition of a write, from `If-Match` (RFC 9110 §13.1.1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IfMatch {
    /// The header is absent.
    #[default]
    Any,
    /// `*`: the resource must exist.
    Present,
    /// The resource must have this version; 0 means that it was never modified.
    Revision(Revision),
}

/// Result of an operation, with its metadata.
pub type Reply<T> = Result<(T, Meta), ApiError>;

/// The authenticated caller of a request. Sent along when a write is forwarded to the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Caller {
    /// Login name; for an API key, that of its owner.
    pub username: String,
    /// The user's role.
    pub role: ApiRole,
    /// Permissions of the credential.
    pub permissions: PermissionSet,
    /// Type of the credential.
    pub credential: CredentialKind,
    /// Address of the client.
    pub address: Option<IpAddr>,
    /// Request ID, for logs and audit records.
    pub request_id: String,
    /// The `Idempotency-Key` header: requests from one user with the same key are applied once.
    pub idempotency_key: Option<String>,
    /// The `If-Match` header, which guards every write made for this caller. The router accepts it only on operations
    /// that declare it in the OpenAPI document.
    pub if_match: IfMatch,
}

/// Proof that the caller can read this node's data directory, verified by
/// [`Api::check_bootstrap`](crate::service::Api::check_bootstrap).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BootstrapAuth {
    /// Request ID, for logs and audit records.
    pub request_id: String,
    /// The `Idempotency-Key` header.
    pub idempotency_key: Option<String>,
}

/// Like [`BootstrapAuth`], but also valid on a cluster member. Verified by
/// [`Api::check_local`](crate::service::Api::check_local).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalAuth {
    /// Request ID, for logs and audit records.
    pub request_id: String,
}
