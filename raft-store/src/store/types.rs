//! Configuration, status and error types of [`super::Store`].

use crate::identity::{Identity, IdentityError};
use futures::future::BoxFuture;
use model::{ClusterId, NodeId, Revision, UnixMs};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

/// Source of wall clock time. Cluster time is only slewed towards it.
pub type Clock = Arc<dyn Fn() -> UnixMs + Send + Sync>;

/// Handler for peer requests, called with the sender, the request kind and the payload.
pub type RequestHandler = Arc<
    dyn Fn(NodeId, String, Vec<u8>) -> BoxFuture<'static, Result<Vec<u8>, String>> + Send + Sync,
>;

/// Raft timing. A leader that stalls for an election timeout is replaced, so it must be well above the flush and
/// round-trip times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftTiming {
    /// Heartbeat interval; at most half of `election_min`.
    pub heartbeat: Duration,
    /// Minimum election timeout.
    pub election_min: Duration,
    /// Maximum election timeout.
    pub election_max: Duration,
}

/// The storage engine of the Raft log. An existing segment log is never converted; a sled log is migrated if `Segments`
/// is chosen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Engine {
    /// Append-only segment files.
    #[default]
    Segments,
    /// sled 0.34.
    Sled,
}

impl FromStr for Engine {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name.trim().to_ascii_lowercase().as_str() {
            "segments" => Ok(Self::Segments),
            "sled" => Ok(Self::Sled),
            _ => Err(format!("{name:?} is not a storage engine: use \"segments\" or \"sled\"")),
        }
    }
}

/// Settings for opening a [`super::Store`].
#[derive(Clone)]
pub struct StoreConfig {
    /// This node.
    pub node: NodeId,
    /// Its cluster.
    pub cluster_id: ClusterId,
    /// Directory for the log and snapshots, used by this store only.
    pub data_dir: PathBuf,
    /// File with the storage key. It is created on first start in an existing directory, which may be on another
    /// device.
    pub key_file: PathBuf,
    /// Listening address of the Raft transport.
    pub listen: SocketAddr,
    /// TLS credentials.
    pub identity: Identity,
    /// Raft timing.
    pub timing: RaftTiming,
    /// Storage engine.
    pub engine: Engine,
    /// Wall clock.
    pub clock: Clock,
}

impl std::fmt::Debug for StoreConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoreConfig")
            .field("node", &self.node)
            .field("cluster_id", &self.cluster_id)
            .field("data_dir", &self.data_dir)
            .field("key_file", &self.key_file)
            .field("listen", &self.listen)
            .field("timing", &self.timing)
            .field("engine", &self.engine)
            .finish_non_exhaustive()
    }
}

/// Startup progress of a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OpenProgress {
    /// Reading and verifying the log and the newest snapshot.
    #[default]
    Reading,
    /// Replaying the log after the snapshot.
    Applying {
        /// Entries applied.
        done: u64,
        /// Total entries.
        of: u64,
    },
}

impl std::fmt::Display for OpenProgress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Reading => f.write_str("reading its log"),
            Self::Applying { done, of } => write!(f, "{done} of {of} entries applied"),
        }
    }
}

/// The remedy for a node that has lost its data.
const REJOIN: &str = "run `bngctl node rejoin` on it";

