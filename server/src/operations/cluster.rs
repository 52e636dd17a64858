//! Members: status, founding, joining, leaving.

use crate::http::extract::{Answer, Body, Enveloped, NoQuery, OptionalBody, PathArg, Read};
use crate::http::routes::{Routes, routes};
use api::types::{
    AdmitRequest, AdmitResponse, ClusterStatus, Envelope, ErrorBody, InitRequest, InitResponse,
    JoinRequest, JoinResponse, JoinToken, JoinTokenRequest, MemberList, RemovedMember,
};
use api::{ApiError, JoinTicket};
use axum::extract::{DefaultBodyLimit, State};
use gateway::clock;
use gateway::cluster::ownership;
use management::audit::Act;
use management::caller::{BootstrapAuth, Caller, Meta};
use management::errors::{internal, refused_here};
use management::join::{self, Place};
use management::moves::{STATUS_TIMEOUT, relieve};
use management::service::Api;
use management::view;
use model::NodeId;
use raft_store::Command;
use serde_json::{Value, json};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// The largest body of `POST /cluster/init`, which may bring 100,000 subscribers, in octets.
const INIT_BODY_OCTETS_MAX: usize = 32 * 1024 * 1024;

/// Members and groups as this node sees them.
pub(crate) async fn status_of_all(api: &Api) -> Result<ClusterStatus, ApiError> {
    let member = api.member()?;
    let nodes = member.local.store.state().nodes().map(|n| n.id).collect();
    let statuses = ownership::statuses(&member.local, nodes, STATUS_TIMEOUT).await;
    Ok(view::cluster(member, &statuses))
}

/// Show the cluster
///
/// As the answering node sees it, also without a quorum.
#[utoipa::path(
    get, path = "/api/v1/cluster", tag = "cluster",
    responses((status = 200, description = "Members and groups", body = Envelope<ClusterStatus>)),
    security(("jwt" = ["cluster:read"])),
)]
pub async fn cluster_status(
    State(api): State<Arc<Api>>,
    _: Read<NoQuery>,
) -> Answer<ClusterStatus> {
    let status = status_of_all(&api).await?;
    let meta = Meta::at(status.revision);
    Ok(Enveloped(status, meta))
}

/// Make a new cluster
///
/// Only on a node that belongs to none. The credential is the one-time token in the node's data
/// directory. The answer to a wrong body lists everything that is wrong.
#[utoipa::path(
    post, path = "/api/v1/cluster/init", tag = "cluster",
    request_body = InitRequest,
    responses(
        (status = 200, description = "The new cluster", body = Envelope<InitResponse>),
        (status = 409, description = "The node belongs to a cluster", body = ErrorBody),
        (status = 422, description = "The body was refused", body = ErrorBody),
    ),
    security(("bootstrap" = [])),
)]
pub async fn init_cluster(
    _: BootstrapAuth,
    State(api): State<Arc<Api>>,
    Body(request): Body<InitRequest>,
) -> Answer<InitResponse> {
    let plan = request.plan().map_err(|errors| ApiError::Invalid { errors })?;
    clock::check(&api.process.config.data_dir)?;
    let made = api.membership.init(plan).await.map_err(refused_here)?;
    Ok(Enveloped(made, Meta::default()))
}

/// Make a join token
///
/// For one node, once.
#[utoipa::path(
    post, path = "/api/v1/cluster/join-tokens", tag = "cluster",
    request_body(content = Option<JoinTokenRequest>, description = "May be left off"),
    responses(
        (status = 200, description = "The token", body = Envelope<JoinToken>),
        (status = 422, description = "The body was refused", body = ErrorBody),
    ),
    security(("jwt" = ["ha:manage"])),
)]
pub async fn create_join_token(
    caller: Caller,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<JoinTokenRequest>,
) -> Answer<JoinToken> {
    let (low, high) = (JoinTokenRequest::TTL_MIN_S, JoinTokenRequest::TTL_MAX_S);
    if !(low..=high).contains(&request.ttl_s()) {
        return Err(ApiError::invalid("ttl_s", format!("must be {low} to {high}")));
    }
    if request.replace && request.name.is_none() {
        return Err(ApiError::invalid("name", "says whose place the node takes"));
    }
    let secret = hex::encode(api.secret_for(&caller, "join-token")?);
    let place = match request.name.as_deref() {
        None => Place::Any,
        Some(name) if request.replace => Place::Instead(name),
        Some(name) => Place::Named(name),
    };
    let (member, ttl_s) = (api.member()?, u64::from(request.ttl_s()));
    let role = request.role.unwrap_or_else(|| place.role(&member.local.store.state()));
    let (token, revision) =
        join::make_token(member, &(&caller).into(), secret, place, role, ttl_s).await?;
    Ok(Enveloped(token, Meta::at(revision)))
}

