//! Traefik, the reverse proxy. Both of its files are JSON, which it reads as YAML.

mod check;

use super::daemon::{Checker, ConfigSource, Daemon, Dirs, Plan};
use super::error::CheckError;
use super::site::Site;
use config::{Configuration, ProxyConfig, ProxyRouterConfig};
use dataplane::Tool;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;

const MAIN: &str = "traefik.yml";
/// Routers, services and certificates. Traefik reloads them without closing connections.
const DYNAMIC: &str = "dynamic.yml";
/// The entry point of the metrics. No configured name starts with an underscore.
const METRICS: &str = "_metrics";

/// The reverse proxy.
pub static PROXY: Daemon = Daemon {
    name: "proxy",
    section: "proxy",
    tool: Tool { program: "traefik", package: "" },
    version: Some("version"),
    checker: Some(Checker::Function(|program, settings, dir| {
        Box::pin(check::run(program, settings, dir))
    })),
    unit: "tandem-proxy.service",
    other_unit: "",
    user: "tandem-proxy",
    main_file: MAIN,
    config_source: ConfigSource::Argument,
    arguments: &["--configFile"],
    reload: None,
    plan,
};

/// Has Traefik check the settings, even while the proxy is disabled.
///
/// # Errors
/// Traefik's first error.
pub async fn check_proxy(proxy: &ProxyConfig) -> Result<(), CheckError> {
    let dir = tempfile::tempdir().map_err(CheckError::TempDir)?;
    check::run(&PROXY.path(), &serde_json::to_string(proxy).unwrap_or_default(), dir.path()).await
}

fn plan(config: &Configuration, site: &Site, dirs: &Dirs) -> Option<Plan> {
    let proxy = &config.proxy;
    let address = config.proxy.served_address()?;
    let main = static_settings(proxy, address, &dirs.files.join(DYNAMIC), &dirs.state).to_string();
    Some(Plan {
        files: BTreeMap::from([
            (MAIN, main.clone()),
            (DYNAMIC, without_templates(&dynamic_settings(proxy, site))),
        ]),
        checked: serde_json::to_string(proxy).unwrap_or_default(),
        restart_settings: main,
        is_private: true,
        watched: Some(DYNAMIC),
        address: Some(address),
        ..Plan::default()
    })
}

/// Returns the settings as text. Traefik expands the dynamic file as a Go template, so `{{` is escaped. In JSON it can
/// occur only inside a string.
fn without_templates(settings: &Value) -> String {
    settings.to_string().replace("{{", r"\u007b\u007b")
}

/// Adds `objects` under the path `keys`, unless there are none: Traefik refuses an empty section.
fn add(parent: &mut Value, keys: [&str; 2], objects: Map<String, Value>) {
    if !objects.is_empty() {
        parent[keys[0]][keys[1]] = objects.into();
    }
}

fn static_settings(proxy: &ProxyConfig, address: Ipv4Addr, dynamic: &Path, state: &Path) -> Value {
    let mut all = json!({
        "global": { "checkNewVersion": false, "sendAnonymousUsage": false },
        "log": { "level": proxy.log_level, "noColor": true },
        "providers": { "providersThrottleDuration": "100ms", "file": { "filename": dynamic } },
    });
    for (name, entry_point) in proxy.entrypoints.iter().filter(|(_, entry)| entry.enabled) {
        let transport = if entry_point.udp { "udp" } else { "tcp" };
        all["entryPoints"][name] = entry_point.config.clone().into();
        all["entryPoints"][name]["address"] =
            format!("{address}:{}/{transport}", entry_point.port).into();
    }
    if proxy.access_log_enabled {
        all["accessLog"]["format"] = json!(proxy.access_log_format);
    }
    // Without any entry point, Traefik would open port 80 on every address.
    if proxy.metrics_enabled || all["entryPoints"].is_null() {
        all["entryPoints"][METRICS]["address"] = json!(proxy.metrics_address);
    }
    if proxy.metrics_enabled {
        all["metrics"]["prometheus"]["entryPoint"] = json!(METRICS);
    }
    for (name, resolver) in &proxy.cert_resolvers {
        all["certificatesResolvers"][name] = resolver.config.clone().into();
        all["certificatesResolvers"][name]["acme"]["storage"] =
            json!(state.join(format!("{name}.json")));
    }
    all
}

