//! The replicated state: everything the cluster agrees on, with its indexes.
//!
//! All maps are persistent, so a clone costs nothing and a snapshot never blocks `apply`.

mod accounting;
mod allocation;
mod apply;
mod clients;
mod config;
mod documents;
mod ipv6;
mod lease_policy;
mod limits;
mod matching;
mod members;
mod nat;
mod nat_log;
mod past_sessions;
mod policy;
mod pool;
mod ranges;
mod read;
mod recovery;
mod reservations;
mod session;
mod snapshot;
mod takeovers;
#[cfg(test)]
mod tests;
mod usage;

use crate::command::LEVEL_OPERATIONS;
use accounting::Accounting;
use clients::Clients;
use documents::Documents;
use imbl::{OrdMap, OrdSet};
use ipv6::Ipv6Space;
use lease_policy::LeasePolicies;
use model::{
    ApiUser, Attachment, BanScope, ClusterId, Epoch, Group, GroupId, GroupService, Ipv4Net, Node,
    NodeId, NodeRole, PortId, Revision, Secret, Session, SessionId, SessionKind, Subscriber,
    UnixMs, Vlans,
};
use nat::NatSpace;
use nat_log::NatLog;
use past_sessions::PastSessions;
use pool::PoolState;
use ranges::RangeSet;
use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use takeovers::Takeovers;
use usage::UsageBook;

pub use accounting::{AccountingKey, AccountingRecord, SessionEnd};
pub use documents::Document;
pub use ipv6::Ipv6Usage;
pub use lease_policy::{LeaseHolder, LeasePolicy};
pub use nat::NatUsage;
pub use nat_log::NatRecord;
pub use past_sessions::PastSession;
pub use pool::PoolUsage;
pub use snapshot::{Section, SnapshotError};
pub use takeovers::Takeover;
pub use usage::{DayUsage, UsageMark};

/// The highest PPPoE SESSION_ID: 0 and 0xffff are reserved. RFC 2516 §4.
pub const SID_MAX: u16 = 0xfffe;

/// A token that lets one node join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JoinToken {
    /// What the joining node will be.
    pub role: NodeRole,
    /// After this the token is worth nothing.
    pub expires_at: UnixMs,
}

/// What bootstrap fixed for ever.
#[derive(Clone)]
struct Cluster {
    id: ClusterId,
    jwt_secret: Secret,
    cookie_key: [u8; 32],
}

/// What made two DHCP requests come from one client before [`LEVEL_HOSTS_AND_LINES`](crate::command::LEVEL_HOSTS_AND_LINES): its
/// identifier, else its MAC, on one access line.
///
/// The VLANs are part of it, because subscribers behind different lines may have equal identifiers,
/// and must not be able to take each other's lease by forging one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ClientKey {
    group: GroupId,
    port: PortId,
    vlans: Vlans,
    identity: Identity,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Identity {
    Mac([u8; 6]),
    ClientId(Vec<u8>),
}

impl ClientKey {
    /// RFC 2131 §4.2: the client identifier if there is one, else the hardware address.
    fn new(group: GroupId, client_id: &[u8], attachment: &Attachment) -> Self {
        let identity = if client_id.is_empty() {
            Identity::Mac(attachment.mac.0)
        } else {
            Identity::ClientId(client_id.to_vec())
        };
        Self { group, port: attachment.port, vlans: attachment.vlans, identity }
    }
}

/// The replicated state machine. A clone is cheap and independent.
#[derive(Clone, Default)]
pub struct State {
    applied: Revision,
    time: UnixMs,
    level: u32,
    cluster: Option<Arc<Cluster>>,
    nodes: OrdMap<NodeId, Arc<Node>>,
    /// Ids of removed nodes, which never come back.
    retired: OrdSet<NodeId>,
    /// Members in maintenance.
    drained: OrdSet<NodeId>,
    join_tokens: OrdMap<Vec<u8>, JoinToken>,
    groups: OrdMap<GroupId, Group>,
    /// Epochs of groups that were removed: an epoch only grows, also when the group comes back.
    removed_groups: OrdMap<GroupId, Epoch>,
    subscribers: OrdMap<String, Arc<Subscriber>>,
    api_users: OrdMap<String, Arc<ApiUser>>,
    clients: Clients,
    documents: Documents,

