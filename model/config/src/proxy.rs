//! The reverse proxy. Its objects are Traefik's; their `config` holds the options in Traefik's own form.

use super::Configuration;
use super::problems::Problems;
use crate::{FieldError, Section};
use model::{Permission, Pool, Secret};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[Section {
    level: 9,
    // It can publish any server that a node reaches.
    permissions: &[Permission::ProxyWrite],
    is_host_specific: true,
    errors: |config, pools| config.proxy_errors(pools),
    ..Section::new("proxy")
}];

const OBJECTS_MAX: usize = 256;

/// Traefik as a reverse proxy on every data node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ProxyConfig {
    /// Whether Traefik runs.
    pub enabled: bool,
    /// The address of the entry points. The core routes it to the group's core address, so it follows a failover.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, example = "203.0.113.251")]
    pub address: Option<Ipv4Addr>,
    /// The group with which BGP and OSPF announce the address; the first group if absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// Traefik's log level.
    #[schema(pattern = "^(DEBUG|INFO|WARN|ERROR)$")]
    pub log_level: String,
    /// Whether each HTTP request is logged.
    pub access_log_enabled: bool,
    /// `common` or `json`.
    #[schema(pattern = "^(common|json)$")]
    pub access_log_format: String,
    /// Whether Traefik serves Prometheus metrics.
    pub metrics_enabled: bool,
    /// Address and port of the metrics on each node.
    #[schema(max_length = 63)]
    pub metrics_address: String,
    /// Entry points by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub entrypoints: BTreeMap<String, ProxyEntrypointConfig>,
    /// HTTP routers by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub http_routers: BTreeMap<String, ProxyRouterConfig>,
    /// HTTP services by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub http_services: BTreeMap<String, ProxyServiceConfig>,
    /// HTTP middlewares by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub http_middlewares: BTreeMap<String, ProxyMiddlewareConfig>,
    /// TCP routers by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tcp_routers: BTreeMap<String, ProxyRouterConfig>,
    /// TCP services by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tcp_services: BTreeMap<String, ProxyServiceConfig>,
    /// UDP routers by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub udp_routers: BTreeMap<String, ProxyRouterConfig>,
    /// UDP services by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub udp_services: BTreeMap<String, ProxyServiceConfig>,
    /// Certificates by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tls_certs: BTreeMap<String, ProxyCertificateConfig>,
    /// TLS options by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tls_options: BTreeMap<String, ProxyOptionsConfig>,
    /// Traefik's own ACME resolvers by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub cert_resolvers: BTreeMap<String, ProxyOptionsConfig>,
}

impl Default for ProxyConfig {
    fn default() -> Self {
        Self {
            enabled: false,
            address: None,
            group: None,
            log_level: "INFO".to_owned(),
            access_log_enabled: true,
            access_log_format: "common".to_owned(),
            metrics_enabled: false,
            metrics_address: "127.0.0.1:8082".to_owned(),
            entrypoints: BTreeMap::new(),
            http_routers: BTreeMap::new(),
            http_services: BTreeMap::new(),
            http_middlewares: BTreeMap::new(),
            tcp_routers: BTreeMap::new(),
            tcp_services: BTreeMap::new(),
            udp_routers: BTreeMap::new(),
            udp_services: BTreeMap::new(),
            tls_certs: BTreeMap::new(),
            tls_options: BTreeMap::new(),
            cert_resolvers: BTreeMap::new(),
        }
    }
}

fn yes() -> bool {
    true
}

fn load_balancer() -> String {
    "loadBalancer".to_owned()
}

/// A port on the proxy's address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProxyEntrypointConfig {
    /// Whether it is in use.
    #[serde(default = "yes")]
    pub enabled: bool,
    /// The port.
    #[schema(minimum = 1, maximum = 65_535)]
    pub port: u16,
    /// Whether it is a UDP port instead of a TCP port.
    #[serde(default)]
    pub udp: bool,
    /// Traefik's further options of an entry point, such as `http` and `transport`.
    #[serde(default)]
    #[schema(value_type = Object)]
    pub config: Map<String, Value>,
}

