//! WebSocket of AiFw's dashboard: sends the history first, then one update per second.

use super::AifwResult;
use super::blocked::newest as newest_blocked;
use super::interfaces::{is_loopback, role};
use super::status::{ConntrackEntry, Status, own_rules};
use super::vpn::live as tunnels;
use crate::http::router::App;
use crate::http::routes::get;
use crate::http::stream::StreamGrant;
use crate::operations::auth::credentials;
use crate::operations::live::open;
use crate::operations::live::status;
use crate::operations::status::conntrack_entries;
use api::Permission;
use api::types::machine::MachineInfo;
use api::types::network::Interface;
use api::types::status::{LiveFrame, NodeFrame, ServiceState, StatusUpdate};
use axum::Router;
use axum::extract::ws::WebSocketUpgrade;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::{Extension, State};
use axum::response::Response;
use futures::{StreamExt as _, stream};
use ipnet::Ipv4Net;
use management::monitoring::live::{Trace, follow};
use management::service::Api;
use management::system::host::{self, InterfaceCounters};
use serde::Serialize;
use serde_json::Value;
use std::path::Path;
use std::sync::Arc;

/// Maximum number of logged packets in one update.
const BLOCKED_MAX: u32 = 50;
/// Updates between refreshes of the slowly changing data, which runs external programs.
const SLOW_DATA_PERIOD: u32 = 30;
/// Updates between conntrack dumps, each of which walks the kernel's whole table.
const CONNECTIONS_PERIOD: u32 = 5;
/// Maximum number of connections in one update.
const CONNECTIONS_MAX: usize = 1000;

#[derive(Clone, Serialize)]
struct Disk {
    mount: String,
    filesystem: String,
    total: u64,
    used: u64,
    pct: f64,
}

/// Host data that changes slowly.
#[derive(Clone, Default, Serialize)]
struct SlowData {
    disks: Vec<Disk>,
    dns_servers: Vec<String>,
    default_gateway: String,
    route_count: usize,
    #[serde(skip)]
    own_rules: usize,
}

fn percent(part: u64, whole: u64) -> f64 {
    100.0 * part as f64 / whole.max(1) as f64
}

impl Disk {
    /// Reads the usage of the file system at `mount`.
    fn read(mount: String, filesystem: String) -> Option<Self> {
        let (total, free) = dataplane::host::disk(Path::new(&mount))?;
        let used = total.saturating_sub(free);
        Some(Self { mount, filesystem, total, used, pct: percent(used, total) })
    }
}

impl SlowData {
    async fn current(api: &Arc<Api>) -> Self {
        let routes = dataplane::host::routes().await.unwrap_or_default();
        let default = routes.iter().find(|route| route.destination == "default");
        Self {
            disks: host::file_systems()
                .into_iter()
                .filter_map(|(mount, filesystem)| Disk::read(mount, filesystem))
                .collect(),
            dns_servers: host::name_servers(),
            default_gateway: default
                .and_then(|route| Some(route.gateway?.to_string()))
                .unwrap_or_default(),
            route_count: routes.len(),
            own_rules: own_rules(api).await,
        }
    }
}

/// Disk I/O rates. `kbps` means KiB per second.
#[derive(Clone, Copy, Default, Serialize)]
struct DiskIo {
    reads_per_sec: f64,
    writes_per_sec: f64,
    read_kbps: f64,
    write_kbps: f64,
}

/// Returns how much a counter has grown.
fn delta(before: u64, current: u64) -> f64 {
    current.saturating_sub(before) as f64
}

impl DiskIo {
    /// Computes the rates from two samples one second apart.
    fn between(before: &Trace, current: &Trace) -> Self {
        let before = before.disks;
        let current = current.disks;
        Self {
            reads_per_sec: delta(before.reads, current.reads),
            writes_per_sec: delta(before.writes, current.writes),
            read_kbps: delta(before.bytes_read, current.bytes_read) / 1024.0,
            write_kbps: delta(before.bytes_written, current.bytes_written) / 1024.0,
        }
    }
}

