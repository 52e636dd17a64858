//! API users.

use super::{ATTEMPTS_MAX, check_name, records};
use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use api::types::{Deleted, Envelope, ErrorBody, UserCreate, UserInfo, UserList, UserUpdate};
use api::{ApiError, Permission, PermissionSet, ReadLevel};
use axum::extract::State;
use axum::http::StatusCode;
use context::settings::running;
use management::audit::{Actor, AuditEvent, Write, WriteError};
use management::auth::caller::{Caller, Meta};
use management::auth::external::{Authority, is_challenged, is_local_admin};
use management::auth::password::{self, Hasher};
use management::cluster::version::Subject;
use management::service::Api;
use model::{ApiRole, ApiUser, Collection, Secret};
use raft_store::{Command, DocumentOp, Expect, Refusal};
use serde_json::{Value, json};
use std::sync::Arc;

/// Maximum number of tokens and keys that are deleted together with a user.
const REMOVALS_MAX: usize = 200;

pub(super) fn info(user: &ApiUser) -> UserInfo {
    UserInfo {
        id: user.username.clone(),
        username: user.username.clone(),
        role: user.role.clone(),
        role_id: user.role.to_string(),
        enabled: user.enabled,
        totp_enabled: user.has_totp(),
        radius_challenge: is_challenged(user),
        auth_provider: Authority::of(user).name().to_owned(),
        created_at: if user.created_at.0 > 0 { Some(user.created_at.as_secs()) } else { None },
        revision: user.modified,
    }
}

/// Returns a user's snapshot for the audit log.
pub(super) fn user_json(user: &ApiUser) -> Value {
    json!({ "role": user.role, "enabled": user.enabled, "totp_enabled": user.has_totp() })
}

/// Returns the command that stores `user` if the precondition holds.
pub(super) fn change_user(user: ApiUser, expect: Expect) -> Command {
    let username = user.username.clone();
    Command::ChangeApiUser { username, user: Some(Box::new(user)), expect }
}

/// Returns a new user. Its generation differs from those of a removed user with that name, whose tokens must stay invalid.
pub(super) fn new_user(api: &Api, name: String, password_hash: Secret, role: ApiRole) -> ApiUser {
    ApiUser { generation: api.now().0, ..ApiUser::new(name, password_hash, role) }
}

/// Returns whether a user exists, is enabled and has a permission.
pub(crate) fn has_permission(
    state: &raft_store::State,
    username: &str,
    permission: Permission,
) -> bool {
    records::enabled_user(state, username)
        .is_some_and(|user| records::identity(state, user).permissions.contains(permission))
}

pub(super) fn not_found(id: &str) -> ApiError {
    ApiError::not_found(format!("user {id}"))
}

/// Returns the permissions needed to assign a role or to manage its users. Those that a built-in role gained after release
/// 0.2.0 do not count, or an upgrade would lock out the roles and keys that manage users.
fn permissions_to_manage(state: &raft_store::State, role: &str) -> Option<PermissionSet> {
    match records::built_in(state, role) {
        Some(built_in) => Some(built_in.permissions.original()),
        None => records::role_permissions(state, role),
    }
}

/// Rejects access to a user or role with permissions that the caller lacks. Otherwise, changing an administrator's
/// password would escalate privileges.
fn check_no_escalation(
    caller: &Caller,
    permissions: PermissionSet,
    what: &str,
) -> Result<(), ApiError> {
    if permissions.is_subset(caller.permissions) {
        return Ok(());
    }
    Err(ApiError::denied(format!("{what} has permissions that you lack")))
}

/// Refuses to take away the only administrator who can log in while the RADIUS servers are down.
fn check_not_last_local_admin(state: &raft_store::State, name: &str) -> Result<(), ApiError> {
    let admins =
        state.api_users().filter(|user| is_local_admin(user)).map(|user| user.username.as_str());
    if running(state).config.operator_login.is_enabled() && admins.eq([name]) {
        return Err(ApiError::conflict(
            "the last local administrator stays while operator_login is configured; add another first",
        ));
    }
    Ok(())
}

/// Checks that the caller may assign `role`; returns the precondition that a custom role still exists.
fn check_assignable(
    state: &raft_store::State,
    role: &str,
    caller: &Caller,
) -> Result<Option<DocumentOp>, ApiError> {
    let permissions = permissions_to_manage(state, role)
        .ok_or_else(|| ApiError::invalid("role", format!("there is no role {role:?}")))?;
    check_no_escalation(caller, permissions, &format!("role {role}"))?;
    if records::built_in(state, role).is_some() {
        return Ok(None);
    }
    // A concurrent request may delete the role before this write is applied.
    let key = role.to_owned();
    Ok(Some(DocumentOp::Check { collection: Collection::Role, key, expect: Expect::Present }))
}

