//! Who asks, on which version, and what stands beside an answer.

mod identity;
pub mod jwt;

pub use identity::{FirstStep, Hold, Identity, Origin, Presented, Refresh, Session};
pub use jwt::Claims;

use api::types::CredentialKind;
use api::{ApiError, PermissionSet};
use model::{ApiRole, Revision};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// What stands beside an answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Meta {
    /// For a read, the revision it shows; for a write, the revision it made.
    pub revision: Option<Revision>,
    /// The version of what it shows, if that has one: what a write names in `If-Match`.
    pub version: Option<Revision>,
}

impl Meta {
    /// An answer of this revision.
    #[must_use]
    pub fn at(revision: Revision) -> Self {
        Self { revision: Some(revision), version: None }
    }

    /// The same, about something of that version.
    #[must_use]
    pub fn of(self, version: Revision) -> Self {
        Self { version: Some(version), ..self }
    }
}

/// The version that a write is allowed on, from `If-Match` (RFC 9110 §13.1.1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IfMatch {
    /// No such header.
    #[default]
    Any,
    /// `*`: any version, as long as it is there.
    Present,
    /// This version; 0 is that of what nobody has changed yet.
    Revision(Revision),
}

/// An answer with its revision.
pub type Reply<T> = Result<(T, Meta), ApiError>;

/// Who asks, as its credential says. Travels with a write that is forwarded to the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Caller {
    /// Login name; of a key, its owner's.
    pub username: String,
    /// The user's role.
    pub role: ApiRole,
    /// What this credential may do.
    pub permissions: PermissionSet,
    /// What it was.
    pub credential: CredentialKind,
    /// Address of the client.
    pub address: Option<IpAddr>,
    /// Of this request, for logs and audit.
    pub request_id: String,
    /// From the header `Idempotency-Key`: the same key from the same user is done once.
    pub idempotency_key: Option<String>,
    /// From the header `If-Match`. Whatever is written for this caller is done on that version or not at all; the
    /// router lets it through only where the document says so.
    pub if_match: IfMatch,
}

/// Proof that the caller can read this node's data directory; [`Api::check_bootstrap`](crate::service::Api::check_bootstrap) said so.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BootstrapAuth {
    /// Of this request, for logs and audit.
    pub request_id: String,
    /// From the header `Idempotency-Key`.
    pub idempotency_key: Option<String>,
}

/// Proof that the caller can read this node's data directory, whether or not the node belongs to a cluster;
/// [`Api::check_local`](crate::service::Api::check_local) said so.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalAuth {
    /// Of this request, for logs and audit.
    pub request_id: String,
}
