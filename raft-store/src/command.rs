//! What the log holds: commands, their envelope, and the answers of `apply`.
//!
//! The bytes are protobuf with append-only field numbers. A new variant is proposed only once the
//! replicated level says that every member can decode it; a node that cannot decode an entry stops.

mod accounting;
mod codec;
mod convert;
mod document;
mod error;
mod field;
mod history;
mod ipv6;
mod level;
mod limits;
mod patch;
mod policy;
pub(crate) mod proto;
mod relay;
mod reply;
mod reservation;
mod session_start;
#[cfg(test)]
mod tests;

use model::{
    AgentIds, ApiUser, Attachment, BanScope, ClusterId, DownReason, Epoch, Group, GroupId, Ipv4Net,
    MoveReason, Node, NodeId, NodeRole, Pool, Rate, Revision, Secret, SessionId, Subscriber,
    UnixMs,
};
use prost::Message as _;
use std::fmt;
use std::net::Ipv4Addr;

pub use accounting::{AccountingUpdate, ChangeTerms, DayNote};
pub(crate) use document::collection;
pub use document::{DocKey, DocumentBase, DocumentBatch, DocumentOp, Expect};
pub use error::CommandError;
pub use history::GapNote;
pub use ipv6::{HostUp, LeaseIpv6};
pub use level::*;
pub use limits::SessionLimits;
pub use patch::Part;
pub use policy::{LeaseEdit, PutStatic, StaticEdit};
pub use reply::{OpReply, Refusal, Reply};
pub use session_start::{LeaseGrant, PppoeUp};

/// The first contents of a cluster. Refused when there is one already.
#[derive(Clone, PartialEq, Eq)]
pub struct Bootstrap {
    /// The replicated level to begin with; every founding member must understand it.
    pub level: u32,
    /// The name of the new cluster.
    pub cluster_id: ClusterId,
    /// The first members.
    pub nodes: Vec<Node>,
    /// Redundancy groups; owner, epoch and revision are ignored.
    pub groups: Vec<Group>,
    /// Address pools of those groups.
    pub pools: Vec<Pool>,
    /// Local users.
    pub subscribers: Vec<Subscriber>,
    /// Who may log in to the API.
    pub api_users: Vec<ApiUser>,
    /// Signs API tokens, so that a token from one node is good on all.
    pub jwt_secret: Secret,
    /// Key of the AC-Cookie HMAC, so that a PADR reaches its goal across a takeover.
    pub cookie_key: [u8; 32],
}

