//! DHCPv6 clients that are asked to renew (RECONFIGURE) after a change of their pool.

use super::{Ipv6Access, lease_of, send};
use crate::subscribers::access::engine::Wire;
use crate::subscribers::access::renewal_requests::{RenewalRequests, waker};
use dhcp::v6::wire::{CLIENT_PORT, SERVER_PORT};
use ether::Udp6;
use model::{PoolIpv6, Session, Tick};
use raft_store::State;
use std::net::Ipv6Addr;

/// By the link-local address that a client speaks from. Its clients are told the networks and DNS servers of a pool, and the time of a lease.
pub(in crate::subscribers::access) type Waking6 =
    RenewalRequests<Ipv6Addr, (Option<Box<PoolIpv6>>, u32)>;

impl Ipv6Access {
    /// Goes on with what the former engine knew, and has the clients of changed pools renew.
    pub(in crate::subscribers::access) fn set_waking(
        &mut self,
        mut waking: Waking6,
        state: &State,
        now: Tick,
    ) {
        for pool in state.pools() {
            let is_of_it = |session: &&Session| {
                session.ipv6.as_ref().is_some_and(|ipv6| ipv6.pool == pool.name)
            };
            let sessions = state.sessions_of(pool.group).map(|session| &**session);
            waking.tell(pool, (pool.ipv6.clone(), pool.lease_s), sessions.filter(is_of_it), now);
        }
        self.waking = waking;
    }

    /// Asks the next clients of changed pools.
    pub(super) fn wake_next(&mut self, wire: &mut Wire, state: &State, now: Tick) {
        for id in self.waking.due(now) {
            let Some(session) = state.session(id) else { continue };
            let Some((dst, lease)) = self.waking.how(session).zip(lease_of(session)) else {
                continue;
            };
            let (mac, duid) = (session.attachment.mac, &lease.key.client_id);
            let payload = waker(state).reconfigure(mac, duid, &self.server_id);
            let packet = Udp6 {
                src: wire.vmac.link_local(),
                dst,
                src_port: SERVER_PORT,
                dst_port: CLIENT_PORT,
                hop_limit: super::HOP_LIMIT,
                payload: &payload,
            };
            send(wire, session, session.attachment.vlans.has_service_tag(), &packet.emit());
        }
    }
}
