//! RADIUS configuration: authentication, accounting and CoA.

use super::problems::Problems;
use super::{AttributeConfig, RadiusFormats};
use crate::{Address, FieldError, Section};
use model::{ClusterId, Secret};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[
    Section {
        errors: |config, _| config.radius.errors(),
        warnings: |config| [config.radius.warnings(), filter_warnings(config)].concat(),
        ..Section::new("radius")
    },
    Section { level: 13, ..Section::new("radius.attributes.*.meaning.=limit") },
    Section { level: 15, ..Section::new("radius.ignored") },
];

/// Maximum number of authentication servers, of accounting servers and of CoA clients.
pub const SERVERS_MAX: usize = 16;
/// Default UDP port of an authentication server. RFC 2865 §3.
pub const AUTHENTICATION_PORT: u16 = 1812;
/// Default UDP port of an accounting server. RFC 2866 §3.
pub const ACCOUNTING_PORT: u16 = 1813;
/// Shorter secrets are accepted with a warning.
const SECRET_LEN_ADVISED: usize = 8;

/// RADIUS for subscribers. Without servers, only local users can log in and no accounting is sent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RadiusConfig {
    /// Who checks PPPoE and L2TP logins. `local-then-radius` asks RADIUS about names without a customer record.
    /// `radius-then-local` uses the records if no server responds.
    #[serde(skip_serializing_if = "super::is_default")]
    pub login: LoginOrder,
    /// Whether RADIUS checks DHCP clients. With `open` it does not. `mac` and `circuit-id` send the MAC address or the
    /// circuit ID of option 82 as username and password.
    #[serde(skip_serializing_if = "super::is_default")]
    pub dhcp: DhcpLogin,
    /// The name by which the servers know this gateway, the same on all nodes. If empty, it is the cluster ID.
    #[schema(max_length = 253)]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub nas_identifier: String,
    /// NAS-IP-Address, normally a group's core address. It accepts CoA and answers pings on that group's active node.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, example = "192.0.2.1")]
    pub nas_address: Option<Address>,
    /// Source address of requests: each `node`'s own, or the `nas-address`, for which servers need only one client entry.
    #[serde(skip_serializing_if = "super::is_default")]
    pub source: RadiusSource,
    /// Tell Tandem what an attribute in your server's replies means, if it is not one that Tandem knows already.
    #[serde(skip_serializing_if = "super::is_default")]
    pub attributes: BTreeMap<String, AttributeConfig>,
    /// Templates for request attributes.
    #[serde(skip_serializing_if = "super::is_default")]
    pub formats: RadiusFormats,
    /// After an Access-Reject: `refuse` the subscriber, or `restrict` it to the walled garden.
    #[serde(skip_serializing_if = "super::is_default")]
    pub on_reject: OnReject,
    /// The plan of subscribers who are restricted after an Access-Reject.
    #[serde(skip_serializing_if = "super::is_default")]
    pub reject_plan: Option<String>,
    /// If no server responds for a new DHCP client: `refuse` it, admit it with its `last-reply` or else with
    /// `timeout_plan` if that is set, or admit it with that `plan`.
    #[serde(skip_serializing_if = "super::is_default")]
    pub on_timeout: OnTimeout,
    /// The plan of DHCP clients that are admitted while no server responds.
    #[serde(skip_serializing_if = "super::is_default")]
    pub timeout_plan: Option<String>,
    /// Seconds after which a subscriber admitted by `on_reject`, `on_timeout` or `on_unusable` is authenticated again; default 300.
    #[serde(skip_serializing_if = "super::is_default")]
    #[schema(minimum = 60, maximum = 86_400)]
    pub retry_s: Option<u32>,
    /// When a session has used up a volume that RADIUS set: `disconnect` it, or `restrict` it.
    #[serde(skip_serializing_if = "super::is_default")]
    pub on_quota: OnQuota,
    /// When an Access-Accept has a rate, plan, filter or pool that cannot be honoured: `restrict` the session, treat it as
    /// a `reject`, or `ignore` every such value, which may give unlimited service; default `restrict`.
    #[serde(skip_serializing_if = "super::is_default")]
    pub on_unusable: Option<OnUnusable>,
    /// Values in replies that Tandem cannot honour, and that do no harm: the session does without them.
    #[serde(skip_serializing_if = "super::is_default")]
    #[schema(max_items = 1024, example = json!(["default", "paid"]))]
    pub ignored: Vec<String>,
    /// The servers that check logins, and how long to wait for them.
    #[serde(skip_serializing_if = "super::is_default")]
    pub authentication: AuthenticationConfig,
    /// The servers that record sessions and usage, and how often they get updates.
    #[serde(skip_serializing_if = "super::is_default")]
    pub accounting: AccountingConfig,
    /// The servers that may change or end a session, by CoA or Disconnect-Request (RFC 5176).
    #[serde(skip_serializing_if = "super::is_default")]
    pub coa: CoaConfig,
}

