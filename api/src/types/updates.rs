//! Packages and power of the machine below a node.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The packages of a machine, by the lists that it has fetched last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UpdateStatus {
    /// The node that answered.
    pub node: String,
    /// Distribution.
    pub os_version: String,
    /// When this API had the lists fetched last, in seconds since 1970.
    pub last_check: Option<u64>,
    /// Packages that have a newer version, besides Tandem: each with both versions.
    #[schema(example = json!(["openssl 3.0.16-1 -> 3.0.17-1"]))]
    pub pending_packages: Vec<String>,
    /// Whether a kernel was installed since the machine started, or a package has asked for a reboot.
    pub needs_reboot: bool,
    /// Whether lists are being fetched.
    pub checking: bool,
    /// Whether packages are being installed.
    pub installing: bool,
}

/// The versions of Tandem on a machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProductStatus {
    /// The node that answered.
    pub node: String,
    /// That of this process.
    pub running_version: String,
    /// That of the package; absent where none is installed.
    pub current_version: Option<String>,
    /// The one that apt would install.
    pub latest_version: Option<String>,
    /// The one that this API has replaced last.
    pub backup_version: Option<String>,
    /// Whether the program was replaced since this process began.
    pub restart_pending: bool,
}

/// Something that the machine did for the API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MachineJob {
    /// When it ended, in seconds since 1970.
    pub at: u64,
    /// What it was.
    #[schema(example = "install")]
    pub action: String,
    /// Whether it was done.
    pub is_done: bool,
    /// What came of it.
    pub details: String,
}

/// The last 100 of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MachineJobList {
    /// The node that answered.
    pub node: String,
    /// The newest first.
    pub jobs: Vec<MachineJob>,
    /// How many.
    pub count: usize,
}

/// What came of an order to a machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MachineOrder {
    /// The node that answered.
    pub node: String,
    /// `false` for one that takes more than 20 seconds and goes on: the history tells of its end.
    pub is_over: bool,
}

/// How a node is taken out of service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PowerRequest {
    /// Also when subscribers lose their service by it, or the cluster its majority.
    pub force: bool,
}

/// The SSH server of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SshSettings {
    /// Whether it runs, and starts with the machine.
    pub enabled: bool,
    /// Its port.
    #[schema(minimum = 1)]
    pub port: u16,
    /// Whether passwords let people in, besides keys.
    pub password_auth: bool,
    /// Whether root may log in. That is by key alone, unless the machine's own settings allow more.
    pub permit_root_login: bool,
}

/// Where a machine shows how it starts, and asks for a login.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ConsoleKind {
    /// On its screen.
    Video,
    /// On its first serial port.
    Serial,
    /// On both.
    Dual,
}

/// The console of a machine from its next start on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ConsoleSettings {
    /// Where it is.
    pub kind: ConsoleKind,
    /// Speed of the serial port: 9600, 19200, 38400, 57600 or 115200.
    pub baud: u32,
}

/// The name servers that a machine is to ask.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NameServersRequest {
    /// One to three addresses.
    #[schema(value_type = Vec<String>, min_items = 1, max_items = 3)]
    pub servers: Vec<std::net::IpAddr>,
}
