//! Builds the commands that admit or block an IPoE address.

use crate::peer::pending_hosts::PendingHost;
use api::ApiError;
use model::{SessionKind, StaticSession};
use raft_store::{Command, LeaseEdit, PutStatic, State, StaticEdit};
use std::net::Ipv4Addr;

/// Returns the command that allows or blocks the holder of `address`: a static subscriber, a DHCP client or an unknown
/// host. Allowing an unknown host makes it a static subscriber at the attachment where it was seen.
///
/// # Errors
/// [`ApiError`] if the address cannot belong to an IPoE subscriber.
pub fn allow(
    state: &State,
    address: Ipv4Addr,
    allowed: bool,
    pending: Option<&PendingHost>,
) -> Result<Command, ApiError> {
    match state.session_by_address(address).map(|session| &session.kind) {
        Some(SessionKind::Static(_)) => {
            return Ok(Command::EditStatic { address, edit: StaticEdit::Allow(allowed) });
        }
        Some(SessionKind::Ppp(_)) => {
            let why = format!("{address} belongs to a PPPoE session: change its user instead");
            return Err(ApiError::conflict(why));
        }
        Some(SessionKind::Dhcp(_)) | None => {}
    }
    let pending = pending.filter(|source| source.address == address);
    if state.is_leased(address) {
        return if allowed && pending.is_some() {
            let why = format!(
                "{address} is leased to a DHCP client, but the host that uses it has no lease; make it request one"
            );
            Err(ApiError::conflict(why))
        } else {
            Ok(Command::EditLease { address, edit: LeaseEdit::Allow(allowed) })
        };
    }
    if !allowed {
        return Err(ApiError::not_found(format!("IPoE subscriber {address}")));
    }
    let pool = state.ipoe_pool_of(address);
    let pool =
        pool.ok_or_else(|| ApiError::conflict(format!("{address} is in no IPoE network")))?;
    let seen = pending.map(|source| source.attachment);
    let fixed = StaticSession { mac: None, line: None, allowed: true };
    Ok(Command::PutStatic(PutStatic { group: pool.group, address, fixed, rate: None, seen }))
}