#[derive(Clone, Serialize)]
struct System {
    cpu_usage: f64,
    cpu_cores: u32,
    memory_total: u64,
    memory_used: u64,
    memory_pct: f64,
    disk_io: DiskIo,
    uptime_secs: u64,
    hostname: String,
    os_version: String,
    #[serde(flatten)]
    slow: SlowData,
}

impl System {
    fn of(machine: MachineInfo, disk_io: DiskIo, slow: SlowData) -> Self {
        Self {
            cpu_usage: machine.cpu_usage_pct,
            cpu_cores: machine.cpu_count,
            memory_total: machine.mem_total_bytes,
            memory_used: machine.mem_used_bytes,
            memory_pct: percent(machine.mem_used_bytes, machine.mem_total_bytes),
            disk_io,
            uptime_secs: machine.uptime_secs,
            hostname: machine.hostname,
            os_version: machine.os_version,
            slow,
        }
    }
}

#[derive(Clone, Serialize)]
struct Port {
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    address: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    subnet: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    role: Option<String>,
    #[serde(flatten)]
    counters: InterfaceCounters,
}

impl Port {
    fn of(interface: Interface) -> Self {
        let ipv4 = interface.ipv4.as_deref().and_then(|text| text.parse::<Ipv4Net>().ok());
        Self {
            address: ipv4.map(|ipv4| ipv4.addr().to_string()),
            subnet: ipv4.map(|ipv4| ipv4.trunc().to_string()),
            role: role(&interface.role),
            name: interface.name,
            counters: InterfaceCounters {
                bytes_in: interface.bytes_in,
                bytes_out: interface.bytes_out,
                packets_in: interface.packets_in,
                packets_out: interface.packets_out,
            },
        }
    }

    /// Returns this port with the counters of an earlier sample.
    fn at(&self, trace: &Trace) -> Self {
        let sample = trace.interfaces.iter().find(|(name, _)| *name == self.name);
        Self { counters: sample.map_or(self.counters, |(_, counters)| *counters), ..self.clone() }
    }
}

