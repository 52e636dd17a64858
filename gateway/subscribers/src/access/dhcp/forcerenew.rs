//! DHCPv4 FORCERENEW (RFC 3203), sent when a pool's settings change or an operator revokes a lease.

use super::{DhcpAccess, reply};
use crate::access::engine::Wire;
use crate::access::renewal_requests::{RenewalRequests, waker};
use dhcp::wire::{CLIENT_PORT, Message, MessageType};
use dhcp::{CustomOptions, Destination};
use model::{Attachment, GroupService, Pool, Session, SessionKind, Tick};
use raft_store::State;
use std::net::Ipv4Addr;
use std::sync::Arc;

/// The pool settings that clients receive: gateway, DNS servers, lease time and options.
type ClientSettings = (Ipv4Addr, Vec<Ipv4Addr>, u32, Arc<CustomOptions>);

/// FORCERENEW state. Keeps each client's last transaction ID, which the message must carry.
pub(in crate::access) type ForceRenew = RenewalRequests<u32, ClientSettings>;

impl ForceRenew {
    /// Records the transaction ID of a REQUEST whose client supports FORCERENEW.
    pub(super) fn on_message(&mut self, host: Attachment, payload: &[u8]) {
        let Ok(message) = Message::decode(payload) else { return };
        if message.kind == MessageType::Request && message.accepts_force_renew() {
            self.register(host, message.xid);
        }
    }
}

impl DhcpAccess {
    /// Takes over the previous engine's state and schedules renewals for pools that changed.
    pub(in crate::access) fn set_renewals(
        &mut self,
        mut renewals: ForceRenew,
        state: &State,
        now: Tick,
    ) {
        for pool in state.pools().filter(|pool| pool.service == GroupService::Dhcp) {
            let Some(extras) = self.extras.get(&pool.name) else { continue };
            let settings = (pool.gateway, pool.dns.clone(), pool.lease_s, Arc::clone(extras));
            let sessions = state.sessions_of(pool.group).filter(|s| s.pool == pool.name);
            renewals.update_pool(pool, settings, sessions.map(|session| &**session), now);
        }
        self.renewals = renewals;
    }

    /// Sends FORCERENEW to the next batch of clients.
    pub(super) fn send_due_renewals(&mut self, wire: &mut Wire, state: &State, now: Tick) {
        for id in self.renewals.due(now) {
            if let Some(session) = state.session(id) {
                self.force_renew(wire, session, state);
            }
        }
    }

    /// Sends FORCERENEW to a session's client, if it supports it.
    pub(super) fn force_renew(&self, wire: &mut Wire, session: &Session, state: &State) {
        if !matches!(session.kind, SessionKind::Dhcp(_)) {
            return;
        }
        let Some(src) = state.pool(&session.pool).and_then(Pool::own_gateway) else { return };
        let Some(last_xid) = self.renewals.contact(session) else { return };

        let payload = waker(state).force_renew(session.attachment.mac, last_xid, src);
        let attachment = session.station();
        let to = Destination {
            attachment,
            mac: attachment.mac,
            ip: session.address,
            src,
            port: CLIENT_PORT,
        };
        reply(wire, attachment.vlans.has_service_tag(), &to, &payload);
    }
}
