//! Carries a DHCPv6 lease over to the successor of a disconnected IPoE session.

use super::{Holding, lease_of, remaining_s};
use crate::access::engine::{Pending, Wire};
use model::{Ipv6Use, Session};
use raft_store::{LeaseIpv6, SessionOp, State};

/// Proposes the client's remaining DHCPv6 lease for the successor session.
pub(in crate::access) fn transfer_lease(
    wire: &mut Wire,
    previous: &Session,
    session: &Session,
    state: &State,
) {
    let Some(lease) = lease_of(previous) else { return };
    // Only the bindings that the successor was assigned again are carried over.
    let ipv6 = session.ipv6.as_deref();
    let assigned = [Ipv6Use::Address, Ipv6Use::Delegated].map(|purpose| ipv6?.get(purpose));
    let Holding { address, prefix } = lease.holding;
    let address = address.filter(|held| assigned.contains(&Some(held.net)));
    let prefix = prefix.filter(|held| assigned.contains(&Some(held.net)));
    if address.is_none() && prefix.is_none() {
        return;
    }

    let until = previous.ipv6.as_ref().and_then(|ipv6| ipv6.lease.as_ref()).map(|l| l.expires_at);
    if let Some(until) = until
        && until > state.time()
    {
        let lease_s = remaining_s(until, state.time());
        let lease =
            LeaseIpv6 { session: session.id, duid: lease.key.client_id, address, prefix, lease_s };
        wire.propose(Pending::Nothing, SessionOp::Ipv6Lease(lease));
    }
}
