//! What is not in force yet, and what goes back by itself.

use crate::http::extract::{Answer, Enveloped, NoQuery, OptionalBody, Read, Told};
use crate::http::router::App;
use crate::http::routes::{Routes, routes};
use crate::operations::config::{configuration, show_config};
use api::ApiError;
use api::types::history::{ArmRequest, ConfirmStatus, Pending};
use api::types::{ActionAnswer, Envelope, ErrorBody};
use axum::extract::State;
use axum::response::sse::{Event, KeepAlive, Sse};
use futures::{Stream, StreamExt as _};
use management::caller::{Caller, Meta};
use management::service::Api;
use std::convert::Infallible;
use std::sync::Arc;

/// Open a window that must be confirmed
///
/// Remembers what runs. Then change what you want, through any path and any node: unless the window is confirmed in
/// time, everything goes back to what was remembered. The deadline is in the log and fires on whichever node leads then. 409
/// while one is open.
#[utoipa::path(
    post, path = "/api/v1/config/commit-confirm", tag = "configuration",
    request_body = ArmRequest,
    responses(
        (status = 200, description = "The window is open", body = ActionAnswer<ConfirmStatus>),
        (status = 409, description = "One is open already", body = ErrorBody),
        (status = 412, description = "The configuration is not at the version that `If-Match` names", body = ErrorBody),
        (status = 422, description = "Too short, too long, or too many words", body = ErrorBody),
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn open_window(
    caller: Caller,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<ArmRequest>,
) -> Result<Told<ConfirmStatus>, ApiError> {
    let within = request.timeout_secs;
    let (pending, meta) = configuration(&api)?.arm(request, &(&caller).into()).await?;
    let words = format!("Changes go back in {within} s unless confirmed");
    Ok(Told(words, ConfirmStatus::at(Some(pending), api.now()), meta))
}

/// Keep what runs
///
/// Also confirms a commit that was made with a time.
#[utoipa::path(
    post, path = "/api/v1/config/commit-confirm/confirm", tag = "configuration",
    responses(
        (status = 200, description = "Nothing goes back any more", body = ActionAnswer<ConfirmStatus>),
        (status = 412, description = "The configuration is not at the version that `If-Match` names", body = ErrorBody),
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn confirm_window(
    caller: Caller,
    State(api): State<Arc<Api>>,
) -> Result<Told<ConfirmStatus>, ApiError> {
    let (kept, meta) = configuration(&api)?.keep(&(&caller).into()).await?;
    let words = match kept {
        Some(version) => format!("Confirmed: version {version} stays"),
        None => "No pending commit-confirm".to_owned(),
    };
    Ok(Told(words, ConfirmStatus::default(), meta))
}

/// Show what goes back by itself
#[utoipa::path(
    get, path = "/api/v1/config/commit-confirm/status", tag = "configuration",
    responses((status = 200, description = "The window, if one is open", body = Envelope<ConfirmStatus>)),
    security(("jwt" = ["backup:read"])),
)]
pub async fn show_window(
    State(api): State<Arc<Api>>,
    read: Read<NoQuery>,
) -> Answer<ConfirmStatus> {
    let Enveloped(view, meta) = show_config(State(api.clone()), read).await?;
    Ok(Enveloped(ConfirmStatus::at(view.confirm, api.now()), meta))
}

/// Show what is not in force yet
///
/// The candidate of the configuration, where it differs from what runs.
#[utoipa::path(
    get, path = "/api/v1/pending", tag = "configuration",
    responses((status = 200, description = "What differs", body = Envelope<Pending>)),
    security(("jwt" = ["dashboard:view"])),
)]
pub async fn show_pending(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> Answer<Pending> {
    let mut pending = configuration(&api)?.follow_pending();
    let now = pending.next().await.ok_or(ApiError::NotInitialised)?;
    Ok(Enveloped(now, Meta::default()))
}

/// Follow what is not in force yet
///
/// Server-sent events without a name; `data` is as in `GET /api/v1/pending`. The present state comes first.
#[utoipa::path(
    get, path = "/api/v1/pending/stream", tag = "configuration",
    responses((status = 200, description = "States without end", body = String, content_type = "text/event-stream")),
    security(("jwt" = ["dashboard:view"]), ("ticket" = ["dashboard:view"])),
)]
pub(crate) async fn follow_pending(
    State(app): State<App>,
    _: Read<NoQuery>,
) -> Result<Sse<impl Stream<Item = Result<Event, Infallible>>>, ApiError> {
    let slot = app.stream_slot()?;
    let events = configuration(&app.api)?.follow_pending().map(move |pending| {
        let _held_while_the_stream_lives = &slot;
        Ok(Event::default().data(serde_json::to_string(&pending).unwrap_or_default()))
    });
    // A comment every 15 seconds, so that a dead connection is noticed.
    Ok(Sse::new(events).keep_alive(KeepAlive::default()))
}

pub(crate) fn routes() -> Routes {
    routes![open_window, confirm_window, show_window, show_pending, follow_pending]
}
