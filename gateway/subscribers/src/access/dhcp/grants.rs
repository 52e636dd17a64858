//! Turns a DHCP server's commits and RADIUS grants into operations of the Raft log.
//!
//! A *commit* is a change of a lease that must be in the Raft log before the server replies. A `Grant` holds the
//! attributes of a RADIUS accept, whereas `Commit::Grant` gives a client a lease. A *kept lease* is a DHCP lease whose
//! session has ended without the client knowing, so the client still uses its address. A *routed* pool serves clients
//! behind relay agents.
//!
//! A *planted* bug is one that tests switch on, to prove that they find it.

use super::LEASE_S_MIN;
use super::logins::lease_of;
use crate::access::login::Grant;
use dhcp::Commit;
use dhcp::wire::{Message, MessageType, code};
use model::{
    AgentIds, Attachment, DhcpClient, DownReason, Inheritance, Pool, Session, SessionId,
    SessionKind, fold_name,
};
use platform::Bug;
use raft_store::{LeaseGrant, SessionOp, State};
use std::net::{IpAddr, Ipv4Addr};

/// A smaller change of a line's rate is not worth an entry in the Raft log.
const LINE_CHANGE_PERCENT: u64 = 2;

/// Returns the operations for a commit that a pool's server requests. `grant` is `None` if RADIUS was not asked or did
/// not answer.
pub(super) fn ops(
    request: Commit,
    pool: &Pool,
    grant: Option<&Grant>,
    state: &State,
) -> Vec<SessionOp> {
    match request {
        Commit::Grant { key, router, address, hostname, mut relay_info, lease_s } => {
            // The unicast renewal of a kept lease has no option 82, so the new session takes its access line from the
            // old one.
            if relay_info.is_empty()
                && let Some(kept) = state.kept_lease_of(pool.group, key.attachment)
                && let SessionKind::Dhcp(lease) = &kept.session.kind
            {
                relay_info.clone_from(&lease.relay_info);
            }

            // With `None`, the rate comes from the customer or the pool, and the IPv6 prefixes from the pool.
            let mut rate = None;
            let mut authorisation = None;
            let mut ipv6 = None;
            if let Some(grant) = grant {
                rate = grant.own_rate;
                authorisation = Some(Box::new(grant.authorisation.clone()));
                // `router` is the relay agent in front of the client, if any. It is known to forward IPv6 only if the
                // pool has IPv6, so otherwise the prefixes from RADIUS are left out.
                if router.is_none() || pool.ipv6.is_some() {
                    ipv6 = grant.ipv6.clone().map(Box::new);
                }
            } else if let Some(session) = lease_of(state, pool.group, &key.attachment) {
                // A host that only changes its address is not reauthorised.
                Inheritance { authorisation, own_rate: rate } = session.inheritance();
            }

            vec![SessionOp::LeaseGrant(LeaseGrant {
                attachment: key.attachment,
                client_id: key.client_id,
                hostname,
                relay_info,
                address: Some(address),
                lease_s,
                pool: Some(pool.name.clone()),
                rate,
                authorisation,
                ipv6,
                router,
            })]
        }
        Commit::Renew { session, lease_s } => vec![SessionOp::LeaseRenew { session, lease_s }],
        // The DHCPv6 lease is independent and often held by another client program, so keep the session and its
        // address.
        Commit::Release { session } if stays_for_ipv6(session, state) => {
            vec![SessionOp::LeaseRenew { session, lease_s: LEASE_S_MIN }]
        }
        Commit::Release { session } => {
            vec![SessionOp::Down { session, reason: DownReason::UserRequest }]
        }
        // When the Raft log applies this, it also ends any session on the address.
        Commit::Decline { address, .. } => {
            vec![SessionOp::Decline { address, pool: pool.name.clone() }]
        }
    }
}

/// Returns whether a session outlives its DHCPv4 release: it has a DHCPv6 lease, and its address is not reserved for
/// another client.
fn stays_for_ipv6(session: SessionId, state: &State) -> bool {
    state.session(session).is_some_and(|session| {
        let client = DhcpClient::at(session.attachment, &session.kind);
        session.ipv6.as_ref().is_some_and(|ipv6| ipv6.lease.is_some())
            && !state.is_reserved_for_other(session.address, client.as_ref())
    })
}

