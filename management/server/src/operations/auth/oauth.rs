//! Single sign-on: the identity providers, and the two steps of a login.

use super::attempt::Attempt;
use super::external::user_of;
use super::login::admit;
use crate::http::extract::{ApiResult, Enveloped, Flat, NoQuery, PathArg, Read};
use crate::http::router::App;
use crate::http::routes::{Routes, routes};
use crate::operations::objects::{Kind, Subject, kind};
use api::types::config::OauthProviderConfig;
use api::types::oauth::{AuthorizeAnswer, AuthorizeQuery, CallbackQuery, OauthLogins};
use api::types::{Envelope, ErrorBody, LoginAnswer};
use api::{ApiError, Permission};
use axum::extract::State;
use axum::http::{HeaderMap, header};
use context::settings::running;
use management::auth::caller::{Meta, Origin};
use management::auth::oauth::Provider;
use management::service::Api;
use std::sync::Arc;

const SUBJECT: Subject =
    Subject { tag: "auth", reads: Permission::SettingsRead, writes: Permission::SettingsWrite };
pub(crate) static PROVIDERS: Kind = kind!(SUBJECT, "auth/oauth/providers", "identity provider", oauth.providers: OauthProviderConfig);

/// List the identity providers for a login page
///
/// Needs no credential.
#[utoipa::path(
    get, path = "/api/v1/auth/oauth", tag = "auth",
    responses(
        (status = 200, description = "Done", body = Envelope<OauthLogins>),
    ),
)]
pub async fn list_oauth_logins(
    State(api): State<Arc<Api>>,
    _: Read<NoQuery>,
) -> ApiResult<OauthLogins> {
    let settings = running(&api.member()?.context.store.state());
    let enabled = settings.config.oauth.providers.iter().filter(|(_, provider)| provider.enabled);
    let providers = enabled.map(|(name, _)| name.clone()).collect();
    Ok(Enveloped(OauthLogins { providers }, Meta::default()))
}

/// Begin a login through an identity provider
///
/// Open `authorize_url` in a browser. The response has no envelope.
#[utoipa::path(
    get, path = "/api/v1/auth/oauth/{provider}/authorize", tag = "auth",
    params(("provider" = String, Path, description = "The provider's name"), AuthorizeQuery),
    responses(
        (status = 200, description = "Done", body = AuthorizeAnswer),
        (status = 404, description = "No such provider", body = ErrorBody),
        (status = 502, description = "The provider is unreachable", body = ErrorBody),
    ),
)]
pub async fn oauth_authorize(
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    headers: HeaderMap,
    Read { query, .. }: Read<AuthorizeQuery>,
) -> Result<Flat<AuthorizeAnswer>, ApiError> {
    let state = api.member()?.context.store.state();
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    // The provider accepts only registered URIs, so a forged Host header gains nothing.
    let redirect_uri = query
        .redirect_uri
        .unwrap_or_else(|| format!("https://{host}/api/v1/auth/oauth/{name}/callback"));
    let begun = Provider::named(&state, &name)?
        .authorize(redirect_uri, query.binding.as_deref(), api.now().as_secs())
        .await?;
    Ok(Flat(begun, Meta::default()))
}

/// Finish a login through an identity provider
///
/// Exchanges the code, and responds like `auth/login`. Any node can finish a login that another has begun.
#[utoipa::path(
    get, path = "/api/v1/auth/oauth/{provider}/callback", tag = "auth",
    params(("provider" = String, Path, description = "The provider's name"), CallbackQuery),
    responses(
        (status = 200, description = "Tokens, or a 2FA challenge", body = LoginAnswer),
        (status = 403, description = "The state or code is refused, or the user has no role", body = ErrorBody),
        (status = 404, description = "No such provider", body = ErrorBody),
        (status = 502, description = "The provider is unreachable", body = ErrorBody),
    ),
)]
pub(crate) async fn oauth_callback(
    State(app): State<App>,
    origin: Origin,
    PathArg(name): PathArg<String>,
    Read { query, .. }: Read<CallbackQuery>,
) -> Result<Flat<LoginAnswer>, ApiError> {
    let state = app.api.member()?.context.store.state();
    let identity =
        Provider::named(&state, &name)?.identify(&query, app.api.now().as_secs()).await?;
    let attempt = Attempt::begin(&app, &identity.username, &origin).await?;
    match user_of(&app.api, identity, &origin).await {
        Ok(user) => admit(&app.api, attempt, &user, None, &origin).await,
        Err(error) => attempt.settle(Err(error)),
    }
}

pub(super) fn routes() -> Routes {
    routes![list_oauth_logins, oauth_authorize, oauth_callback].merge(PROVIDERS.routes())
}
