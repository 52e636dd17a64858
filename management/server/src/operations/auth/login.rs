//! Login, 2FA login, token refresh, logout and registration.

use super::attempt::Attempt;
use super::external::{user_of, withdraw_role};
use super::records::{self, FamilyDoc};
use super::sessions::{self, RefreshText, keys, tokens};
use super::users::{add_user, new_user, user_json};
use super::{ATTEMPTS_MAX, check_name, totp};
use crate::http::extract::{ApiResult, Body, Enveloped, Flat, Message, OptionalBody, TokenOf};
use crate::http::router::App;
use crate::http::routes::{Routes, routes};
use api::types::{
    ChallengeAnswer, Envelope, ErrorBody, LoginAnswer, LoginRequest, LogoutRequest, MessageAnswer,
    RefreshRequest, RegisterRequest, TokenAnswer, TotpLoginRequest, UserInfo,
};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use axum::http::StatusCode;
use management::audit::{Actor, AuditEvent, WriteError};
use management::auth::caller::{Caller, FirstStep, Meta, Origin, Session, jwt};
use management::auth::external::Authority;
use management::auth::password;
use management::auth::radius::{self, Step};
use management::service::Api;
use model::{ApiRole, ApiUser, Collection, Secret};
use raft_store::{DocumentOp, Expect, Refusal};
use std::sync::Arc;

/// The result of a password that is not known to be wrong.
enum Checked {
    /// The user, and a new hash if the stored one is outdated.
    User(Box<ApiUser>, Option<Secret>),
    /// A RADIUS server's challenge and its prompt.
    Challenged(radius::Challenge, String),
}

/// Verifies a password, here or by RADIUS. Without RADIUS, an unknown name takes the same time.
async fn check_password(
    api: &Api,
    attempt: &mut Attempt<'_>,
    request: &LoginRequest,
    origin: &Origin,
) -> Result<Checked, ApiError> {
    let context = &api.member()?.context;
    let name = &request.username;
    let state = context.store.state();
    if radius::is_responsible(&state, name) {
        let step = radius::log_in(context, name, &request.password, None, origin.address).await?;
        return match step {
            Step::Accepted(identity) => {
                let user = attempt.uncounted(user_of(api, identity, origin)).await?;
                Ok(Checked::User(user.into(), None))
            }
            Step::WithoutRole => {
                withdraw_role(api, name, origin).await;
                // The client must not learn that the password is right, since it may be a subscriber's.
                Err(ApiError::BadCredentials)
            }
            Step::Challenged(challenge, prompt) => Ok(Checked::Challenged(challenge, prompt)),
            Step::NotApproved(error) => {
                attempt.mark_unapproved();
                Err(error)
            }
        };
    }
    let user = state.api_user(&request.username).cloned();
    let local = user.as_ref().filter(|user| Authority::of(user) == Authority::Local);
    let hash = local.map(|user| user.password_hash.clone());
    // The hasher also runs without a hash, so that the response time does not reveal which names exist.
    let is_valid = api.hasher.verify(hash, request.password.clone()).await?;
    let Some(user) = user else { return Err(ApiError::BadCredentials) };
    if !is_valid || !user.enabled {
        return Err(ApiError::BadCredentials);
    }
    let rehash = if password::needs_rehash(&user.password_hash) {
        Some(api.hasher.hash(request.password.clone()).await?)
    } else {
        None
    };
    Ok(Checked::User(user.into(), rehash))
}

/// Starts a session after a correct password, even if the Raft log is not writable.
async fn start_session(
    api: &Api,
    user: &ApiUser,
    rehash: Option<Secret>,
    origin: &Origin,
) -> Result<Session, ApiError> {
    let changed = rehash.map(|password_hash| ApiUser { password_hash, ..user.clone() });
    let session = match sessions::begin(api, user, changed.clone(), origin).await {
        // The rehash can wait for the next login.
        Err(_) if changed.is_some() => sessions::begin(api, user, None, origin).await,
        other => other,
    };
    match session {
        Ok(session) => Ok(session),
        // The write fails without a quorum, or before an upgrade is complete. Operators must still be able to log in.
        Err(error @ (WriteError::Failed(_) | WriteError::Refused(Refusal::LevelTooLow))) => {
            tracing::warn!(
                event = "TANDEM-LOGIN-NOT-KEPT",
                user = user.username,
                %error,
                "logged in without a refresh token: the Raft log is not writable"
            );
            sessions::begin_unstored(api, user)
        }
        Err(refused @ WriteError::Refused(_)) => Err(refused.into()),
    }
}

