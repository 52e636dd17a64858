//! Users, roles, API keys and the audit log.

use super::interfaces::MessageError;
use super::{AifwError, AifwResult, Bare, Created, Data, Done, Json, bad_request, read, time};
use crate::http::extract::{Body, Enveloped, LoginCaller, NoQuery, PathArg, TokenOf};
use crate::http::router::App;
use crate::http::routes::{delete, get, post, put};
use crate::operations::auth::{audit, keys, roles, users};
use api::types::{
    ApiKeyRequest, AuditEntry, AuditQuery, PermissionInfo, RoleCreate, RoleInfo, RoleUpdate,
    UserCreate, UserInfo, UserUpdate,
};
use api::{ApiError, PermissionSet, builtin_role};
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use management::auth::caller::Caller;
use management::service::Api;
use model::{ApiRole, Secret};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Maximum number of audit records in one response, as in AiFw.
const AUDIT_MAX: u32 = 200;

#[derive(Serialize)]
pub(super) struct User {
    id: String,
    username: String,
    totp_enabled: bool,
    auth_provider: String,
    role: ApiRole,
    role_id: String,
    enabled: bool,
    created_at: String,
}

impl From<UserInfo> for User {
    fn from(user: UserInfo) -> Self {
        Self {
            id: user.id,
            username: user.username,
            totp_enabled: user.totp_enabled,
            auth_provider: user.auth_provider,
            role: user.role,
            role_id: user.role_id,
            enabled: user.enabled,
            created_at: user.created_at.map(time).unwrap_or_default(),
        }
    }
}

#[derive(Deserialize)]
struct NewUser {
    username: String,
    password: Secret,
    role: Option<String>,
}

#[derive(Deserialize)]
struct ChangedUser {
    username: Option<String>,
    password: Option<Secret>,
    role: Option<String>,
    enabled: Option<bool>,
}

async fn list(api: State<Arc<Api>>) -> AifwResult<Data<Vec<User>>> {
    let Enveloped(list, _) = users::list_users(api, read(NoQuery {})).await?;
    Ok(Data(list.users.into_iter().map(Into::into).collect()))
}

async fn show(api: State<Arc<Api>>, id: PathArg<String>) -> AifwResult<Data<User>> {
    let Enveloped(user, _) = users::show_user(api, id, read(NoQuery {})).await?;
    Ok(Data(user.into()))
}

async fn add(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(NewUser { username, password, role }): Json<NewUser>,
) -> Result<Created<User>, MessageError> {
    let request = UserCreate { username, password: Some(password), password_hash: None, role };
    let (_, Enveloped(user, _)) = users::create_user(caller, api, Body(request)).await?;
    Ok(Created(user.into()))
}

/// Updates a user. Users who change their own password stay logged in.
async fn change(
    caller: Caller,
    TokenOf(claims): TokenOf,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Json(ChangedUser { username, password, role, enabled }): Json<ChangedUser>,
) -> Result<Data<User>, MessageError> {
    let request = UserUpdate { username, password, role, enabled, ..UserUpdate::default() };
    let own_login = match claims {
        Some(claims) if caller.username == id => claims.fam,
        Some(_) | None => None,
    };
    let changed = users::change_account(&caller, &api, &id, request, own_login.as_deref());
    let Enveloped(user, _) = changed.await?;
    Ok(Data(user.into()))
}

async fn remove(caller: Caller, api: State<Arc<Api>>, id: PathArg<String>) -> AifwResult<Done> {
    if caller.username == id.0 {
        return Err(bad_request("You cannot delete your own account"));
    }
    let Enveloped(deleted, _) = users::delete_user(caller, api, id).await?;
    Ok(Done(format!("User {} deleted", deleted.id)))
}

#[derive(Serialize)]
struct Entry {
    id: String,
    user_id: String,
    actor_id: String,
    action: String,
    details: String,
    ip_addr: Option<String>,
    created_at: String,
}

impl From<AuditEntry> for Entry {
    fn from(entry: AuditEntry) -> Self {
        Self {
            id: entry.id,
            user_id: entry.user_id,
            actor_id: entry.actor_id,
            action: entry.action,
            details: entry.details,
            ip_addr: entry.ip_addr,
            created_at: time(entry.created_at),
        }
    }
}

async fn audit_log(api: State<Arc<Api>>) -> AifwResult<Data<Vec<Entry>>> {
    let query = AuditQuery { limit: Some(AUDIT_MAX), ..AuditQuery::default() };
    let Enveloped(page, _) = audit::list_audit(api, read(query)).await?;
    Ok(Data(page.audit.into_iter().map(Into::into).collect()))
}

#[derive(Serialize)]
struct Permissions {
    permissions: Vec<PermissionInfo>,
}

