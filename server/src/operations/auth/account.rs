//! The caller's own account: who it is, tickets, the second factor.

use super::RACES_MAX;
use super::attempt::Attempt;
use super::records::{self, TicketDoc, sha256};
use super::totp;
use super::users::{change_user, user_json};
use crate::http::extract::{Answer, Body, Enveloped, Flat, Message, NoQuery, Personal, Read};
use crate::http::router::App;
use crate::http::routes::{Routes, routes};
use api::types::{
    CodeRequest, CredentialKind, Envelope, ErrorBody, Me, MessageAnswer, StreamTicket, TotpSetup,
};
use api::{ApiError, ReadLevel};
use axum::extract::{Extension, State};
use management::audit::{self, Act, Write};
use management::caller::{Caller, Hold, Meta, Origin, Reply};
use management::service::Api;
use model::{ApiUser, Collection, Secret};
use raft_store::{Command, DocumentBatch, Expect};
use std::sync::Arc;

/// How long a ticket is good, in seconds.
const TICKET_LIFETIME_S: u64 = 30;

/// Changes the caller's own record; tried anew when somebody else was faster.
async fn change_own<T: Send>(
    api: &Api,
    caller: &Caller,
    action: &'static str,
    change: impl Fn(&ApiUser) -> Result<(ApiUser, T), ApiError> + Send + Sync,
) -> Reply<T> {
    for attempt in 0..RACES_MAX {
        let state = api.read(ReadLevel::Linearizable).await?;
        let user = state.api_user(&caller.username).ok_or(ApiError::Unauthorized)?;
        let (changed, value) = change(user)?;
        let expect = Expect::Revision(user.modified);
        let act = Act::new(action, format!("user/{}", user.username))
            .before(user_json(user))
            .after(user_json(&changed));
        let write = Write::from(change_user(changed, expect)).attempt(attempt);
        match api.commit(&caller.into(), write, act).await {
            Ok(committed) => return Ok((value, Meta::at(committed.revision))),
            Err(error) if error.is_conflict() => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(ApiError::Overloaded { retry_after_s: 1 })
}

/// Show the caller
#[utoipa::path(
    get, path = "/api/v1/auth/me", tag = "auth",
    responses((status = 200, description = "Who asks", body = Envelope<Me>)),
    security(("jwt" = [])),
)]
pub async fn me(caller: Caller, State(api): State<Arc<Api>>, _: Read<NoQuery>) -> Answer<Me> {
    let state = api.member()?.local.store.state();
    let user = state.api_user(&caller.username).ok_or(ApiError::Unauthorized)?;
    let me = Me {
        id: caller.username.clone(),
        username: caller.username,
        role_id: caller.role.to_string(),
        role: caller.role,
        permissions: caller.permissions,
        totp_enabled: user.has_totp(),
        auth_provider: "local".to_owned(),
        credential: caller.credential,
    };
    Ok(Enveloped(me, Meta::default()))
}

/// Make a ticket for a stream
///
/// For clients that cannot set headers. Good once, on any node, for 30 seconds. The stream ends with
/// the login or the key that made the ticket.
#[utoipa::path(
    post, path = "/api/v1/auth/ws-ticket", tag = "auth",
    responses((status = 200, description = "The ticket", body = StreamTicket)),
    security(("jwt" = [])),
)]
pub async fn stream_ticket(
    caller: Caller,
    Extension(hold): Extension<Hold>,
    State(api): State<Arc<Api>>,
) -> Result<Flat<StreamTicket>, ApiError> {
    if caller.credential == CredentialKind::Ticket {
        return Err(ApiError::denied("A ticket makes no tickets"));
    }
    let state = api.member()?.local.store.state();
    let user = state.api_user(&caller.username).ok_or(ApiError::Unauthorized)?;
    let ticket = hex::encode(api.secret_for(&caller, "ticket")?);
    let document = TicketDoc {
        username: caller.username.clone(),
        generation: user.generation,
        permissions: caller.permissions.names(),
        expires_at: api.now().plus_secs(TICKET_LIFETIME_S),
        hold: Some(hold),
    };
    let op = records::put(Collection::Ticket, &sha256(&ticket), &document, Expect::Any);
    let command = Command::Documents(DocumentBatch::from(vec![op]));
    let key = caller.idempotency_key.as_deref();
    let client = audit::client(&caller.username, key, "ticket").map(|client| (client, 1));
    let committed = api.propose(command, client).await?;
    let ticket =
        StreamTicket { ticket: Secret::new(ticket), expires_in_seconds: TICKET_LIFETIME_S };
    Ok(Flat(ticket, Meta::at(committed.revision)))
}

