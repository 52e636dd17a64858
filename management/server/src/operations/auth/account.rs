//! The caller's own account: identity, stream tickets and 2FA.

use super::ATTEMPTS_MAX;
use super::attempt::Attempt;
use super::records::{self, TicketDoc, sha256};
use super::roles::customers_locked;
use super::totp;
use super::users::{change_user, user_json};
use crate::http::extract::{ApiResult, Body, Enveloped, Flat, LoginCaller, Message, NoQuery, Read};
use crate::http::router::App;
use crate::http::routes::{Routes, routes};
use api::types::{
    CodeRequest, CredentialKind, Envelope, ErrorBody, Me, MessageAnswer, StreamTicket, TotpSetup,
};
use api::{ApiError, ReadLevel};
use axum::extract::{Extension, State};
use management::audit::{self, AuditEvent, Write};
use management::auth::caller::{Caller, CredentialRef, Meta, Origin, Reply};
use management::auth::external::{Authority, is_challenged};
use management::service::Api;
use model::{ApiUser, Collection, Secret};
use raft_store::{Command, DocumentBatch, Expect};
use std::sync::Arc;

/// Lifetime of a stream ticket.
const TICKET_LIFETIME_S: u64 = 30;

/// Updates the caller's own user record, retrying after a concurrent change.
async fn change_own<T: Send>(
    api: &Api,
    caller: &Caller,
    action: &'static str,
    change: impl Fn(&ApiUser) -> Result<(ApiUser, T), ApiError> + Send + Sync,
) -> Reply<T> {
    for attempt in 0..ATTEMPTS_MAX {
        let state = api.read(ReadLevel::Linearizable).await?;
        let user = state.api_user(&caller.username).ok_or(ApiError::Unauthorized)?;
        let (changed, value) = change(user)?;
        let expect = Expect::Revision(user.modified);
        let audit = AuditEvent::new(action, format!("user/{}", user.username))
            .before(user_json(user))
            .after(user_json(&changed));
        let write = Write::from(change_user(changed, expect)).attempt(attempt);
        match api.commit(&caller.into(), write, audit).await {
            Ok(committed) => return Ok((value, Meta::at(committed.revision))),
            Err(error) if error.is_conflict() => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(ApiError::Overloaded { retry_after_s: 1 })
}

/// Show the current user
#[utoipa::path(
    get, path = "/api/v1/auth/me", tag = "auth",
    responses((status = 200, description = "The caller's identity and permissions", body = Envelope<Me>)),
    security(("jwt" = [])),
)]
pub async fn me(caller: Caller, State(api): State<Arc<Api>>, _: Read<NoQuery>) -> ApiResult<Me> {
    let state = api.member()?.context.store.state();
    let user = state.api_user(&caller.username).ok_or(ApiError::Unauthorized)?;
    let me = Me {
        customers_locked: customers_locked(&state, &caller),
        id: caller.username.clone(),
        username: caller.username,
        role_id: caller.role.to_string(),
        role: caller.role,
        permissions: caller.permissions.original(),
        more_permissions: caller.permissions.newer(),
        totp_enabled: user.has_totp(),
        radius_challenge: is_challenged(user),
        auth_provider: Authority::of(user).name().to_owned(),
        credential: caller.credential,
    };
    Ok(Enveloped(me, Meta::default()))
}

/// Create a stream ticket
///
/// For clients that cannot set headers. The ticket is valid once, on any node, for 30 seconds. The stream ends when the
/// login or API key that created the ticket does.
#[utoipa::path(
    post, path = "/api/v1/auth/ws-ticket", tag = "auth",
    responses((status = 200, description = "The ticket", body = StreamTicket)),
    security(("jwt" = [])),
)]
pub async fn stream_ticket(
    caller: Caller,
    Extension(credential_ref): Extension<CredentialRef>,
    State(api): State<Arc<Api>>,
) -> Result<Flat<StreamTicket>, ApiError> {
    if caller.credential == CredentialKind::Ticket {
        return Err(ApiError::denied("A ticket cannot be used to create tickets"));
    }
    let state = api.member()?.context.store.state();
    let user = state.api_user(&caller.username).ok_or(ApiError::Unauthorized)?;
    let ticket = hex::encode(api.secret_for(&caller, "ticket")?);
    let document = TicketDoc {
        username: caller.username.clone(),
        generation: user.generation,
        permissions: caller.permissions.names(),
        expires_at: api.now().plus_secs(TICKET_LIFETIME_S),
        credential_ref,
    };
    let op = records::put(Collection::Ticket, &sha256(&ticket), &document, Expect::Any);
    let command = Command::Documents(DocumentBatch::from(vec![op]));
    let key = caller.idempotency_key.as_deref();
    let client = audit::client(&caller.username, key, "ticket")
        .map(|client| raft_store::RequestId::new(client, 1));
    let committed = api.propose(command, client).await?;
    let ticket =
        StreamTicket { ticket: Secret::new(ticket), expires_in_seconds: TICKET_LIFETIME_S };
    Ok(Flat(ticket, Meta::at(committed.revision)))
}

