//! A node's network interfaces.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An interface with its settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InterfaceDetail {
    /// Basic interface data.
    #[serde(flatten)]
    pub interface: Interface,
    /// Network mask of the first IPv4 address.
    #[schema(example = "255.255.255.0")]
    pub netmask: Option<String>,
    /// Source of the first IPv4 address: `static`, `dhcp` or `none`.
    #[schema(example = "static")]
    pub ipv4_mode: String,
    /// Next hop of the default route via this interface.
    pub gateway: Option<String>,
    /// Whether it is a VLAN device.
    pub is_vlan: bool,
    /// VLAN ID.
    pub vlan_id: Option<u16>,
    /// Parent interface.
    pub vlan_parent: Option<String>,
    /// Free-text description.
    #[serde(default)]
    pub description: String,
    /// How the XDP programs run on it; absent if they do not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub xdp: Option<XdpStatus>,
}

/// How the XDP programs run on an access or core port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct XdpStatus {
    /// `native` (in the driver) or `generic`.
    #[schema(example = "native")]
    pub mode: String,
    /// Why the port has this mode.
    pub reason: String,
    /// Number of CPUs across which PPPoE and QinQ sessions are spread; null if the receiving CPU handles them.
    pub cpus: Option<usize>,
}

/// All interfaces of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InterfaceDetailList {
    /// Node name.
    pub node: String,
    /// Interfaces, sorted by index.
    pub interfaces: Vec<InterfaceDetail>,
    /// Number of entries.
    pub count: usize,
}

/// An interface with its traffic counters since it was created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InterfaceStats {
    /// Node name.
    pub node: String,
    /// The interface with its counters.
    #[serde(flatten)]
    pub interface: Interface,
}

/// Effective settings of an interface: the configured values, or the host's where none are configured.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InterfaceSettings {
    /// Node name.
    pub node: String,
    /// Linux interface name.
    pub name: String,
    /// `static`, `dhcp` or `none`.
    pub ipv4_mode: String,
    /// First IPv4 address with prefix length.
    pub ipv4_address: Option<String>,
    /// Next hop of the default route via this interface.
    pub gateway: Option<String>,
    /// First IPv6 address with prefix length.
    pub ipv6_address: Option<String>,
    /// MTU in bytes.
    pub mtu: u32,
    /// Whether the interface is administratively up.
    pub enabled: bool,
    /// Free-text description.
    pub description: String,
}

/// The role of an interface.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InterfaceRole {
    /// Node name.
    pub node: String,
    /// Linux interface name.
    pub name: String,
    /// `access` or `core` as set in the node's `bngd.toml`; otherwise `management`, `cluster`, `upstream` or `other`.
    #[schema(example = "access")]
    pub role: String,
}

impl InterfaceDetail {
    /// Returns the interface's traffic counters.
    #[must_use]
    pub fn stats(self, node: String) -> InterfaceStats {
        InterfaceStats { node, interface: self.interface }
    }

    /// Returns the interface's role.
    #[must_use]
    pub fn role(self, node: String) -> InterfaceRole {
        InterfaceRole { node, name: self.interface.name, role: self.interface.role }
    }

    /// Returns the interface's current settings on the host.
    #[must_use]
    pub fn settings(self, node: String) -> InterfaceSettings {
        InterfaceSettings {
            node,
            name: self.interface.name,
            ipv4_mode: self.ipv4_mode,
            ipv4_address: self.interface.ipv4,
            gateway: self.gateway,
            ipv6_address: self.interface.ipv6,
            mtu: self.interface.mtu,
            enabled: self.interface.status != "disabled",
            description: self.description,
        }
    }
}

/// An interface of the responding node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Interface {
    /// Linux interface name.
    pub name: String,
    /// Kernel interface index.
    pub index: u32,
    /// `access` or `core` as set in the node's `bngd.toml`; otherwise `management`, `cluster`, `upstream` or `other`.
    #[schema(example = "access")]
    pub role: String,
    /// Port number of an access interface, the same on every node. If groups share the interface, the first of its port
    /// numbers.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub port: Option<u16>,
    /// Redundancy group of an access interface; comma-separated if several share it by VLAN.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub group: Option<String>,
    /// `up` with carrier, `down` without, `disabled` if administratively down.
    #[schema(example = "up")]
    pub status: String,
    /// MAC address.
    pub mac: Option<String>,
    /// MTU in bytes.
    pub mtu: u32,
    /// First IPv4 address with prefix length.
    pub ipv4: Option<String>,
    /// First IPv6 address with prefix length.
    pub ipv6: Option<String>,
    /// All addresses with prefix length.
    pub addresses: Vec<String>,
    /// Bytes received since the interface was created.
    pub bytes_in: u64,
    /// Bytes sent.
    pub bytes_out: u64,
    /// Packets received.
    pub packets_in: u64,
    /// Packets sent.
    pub packets_out: u64,
    /// Receive errors.
    pub errors_in: u64,
    /// Transmit errors.
    pub errors_out: u64,
}
