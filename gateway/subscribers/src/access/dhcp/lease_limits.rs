//! Limits on the leases of one access line.
//!
//! Nothing in a request tells a subscriber's own VLAN or circuit ID from one that thousands share, so fixed limits
//! apply only where they are configured, or where the circuit ID is the account. By default, a VLAN with many leases is only refused the last free addresses.
//!
//! All leases of a group are proposed by its active node, which counts the committed ones and its own proposals.
//!
//! A *line* is a port with its VLAN tags. The *reserve* is the last free addresses of the group's pools: it is kept for
//! lines with few leases, so that one VLAN cannot take them all. A *routed* pool serves subscribers behind a DHCP
//! relay.

use super::LeaseView;
use crate::access::events::EventCounters;
use crate::access::policing::Limit;
use config::{LeaseLimits, RadiusConfig};
use dhcp::wire::{Message, MessageType, code};
use dhcp::{Action, COMMIT_WAIT_MAX, Commit, Leases as _};
use model::{
    AgentIds, Attachment, DhcpClient, GroupId, GroupService, Line, MacAddr, Pool, Session,
    SessionId, SessionKind, Tick, Vlans,
};
use raft_store::{Change, HostUp, State};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Number of leases from which a VLAN is refused the reserve.
const MANY_LEASES: usize = 64;
/// The most leases that one household is taken to have.
const HOUSEHOLD_MAX: usize = 8;
/// The default reserve: one in this many of a group's addresses, and its maximum.
const RESERVE_DIVISOR: u64 = 32;
const RESERVE_MAX: u64 = 256;

type CircuitKey = (Line, String, SessionId);

/// Enforces the lease limits of one group.
pub(in crate::access) struct LeaseLimiter {
    group: GroupId,
    limits: LeaseLimits,
    /// Whether RADIUS knows a client by its access line alone.
    is_line_the_account: bool,
    /// Hosts whose lease is being committed, with their circuit ID and the time at which the proposal is given up.
    proposed: BTreeMap<Attachment, (String, Tick)>,
    next_expiry: Tick,
    /// Leases by circuit ID. Built at first use, so that a takeover does not wait for it.
    circuits: Option<BTreeSet<CircuitKey>>,
    counters: Arc<EventCounters>,
}

fn is_lease(session: &Session) -> bool {
    matches!(session.kind, SessionKind::Dhcp(_))
}

fn circuit_key(session: &Session) -> Option<CircuitKey> {
    if !is_lease(session) {
        return None;
    }
    let circuit_id = session.agent_ids().circuit_id;
    if circuit_id.is_empty() {
        return None;
    }
    Some((session.attachment.line(), circuit_id, session.id))
}

/// Returns whether there are at least `limit` different hosts other than `own`.
fn reaches(limit: usize, own: MacAddr, hosts: impl Iterator<Item = MacAddr>) -> bool {
    let mut seen = BTreeSet::new();
    hosts.filter(|mac| *mac != own && seen.insert(*mac)).take(limit).count() == limit
}

impl LeaseLimiter {
    pub(super) fn new(
        group: GroupId,
        limits: LeaseLimits,
        radius: &RadiusConfig,
        counters: Arc<EventCounters>,
    ) -> Self {
        Self {
            group,
            limits,
            is_line_the_account: radius.is_line_the_account(),
            proposed: BTreeMap::new(),
            next_expiry: Tick::ZERO,
            circuits: None,
            counters,
        }
    }

    /// Returns the most leases of one circuit ID.
    fn per_circuit(&self, state: &State) -> Option<u16> {
        // The server accepts every device on the line, and each would get the line's whole rate.
        if self.limits.per_circuit.is_none() && self.is_line_the_account {
            return state.default_max_sessions();
        }
        self.limits.per_circuit
    }

    /// Returns whether to serve a DHCPv4 message from a host that has no lease. Reports a refusal. The caller does not
    /// check hosts with a lease, so a limit never stops a renewal.
    pub(super) fn admits_message(
        &mut self,
        view: &LeaseView<'_>,
        pool: &Pool,
        host: Attachment,
        payload: &[u8],
        now: Tick,
    ) -> bool {
        self.expire(now);
        // The VLAN of a routed pool is that of the router, which all of its subscribers share.
        // An IPv6-only host has passed the VLAN's limit already, but has not named its circuit.
        let has_session = view.by_host(&host).is_some();
        let of_vlan =
            if pool.is_routed() || has_session { None } else { self.vlan_limit(host, view.state) };
        // No limit can apply, so the message need not be decoded.
        if of_vlan.is_none() && self.per_circuit(view.state).is_none() {
            return true;
        }

        // Leave malformed messages to the pool's server, which counts them.
        let Ok(message) = Message::decode(payload) else { return true };
        let client_id = message.options.get(code::CLIENT_ID).unwrap_or_default();
        let relay_info = message.options.get(code::RELAY_INFO).unwrap_or_default();
        let client = DhcpClient { attachment: host, client_id, relay_info };
        let wants_lease = matches!(message.kind, MessageType::Discover | MessageType::Request);
        // Only DISCOVER and REQUEST can create a lease. A client for which an address is reserved is exempt, because it
        // takes no address that another client could get.
        if !wants_lease || view.reserved(&client).is_some() {
            return true;
        }

        let circuit_id = AgentIds::of_relay_info(relay_info).circuit_id;
        let limit = of_vlan.or_else(|| self.circuit_limit(host, circuit_id, view.state));
        let Some(limit) = limit else { return true };
        self.report("dhcp_drop", host, &limit, view.state, now);
        false
    }

