//! Authentication: tokens, stream tickets, 2FA and login settings.

use super::users::User;
use super::{AifwResult, Bare, Created, Done, Json, read, time};
use crate::http::extract::{Body, Enveloped, Flat, LoginCaller, NoQuery, OptionalBody, TokenOf};
use crate::http::router::App;
use crate::http::routes::{get, post, put};
use crate::operations::auth::{account, login, settings};
use api::PermissionSet;
use api::types::{
    AuthSettings, AuthSettingsUpdate, CodeRequest, LoginAnswer, LoginRequest, LogoutRequest,
    RefreshRequest, RegisterRequest, StreamTicket, TokenAnswer, TotpLoginRequest, TotpSetup,
};
use axum::Router;
use axum::extract::{Extension, State};
use management::auth::caller::{Caller, CredentialRef, Origin};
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
    /// `null` if it could not be stored for lack of a quorum.
    refresh_token: Option<Secret>,
    access_expires_at: String,
    refresh_expires_at: Option<String>,
    token_type: &'static str,
}

impl From<TokenAnswer> for Tokens {
    fn from(response: TokenAnswer) -> Self {
        Self {
            access_token: response.access_token,
            refresh_token: response.refresh_token,
            access_expires_at: time(response.access_expires_at),
            refresh_expires_at: response.refresh_expires_at.map(time),
            token_type: "Bearer",
        }
    }
}

/// Response to a correct password: tokens, or a request for the TOTP code.
#[derive(Serialize)]
struct Login {
    tokens: Option<Tokens>,
    totp_required: bool,
}

#[derive(Serialize)]
struct CurrentUser {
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
) -> AifwResult<Bare<Login>> {
    let request = LoginRequest { username, password };
    let Flat(response, _) = login::login(app, origin, Body(request)).await?;
    let tokens = match response {
        LoginAnswer::Tokens(tokens) => Some((*tokens).into()),
        LoginAnswer::Challenge(_) => None,
    };
    Ok(Bare(Login { totp_required: tokens.is_none(), tokens }))
}

async fn log_in_with_code(
    app: State<App>,
    origin: Origin,
    Json(credentials): Json<Credentials>,
) -> AifwResult<Bare<Tokens>> {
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
) -> AifwResult<Bare<Tokens>> {
    let request = RefreshRequest { refresh_token };
    let Flat(tokens, _) = login::refresh(api, origin, Body(request)).await?;
    Ok(Bare(tokens.into()))
}

async fn log_out(
    caller: Caller,
    claims: TokenOf,
    api: State<Arc<Api>>,
    Json(Refresh { refresh_token }): Json<Refresh>,
) -> AifwResult<Done> {
    let request = LogoutRequest { refresh_token: Some(refresh_token) };
    let done = login::logout(caller, claims, api, OptionalBody(request)).await?;
    Ok(Done(done.0.to_owned()))
}

async fn register(
    app: State<App>,
    origin: Origin,
    Json(Credentials { username, password, .. }): Json<Credentials>,
) -> AifwResult<Created<User>> {
    let request = RegisterRequest { username, password };
    let (_, Enveloped(user, _)) = login::register(app, origin, Body(request)).await?;
    Ok(Created(user.into()))
}

async fn current_user(caller: Caller, api: State<Arc<Api>>) -> AifwResult<Bare<CurrentUser>> {
    let Enveloped(me, _) = account::me(caller, api, read(NoQuery {})).await?;
    Ok(Bare(CurrentUser {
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
    credential_ref: Extension<CredentialRef>,
    api: State<Arc<Api>>,
) -> AifwResult<Bare<StreamTicket>> {
    let Flat(ticket, _) = account::stream_ticket(caller, credential_ref, api).await?;
    Ok(Bare(ticket))
}

async fn begin_totp(caller: LoginCaller, api: State<Arc<Api>>) -> AifwResult<Bare<TotpSetup>> {
    let Enveloped(setup, _) = account::totp_setup(caller, api).await?;
    Ok(Bare(setup))
}

async fn confirm_totp(
    caller: LoginCaller,
    origin: Origin,
    app: State<App>,
    Json(Code { code }): Json<Code>,
) -> AifwResult<Done> {
    let done = account::totp_verify(caller, origin, app, Body(CodeRequest { code })).await?;
    Ok(Done(done.0.to_owned()))
}

async fn disable_totp(
    caller: LoginCaller,
    origin: Origin,
    app: State<App>,
    Json(Code { code }): Json<Code>,
) -> AifwResult<Done> {
    let done = account::totp_disable(caller, origin, app, Body(CodeRequest { code })).await?;
    Ok(Done(done.0.to_owned()))
}

async fn show_settings(api: State<Arc<Api>>) -> AifwResult<Bare<AuthSettings>> {
    let Enveloped(settings, _) = settings::auth_settings(api, read(NoQuery {})).await?;
    Ok(Bare(settings))
}

async fn change_settings(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(request): Json<AuthSettingsUpdate>,
) -> AifwResult<Done> {
    settings::update_auth_settings(caller, api, Body(request)).await?;
    Ok(Done("Login settings updated".to_owned()))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/auth/login", post(log_in))
        .route("/api/v1/auth/totp/login", post(log_in_with_code))
        .route("/api/v1/auth/refresh", post(refresh))
        .route("/api/v1/auth/logout", post(log_out))
        .route("/api/v1/auth/register", post(register))
        .route("/api/v1/auth/me", get(current_user))
        .route("/api/v1/auth/ws-ticket", post(ticket))
        .route("/api/v1/auth/totp/setup", post(begin_totp))
        .route("/api/v1/auth/totp/verify", post(confirm_totp))
        .route("/api/v1/auth/totp/disable", post(disable_totp))
        .route("/api/v1/auth/settings", get(show_settings).merge(put(change_settings)))
}