/// The source address of RADIUS requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RadiusSource {
    /// The sending node's own address.
    #[default]
    Node,
    /// `radius.nas_address`.
    NasAddress,
}

/// The effect of an Access-Reject.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum OnReject {
    /// The subscriber gets no session.
    #[default]
    Refuse,
    /// The subscriber gets a session in the walled garden.
    Restrict,
}

/// The treatment of a new DHCP client while no RADIUS server responds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum OnTimeout {
    /// No address.
    #[default]
    Refuse,
    /// The attributes of its last session.
    LastReply,
    /// `radius.timeout_plan`.
    Plan,
}

/// The treatment of a session that has used up a volume that RADIUS set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum OnQuota {
    /// It ends.
    #[default]
    Disconnect,
    /// It is put in the walled garden.
    Restrict,
}

/// The treatment of an Access-Accept with a value that cannot be honoured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum OnUnusable {
    /// `radius.on_reject` applies.
    Reject,
    /// The subscriber gets a session in the walled garden.
    Restrict,
    /// The subscriber gets what it would without the attribute.
    Ignore,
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
    /// No authentication: `dhcp.customers_only` decides.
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
        Self {
            servers: BTreeMap::new(),
            timeout_s: 2,
            tries: 2,
            status_server: false,
            unsigned_answers: false,
        }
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
    /// Also send records for each Juniper or Cisco service.
    #[serde(skip_serializing_if = "super::is_default")]
    pub services: bool,
}

impl Default for AccountingConfig {
    fn default() -> Self {
        Self {
            servers: BTreeMap::new(),
            timeout_s: 2,
            tries: 3,
            status_server: false,
            interim_s: 600,
            services: false,
        }
    }
}

/// A RADIUS server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RadiusServerConfig {
    /// IP address.
    #[schema(value_type = String, example = "192.0.2.10")]
    pub address: Address,
    /// UDP port; default 1812, or 1813 for an accounting server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 65_535)]
    pub port: Option<u16>,
    /// Shared secret.
    #[schema(value_type = String, format = Password, min_length = 1, max_length = 128)]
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
    #[schema(value_type = String, example = "192.0.2.10")]
    pub address: Address,
    /// Shared secret.
    #[schema(value_type = String, format = Password, min_length = 1, max_length = 128)]
    pub secret: Secret,
}

impl RadiusServerConfig {
    /// Returns the server's socket address, with `port` as the default. `None` only in an unvalidated configuration.
    #[must_use]
    pub fn socket(&self, port: u16) -> Option<SocketAddr> {
        Some(SocketAddr::new(self.address.unicast()?, self.port.unwrap_or(port)))
    }
}

impl CoaSenderConfig {
    /// Returns the client's source address. `None` only in an unvalidated configuration.
    #[must_use]
    pub fn host(&self) -> Option<IpAddr> {
        self.address.unicast()
    }
}

impl RadiusConfig {
    /// Returns whether the server knows a DHCP client by its access line alone.
    #[must_use]
    pub fn is_line_the_account(&self) -> bool {
        self.dhcp == DhcpLogin::CircuitId && !self.formats.dhcp_username.contains("{mac")
    }

    /// Maximum number of values in `ignored`.
    pub const IGNORED_MAX: usize = 1024;

    /// Returns the NAS-IP-Address.
    #[must_use]
    pub fn nas_address(&self) -> Option<Ipv4Addr> {
        match self.nas_address.as_ref()?.unicast()? {
            IpAddr::V4(address) => Some(address),
            IpAddr::V6(_) => None,
        }
    }

