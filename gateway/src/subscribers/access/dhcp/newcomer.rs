//! IPoE hosts that come by IPv6: by a router solicitation, or as a DHCPv6 client, without a DHCPv4 lease.
//!
//! Such a host is asked by neighbour discovery whether it is there, and gets a session when it answers. Nothing is kept of
//! it before, so invented hosts fill neither pool nor memory, and the answer may reach the next owner.

use super::{DhcpAccess, lease_s, returning};
use crate::subscribers::access::engine::{Pending, Wire};
use crate::subscribers::access::host_logins::{Admission, PendingLogin, Said};
use crate::subscribers::access::ipv6::{ask, interface_id};
use crate::subscribers::access::login::Grant;
use crate::subscribers::proposer::OpOutcome;
use dhcp::nd::wire::{Message, Packet};
use dhcp::v6::Relayed;
use dhcp::v6::wire::{MessageType, SERVER_PORT};
use ether::{Frame, Udp6};
use model::{AgentIds, Attachment, DhcpClient, DownReason, GroupService, Pool, Session, Tick};
use raft_store::{HostUp, LEVEL_HOSTS, OpReply, SessionOp, State};
use std::net::Ipv6Addr;
use std::sync::Arc;

/// Octets of the enterprise number before a Remote-Id. RFC 4649 §3.
const ENTERPRISE_OCTETS: usize = 4;
/// Hosts whose sessions may be on their way through the log at one time.
const COMING_MAX: usize = 256;

/// A host that wants a router.
#[derive(Debug, PartialEq, Eq)]
struct Newcomer {
    /// Its link-local address.
    address: Ipv6Addr,
    /// What the access network says of its line.
    agent: AgentIds,
    /// Whether it has answered that it is there.
    is_there: bool,
}

impl Newcomer {
    /// Who sends a packet, if it is one that only a host without a router sends, or the answer to a question of `router`.
    fn of(packet: &[u8], router: Ipv6Addr) -> Option<Self> {
        let (address, agent, is_there) = match Packet::decode(packet).ok()? {
            Some(Packet { src, dst, message }) => match message {
                Message::RouterSolicitation { .. } => (src, AgentIds::default(), false),
                // It still believes in a session that is over.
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
                (udp.src, client(udp.payload)?, false)
            }
        };
        address.is_unicast_link_local().then_some(Self { address, agent, is_there })
    }
}

/// The line of a DHCPv6 client that wants something to begin or to go on.
fn client(payload: &[u8]) -> Option<AgentIds> {
    let relayed = Relayed::decode(payload).ok()?;
    match relayed.message.kind {
        MessageType::Solicit
        | MessageType::Request
        | MessageType::Confirm
        | MessageType::Renew
        | MessageType::Rebind
        | MessageType::InformationRequest => {}
        MessageType::Release
        | MessageType::Decline
        | MessageType::Advertise
        | MessageType::Reply
        | MessageType::Reconfigure => return None,
    }
    let info = relayed.info();
    let remote_id = info.remote_id.get(ENTERPRISE_OCTETS..).unwrap_or_default();
    Some(AgentIds::new(&info.interface_id, remote_id))
}

impl DhcpAccess {
    /// Consumes an IPv6 packet of a host that has no IPv6 here.
    pub(in crate::subscribers::access) fn on_ipv6(
        &mut self,
        wire: &mut Wire,
        from: Attachment,
        frame: &Frame<'_>,
        state: &State,
        now: Tick,
    ) {
        match Newcomer::of(frame.payload, wire.vmac.link_local()) {
            Some(host) => self.receive(wire, (from, frame.s_tag), host, state, now),
            None => self.counters.add("ipv6_drop", "no_session"),
        }
    }

    /// Consumes the end of a session. Its host may not know, and would not ask again by itself.
    pub(in crate::subscribers::access) fn on_down(
        &mut self,
        wire: &mut Wire,
        session: &Arc<Session>,
        reason: DownReason,
        state: &State,
        now: Tick,
    ) {
        if returning::has_lease(session, reason, state) {
            return self.returning.add(session, state, now);
        }
        // Whose lease is taken away gets another one, if it can be told.
        if reason == DownReason::Expired && session.ends_at().is_some_and(|at| at > state.time()) {
            self.wake(wire, session, state);
        }
        self.waking.forget(&session.attachment);
        let has_left = matches!(reason, DownReason::UserRequest | DownReason::Replaced);
        let address = session.ipv6.as_ref().and_then(|ipv6| ipv6.link_local());
        if let Some(address) = address.filter(|_| session.waits_for_dhcp() && !has_left) {
            let host = Newcomer { address, agent: AgentIds::default(), is_there: false };
            let at = (session.attachment, session.attachment.vlans.has_service_tag());
            self.receive(wire, at, host, state, now);
        }
    }