/// Join a cluster
///
/// Runs on the new node, which then asks a member to admit it. The credential is the one-time
/// token in the new node's data directory; the join token stands in the body.
#[utoipa::path(
    post, path = "/api/v1/cluster/join", tag = "cluster",
    request_body = JoinRequest,
    responses(
        (status = 200, description = "Joined", body = Envelope<JoinResponse>),
        (status = 409, description = "The node belongs to a cluster", body = ErrorBody),
    ),
    security(("bootstrap" = [])),
)]
pub async fn join_cluster(
    _: BootstrapAuth,
    State(api): State<Arc<Api>>,
    Body(request): Body<JoinRequest>,
) -> Answer<JoinResponse> {
    let ticket = JoinTicket::decode(request.token.expose())
        .map_err(|e| ApiError::invalid("token", e.to_string()))?;
    let joined = api.membership.join(ticket).await.map_err(refused_here)?;
    Ok(Enveloped(joined, Meta::default()))
}

/// Admit a new node
///
/// Runs on a member, called by the new node. The secret in the body is the only credential.
#[utoipa::path(
    post, path = "/api/v1/cluster/admit", tag = "cluster",
    request_body = AdmitRequest,
    responses(
        (status = 200, description = "Admitted", body = Envelope<AdmitResponse>),
        (status = 401, description = "The token is wrong, used or expired", body = ErrorBody),
        (status = 409, description = "The name is taken", body = ErrorBody),
    ),
)]
pub async fn admit_node(
    State(api): State<Arc<Api>>,
    Body(request): Body<AdmitRequest>,
) -> Answer<AdmitResponse> {
    let member = api.member()?;
    let ca = member.ca.get().ok_or_else(|| {
        ApiError::conflict("this node does not hold the cluster's authority; ask another member")
    })?;
    let node_id = join::admit(member, &request).await?;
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

/// List members
#[utoipa::path(
    get, path = "/api/v1/cluster/members", tag = "cluster",
    responses((status = 200, description = "All members", body = Envelope<MemberList>)),
    security(("jwt" = ["cluster:read"])),
)]
pub async fn list_members(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> Answer<MemberList> {
    let members = view::members(api.member()?);
    Ok(Enveloped(MemberList { count: members.len(), members }, Meta::default()))
}

/// Remove a member
#[utoipa::path(
    delete, path = "/api/v1/cluster/members/{id}", tag = "cluster",
    params(("id" = u64, Path, description = "Raft id of the node")),
    responses(
        (status = 200, description = "Removed", body = Envelope<RemovedMember>),
        (status = 404, description = "No such member", body = ErrorBody),
        (status = 409, description = "The cluster needs it", body = ErrorBody),
    ),
    security(("jwt" = ["ha:manage"])),
)]
pub async fn remove_member(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<NodeId>,
) -> Answer<RemovedMember> {
    let member = api.member()?;
    let name = member.local.store.state().node(id).map(|n| n.name.clone());
    let name = name.ok_or_else(|| ApiError::not_found(format!("member {id}")))?;
    let act = Act::new("member.remove", format!("member/{id}")).before(json!({ "name": name }));
    if let Err(error) = relieve(member, id).await {
        let journal = api.journal()?;
        let note = journal.begin(&(&caller).into(), act).await;
        journal.end(note, &format!("refused: {error}"), Value::Null).await;
        return Err(error);
    }
    let committed = api.commit(&(&caller).into(), Command::RemoveNode(id), act).await?;
    tracing::info!(event = "TANDEM-NODE-REMOVED", node = %id, by = caller.username, "node removed");
    Ok(Enveloped(RemovedMember { id, name }, Meta::at(committed.revision)))
}

pub(crate) fn routes() -> Routes {
    routes![cluster_status, create_join_token, list_members, remove_member]
}

/// What writes a store and waits for a quorum.
pub(crate) fn long_routes() -> Routes {
    routes![init_cluster]
        .layer(DefaultBodyLimit::max(INIT_BODY_OCTETS_MAX))
        .merge(routes![join_cluster, admit_node])
}
