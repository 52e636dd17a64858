//! IPv6-only IPoE hosts: sessions triggered by a router solicitation or DHCPv6, without a DHCPv4 lease.
//!
//! The host is probed with a neighbour solicitation and gets a session when it replies. No state is kept until then, so
//! spoofed hosts exhaust neither the pool nor memory, and the next owner can handle the reply.

use super::grants::{needs_new_session, reauthorisation};
use super::{DhcpAccess, lease_s, reconnect};
use crate::access::engine::{Ingress, Pending, Wire};
use crate::access::host_logins::{Admission, PendingLogin, Trigger};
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
    let answer = grant.and_then(|grant| reauthorisation(session, grant, state));
    for op in answer.into_iter().chain([SessionOp::LeaseRenew { session: session.id, lease_s }]) {
        wire.propose(Pending::Nothing, op);
    }
}

/// Returns the ended session of an IPv6-only host that still uses its leases.
fn previous(group: GroupId, host: Attachment, state: &State) -> Option<&Arc<Session>> {
    Some(&state.kept_lease_of(group, host)?.session).filter(|session| session.waits_for_dhcp())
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
    let client = DhcpClient { attachment, client_id: &[], relay_info: &[] };
    let is_usable = |address: &Ipv4Addr| {
        pool.contains(*address)
            && state.reserved_address(pool.group, None, &client).is_none()
            && !state.is_reserved_for_other(*address, Some(&client))
    };
    let kept_address = previous.map(|old| old.address).filter(is_usable);
    let kept_ipv6 = || reconnect::same_ipv6(previous?);
    HostUp {
        attachment,
        interface_id: interface_id(address),
        address: grant.and_then(|grant| grant.address).or(kept_address),
        lease_s: lease_s(pool, grant.map(|grant| &grant.authorisation)),
        pool: Some(pool.name.clone()),
        rate: grant.and_then(|grant| grant.rate(pool.group, pool.service, state)),
        authorisation: grant.map(|grant| Box::new(grant.authorisation.clone())),
        ipv6: grant.and_then(|grant| grant.ipv6.clone()).or_else(kept_ipv6).map(Box::new),
        relay_info: agent.to_relay_info(),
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
    let is_behind = |pool: &&Pool| {
        pool.ipv6.is_some() && pool.relays.values().any(|relay| relay.admits(router))
    };
    let mut pools: Vec<&Pool> =
        state.pools_of(wire.group, GroupService::Dhcp).filter(is_behind).collect();
    if pools.len() > 1 {
        let network = Ipv6Net::around(link?, 64)?;
        pools.retain(|pool| {
            pool.ipv6
                .as_ref()
                .and_then(|ipv6| ipv6.addresses)
                .is_some_and(|net| net.overlaps(network))
        });
    }
    pools.pop().filter(|_| pools.is_empty())
}

impl DhcpAccess {
    /// Extends an IPv6-only session that is in use. One with a Session-Timeout is authorised again first.
    pub(in crate::access) fn renew_host(
        &mut self,
        wire: &mut Wire,
        session: &Session,
        state: &State,
        now: Tick,
    ) {
        if !session.has_timeout() || wire.quorum.is_lost() {
            return extend(wire, session, None, state);
        }
        let from = session.attachment;
        let login = PendingLogin {
            from,
            s_tag: from.vlans.has_service_tag(),
            trigger: Trigger::Renewal(session.id),
        };
        match self.host_logins.admit(wire, from, &session.agent_ids(), login, state, now) {
            Admission::Admit(grant) => extend(wire, session, grant.as_deref(), state),
            Admission::Deny(reason) => {
                reason.into_iter().for_each(|reason| self.counters.add("ipv6_drop", reason))
            }
        }
    }

    /// Handles a trusted router's message from a client without a session. The client gets its leases when it asks again.
    pub(in crate::access) fn on_relayed(
        &mut self,
        wire: &mut Wire,
        Ingress { from: router, s_tag }: Ingress,
        relayed: &Relayed,
        state: &State,
        now: Tick,
    ) {
        let pool = routed_pool(wire, &router, relayed.link(), state)
            .filter(|_| running(state).config.dhcp.routed_ipv6_only);
        let (Some(pool), Some(agent), Some(&mac)) =
            (pool, dhcpv6_line(relayed), relayed.client_macs().first())
        else {
            return self.counters.add("dhcpv6_drop", "no_session");
        };
        let from = Attachment { mac, ..router };
        let leased = state.kept_lease_of(wire.group, from).map(|lease| lease.session.address);
        if leased.is_some_and(|address| self.on_source(wire, (address, router), state, now)) {
            return;
        }
        let login = PendingLogin { from, s_tag, trigger: Trigger::Relayed };
        match self.host_logins.admit(wire, from, &agent, login, state, now) {
            Admission::Admit(grant) => {
                let host = host_up((from, mac.link_local()), pool, grant.as_deref(), &agent, state);
                self.propose(wire, HostUp { router: Some(router.mac), ..host }, state, now);
            }
            Admission::Deny(reason) => {
                reason.into_iter().for_each(|reason| self.counters.add("dhcpv6_drop", reason))
            }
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
        // A new answer has caused the replacement, and is for the next session.
        if reason != DownReason::Replaced {
            self.host_logins.on_down(wire, session);
        }
        if reason == DownReason::AdminReset && reconnect::has_lease(session, state) {
            return self.reconnects.add(session, now);
        }
        // If the lease was revoked early, send FORCERENEW so that the client gets a new one.
        if reason == DownReason::Expired && session.ends_at().is_some_and(|at| at > state.time()) {
            self.force_renew(wire, session, state);
        }
        self.renewals.forget(&session.attachment);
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
        let address = session.ipv6.as_ref().and_then(|ipv6| ipv6.link_local());
        let from = session.attachment;
        if let Some(address) =
            address.filter(|_| session.waits_for_dhcp() && session.station() == from)
        {
            let host = Ipv6Host { address, agent: session.agent_ids(), is_confirmed: false };
            let ingress = Ingress { from, s_tag: from.vlans.has_service_tag() };
            self.receive(wire, ingress, host, state, now);
        }
    }

    fn receive(
        &mut self,
        wire: &mut Wire,
        Ingress { from, s_tag }: Ingress,
        host: Ipv6Host,
        state: &State,
        now: Tick,
    ) {
        // A session without its IPv4 lease would leave the host's address unserved.
        let leased = state.kept_lease_of(wire.group, from).map(|lease| lease.session.address);
        if leased.is_some_and(|address| self.on_source(wire, (address, from), state, now)) {
            return;
        }
        let is_known = state.sessions_by_attachment(wire.group, &from).next().is_some();
        let mut pools = state.pools_of(wire.group, GroupService::Dhcp);
        let has_ipv6 = pools.any(|pool| pool.ipv6.is_some() && !pool.is_routed());
        if is_known || !has_ipv6 {
            return self.counters.add("ipv6_drop", "no_session");
        }
        let Ipv6Host { address, agent, is_confirmed } = host;
        let pending_login = PendingLogin { from, s_tag, trigger: Trigger::Ipv6(address) };
        match self.host_logins.admit(wire, from, &agent, pending_login, state, now) {
            Admission::Admit(grant) if is_confirmed => {
                self.propose_host(wire, from, address, grant.as_deref(), state, now);
            }
            Admission::Admit(_) => probe_host(wire, from, s_tag, address),
            Admission::Deny(None) => {}
            Admission::Deny(Some(reason)) => self.counters.add("ipv6_drop", reason),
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
        let known =
            super::pool_choice::ClientContext { host: from, grant, session: None, user: None };
        let candidates = super::pool_choice::candidates(state, wire.group, known);
        let pools = || candidates.iter().copied().filter(|pool| !pool.is_routed());
        let preferred = grant
            .and_then(|grant| state.ipoe_pool_of(grant.address?))
            .filter(|pool| pool.group == wire.group);
        let client = DhcpClient { attachment: from, client_id: &[], relay_info: &[] };
        let reserved = state.reserved_address(wire.group, None, &client);
        let is_reserved =
            |pool: &&Pool| reserved.is_some_and(|address| pool.reservations.contains_key(&address));
        let was_in = |pool: &Pool| {
            previous(wire.group, from, state).is_some_and(|old| old.pool == pool.name)
        };
        let has_free = |pool: &&Pool| state.has_room(pool);
        // The host may be between OFFER and REQUEST. With another address, its lease would replace this session.
        let offered = |pool: &Pool| {
            let offered = self.servers.get(&pool.name)?.offered_to(from);
            state
                .free_address(&pool.name, offered, &|_| false)
                .filter(|free| Some(*free) == offered)
        };
        let chosen = preferred
            .or_else(|| {
                state
                    .pools_of(wire.group, GroupService::Dhcp)
                    .filter(|pool| !pool.is_routed())
                    .find(is_reserved)
            })
            .or_else(|| pools().find(|pool| was_in(pool) || offered(pool).is_some()))
            .or_else(|| pools().find(has_free))
            .or_else(|| pools().next());
        let Some(pool) = chosen else {
            return self.counters.add("ipv6_drop", "no_pool");
        };
        let offered = offered(pool).filter(|_| reserved.is_none());
        let has_room = grant.is_some_and(|grant| grant.address.is_some())
            || was_in(pool)
            || state.free_address(&pool.name, None, &|_| false).is_some()
            || state.reserved_address(wire.group, Some(&pool.name), &client).is_some();
        if !has_room || pool.ipv6.is_none() && grant.is_none_or(|grant| grant.ipv6.is_none()) {
            return self.counters.add("ipv6_drop", "no_address");
        }
        let has_own_address = reserved.or(grant.and_then(|grant| grant.address)).is_some();
        if !has_own_address && !self.limiter.admits_ipv6_host(from, state, now) {
            return;
        }
        let agent = self.host_logins.line(&from).cloned().unwrap_or_default();
        let host = host_up((from, address), pool, grant, &agent, state);
        self.propose(wire, HostUp { address: host.address.or(offered), ..host }, state, now);
    }

    fn propose(&mut self, wire: &mut Wire, host: HostUp, state: &State, now: Tick) {
        let at = host.attachment;
        // Replies are not matched to probes, so limit what spoofed ones can write to the Raft log.
        if self.pending_ipv6.len() >= PENDING_MAX || !self.pending_ipv6.insert(at) {
            return self.counters.add("ipv6_drop", "busy");
        }
        self.limiter.on_proposed(at, String::new(), now);
        let previous = previous(wire.group, at, state).cloned();
        wire.propose(Pending::Host { at, previous }, SessionOp::HostUp(host));
    }

    /// Handles the outcome of a host's session proposal.
    pub(in crate::access) fn on_host(&mut self, at: &Attachment, outcome: &OpOutcome) {
        self.pending_ipv6.remove(at);
        if let OpOutcome::Committed(OpReply::Refused(refusal)) = outcome {
            self.counters.add("session_refused", refusal.label());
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
