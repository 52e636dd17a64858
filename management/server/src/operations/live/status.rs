//! Once-per-second task that records this node's metrics and broadcasts its status.

use crate::http::extract::{Enveloped, NoQuery, Read};
use crate::operations::machine::machine_info;
use crate::operations::network::list_interfaces;
use crate::operations::status::{connections, metrics_now, node_status};
use api::types::config::DashboardConfig;
use api::types::status::{ConnectionQuery, LiveFrame, NodeFrame, ServiceState, StatusUpdate};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use context::clock;
use context::settings::running;
use gateway::member::Member;
use management::monitoring::live::{Sampler, View};
use management::service::Api;
use model::GroupService;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;

/// Interval between samples.
const INTERVAL: Duration = Duration::from_secs(1);
/// Interval between samples of the subscribers' traffic. It is below the finest resolution, so that no point is missing.
const SUBSCRIBERS_INTERVAL: Duration = Duration::from_secs(3);
/// Interval between saves of the series, and so the most that a crash loses of them.
const SAVE_INTERVAL: Duration = Duration::from_secs(900);
/// Maximum number of connections in one frame.
const CONNECTIONS_MAX: u32 = 50;

/// Samples the metrics every second and sends a frame to the live streams. Runs as long as the daemon.
pub async fn record(api: Arc<Api>) {
    let daemon = Arc::clone(&api.process);
    let restoring = Arc::clone(&daemon);
    // If that fails, the series start empty.
    let _ = spawn_blocking(move || restoring.live.restore(&restoring.config.data_dir)).await;
    let mut save_at = clock::now() + SAVE_INTERVAL;
    let mut sampler = Sampler::default();
    let mut view: Option<View> = None;
    let mut at = clock::now();
    let mut subscribers_at = clock::now();
    loop {
        // Skip missed ticks, for example after a VM pause.
        at = (at + INTERVAL).max(clock::now());
        if let Some(values) = sampler.sample(&daemon) {
            let history_s = match daemon.member.get() {
                Some(member) => running(&member.context.store.state()).config.dashboard.history_s,
                None => DashboardConfig::default().history_s,
            };
            daemon.live.record(values, history_s);
        }
        if at >= save_at {
            save_at = at + SAVE_INTERVAL;
            let saving = Arc::clone(&daemon);
            spawn_blocking(move || saving.live.save(&saving.config.data_dir));
        }
        if let Some(member) = daemon.member.get() {
            if at >= subscribers_at {
                subscribers_at = at + SUBSCRIBERS_INTERVAL;
                daemon.live.record_subscribers(member);
            }
            let now = View::of(member);
            let events = view.as_ref().map(|before| now.since(before)).unwrap_or_default();
            view = Some(now);
            if daemon.live.is_watched() {
                if let Ok(update) = status(&api).await {
                    let frame = NodeFrame::StatusUpdate(Box::new(update));
                    daemon.live.broadcast(LiveFrame::Node(frame));
                }
                for frame in events {
                    daemon.live.broadcast(frame);
                }
            }
        }
        clock::until(Some(at)).await;
    }
}

/// Returns the arguments of a read from this node's own state.
fn local_read() -> Read<NoQuery> {
    Read { level: ReadLevel::Local, query: NoQuery {} }
}

/// Returns the node's current status.
pub(crate) async fn status(api: &Arc<Api>) -> Result<StatusUpdate, ApiError> {
    let Enveloped(system, _) = machine_info(State(api.clone()), local_read()).await;
    let Enveloped(status, _) = node_status(State(api.clone()), local_read()).await?;
    let first = ConnectionQuery { limit: Some(CONNECTIONS_MAX), offset: None };
    let first = Read { level: ReadLevel::Local, query: first };
    // A list that cannot be read is left empty in this frame.
    let connections = match connections(State(api.clone()), first).await {
        Ok(Enveloped(list, _)) => list.connections,
        Err(_) => Vec::new(),
    };
    let interfaces = match list_interfaces(State(api.clone()), local_read()).await {
        Ok(Enveloped(list, _)) => list.interfaces,
        Err(_) => Vec::new(),
    };
    let Enveloped(metrics, _) = metrics_now(State(api.clone()), local_read()).await?;
    Ok(StatusUpdate {
        status,
        system,
        connections,
        interfaces,
        services: api.process.member.get().map(|m| services(m)).unwrap_or_default(),
        metrics: metrics.values,
    })
}

/// Returns the state of PPPoE, DHCP and the cluster. A service runs if this node's fence is open for one of its groups.
fn services(member: &Member) -> Vec<ServiceState> {
    let state = member.context.store.state();
    let open = member.context.lease.status().borrow().open.clone();
    let mut all = Vec::new();
    for service in [GroupService::Pppoe, GroupService::Dhcp] {
        let groups: Vec<_> = state.groups().filter(|g| g.services.contains(&service)).collect();
        all.push(ServiceState {
            name: service.label().to_owned(),
            running: groups.iter().any(|g| open.contains_key(&g.id)),
            enabled: !groups.is_empty(),
        });
    }
    all.push(ServiceState {
        name: "cluster".to_owned(),
        running: member.context.store.status().borrow().leader.is_some(),
        enabled: true,
    });
    all
}
