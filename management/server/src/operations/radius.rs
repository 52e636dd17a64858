//! Status of the subscribers' RADIUS servers, and the data stored for external RADIUS servers.

use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read, check_limit};
use crate::http::routes::{Routes, routes};
use api::types::radius::{
    AccountingQuery, PostAuthList, PostAuthQuery, RadiusBatchList, RadiusNodeStatus, RadiusRemoved,
    RadiusSessionList, RadiusSessionQuery, RadiusStatus, RadiusUserInfo, RadiusUserList,
    RadiusUserQuery, RadiusUserUpdate,
};
use api::types::{Envelope, ErrorBody};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use context::peer;
use context::settings::users::{UserDoc, find};
use context::settings::{document, settings};
use futures::future::join_all;
use management::audit::{AuditEvent, Write};
use management::auth::caller::{Caller, Meta};
use management::cluster::switchover::STATUS_TIMEOUT;
use management::cluster::version::Subject;
use management::scan;
use management::service::Api;
use management::subscribers::radius::{self, BatchWriter};
use model::{Collection, NodeRole, Revision};
use raft_store::{DocumentOp, Expect};
use serde_json::json;
use std::sync::Arc;

/// Maximum number of attempts when a user is changed concurrently.
const ATTEMPTS_MAX: u64 = 5;

fn no_user(username: &str) -> ApiError {
    ApiError::not_found(format!("RADIUS user {username}"))
}

/// Returns the writer that creates and removes batches.
pub(crate) fn batch_writer(api: &Api) -> Result<BatchWriter, ApiError> {
    Ok(BatchWriter { journal: api.journal()?, store: api.member()?.context.store.clone() })
}

/// Commits the operation that `change` derives from the current user. Returns the state before the write and the new
/// revision.
async fn change_user(
    api: &Api,
    username: &str,
    caller: &Caller,
    audit: AuditEvent,
    change: &(dyn Fn(UserDoc, Expect) -> DocumentOp + Sync),
) -> Result<(Arc<raft_store::State>, Revision), ApiError> {
    for attempt in 0..ATTEMPTS_MAX {
        let state = api.read(ReadLevel::Linearizable).await?;
        let (user, revision) = find(&state, username).ok_or_else(|| no_user(username))?;
        let audit = audit.clone().before(user.record());
        let op = change(user, Expect::Revision(revision));
        let mut also = Vec::new();
        if matches!(op, DocumentOp::Delete { .. }) {
            also.extend(state.dismissal(vec![username.to_owned()]));
        }
        let write = Write { also, ..Write::from(vec![op]) }
            .attempt(attempt)
            .about(Subject::document(Collection::RadiusUser, username));
        match api.commit(&caller.into(), write, audit).await {
            Ok(done) => return Ok((state, done.revision)),
            Err(error) if error.is_conflict() => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(ApiError::Overloaded { retry_after_s: 1 })
}

/// Show the RADIUS server status
///
/// Reports whether each node can reach the servers, and how many accounting records are queued.
#[utoipa::path(
    get, path = "/api/v1/radius/status", tag = "radius",
    responses((status = 200, description = "Servers and records", body = Envelope<RadiusStatus>)),
    security(("jwt" = ["radius:read"])),
)]
pub async fn show_radius_status(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<RadiusStatus> {
    let state = api.read(level).await?;
    let member = api.member()?;
    let context = &member.context;
    let data = state.nodes().filter(|node| node.role == NodeRole::Data);
    let nodes = data.map(|node| async move {
        let servers = if node.id == context.me {
            Some(member.radius.status())
        } else {
            context.request(node.id, &peer::request::RadiusServers, STATUS_TIMEOUT).await.ok()
        };
        RadiusNodeStatus { node: node.name.clone(), servers }
    });
    let status = RadiusStatus {
        login: settings(&state).radius.login,
        waiting: state.accounting_len(),
        oldest_at: state.accounting().next().map(|record| record.at.as_secs()),
        lost: state.accounting_dropped(),
        nodes: join_all(nodes).await,
    };
    Ok(Enveloped(status, Meta::at(state.applied())))
}

/// List RADIUS users
///
/// These are the users created in batches. Passwords are never returned.
#[utoipa::path(
    get, path = "/api/v1/radius/users", tag = "radius", params(RadiusUserQuery),
    responses((status = 200, description = "A page, by name", body = Envelope<RadiusUserList>)),
    security(("jwt" = ["radius:read"])),
)]
pub async fn list_radius_users(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<RadiusUserQuery>,
) -> ApiResult<RadiusUserList> {
    check_limit(query.limit, RadiusUserQuery::LIMIT_MAX)?;
    let state = api.read(level).await?;
    Ok(Enveloped(radius::users(&state, &query), Meta::at(state.applied())))
}