/// Error opening the store.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The store is inconsistent or lacks acknowledged writes. It is not repaired, because a node that has lost a vote
    /// or an entry can make the cluster lose committed data.
    #[error(
        "the store in {} cannot be trusted: {what}. This node must not vote under its old identity: {REJOIN}",
        dir.display()
    )]
    Corrupt {
        /// The store directory.
        dir: PathBuf,
        /// The inconsistency.
        what: String,
    },
    /// The store exists but its key file is missing.
    #[error(
        "the key file {} is missing, so the store in {} cannot be read. Check that its device is mounted and that \
         `storage.key_file` is correct, or restore it from a backup. If the key is lost, this node must not vote \
         under its old identity: {REJOIN}",
        key_file.display(), dir.display()
    )]
    KeyMissing {
        /// The expected key file.
        key_file: PathBuf,
        /// The store directory.
        dir: PathBuf,
    },
    /// This node had a store, but it is missing.
    #[error(
        "there is no store in {}, where this node had one. Check that its disk is mounted there. If the store is lost, this \
         node must not vote under its old identity: {REJOIN}",
        dir.display()
    )]
    StoreMissing {
        /// The expected store directory.
        dir: PathBuf,
    },
    /// The key file is unusable.
    #[error("the key file {} cannot be used: {reason}", key_file.display())]
    KeyFile {
        /// The file.
        key_file: PathBuf,
        /// The reason.
        reason: String,
    },
    /// The store was written with another key.
    #[error(
        "the key in {} is not the one that the store in {} was written with. Restore the right key or correct \
         `storage.key_file`. If it is lost, this node must not vote under its old identity: {REJOIN}",
        key_file.display(), dir.display()
    )]
    WrongKey {
        /// The key file that was tried.
        key_file: PathBuf,
        /// The store directory.
        dir: PathBuf,
    },
    /// The store has a format that this build cannot read.
    #[error("the store in {} {what}. Start the build that wrote it, or {REJOIN}", dir.display())]
    Format {
        /// The store directory.
        dir: PathBuf,
        /// The incompatibility.
        what: String,
    },
    /// The store belongs to another node or cluster.
    #[error("the store in {} belongs to {found}, not to {expected}", dir.display())]
    Owner {
        /// The store directory.
        dir: PathBuf,
        /// Its actual owner.
        found: String,
        /// Its expected owner.
        expected: String,
    },
    /// The TLS credentials are invalid or name another node.
    #[error("node identity")]
    Identity(#[from] IdentityError),
    /// The store is intact, but this build cannot apply one of its committed entries.
    #[error("{0}")]
    Entry(String),
    /// A forced recovery is not possible as requested. The store is unchanged.
    #[error("cannot recover: {0}")]
    Recovery(String),
    /// The settings are inconsistent.
    #[error("configuration: {0}")]
    Config(String),
    /// The address is in use or not local.
    #[error("listening on {address}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The I/O error.
        source: std::io::Error,
    },
    /// A disk error occurred, or another process has locked the store.
    #[error(
        "the store in {} cannot be read or written. Check that its disk is mounted, is writable and has free space (see \
         the kernel log), then start bngd again",
        dir.display()
    )]
    Io {
        /// The store directory.
        dir: PathBuf,
        /// The I/O error.
        source: std::io::Error,
    },
    /// Raft failed to start.
    #[error("raft: {0}")]
    Raft(String),
}

impl OpenError {
    /// Returns the stable name used in logs and metrics.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Self::Corrupt { .. } => "corrupt",
            Self::KeyMissing { .. } => "key_missing",
            Self::StoreMissing { .. } => "store_missing",
            Self::KeyFile { .. } => "key_file",
            Self::WrongKey { .. } => "wrong_key",
            Self::Format { .. } => "format",
            Self::Owner { .. } => "owner",
            Self::Identity(_) => "identity",
            Self::Entry(_) => "entry",
            Self::Recovery(_) => "recovery",
            Self::Config(_) => "config",
            Self::Listen { .. } => "listen",
            Self::Io { .. } => "io",
            Self::Raft(_) => "raft",
        }
    }

    /// Returns the missing path if it may still appear, for example when a device is mounted late. Opening can then be
    /// retried.
    #[must_use]
    pub fn missing_path(&self) -> Option<PathBuf> {
        match self {
            Self::KeyMissing { key_file, .. } => Some(key_file.clone()),
            Self::StoreMissing { dir } => Some(super::open::log_dir(dir)),
            Self::Corrupt { .. }
            | Self::KeyFile { .. }
            | Self::WrongKey { .. }
            | Self::Format { .. }
            | Self::Owner { .. }
            | Self::Identity(_)
            | Self::Entry(_)
            | Self::Recovery(_)
            | Self::Config(_)
            | Self::Listen { .. }
            | Self::Io { .. }
            | Self::Raft(_) => None,
        }
    }
}

/// Error initialising the Raft membership.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InitializeError {
    /// The node already belongs to a cluster.
    #[error("this node is already a member of a cluster")]
    AlreadyInitialized,
    /// This node is not among the members.
    #[error("this node is not among the members")]
    NotAMember,
    /// The store has stopped.
    #[error("the store has stopped")]
    Stopped,
}

/// A command that the leader has committed and applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// Index of its entry. Zero if the leader refused it without appending, because it was invalid or above the cluster
    /// level.
    pub revision: Revision,
    /// The reply of `apply`.
    pub reply: crate::Reply,
}

impl Committed {
    /// Turns a refusal into an error.
    ///
    /// # Errors
    /// The refusal; nothing was changed.
    pub fn accepted(self) -> Result<Self, crate::Refusal> {
        if let crate::Reply::Refused(refusal) = self.reply { Err(refusal) } else { Ok(self) }
    }
}

