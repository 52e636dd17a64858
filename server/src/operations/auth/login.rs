//! Logins: passwords, codes, refresh tokens.

use super::attempt::Attempt;
use super::records::{self, FamilyDoc};
use super::sessions::{self, RefreshText, keys, tokens};
use super::users::{add_user, user_json};
use super::{RACES_MAX, check_name, totp};
use crate::http::extract::{Answer, Body, Enveloped, Flat, Message, OptionalBody, TokenOf};
use crate::http::router::App;
use crate::http::routes::{Routes, routes};
use api::types::{
    ChallengeAnswer, Envelope, ErrorBody, LoginAnswer, LoginRequest, LogoutRequest, MessageAnswer,
    RefreshRequest, RegisterRequest, TokenAnswer, TotpLoginRequest, UserInfo,
};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use axum::http::StatusCode;
use management::audit::{Act, Who, WriteError};
use management::caller::{Caller, FirstStep, Meta, Origin, Session, jwt};
use management::password;
use management::service::Api;
use model::{ApiRole, ApiUser, Collection, Secret};
use raft_store::{DocumentOp, Expect, Refusal};
use std::sync::Arc;

/// The user, and a better hash of the password if the present one is old. An unknown name takes the same time.
async fn check_password(
    api: &Api,
    request: &LoginRequest,
) -> Result<(ApiUser, Option<Secret>), ApiError> {
    let state = api.member()?.local.store.state();
    let user = state.api_user(&request.username).cloned();
    let hash = user.as_ref().map(|user| user.password_hash.clone());
    let good = api.hasher.verify(hash, request.password.clone()).await?;
    let user = user.filter(|user| good && user.enabled).ok_or(ApiError::BadCredentials)?;
    let better = if password::is_old(&user.password_hash) {
        Some(api.hasher.hash(request.password.clone()).await?)
    } else {
        None
    };
    Ok((user, better))
}

/// Lets in whoever had the right password, also while the log cannot be written.
async fn let_in(
    api: &Api,
    user: &ApiUser,
    better: Option<Secret>,
    origin: &Origin,
) -> Result<Session, ApiError> {
    let changed = better.map(|password_hash| ApiUser { password_hash, ..user.clone() });
    let session = match sessions::begin(api, user, changed.clone(), origin).await {
        // The better hash can wait for another login.
        Err(_) if changed.is_some() => sessions::begin(api, user, None, origin).await,
        other => other,
    };
    match session {
        Ok(session) => Ok(session),
        // Without a quorum, or before an upgrade is complete.
        Err(error @ (WriteError::Failed(_) | WriteError::Refused(Refusal::LevelTooLow))) => {
            tracing::warn!(
                event = "TANDEM-LOGIN-NOT-KEPT",
                user = user.username,
                %error,
                "logged in without a refresh token: the log cannot be written"
            );
            sessions::begin_short(api, user)
        }
        Err(refused @ WriteError::Refused(_)) => Err(refused.into()),
    }
}

/// Log in
///
/// Gives an access token that is good on every node, and a refresh token. A user with a second
/// factor gets a challenge instead. The answer is not enveloped. After five failures for one name
/// or from one address, further attempts are refused for five minutes; the settings change both.
#[utoipa::path(
    post, path = "/api/v1/auth/login", tag = "auth",
    request_body = LoginRequest,
    responses(
        (status = 200, description = "Tokens, or the wish for a code", body = LoginAnswer),
        (status = 401, description = "Wrong name or password", body = ErrorBody),
        (status = 429, description = "Too many failed logins", body = ErrorBody),
    ),
)]
pub(crate) async fn login(
    State(app): State<App>,
    origin: Origin,
    Body(request): Body<LoginRequest>,
) -> Result<Flat<LoginAnswer>, ApiError> {
    let (key, iss) = keys(&app.api)?;
    let attempt = Attempt::begin(&app, &request.username, &origin).await?;
    let (user, better) = match check_password(&app.api, &request).await {
        Ok(checked) => checked,
        Err(error) => return attempt.settle(Err(error)),
    };
    let answer = if user.has_totp() {
        attempt.half_way();
        let now = app.api.now();
        let challenge = jwt::sign_challenge(&user.username, user.generation, &iss, now, &key)?;
        LoginAnswer::Challenge(ChallengeAnswer { totp_required: true, tokens: None, challenge })
    } else {
        let session = attempt.settle(let_in(&app.api, &user, better, &origin).await)?;
        LoginAnswer::Tokens(Box::new(tokens(&app.api, &session)?))
    };
    Ok(Flat(answer, Meta::default()))
}

/// Lets in whoever has a right code after the first step.
async fn let_in_with_code(
    api: &Api,
    first: &FirstStep,
    code: &Secret,
    origin: &Origin,
) -> Result<Session, ApiError> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let user = match first {
        FirstStep::Password(request) => check_password(api, request).await?.0,
        FirstStep::Challenge { username, generation } => {
            let user = records::live_user(&state, username, *generation);
            user.cloned().ok_or(ApiError::Unauthorized)?
        }
    };
    let Some(factor) = user.totp.as_ref().filter(|totp| totp.active) else {
        return Err(ApiError::BadCode);
    };
    let left = totp::accept(factor, code.expose(), &totp::clocks(api))?;
    let changed = ApiUser { totp: Some(left), ..user.clone() };
    // That the code is spent must be in the log before anybody is let in.
    sessions::begin(api, &user, Some(changed), origin)
        .await
        .map_err(|error| if error.is_conflict() { ApiError::BadCode } else { error.into() })
}

