//! The devices of LibreQoS that cannot be DHCP customers: those without a MAC address, and the routers of PPPoE users.
//!
//! LibreQoS knows a device by its IP address. Its file has neither logins nor passwords, so such a row can only give its
//! rates to a customer that exists.

use api::types::local_user::{LocalUserRequest, host_mac};
use import::customer_file::CustomerRow;
use model::{GroupService, Subscriber};
use raft_store::State;
use std::net::Ipv4Addr;

/// What LibreQoS's integration with RouterOS puts before a login.
const PPP_PREFIX: &str = "PPP-";

fn address(row: &CustomerRow) -> Option<Ipv4Addr> {
    row.request.address.as_ref()?.parse().ok()
}

fn circuit_name(row: &CustomerRow) -> &str {
    row.request.full_name.as_deref().unwrap_or_default()
}

fn is_pppoe(state: &State, row: &CustomerRow) -> bool {
    let pool = address(row).and_then(|address| state.pools().find(|pool| pool.contains(address)));
    let has_pppoe_address = pool.is_some_and(|pool| pool.service == GroupService::Pppoe);
    let has_pppoe_note =
        row.request.note.as_ref().is_some_and(|note| note.eq_ignore_ascii_case("pppoe"));
    has_pppoe_address || has_pppoe_note || circuit_name(row).starts_with(PPP_PREFIX)
}

/// Whether a row is such a device.
pub(super) fn needs_customer(state: &State, row: &CustomerRow) -> bool {
    // Only the files of LibreQoS have minimum rates.
    let is_device = row.guarantee.is_some();
    let is_named_by_mac = host_mac(&row.username).is_some();
    is_device && (row.username.is_empty() || (is_named_by_mac && is_pppoe(state, row)))
}

/// Returns the customer who has the circuit's name as its login, or else the device's address.
fn customer<'a>(state: &'a State, row: &CustomerRow) -> Option<&'a Subscriber> {
    let name = circuit_name(row);
    if let Some(named) = state.customer(name.trim_prefix(PPP_PREFIX)) {
        return Some(named);
    }
    let holder = state.subscriber(state.reserved_for(address(row)?)?)?;
    // An earlier import may have made a DHCP customer of this very router.
    let is_host = host_mac(&holder.username).is_some();
    if is_host && is_pppoe(state, row) { None } else { Some(holder) }
}

/// Returns the row that gives the device's rates to its customer, or the reason for leaving it out.
pub(super) fn as_customer(state: &State, row: &CustomerRow) -> Result<CustomerRow, &'static str> {
    let Some(customer) = customer(state, row) else {
        return Err(if row.username.is_empty() {
            "it has no MAC address, and no customer has its name or address, so its rates reach nobody"
        } else {
            "it is a PPPoE user's, and no customer has its name or address, so its rates reach nobody"
        });
    };
    let request = LocalUserRequest {
        rate_down: row.request.rate_down,
        rate_up: row.request.rate_up,
        ..LocalUserRequest::default()
    };
    Ok(CustomerRow { username: customer.username.clone(), request, ..row.clone() })
}