/// A router, which passes matching requests or connections to a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProxyRouterConfig {
    /// Whether it is in use.
    #[serde(default = "yes")]
    pub enabled: bool,
    /// The rule in Traefik's syntax. A UDP router has none.
    #[serde(default)]
    #[schema(max_length = 4096, example = "Host(`portal.example.net`)")]
    pub rule: String,
    /// The service.
    #[schema(min_length = 1, max_length = 63)]
    pub service: String,
    /// Its entry points; all if empty.
    #[serde(default)]
    #[schema(max_items = 32)]
    pub entry_points: Vec<String>,
    /// The middlewares of an HTTP router, in order.
    #[serde(default)]
    #[schema(max_items = 32)]
    pub middlewares: Vec<String>,
    /// Higher values are tried first; 0 uses the rule's length.
    #[serde(default)]
    pub priority: u32,
    /// Traefik's TLS options of a router. If present, even as `{}`, the router accepts only TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub tls: Option<Map<String, Value>>,
}

/// The servers behind a router.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProxyServiceConfig {
    /// Whether it is in use.
    #[serde(default = "yes")]
    pub enabled: bool,
    /// `loadBalancer`, `weighted`, `mirroring` or `failover`.
    #[serde(default = "load_balancer")]
    #[schema(pattern = "^(loadBalancer|weighted|mirroring|failover)$")]
    pub service_type: String,
    /// Traefik's options of that type, such as `servers`.
    #[schema(value_type = Object)]
    pub config: Map<String, Value>,
}

/// A step that changes or refuses HTTP requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProxyMiddlewareConfig {
    /// Whether it is in use.
    #[serde(default = "yes")]
    pub enabled: bool,
    /// Traefik's name of the type, such as `rateLimit` or `basicAuth`.
    #[schema(pattern = "^[A-Za-z]{1,40}$")]
    pub middleware_type: String,
    /// Traefik's options of that type.
    #[serde(default)]
    #[schema(value_type = Object)]
    pub config: Map<String, Value>,
    /// The users of `basicAuth` or `digestAuth` as htpasswd or htdigest prints them, one on each line.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, max_length = 16_384)]
    pub users: Option<Secret>,
}

/// A certificate for the routers with TLS, which choose it by server name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ProxyCertificateConfig {
    /// One of `acme.certificates`, instead of the two files.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acme: Option<String>,
    /// Path of the certificate chain on every data node.
    #[schema(max_length = 255)]
    pub cert_file: String,
    /// Path of its private key.
    #[schema(max_length = 255)]
    pub key_file: String,
}

/// An object that consists of Traefik's options.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ProxyOptionsConfig {
    /// The options.
    #[schema(value_type = Object)]
    pub config: Map<String, Value>,
}

impl ProxyConfig {
    /// Returns the address while the proxy is enabled.
    #[must_use]
    pub fn served_address(&self) -> Option<Ipv4Addr> {
        if self.enabled { self.address } else { None }
    }

    /// Returns the UDP or TCP ports of the enabled entry points.
    #[must_use]
    pub fn ports(&self, udp: bool) -> BTreeSet<u16> {
        let open = self.entrypoints.values().filter(|one| one.enabled && one.udp == udp);
        open.map(|one| one.port).collect()
    }

    /// Returns the routers and services of each protocol.
    #[must_use]
    pub fn protocols(&self) -> [ProxyProtocol<'_>; 3] {
        [
            ("http", &self.http_routers, &self.http_services),
            ("tcp", &self.tcp_routers, &self.tcp_services),
            ("udp", &self.udp_routers, &self.udp_services),
        ]
    }

    /// Checks what the routers refer to. Traefik checks the rest before a commit.
    fn check_routers(&self, problems: &mut Problems) {
        for (protocol, routers, services) in self.protocols() {
            let key = format!("{protocol}_routers");
            problems.names(&key, routers, OBJECTS_MAX);
            problems.names(&format!("{protocol}_services"), services, OBJECTS_MAX);
            for (name, router) in routers.iter().filter(|(_, router)| router.enabled) {
                let has_service = services.get(&router.service).is_some_and(|one| one.enabled);
                if !has_service {
                    let why = "is not an enabled service of this protocol";
                    problems.reject(&[&key, name, "service"], why);
                }
                for (field, why) in self.router_errors(protocol, router) {
                    problems.reject(&[&key, name, field], why);
                }
            }
        }
    }

