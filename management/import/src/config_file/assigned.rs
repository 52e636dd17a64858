//! The pool of a PPP server whose subscribers all get their addresses from RADIUS or their customer records.

use super::pools::whole;
use super::site::Site;
use ipnet::Ipv4Net;
use model::Ipv4Range;
use model::private_block;
use std::net::Ipv4Addr;

pub(super) const POOL_NAME: &str = "assigned";

/// Returns the network that is guessed from the server's own address.
pub(super) fn network(gateway: Ipv4Addr) -> Ipv4Net {
    // A pool is routed and announced, and the provider may own few of the public addresses around its gateway.
    let prefix_len = if private_block(gateway).is_some() { 24 } else { 30 };
    Ipv4Net::new_assert(gateway, prefix_len).trunc()
}

/// Returns the range of a pool around the server's own address. The old gateway needs none, but a session here takes
/// its gateway and DNS servers from a pool even if its address lies outside. `None` if the file's other pools have
/// `taken` some of those addresses.
pub(super) fn range(site: &mut Site, taken: &[Ipv4Range], gateway: Ipv4Addr) -> Option<Ipv4Range> {
    let network = network(gateway);
    if taken.iter().any(|range| range.overlaps(whole(network))) {
        return None;
    }
    site.has_only_assigned_addresses = true;
    site.note_access(format!(
        "The PPP server has no pool, but every login needs one. The pool {POOL_NAME} has {network}, around the server's own \
         address. RADIUS may assign addresses outside it. Correct its range if other hosts use that network."
    ));
    Some(Ipv4Range { first: network.hosts().next()?, last: network.hosts().next_back()? })
}
