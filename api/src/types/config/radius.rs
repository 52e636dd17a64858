//! RADIUS configuration: authentication, accounting and CoA.

use crate::types::FieldError;
use model::{ClusterId, Secret};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use utoipa::ToSchema;

/// Maximum number of authentication servers, of accounting servers and of CoA clients.
const SERVERS_MAX: usize = 16;

/// RADIUS for subscribers. Without servers, only local users can log in and no accounting is sent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RadiusConfig {
    /// Authentication order. `local-then-radius` uses RADIUS for unknown usernames; `radius-then-local` falls back to
    /// local users if no server responds.
    #[serde(skip_serializing_if = "super::is_default")]
    pub login: LoginOrder,
    /// RADIUS authentication of DHCP clients. `open` accepts every client; `mac` and `circuit-id` send the MAC address
    /// or the circuit ID of option 82 as username and password.
    #[serde(skip_serializing_if = "super::is_default")]
    pub dhcp: DhcpLogin,
    /// NAS-Identifier, the same on all nodes; the cluster ID if empty.
    #[schema(max_length = 253)]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub nas_identifier: String,
    /// NAS-IP-Address. Use an address that all nodes share, such as a group's core address.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = "192.0.2.1")]
    pub nas_address: Option<String>,
    /// Authentication servers.
    #[serde(skip_serializing_if = "super::is_default")]
    pub authentication: AuthenticationConfig,
    /// Accounting servers.
    #[serde(skip_serializing_if = "super::is_default")]
    pub accounting: AccountingConfig,
    /// CoA and Disconnect-Request (RFC 5176).
    #[serde(skip_serializing_if = "super::is_default")]
    pub coa: CoaConfig,
}

/// Authentication order for subscribers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum LoginOrder {
    /// Local users only.
    #[default]
    Local,
    /// RADIUS only.
    Radius,
    /// Local users first; RADIUS for unknown usernames.
    LocalThenRadius,
    /// RADIUS first; local users if no server responds.
    RadiusThenLocal,
}

/// Identity sent in User-Name and User-Password for DHCP clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DhcpLogin {
    /// No authentication: every client gets an address.
    #[default]
    Open,
    /// The MAC address, such as `02:00:00:00:00:01`.
    Mac,
    /// The Agent Circuit ID of option 82. Clients without one get no address.
    CircuitId,
}

/// RADIUS authentication settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AuthenticationConfig {
    /// Servers by name. They are tried in name order until one responds.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub servers: BTreeMap<String, RadiusServerConfig>,
    /// Initial retransmission timeout in seconds; it doubles with each retransmission.
    #[schema(minimum = 1, maximum = 10)]
    pub timeout_s: u32,
    /// Number of attempts per server before failing over to the next.
    #[schema(minimum = 1, maximum = 10)]
    pub tries: u8,
    /// Probe dead servers with Status-Server (RFC 5997) instead of real logins. All servers must support it.
    #[serde(skip_serializing_if = "super::is_default")]
    pub status_server: bool,
    /// Accept responses without Message-Authenticator, for servers that cannot send it. An on-path attacker can then
    /// forge an Access-Accept (CVE-2024-3596).
    #[serde(skip_serializing_if = "super::is_default")]
    pub unsigned_answers: bool,
}

impl Default for AuthenticationConfig {
    fn default() -> Self {
        let (servers, status_server, unsigned_answers) = (BTreeMap::new(), false, false);
        Self { servers, timeout_s: 2, tries: 2, status_server, unsigned_answers }
    }
}

/// RADIUS accounting settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AccountingConfig {
    /// Servers by name. They are tried in name order until one responds.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub servers: BTreeMap<String, RadiusServerConfig>,
    /// Initial retransmission timeout in seconds; it doubles with each retransmission.
    #[schema(minimum = 1, maximum = 60)]
    pub timeout_s: u32,
    /// Number of attempts per server before failing over to the next.
    #[schema(minimum = 1, maximum = 10)]
    pub tries: u8,
    /// Probe dead servers with Status-Server (RFC 5997). All servers must support it.
    #[serde(skip_serializing_if = "super::is_default")]
    pub status_server: bool,
    /// Seconds between interim updates, unless the Access-Accept sets an interval; 0 disables them.
    #[schema(maximum = 86_400)]
    pub interim_s: u32,
}

