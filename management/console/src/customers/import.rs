//! Import of customers. The browser keeps the file, and `assets/streams.js` sends it for each preview and for the import.

use super::PATH;
use crate::client::{RequestError, User, parse};
use crate::form::FormData;
use crate::layout::{Layout, html};
use api::types::import::{ImportAnswer, ImportReport, Sample};
use api::types::{Envelope, FieldError};
use askama::Template;
use axum::Json;
use axum::body::Bytes;
use axum::extract::RawQuery;
use axum::response::{IntoResponse as _, Response};
use import::customer_file::Field;

const UNITS: &[(&str, &str)] =
    &[("", "Not given"), ("bit", "bit/s"), ("k", "kbit/s"), ("M", "Mbit/s"), ("G", "Gbit/s")];

#[derive(Template)]
#[template(path = "customers/import.html")]
struct Page {
    layout: Layout,
    form: FormData,
}

#[derive(Template)]
#[template(path = "customers/preview.html")]
struct Preview {
    report: ImportReport,
}

impl Preview {
    /// Returns an answer as the page's script adds it to the query.
    fn answer_json(answer: &ImportAnswer) -> String {
        serde_json::json!({ "option": answer.option, "values": answer.values }).to_string()
    }

    fn lists(&self) -> impl Iterator<Item = (&'static str, &Sample)> {
        let ImportReport { let_in, suspended, updated, unknown_plans, warnings, .. } = &self.report;
        let lists = [
            ("Let in", let_in),
            ("Suspended or restricted", suspended),
            ("Changed", updated),
            ("Plans that are not configured, and so are not stored", unknown_plans),
            ("Warnings", warnings),
        ];
        lists.into_iter().filter(|(_, list)| list.count > 0)
    }
}

pub(super) async fn show(user: User) -> Response {
    html(&Page {
        layout: Layout::of(&user, PATH, "Import customers").await,
        form: FormData::default(),
    })
}

/// Renders the preview, as a fragment of the page. The query has the API's options.
pub(super) async fn preview(user: User, RawQuery(options): RawQuery, file: Bytes) -> Response {
    let path = format!("/api/v1/subscribers/import?preview=true&{}", options.unwrap_or_default());
    let report = async { parse(user.upload(&path, "application/json", file.into()).await?).await };
    let report = match report.await.map(|response: Envelope<ImportReport>| response.data) {
        Ok(report) => report,
        Err(RequestError { body, .. }) => {
            let mut errors = body.errors;
            if errors.is_empty() {
                errors.push(FieldError::new("file", &body.message));
            }
            ImportReport { errors, ..ImportReport::default() }
        }
    };
    html(&Preview { report })
}

/// Passes the API's progress stream, or its error, to the page's script.
pub(super) async fn run(user: User, RawQuery(options): RawQuery, file: Bytes) -> Response {
    let path = format!("/api/v1/subscribers/import?{}", options.unwrap_or_default());
    let opened = user.upload(&path, api::JSON_LINES, file.into()).await;
    opened.unwrap_or_else(|error| (error.status, Json(error.body)).into_response())
}
