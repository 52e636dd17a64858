//! Responses of the PureNAS dialect, in the formats that its clients expect.

use super::policy::{IpoeSubscriber, WaitingSource};
use serde::ser::SerializeSeq as _;
use serde::{Deserialize, Serialize, Serializer};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// One subscriber of `getall`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PureNasSubscriber {
    /// IP address.
    pub ip: String,
    /// `ACTIVE` if its traffic is forwarded, otherwise `INACTIVE`.
    #[schema(example = "ACTIVE")]
    pub state: String,
    /// MAC address, if known.
    pub mac: Option<String>,
    /// Download rate: `100 Mbit`, `512 Kbit` or `unlimited`.
    #[schema(example = "100 Mbit")]
    pub ratedown: String,
    /// Upload rate, in the same format.
    #[schema(example = "50 Mbit")]
    pub rateup: String,
    /// Packets from the subscriber; `null` if it has no rate limit.
    pub hits: Option<u64>,
    /// `R` if it has been seen or has a lease, followed by `S` if a MAC address is bound, as with every lease.
    pub flag: String,
}

/// All subscribers by address. An empty table is `[]`, as PureNAS clients expect.
#[derive(Clone, Debug, Default, PartialEq, Eq, ToSchema)]
pub struct PureNasSubscribers(pub BTreeMap<String, PureNasSubscriber>);

impl Serialize for PureNasSubscribers {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.0.is_empty() {
            return serializer.serialize_seq(Some(0))?.end();
        }
        self.0.serialize(serializer)
    }
}

/// Result of an action: `== … ==`, or `Error: …` with `success` false.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PureNasOutput {
    /// Whether the action succeeded.
    pub success: bool,
    /// Result message.
    #[schema(example = "== Added 172.16.0.4 to allowed_clients set ==")]
    pub output: String,
    /// Why the action failed; absent if it succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// A rejected request: a missing key or an invalid argument.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PureNasError {
    /// Error message.
    #[schema(example = "Invalid API key")]
    pub error: String,
}

/// An unknown host awaiting authorisation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PureNasWaiting {
    /// IP address.
    pub ip: String,
    /// MAC address; empty if unknown.
    pub mac: String,
}

/// Unknown hosts awaiting authorisation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PureNasWaitingList {
    /// Always true.
    pub success: bool,
    /// The hosts.
    pub waitauth: Vec<PureNasWaiting>,
}

/// The CPU of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CpuInfo {
    /// CPU model.
    pub name: String,
    /// Number of logical CPUs.
    pub cores: u32,
}

/// The memory of a node, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MemoryInfo {
    /// Total memory.
    pub total: u64,
    /// Available memory.
    pub free: u64,
    /// Total minus available memory.
    pub used: u64,
    /// Used memory in percent.
    pub used_percent: f64,
    /// Available memory in percent.
    pub free_percent: f64,
}

/// Uptime of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UptimeInfo {
    /// Total uptime in seconds.
    pub seconds: u64,
    /// Whole days.
    pub days: u64,
    /// Remaining whole hours.
    pub hours: u64,
    /// Remaining whole minutes.
    pub minutes: u64,
}

/// Load averages; 100 percent is one runnable task per CPU.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct LoadInfo {
    /// Over one minute.
    pub la1: f64,
    /// Over 5 minutes.
    pub la5: f64,
    /// Over 15 minutes.
    pub la15: f64,
    /// Same as `load_percent1`.
    pub load_percent: f64,
    /// Over one minute, in percent.
    pub load_percent1: f64,
    /// Over 5 minutes, in percent.
    pub load_percent5: f64,
    /// Over 15 minutes, in percent.
    pub load_percent15: f64,
    /// Mean of the three.
    pub load_avg_percent: f64,
}

/// The host of the responding node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct HostInfo {
    /// Operating system.
    #[schema(example = "Linux")]
    pub os: String,
    /// Kernel release.
    pub os_release: String,
    /// Name and version of the distribution.
    pub os_full_release: String,
    /// Name of the host.
    pub hostname: String,
    /// Architecture.
    #[schema(example = "x86_64")]
    pub machine_arch: String,
    /// Always empty: there is no PHP. Clients expect the key.
    pub php_version: String,
    /// CPU.
    pub cpu: CpuInfo,
    /// Memory.
    pub memory: MemoryInfo,
    /// Uptime.
    pub uptime: UptimeInfo,
    /// Load.
    pub load: LoadInfo,
}

/// Formats a rate in whole megabits from 1 Mbit/s up, otherwise in kilobits.
fn rate(bps: u64) -> String {
    match bps {
        0 => "unlimited".to_owned(),
        1..1_000_000 => format!("{} Kbit", bps / 1000),
        _ => format!("{} Mbit", bps / 1_000_000),
    }
}

impl From<&IpoeSubscriber> for PureNasSubscriber {
    fn from(subscriber: &IpoeSubscriber) -> Self {
        let seen = if subscriber.interface.is_some() { "R" } else { "" };
        let bound = if subscriber.bound_mac.is_some() { "S" } else { "" };
        let is_shaped = subscriber.rate_down != 0 || subscriber.rate_up != 0;
        Self {
            ip: subscriber.ip_address.to_string(),
            state: if subscriber.allowed { "ACTIVE" } else { "INACTIVE" }.to_owned(),
            mac: subscriber.mac_address.map(|mac| mac.to_string()),
            ratedown: rate(subscriber.rate_down),
            rateup: rate(subscriber.rate_up),
            hits: if is_shaped { Some(subscriber.packets_in) } else { None },
            flag: format!("{seen}{bound}"),
        }
    }
}

impl From<&WaitingSource> for PureNasWaiting {
    fn from(source: &WaitingSource) -> Self {
        Self { ip: source.ip_address.to_string(), mac: source.mac_address.to_string() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_use_the_purenas_format() {
        for (bps, want) in [
            (0, "unlimited"),
            (64_000, "64 Kbit"),
            (999_999, "999 Kbit"),
            (1_000_000, "1 Mbit"),
            (1_900_000, "1 Mbit"),
            (100_000_000, "100 Mbit"),
        ] {
            assert_eq!(rate(bps), want);
        }
    }

    #[test]
    fn an_empty_table_is_an_empty_list() {
        let empty = serde_json::to_string(&PureNasSubscribers::default()).unwrap();
        assert_eq!(empty, "[]");
    }
}