impl Default for AccountingConfig {
    fn default() -> Self {
        Self {
            servers: BTreeMap::new(),
            timeout_s: 2,
            tries: 3,
            status_server: false,
            interim_s: 600,
        }
    }
}

/// A RADIUS server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RadiusServerConfig {
    /// IP address.
    #[schema(example = "192.0.2.10")]
    pub address: String,
    /// UDP port; default 1812 for authentication and 1813 for accounting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 65_535)]
    pub port: Option<u16>,
    /// Shared secret.
    #[schema(value_type = String, format = Password, min_length = 8, max_length = 128)]
    pub secret: Secret,
}

/// CoA and Disconnect-Request (RFC 5176). Every data node listens once a sender is configured.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct CoaConfig {
    /// UDP port.
    #[schema(minimum = 1, maximum = 65_535)]
    pub port: u16,
    /// Reject requests without Event-Timestamp, which could otherwise be replayed after five minutes.
    pub require_timestamp: bool,
    /// Clients allowed to send requests, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub senders: BTreeMap<String, CoaSenderConfig>,
}

impl Default for CoaConfig {
    fn default() -> Self {
        Self { port: 3799, require_timestamp: false, senders: BTreeMap::new() }
    }
}

/// A client that may send CoA and Disconnect requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CoaSenderConfig {
    /// IP address.
    #[schema(example = "192.0.2.10")]
    pub address: String,
    /// Shared secret.
    #[schema(value_type = String, format = Password, min_length = 8, max_length = 128)]
    pub secret: Secret,
}

impl RadiusServerConfig {
    /// Returns the server's socket address, with `port` as the default. `None` only in an unvalidated configuration.
    #[must_use]
    pub fn socket(&self, port: u16) -> Option<SocketAddr> {
        Some(SocketAddr::new(host(&self.address)?, self.port.unwrap_or(port)))
    }
}

impl CoaSenderConfig {
    /// Returns the client's source address. `None` only in an unvalidated configuration.
    #[must_use]
    pub fn host(&self) -> Option<IpAddr> {
        host(&self.address)
    }
}

/// Parses a unicast IP address.
fn host(text: &str) -> Option<IpAddr> {
    let address: IpAddr = text.parse().ok()?;
    (!address.is_unspecified() && !address.is_multicast()).then_some(address)
}

impl RadiusConfig {
    /// Returns the NAS-IP-Address.
    #[must_use]
    pub fn nas_address(&self) -> Option<Ipv4Addr> {
        match host(self.nas_address.as_deref()?)? {
            IpAddr::V4(address) => Some(address),
            IpAddr::V6(_) => None,
        }
    }

    /// Returns the NAS-Identifier, which defaults to the cluster ID.
    #[must_use]
    pub fn nas_identifier(&self, cluster: Option<&ClusterId>) -> String {
        if self.nas_identifier.is_empty() {
            cluster.map(|id| id.0.clone()).unwrap_or_default()
        } else {
            self.nas_identifier.clone()
        }
    }

