//! What others may ask of the state.

use super::clients::Known;
use super::ranges::RangeSet;
use super::{ClientKey, Cluster, JoinToken, NatRecord, NatUsage, PoolUsage, SID_MAX, State};
use crate::command::Reply;
use model::{
    ApiUser, Attachment, Ban, ClusterId, Group, GroupId, GroupService, Line, MacAddr, Node, NodeId,
    Pool, PortId, Revision, Secret, Session, SessionId, SessionKind, Subscriber, UnixMs, Vlans,
};
use std::net::Ipv4Addr;
use std::ops::Bound;
use std::sync::Arc;

impl State {
    /// Index of the last entry.
    #[must_use]
    pub fn applied(&self) -> Revision {
        self.applied
    }

    /// The cluster's time, as of the last entry.
    #[must_use]
    pub fn time(&self) -> UnixMs {
        self.time
    }

    /// The cluster's name; `None` before bootstrap.
    #[must_use]
    pub fn cluster_id(&self) -> Option<&ClusterId> {
        self.cluster().map(|cluster| &cluster.id)
    }

    /// The level of commands that every member can decode; 0 before bootstrap.
    #[must_use]
    pub fn level(&self) -> u32 {
        self.level
    }

    /// What signs API tokens; `None` before bootstrap.
    #[must_use]
    pub fn jwt_secret(&self) -> Option<&Secret> {
        self.cluster().map(|cluster| &cluster.jwt_secret)
    }

    /// What signs AC-Cookies; `None` before bootstrap.
    #[must_use]
    pub fn cookie_key(&self) -> Option<&[u8; 32]> {
        self.cluster().map(|cluster| &cluster.cookie_key)
    }

    fn cluster(&self) -> Option<&Cluster> {
        self.cluster.as_deref()
    }

