//! Cluster maintenance: drain, promotion, leadership transfer, backup and recovery.

use super::cluster::uninterrupted;
use crate::http::extract::{ApiResult, Body, Enveloped, OptionalBody, PathArg, Read};
use crate::http::routes::{Routes, routes};
use api::types::address::{
    AssignmentArchive, AssignmentBackup, AssignmentBackupRequest, AssignmentsRestored,
};
use api::types::operations::{
    BackupInfo, BackupRequest, DrainRequest, Drained, LeaderMoved, LeaderRequest, Promoted,
    RecoverRequest, Recovering, RejoinRequest, RestoreQuery, Restored,
};
use api::types::problem::Diagnosis;
use api::types::{Envelope, ErrorBody, JoinResponse};
use api::{ApiError, BACKUP_KEY_HEADER, REVISION_HEADER, ReadLevel};
use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::{IntoResponse, Response};
use failover::ownership;
use futures::{StreamExt as _, TryStreamExt as _};
use gateway::member::Member;
use management::audit::AuditEvent;
use management::auth::caller::{BootstrapAuth, Caller, LocalAuth, Meta};
use management::cluster::switchover::{STATUS_TIMEOUT, check_dispensable};
use management::monitoring::health::doctor;
use management::service::Api;
use management::subscribers::assignments::archive;
use management::system::wall_clock;
use model::{NodeId, NodeRole, Secret};
use raft_store::{Command, MemberError, RaftStatus, TransferError};
use serde_json::{Value, json};
use std::sync::Arc;
use utoipa::OpenApi;

fn name_of(state: &raft_store::State, id: NodeId) -> Result<String, ApiError> {
    let node = state.node(id).ok_or_else(|| ApiError::not_found(format!("member {id}")))?;
    Ok(node.name.clone())
}

fn member_error(error: MemberError) -> ApiError {
    match error {
        MemberError::NoLeader => ApiError::NoLeader { retry_after_s: 1 },
        MemberError::Refused(message) => ApiError::conflict(message),
        MemberError::Timeout => ApiError::Timeout,
        // The store has stopped, so nothing was changed.
        MemberError::Stopped => ApiError::Stopping,
    }
}

fn transfer_error(error: TransferError) -> ApiError {
    match error {
        TransferError::NoLeader => ApiError::NoLeader { retry_after_s: 1 },
        TransferError::Refused(message) => ApiError::conflict(message),
        TransferError::Timeout => ApiError::Timeout,
        // The store has stopped, so nothing was changed.
        TransferError::Stopped => ApiError::Stopping,
    }
}

/// Drain or undrain a member
///
/// A drained member hands its groups and the Raft leadership to other nodes and does not get them back, across restarts
/// and leader changes, until it is undrained. It serves a group only if no other node can. Without `force`, a member is
/// not drained while another is down and the rest would have no quorum.
#[utoipa::path(
    put, path = "/api/v1/cluster/members/{id}/drain", tag = "cluster",
    params(("id" = u64, Path, description = "Raft ID of the node")),
    request_body = DrainRequest,
    responses(
        (status = 200, description = "Committed; the groups are now moving", body = Envelope<Drained>),
        (status = 404, description = "No such member", body = ErrorBody),
        (status = 409, description = "Stopping the member would cost the quorum", body = ErrorBody),
    ),
    security(("jwt" = ["cluster:write"])),
)]
pub async fn drain_member(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<NodeId>,
    Body(request): Body<DrainRequest>,
) -> ApiResult<Drained> {
    let drained = request.drained;
    let state = api.member()?.context.store.state();
    let name = name_of(&state, id)?;
    let is_newly_drained = drained && !state.is_drained(id);
    if is_newly_drained && !request.force {
        check_dispensable(api.member()?, id, "use --force (`force` in the API)").await?;
    }
    let audit = AuditEvent::new("member.drain", format!("member/{id}"))
        .before(json!({ "name": name, "drained": state.is_drained(id) }))
        .after(json!({ "drained": drained }));
    let command = Command::DrainNode { node: id, drained };
    let committed = api.commit(&(&caller).into(), command, audit).await?;
    tracing::info!(event = "TANDEM-NODE-DRAINED", node = %id, drained, by = caller.username, "drain state of a member changed");
    let owns = state.groups().filter(|g| g.owner == Some(id)).map(|g| g.name.clone()).collect();
    Ok(Enveloped(Drained { id, name, drained, owns }, Meta::at(committed.revision)))
}