    /// Returns the invalid keys of a router, apart from `service`, each with its problem.
    fn router_errors(
        &self,
        protocol: &str,
        router: &ProxyRouterConfig,
    ) -> Vec<(&'static str, &'static str)> {
        let mut errors = Vec::new();
        let is_udp = protocol == "udp";

        let are_open = router.entry_points.iter().all(|name| {
            self.entrypoints.get(name).is_some_and(|one| one.enabled && one.udp == is_udp)
        });
        // A router that names no entry point uses all of them, so its protocol needs at least one.
        if !are_open || self.ports(is_udp).is_empty() {
            errors.push(("entry_points", "must be enabled entry points of this protocol"));
        }

        let are_usable = router.middlewares.iter().all(|name| {
            protocol == "http" && self.http_middlewares.get(name).is_some_and(|one| one.enabled)
        });
        if !are_usable {
            errors.push(("middlewares", "must be enabled middlewares, and only in an HTTP router"));
        }

        // A UDP router has no rule: it takes all that arrives at its entry points.
        if !is_udp && router.rule.is_empty() {
            errors.push(("rule", "is missing"));
        }
        if is_udp && router.tls.is_some() {
            errors.push(("tls", "does not apply to UDP"));
        }
        if let Some(tls) = &router.tls
            && let Some(resolver) = tls.get("certResolver").and_then(Value::as_str)
            && !self.cert_resolvers.contains_key(resolver)
        {
            errors.push(("tls", "names an unknown certResolver"));
        }
        errors
    }
}

/// A protocol's name in Traefik, with its routers and services.
pub type ProxyProtocol<'a> = (
    &'static str,
    &'a BTreeMap<String, ProxyRouterConfig>,
    &'a BTreeMap<String, ProxyServiceConfig>,
);

/// Whether an object has this key. Traefik ignores the case of keys.
fn has_key(object: &Map<String, Value>, wanted: &str) -> bool {
    object.keys().any(|key| key.eq_ignore_ascii_case(wanted))
}

impl Configuration {
    fn check_proxy_address(&self, pools: &[Pool], problems: &mut Problems) {
        let proxy = &self.proxy;
        let why =
            "is missing: clients connect to it, and the core routes it to the group's core address";
        problems.require(!proxy.enabled || proxy.address.is_some(), &["address"], why);
        let is_group = proxy.group.as_ref().is_none_or(|name| self.groups.contains_key(name));
        problems.require(is_group, &["group"], "is not a redundancy group");

        let Some(address) = proxy.address else { return };
        let is_host = !address.is_loopback() && (1..224).contains(&address.octets()[0]);
        problems.require(is_host, &["address"], "is not a host address");
        let used = self
            .used_networks(pools)
            .into_iter()
            .find(|used| used.network.contains(&IpAddr::V4(address)));
        if let Some(used) = used {
            problems.reject(&["address"], &format!("belongs to {}", used.used_by));
        } else if [self.vpn.address, self.radius.nas_address()].contains(&Some(address)) {
            problems.reject(&["address"], "belongs to the VPN or RADIUS");
        }
    }

