//! Maintenance of members, the lead, backups, and recovery.

use crate::http::extract::{Answer, Body, Enveloped, OptionalBody, PathArg, Read};
use crate::http::routes::{Routes, routes};
use api::types::operations::{
    BackupInfo, BackupRequest, DrainRequest, Drained, LeaderMoved, LeaderRequest, Promoted,
    RecoverRequest, Recovering, RejoinRequest, RestoreQuery, Restored,
};
use api::types::{Envelope, ErrorBody, JoinResponse};
use api::{ApiError, BACKUP_KEY_HEADER, REVISION_HEADER, ReadLevel};
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::{IntoResponse, Response};
use futures::{StreamExt as _, TryStreamExt as _};
use gateway::clock;
use gateway::cluster::ownership;
use management::audit::Act;
use management::caller::{BootstrapAuth, Caller, LocalAuth, Meta};
use management::errors::{internal, refused_here};
use management::moves::STATUS_TIMEOUT;
use management::service::Api;
use model::{Node, NodeId, NodeRole, Secret};
use raft_store::{BackupError, Command, MemberError, TransferError};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use utoipa::OpenApi;

/// Octets of a backup that are read and sent at once.
const CHUNK_OCTETS: usize = 256 << 10;
/// Tells the files of backups apart that are made at one time.
static BACKUPS: AtomicU64 = AtomicU64::new(0);

fn name_of(state: &raft_store::State, id: NodeId) -> Result<String, ApiError> {
    let node = state.node(id).ok_or_else(|| ApiError::not_found(format!("member {id}")))?;
    Ok(node.name.clone())
}

fn member_error(error: MemberError) -> ApiError {
    match error {
        MemberError::NoLeader => ApiError::NoLeader { retry_after_s: 1 },
        MemberError::Refused(message) => ApiError::conflict(message),
        MemberError::Timeout => ApiError::Timeout,
        // The store takes nothing any more: nothing was done.
        MemberError::Stopped => ApiError::Stopping,
    }
}

fn transfer_error(error: TransferError) -> ApiError {
    match error {
        TransferError::NoLeader => ApiError::NoLeader { retry_after_s: 1 },
        TransferError::Refused(message) => ApiError::conflict(message),
        TransferError::Timeout => ApiError::Timeout,
        // As above.
        TransferError::Stopped => ApiError::Stopping,
    }
}

/// Writes a backup into a file without a name; returns it with what its first line says.
fn write_backup(
    state: &raft_store::State,
    key: &Secret,
    path: &Path,
) -> Result<(BackupInfo, std::fs::File), ApiError> {
    let written = raft_store::write_backup(state, key.expose(), path);
    let opened = std::fs::File::open(path);
    // The open file stays readable, and nothing is left whatever happens to this process.
    let _best_effort = std::fs::remove_file(path);
    written.map_err(|e| match e {
        BackupError::Key => ApiError::invalid("key", e.to_string()),
        BackupError::Io(_) => refused_here(internal(e)),
        BackupError::Empty | BackupError::Unreadable(_) => internal(e),
    })?;
    let mut file = opened.map_err(internal)?;
    let (mut digest, mut octets) = (Sha256::new(), 0_u64);
    let mut chunk = vec![0; CHUNK_OCTETS];
    loop {
        let have = file.read(&mut chunk).map_err(internal)?;
        if have == 0 {
            break;
        }
        digest.update(&chunk[..have]);
        octets += have as u64;
    }
    file.seek(SeekFrom::Start(0)).map_err(internal)?;
    let info = BackupInfo {
        format: BackupInfo::FORMAT.to_owned(),
        cluster_id: state.cluster_id().cloned().ok_or(ApiError::NotInitialised)?,
        revision: state.applied(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        created_at: state.time().as_secs(),
        octets,
        sha256: hex::encode(digest.finalize()),
    };
    Ok((info, file))
}

/// Begin or end the maintenance of a member
///
/// A drained member hands its groups and the Raft lead to others and gets neither back, whatever restarts or leads meanwhile,
/// until its maintenance ends. Only when no other node can serve a group it does.
#[utoipa::path(
    put, path = "/api/v1/cluster/members/{id}/drain", tag = "cluster",
    params(("id" = u64, Path, description = "Raft id of the node")),
    request_body = DrainRequest,
    responses(
        (status = 200, description = "Noted by the cluster; the groups move now", body = Envelope<Drained>),
        (status = 404, description = "No such member", body = ErrorBody),
    ),
    security(("jwt" = ["cluster:write"])),
)]
pub async fn drain_member(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<NodeId>,
    Body(request): Body<DrainRequest>,
) -> Answer<Drained> {
    let drained = request.drained;
    let state = api.member()?.local.store.state();
    let name = name_of(&state, id)?;
    let act = Act::new("member.drain", format!("member/{id}"))
        .before(json!({ "name": name, "drained": state.is_drained(id) }))
        .after(json!({ "drained": drained }));
    let command = Command::DrainNode { node: id, drained };
    let committed = api.commit(&(&caller).into(), command, act).await?;
    tracing::info!(event = "TANDEM-NODE-DRAINED", node = %id, drained, by = caller.username, "maintenance of a member");
    let owns = state.groups().filter(|g| g.owner == Some(id)).map(|g| g.name.clone()).collect();
    Ok(Enveloped(Drained { id, name, drained, owns }, Meta::at(committed.revision)))
}

