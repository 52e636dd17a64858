//! Customer records: service parameters and suspension.

mod bulk;
mod import;
mod usage;

pub use bulk::change_users;
pub use import::import_users;
pub use usage::{refused_logins, subscriber_usage};

use crate::http::extract::{
    ApiResult, Body, Enveloped, NoQuery, PathArg, Read, check_limit, from_value,
};
use crate::http::routes::{Routes, routes};
use crate::operations::auth::roles::check_customer_change;
use api::types::local_user::{
    LocalUser, LocalUserList, LocalUserQuery, LocalUserRequest, StateChanged, StateRequest,
    UserState,
};
use api::types::{Deleted, Envelope, ErrorBody};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use context::clock;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use management::audit::{Actor, AuditEvent, WriteError};
use management::auth::caller::{Caller, Meta};
use management::scan;
use management::service::Api;
use management::subscribers::customers::{self, Change};
use model::{DownReason, Revision, SessionId, Subscriber};
use raft_store::{Command, DocumentBatch, Refusal};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of attempts when sessions end concurrently with a change.
const ATTEMPTS_MAX: u64 = 5;
/// Maximum number of disconnects in flight.
const DISCONNECTS_MAX: usize = 64;

fn unknown(username: &str) -> ApiError {
    ApiError::not_found(format!("user {username}"))
}

/// Returns a customer's snapshot for the audit log.
fn record(state: &raft_store::State, username: &str) -> Value {
    json!(customers::find(state, username))
}

/// Returns the name of another subscriber whose session has the customer's fixed address.
fn address_used_by(state: &raft_store::State, customer: &LocalUser) -> Option<String> {
    let session = state.session_by_address(customer.address?)?;
    // A new customer has no record yet, but may already be online.
    let holder = match state.customer_of(session) {
        Some(record) => &record.username,
        None => &*session.username,
    };
    if *holder == customer.username { None } else { Some(holder.to_owned()) }
}

/// Returns the page size for `limit`.
fn page_size(limit: Option<u32>) -> usize {
    usize::try_from(limit.unwrap_or(LocalUserQuery::LIMIT_DEFAULT)).unwrap_or(usize::MAX)
}

/// Returns whether a request that results in `new` changes nothing but the rates of an existing customer.
fn changes_only_rates(request: &LocalUserRequest, old: &Subscriber, new: &Subscriber) -> bool {
    // Any password counts as a change. If it were compared with the stored one, the caller could guess it.
    request.password.is_none()
        && request.state.is_none()
        && *new == Subscriber { rate: new.rate, ..old.clone() }
}

/// Disconnects sessions, ignoring those that have already ended.
async fn disconnect_all(api: &Api, sessions: Vec<SessionId>) -> Result<(), ApiError> {
    let disconnect = |session| async move {
        let command = Command::Disconnect { session, reason: DownReason::AdminReset };
        match api.propose(command, None).await {
            Ok(_) | Err(WriteError::Refused(Refusal::UnknownSession)) => Ok(()),
            Err(other) => Err(ApiError::from(other)),
        }
    };
    stream::iter(sessions).map(disconnect).buffer_unordered(DISCONNECTS_MAX).try_collect().await
}

/// Completes a request with the stored values of the omitted fields that null would clear.
fn keep_omitted(body: &mut Value, existing: &Subscriber) {
    let Some(fields) = body.as_object_mut() else { return };
    let stored = [
        ("rate_down", json!(existing.rate.map(|rate| rate.down_bps))),
        ("rate_up", json!(existing.rate.map(|rate| rate.up_bps))),
        ("address", json!(existing.address)),
        ("pool", json!(existing.pool)),
    ];
    for (name, value) in stored {
        fields.entry(name).or_insert(value);
    }
}

/// Makes one attempt to disconnect the current sessions of these customers.
async fn try_disconnect(api: &Api, names: BTreeSet<String>) -> Result<(), ApiError> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let sessions = customers::session_ids(&state, names).await?;
    disconnect_all(api, sessions).await
}

/// Disconnects customers whose suspension is committed. Waits out a leader election, which a large change can cause:
/// a repeated request would find nothing changed and leave them online.
async fn disconnect_suspended(api: &Api, names: BTreeSet<String>) -> Result<(), ApiError> {
    const TIMEOUT: Duration = Duration::from_secs(30);
    const RETRY_INTERVAL: Duration = Duration::from_millis(200);
    if names.is_empty() {
        return Ok(());
    }
    let deadline = clock::now() + TIMEOUT;
    while let Err(error) = try_disconnect(api, names.clone()).await {
        if clock::now() >= deadline {
            return Err(ApiError::conflict(format!(
                "the change is saved, but suspended customers may still be online ({error}); disconnect them"
            )));
        }
        clock::until(Some(clock::now() + RETRY_INTERVAL)).await;
    }
    Ok(())
}

