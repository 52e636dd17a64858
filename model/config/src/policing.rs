//! Limits that keep one access line from harming the others.

use crate::Section;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[Section { level: 9, ..Section::new("policing") }];

/// Limits on the control frames that reach the daemon. PADI, DHCP DISCOVER, DHCPv6, ARP and neighbour discovery each
/// have these rates; other PPPoE, PPP and DHCP frames have eight times as much.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PolicingConfig {
    /// Frames per second from one session, or from one MAC address without a session; 0 is unlimited. Bursts of ten
    /// times this number are allowed.
    #[schema(maximum = 100_000)]
    pub per_host: u32,
    /// Frames per second from all hosts without a session on one port and VLAN; 0 is unlimited. Each successful login
    /// allows further frames, so the login rate is not limited.
    #[schema(maximum = 100_000)]
    pub per_line: u32,
    /// Frames that the hosts without a session on one port and VLAN may send at once.
    #[schema(minimum = 16, maximum = 100_000)]
    pub line_burst: u32,
}

impl Default for PolicingConfig {
    fn default() -> Self {
        Self { per_host: 20, per_line: 200, line_burst: 8192 }
    }
}

/// Limits on the leases of one access line. They never affect existing leases or clients with a fixed address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LeaseLimits {
    /// Maximum leases per port and VLAN; unlimited if absent. Untagged and routed clients are exempt.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 10_000)]
    pub per_vlan: Option<u16>,
    /// Maximum leases per circuit ID (option 82) on one port and VLAN. If absent, 1 where the circuit ID is the RADIUS
    /// login (`radius.dhcp circuit-id`), and otherwise unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 10_000)]
    pub per_circuit: Option<u16>,
    /// Number of a group's last free addresses that a VLAN with 64 leases or more does not get; 0 disables the reserve.
    /// If absent, 1/32 of the group's addresses and at most 256.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 65_535)]
    pub reserve: Option<u16>,
}
