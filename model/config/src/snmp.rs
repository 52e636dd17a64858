//! SNMP agent and traps.

use super::is_default;
use super::problems::Problems;
use crate::{Address, FieldError, Network, Section};
use ipnet::IpNet;
use model::{Permission, Secret};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[Section {
    level: 13,
    // It lets other hosts read the node's state without a login.
    permissions: &[Permission::SettingsWrite],
    errors: |config, _| config.snmp.errors(),
    ..Section::new("snmp")
}];

/// The enterprise number for documentation (RFC 5612).
const DOCUMENTATION_ENTERPRISE: u32 = 32473;
/// Longest username (RFC 3414 §2.4).
const USERNAME_BYTES_MAX: usize = 32;
const NOT_A_COMMUNITY: &str = "must be printable ASCII without spaces, quotes and backslashes";

/// Read-only SNMP and traps, by snmpd on UDP port 161 of each data node's management address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SnmpConfig {
    /// Run the agent.
    pub enabled: bool,
    /// The addresses and networks that may send requests.
    #[schema(value_type = Vec<String>, format = "network", max_items = 64, example = json!(["192.0.2.0/28"]))]
    pub allowed: Vec<Network>,
    /// Community for SNMPv2c. Without one, only SNMPv3 is answered.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, min_length = 1, max_length = 64)]
    pub community: Option<Secret>,
    /// SNMPv3 users by name; at most 8.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub users: BTreeMap<String, SnmpUserConfig>,
    /// Trap receivers by name; at most 8.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub receivers: BTreeMap<String, SnmpReceiverConfig>,
    /// The value of `sysContact`.
    #[schema(max_length = 255)]
    pub contact: String,
    /// The value of `sysLocation`.
    #[schema(max_length = 255)]
    pub location: String,
    /// The IANA enterprise number of Tandem's MIB. The default is the one for documentation (RFC 5612).
    #[schema(minimum = 1, maximum = 2_147_483_647)]
    pub enterprise: u32,
}

impl Default for SnmpConfig {
    fn default() -> Self {
        Self {
            enabled: false,
            allowed: Vec::new(),
            community: None,
            users: BTreeMap::new(),
            receivers: BTreeMap::new(),
            contact: String::new(),
            location: String::new(),
            enterprise: DOCUMENTATION_ENTERPRISE,
        }
    }
}

/// An SNMPv3 user. Its messages must be both authenticated and encrypted (authPriv).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SnmpUserConfig {
    /// Password for authentication with SHA-256.
    #[schema(value_type = String, format = Password, min_length = 8, max_length = 128)]
    pub auth_password: Secret,
    /// Password for encryption with AES-128.
    #[schema(value_type = String, format = Password, min_length = 8, max_length = 128)]
    pub privacy_password: Secret,
}

/// A server that receives traps. It needs either `community` or `user`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SnmpReceiverConfig {
    /// IP address.
    #[schema(value_type = String, example = "192.0.2.5")]
    pub address: Address,
    /// UDP port; default 162.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(minimum = 1, maximum = 65_535)]
    pub port: Option<u16>,
    /// Send SNMPv2c traps with this community.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, min_length = 1, max_length = 64)]
    pub community: Option<Secret>,
    /// Send SNMPv3 traps as this entry of `snmp.users`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
}

impl SnmpReceiverConfig {
    /// Returns its socket address. `None` only in an unvalidated configuration.
    #[must_use]
    pub fn socket(&self) -> Option<SocketAddr> {
        Some(SocketAddr::new(self.address.unicast()?, self.port.unwrap_or(162)))
    }
}

/// Whether a community can stand between double quotes in snmpd.conf.
fn is_community(secret: &Secret) -> bool {
    secret.expose().chars().all(|c| c.is_ascii_graphic() && !"\"'\\".contains(c))
}

impl SnmpConfig {
    /// The agent's UDP port.
    pub const PORT: u16 = 161;

    /// Returns the networks that may send requests.
    #[must_use]
    pub fn allowed_networks(&self) -> BTreeSet<IpNet> {
        self.allowed.iter().filter_map(Network::get).collect()
    }

