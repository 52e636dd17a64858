//! Subscriber sessions.

mod past;

pub use past::{disturbances, line_history, line_quality, past_sessions, place_history};

use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read, check_limit};
use crate::http::routes::{Routes, routes};
use api::ApiError;
use api::types::{
    Disconnected, Envelope, ErrorBody, RateChanged, RateRequest, SubscriberDetail, SubscriberList,
    SubscriberQuery, SubscriberTotals,
};
use axum::extract::State;
use management::audit::{AuditEvent, Write, WriteError};
use management::auth::caller::{Caller, Meta};
use management::cluster::version::Subject;
use management::monitoring::view;
use management::scan;
use management::service::Api;
use model::{DownReason, Rate, Session, SessionId};
use raft_store::{Command, Refusal};
use serde_json::{Value, json};
use std::sync::Arc;
use subscribers::forwarding_status;

/// Converts a write error, naming the session if it is unknown.
fn session_error(error: WriteError, id: SessionId) -> ApiError {
    match error {
        WriteError::Refused(Refusal::UnknownSession) => {
            ApiError::not_found(format!("subscriber {id}"))
        }
        WriteError::Refused(_) | WriteError::Failed(_) => error.into(),
    }
}

/// Returns a session's snapshot for the audit log.
fn session_json(session: Option<&Arc<Session>>) -> Value {
    let Some(session) = session else { return Value::Null };
    json!({
        "username": session.username, "address": session.address, "group": session.group,
        "rate_down": session.effective.rate.down_bps, "rate_up": session.effective.rate.up_bps,
    })
}

/// Disconnects a session at an operator's request.
pub(super) async fn end_session(
    api: &Api,
    id: SessionId,
    reason: DownReason,
    caller: &Caller,
) -> Result<Meta, ApiError> {
    let command = Command::Disconnect { session: id, reason };
    let state = api.member()?.context.store.state();
    let audit = AuditEvent::new("session.disconnect", format!("session/{id}"))
        .before(session_json(state.session(id)));
    let write = Write::from(command).about(Subject::Session(id));
    let committed = api.commit(&caller.into(), write, audit).await;
    let committed = committed.map_err(|e| session_error(e, id))?;
    tracing::info!(event = "TANDEM-SESSION-RESET", session = %id, by = caller.username, "session disconnected by an operator");
    Ok(Meta::at(committed.revision))
}

/// List sessions
///
/// Paginated and sorted by ID. Pass `next` as `after` to get the next page.
#[utoipa::path(
    get, path = "/api/v1/subscribers", tag = "subscribers", params(SubscriberQuery),
    responses((status = 200, description = "A page of sessions", body = Envelope<SubscriberList>)),
    security(("jwt" = ["subscribers:read"])),
)]
pub async fn list_subscribers(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<SubscriberQuery>,
) -> ApiResult<SubscriberList> {
    check_limit(query.limit, SubscriberQuery::LIMIT_MAX)?;
    let limit = query.limit();
    let state = api.read(level).await?;
    let meta = Meta::at(state.applied());
    let member = api.member()?.clone();
    // The cursor `after` is a session ID, so it works only in the default order, by ID.
    let is_paged = query.order.is_none();
    if !is_paged && query.after.is_some() {
        return Err(ApiError::invalid("after", "cannot be combined with order; use offset"));
    }
    let needs_scan =
        query.username.is_some() || query.mac.is_some() || query.search.is_some() || query.unserved;
    let sessions = if needs_scan || !is_paged {
        scan(move || view::subscribers(&state, &member, &query)).await?
    } else {
        view::subscribers(&state, &member, &query)
    };
    let is_full = u32::try_from(sessions.len()).is_ok_and(|n| n >= limit);
    let next = if is_paged && is_full { sessions.last().map(|session| session.id) } else { None };
    Ok(Enveloped(SubscriberList { count: sessions.len(), sessions, next }, meta))
}