/// Makes one attempt to set a customer's state. Returns the number of ended sessions and the revision, or `None` after
/// a conflict.
async fn try_set_state(
    api: &Api,
    username: &str,
    wanted: UserState,
    actor: &Actor,
    attempt: u64,
) -> Result<Option<(usize, Revision)>, ApiError> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let customer =
        customers::record(&state, username).unwrap_or_else(|| customers::empty_record(username));
    let mut write = Change::new(&state, customer, None, Some(wanted))?.write_state(&state);
    let mut sessions = Vec::new();
    if wanted == UserState::Suspended {
        sessions = customers::session_ids(&state, [username.to_owned()].into()).await?;
    }
    // Sessions beyond the entry's limit end on their own, since they cannot authenticate again.
    sessions.truncate(DocumentBatch::ALSO_MAX - write.also.len());
    // The session of an operator's static subscriber does not end. It is restricted instead.
    sessions.retain(|id| {
        state.session(*id).is_some_and(|own| {
            own.is_first_packet_login() || !matches!(own.kind, model::SessionKind::Static(_))
        })
    });
    for session in &sessions {
        write.also.push(Command::Disconnect { session: *session, reason: DownReason::AdminReset });
    }
    let audit = AuditEvent::new("local_user.state", format!("local_user/{username}"))
        .before(record(&state, username))
        .after(json!({ "state": wanted, "sessions": sessions.len() }));
    match api.commit(actor, write.attempt(attempt), audit).await {
        Ok(committed) => Ok(Some((sessions.len(), committed.revision))),
        // One of the sessions has ended since the read.
        Err(WriteError::Refused(Refusal::UnknownSession)) => Ok(None),
        Err(error) if error.is_conflict() => Ok(None),
        Err(other) => Err(other.into()),
    }
}

/// List customers
///
/// Paginated and sorted by name, from all sources. Passwords are never returned.
#[utoipa::path(
    get, path = "/api/v1/subscribers/users", tag = "subscribers", params(LocalUserQuery),
    responses((status = 200, description = "A page, by name", body = Envelope<LocalUserList>)),
    security(("jwt" = ["subscribers:read"])),
)]
pub async fn list_local_users(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<LocalUserQuery>,
) -> ApiResult<LocalUserList> {
    check_limit(query.limit, LocalUserQuery::LIMIT_MAX)?;
    let state = api.read(level).await?;
    let limit = page_size(query.limit);
    let meta = Meta::at(state.applied());
    if query.order.is_some() && query.after.is_some() {
        return Err(ApiError::invalid("after", "cannot be combined with order; use offset"));
    }
    let is_filtered = query.search.is_some() || query.state.is_some() || query.plan.is_some();
    let (users, total) = if is_filtered || query.order.is_some() {
        scan(move || customers::list(&state, &query, limit)).await?
    } else {
        customers::list(&state, &query, limit)
    };
    let has_more = total.is_none() && users.len() == limit;
    let next = if has_more { users.last().map(|last| last.username.clone()) } else { None };
    Ok(Enveloped(LocalUserList { count: users.len(), users, next, total }, meta))
}

/// Show a local user
#[utoipa::path(
    get, path = "/api/v1/subscribers/users/{username}", tag = "subscribers",
    params(("username" = String, Path, description = "Name of the user")),
    responses(
        (status = 200, description = "The user", body = Envelope<LocalUser>),
        (status = 404, description = "No such user", body = ErrorBody),
    ),
    security(("jwt" = ["subscribers:read"])),
)]
pub async fn show_local_user(
    State(api): State<Arc<Api>>,
    PathArg(username): PathArg<String>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<LocalUser> {
    let state = api.read(level).await?;
    let username = customers::stored_name(&state, &username);
    let mut user = customers::find(&state, &username).ok_or_else(|| unknown(&username))?;
    user.address_used_by = address_used_by(&state, &user);
    Ok(Enveloped(user, Meta::at(state.applied())))
}

/// Create or replace a local user
///
/// Omitted fields are kept. Null clears the rates, the address or the pool. A plan, rates, routes and the state apply
/// at once, the rest from the next login. For one session's rate, use `PUT /api/v1/subscribers/{id}/rate`.
#[utoipa::path(
    put, path = "/api/v1/subscribers/users/{username}", tag = "subscribers",
    params(("username" = String, Path, description = "Name of the user")),
    request_body = LocalUserRequest,
    responses(
        (status = 200, description = "The updated user", body = Envelope<LocalUser>),
        (status = 409, description = "The address belongs to another user", body = ErrorBody),
        (status = 422, description = "Validation failed; all errors are listed", body = ErrorBody),
    ),
    security(("jwt" = ["subscribers:write"])),
)]
pub async fn put_local_user(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(username): PathArg<String>,
    Body(mut body): Body<Value>,
) -> ApiResult<LocalUser> {
    // A lagging node would restore an old password.
    let state = api.read(ReadLevel::Linearizable).await?;
    let username = customers::name_to_store(&state, &username, !body["password"].is_null());
    let existing = customers::record(&state, &username);
    if let Some(existing) = &existing {
        keep_omitted(&mut body, existing);
    }
    let request: LocalUserRequest = from_value(body)?;
    let login = context::settings::running(&state).config.radius.login;
    let planned = request.plan(&username, existing.as_ref(), state.pools(), login);
    let user = planned.map_err(|errors| ApiError::Invalid { errors })?;
    // A role may be allowed to change a customer's rates and nothing else.
    let only_rates = existing.as_ref().is_some_and(|old| changes_only_rates(&request, old, &user));
    if !only_rates {
        check_customer_change(&api, &caller)?;
    }
    let mut info = customers::describe(&state, &user);
    let change = Change::new(&state, user, request.password.as_ref(), request.state)?;
    let is_newly_suspended = change.suspends(&state);
    let mut after = json!(info);
    after["new_password"] = json!(request.password.is_some());
    let audit = AuditEvent::new("local_user.put", format!("local_user/{username}"))
        .before(record(&state, &username))
        .after(after);
    let mut write = change.write();
    if request.password.as_ref().is_some_and(|password| password.expose().is_empty())
        && state.subscriber(&username).is_some_and(|stored| !stored.password.expose().is_empty())
    {
        if login == api::types::config::LoginOrder::Local {
            return Err(ApiError::invalid(
                "password",
                "can be empty only if RADIUS checks the logins",
            ));
        }
        write.also.push(Command::RemovePassword(username.clone()));
    }
    let committed = api.commit(&(&caller).into(), write, audit).await?;
    if is_newly_suspended {
        disconnect_suspended(&api, [username].into()).await?;
    }
    info.address_used_by = address_used_by(&state, &info);
    Ok(Enveloped(info, Meta::at(committed.revision)))
}

