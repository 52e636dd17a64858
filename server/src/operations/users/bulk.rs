//! Changes to several customers at once.

use super::disconnect_suspended;
use crate::http::extract::{ApiResult, Body, Enveloped};
use crate::http::routes::{Routes, routes};
use crate::operations::auth::roles::check_customer_change;
use api::types::import::FILE_BYTES_MAX;
use api::types::local_user::{BulkChanged, BulkRequest, LocalUser, UserState};
use api::types::{Envelope, ErrorBody};
use api::{ApiError, ReadLevel};
use axum::extract::{DefaultBodyLimit, State};
use gateway::settings::scan;
use management::audit::{AuditEvent, Write};
use management::auth::caller::{Caller, Meta};
use management::service::Api;
use management::subscribers::customers;
use model::Subscriber;
use raft_store::{Command, DocumentBatch};
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Number of usernames in the audit record.
const AUDITED_NAMES: usize = 50;

fn check(request: &BulkRequest) -> Result<(), ApiError> {
    if request.remove == (request.state.is_some() || request.plan.is_some()) {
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
    let (mut write, mut records, mut changed) = (Write::default(), Vec::new(), BTreeSet::new());
    for text in &request.usernames {
        let name = customers::stored_name(state, text);
        let (Some(old), Some(shown)) =
            (customers::record(state, &name), customers::find(state, &name))
        else {
            return Err(ApiError::not_found(format!("user {text}")));
        };
        let wanted = request.state.unwrap_or(shown.state);
        let plan = request.plan.clone().unwrap_or(shown.plan);
        // A disabled batch user is shown as suspended, but its sessions run until its record is.
        let has_state = wanted == shown.state
            && request.state.is_none_or(|_| wanted == LocalUser::from(&old).state);
        let is_same = !request.remove && has_state && plan == old.plan;
        if is_same || !changed.insert(name.clone()) {
            continue;
        }
        if request.remove {
            customers::remove(state, &name, &mut write);
            continue;
        }
        let (is_suspended, is_restricted) =
            (wanted == UserState::Suspended, wanted == UserState::Restricted);
        let mut record = Subscriber { plan, is_suspended, is_restricted, ..old };
        let new_state = Some(wanted).filter(|wanted| *wanted != shown.state);
        write.ops.extend(customers::set_login(state, &mut record, None, new_state));
        records.push(record);
    }
    // The audit record takes one operation.
    let logins_max = DocumentBatch::OPS_MAX - 1;
    if write.ops.len() > logins_max {
        let message = format!("at most {logins_max} users of RADIUS batches at once");
        return Err(ApiError::invalid("usernames", message));
    }
    write.also.extend((!records.is_empty()).then_some(Command::PutSubscribers(records)));
    Ok((write, changed))
}

/// Change or remove several customers
///
/// Sets the state or plan of up to 100,000 customers, or removes up to 1,000, all or nothing. Suspension ends their
/// sessions; removal does not.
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
    let (planner, suspends) = (Arc::clone(&state), request.state == Some(UserState::Suspended));
    let mut after =
        json!({ "state": request.state, "plan": request.plan, "remove": request.remove });
    let sets_plan = request.plan.is_some();
    let (write, changed) = scan(move || plan(&planner, &request)).await??;
    let has_rates = |name: &&String| {
        sets_plan && state.subscriber(name).is_some_and(|user| user.rate.is_some())
    };
    let done = BulkChanged {
        changed: changed.len(),
        with_own_rates: changed.iter().filter(has_rates).count(),
    };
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
