//! The replicated state and its indexes.
//!
//! All maps are persistent data structures, so cloning is cheap and writing a snapshot never blocks `apply`.
//!
//! A *session* is one subscriber's connection. A *group* is a set of sessions that fail over together. An *attachment*
//! is where a subscriber is seen: port, VLANs and MAC address. A *port block* is a session's range of ports on a public
//! CGNAT address. The indexes and free sets are derived from the sessions, so every change of a session must keep them
//! in step; `attach`, `detach` and `replace` do that.

mod accounting;
mod allocation;
mod apply;
mod authorisation;
mod clients;
mod config;
mod counts;
mod customer_counts;
mod dismissal;
mod documents;
mod expiry;
mod extra_blocks;
mod holds;
mod invariants;
mod ipv6;
mod kept_leases;
mod lease_policy;
mod limits;
mod matching;
mod members;
mod names;
mod nat;
mod nat_log;
mod past_sessions;
mod plans;
mod policy;
mod pool;
mod pool_choice;
mod ranges;
mod read;
mod recovery;
mod references;
mod renumbering;
mod reservations;
mod routes;
mod session;
mod snapshot;
mod subscribers;
mod takeovers;
#[cfg(test)]
mod tests;
mod trial;
mod tunnels;
mod usage;

use accounting::Accounting;
use clients::Clients;
use counts::Counts;
use documents::Documents;
use imbl::{OrdMap, OrdSet};
use ipv6::Ipv6Space;
use kept_leases::KeptLeases;
use lease_policy::LeasePolicies;
use model::{
    ApiUser, Attachment, BanScope, ClusterId, Epoch, Group, GroupId, GroupService, Ipv4Net,
    Ipv6Net, Node, NodeId, NodeRole, PlanSet, PortId, PppTransport, Revision, Secret, Session,
    SessionCounts, SessionId, SessionKind, Subscriber, UnixMs, Vlans,
};
use names::Spellings;
use nat::NatSpace;
use nat_log::NatLog;
use past_sessions::PastSessions;
use pool::PoolState;
use ranges::RangeSet;
use routes::RouteClaims;
use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use takeovers::Takeovers;
use usage::UsageLedger;

pub use accounting::{AccountingKey, AccountingRecord, ReturnedBlock, SessionEnd};
pub use customer_counts::CustomerClass;
pub use documents::Document;
pub use holds::Hold;
pub use invariants::InvariantViolation;
pub use ipv6::{Ipv6Usage, hash_name};
pub use kept_leases::KeptLease;
pub use lease_policy::{LeaseHolder, LeasePolicy};
pub use names::CustomerNames;
pub use nat::NatUsage;
pub use nat_log::NatRecord;
pub use past_sessions::PastSession;
pub use pool::PoolUsage;
pub use references::NameInUse;
pub use snapshot::{Section, SnapshotError};
pub use takeovers::Takeover;
pub use tunnels::Tunnel;
pub use usage::{DayUsage, UsageMark};

/// The highest PPPoE SESSION_ID: 0 and 0xffff are reserved. RFC 2516 §4.
pub const SID_MAX: u16 = 0xfffe;

/// A single-use token that allows a node to join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinToken {
    /// The role of the joining node.
    pub role: NodeRole,
    /// When the token expires.
    pub expires_at: UnixMs,
    /// The API user who created the token. `None` for a node's own rejoin, and for tokens from before level 14.
    pub issuer: Option<String>,
}

/// Cluster id and secrets, set at bootstrap.
#[derive(Clone)]
struct Cluster {
    id: ClusterId,
    jwt_secret: Secret,
    cookie_key: [u8; 32],
}

