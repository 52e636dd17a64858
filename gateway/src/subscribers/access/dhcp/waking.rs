//! DHCPv4 clients that are asked to renew (FORCERENEW): after a change of their pool, and when an operator takes their lease away.

use super::{DhcpAccess, reply};
use crate::subscribers::access::engine::Wire;
use crate::subscribers::access::renewal_requests::{RenewalRequests, waker};
use dhcp::wire::{CLIENT_PORT, Message, MessageType};
use dhcp::{Destination, Extras};
use model::{Attachment, GroupService, Pool, Session, SessionKind, Tick};
use raft_store::State;
use std::net::Ipv4Addr;
use std::sync::Arc;

/// What the clients of a pool are told.
type Told = (Ipv4Addr, Vec<Ipv4Addr>, u32, Arc<Extras>);

/// By the number of its last exchange, which a client wants in such a message.
pub(in crate::subscribers::access) type Waking = RenewalRequests<u32, Told>;

impl Waking {
    /// Notes by what a client can be asked, from a message of it.
    pub(super) fn hear(&mut self, host: Attachment, payload: &[u8]) {
        let Ok(message) = Message::decode(payload) else { return };
        if message.kind == MessageType::Request && message.takes_key() {
            self.note(host, message.xid);
        }
    }
}

impl DhcpAccess {
    /// Goes on with what the former engine knew, and has the clients of changed pools renew.
    pub(in crate::subscribers::access) fn set_waking(
        &mut self,
        mut waking: Waking,
        state: &State,
        now: Tick,
    ) {
        for pool in state.pools().filter(|pool| pool.service == GroupService::Dhcp) {
            let Some(extras) = self.extras.get(&pool.name) else { continue };
            let told = (pool.gateway, pool.dns.clone(), pool.lease_s, Arc::clone(extras));
            let of_it = state.sessions_of(pool.group).filter(|s| s.pool == pool.name);
            waking.tell(pool, told, of_it.map(|session| &**session), now);
        }
        self.waking = waking;
    }

    /// Asks the next clients of changed pools.
    pub(super) fn wake_next(&mut self, wire: &mut Wire, state: &State, now: Tick) {
        for id in self.waking.due(now) {
            if let Some(session) = state.session(id) {
                self.wake(wire, session, state);
            }
        }
    }

    /// Asks the client of a session to renew, if it can be asked.
    pub(super) fn wake(&self, wire: &mut Wire, session: &Session, state: &State) {
        let gateway = state.pool(&session.pool).and_then(Pool::own_gateway);
        let exchange = self.waking.how(session);
        if let (SessionKind::Dhcp(_), Some(src), Some(xid)) = (&session.kind, gateway, exchange) {
            let (attachment, mac) = (session.station(), session.attachment.mac);
            let payload = waker(state).force_renew(mac, xid, src);
            let (ip, port) = (session.address, CLIENT_PORT);
            let to = Destination { attachment, mac: attachment.mac, ip, src, port };
            reply(wire, attachment.vlans.has_service_tag(), &to, &payload);
        }
    }
}
