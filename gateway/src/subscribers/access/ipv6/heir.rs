//! What the successor of an IPoE session gets of its DHCPv6 lease.

use super::{Holding, lease_of, left_s};
use crate::subscribers::access::engine::{Pending, Wire};
use dhcp::v6::Held;
use model::{Ipv6Use, Session};
use raft_store::{LeaseIpv6, SessionOp, State};

/// Gives the successor of an IPoE session the DHCPv6 lease that its client still has.
pub(in crate::subscribers::access) fn hand_on(
    wire: &mut Wire,
    former: &Session,
    session: &Session,
    state: &State,
) {
    let Some(lease) = lease_of(former) else { return };
    let has = |held: &Held| {
        let ipv6 = session.ipv6.as_deref();
        let own = [Ipv6Use::Address, Ipv6Use::Delegated].map(|purpose| ipv6?.get(purpose));
        own.contains(&Some(held.net))
    };
    let Holding { address, prefix } = lease.holding;
    let (address, prefix) = (address.filter(has), prefix.filter(has));
    let until = former.ipv6.as_ref().and_then(|ipv6| ipv6.lease.as_ref()).map(|l| l.expires_at);
    if let Some(until) = until.filter(|until| *until > state.time() && address.or(prefix).is_some())
    {
        let (session, duid) = (session.id, lease.key.client_id);
        let lease_s = left_s(until, state.time());
        let lease = LeaseIpv6 { session, duid, address, prefix, lease_s };
        wire.propose(Pending::Nothing, SessionOp::Ipv6Lease(lease));
    }
}
