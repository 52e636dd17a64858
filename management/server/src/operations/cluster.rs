//! Cluster membership: status, bootstrap, join and removal.

use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, OptionalBody, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::auth::users;
use api::types::operations::JoinTokenList;
use api::types::{
    AdmitRequest, AdmitResponse, ClusterStatus, Deleted, Envelope, ErrorBody, InitRequest,
    InitResponse, JoinRequest, JoinResponse, JoinToken, JoinTokenRequest, MemberList,
    RemovedMember,
};
use api::{ApiError, JoinTicket, Permission, ReadLevel};
use axum::extract::{DefaultBodyLimit, State};
use management::audit::AuditEvent;
use management::auth::caller::{BootstrapAuth, Caller, Meta};
use management::cluster::join::{self, TokenScope};
use management::cluster::switchover::evacuate;
use management::errors::{host_error, internal};
use management::monitoring::{health, view};
use management::service::Api;
use management::system::wall_clock;
use model::NodeId;
use raft_store::Command;
use serde_json::{Value, json};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Maximum body size of `POST /cluster/init`, which may contain 100,000 subscribers.
const INIT_BODY_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Returns this node's view of all members and groups.
pub(crate) async fn status_of_all(api: &Api) -> Result<ClusterStatus, ApiError> {
    let member = api.member()?;
    let statuses = health::statuses(&member.context).await;
    Ok(view::cluster(member, &statuses))
}

/// Show the cluster status
///
/// Returns the responding node's view. Works without a quorum.
#[utoipa::path(
    get, path = "/api/v1/cluster", tag = "cluster",
    responses((status = 200, description = "Members and groups", body = Envelope<ClusterStatus>)),
    security(("jwt" = ["cluster:read"])),
)]
pub async fn cluster_status(
    State(api): State<Arc<Api>>,
    _: Read<NoQuery>,
) -> ApiResult<ClusterStatus> {
    let status = status_of_all(&api).await?;
    let meta = Meta::at(status.revision);
    Ok(Enveloped(status, meta))
}

/// Bootstrap a cluster
///
/// Only on a node that is not yet a member. The credential is the one-time token in the node's data directory. The
/// response to an invalid body lists all errors.
#[utoipa::path(
    post, path = "/api/v1/cluster/init", tag = "cluster",
    request_body = InitRequest,
    responses(
        (status = 200, description = "The new cluster", body = Envelope<InitResponse>),
        (status = 409, description = "The node already belongs to a cluster", body = ErrorBody),
        (status = 422, description = "The body is invalid", body = ErrorBody),
    ),
    security(("bootstrap" = [])),
)]
pub async fn init_cluster(
    _: BootstrapAuth,
    State(api): State<Arc<Api>>,
    Body(request): Body<InitRequest>,
) -> ApiResult<InitResponse> {
    let plan = request.plan().map_err(|errors| ApiError::Invalid { errors })?;
    wall_clock::check(&api.process.config.data_dir)?;
    let created = uninterrupted(async move { api.membership.init(plan).await }).await?;
    Ok(Enveloped(created, Meta::default()))
}

/// Runs a change of this node's membership to its end, even if the client disconnects or the request times out. Half of
/// it would leave a node with a store and an identity, but no running member.
pub(super) async fn uninterrupted<T: Send + 'static>(
    change: impl Future<Output = Result<T, ApiError>> + Send + 'static,
) -> Result<T, ApiError> {
    tokio::spawn(change).await.map_err(internal)?.map_err(host_error)
}

