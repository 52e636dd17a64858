//! Reset of a lost password by root on a member.

use super::users::{change_user, info, not_found, user_json};
use super::{ATTEMPTS_MAX, records};
use crate::http::extract::{ApiResult, Body, Enveloped};
use crate::http::router::App;
use crate::http::routes::{Routes, routes};
use api::types::operations::PasswordReset;
use api::types::{Envelope, ErrorBody, UserInfo};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use management::audit::{Actor, AuditEvent, Write};
use management::auth::caller::{LocalAuth, Meta, Origin};
use management::auth::external::Authority;
use management::auth::password;
use management::auth::secret::same_secret;
use management::errors::internal;
use model::{ApiUser, Secret};
use raft_store::Expect;
use std::path::Path;
use std::sync::PoisonError;

/// Checks that the caller has just written to the data directory, and uses up that proof.
///
/// The bootstrap token alone does not show that: it never changes, and may be left in a shell history or a provisioning
/// log. Neither does a loopback address, which every local account and the reverse proxy have.
async fn redeem_proof(data_dir: &Path, proof: &Secret) -> Result<(), ApiError> {
    let path = data_dir.join(PasswordReset::PROOF_FILE);
    let written = tokio::fs::read_to_string(&path).await.map_err(|_| ApiError::Unauthorized)?;
    if written.len() < PasswordReset::PROOF_BYTES_MIN || !same_secret(proof.expose(), &written) {
        return Err(ApiError::Unauthorized);
    }
    tokio::fs::remove_file(&path).await.map_err(internal)
}

/// Reset a lost password
///
/// For root on a member, who proves that with the node's `bootstrap-token` and a file written to its data directory. Ends
/// the user's logins, and the login lockout on this node.
#[utoipa::path(
    post, path = "/api/v1/auth/reset-password", tag = "auth",
    request_body = PasswordReset,
    responses(
        (status = 200, description = "The updated user", body = Envelope<UserInfo>),
        (status = 404, description = "No such user", body = ErrorBody),
        (status = 422, description = "The password is invalid, or the user logs in elsewhere", body = ErrorBody),
    ),
    security(("local" = [])),
)]
pub(crate) async fn reset_password(
    _: LocalAuth,
    origin: Origin,
    State(app): State<App>,
    Body(request): Body<PasswordReset>,
) -> ApiResult<UserInfo> {
    let api = &app.api;
    redeem_proof(&api.process.config.data_dir, &request.proof).await?;

    let name = request.username.as_str();
    let state = api.read(ReadLevel::Linearizable).await?;
    let length_min = records::settings(&state).0.password_min_length;
    password::check_password(request.password.expose(), length_min)
        .map_err(|message| ApiError::invalid("password", message))?;
    let hash = api.hasher.hash(request.password.clone()).await?;
    let actor = Actor::local_root(&api.process.config.name, &origin);

    for attempt in 0..ATTEMPTS_MAX {
        let state = api.read(ReadLevel::Linearizable).await?;
        let user = state.api_user(name).ok_or_else(|| not_found(name))?;
        if Authority::of(user) == Authority::Radius {
            return Err(ApiError::invalid(
                "username",
                "this user logs in by RADIUS; reset a local user instead",
            ));
        }
        // A new generation invalidates the user's access tokens and tickets.
        let generation = user.generation.saturating_add(1);
        let mut changed = ApiUser { password_hash: hash.clone(), generation, ..user.clone() };
        if request.remove_totp {
            changed.totp = None;
        }

        let audit = AuditEvent::new("user.reset", format!("user/{name}"))
            .before(user_json(user))
            .after(user_json(&changed));
        let ops = records::end_families(&state, name);
        let also = vec![change_user(changed.clone(), Expect::Revision(user.modified))];
        match api.commit(&actor, Write { ops, also, attempt, ..Write::default() }, audit).await {
            Ok(committed) => {
                app.lockout.lock().unwrap_or_else(PoisonError::into_inner).unlock(name);
                let changed = ApiUser { modified: committed.revision, ..changed };
                return Ok(Enveloped(info(&changed), Meta::at(committed.revision)));
            }
            Err(error) if error.is_conflict() => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(ApiError::Overloaded { retry_after_s: 1 })
}

pub(crate) fn routes() -> Routes {
    routes![reset_password]
}
