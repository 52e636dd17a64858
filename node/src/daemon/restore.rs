//! Disaster recovery operations: restore from a backup, recover on a single surviving node, and rejoin after losing the
//! store.

use super::files::load_identity;
use super::{Daemon, START_TIMEOUT, recovery};
use api::types::JoinResponse;
use api::types::operations::{RecoverRequest, Recovering, Restored};
use api::{ApiError, ByteStream, JoinTicket};
use context::clock;
use failover::raft_membership::has_one_voter;
use failover::{digest, ownership};
use gateway::member::{DataplanePolicy, Member, OpenedDataplane, open_store, store_config};
use management::audit::{Actor, AuditEvent, Journal};
use management::cluster::backup;
use management::errors::internal;
use model::{ClusterId, NodeId, Revision, Secret};
use raft_store::{ClusterCa, Identity, State};
use std::sync::Arc;
use std::time::Duration;
use tracing::{info, warn};

/// Timeout of the health probe to a member of the old cluster.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(2);
/// Time after which a member that has not responded counts as lost.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between automatic rejoin attempts.
const RETRY: Duration = Duration::from_secs(5);

impl Daemon {
    /// Creates a cluster from a backup, with this node as its only member.
    ///
    /// # Errors
    /// [`ApiError`] if the node is already a member, the backup is invalid, or the old cluster still runs.
    pub(super) async fn restore_backup(
        &self,
        backup: ByteStream,
        key: &Secret,
        force: bool,
    ) -> Result<Restored, ApiError> {
        let _guard = self.starting.lock().await;
        if self.belongs() {
            return Err(ApiError::AlreadyInitialised);
        }

        let (info, state) = backup::file::read(&self.config.data_dir, backup, key.clone()).await?;
        // Two clusters must not serve the same subscribers. With `force`, the operator vouches for that.
        if !force {
            self.ensure_old_cluster_is_down(&state).await?;
        }
        let sessions = u64::try_from(state.sessions().len()).unwrap_or(u64::MAX);

        // Keep the name given at `init`, with a new random suffix.
        let name = match info.cluster_id.0.rsplit_once('-') {
            Some((name, _suffix)) => name,
            None => info.cluster_id.0.as_str(),
        };
        let cluster_id = ClusterId(format!("{name}-{:08x}", rand::random::<u32>()));
        // The old cluster may have admitted nodes after the backup. The offset keeps their IDs from being reused.
        let node = self.node_record(NodeId(state.applied().0 + State::RECOVERY_OFFSET));
        let ca = ClusterCa::generate(&cluster_id).map_err(internal)?;
        let cert = ca
            .issue(node.id, &cluster_id, &super::files::certified_addresses(&self.config))
            .map_err(internal)?;
        let identity = Identity {
            node: node.id,
            cluster_id: cluster_id.clone(),
            ca_pem: ca.cert_pem.clone(),
            cert_pem: cert.cert_pem,
            key_pem: cert.key_pem,
        };

        // Clear what a failed attempt left behind.
        recovery::set_aside(&self.config).map_err(internal)?;
        let cfg = store_config(&self.config, &identity);
        let new_id = cluster_id.clone();
        let only_member = node.clone();
        let created = tokio::task::spawn_blocking(move || {
            let recovered = state.into_recovered(new_id, &only_member);
            raft_store::create_from_state(&cfg, &recovered, &only_member, 1)
        });
        created.await.map_err(internal)?.map_err(internal)?;

        let store = open_store(&self.config, &identity).await.map_err(internal)?;
        self.save_credentials(&identity, &ca).map_err(internal)?;
        let running = self
            .become_member(
                identity,
                store,
                OpenedDataplane::open(&self.config),
                DataplanePolicy::Required,
            )
            .await
            .map_err(internal)?;

        warn!(event = "TANDEM-CLUSTER-RESTORED", cluster = %cluster_id, from = %info.cluster_id, revision = %info.revision, "cluster restored from a backup");
        let event = AuditEvent::new("cluster.restore", format!("cluster/{cluster_id}"))
            .before(serde_json::json!({ "cluster": info.cluster_id, "revision": info.revision }));
        tokio::spawn(record(running, event));
        Ok(Restored {
            cluster_id,
            former_id: info.cluster_id,
            node_id: node.id,
            ca_fingerprint: raft_store::fingerprint(&ca.cert_pem),
            sessions,
        })
    }

