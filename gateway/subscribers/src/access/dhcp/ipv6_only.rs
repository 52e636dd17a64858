//! IPv6-only IPoE hosts: sessions triggered by a router solicitation or DHCPv6, without a DHCPv4 lease.
//!
//! The host is probed with a neighbour solicitation and gets a session when it replies. No state is kept until then, so
//! spoofed hosts exhaust neither the pool nor memory, and the next owner can handle the reply.
//!
//! An IPv6-only session also holds an IPv4 address, in case the host asks for it by DHCPv4 later; `waits_for_dhcp` is
//! true until then. The *owner* is the active node of a *group*, the unit of failover. A *kept lease* is a DHCP lease
//! whose session has ended without the client knowing, so the client still uses its address. A *grant* holds the
//! attributes of a RADIUS accept, and is `None` if RADIUS is not asked. A *routed* pool serves hosts behind relay
//! agents.

use super::grants::{needs_new_session, reauthorisation};
use super::logins::{Client, PendingLogin, Trigger};
use super::{DhcpAccess, lease_s, migration, pool_choice, reconnect};
use crate::access::admission::Decision;
use crate::access::engine::{Ingress, Pending, Wire};
use crate::access::ipv6::{dhcpv6_line, interface_id, probe_host};
use crate::access::login::Grant;
use crate::proposer::OpOutcome;
use context::settings::running;
use dhcp::nd::wire::{Message, Packet};
use dhcp::v6::Relayed;
use dhcp::v6::wire::SERVER_PORT;
use ether::{Frame, Udp6};
use model::{
    AgentIds, Attachment, DhcpClient, DownReason, GroupId, GroupService, Ipv6Net, Pool, Session,
    Tick,
};
use raft_store::{HostUp, OpReply, SessionOp, State};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

/// Maximum number of IPv6-only sessions being committed at once.
const PENDING_MAX: usize = 256;

/// An IPv6 host without a session.
#[derive(Debug, PartialEq, Eq)]
struct Ipv6Host {
    /// Its link-local address.
    address: Ipv6Addr,
    /// The circuit ID and remote ID of its access line.
    agent: AgentIds,
    /// Whether the packet is a reply to the probe.
    is_confirmed: bool,
}

impl Ipv6Host {
    /// Identifies the sender of a packet that looks for a router or answers a probe from `router`.
    fn of(packet: &[u8], router: Ipv6Addr) -> Option<Self> {
        let (address, agent, is_confirmed) = match Packet::decode(packet).ok()? {
            Some(Packet { src, dst, message }) => match message {
                Message::RouterSolicitation { .. } => (src, AgentIds::default(), false),
                // The host still uses a session that has ended.
                Message::NeighborSolicitation { target, .. } if target == router => {
                    (src, AgentIds::default(), false)
                }
                Message::NeighborAdvertisement { target, solicited: true, .. } if dst == router => {
                    (target, AgentIds::default(), true)
                }
                Message::NeighborSolicitation { .. }
                | Message::NeighborAdvertisement { .. }
                | Message::RouterAdvertisement(_) => return None,
            },
            None => {
                // Not neighbour discovery, so only a DHCPv6 request can identify a host.
                let udp = Udp6::parse(packet).ok()?.filter(|udp| udp.dst_port == SERVER_PORT)?;
                (udp.src, dhcpv6_line(&Relayed::decode(udp.payload).ok()?)?, false)
            }
        };
        address.is_unicast_link_local().then_some(Self { address, agent, is_confirmed })
    }
}

/// Extends an IPv6-only session, with the server's new answer if there is one.
pub(super) fn extend(wire: &mut Wire, session: &Session, grant: Option<&Grant>, state: &State) {
    let Some(pool) = state.pool(&session.pool) else { return };
    if grant.is_some_and(|grant| needs_new_session(session, grant, &[], state)) {
        return wire.propose(
            Pending::Nothing,
            SessionOp::Down { session: session.id, reason: DownReason::SessionTimeout },
        );
    }
    let lease_s =
        lease_s(pool, grant.map(|grant| &grant.authorisation).or(session.authorisation.as_deref()));
    if let Some(grant) = grant
        && let Some(op) = reauthorisation(session, grant, state)
    {
        wire.propose(Pending::Nothing, op);
    }
    wire.propose(Pending::Nothing, SessionOp::LeaseRenew { session: session.id, lease_s });
}

