//! Audit log records.

use model::Revision;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::{IntoParams, ToSchema};

/// Audit log query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct AuditQuery {
    /// Maximum number of records, 1 to 1000; default 100.
    pub limit: Option<u32>,
    /// Return only records before this ID; use `next` of the previous page.
    pub before: Option<String>,
}

impl AuditQuery {
    /// Maximum number of records in a response.
    pub const LIMIT_MAX: u32 = 1000;
    const LIMIT_DEFAULT: u32 = 100;

    /// Returns the requested limit or the default.
    #[must_use]
    pub fn limit(&self) -> u32 {
        self.limit.unwrap_or(Self::LIMIT_DEFAULT)
    }
}

/// An audit log record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditEntry {
    /// Record ID; IDs sort in write order.
    pub id: String,
    /// Revision of the record. If the change and its record share a Raft log entry, also the revision of the change.
    #[schema(value_type = u64)]
    pub revision: Revision,
    /// Time of the action (Unix seconds).
    pub created_at: u64,
    /// User who performed the action.
    pub actor_id: String,
    /// Same as `actor_id`.
    pub user_id: String,
    /// The user's role at the time.
    pub role: String,
    /// `token`, `api_key` or `password`.
    pub credential: String,
    /// Action, such as `user.update`.
    pub action: String,
    /// Affected object, such as `user/ann`.
    pub object: String,
    /// `done`, `refused: ...`, or `requested` if the node stopped before the outcome was known.
    pub outcome: String,
    /// One-line human-readable summary.
    pub details: String,
    /// Previous value, without secrets; null for a creation.
    #[schema(value_type = Object)]
    pub before: Value,
    /// New value, without secrets; null for a deletion.
    #[schema(value_type = Object)]
    pub after: Value,
    /// Address of the client.
    pub ip_addr: Option<String>,
    /// Id of the request.
    pub request_id: String,
    /// Node that handled the request.
    pub node: String,
}

/// Audit records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditList {
    /// Entries, newest first.
    pub audit: Vec<AuditEntry>,
    /// Number of entries.
    pub count: usize,
    /// Value of `before` for the next page; null on the last page.
    pub next: Option<String>,
}
