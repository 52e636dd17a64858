//! Builds the commands that admit or block an IPoE address.

use context::peer::pending_hosts::PendingHost;
use model::{SessionKind, StaticSession};
use raft_store::{Command, LeaseEdit, PutStatic, State, StaticEdit};
use std::net::Ipv4Addr;

/// The reason why an address cannot be allowed or blocked.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub enum AllowError {
    /// A PPPoE session has it.
    #[error("{0} belongs to a PPPoE session: change its user instead")]
    Pppoe(Ipv4Addr),
    /// An unknown host uses the address of a DHCP client.
    #[error(
        "{0} is leased to a DHCP client, but the host that uses it has no lease; make it request one"
    )]
    LeasedToOther(Ipv4Addr),
    /// There is nobody to block.
    #[error("no IPoE subscriber has {0}")]
    NoSubscriber(Ipv4Addr),
    /// No IPoE pool leads to it.
    #[error("{0} is in no IPoE network")]
    NoNetwork(Ipv4Addr),
}

/// Returns the command that allows or blocks the holder of `address`: a static subscriber, a DHCP client or an unknown
/// host. Allowing an unknown host makes it a static subscriber at the attachment where it was seen.
///
/// # Errors
/// The address cannot belong to an IPoE subscriber.
pub fn allow(
    state: &State,
    address: Ipv4Addr,
    allowed: bool,
    pending: Option<&PendingHost>,
) -> Result<Command, AllowError> {
    match state.session_by_address(address).map(|session| &session.kind) {
        Some(SessionKind::Static(_)) => {
            return Ok(Command::EditStatic { address, edit: StaticEdit::Allow(allowed) });
        }
        Some(SessionKind::Ppp(_)) => return Err(AllowError::Pppoe(address)),
        Some(SessionKind::Dhcp(_)) | None => {}
    }
    let pending = pending.filter(|source| source.address == address);
    if state.is_leased(address) {
        // A pending host at a leased address is not the lease's client, so allowing the lease would not admit it.
        return if allowed && pending.is_some() {
            Err(AllowError::LeasedToOther(address))
        } else {
            Ok(Command::EditLease { address, edit: LeaseEdit::Allow(allowed) })
        };
    }
    if !allowed {
        return Err(AllowError::NoSubscriber(address));
    }
    let pool = state.ipoe_pool_of(address).ok_or(AllowError::NoNetwork(address))?;
    let seen = pending.map(|source| source.attachment);
    let fixed = StaticSession { mac: None, line: None, allowed: true };
    Ok(Command::PutStatic(PutStatic { group: pool.group, address, fixed, rate: None, seen }))
}