    pools: OrdMap<String, PoolState>,
    pools_by_use: OrdSet<(GroupId, GroupService, String)>,
    /// First address of a pool's range to its name. Ranges do not overlap.
    pools_by_first: OrdMap<Ipv4Addr, String>,
    /// How many pools have this gateway.
    gateways: OrdMap<Ipv4Addr, u64>,
    /// Fixed addresses of subscribers, which nobody else gets.
    reserved: OrdMap<Ipv4Addr, String>,
    /// Addresses that DHCP clients have reserved, with the pool that says for whom.
    set_aside: OrdMap<Ipv4Addr, String>,
    /// Addresses that rest after a decline, with the end of the rest.
    declined: OrdMap<Ipv4Addr, UnixMs>,
    declined_by_end: OrdSet<(UnixMs, Ipv4Addr)>,
    /// First public address to its port blocks. Public ranges are equal or do not overlap.
    nat: OrdMap<Ipv4Addr, NatSpace>,
    /// Prefixes for sessions, by the first address of their network. The networks do not overlap.
    ipv6_spaces: OrdMap<Ipv6Addr, Ipv6Space>,
    /// PPPoE session ids that are free, of each group.
    free_sids: OrdMap<GroupId, RangeSet>,

    sessions: OrdMap<SessionId, Arc<Session>>,
    by_group: OrdSet<(GroupId, SessionId)>,
    /// How many of each kind a group has.
    census: OrdMap<GroupId, [u64; 3]>,
    by_address: OrdMap<Ipv4Addr, SessionId>,
    /// First address of each prefix that a session has.
    by_ipv6: OrdMap<Ipv6Addr, SessionId>,
    by_sid: OrdMap<(GroupId, u16), SessionId>,
    by_attachment: OrdSet<(GroupId, Attachment, SessionId)>,
    /// PPPoE sessions by their user.
    by_user: OrdSet<(String, SessionId)>,
    /// The same by what accounting calls the user.
    by_name: OrdSet<(String, SessionId)>,
    by_client: OrdSet<(ClientKey, SessionId)>,
    by_nat: OrdMap<(Ipv4Addr, u16), SessionId>,
    /// Sessions that end by themselves, by when they do.
    by_end: OrdSet<(UnixMs, SessionId)>,
    /// Static subscribers.
    statics: OrdMap<Ipv4Addr, SessionId>,
    /// Bans, with when they were made.
    bans: OrdMap<(Ipv4Net, BanScope), UnixMs>,
    /// What operators say of DHCP subscribers.
    lease_policies: LeasePolicies,
    /// Who had which port block, of sessions that have ended.
    nat_log: NatLog,
    /// What accounting servers were not told yet.
    accounting: Accounting,
    /// What users have carried.
    usage: UsageBook,
    past_sessions: PastSessions,
    takeovers: Takeovers,
    /// Sessions by their NAS-Port.
    by_nas_port: OrdMap<u32, SessionId>,
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("State")
            .field("applied", &self.applied)
            .field("time", &self.time)
            .field("level", &self.level)
            .field("groups", &self.groups.len())
            .field("pools", &self.pools.len())
            .field("sessions", &self.sessions.len())
            .finish_non_exhaustive()
    }
}

impl State {
    /// The state before the first entry.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// The pool whose range holds the address.
    fn pool_around(&self, address: Ipv4Addr) -> Option<&PoolState> {
        let (_, name) = self.pools_by_first.get_prev(&address)?;
        self.pools.get(name).filter(|pool| pool.pool.range.contains(address))
    }

    /// Whether nothing keeps the address from being handed out to anybody.
    fn is_available(&self, address: Ipv4Addr) -> bool {
        !self.by_address.contains_key(&address)
            && !self.reserved.contains_key(&address)
            && !self.set_aside.contains_key(&address)
            && !self.declined.contains_key(&address)
            && !self.gateways.contains_key(&address)
    }

    /// Moves the address into or out of its pool's free set, after anything that may have changed
    /// its availability.
    fn refresh_address(&mut self, address: Ipv4Addr) {
        let available = self.is_available(address);
        let revision = self.applied;
        let Some((_, name)) = self.pools_by_first.get_prev(&address) else { return };
        let Some(pool) = self.pools.get_mut(name) else { return };
        if !pool.pool.range.contains(address) || pool.is_free(address) == available {
            return;
        }
        if available {
            pool.release(address, revision);
        } else {
            pool.take(address);
        }
    }

    fn counted(&mut self, session: &Session) -> &mut u64 {
        let [pppoe, dhcp, statics] = self.census.entry(session.group).or_default();
        match session.kind {
            SessionKind::Pppoe(_) => pppoe,
            SessionKind::Dhcp(_) => dhcp,
            SessionKind::Static(_) => statics,
        }
    }