/// Error proposing a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// No leader with a quorum is known. Nothing was proposed.
    #[error("no leader; retry after {retry_after:?}")]
    NoLeader {
        /// Suggested delay before a retry.
        retry_after: Duration,
    },
    /// Too many proposals are outstanding. Nothing was proposed.
    #[error("too many proposals are outstanding; retry after {retry_after:?}")]
    Overloaded {
        /// Suggested delay before a retry.
        retry_after: Duration,
    },
    /// The leader's disk is full or read-only. Nothing was proposed.
    #[error("the leader's disk is full or read-only")]
    DiskFull,
    /// The outcome is unknown: the command may have been applied, or may be applied later.
    #[error("timed out; the command may have been applied")]
    Timeout,
    /// The store has stopped.
    #[error("the store has stopped")]
    Stopped,
}

impl ProposeError {
    /// Returns the stable name used in metrics.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Self::NoLeader { .. } => "no_leader",
            Self::Overloaded { .. } => "overloaded",
            Self::DiskFull => "disk_full",
            Self::Timeout => "timeout",
            Self::Stopped => "stopped",
        }
    }
}

/// Error transferring leadership.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// No leader is known.
    #[error("no leader")]
    NoLeader,
    /// The target cannot become leader now.
    #[error("{0}")]
    Refused(String),
    /// The target did not take over in time. The old leader may remain.
    #[error("the target did not take over in time")]
    Timeout,
    /// The store has stopped.
    #[error("the store has stopped")]
    Stopped,
}

/// Error changing the membership.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MemberError {
    /// No leader is known.
    #[error("no leader")]
    NoLeader,
    /// The change is invalid or not possible yet.
    #[error("{0}")]
    Refused(String),
    /// The outcome is unknown.
    #[error("timed out; the change may have been made")]
    Timeout,
    /// The store has stopped.
    #[error("the store has stopped")]
    Stopped,
}

/// Error sending a request to a peer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The node is not a member, so its address is unknown.
    #[error("node {0} is not a member")]
    UnknownNode(NodeId),
    /// The node is unreachable or did not respond in time.
    #[error("node {node}: {reason}")]
    Unreachable {
        /// The node.
        node: NodeId,
        /// The reason.
        reason: String,
    },
    /// The peer's handler returned an error.
    #[error("{0}")]
    Refused(String),
}

/// A node's Raft role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// Appends and replicates entries. It may have lost its quorum; see [`RaftStatus::quorum_acked_age`].
    Leader,
    /// Replicates the log and votes.
    Follower,
    /// Requests votes in an election.
    Candidate,
    /// Replicates the log without voting.
    #[default]
    Learner,
}

/// The Raft membership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// Index of this node's newest membership entry, committed or not.
    pub log_index: u64,
    /// One set of voters, or two in a joint configuration, where each needs a majority.
    pub voters: Vec<BTreeSet<NodeId>>,
    /// Members without a vote.
    pub learners: BTreeSet<NodeId>,
    /// The Raft address of each member.
    pub addresses: std::collections::BTreeMap<NodeId, String>,
}

/// This node's Raft status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RaftStatus {
    /// This node.
    pub node: NodeId,
    /// The current leader, which may be this node.
    pub leader: Option<NodeId>,
    /// The term.
    pub term: u64,
    /// Its role.
    pub role: Role,
    /// Index of the last log entry.
    pub last_log: u64,
    /// On a leader, the index of its last log entry when it began to lead.
    pub last_log_at_election: u64,
    /// Index of the last applied entry.
    pub applied: u64,
    /// Index of the last committed entry that this node knows of.
    pub committed: u64,
    /// Last entry in the newest snapshot.
    pub snapshot: Option<u64>,
    /// Last entry purged from the log.
    pub purged: Option<u64>,
    /// On a leader, the time since a quorum last acknowledged it. openraft keeps the leader role after quorum loss, so
    /// check this rather than `role`.
    pub quorum_acked_age: Option<Duration>,
    /// Members.
    pub membership: Membership,
    /// On a leader, the last log index replicated to each other member.
    pub peers: std::collections::BTreeMap<NodeId, Option<u64>>,
}

impl RaftStatus {
    /// Returns whether this node is a quorum by itself.
    #[must_use]
    pub fn is_only_voter(&self) -> bool {
        self.membership.voters == [[self.node].into()]
    }

    /// Returns whether this node is the leader and has applied the entries from before its election. Raft elects by the
    /// log alone, so a new leader's state can be arbitrarily old. Check this before reading a state to decide on a write.
    #[must_use]
    pub fn is_caught_up_leader(&self) -> bool {
        self.role == Role::Leader && self.applied >= self.last_log_at_election
    }

    /// Returns whether this node is the leader and a quorum acknowledged it within `age`.
    #[must_use]
    pub fn leads_within(&self, age: Duration) -> bool {
        self.role == Role::Leader && self.quorum_acked_age.is_some_and(|a| a <= age)
    }
}
