//! CSV import of customers.

use super::disconnect_all;
use crate::http::extract::{ApiResult, Enveloped, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::auth::roles::check_customer_change;
use api::types::customer_file::{CustomerFile, CustomerRow, ERRORS_MAX, line_error};
use api::types::local_user::{ImportQuery, ImportReport, customer_name};
use api::types::{Envelope, ErrorBody};
use api::{ApiError, ReadLevel};
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use gateway::settings::{scan, users};
use management::audit::AuditEvent;
use management::caller::{Caller, Meta};
use management::customers;
use management::errors::{internal, refused};
use management::service::Api;
use model::{Revision, Subscriber};
use raft_store::{Command, Entry, Reply};
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Maximum size of a customer file.
const FILE_BYTES_MAX: usize = 16 << 20;

/// The changes that an import would make.
struct Plan {
    users: Vec<Subscriber>,
    report: ImportReport,
    /// Customers that the import suspends.
    suspended: BTreeSet<String>,
}

fn plan(state: &raft_store::State, file: CustomerFile) -> Result<Plan, ApiError> {
    let CustomerFile { rows, encoding, unused, present_columns: tells } = file;
    let report = ImportReport { encoding, unused, ..ImportReport::default() };
    let mut plan = Plan { users: Vec::new(), report, suspended: BTreeSet::new() };
    let mut errors = Vec::new();
    for CustomerRow { line, username, mut request } in rows {
        let username = customer_name(&username);
        let existing = customers::record(state, &username);
        let is_batch_user = users::find(state, &username).is_some();
        if is_batch_user {
            // An exported file has a state for every customer; ignore it if it is unchanged.
            let now = customers::find(state, &username).map(|user| user.state);
            request.state = request.state.filter(|wanted| Some(*wanted) != now);
        }
        if is_batch_user && (request.password.is_some() || request.state.is_some()) {
            let message = format!(
                "{username} is a RADIUS batch user: set its password and state individually"
            );
            errors.push(line_error(line, "username", message));
            continue;
        }
        request.fill_missing(tells, existing.as_ref());
        match request.plan(&username, existing.as_ref(), state.pools()) {
            Ok(new) => {
                match &existing {
                    Some(existing) if *existing == new => plan.report.unchanged += 1,
                    Some(_) => plan.report.changed += 1,
                    None => plan.report.added += 1,
                }
                if new.is_suspended
                    && !existing.as_ref().is_some_and(|existing| existing.is_suspended)
                {
                    plan.suspended.insert(username);
                }
                if existing.as_ref() != Some(&new) {
                    plan.users.push(new);
                }
            }
            Err(row_errors) => {
                errors.extend(row_errors.into_iter().map(|e| line_error(line, &e.path, e.message)))
            }
        }
        if errors.len() >= ERRORS_MAX {
            break;
        }
    }
    if errors.is_empty() { Ok(plan) } else { Err(ApiError::Invalid { errors }) }
}

/// Import customers from a CSV file
///
/// Accepts the encodings and separators that spreadsheets use, and up to 100,000 customers. A header row names the
/// columns, in any order: `username`, `password`, `rate_down`, `rate_up`, `address`, `pool`, `plan`, `state`, `pending`.
/// The import is atomic. Customers that are not in the file are unchanged, and an empty password keeps the current one.
#[utoipa::path(
    post, path = "/api/v1/subscribers/import", tag = "subscribers", params(ImportQuery),
    request_body(content = String, content_type = "text/csv"),
    responses(
        (status = 200, description = "Numbers of added and changed customers", body = Envelope<ImportReport>),
        (status = 422, description = "The invalid lines, up to 100", body = ErrorBody),
    ),
    security(("jwt" = ["subscribers:write"])),
)]
pub async fn import_users(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Read { query, .. }: Read<ImportQuery>,
    body: Bytes,
) -> ApiResult<ImportReport> {
    check_customer_change(&api, &caller)?;
    // Parsing a large file is slow, so keep it off the async threads.
    let file = tokio::task::spawn_blocking(move || CustomerFile::read(&body)).await;
    let file = file.map_err(internal)??;
    let state = api.read(ReadLevel::Linearizable).await?;
    let planner = Arc::clone(&state);
    let plan = scan(move || plan(&planner, file)).await??;
    let report = ImportReport { dry_run: query.dry_run, ..plan.report };
    let count = plan.users.len();
    let command = Command::PutSubscribers(plan.users);
    if query.dry_run {
        // Apply to a copy of the state to find conflicts, such as an address that is already assigned.
        let mut trial = raft_store::State::clone(&state);
        let reply = scan(move || {
            let at = Revision(trial.applied().0 + 1);
            let entry = Entry { at: trial.time(), client: None, trace: None, command };
            trial.apply(at, &entry).0
        });
        if let Reply::Refused(refusal) = reply.await? {
            return Err(refused(&refusal));
        }
        return Ok(Enveloped(report, Meta::at(state.applied())));
    }
    if count == 0 {
        return Ok(Enveloped(report, Meta::at(state.applied())));
    }
    let audit = AuditEvent::new("local_user.import", "local_user")
        .after(json!({ "added": report.added, "changed": report.changed }));
    let committed = api.commit(&(&caller).into(), command, audit).await?;
    disconnect_all(&api, customers::session_ids(&state, plan.suspended).await?).await?;
    Ok(Enveloped(report, Meta::at(committed.revision)))
}

pub(super) fn routes() -> Routes {
    routes![import_users].layer(DefaultBodyLimit::max(FILE_BYTES_MAX))
}
