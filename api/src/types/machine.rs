//! Host information and settings: host name, time zone and banners.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The host that a node runs on. Unavailable values are empty or 0.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MachineInfo {
    /// Name of the responding node.
    pub node: String,
    /// Host name without domain.
    pub hostname: String,
    /// Domain.
    pub domain: String,
    /// Distribution.
    #[schema(example = "Debian GNU/Linux 13 (trixie)")]
    pub os_version: String,
    /// Release of the kernel.
    pub kernel: String,
    /// Time zone of the host; the API itself uses UTC.
    #[schema(example = "Europe/Vienna")]
    pub timezone: String,
    /// Host uptime in seconds.
    pub uptime_secs: u64,
    /// Load average over 1, 5 and 15 minutes.
    pub load_avg: [f64; 3],
    /// CPU model.
    pub cpu_model: String,
    /// Number of CPU cores.
    pub cpu_count: u32,
    /// CPU usage over the last second, in percent.
    pub cpu_usage_pct: f64,
    /// Total memory in bytes.
    pub mem_total_bytes: u64,
    /// Used memory in bytes.
    pub mem_used_bytes: u64,
    /// Available memory in bytes.
    pub mem_free_bytes: u64,
    /// Size in bytes of the file system that holds the node's data.
    pub disk_total_bytes: u64,
    /// Used space in bytes.
    pub disk_used_bytes: u64,
    /// Space available to the daemon, in bytes.
    pub disk_free_bytes: u64,
    /// Temperature of each kernel sensor, in degrees Celsius.
    pub temperatures_c: Vec<f64>,
}

/// Host and site identification.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GeneralSettings {
    /// Name of the responding node.
    pub node: String,
    /// Host name.
    pub hostname: String,
    /// Domain of the host.
    pub domain: String,
    /// Time zone of the host.
    pub timezone: String,
    /// Name of the site, `system.name` of the configuration: the same on all nodes.
    pub name: String,
    /// Physical location (`system.location`).
    pub location: String,
    /// Contact (`system.contact`).
    pub contact: String,
}

/// Updates the site identification, and the host name and time zone of the responding node's host.
///
/// The domain is read-only: the current value may be sent back, any other is rejected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct GeneralRequest {
    /// Node that the host settings are meant for. Any other node rejects them.
    pub node: Option<String>,
    /// Host name.
    #[schema(max_length = 63)]
    pub hostname: Option<String>,
    /// Must match the host's domain.
    pub domain: Option<String>,
    /// Time zone of the host, from `GET /api/v1/system/timezones`.
    #[schema(example = "Europe/Vienna")]
    pub timezone: Option<String>,
    /// Name of the site.
    #[schema(max_length = 63)]
    pub name: Option<String>,
    /// Physical location.
    #[schema(max_length = 255)]
    pub location: Option<String>,
    /// Contact person or address.
    #[schema(max_length = 255)]
    pub contact: Option<String>,
}

/// Changes to apply to a node's host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MachineChange {
    /// New host name.
    pub hostname: Option<String>,
    /// New time zone.
    pub timezone: Option<String>,
    /// New message of the day; an empty string removes the one that Tandem set.
    pub motd: Option<String>,
}

impl MachineChange {
    /// Returns whether there is nothing to change.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Login banner and message of the day.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Banner {
    /// Shown before a login, `system.banner` of the configuration: the same on all nodes.
    pub login_banner: String,
    /// Shown after a shell login on this node's host: the message set through the API, or else `/etc/motd`.
    pub motd: String,
}

/// Updates the login banner and the message of the day.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BannerRequest {
    /// Shown before a login.
    #[schema(max_length = 4096)]
    pub login_banner: Option<String>,
    /// Shown after a shell login on the responding node's host; an empty string removes it.
    #[schema(max_length = 65_536)]
    pub motd: Option<String>,
}

/// Result of a settings change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SettingsChanged {
    /// Always true: invalid changes get an error response.
    pub ok: bool,
    /// Whether the host must reboot.
    pub requires_reboot: bool,
    /// Whether a daemon must restart.
    pub requires_service_restart: bool,
    /// Optional warning.
    pub warning: Option<String>,
    /// Configuration version that contains the change.
    pub version: u64,
}

/// Time zones available on this host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TimezoneList {
    /// Time zone names.
    pub timezones: Vec<String>,
    /// Number of entries.
    pub count: usize,
}
