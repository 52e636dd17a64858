//! DNS resolver: settings, host overrides, domain forwarding and access lists.

mod blocklists;

use super::forms::{Form, check, extract, fields, text, to_form};
use super::interfaces::MessageError;
use super::ntp::Lines;
use super::{AifwResult, Bare, Created, Data, Done, Json, read};
use crate::http::extract::{Body, Enveloped, NoQuery, PathArg, WithMessage};
use crate::http::router::App;
use crate::http::routes::{delete, get, post, put};
use crate::http::stream::StreamGrant;
use crate::operations::dns::{self, records};
use crate::operations::live::open;
use api::types::dns::DnsFrame;
use api::types::dns::{DnsAcl, DnsDomain, DnsHost, DnsSettings, DnsStats, DnsZoneStats};
use axum::Router;
use axum::extract::Extension;
use axum::extract::ws::WebSocketUpgrade;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::{Query, State};
use axum::response::Response;
use futures::StreamExt as _;
use management::auth::caller::Caller;
use management::service::Api;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::Arc;

const SETTINGS: [&str; 11] = [
    "enabled",
    "dnssec",
    "rebind_protection",
    "blocklists_enabled",
    "num_threads",
    "msg_cache_size",
    "rrset_cache_size",
    "cache_max_ttl",
    "cache_min_ttl",
    "prefetch",
    "log_queries",
];
const HOST: [&str; 7] =
    ["hostname", "domain", "record_type", "value", "mx_priority", "description", "enabled"];
const DOMAIN: [&str; 4] = ["domain", "server", "description", "enabled"];
const ACL: [&str; 3] = ["network", "action", "description"];

/// Read-only fields of the form.
fn fixed() -> Form {
    fields(json!({
        "backend": "unbound",
        "listen_interfaces": ["0.0.0.0"],
        "port": 53,
        "dns64": false,
        "register_dhcp": false,
        "dhcp_domain": "",
        "local_zone_type": "transparent",
        "outgoing_interface": null,
        "prefetch_key": true,
        "infra_host_ttl": 900,
        "unwanted_reply_threshold": 0,
        "log_replies": false,
        "log_verbosity": 1,
        "query_timeout_ms": 0,
        "hide_identity": true,
        "hide_version": true,
        "private_addresses": [],
        "use_system_nameservers": false,
        "blocklist_urls": [],
        "whitelist": [],
        "blocklist_action": "nxdomain",
        "blocklist_redirect_ip": null,
        "custom_options": "",
        "probe_enabled": true,
    }))
}

/// Upstream DNS servers. We keep one list; AiFw has one for plain DNS and one for DNS over TLS.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
struct Forwarding {
    forwarding_enabled: bool,
    forwarding_servers: Vec<String>,
    dot_enabled: bool,
    dot_upstream: Vec<String>,
}

const FORWARDING: [&str; 4] =
    ["forwarding_enabled", "forwarding_servers", "dot_enabled", "dot_upstream"];

/// Returns the texts in a form's list.
fn text_list(form: &Form, name: &str) -> Vec<String> {
    let Some(Value::Array(items)) = form.get(name) else { return Vec::new() };
    items.iter().filter_map(Value::as_str).map(str::to_owned).collect()
}

impl Forwarding {
    fn of(servers: Vec<String>) -> Self {
        // A server for DNS over TLS has its name after `#`, as in `192.0.2.53@853#dns.example`.
        let (by_tls, plain): (Vec<_>, Vec<_>) = servers.into_iter().partition(|s| s.contains('#'));
        Self {
            forwarding_enabled: !(by_tls.is_empty() && plain.is_empty()),
            forwarding_servers: plain,
            dot_enabled: !by_tls.is_empty(),
            dot_upstream: by_tls,
        }
    }

    /// Returns the upstream servers of a form; `None` if it has no forwarding fields.
    fn servers(form: &Form) -> Option<Vec<String>> {
        let is_enabled = form.get("forwarding_enabled")?.as_bool()?;
        if !is_enabled {
            return Some(Vec::new());
        }
        let uses_tls = form.get("dot_enabled").and_then(Value::as_bool).unwrap_or(false);
        Some(text_list(form, if uses_tls { "dot_upstream" } else { "forwarding_servers" }))
    }
}

