//! Status of this node: version, metrics, connections, change log and pending changes.

use super::config::versions;
use super::{AifwResult, Bare, Data, Done, read, time};
use crate::http::extract::{Enveloped, NoQuery, Read, WithMessage};
use crate::http::router::App;
use crate::http::routes::{get, post};
use crate::operations::{firewall, status};
use api::ReadLevel;
use api::types::history::HistoryEntry;
use api::types::status::{Connection, NodeOverview, Point, SeriesQuery};
use axum::Router;
use axum::extract::{Query, State};
use axum::response::sse::{Event, KeepAlive, Sse};
use futures::{Stream, StreamExt as _, stream};
use management::auth::caller::Caller;
use management::service::Api;
use management::system::host;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::sync::Arc;

/// Maximum number of connections in one response.
const CONNECTIONS_MAX: usize = 10_000;

#[derive(Clone, Serialize)]
pub(super) struct Status {
    pf_running: bool,
    pf_states: u64,
    pf_rules: usize,
    aifw_rules: usize,
    aifw_active_rules: usize,
    nat_rules: usize,
    packets_in: u64,
    packets_out: u64,
    bytes_in: u64,
    bytes_out: u64,
}

impl Status {
    /// Converts the overview. `own_rules` is the number of built-in rules in the kernel.
    pub(super) fn of(current: &NodeOverview, own_rules: usize) -> Self {
        Self {
            pf_running: current.pf_running,
            pf_states: current.pf_states,
            pf_rules: own_rules + current.aifw_active_rules + current.nat_rules,
            aifw_rules: current.aifw_rules,
            aifw_active_rules: current.aifw_active_rules,
            nat_rules: current.nat_rules,
            packets_in: current.packets_in,
            packets_out: current.packets_out,
            bytes_in: current.bytes_in,
            bytes_out: current.bytes_out,
        }
    }
}

/// Returns the number of built-in firewall rules.
pub(super) async fn own_rules(api: &Arc<Api>) -> usize {
    let here = Read { level: ReadLevel::Local, query: NoQuery {} };
    let rules = firewall::show_system_rules(State(api.clone()), here).await;
    rules.map_or(0, |Enveloped(rules, _)| rules.count)
}

async fn current(api: State<Arc<Api>>) -> AifwResult<Status> {
    let Enveloped(current, _) = status::node_status(api.clone(), read(NoQuery {})).await?;
    Ok(Status::of(&current, own_rules(&api).await))
}

async fn show(api: State<Arc<Api>>) -> AifwResult<Bare<Status>> {
    current(api).await.map(Bare)
}

/// [`Status`] with the field names of older clients.
#[derive(Serialize)]
struct Metrics {
    pf_running: bool,
    pf_states_count: u64,
    pf_rules_count: usize,
    pf_packets_in: u64,
    pf_packets_out: u64,
    pf_bytes_in: u64,
    pf_bytes_out: u64,
    aifw_rules_total: usize,
    aifw_rules_active: usize,
    aifw_nat_rules_total: usize,
}

async fn metrics(api: State<Arc<Api>>) -> AifwResult<Bare<Metrics>> {
    let current = current(api).await?;
    Ok(Bare(Metrics {
        pf_running: current.pf_running,
        pf_states_count: current.pf_states,
        pf_rules_count: current.pf_rules,
        pf_packets_in: current.packets_in,
        pf_packets_out: current.packets_out,
        pf_bytes_in: current.bytes_in,
        pf_bytes_out: current.bytes_out,
        aifw_rules_total: current.aifw_rules,
        aifw_rules_active: current.aifw_active_rules,
        aifw_nat_rules_total: current.nat_rules,
    }))
}

#[derive(Serialize)]
struct Names {
    names: Vec<String>,
}

async fn series_names(api: State<Arc<Api>>) -> AifwResult<Bare<Names>> {
    let Enveloped(list, _) = status::metric_names(api, read(NoQuery {})).await?;
    let mut names = list.names;
    names.sort();
    Ok(Bare(Names { names }))
}

#[derive(Deserialize)]
struct SeriesParams {
    name: String,
    range_secs: Option<u32>,
    limit: Option<u32>,
}

#[derive(Serialize)]
struct Series {
    name: String,
    tier: String,
    interval_secs: u32,
    points: Vec<Point>,
}

async fn series(
    api: State<Arc<Api>>,
    Query(SeriesParams { name, range_secs, limit }): Query<SeriesParams>,
) -> AifwResult<Bare<Series>> {
    let query = SeriesQuery {
        name,
        range_secs: range_secs.map(|range| range.clamp(1, SeriesQuery::RANGE_MAX)),
        until: None,
        limit: limit.map(|limit| limit.clamp(1, SeriesQuery::LIMIT_MAX)),
    };
    let Enveloped(found, _) = status::metric_series(api, read(query)).await?;
    Ok(Bare(Series {
        name: found.name,
        tier: found.tier,
        interval_secs: found.interval_secs,
        points: found.points,
    }))
}

