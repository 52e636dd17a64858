//! Alerts, rules and statistics of the intrusion detection.

pub use super::config::RuleHeader;
use serde::{Deserialize, Serialize};
pub use status::ids::{Classification, IdsAlert, IdsEngine, IdsRule, IdsRuleList, RuleQuery};
use std::collections::BTreeMap;
use std::net::IpAddr;
use utoipa::{IntoParams, ToSchema};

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
