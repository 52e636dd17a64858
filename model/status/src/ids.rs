//! The alerts, rules and state of intrusion detection.

use config::IdsAction;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use utoipa::{IntoParams, ToSchema};

/// A packet that matched a rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IdsAlert {
    /// Unique ID. Later alerts have higher ones.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub id: String,
    /// Its time in Unix seconds.
    pub at: u64,
    /// The node that saw it.
    pub node: String,
    /// The rule's signature ID.
    pub signature_id: u32,
    /// The rule's message.
    pub signature_msg: String,
    /// The rule's priority, from 1 (critical) to 4 (information).
    pub severity: u8,
    /// The rule's action.
    pub action: IdsAction,
    /// The packet's source. A subscriber behind CGNAT has its private address.
    #[schema(value_type = String)]
    pub src_ip: IpAddr,
    /// Its source port.
    pub src_port: Option<u16>,
    /// Its destination.
    #[schema(value_type = String)]
    pub dst_ip: IpAddr,
    /// Its destination port.
    pub dst_port: Option<u16>,
    /// Its IP protocol.
    pub protocol: String,
    /// The username of the subscriber at either end, or else its MAC address.
    pub subscriber: Option<String>,
    /// Whether the source is genuine: a subscriber, or the peer of an established TCP connection. No other is banned.
    pub is_source_verified: bool,
    /// The start of the payload, with dots for unprintable bytes.
    pub payload_excerpt: String,
    /// Whether an operator has seen it.
    pub acknowledged: bool,
    /// The verdict of an operator or a language model.
    pub classification: Classification,
    /// The reason for the verdict.
    pub analyst_notes: Option<String>,
}

/// A verdict on an alert.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Classification {
    /// There is none yet.
    #[default]
    Unreviewed,
    /// It is a real attack.
    Confirmed,
    /// It is harmless.
    FalsePositive,
    /// It needs a closer look.
    Investigating,
}

impl Classification {
    /// All verdicts, with their names in the API.
    pub const ALL: [(Self, &'static str); 4] = [
        (Self::Unreviewed, "unreviewed"),
        (Self::Confirmed, "confirmed"),
        (Self::FalsePositive, "false_positive"),
        (Self::Investigating, "investigating"),
    ];

    /// Returns its name in the API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        Self::ALL[self as usize].1
    }
}

/// A rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IdsRule {
    /// Its signature ID.
    pub sid: u32,
    /// Its rule set.
    pub ruleset_id: String,
    /// Its message.
    pub msg: String,
    /// The whole rule.
    pub rule_text: String,
    /// Whether it raises alerts.
    pub enabled: bool,
    /// The action that replaces its own.
    pub action_override: Option<IdsAction>,
    /// Number of stored alerts that it has raised.
    pub hit_count: u64,
    /// Time of the latest one, in Unix seconds.
    pub last_hit: Option<u64>,
}

/// Selects rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct RuleQuery {
    /// Only this rule set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ruleset_id: Option<String>,
    /// Only this signature ID.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sid: Option<u32>,
    /// If true, only the rules that raise alerts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Only rules that contain this text, ignoring case.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub q: Option<String>,
    /// Maximum number of rules; default 50.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
    /// Number of rules to skip.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset: Option<usize>,
}

/// A page of rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IdsRuleList {
    /// Number of matching rules on all pages.
    pub total: usize,
    /// The rules.
    pub rules: Vec<IdsRule>,
}

/// Suricata's counters on one node, since it started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IdsEngine {
    /// Whether Suricata is running and has loaded its rules.
    pub running: bool,
    /// Seconds since its start.
    pub uptime_s: u64,
    /// Number of loaded rules.
    pub loaded_rules: u64,
    /// Number of rules that it could not load.
    pub failed_rules: u64,
    /// Number of inspected packets.
    pub packets: u64,
    /// Number of open flows.
    pub flows: u64,
    /// Memory for TCP reassembly, in bytes.
    pub reassembly_bytes: u64,
    /// Alerts that were not stored: repetitions, those beyond the rate limit, and those without a quorum.
    pub alerts_skipped: u64,
}
