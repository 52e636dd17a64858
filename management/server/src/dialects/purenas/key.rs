//! PureNAS authentication: the configured key, from an allowed source address.

use super::DialectError;
use crate::http::extract::{dialect_caller, peer};
use crate::http::router::{App, QueryCredential};
use api::types::config::{Network, PurenasConfig};
use axum::extract::FromRequestParts;
use axum::http::Method;
use axum::http::request::Parts;
use context::settings::running;
use management::auth::caller::Caller;
use management::auth::secret::same_secret;
use model::Secret;
use std::net::IpAddr;

const UNAUTHORIZED: &str = "Unauthorized access";
const WRONG_KEY: &str = "Invalid API key";
/// HEAD is rejected: it must not change anything (RFC 9110 §9.3.2), but this dialect's GET does.
const ONLY_GET: &str = "Only GET is supported";
/// Username in logs for requests with the configured key.
const CALLER: &str = "purenas";

/// Extractor that requires a GET request with the configured key.
pub(super) struct Keyed(pub(super) Caller);

impl FromRequestParts<App> for Keyed {
    type Rejection = DialectError;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Self, DialectError> {
        if parts.method != Method::GET {
            return Err(DialectError::Request(ONLY_GET));
        }
        let member = app.api.process.member.get().ok_or(DialectError::Request(UNAUTHORIZED))?;
        let running = running(&member.context.store.state());
        let empty = Secret::new("");
        let given = parts.extensions.get::<QueryCredential>().map_or(&empty, |given| &given.0);
        check(&running.config.api.purenas, given, peer(parts)).map_err(DialectError::Request)?;
        Ok(Self(dialect_caller(parts, CALLER.to_owned())))
    }
}

/// Checks the key and the source address. The dialect is disabled without a configured key. If `allowed` lists
/// networks, only they have access.
fn check(config: &PurenasConfig, given: &Secret, from: Option<IpAddr>) -> Result<(), &'static str> {
    let PurenasConfig { key, allowed } = config;
    let key = key.as_ref().ok_or(UNAUTHORIZED)?;
    if !same_secret(given.expose(), key.expose()) {
        return Err(WRONG_KEY);
    }
    if allowed.is_empty() {
        return Ok(());
    }
    let Some(from) = from else { return Err(UNAUTHORIZED) };
    let is_allowed = allowed
        .iter()
        .any(|network: &Network| network.get().is_some_and(|network| network.contains(&from)));
    if is_allowed { Ok(()) } else { Err(UNAUTHORIZED) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_configured_key_is_accepted() {
        let key = "0123456789abcdef";
        let disabled = PurenasConfig::default();
        let open = PurenasConfig { key: Some(Secret::new(key)), ..PurenasConfig::default() };
        let try_key = |config: &PurenasConfig, key: &str| check(config, &Secret::new(key), None);
        assert_eq!(try_key(&open, key), Ok(()));
        for wrong in ["", "0123456789abcde", "0123456789abcdef0", "0123456789ABCDEF"] {
            assert_eq!(try_key(&open, wrong), Err(WRONG_KEY));
        }
        for any in ["", key] {
            assert_eq!(try_key(&disabled, any), Err(UNAUTHORIZED));
        }
    }

    #[test]
    fn only_the_listed_networks_have_access() {
        let key = Secret::new("0123456789abcdef");
        let anywhere = PurenasConfig { key: Some(key.clone()), allowed: Vec::new() };
        let allowed = vec!["10.0.0.0/8".into(), "192.0.2.7".into()];
        let listed = PurenasConfig { key: Some(key.clone()), allowed };
        let rows = [
            (Some("10.1.2.3"), true),
            (Some("192.0.2.7"), true),
            (Some("192.0.2.8"), false),
            (None, false),
        ];
        for (from, want) in rows {
            let from = from.map(|text| text.parse().unwrap());
            assert_eq!(check(&listed, &key, from).is_ok(), want, "{from:?}");
            assert!(check(&anywhere, &key, from).is_ok(), "no list");
        }
    }
}
