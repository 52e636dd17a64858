//! Selects the addresses that the Raft transport uses. The caller knows which paths work.

use super::Store;
use crate::net::{AdditionalAddresses, NetworkPath};
use model::NodeId;
use std::collections::BTreeMap;

impl Store {
    /// Listens at this node's additional addresses too, for connections from those of the other members.
    pub fn set_additional_addresses(&self, addresses: AdditionalAddresses) {
        self.inner.peers.additional.send_replace(addresses);
    }

    /// Sends Raft messages, forwarded proposals and requests for these members over an additional path. All others are
    /// reached at their cluster address.
    pub fn set_paths(&self, paths: BTreeMap<NodeId, NetworkPath>) {
        self.inner.peers.set_paths(paths);
    }
}