    /// Returns whether an IPv6-only host may get a session, which holds an IPv4 address. Reports a refusal.
    pub(super) fn admits_ipv6_host(&mut self, up: &HostUp, state: &State, now: Tick) -> bool {
        self.expire(now);
        let host = up.attachment;
        let of_vlan = if up.router.is_some() { None } else { self.vlan_limit(host, state) };
        let circuit_id = AgentIds::of_relay_info(&up.relay_info).circuit_id;
        let limit = of_vlan.or_else(|| self.circuit_limit(host, circuit_id, state));
        let Some(limit) = limit else { return true };
        self.report("ipv6_drop", host, &limit, state, now);
        false
    }

    /// Counts the grants among a server's actions.
    pub(super) fn on_actions(&mut self, actions: &[Action], now: Tick) {
        for action in actions {
            if let Action::Commit { request: Commit::Grant { key, relay_info, .. }, .. } = action {
                let circuit_id = AgentIds::of_relay_info(relay_info).circuit_id;
                self.on_proposed(key.attachment, circuit_id, now);
            }
        }
    }

    /// Counts a host's lease until it is committed.
    pub(super) fn on_proposed(&mut self, host: Attachment, circuit_id: String, now: Tick) {
        self.expire(now);
        self.proposed.insert(host, (circuit_id, now + COMMIT_WAIT_MAX));
    }

    /// Follows the committed sessions.
    pub(in crate::access) fn on_change(&mut self, change: &Change) {
        let (Change::SessionUp(session)
        | Change::SessionChanged(session)
        | Change::SessionDown { session, .. }) = change
        else {
            return;
        };
        if session.group != self.group {
            return;
        }
        let is_down = matches!(change, Change::SessionDown { .. });
        if !is_down {
            self.proposed.remove(&session.attachment);
        }
        if let Some(circuits) = &mut self.circuits
            && let Some(key) = circuit_key(session)
        {
            if is_down {
                circuits.remove(&key);
            } else {
                circuits.insert(key);
            }
        }
    }

    /// Forgets proposals that were refused or lost.
    fn expire(&mut self, now: Tick) {
        if now >= self.next_expiry {
            self.next_expiry = now + COMMIT_WAIT_MAX / 10;
            self.proposed.retain(|_, (_, until)| now < *until);
        }
    }

    fn report(
        &self,
        name: &'static str,
        host: Attachment,
        limit: &Limit,
        state: &State,
        now: Tick,
    ) {
        self.counters.add(name, limit.label());
        self.counters.report_limit(host, limit, 1, now, state.time());
    }

    /// Returns the proposed hosts on the line of `host`, with their circuit IDs.
    fn proposed_beside(&self, host: Attachment) -> impl Iterator<Item = (MacAddr, &str)> {
        let first = Attachment { mac: MacAddr([0; 6]), ..host };
        let last = Attachment { mac: MacAddr([u8::MAX; 6]), ..host };
        let on_line = self.proposed.range(first..=last);
        on_line.map(|(host, (circuit_id, _))| (host.mac, circuit_id.as_str()))
    }

    /// Returns the limit that the host's VLAN has reached. Untagged hosts share the whole port and have none.
    fn vlan_limit(&self, host: Attachment, state: &State) -> Option<Limit> {
        if host.vlans == Vlans::NONE {
            return None;
        }
        if let Some(limit) = self.limits.per_vlan
            && self.vlan_has_leases(host, usize::from(limit), state)
        {
            return Some(Limit::VlanLeases);
        }
        if self.is_in_reserve(host, state)
            && self.vlan_has_leases(host, MANY_LEASES, state)
            && self.is_reserve_needed(state)
        {
            return Some(Limit::Reserve);
        }
        None
    }

    /// Returns whether at least `count` other hosts in the VLAN of `host` have a committed or proposed lease.
    fn vlan_has_leases(&self, host: Attachment, count: usize, state: &State) -> bool {
        let committed = state.sessions_on_line(self.group, host.line());
        let committed = committed.filter(|s| is_lease(s)).map(|s| s.attachment.mac);
        let proposed = self.proposed_beside(host).map(|(mac, _)| mac);
        reaches(count, host.mac, committed.chain(proposed))
    }