    /// Enters a session into every index. The caller has made sure that nothing of it is taken.
    fn attach(&mut self, session: Arc<Session>) {
        let Session { id, group, attachment, address, nat, .. } = *session;
        self.by_group.insert((group, id));
        *self.counted(&session) += 1;
        self.by_address.insert(address, id);
        self.by_attachment.insert((group, attachment, id));
        match &session.kind {
            SessionKind::Pppoe(pppoe) => {
                self.by_sid.insert((group, pppoe.sid), id);
                self.by_user.insert((session.username.clone(), id));
                self.note_name(&session);
                if let Some(free) = self.free_sids.get_mut(&group) {
                    free.remove(pppoe.sid.into());
                }
            }
            SessionKind::Dhcp(dhcp) => {
                self.by_client.insert((ClientKey::new(group, &dhcp.client_id, &attachment), id));
            }
            SessionKind::Static(_) => {
                self.statics.insert(address, id);
            }
        }
        if let Some(at) = session.ends_at() {
            self.by_end.insert((at, id));
        }
        if let Some(block) = nat {
            self.by_nat.insert((block.public, block.first_port), id);
        }
        if let Some(pool) = self.pools.get_mut(&session.pool) {
            pool.sessions += 1;
        }
        self.hold_ipv6(&session);
        self.note_nas_port(&session);
        self.lease_policies.note(&session);
        self.sessions.insert(id, session);
        self.refresh_address(address);
    }

    /// Takes a session out of every index and frees what it held.
    fn detach(&mut self, id: SessionId) -> Option<Arc<Session>> {
        let session = self.sessions.remove(&id)?;
        let Session { group, attachment, address, nat, .. } = *session;
        self.by_group.remove(&(group, id));
        *self.counted(&session) -= 1;
        self.by_address.remove(&address);
        self.by_attachment.remove(&(group, attachment, id));
        match &session.kind {
            SessionKind::Pppoe(pppoe) => {
                self.by_sid.remove(&(group, pppoe.sid));
                self.by_user.remove(&(session.username.clone(), id));
                self.forget_name(&session);
                if let Some(free) = self.free_sids.get_mut(&group) {
                    free.insert(pppoe.sid.into());
                }
            }
            SessionKind::Dhcp(dhcp) => {
                self.by_client.remove(&(ClientKey::new(group, &dhcp.client_id, &attachment), id));
            }
            SessionKind::Static(_) => {
                self.statics.remove(&address);
            }
        }
        if let Some(at) = session.ends_at() {
            self.by_end.remove(&(at, id));
        }
        if let Some(block) = nat {
            self.by_nat.remove(&(block.public, block.first_port));
            if let Some(space) = self.nat_space_mut(&session.pool) {
                space.release(block);
            }
            if self.level >= LEVEL_OPERATIONS {
                self.nat_log.add(NatRecord::of(&session, block, self.time));
            }
        }
        if let Some(pool) = self.pools.get_mut(&session.pool) {
            pool.sessions -= 1;
        }
        self.let_go_ipv6(&session);
        self.forget_nas_port(&session);
        self.lease_policies.forget(&session);
        self.refresh_address(address);
        Some(session)
    }

    /// Puts a session's new version in place of the old; what the indexes hold of it, but for its
    /// end, IPv6, a DHCP client's identifier and a static subscriber's place, is the same.
    fn replace(&mut self, session: &Arc<Session>) {
        let Session { id, group, attachment, .. } = **session;
        let new_end = session.ends_at();
        self.lease_policies.note(session);
        let Some(old) = self.sessions.insert(id, Arc::clone(session)) else { return };
        if old.ipv6 != session.ipv6 {
            self.let_go_ipv6(&old);
            self.hold_ipv6(session);
        }
        let old_end = old.ends_at();
        if old_end != new_end {
            old_end.map(|at| self.by_end.remove(&(at, id)));
            new_end.map(|at| self.by_end.insert((at, id)));
        }
        if let (SessionKind::Dhcp(was), SessionKind::Dhcp(is)) = (&old.kind, &session.kind)
            && was.client_id != is.client_id
        {
            self.by_client.remove(&(ClientKey::new(group, &was.client_id, &attachment), id));
            self.by_client.insert((ClientKey::new(group, &is.client_id, &attachment), id));
        }
        if old.attachment != attachment {
            self.by_attachment.remove(&(group, old.attachment, id));
            self.by_attachment.insert((group, attachment, id));
        }
    }

    /// The port blocks that a pool draws from.
    fn nat_space(&self, pool: &str) -> Option<&NatSpace> {
        let nat = self.pools.get(pool)?.pool.nat.as_ref()?;
        self.nat.get(&nat.public.first)
    }

    fn nat_space_mut(&mut self, pool: &str) -> Option<&mut NatSpace> {
        let first = self.pools.get(pool)?.pool.nat.as_ref()?.public.first;
        self.nat.get_mut(&first)
    }
}

/// Forgets the first records of a log beyond `kept`.
fn forget_oldest<K: Copy + Ord, V: Clone>(records: &mut OrdMap<K, V>, kept: usize) {
    while records.len() > kept
        && let Some(oldest) = records.get_min().map(|(key, _)| *key)
    {
        records.remove(&oldest);
    }
}