/// Promote a member to voter
///
/// A new member is promoted automatically once it has caught up, unless it is the second. This requests the promotion now, and reports what
/// prevents it.
#[utoipa::path(
    post, path = "/api/v1/cluster/members/{id}/promote", tag = "cluster",
    params(("id" = u64, Path, description = "Raft ID of the node")),
    responses(
        (status = 200, description = "The member is a voter, unless `deferred` is set", body = Envelope<Promoted>),
        (status = 404, description = "No such member", body = ErrorBody),
        (status = 409, description = "The member has not caught up", body = ErrorBody),
    ),
    security(("jwt" = ["ha:manage"])),
)]
pub async fn promote_member(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<NodeId>,
) -> ApiResult<Promoted> {
    let store = &api.member()?.context.store;
    let name = name_of(&store.state(), id)?;
    let is_learner = store.status().borrow().membership.learners.contains(&id);
    // In a pair only one member votes, so the second remains a learner.
    if is_learner && failover::raft_membership::has_one_voter(&store.state()) {
        let deferred = Promoted { id, name, deferred: true };
        return Ok(Enveloped(deferred, Meta::at(store.state().applied())));
    }
    if is_learner
        && ownership::statuses(&api.member()?.context, vec![id], STATUS_TIMEOUT).await.is_empty()
    {
        return Err(ApiError::conflict(format!("{name} does not respond")));
    }
    let audit =
        AuditEvent::new("member.promote", format!("member/{id}")).before(json!({ "name": name }));
    let promoted = async { store.promote(id).await.map_err(member_error) };
    api.audited(&(&caller).into(), audit, Value::Null, promoted).await?;
    Ok(Enveloped(Promoted { id, name, deferred: false }, Meta::at(store.state().applied())))
}

/// Chooses the next Raft leader among the other voters that respond and whose store works.
async fn choose_leader(
    member: &Member,
    state: &raft_store::State,
    raft: &RaftStatus,
) -> Result<NodeId, ApiError> {
    let all_nodes = state.nodes().map(|node| node.id).collect();
    let responses = ownership::statuses(&member.context, all_nodes, STATUS_TIMEOUT).await;
    let candidates = state.nodes().filter(|node| {
        let is_leader = Some(node.id) == raft.leader;
        let votes = raft.membership.voters.iter().any(|set| set.contains(&node.id));
        let works = responses.get(&node.id).is_some_and(|status| status.store_failure.is_none());
        !is_leader && votes && works
    });
    // `false` sorts first, so this prefers a node that is not drained,
    // then one that is active for no group, then a witness.
    let best = candidates.min_by_key(|node| {
        let is_active = state.groups().any(|group| group.owner == Some(node.id));
        (state.is_drained(node.id), is_active, node.role == NodeRole::Data, node.id)
    });
    match best {
        Some(node) => Ok(node.id),
        None => Err(ApiError::conflict("no other voting member responds")),
    }
}

/// Returns a member's name, or its ID if the state has no such member.
fn name_or_id(state: &raft_store::State, id: NodeId) -> String {
    name_of(state, id).unwrap_or_else(|_| id.to_string())
}

/// Transfer the Raft leadership
///
/// The leader assigns groups to nodes; leadership itself carries no subscriber traffic. The cluster moves the
/// leadership away from active and drained nodes, so a transfer to one of them does not last.
#[utoipa::path(
    post, path = "/api/v1/cluster/leader", tag = "cluster",
    request_body(content = Option<LeaderRequest>, description = "Optional"),
    responses(
        (status = 200, description = "The leadership was transferred", body = Envelope<LeaderMoved>),
        (status = 409, description = "The node cannot become the leader now", body = ErrorBody),
    ),
    security(("jwt" = ["cluster:write"])),
)]
pub async fn move_leader(
    caller: Caller,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<LeaderRequest>,
) -> ApiResult<LeaderMoved> {
    let member = api.member()?;
    let store = &member.context.store;
    let state = store.state();
    let raft = store.status().borrow().clone();
    let to = match &request.to {
        Some(name) => {
            let node = state.nodes().find(|n| n.name == *name);
            node.ok_or_else(|| ApiError::not_found(format!("member {name}")))?.id
        }
        None => choose_leader(member, &state, &raft).await?,
    };
    let from = raft.leader.map(|id| name_or_id(&state, id));
    let to_name = name_or_id(&state, to);
    let audit =
        AuditEvent::new("cluster.leader", "cluster/leader").before(json!({ "leader": from }));
    let moved = async { store.transfer_leader(to).await.map_err(transfer_error) };
    api.audited(&(&caller).into(), audit, json!({ "leader": to_name }), moved).await?;
    Ok(Enveloped(LeaderMoved { from, to: to_name }, Meta::at(store.state().applied())))
}

