//! DHCP server. AiFw's subnets are our pools.

mod reservations;
mod subnets;

use super::ntp::Lines;
use super::rules::non_empty;
use super::{AifwResult, Bare, Data, Done, Json, bad_request, read, time};
use crate::http::extract::{Body, Enveloped, NoQuery, PathArg};
use crate::http::router::App;
use crate::http::routes::{delete, get, post, put};
use crate::operations::dhcp::{self, service};
use api::types::dhcp::{DhcpHaStatus, DhcpLease, DhcpPoolStats, DhcpV4Config};
use api::types::network::PageQuery;
use axum::Router;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use management::auth::caller::Caller;
use management::service::Api;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Relay rate limit to report. There is none, but the UI rejects 0 and would not save the form.
const UNLIMITED: u32 = u32::MAX;
/// Maximum number of leases in one response, as in AiFw.
const LEASES_MAX: usize = 10_000;

#[derive(Serialize)]
struct Usage {
    subnet: String,
    total: u64,
    allocated: u64,
    available: u64,
    utilization: f64,
}

impl From<DhcpPoolStats> for Usage {
    fn from(stats: DhcpPoolStats) -> Self {
        let DhcpPoolStats { subnet, total, allocated, available, utilization, .. } = stats;
        Self { subnet, total, allocated, available, utilization }
    }
}

#[derive(Serialize)]
struct Status {
    running: bool,
    version: String,
    /// Always `null`.
    uptime: Option<String>,
    total_subnets: usize,
    total_reservations: usize,
    active_leases: u64,
    ha: DhcpHaStatus,
    pool_stats: Vec<Usage>,
}

/// Settings common to all pools. The UI sends back all fields.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Settings {
    enabled: bool,
    interfaces: Vec<String>,
    authoritative: bool,
    /// 0 if the pools differ.
    default_lease_time: u32,
    max_lease_time: u32,
    /// Empty if the pools differ.
    dns_servers: Vec<Ipv4Addr>,
    domain_name: String,
    domain_search: Vec<String>,
    ntp_servers: Vec<Ipv4Addr>,
    wins_servers: Vec<Ipv4Addr>,
    next_server: Option<String>,
    boot_filename: Option<String>,
    log_level: String,
    log_format: String,
    api_port: u16,
    workers: u32,
    #[serde(default = "yes")]
    accept_relayed: bool,
    #[serde(default = "unlimited")]
    relay_rate_limit_burst: u32,
    #[serde(default = "unlimited")]
    relay_rate_limit_pps: f64,
}

fn yes() -> bool {
    true
}

fn unlimited<T: From<u32>>() -> T {
    UNLIMITED.into()
}

impl From<DhcpV4Config> for Settings {
    fn from(config: DhcpV4Config) -> Self {
        Self {
            enabled: config.enabled.unwrap_or_default(),
            interfaces: config.interfaces.unwrap_or_default(),
            authoritative: config.authoritative.unwrap_or_default(),
            default_lease_time: config.default_lease_time.unwrap_or_default(),
            max_lease_time: config.max_lease_time.unwrap_or_default(),
            dns_servers: config.dns_servers.unwrap_or_default(),
            domain_name: config.domain_name.unwrap_or_default(),
            domain_search: config.domain_search.unwrap_or_default(),
            ntp_servers: config.ntp_servers.unwrap_or_default(),
            wins_servers: config.wins_servers.unwrap_or_default(),
            next_server: config.next_server,
            boot_filename: config.boot_filename,
            log_level: config.log_level.unwrap_or_default(),
            log_format: config.log_format.unwrap_or_default(),
            api_port: config.api_port.unwrap_or_default(),
            workers: config.workers.unwrap_or_default(),
            accept_relayed: config.accept_relayed.unwrap_or_default(),
            relay_rate_limit_burst: unlimited(),
            relay_rate_limit_pps: unlimited(),
        }
    }
}

/// Returns the submitted value if it differs from the current one.
fn changed<T: PartialEq>(submitted: T, current: &T) -> Option<T> {
    if submitted == *current { None } else { Some(submitted) }
}

/// Like [`changed`], for a text where `null` and empty mean the same.
fn changed_text(submitted: Option<String>, current: Option<&str>) -> Option<String> {
    let submitted = submitted.unwrap_or_default();
    if submitted == current.unwrap_or_default() { None } else { Some(submitted) }
}

