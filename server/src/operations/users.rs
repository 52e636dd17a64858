//! Customers one by one: what each gets, and whether it may come in.

mod import;
mod usage;

pub use import::import_users;
pub use usage::{refused_logins, subscriber_usage};

use crate::http::extract::{Answer, Body, Enveloped, NoQuery, PathArg, Read, check_limit};
use crate::http::routes::{Routes, routes};
use api::types::local_user::{
    LocalUser, LocalUserList, LocalUserQuery, LocalUserRequest, StateChanged, StateRequest,
    UserState, customer_name,
};
use api::types::{Deleted, Envelope, ErrorBody};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use gateway::settings::{document, scan, users};
use management::audit::{Act, Who, Write, WriteError};
use management::caller::{Caller, Meta};
use management::customers;
use management::service::Api;
use model::{Collection, DownReason, Revision, SessionId, Subscriber};
use raft_store::{Command, DocumentBatch, Expect, LEVEL_CUSTOMERS, LEVEL_KEPT_PASSWORDS, Refusal};
use serde_json::{Value, json};
use std::sync::Arc;

/// How often a change is tried again whose sessions have ended by themselves meanwhile.
const TRIES: u64 = 5;

fn unknown(username: &str) -> ApiError {
    ApiError::not_found(format!("user {username}"))
}

/// What the audit trail keeps of a user.
fn record(state: &raft_store::State, username: &str) -> Value {
    json!(customers::find(state, username))
}

/// How many a page has.
fn page_size(limit: Option<u32>) -> usize {
    usize::try_from(limit.unwrap_or(LocalUserQuery::LIMIT_DEFAULT)).unwrap_or(usize::MAX)
}

/// Ends sessions that an operator keeps out; those that are over already are no fault.
async fn end_all(api: &Api, sessions: Vec<SessionId>) -> Result<(), ApiError> {
    for session in sessions {
        let command = Command::Disconnect { session, reason: DownReason::AdminReset };
        match api.propose(command, None).await {
            Ok(_) | Err(WriteError::Refused(Refusal::UnknownSession)) => {}
            Err(other) => return Err(other.into()),
        }
    }
    Ok(())
}

/// One try to set the state of a customer; `None` when a session ended meanwhile.
async fn try_state(
    api: &Api,
    username: &str,
    wanted: UserState,
    who: &Who,
    attempt: u64,
) -> Result<Option<(usize, Revision)>, ApiError> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let bare = Subscriber { username: username.to_owned(), ..Subscriber::default() };
    let known = customers::record(&state, username);
    let is_suspended = wanted == UserState::Suspended;
    let new = Subscriber { is_suspended, ..known.unwrap_or_else(|| bare.clone()) };
    let mut also = Vec::new();
    // A record that says nothing any more was there to keep out somebody whom others let in.
    if new == bare && state.subscriber(username).is_some() {
        also.push(Command::RemoveSubscriber(username.to_owned()));
    } else if state.subscriber(username) != Some(&new) && new != bare {
        also.push(Command::PutSubscriber(new));
    }
    let ops = customers::changed_login(&state, username, |login| login.is_active = !is_suspended);
    let mut sessions = Vec::new();
    if is_suspended {
        sessions = customers::session_ids(&state, [username.to_owned()].into()).await?;
    }
    // The rest of very many ends by itself: nobody lets it in again.
    sessions.truncate(DocumentBatch::ALSO_MAX - also.len());
    let reason = DownReason::AdminReset;
    also.extend(sessions.iter().map(|session| Command::Disconnect { session: *session, reason }));
    let act = Act::new("local_user.state", format!("local_user/{username}"))
        .before(record(&state, username))
        .after(json!({ "state": wanted, "sessions": sessions.len() }));
    let write = Write { ops: ops.into_iter().collect(), also, ..Write::default() };
    match api.commit(who, write.attempt(attempt), act).await {
        Ok(committed) => Ok(Some((sessions.len(), committed.revision))),
        Err(WriteError::Refused(Refusal::UnknownSession)) => Ok(None),
        Err(error) if error.is_conflict() => Ok(None),
        Err(other) => Err(other.into()),
    }
}

/// List the customers of the cluster
///
/// In pages, by name, whichever door they came through. No answer has their passwords.
#[utoipa::path(
    get, path = "/api/v1/subscribers/users", tag = "subscribers", params(LocalUserQuery),
    responses((status = 200, description = "A page, by name", body = Envelope<LocalUserList>)),
    security(("jwt" = ["subscribers:read"])),
)]
pub async fn list_local_users(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<LocalUserQuery>,
) -> Answer<LocalUserList> {
    check_limit(query.limit, LocalUserQuery::LIMIT_MAX)?;
    let state = api.read(level).await?;
    let limit = page_size(query.limit);
    let meta = Meta::at(state.applied());
    let users = if query.search.is_some() || query.state.is_some() {
        scan(move || customers::list(&state, &query, limit)).await?
    } else {
        customers::list(&state, &query, limit)
    };
    let next = users.last().filter(|_| users.len() == limit).map(|last| last.username.clone());
    Ok(Enveloped(LocalUserList { count: users.len(), users, next }, meta))
}

/// Show a user that the cluster itself lets in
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
) -> Answer<LocalUser> {
    let username = customer_name(&username);
    let state = api.read(level).await?;
    let user = customers::find(&state, &username).ok_or_else(|| unknown(&username))?;
    Ok(Enveloped(user, Meta::at(state.applied())))
}

