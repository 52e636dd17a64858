//! Single sign-on: the authorization code flow of OAuth 2.0 (RFC 6749 §4.1) with PKCE (RFC 7636) and OpenID Connect.
//!
//! Nothing is stored between the two steps. The `state` is signed with the cluster's secret and the PKCE verifier is
//! derived from it, so any node can finish a login.

mod claims;
mod discovery;
mod error;

use crate::auth::external::Identity;
use crate::auth::secret::{derive, same_secret};
use crate::outbound::{call_json, exchange, failure, one_line, trusting_client};
use api::ApiError;
use api::types::config::{OauthProviderConfig, OauthProviderType, is_secure_url};
use api::types::oauth::{AuthorizeAnswer, CallbackQuery};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use context::settings::running;
use error::ProviderError;
use futures::future::{BoxFuture, FutureExt as _};
use oauth2::basic::{
    BasicErrorResponse, BasicRevocationErrorResponse, BasicTokenIntrospectionResponse,
    BasicTokenType,
};
use oauth2::{
    AsyncHttpClient, AuthUrl, AuthorizationCode, ClientId, ClientSecret, CsrfToken, EndpointNotSet,
    EndpointSet, ExtraTokenFields, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl,
    RequestTokenError, Scope, StandardRevocableToken, StandardTokenResponse, TokenResponse as _,
    TokenUrl,
};
use raft_store::State;
use serde::{Deserialize, Serialize};
use std::fmt::Display;
use std::time::Duration;

/// Time for a user to log in at the provider.
const STATE_LIFETIME_S: u64 = 600;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
const REDIRECT_BYTES_MAX: usize = 512;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct IdToken {
    id_token: Option<String>,
}

impl ExtraTokenFields for IdToken {}

type Client<HasUrls> = oauth2::Client<
    BasicErrorResponse,
    StandardTokenResponse<IdToken, BasicTokenType>,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
    HasUrls,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    HasUrls,
>;

/// Sends the OAuth client's requests with our timeouts and size limits.
struct Transport(reqwest::Client);

impl<'a> AsyncHttpClient<'a> for Transport {
    type Error = std::io::Error;
    type Future = BoxFuture<'a, Result<oauth2::HttpResponse, Self::Error>>;

    fn call(&'a self, request: oauth2::HttpRequest) -> Self::Future {
        Box::pin(exchange(&self.0, request))
    }
}

/// The content of `state`.
#[derive(Serialize, Deserialize)]
struct Login {
    nonce: u64,
    expires_at: u64,
    redirect_uri: String,
}

/// An enabled identity provider.
pub struct Provider<'a> {
    state: &'a State,
    name: String,
    config: OauthProviderConfig,
}

impl<'a> Provider<'a> {
    /// Finds a provider by its name in any case.
    ///
    /// # Errors
    /// There is no such provider, or it is disabled.
    pub fn named(state: &'a State, name: &str) -> Result<Self, ApiError> {
        let settings = running(state);
        let all = &settings.config.oauth.providers;
        let found = all
            .get_key_value(name)
            .or_else(|| all.iter().find(|(other, _)| other.eq_ignore_ascii_case(name)));
        let (name, config) = found
            .filter(|(_, config)| config.enabled)
            .ok_or_else(|| ApiError::not_found("that identity provider"))?;
        Ok(Self { state, name: name.clone(), config: config.clone() })
    }

    fn failure(&self, cause: impl Display) -> ApiError {
        failure(&format!("identity provider {}", self.name), cause)
    }

    /// Returns the error for a login that the provider has refused with the code `error`.
    fn refusal(&self, error: &str) -> ApiError {
        ApiError::denied(format!("{} has refused the login: {}", self.name, one_line(error)))
    }

    fn signed(&self, login: &str, binding: Option<&str>) -> String {
        let signature =
            derive(self.state, "oauth-state", &[&self.name, login, binding.unwrap_or_default()]);
        format!("{login}.{}", BASE64.encode(signature))
    }

    fn verifier(&self, state: &str) -> PkceCodeVerifier {
        PkceCodeVerifier::new(BASE64.encode(derive(self.state, "oauth-pkce", &[state])))
    }

    /// Returns the OAuth client and the UserInfo endpoint.
    async fn client(
        &self,
        redirect_uri: String,
    ) -> Result<(Client<EndpointSet>, String), ProviderError> {
        let [auth, token, userinfo] = discovery::endpoints(&self.name, &self.config).await?;
        let mut client =
            Client::<EndpointNotSet>::new(ClientId::new(self.config.client_id.clone()))
                .set_auth_uri(AuthUrl::new(auth)?)
                .set_token_uri(TokenUrl::new(token)?)
                .set_redirect_uri(RedirectUrl::new(redirect_uri)?);
        if let Some(secret) = &self.config.client_secret {
            client = client.set_client_secret(ClientSecret::new(secret.expose().to_owned()));
        }
        Ok((client, userinfo))
    }