/// Log in with a code
///
/// The second step for users with a second factor: challenge and code, or name, password and code
/// at once. A recovery code is accepted too. Each code is good once.
#[utoipa::path(
    post, path = "/api/v1/auth/totp/login", tag = "auth",
    request_body = TotpLoginRequest,
    responses(
        (status = 200, description = "Tokens", body = TokenAnswer),
        (status = 401, description = "Wrong challenge, password or code", body = ErrorBody),
        (status = 429, description = "Too many failed logins", body = ErrorBody),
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
            let now = app.api.now();
            let read = jwt::verify_challenge(challenge.expose(), &iss, now, &key)?;
            FirstStep::Challenge { username: read.sub, generation: read.generation }
        }
        (None, Some(username), Some(password)) => {
            FirstStep::Password(LoginRequest { username, password })
        }
        (Some(_), _, _) | (None, _, _) => {
            let message = "give either challenge, or username and password";
            return Err(ApiError::invalid("challenge", message));
        }
    };
    let attempt = Attempt::begin(&app, first.username(), &origin).await?;
    let session = attempt.settle(let_in_with_code(&app.api, &first, &code, &origin).await)?;
    Ok(Flat(tokens(&app.api, &session)?, Meta::default()))
}

/// Exchange a refresh token
///
/// Gives a new pair; the old refresh token is spent. One that is used a second time ends all tokens
/// that came from the same login, because one of its two users is a thief. A repetition within ten
/// seconds, as after a lost answer, gets the same refresh token again.
#[utoipa::path(
    post, path = "/api/v1/auth/refresh", tag = "auth",
    request_body = RefreshRequest,
    responses(
        (status = 200, description = "Tokens", body = TokenAnswer),
        (status = 401, description = "Unknown, spent or expired", body = ErrorBody),
    ),
)]
pub async fn refresh(
    State(api): State<Arc<Api>>,
    origin: Origin,
    Body(request): Body<RefreshRequest>,
) -> Result<Flat<TokenAnswer>, ApiError> {
    keys(&api)?;
    let token = RefreshText::parse(request.refresh_token.expose()).ok_or(ApiError::Unauthorized)?;
    for _ in 0..RACES_MAX {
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
/// The access token that asks and all refresh tokens of its login are worth nothing from now on.
#[utoipa::path(
    post, path = "/api/v1/auth/logout", tag = "auth",
    request_body(content = Option<LogoutRequest>, description = "May be left off"),
    responses((status = 200, description = "Logged out", body = MessageAnswer)),
    security(("jwt" = [])),
)]
pub async fn logout(
    caller: Caller,
    TokenOf(claims): TokenOf,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<LogoutRequest>,
) -> Result<Message, ApiError> {
    let state = api.member()?.local.store.state();
    let mut ops = Vec::new();
    let family = |id: &str| -> DocumentOp {
        records::delete(Collection::RefreshToken, &records::family_key(id), Expect::Any)
    };
    if let Some(claims) = &claims {
        ops.extend(records::revoke(&state, &claims.jti, claims.exp, api.now()));
        ops.extend(claims.fam.as_deref().map(family));
    }
    if let Some(refresh) = &request.refresh_token {
        let text = RefreshText::parse(refresh.expose());
        let text = text.ok_or_else(|| ApiError::invalid("refresh_token", "is none"))?;
        let stored = state.document(Collection::RefreshToken, &records::family_key(text.family));
        let stored = stored.and_then(records::read::<FamilyDoc>);
        if stored.is_some_and(|stored| stored.username == caller.username) {
            ops.push(family(text.family));
        }
    }
    let act = Act::new("logout", format!("user/{}", caller.username));
    let committed = api.commit(&(&caller).into(), ops, act).await?;
    Ok(Message("Logged out", Meta::at(committed.revision)))
}

/// Adds a user that comes by itself.
async fn add_newcomer(api: &Api, request: RegisterRequest, origin: &Origin) -> Answer<UserInfo> {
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
    let user = ApiUser::new(request.username, hash, role);
    let who = Who::arriving(&user.username, "", origin);
    let act = Act::new("user.register", format!("user/{}", user.username));
    let act = act.after(user_json(&user));
    add_user(api, &who, user, act, vec![]).await
}

/// Register
///
/// For everybody, if the settings allow it; the new user has the role `viewer`. While there is no
/// user at all, the first one becomes an administrator.
#[utoipa::path(
    post, path = "/api/v1/auth/register", tag = "auth",
    request_body = RegisterRequest,
    responses(
        (status = 201, description = "The new user", body = Envelope<UserInfo>),
        (status = 403, description = "Registration is closed", body = ErrorBody),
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
    // It stays counted as a failure, so that an address registers a few users only.
    let attempt = Attempt::begin(&app, &request.username, &origin).await?;
    match add_newcomer(&app.api, request, &origin).await {
        Ok(user) => Ok((StatusCode::CREATED, user)),
        Err(error) => attempt.settle(Err(error)),
    }
}

pub(crate) fn routes() -> Routes {
    routes![login, totp_login, refresh, logout, register]
}