    /// Returns the names and addresses of the other members whose daemon responds and is in service.
    async fn running_members(&self, state: &State) -> Vec<String> {
        let others = state.nodes().filter(|node| node.api_addr != self.config.api_addr);
        let probes = others.map(|node| async move {
            let client = client::Client::new(client::ClientConfig {
                urls: vec![format!("https://{}", node.api_addr)],
                token: None,
                // This only probes whether a member is running, and sends no secrets.
                trust: client::TlsTrust::Insecure,
                timeout: HEALTH_TIMEOUT,
            });
            let health = client.ok()?.health().await.ok()?.data;
            if !health.initialised || health.out_of_service {
                return None;
            }
            Some(format!("{} ({})", node.name, node.api_addr))
        });
        futures::future::join_all(probes).await.into_iter().flatten().collect()
    }

    /// Fails if a member of the old cluster still responds, since both clusters would serve the same subscribers.
    async fn ensure_old_cluster_is_down(&self, state: &State) -> Result<(), ApiError> {
        let alive = self.running_members(state).await;
        if alive.is_empty() {
            return Ok(());
        }
        Err(ApiError::conflict(format!(
            "members of the old cluster are still running: {}. Two clusters must not serve the same subscribers: stop bngd there \
             first, or force the restore",
            alive.join(", ")
        )))
    }

    /// Schedules recovery as the cluster's only member, and restarts the process to carry it out.
    ///
    /// # Errors
    /// [`ApiError::Conflict`] if the cluster has a quorum or can still form one, if other members could go on
    /// forwarding, or if the store cannot be recovered as requested.
    pub(super) async fn recover_alone(
        &self,
        request: &RecoverRequest,
    ) -> Result<Recovering, ApiError> {
        let member = self.member.get();
        // Without a member, the store is replayed from disk below. That must wait while the node starts or stops.
        if member.is_none() && self.phase.step().is_some() {
            return Err(self.phase.refusal());
        }
        let identity = load_identity(&self.config).map_err(internal)?;
        let identity = identity.ok_or(ApiError::NotInitialised)?;
        let cluster = &identity.cluster_id;
        let up_to = request.up_to;
        if request.cluster_id != *cluster {
            return Err(ApiError::invalid("cluster_id", format!("this is cluster {cluster}")));
        }

        let state = match member {
            Some(member) => check_open_store(member, up_to).await?,
            None => {
                let cfg = store_config(&self.config, &identity);
                let replayed = tokio::task::spawn_blocking(move || raft_store::replay(&cfg, up_to));
                let replayed = replayed.await.map_err(internal)?;
                Arc::new(replayed.map_err(|e| ApiError::conflict(e.to_string()))?.state)
            }
        };

        // Members whose stores have failed still vote on quorum leases, and cannot learn that they were removed. It
        // normally takes a majority of them to forward, but one member is enough if it has a hold or the only vote.
        let running = self.running_members(&state).await;
        // A state that is replayed from disk, or cut back to `up_to`, may lack the newest members and holds, so it
        // cannot rule out either case.
        let may_be_outdated = up_to.is_some() || member.is_none();
        let has_hold = state.holds().next().is_some();
        let one_may_forward = may_be_outdated || has_hold || has_one_voter(&state);
        let running_max = if one_may_forward { 0 } else { state.nodes().count() / 2 };
        if running.len() > running_max {
            return Err(ApiError::conflict(format!(
                "other members are still running and could serve the same subscribers: {}. Stop bngd there first",
                running.join(", ")
            )));
        }

        recovery::request_recovery(&self.config, cluster, up_to).map_err(internal)?;
        let others = state.nodes().filter(|node| node.id != identity.node);
        let lost: Vec<_> = others.map(|node| node.name.clone()).collect();
        let revision = up_to.unwrap_or(state.applied());
        warn!(event = "TANDEM-RECOVERY-REQUESTED", %cluster, %revision, ?lost, "restarting as the only member");
        self.restart.notify_one();
        Ok(Recovering { node: self.config.name.clone(), revision, lost })
    }

    /// Rejoins the cluster under a new node id, after the store has become unusable.
    ///
    /// # Errors
    /// [`ApiError::Conflict`] if the store is healthy or no member admits the node.
    pub(super) async fn rejoin_cluster(
        &self,
        token: Option<&Secret>,
    ) -> Result<JoinResponse, ApiError> {
        let _guard = self.starting.lock().await;
        let ticket = token.map(|token| decode_ticket(token.expose())).transpose()?;

        // A running member cannot replace its open store. It restarts, and is then out of service and can rejoin.
        if let Some(member) = self.member.get()
            && must_rejoin(member, token.is_some())
        {
            recovery::require_rejoin(&self.config, "an operator has asked it to rejoin")
                .map_err(internal)?;
            self.restart.notify_one();
            return Err(ApiError::Stopping);
        }

        // Only a node that is out of service gives up its store.
        if self.out_of_service().is_none() {
            let is_starting_or_stopping = self.phase.step().is_some();
            if is_starting_or_stopping {
                return Err(self.phase.refusal());
            }
            let name = &self.config.name;
            return Err(ApiError::conflict(format!(
                "this node does not need to rejoin: its store is healthy, or it is not a cluster member. If it has no leader \
                 after a forced recovery, pass a token from `bngctl cluster token --name {name} --replace` with --token"
            )));
        }

        let ticket = match ticket {
            Some(ticket) => ticket,
            None => decode_ticket(&self.request_rejoin_token().await?)?,
        };
        let joined = self.join_with_ticket(ticket).await?;
        info!(event = "TANDEM-NODE-REJOINED", node = %joined.node_id, "rejoined with a new store");
        Ok(joined)
    }

