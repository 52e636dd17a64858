//! Commit-confirm windows and uncommitted changes.

use crate::http::extract::{ApiResult, Enveloped, NoQuery, OptionalBody, Read, WithMessage};
use crate::http::router::App;
use crate::http::routes::{Routes, routes};
use crate::operations::config::{configuration, show_config};
use api::ApiError;
use api::types::history::{ArmRequest, ConfirmStatus, Pending};
use api::types::{ActionAnswer, Envelope, ErrorBody};
use axum::extract::State;
use axum::response::sse::{Event, KeepAlive, Sse};
use futures::{Stream, StreamExt as _};
use management::auth::caller::{Caller, Meta};
use management::service::Api;
use std::sync::Arc;

/// Open a confirmation window
///
/// Saves the running configuration. Changes made afterwards, through any path and on any node, are rolled back unless
/// the window is confirmed in time. The deadline is replicated, so it survives a leader change. Returns 409 while a
/// window is open.
#[utoipa::path(
    post, path = "/api/v1/config/commit-confirm", tag = "configuration",
    request_body = ArmRequest,
    responses(
        (status = 200, description = "The window is open", body = ActionAnswer<ConfirmStatus>),
        (status = 409, description = "A window is already open", body = ErrorBody),
        (status = 412, description = "The configuration's version does not match `If-Match`", body = ErrorBody),
        (status = 422, description = "The timeout is out of range, or the description is too long", body = ErrorBody),
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn open_window(
    caller: Caller,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<ArmRequest>,
) -> Result<WithMessage<ConfirmStatus>, ApiError> {
    let timeout_s = request.timeout_secs;
    let (pending, meta) = configuration(&api)?.arm(request, &(&caller).into()).await?;
    let message = format!("Changes roll back in {timeout_s} s unless confirmed");
    Ok(WithMessage(message, ConfirmStatus::at(Some(pending), api.now()), meta))
}

/// Confirm the running configuration
///
/// Closes the confirmation window. Also confirms a commit made with `confirm_s`.
#[utoipa::path(
    post, path = "/api/v1/config/commit-confirm/confirm", tag = "configuration",
    responses(
        (status = 200, description = "No rollback is pending", body = ActionAnswer<ConfirmStatus>),
        (status = 412, description = "The configuration's version does not match `If-Match`", body = ErrorBody),
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn confirm_window(
    caller: Caller,
    State(api): State<Arc<Api>>,
) -> Result<WithMessage<ConfirmStatus>, ApiError> {
    let (confirmed, meta) = configuration(&api)?.confirm_pending(&(&caller).into()).await?;
    let message = match confirmed {
        Some(version) => format!("Confirmed: version {version} is kept"),
        None => "No pending commit-confirm".to_owned(),
    };
    Ok(WithMessage(message, ConfirmStatus::default(), meta))
}

/// Show the pending confirmation
#[utoipa::path(
    get, path = "/api/v1/config/commit-confirm/status", tag = "configuration",
    responses((status = 200, description = "The window, if one is open", body = Envelope<ConfirmStatus>)),
    security(("jwt" = ["backup:read"])),
)]
pub async fn show_window(
    State(api): State<Arc<Api>>,
    read: Read<NoQuery>,
) -> ApiResult<ConfirmStatus> {
    let Enveloped(view, meta) = show_config(State(api.clone()), read).await?;
    Ok(Enveloped(ConfirmStatus::at(view.confirm, api.now()), meta))
}

/// Show uncommitted changes
///
/// Summarizes how the candidate differs from the running configuration.
#[utoipa::path(
    get, path = "/api/v1/pending", tag = "configuration",
    responses((status = 200, description = "Summary of the differences", body = Envelope<Pending>)),
    security(("jwt" = ["dashboard:view"])),
)]
pub async fn show_pending(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> ApiResult<Pending> {
    let mut pending = configuration(&api)?.follow_pending();
    let now = pending.next().await.ok_or(ApiError::NotInitialised)?;
    Ok(Enveloped(now, Meta::default()))
}

/// Stream uncommitted changes
///
/// Unnamed server-sent events whose `data` is as in `GET /api/v1/pending`. The first event is the current state.
#[utoipa::path(
    get, path = "/api/v1/pending/stream", tag = "configuration",
    responses((status = 200, description = "A stream of summaries", body = String, content_type = "text/event-stream")),
    security(("jwt" = ["dashboard:view"]), ("ticket" = ["dashboard:view"])),
)]
pub(crate) async fn follow_pending(
    State(app): State<App>,
    _: Read<NoQuery>,
) -> Result<Sse<impl Stream<Item = Result<Event, !>>>, ApiError> {
    let slot = app.stream_slot()?;
    let events = configuration(&app.api)?.follow_pending().map(move |pending| {
        let _held_until_the_stream_ends = &slot;
        Ok(Event::default().data(serde_json::to_string(&pending).unwrap_or_default()))
    });
    // Send a comment every 15 seconds to detect dead connections.
    Ok(Sse::new(events).keep_alive(KeepAlive::default()))
}

pub(crate) fn routes() -> Routes {
    routes![open_window, confirm_window, show_window, show_pending, follow_pending]
}
