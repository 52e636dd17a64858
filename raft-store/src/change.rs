//! Change events produced by applying log entries. The data plane, accounting and the API subscribe to them.

use model::{
    Collection, DownReason, Epoch, GroupId, Ipv4Net, NodeId, Revision, Session, SessionId, UnixMs,
};
use std::sync::Arc;

/// A change to the replicated state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A session started.
    SessionUp(Arc<Session>),
    /// A session was updated. Its id, group and address never change; its attachment changes only for a static
    /// subscriber.
    SessionChanged(Arc<Session>),
    /// A session ended.
    SessionDown {
        /// The session's final state.
        session: Arc<Session>,
        /// Why it ended.
        reason: DownReason,
    },
    /// A group was added, removed or reconfigured.
    GroupChanged(GroupId),
    /// A group has a new owner, or the same owner at a new epoch.
    OwnerChanged {
        /// The group.
        group: GroupId,
        /// The new owner.
        owner: NodeId,
        /// The new epoch.
        epoch: Epoch,
        /// The previous owner.
        previous: Option<NodeId>,
    },
    /// A pool was added, removed or reconfigured.
    PoolChanged(String),
    /// A member was added, removed or updated.
    NodeChanged(NodeId),
    /// A local subscriber was added, removed or updated.
    SubscriberChanged(String),
    /// An API user was added, removed or updated.
    ApiUserChanged(String),
    /// The cluster was bootstrapped, its level was raised, or its join tokens changed.
    ClusterChanged,
    /// A document was created or updated.
    DocumentPut {
        /// Its collection.
        collection: Collection,
        /// Its key.
        key: Arc<str>,
    },
    /// A document was deleted, or evicted from a full collection.
    DocumentDeleted {
        /// Its collection.
        collection: Collection,
        /// Its key.
        key: Arc<str>,
    },
    /// A ban was added or removed.
    BanChanged(Ipv4Net),
}

impl Change {
    /// Returns the stable name used in events and metrics.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Self::SessionUp(_) => "session_up",
            Self::SessionChanged(_) => "session_changed",
            Self::SessionDown { .. } => "session_down",
            Self::GroupChanged(_) => "group_changed",
            Self::OwnerChanged { .. } => "owner_changed",
            Self::PoolChanged(_) => "pool_changed",
            Self::NodeChanged(_) => "node_changed",
            Self::SubscriberChanged(_) => "subscriber_changed",
            Self::ApiUserChanged(_) => "api_user_changed",
            Self::ClusterChanged => "cluster_changed",
            Self::DocumentPut { .. } => "document_put",
            Self::DocumentDeleted { .. } => "document_deleted",
            Self::BanChanged(_) => "ban_changed",
        }
    }

    /// Returns the affected session, if any.
    #[must_use]
    pub fn session(&self) -> Option<SessionId> {
        match self {
            Self::SessionUp(session)
            | Self::SessionChanged(session)
            | Self::SessionDown { session, .. } => Some(session.id),
            Self::GroupChanged(_)
            | Self::OwnerChanged { .. }
            | Self::PoolChanged(_)
            | Self::NodeChanged(_)
            | Self::SubscriberChanged(_)
            | Self::ApiUserChanged(_)
            | Self::ClusterChanged
            | Self::DocumentPut { .. }
            | Self::DocumentDeleted { .. }
            | Self::BanChanged(_) => None,
        }
    }
}

/// The changes made by one log entry, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeBatch {
    /// Index of the entry.
    pub revision: Revision,
    /// The cluster time after the entry.
    pub at: UnixMs,
    /// W3C traceparent of the proposal.
    pub trace: Option<String>,
    /// The changes; empty if the entry was refused or was a duplicate.
    pub changes: Vec<Change>,
}
