//! Single sign-on with OAuth 2.0 and OpenID Connect.

use super::problems::{NOT_A_CERTIFICATE, NOT_SECURE, Problems, is_optional_ca, is_secure_url};
use crate::{FieldError, Section};
use model::{Permission, Secret};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[Section {
    level: 9,
    // An identity provider can log anybody in with any role.
    permissions: Permission::ALL,
    errors: |config, _| config.oauth.errors(),
    ..Section::new("oauth")
}];

/// Single sign-on for the web console and the API.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct OauthConfig {
    /// Identity providers, by the name that the login page shows.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub providers: BTreeMap<String, OauthProviderConfig>,
}

/// An identity provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct OauthProviderConfig {
    /// Whether users can log in through it.
    pub enabled: bool,
    /// The kind of provider.
    pub provider_type: OauthProviderType,
    /// The issuer, whose discovery document names the three endpoints.
    #[schema(max_length = 255, example = "https://login.example.net/realms/staff")]
    pub issuer: String,
    /// The client's ID at the provider.
    #[schema(max_length = 255)]
    pub client_id: String,
    /// The client's secret; absent for a public client.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, min_length = 1, max_length = 512)]
    pub client_secret: Option<Secret>,
    /// The authorization endpoint, if there is no issuer.
    #[schema(max_length = 255)]
    pub auth_url: String,
    /// The token endpoint, if there is no issuer.
    #[schema(max_length = 255)]
    pub token_url: String,
    /// The UserInfo endpoint, if there is no issuer.
    #[schema(max_length = 255)]
    pub userinfo_url: String,
    /// The scopes to request, separated by spaces.
    #[schema(max_length = 255)]
    pub scopes: String,
    /// A CA certificate in PEM format to trust besides the host's.
    #[schema(max_length = 8192)]
    pub ca_certificate: String,
    /// The claim with the username. If empty, the first of `preferred_username`, `login` and `email`.
    #[schema(max_length = 63)]
    pub username_claim: String,
    /// The first match gives the user's role. Without a match the login is refused.
    #[schema(max_items = 64)]
    pub roles: Vec<OauthRoleConfig>,
}

impl Default for OauthProviderConfig {
    fn default() -> Self {
        Self {
            enabled: true,
            provider_type: OauthProviderType::default(),
            issuer: String::new(),
            client_id: String::new(),
            client_secret: None,
            auth_url: String::new(),
            token_url: String::new(),
            userinfo_url: String::new(),
            scopes: "openid email profile".to_owned(),
            ca_certificate: String::new(),
            username_claim: String::new(),
            roles: Vec::new(),
        }
    }
}

/// A kind of identity provider.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum OauthProviderType {
    /// Any provider, with `issuer` or the three endpoints.
    #[default]
    Oidc,
    /// Google, whose endpoints are known.
    Google,
    /// GitHub, whose endpoints are known.
    Github,
}

/// Gives a role to the users who have a value in a claim.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct OauthRoleConfig {
    /// The claim. Dots lead into objects, as in `realm_access.roles`.
    #[schema(min_length = 1, max_length = 255)]
    pub claim: String,
    /// Its value, or one of its values.
    #[schema(max_length = 255, example = "noc")]
    pub value: String,
    /// The role.
    #[schema(max_length = 64, example = "engineer")]
    pub role: String,
}

impl Default for OauthRoleConfig {
    fn default() -> Self {
        Self { claim: "groups".to_owned(), value: String::new(), role: String::new() }
    }
}

impl OauthProviderConfig {
    /// Returns the authorization, token and UserInfo endpoints. They are empty where they must be discovered.
    #[must_use]
    pub fn endpoints(&self) -> [&str; 3] {
        let known = match self.provider_type {
            OauthProviderType::Oidc => [""; 3],
            OauthProviderType::Google => [
                "https://accounts.google.com/o/oauth2/v2/auth",
                "https://oauth2.googleapis.com/token",
                "https://openidconnect.googleapis.com/v1/userinfo",
            ],
            OauthProviderType::Github => [
                "https://github.com/login/oauth/authorize",
                "https://github.com/login/oauth/access_token",
                "https://api.github.com/user",
            ],
        };
        let own = [&self.auth_url, &self.token_url, &self.userinfo_url];
        std::array::from_fn(|i| if own[i].is_empty() { known[i] } else { own[i].as_str() })
    }
}

impl OauthConfig {
    pub(super) fn errors(&self) -> Vec<FieldError> {
        let mut problems = Problems::new("oauth");
        problems.names("providers", &self.providers, 16);
        for (name, provider) in &self.providers {
            let mut require =
                |is_valid, key, why| problems.require(is_valid, &["providers", name, key], why);
            require(!provider.client_id.is_empty(), "client_id", "is missing");
            require(is_optional_ca(&provider.ca_certificate), "ca_certificate", NOT_A_CERTIFICATE);
            let is_complete = !provider.issuer.is_empty() || !provider.endpoints().contains(&"");
            require(
                is_complete,
                "issuer",
                "is missing; without it, set auth_url, token_url and userinfo_url",
            );
            let urls =
                ["auth_url", "token_url", "userinfo_url"].into_iter().zip(provider.endpoints());
            for (key, url) in urls.chain([("issuer", provider.issuer.as_str())]) {
                require(url.is_empty() || is_secure_url(url), key, NOT_SECURE);
            }
            let has_values =
                provider.roles.iter().all(|rule| !rule.value.is_empty() && !rule.role.is_empty());
            require(has_values, "roles", "needs a value and a role in each entry");
        }
        problems.into_errors()
    }
}