/// Delete a local user
///
/// The sessions that the record has admitted end. A session that RADIUS has authorised continues without the record.
#[utoipa::path(
    delete, path = "/api/v1/subscribers/users/{username}", tag = "subscribers",
    params(("username" = String, Path, description = "Name of the user")),
    responses(
        (status = 200, description = "Deleted", body = Envelope<Deleted>),
        (status = 404, description = "No such user", body = ErrorBody),
    ),
    security(("jwt" = ["subscribers:write"])),
)]
pub async fn remove_local_user(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(username): PathArg<String>,
) -> ApiResult<Deleted> {
    check_customer_change(&api, &caller)?;
    let state = api.read(ReadLevel::Linearizable).await?;
    let username = customers::stored_name(&state, &username);
    // A retry finds no user, but the state machine has the original result.
    if !customers::exists(&state, &username) && caller.idempotency_key.is_none() {
        return Err(unknown(&username));
    }
    let audit = AuditEvent::new("local_user.remove", format!("local_user/{username}"))
        .before(record(&state, &username));
    let write = customers::write_all(&state, Vec::new(), [&username], "username")?;
    let committed = api.commit(&(&caller).into(), write, audit).await?;
    Ok(Enveloped(Deleted { id: username }, Meta::at(committed.revision)))
}

/// Suspend or resume a customer
///
/// Suspension ends the customer's sessions in the same Raft log entry and blocks new ones, regardless of how the
/// customer authenticates. The name may be a PPP username, a MAC address, or the RADIUS username of an IPoE host. The
/// customer does not need a local record.
#[utoipa::path(
    put, path = "/api/v1/subscribers/users/{username}/state", tag = "subscribers",
    params(("username" = String, Path, description = "Name of the user")),
    request_body = StateRequest,
    responses((status = 200, description = "The new state", body = Envelope<StateChanged>)),
    security(("jwt" = ["subscribers:write"])),
)]
pub async fn set_user_state(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(username): PathArg<String>,
    Body(StateRequest { state }): Body<StateRequest>,
) -> ApiResult<StateChanged> {
    check_customer_change(&api, &caller)?;
    let username = customers::name_for_state(&*api.read(ReadLevel::Linearizable).await?, &username);
    let actor = Actor::from(&caller);
    for attempt in 0..ATTEMPTS_MAX {
        if let Some((ended, at)) = try_set_state(&api, &username, state, &actor, attempt).await? {
            let mut restricted_by = Vec::new();
            if state == UserState::Active {
                let after = api.read(ReadLevel::Linearizable).await?;
                restricted_by = customers::restrictions(&after, &username).await?;
            }
            let changed = StateChanged { username, state, ended, restricted_by };
            return Ok(Enveloped(changed, Meta::at(at)));
        }
    }
    Err(ApiError::conflict("the customer's sessions keep changing; try again"))
}

pub(crate) fn routes() -> Routes {
    routes![list_local_users, show_local_user, put_local_user, remove_local_user, set_user_state]
        .merge(usage::routes())
}

/// Returns the operations that may write all customers at once.
pub(crate) fn long_routes() -> Routes {
    import::routes().merge(bulk::routes())
}
