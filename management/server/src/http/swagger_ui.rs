//! The OpenAPI document and its pages, Swagger UI and ReDoc. All files are embedded, because a management network may
//! have no Internet access.

use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::response::IntoResponse as _;
use axum::response::Redirect;
use axum::routing::{MethodRouter, get};
use axum::{Json, Router};
use std::sync::Arc;
use utoipa::openapi::OpenApi;

const CSS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/swagger-ui.css"));
const BUNDLE: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/swagger-ui-bundle.js"));
const PAGE: &[u8] = include_bytes!("../../assets/docs.html");
const INITIALIZER: &[u8] = include_bytes!("../../assets/docs.js");
/// Switches off ReDoc's telemetry. Its content security policy also blocks the images that ReDoc takes from a CDN.
const REDOC_PAGE: &[u8] = include_bytes!("../../assets/redoc.html");
/// ReDoc 3.0.1, from its npm package.
const REDOC: &[u8] = include_bytes!("../../assets/redoc/redoc.standalone.js.gz");

/// Routes of the document and the page. They need no credentials.
pub(crate) fn router(document: OpenApi) -> Router {
    let document = Arc::new(document);
    Router::new()
        .route("/api/openapi.json", get(async move || Json(&*document).into_response()))
        .route("/api/redoc", file("text/html", REDOC_PAGE))
        .route(
            "/api/docs/redoc.standalone.js",
            get(async || ([(CONTENT_TYPE, "text/javascript"), (CONTENT_ENCODING, "gzip")], REDOC)),
        )
        .route("/api/docs", get(async || Redirect::to("/api/docs/")))
        .route("/api/docs/", file("text/html", PAGE))
        .route("/api/docs/index.html", file("text/html", PAGE))
        .route("/api/docs/swagger-ui.css", file("text/css", CSS))
        .route("/api/docs/swagger-ui-bundle.js", file("text/javascript", BUNDLE))
        .route("/api/docs/swagger-initializer.js", file("text/javascript", INITIALIZER))
}

fn file(content_type: &'static str, content: &'static [u8]) -> MethodRouter {
    get(move || std::future::ready(([(CONTENT_TYPE, content_type)], content)))
}
