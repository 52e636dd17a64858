//! Troubleshooting of one subscriber: login traces, packet captures and RADIUS test logins.

use crate::http::extract::{ApiResult, Body, Enveloped};
use crate::http::router::App;
use crate::http::routes::{Routes, routes};
use crate::http::stream::json_lines;
use api::ApiError;
use api::types::trace::{CaptureRequest, RadiusTest, RadiusTestRequest, TraceEvent, TraceRequest};
use api::types::{Envelope, ErrorBody, FieldError};
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse as _, Response};
use context::settings::running;
use futures::{Stream, StreamExt as _};
use management::audit::AuditEvent;
use management::auth::caller::{Caller, Meta};
use management::auth::radius;
use management::service::Api;
use management::{subscribers::customers, subscribers::troubleshooting};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

/// Timeout of a test login on another node.
const TEST_TIMEOUT: Duration = Duration::from_secs(10);

fn check(errors: Vec<FieldError>) -> Result<(), ApiError> {
    ApiError::check(errors)
}

/// Writes the audit record. Nothing is revealed without it, so these operations need a quorum.
async fn audit(
    api: &Api,
    caller: &Caller,
    action: &'static str,
    name: &str,
    after: Value,
) -> Result<Meta, ApiError> {
    let event = AuditEvent::new(action, format!("local_user/{name}")).after(after);
    Ok(Meta::at(api.commit(&caller.into(), Vec::new(), event).await?.revision))
}

/// Ends a stream when the node stops, and holds a stream slot until then.
fn bounded<S: Stream>(
    app: &App,
    slot: OwnedSemaphorePermit,
    items: S,
) -> impl Stream<Item = S::Item> + use<S> {
    items.take_until(app.api.process.phase.ends()).inspect(move |_| {
        let _held = &slot;
    })
}

/// Trace a subscriber's logins
///
/// Streams the subscriber's PPPoE, PPP, DHCP and RADIUS messages and the nodes' decisions, one JSON object on each line.
/// Passwords and other secrets are masked. The trace ends after `seconds` or 10,000 events, or when the client disconnects.
#[utoipa::path(
    post, path = "/api/v1/subscribers/trace", tag = "subscribers",
    request_body = TraceRequest,
    responses(
        (status = 200, description = "The events; empty lines are keepalives", body = TraceEvent, content_type = "application/x-ndjson"),
        (status = 409, description = "Too many traces are running", body = ErrorBody),
        (status = 422, description = "The body is invalid", body = ErrorBody),
    ),
    security(("jwt" = ["subscribers:trace"]), ("ticket" = ["subscribers:trace"])),
)]
pub(crate) async fn trace_subscriber(
    caller: Caller,
    State(app): State<App>,
    Body(mut request): Body<TraceRequest>,
) -> Result<Response, ApiError> {
    check(request.errors())?;
    let context = app.api.member()?.context.clone();
    let slot = app.stream_slot()?;
    request.name = customers::stored_name(&context.store.state(), &request.name);
    let limits = json!({ "seconds": request.seconds });
    audit(&app.api, &caller, "troubleshooting.trace", &request.name, limits).await?;
    Ok(json_lines(bounded(&app, slot, troubleshooting::trace(context, request).await?)))
}

/// Capture a subscriber's packets
///
/// Streams the subscriber's frames on the access port as pcapng, including those on the fast path. PAP passwords are
/// masked. The capture ends after `seconds` or `megabytes`, or when the client disconnects.
#[utoipa::path(
    post, path = "/api/v1/subscribers/capture", tag = "subscribers",
    request_body = CaptureRequest,
    responses(
        (status = 200, description = "A pcapng file with one interface for each data node", content_type = "application/x-pcapng"),
        (status = 409, description = "Too many captures are running", body = ErrorBody),
        (status = 422, description = "The body is invalid", body = ErrorBody),
    ),
    security(("jwt" = ["subscribers:capture"]), ("ticket" = ["subscribers:capture"])),
)]
pub(crate) async fn capture_subscriber(
    caller: Caller,
    State(app): State<App>,
    Body(mut request): Body<CaptureRequest>,
) -> Result<Response, ApiError> {
    check(request.errors())?;
    let context = app.api.member()?.context.clone();
    let slot = app.stream_slot()?;
    request.name = customers::stored_name(&context.store.state(), &request.name);
    let limits = json!({ "seconds": request.seconds, "megabytes": request.megabytes, "snap_bytes": request.snap_bytes });
    audit(&app.api, &caller, "troubleshooting.capture", &request.name, limits).await?;
    let parts = bounded(&app, slot, troubleshooting::capture(context, request).await?);
    let body = axum::body::Body::from_stream(parts.map(Ok::<_, !>));
    Ok(([(header::CONTENT_TYPE, "application/x-pcapng")], body).into_response())
}