    /// Returns the addresses of all servers and CoA clients.
    pub fn hosts(&self) -> impl Iterator<Item = IpAddr> + '_ {
        let servers = self.authentication.servers.values().chain(self.accounting.servers.values());
        servers
            .filter_map(|server| server.address.unicast())
            .chain(self.coa.senders.values().filter_map(CoaSenderConfig::host))
    }

    /// Returns the seconds after which a provisionally admitted subscriber is authenticated again.
    #[must_use]
    pub fn retry_s(&self) -> u32 {
        self.retry_s.unwrap_or(300)
    }

    /// Returns the authentication servers and the accounting servers, each with the key of their section.
    fn server_lists(&self) -> [(&'static str, &BTreeMap<String, RadiusServerConfig>); 2] {
        [("authentication", &self.authentication.servers), ("accounting", &self.accounting.servers)]
    }

    /// Returns a warning for each secret that is easy to guess.
    #[must_use]
    fn warnings(&self) -> Vec<FieldError> {
        let why = format!(
            "has fewer than {SECRET_LEN_ADVISED} characters, and can be guessed from one captured packet"
        );
        let mut warnings = Problems::new("radius");
        for (section, servers) in self.server_lists() {
            for (name, server) in servers {
                if server.secret.expose().len() < SECRET_LEN_ADVISED {
                    warnings.reject(&[section, "servers", name, "secret"], &why);
                }
            }
        }
        for (name, sender) in &self.coa.senders {
            if sender.secret.expose().len() < SECRET_LEN_ADVISED {
                warnings.reject(&["coa", "senders", name, "secret"], &why);
            }
        }
        warnings.into_errors()
    }

    /// Checks the settings for billing systems.
    fn check_billing(&self, problems: &mut Problems) {
        for (key, why) in self.formats.problems() {
            problems.reject(&["formats", key], &why);
        }
        if self.source == RadiusSource::NasAddress && self.nas_address.is_none() {
            problems.reject(&["source"], "needs radius.nas_address");
        }
        if self.on_timeout == OnTimeout::Plan && self.timeout_plan.is_none() {
            problems.reject(&["on_timeout"], "needs radius.timeout_plan");
        }
        // With `open`, DHCP clients are not authenticated, so the template would have no effect.
        if !self.formats.dhcp_username.is_empty() && self.dhcp == DhcpLogin::Open {
            problems.reject(&["formats"], "needs radius.dhcp to be mac or circuit-id");
        }
        for (name, mapping) in &self.attributes {
            if mapping.factor().is_none() {
                let why = "must be a unit such as kbit for a rate or MiB for a quota, and empty otherwise";
                problems.reject(&["attributes", name, "unit"], why);
            }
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

    /// Returns all validation errors, each with its path. The limits in the `schema` attributes have already been
    /// checked.
    pub(super) fn errors(&self) -> Vec<FieldError> {
        let mut problems = Problems::new("radius");
        self.check_billing(&mut problems);
        // Every mode other than `local` and `open` sends Access-Requests.
        if self.authentication.servers.is_empty() {
            let why = "needs a server in radius.authentication.servers";
            if self.login != LoginOrder::Local {
                problems.reject(&["login"], why);
            }
            if self.dhcp != DhcpLogin::Open {
                problems.reject(&["dhcp"], why);
            }
        }

        // The field is the text as written, and the method parses it. NAS-IP-Address can hold only an IPv4 address.
        if self.nas_address.is_some() && self.nas_address().is_none() {
            problems.reject(&["nas_address"], "is not a unicast IPv4 address");
        }
        if self.nas_address.is_none() && !self.accounting.servers.is_empty() {
            let why = "is required with accounting servers: otherwise they see each node as a separate NAS";
            problems.reject(&["nas_address"], why);
        }

        for (section, servers) in self.server_lists() {
            for (name, server) in servers {
                if server.address.unicast().is_none() {
                    let keys = [section, "servers", name, "address"];
                    problems.reject(&keys, "is not a unicast IP address");
                }
            }
        }
        for (name, server) in &self.accounting.servers {
            if server.address.unicast().is_some_and(|address| address.is_ipv6()) {
                let keys = ["accounting", "servers", name, "address"];
                problems.reject(&keys, "must be an IPv4 address, like radius.nas_address");
            }
        }
        for (name, sender) in &self.coa.senders {
            if sender.host().is_none() {
                let keys = ["coa", "senders", name, "address"];
                problems.reject(&keys, "is not a unicast IP address");
            }
        }

        // RFC 2869 §5.16 allows no interval below 60 seconds. 0 disables interim updates.
        if (1..60).contains(&self.accounting.interim_s) {
            problems.reject(&["accounting", "interim_s"], "must be 0 or at least 60");
        }
        for (keys, count) in [
            (["authentication", "servers"], self.authentication.servers.len()),
            (["accounting", "servers"], self.accounting.servers.len()),
            (["coa", "senders"], self.coa.senders.len()),
        ] {
            if count > SERVERS_MAX {
                problems.reject(&keys, "must have at most 16 entries");
            }
        }
        problems.into_errors()
    }
}

/// Names the mappings that keep Filter-Id from putting a subscriber in the walled garden.
fn filter_warnings(config: &crate::Configuration) -> Vec<FieldError> {
    let why = "gives Filter-Id another meaning, so one of walled_garden.filters in it restricts nobody; use another attribute or a prefix";
    let mut warnings = Vec::new();
    for (name, mapping) in &config.radius.attributes {
        let is_filter_id =
            mapping.attribute.eq_ignore_ascii_case("Filter-Id") || mapping.attribute == "11";
        let has_other_meaning = mapping.meaning != crate::AttributeMeaning::Filter;
        // A mapping applies only to the values that start with its prefix.
        let covers_garden_filter =
            config.walled_garden.filters.iter().any(|filter| filter.starts_with(&mapping.prefix));
        if is_filter_id && has_other_meaning && covers_garden_filter {
            warnings.push(FieldError::new(crate::path(&["radius", "attributes", name]), why));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use crate::Configuration;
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
            "authentication": {"servers": {"a": {"address": "192.0.2.1", "secret": ""}}},
        }));
        shape.sort();
        assert_eq!(shape, ["radius.authentication.servers.a.secret", "radius.login"]);
    }
}
