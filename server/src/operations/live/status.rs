//! The second hand of a node: it records what the node does, and tells those who watch.

use crate::http::extract::{Enveloped, NoQuery, Read};
use crate::operations::machine::machine_info;
use crate::operations::network::list_interfaces;
use crate::operations::status::{connections, metrics_now, node_status};
use api::types::status::{ConnectionQuery, LiveFrame, NodeFrame, ServiceState, StatusUpdate};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use gateway::clock;
use gateway::member::Member;
use management::live::{Sampler, View};
use management::service::Api;
use model::GroupService;
use std::sync::Arc;
use std::time::Duration;

/// Time between two samples.
const SECOND: Duration = Duration::from_secs(1);
/// Connections in one frame.
const CONNECTIONS: u32 = 50;

/// Samples every second, and tells those who watch. Runs as long as the daemon.
pub async fn record(api: Arc<Api>) {
    let daemon = Arc::clone(&api.process);
    let mut sampler = Sampler::default();
    let mut view: Option<View> = None;
    let mut at = clock::now();
    loop {
        // After a pause of the machine there is nothing to catch up with.
        at = (at + SECOND).max(clock::now());
        if let Some(values) = sampler.sample(&daemon) {
            daemon.live.record(values);
        }
        if let Some(member) = daemon.member.get() {
            let now = View::of(member);
            let events = view.as_ref().map(|before| now.since(before)).unwrap_or_default();
            view = Some(now);
            if daemon.live.is_watched() {
                let update = status(&api).await.ok();
                let frame = |update| LiveFrame::Node(NodeFrame::StatusUpdate(Box::new(update)));
                let update = update.map(frame);
                for frame in update.into_iter().chain(events) {
                    daemon.live.tell(frame);
                }
            }
        }
        clock::until(Some(at)).await;
    }
}

/// What the node does now.
pub(crate) async fn status(api: &Arc<Api>) -> Result<StatusUpdate, ApiError> {
    let here = || State(Arc::clone(api));
    let now = || Read { level: ReadLevel::Local, query: NoQuery {} };
    let Enveloped(system, _) = machine_info(here(), now()).await;
    let Enveloped(status, _) = node_status(here(), now()).await?;
    let first = ConnectionQuery { limit: Some(CONNECTIONS), offset: None };
    let first = Read { level: ReadLevel::Local, query: first };
    // What cannot be read now is missing for a second.
    let connections = connections(here(), first).await.map(|Enveloped(l, _)| l.connections);
    let interfaces = list_interfaces(here(), now()).await.map(|Enveloped(l, _)| l.interfaces);
    let Enveloped(metrics, _) = metrics_now(here(), now()).await?;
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
    let state = member.local.store.state();
    let open = member.local.lease.status().borrow().open.clone();
    let service = |service: GroupService| {
        let mut groups = state.groups().filter(|g| g.services.contains(&service)).peekable();
        let enabled = groups.peek().is_some();
        let running = groups.any(|g| open.contains_key(&g.id));
        ServiceState { name: service.label().to_owned(), running, enabled }
    };
    let cluster = ServiceState {
        name: "cluster".to_owned(),
        running: member.local.store.status().borrow().leader.is_some(),
        enabled: true,
    };
    vec![service(GroupService::Pppoe), service(GroupService::Dhcp), cluster]
}