#[derive(Serialize)]
struct Servers {
    servers: Vec<String>,
}

async fn host_resolvers(api: State<Arc<Api>>) -> Bare<Servers> {
    let Enveloped(found, _) = dns::list_name_servers(api, read(NoQuery {})).await;
    Bare(Servers { servers: found.servers })
}

#[derive(Serialize)]
struct Status {
    running: bool,
    version: String,
    backend: String,
    total_hosts: usize,
    total_domains: usize,
    total_acls: usize,
    queries_total: u64,
    cache_hits: u64,
    cache_misses: u64,
    listening_udp: bool,
    listening_tcp: bool,
    last_switch_at: Option<String>,
    last_switch_result: Option<String>,
    probe_enabled: bool,
}

async fn status(api: State<Arc<Api>>) -> AifwResult<Bare<Status>> {
    let Enveloped(current, _) = dns::dns_status(api, read(NoQuery {})).await?;
    Ok(Bare(Status {
        running: current.running,
        version: current.version,
        backend: current.backend,
        total_hosts: current.total_hosts,
        total_domains: current.total_domains,
        total_acls: current.total_acls,
        queries_total: current.queries_total,
        cache_hits: current.cache_hits,
        cache_misses: current.cache_misses,
        listening_udp: current.running,
        listening_tcp: current.running,
        last_switch_at: None,
        last_switch_result: None,
        probe_enabled: true,
    }))
}

/// Converts the cache and blocklist statistics. Evictions and per-list hits are not counted.
fn counts(DnsStats { ts, cache, rpz, .. }: DnsStats) -> Value {
    let zone = |zone: DnsZoneStats| json!({ "name": zone.name, "rules": zone.rules, "hits": 0 });
    let per_zone: Vec<_> = rpz.per_zone.into_iter().map(zone).collect();
    json!({
        "ts": ts,
        "cache": {
            "entries": cache.entries, "max_entries": 0, "hits": cache.hits, "misses": cache.misses,
            "insertions": cache.misses, "evictions": 0, "hit_rate_pct": cache.hit_rate_pct,
        },
        "rpz": { "rules": rpz.rules, "zones": rpz.zones, "hits": 0, "per_zone": per_zone },
    })
}

async fn stats(api: State<Arc<Api>>) -> AifwResult<Bare<Value>> {
    Ok(Bare(counts(dns::dns_stats(api, read(NoQuery {})).await?.0)))
}

