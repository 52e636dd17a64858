//! Commands, the log entries that carry them, and the replies of `apply`.
//!
//! The encoding is protobuf with append-only field numbers. A new variant is proposed only once the cluster level shows
//! that every member can decode it; a node that cannot decode an entry stops.

mod accounting;
mod codec;
mod convert;
mod document;
mod error;
mod field;
mod history;
mod hold;
mod ipv6;
mod l2tp;
mod level;
mod limits;
mod patch;
mod plan;
mod policy;
pub(crate) mod proto;
mod relay;
mod reply;
mod request_id;
mod reservation;
mod session;
mod session_op;
mod session_start;
mod terms;
#[cfg(test)]
pub(crate) mod tests;

use model::{
    ApiUser, BanScope, ClusterId, DownReason, Epoch, Group, GroupId, Ipv4Net, MoveReason, Node,
    NodeId, NodeRole, PlanSet, Pool, Rate, Revision, Secret, SessionId, Subscriber, UnixMs,
};
use prost::Message as _;
use std::fmt;
use std::net::Ipv4Addr;

pub use accounting::{AccountingUpdate, DayNote};
pub(crate) use document::collection;
pub use document::{DocKey, DocumentBase, DocumentBatch, DocumentOp, Expect};
pub use error::CommandError;
pub use history::GapNote;
pub use hold::{HoldEnd, HoldRequest};
pub use ipv6::{HostUp, LeaseIpv6};
pub use l2tp::{EndTunnel, TunnelChange};
pub use level::*;
pub use limits::SessionLimits;
pub use patch::Part;
pub use policy::{LeaseEdit, PutStatic, StaticEdit};
pub use reply::{OpReply, Refusal, Reply};
pub use request_id::RequestId;
pub use session_op::{SessionBatch, SessionOp};
pub use session_start::{LeaseGrant, PppUp};
pub use terms::ChangeTerms;
pub(crate) use terms::own_rate_of_pair;

/// The initial state of a cluster. Refused if the cluster is already bootstrapped.
#[derive(Clone, PartialEq, Eq)]
pub struct Bootstrap {
    /// The initial cluster level; every initial member must support it.
    pub level: u32,
    /// The name of the new cluster.
    pub cluster_id: ClusterId,
    /// The initial members.
    pub nodes: Vec<Node>,
    /// Redundancy groups; owner, epoch and revision are ignored.
    pub groups: Vec<Group>,
    /// Address pools of those groups.
    pub pools: Vec<Pool>,
    /// Local subscribers.
    pub subscribers: Vec<Subscriber>,
    /// API users.
    pub api_users: Vec<ApiUser>,
    /// Key that signs API tokens. It is shared so that every node accepts every token.
    pub jwt_secret: Secret,
    /// Key of the AC-Cookie HMAC. It is shared so that a PADR stays valid across a takeover.
    pub cookie_key: [u8; 32],
}

impl fmt::Debug for Bootstrap {
    /// Omits the secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Bootstrap")
            .field("level", &self.level)
            .field("cluster_id", &self.cluster_id)
            .field("nodes", &self.nodes)
            .field("groups", &self.groups)
            .field("pools", &self.pools)
            .field("subscribers", &self.subscribers)
            .field("api_users", &self.api_users)
            .finish_non_exhaustive()
    }
}

