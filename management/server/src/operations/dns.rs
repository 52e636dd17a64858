//! DNS resolver: Unbound on every data node.

pub mod blocklists;
pub mod records;
pub(crate) mod stream;

use crate::http::extract::{ApiResult, Body, Enveloped, Message, NoQuery, Read, WithMessage};
use crate::http::routes::{Routes, routes};
use crate::operations::config::WriteErrors;
use crate::operations::services::{change_settings, local_status, log, restart, switch};
use api::types::config::DnsConfig;
use api::types::dns::{
    DnsBlockStats, DnsCacheStats, DnsSettings, DnsStats, DnsStatus, DnsZoneStats, NameServers,
};
use api::types::service::{ServiceLog, ServiceLogQuery, ServiceSwitched};
use api::types::{ActionAnswer, Envelope, ErrorBody, MessageAnswer};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use context::settings::running;
use management::auth::caller::{Caller, Meta};
use management::config::meta_of_running;
use management::service::Api;
use management::system::host::name_servers;
use services::{DNS, Statistics, dns_statistics, is_used};
use std::sync::Arc;

const SECTION: &str = "dns";

fn config(state: &raft_store::State) -> DnsConfig {
    running(state).config.dns.clone()
}

/// Returns the resolver's counters on this node; zero while it is not running.
async fn statistics(api: &Api) -> Result<Statistics, ApiError> {
    let member = api.member()?;
    if !member.services.is_running(DNS.name) {
        return Ok(Statistics::default());
    }
    Ok(dns_statistics(&member.context).await.unwrap_or_default())
}

/// Show the host's DNS servers
///
/// These are the servers that the responding node itself uses, not those assigned to subscribers.
#[utoipa::path(
    get, path = "/api/v1/dns", tag = "dns",
    responses((status = 200, description = "The servers in `/etc/resolv.conf`", body = Envelope<NameServers>)),
    security(("jwt" = ["dns:read"])),
)]
pub async fn list_name_servers(
    State(api): State<Arc<Api>>,
    _: Read<NoQuery>,
) -> Enveloped<NameServers> {
    let node = api.process.config.name.clone();
    let servers = name_servers();
    Enveloped(NameServers { node, count: servers.len(), servers }, Meta::default())
}

/// Show the DNS resolver status
///
/// For the responding node; `/api/v1/services` covers all nodes.
#[utoipa::path(
    get, path = "/api/v1/dns/resolver/status", tag = "dns",
    responses((status = 200, description = "Service state and query counts", body = Envelope<DnsStatus>)),
    security(("jwt" = ["dns:read"])),
)]
pub async fn dns_status(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<DnsStatus> {
    let state = api.read(level).await?;
    let dns = config(&state);
    let service = local_status(&api, &DNS).await?;
    let statistics = statistics(&api).await?;
    let status = DnsStatus {
        node: api.process.config.name.clone(),
        running: service.running,
        version: service.version,
        backend: "unbound".to_owned(),
        total_hosts: dns.hosts.len(),
        total_domains: dns.domains.len(),
        total_acls: dns.acls.len(),
        queries_total: statistics.queries,
        cache_hits: statistics.hits,
        cache_misses: statistics.misses,
        problem: service.problem,
    };
    Ok(Enveloped(status, meta_of_running(&state)))
}

/// Show DNS resolver statistics
///
/// For the responding node, since its resolver started.
#[utoipa::path(
    get, path = "/api/v1/dns/stats", tag = "dns",
    responses((status = 200, description = "Query, cache and blocklist statistics", body = Envelope<DnsStats>)),
    security(("jwt" = ["dns:read"])),
)]
pub async fn dns_stats(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<DnsStats> {
    let state = api.read(level).await?;
    let dns = config(&state);
    let Statistics { queries, hits, misses, entries, nxdomain, failed, limited } =
        statistics(&api).await?;
    let used = dns.blocklists.iter().filter(|(_, list)| is_used(&dns, list));
    let per_zone: Vec<_> = used
        .map(|(id, list)| {
            let rules = management::addons::blocklists::state_of(&state, id).names;
            DnsZoneStats { name: list.name.clone(), rules }
        })
        .collect();
    let per_mille = u32::try_from(hits * 1000 / queries.max(1)).unwrap_or(1000);
    let stats = DnsStats {
        node: api.process.config.name.clone(),
        ts: api.now().as_secs(),
        cache: DnsCacheStats { entries, hits, misses, hit_rate_pct: f64::from(per_mille) / 10.0 },
        rpz: DnsBlockStats {
            rules: per_zone.iter().map(|zone| zone.rules).sum(),
            zones: per_zone.len(),
            per_zone,
        },
        nxdomain,
        failed,
        limited,
    };
    Ok(Enveloped(stats, meta_of_running(&state)))
}

/// Show the DNS resolver settings
#[utoipa::path(
    get, path = "/api/v1/dns/resolver/config", tag = "dns",
    responses((status = 200, description = "The settings, without hosts, domains, access rules and blocklists", body = Envelope<DnsSettings>)),
    security(("jwt" = ["dns:read"])),
)]
pub async fn dns_config(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<DnsSettings> {
    let state = api.read(level).await?;
    Ok(Enveloped(DnsSettings::from(&config(&state)), meta_of_running(&state)))
}

/// Update the DNS resolver settings
///
/// Takes effect immediately on all data nodes. Omitted fields keep their values.
#[utoipa::path(
    put, path = "/api/v1/dns/resolver/config", tag = "dns", request_body = DnsSettings,
    responses(
        (status = 200, description = "The updated settings", body = ActionAnswer<DnsSettings>),
        (status = 503, description = "No data node has the Debian package unbound", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["dns:write"])),
)]
pub async fn set_dns_config(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<DnsSettings>,
) -> Result<WithMessage<DnsSettings>, ApiError> {
    let (text, state, meta) = change_settings(&api, DNS.name, &request, &caller).await?;
    Ok(WithMessage(text, DnsSettings::from(&config(&state)), meta))
}