/// Returns the ended session of an IPv6-only host that still uses its leases.
fn previous(group: GroupId, host: Attachment, state: &State) -> Option<&Arc<Session>> {
    Some(&state.kept_lease_of(group, host)?.session).filter(|session| session.waits_for_dhcp())
}

/// Returns whether the ended session of an IPv6-only host was in this pool.
fn was_in_pool(group: GroupId, host: Attachment, pool: &Pool, state: &State) -> bool {
    previous(group, host, state).is_some_and(|old| old.pool == pool.name)
}

/// Returns the request for the session of a host with this link-local address.
fn host_up(
    (attachment, address): (Attachment, Ipv6Addr),
    pool: &Pool,
    grant: Option<&Grant>,
    agent: &AgentIds,
    state: &State,
) -> HostUp {
    let previous = previous(pool.group, attachment, state).filter(|old| old.pool == pool.name);
    // The host has sent no DHCPv4, so it has no client ID to match a reservation by.
    let relay_info = agent.to_relay_info();
    let client = DhcpClient { attachment, client_id: &[], relay_info: &relay_info };
    // The host gets its previous address again, unless the pool's ranges or a reservation now prevent that. The Raft
    // log would refuse a request for another address than the host's reservation.
    let kept_address = previous.map(|old| old.address).filter(|address| {
        pool.contains(*address)
            && state.reserved_address(pool.group, None, &client).is_none()
            && !state.is_reserved_for_other(*address, Some(&client))
    });
    // The host still uses the prefixes of its ended session, so it gets them again unless RADIUS assigns others.
    let ipv6 =
        grant.and_then(|grant| grant.ipv6.clone()).or_else(|| reconnect::same_ipv6(previous?));

    HostUp {
        attachment,
        interface_id: interface_id(address),
        // With `None`, the address and the prefixes are allocated when the Raft log applies the request.
        address: grant.and_then(|grant| grant.address).or(kept_address),
        lease_s: lease_s(pool, grant.map(|grant| &grant.authorisation)),
        pool: Some(pool.name.clone()),
        rate: grant.and_then(|grant| grant.own_rate),
        authorisation: grant.map(|grant| Box::new(grant.authorisation.clone())),
        ipv6: ipv6.map(Box::new),
        relay_info,
        router: None,
    }
}

/// Returns the one pool that a router's relayed message can belong to. The link address chooses among several.
fn routed_pool<'a>(
    wire: &Wire,
    router: &Attachment,
    link: Option<Ipv6Addr>,
    state: &'a State,
) -> Option<&'a Pool> {
    let mut pools: Vec<&Pool> = state
        .pools_of(wire.group, GroupService::Dhcp)
        .filter(|pool| {
            pool.ipv6.is_some() && pool.relays.values().any(|relay| relay.admits(router))
        })
        .collect();
    if pools.len() > 1 {
        let network = Ipv6Net::around(link?, 64)?;
        pools.retain(|pool| {
            pool.ipv6
                .as_ref()
                .and_then(|ipv6| ipv6.addresses)
                .is_some_and(|net| net.overlaps(network))
        });
    }
    if pools.len() == 1 { pools.pop() } else { None }
}

impl DhcpAccess {
    /// Extends an IPv6-only session that is in use. A session with a Session-Timeout is authorised again first.
    pub(in crate::access) fn renew_host(
        &mut self,
        wire: &mut Wire,
        session: &Session,
        state: &State,
        now: Tick,
    ) {
        // The other gateway is to serve this host, and its session has no renewal at which it could be refused.
        if state.group(session.group).is_some_and(|group| group.has_given_up(session)) {
            let down = SessionOp::Down { session: session.id, reason: DownReason::UserRequest };
            return wire.propose(Pending::Nothing, down);
        }
        // Without a quorum, an answer from RADIUS could not be stored.
        if !state.renewal_needs_radius(session) || wire.quorum.is_lost() {
            return extend(wire, session, None, state);
        }
        let from = session.attachment;
        let login = PendingLogin {
            from,
            s_tag: from.vlans.has_service_tag(),
            trigger: Trigger::Renewal(session.id),
        };
        match self.admit(wire, &Client::of(session, state), login, state, now) {
            Some(Decision::Admit(grant)) => extend(wire, session, grant.as_deref(), state),
            None => {}
            Some(refused) => self.counters.add("ipv6_drop", refused.label()),
        }
    }

