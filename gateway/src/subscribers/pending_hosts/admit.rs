//! Who waits and is let in, or has an address and is kept out.

use crate::peer::waiting::Waiting;
use api::ApiError;
use model::{SessionKind, StaticSession};
use raft_store::{Command, LeaseEdit, PutStatic, State, StaticEdit};
use std::net::Ipv4Addr;

/// The command that allows or disallows whoever has an address: a static subscriber, a DHCP client, or nobody so far. To allow
/// the last makes it a static subscriber, at the place where it was heard.
///
/// # Errors
/// [`ApiError`] when the address is no IPoE subscriber's and cannot be.
pub fn allow(
    state: &State,
    address: Ipv4Addr,
    allowed: bool,
    heard: Option<&Waiting>,
) -> Result<Command, ApiError> {
    match state.session_by_address(address).map(|session| &session.kind) {
        Some(SessionKind::Static(_)) => {
            return Ok(Command::EditStatic { address, edit: StaticEdit::Allow(allowed) });
        }
        Some(SessionKind::Pppoe(_)) => {
            let why = format!("{address} belongs to a PPPoE session: change its user instead");
            return Err(ApiError::conflict(why));
        }
        Some(SessionKind::Dhcp(_)) | None => {}
    }
    let heard = heard.filter(|source| source.address == address);
    if state.is_leased(address) {
        return if allowed && heard.is_some() {
            let why = format!(
                "{address} is a DHCP client's, and who uses it has no lease: let it ask for one"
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
        pool.ok_or_else(|| ApiError::conflict(format!("{address} lies in no IPoE network")))?;
    let seen = heard.map(|source| source.attachment);
    let fixed = StaticSession { mac: None, line: None, allowed: true };
    Ok(Command::PutStatic(PutStatic { group: pool.group, address, fixed, rate: None, seen }))
}
