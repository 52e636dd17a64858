//! IPv6 allocation: link prefixes, addresses and delegated prefixes of sessions.
//!
//! A session gets its link prefix when it starts. Its address and delegated prefix are assigned on a DHCPv6 request:
//! the owner's server picks free ones, starting at an offset derived from the customer's name, and this module
//! checks them. Either way, a returning subscriber gets the same prefix unless it has been reassigned.
//!
//! A session keeps its prefixes until it ends, so a client that releases its lease or lets it expire gets the same
//! prefix again. Prefixes therefore have no expiry of their own.

use super::State;
use super::accounting::check_authorisation;
use super::apply::Effects;
use super::config::invalid;
use super::ranges::RangeSet;
use super::session::{NewSession, OPTION_MAX};
use crate::command::{HostUp, LeaseIpv6, OpReply, Refusal};
use model::{
    DhcpClient, DhcpSession, GroupId, Ipv6Lease, Ipv6Net, Ipv6Request, Ipv6Subnets, Ipv6Use, Pool,
    Session, SessionId, SessionIpv6, SessionKind, Subscriber,
};
use std::net::Ipv6Addr;
use std::sync::Arc;

/// Utilisation of one kind of prefix in a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ipv6Usage {
    /// The kind of prefix.
    pub purpose: Ipv6Use,
    /// Number of prefixes available to sessions.
    pub total: u64,
    /// Number of unassigned prefixes.
    pub free: u64,
}

/// Allocator for one kind of prefix in a pool.
#[derive(Clone, Debug)]
pub(super) struct Ipv6Space {
    parts: Ipv6Subnets,
    /// Indexes of the unassigned prefixes.
    free: RangeSet,
}

/// Returns how many leading prefixes are reserved for the router's address and the Subnet-Router anycast address (RFC
/// 4291 §2.6.1).
fn reserved(parts: Ipv6Subnets) -> u64 {
    if parts.len == 128 { 2 } else { 1 }
}

impl Ipv6Space {
    fn new(parts: Ipv6Subnets) -> Self {
        Self { parts, free: RangeSet::span(reserved(parts), parts.count() - 1) }
    }

    fn is_free(&self, net: Ipv6Net) -> bool {
        self.parts.contains(net) && self.free.contains(self.parts.position(net))
    }
}

/// Returns a pool's prefix ranges by kind.
fn parts_of(pool: &Pool) -> impl Iterator<Item = (Ipv6Use, Ipv6Subnets)> + '_ {
    let parts = move |purpose| Some((purpose, pool.ipv6.as_ref()?.parts(purpose)?));
    Ipv6Use::ALL.into_iter().filter_map(parts)
}

/// Hashes a name with 64-bit FNV-1a, which is the same on every node and in every build.
#[must_use]
pub fn hash_name(name: &str) -> u64 {
    model::fnv::hash64(name.bytes())
}

impl State {
    /// Returns the session whose link prefix, address or delegated prefix contains `address`.
    #[must_use]
    pub fn session_by_ipv6(&self, address: Ipv6Addr) -> Option<&Arc<Session>> {
        let (_, id) = self.by_ipv6.get_prev(&address)?;
        let has = |session: &&Arc<Session>| {
            let ipv6 = session.ipv6.as_deref();
            ipv6.is_some_and(|ipv6| ipv6.networks().any(|net| net.contains(address)))
        };
        self.session(*id).filter(has)
    }

    /// Returns `wanted` if it is free, or else the pool's next free prefix, wrapping around. The prefix is not reserved
    /// until an entry assigns it.
    #[must_use]
    pub fn free_ipv6(&self, pool: &str, purpose: Ipv6Use, wanted: Ipv6Net) -> Option<Ipv6Net> {
        let parts = self.pool(pool)?.ipv6.as_ref()?.parts(purpose)?;
        let free = &self.ipv6_spaces.get(&parts.net.address())?.free;
        let next = |from: u64| free.at_or_above(from).or_else(|| free.first());
        let candidates = std::iter::successors(next(parts.position(wanted)), |n| next(n + 1));
        let mut candidates = candidates.take(self.fixed_prefixes.len() + 1).map(|n| parts.nth(n));
        candidates.find(|net| self.prefix_owner(*net).is_none())
    }