/// Create a join token
///
/// The token admits one node, once. It ends when its creator is removed or disabled, or gets another role or password.
#[utoipa::path(
    post, path = "/api/v1/cluster/join-tokens", tag = "cluster",
    request_body(content = Option<JoinTokenRequest>, description = "Optional"),
    responses(
        (status = 200, description = "The token", body = Envelope<JoinToken>),
        (status = 422, description = "The body is invalid", body = ErrorBody),
    ),
    security(("jwt" = ["ha:manage"])),
)]
pub async fn create_join_token(
    caller: Caller,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<JoinTokenRequest>,
) -> ApiResult<JoinToken> {
    let low = JoinTokenRequest::TTL_MIN_S;
    let high = JoinTokenRequest::TTL_MAX_S;
    if !(low..=high).contains(&request.ttl_s()) {
        return Err(ApiError::invalid("ttl_s", format!("must be {low} to {high}")));
    }
    if request.replace && request.name.is_none() {
        return Err(ApiError::invalid(
            "name",
            "is required with replace: name the member to replace",
        ));
    }
    let secret = hex::encode(api.secret_for(&caller, "join-token")?);
    let scope = match request.name.as_deref() {
        None => TokenScope::Any,
        Some(name) if request.replace => TokenScope::Replace(name),
        Some(name) => TokenScope::Named(name),
    };
    let member = api.member()?;
    let ttl_s = u64::from(request.ttl_s());
    let role = request.role.unwrap_or_else(|| scope.role(&member.context.store.state()));
    let issuer = Some(caller.username.clone());
    let (token, revision) =
        join::make_token(member, &(&caller).into(), issuer, secret, scope, role, ttl_s).await?;
    Ok(Enveloped(token, Meta::at(revision)))
}

/// List join tokens
///
/// Lists those that are neither used nor expired, without their secrets.
#[utoipa::path(
    get, path = "/api/v1/cluster/join-tokens", tag = "cluster",
    responses((status = 200, description = "The tokens", body = Envelope<JoinTokenList>)),
    security(("jwt" = ["cluster:read"])),
)]
pub async fn list_join_tokens(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<JoinTokenList> {
    let state = api.read(level).await?;
    let tokens = join::tokens(&state, api.now());
    Ok(Enveloped(JoinTokenList { count: tokens.len(), tokens }, Meta::at(state.applied())))
}

/// Revoke a join token
#[utoipa::path(
    delete, path = "/api/v1/cluster/join-tokens/{id}", tag = "cluster",
    params(("id" = String, Path, description = "ID of the token")),
    responses(
        (status = 200, description = "Revoked", body = Envelope<Deleted>),
        (status = 404, description = "No such token, or it has been used", body = ErrorBody),
    ),
    security(("jwt" = ["ha:manage"])),
)]
pub async fn revoke_join_token(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<Deleted> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let revision = join::revoke_token(&api.journal()?, &(&caller).into(), &state, &id).await?;
    Ok(Enveloped(Deleted { id }, Meta::at(revision)))
}

/// Join a cluster
///
/// Call this on the new node, which then requests admission from a member. The credential is the one-time token in the
/// new node's data directory; the join token goes in the body.
#[utoipa::path(
    post, path = "/api/v1/cluster/join", tag = "cluster",
    request_body = JoinRequest,
    responses(
        (status = 200, description = "Joined", body = Envelope<JoinResponse>),
        (status = 409, description = "The node already belongs to a cluster", body = ErrorBody),
    ),
    security(("bootstrap" = [])),
)]
pub async fn join_cluster(
    _: BootstrapAuth,
    State(api): State<Arc<Api>>,
    Body(request): Body<JoinRequest>,
) -> ApiResult<JoinResponse> {
    let ticket = JoinTicket::decode(request.token.expose())
        .map_err(|e| ApiError::invalid("token", e.to_string()))?;
    let joined = uninterrupted(async move { api.membership.join(ticket).await }).await?;
    Ok(Enveloped(joined, Meta::default()))
}