    /// Returns all validation errors, each with its path.
    pub(super) fn errors(&self) -> Vec<FieldError> {
        let mut errors = Vec::new();
        let mut report = |keys: &[&str], message: &str| {
            let keys: Vec<String> =
                ["radius"].iter().chain(keys).map(|key| (*key).to_owned()).collect();
            errors.push(FieldError::new(super::path(&keys), message));
        };
        let uses_radius = self.login != LoginOrder::Local;
        for (key, uses_radius) in [("login", uses_radius), ("dhcp", self.dhcp != DhcpLogin::Open)] {
            if uses_radius && self.authentication.servers.is_empty() {
                report(&[key], "needs a server in radius.authentication.servers");
            }
        }
        if self.nas_address.is_some() && self.nas_address().is_none() {
            report(&["nas_address"], "is not a unicast IPv4 address");
        }
        if self.nas_address.is_none() && !self.accounting.servers.is_empty() {
            let why = "is required with accounting servers: otherwise they see each node as a separate NAS";
            report(&["nas_address"], why);
        }
        let authentication = self.authentication.servers.iter();
        let authentication = authentication.map(|(name, s)| ("authentication", name, &s.address));
        let accounting = self.accounting.servers.iter();
        let accounting = accounting.map(|(name, s)| ("accounting", name, &s.address));
        for (section, name, address) in authentication.chain(accounting) {
            if host(address).is_none() {
                let keys = [section, "servers", name, "address"];
                report(&keys, "is not a unicast IP address");
            }
        }
        for (name, server) in &self.accounting.servers {
            if host(&server.address).is_some_and(|address| address.is_ipv6()) {
                let keys = ["accounting", "servers", name, "address"];
                report(&keys, "must be an IPv4 address, like radius.nas_address");
            }
        }
        for (name, sender) in &self.coa.senders {
            if sender.host().is_none() {
                report(&["coa", "senders", name, "address"], "is not a unicast IP address");
            }
        }
        if (1..60).contains(&self.accounting.interim_s) {
            report(&["accounting", "interim_s"], "must be 0 or at least 60");
        }
        for (keys, count) in [
            (["authentication", "servers"], self.authentication.servers.len()),
            (["accounting", "servers"], self.accounting.servers.len()),
            (["coa", "senders"], self.coa.senders.len()),
        ] {
            if count > SERVERS_MAX {
                report(&keys, "must have at most 16 entries");
            }
        }
        errors
    }
}

#[cfg(test)]
mod tests {
    use crate::types::Configuration;
    use serde_json::{Value, json};

    fn paths(radius: &Value) -> Vec<String> {
        let errors = Configuration::check(&json!({ "radius": radius })).expect_err("is wrong");
        errors.into_iter().map(|error| error.path).collect()
    }

    #[test]
    fn servers_get_the_default_ports() {
        let server = json!({"address": "192.0.2.10", "secret": "shared with it"});
        let radius = json!({
            "login": "radius-then-local",
            "nas_address": "192.0.2.1",
            "authentication": {"servers": {"a": {"address": "2001:db8::1", "port": 7, "secret": "shared with it"}}},
            "accounting": {"servers": {"a": server}},
        });
        let config = Configuration::check(&json!({ "radius": radius })).expect("valid").radius;
        let sockets = [
            config.authentication.servers["a"].socket(1812),
            config.accounting.servers["a"].socket(1813),
        ];
        let want = ["[2001:db8::1]:7", "192.0.2.10:1813"].map(|text| text.parse().ok());
        assert_eq!(sockets, want);
        assert_eq!((config.accounting.interim_s, config.coa.port), (600, 3799));
    }

    #[test]
    fn invalid_settings_are_reported_with_their_paths() {
        let server = |address: &str| json!({"address": address, "secret": "shared with it"});
        assert_eq!(paths(&json!({"login": "radius"})), ["radius.login"]);
        let semantic = json!({
            "nas_address": "2001:db8::1",
            "authentication": {"servers": {"a": server("aaa.example.net")}},
            "accounting": {"servers": {"b.c": server("0.0.0.0")}, "interim_s": 30},
            "coa": {"senders": {"d": server("224.0.0.1")}},
        });
        let want = [
            "radius.nas_address",
            "radius.authentication.servers.a.address",
            "radius.accounting.servers.\"b.c\".address",
            "radius.coa.senders.d.address",
            "radius.accounting.interim_s",
        ];
        assert_eq!(paths(&semantic), want);
        let mut shape = paths(&json!({
            "login": "maybe",
            "authentication": {"servers": {"a": {"address": "192.0.2.1", "secret": "short"}}},
        }));
        shape.sort();
        assert_eq!(shape, ["radius.authentication.servers.a.secret", "radius.login"]);
    }
}
