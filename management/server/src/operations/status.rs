//! Status, metrics, connections and log of this node.

use crate::http::extract::{ApiResult, Enveloped, NoQuery, Read, WithMessage, check_limit};
use crate::http::routes::{Routes, routes};
use crate::operations::network::system_health;
use crate::operations::system::version;
use api::ApiError;
use api::types::status::{
    About, Connection, ConnectionList, ConnectionQuery, LogList, LogQuery, MetricNames,
    MetricsSnapshot, NodeOverview, ProcessMemory, ReloadResponse, Reloaded, Series, SeriesQuery,
};
use api::types::{ActionAnswer, Envelope, ErrorBody};
use axum::extract::State;
use context::peer::request;
use context::resync::RESYNC_TIMEOUT;
use context::settings;
use dataplane::Flow;
use futures::future::join_all;
use gateway::member::Member;
use management::audit::AuditEvent;
use management::auth::caller::{Caller, Meta};
use management::errors::internal;
use management::monitoring::telemetry;
use management::service::Api;
use management::system::build_info::BuildInfo;
use management::system::host;
use model::{Node, NodeRole};
use serde_json::json;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

/// Extra time for the response, beyond that for the resync itself.
const RESPONSE_MARGIN: Duration = Duration::from_secs(1);

/// Returns an address of a flow, or 0.0.0.0 if the flow has none.
fn address(address: Option<Ipv4Addr>) -> IpAddr {
    IpAddr::V4(address.unwrap_or(Ipv4Addr::UNSPECIFIED))
}

/// Converts a conntrack entry to API form.
fn connection(flow: &Flow) -> Connection {
    let fallback_state = if flow.assured { "assured" } else { "new" };
    Connection {
        id: flow.id,
        protocol: api::types::status::protocol_name(flow.protocol),
        src_addr: address(flow.source.0),
        src_port: flow.source.1,
        dst_addr: address(flow.destination.0),
        dst_port: flow.destination.1,
        reply_addr: address(flow.reply_to.0),
        reply_port: flow.reply_to.1,
        state: flow.tcp.unwrap_or(fallback_state).to_owned(),
        packets_in: flow.sent.map(|(packets, _)| packets),
        packets_out: flow.received.map(|(packets, _)| packets),
        bytes_in: flow.sent.map(|(_, bytes)| bytes),
        bytes_out: flow.received.map(|(_, bytes)| bytes),
        expires_secs: flow.expires_s,
    }
}

/// Show this node's status
#[utoipa::path(
    get, path = "/api/v1/status", tag = "system",
    responses((status = 200, description = "Health and traffic counters", body = Envelope<NodeOverview>)),
    security(("jwt" = ["dashboard:view"])),
)]
pub async fn node_status(
    State(api): State<Arc<Api>>,
    read: Read<NoQuery>,
) -> ApiResult<NodeOverview> {
    let traffic = host::total_counters();
    let Enveloped(health, _) = system_health(State(api.clone()), read).await?;
    let running = settings::running(&api.member()?.context.store.state());
    let firewall = &running.config.firewall;
    let overview = NodeOverview {
        pf_running: health.programmed.is_some() && health.unfit.is_none(),
        health,
        pf_states: api.process.tracked_flows(),
        aifw_rules: firewall.rules.len(),
        aifw_active_rules: firewall.rules.values().filter(|rule| rule.enabled).count(),
        nat_rules: firewall.nat.len(),
        packets_in: traffic.packets_in,
        packets_out: traffic.packets_out,
        bytes_in: traffic.bytes_in,
        bytes_out: traffic.bytes_out,
    };
    Ok(Enveloped(overview, Meta::default()))
}

/// Show this node's versions and memory usage
#[utoipa::path(
    get, path = "/api/v1/about", tag = "system",
    responses((status = 200, description = "Versions and memory", body = Envelope<About>)),
    security(("jwt" = ["dashboard:view"])),
)]
pub async fn about(State(api): State<Arc<Api>>, read: Read<NoQuery>) -> ApiResult<About> {
    let (resident_bytes, peak_bytes) = host::process_memory();
    let Enveloped(version, _) = version(State(api.clone()), read).await?;
    let build = BuildInfo::current();
    let about = About {
        version,
        git_commit: build.commit.map(str::to_owned),
        built_at: build.source_date_s,
        cluster_level: api.member()?.context.store.state().level(),
        memory: ProcessMemory { resident_bytes, peak_bytes },
    };
    Ok(Enveloped(about, Meta::default()))
}

