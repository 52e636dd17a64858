//! Host administration: package updates, reboot, SSH and console settings.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Update status of a host, based on its last package list refresh.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UpdateStatus {
    /// Name of the responding node.
    pub node: String,
    /// Distribution.
    pub os_version: String,
    /// Time of the last package list refresh through this API (Unix seconds).
    pub last_check: Option<u64>,
    /// Upgradable packages other than Tandem, each with its current and new version.
    #[schema(example = json!(["openssl 3.0.16-1 -> 3.0.17-1"]))]
    pub pending_packages: Vec<String>,
    /// Whether a kernel was installed since boot, or a package requires a reboot.
    pub needs_reboot: bool,
    /// Whether the package lists are being refreshed.
    pub checking: bool,
    /// Whether packages are being installed.
    pub installing: bool,
}

/// Tandem versions on a host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProductStatus {
    /// Name of the responding node.
    pub node: String,
    /// Version of the running process.
    pub running_version: String,
    /// Version of the installed package; absent if none is installed.
    pub current_version: Option<String>,
    /// Version that apt would install.
    pub latest_version: Option<String>,
    /// Version that the last update through this API replaced.
    pub backup_version: Option<String>,
    /// Whether the binary was replaced after this process started.
    pub restart_pending: bool,
}

/// A job that the host ran for the API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MachineJob {
    /// End time (Unix seconds).
    pub at: u64,
    /// Job type.
    #[schema(example = "install")]
    pub action: String,
    /// Whether the job succeeded.
    pub is_done: bool,
    /// Result details.
    pub details: String,
}

/// The last 100 jobs of a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MachineJobList {
    /// Name of the responding node.
    pub node: String,
    /// Entries, newest first.
    pub jobs: Vec<MachineJob>,
    /// Number of entries.
    pub count: usize,
}

/// Result of starting a job on a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MachineOrder {
    /// Name of the responding node.
    pub node: String,
    /// `false` if the job is still running after 20 seconds. Its result then appears in the job history.
    pub is_over: bool,
}

/// Options for rebooting or shutting down a host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PowerRequest {
    /// Proceed even if subscribers lose service or the cluster loses its quorum.
    pub force: bool,
}

/// SSH server settings of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SshSettings {
    /// Whether the server runs and starts at boot.
    pub enabled: bool,
    /// TCP port.
    #[schema(minimum = 1)]
    pub port: u16,
    /// Whether password authentication is allowed in addition to keys.
    pub password_auth: bool,
    /// Whether root may log in; by key only, unless the host's own settings allow more.
    pub permit_root_login: bool,
}

/// Device for boot messages and the login prompt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ConsoleKind {
    /// The screen.
    Video,
    /// The first serial port.
    Serial,
    /// Both.
    Dual,
}

/// System console of a host; takes effect at the next boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ConsoleSettings {
    /// Console device.
    pub kind: ConsoleKind,
    /// Speed of the serial port: 9600, 19200, 38400, 57600 or 115200.
    pub baud: u32,
}

/// Sets the name servers that a host uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NameServersRequest {
    /// One to three addresses.
    #[schema(value_type = Vec<String>, min_items = 1, max_items = 3)]
    pub servers: Vec<std::net::IpAddr>,
}