/// Reports a stopped service as disabled. That is normal on a standby, but the UI would show it as down.
fn service(service: ServiceState) -> ServiceState {
    let enabled = service.running || service.name == "cluster";
    ServiceState { enabled, ..service }
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Frame {
    History { data: Vec<Frame> },
    StatusUpdate(Box<Update>),
}

#[derive(Serialize)]
struct Update {
    status: Status,
    system: System,
    /// Omitted in the history and between conntrack dumps.
    #[serde(skip_serializing_if = "Option::is_none")]
    connections: Option<Vec<ConntrackEntry>>,
    interfaces: Vec<Port>,
    /// Empty in the history, and without the permission to view connections.
    blocked: Vec<Value>,
    /// Empty in the history, and without the permission to read VPN settings.
    vpn: Vec<Value>,
    services: Vec<ServiceState>,
}

impl Update {
    fn of(current: StatusUpdate, disk_io: DiskIo, slow: SlowData) -> Self {
        let interfaces =
            current.interfaces.into_iter().filter(|interface| !is_loopback(&interface.name));
        Self {
            status: Status::of(&current.status, slow.own_rules),
            system: System::of(current.system, disk_io, slow),
            connections: None,
            interfaces: interfaces.map(Port::of).collect(),
            blocked: Vec::new(),
            vpn: Vec::new(),
            services: current.services.into_iter().map(service).collect(),
        }
    }

    /// Reconstructs the update at the time of `sample`.
    fn at(&self, before: &Trace, sample: &Trace) -> Self {
        Self {
            status: self.status.clone(),
            system: System {
                cpu_usage: sample.cpu_percent,
                memory_used: sample.memory_used,
                memory_pct: sample.memory_percent,
                disk_io: DiskIo::between(before, sample),
                ..self.system.clone()
            },
            connections: None,
            interfaces: self.interfaces.iter().map(|port| port.at(sample)).collect(),
            blocked: Vec::new(),
            vpn: Vec::new(),
            services: self.services.clone(),
        }
    }

    fn history(&self, past: &[Trace]) -> Frame {
        let update = |pair: &[Trace]| match pair {
            [before, sample] => Some(Frame::StatusUpdate(Box::new(self.at(before, sample)))),
            _ => None,
        };
        Frame::History { data: past.windows(2).filter_map(update).collect() }
    }
}

/// Builds the updates for one WebSocket.
struct UpdateBuilder {
    api: Arc<Api>,
    slow: SlowData,
    /// `None` without the permission.
    blocked: Option<Vec<Value>>,
    vpn: Option<Vec<Value>>,
    sent: u32,
}

impl UpdateBuilder {
    async fn update(&mut self, current: StatusUpdate) -> Update {
        if self.sent.is_multiple_of(SLOW_DATA_PERIOD) {
            self.slow = SlowData::current(&self.api).await;
        }
        let [newest, before] = self.api.process.live.newest_traces();
        let mut update = Update::of(current, DiskIo::between(&before, &newest), self.slow.clone());
        if self.sent.is_multiple_of(CONNECTIONS_PERIOD) {
            if let Ok(all) = conntrack_entries(&self.api, 0, CONNECTIONS_MAX).await {
                update.connections = Some(all.into_iter().map(Into::into).collect());
            }
            if let Some(vpn) = &mut self.vpn {
                *vpn = tunnels(State(self.api.clone())).await.unwrap_or_default();
            }
            if let Some(blocked) = &mut self.blocked {
                *blocked = newest_blocked(self.api.clone(), BLOCKED_MAX).await.unwrap_or_default();
            }
        }
        update.blocked = self.blocked.clone().unwrap_or_default();
        update.vpn = self.vpn.clone().unwrap_or_default();
        self.sent += 1;
        update
    }
}

fn text(frame: &Frame) -> String {
    serde_json::to_string(frame).unwrap_or_default()
}

async fn socket(
    State(app): State<App>,
    Extension(grant): Extension<StreamGrant>,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> AifwResult<Response> {
    let frames = follow(&app.api.process.live, &app.api.process.phase);
    let permissions =
        credentials::stream_permissions(&app.api, &grant.credential_ref).unwrap_or_default();
    let blocked =
        if permissions.contains(Permission::ConnectionsView) { Some(Vec::new()) } else { None };
    let vpn = if permissions.contains(Permission::VpnRead) { Some(Vec::new()) } else { None };
    let mut builder =
        UpdateBuilder { api: app.api.clone(), slow: SlowData::default(), blocked, vpn, sent: 0 };
    let current = builder.update(status(&app.api).await?).await;
    let first = text(&current.history(&app.api.process.live.trace_history()));
    let second = text(&Frame::StatusUpdate(Box::new(current)));
    let rest = stream::unfold((frames, builder), async |(mut frames, mut builder)| {
        loop {
            let next = match &*frames.next().await? {
                LiveFrame::Node(NodeFrame::StatusUpdate(current)) => {
                    let update = builder.update(StatusUpdate::clone(current)).await;
                    text(&Frame::StatusUpdate(Box::new(update)))
                }
                // The Cluster dashboard reloads when it receives one of these events.
                LiveFrame::Cluster(event) => serde_json::to_string(event).unwrap_or_default(),
                LiveFrame::Node(_) => continue,
            };
            return Some((next, (frames, builder)));
        }
    });
    let texts = stream::iter([first, second]).chain(rest);
    Ok(open(&app, grant, upgrade, texts.boxed())?)
}

pub(super) fn routes() -> Router<App> {
    Router::new().route("/api/v1/ws", get(socket))
}