async fn socket(
    State(app): State<App>,
    Extension(grant): Extension<StreamGrant>,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> AifwResult<Response> {
    let texts = dns::stream::frames(app.api.clone()).map(|frame| match frame {
        DnsFrame::Stats(stats) => json!({ "type": "stats", "data": counts(stats) }).to_string(),
        DnsFrame::Block(_) => json!(frame).to_string(),
    });
    Ok(open(&app, grant, upgrade, texts.boxed())?)
}

async fn settings(api: State<Arc<Api>>) -> AifwResult<Bare<Form>> {
    let Enveloped(current, _) = dns::dns_config(api, read(NoQuery {})).await?;
    let forwarding = Forwarding::of(current.forwarding_servers.clone().unwrap_or_default());
    let form = to_form(&forwarding, &FORWARDING, fixed());
    Ok(Bare(to_form(&current, &SETTINGS, form)))
}

async fn change(caller: Caller, api: State<Arc<Api>>, Json(form): Json<Form>) -> AifwResult<Done> {
    check(&form, &fixed())?;
    let forwarding_servers = Forwarding::servers(&form);
    let request = DnsSettings { forwarding_servers, ..extract(form, &SETTINGS)? };
    let WithMessage(message, ..) = dns::set_dns_config(caller, api, Body(request)).await?;
    Ok(Done(message))
}

/// Result of a service action.
#[derive(Serialize)]
struct Report {
    backend: &'static str,
    enabled: bool,
    probe_udp: bool,
    probe_tcp: bool,
    rolled_back: bool,
    previous: Option<String>,
    message: String,
}

/// Builds the report from the settings instead of a probe: the resolver may take a moment to start, which the UI would
/// show as a failure.
async fn report(api: State<Arc<Api>>, message: String) -> Result<Bare<Report>, MessageError> {
    let Enveloped(current, _) = dns::dns_config(api, read(NoQuery {})).await?;
    let enabled = current.enabled.unwrap_or_default();
    Ok(Bare(Report {
        backend: "unbound",
        enabled,
        probe_udp: enabled,
        probe_tcp: enabled,
        rolled_back: false,
        previous: None,
        message,
    }))
}

async fn apply(api: State<Arc<Api>>) -> Result<Bare<Report>, MessageError> {
    let done = dns::apply_dns(api.clone()).await?;
    report(api, done.0.to_owned()).await
}

async fn start(caller: Caller, api: State<Arc<Api>>) -> Result<Bare<Report>, MessageError> {
    let WithMessage(message, ..) = dns::start_dns(caller, api.clone()).await?;
    report(api, message).await
}

async fn stop(caller: Caller, api: State<Arc<Api>>) -> Result<Bare<Report>, MessageError> {
    let WithMessage(message, ..) = dns::stop_dns(caller, api.clone()).await?;
    report(api, message).await
}

async fn restart(caller: Caller, api: State<Arc<Api>>) -> Result<Bare<Report>, MessageError> {
    let WithMessage(message, ..) = dns::restart_dns(caller, api.clone()).await?;
    report(api, message).await
}

async fn log(api: State<Arc<Api>>, Query(lines): Query<Lines>) -> AifwResult<Data<Vec<String>>> {
    let Enveloped(log, _) = dns::dns_log(api, read(lines.into())).await?;
    Ok(Data(log.lines))
}

/// An entry with an empty creation time, which is not stored.
#[derive(Serialize)]
struct WithCreatedAt<T> {
    #[serde(flatten)]
    entry: T,
    created_at: &'static str,
}

fn with_created_at<T>(entry: T) -> WithCreatedAt<T> {
    WithCreatedAt { entry, created_at: "" }
}

async fn hosts(api: State<Arc<Api>>) -> AifwResult<Data<Vec<WithCreatedAt<DnsHost>>>> {
    let Enveloped(list, _) = records::list_dns_hosts(api, read(NoQuery {})).await?;
    Ok(Data(list.hosts.into_iter().map(with_created_at).collect()))
}

async fn add_host(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> AifwResult<Created<WithCreatedAt<DnsHost>>> {
    let request = Body(extract(form, &HOST)?);
    let (_, Enveloped(host, _)) = records::create_dns_host(caller, api, request).await?;
    Ok(Created(with_created_at(host)))
}

async fn change_host(
    caller: Caller,
    api: State<Arc<Api>>,
    id: PathArg<String>,
    Json(form): Json<Form>,
) -> AifwResult<Data<WithCreatedAt<DnsHost>>> {
    let request = Body(extract(form, &HOST)?);
    let Enveloped(host, _) = records::update_dns_host(caller, api, id, request).await?;
    Ok(Data(with_created_at(host)))
}

async fn remove_host(
    caller: Caller,
    api: State<Arc<Api>>,
    id: PathArg<String>,
) -> AifwResult<Done> {
    records::delete_dns_host(caller, api, id).await?;
    Ok(Done("Host override deleted".to_owned()))
}

async fn domains(api: State<Arc<Api>>) -> AifwResult<Data<Vec<WithCreatedAt<DnsDomain>>>> {
    let Enveloped(list, _) = records::list_dns_domains(api, read(NoQuery {})).await?;
    Ok(Data(list.domains.into_iter().map(with_created_at).collect()))
}

/// Reads a domain's form, in which the server's port may follow a colon.
fn domain_of<T: DeserializeOwned>(mut form: Form) -> AifwResult<T> {
    if let Ok(server) = text(&form, "server").parse::<SocketAddr>() {
        form["server"] = json!(format!("{}@{}", server.ip(), server.port()));
    }
    extract(form, &DOMAIN)
}

async fn add_domain(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> AifwResult<Created<WithCreatedAt<DnsDomain>>> {
    let request = Body(domain_of(form)?);
    let (_, Enveloped(domain, _)) = records::create_dns_domain(caller, api, request).await?;
    Ok(Created(with_created_at(domain)))
}

async fn change_domain(
    caller: Caller,
    api: State<Arc<Api>>,
    id: PathArg<String>,
    Json(form): Json<Form>,
) -> AifwResult<Data<WithCreatedAt<DnsDomain>>> {
    let request = Body(domain_of(form)?);
    let Enveloped(domain, _) = records::update_dns_domain(caller, api, id, request).await?;
    Ok(Data(with_created_at(domain)))
}

async fn remove_domain(
    caller: Caller,
    api: State<Arc<Api>>,
    id: PathArg<String>,
) -> AifwResult<Done> {
    records::delete_dns_domain(caller, api, id).await?;
    Ok(Done("Domain override deleted".to_owned()))
}

async fn acls(api: State<Arc<Api>>) -> AifwResult<Data<Vec<WithCreatedAt<DnsAcl>>>> {
    let Enveloped(list, _) = records::list_dns_acls(api, read(NoQuery {})).await?;
    Ok(Data(list.acls.into_iter().map(with_created_at).collect()))
}

async fn add_acl(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> AifwResult<Created<WithCreatedAt<DnsAcl>>> {
    let request = Body(extract(form, &ACL)?);
    let (_, Enveloped(acl, _)) = records::create_dns_acl(caller, api, request).await?;
    Ok(Created(with_created_at(acl)))
}

async fn remove_acl(caller: Caller, api: State<Arc<Api>>, id: PathArg<String>) -> AifwResult<Done> {
    records::delete_dns_acl(caller, api, id).await?;
    Ok(Done("Access rule deleted".to_owned()))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/dns", get(host_resolvers).merge(put(super::updates::set_name_servers)))
        .route("/api/v1/dns/stats", get(stats))
        .route("/api/v1/dns/stream", get(socket))
        .route("/api/v1/dns/resolver/status", get(status))
        .route("/api/v1/dns/resolver/config", get(settings).merge(put(change)))
        .route("/api/v1/dns/resolver/apply", post(apply))
        .route("/api/v1/dns/resolver/start", post(start))
        .route("/api/v1/dns/resolver/stop", post(stop))
        .route("/api/v1/dns/resolver/restart", post(restart))
        .route("/api/v1/dns/resolver/logs", get(log))
        .route("/api/v1/dns/resolver/hosts", get(hosts).merge(post(add_host)))
        .route("/api/v1/dns/resolver/hosts/{id}", put(change_host).merge(delete(remove_host)))
        .route("/api/v1/dns/resolver/domains", get(domains).merge(post(add_domain)))
        .route("/api/v1/dns/resolver/domains/{id}", put(change_domain).merge(delete(remove_domain)))
        .route("/api/v1/dns/resolver/acls", get(acls).merge(post(add_acl)))
        .route("/api/v1/dns/resolver/acls/{id}", delete(remove_acl))
        .merge(blocklists::routes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwarding_servers_round_trip_through_both_lists() {
        let list = |servers: &[&str]| servers.iter().map(|s| (*s).to_owned()).collect::<Vec<_>>();
        for servers in [list(&[]), list(&["192.0.2.53"]), list(&["192.0.2.53@853#dns.example"])] {
            let form = fields(serde_json::to_value(Forwarding::of(servers.clone())).unwrap());
            assert_eq!(Forwarding::servers(&form), Some(servers));
        }
        let off = json!({ "forwarding_enabled": false, "forwarding_servers": ["192.0.2.53"] });
        assert_eq!(Forwarding::servers(&fields(off)), Some(Vec::new()));
        assert_eq!(Forwarding::servers(&fields(json!({ "enabled": true }))), None);
    }
}