/// Log in
///
/// Returns an access token that is valid on every node, and a refresh token. A user with 2FA gets a challenge instead.
/// The response has no envelope. By default, five failures for one name or from one address block further attempts for
/// five minutes.
#[utoipa::path(
    post, path = "/api/v1/auth/login", tag = "auth",
    request_body = LoginRequest,
    responses(
        (status = 200, description = "Tokens, or a 2FA challenge", body = LoginAnswer),
        (status = 401, description = "Wrong name or password", body = ErrorBody),
        (status = 429, description = "Too many failed logins", body = ErrorBody),
        (status = 502, description = "No RADIUS server responds", body = ErrorBody),
    ),
)]
pub(crate) async fn login(
    State(app): State<App>,
    origin: Origin,
    Body(request): Body<LoginRequest>,
) -> Result<Flat<LoginAnswer>, ApiError> {
    let (key, iss) = keys(&app.api)?;
    let mut attempt = Attempt::begin(&app, &request.username, &origin).await?;
    match check_password(&app.api, &mut attempt, &request, &origin).await {
        Ok(Checked::User(user, rehash)) => admit(&app.api, attempt, &user, rehash, &origin).await,
        Ok(Checked::Challenged(challenge, prompt)) => {
            attempt.await_second_factor();
            let challenge = jwt::sign_radius_challenge(
                &request.username,
                challenge,
                &iss,
                app.api.now(),
                &key,
            )?;
            let prompt = if prompt.trim().is_empty() { None } else { Some(prompt) };
            let answer = ChallengeAnswer { totp_required: true, tokens: None, challenge, prompt };
            Ok(Flat(LoginAnswer::Challenge(answer), Meta::default()))
        }
        Err(error) => attempt.settle(Err(error)),
    }
}

/// Ends the first step of a login, with tokens or with a 2FA challenge.
pub(super) async fn admit(
    api: &Api,
    mut attempt: Attempt<'_>,
    user: &ApiUser,
    rehash: Option<Secret>,
    origin: &Origin,
) -> Result<Flat<LoginAnswer>, ApiError> {
    let response = if user.has_totp() {
        attempt.await_second_factor();
        let (key, iss) = keys(api)?;
        let challenge =
            jwt::sign_challenge(&user.username, user.generation, &iss, api.now(), &key)?;
        LoginAnswer::Challenge(ChallengeAnswer {
            totp_required: true,
            tokens: None,
            challenge,
            prompt: None,
        })
    } else {
        let started = attempt.uncounted(start_session(api, user, rehash, origin)).await;
        let session = attempt.settle(started)?;
        LoginAnswer::Tokens(Box::new(tokens(api, &session)?))
    };
    Ok(Flat(response, Meta::default()))
}

/// Sends the answer to a RADIUS server's challenge, which takes the place of 2FA here, and starts a session.
async fn answer_radius(
    api: &Api,
    attempt: &mut Attempt<'_>,
    name: &str,
    challenge: &radius::Challenge,
    code: &Secret,
    origin: &Origin,
) -> Result<Session, ApiError> {
    let context = &api.member()?.context;
    if !radius::is_responsible(&context.store.state(), name) {
        return Err(ApiError::Unauthorized);
    }
    let identity = match radius::log_in(context, name, code, Some(challenge), origin.address).await
    {
        Ok(Step::Accepted(identity)) => identity,
        Ok(Step::WithoutRole) => {
            withdraw_role(api, name, origin).await;
            return Err(ApiError::BadCode);
        }
        Ok(Step::NotApproved(error)) => {
            attempt.mark_unapproved();
            return Err(error);
        }
        // Some servers repeat their challenge after a wrong code.
        Ok(Step::Challenged(..)) | Err(ApiError::BadCredentials) => return Err(ApiError::BadCode),
        Err(error) => return Err(error),
    };
    let user = attempt.uncounted(user_of(api, identity, origin)).await?;
    attempt.uncounted(start_session(api, &user, None, origin)).await
}

