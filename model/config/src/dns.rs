//! DNS resolver configuration.

use super::ntp::is_name;
use super::problems::Problems;
use crate::{Address, FieldError, Network, Section};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[Section {
    level: 8,
    is_host_specific: true,
    errors: |config, _| config.dns.errors(),
    ..Section::new("dns")
}];

/// Maximum number of entries in each map.
const ITEMS_MAX: usize = 4096;
/// Maximum number of blocklists; their contents are stored in the Raft log.
const LISTS_MAX: usize = 12;

/// DNS resolver: unbound on every data node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DnsConfig {
    /// Run the resolver on every data node, listening on the pools' gateway addresses.
    pub enabled: bool,
    /// Upstream resolvers: `192.0.2.53`, `192.0.2.53@5353`, or `192.0.2.53@853#dns.example.net` for DNS over TLS. If
    /// empty, the nodes resolve recursively.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(max_items = 16, example = json!(["192.0.2.53"]))]
    pub forwarding_servers: Vec<String>,
    /// Validate DNSSEC signatures and reject bogus responses (RFC 4035).
    pub dnssec: bool,
    /// DNS rebinding protection: remove private addresses from upstream responses.
    pub rebind_protection: bool,
    /// Domains whose names may have private addresses despite `rebind_protection`. The `whitelist` and the zone of `ddns`
    /// are exempt too.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(max_items = 256)]
    pub rebind_exceptions: Vec<String>,
    /// Local records (host overrides), by ID.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub hosts: BTreeMap<String, DnsHostConfig>,
    /// Domains forwarded to a specific server (conditional forwarding), by ID.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub domains: BTreeMap<String, DnsDomainConfig>,
    /// Access control entries, by ID. Subscribers and cluster nodes are allowed by default.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub acls: BTreeMap<String, DnsAclConfig>,
    /// Enable DNS blocking.
    pub blocklists_enabled: bool,
    /// Blocklists, by ID.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub blocklists: BTreeMap<String, BlocklistConfig>,
    /// Hours between blocklist downloads.
    #[schema(minimum = 1, maximum = 720)]
    pub refresh_hours: u32,
    /// Blocked domains, including subdomains. The value is a note.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub customblocks: BTreeMap<String, String>,
    /// Domains that are never blocked, including subdomains. The value is a note.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub whitelist: BTreeMap<String, String>,
    /// Number of unbound threads.
    #[schema(minimum = 1, maximum = 64)]
    pub num_threads: u8,
    /// Size of the message cache in bytes, with an optional suffix `k`, `m` or `g`.
    #[schema(pattern = "^[0-9]{1,6}[kmg]?$", example = "8m")]
    pub msg_cache_size: String,
    /// Size of the record cache; about twice `msg_cache_size`.
    #[schema(pattern = "^[0-9]{1,6}[kmg]?$", example = "16m")]
    pub rrset_cache_size: String,
    /// Maximum cache TTL in seconds.
    #[schema(maximum = 604_800)]
    pub cache_max_ttl: u32,
    /// Minimum cache TTL in seconds. A value above 0 breaks names whose addresses change quickly.
    #[schema(maximum = 3600)]
    pub cache_min_ttl: u32,
    /// Refresh popular cache entries before they expire.
    pub prefetch: bool,
    /// Maximum queries per second per client; 0 is unlimited.
    #[schema(maximum = 1_000_000)]
    pub client_rate_limit: u32,
    /// Log every query. The log then reveals which names each subscriber looks up.
    pub log_queries: bool,
    /// Log every query for a blocked name and publish it on the stream. The log identifies the client.
    pub log_blocked: bool,
}

impl Default for DnsConfig {
    fn default() -> Self {
        Self {
            enabled: false,
            forwarding_servers: Vec::new(),
            dnssec: true,
            rebind_protection: false,
            rebind_exceptions: Vec::new(),
            hosts: BTreeMap::new(),
            domains: BTreeMap::new(),
            acls: BTreeMap::new(),
            blocklists_enabled: true,
            blocklists: BTreeMap::new(),
            refresh_hours: 24,
            customblocks: BTreeMap::new(),
            whitelist: BTreeMap::new(),
            num_threads: 2,
            msg_cache_size: "8m".to_owned(),
            rrset_cache_size: "16m".to_owned(),
            cache_max_ttl: 86_400,
            cache_min_ttl: 0,
            prefetch: true,
            client_rate_limit: 1000,
            log_queries: false,
            log_blocked: false,
        }
    }
}

