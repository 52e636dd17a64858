//! Handles requests from other nodes.

mod error;

use super::{ManagementHandler, Member};
use context::peer::counters::Record;
use context::peer::{self, PeerRequest, Request, UplinkQuery, request};
use context::resync::RESYNC_TIMEOUT;
use error::HandlerError::{self, Diagnostic, Management};
use failover::ownership::SwitchError;
use failover::{digest, hold};
use futures::TryFutureExt as _;
use model::{MoveReason, NodeId, Revision};
use raft_store::{FROM_LOST_MEMBER, State};
use std::sync::Arc;
use subscribers::forwarding_status;
use subscribers::pending_hosts::sync;
use tracing::debug;

/// Encodes a response. The request is passed so that the compiler checks the response type.
fn respond<R: PeerRequest>(_request: &R, response: &R::Response) -> Result<Vec<u8>, HandlerError> {
    Ok(R::encode_response(response)?)
}

/// Makes the store pass peer requests to `member`.
pub(super) fn register(member: &Arc<Member>, management: ManagementHandler) {
    let weak = Arc::downgrade(member);
    member.context.store.on_request(Arc::new(
        move |from: NodeId, kind: String, payload: Vec<u8>| {
            let member = weak.upgrade();
            let management = management.clone();
            let response = async move {
                let member = member.ok_or(HandlerError::Stopping)?;
                let request = serde_json::from_slice(&payload)?;
                // A node that has lost its membership may only request to rejoin.
                if kind == FROM_LOST_MEMBER && !matches!(request, Request::Rejoin) {
                    return Err(HandlerError::NotMember(from));
                }
                member.handle(from, request, &management).await
            };
            Box::pin(response.map_err(|error| error.to_string()))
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

    /// Handles a request from the node `from`, and returns the encoded response. The transport has authenticated the
    /// sender, and [`register`] has refused all but `Rejoin` from a node that has lost its membership.
    ///
    /// Any node serves the API, so many requests ask for what only this node has, such as its counters, logs and kernel
    /// state. Each request's type documents it.
    async fn handle(
        self: Arc<Self>,
        from: NodeId,
        request: Request,
        management: &ManagementHandler,
    ) -> Result<Vec<u8>, HandlerError> {
        let context = &self.context;
        let history = &self.line_history;
        match request {
            // These need code of the management layer, which this crate cannot depend on, so a callback handles them.
            Request::DryRun(_)
            | Request::TryChanges(_)
            | Request::Interfaces
            | Request::Rejoin
            | Request::ChangeAddresses(_)
            | Request::Checks(_)
            | Request::IdsRules(_)
            | Request::IdsReload
            | Request::AcmeChallenges(_)
            | Request::SubscriberEvents(_)
            | Request::AssignmentFiles
            | Request::AssignmentBytes(_)
            | Request::Assignments(_) => management(self, from, request).await.map_err(Management),
            // Failover. A candidate is a node that could take over a group. A hold is a majority's advance consent that
            // the active node may forward without a quorum.
            Request::Candidate(r) => respond(&r, &context.candidate(r.group, r.revision).await),
            Request::Failover(r) => respond(&r, &self.switch_for(from, &r).await?),
            Request::ReleaseHold(r) => respond(&r, &hold::give_up(context, &r).await?),
            Request::ExtendHold(r) => respond(&r, &self.extend_hold(&r).await?),
            Request::Hears(r) => respond(&r, &hold::unheard::hears(context, &r).await),
            Request::Digest(r) => respond(&r, &digest::respond(context, &r).await),
            // A request without fields is passed as its marker type, from which `respond` takes the response type.
            Request::Status => respond(&request::Status, &context.status()),
            Request::Resync => respond(&request::Resync, &self.resync_kernel().await?),
            Request::ClusterCa => respond(&request::ClusterCa, &self.cluster_ca()?),
            Request::Counters(r) => respond(&r, &self.traffic.on_frame(from, &r).await?),
            Request::Traffic(r) => {
                respond(&r, &Record::new(r.session, self.traffic.confirmed(r.session).await?))
            }
            Request::LastCounts(r) => respond(&r, &self.radius.last_counts(&r.sessions)),
            Request::ForgetReply(r) => respond(&r, &self.radius.forget_reply(&r)),
            Request::ProbeSession(r) => respond(&r, &self.probe_requests.add(context, &r)),
            Request::Echoes(r) => {
                history.on_echoes(&r.echoes);
                respond(&r, &())
            }
            Request::Line(r) => respond(&r, &history.local_day(&r.name)),
            Request::Lines(r) => respond(&r, &history.days_after(&r.after)),
            Request::ProbedLines(r) => respond(&r, &history.lines_after(r.after.as_ref())),
            Request::Forwarding(r) => respond(&r, &forwarding_status::local(context, r.session)),
            Request::LimitLoads => respond(&request::LimitLoads, &self.limit_loads.latest()),
            Request::Refusals => respond(&request::Refusals, &self.counters.refused.list()),
            Request::RadiusServers => respond(&request::RadiusServers, &self.radius.status()),
            Request::RadiusRelay(r) => respond(&r, &self.radius.relay(&r).await),
            Request::RadiusTest(r) => {
                respond(&r, &self.radius.test_login(&r).await.map_err(Diagnostic)?)
            }
            Request::Trace(r) => respond(
                &r,
                &self.counters.tracer.poll(&r, &context.store.state()).map_err(Diagnostic)?,
            ),
            Request::Capture(r) => {
                respond(&r, &self.captures.poll(context, &r).await.map_err(Diagnostic)?)
            }
            Request::PendingHosts(r) => respond(&r, &self.local_pending_hosts(r.group)?),
            Request::PendingHostsReport(r) => {
                sync::on_report(context, &self.pending_hosts, &r);
                respond(&r, &())
            }
            Request::Mappings(r) => respond(&r, &self.nat_sync.on_batch(context, &r)?),
            Request::RuleHits => respond(&request::RuleHits, &self.rule_hits().await?),
            Request::LoggedPackets(r) => respond(&r, &self.firewall_log.newest(r.limit)),
            Request::Tunnel(r) => respond(&r, &self.tunnels.status(&r.name, context).await),
            Request::Ipsec => respond(&request::Ipsec, &self.tunnels.ipsec(context).await),
            Request::Services => respond(&request::Services, &self.services.list().await),
            Request::IdsStatus => respond(&request::IdsStatus, &self.services.ids()),
            Request::FlowExport => respond(&request::FlowExport, &self.flow_export.borrow()),
            Request::Routing => respond(&request::Routing, &self.services.routing()),
            Request::RestartService(r) => respond(&r, &self.services.restart(&r.name)),
            // The response type depends on the query, so `handle_uplinks` encodes it.
            Request::Uplinks { about } => self.handle_uplinks(about).await,
        }
    }

    async fn rule_hits(&self) -> Result<dataplane::RuleHits, HandlerError> {
        let plane = self.context.dataplane.as_ref().ok_or(HandlerError::NoDataplane)?;
        Ok(plane.rule_hits().await?)
    }

    async fn extend_hold(&self, request: &request::ExtendHold) -> Result<(), hold::HoldError> {
        hold::extend(&self.context, request).await?;
        self.traffic.on_forced(request.group);
        Ok(())
    }

    async fn switch_for(
        &self,
        from: NodeId,
        request: &request::Failover,
    ) -> Result<peer::Failover, SwitchError> {
        let request::Failover { group, to, reason, .. } = *request;
        // A node with a failed store does not learn that its group has moved, and may ask again.
        let owner = self.context.store.state().group(group).and_then(|g| g.owner);
        if reason == MoveReason::BetterFound && to.is_none() && owner != Some(from) {
            return Err(SwitchError::Superseded);
        }
        debug!(%from, %group, ?to, "planned switchover requested");
        self.manager.perform(request.clone()).await
    }

    fn cluster_ca(&self) -> Result<(String, String), HandlerError> {
        let ca = self.ca.get().ok_or(HandlerError::NoClusterCa)?;
        Ok((ca.cert_pem.clone(), ca.key_pem.expose().to_owned()))
    }

    async fn handle_uplinks(&self, query: UplinkQuery) -> Result<Vec<u8>, HandlerError> {
        let uplinks = &self.uplinks;
        let context = &self.context;
        let encoded = match query {
            UplinkQuery::Status => request::UplinkStatus::encode_response(&uplinks.status(context)),
            UplinkQuery::History(id, window) => {
                request::UplinkHistory::encode_response(&uplinks.history(context, &id, window))
            }
            UplinkQuery::Probe(id) => {
                request::UplinkProbe::encode_response(&uplinks.probe_now(context, &id).await)
            }
            UplinkQuery::Migrate(policy) => {
                request::UplinkMigrate::encode_response(&uplinks.migrate(context, &policy).await?)
            }
            UplinkQuery::Flows(preview) => {
                request::UplinkFlows::encode_response(&uplinks.flows(context, preview).await?)
            }
        };
        Ok(encoded?)
    }

    /// Resyncs this node's kernel with the replicated state.
    ///
    /// # Errors
    /// The node has no data plane, or the resync failed or timed out.
    pub async fn resync_kernel(&self) -> Result<(), HandlerError> {
        if self.context.programmed.is_none() {
            return Err(HandlerError::NoDataplane);
        }
        if self.resync.request(RESYNC_TIMEOUT).await {
            return Ok(());
        }
        let why = self.context.eligibility.refusal();
        Err(why.map_or(HandlerError::ResyncTimeout, HandlerError::NotEligible))
    }
}