/// Verifies the TOTP or recovery code of the second step, and starts a session.
async fn start_session_with_code(
    api: &Api,
    attempt: &mut Attempt<'_>,
    first: &FirstStep,
    code: &Secret,
    origin: &Origin,
) -> Result<Session, ApiError> {
    let user = match first {
        FirstStep::Radius { username, challenge } => {
            return answer_radius(api, attempt, username, challenge, code, origin).await;
        }
        FirstStep::Password(request) => {
            // A local code is checked against the latest record of used codes. A code that a RADIUS server checks
            // needs no quorum.
            if !radius::is_responsible(&api.member()?.context.store.state(), &request.username) {
                attempt.uncounted(api.read(ReadLevel::Linearizable)).await?;
            }
            match check_password(api, attempt, request, origin).await? {
                Checked::User(user, _) => *user,
                Checked::Challenged(challenge, _) => {
                    let name = &request.username;
                    return answer_radius(api, attempt, name, &challenge, code, origin).await;
                }
            }
        }
        FirstStep::Challenge { username, generation } => {
            let state = attempt.uncounted(api.read(ReadLevel::Linearizable)).await?;
            let user = records::live_user(&state, username, *generation);
            user.cloned().ok_or(ApiError::Unauthorized)?
        }
    };
    let Some(totp_state) = user.totp.as_ref().filter(|totp| totp.active) else {
        return Err(ApiError::BadCode);
    };
    let updated = totp::accept(totp_state, code.expose(), &totp::clocks(api))?;
    let changed = ApiUser { totp: Some(updated), ..user.clone() };
    // The code must be recorded as used before the session starts.
    attempt
        .uncounted(sessions::begin(api, &user, Some(changed), origin))
        .await
        .map_err(|error| if error.is_conflict() { ApiError::BadCode } else { error.into() })
}

/// Log in with a 2FA code
///
/// The second step for users with 2FA. Send the challenge and the code, or username, password and code together. A
/// recovery code is also accepted. Each code is valid once.
#[utoipa::path(
    post, path = "/api/v1/auth/totp/login", tag = "auth",
    request_body = TotpLoginRequest,
    responses(
        (status = 200, description = "Tokens", body = TokenAnswer),
        (status = 401, description = "Wrong challenge, password or code", body = ErrorBody),
        (status = 429, description = "Too many failed logins", body = ErrorBody),
        (status = 502, description = "No RADIUS server responds", body = ErrorBody),
    ),
)]
pub(crate) async fn totp_login(
    State(app): State<App>,
    origin: Origin,
    Body(request): Body<TotpLoginRequest>,
) -> Result<Flat<TokenAnswer>, ApiError> {
    let (key, iss) = keys(&app.api)?;
    let TotpLoginRequest { challenge, code, username, password, totp_code } = request;
    let code = code.or(totp_code).ok_or_else(|| ApiError::invalid("code", "is missing"))?;
    let first = match (challenge, username, password) {
        (Some(challenge), None, None) => {
            jwt::first_step(challenge.expose(), &iss, app.api.now(), &key)?
        }
        (None, Some(username), Some(password)) => {
            FirstStep::Password(LoginRequest { username, password })
        }
        (Some(_), _, _) | (None, _, _) => {
            let message = "give either challenge, or username and password";
            return Err(ApiError::invalid("challenge", message));
        }
    };
    let mut attempt = Attempt::begin(&app, first.username(), &origin).await?;
    let started = start_session_with_code(&app.api, &mut attempt, &first, &code, &origin).await;
    let session = attempt.settle(started)?;
    Ok(Flat(tokens(&app.api, &session)?, Meta::default()))
}

