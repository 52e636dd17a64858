//! Subscriber event stream and webhooks.

use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read, check_limit};
use crate::http::router::App;
use crate::http::routes::{Routes, routes};
use api::types::event::{EventId, EventQuery, StreamItem};
use api::types::webhook::{
    DeadLetterList, DeadLetterQuery, WebhookCreated, WebhookDeleted, WebhookList, WebhookRequest,
};
use api::types::{Envelope, ErrorBody, FieldError};
use api::{ApiError, Permission, ReadLevel};
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::sse::{Event, Sse};
use futures::{Stream, StreamExt as _};
use management::auth::caller::Caller;
use management::config::UrlVisibility;
use management::service::Api;
use management::subscribers::events;
use management::subscribers::webhook::Webhooks;
use model::Secret;
use std::sync::Arc;

/// Header with which a client resumes a stream (HTML, section 9.2.4).
const LAST_EVENT_ID: &str = "Last-Event-ID";
/// Maximum length of a webhook URL.
const URL_BYTES_MAX: usize = 2048;
/// Allowed length of a signing secret.
const SECRET_BYTES: std::ops::RangeInclusive<usize> = 16..=256;

fn hooks(api: &Api) -> Result<Webhooks, ApiError> {
    Ok(Webhooks::new(api.member()?.context.clone()))
}

/// Stream subscriber events
///
/// Server-sent events. `event` is the event name, `data` the event as JSON, and `id` its position in the stream. IDs
/// are the same on every node, so a client can resume on another node with `Last-Event-ID` without gaps or duplicates.
/// After 15 seconds without an event, a bare `id` keeps the connection alive and updates the client's position. If a
/// position is older than the retained 65,536 revisions, a `resync` event reports the gap and the stream continues from
/// there.
#[utoipa::path(
    get, path = "/api/v1/events/subscribers", tag = "events",
    params(
        EventQuery,
        ("Last-Event-ID" = Option<String>, Header, description = "Resume after this event"),
    ),
    responses(
        (status = 200, description = "A stream of events", body = String, content_type = "text/event-stream"),
        (status = 400, description = "Invalid filter, or an event ID in the future", body = ErrorBody),
    ),
    security(("jwt" = ["subscribers:read"]), ("ticket" = ["subscribers:read"])),
)]
pub(crate) async fn subscriber_events(
    State(app): State<App>,
    headers: HeaderMap,
    Read { query, .. }: Read<EventQuery>,
) -> Result<Sse<impl Stream<Item = Result<Event, !>>>, ApiError> {
    let filter =
        query.filter().map_err(|error| ApiError::BadRequest { message: error.to_string() })?;
    let after = match headers.get(LAST_EVENT_ID) {
        // A browser that has not received an ID yet omits the header or sends it empty.
        Some(value) if !value.is_empty() => {
            let text = value.to_str().unwrap_or_default();
            let id = text.parse::<EventId>().map_err(|error| ApiError::BadRequest {
                message: format!("{LAST_EVENT_ID}: {error}"),
            })?;
            Some(id)
        }
        Some(_) | None => query.last_event_id,
    };
    let slot = app.stream_slot()?;
    let events = events::stream(&app.api.member()?.context.store, after, filter).await?;
    Ok(Sse::new(events.map(move |item| {
        let _held_until_the_stream_ends = &slot;
        Ok(frame(&item))
    })))
}

/// Returns a server-sent event with a name, a position and JSON data.
fn named_event(name: &str, id: EventId, data: Result<String, serde_json::Error>) -> Event {
    Event::default().event(name).id(id.to_string()).data(data.unwrap_or_default())
}

/// Converts an item of the stream to a server-sent event.
fn frame(item: &StreamItem) -> Event {
    match item {
        StreamItem::Event(event) => {
            named_event(event.event.label(), event.id, serde_json::to_string(event))
        }
        StreamItem::Resync(resync) => {
            named_event("resync", resync.from, serde_json::to_string(resync))
        }
        StreamItem::Position(id) => Event::default().id(id.to_string()),
    }
}

