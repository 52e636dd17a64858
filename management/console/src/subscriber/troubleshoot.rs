//! Troubleshooting page of a subscriber: a live trace of its logins, and a packet capture.

use crate::client::{RequestError, User};
use crate::download;
use crate::form::{FormData, invalid};
use crate::layout::{Layout, html};
use api::Permission;
use api::types::trace::{CaptureRequest, TraceRequest};
use askama::Template;
use axum::extract::Path;
use axum::http::Method;
use axum::response::{IntoResponse as _, Response};
use axum::{Form, Json};

const TRACE_DURATIONS: &[(&str, &str)] = &[("300", "5 minutes"), ("1800", "30 minutes")];
const CAPTURE_DURATIONS: &[(&str, &str)] =
    &[("10", "10 seconds"), ("3", "3 seconds"), ("60", "1 minute"), ("300", "5 minutes")];
const SNAP_LENGTHS: &[(&str, &str)] =
    &[("128", "Headers only (128 bytes)"), ("1600", "Whole packets")];

#[derive(Template)]
#[template(path = "subscriber/troubleshoot.html")]
struct Page {
    layout: Layout,
    name: String,
    form: FormData,
    trace_denied: Option<String>,
    capture_denied: Option<String>,
}

pub(super) async fn show(user: User, Path(name): Path<String>) -> Response {
    html(&Page {
        layout: Layout::of(&user, "/subscribers", format!("Troubleshoot {name}")).await,
        name,
        form: FormData::default(),
        trace_denied: user.missing_permission(Permission::SubscribersTrace),
        capture_denied: user.missing_permission(Permission::SubscribersCapture),
    })
}

fn number(form: &FormData, field: &str) -> Result<u32, RequestError> {
    form.text(field).parse().map_err(|_| invalid(field, "must be a number"))
}

/// Passes the API's stream, or its error, to the page's script.
pub(super) async fn trace(
    user: User,
    Path(name): Path<String>,
    Form(form): Form<FormData>,
) -> Response {
    let opened = async {
        let request = TraceRequest { name, seconds: number(&form, "seconds")? };
        user.open(Method::POST, "/api/v1/subscribers/trace", Some(&request)).await
    };
    opened.await.unwrap_or_else(|error| (error.status, Json(error.body)).into_response())
}

pub(super) async fn capture(
    user: User,
    Path(name): Path<String>,
    Form(form): Form<FormData>,
) -> Result<Response, RequestError> {
    let stem: String =
        name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).collect();
    let request = CaptureRequest {
        name,
        seconds: number(&form, "seconds")?,
        megabytes: CaptureRequest::default_megabytes(),
        snap_bytes: number(&form, "snap_bytes")?,
    };
    let response = user.open(Method::POST, "/api/v1/subscribers/capture", Some(&request)).await?;
    let file = download::dated_name(&stem, "pcapng", &user.clock().await);
    Ok(download::file("application/x-pcapng", &file, response.into_body()))
}
