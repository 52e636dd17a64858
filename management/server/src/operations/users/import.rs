//! Import of customers from a file.

use super::disconnect_suspended;
use crate::http::extract::{ApiResult, Enveloped, Read};
use crate::http::routes::{Routes, routes};
use crate::http::stream::json_lines;
use crate::operations::auth::roles::check_customer_change;
use api::types::import::{FILE_BYTES_MAX, ImportProgress, ImportQuery, ImportReport};
use api::types::{Envelope, ErrorBody, FieldError, zone};
use api::{ApiError, JSON_LINES, ReadLevel};
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse as _, Response};
use context::settings::running;
use futures::stream;
use import::customer_file::CustomerFile;
use management::audit::{Actor, AuditEvent, WriteError};
use management::auth::caller::{Caller, Meta};
use management::errors::{internal, refused};
use management::scan;
use management::service::Api;
use management::subscribers::customers::{self, ImportPlan};
use model::Revision;
use raft_store::{Command, Entry, Refusal, Reply};
use serde_json::json;
use std::sync::Arc;
use tokio::sync::{Semaphore, watch};

/// Imports that run at the same time. Each holds its file in memory several times over.
static IMPORTS: Semaphore = Semaphore::const_new(2);

/// Attempts to commit an import while the leader changes.
const WRITE_ATTEMPTS: u32 = 4;

type Progress = watch::Sender<ImportProgress>;

/// Applies a command to a copy of the state to find conflicts, such as an address that is already assigned.
fn conflict(state: &raft_store::State, command: Command) -> Option<Refusal> {
    let mut trial = state.clone();
    let at = Revision(trial.applied().0 + 1);
    let entry = Entry { at: trial.time(), client: None, trace: None, command };
    if let Reply::Refused(refusal) = trial.apply(at, &entry).0 { Some(refusal) } else { None }
}

/// Parses and checks a file, and commits its customers unless it is a dry run or a preview.
async fn import(
    api: &Api,
    caller: &Caller,
    query: ImportQuery,
    file: Bytes,
    progress: &Progress,
) -> ApiResult<ImportReport> {
    let _slot = IMPORTS.acquire().await.map_err(internal)?;
    let is_preview = query.preview;
    let is_dry_run = query.dry_run || query.preview;
    let now = zone::local(
        &running(&api.member()?.context.store.state()).config.system.timezone,
        api.now(),
    );
    // Parsing a large file is slow, so keep it off the async threads.
    let file = tokio::task::spawn_blocking(move || CustomerFile::read(&file, &query, now)).await;
    let file = file.map_err(internal)??;
    let state = api.read(ReadLevel::Linearizable).await?;
    let planner = Arc::clone(&state);
    let checking = progress.clone();
    let on_progress = move |done, total| {
        checking.send_replace(ImportProgress::Checking { done, total });
    };
    let plan = tokio::task::spawn_blocking(move || ImportPlan::new(&planner, file, on_progress));
    let ImportPlan { changes, report, suspended, .. } = plan.await.map_err(internal)?;
    let mut report = ImportReport { dry_run: is_dry_run, ..report };
    let unchanged = Meta::at(state.applied());
    // A preview lists the errors in its report instead of failing.
    if !report.errors.is_empty() && !is_preview {
        return Err(ApiError::Invalid { errors: report.errors });
    }
    if changes.is_empty() || !report.errors.is_empty() {
        return Ok(Enveloped(report, unchanged));
    }
    let write = customers::write_all(&state, changes, [], "file")?;
    if is_dry_run {
        let refusal =
            scan(move || write.also.into_iter().find_map(|command| conflict(&state, command)));
        match refusal.await? {
            Some(refusal) if is_preview => {
                report.errors.push(FieldError::new("file", refusal.to_string()));
            }
            Some(refusal) => return Err(refused(&refusal)),
            None => {}
        }
        return Ok(Enveloped(report, unchanged));
    }
    progress.send_replace(ImportProgress::Writing);
    management::cluster::backup::local::before_import(&api.member()?.context).await?;
    let audit = AuditEvent::new("local_user.import", "local_user")
        .after(json!({ "added": report.added, "changed": report.changed }));
    let actor = Actor::from(caller);
    let mut attempt = 1;
    let committed = loop {
        match api.commit(&actor, write.clone(), audit.clone()).await {
            // Nothing was written. On busy nodes, an entry this large can itself cause the election.
            Err(WriteError::Failed(ApiError::NoLeader { .. })) if attempt < WRITE_ATTEMPTS => {
                attempt += 1;
            }
            outcome => break outcome?,
        }
    };
    disconnect_suspended(api, suspended).await?;
    Ok(Enveloped(report, Meta::at(committed.revision)))
}

/// Import customers from a file
///
/// Reads CSV files, `.xlsx` workbooks, RouterOS exports, `dhcpd.conf`, `chap-secrets` and `radcheck` tables of up to 100,000
/// customers. The import is atomic. Customers that are not in the file are unchanged, and an empty password or state keeps
/// the current one. If something is missing or contested, the import fails, and `preview` lists the `questions`.
///
/// With `Accept: application/x-ndjson`, the response is a stream of progress lines that ends with the outcome. An import
/// runs to its end even if the client disconnects.
#[utoipa::path(
    post, path = "/api/v1/subscribers/import", tag = "subscribers", params(ImportQuery),
    request_body(content = String, content_type = "text/csv"),
    responses(
        (status = 200, description = "What was added and changed", content(
            (Envelope<ImportReport> = "application/json"),
            (ImportProgress = "application/x-ndjson"),
        )),
        (status = 422, description = "The questions, and up to 100 kinds of invalid lines", body = ErrorBody),
    ),
    security(("jwt" = ["subscribers:write"])),
)]
pub async fn import_users(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Read { query, .. }: Read<ImportQuery>,
    headers: HeaderMap,
    file: Bytes,
) -> Result<Response, ApiError> {
    check_customer_change(&api, &caller)?;
    // Without a leader, fail now, so that the client tries another node.
    api.read(ReadLevel::Linearizable).await?;
    let (progress, mut lines) = watch::channel(ImportProgress::Reading);
    // The import is spawned, so that it continues if the client disconnects.
    let job = tokio::spawn(async move {
        let outcome = import(&api, &caller, query, file, &progress).await;
        progress.send_replace(match &outcome {
            Ok(Enveloped(report, _)) => ImportProgress::Done { report: Box::new(report.clone()) },
            Err(error) => ImportProgress::Failed {
                status: error.status_and_code().0.as_u16(),
                error: Box::new(error.body()),
            },
        });
        outcome
    });
    let wants_progress = headers.get(header::ACCEPT).is_some_and(|accepted| accepted == JSON_LINES);
    if !wants_progress {
        return Ok(job.await.map_err(internal)??.into_response());
    }
    // The stream begins with the current step, without waiting for the next.
    lines.mark_changed();
    Ok(json_lines(stream::unfold(lines, async |mut lines| {
        lines.changed().await.ok()?;
        let line = lines.borrow_and_update().clone();
        Some((line, lines))
    })))
}

pub(super) fn routes() -> Routes {
    routes![import_users].layer(DefaultBodyLimit::max(FILE_BYTES_MAX))
}
