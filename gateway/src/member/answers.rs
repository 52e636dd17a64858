//! What a member answers to the requests of other nodes.

use super::{Above, Member};
use crate::peer;
use crate::peer::counts::Record;
use crate::resync::RECHECK_TIMEOUT;
use crate::subscribers::forwarding_status::Serving;
use crate::subscribers::pending_hosts::tell;
use model::{NodeId, Revision};
use raft_store::State;
use std::sync::Arc;
use tracing::info;

pub(super) fn answer_requests(member: &Arc<Member>, above: Above) {
    let weak = Arc::downgrade(member);
    member.local.store.on_request(Arc::new(
        move |from: NodeId, _kind: String, payload: Vec<u8>| {
            let (member, above) = (weak.upgrade(), above.clone());
            Box::pin(async move {
                let member = member.ok_or_else(|| "the node is stopping".to_owned())?;
                let request = serde_json::from_slice(&payload).map_err(|e| e.to_string())?;
                member.answer(from, request, &above).await
            })
        },
    ));
}

impl Member {
    /// The state once it has everything up to a revision.
    ///
    /// # Errors
    /// That the node is stopping.
    pub async fn state_at(&self, revision: Revision) -> Result<Arc<State>, String> {
        let mut applied = self.local.store.applied();
        // The caller stops waiting before this could last.
        applied.wait_for(|at| *at >= revision).await.map_err(|e| e.to_string())?;
        Ok(self.local.store.state())
    }

    async fn answer(
        self: Arc<Self>,
        from: NodeId,
        request: peer::Request,
        above: &Above,
    ) -> Result<Vec<u8>, String> {
        let encoded = match request {
            peer::Request::Candidate { group, revision } => {
                serde_json::to_vec(&self.local.candidate(group, revision).await)
            }
            peer::Request::Failover { group, to, reason } => {
                info!(%from, %group, ?to, "planned switch asked for");
                let switched = self.manager.switch(group, to, reason).await;
                let switched = switched.map_err(|e| e.to_string())?;
                serde_json::to_vec(&switched)
            }
            peer::Request::DryRun { .. }
            | peer::Request::TryChanges { .. }
            | peer::Request::Interfaces
            | peer::Request::Return => return above(self, from, request).await,
            peer::Request::Counters(frame) => {
                serde_json::to_vec(&self.traffic.on_frame(from, &frame).await?)
            }
            peer::Request::Traffic { session } => {
                let total = self.traffic.confirmed(session).await?;
                serde_json::to_vec(&Record::new(session, total))
            }
            peer::Request::Serving { session } => {
                serde_json::to_vec(&Serving::here(&self.local, session))
            }
            peer::Request::LastCounts { sessions } => {
                serde_json::to_vec(&self.radius.last_counts(&sessions))
            }
            peer::Request::Echoes { echoes } => {
                self.lines.on_echoes(&echoes);
                serde_json::to_vec(&())
            }
            peer::Request::Line { name } => serde_json::to_vec(&self.lines.day_here(&name)),
            peer::Request::Lines { after } => serde_json::to_vec(&self.lines.days_after(&after)),
            peer::Request::Hits => {
                let plane = self.local.dataplane.as_ref().ok_or("it has no packet side")?;
                serde_json::to_vec(&plane.rule_hits().await.map_err(|e| e.to_string())?)
            }
            peer::Request::Logged { limit } => serde_json::to_vec(&self.logged.newest(limit)),
            peer::Request::Tunnel { name } => {
                serde_json::to_vec(&self.tunnels.status(&name, &self.local).await)
            }
            peer::Request::Ipsec => serde_json::to_vec(&self.tunnels.ipsec(&self.local).await),
            peer::Request::Uplinks { about } => return self.answer_of_uplinks(about).await,
            peer::Request::Refused => serde_json::to_vec(&self.counters.refused.list()),
            peer::Request::Radius => serde_json::to_vec(&self.radius.status()),
            peer::Request::Waiting { group } => serde_json::to_vec(&self.waiting_here(group)?),
            peer::Request::WaitingTold(told) => {
                tell::on_told(&self.local, &self.waiting, &told);
                serde_json::to_vec(&())
            }
            peer::Request::Mappings(told) => {
                serde_json::to_vec(&self.mappings.on_told(&self.local, &told)?)
            }
            peer::Request::Recheck => serde_json::to_vec(&self.compare_kernel().await?),
            peer::Request::Services => serde_json::to_vec(&self.companions.list().await),
            peer::Request::RestartService { name } => {
                serde_json::to_vec(&self.companions.restart(&name))
            }
            peer::Request::Status => serde_json::to_vec(&self.local.status()),
            peer::Request::Authority => serde_json::to_vec(&self.authority()?),
        };
        encoded.map_err(|e| e.to_string())
    }

    fn authority(&self) -> Result<(&str, &str), String> {
        let ca = self.ca.get().ok_or("this node does not hold the cluster's authority")?;
        Ok((&ca.cert_pem, ca.key_pem.expose()))
    }

    async fn answer_of_uplinks(&self, about: peer::AboutUplinks) -> Result<Vec<u8>, String> {
        use peer::AboutUplinks::{Flows, History, Probe, Status};
        let (uplinks, local) = (&self.uplinks, &self.local);
        let encoded = match about {
            Status => serde_json::to_vec(&uplinks.status(local)),
            History(id, window) => serde_json::to_vec(&uplinks.history(local, &id, window)),
            Probe(id) => serde_json::to_vec(&uplinks.probe_now(local, &id).await),
            Flows(preview) => serde_json::to_vec(&uplinks.flows(local, preview).await?),
        };
        encoded.map_err(|e| e.to_string())
    }

    /// Compares this node's kernel with the replicated state, now.
    ///
    /// # Errors
    /// Why the kernel does not hold it.
    pub async fn compare_kernel(&self) -> Result<(), String> {
        if self.local.programmed.is_none() {
            return Err("it has no packet side".to_owned());
        }
        if self.recheck.ask(RECHECK_TIMEOUT).await {
            return Ok(());
        }
        let why = self.local.fitness.refusal();
        Err(why.unwrap_or_else(|| format!("not done within {} s", RECHECK_TIMEOUT.as_secs())))
    }
}
