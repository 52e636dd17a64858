//! OpenID Connect Discovery. Anybody can start a login, so results are cached to limit the requests to the provider.

use super::REQUEST_TIMEOUT;
use super::error::ProviderError;
use crate::outbound::{call_json, trusting_client};
use api::types::config::{OauthProviderConfig, is_secure_url};
use context::clock;
use model::Tick;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

const SUCCESS_LIFETIME: Duration = Duration::from_secs(60);
const FAILURE_LIFETIME: Duration = Duration::from_secs(1);

/// The authorization, token and UserInfo endpoints.
type Endpoints = [String; 3];

struct Cached {
    config: OauthProviderConfig,
    expires: Tick,
    result: Result<Endpoints, ProviderError>,
}

/// Locked during a request, so that concurrent logins share it.
type Entry = Arc<tokio::sync::Mutex<Option<Cached>>>;

static CACHE: Mutex<BTreeMap<String, Entry>> = Mutex::new(BTreeMap::new());

/// Returns the endpoints of the provider `name`, with discovery for those that are not configured.
pub(super) async fn endpoints(
    name: &str,
    config: &OauthProviderConfig,
) -> Result<Endpoints, ProviderError> {
    let entry = {
        let mut cache = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
        cache.entry(name.to_owned()).or_default().clone()
    };
    let mut entry = entry.lock().await;
    if let Some(cached) = entry.as_ref()
        && cached.config == *config
        && clock::now() < cached.expires
    {
        return cached.result.clone();
    }
    let result = discover(config).await;
    let expires = clock::now() + if result.is_ok() { SUCCESS_LIFETIME } else { FAILURE_LIFETIME };
    *entry = Some(Cached { config: config.clone(), expires, result: result.clone() });
    result
}

async fn discover(config: &OauthProviderConfig) -> Result<Endpoints, ProviderError> {
    let issuer = config.issuer.trim_end_matches('/');
    let mut urls = config.endpoints().map(str::to_owned);
    // An endpoint that is not configured is empty.
    if !urls.contains(&String::new()) {
        return Ok(urls);
    }

    let http = trusting_client(REQUEST_TIMEOUT, &config.ca_certificate)?;
    let found: Value =
        call_json(http.get(format!("{issuer}/.well-known/openid-configuration"))).await?;
    // The document must name the issuer that it was requested from (OpenID Connect Discovery §4.3).
    if found["issuer"].as_str().map(|found| found.trim_end_matches('/')) != Some(issuer) {
        return Err(ProviderError::WrongIssuer);
    }
    for (url, key) in urls
        .iter_mut()
        .zip(["authorization_endpoint", "token_endpoint", "userinfo_endpoint"])
        .filter(|(url, _)| url.is_empty())
    {
        let secure = found[key].as_str().filter(|url| is_secure_url(url));
        secure.ok_or(ProviderError::NoSecureEndpoint(key))?.clone_into(url);
    }
    Ok(urls)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::sync::atomic::{AtomicUsize, Ordering};

    #[tokio::test]
    async fn concurrent_logins_share_one_request_until_the_settings_change() {
        static REQUESTS: AtomicUsize = AtomicUsize::new(0);
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let issuer = format!("http://{}", listener.local_addr().unwrap());
        let document = json!({
            "issuer": issuer, "authorization_endpoint": "https://id.example/a",
            "token_endpoint": "https://id.example/t", "userinfo_endpoint": "https://id.example/u",
        });
        let provider = axum::Router::new().fallback(async move || {
            REQUESTS.fetch_add(1, Ordering::Relaxed);
            document.to_string()
        });
        tokio::spawn(axum::serve(listener, provider).into_future());
        for (client_id, requests) in [("a", 1), ("a", 1), ("b", 2)] {
            let config = json!({ "issuer": issuer, "client_id": client_id });
            let config = serde_json::from_value(config).unwrap();
            for found in futures::future::join_all((0..50).map(|_| endpoints("id", &config))).await
            {
                assert_eq!(found.unwrap()[1], "https://id.example/t");
            }
            assert_eq!(REQUESTS.load(Ordering::Relaxed), requests);
        }
    }
}