/// A request to change the replicated state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Initialises the cluster.
    Bootstrap(Box<Bootstrap>),
    /// Adds or replaces a member's record.
    PutNode(Node),
    /// Removes a member. Its id is never reused. Its groups are left without an owner.
    RemoveNode(NodeId),
    /// Adds or changes a group; owner, epoch and revision are ignored.
    PutGroup(Group),
    /// Removes a group; refused while it has pools.
    RemoveGroup(GroupId),
    /// Adds or changes a pool; refused if an existing session would not fit it.
    PutPool(Pool),
    /// Updates an existing pool without listing all its reservations, so that changing one of thousands makes a small
    /// log entry.
    EditPool {
        /// The pool's settings, with only the reservations to add or replace.
        pool: Box<Pool>,
        /// Addresses of the reservations to delete.
        removed: Vec<Ipv4Addr>,
    },
    /// Removes a pool; refused while sessions use it.
    RemovePool(String),
    /// Adds or changes a local subscriber. Running sessions follow its plan, restriction and routes.
    PutSubscriber(Subscriber),
    /// Adds or changes several local subscribers atomically.
    PutSubscribers(Vec<Subscriber>),
    /// Removes a local subscriber's record. Running sessions continue.
    RemoveSubscriber(String),
    /// Ends the sessions that these customers' records or logins have admitted, before those are removed. Since level 15.
    DismissCustomers(Vec<String>),
    /// Removes the password of a customer, which an update with an empty one keeps. Since level 15.
    RemovePassword(String),
    /// Adds or changes an API user.
    PutApiUser(ApiUser),
    /// Removes an API user; refused for the last administrator.
    RemoveApiUser(String),
    /// Makes `node` the owner of `group`; refused unless `epoch` is above the group's epoch.
    Acquire {
        /// The group.
        group: GroupId,
        /// The new owner, a data node.
        node: NodeId,
        /// The new epoch.
        epoch: Epoch,
    },
    /// Like [`Command::Acquire`], with a reason. A group placed by an operator does not move automatically while its
    /// node is eligible.
    Place {
        /// The group.
        group: GroupId,
        /// The new owner, a data node.
        node: NodeId,
        /// The new epoch.
        epoch: Epoch,
        /// The reason for the move.
        reason: MoveReason,
    },
    /// Records the outage duration of a takeover.
    NoteGap(GapNote),
    /// Starts or renews a hold. The group gets no new epoch until [`Command::EndHold`].
    Hold(HoldRequest),
    /// Ends a hold. Propose it only if the owner can no longer use the hold.
    EndHold(HoldEnd),
    /// Asks the active node to drain or close an L2TP tunnel.
    EndTunnel(EndTunnel),
    /// Session operations proposed by a group's owner.
    Sessions(SessionBatch),
    /// Gives a session that has run out of CGNAT ports a further block.
    AddPortBlock(SessionId),
    /// Replaces the plans, and applies them to the running sessions.
    PutPlans(PlanSet),
    /// Changes a session's rate at an operator's request.
    SetRate {
        /// The session.
        session: SessionId,
        /// Its new rate.
        rate: Rate,
    },
    /// Undoes [`Self::SetRate`], so that the session's other sources decide again.
    ResetRate(SessionId),
    /// Ends a session at an operator's request. A static subscriber is kept, and its attachment is learned again.
    Disconnect {
        /// The session.
        session: SessionId,
        /// The termination cause reported to accounting.
        reason: DownReason,
    },
    /// Ends expired leases and timed-out sessions, up to a fixed number per entry.
    Expire,
    /// Registers a single-use join token.
    PutJoinToken {
        /// Digest of the token. The token itself is never stored.
        hash: Vec<u8>,
        /// The role of the joining node.
        role: NodeRole,
        /// When the token expires.
        expires_at: UnixMs,
        /// The API user who created the token, and with whom it ends. Since level 14.
        issuer: Option<String>,
    },
    /// Revokes a join token. Since level 14.
    RevokeJoinToken {
        /// Digest of the token.
        hash: Vec<u8>,
    },
    /// Redeems a join token. The id in `node` is ignored: the new id is this entry's index and is returned in the
    /// reply.
    UseJoinToken {
        /// Digest of the token.
        hash: Vec<u8>,
        /// The new member.
        node: Node,
    },
    /// Records that every member supports `level`. A lower level is ignored.
    RaiseLevel {
        /// The new level.
        level: u32,
    },
    /// Changes documents atomically.
    Documents(DocumentBatch),
    /// Adds a static subscriber, or changes the one with that address.
    PutStatic(PutStatic),
    /// Removes a static subscriber.
    RemoveStatic(Ipv4Addr),
    /// Changes one setting of a static subscriber, so that concurrent changes to the others are kept.
    EditStatic {
        /// Its address.
        address: Ipv4Addr,
        /// The change.
        edit: StaticEdit,
    },
    /// Changes the policy of a DHCP subscriber. The policy outlives the lease.
    EditLease {
        /// Its leased or reserved address.
        address: Ipv4Addr,
        /// The change.
        edit: LeaseEdit,
    },
    /// Bans a network; an existing ban is left unchanged. Refused if the ban would cut off a cluster member.
    PutBan {
        /// The network.
        network: Ipv4Net,
        /// The traffic to drop.
        scope: BanScope,
    },
    /// Lifts a ban.
    RemoveBan {
        /// The banned network.
        network: Ipv4Net,
        /// The scope of the ban.
        scope: BanScope,
    },
    /// Conditionally adds, changes or removes an API user. Refused if no enabled administrator would remain.
    ChangeApiUser {
        /// Login name.
        username: String,
        /// The new record, with the same name, or `None` to remove the user. `apply` sets [`ApiUser::modified`], and
        /// [`ApiUser::created_at`] for a new user.
        user: Option<Box<ApiUser>>,
        /// The precondition. A revision is compared with [`ApiUser::modified`].
        expect: Expect,
    },
    /// Drains or undrains a member. A drained member hands over its groups and Raft leadership, and gets neither back
    /// while a better node is available.
    DrainNode {
        /// The member.
        node: NodeId,
        /// Whether the member is drained.
        drained: bool,
    },
    /// Acknowledges accounting records and reports the final counters of ended sessions.
    Account(AccountingUpdate),
    /// Records the counters of running sessions at the end of a day.
    NoteDay(DayNote),
    /// Applies a RADIUS CoA to a session.
    ChangeTerms(ChangeTerms),
    /// Precondition for the enclosing batch: refuses it unless the session is at `revision`. Changes nothing.
    CheckSession {
        /// The session.
        session: SessionId,
        /// The expected [`model::Session::modified`].
        revision: Revision,
    },
}