    /// Returns all validation errors, each with its path. The limits in the `schema` attributes have already been
    /// checked.
    ///
    /// Networks, communities, names and texts are written into `snmpd.conf`, where a line break or a quote could add a
    /// directive.
    pub(super) fn errors(&self) -> Vec<FieldError> {
        let mut problems = Problems::new("snmp");
        // A node that only sends traps needs neither a credential nor a list of clients.
        if self.enabled && self.receivers.is_empty() {
            let has_credential = self.community.is_some() || !self.users.is_empty();
            let why = "needs a community, a user or a receiver";
            problems.require(has_credential, &["enabled"], why);
            let why = "must list the addresses that may send requests";
            problems.require(!self.allowed.is_empty(), &["allowed"], why);
        }
        for network in &self.allowed {
            let why = format!("has {:?}, which is not an IP address or network", network.as_str());
            problems.require(network.get().is_some(), &["allowed"], &why);
        }
        if let Some(community) = &self.community {
            problems.require(is_community(community), &["community"], NOT_A_COMMUNITY);
        }
        for (key, text) in [("contact", &self.contact), ("location", &self.location)] {
            // The text goes into a line of snmpd.conf, where '#' starts a comment. The schema's limit counts
            // characters, so the bytes are counted here.
            let is_one_line = text.len() <= 255 && !text.contains(char::is_control);
            if !is_one_line || text.trim().starts_with('#') {
                let why = "must be one line of at most 255 bytes that does not start with '#'";
                problems.reject(&[key], why);
            }
        }

        // `names` checks the syntax of a map's keys, and that the map has at most this many entries.
        problems.names("users", &self.users, 8);
        for name in self.users.keys() {
            let why = format!("is longer than {USERNAME_BYTES_MAX} characters");
            problems.require(name.len() <= USERNAME_BYTES_MAX, &["users", name], &why);
        }

        problems.names("receivers", &self.receivers, 8);
        for (name, receiver) in &self.receivers {
            // `community` selects SNMPv2c traps and `user` selects SNMPv3 traps, so a receiver needs exactly one of
            // them.
            let SnmpReceiverConfig { community, user, .. } = receiver;
            let mut require =
                |is_valid, key, why| problems.require(is_valid, &["receivers", name, key], why);
            require(receiver.socket().is_some(), "address", "is not a unicast IP address");
            if let Some(community) = community {
                require(is_community(community), "community", NOT_A_COMMUNITY);
            }
            require(
                community.is_some() != user.is_some(),
                "user",
                "or community must be set, not both",
            );
            if let Some(user) = user {
                require(self.users.contains_key(user), "user", "is not in snmp.users");
            }
        }
        problems.into_errors()
    }
}

#[cfg(test)]
mod tests {
    use super::super::problems::error_paths;
    use serde_json::json;

    #[test]
    fn snmp_settings_that_are_incomplete_or_could_add_a_line_are_refused() {
        let user = json!({ "auth_password": "any \"text\"\n", "privacy_password": "12345678" });
        let receiver = |more: &str, value: &str| json!({ "receivers": { "a": { "address": "::1", more: value } } });
        for (settings, want) in [
            (json!({ "enabled": true, "allowed": ["::1"], "users": { "noc": user } }), None),
            (receiver("community", "tr#ap"), None),
            (json!({ "enabled": true, "allowed": ["192.0.2.1"] }), Some("enabled")),
            (json!({ "enabled": true, "community": "c" }), Some("allowed")),
            (json!({ "allowed": ["192.0.2.1\nrwcommunity x"] }), Some("allowed")),
            (json!({ "community": "" }), Some("community")),
            (json!({ "community": "a\" default" }), Some("community")),
            (json!({ "location": "a\nextend x /bin/sh" }), Some("location")),
            (json!({ "contact": "é".repeat(200) }), Some("contact")),
            (json!({ "users": { "a b": user } }), Some("users.")),
            (json!({ "users": { "a".repeat(33): user } }), Some("users.")),
            (receiver("community", "a\\"), Some("receivers.a.community")),
            (receiver("user", "nobody"), Some("receivers.a.user")),
            (receiver("address", "192.0.2.5"), Some("receivers.a.user")),
        ] {
            let paths = error_paths(&json!({ "snmp": settings }));
            assert_eq!(paths.len(), usize::from(want.is_some()), "{settings}: {paths:?}");
            let start = format!("snmp.{}", want.unwrap_or_default());
            assert!(paths.iter().all(|path| path.starts_with(&start)), "{settings}: {paths:?}");
        }
    }
}
