//! What the packet filter has seen: hits of rules, packets that they logged, and how full the table of connections is.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use utoipa::{IntoParams, ToSchema};

/// What a rule has matched on all data nodes together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RuleHit {
    /// Packets. Of a flow that passes, a rule sees the first one.
    pub packets: u64,
    /// Their octets.
    pub bytes: u64,
}

/// What the rules of one kind have matched. A node counts from when it was last told a rule or those near it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RuleHitList {
    /// By id; a rule that is in no kernel, as one that is off, is absent.
    pub hits: BTreeMap<String, RuleHit>,
    /// Data nodes that did not answer, whose packets are missing.
    pub silent: Vec<String>,
}

/// How many logged packets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct LoggedQuery {
    /// At most so many, 1 to 1000; 100 when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<u32>,
}

impl LoggedQuery {
    /// The limit when the caller names none.
    pub const LIMIT_DEFAULT: u32 = 100;
    /// As many as a node keeps.
    pub const LIMIT_MAX: u32 = 1000;
}

/// A packet that a rule has logged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LoggedPacket {
    /// When, in milliseconds since 1970.
    pub at_ms: u64,
    /// The node whose kernel has seen it.
    pub node: String,
    /// Id of the rule.
    pub rule: String,
    /// `block` or `pass`.
    #[schema(example = "block")]
    pub action: String,
    /// Where it came in.
    pub interface: String,
    /// `tcp`, `udp`, `icmp`, `icmp6`, or a number.
    pub protocol: String,
    /// Its sender; a subscriber behind NAT by its private address.
    #[schema(value_type = String)]
    pub src_addr: IpAddr,
    /// 0 without ports.
    pub src_port: u16,
    /// Whom it was for.
    #[schema(value_type = String)]
    pub dst_addr: IpAddr,
    /// 0 without ports.
    pub dst_port: u16,
}

/// Logged packets of all data nodes, the newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LoggedList {
    /// The packets.
    pub packets: Vec<LoggedPacket>,
    /// How many stand here.
    pub count: usize,
}

/// The table of connections that the kernel keeps track of for rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StateTable {
    /// `firewall.max_states`; null while the memory of each node decides.
    pub configured_max_states: Option<u32>,
    /// What the kernel of the node that answers takes; null while it keeps track of nothing.
    pub live_max_states: Option<u64>,
    /// What it has now.
    pub current_states: u64,
}

/// Another size of that table, on all data nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StateTableRequest {
    /// The most connections; null lets the memory decide.
    #[schema(minimum = 1000, maximum = 16_777_216)]
    pub max_states: Option<u32>,
}
