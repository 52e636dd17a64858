//! CGNAT pools and port blocks.

use crate::{Ipv4Range, UnixMs};
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;

/// CGNAT settings of a pool: port-block allocation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NatPool {
    /// Public addresses.
    pub public: Ipv4Range,
    /// Ports per block. A block starts at a multiple of this value, at 1024 or above.
    pub ports_per_block: u16,
    /// Number of further blocks that a session may get when it runs out of ports.
    #[serde(default)]
    pub extra_blocks: u8,
}

impl NatPool {
    /// Whether two pools divide the same addresses into the same blocks, so that they can share them.
    #[must_use]
    pub fn has_blocks_of(&self, other: &Self) -> bool {
        (self.public, self.ports_per_block) == (other.public, other.ports_per_block)
    }
}

/// A CGNAT port block: the public address and port range of one private address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NatBlock {
    /// Public address.
    pub public: Ipv4Addr,
    /// First port.
    pub first_port: u16,
    /// Last port.
    pub last_port: u16,
}

impl NatBlock {
    /// Whether the block is on this address and has this port. `None` matches any port.
    #[must_use]
    pub fn contains(self, public: Ipv4Addr, port: Option<u16>) -> bool {
        self.public == public
            && port.is_none_or(|port| (self.first_port..=self.last_port).contains(&port))
    }
}

/// A further port block, with the public address and size of the session's first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExtraBlock {
    /// The block.
    pub block: NatBlock,
    /// When the session got it.
    pub since: UnixMs,
}

impl ExtraBlock {
    /// The most that a session can have.
    pub const MAX: u8 = 3;
}
