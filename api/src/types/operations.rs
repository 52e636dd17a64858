//! Maintenance of the cluster: drain, lead, backup, recovery.

use model::{ClusterId, NodeId, Revision, Secret};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, Read as _};
use utoipa::{IntoParams, ToSchema};

/// Begins or ends the maintenance of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DrainRequest {
    /// Whether it is in maintenance from now on.
    pub drained: bool,
}

/// A member whose maintenance began or ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Drained {
    /// Its id.
    #[schema(value_type = u64)]
    pub id: NodeId,
    /// Its name.
    pub name: String,
    /// Whether it is in maintenance.
    pub drained: bool,
    /// Groups that it owned at that moment: they go to others now.
    pub owns: Vec<String>,
}

/// A learner that votes now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Promoted {
    /// Its id.
    #[schema(value_type = u64)]
    pub id: NodeId,
    /// Its name.
    pub name: String,
}

/// Asks for another Raft leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LeaderRequest {
    /// Name of the node that shall lead; the best one when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
}

/// The lead went to another node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LeaderMoved {
    /// Who led before.
    pub from: Option<String>,
    /// Who leads now.
    pub to: String,
}

/// Asks for a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BackupRequest {
    /// What the backup is encrypted with: `tandem-backup-key-1:` and 64 hexadecimal digits of the caller's choice. No node
    /// keeps it.
    #[schema(value_type = String)]
    pub key: Secret,
}

impl BackupRequest {
    /// A key that nobody has had before.
    ///
    /// # Errors
    /// When `/dev/urandom` cannot be read.
    pub fn new_key() -> io::Result<Secret> {
        let mut octets = [0_u8; 32];
        File::open("/dev/urandom")?.read_exact(&mut octets)?;
        Ok(Secret::new(format!("tandem-backup-key-1:{}", hex::encode(octets))))
    }
}

/// The first line of a backup, in JSON. What follows it is encrypted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupInfo {
    /// [`BackupInfo::FORMAT`].
    pub format: String,
    /// The cluster.
    #[schema(value_type = String)]
    pub cluster_id: ClusterId,
    /// The state is that of this revision.
    #[schema(value_type = u64)]
    pub revision: Revision,
    /// Version of the daemon that wrote it.
    pub version: String,
    /// The cluster's time, in seconds since 1970.
    pub created_at: u64,
    /// Octets after the first line.
    pub octets: u64,
    /// SHA-256 of them, in hexadecimal.
    pub sha256: String,
}

impl BackupInfo {
    /// Names the form of the file.
    pub const FORMAT: &str = "tandem-backup-1";
    /// The longest first line, in octets.
    pub const LINE_OCTETS_MAX: usize = 4096;

    /// Reads the first line of a backup.
    ///
    /// # Errors
    /// Why the text is none.
    pub fn parse(line: &str) -> Result<Self, String> {
        let info: Self =
            serde_json::from_str(line).map_err(|_| "this is no backup of Tandem".to_owned())?;
        if info.format == Self::FORMAT {
            Ok(info)
        } else {
            Err(format!(
                "a backup of format {:?}; this version reads {}",
                info.format,
                Self::FORMAT
            ))
        }
    }
}

/// How a backup is restored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct RestoreQuery {
    /// Go on though members of the old cluster still answer. Two clusters then serve the same subscribers.
    #[serde(default)]
    pub force: bool,
}

/// A cluster that was made from a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Restored {
    /// The new cluster.
    #[schema(value_type = String)]
    pub cluster_id: ClusterId,
    /// The cluster of the backup.
    #[schema(value_type = String)]
    pub former_id: ClusterId,
    /// The id of this first node.
    #[schema(value_type = u64)]
    pub node_id: NodeId,
    /// SHA-256 of the new authority's certificate, in hexadecimal, for clients to pin.
    pub ca_fingerprint: String,
    /// Sessions that the backup held.
    pub sessions: u64,
}

/// Makes the asked node the only member of its cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RecoverRequest {
    /// The cluster's id, typed by whoever is sure that the other members are gone for ever.
    #[schema(value_type = String)]
    pub cluster_id: ClusterId,
}

/// The node begins anew and restarts for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Recovering {
    /// Its name.
    pub node: String,
    /// The newest revision that it has.
    #[schema(value_type = u64)]
    pub revision: Revision,
    /// Members that are written off.
    pub lost: Vec<String>,
}

/// Lets a node without a usable store come back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RejoinRequest {
    /// A join token with `replace`; needed only when the node is no member any more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub token: Option<Secret>,
}
