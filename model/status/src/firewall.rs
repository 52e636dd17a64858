//! The packets that firewall rules have logged.

use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use utoipa::{IntoParams, ToSchema};

/// Firewall log query.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct LoggedQuery {
    /// Maximum number of entries, 1 to 1000; default 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<u32>,
}

impl LoggedQuery {
    /// Default page size.
    pub const LIMIT_DEFAULT: u32 = 100;
    /// Maximum limit: the number of packets that a node retains.
    pub const LIMIT_MAX: u32 = 1000;
}

/// A packet logged by a firewall rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LoggedPacket {
    /// Time of the match (Unix milliseconds).
    pub at_ms: u64,
    /// Node that logged the packet.
    pub node: String,
    /// Rule ID.
    pub rule: String,
    /// `block` or `pass`.
    #[schema(example = "block")]
    pub action: String,
    /// Ingress interface.
    pub interface: String,
    /// `tcp`, `udp`, `icmp`, `icmp6`, or a number.
    pub protocol: String,
    /// Source address; for CGNAT subscribers, the private one.
    #[schema(value_type = String)]
    pub src_addr: IpAddr,
    /// Source port; 0 if the protocol has no ports.
    pub src_port: u16,
    /// Destination address.
    #[schema(value_type = String)]
    pub dst_addr: IpAddr,
    /// Destination port; 0 if the protocol has no ports.
    pub dst_port: u16,
}

/// Returns the common name of an IP protocol, or its number as text.
#[must_use]
pub fn protocol_name(number: u8) -> String {
    let name = match number {
        1 => "icmp",
        6 => "tcp",
        17 => "udp",
        47 => "gre",
        50 => "esp",
        58 => "icmp6",
        132 => "sctp",
        other => return other.to_string(),
    };
    name.to_owned()
}