/// Create a backup
///
/// Returns the whole replicated state at one revision: one line of JSON (`BackupInfo`), followed by the data, encrypted
/// with the caller's key. The backup and the key together reveal every secret of the cluster.
#[utoipa::path(
    post, path = "/api/v1/cluster/backup", tag = "cluster", request_body = BackupRequest,
    responses(
        (status = 200, description = "The backup", body = Vec<u8>, content_type = "application/octet-stream"),
        (status = 422, description = "The key is invalid", body = ErrorBody),
    ),
    security(("jwt" = ["ha:manage"])),
)]
pub async fn make_backup(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<BackupRequest>,
) -> Result<Response, ApiError> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let audit =
        AuditEvent::new("cluster.backup", "cluster").after(json!({ "revision": state.applied() }));
    // Write the audit record before any data is sent.
    let pending = api.journal()?.begin(&(&caller).into(), audit).await;
    let written =
        management::cluster::backup::file::write(&api.process.config.data_dir, state, request.key)
            .await;
    let outcome = match &written {
        Ok(_) => "done".to_owned(),
        Err(error) => format!("failed: {error}"),
    };
    api.journal()?.end(pending, &outcome, Value::Null).await;
    let backup = written?;
    management::cluster::backup::latest::note_download(&api.member()?.context).await;
    let revision = HeaderValue::from(backup.info.revision.0);
    let body = axum::body::Body::from_stream(backup.content);
    let kind = HeaderValue::from_static("application/octet-stream");
    let mut response = body.into_response();
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response.headers_mut().insert(REVISION_HEADER, revision);
    Ok(response)
}

fn backup_key(headers: &HeaderMap) -> Result<Secret, ApiError> {
    let key = headers.get(BACKUP_KEY_HEADER).and_then(|key| key.to_str().ok());
    key.map(Secret::new).ok_or_else(|| ApiError::BadRequest {
        message: format!("the header {BACKUP_KEY_HEADER} must contain the backup's key"),
    })
}

/// Back up a file of the assignment log
///
/// Returns the responding node's files one by one, oldest first, encrypted with the caller's key.
#[utoipa::path(
    post, path = "/api/v1/cluster/backup/assignments", tag = "cluster", request_body = AssignmentBackupRequest,
    responses(
        (status = 200, description = "The next file", body = Envelope<AssignmentBackup>),
        (status = 422, description = "The key or the name is invalid", body = ErrorBody),
    ),
    security(("jwt" = ["ha:manage"])),
)]
pub async fn back_up_assignments(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(AssignmentBackupRequest { key, after }): Body<AssignmentBackupRequest>,
) -> ApiResult<AssignmentBackup> {
    let member = api.member()?;
    let file = archive::next(&member.context, key, after.as_deref()).await?;
    let audit = AuditEvent::new("cluster.backup", "assignment-log");
    // One record stands for a whole backup, however many files it has.
    if after.is_none() && !api.journal()?.record_done(&(&caller).into(), audit).await {
        tracing::warn!(by = caller.username, "failed to audit a backup of the assignment log");
    }
    Ok(Enveloped(AssignmentBackup { file }, Meta::default()))
}

/// Restore a file of the assignment log
///
/// The responding node stores it unless its log covers that time. The other nodes copy it within ten minutes.
#[utoipa::path(
    post, path = "/api/v1/cluster/restore/assignments", tag = "cluster", request_body = AssignmentArchive,
    params(("tandem-backup-key" = String, Header, description = "The key of the backup")),
    responses(
        (status = 200, description = "Whether it was missing", body = Envelope<AssignmentsRestored>),
        (status = 422, description = "The file cannot be read", body = ErrorBody),
    ),
    security(("jwt" = ["ha:manage"])),
)]
pub async fn restore_assignments(
    caller: Caller,
    State(api): State<Arc<Api>>,
    headers: HeaderMap,
    body: axum::body::Body,
) -> ApiResult<AssignmentsRestored> {
    let key = backup_key(&headers)?;
    let member = api.member()?;
    let line = axum::body::to_bytes(body, AssignmentArchive::BYTES_MAX).await;
    let line = line.map_err(|_| ApiError::TooLarge)?;
    let stored = archive::restore(&member.context, line.into(), key).await?;
    let audit = AuditEvent::new("cluster.restore", "assignment-log");
    if stored && !api.journal()?.record_done(&(&caller).into(), audit).await {
        tracing::warn!(by = caller.username, "failed to audit a restore of the assignment log");
    }
    Ok(Enveloped(AssignmentsRestored { stored }, Meta::default()))
}