/// Start 2FA setup
///
/// Returns a TOTP secret for an authenticator app and eight recovery codes. 2FA is enforced once a first code has been
/// verified; until then, another call replaces the secret.
#[utoipa::path(
    post, path = "/api/v1/auth/totp/setup", tag = "auth",
    responses(
        (status = 200, description = "The TOTP secret and the recovery codes", body = Envelope<TotpSetup>),
        (status = 409, description = "2FA is already enabled", body = ErrorBody),
    ),
    security(("jwt" = [])),
)]
pub async fn totp_setup(
    LoginCaller(caller): LoginCaller,
    State(api): State<Arc<Api>>,
) -> ApiResult<TotpSetup> {
    let issuer = api.member()?.identity.cluster_id.to_string();
    let seed = api.secret_for(&caller, "totp")?;
    let mut codes = [0; 64];
    codes[..32].copy_from_slice(&api.secret_for(&caller, "recovery-1")?);
    codes[32..].copy_from_slice(&api.secret_for(&caller, "recovery-2")?);
    let key = *seed.first_chunk::<20>().unwrap_or(&[0; 20]);
    let started = change_own(&api, &caller, "totp.setup", |user| {
        if user.has_totp() {
            return Err(ApiError::conflict("2FA is already enabled; disable it first"));
        }
        let new = totp::new(&user.username, &issuer, key, codes);
        let setup = TotpSetup {
            secret: new.secret,
            provisioning_uri: new.uri,
            recovery_codes: new.recovery_codes,
        };
        Ok((ApiUser { totp: Some(new.totp), ..user.clone() }, setup))
    });
    let (setup, meta) = started.await?;
    Ok(Enveloped(setup, meta))
}

/// Verify the first code and enable 2FA
#[utoipa::path(
    post, path = "/api/v1/auth/totp/verify", tag = "auth",
    request_body = CodeRequest,
    responses(
        (status = 200, description = "2FA is enabled", body = MessageAnswer),
        (status = 409, description = "2FA is already enabled, or its setup was not started", body = ErrorBody),
    ),
    security(("jwt" = [])),
)]
pub(crate) async fn totp_verify(
    LoginCaller(caller): LoginCaller,
    origin: Origin,
    State(app): State<App>,
    Body(request): Body<CodeRequest>,
) -> Result<Message, ApiError> {
    let attempt = Attempt::begin(&app, &caller.username, &origin).await?;
    let verified = change_own(&app.api, &caller, "totp.enable", |user| {
        let Some(pending) = user.totp.as_ref().filter(|totp| !totp.active) else {
            return Err(ApiError::conflict("No 2FA setup is pending"));
        };
        let mut totp = totp::accept(pending, request.code.expose(), &totp::clocks(&app.api))?;
        totp.active = true;
        Ok((ApiUser { totp: Some(totp), ..user.clone() }, ()))
    });
    let ((), meta) = attempt.settle(verified.await)?;
    Ok(Message("2FA enabled", meta))
}

/// Disable 2FA
#[utoipa::path(
    post, path = "/api/v1/auth/totp/disable", tag = "auth",
    request_body = CodeRequest,
    responses(
        (status = 200, description = "2FA is disabled", body = MessageAnswer),
        (status = 409, description = "2FA is not enabled", body = ErrorBody),
    ),
    security(("jwt" = [])),
)]
pub(crate) async fn totp_disable(
    LoginCaller(caller): LoginCaller,
    origin: Origin,
    State(app): State<App>,
    Body(request): Body<CodeRequest>,
) -> Result<Message, ApiError> {
    let attempt = Attempt::begin(&app, &caller.username, &origin).await?;
    let disabled = change_own(&app.api, &caller, "totp.disable", |user| {
        let Some(active) = user.totp.as_ref().filter(|totp| totp.active) else {
            return Err(ApiError::conflict("2FA is not enabled"));
        };
        totp::accept(active, request.code.expose(), &totp::clocks(&app.api))?;
        Ok((ApiUser { totp: None, ..user.clone() }, ()))
    });
    let ((), meta) = attempt.settle(disabled.await)?;
    Ok(Message("2FA disabled", meta))
}

pub(crate) fn routes() -> Routes {
    routes![me, stream_ticket, totp_setup, totp_verify, totp_disable]
}