impl Command {
    /// Returns the stable name used in metrics and traces.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Self::Bootstrap(_) => "bootstrap",
            Self::PutNode(_) => "put_node",
            Self::RemoveNode(_) => "remove_node",
            Self::PutGroup(_) => "put_group",
            Self::RemoveGroup(_) => "remove_group",
            Self::PutPool(_) => "put_pool",
            Self::EditPool { .. } => "edit_pool",
            Self::RemovePool(_) => "remove_pool",
            Self::PutSubscriber(_) => "put_subscriber",
            Self::PutSubscribers(_) => "put_subscribers",
            Self::RemoveSubscriber(_) => "remove_subscriber",
            Self::DismissCustomers(_) => "dismiss_customers",
            Self::RemovePassword(_) => "remove_password",
            Self::PutApiUser(_) => "put_api_user",
            Self::RemoveApiUser(_) => "remove_api_user",
            Self::Acquire { .. } => "acquire",
            Self::Place { .. } => "place",
            Self::NoteGap(_) => "note_gap",
            Self::Hold(_) => "hold",
            Self::EndHold(_) => "end_hold",
            Self::EndTunnel(_) => "end_tunnel",
            Self::Sessions(_) => "sessions",
            Self::AddPortBlock(_) => "add_port_block",
            Self::PutPlans(_) => "put_plans",
            Self::SetRate { .. } => "set_rate",
            Self::ResetRate(_) => "reset_rate",
            Self::Disconnect { .. } => "disconnect",
            Self::Expire => "expire",
            Self::PutJoinToken { .. } => "put_join_token",
            Self::RevokeJoinToken { .. } => "revoke_join_token",
            Self::UseJoinToken { .. } => "use_join_token",
            Self::RaiseLevel { .. } => "raise_level",
            Self::Documents(_) => "documents",
            Self::ChangeApiUser { .. } => "change_api_user",
            Self::PutStatic(_) => "put_static",
            Self::RemoveStatic(_) => "remove_static",
            Self::EditStatic { .. } => "edit_static",
            Self::EditLease { .. } => "edit_lease",
            Self::PutBan { .. } => "put_ban",
            Self::RemoveBan { .. } => "remove_ban",
            Self::DrainNode { .. } => "drain_node",
            Self::Account(_) => "account",
            Self::NoteDay(_) => "note_day",
            Self::ChangeTerms(_) => "change_terms",
            Self::CheckSession { .. } => "check_session",
        }
    }

    /// Returns whether this command needs [`LEVEL_SUPPORTED`]. Nobody appends it before the cluster has that level,
    /// because a member that cannot decode an entry stops.
    ///
    /// Only the newest level matters, since this build proposes nothing below [`LEVEL_OLDEST`].
    fn is_of_newest_level(&self) -> bool {
        if let Self::Documents(batch) = self {
            return batch.also.iter().any(Self::is_of_newest_level);
        }
        if let Self::Sessions(batch) = self {
            return batch.ops.iter().any(SessionOp::is_of_newest_level);
        }
        if let Self::PutPlans(plans) = self {
            return plans.clone().without_checks() != *plans;
        }
        if let Self::ChangeTerms(change) = self {
            return !change.patch.filter_groups.is_empty();
        }
        if let Self::PutPool(pool) = self {
            return has_newest_options(pool);
        }
        if let Self::EditPool { pool, .. } = self {
            return has_newest_options(pool);
        }
        if let Self::PutSubscriber(customer) = self {
            return customer.max_sessions.is_some();
        }
        if let Self::PutSubscribers(customers) = self {
            return customers.iter().any(|customer| customer.max_sessions.is_some());
        }
        matches!(
            self,
            Self::DismissCustomers(_)
                | Self::RemovePassword(_)
                | Self::Disconnect { reason: DownReason::LeaseEnded, .. }
        )
    }

    /// Returns whether every member of a cluster at `level` can apply this command.
    #[must_use]
    pub fn fits_level(&self, level: u32) -> bool {
        level >= LEVEL_SUPPORTED || !self.is_of_newest_level()
    }

    /// Encodes the command for the Raft log.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        proto::Command::from(self).encode_to_vec()
    }

    /// Decodes the output of [`Command::encode`].
    ///
    /// # Errors
    /// [`CommandError`] if the bytes are corrupt or come from a newer build.
    pub fn decode(bytes: &[u8]) -> Result<Self, CommandError> {
        proto::Command::decode(bytes)?.try_into()
    }
}

fn has_newest_options(pool: &Pool) -> bool {
    pool.options.is_unlimited != model::DownAndUp::both(false)
}

/// A Raft log entry: a command and its metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The cluster time stamped by the leader. `apply` keeps the time monotonic.
    pub at: UnixMs,
    /// Deduplication key: a retry gets the cached reply and changes nothing.
    pub client: Option<RequestId>,
    /// W3C traceparent, so that one trace spans the cluster.
    pub trace: Option<String>,
    /// The command to apply.
    pub command: Command,
}

impl Entry {
    /// Encodes the entry for the Raft log.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        proto::Entry::from(self).encode_to_vec()
    }

    /// Decodes the output of [`Entry::encode`].
    ///
    /// # Errors
    /// [`CommandError`] if the bytes are corrupt or come from a newer build.
    pub fn decode(bytes: &[u8]) -> Result<Self, CommandError> {
        proto::Entry::decode(bytes)?.try_into()
    }
}