/// Show this node's latest metrics
///
/// For Prometheus, use `/metrics`.
#[utoipa::path(
    get, path = "/api/v1/metrics", tag = "system",
    responses((status = 200, description = "The newest value of every series", body = Envelope<MetricsSnapshot>)),
    security(("jwt" = ["dashboard:view"])),
)]
pub async fn metrics_now(
    State(api): State<Arc<Api>>,
    _: Read<NoQuery>,
) -> ApiResult<MetricsSnapshot> {
    let newest = api.process.live.snapshot(api.process.config.name.clone());
    Ok(Enveloped(newest, Meta::default()))
}

/// List the recorded metric series
#[utoipa::path(
    get, path = "/api/v1/metrics/list", tag = "system",
    responses((status = 200, description = "The names", body = Envelope<MetricNames>)),
    security(("jwt" = ["dashboard:view"])),
)]
pub async fn metric_names(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> ApiResult<MetricNames> {
    let names = api.process.live.names();
    let recorded_s = api.process.live.recorded_s();
    Ok(Enveloped(MetricNames { count: names.len(), names, recorded_s }, Meta::default()))
}

/// Show the history of a metric
///
/// Each node records its own series: 30 minutes at 1-second resolution, 6 hours at 10 seconds, 7 days at 1
/// minute, and 30 days at 5 minutes. The finest resolution that reaches back to the start is returned. The series
/// `subscribers.*`, `group.*` and `pool.*` cover the whole cluster, and have an hour at 5 seconds, a day at 2 minutes and
/// 30 days at 30 minutes. The history is saved every 15 minutes and when the daemon stops.
#[utoipa::path(
    get, path = "/api/v1/metrics/series", tag = "system", params(SeriesQuery),
    responses(
        (status = 200, description = "The points, oldest first", body = Envelope<Series>),
        (status = 404, description = "No such series", body = ErrorBody),
    ),
    security(("jwt" = ["dashboard:view"])),
)]
pub async fn metric_series(
    State(api): State<Arc<Api>>,
    Read { query, .. }: Read<SeriesQuery>,
) -> ApiResult<Series> {
    check_limit(query.limit, SeriesQuery::LIMIT_MAX)?;
    if !(1..=SeriesQuery::RANGE_MAX).contains(&query.range_secs()) {
        let message = format!("range_secs must be 1 to {}", SeriesQuery::RANGE_MAX);
        return Err(ApiError::BadRequest { message });
    }
    let series = api.process.live.series(&query, api.process.config.name.clone())?;
    Ok(Enveloped(series, Meta::default()))
}

/// Returns a page of this node's conntrack entries, in kernel order.
pub(crate) async fn conntrack_entries(
    api: &Api,
    offset: usize,
    limit: usize,
) -> Result<Vec<Connection>, ApiError> {
    let _permit = api.process.live.flow_lists.acquire().await.map_err(internal)?;
    // A witness forwards nothing.
    let Some(plane) = &api.member()?.context.dataplane else { return Ok(Vec::new()) };
    let flows = plane.flows(offset, limit).await.map_err(internal)?;
    Ok(flows.iter().map(connection).collect())
}