impl fmt::Debug for Bootstrap {
    /// Leaves the cookie key out, as [`Secret`] does with its text.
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

/// One change of the replicated state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Makes the cluster.
    Bootstrap(Box<Bootstrap>),
    /// Adds or replaces a member's record.
    PutNode(Node),
    /// Forgets a member; refused while it owns a group. Its id is never used again.
    RemoveNode(NodeId),
    /// Adds or changes a group; owner, epoch and revision are ignored.
    PutGroup(Group),
    /// Forgets a group; refused while it has pools.
    RemoveGroup(GroupId),
    /// Adds or changes a pool; refused when a session would fall out of it.
    PutPool(Pool),
    /// Changes a pool that is there and keeps its reservations, but for those that `pool` has, which come or change,
    /// and those that go: what a change of one of thousands costs.
    EditPool {
        /// The pool's settings, with the reservations that are new.
        pool: Box<Pool>,
        /// The addresses of those that go.
        gone: Vec<Ipv4Addr>,
    },
    /// Forgets a pool; refused while sessions draw from it.
    RemovePool(String),
    /// Adds or changes a local user; running sessions keep what they have.
    PutSubscriber(Subscriber),
    /// The same for many local users, all or none.
    PutSubscribers(Vec<Subscriber>),
    /// Forgets a local user; running sessions stay.
    RemoveSubscriber(String),
    /// Adds or changes an API user.
    PutApiUser(ApiUser),
    /// Forgets an API user; the last administrator stays.
    RemoveApiUser(String),
    /// Makes `node` the owner of `group`, unless `epoch` is not above the group's.
    Acquire {
        /// The group.
        group: GroupId,
        /// The new owner, a data node.
        node: NodeId,
        /// The new epoch.
        epoch: Epoch,
    },
    /// The same with the reason. Where it is an operator's word, the group does not leave that node by itself while it is fit.
    Place {
        /// The group.
        group: GroupId,
        /// The new owner, a data node.
        node: NodeId,
        /// The new epoch.
        epoch: Epoch,
        /// Why that node gets it.
        reason: MoveReason,
    },
    /// Notes for how long nobody served a group that has got an owner.
    NoteGap(GapNote),
    /// Session changes of a group's owner.
    Sessions(SessionBatch),
    /// Changes a session's rate, on an operator's word.
    SetRate {
        /// The session.
        session: SessionId,
        /// Its new rate.
        rate: Rate,
    },
    /// Ends a session, on an operator's word. A static subscriber stays, and is looked for anew.
    Disconnect {
        /// The session.
        session: SessionId,
        /// Why, as told to accounting.
        reason: DownReason,
    },
    /// Takes down leases whose time has passed, a bounded number of them per entry.
    Expire,
    /// Lets one node join.
    PutJoinToken {
        /// Digest of the token, which itself is never stored.
        hash: Vec<u8>,
        /// What the joining node will be.
        role: NodeRole,
        /// After this the token is worth nothing.
        expires_at: UnixMs,
    },
    /// Spends a join token. The id in `node` is ignored: the reply carries the new one, the index
    /// of this entry.
    UseJoinToken {
        /// Digest of the token.
        hash: Vec<u8>,
        /// The new member.
        node: Node,
    },
    /// Records that every member understands commands up to `level`. A lower level changes nothing.
    RaiseLevel {
        /// The new level.
        level: u32,
    },
    /// Changes documents, all or nothing.
    Documents(DocumentBatch),
    /// Adds a static subscriber, or changes the one with that address.
    PutStatic(PutStatic),
    /// Forgets a static subscriber.
    RemoveStatic(Ipv4Addr),
    /// Changes one thing of a static subscriber and leaves the rest as others may just have set it.
    EditStatic {
        /// Its address.
        address: Ipv4Addr,
        /// What changes.
        edit: StaticEdit,
    },
    /// Changes what holds for a DHCP subscriber beyond its lease.
    EditLease {
        /// Its address, leased now or reserved.
        address: Ipv4Addr,
        /// What changes.
        edit: LeaseEdit,
    },
    /// Bans a network; a ban that is there already stays as it is. Refused when it would cut off a
    /// member of the cluster.
    PutBan {
        /// The network.
        network: Ipv4Net,
        /// Which of its packets.
        scope: BanScope,
    },
    /// Lifts a ban.
    RemoveBan {
        /// The network, as it was banned.
        network: Ipv4Net,
        /// Which of its packets.
        scope: BanScope,
    },
    /// Adds, changes or removes an API user on a condition; the last administrator that may log in
    /// stays.
    ChangeApiUser {
        /// Login name.
        username: String,
        /// What it is from now on, under the same name; `None` removes it. `apply` sets
        /// [`ApiUser::created_at`] of a new one, and [`ApiUser::modified`].
        user: Option<Box<ApiUser>>,
        /// What must be true of it before; a revision is its [`ApiUser::modified`].
        expect: Expect,
    },
    /// Begins or ends the maintenance of a member: a drained one hands over its groups and the lead, and
    /// gets neither while another node is better.
    DrainNode {
        /// The member.
        node: NodeId,
        /// Whether it is drained from now on.
        drained: bool,
    },
    /// Notes what became of accounting records.
    Account(AccountingUpdate),
    /// Notes what sessions that go on have carried by the end of a day.
    NoteDay(DayNote),
    /// Changes what a session may do, on a RADIUS server's word.
    ChangeTerms(ChangeTerms),
    /// Changes nothing, and refuses the batch that it stands in unless the session is as somebody has seen it.
    CheckSession {
        /// The session.
        session: SessionId,
        /// Its [`model::Session::modified`] then.
        revision: Revision,
    },
}

/// Session changes of one owner, applied in their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionBatch {
    /// The group of all of them.
    pub group: GroupId,
    /// The node that proposes; must own the group.
    pub node: NodeId,
    /// The epoch of its ownership.
    pub epoch: Epoch,
    /// The changes, at most [`SessionBatch::OPS_MAX`].
    pub ops: Vec<SessionOp>,
}

impl SessionBatch {
    /// Most operations of one batch; bounds what a session id derives from.
    pub const OPS_MAX: usize = 1024;