    /// Validates the section `proxy`. Traefik itself checks its own options before a commit. `pools` is empty if the
    /// pools have errors themselves.
    pub(super) fn proxy_errors(&self, pools: &[Pool]) -> Vec<FieldError> {
        let proxy = &self.proxy;
        let mut problems = Problems::new("proxy");
        self.check_proxy_address(pools, &mut problems);
        let is_address = proxy.metrics_address.parse::<SocketAddr>().is_ok();
        problems.require(
            is_address,
            &["metrics_address"],
            "is not an address with a port, such as 127.0.0.1:8082",
        );
        // `names` checks the syntax of a map's keys, and that the map has at most this many entries.
        problems.names("entrypoints", &proxy.entrypoints, 32);
        problems.names("http_middlewares", &proxy.http_middlewares, OBJECTS_MAX);
        problems.names("tls_certs", &proxy.tls_certs, OBJECTS_MAX);
        problems.names("tls_options", &proxy.tls_options, OBJECTS_MAX);
        problems.names("cert_resolvers", &proxy.cert_resolvers, 16);

        let mut ports = BTreeSet::new();
        for (name, entrypoint) in proxy.entrypoints.iter().filter(|(_, one)| one.enabled) {
            // TCP and UDP may use the same number. `served_ports` has the ports of the node's DNS and NTP services, if
            // those are enabled.
            let is_new = ports.insert((entrypoint.port, entrypoint.udp));
            if !is_new || self.served_ports().contains(&entrypoint.port) {
                let why = "is used by another entry point, or by DNS or NTP";
                problems.reject(&["entrypoints", name, "port"], why);
            }
            // An entry point listens on `proxy.address` and its `port`. An `address` in `config` would conflict with
            // them.
            if has_key(&entrypoint.config, "address") {
                let why = "cannot have an address: set port";
                problems.reject(&["entrypoints", name, "config"], why);
            }
        }
        for (name, middleware) in &proxy.http_middlewares {
            // The schema does not mark `config` as a secret, so responses would show the password hashes.
            if has_key(&middleware.config, "users") {
                let why =
                    "cannot have users, which are secret: set them in the key users beside it";
                problems.reject(&["http_middlewares", name, "config"], why);
            }
        }

        for (name, cert) in &proxy.tls_certs {
            let is_valid = match &cert.acme {
                Some(name) => self.acme.certificates.contains_key(name),
                None => cert.cert_file.starts_with('/') && cert.key_file.starts_with('/'),
            };
            let why = "needs one of acme.certificates in acme, or absolute paths in cert_file and key_file";
            problems.require(is_valid, &["tls_certs", name], why);
        }
        for (name, resolver) in &proxy.cert_resolvers {
            let acme = resolver.config.get("acme").and_then(Value::as_object);
            // The generated configuration adds `acme.storage` to every resolver, so a resolver must be of the kind
            // `acme`. `eab` has the key of an external account binding, which API responses would show, since `config`
            // is not marked as a secret.
            let is_valid =
                resolver.config.len() == 1 && acme.is_some_and(|acme| !has_key(acme, "eab"));
            let why = "must be one object acme, without the secret eab";
            problems.require(is_valid, &["cert_resolvers", name, "config"], why);
        }
        proxy.check_routers(&mut problems);
        problems.into_errors()
    }
}

#[cfg(test)]
mod tests {
    use super::super::problems::error_paths;
    use serde_json::json;

    #[test]
    fn a_router_needs_objects_of_its_own_protocol() {
        let good = json!({ "proxy": {
            "enabled": true, "address": "203.0.113.251", "entrypoints": { "web": { "port": 80 } },
            "http_services": { "portal": { "config": { "servers": [{ "url": "http://192.0.2.1" }] } } },
            "http_routers": { "portal": { "rule": "Path(`/`)", "service": "portal" } },
        } });
        assert_eq!(error_paths(&good), [""; 0]);
        for (pointer, key, value, want) in [
            ("/proxy", "address", json!("127.0.0.1"), "address"),
            ("/proxy/entrypoints/web", "udp", json!(true), "http_routers.portal.entry_points"),
            (
                "/proxy/entrypoints/web",
                "config",
                json!({ "Address": ":22" }),
                "entrypoints.web.config",
            ),
            ("/proxy/http_services/portal", "enabled", json!(false), "http_routers.portal.service"),
            (
                "/proxy/http_routers/portal",
                "service",
                json!("api@internal"),
                "http_routers.portal.service",
            ),
            (
                "/proxy/http_routers/portal",
                "middlewares",
                json!(["login"]),
                "http_routers.portal.middlewares",
            ),
        ] {
            let mut tree = good.clone();
            tree.pointer_mut(pointer).unwrap()[key] = value;
            assert_eq!(error_paths(&tree), [format!("proxy.{want}")]);
        }
    }
}
