//! Cluster maintenance: drain, leadership transfer, join tokens, backup and recovery.

use super::config::BACKUP_KEY_PREFIX;
use model::{ClusterId, NodeId, NodeRole, Revision, Secret};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, Read as _};
use utoipa::{IntoParams, ToSchema};

/// Drains a node for maintenance, or ends the drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DrainRequest {
    /// `true` to drain the node, `false` to return it to service.
    pub drained: bool,
    /// Drain the node even though the other members would have no quorum without it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

/// Result of draining a node or ending its drain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Drained {
    /// Unique ID.
    #[schema(value_type = u64)]
    pub id: NodeId,
    /// Name.
    pub name: String,
    /// Whether the node is drained.
    pub drained: bool,
    /// Groups for which the node was active; they now fail over to other nodes.
    pub owns: Vec<String>,
}

/// A learner that was promoted to voter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Promoted {
    /// Unique ID.
    #[schema(value_type = u64)]
    pub id: NodeId,
    /// Name.
    pub name: String,
    /// Whether it becomes a voter only when a third member joins. Of two members only the active one votes.
    #[serde(default)]
    pub deferred: bool,
}

/// Request to transfer Raft leadership.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LeaderRequest {
    /// Name of the new leader; default: the best candidate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
}

/// Result of a leadership transfer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LeaderMoved {
    /// Previous leader.
    pub from: Option<String>,
    /// New leader.
    pub to: String,
}

/// Backup request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BackupRequest {
    /// Encryption key: `tandem-backup-key-1:` followed by 64 hexadecimal digits of the caller's choice. No node stores
    /// it.
    #[schema(value_type = String)]
    pub key: Secret,
}

impl BackupRequest {
    /// Generates a random backup key.
    ///
    /// # Errors
    /// If `/dev/urandom` cannot be read.
    pub fn new_key() -> io::Result<Secret> {
        let mut bytes = [0_u8; 32];
        File::open("/dev/urandom")?.read_exact(&mut bytes)?;
        Ok(Secret::new(format!("{BACKUP_KEY_PREFIX}{}", hex::encode(bytes))))
    }
}

/// Backup header: the first line of the file, in JSON. The rest is encrypted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupInfo {
    /// File format identifier: `tandem-backup-1`.
    pub format: String,
    /// Cluster ID.
    #[schema(value_type = String)]
    pub cluster_id: ClusterId,
    /// Revision of the backed-up state.
    #[schema(value_type = u64)]
    pub revision: Revision,
    /// Version of the daemon that wrote it.
    pub version: String,
    /// Creation time in cluster time (Unix seconds).
    pub created_at: u64,
    /// Size in bytes of the data after the header.
    pub octets: u64,
    /// SHA-256 of that data, in hexadecimal.
    pub sha256: String,
}

impl BackupInfo {
    /// Identifier of the current file format.
    pub const FORMAT: &str = "tandem-backup-1";
    /// Maximum length of the header line, in bytes.
    pub const HEADER_BYTES_MAX: usize = 4096;

    /// Parses the header line of a backup.
    ///
    /// # Errors
    /// A message if the line is not a header of the supported format.
    pub fn parse(line: &str) -> Result<Self, String> {
        let info: Self =
            serde_json::from_str(line).map_err(|_| "this is not a Tandem backup".to_owned())?;
        if info.format == Self::FORMAT {
            Ok(info)
        } else {
            Err(format!(
                "the backup has format {:?}, but this version reads {}",
                info.format,
                Self::FORMAT
            ))
        }
    }
}

/// Restore options.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct RestoreQuery {
    /// Proceed even if members of the old cluster still respond. Two clusters then serve the same subscribers.
    #[serde(default)]
    pub force: bool,
}

/// A cluster restored from a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Restored {
    /// ID of the new cluster.
    #[schema(value_type = String)]
    pub cluster_id: ClusterId,
    /// ID of the cluster that was backed up.
    #[schema(value_type = String)]
    pub former_id: ClusterId,
    /// ID of this first node.
    #[schema(value_type = u64)]
    pub node_id: NodeId,
    /// SHA-256 fingerprint of the new CA certificate, in hexadecimal, for clients to pin.
    pub ca_fingerprint: String,
    /// Number of sessions in the backup.
    pub sessions: u64,
}

/// Forced recovery: makes the responding node the only member of its cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RecoverRequest {
    /// The cluster ID, as confirmation that the other members are permanently lost.
    #[schema(value_type = String)]
    pub cluster_id: ClusterId,
    /// The last revision to keep, for a cluster that stops at the entry after it. All later changes are discarded,
    /// including acknowledged ones. Default: keep everything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>)]
    pub up_to: Option<Revision>,
}

/// Recovery has been accepted; the node restarts to complete it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Recovering {
    /// Node name.
    pub node: String,
    /// Latest revision on the node, or `up_to`.
    #[schema(value_type = u64)]
    pub revision: Revision,
    /// Members that are declared lost.
    pub lost: Vec<String>,
}

/// Request to rejoin the cluster after the node has lost its store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RejoinRequest {
    /// A join token created with `replace`; required only if the node has been removed from the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub token: Option<Secret>,
}

/// A join token that has not been used yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JoinTokenInfo {
    /// Its ID, which is not a secret.
    pub id: String,
    /// The role of the node that it admits.
    #[schema(value_type = String, example = "data")]
    pub role: NodeRole,
    /// The user who created it. Absent for a node's own rejoin, and for a token from before cluster level 14.
    pub created_by: Option<String>,
    /// Expiry time (Unix seconds).
    pub expires_at: u64,
}

/// The join tokens that have not been used yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JoinTokenList {
    /// The tokens, in the order in which they expire.
    pub tokens: Vec<JoinTokenInfo>,
    /// Their number.
    pub count: usize,
}

/// Sets a user's password on the authority of root on a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PasswordReset {
    /// Login name.
    pub username: String,
    /// The new password.
    #[schema(value_type = String, format = Password)]
    pub password: Secret,
    /// Also remove the user's 2FA.
    #[serde(default)]
    pub remove_totp: bool,
    /// At least 32 random characters, which the caller has just written to the file `reset-proof` in the node's data
    /// directory.
    #[schema(value_type = String, format = Password)]
    pub proof: Secret,
}

impl PasswordReset {
    /// The file in the data directory that holds the proof. The node deletes it when it accepts the proof.
    pub const PROOF_FILE: &str = "reset-proof";
    /// Minimum length of a proof.
    pub const PROOF_BYTES_MIN: usize = 32;
}
