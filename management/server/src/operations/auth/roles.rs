//! API roles.

use super::records::{self, RoleDoc};
use super::{ATTEMPTS_MAX, check_name};
use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use api::types::{
    Deleted, Envelope, ErrorBody, PermissionInfo, PermissionList, RoleCreate, RoleInfo, RoleList,
    RoleUpdate,
};
use api::{
    ApiError, Permission, PermissionSet, ReadLevel, builtin_role, builtin_roles, support_role,
};
use axum::extract::State;
use axum::http::StatusCode;
use context::settings::running;
use management::audit::{AuditEvent, Write};
use management::auth::caller::{Caller, Meta};
use management::cluster::version::Subject;
use management::service::Api;
use model::{Collection, Revision};
use raft_store::{DocumentOp, Expect};
use serde_json::{Value, json};
use std::sync::Arc;

/// Maximum length of a description.
const DESCRIPTION_CHARS_MAX: usize = 256;

/// Parses the `permissions` field of a request.
pub(super) fn permissions(names: &[String]) -> Result<PermissionSet, ApiError> {
    PermissionSet::parse(names)
        .map_err(|(at, e)| ApiError::invalid(format!("permissions[{at}]"), e.to_string()))
}

fn info(name: &str, role: &RoleDoc, revision: Revision) -> RoleInfo {
    RoleInfo {
        id: name.to_owned(),
        name: name.to_owned(),
        description: role.description.clone(),
        permissions: role.permissions().original(),
        more_permissions: role.permissions().newer(),
        customers_locked: false,
        builtin: false,
        revision,
    }
}

/// Returns the error for a role that is not stored. The support role exists without a document until it is overridden.
fn not_found(id: &str) -> ApiError {
    if id == support_role().name {
        return ApiError::conflict(format!(
            "role {id} is built in; create a role with this name to override it"
        ));
    }
    ApiError::not_found(format!("role {id}"))
}

/// Refuses the name of a built-in role that cannot be overridden.
fn check_not_built_in(id: &str) -> Result<(), ApiError> {
    match builtin_role(id) {
        None => Ok(()),
        Some(_) => Err(ApiError::conflict(format!("role {id} is built in"))),
    }
}

/// Checks the length of a role's description, and that the caller has all of its permissions.
fn check(
    caller: &Caller,
    permissions: PermissionSet,
    description: Option<&str>,
) -> Result<(), ApiError> {
    if description.is_some_and(|text| text.chars().count() > DESCRIPTION_CHARS_MAX) {
        let message = format!("must be at most {DESCRIPTION_CHARS_MAX} characters");
        return Err(ApiError::invalid("description", message));
    }
    if !permissions.is_subset(caller.permissions) {
        return Err(ApiError::denied("A role cannot have permissions that you lack"));
    }
    Ok(())
}

/// Returns whether the caller's role limits `subscribers:write` to disconnecting sessions and changing rates.
pub(super) fn customers_locked(state: &raft_store::State, caller: &Caller) -> bool {
    records::built_in(state, caller.role.as_str()).is_some_and(|role| role.customers_locked)
}

/// Refuses a change to customers, other than of their rates, if the caller's role does not allow it.
pub(crate) fn check_customer_change(api: &Api, caller: &Caller) -> Result<(), ApiError> {
    if !customers_locked(&api.member()?.context.store.state(), caller) {
        return Ok(());
    }
    Err(ApiError::denied(format!(
        "The role {} may only disconnect sessions and change rates. Other changes to customers need another role with {}",
        caller.role,
        Permission::SubscribersWrite
    )))
}

fn role_json(role: &RoleDoc) -> Value {
    json!({ "description": role.description, "permissions": role.permissions })
}

