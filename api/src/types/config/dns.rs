//! The name service: what subscribers ask at their gateway.

use super::ntp::{is_name, network};
use crate::types::FieldError;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;
use utoipa::ToSchema;

/// Most entries of one kind.
const ITEMS_MAX: usize = 4096;
/// Most block lists: all of them are in the log of the cluster.
const LISTS_MAX: usize = 12;

/// The name service: unbound on every data node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DnsConfig {
    /// Run it on every data node, at the gateways of its pools.
    pub enabled: bool,
    /// Servers that know all names: `192.0.2.53`, `192.0.2.53@5353`, or `192.0.2.53@853#dns.example.net` by TLS. Without any, the nodes ask
    /// the servers of each domain themselves.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(max_items = 16, example = json!(["192.0.2.53"]))]
    pub forwarding_servers: Vec<String>,
    /// Refuse answers whose signature is wrong (RFC 4035).
    pub dnssec: bool,
    /// Take private addresses out of answers from elsewhere: web pages would reach into homes with them.
    pub rebind_protection: bool,
    /// Names of our own, by id.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub hosts: BTreeMap<String, DnsHostConfig>,
    /// Domains that a server of their own knows, by id.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub domains: BTreeMap<String, DnsDomainConfig>,
    /// Who may ask besides subscribers and members, and who may not, by id.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub acls: BTreeMap<String, DnsAclConfig>,
    /// Whether anything is blocked.
    pub blocklists_enabled: bool,
    /// Lists of names that are blocked, by id.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub blocklists: BTreeMap<String, BlocklistConfig>,
    /// Hours between two looks at the lists.
    #[schema(minimum = 1, maximum = 720)]
    pub refresh_hours: u32,
    /// Single domains that are blocked with all below them, each with a note.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub customblocks: BTreeMap<String, String>,
    /// Domains that are never blocked, with all below them, each with a note.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub whitelist: BTreeMap<String, String>,
    /// Threads of the program.
    #[schema(minimum = 1, maximum = 64)]
    pub num_threads: u8,
    /// Memory for answers.
    #[schema(pattern = "^[0-9]{1,6}[kmg]?$", example = "8m")]
    pub msg_cache_size: String,
    /// Memory for records, about twice as much.
    #[schema(pattern = "^[0-9]{1,6}[kmg]?$", example = "16m")]
    pub rrset_cache_size: String,
    /// Longest time that a record is kept, in seconds.
    #[schema(maximum = 604_800)]
    pub cache_max_ttl: u32,
    /// Shortest time that a record is kept, in seconds; more than 0 breaks names that move.
    #[schema(maximum = 3600)]
    pub cache_min_ttl: u32,
    /// Ask again for names that are in use before they run out.
    pub prefetch: bool,
    /// Questions of one client per second that are answered; 0 is unlimited.
    #[schema(maximum = 1_000_000)]
    pub client_rate_limit: u32,
    /// Write each question into the log. It says who looks at what.
    pub log_queries: bool,
    /// Write each question for a blocked name into the log, and tell it in the stream. The log says who has asked.
    pub log_blocked: bool,
}

