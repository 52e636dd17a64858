//! Decides who may send a DHCP message for another MAC address than its own.
//!
//! Any host can write a `chaddr`, `giaddr` or `ciaddr`. One that is believed could take a pool's addresses under
//! invented MAC addresses, or release a neighbour's lease. This check precedes admission, so that such a message causes
//! no RADIUS request and ends no session either.

use super::DhcpAccess;
use dhcp::DropReason;
use dhcp::wire::Message;
use model::{Attachment, GroupId, GroupService, SessionKind};
use raft_store::State;
use std::net::Ipv4Addr;

/// Returns whether the sender is a router in front of a routed pool, and the message is not for a directly attached
/// network. The pool's server checks the rest.
fn is_from_router(message: &Message, from: &Attachment, group: GroupId, state: &State) -> bool {
    let mut is_router = false;
    for pool in state.pools_of(group, GroupService::Dhcp) {
        let has_link = message.link().is_some_and(|link| pool.leads_to(link.into()));
        if has_link && !pool.is_routed() {
            return false;
        }
        is_router |= pool.relays.values().any(|relay| relay.admits(from));
    }
    is_router
}

/// Returns whether an operator has made `giaddr` a static subscriber, and has bound it to the sender's MAC address.
fn is_bound_agent(giaddr: Ipv4Addr, from: &Attachment, group: GroupId, state: &State) -> bool {
    let Some(session) = state.session_by_address(giaddr) else { return false };
    let SessionKind::Static(fixed) = &session.kind else { return false };
    session.group == group
        && !session.is_first_packet_login()
        && fixed.allowed
        && fixed.mac.is_some()
        && fixed.admits(from)
}

impl DhcpAccess {
    /// Returns whether `from` may send this message for another host. Reports a refusal.
    pub(super) fn may_forward(
        &self,
        group: GroupId,
        from: &Attachment,
        payload: &[u8],
        state: &State,
    ) -> bool {
        let message = match Message::decode(payload) {
            Ok(message) => message,
            Err(error) => {
                self.counters.add("dhcp_drop", DropReason::from(error).label());
                return false;
            }
        };
        let giaddr = message.giaddr;
        if is_from_router(&message, from, group, state)
            || is_bound_agent(giaddr, from, group, state)
        {
            return true;
        }
        if giaddr.is_unspecified() {
            self.counters.add("dhcp_drop", DropReason::HardwareAddressMismatch.label());
            return false;
        }
        self.counters.add("dhcp_drop", DropReason::UntrustedRelay.label());
        let reason = format!(
            "it relays DHCP as {giaddr}: if it is yours, add it to its pool's relays, or bind {giaddr} to it as a static subscriber"
        );
        self.list_refusal(None, from, &reason, state);
        false
    }
}
