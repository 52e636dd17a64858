//! IPoE access policy: views of IPoE subscribers and of unknown hosts that await approval.

use crate::monitoring::view::{interface, state_name};
use api::ApiError;
use api::types::SessionType;
use api::types::policy::{IpoeSubscriber, WaitingSource};
use context::peer::pending_hosts::PendingHost;
use dataplane::Counters;
use futures::future::join_all;
use gateway::member::Member;
use model::{
    DhcpClient, GroupId, GroupService, Line, MacAddr, ReservationKey, Revision, Session, SessionId,
    SessionKind,
};
use raft_store::{LeaseHolder, State};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::Ipv4Addr;

/// Returns the pending host with this address. Also `None` if the active node does not respond in time; the host will
/// be seen again.
pub async fn pending_host(
    member: &Member,
    state: &State,
    address: Ipv4Addr,
) -> Option<PendingHost> {
    if state.session_by_address(address).is_some() {
        return None;
    }
    let group = state.ipoe_pool_of(address)?.group;
    let waiting = member.pending_hosts(group).await.ok()?;
    waiting.into_iter().find(|source| source.address == address)
}

/// Returns the MAC address and access line that DHCP binds an address to, where known; `None` if no DHCP client has the
/// address.
#[must_use]
pub fn lease_binding(state: &State, address: Ipv4Addr) -> Option<(Option<MacAddr>, Option<Line>)> {
    match state.running_or_kept_session(address) {
        Some(session) => DhcpClient::of(session)
            .map(|client| (Some(client.attachment.mac), Some(client.attachment.line()))),
        None if state.is_leased(address) => Some((reserved_mac(state, address), None)),
        None => None,
    }
}

fn reserved_mac(state: &State, address: Ipv4Addr) -> Option<MacAddr> {
    match state.ipoe_pool_of(address)?.reservations.get(&address)?.client {
        ReservationKey::Mac(mac) => Some(mac),
        ReservationKey::ClientId(_) | ReservationKey::CircuitId(_) => None,
    }
}

/// Accepts a requested binding only if it equals the lease's own.
///
/// # Errors
/// [`ApiError::Conflict`] with advice for the operator.
pub fn check_lease_binding<T: Copy + PartialEq + Display>(
    address: Ipv4Addr,
    bound: Option<T>,
    wanted: Option<T>,
) -> Result<(), ApiError> {
    let bound_to = bound.map_or_else(|| "its client".to_owned(), |bound| bound.to_string());
    match wanted {
        Some(wanted) if bound == Some(wanted) => Ok(()),
        Some(wanted) => Err(ApiError::conflict(format!(
            "{address} belongs to {bound_to} by DHCP, not to {wanted}: change its reservation, or end its lease"
        ))),
        None => Err(ApiError::conflict(format!(
            "{address} belongs to {bound_to} by DHCP and is bound automatically: end its lease to free it"
        ))),
    }
}

/// Converts an IPoE session to API form; `None` for a PPP session.
#[must_use]
pub fn view(state: &State, session: &Session, traffic: Counters) -> Option<IpoeSubscriber> {
    let attachment = session.attachment;
    let (bound_mac, bound_line) = match &session.kind {
        SessionKind::Ppp(_) => return None,
        SessionKind::Dhcp(_) => (Some(attachment.mac), Some(attachment.line())),
        SessionKind::Static(fixed) => (fixed.mac, fixed.line),
    };
    let is_seen = attachment.is_known();
    Some(IpoeSubscriber {
        ip_address: session.address,
        session_type: (&session.kind).into(),
        id: Some(session.id),
        group: state.group_name(session.group),
        allowed: session.kind.is_allowed(),
        bound_mac,
        bound_interface: bound_line.map(|line| line.to_string()),
        mac_address: if is_seen { Some(attachment.mac) } else { bound_mac },
        interface: is_seen.then(|| interface(attachment.line())),
        rate_down: session.effective.rate.down_bps,
        rate_up: session.effective.rate.up_bps,
        packets_in: traffic.packets_up,
        state: state_name(session).to_owned(),
        revision: session.modified,
    })
}

/// Returns the API form of an address without a current lease; `None` if it is in no DHCP pool.
#[must_use]
pub fn view_absent(state: &State, address: Ipv4Addr) -> Option<IpoeSubscriber> {
    let pool = state.ipoe_pool_of(address)?;
    let policy = state.lease_policy(address);
    let mac = match policy.map(|policy| policy.holder) {
        Some(LeaseHolder::Client(mac)) => Some(mac),
        Some(LeaseHolder::Reserved(_)) | None => reserved_mac(state, address),
    };
    let rate = policy.and_then(|policy| policy.rate).unwrap_or(pool.rate);
    let allowed = policy.is_none_or(|policy| !policy.disallowed);
    let group = state.group(pool.group);
    Some(IpoeSubscriber {
        ip_address: address,
        session_type: SessionType::Dhcp,
        id: None,
        group: group.map_or_else(|| pool.group.to_string(), |group| group.name.clone()),
        allowed,
        bound_mac: mac,
        bound_interface: None,
        mac_address: mac,
        interface: None,
        rate_down: rate.down_bps,
        rate_up: rate.up_bps,
        packets_in: 0,
        state: if allowed { "unseen" } else { "disallowed" }.to_owned(),
        revision: Revision(0),
    })
}

/// Returns IPoE subscribers sorted by address: static ones, those with an operator policy and, with `all`, the
/// remaining DHCP clients. `traffic` supplies each session's counters.
pub fn subscribers(
    state: &State,
    all: bool,
    traffic: impl Fn(SessionId) -> Counters,
) -> Vec<IpoeSubscriber> {
    let with_policy = state.lease_policies().map(|policy| policy.address);
    let absent = with_policy.filter(|address| state.session_by_address(*address).is_none());
    let mut rows: BTreeMap<Ipv4Addr, IpoeSubscriber> =
        absent.filter_map(|address| Some((address, view_absent(state, address)?))).collect();
    for session in state.sessions() {
        let is_listed = match session.kind {
            SessionKind::Ppp(_) => false,
            SessionKind::Static(_) => true,
            SessionKind::Dhcp(_) => {
                all || !session.kind.is_allowed() || state.lease_policy(session.address).is_some()
            }
        };
        if is_listed && let Some(row) = view(state, session, traffic(session.id)) {
            rows.insert(row.ip_address, row);
        }
    }
    rows.into_values().collect()
}

/// Returns the pending hosts of all groups that have an IPoE pool.
///
/// # Errors
/// [`ApiError::Conflict`] if a group's active node does not respond, since a partial list would look complete.
pub async fn waiting(member: &Member, state: &State) -> Result<Vec<WaitingSource>, ApiError> {
    let is_ipoe =
        |group: GroupId| state.pools().any(|p| p.group == group && p.service == GroupService::Dhcp);
    let groups: Vec<_> = state.groups().filter(|group| is_ipoe(group.id)).collect();
    let lists = join_all(groups.iter().map(|group| member.pending_hosts(group.id))).await;
    let mut sources = Vec::new();
    for (group, list) in groups.iter().zip(lists) {
        let list = list.map_err(|why| {
            ApiError::conflict(format!(
                "cannot list the pending hosts of group {}: {why}",
                group.name
            ))
        })?;
        sources.extend(list.into_iter().map(|source| WaitingSource {
            ip_address: source.address,
            mac_address: source.attachment.mac,
            interface: interface(source.attachment.line()),
            group: group.name.clone(),
            first_seen: source.first_seen.as_secs(),
            last_seen: source.last_seen.as_secs(),
        }));
    }
    Ok(sources)
}
