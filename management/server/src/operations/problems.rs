//! Acknowledgements of the health checks' warnings.

use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use api::types::problem::{AcknowledgeRequest, Acknowledgement, AcknowledgementList};
use api::types::{Deleted, Envelope, ErrorBody};
use axum::extract::State;
use management::audit::Actor;
use management::auth::caller::{Caller, Meta};
use management::monitoring::health::acknowledgements;
use management::service::Api;
use std::sync::Arc;

/// List acknowledgements
///
/// Lists those that have not ended, even if their warning has gone. The cluster status has the current warnings that they
/// cover, in `acknowledged`.
#[utoipa::path(
    get, path = "/api/v1/cluster/acknowledgements", tag = "cluster",
    responses((status = 200, description = "The acknowledgements", body = Envelope<AcknowledgementList>)),
    security(("jwt" = ["cluster:read"])),
)]
pub async fn list_acknowledgements(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<AcknowledgementList> {
    let state = api.read(level).await?;
    let now = api.member()?.context.store.now();
    let acknowledgements = Vec::from_iter(acknowledgements::in_force(&state, now).into_values());
    let list = AcknowledgementList { count: acknowledgements.len(), acknowledgements };
    Ok(Enveloped(list, Meta::at(state.applied())))
}

/// Acknowledge a warning
///
/// Until the acknowledgement ends, the warning moves from `problems` to `acknowledged`, and raises no email, trap or alert.
/// It returns to `problems` while it is critical. A second request replaces the reason and the end.
#[utoipa::path(
    put, path = "/api/v1/cluster/acknowledgements/{id}", tag = "cluster",
    params(("id" = String, Path, description = "ID of the problem")),
    request_body = AcknowledgeRequest,
    responses(
        (status = 200, description = "Acknowledged", body = Envelope<Acknowledgement>),
        (status = 404, description = "The cluster has no such problem now", body = ErrorBody),
        (status = 409, description = "The problem is critical, or too many warnings are acknowledged", body = ErrorBody),
        (status = 422, description = "The reason or the duration is invalid", body = ErrorBody),
    ),
    security(("jwt" = ["cluster:write"])),
)]
pub async fn acknowledge_warning(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(request): Body<AcknowledgeRequest>,
) -> ApiResult<Acknowledgement> {
    let (acknowledgement, revision) =
        acknowledgements::acknowledge(&api, &Actor::from(&caller), &id, &request).await?;
    Ok(Enveloped(acknowledgement, Meta::at(revision)))
}

/// Withdraw an acknowledgement
///
/// The warning counts again, if it still exists.
#[utoipa::path(
    delete, path = "/api/v1/cluster/acknowledgements/{id}", tag = "cluster",
    params(("id" = String, Path, description = "ID of the problem")),
    responses(
        (status = 200, description = "Withdrawn", body = Envelope<Deleted>),
        (status = 404, description = "No such acknowledgement", body = ErrorBody),
    ),
    security(("jwt" = ["cluster:write"])),
)]
pub async fn withdraw_acknowledgement(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<Deleted> {
    let revision = acknowledgements::withdraw(&api, &Actor::from(&caller), &id).await?;
    Ok(Enveloped(Deleted { id }, Meta::at(revision)))
}

pub(crate) fn routes() -> Routes {
    routes![list_acknowledgements, acknowledge_warning, withdraw_acknowledgement]
}
