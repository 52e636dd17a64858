//! Users of the API.

use super::{RACES_MAX, check_name, records};
use crate::http::extract::{Answer, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use api::types::{Deleted, Envelope, ErrorBody, UserCreate, UserInfo, UserList, UserUpdate};
use api::{ApiError, PermissionSet, ReadLevel};
use axum::extract::State;
use axum::http::StatusCode;
use management::audit::{Act, Who, Write, WriteError};
use management::caller::{Caller, Meta};
use management::password::{self, Hasher};
use management::service::Api;
use management::version::Subject;
use model::{ApiRole, ApiUser, Collection, Secret};
use raft_store::{Command, DocumentOp, Expect, Refusal};
use serde_json::{Value, json};
use std::sync::Arc;

/// Changes that end what a user has, besides the change itself.
const REMOVALS_MAX: usize = 200;

fn info(user: &ApiUser) -> UserInfo {
    UserInfo {
        id: user.username.clone(),
        username: user.username.clone(),
        role: user.role.clone(),
        role_id: user.role.to_string(),
        enabled: user.enabled,
        totp_enabled: user.has_totp(),
        auth_provider: "local".to_owned(),
        created_at: (user.created_at.0 > 0).then(|| user.created_at.as_secs()),
        revision: user.modified,
    }
}

/// What the log says of a user, besides its name and role.
pub(super) fn user_json(user: &ApiUser) -> Value {
    json!({ "role": user.role, "enabled": user.enabled, "totp_enabled": user.has_totp() })
}

/// The command that puts `user` in the place of the version that it was made from.
pub(super) fn change_user(user: ApiUser, expect: Expect) -> Command {
    let username = user.username.clone();
    Command::ChangeApiUser { username, user: Some(Box::new(user)), expect }
}

fn not_found(id: &str) -> ApiError {
    ApiError::not_found(format!("user {id}"))
}

/// Refuses to touch what may do more than the caller: who could change an administrator's password
/// would be one.
fn within(caller: &Caller, permissions: PermissionSet, what: &str) -> Result<(), ApiError> {
    if permissions.is_subset(caller.permissions) {
        return Ok(());
    }
    Err(ApiError::denied(format!("{what} may do more than you may")))
}

/// What a role allows, when the caller may hand it out; and the condition that it stays there.
fn role_to_give(
    state: &raft_store::State,
    role: &str,
    caller: &Caller,
) -> Result<Option<DocumentOp>, ApiError> {
    let permissions = records::role_permissions(state, role)
        .ok_or_else(|| ApiError::invalid("role", format!("there is no role {role:?}")))?;
    within(caller, permissions, &format!("role {role}"))?;
    let made = records::built_in(state, role).is_none();
    let key = role.to_owned();
    let collection = Collection::Role;
    Ok(made.then_some(DocumentOp::Check { collection, key, expect: Expect::Present }))
}

/// The hash to store, of exactly one of a password and a hash.
async fn new_hash(
    hasher: &Hasher,
    password: Option<Secret>,
    hash: Option<Secret>,
    length_min: u32,
) -> Result<Option<Secret>, ApiError> {
    match (password, hash) {
        (None, None) => Ok(None),
        (Some(_), Some(_)) => {
            Err(ApiError::invalid("password_hash", "cannot stand beside password"))
        }
        (None, Some(hash)) => {
            password::check_hash(hash.expose())
                .map_err(|message| ApiError::invalid("password_hash", message))?;
            Ok(Some(hash))
        }
        (Some(password), None) => {
            password::check_password(password.expose(), length_min)
                .map_err(|message| ApiError::invalid("password", message))?;
            hasher.hash(password).await.map(Some)
        }
    }
}

/// Adds a user that is not there yet.
pub(super) async fn add_user(
    api: &Api,
    who: &Who,
    user: ApiUser,
    act: Act,
    ops: Vec<DocumentOp>,
) -> Answer<UserInfo> {
    let name = user.username.clone();
    let also = vec![change_user(user.clone(), Expect::Absent)];
    let committed = api.commit(who, Write { ops, also, ..Write::default() }, act).await;
    let committed = committed.map_err(|error| {
        if error.is_conflict() {
            ApiError::conflict(format!("user {name} exists, or its role is gone"))
        } else {
            error.into()
        }
    })?;
    let state = api.member()?.local.store.state();
    let made = ApiUser { modified: committed.revision, ..user };
    let stored = state.api_user(&name).filter(|stored| stored.modified >= made.modified);
    let user = info(stored.unwrap_or(&made));
    let meta = Meta::at(committed.revision).of(user.revision);
    Ok(Enveloped(user, meta))
}

/// List users
#[utoipa::path(
    get, path = "/api/v1/auth/users", tag = "auth",
    responses((status = 200, description = "All users", body = Envelope<UserList>)),
    security(("jwt" = ["users:read"])),
)]
pub async fn list_users(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<UserList> {
    let state = api.read(level).await?;
    let users: Vec<_> = state.api_users().map(info).collect();
    Ok(Enveloped(UserList { count: users.len(), users }, Meta::at(state.applied())))
}

/// Show a user
#[utoipa::path(
    get, path = "/api/v1/auth/users/{id}", tag = "auth",
    params(("id" = String, Path, description = "Login name")),
    responses(
        (status = 200, description = "The user", body = Envelope<UserInfo>),
        (status = 404, description = "No such user", body = ErrorBody),
    ),
    security(("jwt" = ["users:read"])),
)]
pub async fn show_user(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<UserInfo> {
    let state = api.read(level).await?;
    let user = state.api_user(&id).ok_or_else(|| not_found(&id))?;
    Ok(Enveloped(info(user), Meta::at(state.applied()).of(user.modified)))
}

/// Add a user
///
/// Its role may not allow more than the caller may do.
#[utoipa::path(
    post, path = "/api/v1/auth/users", tag = "auth",
    request_body = UserCreate,
    responses(
        (status = 201, description = "The new user", body = Envelope<UserInfo>),
        (status = 409, description = "The name is taken", body = ErrorBody),
        (status = 422, description = "The body was refused", body = ErrorBody),
    ),
    security(("jwt" = ["users:write"])),
)]
pub async fn create_user(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<UserCreate>,
) -> Result<(StatusCode, Enveloped<UserInfo>), ApiError> {
    check_name("username", &request.username)?;
    let state = api.read(ReadLevel::Linearizable).await?;
    let role = request.role.as_deref().unwrap_or(ApiRole::VIEWER);
    let ops = role_to_give(&state, role, &caller)?.into_iter().collect();
    let length_min = records::settings(&state).0.password_min_length;
    let hash = new_hash(&api.hasher, request.password, request.password_hash, length_min).await?;
    let hash = hash.ok_or_else(|| ApiError::invalid("password", "is missing"))?;
    let user = ApiUser::new(request.username, hash, ApiRole::new(role));
    let act = Act::new("user.create", format!("user/{}", user.username));
    let act = act.after(user_json(&user));
    Ok((StatusCode::CREATED, add_user(&api, &(&caller).into(), user, act, ops).await?))
}