    /// Handles a message that a trusted router has relayed for a client without a session. The client gets its leases
    /// when it asks again.
    pub(in crate::access) fn on_relayed(
        &mut self,
        wire: &mut Wire,
        Ingress { from: router, s_tag }: Ingress,
        relayed: &Relayed,
        state: &State,
        now: Tick,
    ) {
        if !running(state).config.dhcp.routed_ipv6_only {
            return self.counters.add("dhcpv6_drop", "no_session");
        }
        // The session needs an unambiguous pool, a message that requests service, and the client's MAC address.
        let pool = routed_pool(wire, &router, relayed.link(), state);
        let agent = dhcpv6_line(relayed);
        let mac = relayed.client_macs().first().copied();
        let (Some(pool), Some(agent), Some(mac)) = (pool, agent, mac) else {
            return self.counters.add("dhcpv6_drop", "no_session");
        };
        let from = Attachment { mac, ..router };

        // A client that still holds an IPv4 lease is reconnected with that lease instead.
        if let Some(lease) = state.kept_lease_of(wire.group, from)
            && self.on_source(wire, (lease.session.address, router), state, now)
        {
            return;
        }

        let login = PendingLogin { from, s_tag, trigger: Trigger::Relayed };
        let relay_info = &agent.to_relay_info();
        let client = Client { host: from, client_id: &[], relay_info, pool: Some(pool) };
        match self.admit(wire, &client, login, state, now) {
            Some(Decision::Admit(grant)) => {
                let host = host_up((from, mac.link_local()), pool, grant.as_deref(), &agent, state);
                let host = HostUp { router: Some(router.mac), ..host };
                self.propose(wire, host, grant.as_deref(), state, now);
            }
            None => {}
            Some(refused) => self.counters.add("dhcpv6_drop", refused.label()),
        }
    }

    /// Handles an IPv6 packet from a host without an IPv6 session.
    pub(in crate::access) fn on_ipv6(
        &mut self,
        wire: &mut Wire,
        from: Attachment,
        frame: &Frame<'_>,
        state: &State,
        now: Tick,
    ) {
        match Ipv6Host::of(frame.payload, wire.vmac.link_local()) {
            Some(host) => {
                self.receive(wire, Ingress { from, s_tag: frame.s_tag }, host, state, now)
            }
            None => self.counters.add("ipv6_drop", "no_session"),
        }
    }

    /// Handles the end of a session. The host may not notice, and would not reconnect by itself.
    pub(in crate::access) fn on_down(
        &mut self,
        wire: &mut Wire,
        session: &Arc<Session>,
        reason: DownReason,
        state: &State,
        now: Tick,
    ) {
        // If the session was replaced, the cached accept has caused that and is meant for the next session.
        // Otherwise a CoA or a used-up volume may have overruled that accept.
        if reason != DownReason::Replaced && wire.admission.grant_of(session.attachment).is_some() {
            self.forget(wire, session.attachment);
        }
        // A disconnected client goes on using its lease.
        if reason == DownReason::AdminReset && reconnect::has_lease(session, state) {
            return self.reconnects.add(session, now);
        }
        // If the lease was revoked early, send FORCERENEW so that the client gets a new one.
        let ends_lease = matches!(reason, DownReason::Expired | DownReason::LeaseEnded);
        if ends_lease && session.ends_at().is_some_and(|at| at > state.time()) {
            self.force_renew(wire, session, state);
        }
        self.renewals.forget(&session.attachment);
        // A host that has left by itself, or already has its next session, needs no probe.
        if !matches!(reason, DownReason::UserRequest | DownReason::Replaced) {
            self.probe_again(wire, session, state, now);
        }
    }

    /// Starts the login of the IPv6-only host of an ended session, if it is on the link.
    pub(super) fn probe_again(
        &mut self,
        wire: &mut Wire,
        session: &Session,
        state: &State,
        now: Tick,
    ) {
        let Some(address) = session.ipv6.as_ref().and_then(|ipv6| ipv6.link_local()) else {
            return;
        };
        let from = session.attachment;
        // Neighbour discovery does not reach a host behind a router.
        let is_on_link = session.station() == from;
        if session.waits_for_dhcp() && is_on_link {
            let host = Ipv6Host { address, agent: session.agent_ids(), is_confirmed: false };
            let ingress = Ingress { from, s_tag: from.vlans.has_service_tag() };
            self.receive(wire, ingress, host, state, now);
        }
    }

