//! The results of the port probes and of the check of the routes.

use model::{NodeId, PortId};
use port_probe::Evidence;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// The latest results of the port probes and the route check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProbeResults {
    /// The evidence of each access port that is probed.
    pub ports: BTreeMap<PortId, Evidence>,
    /// The access ports on which another data node has ever replied.
    pub once_confirmed: BTreeSet<PortId>,
    /// The other nodes that have replied in the last round, and said that they are active.
    pub active_peers: BTreeSet<NodeId>,
    /// The core interface, if neither another data node nor the core router answers on it.
    pub silent_core: Option<String>,
    /// Whether the core port is congested, or was a moment ago. A test packet that is lost there proves nothing.
    pub is_core_congested: bool,
    /// The access ports that lack a VLAN with sessions.
    pub lacking_vlans: BTreeSet<PortId>,
    /// Whether the core router has answered for a while, or has not for a while. `None` in between.
    pub has_router: Option<bool>,
    /// A host firewall or a silent IPv6 router.
    pub forwarding_fault: Option<String>,
    /// Whether every RADIUS authentication server has failed its test.
    pub lacks_radius: bool,
    /// Whether the core router has ever returned a test packet, so that it does not filter them all.
    pub router_returns_probes: bool,
    /// This node's IPv4 addresses on a shared core.
    pub core_addresses: Vec<Ipv4Addr>,
    /// The routes to the Internet.
    pub routes: Routes,
}

/// The router of the IPv4 default route on a shared core.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NextHop {
    /// Its address.
    pub router: Ipv4Addr,
    /// This node's address in its network.
    pub own: Ipv4Addr,
}

/// The state of the routes to the Internet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Routes {
    /// Whether a pool needs an IPv4 route, and there is none.
    pub lacks_ipv4: bool,
    /// Whether a pool needs an IPv6 route, and there is none.
    pub lacks_ipv6: bool,
    /// The core router.
    pub next_hop: Option<NextHop>,
}
