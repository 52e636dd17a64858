//! Replies and refusals returned by `apply`.

use super::{CommandError, proto};
use model::{Collection, Epoch, GroupId, NodeId, Revision, Session};
use prost::Message as _;
use std::sync::Arc;

/// The result of applying a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// Applied.
    Done,
    /// The group has a new owner.
    Acquired {
        /// The group.
        group: GroupId,
        /// The new owner.
        owner: NodeId,
        /// The new epoch.
        epoch: Epoch,
        /// The previous owner.
        previous: Option<NodeId>,
    },
    /// One reply per operation of a session batch, in order.
    Sessions(Vec<OpReply>),
    /// The id of the node that joined.
    NodeId(NodeId),
    /// A document batch was applied.
    Documents {
        /// The key of each operation, in order.
        keys: Vec<String>,
    },
    /// The command was refused and changed nothing.
    Refused(Refusal),
}

impl Reply {
    /// Encodes the reply for the network and for snapshots.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        proto::Reply::from(self).encode_to_vec()
    }

    /// Decodes the output of [`Reply::encode`].
    ///
    /// # Errors
    /// [`CommandError`] if the bytes are corrupt or come from a newer build.
    pub fn decode(bytes: &[u8]) -> Result<Self, CommandError> {
        proto::Reply::decode(bytes)?.try_into()
    }
}

/// The result of one operation in a session batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpReply {
    /// The session after the operation.
    Session(Arc<Session>),
    /// Applied; there is no session to return.
    Done,
    /// The operation was refused and changed nothing.
    Refused(Refusal),
}

/// The reason a command or operation was refused.
///
/// Replies are cached in the replicated state, so the strings in `InUse` and `Invalid` end up in snapshots and in the
/// state digest. All builds that can share a cluster must produce the same strings.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The node does not own the group at that epoch, or the epoch to acquire is not above the current one.
    #[error("the group is at epoch {current}")]
    StaleEpoch {
        /// The group's epoch.
        current: Epoch,
    },
    /// No address is free.
    #[error("pool {pool:?} has no free address")]
    PoolExhausted {
        /// The first pool that was tried.
        pool: String,
    },
    /// No CGNAT port block is free.
    #[error("pool {pool:?} has no free port block")]
    NatExhausted {
        /// The pool.
        pool: String,
    },
    /// The address is held by another session, reserved for another subscriber, or quarantined after a DHCPDECLINE.
    #[error("the address is taken")]
    AddressTaken,
    /// The pool cannot assign this address.
    #[error("the address is outside the pool")]
    AddressOutsidePool,
    /// Another client has this PPPoE SESSION_ID.
    #[error("the PPPoE session id is taken")]
    SessionIdTaken,
    /// There is no such session, or it belongs to another group or protocol.
    #[error("no such session")]
    UnknownSession,
    /// There is no such group.
    #[error("no such group")]
    UnknownGroup,
    /// There is no such pool, or it serves another group or protocol.
    #[error("no such pool")]
    UnknownPool,
    /// There is no such node.
    #[error("no such node")]
    UnknownNode,
    /// There is no such subscriber.
    #[error("no such subscriber")]
    UnknownSubscriber,
    /// There is no such API user.
    #[error("no such API user")]
    UnknownApiUser,
    /// The cluster is already bootstrapped.
    #[error("the cluster is already bootstrapped")]
    AlreadyBootstrapped,
    /// The cluster is not bootstrapped yet.
    #[error("the cluster is not bootstrapped yet")]
    NotBootstrapped,
    /// The join token does not exist, was used, has expired, or is for another role.
    #[error("the join token is not valid")]
    InvalidToken,
    /// A witness cannot own a group.
    #[error("the node is not a data node")]
    NotADataNode,
    /// Not all members can decode the command yet.
    #[error("the cluster's level is too low: finish the upgrade of all nodes, then try again")]
    LevelTooLow,
    /// Something depends on the object.
    #[error("in use: {0}")]
    InUse(String),
    /// The request is a retry whose cached reply has been evicted. The original was applied or superseded.
    #[error("the request's sequence number is too old")]
    SequenceTooOld,
    /// A value is invalid.
    #[error("invalid: {0}")]
    Invalid(String),
    /// A document does not meet the operation's precondition.
    #[error("{collection} {key:?} is {}", modified(*revision))]
    DocumentConflict {
        /// Its collection.
        collection: Collection,
        /// Its key.
        key: String,
        /// Its current revision; `None` if it does not exist.
        revision: Option<Revision>,
    },
    /// A required document does not exist.
    #[error("there is no {collection} {key:?}")]
    DocumentUnknown {
        /// Its collection.
        collection: Collection,
        /// Its key.
        key: String,
    },
    /// An API user does not meet the precondition.
    #[error("the API user is {}", modified(*revision))]
    ApiUserConflict {
        /// Its current revision; `None` if it does not exist.
        revision: Option<Revision>,
    },
    /// A collection has reached its limit.
    #[error("the collection {collection} is full")]
    CollectionFull {
        /// The collection.
        collection: Collection,
    },
    /// There is no static subscriber with that address.
    #[error("no such static subscriber")]
    UnknownStatic,
    /// There is no such ban.
    #[error("no such ban")]
    UnknownBan,
    /// The address is bound to another MAC address or line.
    #[error("the address is bound to another MAC address or line")]
    BoundElsewhere,
    /// The session limit of the access line or user is reached.
    #[error("the session limit of the access line or user is reached")]
    TooManySessions,
    /// The cluster has [`model::SESSIONS_MAX`] sessions.
    #[error("the cluster has reached its limit of {} sessions", model::SESSIONS_MAX)]
    ClusterFull,
    /// A session is not at the expected revision.
    #[error("the session is at revision {revision}")]
    SessionConflict {
        /// Its current revision.
        revision: Revision,
    },
}

