//! Problems page: what the health checks have found, and the acknowledgements of warnings.

use crate::client::{Console, RequestError, User};
use crate::clock::Clock;
use crate::layout::{Layout, html, redirect, with_error_status};
use crate::text;
use api::Permission;
use api::types::problem::{
    AcknowledgeRequest, Acknowledgement, AcknowledgementList, Problem, ProblemSeverity,
};
use api::types::{ClusterStatus, Deleted};
use askama::Template;
use axum::http::Method;
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Form, Router};
use serde::Deserialize;

/// The durations of an acknowledgement that the form offers, in seconds.
const DURATIONS_S: [u64; 6] = [3600, 8 * 3600, 86_400, 7 * 86_400, 30 * 86_400, 90 * 86_400];

/// Describes a problem: its cause, whom it affects, the time left and the next step.
pub(crate) fn describe(problem: &Problem, clock: &Clock) -> String {
    let mut sentences = vec![format!("{}.", problem.cause)];
    sentences.extend(api::text::impact(problem, clock.now));
    sentences.push(problem.next_step.clone());
    sentences.join(" ")
}

/// Table row for a problem that is not acknowledged.
struct OpenRow {
    id: String,
    is_critical: bool,
    text: String,
}

/// Table row for an acknowledgement.
struct AcknowledgedRow {
    acknowledgement: Acknowledgement,
    text: String,
}

#[derive(Template)]
#[template(path = "problems.html")]
struct Page {
    layout: Layout,
    error: Option<String>,
    open: Vec<OpenRow>,
    acknowledged: Vec<AcknowledgedRow>,
    /// The choices of the form, in seconds and in words.
    durations: Vec<(u64, String)>,
    /// Set if the role may not acknowledge.
    denied: Option<String>,
}

fn acknowledged_row(
    acknowledgement: Acknowledgement,
    status: &ClusterStatus,
    clock: &Clock,
) -> AcknowledgedRow {
    let Acknowledgement { id, cause, .. } = &acknowledgement;
    let text = if status.problems.iter().any(|problem| problem.id == *id) {
        format!("{cause}. This is critical now, so the acknowledgement has no effect.")
    } else if let Some(warning) = status.acknowledged.iter().find(|problem| problem.id == *id) {
        describe(warning, clock)
    } else {
        format!("{cause}. The warning has gone for now.")
    };
    AcknowledgedRow { acknowledgement, text }
}

async fn page(user: &User, error: Option<String>) -> Result<Page, RequestError> {
    // A local read works without a quorum, when the problems matter most.
    let (status, list, layout) = tokio::join!(
        user.get::<ClusterStatus>("/api/v1/cluster"),
        user.get::<AcknowledgementList>("/api/v1/cluster/acknowledgements?consistency=local"),
        Layout::of(user, "/", "Problems"),
    );
    let status = status?;
    let clock = &layout.clock;
    let open = status.problems.iter().map(|problem| OpenRow {
        id: problem.id.clone(),
        is_critical: problem.severity == ProblemSeverity::Critical,
        text: describe(problem, clock),
    });
    let acknowledged =
        list?.acknowledgements.into_iter().map(|one| acknowledged_row(one, &status, clock));
    Ok(Page {
        error,
        open: open.collect(),
        acknowledged: acknowledged.collect(),
        durations: DURATIONS_S.map(|seconds| (seconds, text::duration(seconds))).into(),
        denied: user.missing_permission(Permission::ClusterWrite),
        layout,
    })
}

async fn show(user: User) -> Result<Response, RequestError> {
    Ok(html(&page(&user, None).await?))
}

/// Redirects on success; otherwise renders the page with the error.
async fn after(user: &User, refused: Option<RequestError>) -> Result<Response, RequestError> {
    let Some(refused) = refused else { return Ok(redirect("/problems")) };
    let page = page(user, Some(refused.to_string())).await?;
    Ok(with_error_status(&refused, &page))
}

fn api_path(id: &str) -> String {
    format!("/api/v1/cluster/acknowledgements/{}", text::url_encode(id))
}

#[derive(Deserialize)]
struct Acknowledge {
    id: String,
    reason: String,
    duration_s: u64,
}

async fn acknowledge(user: User, Form(form): Form<Acknowledge>) -> Result<Response, RequestError> {
    let request = AcknowledgeRequest { reason: form.reason, duration_s: form.duration_s };
    let sent = user.send::<Acknowledgement>(Method::PUT, &api_path(&form.id), Some(&request)).await;
    after(&user, sent.err()).await
}

#[derive(Deserialize)]
struct Withdraw {
    id: String,
}

async fn withdraw(user: User, Form(form): Form<Withdraw>) -> Result<Response, RequestError> {
    let sent = user.send::<Deleted>(Method::DELETE, &api_path(&form.id), None::<&()>).await;
    after(&user, sent.err()).await
}

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/problems", get(show))
        .route("/problems/acknowledge", post(acknowledge))
        .route("/problems/withdraw", post(withdraw))
}
