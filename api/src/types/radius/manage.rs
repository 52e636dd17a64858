//! RADIUS administration under `/api/v1/radius`: users, batches, records and server status.

use super::{AccountingRecord, PostAuth, RadiusUser};
use crate::types::config::LoginOrder;
use model::Revision;
use serde::{Deserialize, Serialize};
pub use status::radius::RadiusServerStatus;
use utoipa::{IntoParams, ToSchema};

/// RADIUS user list query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct RadiusUserQuery {
    /// Maximum number of entries, 1 to 1000; default 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<u32>,
    /// Return only names after this one; use `next` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

impl RadiusUserQuery {
    /// Default page size.
    pub const LIMIT_DEFAULT: u32 = 100;
    /// Maximum page size.
    pub const LIMIT_MAX: u32 = 1000;
}

/// A RADIUS user with its batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RadiusUserInfo {
    /// The user.
    #[serde(flatten)]
    pub user: RadiusUser,
    /// Batch name.
    pub batch: String,
    /// Last valid day, in UTC.
    pub expiration_date: Option<String>,
    /// Version for `If-Match`.
    #[serde(default)]
    #[schema(value_type = u64)]
    pub revision: Revision,
}

/// A page of users.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RadiusUserList {
    /// Entries, sorted by name.
    pub users: Vec<RadiusUserInfo>,
    /// Number of entries on this page.
    pub count: usize,
    /// Cursor for the next page; pass it as `after`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// Update of a RADIUS user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RadiusUserUpdate {
    /// Whether the user may log in.
    pub is_active: bool,
}

/// A batch, without its users.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RadiusBatchInfo {
    /// Name.
    pub name: String,
    /// `csv` or `prefix`.
    #[schema(example = "prefix")]
    pub strategy: String,
    /// Number of users created.
    pub users: usize,
    /// Last valid day of its users, in UTC.
    pub expiration_date: Option<String>,
    /// Creation time (Unix seconds).
    pub created_at: u64,
    /// False if creation was interrupted; none of its users can then log in. Create the batch again or remove it.
    pub is_complete: bool,
    /// Version for `If-Match`.
    #[serde(default)]
    #[schema(value_type = u64)]
    pub revision: Revision,
}

/// All batches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RadiusBatchList {
    /// Entries, sorted by name.
    pub batches: Vec<RadiusBatchInfo>,
    /// Number of entries.
    pub count: usize,
}

/// Response to a removal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RadiusRemoved {
    /// Name of the removed user or batch.
    pub name: String,
}

/// Accounting session query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct RadiusSessionQuery {
    /// Only this user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub username: Option<String>,
    /// `true` for open sessions only, `false` for ended ones only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_open: Option<bool>,
    /// Page number, from 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(minimum = 1)]
    pub page: Option<u32>,
    /// Maximum number of entries, 1 to 1000; default 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<u32>,
}

impl RadiusSessionQuery {
    /// Default page size.
    pub const LIMIT_DEFAULT: u32 = 100;
    /// Maximum page size.
    pub const LIMIT_MAX: u32 = 1000;
}

/// A page of sessions, newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RadiusSessionList {
    /// Entries, newest first.
    pub sessions: Vec<AccountingRecord>,
    /// Number of entries on this page.
    pub count: usize,
    /// Total number of sessions on all pages.
    pub total: usize,
}

/// Authentication log query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct PostAuthQuery {
    /// Maximum number of entries, 1 to 1000; default 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<u32>,
    /// Return only older entries; use `next` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<String>,
}

impl PostAuthQuery {
    /// Default page size.
    pub const LIMIT_DEFAULT: u32 = 100;
    /// Maximum page size.
    pub const LIMIT_MAX: u32 = 1000;
}

/// The outcome of one authentication.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PostAuthEntry {
    /// Entry ID, for pagination.
    pub id: String,
    /// Time of the report (Unix seconds).
    pub at: u64,
    /// The reported outcome.
    #[serde(flatten)]
    pub outcome: PostAuth,
}

/// A page of outcomes, newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PostAuthList {
    /// Entries, newest first.
    pub outcomes: Vec<PostAuthEntry>,
    /// Number of entries on this page.
    pub count: usize,
    /// Cursor for the next page; pass it as `before`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// Status of the RADIUS servers and of the accounting queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RadiusStatus {
    /// Authentication order.
    pub login: LoginOrder,
    /// Number of queued Start and Stop records that no accounting server has acknowledged.
    pub waiting: usize,
    /// Time of the oldest queued record (Unix seconds).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest_at: Option<u64>,
    /// Number of records lost to queue overflow since the cluster was bootstrapped.
    pub lost: u64,
    /// Server status per data node.
    pub nodes: Vec<RadiusNodeStatus>,
}

/// The RADIUS servers as seen by one node. Only a group's active node sends requests for its subscribers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RadiusNodeStatus {
    /// Node name.
    pub node: String,
    /// Servers in the order in which they are tried; absent if the node does not respond.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub servers: Option<Vec<RadiusServerStatus>>,
}
