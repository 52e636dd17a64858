//! Firewall statistics: rule hit counters, logged packets and conntrack table usage.

use serde::{Deserialize, Serialize};
pub use status::firewall::{LoggedPacket, LoggedQuery};
use std::collections::BTreeMap;
use utoipa::ToSchema;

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
