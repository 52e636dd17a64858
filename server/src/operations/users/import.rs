//! Files of customers.

use super::end_all;
use crate::http::extract::{Answer, Enveloped, Read};
use crate::http::routes::{Routes, routes};
use api::types::customer_file::{CustomerFile, CustomerRow, ERRORS_MAX, mistake};
use api::types::local_user::{ImportQuery, ImportReport, customer_name};
use api::types::{Envelope, ErrorBody};
use api::{ApiError, ReadLevel};
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use gateway::settings::{scan, users};
use management::audit::Act;
use management::caller::{Caller, Meta};
use management::customers;
use management::errors::{internal, refused};
use management::service::Api;
use model::{Revision, Subscriber};
use raft_store::{Command, Entry, Reply};
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Largest file of customers, in octets.
const FILE_OCTETS_MAX: usize = 16 << 20;

/// What a file makes of the customers of a state.
struct Plan {
    users: Vec<Subscriber>,
    report: ImportReport,
    /// Those who are kept out from now on.
    suspended: BTreeSet<String>,
}

fn plan(state: &raft_store::State, file: CustomerFile) -> Result<Plan, ApiError> {
    let CustomerFile { rows, encoding, unused, tells } = file;
    let report = ImportReport { encoding, unused, ..ImportReport::default() };
    let mut plan = Plan { users: Vec::new(), report, suspended: BTreeSet::new() };
    let mut errors = Vec::new();
    for CustomerRow { line, username, mut request } in rows {
        let username = customer_name(&username);
        let known = customers::record(state, &username);
        let came_in_batch = users::find(state, &username).is_some();
        if came_in_batch {
            // An exported list says it of everybody.
            let now = customers::find(state, &username).map(|user| user.state);
            request.state = request.state.filter(|wanted| Some(*wanted) != now);
        }
        if came_in_batch && (request.password.is_some() || request.state.is_some()) {
            let message = format!(
                "{username} came in a batch of RADIUS users: set its password and state one by one"
            );
            errors.push(mistake(line, "username", message));
            continue;
        }
        request.complete(tells, known.as_ref());
        match request.plan(&username, known.as_ref(), state.pools()) {
            Ok(new) => {
                match &known {
                    Some(known) if *known == new => plan.report.unchanged += 1,
                    Some(_) => plan.report.changed += 1,
                    None => plan.report.added += 1,
                }
                if new.is_suspended && !known.as_ref().is_some_and(|known| known.is_suspended) {
                    plan.suspended.insert(username);
                }
                if known.as_ref() != Some(&new) {
                    plan.users.push(new);
                }
            }
            Err(wrong) => {
                errors.extend(wrong.into_iter().map(|e| mistake(line, &e.path, e.message)))
            }
        }
        if errors.len() >= ERRORS_MAX {
            break;
        }
    }
    if errors.is_empty() { Ok(plan) } else { Err(ApiError::Invalid { errors }) }
}

/// Take a file of customers
///
/// CSV as spreadsheets save it, in any of their encodings and with any of their separators, at most 100,000 customers. A row of titles says what the
/// columns hold: `username`, `password`, `rate_down`, `rate_up`, `address`, `pool`, `plan`, `state`, `note`, in any order. All customers of the file
/// are then as it says, or none of them; those that it does not name stay as they are, and so does a password that is empty.
#[utoipa::path(
    post, path = "/api/v1/subscribers/import", tag = "subscribers", params(ImportQuery),
    request_body(content = String, content_type = "text/csv"),
    responses(
        (status = 200, description = "How many were added and changed", body = Envelope<ImportReport>),
        (status = 422, description = "Each line that is wrong, up to a hundred", body = ErrorBody),
    ),
    security(("jwt" = ["subscribers:write"])),
)]
pub async fn import_users(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Read { query, .. }: Read<ImportQuery>,
    octets: Bytes,
) -> Answer<ImportReport> {
    // A large file takes a while: others must not wait for it.
    let file = tokio::task::spawn_blocking(move || CustomerFile::read(&octets)).await;
    let file = file.map_err(internal)??;
    let state = api.read(ReadLevel::Linearizable).await?;
    let planner = Arc::clone(&state);
    let plan = scan(move || plan(&planner, file)).await??;
    let report = ImportReport { dry_run: query.dry_run, ..plan.report };
    let count = plan.users.len();
    let command = Command::PutSubscribers(plan.users);
    if query.dry_run {
        // What `apply` would refuse, such as an address that another one has.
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
    let act = Act::new("local_user.import", "local_user")
        .after(json!({ "added": report.added, "changed": report.changed }));
    let committed = api.commit(&(&caller).into(), command, act).await?;
    end_all(&api, customers::session_ids(&state, plan.suspended).await?).await?;
    Ok(Enveloped(report, Meta::at(committed.revision)))
}

pub(super) fn routes() -> Routes {
    routes![import_users].layer(DefaultBodyLimit::max(FILE_OCTETS_MAX))
}
