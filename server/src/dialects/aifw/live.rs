//! The socket behind AiFw's dashboard: earlier updates first, then one every second.

use super::Answer;
use super::blocked::newest as newest_blocked;
use super::interfaces::role;
use super::status::{Status, Tracked, own_rules};
use super::vpn::live as tunnels;
use crate::http::router::App;
use crate::http::stream::StreamRight;
use crate::operations::auth::credentials;
use crate::operations::live::open;
use crate::operations::live::status;
use crate::operations::status::tracked;
use api::Permission;
use api::types::machine::MachineInfo;
use api::types::network::Interface;
use api::types::status::{LiveFrame, NodeFrame, ServiceState, StatusUpdate};
use axum::Router;
use axum::extract::ws::WebSocketUpgrade;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::{Extension, State};
use axum::response::Response;
use axum::routing::get;
use futures::{StreamExt as _, stream};
use ipnet::Ipv4Net;
use management::host::{self, Carried};
use management::live::{Trace, follow};
use management::service::Api;
use serde::Serialize;
use serde_json::Value;
use std::path::Path;
use std::sync::Arc;

/// Logged packets in one update.
const BLOCKED_MAX: u32 = 50;
/// Updates after which what changes rarely is looked at again: it asks other programs.
const RARELY: u32 = 30;
/// Updates after which the connections are sent again: the kernel walks its whole table for them.
const SELDOM: u32 = 5;
/// Connections in one update.
const CONNECTIONS_MAX: usize = 1000;

#[derive(Clone, Serialize)]
struct Disk {
    mount: String,
    filesystem: String,
    total: u64,
    used: u64,
    pct: f64,
}