    fn receive(
        &mut self,
        wire: &mut Wire,
        (from, s_tag): (Attachment, bool),
        host: Newcomer,
        state: &State,
        now: Tick,
    ) {
        let is_known = state.sessions_by_attachment(wire.group, &from).next().is_some();
        let has_ipv6 = state.pools_of(wire.group, GroupService::Dhcp).any(|p| p.ipv6.is_some());
        if is_known || !has_ipv6 || state.level() < LEVEL_HOSTS {
            return self.counters.add("ipv6_drop", "no_session");
        }
        let Newcomer { address, agent, is_there } = host;
        let waiting = PendingLogin { from, s_tag, said: Said::Ipv6(address) };
        match self.host_logins.admit(wire, (from, agent), waiting, state, now) {
            Admission::In(grant) if is_there => {
                self.bring_in(wire, from, address, grant.as_deref(), state);
            }
            Admission::In(_) => ask(wire, from, s_tag, address),
            Admission::Out(None) => {}
            Admission::Out(Some(reason)) => self.counters.add("ipv6_drop", reason),
        }
    }

    /// Proposes a session, from the pool that DHCPv4 clients have their addresses from.
    fn bring_in(
        &mut self,
        wire: &mut Wire,
        from: Attachment,
        address: Ipv6Addr,
        grant: Option<&Grant>,
        state: &State,
    ) {
        let named = grant.and_then(|grant| state.pool(grant.pool.as_ref()?));
        let named = named.filter(|p| p.group == wire.group && p.service == GroupService::Dhcp);
        let pools =
            || state.pools_of(wire.group, GroupService::Dhcp).filter(|pool| !pool.is_routed());
        let client = DhcpClient { attachment: from, client_id: &[], relay_info: &[] };
        let reserved = state.reserved_address(wire.group, None, &client);
        let is_reserved =
            |pool: &&Pool| reserved.is_some_and(|address| pool.reservations.contains_key(&address));
        let has_free = |pool: &&Pool| state.free_address(&pool.name, None, &|_| false).is_some();
        let chosen = named
            .or_else(|| pools().find(is_reserved))
            .or_else(|| pools().find(has_free))
            .or_else(|| pools().next());
        let Some(pool) = chosen else {
            return self.counters.add("ipv6_drop", "no_pool");
        };
        let has_room = grant.is_some_and(|grant| grant.address.is_some())
            || state.free_address(&pool.name, None, &|_| false).is_some()
            || state.reserved_address(wire.group, Some(&pool.name), &client).is_some();
        if !has_room || pool.ipv6.is_none() && grant.is_none_or(|grant| grant.ipv6.is_none()) {
            return self.counters.add("ipv6_drop", "no_address");
        }
        // Nobody has checked that it was asked: invented answers must not fill the log.
        if self.coming.len() >= COMING_MAX || !self.coming.insert(from) {
            return self.counters.add("ipv6_drop", "busy");
        }
        let host = HostUp {
            attachment: from,
            interface_id: interface_id(address),
            address: grant.and_then(|grant| grant.address),
            lease_s: lease_s(pool, grant.map(|grant| &grant.authorisation)),
            pool: Some(pool.name.clone()),
            rate: grant.and_then(|grant| grant.rate(pool.group, pool.service, state)),
            authorisation: grant.map(|grant| Box::new(grant.authorisation.clone())),
            ipv6: grant.and_then(|grant| grant.ipv6.clone()).map(Box::new),
        };
        wire.propose(Pending::Host { at: from }, SessionOp::HostUp(host));
    }

    /// Consumes what became of a host's session.
    pub(in crate::subscribers::access) fn on_host(&mut self, at: &Attachment, outcome: &OpOutcome) {
        self.coming.remove(at);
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
    fn only_who_wants_a_router_or_answers_it_is_a_newcomer() {
        let router: Ipv6Addr = "fe80::1".parse().unwrap();
        let host: Ipv6Addr = "fe80::9".parse().unwrap();
        let (other, global) = ("fe80::8".parse().unwrap(), "2001:db8::9".parse().unwrap());
        let none = Ipv6Addr::UNSPECIFIED;
        let ask = |target| Message::NeighborSolicitation { target, mac: None };
        let answer = |target, solicited| {
            let (router, overrides, mac) = (false, true, None);
            Message::NeighborAdvertisement { target, router, solicited, overrides, mac }
        };
        let call = || Message::RouterSolicitation { mac: None };
        let rows = [
            (host, ALL_ROUTERS, call(), Some(false)),
            (none, ALL_ROUTERS, call(), None), // it will have an address when it repeats it
            (global, ALL_ROUTERS, call(), None),
            (host, router, ask(router), Some(false)),
            (host, other, ask(other), None),
            (host, router, answer(host, true), Some(true)),
            (host, router, answer(host, false), None),
            (host, other, answer(host, true), None),
            (host, router, answer(global, true), None),
        ];
        for (n, (src, dst, message, want)) in rows.into_iter().enumerate() {
            let found = Newcomer::of(&Packet { src, dst, message }.encode(), router);
            assert_eq!(found.as_ref().map(|host| host.is_there), want, "row {n}");
            assert!(found.is_none_or(|found| found.address == host), "row {n}");
        }
    }
}
