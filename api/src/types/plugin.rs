//! The state of the built-in plugins.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// A plugin.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Plugin {
    /// Its name, which is its key in the section `plugins`.
    pub name: String,
    /// A description of its function.
    pub description: String,
    /// Whether it runs.
    pub enabled: bool,
    /// Its other settings, with secrets masked.
    #[schema(value_type = Object)]
    pub settings: Value,
}

/// All plugins.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PluginList {
    /// The plugins.
    pub plugins: Vec<Plugin>,
}

/// Enables or disables a plugin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PluginToggle {
    /// Its name.
    pub name: String,
    /// Whether it is to run.
    pub enabled: bool,
}

/// Changes a plugin's settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PluginSettings {
    /// The settings to change.
    #[schema(value_type = Object)]
    pub settings: serde_json::Map<String, Value>,
}

/// A line of a plugin's log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PluginLogEntry {
    /// Its time in Unix seconds.
    pub at: u64,
    /// The text.
    pub message: String,
}

/// A plugin's log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PluginLog {
    /// The responding node. Webhook requests are logged on the Raft leader.
    pub node: String,
    /// The lines, oldest first.
    pub entries: Vec<PluginLogEntry>,
}