    /// Returns whether the reserve is all that the proposals of other hosts leave free.
    fn is_in_reserve(&self, host: Attachment, state: &State) -> bool {
        let pools = state.pools_of(self.group, GroupService::Dhcp).filter(|pool| !pool.is_routed());
        let (total, free) = pools
            .filter_map(|pool| state.pool_usage(&pool.name))
            .fold((0, 0), |(total, free), usage| (total + usage.total, free + usage.free));
        let default = RESERVE_MAX.min(total / RESERVE_DIVISOR);
        let reserve = self.limits.reserve.map_or(default, u64::from);
        let proposed = self.proposed.len() - usize::from(self.proposed.contains_key(&host));
        let left = u64::saturating_sub(free, u64::try_from(proposed).unwrap_or(u64::MAX));
        // With no free address at all, the refusal is reported as an exhausted pool instead.
        reserve > 0 && free > 0 && left <= reserve
    }

    /// Returns whether a line in service could use the reserve. A site with only shared VLANs keeps all its addresses.
    fn is_reserve_needed(&self, state: &State) -> bool {
        state.lines_of(self.group).any(|line| {
            // Static subscribers that were never seen are on no line.
            if line == Attachment::UNKNOWN.line() {
                return false;
            }
            // Untagged hosts and VLANs with few leases may use the reserve.
            line.vlans == Vlans::NONE
                || state.sessions_on_line(self.group, line).nth(MANY_LEASES - 1).is_none()
        })
    }

    /// Returns the limit if the circuit ID has reached it.
    fn circuit_limit(
        &mut self,
        host: Attachment,
        circuit_id: String,
        state: &State,
    ) -> Option<Limit> {
        let limit = self.per_circuit(state)?;
        if circuit_id.is_empty() {
            return None;
        }
        let committed = self.on_circuit(host, &circuit_id, state);
        let committed =
            Vec::from_iter(committed.take(usize::from(limit) + 1).map(|s| s.attachment.mac));
        let proposed = self.proposed_beside(host).filter(|(_, id)| *id == circuit_id);
        let hosts = committed.into_iter().chain(proposed.map(|(mac, _)| mac));
        reaches(limit.into(), host.mac, hosts).then_some(Limit::CircuitLeases(circuit_id))
    }

    /// Returns the leases with a circuit ID in the VLAN of `host`.
    fn on_circuit<'a>(
        &'a mut self,
        host: Attachment,
        circuit_id: &str,
        state: &'a State,
    ) -> impl Iterator<Item = &'a Arc<Session>> + use<'a> {
        let circuits = self.circuits.get_or_insert_with(|| {
            state.sessions_of(self.group).filter_map(|s| circuit_key(s)).collect()
        });
        let first = (host.line(), circuit_id.to_owned(), SessionId(0));
        let last = (host.line(), circuit_id.to_owned(), SessionId(u64::MAX));
        circuits.range(first..=last).filter_map(|(.., id)| state.session(*id))
    }

    /// Returns the leases with a host's circuit ID, unless they are too many for one household.
    pub(super) fn leases_on_circuit(
        &mut self,
        host: Attachment,
        circuit_id: &str,
        state: &State,
    ) -> Vec<SessionId> {
        if circuit_id.is_empty() {
            return Vec::new();
        }
        of_one_household(self.on_circuit(host, circuit_id, state))
    }

    /// Returns the leases that fill a limit of a host's line, unless they are too many for one household.
    pub(super) fn leases_at_limit(
        &mut self,
        host: Attachment,
        circuit_id: &str,
        state: &State,
    ) -> Vec<SessionId> {
        if let Some(limit) = self.per_circuit(state) {
            let leases = self.leases_on_circuit(host, circuit_id, state);
            if leases.len() >= usize::from(limit) {
                return leases;
            }
        }
        if let Some(limit) = self.limits.per_vlan
            && host.vlans != Vlans::NONE
        {
            let on_line = state.sessions_on_line(self.group, host.line());
            let leases = of_one_household(on_line.filter(|session| is_lease(session)));
            if leases.len() >= usize::from(limit) {
                return leases;
            }
        }
        Vec::new()
    }
}

/// Returns the IDs of `sessions`, or none if they are so many that their line must be shared.
fn of_one_household<'a>(sessions: impl Iterator<Item = &'a Arc<Session>>) -> Vec<SessionId> {
    let ids = Vec::from_iter(sessions.take(HOUSEHOLD_MAX + 1).map(|session| session.id));
    if ids.len() > HOUSEHOLD_MAX { Vec::new() } else { ids }
}