    /// The replicated level from which on this batch may stand in the log. What needs one exists only from that
    /// level on, so what stands beside it in a batch never waits for it.
    fn level(&self) -> u32 {
        let needs = |op: &SessionOp| match op {
            SessionOp::PppoeUp(PppoeUp { authorisation: Some(given), .. })
            | SessionOp::LeaseGrant(LeaseGrant { authorisation: Some(given), .. })
            | SessionOp::HostUp(HostUp { authorisation: Some(given), .. })
                if given.nas_port.is_some() =>
            {
                LEVEL_CUSTOMERS
            }
            SessionOp::PppoeUp(PppoeUp { authorisation: Some(given), .. })
            | SessionOp::LeaseGrant(LeaseGrant { authorisation: Some(given), .. })
                if !given.dns_v6.is_empty() =>
            {
                LEVEL_DNS_V6
            }
            SessionOp::PppoeUp(PppoeUp { agent, limits, .. })
                if *agent != AgentIds::default() || *limits != SessionLimits::default() =>
            {
                LEVEL_ACCESS
            }
            SessionOp::LeaseGrant(LeaseGrant { router: Some(_), .. }) => LEVEL_ROUTED,
            SessionOp::PppoeUp(PppoeUp { authorisation: Some(_), .. })
            | SessionOp::PppoeUp(PppoeUp { ipv6: Some(_), .. })
            | SessionOp::LeaseGrant(LeaseGrant { authorisation: Some(_), .. })
            | SessionOp::LeaseGrant(LeaseGrant { rate: Some(_), .. })
            | SessionOp::LeaseGrant(LeaseGrant { ipv6: Some(_), .. })
            | SessionOp::Ipv6Link { .. }
            | SessionOp::Ipv6Lease(_)
            | SessionOp::Ipv6Decline { .. }
            | SessionOp::Down {
                reason: DownReason::SessionTimeout | DownReason::IdleTimeout,
                ..
            } => LEVEL_ACCESS,
            SessionOp::PppoeUp(_)
            | SessionOp::LeaseGrant(_)
            | SessionOp::LeaseRenew { .. }
            | SessionOp::Down { .. }
            | SessionOp::Decline { .. } => 0,
            SessionOp::StaticSeen { .. } => LEVEL_POLICY,
            SessionOp::HostUp(_) => LEVEL_HOSTS,
        };
        self.ops.iter().map(needs).max().unwrap_or(0)
    }
}

/// One session change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionOp {
    /// A PPPoE client is authenticated; wants an address.
    PppoeUp(PppoeUp),
    /// A DHCP client asks for a lease, new or again.
    LeaseGrant(LeaseGrant),
    /// A lease goes on.
    LeaseRenew {
        /// The session.
        session: SessionId,
        /// From the time of this entry, in seconds, not 0.
        lease_s: u32,
    },
    /// A session ended.
    Down {
        /// The session.
        session: SessionId,
        /// Why.
        reason: DownReason,
    },
    /// A client found its address in use by another (RFC 2131 §4.3.3): the session ends and the
    /// address rests.
    Decline {
        /// The address.
        address: Ipv4Addr,
        /// Its pool.
        pool: String,
    },
    /// A static subscriber was heard, for the first time or at another place; or the packets of one behind a router
    /// came by another one.
    StaticSeen {
        /// Its address.
        address: Ipv4Addr,
        /// Where it was heard.
        attachment: Attachment,
    },
    /// IPv6CP of a PPPoE session has opened, or closed while the link goes on; or a host that is known by IPv6
    /// alone has another link-local address.
    Ipv6Link {
        /// The session.
        session: SessionId,
        /// The subscriber's interface identifier; `None` when it is closed.
        interface_id: Option<u64>,
    },
    /// What the DHCPv6 client of a session has from now on.
    Ipv6Lease(LeaseIpv6),
    /// A DHCPv6 client found its address in use by a stranger: nobody gets it while the session lasts.
    Ipv6Decline {
        /// The session.
        session: SessionId,
    },
    /// An IPoE host without a DHCPv4 lease wants IPv6. One that has a session keeps it as it is.
    HostUp(HostUp),
}

impl SessionOp {
    /// The stable name, as in counters and traces.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Self::PppoeUp(_) => "pppoe_up",
            Self::LeaseGrant(_) => "lease_grant",
            Self::LeaseRenew { .. } => "lease_renew",
            Self::Down { .. } => "down",
            Self::Decline { .. } => "decline",
            Self::StaticSeen { .. } => "static_seen",
            Self::Ipv6Link { .. } => "ipv6_link",
            Self::Ipv6Lease(_) => "ipv6_lease",
            Self::Ipv6Decline { .. } => "ipv6_decline",
            Self::HostUp(_) => "host_up",
        }
    }
}

