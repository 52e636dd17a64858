//! The history with which the live dashboards start.

use crate::Section;
use model::{Permission, Secret};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] =
    &[Section { level: 9, permissions: &[Permission::SettingsWrite], ..Section::new("dashboard") }];

/// The per-second history with which the WebSocket starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DashboardConfig {
    /// Its length in seconds.
    #[schema(minimum = 60, maximum = 1800)]
    pub history_s: u32,
    /// Whether each node also keeps its history in Valkey or Redis, so that it survives a restart.
    pub valkey_enabled: bool,
    /// The server, and optionally a database number.
    #[schema(pattern = "^redis://[A-Za-z0-9.:\\[\\]-]+(/[0-9]*)?$", max_length = 255)]
    pub valkey_url: String,
    /// The server's password.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, min_length = 1, max_length = 255)]
    pub valkey_password: Option<Secret>,
}

impl Default for DashboardConfig {
    fn default() -> Self {
        Self {
            history_s: 600,
            valkey_enabled: false,
            valkey_url: "redis://127.0.0.1:6379".to_owned(),
            valkey_password: None,
        }
    }
}
