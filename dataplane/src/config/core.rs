//! The interfaces towards the core.

use ipnet::IpNet;
use model::GroupId;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// How a node is attached to the core.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Core {
    /// Not at all.
    #[default]
    None,
    /// By one interface on a segment that all data nodes share. The router sends to a group's virtual MAC address.
    Shared(String),
    /// By links of its own. A routing protocol tells the routers which node is active.
    Routed(Vec<String>),
}

impl Core {
    /// Maximum number of interfaces: `CORE_PORTS_MAX` of `bpf/settings.h`.
    pub const INTERFACES_MAX: usize = 8;
    /// Bytes that the relay adds to a packet.
    pub const RELAY_BYTES: u16 = 20;

    /// Returns the names of the interfaces.
    pub fn interfaces(&self) -> impl Iterator<Item = &str> + Clone {
        let names: &[String] = match self {
            Self::None => &[],
            Self::Shared(name) => std::slice::from_ref(name),
            Self::Routed(names) => names,
        };
        names.iter().map(String::as_str)
    }

    /// Returns whether an interface is one of them.
    #[must_use]
    pub fn has(&self, interface: &str) -> bool {
        self.interfaces().any(|name| name == interface)
    }

    /// Returns the interface on a shared segment.
    #[must_use]
    pub fn shared(&self) -> Option<&str> {
        match self {
            Self::Shared(name) => Some(name),
            Self::None | Self::Routed(_) => None,
        }
    }

    /// Returns the interface if there is exactly one.
    #[must_use]
    pub fn only(&self) -> Option<&str> {
        if self.interfaces().count() == 1 { self.interfaces().next() } else { None }
    }

    /// Returns whether the core is routed.
    #[must_use]
    pub fn is_routed(&self) -> bool {
        matches!(self, Self::Routed(_))
    }
}

/// The groups' networks and relay tunnels on a routed core.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoutedGroups {
    /// The networks that the core routes to each group.
    pub networks: BTreeMap<IpNet, GroupId>,
    /// For each group, the tunnel for packets that arrive while this node is not active for it.
    pub relays: BTreeMap<GroupId, Relay>,
}

/// The endpoints of a relay tunnel. Both are additional addresses of members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Relay {
    /// This node.
    pub source: Ipv4Addr,
    /// The active node, or the standby that would take over from this one.
    pub peer: Ipv4Addr,
}
