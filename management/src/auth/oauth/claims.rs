//! Derives a user's name and role from the provider's claims.

use super::BASE64;
use super::error::ProviderError;
use crate::auth::external::{Identity, OAUTH_MARKER};
use crate::outbound::one_line;
use api::ApiError;
use api::types::config::OauthProviderConfig;
use base64::Engine as _;
use model::Secret;
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;

/// Allowed difference between the provider's clock and ours.
const SKEW_S: u64 = 300;

type Claims = Map<String, Value>;

/// Returns a claim's values. A name that is not a claim itself is a path with dots.
fn values(claims: &Claims, name: &str) -> Vec<String> {
    match claims.get(name).or_else(|| nested(claims, name)) {
        Some(Value::Array(items)) => items.iter().filter_map(scalar_text).collect(),
        other => other.and_then(scalar_text).into_iter().collect(),
    }
}

/// Returns the value at a path such as `realm_access.roles`.
fn nested<'a>(claims: &'a Claims, path: &str) -> Option<&'a Value> {
    let mut keys = path.split('.');
    let first = claims.get(keys.next()?)?;
    keys.try_fold(first, |value, key| value.get(key))
}

/// Returns a string, a number or a boolean as text.
fn scalar_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

fn payload(jwt: &str) -> Option<Claims> {
    serde_json::from_slice(&BASE64.decode(jwt.split('.').nth(1)?).ok()?).ok()
}

/// Adds the roles that Keycloak puts only into the access token. It came from the token endpoint, like the ID token.
pub(super) fn add_keycloak_roles(claims: &mut Claims, access_token: &str) {
    for (name, roles) in payload(access_token).unwrap_or_default() {
        if matches!(&*name, "realm_access" | "resource_access") {
            claims.entry(name).or_insert(roles);
        }
    }
}

fn has_verified_email(claims: &Claims) -> bool {
    values(claims, "email_verified") == ["true"]
}

/// Returns whether a claim has the value that a role needs.
fn has_value(claims: &Claims, claim: &str, value: &str) -> bool {
    // Anybody could have entered an address that the provider has not verified.
    if claim == "email" && !has_verified_email(claims) {
        return false;
    }
    // Keycloak's group mapper sends paths by default.
    let is_path = |found: &str| claim == "groups" && found.strip_prefix('/') == Some(value);
    values(claims, claim).iter().any(|found| found == value || is_path(found))
}

/// Describes what the provider has sent in a claim, for a user without a role.
fn describe(claims: &Claims, claim: &str) -> String {
    let found = values(claims, claim);
    if claims.get("_claim_names").is_some_and(|left_out| left_out.get(claim).is_some()) {
        format!("{claim} is too large for the token; have only this application's groups sent")
    } else if claim == "email" && !has_verified_email(claims) {
        "email is not marked as verified".to_owned()
    } else if found.is_empty() {
        format!("{claim} is missing")
    } else {
        one_line(&format!("{claim} has {}", found.join(", ")))
    }
}

/// Checks that an ID token is from the provider, for this client, unexpired, and about the user of `userinfo`.
fn check_id_token(
    token: &Claims,
    userinfo: &Claims,
    config: &OauthProviderConfig,
    now: u64,
) -> Result<(), ProviderError> {
    // A provider whose endpoints are all configured needs no issuer.
    let issuer = config.issuer.trim_end_matches('/');
    let has_issuer = values(token, "iss").iter().any(|found| found.trim_end_matches('/') == issuer);
    if !config.issuer.is_empty() && !has_issuer {
        return Err(ProviderError::WrongClaim("iss"));
    }
    if !values(token, "aud").contains(&config.client_id) {
        return Err(ProviderError::WrongClaim("aud"));
    }
    let expiry = token.get("exp").and_then(Value::as_u64);
    let is_current = expiry.is_some_and(|exp| now < exp.saturating_add(SKEW_S));
    if !is_current {
        return Err(ProviderError::WrongClaim("exp"));
    }
    // UserInfo must describe the same user as the token (OpenID Connect Core §5.3.2).
    if token.get("sub") != userinfo.get("sub") {
        return Err(ProviderError::WrongClaim("sub"));
    }
    Ok(())
}

