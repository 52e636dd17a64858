//! Network interfaces and VLAN devices of a node, in the AiFw dialect.

use super::network::VlanInterface;
use serde::{Deserialize, Serialize};
pub use status::interface::{
    InterfaceDetail, InterfaceDetailList, InterfaceRole, InterfaceSettings, InterfaceStats,
    XdpStatus,
};
use utoipa::{IntoParams, ToSchema};

/// Selects the node whose interfaces are addressed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct NodeQuery {
    /// Node name; default: the responding node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
}

/// Updates an interface. Absent or `null` fields are unchanged; an empty string clears a value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct InterfaceRequest {
    /// Node name, unless the query gives one; default: the responding node.
    pub node: Option<String>,
    /// Ignored: the name is taken from the path.
    pub name: Option<String>,
    /// `static`, or `none` to remove the IPv4 address. `dhcp` is accepted only if the host already runs a DHCP client.
    #[schema(example = "static")]
    pub ipv4_mode: Option<String>,
    /// IPv4 address with the prefix length of its network.
    #[schema(example = "192.0.2.5/24")]
    pub ipv4_address: Option<String>,
    /// IPv4 next hop of the node's default route.
    pub gateway: Option<String>,
    /// IPv6 address with the prefix length of its network.
    #[schema(example = "2001:db8::5/64")]
    pub ipv6_address: Option<String>,
    /// MTU in bytes.
    #[schema(minimum = 1280, maximum = 65_535)]
    pub mtu: Option<u32>,
    /// Whether the interface is administratively up.
    pub enabled: Option<bool>,
    /// Free-text description.
    #[schema(max_length = 255)]
    pub description: Option<String>,
}

/// Sets the role of an interface.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RoleRequest {
    /// `management`, `cluster`, `upstream` or `other`. `access` and `core` are set in `bngd.toml`.
    #[schema(example = "upstream")]
    pub role: String,
}

/// A configured VLAN device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VlanDevice {
    /// Linux interface name.
    #[schema(example = "eth2.100")]
    pub id: String,
    /// Node name.
    pub node: String,
    /// VLAN ID.
    pub vlan_id: u16,
    /// Parent interface.
    #[schema(example = "eth2")]
    pub parent: String,
    /// `static` or `none`.
    pub ipv4_mode: String,
    /// First IPv4 address with prefix length.
    pub ipv4_address: Option<String>,
    /// First IPv6 address with prefix length.
    pub ipv6_address: Option<String>,
    /// MTU in bytes; that of the parent interface if absent.
    pub mtu: Option<u32>,
    /// Whether the interface is administratively up.
    pub enabled: bool,
    /// Free-text description.
    pub description: String,
    /// Whether the device exists in the kernel; reported only by its own node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub installed: Option<bool>,
}

/// Creates or updates a VLAN device. Absent fields are unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct VlanRequest {
    /// VLAN ID.
    #[schema(minimum = 1, maximum = 4094)]
    pub vlan_id: u16,
    /// Parent interface.
    #[schema(example = "eth2")]
    pub parent: String,
    /// `static` or `none`.
    #[serde(default)]
    pub ipv4_mode: Option<String>,
    /// IPv4 address with the prefix length of its network.
    #[serde(default)]
    #[schema(example = "192.0.2.5/24")]
    pub ipv4_address: Option<String>,
    /// IPv6 address with the prefix length of its network.
    #[serde(default)]
    pub ipv6_address: Option<String>,
    /// MTU in bytes.
    #[serde(default)]
    #[schema(minimum = 1280, maximum = 65_535)]
    pub mtu: Option<u32>,
    /// Whether the interface is administratively up.
    #[serde(default)]
    pub enabled: Option<bool>,
    /// Free-text description.
    #[serde(default)]
    #[schema(max_length = 255)]
    pub description: Option<String>,
}

impl VlanRequest {
    /// Returns the request's interface settings.
    #[must_use]
    pub fn settings(self) -> InterfaceRequest {
        InterfaceRequest {
            ipv4_mode: self.ipv4_mode,
            ipv4_address: self.ipv4_address,
            ipv6_address: self.ipv6_address,
            mtu: self.mtu,
            enabled: self.enabled,
            description: self.description,
            ..InterfaceRequest::default()
        }
    }
}

/// A VLAN device of a node, or VLAN tags that subscribers use without a device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub enum Vlan {
    /// A device, which can be changed and removed.
    Device(VlanDevice),
    /// Tags in use on an access port.
    Tags(VlanTags),
}

/// Tags in use on an access port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VlanTags {
    /// Port and tags, as in `name`.
    #[schema(example = "port1.200.20")]
    pub id: String,
    /// Usage of these tags.
    #[serde(flatten)]
    pub line: VlanInterface,
}

/// VLAN devices sorted by name, followed by subscriber VLANs sorted by port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VlanTable {
    /// The VLANs.
    pub vlans: Vec<Vlan>,
    /// Number of entries.
    pub count: usize,
}

/// Roles of a node's interfaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InterfaceRoleList {
    /// Roles, sorted by interface index.
    pub roles: Vec<InterfaceRole>,
    /// Number of entries.
    pub count: usize,
}