/// List this node's connections
///
/// Returns the kernel's conntrack entries: translated flows and the node's own connections. They are in kernel order,
/// so pages may repeat or miss entries that change in between.
#[utoipa::path(
    get, path = "/api/v1/connections", tag = "system", params(ConnectionQuery),
    responses((status = 200, description = "A page", body = Envelope<ConnectionList>)),
    security(("jwt" = ["connections:view"])),
)]
pub async fn connections(
    State(api): State<Arc<Api>>,
    Read { query, .. }: Read<ConnectionQuery>,
) -> ApiResult<ConnectionList> {
    check_limit(query.limit, ConnectionQuery::LIMIT_MAX)?;
    if query.offset.is_some_and(|offset| offset > ConnectionQuery::OFFSET_MAX) {
        let message = format!("offset must be at most {}", ConnectionQuery::OFFSET_MAX);
        return Err(ApiError::BadRequest { message });
    }
    let offset = usize::try_from(query.offset.unwrap_or(0)).unwrap_or(usize::MAX);
    let limit = usize::try_from(query.limit()).unwrap_or(usize::MAX);
    let connections = conntrack_entries(&api, offset, limit).await?;
    let list = ConnectionList {
        node: api.process.config.name.clone(),
        count: connections.len(),
        connections,
        total: api.process.tracked_flows(),
    };
    Ok(Enveloped(list, Meta::default()))
}

/// Show this node's log
///
/// The last 1,000 warnings, errors and operational events since the daemon started, newest first. For configuration
/// changes in the whole cluster, see `/api/v1/auth/audit`.
#[utoipa::path(
    get, path = "/api/v1/logs", tag = "system", params(LogQuery),
    responses((status = 200, description = "The lines of text", body = Envelope<LogList>)),
    security(("jwt" = ["logs:view"])),
)]
pub async fn logs(
    State(api): State<Arc<Api>>,
    Read { query, .. }: Read<LogQuery>,
) -> ApiResult<LogList> {
    check_limit(query.limit, LogQuery::LIMIT_MAX)?;
    let logs = telemetry::recent(query.limit());
    let node = api.process.config.name.clone();
    Ok(Enveloped(LogList { node, count: logs.len(), logs }, Meta::default()))
}

/// Resynchronizes the kernel of one data node, which may be this one.
async fn resync(member: &Member, node: &Node) -> Reloaded {
    let context = &member.context;
    let done: Result<(), String> = if node.id == context.me {
        member.resync_kernel().await.map_err(|e| e.to_string())
    } else {
        let timeout = RESYNC_TIMEOUT + RESPONSE_MARGIN;
        context.request(node.id, &request::Resync, timeout).await.map_err(|e| e.to_string())
    };
    Reloaded { node: node.name.clone(), ok: done.is_ok(), error: done.err() }
}

/// Resynchronize the kernel on all data nodes
///
/// Every data node compares its kernel with the replicated state and repairs any drift, without interrupting traffic.
/// Nodes also do this automatically once a minute. Returns 200 even if a node did not respond; the message reports
/// that.
#[utoipa::path(
    post, path = "/api/v1/reload", tag = "system",
    responses((status = 200, description = "Outcome for each data node", body = ActionAnswer<ReloadResponse>)),
    security(("jwt" = ["rules:write"])),
)]
pub async fn reload(
    caller: Caller,
    State(api): State<Arc<Api>>,
) -> Result<WithMessage<ReloadResponse>, ApiError> {
    let member = api.member()?;
    let context = &member.context;
    let state = context.store.state();
    let journal = api.journal()?;
    let pending = journal.begin(&(&caller).into(), AuditEvent::new("kernel.reload", "nodes")).await;
    let data = state.nodes().filter(|node| node.role == NodeRole::Data);
    let nodes = join_all(data.map(|node| resync(member, node))).await;
    let mut failed = Vec::new();
    for node in &nodes {
        if let Some(error) = &node.error {
            failed.push(format!("{}: {error}", node.node));
        }
    }
    let (outcome, message) = if failed.is_empty() {
        ("done", format!("Reloaded on {} nodes", nodes.len()))
    } else {
        ("partly done", format!("Partial reload: {}", failed.join("; ")))
    };
    journal.end(pending, outcome, json!({ "nodes": nodes.len(), "failed": failed.len() })).await;
    let response = ReloadResponse { count: nodes.len(), nodes };
    Ok(WithMessage(message, response, Meta::at(context.store.state().applied())))
}

pub(crate) fn routes() -> Routes {
    routes![node_status, about, metrics_now, metric_names, metric_series, connections, logs, reload]
}