/// Give a member a vote
///
/// A new member gets its vote by itself once it has caught up; this asks for it at once, and says what is in the way.
#[utoipa::path(
    post, path = "/api/v1/cluster/members/{id}/promote", tag = "cluster",
    params(("id" = u64, Path, description = "Raft id of the node")),
    responses(
        (status = 200, description = "It votes", body = Envelope<Promoted>),
        (status = 404, description = "No such member", body = ErrorBody),
        (status = 409, description = "It has not caught up", body = ErrorBody),
    ),
    security(("jwt" = ["ha:manage"])),
)]
pub async fn promote_member(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<NodeId>,
) -> Answer<Promoted> {
    let store = &api.member()?.local.store;
    let name = name_of(&store.state(), id)?;
    let act = Act::new("member.promote", format!("member/{id}")).before(json!({ "name": name }));
    let promoted = async { store.promote(id).await.map_err(member_error) };
    api.noted(&(&caller).into(), act, Value::Null, promoted).await?;
    Ok(Enveloped(Promoted { id, name }, Meta::at(store.state().applied())))
}

/// Move the Raft lead
///
/// Who leads decides about owners and serves nobody by that. The cluster keeps the lead off owners of groups and off drained
/// members, so that a lead given to one of them does not stay there.
#[utoipa::path(
    post, path = "/api/v1/cluster/leader", tag = "cluster",
    request_body(content = Option<LeaderRequest>, description = "May be left off"),
    responses(
        (status = 200, description = "Moved", body = Envelope<LeaderMoved>),
        (status = 409, description = "The node cannot lead now", body = ErrorBody),
    ),
    security(("jwt" = ["cluster:write"])),
)]
pub async fn move_leader(
    caller: Caller,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<LeaderRequest>,
) -> Answer<LeaderMoved> {
    let member = api.member()?;
    let store = &member.local.store;
    let (state, raft) = (store.state(), store.status().borrow().clone());
    let to = match &request.to {
        Some(name) => {
            let node = state.nodes().find(|n| n.name == *name);
            node.ok_or_else(|| ApiError::not_found(format!("member {name}")))?.id
        }
        None => {
            let everybody = state.nodes().map(|n| n.id).collect();
            let heard = ownership::statuses(&member.local, everybody, STATUS_TIMEOUT).await;
            let votes = |id: NodeId| raft.membership.voters.iter().any(|set| set.contains(&id));
            let owns = |id: NodeId| state.groups().any(|g| g.owner == Some(id));
            let fits =
                |n: &&Node| Some(n.id) != raft.leader && votes(n.id) && heard.contains_key(&n.id);
            // As the leader itself would choose, which also looks at who has caught up.
            let rank =
                |n: &&Node| (state.is_drained(n.id), owns(n.id), n.role == NodeRole::Data, n.id);
            let best = state.nodes().filter(fits).min_by_key(rank);
            best.ok_or_else(|| ApiError::conflict("no other member that votes answers"))?.id
        }
    };
    let name = |id: NodeId| name_of(&state, id).unwrap_or_else(|_| id.to_string());
    let from = raft.leader.map(name);
    let act = Act::new("cluster.leader", "cluster/leader").before(json!({ "leader": from }));
    let moved = async { store.transfer_leader(to).await.map_err(transfer_error) };
    api.noted(&(&caller).into(), act, json!({ "leader": name(to) }), moved).await?;
    Ok(Enveloped(LeaderMoved { from, to: name(to) }, Meta::at(store.state().applied())))
}