/// Count sessions
#[utoipa::path(
    get, path = "/api/v1/subscribers/summary", tag = "subscribers",
    responses((status = 200, description = "Counts by type", body = Envelope<SubscriberTotals>)),
    security(("jwt" = ["subscribers:read"])),
)]
pub async fn subscriber_totals(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<SubscriberTotals> {
    let state = api.read(level).await?;
    let meta = Meta::at(state.applied());
    Ok(Enveloped(view::totals(&state), meta))
}

/// Show a session
#[utoipa::path(
    get, path = "/api/v1/subscribers/{id}", tag = "subscribers",
    params(("id" = u64, Path, description = "Session id")),
    responses(
        (status = 200, description = "The session", body = Envelope<SubscriberDetail>),
        (status = 404, description = "No such session", body = ErrorBody),
    ),
    security(("jwt" = ["subscribers:read"])),
)]
pub async fn show_subscriber(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<SessionId>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<SubscriberDetail> {
    let state = api.read(level).await?;
    let session =
        state.session(id).ok_or_else(|| ApiError::not_found(format!("subscriber {id}")))?;
    let member = api.member()?;
    let (counters, serving) = tokio::join!(
        member.traffic.read(session, level),
        forwarding_status::of(&member.context, session, level)
    );
    let meta = Meta::at(state.applied()).of(session.modified);
    let quality = member.line_history.quality(session, &state);
    let detail = view::subscriber(&state, session, counters, serving.unwrap_or_default(), quality);
    Ok(Enveloped(detail, meta))
}

/// Disconnect a session
#[utoipa::path(
    delete, path = "/api/v1/subscribers/{id}", tag = "subscribers",
    params(("id" = u64, Path, description = "Session id")),
    responses(
        (status = 200, description = "The session is disconnected", body = Envelope<Disconnected>),
        (status = 404, description = "No such session", body = ErrorBody),
        (status = 412, description = "The revision does not match `If-Match`", body = ErrorBody),
    ),
    security(("jwt" = ["subscribers:write"])),
)]
pub async fn disconnect_subscriber(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<SessionId>,
) -> ApiResult<Disconnected> {
    let reason = DownReason::AdminReset;
    let meta = end_session(&api, id, reason, &caller).await?;
    Ok(Enveloped(Disconnected { id, reason: reason.label().to_owned() }, meta))
}

/// Set the rate limits of a session
#[utoipa::path(
    put, path = "/api/v1/subscribers/{id}/rate", tag = "subscribers",
    params(("id" = u64, Path, description = "Session id")),
    request_body = RateRequest,
    responses(
        (status = 200, description = "The new rate limits", body = Envelope<RateChanged>),
        (status = 404, description = "No such session", body = ErrorBody),
        (status = 412, description = "The revision does not match `If-Match`", body = ErrorBody),
        (status = 422, description = "A rate is out of range", body = ErrorBody),
    ),
    security(("jwt" = ["subscribers:write"])),
)]
pub async fn set_subscriber_rate(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<SessionId>,
    Body(request): Body<RateRequest>,
) -> ApiResult<RateChanged> {
    request.check()?;
    let rate = Rate { down_bps: request.rate_down, up_bps: request.rate_up };
    let state = api.member()?.context.store.state();
    let audit = AuditEvent::new("session.rate", format!("session/{id}"))
        .before(session_json(state.session(id)))
        .after(json!({ "rate_down": rate.down_bps, "rate_up": rate.up_bps }));
    let write = Write::from(Command::SetRate { session: id, rate });
    let committed = api.commit(&(&caller).into(), write.about(Subject::Session(id)), audit).await;
    let committed = committed.map_err(|e| session_error(e, id))?;
    let changed = RateChanged { id: Some(id), rate_down: rate.down_bps, rate_up: rate.up_bps };
    Ok(Enveloped(changed, Meta::at(committed.revision)))
}

/// Reset the rate limits of a session
///
/// Undoes the rates that were set for this session, so that RADIUS, its customer, its plan or its pool decides again.
#[utoipa::path(
    delete, path = "/api/v1/subscribers/{id}/rate", tag = "subscribers",
    params(("id" = u64, Path, description = "Session id")),
    responses(
        (status = 200, description = "The rate limits that apply now", body = Envelope<RateChanged>),
        (status = 404, description = "No such session", body = ErrorBody),
        (status = 412, description = "The revision does not match `If-Match`", body = ErrorBody),
    ),
    security(("jwt" = ["subscribers:write"])),
)]
pub async fn reset_subscriber_rate(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<SessionId>,
) -> ApiResult<RateChanged> {
    let state = api.member()?.context.store.state();
    let audit = AuditEvent::new("session.rate", format!("session/{id}"))
        .before(session_json(state.session(id)));
    let write = Write::from(Command::ResetRate(id));
    let committed = api.commit(&(&caller).into(), write.about(Subject::Session(id)), audit).await;
    let committed = committed.map_err(|e| session_error(e, id))?;
    let state = api.read(api::ReadLevel::Linearizable).await?;
    // The session may have ended meanwhile.
    let rate = state.session(id).map(|session| session.effective.rate).unwrap_or_default();
    let changed = RateChanged { id: Some(id), rate_down: rate.down_bps, rate_up: rate.up_bps };
    Ok(Enveloped(changed, Meta::at(committed.revision)))
}

pub(crate) fn routes() -> Routes {
    routes![
        list_subscribers,
        subscriber_totals,
        show_subscriber,
        disconnect_subscriber,
        set_subscriber_rate,
        reset_subscriber_rate,
    ]
    .merge(past::routes())
}