/// Identifies a DHCP client below [`LEVEL_HOSTS_AND_LINES`](crate::command::LEVEL_HOSTS_AND_LINES): its client
/// identifier, or else its MAC address, on one access line.
///
/// The key includes the VLANs because subscribers on different lines can have the same identifier, and must not be able
/// to steal a lease by forging one.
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
    /// Uses the client identifier if present, and the MAC address otherwise (RFC 2131 §4.2).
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
    /// Ids of removed nodes, which are never reused.
    retired: OrdSet<NodeId>,
    /// The removed nodes that a forced recovery has left out, until a node of the same name joins.
    lost_members: OrdMap<NodeId, Arc<Node>>,
    /// Members drained for maintenance.
    drained: OrdSet<NodeId>,
    join_tokens: OrdMap<Vec<u8>, JoinToken>,
    groups: OrdMap<GroupId, Group>,
    /// Last epochs of removed groups, so that the epoch keeps growing if a group is recreated.
    removed_groups: OrdMap<GroupId, Epoch>,
    holds: OrdMap<GroupId, Hold>,
    tunnels: OrdMap<(GroupId, u16), Tunnel>,
    subscribers: OrdMap<String, Arc<Subscriber>>,
    customer_spellings: Spellings,
    customer_counts: Counts<CustomerClass>,
    /// The number of customers who name each plan.
    customers_by_plan: Counts<String>,
    api_users: OrdMap<String, Arc<ApiUser>>,
    clients: Clients,
    documents: Documents,
    plans: Arc<PlanSet>,

    pools: OrdMap<String, PoolState>,
    pools_by_use: OrdSet<(GroupId, GroupService, String)>,
    /// Pool names by the first address of their range. Ranges do not overlap.
    pools_by_first: OrdMap<Ipv4Addr, String>,
    /// Number of pools that use each gateway address.
    gateways: OrdMap<Ipv4Addr, u64>,
    /// Fixed subscriber addresses, with the subscriber's name.
    fixed_addresses: OrdMap<Ipv4Addr, String>,
    /// Fixed delegated prefixes, with the subscriber's name. They do not overlap.
    fixed_prefixes: OrdMap<Ipv6Net, String>,
    /// DHCP reservations, with the name of the pool that defines them.
    reservations_by_address: OrdMap<Ipv4Addr, String>,
    /// Addresses quarantined after a DHCPDECLINE, with the end of the quarantine.
    declined: OrdMap<Ipv4Addr, UnixMs>,
    declined_by_end: OrdSet<(UnixMs, Ipv4Addr)>,
    /// CGNAT port block allocators by first public address. Public ranges are either equal or disjoint.
    nat: OrdMap<Ipv4Addr, NatSpace>,
    /// IPv6 prefix allocators by the first address of their network. The networks do not overlap.
    ipv6_spaces: OrdMap<Ipv6Addr, Ipv6Space>,
    /// Free PPPoE session ids per group.
    free_sids: OrdMap<GroupId, RangeSet>,

    sessions: OrdMap<SessionId, Arc<Session>>,
    by_group: OrdSet<(GroupId, SessionId)>,
    /// Number of PPPoE, DHCP and static sessions per group.
    session_counts: OrdMap<GroupId, SessionCounts>,
    by_address: OrdMap<Ipv4Addr, SessionId>,
    /// Sessions by the first address of each IPv6 prefix they hold.
    by_ipv6: OrdMap<Ipv6Addr, SessionId>,
    by_link: OrdMap<(GroupId, PppTransport), SessionId>,
    by_attachment: OrdSet<(GroupId, Attachment, SessionId)>,
    /// PPPoE sessions by PPP user name.
    by_user: OrdSet<(String, SessionId)>,
    /// PPPoE sessions by accounting user name.
    by_account: OrdSet<(String, SessionId)>,
    /// The spellings of the names in `by_user` and `by_account`.
    login_spellings: Spellings,
    route_claims: RouteClaims,
    /// The number of sessions that have each unusable value from RADIUS.
    unusable_counts: Counts<model::UnusableValue>,
    kept_leases: KeptLeases,
    by_client: OrdSet<(ClientKey, SessionId)>,
    /// The DHCP sessions, by MAC address.
    leases_by_mac: OrdSet<(model::MacAddr, SessionId)>,
    by_nat: OrdMap<(Ipv4Addr, u16), SessionId>,
    /// Sessions with a lease or session timeout, by expiry time.
    by_end: OrdSet<(UnixMs, SessionId)>,
    /// Static subscribers.
    statics: OrdMap<Ipv4Addr, SessionId>,
    /// Bans and their creation times.
    bans: OrdMap<(Ipv4Net, BanScope), UnixMs>,
    /// Operator policies for DHCP subscribers.
    lease_policies: LeasePolicies,
    /// CGNAT port blocks of ended sessions.
    nat_log: NatLog,
    /// Accounting records that have not been delivered yet.
    accounting: Accounting,
    /// Daily usage per subscriber.
    usage: UsageLedger,
    past_sessions: PastSessions,
    takeovers: Takeovers,
    /// Sessions by NAS-Port.
    by_nas_port: OrdMap<u32, SessionId>,
    /// Sessions by random Acct-Session-Id.
    by_early_id: OrdSet<(model::EarlyId, SessionId)>,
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
    /// Returns the empty state that precedes the first entry.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the pool whose range contains the address.
    fn pool_containing(&self, address: Ipv4Addr) -> Option<&PoolState> {
        let (_, name) = self.pools_by_first.get_prev(&address)?;
        self.pools.get(name).filter(|pool| pool.pool.contains(address))
    }

    /// Returns whether the address can be allocated dynamically.
    fn is_available(&self, address: Ipv4Addr) -> bool {
        !self.by_address.contains_key(&address)
            && !self.fixed_addresses.contains_key(&address)
            && !self.reservations_by_address.contains_key(&address)
            && !self.declined.contains_key(&address)
            && !self.gateways.contains_key(&address)
            && self.kept_lease(address).is_none()
    }

    /// Updates the address's entry in its pool's free set. Call this after any change to its availability.
    fn refresh_address(&mut self, address: Ipv4Addr) {
        let available = self.is_available(address);
        let revision = self.applied;
        let Some((_, name)) = self.pools_by_first.get_prev(&address) else { return };
        let Some(pool) = self.pools.get_mut(name) else { return };
        if !pool.pool.contains(address) || pool.is_free(address) == available {
            return;
        }
        if available {
            pool.release(address, revision);
        } else {
            pool.take(address);
        }
    }

    fn session_counter(&mut self, session: &Session) -> &mut u64 {
        self.session_counts.entry(session.group).or_default().of_kind(&session.kind)
    }

    /// Adds a session to every index. The caller has checked that its resources are free.
    fn attach(&mut self, session: Arc<Session>) {
        let Session { id, group, attachment, address, .. } = *session;
        self.by_group.insert((group, id));
        *self.session_counter(&session) += 1;
        self.by_address.insert(address, id);
        self.by_attachment.insert((group, attachment, id));

        match &session.kind {
            SessionKind::Ppp(ppp) => {
                self.by_link.insert((group, ppp.transport), id);
                self.by_user.insert((session.username.clone(), id));
                self.index_account(&session);
                self.index_spellings(&session);
                // A PPP session over L2TP has no PPPoE session id.
                if let Some(free) = self.free_sids.get_mut(&group)
                    && let Some(sid) = session.kind.pppoe_sid()
                {
                    free.remove(sid.into());
                }
            }
            SessionKind::Dhcp(dhcp) => {
                self.by_client.insert((ClientKey::new(group, &dhcp.client_id, &attachment), id));
                self.leases_by_mac.insert((attachment.mac, id));
            }
            SessionKind::Static(_) => {
                self.statics.insert(address, id);
            }
        }

        if let Some(at) = session.ends_at() {
            self.by_end.insert((at, id));
        }
        // The caller has already taken the blocks from their allocator, so they are only indexed here.
        for (block, _) in session.port_blocks() {
            self.by_nat.insert((block.public, block.first_port), id);
        }
        if let Some(pool) = self.pools.get_mut(&session.pool) {
            pool.sessions += 1;
        }
        self.hold_ipv6(&session);
        self.index_nas_port(&session);
        // The early id is the Acct-Session-Id that the Access-Request carried before the session existed.
        if let Some(early_id) = session.marks.early_id {
            self.by_early_id.insert((early_id, id));
        }
        self.route_claims.insert(&session);
        self.unusable_counts.add_all(&session.effective.unusable);
        self.lease_policies.index_session(&session);
        self.sessions.insert(id, session);
        self.refresh_address(address);
    }

    /// Removes a session from every index and frees its resources.
    fn detach(&mut self, id: SessionId) -> Option<Arc<Session>> {
        let session = self.sessions.remove(&id)?;
        let Session { group, attachment, address, .. } = *session;
        self.by_group.remove(&(group, id));
        *self.session_counter(&session) -= 1;
        self.by_address.remove(&address);
        self.by_attachment.remove(&(group, attachment, id));

        match &session.kind {
            SessionKind::Ppp(ppp) => {
                self.by_link.remove(&(group, ppp.transport));
                self.by_user.remove(&(session.username.clone(), id));
                self.unindex_account(&session);
                // This recomputes the spellings from the two indexes above, so it removes one that no session uses any
                // more.
                self.index_spellings(&session);
                if let Some(free) = self.free_sids.get_mut(&group)
                    && let Some(sid) = session.kind.pppoe_sid()
                {
                    free.insert(sid.into());
                }
            }
            SessionKind::Dhcp(dhcp) => {
                self.by_client.remove(&(ClientKey::new(group, &dhcp.client_id, &attachment), id));
                self.leases_by_mac.remove(&(attachment.mac, id));
            }
            SessionKind::Static(_) => {
                self.statics.remove(&address);
            }
        }

        if let Some(at) = session.ends_at() {
            self.by_end.remove(&(at, id));
        }
        // This also returns the blocks to their allocator and records them in `nat_log`.
        self.release_port_blocks(&session);
        if let Some(pool) = self.pools.get_mut(&session.pool) {
            pool.sessions -= 1;
        }
        self.release_ipv6(&session);
        self.unindex_nas_port(&session);
        if let Some(early_id) = session.marks.early_id {
            self.by_early_id.remove(&(early_id, id));
        }
        self.route_claims.remove(&session);
        self.unusable_counts.remove_all(&session.effective.unusable);
        self.lease_policies.unindex_session(&session);
        self.refresh_address(address);
        Some(session)
    }

    /// Replaces a session with its new version. Of the indexed fields, only the expiry time, the IPv6 state, the
    /// routes, the unusable values, a DHCP session's client identifier and `disallowed` flag, and a static subscriber's attachment may
    /// differ. The other indexes are not updated. The session must exist.
    fn replace(&mut self, session: &Arc<Session>) {
        let Session { id, group, attachment, .. } = **session;
        let new_end = session.ends_at();
        self.lease_policies.index_session(session);
        let Some(old) = self.sessions.insert(id, Arc::clone(session)) else { return };

        self.route_claims.remove(&old);
        self.route_claims.insert(session);
        self.unusable_counts.remove_all(&old.effective.unusable);
        self.unusable_counts.add_all(&session.effective.unusable);
        if old.ipv6 != session.ipv6 {
            self.release_ipv6(&old);
            self.hold_ipv6(session);
        }

        let old_end = old.ends_at();
        if old_end != new_end {
            if let Some(at) = old_end {
                self.by_end.remove(&(at, id));
            }
            if let Some(at) = new_end {
                self.by_end.insert((at, id));
            }
        }
        if let (SessionKind::Dhcp(old_lease), SessionKind::Dhcp(new_lease)) =
            (&old.kind, &session.kind)
            && old_lease.client_id != new_lease.client_id
        {
            self.by_client.remove(&(ClientKey::new(group, &old_lease.client_id, &attachment), id));
            self.by_client.insert((ClientKey::new(group, &new_lease.client_id, &attachment), id));
        }
        if old.attachment != attachment {
            self.by_attachment.remove(&(group, old.attachment, id));
            self.by_attachment.insert((group, attachment, id));
        }
    }

    /// Returns the port block allocator of a pool.
    fn nat_space(&self, pool: &str) -> Option<&NatSpace> {
        let nat = self.pools.get(pool)?.pool.nat.as_ref()?;
        self.nat.get(&nat.public.first)
    }

    fn nat_space_mut(&mut self, pool: &str) -> Option<&mut NatSpace> {
        let first = self.pools.get(pool)?.pool.nat.as_ref()?.public.first;
        self.nat.get_mut(&first)
    }
}

/// Removes the records with the lowest keys until at most `kept` remain.
fn evict_oldest<K: Copy + Ord, V: Clone>(records: &mut OrdMap<K, V>, kept: usize) {
    while records.len() > kept
        && let Some(oldest) = records.get_min().map(|(key, _)| *key)
    {
        records.remove(&oldest);
    }
}
