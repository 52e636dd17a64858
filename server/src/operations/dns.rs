//! The name service: unbound on every data node.

pub mod blocklists;
pub mod records;
pub(crate) mod stream;

use crate::http::extract::{Answer, Body, Enveloped, Message, NoQuery, Read, Told};
use crate::http::routes::{Routes, routes};
use crate::operations::config::Refusals;
use crate::operations::services::{change_settings, here, log, restart, switch};
use api::types::config::DnsConfig;
use api::types::dns::{
    DnsBlockStats, DnsCacheStats, DnsSettings, DnsStats, DnsStatus, DnsZoneStats, NameServers,
};
use api::types::service::{ServiceLog, ServiceLogQuery, ServiceSwitched};
use api::types::{ActionAnswer, Envelope, ErrorBody, MessageAnswer};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use gateway::services::{DNS, Statistics, is_used, name_statistics};
use gateway::settings::running;
use management::caller::{Caller, Meta};
use management::config::meta_of_running;
use management::host::name_servers;
use management::service::Api;
use std::sync::Arc;

const SECTION: &str = "dns";

fn config(state: &raft_store::State) -> DnsConfig {
    running(state).config.dns.clone()
}

/// What it has counted on this node; nothing while it does not run.
async fn counted(api: &Api) -> Result<Statistics, ApiError> {
    let member = api.member()?;
    let is_running = member.companions.is_running(DNS.name);
    let counted = if is_running { name_statistics(&member.local).await } else { None };
    Ok(counted.unwrap_or_default())
}

/// Show the name servers of the machine
///
/// Those that the node that answers asks for itself, not those of subscribers.
#[utoipa::path(
    get, path = "/api/v1/dns", tag = "dns",
    responses((status = 200, description = "As `/etc/resolv.conf` has them", body = Envelope<NameServers>)),
    security(("jwt" = ["dns:read"])),
)]
pub async fn list_name_servers(
    State(api): State<Arc<Api>>,
    _: Read<NoQuery>,
) -> Enveloped<NameServers> {
    let (node, servers) = (api.process.config.name.clone(), name_servers());
    Enveloped(NameServers { node, count: servers.len(), servers }, Meta::default())
}

/// Show how the name service is
///
/// Of the node that answers; `/api/v1/services` tells of all of them.
#[utoipa::path(
    get, path = "/api/v1/dns/resolver/status", tag = "dns",
    responses((status = 200, description = "Whether it runs, and what it was asked", body = Envelope<DnsStatus>)),
    security(("jwt" = ["dns:read"])),
)]
pub async fn dns_status(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<DnsStatus> {
    let state = api.read(level).await?;
    let (dns, service) = (config(&state), here(&api, &DNS).await?);
    let counted = counted(&api).await?;
    let status = DnsStatus {
        node: api.process.config.name.clone(),
        running: service.running,
        version: service.version,
        backend: "unbound".to_owned(),
        total_hosts: dns.hosts.len(),
        total_domains: dns.domains.len(),
        total_acls: dns.acls.len(),
        queries_total: counted.queries,
        cache_hits: counted.hits,
        cache_misses: counted.misses,
        problem: service.problem,
    };
    Ok(Enveloped(status, meta_of_running(&state)))
}

/// Show what the name service has counted
///
/// Of the node that answers, since the service started there.
#[utoipa::path(
    get, path = "/api/v1/dns/stats", tag = "dns",
    responses((status = 200, description = "Questions, memory, block lists", body = Envelope<DnsStats>)),
    security(("jwt" = ["dns:read"])),
)]
pub async fn dns_stats(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<DnsStats> {
    let state = api.read(level).await?;
    let dns = config(&state);
    let Statistics { queries, hits, misses, entries, nxdomain, failed, limited } =
        counted(&api).await?;
    let used = dns.blocklists.iter().filter(|(_, list)| is_used(&dns, list));
    let per_zone: Vec<_> = used
        .map(|(id, list)| {
            let rules = management::blocklists::state_of(&state, id).names;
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

/// Show the settings of the name service
#[utoipa::path(
    get, path = "/api/v1/dns/resolver/config", tag = "dns",
    responses((status = 200, description = "All but hosts, domains, rules and lists", body = Envelope<DnsSettings>)),
    security(("jwt" = ["dns:read"])),
)]
pub async fn dns_config(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<DnsSettings> {
    let state = api.read(level).await?;
    Ok(Enveloped(DnsSettings::from(&config(&state)), meta_of_running(&state)))
}

/// Change the settings of the name service
///
/// On all data nodes, at once; what is left out stays.
#[utoipa::path(
    put, path = "/api/v1/dns/resolver/config", tag = "dns", request_body = DnsSettings,
    responses(
        (status = 200, description = "As they are now", body = ActionAnswer<DnsSettings>),
        (status = 503, description = "The Debian package unbound is on no data node", body = ErrorBody),
        Refusals,
    ),
    security(("jwt" = ["dns:write"])),
)]
pub async fn set_dns_config(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<DnsSettings>,
) -> Result<Told<DnsSettings>, ApiError> {
    let (text, state, meta) = change_settings(&api, DNS.name, &request, &caller).await?;
    Ok(Told(text, DnsSettings::from(&config(&state)), meta))
}

/// Apply the settings of the name service
///
/// Every change is in force when it is answered, so there is nothing left to do.
#[utoipa::path(
    post, path = "/api/v1/dns/resolver/apply", tag = "dns",
    responses((status = 200, description = "Says so", body = MessageAnswer)),
    security(("jwt" = ["dns:write"])),
)]
pub async fn apply_dns(State(api): State<Arc<Api>>) -> Result<Message, ApiError> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let text = "Nothing to apply: changes are in force when they are answered";
    Ok(Message(text, meta_of_running(&state)))
}

