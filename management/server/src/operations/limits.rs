//! Shared limits.

use crate::http::extract::{ApiResult, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use api::types::limits::{LimitDetail, LimitList, LimitMemberList, LimitMemberQuery};
use api::types::{Envelope, ErrorBody};
use axum::extract::State;
use management::auth::caller::Meta;
use management::monitoring::view::limit_members;
use management::scan;
use management::service::Api;
use management::subscribers::limits;
use std::sync::Arc;

/// List shared limits
///
/// The load is about a second old, and the time of congestion up to a minute. The section `limits` of the configuration
/// defines them.
#[utoipa::path(
    get, path = "/api/v1/limits", tag = "subscribers",
    responses((status = 200, description = "All limits", body = Envelope<LimitList>)),
    security(("jwt" = ["subscribers:read"])),
)]
pub async fn list_limits(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<LimitList> {
    let state = api.read(level).await?;
    let meta = Meta::at(state.applied());
    Ok(Enveloped(limits::list(api.member()?, state).await?, meta))
}

/// Show a shared limit
#[utoipa::path(
    get, path = "/api/v1/limits/{name}", tag = "subscribers",
    params(("name" = String, Path, description = "Name of the limit")),
    responses(
        (status = 200, description = "The limit, its children and its congestion by day", body = Envelope<LimitDetail>),
        (status = 404, description = "No such limit", body = ErrorBody),
    ),
    security(("jwt" = ["subscribers:read"])),
)]
pub async fn show_limit(
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<LimitDetail> {
    let state = api.read(level).await?;
    let meta = Meta::at(state.applied());
    Ok(Enveloped(limits::detail(api.member()?, state, name).await?, meta))
}

/// List the members of a shared limit
///
/// It includes the sessions in the limits below.
#[utoipa::path(
    get, path = "/api/v1/limits/{name}/members", tag = "subscribers",
    params(("name" = String, Path, description = "Name of the limit"), LimitMemberQuery),
    responses(
        (status = 200, description = "A page of sessions", body = Envelope<LimitMemberList>),
        (status = 404, description = "No such limit", body = ErrorBody),
    ),
    security(("jwt" = ["subscribers:read"])),
)]
pub async fn list_limit_members(
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    Read { level, query }: Read<LimitMemberQuery>,
) -> ApiResult<LimitMemberList> {
    let state = api.read(level).await?;
    let meta = Meta::at(state.applied());
    let member = Arc::clone(api.member()?);
    let page = scan(move || limit_members(&member, &state, &name, query)).await??;
    Ok(Enveloped(page, meta))
}

pub(crate) fn routes() -> Routes {
    routes![list_limits, show_limit, list_limit_members]
}