fn yes() -> bool {
    true
}

/// A local DNS record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DnsHostConfig {
    /// Host name without the domain; empty for the domain itself.
    #[serde(default)]
    #[schema(example = "portal")]
    pub hostname: String,
    /// The domain.
    #[schema(example = "isp.example")]
    pub domain: String,
    /// Record type.
    #[serde(default)]
    pub record_type: DnsRecordType,
    /// An address, or the target host name for MX and CNAME.
    #[schema(example = "192.0.2.80")]
    pub value: String,
    /// MX preference; the lowest value is tried first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mx_priority: Option<u16>,
    /// Free-text description.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(max_length = 255)]
    pub description: String,
    /// Whether the record is served.
    #[serde(default = "yes")]
    pub enabled: bool,
}

/// DNS record type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "UPPERCASE")]
pub enum DnsRecordType {
    /// IPv4 address.
    #[default]
    A,
    /// IPv6 address.
    Aaaa,
    /// Mail exchanger.
    Mx,
    /// Alias of another name.
    Cname,
}

/// A domain that is forwarded to a specific server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DnsDomainConfig {
    /// The domain, including subdomains.
    #[schema(example = "corp.example")]
    pub domain: String,
    /// Server address, followed by `@` and the port if that is not 53.
    #[schema(example = "192.0.2.53")]
    pub server: String,
    /// Free-text description.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(max_length = 255)]
    pub description: String,
    /// Whether forwarding is enabled.
    #[serde(default = "yes")]
    pub enabled: bool,
}

/// An access control entry of the resolver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DnsAclConfig {
    /// Client network or address; the longest prefix match applies.
    #[schema(value_type = String, format = "network", example = "198.51.100.0/24")]
    pub network: Network,
    /// Action for queries from this network: `allow`, `deny` (drop), `refuse` (respond with REFUSED) or `allow_snoop`
    /// (also allow cache inspection).
    pub action: DnsAclAction,
    /// Free-text description.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(max_length = 255)]
    pub description: String,
}

/// Action of a resolver access control entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum DnsAclAction {
    /// Answer queries.
    Allow,
    /// Drop queries.
    Deny,
    /// Respond with REFUSED.
    Refuse,
    /// Answer queries, including non-recursive ones that inspect the cache.
    AllowSnoop,
}

impl DnsAclAction {
    /// Returns the name used in the configuration.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Allow => "allow",
            Self::Deny => "deny",
            Self::Refuse => "refuse",
            Self::AllowSnoop => "allow_snoop",
        }
    }
}

/// A list of blocked domains. Subdomains are blocked too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BlocklistConfig {
    /// Display name.
    #[schema(max_length = 255)]
    pub name: String,
    /// Category, such as `ads` or `malware`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(max_length = 64)]
    pub category: String,
    /// Download URL, `http` or `https`.
    #[schema(example = "https://lists.example.net/ads.txt", max_length = 2048)]
    pub url: String,
    /// File format.
    #[serde(default)]
    pub format: BlocklistFormat,
    /// Response to queries for blocked names.
    #[serde(default)]
    pub action: BlockAction,
    /// Address returned by the action `redirect`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, example = "192.0.2.80")]
    pub redirect_ip: Option<Address>,
    /// Whether the list is used.
    #[serde(default = "yes")]
    pub enabled: bool,
}

/// File format of a blocklist.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum BlocklistFormat {
    /// As `/etc/hosts`: an address and names on each line.
    #[default]
    Hosts,
    /// One name on each line.
    Domains,
    /// Adblock rules of the form `||name^`, and exceptions of the form `@@||name^`.
    Adblock,
    /// A response policy zone: names with `CNAME .` and the like.
    Rpz,
}

/// Response to a query for a blocked name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum BlockAction {
    /// NXDOMAIN: the name does not exist.
    #[default]
    Nxdomain,
    /// NODATA: the name has no address.
    Nodata,
    /// No response.
    Drop,
    /// The address in `redirect_ip`.
    Redirect,
}

/// An upstream DNS server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upstream {
    /// Server address.
    pub address: IpAddr,
    /// Port, if not the default.
    pub port: Option<u16>,
    /// Name in the server's certificate; if set, queries use DNS over TLS.
    pub tls_name: Option<String>,
}

