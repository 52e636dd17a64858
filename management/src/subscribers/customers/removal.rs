//! Refuses the removal of a customer whose host would stay online, and get more without the record.

use api::ApiError;
use api::types::config::DhcpLogin;
use context::settings::running;
use model::{Attachment, DhcpClient, MacAddr, Subscriber};
use raft_store::State;
use std::net::Ipv4Addr;

fn sets_a_limit(record: &Subscriber) -> bool {
    record.is_suspended || record.is_restricted || record.rate.is_some() || !record.plan.is_empty()
}

/// Returns the address that is reserved for a MAC address, unless RADIUS decides who gets a lease.
fn admitting_reservation(state: &State, mac: MacAddr) -> Option<Ipv4Addr> {
    if running(state).config.radius.dhcp != DhcpLogin::Open {
        return None;
    }
    let attachment = Attachment { mac, ..Attachment::UNKNOWN };
    let client = DhcpClient { attachment, client_id: &[], relay_info: &[] };
    state.groups().find_map(|group| state.reservation_of(group.id, None, &client))
}

/// Returns the address of a host's lease, if a reservation of any kind has given it.
fn reserved_lease(state: &State, mac: MacAddr) -> Option<Ipv4Addr> {
    let mut local = state.leases_of_mac(mac).filter(|lease| lease.authorisation.is_none());
    let lease = local.find(|lease| {
        state.pool(&lease.pool).is_some_and(|pool| pool.reservations.contains_key(&lease.address))
    })?;
    Some(lease.address)
}

/// Refuses the removal if a static subscriber or a reservation admits the host of one of these customers.
pub(super) fn check(state: &State, names: &[String]) -> Result<(), ApiError> {
    for name in names.iter().filter(|name| state.subscriber(name).is_some_and(sets_a_limit)) {
        if let Ok(address) = name.parse()
            && state.static_by_address(address).is_some_and(|host| !host.is_first_packet_login())
        {
            return Err(ApiError::conflict(format!(
                "{name} is a static subscriber, which would stay online without its customer's limits: first run `bngctl policy remove {name}`"
            )));
        }
        let Ok(mac) = name.parse() else { continue };
        if let Some(address) =
            admitting_reservation(state, mac).or_else(|| reserved_lease(state, mac))
        {
            return Err(ApiError::conflict(format!(
                "{name} has a reservation, which would admit it without its customer's limits: first delete the reservation of {address}"
            )));
        }
    }
    Ok(())
}
