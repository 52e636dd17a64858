//! API keys.

use super::records::{self, KeyDoc, sha256};
use super::roles;
use crate::http::extract::{ApiResult, Body, Enveloped, LoginCaller, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use api::types::{
    ApiKeyCreated, ApiKeyInfo, ApiKeyList, ApiKeyRequest, Deleted, Envelope, ErrorBody,
};
use api::{API_KEY_ID_DIGITS, API_KEY_PREFIX, ApiError, PermissionSet, ReadLevel};
use axum::extract::State;
use axum::http::StatusCode;
use management::audit::{AuditEvent, Write};
use management::auth::caller::{Caller, Meta};
use management::auth::external::{KEY_DAYS_MAX, key_expiry};
use management::cluster::version::Subject;
use management::service::Api;
use model::{Collection, Secret};
use raft_store::Expect;
use serde_json::json;
use std::sync::Arc;

/// Maximum number of API keys per user.
const KEYS_PER_USER_MAX: usize = 64;
/// Maximum length of a key's name.
const NAME_CHARS_MAX: usize = 64;

/// Returns the expiry of a user's new key.
fn expiry(
    state: &raft_store::State,
    owner: &str,
    wanted: Option<u64>,
    now_s: u64,
) -> Result<Option<u64>, ApiError> {
    let expires_at = key_expiry(state, owner, now_s, wanted);
    if wanted.is_some() && expires_at != wanted {
        let why = format!(
            "must be within {KEY_DAYS_MAX} days for a user of RADIUS or an identity provider; a local user can have a lasting key"
        );
        return Err(ApiError::invalid("expires_at", why));
    }
    Ok(expires_at)
}

fn not_found(id: &str) -> ApiError {
    ApiError::not_found(format!("API key {id}"))
}

/// List API keys
///
/// Returns the keys of all users, without their secrets.
#[utoipa::path(
    get, path = "/api/v1/auth/api-keys", tag = "auth",
    responses((status = 200, description = "All keys", body = Envelope<ApiKeyList>)),
    security(("jwt" = ["users:read"])),
)]
pub async fn list_api_keys(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<ApiKeyList> {
    let state = api.read(level).await?;
    let used = api.member()?.resource_history().keys_used.clone();
    let all = state.documents(Collection::ApiKey).filter_map(|(id, document)| {
        let key: KeyDoc = records::read(document)?;
        Some(ApiKeyInfo {
            id: id.to_owned(),
            expires_at: key.expiry(&state),
            permissions: key.scope().map(PermissionSet::original),
            more_permissions: key.scope().unwrap_or_default().newer(),
            name: key.name,
            prefix: key.prefix,
            owner: key.owner,
            created_at: key.created_at_s,
            last_used_at: used.get(id).and_then(|usage| usage.accepted_at),
            revision: document.modified,
        })
    });
    let api_keys: Vec<_> = all.collect();
    Ok(Enveloped(ApiKeyList { count: api_keys.len(), api_keys }, Meta::at(state.applied())))
}

/// Create an API key
///
/// The key appears only in this response; only its digest is stored. It belongs to the caller, and has only the listed
/// permissions, and never more than its owner.
#[utoipa::path(
    post, path = "/api/v1/auth/api-keys", tag = "auth",
    request_body = ApiKeyRequest,
    responses(
        (status = 201, description = "The key", body = Envelope<ApiKeyCreated>),
        (status = 422, description = "The body is invalid", body = ErrorBody),
    ),
    security(("jwt" = ["users:write"])),
)]
pub async fn create_api_key(
    LoginCaller(caller): LoginCaller,
    State(api): State<Arc<Api>>,
    Body(request): Body<ApiKeyRequest>,
) -> Result<(StatusCode, Enveloped<ApiKeyCreated>), ApiError> {
    let ApiKeyRequest { name, permissions, expires_at } = request;
    let permissions = roles::permissions(&permissions)?;
    let has_valid_length = (1..=NAME_CHARS_MAX).contains(&name.chars().count());
    if !has_valid_length {
        return Err(ApiError::invalid("name", format!("must be 1 to {NAME_CHARS_MAX} characters")));
    }
    if name.chars().any(char::is_control) {
        return Err(ApiError::invalid("name", "must not contain control characters"));
    }
    let now_s = api.now().as_secs();
    if expires_at.is_some_and(|expires| expires <= now_s) {
        return Err(ApiError::invalid("expires_at", "is in the past"));
    }
    if !permissions.is_subset(caller.permissions) {
        return Err(ApiError::denied("A key cannot have permissions that you lack"));
    }
    let state = api.read(ReadLevel::Linearizable).await?;
    let expires_at = expiry(&state, &caller.username, expires_at, now_s)?;
    if records::keys_of(&state, &caller.username).len() >= KEYS_PER_USER_MAX {
        return Err(ApiError::conflict(format!("you already have {KEYS_PER_USER_MAX} keys")));
    }
    let id = hex::encode(api.secret_for(&caller, "api-key-id")?);
    let id = id.chars().take(API_KEY_ID_DIGITS).collect::<String>();
    let secret = hex::encode(api.secret_for(&caller, "api-key")?);
    let key = format!("{API_KEY_PREFIX}{id}{secret}");
    let prefix = format!("{API_KEY_PREFIX}{id}");
    let document = KeyDoc {
        name: name.clone(),
        owner: caller.username.clone(),
        prefix: prefix.clone(),
        digest: sha256(&key),
        permissions: Some(permissions.names()),
        created_at_s: now_s,
        expires_at_s: expires_at,
    };
    let op = records::put(Collection::ApiKey, &id, &document, Expect::Absent);
    let audit = AuditEvent::new("api_key.create", format!("api_key/{id}")).after(json!({
        "name": name, "permissions": document.permissions, "expires_at": expires_at,
    }));
    let committed = api.commit(&(&caller).into(), vec![op], audit).await?;
    let created = ApiKeyCreated {
        id,
        name,
        key: Secret::new(key),
        prefix,
        permissions: Some(permissions.original()),
        more_permissions: permissions.newer(),
        expires_at,
    };
    Ok((StatusCode::CREATED, Enveloped(created, Meta::at(committed.revision))))
}