    /// Requests a join token from the other members, for a rejoin for which the operator gave none.
    async fn request_rejoin_token(&self) -> Result<String, ApiError> {
        let identity = load_identity(&self.config).map_err(internal)?;
        let identity = identity.ok_or(ApiError::NotInitialised)?;
        recovery::request_rejoin_token(&self.config, &identity).await.map_err(|why| {
            let name = &self.config.name;
            ApiError::conflict(format!(
                "no member admitted this node automatically: {why}. Create a token on a member (`bngctl cluster token --name \
                 {name} --replace`) and pass it with --token. If no member is left, run `bngctl cluster recover` here"
            ))
        })
    }

    /// Retries the rejoin until it succeeds (`auto_rejoin`).
    pub(super) async fn auto_rejoin(self: Arc<Self>) {
        while let Err(error) = self.rejoin_cluster(None).await {
            if self.out_of_service().is_none() {
                return;
            }
            warn!(%error, "rejoin failed; retrying");
            clock::until(Some(clock::now() + RETRY)).await;
        }
    }
}

/// Decodes the join token of a rejoin.
fn decode_ticket(token: &str) -> Result<JoinTicket, ApiError> {
    JoinTicket::decode(token).map_err(|e| ApiError::invalid("token", e.to_string()))
}

/// Returns whether a running member must give up its store when the operator requests a rejoin.
fn must_rejoin(member: &Member, has_token: bool) -> bool {
    if digest::differs(&member.context) {
        return true;
    }
    // After two recoveries, none of the members that this node knows may be left to report that it was removed. The
    // node then only sees that it has no leader, and the operator's token decides.
    has_token && !member.context.store.has_leader()
}

/// Checks that a member with an open store needs a recovery and can do it, and returns its state.
async fn check_open_store(
    member: &Member,
    up_to: Option<Revision>,
) -> Result<Arc<State>, ApiError> {
    let store = &member.context.store;
    // A read index is granted only if a quorum confirms the leader.
    if store.read_index().await.is_ok() {
        return Err(ApiError::conflict(
            "the cluster has a quorum: remove dead members with `bngctl cluster remove` instead",
        ));
    }
    let state = store.state();
    let raft = store.status().borrow().clone();

    if let Some(up_to) = up_to {
        // The status of a failed store may lack its last entries, which the recovery itself checks.
        let has_failed = store.fatal().borrow().is_some();
        let last = Revision(if has_failed { raft.last_log.max(up_to.0) } else { raft.last_log });
        let snapshot = Revision(raft.snapshot.unwrap_or(0));
        raft_store::check_up_to(up_to, snapshot, last).map_err(ApiError::conflict)?;
        return Ok(state);
    }

    // A cluster that is only in an election needs no recovery. While the membership changes there are two sets of
    // voters, and an election needs a majority of each set.
    let members = raft.membership.addresses.keys().copied().collect();
    let responding = ownership::statuses(&member.context, members, STATUS_TIMEOUT).await;
    let can_elect_leader = raft.membership.voters.iter().all(|voters| {
        let responding_voters = voters.iter().filter(|id| responding.contains_key(id)).count();
        2 * responding_voters > voters.len()
    });
    if can_elect_leader {
        let names: Vec<_> = responding.keys().map(|id| state.node_name(*id)).collect();
        return Err(ApiError::conflict(format!(
            "{} can reach each other and are a majority, so they will elect a leader. If they do not, check their logs",
            names.join(", ")
        )));
    }
    Ok(state)
}

/// Writes the audit record of a recovery as soon as the cluster accepts writes again.
pub(super) async fn record_recovery(member: Arc<Member>) {
    let cluster = member.identity.cluster_id.clone();
    record(member, AuditEvent::new("cluster.recover", format!("cluster/{cluster}"))).await;
}

/// Writes an audit record, retrying for up to [`START_TIMEOUT`] while the cluster accepts no writes.
async fn record(member: Arc<Member>, event: AuditEvent) {
    let journal = Journal::new(&member.context);
    let deadline = clock::now() + START_TIMEOUT;
    while !journal.record_done(&Actor::system(), event.clone()).await && clock::now() < deadline {
        clock::until(Some(clock::now() + Duration::from_millis(100))).await;
    }
}
