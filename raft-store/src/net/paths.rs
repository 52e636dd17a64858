//! Additional member addresses, and the network paths between them.
//!
//! The Raft membership holds one address for each member, its cluster address. A member may listen on the same ports at
//! additional addresses. Those are not replicated, and never affect who counts towards a quorum.

use model::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// A path to another member: the addresses at its two ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NetworkPath {
    /// This node's address.
    pub local: IpAddr,
    /// The other member's address.
    pub remote: IpAddr,
}

/// The addresses that members have besides their cluster address, as this node knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdditionalAddresses {
    /// This node's addresses.
    pub own: Vec<IpAddr>,
    /// The other members that have any, with their addresses in order of preference.
    pub peers: BTreeMap<NodeId, Vec<IpAddr>>,
}

impl AdditionalAddresses {
    /// Returns whether `address` belongs to another member. Only those may connect to an additional address, which
    /// can be public.
    #[must_use]
    pub fn is_peer(&self, address: IpAddr) -> bool {
        self.peers.values().flatten().any(|known| *known == address)
    }

    /// Returns the additional paths to `node`, in order of preference. Each of its addresses is paired with the own
    /// address of the same IP version that shares the longest prefix, and is skipped if there is none.
    pub fn paths_to(&self, node: NodeId) -> impl Iterator<Item = NetworkPath> + '_ {
        self.peers.get(&node).into_iter().flatten().filter_map(|&remote| {
            let own = self.own.iter().filter_map(|&local| Some((distance(local, remote)?, local)));
            own.min().map(|(_, local)| NetworkPath { local, remote })
        })
    }
}

/// Returns a number that is smaller for a longer common prefix; `None` if the IP versions differ.
fn distance(a: IpAddr, b: IpAddr) -> Option<u128> {
    match (a, b) {
        (IpAddr::V4(a), IpAddr::V4(b)) => Some((a.to_bits() ^ b.to_bits()).into()),
        (IpAddr::V6(a), IpAddr::V6(b)) => Some(a.to_bits() ^ b.to_bits()),
        (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => None,
    }
}