impl FromStr for Upstream {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let why =
            "is not a server such as 192.0.2.53, 192.0.2.53@5353 or 192.0.2.53@853#dns.example.net";
        let (endpoint, name) = match text.split_once('#') {
            Some((endpoint, name)) => (endpoint, Some(name)),
            None => (text, None),
        };
        let (address, port) = match endpoint.split_once('@') {
            Some((address, port)) => (address, Some(port.parse().map_err(|_| why)?)),
            None => (endpoint, None),
        };
        if port == Some(0) || name.is_some_and(|name| !is_name(name)) {
            return Err(why);
        }
        let address: IpAddr = address.parse().map_err(|_| why)?;
        Ok(Self { address, port, tls_name: name.map(str::to_owned) })
    }
}

/// Returns whether `text` is a valid domain name.
#[must_use]
pub fn is_domain(text: &str) -> bool {
    is_name(text)
}

impl DnsHostConfig {
    /// Returns the fully qualified name without a trailing dot.
    #[must_use]
    pub fn full_name(&self) -> String {
        let domain = self.domain.trim_end_matches('.');
        if self.hostname.is_empty() {
            domain.to_owned()
        } else {
            format!("{}.{domain}", self.hostname)
        }
    }

    fn error(&self) -> Option<(&'static str, &'static str)> {
        let is_valid = match self.record_type {
            DnsRecordType::A => self.value.parse::<Ipv4Addr>().is_ok(),
            DnsRecordType::Aaaa => self.value.parse::<Ipv6Addr>().is_ok(),
            DnsRecordType::Mx | DnsRecordType::Cname => is_name(&self.value),
        };
        if !is_name(&self.full_name()) {
            Some(("hostname", "does not form a valid host name with the domain"))
        } else if !is_valid {
            Some(("value", "is not valid for this record type"))
        } else {
            None
        }
    }
}

impl BlocklistConfig {
    fn error(&self) -> Option<(&'static str, &'static str)> {
        let is_web = ["http://", "https://"].iter().any(|scheme| self.url.starts_with(scheme));
        if !is_web || self.url.chars().any(|c| c.is_control() || c.is_whitespace()) {
            Some(("url", "is not a URL that starts with http:// or https://"))
        } else if self.redirect_ip.as_ref().is_some_and(|address| address.get().is_none()) {
            Some(("redirect_ip", "is not an IP address"))
        } else if self.action == BlockAction::Redirect && self.redirect_ip.is_none() {
            Some(("redirect_ip", "is required for the action redirect"))
        } else {
            None
        }
    }
}

impl DnsConfig {
    /// Returns all validation errors, each with its path. The limits in the `schema` attributes have already been
    /// checked.
    ///
    /// Names and servers are written into unbound's configuration file, where unchecked text could add settings.
    /// `is_name` accepts only the syntax of a host or domain name.
    pub(super) fn errors(&self) -> Vec<FieldError> {
        let mut problems = Problems::new("dns");
        let mut has_tls = false;
        let mut has_plain = false;
        for (i, text) in self.forwarding_servers.iter().enumerate() {
            match text.parse::<Upstream>() {
                Ok(server) if server.tls_name.is_some() => has_tls = true,
                Ok(_) => has_plain = true,
                Err(why) => problems.reject(&[&format!("forwarding_servers[{i}]")], why),
            }
        }
        // unbound sets TLS for a forward zone as a whole, not for each of its servers.
        if has_tls && has_plain {
            problems.reject(&["forwarding_servers"], "must either all use TLS or all be plain DNS");
        }
        if !self.rebind_exceptions.iter().all(|domain| is_name(domain)) {
            problems.reject(&["rebind_exceptions"], "must be valid domains");
        }

        for (id, host) in &self.hosts {
            if let Some((field, why)) = host.error() {
                problems.reject(&["hosts", id, field], why);
            }
        }
        for (id, domain) in &self.domains {
            if !is_name(&domain.domain) {
                problems.reject(&["domains", id, "domain"], "is not a valid domain");
            }
            // unbound gets its CA certificates (`tls-cert-bundle`) only if `forwarding_servers` use TLS. Without them
            // it could not verify a domain's server.
            let is_plain_dns =
                domain.server.parse::<Upstream>().is_ok_and(|server| server.tls_name.is_none());
            if !is_plain_dns {
                let why = "is not an address such as 192.0.2.53 or 192.0.2.53@5353";
                problems.reject(&["domains", id, "server"], why);
            }
        }
        for (id, acl) in &self.acls {
            if acl.network.get().is_none() {
                problems.reject(&["acls", id, "network"], "is not an address or network");
            }
        }

        for (id, list) in &self.blocklists {
            if let Some((field, why)) = list.error() {
                problems.reject(&["blocklists", id, field], why);
            }
        }
        for (section, all) in [("customblocks", &self.customblocks), ("whitelist", &self.whitelist)]
        {
            for domain in all.keys() {
                problems.require(is_name(domain), &[section, domain], "is not a valid domain");
            }
        }

        for (section, count, max) in [
            ("hosts", self.hosts.len(), ITEMS_MAX),
            ("domains", self.domains.len(), ITEMS_MAX),
            ("acls", self.acls.len(), ITEMS_MAX),
            ("customblocks", self.customblocks.len(), ITEMS_MAX),
            ("whitelist", self.whitelist.len(), ITEMS_MAX),
            ("blocklists", self.blocklists.len(), LISTS_MAX),
        ] {
            if count > max {
                problems.reject(&[section], &format!("must have at most {max} entries"));
            }
        }
        problems.into_errors()
    }
}