impl Settings {
    /// Returns a request with only the fields that differ from `current`, so that per-pool values are not overwritten.
    fn request(self, current: &Self) -> DhcpV4Config {
        DhcpV4Config {
            enabled: changed(self.enabled, &current.enabled),
            interfaces: changed(self.interfaces, &current.interfaces),
            authoritative: changed(self.authoritative, &current.authoritative),
            accept_relayed: changed(self.accept_relayed, &current.accept_relayed),
            relay_rate_limit_burst: changed(
                self.relay_rate_limit_burst,
                &current.relay_rate_limit_burst,
            ),
            relay_rate_limit_pps: changed(self.relay_rate_limit_pps, &current.relay_rate_limit_pps),
            default_lease_time: changed(self.default_lease_time, &current.default_lease_time),
            max_lease_time: changed(self.max_lease_time, &current.max_lease_time),
            dns_servers: changed(self.dns_servers, &current.dns_servers),
            domain_name: changed(self.domain_name, &current.domain_name),
            domain_search: changed(self.domain_search, &current.domain_search),
            ntp_servers: changed(self.ntp_servers, &current.ntp_servers),
            wins_servers: changed(self.wins_servers, &current.wins_servers),
            next_server: changed_text(self.next_server, current.next_server.as_deref()),
            boot_filename: changed_text(self.boot_filename, current.boot_filename.as_deref()),
            log_level: changed(self.log_level, &current.log_level),
            log_format: changed(self.log_format, &current.log_format),
            api_port: changed(self.api_port, &current.api_port),
            workers: changed(self.workers, &current.workers),
        }
    }
}

#[derive(Serialize)]
struct Lease {
    ip_address: Ipv4Addr,
    mac_address: String,
    hostname: Option<String>,
    client_id: Option<String>,
    state: &'static str,
    lease_time: u32,
    starts: String,
    expires: String,
    subnet: Option<String>,
}

impl Lease {
    /// Converts a lease. `networks` maps pool IDs to their networks.
    fn new(lease: DhcpLease, networks: &BTreeMap<String, String>) -> Self {
        Self {
            ip_address: lease.ip_address,
            mac_address: lease.mac_address.to_string(),
            hostname: non_empty(lease.hostname),
            client_id: non_empty(lease.client_id),
            state: "bound",
            lease_time: lease.lease_time,
            starts: time(lease.starts),
            expires: time(lease.expires),
            subnet: networks.get(&lease.subnet).cloned(),
        }
    }
}

async fn show_status(api: State<Arc<Api>>) -> AifwResult<Bare<Status>> {
    let Enveloped(status, _) = dhcp::dhcp_status(api, read(NoQuery {})).await?;
    Ok(Bare(Status {
        running: status.running,
        version: status.version,
        uptime: None,
        total_subnets: status.total_subnets,
        total_reservations: status.total_reservations,
        active_leases: status.active_leases,
        ha: status.ha,
        pool_stats: status.pool_stats.into_iter().map(Into::into).collect(),
    }))
}

async fn show_ha_status(api: State<Arc<Api>>) -> AifwResult<Bare<DhcpHaStatus>> {
    let Enveloped(status, _) = dhcp::dhcp_ha_status(api, read(NoQuery {})).await?;
    Ok(Bare(status))
}

async fn show_ha_config(State(api): State<Arc<Api>>) -> AifwResult<Bare<Value>> {
    let me = api.member()?.context.me.0;
    let Enveloped(config, _) = dhcp::dhcp_ha_config(State(api), read(NoQuery {})).await?;
    Ok(Bare(json!({
        "mode": config.mode, "node_id": me, "peers": config.peers,
        "peer": null, "listen": null, "scope_split": null, "mclt": null, "partner_down_delay": null,
        "tls_cert": null, "tls_key": null, "tls_ca": null
    })))
}

async fn pools(api: State<Arc<Api>>) -> AifwResult<Vec<DhcpPoolStats>> {
    let Enveloped(list, _) = dhcp::dhcp_pool_stats(api, read(NoQuery {})).await?;
    Ok(list.pools)
}

async fn show_usage(api: State<Arc<Api>>) -> AifwResult<Data<Vec<Usage>>> {
    Ok(Data(pools(api).await?.into_iter().map(Into::into).collect()))
}

async fn show_settings(api: State<Arc<Api>>) -> AifwResult<Bare<Settings>> {
    let Enveloped(config, _) = dhcp::dhcp_config(api, read(NoQuery {})).await?;
    Ok(Bare(config.into()))
}