/// Add a user, or change one
///
/// The user is then as the request says: of what is absent only password, state, plan and note stay. It holds from the next login on; for
/// a session that is up there is `PUT /api/v1/subscribers/{id}/rate`.
#[utoipa::path(
    put, path = "/api/v1/subscribers/users/{username}", tag = "subscribers",
    params(("username" = String, Path, description = "Name of the user")),
    request_body = LocalUserRequest,
    responses(
        (status = 200, description = "The user as it is now", body = Envelope<LocalUser>),
        (status = 409, description = "The address is another one's", body = ErrorBody),
        (status = 422, description = "Everything that is wrong with the request", body = ErrorBody),
    ),
    security(("jwt" = ["subscribers:write"])),
)]
pub async fn put_local_user(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(username): PathArg<String>,
    Body(request): Body<LocalUserRequest>,
) -> Answer<LocalUser> {
    let username = customer_name(&username);
    // A node that lags behind would bring an old password back.
    let state = api.read(ReadLevel::Linearizable).await?;
    let came_in_batch = users::find(&state, &username).is_some();
    if came_in_batch && state.level() < LEVEL_CUSTOMERS {
        let message = format!("{username} is a RADIUS user, whose password would count");
        return Err(ApiError::conflict(message));
    }
    let known = customers::record(&state, &username);
    let planned = request.plan(&username, known.as_ref(), state.pools());
    let mut user = planned.map_err(|errors| ApiError::Invalid { errors })?;
    let has_password = request.password.is_some();
    let mut ops = Vec::new();
    if came_in_batch {
        // Its login has both.
        let (password, state_now) = (request.password.clone(), request.state);
        ops.extend(customers::changed_login(&state, &username, |login| {
            login.password = password.unwrap_or_else(|| login.password.clone());
            login.is_active = state_now.map_or(login.is_active, |s| s == UserState::Active);
        }));
        user.password = Default::default();
    } else if !has_password && state.level() >= LEVEL_KEPT_PASSWORDS {
        // Whatever it is by then: another caller may be changing it.
        user.password = Default::default();
    }
    let mut shown = LocalUser::from(&user);
    if let Some(was) = customers::find(&state, &username) {
        (shown.batch, shown.last_day) = (was.batch, was.last_day);
    }
    let is_kept_out = user.is_suspended && !known.is_some_and(|known| known.is_suspended);
    let mut after = json!(shown);
    after["new_password"] = json!(has_password);
    let act = Act::new("local_user.put", format!("local_user/{username}"))
        .before(record(&state, &username))
        .after(after);
    let write = Write { ops, also: vec![Command::PutSubscriber(user)], ..Write::default() };
    let committed = api.commit(&(&caller).into(), write, act).await?;
    if is_kept_out {
        let sessions = customers::session_ids(&state, [username].into()).await?;
        end_all(&api, sessions).await?;
    }
    Ok(Enveloped(shown, Meta::at(committed.revision)))
}

/// Remove a user
///
/// It cannot log in any more. A session that is up goes on until `DELETE /api/v1/subscribers/{id}`.
#[utoipa::path(
    delete, path = "/api/v1/subscribers/users/{username}", tag = "subscribers",
    params(("username" = String, Path, description = "Name of the user")),
    responses(
        (status = 200, description = "It is gone", body = Envelope<Deleted>),
        (status = 404, description = "No such user", body = ErrorBody),
    ),
    security(("jwt" = ["subscribers:write"])),
)]
pub async fn remove_local_user(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(username): PathArg<String>,
) -> Answer<Deleted> {
    let username = customer_name(&username);
    let state = api.read(ReadLevel::Linearizable).await?;
    let has_record = state.subscriber(&username).is_some();
    let login = users::find(&state, &username);
    // A repetition finds nobody, and the log remembers what it was told.
    if !has_record && login.is_none() && caller.idempotency_key.is_none() {
        return Err(unknown(&username));
    }
    let act = Act::new("local_user.remove", format!("local_user/{username}"))
        .before(record(&state, &username));
    let delete = |(_, revision)| {
        document::delete(Collection::RadiusUser, &username, Expect::Revision(revision))
    };
    let is_only_login = login.is_some() && !has_record;
    let ops = login.map(delete).into_iter().collect();
    let also =
        if is_only_login { vec![] } else { vec![Command::RemoveSubscriber(username.clone())] };
    let write = Write { ops, also, ..Write::default() };
    let committed = api.commit(&(&caller).into(), write, act).await?;
    Ok(Enveloped(Deleted { id: username }, Meta::at(committed.revision)))
}

/// Suspend a customer, or let it in again
///
/// A suspended one has no sessions from then on, whoever lets it in: its sessions end with the same entry of the log. The name may be a PPP user, a
/// hardware address, or the name under which RADIUS servers know an IPoE host; the customer need not be known here.
#[utoipa::path(
    put, path = "/api/v1/subscribers/users/{username}/state", tag = "subscribers",
    params(("username" = String, Path, description = "Name of the user")),
    request_body = StateRequest,
    responses((status = 200, description = "Its state now", body = Envelope<StateChanged>)),
    security(("jwt" = ["subscribers:write"])),
)]
pub async fn set_user_state(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(username): PathArg<String>,
    Body(StateRequest { state }): Body<StateRequest>,
) -> Answer<StateChanged> {
    let username = customer_name(&username);
    let who = Who::from(&caller);
    for attempt in 0..TRIES {
        if let Some((ended, at)) = try_state(&api, &username, state, &who, attempt).await? {
            return Ok(Enveloped(StateChanged { username, state, ended }, Meta::at(at)));
        }
    }
    Err(ApiError::conflict("its sessions keep changing; try again"))
}

pub(crate) fn routes() -> Routes {
    routes![list_local_users, show_local_user, put_local_user, remove_local_user, set_user_state]
        .merge(import::routes())
        .merge(usage::routes())
}