async fn list_permissions() -> Bare<Permissions> {
    let Enveloped(list, _) = roles::list_permissions(read(NoQuery {})).await;
    Bare(Permissions { permissions: list.permissions })
}

#[derive(Serialize)]
struct Role {
    id: String,
    name: String,
    permissions: PermissionSet,
    permission_bits: u64,
    builtin: bool,
    description: String,
    /// Not stored; always empty.
    created_at: &'static str,
}

impl From<RoleInfo> for Role {
    fn from(role: RoleInfo) -> Self {
        Self {
            id: role.id,
            name: role.name,
            permissions: role.permissions,
            permission_bits: role.permissions.bits(),
            builtin: role.builtin,
            description: role.description,
            created_at: "",
        }
    }
}

#[derive(Serialize)]
struct Roles {
    roles: Vec<Role>,
}

#[derive(Serialize)]
struct CreatedRole {
    id: String,
    name: String,
    permissions: PermissionSet,
    builtin: bool,
}

#[derive(Deserialize)]
struct NewRole {
    name: String,
    permissions: Vec<String>,
    description: Option<String>,
}

#[derive(Deserialize)]
struct ChangedRole {
    name: Option<String>,
    permissions: Option<Vec<String>>,
    description: Option<String>,
}

async fn list_roles(api: State<Arc<Api>>) -> AifwResult<Bare<Roles>> {
    let Enveloped(list, _) = roles::list_roles(api, read(NoQuery {})).await?;
    Ok(Bare(Roles { roles: list.roles.into_iter().map(Into::into).collect() }))
}

async fn add_role(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(NewRole { name, permissions, description }): Json<NewRole>,
) -> AifwResult<(StatusCode, Bare<CreatedRole>)> {
    let description = description.unwrap_or_default();
    let request = RoleCreate { name: name.trim().to_owned(), permissions, description };
    let (status, Enveloped(role, _)) = roles::create_role(caller, api, Body(request)).await?;
    let RoleInfo { id, name, permissions, builtin, .. } = role;
    Ok((status, Bare(CreatedRole { id, name, permissions, builtin })))
}

/// Converts the error of a role change. AiFw returns 403 for built-in roles.
fn role_error(id: &str, error: ApiError) -> AifwError {
    let error = AifwError::from(error);
    let status = if builtin_role(id).is_some() { StatusCode::FORBIDDEN } else { error.status };
    AifwError { status, ..error }
}

async fn change_role(
    caller: Caller,
    api: State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Json(ChangedRole { name, permissions, description }): Json<ChangedRole>,
) -> Result<Done, MessageError> {
    let name = name.map(|name| name.trim().to_owned());
    let request = RoleUpdate { name, permissions, description };
    let done = roles::update_role(caller, api, PathArg(id.clone()), Body(request)).await;
    done.map_err(|error| role_error(&id, error))?;
    Ok(Done(format!("Role {id} updated")))
}

async fn remove_role(
    caller: Caller,
    api: State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> Result<Done, MessageError> {
    let done = roles::delete_role(caller, api, PathArg(id.clone())).await;
    done.map_err(|error| role_error(&id, error))?;
    Ok(Done(format!("Role {id} deleted")))
}

#[derive(Deserialize)]
struct NewKey {
    name: String,
}

/// A new API key. This is the only response that contains its secret.
#[derive(Serialize)]
struct Key {
    id: String,
    name: String,
    key: Secret,
    prefix: String,
}

async fn add_key(
    caller: LoginCaller,
    api: State<Arc<Api>>,
    Json(NewKey { name }): Json<NewKey>,
) -> AifwResult<(StatusCode, Bare<Key>)> {
    // AiFw's request has no permissions, so its key may only read.
    let readable = caller.0.permissions.iter().filter(|permission| permission.is_read());
    let permissions = readable.map(|permission| permission.as_str().to_owned()).collect();
    let request = ApiKeyRequest { name, permissions, expires_at: None };
    let (status, Enveloped(created, _)) = keys::create_api_key(caller, api, Body(request)).await?;
    let key = Key { id: created.id, name: created.name, key: created.key, prefix: created.prefix };
    Ok((status, Bare(key)))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/auth/users", get(list).merge(post(add)))
        .route("/api/v1/auth/users/{id}", get(show).merge(put(change)).merge(delete(remove)))
        .route("/api/v1/auth/audit", get(audit_log))
        .route("/api/v1/auth/permissions", get(list_permissions))
        .route("/api/v1/auth/roles", get(list_roles).merge(post(add_role)))
        .route("/api/v1/auth/roles/{id}", put(change_role).merge(delete(remove_role)))
        .route("/api/v1/auth/api-keys", post(add_key))
}
