//! Host network configuration of a node: static routes and interface settings.

use ipnet::IpNet;
use std::net::IpAddr;

/// A static route.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StaticRoute {
    /// Destination network.
    pub destination: IpNet,
    /// Next hop.
    pub gateway: IpAddr,
    /// Kernel route metric; the lowest wins.
    pub metric: u32,
    /// Linux interface name; `None` selects the interface that reaches the gateway.
    pub interface: Option<String>,
    /// Kernel routing table.
    pub table: u32,
}

impl StaticRoute {
    /// The default routing table: `main` in `/etc/iproute2/rt_tables`.
    pub const MAIN: u32 = 254;
    /// The metric that the kernel gives an IPv6 route without one.
    pub const DEFAULT_METRIC6: u32 = 1024;
}

/// The configured settings of one interface on one node. Unset values are left unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LinkSettings {
    /// Linux interface name.
    pub name: String,
    /// Parent and tag, if Tandem creates this interface as a VLAN device.
    pub vlan: Option<VlanLink>,
    /// Addresses with the prefix length of their network.
    pub addresses: Vec<IpNet>,
    /// MTU in bytes.
    pub mtu: Option<u32>,
    /// Administrative state.
    pub up: Option<bool>,
}

/// A VLAN device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VlanLink {
    /// Parent interface.
    pub parent: String,
    /// IEEE 802.1Q VLAN ID.
    pub id: u16,
}

impl crate::Pool {
    /// Returns its IPv4 networks and its IPv6 ranges.
    pub fn ip_networks(&self) -> impl Iterator<Item = IpNet> {
        let ipv6 = self.ipv6.iter().flat_map(|ipv6| ipv6.networks());
        self.networks().map(IpNet::from).chain(ipv6.map(IpNet::from))
    }
}

impl From<crate::Ipv4Net> for IpNet {
    fn from(net: crate::Ipv4Net) -> Self {
        Self::new_assert(net.address().into(), net.prefix_len())
    }
}

impl From<crate::Ipv6Net> for IpNet {
    fn from(net: crate::Ipv6Net) -> Self {
        Self::new_assert(net.address().into(), net.prefix_len())
    }
}