/// Adds the ID token's claims to those from UserInfo. The token came from the token endpoint over TLS, so its signature
/// is not checked (OpenID Connect Core §3.1.3.7).
pub(super) fn merged(
    mut claims: Claims,
    id_token: Option<&str>,
    config: &OauthProviderConfig,
    now: u64,
) -> Result<Claims, ProviderError> {
    if let Some(token) = id_token {
        let mut all = payload(token).ok_or(ProviderError::MalformedIdToken)?;
        check_id_token(&all, &claims, config, now)?;
        // The address from UserInfo replaces the token's, and the token's `email_verified` does not vouch for it.
        if let Some(in_token) = all.get("email")
            && let Some(in_userinfo) = claims.get("email")
            && in_token != in_userinfo
        {
            all.remove("email_verified");
        }
        all.append(&mut claims);
        claims = all;
    }
    // An address that is marked as unverified must not become the user's name.
    if values(&claims, "email_verified") == ["false"] {
        claims.remove("email");
    }
    Ok(claims)
}

/// Returns the first value that is not empty among the claims `names`, or an error that names the `provider`.
fn first_value(provider: &str, claims: &Claims, names: &[&str]) -> Result<String, ApiError> {
    let found = names
        .iter()
        .find_map(|name| values(claims, name).into_iter().find(|value| !value.is_empty()));
    found.ok_or_else(|| {
        ApiError::denied(format!(
            "{provider} has sent no claim {}; check its scopes",
            names.join(" or ")
        ))
    })
}

impl Identity {
    /// Returns the user that a provider's claims describe. The first matching entry of `roles` gives the role.
    pub(super) fn of(
        provider: &str,
        config: &OauthProviderConfig,
        claims: &Claims,
    ) -> Result<Self, ApiError> {
        // Providers without OpenID Connect, such as GitHub, send `id` and `login`.
        let subject = first_value(provider, claims, &["sub", "id"])?;
        let username = match config.username_claim.as_str() {
            "" => first_value(provider, claims, &["preferred_username", "login", "email"])?,
            claim => first_value(provider, claims, &[claim])?,
        };

        let rule = config.roles.iter().find(|rule| has_value(claims, &rule.claim, &rule.value));
        let rule = rule.ok_or_else(|| {
            let used: BTreeSet<_> = config.roles.iter().map(|rule| &rule.claim).collect();
            let used: String = used.iter().map(|claim| describe(claims, claim) + ". ").collect();
            let sent = one_line(&Vec::from_iter(claims.keys().map(String::as_str)).join(", "));
            ApiError::denied(format!(
                "You have no role here: no entry of oauth.providers.{provider}.roles matches. {used}The claims are {sent}"
            ))
        })?;

        // The marker ties the account to the subject, which never changes, whereas a name may pass to another user.
        let marker = Secret::new(format!(
            "{OAUTH_MARKER}{provider}:{}",
            hex::encode(Sha256::digest(subject))
        ));
        Ok(Self { username, role: rule.role.clone(), marker })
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
        let claims = merged(userinfo.as_object().unwrap().clone(), Some(&token), &config, 1000)
            .map_err(|error| error.to_string())?;
        let found = Identity::of("id", &config, &claims).map_err(|error| error.to_string())?;
        Ok(format!("{} {}", found.username, found.role))
    }

    #[test]
    fn the_first_matching_rule_gives_the_role_and_a_foreign_token_none() {
        let ann = json!({ "sub": "7", "preferred_username": "ann", "email": "ann@example.net", "groups": ["noc"] });
        for (token, want) in [
            (json!({ "email_verified": true }), "ann engineer"),
            (json!({}), "ann viewer"),
            (json!({ "email_verified": true, "email": "other@example.org" }), "ann viewer"),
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

    #[test]
    fn a_group_may_be_a_path_and_a_refusal_says_what_was_sent() {
        for (token, want) in [
            (json!({ "groups": ["/noc"] }), "bob viewer"),
            (
                json!({ "groups": ["/guests/noc"] }),
                "groups has /guests/noc. realm_access.roles is missing",
            ),
            (json!({ "_claim_names": { "groups": "src1" } }), "groups is too large for the token"),
            (json!({ "email": "ann@example.net" }), "email is not marked as verified"),
        ] {
            let found = identity(&json!({ "sub": "7", "login": "bob" }), &token);
            assert!(found.clone().unwrap_or_else(|why| why).contains(want), "{found:?}");
        }
    }

    #[test]
    fn only_roles_are_taken_from_an_access_token() {
        let token = json!({ "realm_access": { "roles": ["noc"] }, "email_verified": true });
        let mut claims = Claims::new();
        add_keycloak_roles(&mut claims, "opaque");
        add_keycloak_roles(&mut claims, &format!("e30.{}.", BASE64.encode(token.to_string())));
        assert_eq!(json!(claims), json!({ "realm_access": { "roles": ["noc"] } }));
    }
}
