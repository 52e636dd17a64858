//! DHCPv6 Reconfigure, sent when a pool's settings change.

use super::{Ipv6Access, lease_of, send};
use crate::access::engine::Wire;
use crate::access::renewal_requests::{RenewalRequests, waker};
use dhcp::v6::wire::{CLIENT_PORT, SERVER_PORT};
use ether::Udp6;
use model::{PoolIpv6, Tick};
use raft_store::State;
use std::net::Ipv6Addr;

/// Reconfigure state. Keeps each client's link-local address, and each pool's IPv6 settings and lease time.
pub(in crate::access) type Reconfigure = RenewalRequests<Ipv6Addr, (Option<Box<PoolIpv6>>, u32)>;

impl Ipv6Access {
    /// Takes over the previous engine's state and schedules renewals for pools that changed.
    pub(in crate::access) fn set_renewals(
        &mut self,
        mut renewals: Reconfigure,
        state: &State,
        now: Tick,
    ) {
        for pool in state.pools() {
            let sessions = state
                .sessions_of(pool.group)
                .map(|session| &**session)
                .filter(|session| session.ipv6.as_ref().is_some_and(|ipv6| ipv6.pool == pool.name));
            renewals.update_pool(pool, (pool.ipv6.clone(), pool.lease_s), sessions, now);
        }
        self.renewals = renewals;
    }

    /// Sends Reconfigure to the next batch of clients.
    pub(super) fn send_due_renewals(&mut self, wire: &mut Wire, state: &State, now: Tick) {
        for id in self.renewals.due(now) {
            let Some(session) = state.session(id) else { continue };
            let Some(dst) = self.renewals.contact(session) else { continue };
            let Some(lease) = lease_of(session) else { continue };
            let mac = session.attachment.mac;
            let duid = &lease.key.client_id;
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
