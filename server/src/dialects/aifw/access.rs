//! Logins: tokens, tickets, the second factor, and what holds for all of them.

use super::users::User;
use super::{Answer, Bare, Created, Done, Json, read, time};
use crate::http::extract::{Body, Enveloped, Flat, NoQuery, OptionalBody, Personal, TokenOf};
use crate::http::router::App;
use crate::operations::auth::{account, login, settings};
use api::PermissionSet;
use api::types::{
    AuthSettings, AuthSettingsUpdate, CodeRequest, LoginAnswer, LoginRequest, LogoutRequest,
    RefreshRequest, RegisterRequest, StreamTicket, TokenAnswer, TotpLoginRequest, TotpSetup,
};
use axum::Router;
use axum::extract::{Extension, State};
use axum::routing::{get, post};
use management::caller::{Caller, Hold, Origin};
use management::service::Api;
use model::{ApiRole, Secret};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Deserialize)]
struct Credentials {
    username: String,
    password: Secret,
    totp_code: Option<Secret>,
}

#[derive(Deserialize)]
struct Refresh {
    refresh_token: Secret,
}

#[derive(Deserialize)]
struct Code {
    code: Secret,
}

#[derive(Serialize)]
struct Tokens {
    access_token: Secret,
    /// `null` while there is no quorum to keep it.
    refresh_token: Option<Secret>,
    access_expires_at: String,
    refresh_expires_at: Option<String>,
    token_type: &'static str,
}

impl From<TokenAnswer> for Tokens {
    fn from(answer: TokenAnswer) -> Self {
        Self {
            access_token: answer.access_token,
            refresh_token: answer.refresh_token,
            access_expires_at: time(answer.access_expires_at),
            refresh_expires_at: answer.refresh_expires_at.map(time),
            token_type: "Bearer",
        }
    }
}

/// The answer to a right password: tokens, or the wish for a code.
#[derive(Serialize)]
struct Login {
    tokens: Option<Tokens>,
    totp_required: bool,
}

#[derive(Serialize)]
struct Myself {
    id: String,
    username: String,
    role: ApiRole,
    role_id: String,
    permissions: PermissionSet,
    totp_enabled: bool,
    auth_provider: String,
}

async fn log_in(
    app: State<App>,
    origin: Origin,
    Json(Credentials { username, password, .. }): Json<Credentials>,
) -> Answer<Bare<Login>> {
    let request = LoginRequest { username, password };
    let Flat(answer, _) = login::login(app, origin, Body(request)).await?;
    let tokens = match answer {
        LoginAnswer::Tokens(tokens) => Some((*tokens).into()),
        LoginAnswer::Challenge(_) => None,
    };
    Ok(Bare(Login { totp_required: tokens.is_none(), tokens }))
}

async fn log_in_with_code(
    app: State<App>,
    origin: Origin,
    Json(credentials): Json<Credentials>,
) -> Answer<Bare<Tokens>> {
    let request = TotpLoginRequest {
        username: Some(credentials.username),
        password: Some(credentials.password),
        totp_code: credentials.totp_code,
        ..TotpLoginRequest::default()
    };
    let Flat(tokens, _) = login::totp_login(app, origin, Body(request)).await?;
    Ok(Bare(tokens.into()))
}

async fn refresh(
    api: State<Arc<Api>>,
    origin: Origin,
    Json(Refresh { refresh_token }): Json<Refresh>,
) -> Answer<Bare<Tokens>> {
    let request = RefreshRequest { refresh_token };
    let Flat(tokens, _) = login::refresh(api, origin, Body(request)).await?;
    Ok(Bare(tokens.into()))
}

async fn log_out(
    caller: Caller,
    claims: TokenOf,
    api: State<Arc<Api>>,
    Json(Refresh { refresh_token }): Json<Refresh>,
) -> Answer<Done> {
    let request = LogoutRequest { refresh_token: Some(refresh_token) };
    let done = login::logout(caller, claims, api, OptionalBody(request)).await?;
    Ok(Done(done.0.to_owned()))
}

async fn register(
    app: State<App>,
    origin: Origin,
    Json(Credentials { username, password, .. }): Json<Credentials>,
) -> Answer<Created<User>> {
    let request = RegisterRequest { username, password };
    let (_, Enveloped(user, _)) = login::register(app, origin, Body(request)).await?;
    Ok(Created(user.into()))
}

async fn myself(caller: Caller, api: State<Arc<Api>>) -> Answer<Bare<Myself>> {
    let Enveloped(me, _) = account::me(caller, api, read(NoQuery {})).await?;
    Ok(Bare(Myself {
        id: me.id,
        username: me.username,
        role: me.role,
        role_id: me.role_id,
        permissions: me.permissions,
        totp_enabled: me.totp_enabled,
        auth_provider: me.auth_provider,
    }))
}

async fn ticket(
    caller: Caller,
    hold: Extension<Hold>,
    api: State<Arc<Api>>,
) -> Answer<Bare<StreamTicket>> {
    let Flat(ticket, _) = account::stream_ticket(caller, hold, api).await?;
    Ok(Bare(ticket))
}

async fn begin_factor(caller: Personal, api: State<Arc<Api>>) -> Answer<Bare<TotpSetup>> {
    let Enveloped(setup, _) = account::totp_setup(caller, api).await?;
    Ok(Bare(setup))
}

async fn confirm_factor(
    caller: Personal,
    origin: Origin,
    app: State<App>,
    Json(Code { code }): Json<Code>,
) -> Answer<Done> {
    let done = account::totp_verify(caller, origin, app, Body(CodeRequest { code })).await?;
    Ok(Done(done.0.to_owned()))
}

async fn drop_factor(
    caller: Personal,
    origin: Origin,
    app: State<App>,
    Json(Code { code }): Json<Code>,
) -> Answer<Done> {
    let done = account::totp_disable(caller, origin, app, Body(CodeRequest { code })).await?;
    Ok(Done(done.0.to_owned()))
}

async fn show_settings(api: State<Arc<Api>>) -> Answer<Bare<AuthSettings>> {
    let Enveloped(settings, _) = settings::auth_settings(api, read(NoQuery {})).await?;
    Ok(Bare(settings))
}

async fn change_settings(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(request): Json<AuthSettingsUpdate>,
) -> Answer<Done> {
    settings::update_auth_settings(caller, api, Body(request)).await?;
    Ok(Done("The settings of logins are changed".to_owned()))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/auth/login", post(log_in))
        .route("/api/v1/auth/totp/login", post(log_in_with_code))
        .route("/api/v1/auth/refresh", post(refresh))
        .route("/api/v1/auth/logout", post(log_out))
        .route("/api/v1/auth/register", post(register))
        .route("/api/v1/auth/me", get(myself))
        .route("/api/v1/auth/ws-ticket", post(ticket))
        .route("/api/v1/auth/totp/setup", post(begin_factor))
        .route("/api/v1/auth/totp/verify", post(confirm_factor))
        .route("/api/v1/auth/totp/disable", post(drop_factor))
        .route("/api/v1/auth/settings", get(show_settings).put(change_settings))
}