/// List permissions
#[utoipa::path(
    get, path = "/api/v1/auth/permissions", tag = "auth",
    responses((status = 200, description = "All permissions", body = Envelope<PermissionList>)),
    security(("jwt" = ["users:read"])),
)]
pub async fn list_permissions(_: Read<NoQuery>) -> Enveloped<PermissionList> {
    let info = |p: &Permission| PermissionInfo {
        key: p.as_str().to_owned(),
        category: p.category().to_owned(),
        action: p.action().to_owned(),
    };
    let permissions: Vec<_> = Permission::ALL.iter().map(info).collect();
    Enveloped(PermissionList { count: permissions.len(), permissions }, Meta::default())
}

/// List roles
#[utoipa::path(
    get, path = "/api/v1/auth/roles", tag = "auth",
    responses((status = 200, description = "All roles", body = Envelope<RoleList>)),
    security(("jwt" = ["users:read"])),
)]
pub async fn list_roles(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<RoleList> {
    let state = api.read(level).await?;
    let support = records::built_in(&state, support_role().name);
    let builtin = builtin_roles().into_iter().chain(support).map(|role| RoleInfo {
        id: role.name.to_owned(),
        name: role.name.to_owned(),
        description: role.description.to_owned(),
        permissions: role.permissions.original(),
        more_permissions: role.permissions.newer(),
        customers_locked: role.customers_locked,
        builtin: true,
        revision: Revision(0),
    });
    let custom = state.documents(Collection::Role).filter_map(|(name, document)| {
        Some(info(name, &records::read::<RoleDoc>(document)?, document.modified))
    });
    let roles: Vec<_> = builtin.chain(custom).collect();
    Ok(Enveloped(RoleList { count: roles.len(), roles }, Meta::at(state.applied())))
}

/// Create a role
///
/// The role cannot have permissions that the caller lacks.
#[utoipa::path(
    post, path = "/api/v1/auth/roles", tag = "auth",
    request_body = RoleCreate,
    responses(
        (status = 201, description = "The new role", body = Envelope<RoleInfo>),
        (status = 409, description = "The name is taken", body = ErrorBody),
        (status = 422, description = "The body is invalid", body = ErrorBody),
    ),
    security(("jwt" = ["users:write"])),
)]
pub async fn create_role(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<RoleCreate>,
) -> Result<(StatusCode, Enveloped<RoleInfo>), ApiError> {
    let permissions = permissions(&request.permissions)?;
    check_name("name", &request.name)?;
    check_not_built_in(&request.name)?;
    check(&caller, permissions, Some(&request.description))?;
    if request.name == support_role().name {
        // This replaces the permissions of the built-in role's users.
        check(&caller, support_role().permissions.original(), None)?;
    }
    let name = request.name;
    let role = RoleDoc { description: request.description, permissions: permissions.names() };
    let op = records::put(Collection::Role, &name, &role, Expect::Absent);
    let audit = AuditEvent::new("role.create", format!("role/{name}")).after(role_json(&role));
    let committed = api.commit(&(&caller).into(), vec![op], audit).await.map_err(|error| {
        if error.is_conflict() {
            ApiError::conflict(format!("role {name} exists"))
        } else {
            error.into()
        }
    })?;
    let revision = committed.revision;
    let meta = Meta::at(revision).of(revision);
    Ok((StatusCode::CREATED, Enveloped(info(&name, &role, revision), meta)))
}

