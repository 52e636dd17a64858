//! Handles requests from other nodes.

use super::{ManagementHandler, Member};
use crate::peer;
use crate::peer::counters::Record;
use crate::resync::RESYNC_TIMEOUT;
use crate::subscribers::forwarding_status::ForwardingStatus;
use crate::subscribers::pending_hosts::sync;
use model::{NodeId, Revision};
use raft_store::State;
use std::sync::Arc;
use tracing::info;

pub(super) fn register(member: &Arc<Member>, management: ManagementHandler) {
    let weak = Arc::downgrade(member);
    member.context.store.on_request(Arc::new(
        move |from: NodeId, _kind: String, payload: Vec<u8>| {
            let (member, management) = (weak.upgrade(), management.clone());
            Box::pin(async move {
                let member = member.ok_or_else(|| "the node is stopping".to_owned())?;
                let request = serde_json::from_slice(&payload).map_err(|e| e.to_string())?;
                member.handle(from, request, &management).await
            })
        },
    ));
}

impl Member {
    /// Waits until `revision` is applied and returns the state.
    ///
    /// # Errors
    /// The node is stopping.
    pub async fn state_at(&self, revision: Revision) -> Result<Arc<State>, String> {
        let mut applied = self.context.store.applied();
        // The requester's timeout bounds this wait.
        applied.wait_for(|at| *at >= revision).await.map_err(|e| e.to_string())?;
        Ok(self.context.store.state())
    }

    async fn handle(
        self: Arc<Self>,
        from: NodeId,
        request: peer::Request,
        management: &ManagementHandler,
    ) -> Result<Vec<u8>, String> {
        let encoded = match request {
            peer::Request::Candidate { group, revision } => {
                serde_json::to_vec(&self.context.candidate(group, revision).await)
            }
            peer::Request::Failover { group, to, reason } => {
                info!(%from, %group, ?to, "planned switchover requested");
                let switched = self.manager.switch(group, to, reason).await;
                let switched = switched.map_err(|e| e.to_string())?;
                serde_json::to_vec(&switched)
            }
            peer::Request::DryRun { .. }
            | peer::Request::TryChanges { .. }
            | peer::Request::Interfaces
            | peer::Request::Return => return management(self, from, request).await,
            peer::Request::Counters(frame) => {
                serde_json::to_vec(&self.traffic.on_frame(from, &frame).await?)
            }
            peer::Request::Traffic { session } => {
                let total = self.traffic.confirmed(session).await?;
                serde_json::to_vec(&Record::new(session, total))
            }
            peer::Request::Serving { session } => {
                serde_json::to_vec(&ForwardingStatus::here(&self.context, session))
            }
            peer::Request::LastCounts { sessions } => {
                serde_json::to_vec(&self.radius.last_counts(&sessions))
            }
            peer::Request::Echoes { echoes } => {
                self.line_history.on_echoes(&echoes);
                serde_json::to_vec(&())
            }
            peer::Request::Line { name } => serde_json::to_vec(&self.line_history.day_here(&name)),
            peer::Request::Lines { after } => {
                serde_json::to_vec(&self.line_history.days_after(&after))
            }
            peer::Request::Hits => {
                let plane = self.context.dataplane.as_ref().ok_or("it has no packet side")?;
                serde_json::to_vec(&plane.rule_hits().await.map_err(|e| e.to_string())?)
            }
            peer::Request::Logged { limit } => serde_json::to_vec(&self.firewall_log.newest(limit)),
            peer::Request::Tunnel { name } => {
                serde_json::to_vec(&self.tunnels.status(&name, &self.context).await)
            }
            peer::Request::Ipsec => serde_json::to_vec(&self.tunnels.ipsec(&self.context).await),
            peer::Request::Uplinks { about } => return self.handle_uplinks(about).await,
            peer::Request::Refused => serde_json::to_vec(&self.counters.refused.list()),
            peer::Request::Radius => serde_json::to_vec(&self.radius.status()),
            peer::Request::Waiting { group } => {
                serde_json::to_vec(&self.local_pending_hosts(group)?)
            }
            peer::Request::WaitingTold(report) => {
                sync::on_report(&self.context, &self.pending_hosts, &report);
                serde_json::to_vec(&())
            }
            peer::Request::Mappings(report) => {
                serde_json::to_vec(&self.nat_sync.on_batch(&self.context, &report)?)
            }
            peer::Request::Recheck => serde_json::to_vec(&self.resync_kernel().await?),
            peer::Request::Services => serde_json::to_vec(&self.services.list().await),
            peer::Request::RestartService { name } => {
                serde_json::to_vec(&self.services.restart(&name))
            }
            peer::Request::Status => serde_json::to_vec(&self.context.status()),
            peer::Request::Authority => serde_json::to_vec(&self.authority()?),
        };
        encoded.map_err(|e| e.to_string())
    }

    fn authority(&self) -> Result<(&str, &str), String> {
        let ca = self.ca.get().ok_or("this node does not hold the cluster's authority")?;
        Ok((&ca.cert_pem, ca.key_pem.expose()))
    }

    async fn handle_uplinks(&self, about: peer::AboutUplinks) -> Result<Vec<u8>, String> {
        use peer::AboutUplinks::{Flows, History, Probe, Status};
        let (uplinks, context) = (&self.uplinks, &self.context);
        let encoded = match about {
            Status => serde_json::to_vec(&uplinks.status(context)),
            History(id, window) => serde_json::to_vec(&uplinks.history(context, &id, window)),
            Probe(id) => serde_json::to_vec(&uplinks.probe_now(context, &id).await),
            Flows(preview) => serde_json::to_vec(&uplinks.flows(context, preview).await?),
        };
        encoded.map_err(|e| e.to_string())
    }

    /// Resyncs this node's kernel with the replicated state.
    ///
    /// # Errors
    /// The node has no data plane, or the resync failed or timed out.
    pub async fn resync_kernel(&self) -> Result<(), String> {
        if self.context.programmed.is_none() {
            return Err("it has no packet side".to_owned());
        }
        if self.resync.request(RESYNC_TIMEOUT).await {
            return Ok(());
        }
        let why = self.context.eligibility.refusal();
        Err(why.unwrap_or_else(|| format!("not done within {} s", RESYNC_TIMEOUT.as_secs())))
    }
}
