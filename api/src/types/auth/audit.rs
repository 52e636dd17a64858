//! Audit log records.

use crate::ApiError;
use model::Revision;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::{IntoParams, ToSchema};

/// The kind of an audit record. Each kind has its own size limit and retention period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditKind {
    /// A change to the configuration, users, keys, webhooks, hosts or cluster.
    Change,
    /// A change to sessions, customers or access policies.
    Subscriber,
    /// A CGNAT lookup.
    Lookup,
    /// A login or logout, or a step that precedes one: registration and the start of 2FA setup.
    Login,
    /// A write that the replicated state rejected.
    Refused,
}

impl AuditKind {
    /// All kinds.
    pub const ALL: [Self; 5] =
        [Self::Change, Self::Subscriber, Self::Lookup, Self::Login, Self::Refused];

    /// Returns the name used in queries and metrics.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Change => "change",
            Self::Subscriber => "subscriber",
            Self::Lookup => "lookup",
            Self::Login => "login",
            Self::Refused => "refused",
        }
    }

    /// Returns the kind with this [`Self::label`].
    fn from_label(label: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.label() == label)
    }

    /// Returns the kind of an action that was not refused.
    #[must_use]
    pub fn of(action: &str) -> Self {
        match action.split_once('.').unwrap_or((action, "")) {
            ("login" | "logout" | "token", _) | ("user", "register") | ("totp", "setup") => {
                Self::Login
            }
            ("session" | "local_user" | "radius" | "policy", _) => Self::Subscriber,
            ("address" | "troubleshooting", _) => Self::Lookup,
            _ => Self::Change,
        }
    }
}

/// Audit log query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct AuditQuery {
    /// Maximum number of records, 1 to 1000; default 100.
    pub limit: Option<u32>,
    /// Return only records before this ID; use `next` of the previous page.
    pub before: Option<String>,
    /// Return only these kinds, separated by commas: `change`, `subscriber`, `lookup`, `login` or `refused`.
    pub kind: Option<String>,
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

    /// Returns the requested kinds; all by default.
    ///
    /// # Errors
    /// [`ApiError::BadRequest`] for an unknown kind.
    pub fn kinds(&self) -> Result<Vec<AuditKind>, ApiError> {
        let Some(names) = &self.kind else { return Ok(AuditKind::ALL.to_vec()) };
        names.split(',').map(AuditKind::from_label).collect::<Option<Vec<_>>>().ok_or_else(|| {
            let all = AuditKind::ALL.map(AuditKind::label).join(", ");
            ApiError::BadRequest { message: format!("kind must be one or more of {all}") }
        })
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
    /// `token`, `api_key`, `password`, or `local` for root on a member.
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
