//! IPv6 allocation: link prefixes, addresses and delegated prefixes of sessions.
//!
//! A session gets its link prefix when it starts. Its address and delegated prefix are assigned on a DHCPv6 request:
//! the owner's server picks free ones, starting at an offset derived from the customer's name, and this module
//! checks them. Either way, a returning subscriber gets the same prefix unless it has been reassigned.
//!
//! A session keeps its prefixes until it ends, so a client that releases its lease or lets it expire gets the same
//! prefix again. Prefixes therefore have no expiry of their own.
//!
//! A *group* is the unit of failover, and its *owner* is the node that serves it. An *attachment* is a host's access
//! port, VLANs and MAC address. The cluster *level* is the version of the replicated format. Comparisons with it make
//! the log of an older release replay as it did then.

use super::State;
use super::accounting::check_authorisation;
use super::apply::Effects;
use super::config::invalid;
use super::ranges::RangeSet;
use super::session::{NewSession, OPTION_MAX};
use crate::command::{
    HostUp, LEVEL_PLANS, LEVEL_SAFE_DEFAULTS, LEVEL_SOURCES, LeaseIpv6, OpReply, Refusal,
};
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
    Ipv6Use::ALL
        .into_iter()
        .filter_map(move |purpose| Some((purpose, pool.ipv6.as_ref()?.parts(purpose)?)))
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
        let session = self.session(*id)?;
        let has_address = session.ipv6.as_deref()?.networks().any(|net| net.contains(address));
        has_address.then_some(session)
    }

    /// Returns `wanted` if it is free, or else the pool's next free prefix, wrapping around. The prefix is not reserved
    /// until an entry assigns it.
    #[must_use]
    pub fn free_ipv6(&self, pool: &str, purpose: Ipv6Use, wanted: Ipv6Net) -> Option<Ipv6Net> {
        let parts = self.pool(pool)?.ipv6.as_ref()?.parts(purpose)?;
        let free = &self.ipv6_spaces.get(&parts.net.address())?.free;
        let next = |from: u64| free.at_or_above(from).or_else(|| free.first());
        let candidates = std::iter::successors(next(parts.position(wanted)), |n| next(n + 1));
        // A customer's fixed prefix is in the free set while no session holds it, and must be skipped. The limit ends
        // the search, which would otherwise wrap around for ever.
        let mut candidates = candidates.take(self.fixed_prefixes.len() + 1).map(|n| parts.nth(n));
        candidates.find(|net| self.prefix_owner(*net).is_none())
    }

    /// Returns the utilisation of a pool's IPv6 networks.
    #[must_use]
    pub fn ipv6_usage(&self, pool: &str) -> Vec<Ipv6Usage> {
        let Some(pool) = self.pool(pool) else { return Vec::new() };
        parts_of(pool)
            .filter_map(|(purpose, parts)| {
                let free = self.ipv6_spaces.get(&parts.net.address())?.free.count();
                Some(Ipv6Usage {
                    purpose,
                    total: parts.count().saturating_sub(reserved(parts)),
                    free,
                })
            })
            .collect()
    }

    /// Returns whether all the prefixes in `ipv6` are unassigned.
    pub(super) fn is_free_ipv6(&self, ipv6: &SessionIpv6) -> bool {
        ipv6.held().all(|net| {
            // A prefix outside the pools has no allocator, and is free if no session holds a part of it.
            self.is_free_prefix(net)
                || (!self.overlaps_pool(net) && self.holders_of(net).next().is_none())
        })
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
        self.is_external_prefix(net)
            && holders.all(|holder| self.is_same_user(holder.account(), account))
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

    /// Refuses a pool's `network` if it overlaps a session's prefix that does not come from the `old` version of the
    /// pool. The pool would assign that prefix a second time.
    fn check_no_foreign_prefix(&self, network: Ipv6Net, old: Option<&Pool>) -> Result<(), Refusal> {
        for session in self.holders_of(network).filter_map(|id| self.session(id)) {
            let Some(ipv6) = &session.ipv6 else { continue };
            for net in ipv6.held().filter(|net| net.overlaps(network)) {
                let is_from_old_pool =
                    old.is_some_and(|old| parts_of(old).any(|(_, own)| own.net.covers(net)));
                if !is_from_old_pool {
                    return Err(Refusal::InUse(format!(
                        "a session has {net}, which lies in {network}"
                    )));
                }
            }
        }
        Ok(())
    }

    /// Creates a pool's allocators and carries over the assignments of its `old` version. A refusal may leave the state
    /// half changed.
    pub(super) fn put_ipv6_spaces(
        &mut self,
        pool: &Pool,
        old: Option<&Pool>,
    ) -> Result<(), Refusal> {
        for (_, parts) in parts_of(pool) {
            self.check_no_foreign_prefix(parts.net, old)?;
            self.ipv6_spaces.insert(parts.net.address(), Ipv6Space::new(parts));
        }

        // Every prefix in use must remain assignable for the same purpose.
        let Some(old) = old else { return Ok(()) };
        for (purpose, previous) in parts_of(old) {
            let current = pool.ipv6.as_ref().and_then(|ipv6| ipv6.parts(purpose));
            let held: Vec<_> = self.held_in(previous).collect();
            for (net, id) in held {
                // The prefixes reserved for the router cannot be assigned.
                let fits = current.is_some_and(|parts| {
                    parts.contains(net) && parts.position(net) >= reserved(parts)
                });
                if !fits {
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
        let is_free = space.is_some_and(|space| space.is_free(net));
        let is_holder_replaced =
            holder.is_some_and(|id| replaced.iter().any(|session| session.id == *id));
        if is_free || is_holder_replaced { Ok(()) } else { Err(Refusal::AddressTaken) }
    }

    /// Returns the pool of `group` that assigns `net` for this purpose.
    fn pool_with_prefix(&self, group: GroupId, purpose: Ipv6Use, net: Ipv6Net) -> Option<&Pool> {
        self.pools().find(|pool| {
            pool.group == group
                && parts_of(pool).any(|(of, parts)| of == purpose && parts.contains(net))
        })
    }

    /// Like [`State::check_ipv6`], for a prefix from RADIUS or a customer's record. It may lie in another pool of the
    /// group, or in none. `own` has the session's other prefixes, `user` is its customer if there is a record, and
    /// `replaced` are the sessions that end when it starts.
    fn check_assigned(
        &self,
        pool: &Pool,
        own: &SessionIpv6,
        purpose: Ipv6Use,
        net: Ipv6Net,
        user: Option<&Subscriber>,
        replaced: &[Arc<Session>],
    ) -> Result<(), Refusal> {
        // A customer's fixed prefix goes to nobody else, even while the customer is offline.
        if let Some(owner) = self.prefix_owner(net)
            && user.is_none_or(|user| user.username != owner)
        {
            return Err(Refusal::AddressTaken);
        }

        // Outside the pools, a link prefix must be a /64 and a delegated prefix must contain one. A prefix that cannot
        // be used outside the pools must come from a pool.
        let fits_purpose = match purpose {
            Ipv6Use::Link => net.prefix_len() == 64,
            Ipv6Use::Address => true,
            Ipv6Use::Delegated => net.prefix_len() <= 64,
        };
        if !fits_purpose || !self.is_external_prefix(net) {
            // Below `LEVEL_PLANS`, only the session's own pool counts.
            let source = if self.level >= LEVEL_PLANS {
                self.pool_with_prefix(pool.group, purpose, net).unwrap_or(pool)
            } else {
                pool
            };
            return self.check_ipv6(source, purpose, net, replaced);
        }

        // No allocator tracks a prefix outside the pools, so compare it with the sessions' prefixes and routes.
        let routed_to = self.session_by_route(net.into()).map(|session| session.id);
        let are_holders_replaced = self
            .holders_of(net)
            .chain(routed_to)
            .all(|id| replaced.iter().any(|session| session.id == id));
        // The new session is in no index yet, so `holders_of` does not see its other prefixes.
        let overlaps_own = own.held().any(|held| held.overlaps(net));
        if are_holders_replaced && !overlaps_own { Ok(()) } else { Err(Refusal::AddressTaken) }
    }

    /// Returns the IPv6 state of a new session with only the prefixes that RADIUS (`request`) or the customer's record
    /// (`user`) assigns, or `None` if the pool has no IPv6. An unavailable prefix is skipped, and an unknown IPv6 pool
    /// falls back to `pool`, so that the subscriber still gets online.
    pub(super) fn requested_ipv6(
        &self,
        pool: &Pool,
        request: Option<&Ipv6Request>,
        user: Option<&Subscriber>,
        replaced: &[Arc<Session>],
    ) -> Result<Option<Box<SessionIpv6>>, Refusal> {
        // `matches_by_attachment` is only a test of the cluster level here. Lower levels refuse the session instead.
        let skip_unavailable = self.matches_by_attachment();
        let pool = match request.and_then(|request| request.pool.as_deref()) {
            Some(name) => match self.pool(name) {
                Some(named) if named.group == pool.group => named,
                _ if skip_unavailable => pool,
                _ => return Err(Refusal::UnknownPool),
            },
            None => pool,
        };

        let mut new = SessionIpv6::new(&*pool.name);
        for purpose in Ipv6Use::ALL {
            // A customer's fixed prefix is a delegated prefix. A requested prefix overrides it.
            let fixed = if purpose == Ipv6Use::Delegated {
                user.and_then(|user| user.prefix)
            } else {
                None
            };
            let Some(net) = request.and_then(|request| request.get(purpose)).or(fixed) else {
                continue;
            };
            match self.check_assigned(pool, &new, purpose, net, user, replaced) {
                Ok(()) => new.set(purpose, net),
                Err(_) if skip_unavailable => {}
                Err(refusal) => return Err(refusal),
            }
        }
        if pool.ipv6.is_some() { Ok(Some(Box::new(new))) } else { Ok(None) }
    }

    /// Adds the predecessor's prefixes and a link prefix. If none is free, the session starts without one.
    pub(super) fn complete_ipv6(
        &self,
        mut new: Box<SessionIpv6>,
        username: &str,
        predecessor: Option<&Session>,
    ) -> Box<SessionIpv6> {
        let Some(pool) = self.pool(&new.pool) else { return new };

        // A prefix is inherited only if it is free in this pool, and is not a customer's fixed prefix.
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

        // The search starts at a hash of the name, so that a returning subscriber gets the same link prefix.
        if new.link.is_none()
            && let Some(ipv6) = &pool.ipv6
            && let Some(parts) = ipv6.parts(Ipv6Use::Link)
        {
            let preferred = parts.nth(hash_name(username));
            new.link = self.free_ipv6(&pool.name, Ipv6Use::Link, preferred);
        }
        new
    }

    /// Returns the IPv6 state for a session that started before its pool had IPv6.
    pub(super) fn ipv6_for_existing(&self, session: &Session) -> Option<Box<SessionIpv6>> {
        let pool = self.pool(&session.pool).filter(|pool| pool.ipv6.is_some())?;
        let new = Box::new(SessionIpv6::new(&*pool.name));
        Some(self.complete_ipv6(new, &session.username, None))
    }

    /// Starts the session of an IPoE host that has begun with IPv6. It also gets an IPv4 address, which is held until
    /// the host requests it by DHCPv4.
    pub(super) fn host_up(
        &mut self,
        group: GroupId,
        id: SessionId,
        host: &HostUp,
        effects: &mut Effects,
    ) -> Result<OpReply, Refusal> {
        check_authorisation(host.authorisation.as_deref())?;
        // A host that already has a session of any kind keeps it, and gets no second one.
        if let Some(session) = self.sessions_by_attachment(group, &host.attachment).next() {
            return Ok(OpReply::Session(Arc::clone(session)));
        }

        let attachment = &host.attachment;
        let pool = host.pool.as_deref();
        // The host has sent no DHCPv4 request, so it has no client identifier or host name yet.
        let kind = SessionKind::Dhcp(DhcpSession {
            client_id: vec![],
            hostname: String::new(),
            // The line IDs come from a DHCPv6 relay, and in the form of option 82 they can exceed one option.
            relay_info: host.relay_info.iter().copied().take(OPTION_MAX).collect(),
            expires_at: self.lease_end(host.lease_s)?,
            router: host.router,
            // `bring_up` sets this flag once the address is known.
            disallowed: false,
        });
        // Lower levels ignore a reservation by circuit ID.
        let relay_info = if self.level >= LEVEL_SAFE_DEFAULTS { &host.relay_info[..] } else { &[] };
        let client = DhcpClient { attachment: *attachment, client_id: &[], relay_info };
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
            // On a DHCP session, the interface identifier also marks the host as IPv6-only.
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

    /// Returns whether a DHCPv6 lease keeps a session alive. DHCPv6 renewals do not ask RADIUS, so they must not keep a session
    /// online beyond its Access-Accept.
    pub(super) fn is_extended_by_dhcpv6(&self, session: &Session) -> bool {
        self.level < LEVEL_SOURCES || !self.renewal_needs_radius(session)
    }

    /// Replaces the DHCPv6 bindings of a session. A request without any binding ends the DHCPv6 lease.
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
        // A session has no IPv6 state if its pool had no IPv6 to give it.
        let mut new = session.ipv6.clone().ok_or(Refusal::UnknownPool)?;
        let pool = self.pool(&new.pool).ok_or(Refusal::UnknownPool)?;

        // The owner picked the prefixes before this entry was committed, so another session may have taken one since.
        // Only a prefix that is new to the session must be free. A prefix without a binding stays with the session.
        let wanted = [(Ipv6Use::Address, lease.address), (Ipv6Use::Delegated, lease.prefix)];
        for (purpose, binding) in wanted {
            if let Some(binding) = binding
                && new.get(purpose) != Some(binding.net)
            {
                self.check_ipv6(pool, purpose, binding.net, &[])?;
                new.set(purpose, binding.net);
            }
        }

        let address_iaid = lease.address.map(|binding| binding.iaid);
        let prefix_iaid = lease.prefix.map(|binding| binding.iaid);
        let is_bound = address_iaid.is_some() || prefix_iaid.is_some();
        new.lease = if is_bound {
            Some(Ipv6Lease { duid: lease.duid.clone(), address_iaid, prefix_iaid, expires_at })
        } else {
            None
        };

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
        // The lease continues only if it also has a delegated prefix.
        new.lease = match new.lease.take() {
            Some(lease) if lease.prefix_iaid.is_some() => {
                Some(Ipv6Lease { address_iaid: None, ..lease })
            }
            Some(_) | None => None,
        };
        Ok(self.change(&session, effects, |session| session.ipv6 = Some(new)))
    }
}
