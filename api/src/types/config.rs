//! The configuration, and the requests that edit, commit and roll it back.

pub use ::config::*;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::{IntoParams, ToSchema};

/// Sets one value in the candidate configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetRequest {
    /// Keys from the root, separated by dots, slashes or spaces. Put a key that contains one of these in double quotes.
    #[schema(example = "pppoe.lcp_echo_interval")]
    pub path: String,
    /// The new value, any JSON.
    pub value: Value,
}

/// Changes values of the running configuration at once, without the candidate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ApplyRequest {
    /// The values to set, in order. A null value deletes its key.
    pub changes: Vec<SetRequest>,
    /// Comment stored with the archived version.
    #[serde(default)]
    #[schema(max_length = 255)]
    pub comment: String,
}

/// Deletes a key and its subtree from the candidate configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DeleteRequest {
    /// Path of the key, in the same syntax as for setting a value.
    #[schema(example = "pools.home")]
    pub path: String,
}

/// Makes the candidate the running configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct CommitRequest {
    /// Comment stored with the archived version.
    #[schema(max_length = 255)]
    pub comment: String,
    /// Roll back automatically after this many seconds unless a second commit confirms this one.
    #[schema(minimum = 10, maximum = 86_400)]
    pub confirm_s: Option<u32>,
}

/// Loads an archived configuration as the candidate; nothing is applied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RollbackRequest {
    /// Version to load, as listed in the history.
    pub version: Option<u64>,
    /// Number of versions to go back; 0 is the newest. If neither field is given, 1: the version before the last
    /// commit.
    pub back: Option<u32>,
}

/// A configuration with its version. Secrets are replaced by `********`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ConfigView {
    /// The configuration tree.
    pub config: Value,
    /// Revision of the commit that created it; 0 before the first commit.
    pub version: u64,
    /// Whether the candidate has uncommitted changes.
    pub pending: bool,
    /// The commit that awaits confirmation, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirm: Option<ConfirmPending>,
}

/// An unconfirmed commit, which is rolled back at its deadline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ConfirmPending {
    /// Deadline in cluster time (Unix seconds).
    pub deadline: u64,
    /// Version that the rollback restores.
    pub previous_version: u64,
    /// User who committed.
    pub author: String,
    /// Reason why confirmation is required.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
}

/// Result of editing the candidate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EditResponse {
    /// The differences between running and candidate.
    pub changes: Vec<ConfigChange>,
    /// Number of entries.
    pub count: usize,
    /// All validation errors that would make a commit fail.
    pub errors: Vec<FieldError>,
}

/// The differences between running and candidate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CompareResponse {
    /// Each difference.
    pub changes: Vec<ConfigChange>,
    /// Number of entries.
    pub count: usize,
    /// The differences as a human-readable diff: `-` for old values, `+` for new ones.
    pub text: String,
    /// All validation errors that would make a commit fail.
    pub errors: Vec<FieldError>,
    /// Changes that would not take effect at once: sessions that keep their current settings, and nodes that lack a
    /// required program.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<FieldError>,
    /// Users who have edited the candidate.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub editors: Vec<String>,
}

/// Result of a commit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CommitResponse {
    /// The new running version.
    pub version: u64,
    /// The committed changes.
    pub changes: Vec<ConfigChange>,
    /// Number of entries.
    pub count: usize,
    /// Deadline for confirmation (Unix seconds), if the commit rolls back automatically.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirm_deadline: Option<u64>,
    /// Whether this confirmed an earlier commit.
    pub confirmed: bool,
    /// Names of data nodes that did not respond to the dry run. They apply the commit when they return.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unchecked: Vec<String>,
    /// Nodes that lack a required program, by the section that needs it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<FieldError>,
}

/// Result of discarding the candidate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DiscardResponse {
    /// Number of discarded changes.
    pub count: usize,
}

/// Configuration history query.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct HistoryQuery {
    /// Maximum number of versions, newest first. At most 50 are archived.
    #[param(minimum = 1, maximum = 50)]
    pub limit: Option<u32>,
}

/// An archived version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ArchiveEntry {
    /// Version number.
    pub version: u64,
    /// Commit time (Unix seconds).
    pub at: u64,
    /// User who committed.
    pub author: String,
    /// Commit comment.
    pub comment: String,
    /// Number of values changed.
    pub changed: usize,
    /// Number of values set in this version.
    #[serde(default)]
    pub values: usize,
    /// SHA-256 of the tree as the API displays it, in hexadecimal.
    #[serde(default)]
    pub hash: String,
    /// Whether this is the running version.
    #[serde(default)]
    pub running: bool,
    /// Whether it was rolled back because it was not confirmed in time.
    #[serde(default)]
    pub taken_back: bool,
}

/// Archived versions, newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ArchiveList {
    /// The versions.
    pub versions: Vec<ArchiveEntry>,
    /// Number of entries.
    pub count: usize,
}
