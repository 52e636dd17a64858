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
    let (mut at, mut subscribers_at) = (clock::now(), clock::now());
    loop {
        // Skip missed ticks, for example after a VM pause.
        at = (at + INTERVAL).max(clock::now());
        if let Some(values) = sampler.sample(&daemon) {
            let configured = daemon
                .member
                .get()
                .map(|member| running(&member.context.store.state()).config.dashboard.history_s);
            daemon
                .live
                .record(values, configured.unwrap_or_else(|| DashboardConfig::default().history_s));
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
                let update = status(&api).await.ok();
                let frame = |update| LiveFrame::Node(NodeFrame::StatusUpdate(Box::new(update)));
                let update = update.map(frame);
                for frame in update.into_iter().chain(events) {
                    daemon.live.broadcast(frame);
                }
            }
        }
        clock::until(Some(at)).await;
    }
}

/// Returns the node's current status.
pub(crate) async fn status(api: &Arc<Api>) -> Result<StatusUpdate, ApiError> {
    let api_state = || State(Arc::clone(api));
    let local_read = || Read { level: ReadLevel::Local, query: NoQuery {} };
    let Enveloped(system, _) = machine_info(api_state(), local_read()).await;
    let Enveloped(status, _) = node_status(api_state(), local_read()).await?;
    let first = ConnectionQuery { limit: Some(CONNECTIONS_MAX), offset: None };
    let first = Read { level: ReadLevel::Local, query: first };
    // A list that cannot be read is left empty in this frame.
    let connections = connections(api_state(), first).await.map(|Enveloped(l, _)| l.connections);
    let interfaces =
        list_interfaces(api_state(), local_read()).await.map(|Enveloped(l, _)| l.interfaces);
    let Enveloped(metrics, _) = metrics_now(api_state(), local_read()).await?;
    Ok(StatusUpdate {
        status,
        system,
        connections: connections.unwrap_or_default(),
        interfaces: interfaces.unwrap_or_default(),
        services: api.process.member.get().map(|m| services(m)).unwrap_or_default(),
        metrics: metrics.values,
    })
}

fn services(member: &Member) -> Vec<ServiceState> {
    let state = member.context.store.state();
    let open = member.context.lease.status().borrow().open.clone();
    let service = |service: GroupService| {
        let mut groups = state.groups().filter(|g| g.services.contains(&service)).peekable();
        let enabled = groups.peek().is_some();
        let running = groups.any(|g| open.contains_key(&g.id));
        ServiceState { name: service.label().to_owned(), running, enabled }
    };
    let cluster = ServiceState {
        name: "cluster".to_owned(),
        running: member.context.store.status().borrow().leader.is_some(),
        enabled: true,
    };
    vec![service(GroupService::Pppoe), service(GroupService::Dhcp), cluster]
}