/// Start the name service
///
/// On all data nodes, for good: `dns.enabled` of the configuration.
#[utoipa::path(
    post, path = "/api/v1/dns/resolver/start", tag = "dns",
    responses(
        (status = 200, description = "It runs, or is about to", body = ActionAnswer<ServiceSwitched>),
        (status = 503, description = "The Debian package unbound is on no data node", body = ErrorBody),
        Refusals,
    ),
    security(("jwt" = ["dns:write"])),
)]
pub async fn start_dns(
    caller: Caller,
    State(api): State<Arc<Api>>,
) -> Result<Told<ServiceSwitched>, ApiError> {
    switch(&api, &DNS, true, &caller).await
}

/// Restart the name service
///
/// On all data nodes.
#[utoipa::path(
    post, path = "/api/v1/dns/resolver/restart", tag = "dns",
    responses(
        (status = 200, description = "It starts anew", body = ActionAnswer<ServiceSwitched>),
        (status = 409, description = "It is off", body = ErrorBody),
        (status = 503, description = "The Debian package unbound is on no data node", body = ErrorBody),
    ),
    security(("jwt" = ["dns:write"])),
)]
pub async fn restart_dns(
    caller: Caller,
    State(api): State<Arc<Api>>,
) -> Result<Told<ServiceSwitched>, ApiError> {
    let state = api.read(ReadLevel::Linearizable).await?;
    restart(&api, &DNS, config(&state).enabled, &caller).await
}

/// Stop the name service
///
/// On all data nodes, for good. A machine whose own unbound is enabled goes on with that.
#[utoipa::path(
    post, path = "/api/v1/dns/resolver/stop", tag = "dns",
    responses(
        (status = 200, description = "It is off", body = ActionAnswer<ServiceSwitched>),
        Refusals,
    ),
    security(("jwt" = ["dns:write"])),
)]
pub async fn stop_dns(
    caller: Caller,
    State(api): State<Arc<Api>>,
) -> Result<Told<ServiceSwitched>, ApiError> {
    switch(&api, &DNS, false, &caller).await
}

/// Show the log of the name service
#[utoipa::path(
    get, path = "/api/v1/dns/resolver/logs", tag = "dns", params(ServiceLogQuery),
    responses(
        (status = 200, description = "The newest lines of the node that answers", body = Envelope<ServiceLog>),
        (status = 503, description = "It lacks the Debian package unbound", body = ErrorBody),
    ),
    security(("jwt" = ["dns:read"])),
)]
pub async fn dns_log(
    State(api): State<Arc<Api>>,
    Read { query, .. }: Read<ServiceLogQuery>,
) -> Answer<ServiceLog> {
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