/// Make a backup
///
/// The whole replicated state as of one revision: a line of JSON (`BackupInfo`), then octets that are encrypted under the
/// caller's key. Whoever has both has every secret of the cluster.
#[utoipa::path(
    post, path = "/api/v1/cluster/backup", tag = "cluster", request_body = BackupRequest,
    responses(
        (status = 200, description = "The backup", body = Vec<u8>, content_type = "application/octet-stream"),
        (status = 422, description = "The key cannot be used", body = ErrorBody),
    ),
    security(("jwt" = ["ha:manage"])),
)]
pub async fn make_backup(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<BackupRequest>,
) -> Result<Response, ApiError> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let act = Act::new("cluster.backup", "cluster").after(json!({ "revision": state.applied() }));
    // The record is there before the first octet leaves.
    let note = api.journal()?.begin(&(&caller).into(), act).await;
    let number = BACKUPS.fetch_add(1, Ordering::Relaxed);
    let path = api.process.config.data_dir.join(format!("backup-{number}.tmp"));
    let write = move || write_backup(&state, &request.key, &path);
    let written = tokio::task::spawn_blocking(write).await.map_err(internal)?;
    let outcome =
        written.as_ref().err().map_or_else(|| "done".to_owned(), |e| format!("failed: {e}"));
    api.journal()?.end(note, &outcome, Value::Null).await;
    let (info, file) = written?;
    let mut line = serde_json::to_vec(&info).map_err(internal)?;
    line.push(b'\n');
    let revision = HeaderValue::from(info.revision.0);
    let line = futures::stream::once(std::future::ready(Ok(Bytes::from(line))));
    let body = axum::body::Body::from_stream(line.chain(api::octets_of(file, CHUNK_OCTETS)));
    let kind = HeaderValue::from_static("application/octet-stream");
    let mut response = body.into_response();
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response.headers_mut().insert(REVISION_HEADER, revision);
    Ok(response)
}

/// Make a new cluster from a backup
///
/// Only on a node that belongs to none. The cluster gets a new id and a new authority; sessions, users, settings and configuration are
/// those of the backup. Refused while members of the old cluster answer.
#[utoipa::path(
    post, path = "/api/v1/cluster/restore", tag = "cluster",
    params(
        RestoreQuery,
        ("tandem-backup-key" = String, Header, description = "The key of the backup"),
    ),
    request_body(content = Vec<u8>, description = "The backup", content_type = "application/octet-stream"),
    responses(
        (status = 200, description = "The new cluster", body = Envelope<Restored>),
        (status = 409, description = "The node belongs to a cluster, or the old one still runs", body = ErrorBody),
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
) -> Answer<Restored> {
    let key = headers.get(BACKUP_KEY_HEADER).and_then(|key| key.to_str().ok());
    let key = Secret::new(key.ok_or_else(|| ApiError::BadRequest {
        message: format!("the header {BACKUP_KEY_HEADER} must hold the key of the backup"),
    })?);
    let octets = body.into_data_stream().map_err(std::io::Error::other).boxed();
    clock::check(&api.process.config.data_dir)?;
    let made = api.membership.restore(octets, &key, query.force).await.map_err(refused_here)?;
    Ok(Enveloped(made, Meta::default()))
}

/// Go on without the majority
///
/// The way out when most members are gone for ever. The asked node, and nobody else, keeps its data and becomes the only member;
/// it restarts for that. Refused while the cluster has a leader or could have one.
#[utoipa::path(
    post, path = "/api/v1/cluster/recover", tag = "cluster", request_body = RecoverRequest,
    responses(
        (status = 200, description = "The node restarts as the only member", body = Envelope<Recovering>),
        (status = 409, description = "There is a quorum, or could be", body = ErrorBody),
        (status = 422, description = "Not the id of this cluster", body = ErrorBody),
    ),
    security(("local" = [])),
)]
pub async fn recover_cluster(
    _: LocalAuth,
    State(api): State<Arc<Api>>,
    Body(request): Body<RecoverRequest>,
) -> Answer<Recovering> {
    let recovering = api.membership.recover(api.member()?, &request).await?;
    Ok(Enveloped(recovering, Meta::default()))
}

/// Let a node without a usable store come back
///
/// Its former self is taken out, and it joins under a new id and copies everything from the others.
#[utoipa::path(
    post, path = "/api/v1/cluster/rejoin", tag = "cluster",
    request_body(content = Option<RejoinRequest>, description = "May be left off"),
    responses(
        (status = 200, description = "Joined", body = Envelope<JoinResponse>),
        (status = 409, description = "Its store is sound, or no member lets it in", body = ErrorBody),
    ),
    security(("local" = [])),
)]
pub async fn rejoin_cluster(
    _: LocalAuth,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<RejoinRequest>,
) -> Answer<JoinResponse> {
    let joined = api.membership.rejoin(request.token.as_ref()).await.map_err(refused_here)?;
    Ok(Enveloped(joined, Meta::default()))
}

pub(crate) fn routes() -> Routes {
    routes![drain_member, promote_member, move_leader]
}

/// What a backup begins with. Its answer is a stream of octets, which names no type.
#[derive(OpenApi)]
#[openapi(components(schemas(BackupInfo)))]
struct FirstLine;

/// Those that may take longer than an ordinary request.
pub(crate) fn long_routes() -> Routes {
    let mut routes = routes![make_backup, restore_cluster, recover_cluster, rejoin_cluster];
    routes.document.merge(FirstLine::openapi());
    routes
}
