//! Configuration history in the AiFw dialect; a view of the same archive as `/api/v1/system/config`.

use super::config::{ArchiveEntry, ConfigChange, ConfirmPending};
use model::UnixMs;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::{IntoParams, ToSchema};

/// An archived configuration version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HistoryEntry {
    /// Version number: the revision of its commit.
    pub version: u64,
    /// SHA-256 of the tree as the API displays it, in hexadecimal. Changing a secret does not change it.
    pub hash: String,
    /// Whether this is the running version.
    pub applied: bool,
    /// Time when it took effect (Unix seconds).
    pub applied_at: u64,
    /// Whether it was rolled back because it was not confirmed in time.
    pub rolled_back: bool,
    /// User who committed.
    pub created_by: String,
    /// Same as `applied_at`: a version takes effect when it is created.
    pub created_at: u64,
    /// Commit comment.
    pub comment: String,
    /// Number of values set in this version.
    pub resource_count: usize,
}

impl From<ArchiveEntry> for HistoryEntry {
    fn from(entry: ArchiveEntry) -> Self {
        Self {
            version: entry.version,
            hash: entry.hash,
            applied: entry.running,
            applied_at: entry.at,
            rolled_back: entry.taken_back,
            created_by: entry.author,
            created_at: entry.at,
            comment: entry.comment,
            resource_count: entry.values,
        }
    }
}

/// Versions, newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HistoryList {
    /// The versions.
    pub versions: Vec<HistoryEntry>,
    /// Number of entries.
    pub count: usize,
}

/// Selects a configuration version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct VersionQuery {
    /// Version number; default: the running version.
    pub version: Option<u64>,
}

/// Selects two versions to compare, as `v1` and `v2` or as `from` and `to`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct DiffQuery {
    /// The older version.
    pub v1: Option<u64>,
    /// The newer version; default: the running version.
    pub v2: Option<u64>,
    /// The same as `v1`.
    pub from: Option<u64>,
    /// The same as `v2`.
    pub to: Option<u64>,
}

impl DiffQuery {
    /// Returns the older version and, if given, the newer one.
    ///
    /// # Errors
    /// A message if the older version is missing or a version is given twice.
    pub fn versions(&self) -> Result<(u64, Option<u64>), String> {
        let has_older_twice = self.v1.is_some() && self.from.is_some();
        let has_newer_twice = self.v2.is_some() && self.to.is_some();
        if has_older_twice || has_newer_twice {
            return Err("give v1 and v2, or from and to, not both".to_owned());
        }
        let old = self.v1.or(self.from).ok_or("v1 (or from) must name a version")?;
        Ok((old, self.v2.or(self.to)))
    }
}

/// The differences between two versions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DiffResponse {
    /// The older version.
    pub v1: u64,
    /// The newer version.
    pub v2: u64,
    /// Hash of the older version, as in the history.
    pub v1_hash: String,
    /// Hash of the newer version.
    pub v2_hash: String,
    /// Whether there is no difference, secrets included.
    pub identical: bool,
    /// Each difference, secrets masked.
    pub changes: Vec<ConfigChange>,
    /// Number of entries.
    pub count: usize,
    /// The differences as a human-readable diff: `-` for old values, `+` for new ones.
    pub text: String,
}

/// Result of validating the running configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CheckResponse {
    /// Whether there is no error.
    pub valid: bool,
    /// Validation errors.
    pub errors: Vec<String>,
    /// Upcoming problems and automatic changes that need attention.
    pub warnings: Vec<String>,
    /// Summary of the running configuration.
    pub info: Vec<String>,
}

/// Archives the running configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SaveRequest {
    /// Comment stored with the version.
    #[schema(max_length = 255)]
    pub comment: String,
}

/// Restores an archived version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RestoreRequest {
    /// Version number, as listed in the history.
    pub version: u64,
    /// Must be empty: interfaces are set in each node's `bngd.toml`, which is not archived.
    #[serde(default)]
    pub interface_map: BTreeMap<String, String>,
}

/// Retention of archived versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Retention {
    /// Maximum number of versions; the oldest is dropped beyond that.
    pub max_versions: u32,
    /// Current number of versions.
    pub current_count: usize,
}

/// Changes the retention of archived versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RetentionRequest {
    /// New maximum number of versions.
    #[schema(minimum = 1, maximum = 50)]
    pub max_versions: u32,
}

/// Starts a commit-confirm window. Unless confirmed, all changes are rolled back when it ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ArmRequest {
    /// Length of the window in seconds.
    #[schema(minimum = 10, maximum = 86_400)]
    pub timeout_secs: u32,
    /// Reason for the window.
    #[schema(max_length = 255)]
    pub description: String,
}

impl Default for ArmRequest {
    fn default() -> Self {
        Self { timeout_secs: 300, description: String::new() }
    }
}

/// Status of the pending automatic rollback.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ConfirmStatus {
    /// Whether a rollback is pending.
    pub active: bool,
    /// Rollback deadline in cluster time (Unix seconds).
    pub expires_at: Option<u64>,
    /// Seconds until the deadline.
    pub seconds_remaining: Option<u64>,
    /// Reason for the window.
    pub description: String,
    /// User who started the window.
    pub author: Option<String>,
    /// Version that the rollback restores.
    pub previous_version: Option<u64>,
}

impl ConfirmStatus {
    /// Returns the status at time `now`.
    #[must_use]
    pub fn at(pending: Option<ConfirmPending>, now: UnixMs) -> Self {
        let Some(pending) = pending else { return Self::default() };
        Self {
            active: true,
            expires_at: Some(pending.deadline),
            seconds_remaining: Some(pending.deadline.saturating_sub(now.as_secs())),
            description: pending.description,
            author: Some(pending.author),
            previous_version: Some(pending.previous_version),
        }
    }
}

/// Summary of the uncommitted changes in the candidate configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Pending {
    /// Whether rules, aliases or schedules of the firewall differ.
    pub firewall: bool,
    /// Whether NAT rules differ.
    pub nat: bool,
    /// Whether the DNS servers of subscribers differ.
    pub dns: bool,
    /// Whether anything differs.
    pub pending: bool,
    /// The sections of the tree that differ.
    pub sections: Vec<String>,
    /// Number of values that differ.
    pub count: usize,
    /// User who made the last edit.
    pub author: Option<String>,
    /// The running version.
    pub version: u64,
    /// Time when the running version is rolled back unless confirmed (Unix seconds).
    pub confirm_deadline: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_diff_query_accepts_either_pair_of_names_but_not_both() {
        let query = |v1, v2, from, to| DiffQuery { v1, v2, from, to }.versions().ok();
        for (got, want) in [
            (query(Some(1), Some(2), None, None), Some((1, Some(2)))),
            (query(None, None, Some(1), Some(2)), Some((1, Some(2)))),
            (query(Some(1), None, None, None), Some((1, None))),
            (query(None, Some(2), None, None), None),
            (query(Some(1), None, Some(1), None), None),
            (query(Some(1), Some(2), None, Some(2)), None),
        ] {
            assert_eq!(got, want);
        }
    }
}