/// List webhooks
#[utoipa::path(
    get, path = "/api/v1/webhooks", tag = "events",
    responses((status = 200, description = "All webhooks", body = Envelope<WebhookList>)),
    security(("jwt" = ["webhooks:read"])),
)]
pub async fn list_webhooks(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<WebhookList> {
    let state = api.read(level).await?;
    // A webhook has no name, so a program that manages webhooks finds its own by the URL.
    let urls = if caller.permissions.contains(Permission::WebhooksWrite) {
        UrlVisibility::Whole
    } else {
        UrlVisibility::current()
    };
    let (list, meta) = hooks(&api)?.list(&state, urls);
    Ok(Enveloped(list, meta))
}

/// Create a webhook
///
/// Each selected event is posted to the URL as JSON, in order, one at a time and at least once. The headers are
/// `X-Tandem-Event`, `X-Tandem-Delivery` (webhook ID and event ID; unchanged on redelivery) and `X-Tandem-Signature:
/// sha256=` followed by the HMAC-SHA256 of the body, keyed with the secret. Without a 2xx response within ten seconds,
/// the delivery is retried after 1, 2, 4 … 60 seconds. Only after ten refusals with status 400, 409, 413 or 422 does the
/// event become a dead letter, and delivery continues with the next one.
#[utoipa::path(
    post, path = "/api/v1/webhooks", tag = "events", request_body = WebhookRequest,
    responses(
        (status = 200, description = "The webhook and its secret, which is shown only once", body = Envelope<WebhookCreated>),
        (status = 422, description = "The URL, events or secret are invalid", body = ErrorBody),
    ),
    security(("jwt" = ["webhooks:write"])),
)]
pub async fn add_webhook(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(mut request): Body<WebhookRequest>,
) -> ApiResult<WebhookCreated> {
    check(&request)?;
    request.events.sort_unstable();
    request.events.dedup();
    let ids = api.secret_for(&caller, "webhook-id")?;
    let secret = Secret::new(hex::encode(api.secret_for(&caller, "webhook")?));
    let (created, meta) = hooks(&api)?.add(request, ids, secret, &(&caller).into()).await?;
    Ok(Enveloped(created, meta))
}

fn check(request: &WebhookRequest) -> Result<(), ApiError> {
    let mut errors = Vec::new();
    if let Err(why) = check_url(&request.url) {
        errors.push(FieldError::new("url", why));
    }
    if request.events.is_empty() {
        errors.push(FieldError::new("events", "must list at least one event"));
    }
    if request.secret.as_ref().is_some_and(|s| !SECRET_BYTES.contains(&s.expose().len())) {
        let (low, high) = SECRET_BYTES.into_inner();
        errors.push(FieldError::new("secret", format!("must be {low} to {high} bytes")));
    }
    ApiError::check(errors)
}

fn check_url(url: &str) -> Result<(), String> {
    if url.len() > URL_BYTES_MAX {
        return Err(format!("has more than {URL_BYTES_MAX} bytes"));
    }
    let url = reqwest::Url::parse(url).map_err(|e| format!("is not a URL: {e}"))?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err("must begin with http:// or https://".to_owned());
    }
    if !url.username().is_empty() || url.password().is_some() {
        return Err("must not contain credentials, because URLs are displayed; verify the signature instead".to_owned());
    }
    Ok(())
}

/// Delete a webhook
#[utoipa::path(
    delete, path = "/api/v1/webhooks/{id}", tag = "events",
    params(("id" = String, Path, description = "ID of the webhook")),
    responses(
        (status = 200, description = "Deleted", body = Envelope<WebhookDeleted>),
        (status = 404, description = "No such webhook", body = ErrorBody),
        (status = 412, description = "The revision does not match `If-Match`", body = ErrorBody),
    ),
    security(("jwt" = ["webhooks:write"])),
)]
pub async fn delete_webhook(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<WebhookDeleted> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let (deleted, meta) = hooks(&api)?.delete(&state, &id, &(&caller).into()).await?;
    Ok(Enveloped(deleted, meta))
}

/// List dead letters
///
/// These are deliveries that were abandoned. The newest 1,000 are kept.
#[utoipa::path(
    get, path = "/api/v1/webhooks/dead-letters", tag = "events", params(DeadLetterQuery),
    responses((status = 200, description = "A page, newest first", body = Envelope<DeadLetterList>)),
    security(("jwt" = ["webhooks:read"])),
)]
pub async fn list_dead_letters(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<DeadLetterQuery>,
) -> ApiResult<DeadLetterList> {
    check_limit(query.limit, DeadLetterQuery::LIMIT_MAX)?;
    let state = api.read(level).await?;
    let (list, meta) = hooks(&api)?.dead_letters(&state, &query)?;
    Ok(Enveloped(list, meta))
}

/// Delete a dead letter
#[utoipa::path(
    delete, path = "/api/v1/webhooks/dead-letters/{id}", tag = "events",
    params(("id" = String, Path, description = "ID of the dead letter")),
    responses(
        (status = 200, description = "Deleted", body = Envelope<WebhookDeleted>),
        (status = 404, description = "No such dead letter", body = ErrorBody),
    ),
    security(("jwt" = ["webhooks:write"])),
)]
pub async fn delete_dead_letter(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<WebhookDeleted> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let (deleted, meta) = hooks(&api)?.delete_letter(&state, &id, &(&caller).into()).await?;
    Ok(Enveloped(deleted, meta))
}

pub(crate) fn routes() -> Routes {
    routes![
        subscriber_events,
        list_webhooks,
        add_webhook,
        delete_webhook,
        list_dead_letters,
        delete_dead_letter,
    ]
}