/// Change a user
///
/// A new password, or a second factor taken away, ends all tokens of the user; another role or
/// `enabled` holds at once.
#[utoipa::path(
    put, path = "/api/v1/auth/users/{id}", tag = "auth",
    params(("id" = String, Path, description = "Login name")),
    request_body = UserUpdate,
    responses(
        (status = 200, description = "The user now", body = Envelope<UserInfo>),
        (status = 404, description = "No such user", body = ErrorBody),
        (status = 412, description = "It has another version", body = ErrorBody),
        (status = 422, description = "The body was refused", body = ErrorBody),
    ),
    security(("jwt" = ["users:write"])),
)]
pub async fn update_user(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(request): Body<UserUpdate>,
) -> Answer<UserInfo> {
    change_account(&caller, &api, &id, request, None).await
}

/// Changes a user. Of its logins, only the one with these refresh tokens outlives a new password.
pub(crate) async fn change_account(
    caller: &Caller,
    api: &Api,
    id: &str,
    request: UserUpdate,
    goes_on: Option<&str>,
) -> Answer<UserInfo> {
    if request.username.as_ref().is_some_and(|name| name != id) {
        return Err(ApiError::invalid("username", "a user keeps its name"));
    }
    if request.totp_enabled == Some(true) {
        let message = "only the user can switch its second factor on";
        return Err(ApiError::invalid("totp_enabled", message));
    }
    let state = api.read(ReadLevel::Linearizable).await?;
    let length_min = records::settings(&state).0.password_min_length;
    state.api_user(id).ok_or_else(|| not_found(id))?;
    let hash = new_hash(&api.hasher, request.password, request.password_hash, length_min).await?;
    for attempt in 0..RACES_MAX {
        let state = api.read(ReadLevel::Linearizable).await?;
        let user = state.api_user(id).ok_or_else(|| not_found(id))?;
        let has = records::role_permissions(&state, user.role.as_str()).unwrap_or_default();
        within(caller, has, &format!("user {id}"))?;
        let mut ops = Vec::new();
        let mut changed = user.clone();
        if let Some(role) = request.role.as_deref().filter(|r| *r != user.role.as_str()) {
            ops.extend(role_to_give(&state, role, caller)?);
            changed.role = ApiRole::new(role);
        }
        changed.enabled = request.enabled.unwrap_or(user.enabled);
        if request.totp_enabled == Some(false) {
            changed.totp = None;
        }
        if let Some(hash) = &hash {
            changed.password_hash = hash.clone();
        }
        if changed.totp != user.totp || hash.is_some() || !changed.enabled {
            changed.generation = user.generation.saturating_add(1);
            let generation = changed.generation;
            ops.extend(records::end_other_families(&state, id, goes_on, generation));
        }
        let expect = Expect::Revision(user.modified);
        let act = Act::new("user.update", format!("user/{id}"))
            .before(user_json(user))
            .after(user_json(&changed));
        let also = vec![change_user(changed.clone(), expect)];
        let write = Write { ops, also, attempt, ..Write::default() }.about(Subject::User);
        match api.commit(&caller.into(), write, act).await {
            Ok(committed) => {
                let revision = committed.revision;
                let changed = ApiUser { modified: revision, ..changed };
                return Ok(Enveloped(info(&changed), Meta::at(revision).of(revision)));
            }
            Err(error) if error.is_conflict() => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(ApiError::Overloaded { retry_after_s: 1 })
}

/// Remove a user
///
/// With its keys and tokens. The last administrator stays.
#[utoipa::path(
    delete, path = "/api/v1/auth/users/{id}", tag = "auth",
    params(("id" = String, Path, description = "Login name")),
    responses(
        (status = 200, description = "Removed", body = Envelope<Deleted>),
        (status = 404, description = "No such user", body = ErrorBody),
        (status = 412, description = "It has another version", body = ErrorBody),
    ),
    security(("jwt" = ["users:write"])),
)]
pub async fn delete_user(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> Answer<Deleted> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let user = state.api_user(&id);
    // A repetition finds nobody, and the log remembers what it was told.
    if user.is_none() && caller.idempotency_key.is_none() {
        return Err(not_found(&id));
    }
    let mut ops = Vec::new();
    let mut act = Act::new("user.delete", format!("user/{id}"));
    if let Some(user) = user {
        let has = records::role_permissions(&state, user.role.as_str()).unwrap_or_default();
        within(&caller, has, &format!("user {id}"))?;
        act = act.before(user_json(user));
        ops = records::end_families(&state, &id);
        let keys = records::keys_of(&state, &id).into_iter();
        ops.extend(keys.map(|key| records::delete(Collection::ApiKey, key, Expect::Any)));
        ops.truncate(REMOVALS_MAX);
    }
    let command =
        Command::ChangeApiUser { username: id.clone(), user: None, expect: Expect::Present };
    let write = Write { ops, also: vec![command], ..Write::default() }.about(Subject::User);
    match api.commit(&(&caller).into(), write, act).await {
        Ok(committed) => Ok(Enveloped(Deleted { id }, Meta::at(committed.revision))),
        Err(WriteError::Refused(Refusal::UnknownApiUser)) => Err(not_found(&id)),
        Err(error) => Err(error.into()),
    }
}

pub(crate) fn routes() -> Routes {
    routes![list_users, create_user, show_user, update_user, delete_user]
}