/// Restore a cluster from a backup
///
/// Only on a node that is not yet a member. The cluster gets a new ID and a new CA; sessions, users, settings and
/// configuration come from the backup. Fails while members of the old cluster respond.
#[utoipa::path(
    post, path = "/api/v1/cluster/restore", tag = "cluster",
    params(
        RestoreQuery,
        ("tandem-backup-key" = String, Header, description = "The key of the backup"),
    ),
    request_body(content = Vec<u8>, description = "The backup", content_type = "application/octet-stream"),
    responses(
        (status = 200, description = "The new cluster", body = Envelope<Restored>),
        (status = 409, description = "The node already belongs to a cluster, or the old cluster is still running", body = ErrorBody),
        (status = 422, description = "The backup cannot be read", body = ErrorBody),
    ),
    security(("bootstrap" = [])),
)]
pub async fn restore_cluster(
    _: BootstrapAuth,
    State(api): State<Arc<Api>>,
    Read { query, .. }: Read<RestoreQuery>,
    headers: HeaderMap,
    body: axum::body::Body,
) -> ApiResult<Restored> {
    let key = backup_key(&headers)?;
    let data = body.into_data_stream().map_err(std::io::Error::other).boxed();
    wall_clock::check(&api.process.config.data_dir)?;
    let created =
        uninterrupted(async move { api.membership.restore(data, &key, query.force).await }).await?;
    Ok(Enveloped(created, Meta::default()))
}

/// Recover from a permanent loss of quorum
///
/// For use when a majority of members is permanently lost. The responding node keeps its data and restarts as the only
/// member. Fails while the cluster has a leader or could elect one.
///
/// With `up_to`, the changes after that revision are discarded. This also works on a node whose store has failed, and
/// needs `bngd` to be stopped on all other members.
#[utoipa::path(
    post, path = "/api/v1/cluster/recover", tag = "cluster", request_body = RecoverRequest,
    responses(
        (status = 200, description = "The node restarts as the only member", body = Envelope<Recovering>),
        (status = 409, description = "The cluster has a quorum or could form one, other members are running, or the store cannot be recovered as requested", body = ErrorBody),
        (status = 422, description = "The cluster ID does not match", body = ErrorBody),
    ),
    security(("local" = [])),
)]
pub async fn recover_cluster(
    _: LocalAuth,
    State(api): State<Arc<Api>>,
    Body(request): Body<RecoverRequest>,
) -> ApiResult<Recovering> {
    let recovering = api.membership.recover(&request).await?;
    Ok(Enveloped(recovering, Meta::default()))
}

/// Rejoin a node whose store is unusable
///
/// Also for a node that a forced recovery has left out. Its old membership is removed. It joins under a new ID and copies the state from the other members.
#[utoipa::path(
    post, path = "/api/v1/cluster/rejoin", tag = "cluster",
    request_body(content = Option<RejoinRequest>, description = "Optional"),
    responses(
        (status = 200, description = "Joined", body = Envelope<JoinResponse>),
        (status = 409, description = "The node's store is intact, or no member admitted it", body = ErrorBody),
    ),
    security(("local" = [])),
)]
pub async fn rejoin_cluster(
    _: LocalAuth,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<RejoinRequest>,
) -> ApiResult<JoinResponse> {
    let joined =
        uninterrupted(async move { api.membership.rejoin(request.token.as_ref()).await }).await?;
    Ok(Enveloped(joined, Meta::default()))
}

/// Diagnose the site
///
/// Runs all health checks now on every member, and active ones: a probe of each network through the core router and back,
/// a test login at each RADIUS server, and a connection to the mail server. Changes nothing, and works without a quorum.
#[utoipa::path(
    post, path = "/api/v1/cluster/doctor", tag = "cluster",
    responses((status = 200, description = "The results", body = Envelope<Diagnosis>)),
    security(("jwt" = ["cluster:write"])),
)]
pub async fn diagnose_cluster(_: Caller, State(api): State<Arc<Api>>) -> ApiResult<Diagnosis> {
    let member = api.member()?;
    Ok(Enveloped(doctor::diagnose(member).await, Meta::at(member.context.store.state().applied())))
}

pub(crate) fn routes() -> Routes {
    routes![drain_member, promote_member, move_leader]
}

/// Adds the schema of the backup header, which the binary response does not reference.
#[derive(OpenApi)]
#[openapi(components(schemas(BackupInfo)))]
struct BackupHeaderSchema;

/// Returns the operations that need a longer timeout.
pub(crate) fn long_routes() -> Routes {
    let mut routes = routes![
        make_backup,
        back_up_assignments,
        restore_assignments,
        restore_cluster,
        recover_cluster,
        rejoin_cluster,
        diagnose_cluster
    ];
    routes.document.merge(BackupHeaderSchema::openapi());
    routes
}