/// Update a role
///
/// Takes effect immediately for all users with the role. Built-in roles cannot be changed.
#[utoipa::path(
    put, path = "/api/v1/auth/roles/{id}", tag = "auth",
    params(("id" = String, Path, description = "Name of the role")),
    request_body = RoleUpdate,
    responses(
        (status = 200, description = "The updated role", body = Envelope<RoleInfo>),
        (status = 404, description = "No such role", body = ErrorBody),
        (status = 409, description = "The role is built in", body = ErrorBody),
        (status = 412, description = "The version does not match `If-Match`", body = ErrorBody),
        (status = 422, description = "The body is invalid", body = ErrorBody),
    ),
    security(("jwt" = ["users:write"])),
)]
pub async fn update_role(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(request): Body<RoleUpdate>,
) -> ApiResult<RoleInfo> {
    let permissions = request.permissions.as_deref().map(permissions).transpose()?;
    if request.name.as_ref().is_some_and(|name| *name != id) {
        return Err(ApiError::invalid("name", "a role cannot be renamed"));
    }
    check_not_built_in(&id)?;
    let subject = Subject::document(Collection::Role, &id);
    for attempt in 0..ATTEMPTS_MAX {
        let state = api.read(ReadLevel::Linearizable).await?;
        let stored = state.document(Collection::Role, &id).ok_or_else(|| not_found(&id))?;
        let old: RoleDoc = records::read(stored).ok_or_else(|| not_found(&id))?;
        // Check the old permissions too: a caller must not revoke what it could not grant.
        check(&caller, old.permissions(), request.description.as_deref())?;
        check(&caller, permissions.unwrap_or_default(), None)?;
        let new = RoleDoc {
            description: request.description.clone().unwrap_or(old.description.clone()),
            permissions: permissions.map_or(old.permissions.clone(), PermissionSet::names),
        };
        let op = records::put(Collection::Role, &id, &new, Expect::Revision(stored.modified));
        let audit = AuditEvent::new("role.update", format!("role/{id}"))
            .before(role_json(&old))
            .after(role_json(&new));
        let write = Write::from(vec![op]).attempt(attempt).about(subject.clone());
        match api.commit(&(&caller).into(), write, audit).await {
            Ok(committed) => {
                let revision = committed.revision;
                let meta = Meta::at(revision).of(revision);
                return Ok(Enveloped(info(&id, &new, revision), meta));
            }
            Err(error) if error.is_conflict() => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(ApiError::Overloaded { retry_after_s: 1 })
}

/// Delete a role
#[utoipa::path(
    delete, path = "/api/v1/auth/roles/{id}", tag = "auth",
    params(("id" = String, Path, description = "Name of the role")),
    responses(
        (status = 200, description = "Removed", body = Envelope<Deleted>),
        (status = 404, description = "No such role", body = ErrorBody),
        (status = 409, description = "The role is built in, or a user or `operator_login` has it", body = ErrorBody),
        (status = 412, description = "The version does not match `If-Match`", body = ErrorBody),
    ),
    security(("jwt" = ["users:write"])),
)]
pub async fn delete_role(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<Deleted> {
    check_not_built_in(&id)?;
    let state = api.read(ReadLevel::Linearizable).await?;
    let stored = state.document(Collection::Role, &id);
    // A retry finds no role, but the state machine has the original result.
    if stored.is_none() && caller.idempotency_key.is_none() {
        return Err(not_found(&id));
    }
    if let Some(user) = state.api_users().find(|user| user.role.as_str() == id) {
        return Err(ApiError::conflict(format!("user {} has role {id}", user.username)));
    }
    if running(&state).config.operator_login.roles.iter().any(|rule| rule.role == id) {
        return Err(ApiError::conflict(format!("operator_login.roles gives role {id}")));
    }
    let mut audit = AuditEvent::new("role.delete", format!("role/{id}"));
    if let Some(role) = stored.and_then(records::read::<RoleDoc>) {
        check(&caller, role.permissions(), None)?;
        audit = audit.before(role_json(&role));
    }
    // The state machine checks the users again. The rules are checked by the configuration's version.
    let expect = context::settings::version(&state).map_or(Expect::Absent, Expect::Revision);
    let key = context::settings::RUNNING.to_owned();
    let same_rules = DocumentOp::Check { collection: Collection::Config, key, expect };
    let op = records::delete(Collection::Role, &id, Expect::Present);
    let write = Write::from(vec![op, same_rules]).about(Subject::document(Collection::Role, &id));
    match api.commit(&(&caller).into(), write, audit).await {
        Ok(committed) => Ok(Enveloped(Deleted { id }, Meta::at(committed.revision))),
        Err(error) if error.is_unknown() => Err(not_found(&id)),
        Err(error) => Err(error.into()),
    }
}

pub(crate) fn routes() -> Routes {
    routes![list_permissions, list_roles, create_role, update_role, delete_role]
}