/// Returns the entry points of a router that names none: those marked as default, or else all of its protocol.
fn default_entry_points<'a>(proxy: &'a ProxyConfig, protocol: &str) -> Vec<&'a String> {
    let is_udp = protocol == "udp";
    let mut all = Vec::new();
    let mut marked = Vec::new();
    for (name, entry_point) in &proxy.entrypoints {
        if entry_point.enabled && entry_point.udp == is_udp {
            all.push(name);
            if entry_point.config.get("asDefault") == Some(&Value::Bool(true)) {
                marked.push(name);
            }
        }
    }
    if marked.is_empty() { all } else { marked }
}

fn router(proxy: &ProxyConfig, protocol: &str, router: &ProxyRouterConfig) -> Value {
    let mut value = json!({ "service": router.service, "entryPoints": router.entry_points });
    if router.entry_points.is_empty() {
        value["entryPoints"] = json!(default_entry_points(proxy, protocol));
    }
    // Traefik's UDP routers have neither a rule nor a priority.
    if protocol != "udp" {
        value["rule"] = json!(router.rule);
        value["priority"] = json!(router.priority);
    }
    if !router.middlewares.is_empty() {
        value["middlewares"] = json!(router.middlewares);
    }
    if let Some(tls) = &router.tls {
        value["tls"] = json!(tls);
    }
    value
}

/// Returns the contents of [`DYNAMIC`].
fn dynamic_settings(proxy: &ProxyConfig, site: &Site) -> Value {
    let mut all = json!({});
    for (protocol, routers, services) in proxy.protocols() {
        let routers = routers.iter().filter(|(_, one)| one.enabled);
        add(
            &mut all,
            [protocol, "routers"],
            routers.map(|(name, one)| (name.clone(), router(proxy, protocol, one))).collect(),
        );
        // Traefik expects the settings of a service or middleware under a key that names its type.
        let services = services.iter().filter(|(_, one)| one.enabled);
        let services =
            services.map(|(name, one)| (name.clone(), json!({ &one.service_type: one.config })));
        add(&mut all, [protocol, "services"], services.collect());
    }

    let mut middlewares = Map::new();
    for (name, middleware) in proxy.http_middlewares.iter().filter(|(_, entry)| entry.enabled) {
        let mut config = middleware.config.clone();
        // The users are stored as one secret with a user on each line, and Traefik takes a list.
        if let Some(users) = &middleware.users {
            let users = users.expose().lines().map(str::trim).filter(|line| !line.is_empty());
            config.insert("users".to_owned(), users.collect());
        }
        middlewares.insert(name.clone(), json!({ &middleware.middleware_type: config }));
    }
    add(&mut all, ["http", "middlewares"], middlewares);
    add(
        &mut all,
        ["tls", "options"],
        proxy.tls_options.iter().map(|(name, one)| (name.clone(), json!(one.config))).collect(),
    );
    // A certificate is either one that the cluster obtains by ACME, or a pair of files. The former is left out until it
    // has been issued, and is then given as PEM text, which Traefik takes in place of a path.
    let certificates = proxy.tls_certs.values().filter_map(|one| match &one.acme {
        Some(name) => site.certificates.get(name).map(
            |issued| json!({ "certFile": issued.chain_pem, "keyFile": issued.key_pem.expose() }),
        ),
        None => Some(json!({ "certFile": one.cert_file, "keyFile": one.key_file })),
    });
    let certificates: Vec<_> = certificates.collect();
    // Traefik refuses an empty section.
    if !certificates.is_empty() {
        all["tls"]["certificates"] = certificates.into();
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_cannot_become_a_template() {
        let settings = json!({ "a": { "b": "{{ env \"HOME\" }} {{{ \\{{" } });
        let text = without_templates(&settings);
        assert!(!text.contains("{{"), "{text}");
        assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), settings);
    }
}
