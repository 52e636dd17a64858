//! Login settings.

use super::ATTEMPTS_MAX;
use super::records::{self, SETTINGS};
use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, Read};
use crate::http::routes::{Routes, routes};
use api::types::{AuthSettings, AuthSettingsUpdate, Envelope, ErrorBody};
use api::{ApiError, ReadLevel, builtin_role};
use axum::extract::State;
use management::audit::{Actor, AuditEvent, Write};
use management::auth::caller::{Caller, Meta};
use management::auth::external::has_second_factor;
use management::cluster::version::Subject;
use management::service::Api;
use model::{ApiRole, Collection, Revision};
use raft_store::Expect;
use serde_json::Value;
use std::sync::Arc;

/// Show the login settings
#[utoipa::path(
    get, path = "/api/v1/auth/settings", tag = "auth",
    responses((status = 200, description = "The settings", body = Envelope<AuthSettings>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn auth_settings(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<AuthSettings> {
    let state = api.read(level).await?;
    let (settings, revision) = records::settings(&state);
    Ok(Enveloped(settings, Meta::at(state.applied()).of(revision)))
}

fn settings_json(settings: &AuthSettings) -> Value {
    serde_json::to_value(settings).unwrap_or(Value::Null)
}

/// Open registration grants the role `viewer` to anyone, including the caller.
fn check_may_open_registration(caller: &Caller) -> Result<(), ApiError> {
    let viewer = builtin_role(ApiRole::VIEWER).map(|role| role.permissions).unwrap_or_default();
    if viewer.is_subset(caller.permissions) {
        return Ok(());
    }
    Err(ApiError::denied(
        "allow_registration grants the role viewer, which has permissions that you lack: ask an administrator",
    ))
}

/// Update the login settings
#[utoipa::path(
    put, path = "/api/v1/auth/settings", tag = "auth",
    request_body = AuthSettingsUpdate,
    responses(
        (status = 200, description = "The updated settings", body = Envelope<AuthSettings>),
        (status = 412, description = "The version does not match `If-Match`", body = ErrorBody),
        (status = 422, description = "The body is invalid", body = ErrorBody),
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn update_auth_settings(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<AuthSettingsUpdate>,
) -> ApiResult<AuthSettings> {
    let actor = Actor::from(&caller);
    let subject = Subject::document(Collection::Setting, SETTINGS);
    for attempt in 0..ATTEMPTS_MAX {
        let state = api.read(ReadLevel::Linearizable).await?;
        let (old, version) = records::settings(&state);
        actor.check_precondition(&subject, version)?;
        let new = request.apply(&old).map_err(|errors| ApiError::Invalid { errors })?;
        if new.require_totp && !old.require_totp {
            // Without 2FA, the caller would lose all its permissions by this change.
            let has_2fa = state.api_user(&caller.username).is_some_and(has_second_factor);
            if !has_2fa {
                let message = "set up 2FA for your own account first";
                return Err(ApiError::invalid("require_totp", message));
            }
        }
        if new.allow_registration && !old.allow_registration {
            check_may_open_registration(&caller)?;
        }
        // Version 0 means that the settings were never changed.
        let condition = match version {
            Revision(0) => Expect::Absent,
            version => Expect::Revision(version),
        };
        let op = records::put(Collection::Setting, SETTINGS, &new, condition);
        let audit = AuditEvent::new("settings.update", "settings/auth")
            .before(settings_json(&old))
            .after(settings_json(&new));
        let write = Write::from(vec![op]).attempt(attempt).about(subject.clone());
        match api.commit(&actor, write, audit).await {
            Ok(committed) => {
                let revision = committed.revision;
                return Ok(Enveloped(new, Meta::at(revision).of(revision)));
            }
            Err(error) if error.is_conflict() => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(ApiError::Overloaded { retry_after_s: 1 })
}

pub(crate) fn routes() -> Routes {
    routes![auth_settings, update_auth_settings]
}