    /// Begins a login at `now`, in Unix seconds.
    ///
    /// # Errors
    /// The redirect URI is invalid, or discovery fails.
    pub async fn authorize(
        &self,
        redirect_uri: String,
        binding: Option<&str>,
        now: u64,
    ) -> Result<AuthorizeAnswer, ApiError> {
        if !is_secure_url(&redirect_uri) || redirect_uri.len() > REDIRECT_BYTES_MAX {
            return Err(ApiError::invalid(
                "redirect_uri",
                "must be an https URL of at most 512 bytes",
            ));
        }
        let login =
            Login { nonce: rand::random(), expires_at: now + STATE_LIFETIME_S, redirect_uri };
        let state =
            self.signed(&BASE64.encode(serde_json::to_vec(&login).unwrap_or_default()), binding);
        let (client, _) = self.client(login.redirect_uri).await.map_err(|why| self.failure(why))?;

        // GitHub is no OpenID Connect provider, and does not know the scopes of that standard.
        let is_github = self.config.provider_type == OauthProviderType::Github;
        let scopes = self
            .config
            .scopes
            .split_whitespace()
            .filter(|scope| !(is_github && ["openid", "email", "profile"].contains(scope)))
            .map(|scope| Scope::new(scope.to_owned()));
        let (url, _) = client
            .authorize_url(|| CsrfToken::new(state.clone()))
            .add_scopes(scopes)
            .set_pkce_challenge(PkceCodeChallenge::from_code_verifier_sha256(
                &self.verifier(&state),
            ))
            .url();
        Ok(AuthorizeAnswer { authorize_url: url.into(), state })
    }

    /// Returns the login in `state`, if this cluster has signed it for this `binding` and it has not expired.
    fn login_of(&self, state: &str, binding: Option<&str>, now: u64) -> Option<Login> {
        let (encoded, _signature) = state.split_once('.')?;
        if !same_secret(state, &self.signed(encoded, binding)) {
            return None;
        }
        let login: Login = serde_json::from_slice(&BASE64.decode(encoded).ok()?).ok()?;
        if now < login.expires_at { Some(login) } else { None }
    }

    /// Exchanges the code for the user's identity.
    ///
    /// # Errors
    /// The `state` is not ours, the provider refuses the code or fails, or the user has no role.
    pub async fn identify(&self, query: &CallbackQuery, now: u64) -> Result<Identity, ApiError> {
        if let Some(error) = &query.error {
            return Err(self.refusal(error));
        }
        let code = query.code.as_deref().unwrap_or_default();
        let state = query.state.as_deref().unwrap_or_default();
        if code.is_empty() || state.is_empty() {
            return Err(ApiError::BadRequest { message: "code and state are required".to_owned() });
        }
        let login = self.login_of(state, query.binding.as_deref(), now);
        let login = login.ok_or_else(|| {
            ApiError::denied("This login has expired or began in another browser; start again")
        })?;

        let http = trusting_client(REQUEST_TIMEOUT, &self.config.ca_certificate)
            .map_err(|why| self.failure(why))?;
        let (client, userinfo) =
            self.client(login.redirect_uri).await.map_err(|why| self.failure(why))?;
        let request = client
            .exchange_code(AuthorizationCode::new(code.to_owned()))
            .set_pkce_verifier(self.verifier(state));
        let tokens =
            request.request_async(&Transport(http.clone())).boxed().await.map_err(|error| {
                match error {
                    RequestTokenError::ServerResponse(error) => {
                        self.refusal(error.error().as_ref())
                    }
                    RequestTokenError::Request(error) => self.failure(error),
                    RequestTokenError::Parse(..) | RequestTokenError::Other(_) => {
                        self.failure("its token endpoint has sent no token")
                    }
                }
            })?;

        let claims =
            call_json(http.get(userinfo).bearer_auth(tokens.access_token().secret())).await;
        let claims = claims.map_err(ProviderError::Http).and_then(|mut claims| {
            claims::add_keycloak_roles(&mut claims, tokens.access_token().secret());
            claims::merged(claims, tokens.extra_fields().id_token.as_deref(), &self.config, now)
        });
        Identity::of(&self.name, &self.config, &claims.map_err(|why| self.failure(why))?)
    }
}