/// Test a login at a RADIUS server
///
/// The first group's active node sends a PAP Access-Request to one configured authentication server. No session is
/// created.
#[utoipa::path(
    post, path = "/api/v1/radius/test", tag = "radius",
    request_body = RadiusTestRequest,
    responses(
        (status = 200, description = "The outcome and the packets", body = Envelope<RadiusTest>),
        (status = 409, description = "No server or no active node", body = ErrorBody),
        (status = 422, description = "The body is invalid", body = ErrorBody),
    ),
    security(("jwt" = ["radius:write"])),
)]
pub async fn test_radius_login(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(mut request): Body<RadiusTestRequest>,
) -> ApiResult<RadiusTest> {
    check(request.errors())?;
    let context = &api.member()?.context;
    let state = api.read(api::ReadLevel::Linearizable).await?;
    let running = running(&state);
    // Without a name in the request, the first server is tested.
    let mut servers = running.config.radius.authentication.servers.keys();
    let server = servers.find(|name| request.server.as_ref().is_none_or(|wanted| wanted == *name));
    let server = server.ok_or_else(|| {
        ApiError::conflict("there is no such server: add it to radius.authentication.servers")
    })?;
    request.server = Some(server.clone());
    let node = state.groups().find_map(|group| state.node(group.owner?));
    let node =
        node.ok_or_else(|| ApiError::conflict("no group has an active node to send the request"))?;
    let details = json!({ "server": server });
    let meta = audit(&api, &caller, "troubleshooting.radius", &request.username, details).await?;
    let test = context.request(node.id, &request, TEST_TIMEOUT).await;
    let mut test = test.map_err(|error| {
        ApiError::conflict(format!("{} cannot send the request: {error}", node.name))
    })?;
    for event in &mut test.exchange {
        event.node.clone_from(&node.name);
    }
    Ok(Enveloped(test, meta))
}

/// Test an operator's login at a RADIUS server
///
/// This node sends the request to the named server of `operator_login`, or else to each until one responds. The outcome is
/// `accepted` only with a role. Nobody is logged in.
#[utoipa::path(
    post, path = "/api/v1/auth/radius/test", tag = "auth",
    request_body = RadiusTestRequest,
    responses(
        (status = 200, description = "The outcome and the attributes", body = Envelope<RadiusTest>),
        (status = 409, description = "No such server", body = ErrorBody),
        (status = 422, description = "The body is invalid", body = ErrorBody),
    ),
    security(("jwt" = ["users:write"])),
)]
pub async fn test_operator_login(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<RadiusTestRequest>,
) -> ApiResult<RadiusTest> {
    check(request.errors())?;
    let state = api.read(api::ReadLevel::Linearizable).await?;
    let settings = running(&state);
    let (name, _) = radius::server(&settings.config.operator_login, request.server.as_deref())?;
    let details = json!({ "server": name, "operator": true });
    let event = AuditEvent::new("troubleshooting.radius", format!("user/{}", request.username))
        .after(details);
    let meta = Meta::at(api.commit(&(&caller).into(), Vec::new(), event).await?.revision);
    Ok(Enveloped(radius::test(&api.member()?.context, &request, Duration::MAX).await?, meta))
}

pub(crate) fn routes() -> Routes {
    routes![trace_subscriber, capture_subscriber, test_radius_login, test_operator_login]
}