    /// Authorises an IPv6 host, then probes it, or proposes its session if the packet answers the probe.
    fn receive(
        &mut self,
        wire: &mut Wire,
        Ingress { from, s_tag }: Ingress,
        host: Ipv6Host,
        state: &State,
        now: Tick,
    ) {
        // A host that still holds an IPv4 lease is reconnected with that lease, because an IPv6-only session would
        // leave its IPv4 address unserved. `on_source` starts the reconnect, and returns false if the kept lease is
        // that of an IPv6-only host.
        if let Some(lease) = state.kept_lease_of(wire.group, from)
            && self.on_source(wire, (lease.session.address, from), state, now)
        {
            return;
        }

        // A host gets no second session. And unless a directly attached pool has IPv6, the group serves no IPv6-only
        // hosts, so neither RADIUS nor the host is asked.
        let has_session = state.sessions_by_attachment(wire.group, &from).next().is_some();
        let mut pools = state.pools_of(wire.group, GroupService::Dhcp);
        let has_ipv6 = pools.any(|pool| pool.ipv6.is_some() && !pool.is_routed());
        if has_session || !has_ipv6 || migration::is_under_way(wire.group, state) {
            return self.counters.add("ipv6_drop", "no_session");
        }

        let Ipv6Host { address, agent, is_confirmed } = host;
        let pending_login = PendingLogin { from, s_tag, trigger: Trigger::Ipv6(address) };
        let pool = self.host_pool(wire.group, from, None, None, state);
        let client =
            Client { host: from, client_id: &[], relay_info: &agent.to_relay_info(), pool };
        match self.admit(wire, &client, pending_login, state, now) {
            Some(Decision::Admit(grant)) if is_confirmed => {
                self.propose_host(wire, from, address, grant.as_deref(), state, now);
            }
            Some(Decision::Admit(_)) => probe_host(wire, from, s_tag, address),
            // `on_decision` probes the host once it is admitted.
            None => {}
            Some(refused) => self.counters.add("ipv6_drop", refused.label()),
        }
    }

    /// Proposes a session, with an address from the DHCPv4 pools.
    fn propose_host(
        &mut self,
        wire: &mut Wire,
        from: Attachment,
        address: Ipv6Addr,
        grant: Option<&Grant>,
        state: &State,
        now: Tick,
    ) {
        // The reply to the probe names no access line, so use the line for which the host was authorised.
        let agent = wire.admission.line_of(from).cloned().unwrap_or_default();
        let relay_info = &agent.to_relay_info();
        let client = DhcpClient { attachment: from, client_id: &[], relay_info };
        let reserved = state.reserved_address(wire.group, None, &client);
        let Some(pool) = self.host_pool(wire.group, from, grant, reserved, state) else {
            return self.counters.add("ipv6_drop", "no_pool");
        };
        // The host may be between OFFER and REQUEST. With another address, its lease would replace this session.
        let offered =
            if reserved.is_none() { self.offered_address(pool, from, state) } else { None };

        // The session needs both an IPv4 address and something for IPv6, from the pool or from RADIUS. The address of
        // the host's ended session is kept for it, and so does not count as free.
        let has_ipv4 = grant.is_some_and(|grant| grant.address.is_some())
            || was_in_pool(wire.group, from, pool, state)
            || state.free_address(&pool.name, None, &|_| false).is_some()
            || state.reserved_address(wire.group, Some(&pool.name), &client).is_some();
        let has_ipv6 = pool.ipv6.is_some() || grant.is_some_and(|grant| grant.ipv6.is_some());
        if !has_ipv4 || !has_ipv6 {
            return self.counters.add("ipv6_drop", "no_address");
        }

        let host = host_up((from, address), pool, grant, &agent, state);
        self.propose(wire, HostUp { address: host.address.or(offered), ..host }, grant, state, now);
    }