/// Memory usage in MiB. This product is a single process without IDS or ZFS, so those fields are 0.
#[derive(Default, Serialize)]
struct Memory {
    active_mb: f64,
    inactive_mb: f64,
    wired_mb: f64,
    cached_mb: f64,
    free_mb: f64,
    api_rss_mb: f64,
    daemon_rss_mb: f64,
    ids_buffer_mb: f64,
    ids_buffer_max_mb: f64,
    ids_buffer_count: usize,
    metrics_history_count: usize,
    metrics_history_mb: f64,
    pf_states: u64,
    pf_states_max: u64,
    db_size_mb: f64,
    arc_mb: f64,
}

fn mib(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

#[derive(Serialize)]
struct About {
    version: String,
    git_commit: Option<String>,
    built_at: Option<String>,
    memory: Memory,
}

async fn about(api: State<Arc<Api>>) -> AifwResult<Bare<About>> {
    let Enveloped(about, _) = status::about(api.clone(), read(NoQuery {})).await?;
    let machine = host::memory_use();
    let pf_states = api.process.tracked_flows();
    let (_, pf_states_max) = dataplane::tracked_flows().unwrap_or_default();
    let memory = Memory {
        active_mb: mib(machine.active),
        inactive_mb: mib(machine.inactive),
        wired_mb: mib(machine.wired),
        cached_mb: mib(machine.cached),
        free_mb: mib(machine.free),
        daemon_rss_mb: mib(about.memory.resident_bytes),
        metrics_history_count: api.process.live.trace_history().len(),
        pf_states,
        pf_states_max,
        db_size_mb: mib(api.member()?.context.store.metrics().log_bytes),
        ..Memory::default()
    };
    let built_at = about.built_at.map(time);
    Ok(Bare(About {
        version: about.version.version,
        git_commit: about.git_commit,
        built_at,
        memory,
    }))
}

/// A conntrack entry. Missing counters are 0, as is the age, which the kernel does not track.
#[derive(Serialize)]
pub(super) struct ConntrackEntry {
    id: u32,
    protocol: String,
    src_addr: IpAddr,
    src_port: u16,
    dst_addr: IpAddr,
    dst_port: u16,
    state: String,
    packets_in: u64,
    packets_out: u64,
    bytes_in: u64,
    bytes_out: u64,
    age_secs: u64,
}

impl From<Connection> for ConntrackEntry {
    fn from(connection: Connection) -> Self {
        Self {
            id: connection.id,
            protocol: connection.protocol,
            src_addr: connection.src_addr,
            src_port: connection.src_port,
            dst_addr: connection.dst_addr,
            dst_port: connection.dst_port,
            state: connection.state,
            packets_in: connection.packets_in.unwrap_or(0),
            packets_out: connection.packets_out.unwrap_or(0),
            bytes_in: connection.bytes_in.unwrap_or(0),
            bytes_out: connection.bytes_out.unwrap_or(0),
            age_secs: 0,
        }
    }
}

async fn connections(api: State<Arc<Api>>) -> AifwResult<Data<Vec<ConntrackEntry>>> {
    let all = status::conntrack_entries(&api, 0, CONNECTIONS_MAX).await?;
    Ok(Data(all.into_iter().map(Into::into).collect()))
}

/// A configuration change.
#[derive(Serialize)]
struct Change {
    id: String,
    timestamp: String,
    action: &'static str,
    rule_id: Option<String>,
    details: String,
    source: String,
}

impl From<HistoryEntry> for Change {
    fn from(entry: HistoryEntry) -> Self {
        let version = format!("version {}", entry.version);
        Self {
            id: entry.version.to_string(),
            timestamp: time(entry.applied_at),
            action: "config_changed",
            rule_id: None,
            details: if entry.comment.is_empty() { version } else { entry.comment },
            source: entry.created_by,
        }
    }
}

/// Lists configuration changes: AiFw's log is an audit log, not a daemon log.
async fn logs(api: State<Arc<Api>>) -> AifwResult<Data<Vec<Change>>> {
    let all = versions(api).await?;
    Ok(Data(all.into_iter().map(Into::into).collect()))
}

/// Changes that await "Apply". Always none, because a change takes effect before its response is sent.
#[derive(Default, Serialize)]
struct Pending {
    firewall: bool,
    nat: bool,
    dns: bool,
}

async fn pending() -> Bare<Pending> {
    Bare(Pending::default())
}

async fn follow_pending(
    State(app): State<App>,
) -> AifwResult<Sse<impl Stream<Item = Result<Event, !>>>> {
    let slot = app.stream_slot()?;
    let event =
        Event::default().data(serde_json::to_string(&Pending::default()).unwrap_or_default());
    let events = stream::iter([Ok(event)]).chain(stream::pending()).map(move |event| {
        let _held_until_the_stream_ends = &slot;
        event
    });
    Ok(Sse::new(events.take_until(app.api.process.phase.ends())).keep_alive(KeepAlive::default()))
}

async fn reload(caller: Caller, api: State<Arc<Api>>) -> AifwResult<Done> {
    let WithMessage(text, ..) = status::reload(caller, api).await?;
    Ok(Done(text))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/status", get(show))
        .route("/api/v1/about", get(about))
        .route("/api/v1/metrics", get(metrics))
        .route("/api/v1/metrics/list", get(series_names))
        .route("/api/v1/metrics/series", get(series))
        .route("/api/v1/connections", get(connections))
        .route("/api/v1/logs", get(logs))
        .route("/api/v1/pending", get(pending))
        .route("/api/v1/pending/stream", get(follow_pending))
        .route("/api/v1/reload", post(reload))
}