impl Default for DnsConfig {
    fn default() -> Self {
        Self {
            enabled: false,
            forwarding_servers: Vec::new(),
            dnssec: true,
            rebind_protection: true,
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

/// A name of our own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DnsHostConfig {
    /// The name without its domain; empty for the domain itself.
    #[serde(default)]
    #[schema(example = "portal")]
    pub hostname: String,
    /// The domain.
    #[schema(example = "isp.example")]
    pub domain: String,
    /// What the value is.
    #[serde(default)]
    pub record_type: DnsRecordType,
    /// An address, or the name of another host.
    #[schema(example = "192.0.2.80")]
    pub value: String,
    /// Of several mail servers the smallest is asked first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mx_priority: Option<u16>,
    /// Words about it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(max_length = 255)]
    pub description: String,
    /// Whether it is answered.
    #[serde(default = "yes")]
    pub enabled: bool,
}

/// What is said of a name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "UPPERCASE")]
pub enum DnsRecordType {
    /// Its IPv4 address.
    #[default]
    A,
    /// Its IPv6 address.
    Aaaa,
    /// Who takes its mail.
    Mx,
    /// Its other name.
    Cname,
}

/// A domain that a server of its own knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DnsDomainConfig {
    /// The domain, with all below it.
    #[schema(example = "corp.example")]
    pub domain: String,
    /// Address of the server, with `@` and its port where that is not 53.
    #[schema(example = "192.0.2.53")]
    pub server: String,
    /// Words about it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(max_length = 255)]
    pub description: String,
    /// Whether that server is asked.
    #[serde(default = "yes")]
    pub enabled: bool,
}

/// Who may ask, or may not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DnsAclConfig {
    /// A network or one address; the smallest network that holds an address decides.
    #[schema(example = "198.51.100.0/24")]
    pub network: String,
    /// What becomes of its questions.
    pub action: DnsAclAction,
    /// Words about it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(max_length = 255)]
    pub description: String,
}

/// What becomes of questions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum DnsAclAction {
    /// They are answered.
    Allow,
    /// They are dropped.
    Deny,
    /// They are refused.
    Refuse,
    /// They are answered, also those about what others have asked.
    AllowSnoop,
}

impl DnsAclAction {
    /// As the configuration has it.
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

/// A list of names that are blocked, with all below them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BlocklistConfig {
    /// What people call it.
    #[schema(max_length = 255)]
    pub name: String,
    /// What it is about, such as `ads` or `malware`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(max_length = 64)]
    pub category: String,
    /// Where it is, `http` or `https`.
    #[schema(example = "https://lists.example.net/ads.txt", max_length = 2048)]
    pub url: String,
    /// How it is written.
    #[serde(default)]
    pub format: BlocklistFormat,
    /// What clients are told of its names.
    #[serde(default)]
    pub action: BlockAction,
    /// The address that they are told with `redirect`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "192.0.2.80")]
    pub redirect_ip: Option<String>,
    /// Whether it is used.
    #[serde(default = "yes")]
    pub enabled: bool,
}

/// How a block list is written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum BlocklistFormat {
    /// As `/etc/hosts`: an address and names on each line.
    #[default]
    Hosts,
    /// One name on each line.
    Domains,
    /// Rules of browsers: those of the form `||name^`.
    Adblock,
    /// A response policy zone: names with `CNAME .` and the like.
    Rpz,
}

/// What clients are told of a name that is blocked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum BlockAction {
    /// That it does not exist.
    #[default]
    Nxdomain,
    /// That it has no address.
    Nodata,
    /// Nothing.
    Drop,
    /// Another address.
    Redirect,
}

/// A server that other questions go to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upstream {
    /// Its address.
    pub address: IpAddr,
    /// Its port, where that is not the usual one.
    pub port: Option<u16>,
    /// The name in its certificate: it is asked by TLS.
    pub tls_name: Option<String>,
}

impl FromStr for Upstream {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let why =
            "is no server such as 192.0.2.53, 192.0.2.53@5353 or 192.0.2.53@853#dns.example.net";
        let (place, name) = match text.split_once('#') {
            Some((place, name)) => (place, Some(name)),
            None => (text, None),
        };
        let (address, port) = match place.split_once('@') {
            Some((address, port)) => (address, Some(port.parse().map_err(|_| why)?)),
            None => (place, None),
        };
        let is_named = name.is_none_or(is_name);
        let address = address.parse().ok().filter(|_| is_named && port != Some(0)).ok_or(why)?;
        Ok(Self { address, port, tls_name: name.map(str::to_owned) })
    }
}

/// Whether a text is the name of a domain, and nothing else.
#[must_use]
pub fn is_domain(text: &str) -> bool {
    is_name(text)
}

