//! The built-in plugins, which act on the cluster's events and bans.

use super::is_default;
use super::problems::{NOT_SECURE, Problems, is_secure_url};
use crate::{FieldError, Section};
use model::{Ipv4Net, Permission, Secret};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[Section {
    level: 9,
    permissions: &[Permission::PluginsWrite],
    errors: |config, _| config.plugins.errors(),
    ..Section::new("plugins")
}];

/// The built-in plugins.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PluginsConfig {
    /// Keeps the latest events in each node's memory.
    #[serde(skip_serializing_if = "is_default")]
    pub logging: LoggingPluginConfig,
    /// Keeps a list of networks banned.
    #[serde(skip_serializing_if = "is_default")]
    pub ip_reputation: ReputationPluginConfig,
    /// Posts events to a URL.
    #[serde(skip_serializing_if = "is_default")]
    pub webhook: WebhookPluginConfig,
}

/// Keeps the latest sessions, bans and intrusion alerts in each node's memory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LoggingPluginConfig {
    /// Whether it runs.
    pub enabled: bool,
    /// Number of events to keep.
    #[schema(minimum = 1, maximum = 10_000)]
    pub max_entries: u32,
}

impl Default for LoggingPluginConfig {
    fn default() -> Self {
        Self { enabled: false, max_entries: 1000 }
    }
}

/// Keeps a list of networks banned, and lifts those bans when it is disabled.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ReputationPluginConfig {
    /// Whether it runs.
    pub enabled: bool,
    /// IPv4 addresses and networks.
    #[schema(max_items = 2000)]
    pub blocklist: Vec<String>,
}

/// Posts events to a URL, without a guarantee of delivery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct WebhookPluginConfig {
    /// Whether it runs.
    pub enabled: bool,
    /// The URL. It is a secret, since many services put a token in it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, min_length = 1, max_length = 1024)]
    pub url: Option<Secret>,
    /// Post bans and intrusion alerts.
    pub notify_on_block: bool,
    /// Post the start and end of sessions.
    pub notify_on_connection: bool,
}

impl Default for WebhookPluginConfig {
    fn default() -> Self {
        Self { enabled: false, url: None, notify_on_block: true, notify_on_connection: false }
    }
}

impl PluginsConfig {
    pub(super) fn errors(&self) -> Vec<FieldError> {
        let mut problems = Problems::new("plugins");
        for text in &self.ip_reputation.blocklist {
            let is_valid = text.parse::<Ipv4Net>().is_ok_and(|net| net.prefix_len() >= 8);
            let why = format!("{text:?} is not an IPv4 address, or a network of at most /8");
            problems.require(is_valid, &["ip_reputation", "blocklist"], &why);
        }
        let is_url_valid = match &self.webhook.url {
            Some(url) => is_secure_url(url.expose()),
            None => !self.webhook.enabled,
        };
        problems.require(is_url_valid, &["webhook", "url"], NOT_SECURE);
        problems.into_errors()
    }
}