    /// Chooses the pool of a directly attached IPv6-only host. `reserved` is the address of its reservation.
    fn host_pool<'a>(
        &self,
        group: GroupId,
        host: Attachment,
        grant: Option<&Grant>,
        reserved: Option<Ipv4Addr>,
        state: &'a State,
    ) -> Option<&'a Pool> {
        // An address from RADIUS or from a reservation decides the pool. If it is in no pool of this group, the choice
        // goes on as for any host.
        if let Some(address) = grant.and_then(|grant| grant.address)
            && let Some(pool) = state.ipoe_pool_of(address)
            && pool.group == group
        {
            return Some(pool);
        }
        if let Some(address) = reserved
            && let Some(pool) = state
                .pools_of(group, GroupService::Dhcp)
                .find(|pool| !pool.is_routed() && pool.reservations.contains_key(&address))
        {
            return Some(pool);
        }

        let known = pool_choice::ClientContext { host, grant, session: None, user: None };
        let mut pools = pool_choice::candidates(state, group, known);
        pools.retain(|pool| !pool.is_routed());
        // Prefer a pool in which the host has had or been offered an address, so that it keeps that address, and then a
        // pool with room. A full pool is still returned, because the host may bring an address from RADIUS. The caller
        // checks that there is one.
        pools
            .iter()
            .find(|pool| {
                was_in_pool(group, host, pool, state)
                    || self.offered_address(pool, host, state).is_some()
            })
            .or_else(|| pools.iter().find(|pool| state.has_room(pool)))
            .or(pools.first())
            .copied()
    }

    /// Returns the address that a pool's DHCPv4 server has offered to a host, if that address is still free.
    fn offered_address(&self, pool: &Pool, host: Attachment, state: &State) -> Option<Ipv4Addr> {
        let offered = self.servers.get(&pool.name)?.offered_to(host)?;
        state.free_address(&pool.name, Some(offered), &|_| false).filter(|free| *free == offered)
    }

    fn propose(
        &mut self,
        wire: &mut Wire,
        host: HostUp,
        grant: Option<&Grant>,
        state: &State,
        now: Tick,
    ) {
        let at = host.attachment;
        // The session takes an IPv4 address from the pool, so the limits on the leases of one line apply. A host with
        // an address of its own is exempt.
        let client = DhcpClient { attachment: at, client_id: &[], relay_info: &host.relay_info };
        let has_own_address = grant.is_some_and(|grant| grant.address.is_some())
            || state.reserved_address(wire.group, None, &client).is_some();
        if !has_own_address && !self.limiter.admits_ipv6_host(&host, state, now) {
            return;
        }
        // Replies are not matched to probes, so limit what spoofed ones can write to the Raft log.
        if self.pending_ipv6.len() >= PENDING_MAX || !self.pending_ipv6.insert(at) {
            return self.counters.add("ipv6_drop", "busy");
        }
        self.limiter.on_proposed(at, AgentIds::of_relay_info(&host.relay_info).circuit_id, now);
        let previous = previous(wire.group, at, state).cloned();
        wire.propose(Pending::Host { at, previous }, SessionOp::HostUp(host));
    }

    /// Handles the outcome of a host's session proposal.
    pub(in crate::access) fn on_host(&mut self, at: &Attachment, outcome: &OpOutcome) {
        self.pending_ipv6.remove(at);
        if let OpOutcome::Committed(OpReply::Refused(refusal)) = outcome {
            self.counters.on_refusal(refusal);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dhcp::nd::wire::ALL_ROUTERS;

    #[test]
    fn only_router_discovery_and_probe_replies_identify_a_host() {
        let router: Ipv6Addr = "fe80::1".parse().unwrap();
        let host: Ipv6Addr = "fe80::9".parse().unwrap();
        let (other, global) = ("fe80::8".parse().unwrap(), "2001:db8::9".parse().unwrap());
        let none = Ipv6Addr::UNSPECIFIED;
        let solicit = |target| Message::NeighborSolicitation { target, mac: None };
        let answer = |target, solicited| {
            let (router, overrides, mac) = (false, true, None);
            Message::NeighborAdvertisement { target, router, solicited, overrides, mac }
        };
        let router_solicit = || Message::RouterSolicitation { mac: None };
        let rows = [
            (host, ALL_ROUTERS, router_solicit(), Some(false)),
            (none, ALL_ROUTERS, router_solicit(), None), // it retries once it has an address
            (global, ALL_ROUTERS, router_solicit(), None),
            (host, router, solicit(router), Some(false)),
            (host, other, solicit(other), None),
            (host, router, answer(host, true), Some(true)),
            (host, router, answer(host, false), None),
            (host, other, answer(host, true), None),
            (host, router, answer(global, true), None),
        ];
        for (n, (src, dst, message, want)) in rows.into_iter().enumerate() {
            let found = Ipv6Host::of(&Packet { src, dst, message }.encode(), router);
            assert_eq!(found.as_ref().map(|host| host.is_confirmed), want, "row {n}");
            assert!(found.is_none_or(|found| found.address == host), "row {n}");
        }
    }
}