#[cfg(test)]
mod tests {
    use super::super::Configuration;
    use super::*;
    use serde_json::{Value, json};

    fn errors(dns: &Value) -> Vec<String> {
        let checked = Configuration::check(&json!({ "dns": dns }));
        checked.err().unwrap_or_default().into_iter().map(|error| error.path).collect()
    }

    #[test]
    fn an_upstream_has_an_optional_port_and_tls_name() {
        let port = |text: &str| text.parse::<Upstream>().map(|server| server.port);
        assert_eq!(port("192.0.2.53"), Ok(None));
        assert_eq!(port("2001:db8::53@5353"), Ok(Some(5353)));
        let tls: Upstream = "192.0.2.53@853#dns.example.net".parse().unwrap();
        assert_eq!(tls.tls_name.as_deref(), Some("dns.example.net"));
        for bad in ["", "dns.example.net", "192.0.2.53@", "192.0.2.53@0", "192.0.2.53#a b", "a\nb"]
        {
            assert!(bad.parse::<Upstream>().is_err(), "{bad:?}");
        }
    }

    #[test]
    fn values_that_could_inject_unbound_settings_are_rejected() {
        let host = |hostname: &str, kind: &str, value: &str| json!({ "hostname": hostname, "domain": "isp.example", "record_type": kind, "value": value });
        let list = |url: &str| json!({ "name": "ads", "url": url });
        let good = json!({
            "enabled": true,
            "forwarding_servers": ["192.0.2.53", "192.0.2.54@5353"],
            "hosts": { "a": host("www", "A", "192.0.2.1"), "b": host("", "MX", "www.isp.example") },
            "domains": { "a": { "domain": "corp.example", "server": "192.0.2.5@54" } },
            "acls": { "a": { "network": "198.51.100.0/24", "action": "allow_snoop" } },
            "blocklists": { "a": list("https://lists.example/ads") },
            "whitelist": { "good.example": "" },
        });
        assert_eq!(errors(&good), [] as [&str; 0]);
        let bad = json!({
            "forwarding_servers": ["192.0.2.53", "192.0.2.54#dns.example"],
            "hosts": {
                "a": host("w w", "A", "192.0.2.1"),
                "b": host("b", "A", "2001:db8::1"),
                "c": host("c", "CNAME", "x\" A 1.2.3.4"),
            },
            "domains": { "a": { "domain": "corp.example", "server": "here" } },
            "acls": { "a": { "network": "all", "action": "deny" } },
            "blocklists": {
                "a": list("file:///etc/passwd"),
                "b": { "name": "b", "url": "http://b", "action": "redirect" },
            },
            "customblocks": { "bad name": "" },
        });
        let want = [
            "dns.forwarding_servers",
            "dns.hosts.a.hostname",
            "dns.hosts.b.value",
            "dns.hosts.c.value",
            "dns.domains.a.server",
            "dns.acls.a.network",
            "dns.blocklists.a.url",
            "dns.blocklists.b.redirect_ip",
            "dns.customblocks.\"bad name\"",
        ];
        assert_eq!(errors(&bad), want);
        assert_eq!(errors(&json!({ "msg_cache_size": "8m\n" })), ["dns.msg_cache_size"]);
    }

    #[test]
    fn an_invalid_upstream_does_not_count_as_plain_dns() {
        let dns = json!({ "forwarding_servers": ["192.0.2.53@853#dns.example", "here"] });
        assert_eq!(errors(&dns), ["dns.forwarding_servers[1]"]);
    }
}
