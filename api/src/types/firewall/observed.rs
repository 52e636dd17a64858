//! Firewall statistics: rule hit counters, logged packets and conntrack table usage.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use utoipa::{IntoParams, ToSchema};

/// Hit counters of a rule, summed over all data nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RuleHit {
    /// Matched packets. For an accepted flow, only the first packet is counted.
    pub packets: u64,
    /// Matched bytes.
    pub bytes: u64,
}

/// Hit counters of all filter or all NAT rules. A node resets a counter when it reprograms the rule or a neighbouring
/// one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RuleHitList {
    /// Counters by rule ID. Rules that are not in any kernel, such as disabled ones, are absent.
    pub hits: BTreeMap<String, RuleHit>,
    /// Data nodes that did not respond; their counts are missing.
    pub silent: Vec<String>,
}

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

/// Logged packets of all data nodes, the newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LoggedList {
    /// The packets.
    pub packets: Vec<LoggedPacket>,
    /// Number of entries.
    pub count: usize,
}

/// Size and usage of the conntrack table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StateTable {
    /// `firewall.max_states`; null if each node sizes the table by its memory.
    pub configured_max_states: Option<u32>,
    /// Table size in the responding node's kernel; null while conntrack is not in use.
    pub live_max_states: Option<u64>,
    /// Current number of entries.
    pub current_states: u64,
}

/// Sets the size of the conntrack table on all data nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StateTableRequest {
    /// Maximum number of connections; null sizes the table by each node's memory.
    #[schema(minimum = 1000, maximum = 16_777_216)]
    pub max_states: Option<u32>,
}
