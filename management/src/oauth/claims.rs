//! Derives a user's name and role from the provider's claims.

use super::BASE64;
use api::ApiError;
use api::types::config::OauthProviderConfig;
use base64::Engine as _;
use model::{ApiUser, Secret};
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};

/// Start of what such a user has in place of a password hash. No password matches it.
const MARKER: &str = "oauth:";
/// Allowed difference between the provider's clock and ours.
const SKEW_S: u64 = 300;

type Claims = Map<String, Value>;

/// A user as an identity provider knows it.
#[derive(Clone, Debug)]
pub struct Identity {
    /// Its name.
    pub username: String,
    /// Its role.
    pub role: String,
    /// Takes the place of its password hash. It names the provider and the user's immutable ID there.
    pub marker: Secret,
}

/// Returns a claim's values. A name that is not a claim itself is a path with dots.
fn values(claims: &Claims, name: &str) -> Vec<String> {
    let nested = || {
        let mut keys = name.split('.');
        let first = claims.get(keys.next()?)?;
        keys.try_fold(first, |value, key| value.get(key))
    };
    let text = |value: &Value| {
        value
            .as_str()
            .map(str::to_owned)
            .or_else(|| (value.is_number() || value.is_boolean()).then(|| value.to_string()))
    };
    match claims.get(name).or_else(nested) {
        Some(Value::Array(items)) => items.iter().filter_map(text).collect(),
        other => other.and_then(text).into_iter().collect(),
    }
}

/// Adds the ID token's claims to those from UserInfo. It came from the token endpoint over TLS, so its signature is not
/// checked (OpenID Connect Core §3.1.3.7).
pub(super) fn merged(
    mut claims: Claims,
    id_token: Option<&str>,
    config: &OauthProviderConfig,
    now: u64,
) -> Result<Claims, String> {
    if let Some(token) = id_token {
        let payload = token.split('.').nth(1).and_then(|payload| BASE64.decode(payload).ok());
        let mut all: Claims = payload
            .and_then(|payload| serde_json::from_slice(&payload).ok())
            .ok_or("its ID token is malformed")?;
        let is_issuer =
            |found: &String| found.trim_end_matches('/') == config.issuer.trim_end_matches('/');
        for (is_valid, claim) in [
            (config.issuer.is_empty() || values(&all, "iss").iter().any(is_issuer), "iss"),
            (values(&all, "aud").contains(&config.client_id), "aud"),
            (
                all.get("exp")
                    .and_then(Value::as_u64)
                    .is_some_and(|exp| now < exp.saturating_add(SKEW_S)),
                "exp",
            ),
            (all.get("sub") == claims.get("sub"), "sub"),
        ] {
            if !is_valid {
                return Err(format!("its ID token has a wrong {claim}"));
            }
        }
        all.append(&mut claims);
        claims = all;
    }
    if values(&claims, "email_verified") == ["false"] {
        claims.remove("email");
    }
    Ok(claims)
}

impl Identity {
    pub(super) fn of(
        provider: &str,
        config: &OauthProviderConfig,
        claims: &Claims,
    ) -> Result<Self, ApiError> {
        let first = |names: &[&str]| {
            let found = names
                .iter()
                .find_map(|name| values(claims, name).into_iter().find(|value| !value.is_empty()));
            found.ok_or_else(|| {
                ApiError::denied(format!(
                    "{provider} has sent no claim {}; check its scopes",
                    names.join(" or ")
                ))
            })
        };
        let subject = first(&["sub", "id"])?;
        let username = match config.username_claim.as_str() {
            "" => first(&["preferred_username", "login", "email"])?,
            claim => first(&[claim])?,
        };
        let rule =
            config.roles.iter().find(|rule| values(claims, &rule.claim).contains(&rule.value));
        let rule = rule.ok_or_else(|| {
            ApiError::denied(format!(
                "You have no role here: no entry of oauth.providers.{provider}.roles matches"
            ))
        })?;
        let marker =
            Secret::new(format!("{MARKER}{provider}:{}", hex::encode(Sha256::digest(subject))));
        Ok(Self { username, role: rule.role.clone(), marker })
    }

    /// Returns the provider of a user who has no password.
    #[must_use]
    pub fn provider_of(user: &ApiUser) -> Option<&str> {
        Some(user.password_hash.expose().strip_prefix(MARKER)?.split_once(':')?.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn identity(userinfo: &Value, token: &Value) -> Result<String, String> {
        let config: OauthProviderConfig = serde_json::from_value(
            json!({ "issuer": "https://id.example/", "client_id": "bng", "roles": [
            { "claim": "realm_access.roles", "value": "root", "role": "admin" },
            { "claim": "email", "value": "ann@example.net", "role": "engineer" },
            { "value": "noc", "role": "viewer" },
        ] }),
        )
        .unwrap();
        let mut payload =
            json!({ "iss": "https://id.example", "aud": ["bng"], "exp": 1000, "sub": "7" });
        payload.as_object_mut().unwrap().extend(token.as_object().unwrap().clone());
        let token = format!("e30.{}.", BASE64.encode(payload.to_string()));
        let claims = merged(userinfo.as_object().unwrap().clone(), Some(&token), &config, 1000)?;
        let found = Identity::of("id", &config, &claims).map_err(|error| error.to_string())?;
        Ok(format!("{} {}", found.username, found.role))
    }

    #[test]
    fn the_first_matching_rule_gives_the_role_and_a_foreign_token_none() {
        let ann = json!({ "sub": "7", "preferred_username": "ann", "email": "ann@example.net", "groups": ["noc"] });
        for (token, want) in [
            (json!({}), "ann engineer"),
            (json!({ "realm_access": { "roles": ["root"] } }), "ann admin"),
            (json!({ "email_verified": false }), "ann viewer"),
            (json!({ "iss": "https://other.example" }), "its ID token has a wrong iss"),
            (json!({ "aud": "other" }), "its ID token has a wrong aud"),
            (json!({ "exp": 1 }), "its ID token has a wrong exp"),
            (json!({ "sub": "8" }), "its ID token has a wrong sub"),
        ] {
            assert_eq!(identity(&ann, &token).unwrap_or_else(|why| why), want);
        }
        let stranger =
            identity(&json!({ "sub": "7", "login": "bob", "groups": "nocturnal" }), &json!({}));
        assert!(stranger.unwrap_err().contains("no role here"));
    }
}