/// Enable or disable a RADIUS user
///
/// Active sessions are not affected.
#[utoipa::path(
    put, path = "/api/v1/radius/users/{username}", tag = "radius",
    params(("username" = String, Path, description = "Name of the user")),
    request_body = RadiusUserUpdate,
    responses(
        (status = 200, description = "The updated user", body = Envelope<RadiusUserInfo>),
        (status = 404, description = "No such user", body = ErrorBody),
        (status = 412, description = "The revision does not match `If-Match`", body = ErrorBody),
    ),
    security(("jwt" = ["radius:write"])),
)]
pub async fn update_radius_user(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(username): PathArg<String>,
    Body(RadiusUserUpdate { is_active }): Body<RadiusUserUpdate>,
) -> ApiResult<RadiusUserInfo> {
    let audit = AuditEvent::new("radius.user_update", format!("radius_user/{username}"))
        .after(json!({ "is_active": is_active }));
    let change = |mut user: UserDoc, expect| {
        user.is_active = is_active;
        document::put(Collection::RadiusUser, &username, &user, expect)
    };
    let (state, revision) = change_user(&api, &username, &caller, audit, &change).await?;
    let (mut user, _) = find(&state, &username).ok_or_else(|| no_user(&username))?;
    user.is_active = is_active;
    Ok(Enveloped(radius::info(&state, &username, user, revision), Meta::at(revision)))
}

/// Delete a RADIUS user
///
/// The sessions that the cluster has admitted with its password end.
#[utoipa::path(
    delete, path = "/api/v1/radius/users/{username}", tag = "radius",
    params(("username" = String, Path, description = "Name of the user")),
    responses(
        (status = 200, description = "Deleted", body = Envelope<RadiusRemoved>),
        (status = 404, description = "No such user", body = ErrorBody),
        (status = 412, description = "The revision does not match `If-Match`", body = ErrorBody),
    ),
    security(("jwt" = ["radius:write"])),
)]
pub async fn remove_radius_user(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(username): PathArg<String>,
) -> ApiResult<RadiusRemoved> {
    let audit = AuditEvent::new("radius.user_remove", format!("radius_user/{username}"));
    let change = |_, expect| document::delete(Collection::RadiusUser, &username, expect);
    let (_, revision) = change_user(&api, &username, &caller, audit, &change).await?;
    Ok(Enveloped(RadiusRemoved { name: username }, Meta::at(revision)))
}

/// List batches of RADIUS users
#[utoipa::path(
    get, path = "/api/v1/radius/batches", tag = "radius",
    responses((status = 200, description = "The complete list", body = Envelope<RadiusBatchList>)),
    security(("jwt" = ["radius:read"])),
)]
pub async fn list_radius_batches(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<RadiusBatchList> {
    let state = api.read(level).await?;
    let batches = radius::batches(&state);
    let list = RadiusBatchList { count: batches.len(), batches };
    Ok(Enveloped(list, Meta::at(state.applied())))
}

/// Delete a batch and its users
#[utoipa::path(
    delete, path = "/api/v1/radius/batches/{name}", tag = "radius",
    params(("name" = String, Path, description = "Name of the batch")),
    responses(
        (status = 200, description = "Deleted; its users cannot log in", body = Envelope<RadiusRemoved>),
        (status = 404, description = "No such batch", body = ErrorBody),
        (status = 412, description = "The revision does not match `If-Match`", body = ErrorBody),
    ),
    security(("jwt" = ["radius:write"])),
)]
pub async fn remove_radius_batch(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
) -> ApiResult<RadiusRemoved> {
    let (removed, meta) = batch_writer(&api)?.remove(&name, &(&caller).into()).await?;
    Ok(Enveloped(removed, meta))
}

/// List sessions reported by RADIUS servers
///
/// The 200,000 most recently reported are kept.
#[utoipa::path(
    get, path = "/api/v1/radius/accounting", tag = "radius", params(RadiusSessionQuery),
    responses((status = 200, description = "A page, newest first", body = Envelope<RadiusSessionList>)),
    security(("jwt" = ["radius:read"])),
)]
pub async fn list_radius_sessions(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<RadiusSessionQuery>,
) -> ApiResult<RadiusSessionList> {
    check_limit(query.limit, RadiusSessionQuery::LIMIT_MAX)?;
    let limit = query.limit.unwrap_or(RadiusSessionQuery::LIMIT_DEFAULT);
    let page = query.page.unwrap_or(1).max(1);
    let query = AccountingQuery {
        username: query.username,
        is_open: query.is_open,
        page: usize::try_from(page).unwrap_or(usize::MAX),
        page_size: usize::try_from(limit).unwrap_or(usize::MAX),
        ..AccountingQuery::default()
    };
    let state = api.read(level).await?;
    let meta = Meta::at(state.applied());
    let found = scan(move || radius::page(&state, &query)).await?;
    let count = found.records.len();
    let total = found.count;
    Ok(Enveloped(RadiusSessionList { sessions: found.records, count, total }, meta))
}

/// List authentication outcomes
///
/// The newest 10,000 reported by RADIUS servers are kept.
#[utoipa::path(
    get, path = "/api/v1/radius/post-auth", tag = "radius", params(PostAuthQuery),
    responses((status = 200, description = "A page, newest first", body = Envelope<PostAuthList>)),
    security(("jwt" = ["radius:read"])),
)]
pub async fn list_radius_post_auth(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<PostAuthQuery>,
) -> ApiResult<PostAuthList> {
    check_limit(query.limit, PostAuthQuery::LIMIT_MAX)?;
    let state = api.read(level).await?;
    Ok(Enveloped(radius::post_auths(&state, &query), Meta::at(state.applied())))
}

pub(crate) fn routes() -> Routes {
    routes![
        show_radius_status,
        list_radius_users,
        update_radius_user,
        remove_radius_user,
        list_radius_batches,
        remove_radius_batch,
        list_radius_sessions,
        list_radius_post_auth,
    ]
}
