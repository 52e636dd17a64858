//! Backups in an S3 bucket.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// A backup in the bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct S3Object {
    /// The object's key.
    #[schema(example = "tandem-south-1a2b3c4d-20261124T030000Z.backup")]
    pub key: String,
    /// Size in bytes.
    pub size: u64,
    /// When it was stored (RFC 3339).
    pub last_modified: Option<String>,
}

/// The outcome of the latest backups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct S3BackupStatus {
    /// The latest backup that was stored.
    pub stored: Option<S3Object>,
    /// When it was made (Unix seconds).
    pub stored_at: Option<u64>,
    /// Why the latest attempt failed, if it did.
    pub error: Option<String>,
}

/// The backups in the bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct S3BackupList {
    /// The backups of all clusters in the folder, newest first.
    pub backups: Vec<S3Object>,
}

/// Limits the list of backups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct S3ListQuery {
    /// Maximum number of backups; 500 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max: Option<usize>,
}

/// The result of writing, reading and deleting a small object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct S3Test {
    /// Whether the object was written.
    pub write: bool,
    /// Whether it was listed and read back.
    pub read: bool,
    /// Whether it was deleted.
    pub delete: bool,
    /// The first failure.
    pub error: Option<String>,
}

/// Names a backup whose configuration is to be loaded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct S3ImportRequest {
    /// The object's key, as listed.
    pub key: String,
}