/// Apply the DNS resolver settings
///
/// Does nothing: every change takes effect before its response is sent.
#[utoipa::path(
    post, path = "/api/v1/dns/resolver/apply", tag = "dns",
    responses((status = 200, description = "Nothing to apply", body = MessageAnswer)),
    security(("jwt" = ["dns:write"])),
)]
pub async fn apply_dns(State(api): State<Arc<Api>>) -> Result<Message, ApiError> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let text = "Nothing to apply: changes take effect immediately";
    Ok(Message(text, meta_of_running(&state)))
}

/// Start the DNS resolver
///
/// Sets `dns.enabled`, which is persistent and affects all data nodes.
#[utoipa::path(
    post, path = "/api/v1/dns/resolver/start", tag = "dns",
    responses(
        (status = 200, description = "The service is running or starting", body = ActionAnswer<ServiceSwitched>),
        (status = 503, description = "No data node has the Debian package unbound", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["dns:write"])),
)]
pub async fn start_dns(
    caller: Caller,
    State(api): State<Arc<Api>>,
) -> Result<WithMessage<ServiceSwitched>, ApiError> {
    switch(&api, &DNS, true, &caller).await
}

/// Restart the DNS resolver
///
/// Affects all data nodes.
#[utoipa::path(
    post, path = "/api/v1/dns/resolver/restart", tag = "dns",
    responses(
        (status = 200, description = "The service is restarting", body = ActionAnswer<ServiceSwitched>),
        (status = 409, description = "The service is disabled", body = ErrorBody),
        (status = 503, description = "No data node has the Debian package unbound", body = ErrorBody),
    ),
    security(("jwt" = ["dns:write"])),
)]
pub async fn restart_dns(
    caller: Caller,
    State(api): State<Arc<Api>>,
) -> Result<WithMessage<ServiceSwitched>, ApiError> {
    let state = api.read(ReadLevel::Linearizable).await?;
    restart(&api, &DNS, config(&state).enabled, &caller).await
}

/// Stop the DNS resolver
///
/// Persistent, and affects all data nodes. A host whose own Unbound service is enabled keeps running that one.
#[utoipa::path(
    post, path = "/api/v1/dns/resolver/stop", tag = "dns",
    responses(
        (status = 200, description = "The service is disabled", body = ActionAnswer<ServiceSwitched>),
        WriteErrors,
    ),
    security(("jwt" = ["dns:write"])),
)]
pub async fn stop_dns(
    caller: Caller,
    State(api): State<Arc<Api>>,
) -> Result<WithMessage<ServiceSwitched>, ApiError> {
    switch(&api, &DNS, false, &caller).await
}

/// Show the DNS resolver log
#[utoipa::path(
    get, path = "/api/v1/dns/resolver/logs", tag = "dns", params(ServiceLogQuery),
    responses(
        (status = 200, description = "The latest lines on the responding node", body = Envelope<ServiceLog>),
        (status = 503, description = "This node lacks the Debian package unbound", body = ErrorBody),
    ),
    security(("jwt" = ["dns:read"])),
)]
pub async fn dns_log(
    State(api): State<Arc<Api>>,
    Read { query, .. }: Read<ServiceLogQuery>,
) -> ApiResult<ServiceLog> {
    log(&api, &DNS, query).await
}

pub(crate) fn routes() -> Routes {
    let service = routes![
        list_name_servers,
        dns_status,
        dns_stats,
        dns_config,
        set_dns_config,
        apply_dns,
        start_dns,
        restart_dns,
        stop_dns,
        dns_log,
    ];
    service.merge(records::routes()).merge(blocklists::routes()).merge(stream::routes())
}