    /// Returns the utilisation of a pool's IPv6 networks.
    #[must_use]
    pub fn ipv6_usage(&self, pool: &str) -> Vec<Ipv6Usage> {
        let usage = |(purpose, parts): (Ipv6Use, Ipv6Subnets)| {
            let free = self.ipv6_spaces.get(&parts.net.address())?.free.count();
            Some(Ipv6Usage { purpose, total: parts.count().saturating_sub(reserved(parts)), free })
        };
        self.pool(pool).into_iter().flat_map(parts_of).filter_map(usage).collect()
    }

    /// Returns whether all the prefixes in `ipv6` are unassigned.
    pub(super) fn is_free_ipv6(&self, ipv6: &SessionIpv6) -> bool {
        let is_external = |net| !self.overlaps_pool(net) && self.holders_of(net).next().is_none();
        ipv6.held().all(|net| self.is_free_prefix(net) || is_external(net))
    }

    /// Returns the sessions that hold a part of `net`.
    fn holders_of(&self, net: Ipv6Net) -> impl Iterator<Item = SessionId> + '_ {
        let inside = self.by_ipv6.range(net.address()..=net.last()).map(|(_, id)| *id);
        inside.chain(self.session_by_ipv6(net.address()).map(|session| session.id))
    }

    /// Returns whether a network may be routed to `account`: it lies outside the pools and other customers' prefixes.
    #[must_use]
    pub fn can_route_ipv6(&self, net: Ipv6Net, account: &str) -> bool {
        let mut holders = self.holders_of(net).filter_map(|id| self.session(id));
        self.is_external_prefix(net) && holders.all(|holder| holder.account() == account)
    }

    /// Returns whether `net` belongs to a pool and is unassigned.
    pub(super) fn is_free_prefix(&self, net: Ipv6Net) -> bool {
        let candidate = self.ipv6_spaces.get_prev(&net.address());
        candidate.is_some_and(|(_, space)| space.is_free(net))
    }

    fn set_free(&mut self, net: Ipv6Net, is_free: bool) {
        if let Some((_, space)) = self.ipv6_spaces.get_prev_mut(&net.address())
            && space.parts.contains(net)
        {
            let n = space.parts.position(net);
            if is_free {
                space.free.insert(n)
            } else {
                space.free.remove(n)
            };
        }
    }

    /// Marks a session's prefixes as assigned.
    pub(super) fn hold_ipv6(&mut self, session: &Session) {
        for net in session.ipv6.iter().flat_map(|ipv6| ipv6.held()) {
            self.by_ipv6.insert(net.address(), session.id);
            self.set_free(net, false);
        }
    }

    /// Frees a session's prefixes.
    pub(super) fn release_ipv6(&mut self, session: &Session) {
        for net in session.ipv6.iter().flat_map(|ipv6| ipv6.held()) {
            self.by_ipv6.remove(&net.address());
            self.set_free(net, true);
        }
    }

    /// Returns the assigned prefixes in `parts` with their sessions.
    fn held_in(&self, parts: Ipv6Subnets) -> impl Iterator<Item = (Ipv6Net, SessionId)> + '_ {
        let net = move |address| Ipv6Net::around(address, parts.len).unwrap_or(parts.net);
        let all = parts.net.address()..=parts.net.last();
        self.by_ipv6.range(all).map(move |(address, id)| (net(*address), *id))
    }

    /// Returns whether any session holds one of the pool's prefixes.
    pub(super) fn has_ipv6_sessions(&self, pool: &Pool) -> bool {
        parts_of(pool).any(|(_, parts)| self.held_in(parts).next().is_some())
    }

    pub(super) fn remove_ipv6_spaces(&mut self, pool: &Pool) {
        for (_, parts) in parts_of(pool) {
            self.ipv6_spaces.remove(&parts.net.address());
        }
    }

    /// Creates a pool's allocators and carries over the assignments of its `old` version. A refusal may leave the state
    /// half changed.
    pub(super) fn put_ipv6_spaces(
        &mut self,
        pool: &Pool,
        old: Option<&Pool>,
    ) -> Result<(), Refusal> {
        for (_, parts) in parts_of(pool) {
            let was_own = |net: Ipv6Net| {
                old.iter().flat_map(|old| parts_of(old)).any(|(_, own)| own.net.covers(net))
            };
            let sessions = self.holders_of(parts.net).filter_map(|id| self.session(id));
            let mut held =
                sessions.flat_map(|session| session.ipv6.iter().flat_map(|ipv6| ipv6.held()));
            if let Some(net) = held.find(|net| net.overlaps(parts.net) && !was_own(*net)) {
                return Err(Refusal::InUse(format!(
                    "a session has {net}, which lies in {}",
                    parts.net
                )));
            }
            drop(held);
            self.ipv6_spaces.insert(parts.net.address(), Ipv6Space::new(parts));
        }
        for (purpose, previous) in old.into_iter().flat_map(parts_of) {
            let now = pool.ipv6.as_ref().and_then(|ipv6| ipv6.parts(purpose));
            let held: Vec<_> = self.held_in(previous).collect();
            for (net, id) in held {
                // The prefixes reserved for the router cannot be assigned.
                let fits = |p: Ipv6Subnets| p.contains(net) && p.position(net) >= reserved(p);
                if !now.is_some_and(fits) {
                    return Err(Refusal::InUse(format!("session {id} has {net} of it")));
                }
                self.set_free(net, false);
            }
        }
        Ok(())
    }

    /// Checks that a prefix belongs to the pool and is free. Prefixes of the `replaced` sessions count as free.
    fn check_ipv6(
        &self,
        pool: &Pool,
        purpose: Ipv6Use,
        net: Ipv6Net,
        replaced: &[Arc<Session>],
    ) -> Result<(), Refusal> {
        let parts = pool.ipv6.as_ref().and_then(|ipv6| ipv6.parts(purpose));
        let parts = parts.filter(|p| p.contains(net)).ok_or(Refusal::AddressOutsidePool)?;
        let space = self.ipv6_spaces.get(&parts.net.address());
        let holder = self.by_ipv6.get(&net.address());
        let is_replaced = |id: &SessionId| replaced.iter().any(|session| session.id == *id);
        if space.is_some_and(|space| space.is_free(net)) || holder.is_some_and(is_replaced) {
            Ok(())
        } else {
            Err(Refusal::AddressTaken)
        }
    }

    /// Like [`State::check_ipv6`], for a prefix from RADIUS or a customer's record. It may lie in another pool of the
    /// group, or in none. `own` has the session's other prefixes.
    fn check_assigned(
        &self,
        pool: &Pool,
        own: &SessionIpv6,
        (purpose, net): (Ipv6Use, Ipv6Net),
        user: Option<&Subscriber>,
        replaced: &[Arc<Session>],
    ) -> Result<(), Refusal> {
        if self
            .prefix_owner(net)
            .is_some_and(|owner| user.is_none_or(|user| user.username != owner))
        {
            return Err(Refusal::AddressTaken);
        }
        let fits_purpose = match purpose {
            Ipv6Use::Link => net.prefix_len() == 64,
            Ipv6Use::Address => true,
            Ipv6Use::Delegated => net.prefix_len() <= 64,
        };
        if !fits_purpose || !self.is_external_prefix(net) {
            let has = |other: &&Pool| {
                other.group == pool.group
                    && parts_of(other).any(|(of, parts)| of == purpose && parts.contains(net))
            };
            let other =
                self.pools().find(has).filter(|_| self.level >= crate::command::LEVEL_PLANS);
            return self.check_ipv6(other.unwrap_or(pool), purpose, net, replaced);
        }
        let is_replaced = |id: SessionId| replaced.iter().any(|session| session.id == id);
        let routed = self.session_by_route(net.into()).map(|session| session.id);
        let is_free = self.holders_of(net).chain(routed).all(is_replaced)
            && !own.held().any(|held| held.overlaps(net));
        if is_free { Ok(()) } else { Err(Refusal::AddressTaken) }
    }

    /// Returns the IPv6 state of a new session with only its requested prefixes, or `None` if the pool has no IPv6. An
    /// unavailable prefix is skipped and the session starts without it.
    pub(super) fn requested_ipv6(
        &self,
        pool: &Pool,
        wish: Option<&Ipv6Request>,
        user: Option<&Subscriber>,
        replaced: &[Arc<Session>],
    ) -> Result<Option<Box<SessionIpv6>>, Refusal> {
        // Lower levels refuse the session instead.
        let skip_unavailable = self.matches_by_attachment();
        let pool = match wish.and_then(|wish| wish.pool.as_deref()) {
            Some(name) => {
                let named = self.pool(name).filter(|named| named.group == pool.group);
                named.or(skip_unavailable.then_some(pool)).ok_or(Refusal::UnknownPool)?
            }
            None => pool,
        };
        let mut new = SessionIpv6::new(&*pool.name);
        for purpose in Ipv6Use::ALL {
            let fixed = user.and_then(|user| user.prefix).filter(|_| purpose == Ipv6Use::Delegated);
            let Some(net) = wish.and_then(|wish| wish.get(purpose)).or(fixed) else { continue };
            match self.check_assigned(pool, &new, (purpose, net), user, replaced) {
                Ok(()) => new.set(purpose, net),
                Err(_) if skip_unavailable => {}
                Err(refusal) => return Err(refusal),
            }
        }
        Ok(pool.ipv6.is_some().then(|| Box::new(new)))
    }

    /// Adds the predecessor's prefixes and a link prefix. If none is free, the session starts without one.
    pub(super) fn complete_ipv6(
        &self,
        mut new: Box<SessionIpv6>,
        username: &str,
        predecessor: Option<&Session>,
    ) -> Box<SessionIpv6> {
        let Some(pool) = self.pool(&new.pool) else { return new };
        let previous = predecessor.and_then(|old| old.ipv6.as_deref());
        for purpose in Ipv6Use::ALL {
            if new.get(purpose).is_none()
                && let Some(net) = previous.and_then(|previous| previous.get(purpose))
                && self.check_ipv6(pool, purpose, net, &[]).is_ok()
                && self.prefix_owner(net).is_none()
            {
                new.set(purpose, net);
            }
        }
        if let (None, Some(ipv6)) = (new.link, &pool.ipv6) {
            let first = ipv6.parts(Ipv6Use::Link).map(|parts| parts.nth(hash_name(username)));
            new.link = first.and_then(|net| self.free_ipv6(&pool.name, Ipv6Use::Link, net));
        }
        new
    }

    /// Returns the IPv6 state for a session that started before its pool had IPv6.
    pub(super) fn ipv6_for_existing(&self, session: &Session) -> Option<Box<SessionIpv6>> {
        let pool = self.pool(&session.pool).filter(|pool| pool.ipv6.is_some())?;
        let new = Box::new(SessionIpv6::new(&*pool.name));
        Some(self.complete_ipv6(new, &session.username, None))
    }

    pub(super) fn host_up(
        &mut self,
        group: GroupId,
        id: SessionId,
        host: &HostUp,
        effects: &mut Effects,
    ) -> Result<OpReply, Refusal> {
        check_authorisation(host.authorisation.as_deref())?;
        if let Some(session) = self.sessions_by_attachment(group, &host.attachment).next() {
            return Ok(OpReply::Session(Arc::clone(session)));
        }
        let (attachment, pool) = (&host.attachment, host.pool.as_deref());
        let kind = SessionKind::Dhcp(DhcpSession {
            client_id: vec![],
            hostname: String::new(),
            relay_info: host.relay_info.iter().copied().take(OPTION_MAX).collect(),
            expires_at: self.lease_end(host.lease_s)?,
            router: host.router,
            disallowed: false,
        });
        let client = DhcpClient { attachment: *attachment, client_id: &[], relay_info: &[] };
        let draft = NewSession {
            group,
            attachment,
            kind,
            username: &attachment.mac.to_string(),
            rate: host.rate,
            address: self.lease_address(group, pool, &client, host.address)?,
            pool,
            authorisation: host.authorisation.as_deref(),
            ipv6: host.ipv6.as_deref(),
            replaced: &[],
            predecessor: None,
            interface_id: Some(host.interface_id),
            service_name: "",
        };
        self.bring_up(id, draft, effects)
    }

    pub(super) fn ipv6_link(
        &mut self,
        group: GroupId,
        id: SessionId,
        interface_id: Option<u64>,
        effects: &mut Effects,
    ) -> Result<OpReply, Refusal> {
        let session = Arc::clone(self.group_session(group, id)?);
        if matches!(session.kind, SessionKind::Dhcp(_)) && !session.waits_for_dhcp() {
            // The host has obtained a DHCPv4 lease in the meantime.
            return Ok(OpReply::Session(session));
        }
        let mut new = session.ipv6.clone().ok_or(Refusal::UnknownPool)?;
        new.interface_id = interface_id;
        Ok(self.change(&session, effects, |session| session.ipv6 = Some(new)))
    }

    /// Returns whether a DHCPv6 lease keeps a session alive. With a Session-Timeout, only the server's answer does.
    pub(super) fn is_extended_by_dhcpv6(&self, session: &Session) -> bool {
        self.level < crate::command::LEVEL_SOURCES || !session.has_timeout()
    }

    pub(super) fn ipv6_lease(
        &mut self,
        group: GroupId,
        lease: &LeaseIpv6,
        effects: &mut Effects,
    ) -> Result<OpReply, Refusal> {
        if lease.duid.is_empty() || lease.duid.len() > OPTION_MAX {
            return invalid(format!("a DUID has 1 to {OPTION_MAX} octets"));
        }
        let expires_at = self.lease_end(lease.lease_s)?;
        let session = Arc::clone(self.group_session(group, lease.session)?);
        let mut new = session.ipv6.clone().ok_or(Refusal::UnknownPool)?;
        let pool = self.pool(&new.pool).ok_or(Refusal::UnknownPool)?;
        let wanted = [(Ipv6Use::Address, lease.address), (Ipv6Use::Delegated, lease.prefix)];
        for (purpose, binding) in wanted {
            if let Some(binding) = binding.filter(|b| new.get(purpose) != Some(b.net)) {
                self.check_ipv6(pool, purpose, binding.net, &[])?;
                new.set(purpose, binding.net);
            }
        }
        let [address_iaid, prefix_iaid] = [lease.address, lease.prefix].map(|b| b.map(|b| b.iaid));
        let is_bound = address_iaid.or(prefix_iaid).is_some();
        let duid = lease.duid.clone();
        new.lease = is_bound.then_some(Ipv6Lease { duid, address_iaid, prefix_iaid, expires_at });
        let is_extended = is_bound && self.is_extended_by_dhcpv6(&session);
        Ok(self.change(&session, effects, |session| {
            session.ipv6 = Some(new);
            // An IPoE session lasts as long as its longest lease.
            if let SessionKind::Dhcp(dhcp) = &mut session.kind
                && is_extended
            {
                dhcp.expires_at = dhcp.expires_at.max(expires_at);
            }
        }))
    }

    pub(super) fn ipv6_decline(
        &mut self,
        group: GroupId,
        id: SessionId,
        effects: &mut Effects,
    ) -> Result<OpReply, Refusal> {
        let session = Arc::clone(self.group_session(group, id)?);
        let mut new = session.ipv6.clone().ok_or(Refusal::UnknownPool)?;
        new.declined = Some(new.address.take().ok_or(Refusal::AddressOutsidePool)?);
        new.lease = new.lease.take().map(|lease| Ipv6Lease { address_iaid: None, ..lease });
        new.lease = new.lease.take().filter(|lease| lease.prefix_iaid.is_some());
        Ok(self.change(&session, effects, |session| session.ipv6 = Some(new)))
    }
}