impl DnsHostConfig {
    /// The whole name, without a dot at its end.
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
        let is_right = match self.record_type {
            DnsRecordType::A => self.value.parse::<Ipv4Addr>().is_ok(),
            DnsRecordType::Aaaa => self.value.parse::<Ipv6Addr>().is_ok(),
            DnsRecordType::Mx | DnsRecordType::Cname => is_name(&self.value),
        };
        if !is_name(&self.full_name()) {
            Some(("hostname", "makes no name of a host with the domain"))
        } else if !is_right {
            Some(("value", "is not what a record of that type has"))
        } else {
            None
        }
    }
}

impl BlocklistConfig {
    fn error(&self) -> Option<(&'static str, &'static str)> {
        let address = self.redirect_ip.as_ref().map(|text| text.parse::<IpAddr>());
        let is_web = ["http://", "https://"].iter().any(|scheme| self.url.starts_with(scheme));
        if !is_web || self.url.chars().any(|c| c.is_control() || c.is_whitespace()) {
            Some(("url", "is no address that begins with http:// or https://"))
        } else if address.as_ref().is_some_and(Result::is_err) {
            Some(("redirect_ip", "is no IP address"))
        } else if self.action == BlockAction::Redirect && address.is_none() {
            Some(("redirect_ip", "is needed with redirect"))
        } else {
            None
        }
    }
}

impl DnsConfig {
    /// What is wrong, each with its path.
    pub(super) fn errors(&self) -> Vec<FieldError> {
        let mut errors = Vec::new();
        let mut tell = |keys: &[&str], why: &str| {
            errors.push(FieldError::new(super::path(&[&["dns"][..], keys].concat()), why));
        };
        let upstreams: Vec<Result<Upstream, _>> =
            self.forwarding_servers.iter().map(|text| text.parse()).collect();
        for (i, upstream) in upstreams.iter().enumerate() {
            if let Err(why) = upstream {
                tell(&[&format!("forwarding_servers[{i}]")], why);
            }
        }
        let tls = upstreams.iter().flatten().filter(|server| server.tls_name.is_some()).count();
        if tls > 0 && tls < upstreams.len() {
            tell(&["forwarding_servers"], "are asked by TLS all, or none");
        }
        for (id, host) in &self.hosts {
            host.error().into_iter().for_each(|(field, why)| tell(&["hosts", id, field], why));
        }
        for (id, domain) in &self.domains {
            if !is_name(&domain.domain) {
                tell(&["domains", id, "domain"], "is no domain");
            }
            if domain.server.parse::<Upstream>().is_ok_and(|server| server.tls_name.is_none()) {
                continue;
            }
            tell(&["domains", id, "server"], "is no address such as 192.0.2.53 or 192.0.2.53@5353");
        }
        for (id, _) in self.acls.iter().filter(|(_, acl)| network(&acl.network).is_none()) {
            tell(&["acls", id, "network"], "is no address and no network");
        }
        for (id, list) in &self.blocklists {
            list.error().into_iter().for_each(|(field, why)| tell(&["blocklists", id, field], why));
        }
        for (section, all) in [("customblocks", &self.customblocks), ("whitelist", &self.whitelist)]
        {
            for domain in all.keys().filter(|domain| !is_name(domain)) {
                tell(&[section, domain], "is no domain");
            }
        }
        for (section, count, most) in [
            ("hosts", self.hosts.len(), ITEMS_MAX),
            ("domains", self.domains.len(), ITEMS_MAX),
            ("acls", self.acls.len(), ITEMS_MAX),
            ("customblocks", self.customblocks.len(), ITEMS_MAX),
            ("whitelist", self.whitelist.len(), ITEMS_MAX),
            ("blocklists", self.blocklists.len(), LISTS_MAX),
        ] {
            if count > most {
                tell(&[section], &format!("has at most {most}"));
            }
        }
        errors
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
    fn a_server_is_an_address_with_port_and_name_where_they_matter() {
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
    fn what_would_break_out_of_a_file_is_refused_with_its_place() {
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
}
