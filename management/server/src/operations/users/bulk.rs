//! Changes to several customers at once.

use super::disconnect_suspended;
use crate::http::extract::{ApiResult, Body, Enveloped};
use crate::http::routes::{Routes, routes};
use crate::operations::auth::roles::check_customer_change;
use api::types::import::FILE_BYTES_MAX;
use api::types::local_user::{BulkChanged, BulkRequest, UserState};
use api::types::{Envelope, ErrorBody};
use api::{ApiError, ReadLevel};
use axum::extract::{DefaultBodyLimit, State};
use management::audit::{AuditEvent, Write};
use management::auth::caller::{Caller, Meta};
use management::scan;
use management::service::Api;
use management::subscribers::customers::{self, Change};
use model::Subscriber;
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Number of usernames in the audit record.
const AUDITED_NAMES: usize = 50;

/// Checks that a request either changes or removes customers, and not too many.
fn check(request: &BulkRequest) -> Result<(), ApiError> {
    let has_change = request.state.is_some() || request.plan.is_some();
    if request.remove == has_change {
        return Err(ApiError::invalid("state", "give a state or a plan, or else remove"));
    }
    let max = if request.remove { BulkRequest::REMOVED_MAX } else { BulkRequest::CHANGED_MAX };
    if request.usernames.len() > max {
        return Err(ApiError::invalid("usernames", format!("at most {max} customers at once")));
    }
    Ok(())
}

/// Returns the write, and the names of the customers that it changes.
fn plan(
    state: &raft_store::State,
    request: &BulkRequest,
) -> Result<(Write, BTreeSet<String>), ApiError> {
    let mut changes = Vec::new();
    let mut changed = BTreeSet::new();
    for text in &request.usernames {
        let name = customers::stored_name(state, text);
        let old = customers::record(state, &name).ok_or_else(|| super::unknown(text))?;
        if request.remove {
            changed.insert(name);
            continue;
        }
        let new = Subscriber { plan: request.plan.clone().unwrap_or(old.plan), ..old };
        let change = Change::new(state, new, None, request.state)?;
        // A customer whom the request names twice is changed once.
        if change.has_effect(state) && changed.insert(name) {
            changes.push(change);
        }
    }
    let removed: Vec<&String> = if request.remove { changed.iter().collect() } else { Vec::new() };
    let write = customers::write_all(state, changes, removed, "usernames")?;
    Ok((write, changed))
}

/// Change or remove several customers
///
/// Sets the state or plan of up to 100,000 customers, or removes up to 1,000, all or nothing. Suspension ends their
/// sessions, and removal those that RADIUS has not authorised.
#[utoipa::path(
    post, path = "/api/v1/subscribers/bulk", tag = "subscribers",
    request_body = BulkRequest,
    responses(
        (status = 200, description = "The number of changed customers", body = Envelope<BulkChanged>),
        (status = 404, description = "One of the customers does not exist", body = ErrorBody),
        (status = 422, description = "The body is invalid", body = ErrorBody),
    ),
    security(("jwt" = ["subscribers:write"])),
)]
pub async fn change_users(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<BulkRequest>,
) -> ApiResult<BulkChanged> {
    check_customer_change(&api, &caller)?;
    check(&request)?;
    let state = api.read(ReadLevel::Linearizable).await?;
    let planner = Arc::clone(&state);
    let suspends = request.state == Some(UserState::Suspended);
    let mut after =
        json!({ "state": request.state, "plan": request.plan, "remove": request.remove });
    let sets_plan = request.plan.is_some();
    let (write, changed) = scan(move || plan(&planner, &request)).await??;
    let with_own_rates = if sets_plan {
        let users = changed.iter().filter_map(|name| state.subscriber(name));
        users.filter(|user| user.rate.is_some()).count()
    } else {
        0
    };
    let done = BulkChanged { changed: changed.len(), with_own_rates };
    if changed.is_empty() {
        return Ok(Enveloped(done, Meta::at(state.applied())));
    }
    after["count"] = json!(changed.len());
    after["usernames"] = json!(changed.iter().take(AUDITED_NAMES).collect::<Vec<_>>());
    let audit = AuditEvent::new("local_user.bulk", "local_user").after(after);
    let committed = api.commit(&(&caller).into(), write, audit).await?;
    if suspends {
        disconnect_suspended(&api, changed).await?;
    }
    Ok(Enveloped(done, Meta::at(committed.revision)))
}

pub(super) fn routes() -> Routes {
    routes![change_users].layer(DefaultBodyLimit::max(FILE_BYTES_MAX))
}
