//! The state of a managed service on one node.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Status of a managed service on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServiceInfo {
    /// Its configuration section. `frr` has none, because the host runs it.
    #[schema(example = "time")]
    pub name: String,
    /// The program.
    #[schema(example = "chronyd")]
    pub program: String,
    /// Debian package that provides the program.
    #[schema(example = "chrony")]
    pub package: String,
    /// Whether the package is installed.
    pub installed: bool,
    /// Program version; empty if not installed.
    #[schema(example = "4.3")]
    pub version: String,
    /// Whether the service is enabled in the configuration.
    pub enabled: bool,
    /// Whether the service is running.
    pub running: bool,
    /// Number of restarts after a crash since `bngd` started.
    pub restarts: u64,
    /// Reason why the service is not running or is degraded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// Returns how to install a program that is in this Debian package, or in none.
#[must_use]
pub fn install_advice(package: &str) -> String {
    if package.is_empty() {
        "put its makers' build in /usr/local/bin".to_owned()
    } else {
        format!("install the Debian package {package}")
    }
}