/// What changes rarely.
#[derive(Clone, Default, Serialize)]
struct Rare {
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

impl Rare {
    async fn now(api: &Arc<Api>) -> Self {
        let disk = |(mount, filesystem): (String, String)| {
            let (total, free) = dataplane::host::disk(Path::new(&mount))?;
            let used = total.saturating_sub(free);
            Some(Disk { mount, filesystem, total, used, pct: percent(used, total) })
        };
        let routes = dataplane::host::routes().await.unwrap_or_default();
        let default = routes.iter().find(|route| route.destination == "default");
        Self {
            disks: host::file_systems().into_iter().filter_map(disk).collect(),
            dns_servers: host::name_servers(),
            default_gateway: default.and_then(|route| route.gateway.clone()).unwrap_or_default(),
            route_count: routes.len(),
            own_rules: own_rules(api).await,
        }
    }
}

/// What the disks do; a kilobyte has 1024 octets.
#[derive(Clone, Copy, Default, Serialize)]
struct DiskIo {
    reads_per_sec: f64,
    writes_per_sec: f64,
    read_kbps: f64,
    write_kbps: f64,
}

impl DiskIo {
    /// Between two traces, which are a second apart.
    fn between(before: &Trace, now: &Trace) -> Self {
        let (before, now) = (before.disks, now.disks);
        let more = |before: u64, now: u64| now.saturating_sub(before) as f64;
        Self {
            reads_per_sec: more(before.reads, now.reads),
            writes_per_sec: more(before.writes, now.writes),
            read_kbps: more(before.bytes_read, now.bytes_read) / 1024.0,
            write_kbps: more(before.bytes_written, now.bytes_written) / 1024.0,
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
    rare: Rare,
}

impl System {
    fn of(machine: MachineInfo, disk_io: DiskIo, rare: Rare) -> Self {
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
            rare,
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
    carried: Carried,
}

impl Port {
    fn of(interface: Interface) -> Self {
        let ipv4 = interface.ipv4.as_deref().and_then(|text| text.parse::<Ipv4Net>().ok());
        Self {
            address: ipv4.map(|ipv4| ipv4.addr().to_string()),
            subnet: ipv4.map(|ipv4| ipv4.trunc().to_string()),
            role: role(&interface.role),
            name: interface.name,
            carried: Carried {
                bytes_in: interface.bytes_in,
                bytes_out: interface.bytes_out,
                packets_in: interface.packets_in,
                packets_out: interface.packets_out,
            },
        }
    }

    /// As it was when it had carried so much.
    fn then(&self, trace: &Trace) -> Self {
        let then = trace.interfaces.iter().find(|(name, _)| *name == self.name);
        Self { carried: then.map_or(self.carried, |(_, carried)| *carried), ..self.clone() }
    }
}

/// What a node serves. Where it stands by for another one, nothing is wrong: the interface would call it down.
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
    /// Left off in the history, and while they have not changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    connections: Option<Vec<Tracked>>,
    interfaces: Vec<Port>,
    /// Left empty in the history, and for those who may not see connections.
    blocked: Vec<Value>,
    /// Likewise for tunnels.
    vpn: Vec<Value>,
    services: Vec<ServiceState>,
}

impl Update {
    fn of(now: StatusUpdate, disk_io: DiskIo, rare: Rare) -> Self {
        let interfaces = now.interfaces.into_iter().filter(|interface| interface.name != "lo");
        Self {
            status: Status::of(&now.status, rare.own_rules),
            system: System::of(now.system, disk_io, rare),
            connections: None,
            interfaces: interfaces.map(Port::of).collect(),
            blocked: Vec::new(),
            vpn: Vec::new(),
            services: now.services.into_iter().map(service).collect(),
        }
    }

    /// As it was at the end of the second trace.
    fn then(&self, before: &Trace, then: &Trace) -> Self {
        Self {
            status: self.status.clone(),
            system: System {
                cpu_usage: then.cpu_percent,
                memory_used: then.memory_used,
                memory_pct: then.memory_percent,
                disk_io: DiskIo::between(before, then),
                ..self.system.clone()
            },
            connections: None,
            interfaces: self.interfaces.iter().map(|port| port.then(then)).collect(),
            blocked: Vec::new(),
            vpn: Vec::new(),
            services: self.services.clone(),
        }
    }

    fn history(&self, past: &[Trace]) -> Frame {
        let update = |pair: &[Trace]| match pair {
            [before, then] => Some(Frame::StatusUpdate(Box::new(self.then(before, then)))),
            _ => None,
        };
        Frame::History { data: past.windows(2).filter_map(update).collect() }
    }
}

/// Makes updates of one socket.
struct Teller {
    api: Arc<Api>,
    rare: Rare,
    /// `None` for those who may not see them.
    blocked: Option<Vec<Value>>,
    vpn: Option<Vec<Value>>,
    told: u32,
}

impl Teller {
    async fn update(&mut self, now: StatusUpdate) -> Update {
        if self.told.is_multiple_of(RARELY) {
            self.rare = Rare::now(&self.api).await;
        }
        let [newest, before] = self.api.process.live.newest_traces();
        let mut update = Update::of(now, DiskIo::between(&before, &newest), self.rare.clone());
        if self.told.is_multiple_of(SELDOM) {
            update.connections = tracked(&self.api, 0, CONNECTIONS_MAX)
                .await
                .ok()
                .map(|all| all.into_iter().map(Into::into).collect());
            if let Some(vpn) = &mut self.vpn {
                *vpn = tunnels(State(self.api.clone())).await.unwrap_or_default();
            }
            if let Some(blocked) = &mut self.blocked {
                *blocked = newest_blocked(self.api.clone(), BLOCKED_MAX).await.unwrap_or_default();
            }
        }
        update.blocked = self.blocked.clone().unwrap_or_default();
        update.vpn = self.vpn.clone().unwrap_or_default();
        self.told += 1;
        update
    }
}

fn text(frame: &Frame) -> String {
    serde_json::to_string(frame).unwrap_or_default()
}

async fn socket(
    State(app): State<App>,
    Extension(right): Extension<StreamRight>,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Answer<Response> {
    let frames = follow(&app.api.process.live, &app.api.process.phase);
    let held = credentials::stream_permissions(&app.api, &right.hold).unwrap_or_default();
    let may = |needs| held.contains(needs).then(Vec::new);
    let (blocked, vpn) = (may(Permission::ConnectionsView), may(Permission::VpnRead));
    let mut teller = Teller { api: app.api.clone(), rare: Rare::default(), blocked, vpn, told: 0 };
    let now = teller.update(status(&app.api).await?).await;
    let first = text(&now.history(&app.api.process.live.past()));
    let second = text(&Frame::StatusUpdate(Box::new(now)));
    let rest = stream::unfold((frames, teller), async |(mut frames, mut teller)| {
        loop {
            // What happens in the cluster has words of this product only.
            if let LiveFrame::Node(NodeFrame::StatusUpdate(now)) = &*frames.next().await? {
                let update = teller.update(StatusUpdate::clone(now)).await;
                return Some((text(&Frame::StatusUpdate(Box::new(update))), (frames, teller)));
            }
        }
    });
    let texts = stream::iter([first, second]).chain(rest);
    Ok(open(&app, right, upgrade, texts.boxed())?)
}

pub(super) fn routes() -> Router<App> {
    Router::new().route("/api/v1/ws", get(socket))
}