/// Refresh the tokens
///
/// Returns a new token pair and invalidates the old refresh token. Reusing a refresh token indicates theft, and revokes
/// all tokens of that login. A retry within ten seconds, for example after a lost response, returns the same refresh
/// token again.
#[utoipa::path(
    post, path = "/api/v1/auth/refresh", tag = "auth",
    request_body = RefreshRequest,
    responses(
        (status = 200, description = "Tokens", body = TokenAnswer),
        (status = 401, description = "The refresh token is unknown, used or expired", body = ErrorBody),
    ),
)]
pub async fn refresh(
    State(api): State<Arc<Api>>,
    origin: Origin,
    Body(request): Body<RefreshRequest>,
) -> Result<Flat<TokenAnswer>, ApiError> {
    keys(&api)?;
    let token = RefreshText::parse(request.refresh_token.expose()).ok_or(ApiError::Unauthorized)?;
    for _ in 0..ATTEMPTS_MAX {
        let state = api.read(ReadLevel::Linearizable).await?;
        match sessions::renew(&api, &state, &token, &origin).await {
            Ok(session) => return Ok(Flat(tokens(&api, &session)?, Meta::default())),
            Err(error) if error.is_conflict() => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(ApiError::Overloaded { retry_after_s: 1 })
}

/// Log out
///
/// Revokes the calling access token and all refresh tokens of its login.
#[utoipa::path(
    post, path = "/api/v1/auth/logout", tag = "auth",
    request_body(content = Option<LogoutRequest>, description = "Optional"),
    responses((status = 200, description = "Logged out", body = MessageAnswer)),
    security(("jwt" = [])),
)]
pub async fn logout(
    caller: Caller,
    TokenOf(claims): TokenOf,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<LogoutRequest>,
) -> Result<Message, ApiError> {
    let state = api.member()?.context.store.state();
    let mut ops = Vec::new();
    if let Some(claims) = &claims {
        ops.extend(records::revoke(&state, &claims.jti, claims.exp, api.now()));
        if let Some(family) = &claims.fam {
            ops.push(end_family(family));
        }
    }
    if let Some(refresh) = &request.refresh_token {
        let Some(text) = RefreshText::parse(refresh.expose()) else {
            return Err(ApiError::invalid("refresh_token", "is not a valid refresh token"));
        };
        let stored = state.document(Collection::RefreshToken, &records::family_key(text.family));
        let stored = stored.and_then(records::read::<FamilyDoc>);
        // The token's secret is not verified here, so a caller may end only its own logins.
        if stored.is_some_and(|stored| stored.username == caller.username) {
            ops.push(end_family(text.family));
        }
    }
    let audit = AuditEvent::new("logout", format!("user/{}", caller.username));
    let committed = api.commit(&(&caller).into(), ops, audit).await?;
    Ok(Message("Logged out", Meta::at(committed.revision)))
}

/// Returns the operation that revokes all refresh tokens of one login.
fn end_family(id: &str) -> DocumentOp {
    records::delete(Collection::RefreshToken, &records::family_key(id), Expect::Any)
}

/// Creates a self-registered user.
async fn register_user(
    api: &Api,
    request: RegisterRequest,
    origin: &Origin,
) -> ApiResult<UserInfo> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let (settings, _) = records::settings(&state);
    let is_first = state.api_users().len() == 0;
    if !is_first && !settings.allow_registration {
        return Err(ApiError::denied("Registration is closed"));
    }
    check_name("username", &request.username)?;
    password::check_password(request.password.expose(), settings.password_min_length)
        .map_err(|message| ApiError::invalid("password", message))?;
    if state.api_user(&request.username).is_some() {
        return Err(ApiError::conflict(format!("user {} exists", request.username)));
    }
    let role = if is_first { ApiRole::admin() } else { ApiRole::new(ApiRole::VIEWER) };
    let hash = api.hasher.hash(request.password).await?;
    let user = new_user(api, request.username, hash, role);
    let actor = Actor::unauthenticated(&user.username, "", origin);
    let audit = AuditEvent::new("user.register", format!("user/{}", user.username));
    let audit = audit.after(user_json(&user));
    add_user(api, &actor, user, audit, vec![]).await
}

/// Register a user
///
/// Needs no credential if the settings allow registration; the new user has the role `viewer`. If no user exists yet,
/// the first one becomes an administrator.
#[utoipa::path(
    post, path = "/api/v1/auth/register", tag = "auth",
    request_body = RegisterRequest,
    responses(
        (status = 201, description = "The new user", body = Envelope<UserInfo>),
        (status = 403, description = "Permission required: registration is closed", body = ErrorBody),
        (status = 409, description = "The name is taken", body = ErrorBody),
        (status = 429, description = "Too many registrations", body = ErrorBody),
    ),
)]
pub(crate) async fn register(
    State(app): State<App>,
    origin: Origin,
    Body(request): Body<RegisterRequest>,
) -> Result<(StatusCode, Enveloped<UserInfo>), ApiError> {
    keys(&app.api)?;
    // A success stays counted as a failure, which limits registrations per address.
    let attempt = Attempt::begin(&app, &request.username, &origin).await?;
    match register_user(&app.api, request, &origin).await {
        Ok(user) => Ok((StatusCode::CREATED, user)),
        Err(error) => attempt.settle(Err(error)),
    }
}

pub(crate) fn routes() -> Routes {
    routes![login, totp_login, refresh, logout, register]
}