async fn change_settings(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Settings>,
) -> AifwResult<Done> {
    let Bare(current) = show_settings(api.clone()).await?;
    let request = form.request(&current);
    let needs_pool = request.default_lease_time.is_some() || request.dns_servers.is_some();
    if needs_pool && pools(api.clone()).await?.is_empty() {
        let why = "Lease time and DNS servers are stored per DHCP pool, and there is none: add a subnet first";
        return Err(bad_request(why));
    }
    if request != DhcpV4Config::default() {
        dhcp::set_dhcp_config(caller, api, Body(request)).await?;
    }
    Ok(Done("Settings applied to all DHCP pools".to_owned()))
}

async fn apply(api: State<Arc<Api>>) -> AifwResult<Done> {
    Ok(Done(dhcp::apply_dhcp(api).await?.0.to_owned()))
}

async fn list_leases(api: State<Arc<Api>>) -> AifwResult<Data<Vec<Lease>>> {
    let pools = pools(api.clone()).await?.into_iter();
    let networks = pools.map(|pool| (pool.id, pool.subnet)).collect();
    let mut leases = Vec::new();
    let mut after = None;
    loop {
        let page = read(PageQuery { limit: Some(PageQuery::LIMIT_MAX), after });
        let Enveloped(page, _) = dhcp::list_leases(api.clone(), page).await?;
        leases.extend(page.leases.into_iter().map(|lease| Lease::new(lease, &networks)));
        after = page.next;
        if after.is_none() || leases.len() >= LEASES_MAX {
            return Ok(Data(leases));
        }
    }
}

async fn end_lease(
    caller: Caller,
    api: State<Arc<Api>>,
    address: PathArg<Ipv4Addr>,
) -> AifwResult<Done> {
    let Enveloped(deleted, _) = dhcp::end_lease(caller, api, address).await?;
    Ok(Done(format!("Lease {} released", deleted.id)))
}

async fn start(caller: Caller, api: State<Arc<Api>>) -> AifwResult<Done> {
    Ok(Done(service::start_dhcp(caller, api).await?.0.to_owned()))
}

async fn stop(caller: Caller, api: State<Arc<Api>>) -> AifwResult<Done> {
    Ok(Done(service::stop_dhcp(caller, api).await?.0.to_owned()))
}

async fn log(api: State<Arc<Api>>, Query(lines): Query<Lines>) -> AifwResult<Data<Vec<String>>> {
    Ok(Data(service::dhcp_log(api, read(lines.into())).await?.0.lines))
}

/// Rejects the change as AiFw does when its cluster manages the HA peers.
async fn set_ha_config() -> (StatusCode, Bare<Value>) {
    let detail = service::set_dhcp_ha_config().await.to_string();
    (StatusCode::CONFLICT, Bare(json!({ "detail": detail })))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/dhcp/status", get(show_status))
        .route("/api/v1/dhcp/ha/status", get(show_ha_status))
        .route("/api/v1/dhcp/ha/config", get(show_ha_config).merge(put(set_ha_config)))
        .route("/api/v1/dhcp/start", post(start))
        .route("/api/v1/dhcp/restart", post(start))
        .route("/api/v1/dhcp/stop", post(stop))
        .route("/api/v1/dhcp/logs", get(log))
        .route("/api/v1/dhcp/pool-stats", get(show_usage))
        .route("/api/v1/dhcp/metrics", get(dhcp::dhcp_metrics))
        .route("/api/v1/dhcp/v4/config", get(show_settings).merge(put(change_settings)))
        .route("/api/v1/dhcp/v4/apply", post(apply))
        .route("/api/v1/dhcp/v4/leases", get(list_leases))
        .route("/api/v1/dhcp/v4/leases/{ip}", delete(end_lease))
        .merge(subnets::routes())
        .merge(reservations::routes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unchanged_form_changes_nothing() {
        let config =
            DhcpV4Config { next_server: Some("192.0.2.9".to_owned()), ..DhcpV4Config::default() };
        let current = Settings::from(config);
        let sent = |changes: Value| {
            let mut form = serde_json::to_value(&current).unwrap();
            form.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
            serde_json::from_value::<Settings>(form).unwrap().request(&current)
        };
        assert_eq!(sent(json!({})), DhcpV4Config::default());
        let cleared = DhcpV4Config { next_server: Some(String::new()), ..DhcpV4Config::default() };
        assert_eq!(sent(json!({ "next_server": null, "boot_filename": "" })), cleared);
        let lease = DhcpV4Config { default_lease_time: Some(600), ..DhcpV4Config::default() };
        assert_eq!(sent(json!({ "default_lease_time": 600 })), lease);
    }
}
