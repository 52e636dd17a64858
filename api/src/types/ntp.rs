//! NTP in the AiFw dialect.

use super::config::{Network, TimeConfig, TimeSourceConfig};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// NTP status of the responding node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TimeStatus {
    /// Name of the responding node.
    pub node: String,
    /// Whether chrony is running.
    pub running: bool,
    /// Version of chrony; empty if the Debian package is not installed.
    pub version: String,
    /// Number of enabled sources.
    pub sources_count: usize,
    /// Whether the clock is synchronised.
    pub synchronised: bool,
    /// NTP stratum; absent while unsynchronised.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stratum: Option<u8>,
    /// The selected source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reference: Option<String>,
    /// Clock offset in milliseconds; positive if the host's clock is ahead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset_ms: Option<f64>,
    /// Reason why the service is not running or is degraded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// NTP settings for all data nodes. Absent fields are unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TimeSettings {
    /// Run chrony on every data node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Adjust the system clocks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock_discipline: Option<bool>,
    /// At startup, step the clock if its offset exceeds this many milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock_step_threshold_ms: Option<u32>,
    /// After startup, ignore offsets above this many milliseconds unless they persist.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock_panic_threshold_ms: Option<u32>,
    /// Serve NTP to subscribers on their gateway addresses, and to cluster nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ntp_enabled: Option<bool>,
    /// Maximum responses per second per client; 0 is unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ntp_rate_limit: Option<u32>,
    /// Number of responses that a client may get in a burst before the rate limit applies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ntp_rate_burst: Option<u8>,
    /// Additional client networks.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>)]
    pub allowed: Option<Vec<Network>>,
    /// Stratum at which to serve the local clock while no source is reachable. With 0, clients are served as
    /// unsynchronised.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local_stratum: Option<u8>,
}

impl From<&TimeConfig> for TimeSettings {
    fn from(config: &TimeConfig) -> Self {
        Self {
            enabled: Some(config.enabled),
            clock_discipline: Some(config.clock_discipline),
            clock_step_threshold_ms: Some(config.clock_step_threshold_ms),
            clock_panic_threshold_ms: Some(config.clock_panic_threshold_ms),
            ntp_enabled: Some(config.ntp_enabled),
            ntp_rate_limit: Some(config.ntp_rate_limit),
            ntp_rate_burst: Some(config.ntp_rate_burst),
            allowed: Some(config.allowed.clone()),
            local_stratum: Some(config.local_stratum),
        }
    }
}

/// An upstream NTP server.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TimeSource {
    /// Its key in `time.sources` of the configuration.
    pub id: String,
    /// Host name or IP address.
    #[schema(example = "ntp.example.net")]
    pub address: String,
    /// Whether the server is authenticated with NTS.
    pub nts: bool,
    /// Minimum polling interval, as log2 of seconds.
    pub min_poll: u8,
    /// Maximum polling interval, as log2 of seconds.
    pub max_poll: u8,
    /// Whether the source is used.
    pub enabled: bool,
    /// State on the responding node: `selected`, `combined`, `spare`, `wrong`, `unstable` or `silent`; absent if the
    /// node does not poll it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "selected")]
    pub state: Option<String>,
    /// Stratum of the source, once it has responded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stratum: Option<u8>,
    /// Last measured offset in milliseconds; positive if the host's clock was ahead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset_ms: Option<f64>,
}

impl TimeSource {
    /// Creates an entry from the configuration, without runtime state.
    #[must_use]
    pub fn new(id: &str, config: &TimeSourceConfig) -> Self {
        let TimeSourceConfig { address, nts, min_poll, max_poll, enabled } = config.clone();
        let id = id.to_owned();
        Self {
            id,
            address,
            nts,
            min_poll,
            max_poll,
            enabled,
            state: None,
            stratum: None,
            offset_ms: None,
        }
    }
}

/// The upstream NTP servers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TimeSourceList {
    /// Entries, sorted by ID.
    pub sources: Vec<TimeSource>,
    /// Number of entries.
    pub count: usize,
}