/// Returns whether a client that has just been authorised cannot keep its session.
pub(super) fn needs_new_session(
    session: &Session,
    grant: &Grant,
    payload: &[u8],
    state: &State,
) -> bool {
    // An IPv6-only session has its line from the DHCPv6 Interface-Id, which need not equal the line's circuit ID.
    let is_on_other_line = !session.waits_for_dhcp() && has_moved(session, payload);
    is_on_other_line
        || is_renamed(session, grant)
        || grant.withdraws_address(session, state)
        || super::pool_choice::needs_other_pool(session, grant, state)
}

/// Returns the fixed address and prefix that a client lacks, if it is starting anew and so could take them. A session lacks
/// them after its customer's record has changed, or if the router that it replaces was still there.
fn lacking_networks(session: &Session, payload: &[u8], state: &State) -> Vec<IpAddr> {
    let customer = state.subscriber_by_login(&session.username);
    let mut lacking: Vec<IpAddr> = Vec::new();
    if let Some(address) = customer.and_then(|customer| customer.address)
        && address != session.address
        && state.ipoe_pool_of(address).is_some()
    {
        lacking.push(address.into());
    }
    if let Some(prefix) = session.marks.missing_prefix.or_else(|| customer?.prefix)
        && session.ipv6.as_ref().is_some_and(|ipv6| ipv6.delegated != Some(prefix))
    {
        lacking.push(prefix.address().into());
    }
    if !lacking.is_empty() && is_starting_anew(session, payload) { lacking } else { Vec::new() }
}

/// Returns whether a message is a DISCOVER, or the REQUEST for an offer of another address than the session's.
fn is_starting_anew(session: &Session, payload: &[u8]) -> bool {
    let Ok(message) = Message::decode(payload) else { return false };
    let takes_other_offer = message.kind == MessageType::Request
        && message.options.get(code::SERVER_ID).is_some()
        && message.options.get(code::REQUESTED_ADDRESS) != Some(&session.address.octets());
    message.kind == MessageType::Discover || takes_other_offer
}

/// Returns whether a client must pass admission again, which ends a dead holder of its fixed address or prefix.
pub(super) fn claims_fixed_network(session: &Session, payload: &[u8], state: &State) -> bool {
    !lacking_networks(session, payload, state).is_empty()
}

/// Returns whether a new session would give a client a fixed address or prefix that it lacks.
pub(super) fn gains_fixed_network(session: &Session, payload: &[u8], state: &State) -> bool {
    lacking_networks(session, payload, state).into_iter().any(|address| match address {
        IpAddr::V4(address) => state.session_by_address(address).is_none(),
        IpAddr::V6(address) => state.session_by_ipv6(address).is_none(),
    })
}

/// Returns the address that a client keeps in its new session when it renews from another line. It would be offline
/// without one, until it starts anew.
pub(super) fn address_after_move(
    ending: &Session,
    pool: &Pool,
    payload: &[u8],
) -> Option<Ipv4Addr> {
    let is_renewal = dhcp::Origin::of(payload).ciaddr == ending.address;
    let keeps_pool = ending.pool == pool.name;
    if is_renewal && keeps_pool && has_moved(ending, payload) { Some(ending.address) } else { None }
}

/// Returns whether a message comes from a different access line than the client's session.
fn has_moved(session: &Session, payload: &[u8]) -> bool {
    let message = Message::decode(payload).ok();
    let relay_info = message.as_ref().and_then(|message| message.options.get(code::RELAY_INFO));
    session.agent_ids().is_other_line(&AgentIds::of_relay_info(relay_info.unwrap_or_default()))
}