/// Admit a new node
///
/// Called on a member by the joining node. The secret in the body is the only credential.
#[utoipa::path(
    post, path = "/api/v1/cluster/admit", tag = "cluster",
    request_body = AdmitRequest,
    responses(
        (status = 200, description = "Admitted", body = Envelope<AdmitResponse>),
        (status = 400, description = "The signing request is malformed; the token is not used up", body = ErrorBody),
        (status = 401, description = "The token is wrong, used, revoked or expired", body = ErrorBody),
        (status = 409, description = "The name is taken", body = ErrorBody),
    ),
)]
pub async fn admit_node(
    State(api): State<Arc<Api>>,
    Body(request): Body<AdmitRequest>,
) -> ApiResult<AdmitResponse> {
    let member = api.member()?;
    let ca = member.ca.get().ok_or_else(|| {
        ApiError::conflict("this node does not have the cluster's CA key; use another member")
    })?;
    let node_id = join::admit(member, ca, &request, may_admit).await?;
    let addresses = [request.api_addr.ip(), request.raft_addr.ip(), Ipv4Addr::LOCALHOST.into()];
    let cluster_id = member.identity.cluster_id.clone();
    let cert_pem =
        ca.sign_csr(&request.csr_pem, node_id, &cluster_id, &addresses).map_err(internal)?;
    tracing::info!(event = "TANDEM-NODE-ADMITTED", node = %node_id, name = request.name, "node admitted");
    let peers = view::members(member).into_iter().filter(|m| m.id != node_id).collect();
    let ca_pem = ca.cert_pem.clone();
    let admitted = AdmitResponse { node_id, cluster_id, ca_pem, cert_pem, peers };
    Ok(Enveloped(admitted, Meta::default()))
}

/// Returns whether a user may create join tokens.
fn may_admit(state: &raft_store::State, username: &str) -> bool {
    users::has_permission(state, username, Permission::HaManage)
}

/// List members
#[utoipa::path(
    get, path = "/api/v1/cluster/members", tag = "cluster",
    responses((status = 200, description = "All members", body = Envelope<MemberList>)),
    security(("jwt" = ["cluster:read"])),
)]
pub async fn list_members(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> ApiResult<MemberList> {
    let members = view::members(api.member()?);
    Ok(Enveloped(MemberList { count: members.len(), members }, Meta::default()))
}

/// Remove a member
#[utoipa::path(
    delete, path = "/api/v1/cluster/members/{id}", tag = "cluster",
    params(("id" = u64, Path, description = "Raft ID of the node")),
    responses(
        (status = 200, description = "Removed", body = Envelope<RemovedMember>),
        (status = 404, description = "No such member", body = ErrorBody),
        (status = 409, description = "The member cannot be removed now", body = ErrorBody),
    ),
    security(("jwt" = ["ha:manage"])),
)]
pub async fn remove_member(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<NodeId>,
) -> ApiResult<RemovedMember> {
    let member = api.member()?;
    let name = member.context.store.state().node(id).map(|n| n.name.clone());
    let name = name.ok_or_else(|| ApiError::not_found(format!("member {id}")))?;
    let audit =
        AuditEvent::new("member.remove", format!("member/{id}")).before(json!({ "name": name }));
    if let Err(error) = evacuate(member, id).await {
        // There is no `RemoveNode` entry to carry the audit record, so the refusal is recorded separately.
        let journal = api.journal()?;
        let record = journal.begin(&(&caller).into(), audit).await;
        journal.end(record, &format!("refused: {error}"), Value::Null).await;
        return Err(error);
    }
    let committed = api.commit(&(&caller).into(), Command::RemoveNode(id), audit).await?;
    tracing::info!(event = "TANDEM-NODE-REMOVED", node = %id, by = caller.username, "node removed");
    Ok(Enveloped(RemovedMember { id, name }, Meta::at(committed.revision)))
}

pub(crate) fn routes() -> Routes {
    routes![
        cluster_status,
        create_join_token,
        list_join_tokens,
        revoke_join_token,
        list_members,
        remove_member
    ]
}

/// Returns the operations that write a store and wait for a quorum.
pub(crate) fn long_routes() -> Routes {
    routes![init_cluster]
        .layer(DefaultBodyLimit::max(INIT_BODY_BYTES_MAX))
        .merge(routes![join_cluster, admit_node])
}