/// Begin with a second factor
///
/// Gives a key for an authenticator and eight recovery codes. It is asked for once a first code
/// was verified; another call before that replaces the key.
#[utoipa::path(
    post, path = "/api/v1/auth/totp/setup", tag = "auth",
    responses(
        (status = 200, description = "The key", body = Envelope<TotpSetup>),
        (status = 409, description = "The user has a second factor", body = ErrorBody),
    ),
    security(("jwt" = [])),
)]
pub async fn totp_setup(
    Personal(caller): Personal,
    State(api): State<Arc<Api>>,
) -> Answer<TotpSetup> {
    let issuer = api.member()?.identity.cluster_id.to_string();
    let seed = api.secret_for(&caller, "totp")?;
    let mut codes = [0; 64];
    codes[..32].copy_from_slice(&api.secret_for(&caller, "recovery-1")?);
    codes[32..].copy_from_slice(&api.secret_for(&caller, "recovery-2")?);
    let key = *seed.first_chunk::<20>().unwrap_or(&[0; 20]);
    let begun = change_own(&api, &caller, "totp.setup", |user| {
        if user.has_totp() {
            return Err(ApiError::conflict("The second factor is on; switch it off first"));
        }
        let new = totp::new(&user.username, &issuer, key, codes);
        let setup = TotpSetup {
            secret: new.secret,
            provisioning_uri: new.uri,
            recovery_codes: new.recovery_codes,
        };
        Ok((ApiUser { totp: Some(new.totp), ..user.clone() }, setup))
    });
    let (setup, meta) = begun.await?;
    Ok(Enveloped(setup, meta))
}

/// Switch the second factor on
#[utoipa::path(
    post, path = "/api/v1/auth/totp/verify", tag = "auth",
    request_body = CodeRequest,
    responses(
        (status = 200, description = "It is asked for from now on", body = MessageAnswer),
        (status = 409, description = "It is on, or was not begun", body = ErrorBody),
    ),
    security(("jwt" = [])),
)]
pub(crate) async fn totp_verify(
    Personal(caller): Personal,
    origin: Origin,
    State(app): State<App>,
    Body(request): Body<CodeRequest>,
) -> Result<Message, ApiError> {
    let attempt = Attempt::begin(&app, &caller.username, &origin).await?;
    let verified = change_own(&app.api, &caller, "totp.enable", |user| {
        let pending = user.totp.as_ref().filter(|totp| !totp.active);
        let pending = pending.ok_or_else(|| {
            ApiError::conflict("There is no second factor that waits for its first code")
        })?;
        let mut totp = totp::accept(pending, request.code.expose(), &totp::clocks(&app.api))?;
        totp.active = true;
        Ok((ApiUser { totp: Some(totp), ..user.clone() }, ()))
    });
    let ((), meta) = attempt.settle(verified.await)?;
    Ok(Message("The second factor is on", meta))
}

/// Switch the second factor off
#[utoipa::path(
    post, path = "/api/v1/auth/totp/disable", tag = "auth",
    request_body = CodeRequest,
    responses(
        (status = 200, description = "It is gone", body = MessageAnswer),
        (status = 409, description = "There is none", body = ErrorBody),
    ),
    security(("jwt" = [])),
)]
pub(crate) async fn totp_disable(
    Personal(caller): Personal,
    origin: Origin,
    State(app): State<App>,
    Body(request): Body<CodeRequest>,
) -> Result<Message, ApiError> {
    let attempt = Attempt::begin(&app, &caller.username, &origin).await?;
    let disabled = change_own(&app.api, &caller, "totp.disable", |user| {
        let active = user.totp.as_ref().filter(|totp| totp.active);
        let active = active.ok_or_else(|| ApiError::conflict("There is no second factor"))?;
        totp::accept(active, request.code.expose(), &totp::clocks(&app.api))?;
        Ok((ApiUser { totp: None, ..user.clone() }, ()))
    });
    let ((), meta) = attempt.settle(disabled.await)?;
    Ok(Message("The second factor is off", meta))
}

pub(crate) fn routes() -> Routes {
    routes![me, stream_ticket, totp_setup, totp_verify, totp_disable]
}