/// Returns the counter label and the reason if a client cannot have the address that RADIUS assigns. Offering that
/// address would fail repeatedly.
pub(super) fn address_problem(
    grant: &Grant,
    host: &Attachment,
    pool: &Pool,
    state: &State,
) -> Option<(&'static str, String)> {
    let address = grant.address?;
    // The address must be one for IPoE, and so no gateway or PPPoE address. It may belong to another pool if it lies in
    // a network of the client's pool, which the nodes route to subscribers.
    let is_in_pool = state
        .ipoe_pool_of(address)
        .is_some_and(|own| own.name == pool.name || pool.leads_to(address.into()));
    // RADIUS may also assign an address outside all of the cluster's networks, but not to a client behind a router.
    let is_available = is_in_pool || (!pool.is_routed() && state.is_external(address));
    if !is_available {
        return Some((
            "address_outside_pool",
            format!(
                "{address}, which RADIUS gives, is not available to this client's group and service"
            ),
        ));
    }

    // Admission has ended the session of a previous router.
    let holder = state.session_by_address(address).filter(|holder| holder.attachment != *host)?;
    Some((
        "address_taken",
        format!("{address}, which RADIUS gives, is that of {}", holder.username),
    ))
}

/// Returns whether the server has named another customer than that of a client's session.
fn is_renamed(session: &Session, grant: &Grant) -> bool {
    let is_other =
        fold_name(session.account()) != fold_name(&grant.authorisation.identity.username);
    grant.is_named && is_other && session.authorisation.is_some()
}

/// Returns the operation that stores the server's answer for a running session, if it differs from the last.
pub(super) fn reauthorisation(
    session: &Session,
    grant: &Grant,
    state: &State,
) -> Option<SessionOp> {
    let old = session.authorisation.as_deref()?;
    let new = &grant.authorisation;
    let has_changed = if Bug::RenewalIgnoresReply.is_planted() {
        old.answer.terms.result != new.answer.terms.result
    } else {
        // An accept after a reject is stored even if its attributes are the same.
        old.answer != new.answer || session.marks.is_rejected
    };
    // The daily accept is stored even if nothing has changed, because its time counts.
    if !has_changed && !state.is_accept_outdated(session) {
        return None;
    }
    Some(SessionOp::Reauthorise {
        session: session.id,
        rate: grant.own_rate,
        authorisation: Box::new(grant.authorisation.clone()),
        usage: None,
    })
}

/// Returns the operation that stores a message's option 82, if its line or that line's rates differ from the session's.
pub(super) fn line_change(session: &Session, payload: &[u8], state: &State) -> Option<SessionOp> {
    let message = Message::decode(payload).ok()?;
    let relay_info = message.options.get(code::RELAY_INFO)?;
    let old = session.agent_ids();
    let new = AgentIds::of_relay_info(relay_info);
    let client = DhcpClient { relay_info, ..DhcpClient::at(session.attachment, &session.kind)? };

    let should_store = if old.circuit_id == new.circuit_id {
        let old_bps = old.line_bps();
        let new_bps = new.line_bps();
        rate_differs(old_bps.down, new_bps.down) || rate_differs(old_bps.up, new_bps.up)
    } else {
        // With RADIUS, another line starts another session. A first circuit ID has just been authorised.
        let may_change = session.authorisation.is_none() || old.circuit_id.is_empty();
        let requests_from_line = message.kind == MessageType::Request && !new.circuit_id.is_empty();
        // A renewal may have bypassed the access node, so it never replaces a known line.
        let renews_known_line = !message.ciaddr.is_unspecified() && !old.circuit_id.is_empty();
        // A neighbour must not take a session away from the line for which its address is reserved.
        may_change
            && requests_from_line
            && !renews_known_line
            && !state.is_reserved_for_other(session.address, Some(&client))
    };
    if !should_store {
        return None;
    }
    Some(SessionOp::SetRelayInfo { session: session.id, relay_info: relay_info.to_vec() })
}

/// Returns whether a line's new rate is known, and differs enough from the old rate to be stored.
fn rate_differs(old: Option<u64>, new: Option<u64>) -> bool {
    match (old, new) {
        (_, None) => false,
        (None, Some(_)) => true,
        (Some(old), Some(new)) => old.abs_diff(new) * 100 >= old * LINE_CHANGE_PERCENT,
    }
}