/// Revoke an API key
#[utoipa::path(
    delete, path = "/api/v1/auth/api-keys/{id}", tag = "auth",
    params(("id" = String, Path, description = "ID of the key")),
    responses(
        (status = 200, description = "Revoked", body = Envelope<Deleted>),
        (status = 404, description = "No such key", body = ErrorBody),
        (status = 412, description = "The version does not match `If-Match`", body = ErrorBody),
    ),
    security(("jwt" = ["users:write"])),
)]
pub async fn delete_api_key(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<Deleted> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let stored = state.document(Collection::ApiKey, &id);
    // A retry finds no key, but the state machine has the original result.
    if stored.is_none() && caller.idempotency_key.is_none() {
        return Err(not_found(&id));
    }
    let mut audit = AuditEvent::new("api_key.delete", format!("api_key/{id}"));
    if let Some(key) = stored.and_then(records::read::<KeyDoc>) {
        let before =
            json!({ "name": key.name, "owner": key.owner, "permissions": key.permissions });
        audit = audit.before(before);
    }
    let op = records::delete(Collection::ApiKey, &id, Expect::Present);
    let write = Write::from(vec![op]).about(Subject::document(Collection::ApiKey, &id));
    match api.commit(&(&caller).into(), write, audit).await {
        Ok(committed) => Ok(Enveloped(Deleted { id }, Meta::at(committed.revision))),
        Err(error) if error.is_unknown() => Err(not_found(&id)),
        Err(error) => Err(error.into()),
    }
}

pub(crate) fn routes() -> Routes {
    routes![list_api_keys, create_api_key, delete_api_key]
}
