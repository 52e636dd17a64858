//! Alerts, rules and statistics of the intrusion detection.

use super::config::IdsAction;
pub use super::config::RuleHeader;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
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

/// Gives an alert a verdict.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ClassifyRequest {
    /// The verdict.
    pub classification: Classification,
    /// The reason, in at most 1,000 bytes.
    #[serde(default)]
    pub notes: Option<String>,
}

/// Selects alerts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct AlertQuery {
    /// Only this severity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub severity: Option<u8>,
    /// Only this source address.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[param(value_type = Option<String>)]
    pub src_ip: Option<IpAddr>,
    /// Only this rule.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signature_id: Option<u32>,
    /// Only this subscriber.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subscriber: Option<String>,
    /// Only those that an operator has seen, or has not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acknowledged: Option<bool>,
    /// Only this verdict.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[param(inline)]
    pub classification: Option<Classification>,
    /// Only those that have a verdict, or have none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reviewed: Option<bool>,
    /// Maximum number of alerts; default 50.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
    /// Number of alerts to skip.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset: Option<usize>,
}

/// A page of alerts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AlertList {
    /// Number of matching alerts on all pages.
    pub total: usize,
    /// The alerts, newest first.
    pub alerts: Vec<IdsAlert>,
}

/// The size of the stored alerts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AlertBuffer {
    /// Their number.
    pub alerts_total: usize,
    /// Their size in bytes.
    pub bytes: u64,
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

/// A node's latest download of a rule set. Times are Unix seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RulesetDownload {
    /// The URL. Responses have only its scheme and host.
    pub url: String,
    /// Time of the attempt.
    pub attempted_at: u64,
    /// Time of the latest success.
    pub updated_at: Option<u64>,
    /// Number of rules in that file.
    pub rules: usize,
    /// Why the attempt failed. The earlier file stays in use.
    pub error: Option<String>,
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

/// The state of the intrusion detection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IdsStats {
    /// The counters of each data node that responds.
    pub nodes: BTreeMap<String, IdsEngine>,
    /// Number of stored alerts.
    pub alerts_total: usize,
    /// Their numbers by severity.
    pub severity_counts: Vec<(String, u64)>,
    /// The ten most frequent rules.
    pub top_signatures: Vec<(String, u64)>,
    /// The ten most frequent sources.
    pub top_sources: Vec<(String, u64)>,
}

/// One request to the language model.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AiLogEntry {
    /// The alert's ID.
    pub alert_id: String,
    /// Its rule's signature ID.
    pub signature_id: u32,
    /// Its rule's message.
    pub signature_msg: String,
    /// The provider's name.
    pub provider: String,
    /// The model's name.
    pub model: String,
    /// The start of the data that was sent.
    pub prompt_preview: String,
    /// The start of the model's response.
    pub response: String,
    /// Why the request failed; absent if the model responded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The verdict; absent if the response had none.
    pub classification: Option<Classification>,
    /// Duration of the request.
    pub duration_ms: u64,
    /// Its time in Unix seconds.
    pub at: u64,
}

/// The latest 100 requests to the language model.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AiLog {
    /// The requests, newest first.
    pub entries: Vec<AiLogEntry>,
}

/// The result of an analysis.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AiAnalysis {
    /// Number of alerts that got a verdict.
    pub classified: usize,
}

/// Selects a provider to try.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AiTestRequest {
    /// Its name; the active one if absent.
    pub provider: Option<String>,
    /// An endpoint to try instead of the provider's. The stored API key is not sent to it.
    pub endpoint: Option<String>,
    /// An API key to try.
    #[schema(value_type = Option<String>, format = Password)]
    pub api_key: Option<model::Secret>,
}

/// The models of a provider.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AiModels {
    /// The endpoint that responded.
    pub endpoint: String,
    /// The models' names.
    pub models: Vec<String>,
}