impl Refusal {
    /// Returns the stable name used in metrics and API error codes.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Self::StaleEpoch { .. } => "stale_epoch",
            Self::PoolExhausted { .. } => "pool_exhausted",
            Self::NatExhausted { .. } => "nat_exhausted",
            Self::AddressTaken => "address_taken",
            Self::AddressOutsidePool => "address_outside_pool",
            Self::SessionIdTaken => "session_id_taken",
            Self::UnknownSession => "unknown_session",
            Self::UnknownGroup => "unknown_group",
            Self::UnknownPool => "unknown_pool",
            Self::UnknownNode => "unknown_node",
            Self::UnknownSubscriber => "unknown_subscriber",
            Self::UnknownApiUser => "unknown_api_user",
            Self::AlreadyBootstrapped => "already_bootstrapped",
            Self::NotBootstrapped => "not_bootstrapped",
            Self::InvalidToken => "invalid_token",
            Self::NotADataNode => "not_a_data_node",
            Self::LevelTooLow => "level_too_low",
            Self::InUse(_) => "in_use",
            Self::SequenceTooOld => "sequence_too_old",
            Self::Invalid(_) => "invalid",
            Self::DocumentConflict { .. } => "document_conflict",
            Self::DocumentUnknown { .. } => "document_unknown",
            Self::CollectionFull { .. } => "collection_full",
            Self::ApiUserConflict { .. } => "api_user_conflict",
            Self::UnknownStatic => "unknown_static",
            Self::UnknownBan => "unknown_ban",
            Self::BoundElsewhere => "bound_elsewhere",
            Self::TooManySessions => "too_many_sessions",
            Self::ClusterFull => "cluster_full",
            Self::SessionConflict { .. } => "session_conflict",
        }
    }
}

fn modified(revision: Option<Revision>) -> String {
    revision.map_or_else(|| "absent".to_owned(), |revision| format!("at revision {revision}"))
}
