//! Import of an OPNsense or pfSense configuration.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// A `config.xml`, and how to import it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct OpnsenseRequest {
    /// The file: at most 15 MiB, and 32 elements deep.
    pub xml: String,
    /// Our interface for each of theirs. By default `wan` is `core` and `lan` is `access`. An empty name skips its rules.
    pub interface_map: BTreeMap<String, String>,
    /// Roll the import back after five minutes unless it is confirmed.
    pub commit_confirm: bool,
    /// Also take the host name, as `system.name`, and the time zone.
    pub import_system_settings: bool,
}

impl OpnsenseRequest {
    /// Maximum size of the file.
    pub const XML_BYTES_MAX: usize = 15 << 20;
}

impl Default for OpnsenseRequest {
    fn default() -> Self {
        Self {
            xml: String::new(),
            interface_map: BTreeMap::new(),
            commit_confirm: true,
            import_system_settings: false,
        }
    }
}

/// Numbers of objects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OpnsenseCounts {
    /// Filter rules.
    pub rules: usize,
    /// Aliases.
    pub aliases: usize,
    /// Port forwards.
    pub nat_port_forwards: usize,
    /// Outbound NAT rules.
    pub nat_outbound: usize,
    /// One-to-one NAT rules.
    pub nat_one_to_one: usize,
    /// Static routes.
    pub static_routes: usize,
}

/// The settings that an import takes from a file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OpnsenseImport {
    /// `opnsense` or `pfsense`.
    pub kind: String,
    /// The firewall's host name.
    pub hostname: String,
    /// Its interfaces, each with ours; empty if it has none.
    pub interfaces: BTreeMap<String, String>,
    /// The objects that are taken.
    pub counts: OpnsenseCounts,
    /// The values that are set, by their path in the configuration.
    #[schema(value_type = Object)]
    pub changes: BTreeMap<String, serde_json::Value>,
    /// Everything that is not taken, each with the reason.
    pub skipped: Vec<String>,
    /// The configuration's version before the import.
    pub pre_import_version: u64,
    /// Whether the import must be confirmed.
    pub commit_confirm_started: bool,
}