impl Command {
    /// The stable name, as in counters and traces.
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
            Self::PutApiUser(_) => "put_api_user",
            Self::RemoveApiUser(_) => "remove_api_user",
            Self::Acquire { .. } => "acquire",
            Self::Place { .. } => "place",
            Self::NoteGap(_) => "note_gap",
            Self::Sessions(_) => "sessions",
            Self::SetRate { .. } => "set_rate",
            Self::Disconnect { .. } => "disconnect",
            Self::Expire => "expire",
            Self::PutJoinToken { .. } => "put_join_token",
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

    /// The replicated level from which on this command may stand in the log. A leader proposes it
    /// only then, because a member that cannot decode it stops.
    #[must_use]
    pub fn level(&self) -> u32 {
        match self {
            Self::Bootstrap(_)
            | Self::PutNode(_)
            | Self::RemoveNode(_)
            | Self::RemoveGroup(_)
            | Self::RemovePool(_)
            | Self::RemoveSubscriber(_)
            | Self::RemoveApiUser(_)
            | Self::Acquire { .. }
            | Self::SetRate { .. }
            | Self::Disconnect { .. }
            | Self::Expire
            | Self::PutJoinToken { .. }
            | Self::UseJoinToken { .. }
            | Self::RaiseLevel { .. } => 0,
            Self::Place { .. } => LEVEL_PREFERRED,
            Self::NoteGap(_) => LEVEL_HISTORY,
            Self::PutGroup(group) if group.placement.is_plain() => 0,
            Self::PutGroup(_) => LEVEL_PREFERRED,
            Self::PutPool(pool) if pool.is_routed() => LEVEL_ROUTED,
            Self::PutPool(pool) if pool.ipv6.is_some() => LEVEL_ACCESS,
            Self::PutPool(pool) if pool.reservations.is_empty() => 0,
            Self::PutPool(_) => LEVEL_RESERVATIONS,
            Self::EditPool { .. } => LEVEL_PARTS,
            Self::PutApiUser(user) if convert::is_first_level(user) => 0,
            Self::PutApiUser(_) | Self::ChangeApiUser { .. } => LEVEL_API_USERS,
            Self::Sessions(batch) => batch.level(),
            Self::Documents(batch) => {
                let also = batch.also.iter().map(Self::level_beside_documents).max();
                also.unwrap_or(0).max(batch.level())
            }
            Self::DrainNode { .. } | Self::EditStatic { edit: StaticEdit::Line(_), .. } => {
                LEVEL_OPERATIONS
            }
            Self::PutSubscriber(user) if convert::is_plain(user) => 0,
            Self::PutSubscriber(_) | Self::PutSubscribers(_) | Self::NoteDay(_) => LEVEL_CUSTOMERS,
            Self::Account(update) if update.day.is_some() => LEVEL_CUSTOMERS,
            Self::Account(_) | Self::ChangeTerms(_) => LEVEL_ACCESS,
            Self::CheckSession { .. } => LEVEL_VERSIONS,
            Self::EditLease { .. } => LEVEL_LEASE_POLICY,
            Self::PutStatic(_)
            | Self::RemoveStatic(_)
            | Self::EditStatic { .. }
            | Self::PutBan { .. }
            | Self::RemoveBan { .. } => LEVEL_POLICY,
        }
    }

    /// The same for a command in [`DocumentBatch::also`]: earlier builds refuse a join there.
    fn level_beside_documents(&self) -> u32 {
        if matches!(self, Self::UseJoinToken { .. }) { LEVEL_OPERATIONS } else { self.level() }
    }

    /// The bytes of the log.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        proto::Command::from(self).encode_to_vec()
    }

    /// Reads what [`Command::encode`] wrote.
    ///
    /// # Errors
    /// [`CommandError`] when the bytes are damaged, or come from a build that knows more than this.
    pub fn decode(bytes: &[u8]) -> Result<Self, CommandError> {
        proto::Command::decode(bytes)?.try_into()
    }
}

/// A command with its envelope: one entry of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The leader's time; `apply` never lets it step back.
    pub at: UnixMs,
    /// Who proposed it and as its which: a repetition is answered from memory and changes nothing.
    pub client: Option<(u64, u64)>,
    /// W3C traceparent, so that one trace spans the cluster.
    pub trace: Option<String>,
    /// What to do.
    pub command: Command,
}

impl Entry {
    /// The bytes of the log.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        proto::Entry::from(self).encode_to_vec()
    }

    /// Reads what [`Entry::encode`] wrote.
    ///
    /// # Errors
    /// [`CommandError`] when the bytes are damaged, or come from a build that knows more than this.
    pub fn decode(bytes: &[u8]) -> Result<Self, CommandError> {
        proto::Entry::decode(bytes)?.try_into()
    }
}