/// Returns the hash to store, given either a password or an imported hash.
async fn new_hash(
    hasher: &Hasher,
    password: Option<Secret>,
    hash: Option<Secret>,
    length_min: u32,
) -> Result<Option<Secret>, ApiError> {
    match (password, hash) {
        (None, None) => Ok(None),
        (Some(_), Some(_)) => {
            Err(ApiError::invalid("password_hash", "cannot be combined with password"))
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

/// Creates a user.
pub(super) async fn add_user(
    api: &Api,
    actor: &Actor,
    user: ApiUser,
    audit: AuditEvent,
    ops: Vec<DocumentOp>,
) -> ApiResult<UserInfo> {
    let name = user.username.clone();
    let also = vec![change_user(user.clone(), Expect::Absent)];
    let committed = api.commit(actor, Write { ops, also, ..Write::default() }, audit).await;
    let committed = committed.map_err(|error| {
        if error.is_conflict() {
            ApiError::conflict(format!("user {name} exists, or its role was deleted"))
        } else {
            error.into()
        }
    })?;
    let state = api.member()?.context.store.state();
    let created = ApiUser { modified: committed.revision, ..user };
    // This node may not have applied the entry yet. The response is then built from the request.
    let stored = state.api_user(&name).filter(|stored| stored.modified >= created.modified);
    let user = info(stored.unwrap_or(&created));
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
) -> ApiResult<UserList> {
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
) -> ApiResult<UserInfo> {
    let state = api.read(level).await?;
    let user = state.api_user(&id).ok_or_else(|| not_found(&id))?;
    Ok(Enveloped(info(user), Meta::at(state.applied()).of(user.modified)))
}

/// Create a user
///
/// The user's role cannot have permissions that the caller lacks.
#[utoipa::path(
    post, path = "/api/v1/auth/users", tag = "auth",
    request_body = UserCreate,
    responses(
        (status = 201, description = "The new user", body = Envelope<UserInfo>),
        (status = 409, description = "The name is taken", body = ErrorBody),
        (status = 422, description = "The body is invalid", body = ErrorBody),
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
    let mut ops = Vec::new();
    if let Some(role_exists) = check_assignable(&state, role, &caller)? {
        ops.push(role_exists);
    }
    let length_min = records::settings(&state).0.password_min_length;
    let hash = new_hash(&api.hasher, request.password, request.password_hash, length_min).await?;
    let hash = hash.ok_or_else(|| ApiError::invalid("password", "is missing"))?;
    let user = new_user(&api, request.username, hash, ApiRole::new(role));
    let audit = AuditEvent::new("user.create", format!("user/{}", user.username));
    let audit = audit.after(user_json(&user));
    Ok((StatusCode::CREATED, add_user(&api, &(&caller).into(), user, audit, ops).await?))
}

/// Update a user
///
/// Changing the password or disabling 2FA revokes all of the user's tokens. Changes of the role or of `enabled` take
/// effect immediately.
#[utoipa::path(
    put, path = "/api/v1/auth/users/{id}", tag = "auth",
    params(("id" = String, Path, description = "Login name")),
    request_body = UserUpdate,
    responses(
        (status = 200, description = "The updated user", body = Envelope<UserInfo>),
        (status = 404, description = "No such user", body = ErrorBody),
        (status = 412, description = "The version does not match `If-Match`", body = ErrorBody),
        (status = 422, description = "The body is invalid", body = ErrorBody),
    ),
    security(("jwt" = ["users:write"])),
)]
pub async fn update_user(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(request): Body<UserUpdate>,
) -> ApiResult<UserInfo> {
    change_account(&caller, &api, &id, request, None).await
}

/// Updates a user. Only the login with the token family `kept_family` survives a password change.
pub(crate) async fn change_account(
    caller: &Caller,
    api: &Api,
    id: &str,
    request: UserUpdate,
    kept_family: Option<&str>,
) -> ApiResult<UserInfo> {
    if request.username.as_ref().is_some_and(|name| name != id) {
        return Err(ApiError::invalid("username", "a user cannot be renamed"));
    }
    if request.totp_enabled == Some(true) {
        let message = "users can enable 2FA only for themselves";
        return Err(ApiError::invalid("totp_enabled", message));
    }
    let state = api.read(ReadLevel::Linearizable).await?;
    let length_min = records::settings(&state).0.password_min_length;
    if state.api_user(id).is_none() {
        return Err(not_found(id));
    }
    let hash = new_hash(&api.hasher, request.password, request.password_hash, length_min).await?;
    for attempt in 0..ATTEMPTS_MAX {
        let state = api.read(ReadLevel::Linearizable).await?;
        let user = state.api_user(id).ok_or_else(|| not_found(id))?;
        let granted = permissions_to_manage(&state, user.role.as_str()).unwrap_or_default();
        check_no_escalation(caller, granted, &format!("user {id}"))?;
        let mut ops = Vec::new();
        let mut changed = user.clone();
        if let Some(role) = request.role.as_deref()
            && role != user.role.as_str()
        {
            if let Some(role_exists) = check_assignable(&state, role, caller)? {
                ops.push(role_exists);
            }
            changed.role = ApiRole::new(role);
        }
        changed.enabled = request.enabled.unwrap_or(user.enabled);
        if request.totp_enabled == Some(false) {
            changed.totp = None;
        }
        if let Some(hash) = &hash {
            if Authority::of(user) == Authority::Radius {
                let message = "this user logs in by RADIUS; change the password at that server";
                return Err(ApiError::invalid("password", message));
            }
            changed.password_hash = hash.clone();
        }
        if !is_local_admin(&changed) {
            check_not_last_local_admin(&state, id)?;
        }
        let credentials_changed = changed.totp != user.totp || hash.is_some();
        if credentials_changed || !changed.enabled {
            // A new generation invalidates the user's access tokens and tickets.
            changed.generation = user.generation.saturating_add(1);
            let generation = changed.generation;
            ops.extend(records::end_other_families(&state, id, kept_family, generation));
        }
        let expect = Expect::Revision(user.modified);
        let audit = AuditEvent::new("user.update", format!("user/{id}"))
            .before(user_json(user))
            .after(user_json(&changed));
        let also = vec![change_user(changed.clone(), expect)];
        let write = Write { ops, also, attempt, ..Write::default() }.about(Subject::User);
        match api.commit(&caller.into(), write, audit).await {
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

/// Delete a user
///
/// Also deletes the user's API keys and tokens. The last administrator cannot be deleted.
#[utoipa::path(
    delete, path = "/api/v1/auth/users/{id}", tag = "auth",
    params(("id" = String, Path, description = "Login name")),
    responses(
        (status = 200, description = "Removed", body = Envelope<Deleted>),
        (status = 404, description = "No such user", body = ErrorBody),
        (status = 412, description = "The version does not match `If-Match`", body = ErrorBody),
    ),
    security(("jwt" = ["users:write"])),
)]
pub async fn delete_user(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<Deleted> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let user = state.api_user(&id);
    // A retry finds no user, but the state machine has the original result.
    if user.is_none() && caller.idempotency_key.is_none() {
        return Err(not_found(&id));
    }
    let mut ops = Vec::new();
    let mut audit = AuditEvent::new("user.delete", format!("user/{id}"));
    if let Some(user) = user {
        let granted = permissions_to_manage(&state, user.role.as_str()).unwrap_or_default();
        check_no_escalation(&caller, granted, &format!("user {id}"))?;
        check_not_last_local_admin(&state, &id)?;
        audit = audit.before(user_json(user));
        ops = records::end_families(&state, &id);
        let keys = records::keys_of(&state, &id).into_iter();
        ops.extend(keys.map(|key| records::delete(Collection::ApiKey, key, Expect::Any)));
        ops.truncate(REMOVALS_MAX);
    }
    let command =
        Command::ChangeApiUser { username: id.clone(), user: None, expect: Expect::Present };
    let write = Write { ops, also: vec![command], ..Write::default() }.about(Subject::User);
    match api.commit(&(&caller).into(), write, audit).await {
        Ok(committed) => Ok(Enveloped(Deleted { id }, Meta::at(committed.revision))),
        Err(WriteError::Refused(Refusal::UnknownApiUser)) => Err(not_found(&id)),
        Err(error) => Err(error.into()),
    }
}

pub(crate) fn routes() -> Routes {
    routes![list_users, create_user, show_user, update_user, delete_user]
}