    /// The members, by id.
    pub fn nodes(&self) -> impl Iterator<Item = &Node> + '_ {
        self.nodes.values().map(|node| &**node)
    }

    /// A member.
    #[must_use]
    pub fn node(&self, id: NodeId) -> Option<&Node> {
        self.nodes.get(&id).map(|node| &**node)
    }

    /// Whether a member is in maintenance.
    #[must_use]
    pub fn is_drained(&self, id: NodeId) -> bool {
        self.drained.contains(&id)
    }

    /// Whether a node was a member and is none any more.
    #[must_use]
    pub fn is_retired(&self, id: NodeId) -> bool {
        self.retired.contains(&id)
    }

    /// The groups, by id.
    pub fn groups(&self) -> impl Iterator<Item = &Group> + '_ {
        self.groups.values()
    }

    /// A group.
    #[must_use]
    pub fn group(&self, id: GroupId) -> Option<&Group> {
        self.groups.get(&id)
    }

    /// The group of that name.
    #[must_use]
    pub fn group_by_name(&self, name: &str) -> Option<&Group> {
        self.groups.values().find(|group| group.name == name)
    }

    /// The pools, by name.
    pub fn pools(&self) -> impl Iterator<Item = &Pool> + '_ {
        self.pools.values().map(|pool| &*pool.pool)
    }

    /// The same, to be kept: a pool that did not change is the same one later.
    pub fn shared_pools(&self) -> impl Iterator<Item = &Arc<Pool>> + '_ {
        self.pools.values().map(|pool| &pool.pool)
    }

    /// A pool.
    #[must_use]
    pub fn pool(&self, name: &str) -> Option<&Pool> {
        self.pools.get(name).map(|pool| &*pool.pool)
    }

    /// The pools that a group uses for a service, by name: the order in which `apply` tries them.
    pub fn pools_of(
        &self,
        group: GroupId,
        service: GroupService,
    ) -> impl Iterator<Item = &Pool> + '_ {
        self.pool_states_of(group, service).map(|pool| &*pool.pool)
    }

    /// How full a pool is.
    #[must_use]
    pub fn pool_usage(&self, name: &str) -> Option<PoolUsage> {
        self.pools.get(name).map(super::pool::PoolState::usage)
    }

    /// How full the public addresses of a pool are; `None` for a pool without NAT.
    #[must_use]
    pub fn nat_usage(&self, pool: &str) -> Option<NatUsage> {
        self.nat_space(pool).map(super::nat::NatSpace::usage)
    }

    /// All sessions, by id and so by age.
    pub fn sessions(&self) -> impl ExactSizeIterator<Item = &Arc<Session>> + '_ {
        self.sessions.values()
    }

    /// The sessions with larger ids than `after`, or all: from one page of a list to the next.
    pub fn sessions_after(
        &self,
        after: Option<SessionId>,
    ) -> impl Iterator<Item = &Arc<Session>> + '_ {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.sessions.range((from, Bound::Unbounded)).map(|(_, session)| session)
    }

    /// A group's sessions, by age.
    pub fn sessions_of(&self, group: GroupId) -> impl Iterator<Item = &Arc<Session>> + '_ {
        let all = (group, SessionId(0))..=(group, SessionId(u64::MAX));
        self.by_group.range(all).filter_map(|(_, id)| self.sessions.get(id))
    }

    /// What a repetition of this client's command would be answered.
    #[must_use]
    pub fn reply_to(&self, (client, sequence): (u64, u64)) -> Option<Arc<Reply>> {
        match self.clients.look_up(client, sequence) {
            Known::Reply(reply) => Some(reply),
            Known::New | Known::TooOld => None,
        }
    }

    /// A session.
    #[must_use]
    pub fn session(&self, id: SessionId) -> Option<&Arc<Session>> {
        self.sessions.get(&id)
    }

    /// The holder of an address.
    #[must_use]
    pub fn session_by_address(&self, address: Ipv4Addr) -> Option<&Arc<Session>> {
        self.session(*self.by_address.get(&address)?)
    }

    /// The holder of a PPPoE SESSION_ID.
    #[must_use]
    pub fn session_by_pppoe(&self, group: GroupId, sid: u16) -> Option<&Arc<Session>> {
        self.session(*self.by_sid.get(&(group, sid))?)
    }

    /// The PPPoE sessions of a group with larger SESSION_IDs than `after`.
    pub fn pppoe_after(
        &self,
        group: GroupId,
        after: u16,
    ) -> impl Iterator<Item = &Arc<Session>> + '_ {
        let from = (Bound::Excluded((group, after)), Bound::Included((group, u16::MAX)));
        self.by_sid.range(from).filter_map(|(_, id)| self.sessions.get(id))
    }

    /// How many sessions a group has: of PPPoE, of DHCP, and static ones. It takes no time.
    #[must_use]
    pub fn census(&self, group: GroupId) -> [u64; 3] {
        self.census.get(&group).copied().unwrap_or_default()
    }

    /// How many PPPoE sessions a group has.
    #[must_use]
    pub fn pppoe_count(&self, group: GroupId) -> usize {
        let free = self.free_sids.get(&group).map_or(SID_MAX.into(), RangeSet::count);
        usize::try_from(u64::from(SID_MAX).saturating_sub(free)).unwrap_or_default()
    }

    /// The lines on which a group has sessions. Takes time that grows with their number, not with that of the sessions.
    pub fn lines_of(&self, group: GroupId) -> impl Iterator<Item = Line> + '_ {
        let next = move |after: Bound<(GroupId, Attachment, SessionId)>| {
            let (of, at, _) = self.by_attachment.range((after, Bound::Unbounded)).next()?;
            (*of == group).then(|| at.line())
        };
        let at = |line: Line, mac| Attachment { port: line.port, vlans: line.vlans, mac };
        let first = Line { port: PortId(0), vlans: Vlans::NONE };
        let least = (group, at(first, MacAddr([0; 6])), SessionId(0));
        std::iter::successors(next(Bound::Included(least)), move |line| {
            next(Bound::Excluded((group, at(*line, MacAddr([0xff; 6])), SessionId(u64::MAX))))
        })
    }

    /// The sessions at one place of the access network, by age. At most one of them has a lease.
    pub fn sessions_by_attachment(
        &self,
        group: GroupId,
        attachment: &Attachment,
    ) -> impl Iterator<Item = &Arc<Session>> + '_ {
        let all = (group, *attachment, SessionId(0))..=(group, *attachment, SessionId(u64::MAX));
        self.by_attachment.range(all).filter_map(|(_, _, id)| self.sessions.get(id))
    }

    /// The lease of a DHCP client, on its port and VLANs. Else the session that its host has by IPv6 alone, whose address waits
    /// for it.
    #[must_use]
    pub fn lease_by_client(
        &self,
        group: GroupId,
        client_id: &[u8],
        attachment: &Attachment,
    ) -> Option<&Arc<Session>> {
        let here = || self.sessions_by_attachment(group, attachment);
        let is_told = |session: &&Arc<Session>| {
            matches!(session.kind, SessionKind::Dhcp(_)) && !session.waits_for_dhcp()
        };
        let known = if self.tells_hosts_and_lines() {
            here().find(is_told)
        } else {
            self.by_identifier(ClientKey::new(group, client_id, attachment))
        };
        known.or_else(|| here().find(|session| session.waits_for_dhcp()))
    }

    /// The lease of the client that calls itself so. Cloned machines have the same identifier, so only old logs tell hosts
    /// apart by it.
    fn by_identifier(&self, key: ClientKey) -> Option<&Arc<Session>> {
        let all = (key.clone(), SessionId(0))..=(key, SessionId(u64::MAX));
        let (_, id) = self.by_client.range(all).next()?;
        self.session(*id)
    }

    /// Who has this public address and port.
    #[must_use]
    pub fn session_by_nat(&self, public: Ipv4Addr, port: u16) -> Option<&Arc<Session>> {
        let (_, id) = self.by_nat.get_prev(&(public, port))?;
        self.session(*id).filter(|session| {
            session.nat.is_some_and(|block| block.public == public && port <= block.last_port)
        })
    }

    /// Who had this public address and port at that time, of the sessions that have ended since; the newest
    /// first. Without a port, everybody behind the address. Covers the last [`NatRecord::KEPT`] sessions.
    pub fn former_nat(
        &self,
        public: Ipv4Addr,
        port: Option<u16>,
        at: Option<UnixMs>,
    ) -> impl Iterator<Item = &NatRecord> + '_ {
        self.nat_log.find(public, port, at)
    }

    /// When the oldest session ended that [`State::former_nat`] still knows.
    #[must_use]
    pub fn nat_known_since(&self) -> Option<UnixMs> {
        self.nat_log.iter().next().map(|record| record.until)
    }

    /// The static subscribers, by address.
    #[cfg(test)]
    pub(super) fn statics(&self) -> impl Iterator<Item = &Arc<Session>> + '_ {
        self.statics.values().filter_map(|id| self.sessions.get(id))
    }

    /// The static subscriber with that address.
    #[must_use]
    pub fn static_by_address(&self, address: Ipv4Addr) -> Option<&Arc<Session>> {
        self.session(*self.statics.get(&address)?)
    }

    /// The bans, by network.
    pub fn bans(&self) -> impl ExactSizeIterator<Item = Ban> + '_ {
        self.bans.iter().map(|(&(network, scope), &since)| Ban { network, scope, since })
    }

    /// A local user.
    #[must_use]
    pub fn subscriber(&self, username: &str) -> Option<&Subscriber> {
        self.subscribers.get(username).map(|subscriber| &**subscriber)
    }

    /// The local users, by name.
    pub fn subscribers(&self) -> impl ExactSizeIterator<Item = &Subscriber> + '_ {
        self.subscribers.values().map(|subscriber| &**subscriber)
    }

    /// The local users with names after `after`, or all: from one page of a list to the next.
    pub fn subscribers_after<'a>(
        &'a self,
        after: Option<&str>,
    ) -> impl Iterator<Item = &'a Subscriber> + use<'a> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let names: (Bound<&str>, Bound<&str>) = (from, Bound::Unbounded);
        self.subscribers.range::<_, str>(names).map(|(_, subscriber)| &**subscriber)
    }

    /// The subscriber whose fixed address this is.
    #[must_use]
    pub fn reserved_for(&self, address: Ipv4Addr) -> Option<&str> {
        self.reserved.get(&address).map(String::as_str)
    }

    /// An API user.
    #[must_use]
    pub fn api_user(&self, username: &str) -> Option<&ApiUser> {
        self.api_users.get(username).map(|user| &**user)
    }

    /// The API users, by name.
    pub fn api_users(&self) -> impl ExactSizeIterator<Item = &ApiUser> + '_ {
        self.api_users.values().map(|user| &**user)
    }

    /// A join token by its digest, also when its time has passed.
    #[must_use]
    pub fn join_token(&self, hash: &[u8]) -> Option<JoinToken> {
        self.join_tokens.get(hash).copied()
    }

    /// When the next session, rest of an address or join token ends: an `Expire` before it does
    /// nothing.
    #[must_use]
    pub fn next_expiry(&self) -> Option<UnixMs> {
        let session = self.by_end.get_min().map(|&(at, _)| at);
        let rest = self.declined_by_end.get_min().map(|&(at, _)| at);
        let token = self.join_tokens.values().map(|token| token.expires_at).min();
        session.into_iter().chain(rest).chain(token).min()
    }

    /// A free address of the pool, to be offered: `wanted` when it is free, else the one that
    /// `apply` would choose.
    ///
    /// `skip` rules out addresses that were offered already; there are few of them. Nothing is
    /// promised: until the grant is applied, another may get the address.
    #[must_use]
    pub fn free_address(
        &self,
        pool: &str,
        wanted: Option<Ipv4Addr>,
        skip: &dyn Fn(Ipv4Addr) -> bool,
    ) -> Option<Ipv4Addr> {
        let pool = self.pools.get(pool)?;
        wanted
            .filter(|&address| pool.is_free(address) && !skip(address))
            .or_else(|| pool.next_free(skip))
    }

    /// Whether a PPPoE SESSION_ID may be given to a new session.
    #[must_use]
    pub fn sid_free(&self, group: GroupId, sid: u16) -> bool {
        self.free_sids.get(&group).is_some_and(|free| free.contains(sid.into()))
    }

    /// The first free PPPoE SESSION_ID above `after`, starting again at 1 past the last.
    ///
    /// `skip` rules out those that were told to peers already; there are few of them.
    #[must_use]
    pub fn next_sid(&self, group: GroupId, after: u16, skip: &dyn Fn(u16) -> bool) -> Option<u16> {
        let free = self.free_sids.get(&group)?;
        let find = |from: u64, to: u64| {
            let mut at = free.at_or_above(from)?;
            while at <= to {
                let sid = u16::try_from(at).ok()?;
                if !skip(sid) {
                    return Some(sid);
                }
                at = free.at_or_above(at + 1)?;
            }
            None
        };
        find(u64::from(after) + 1, SID_MAX.into()).or_else(|| find(1, after.into()))
    }
}
