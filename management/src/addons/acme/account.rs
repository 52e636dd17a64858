//! The cluster's account at the CA. Its key is replicated.

use super::error::AcmeError;
use crate::audit::Journal;
use crate::outbound::{exchange, failure, trusting_client};
use api::ApiError;
use api::types::config::AcmeConfig;
use axum::body::{Body, Bytes, to_bytes};
use axum::http::Request;
use context::NodeContext;
use context::settings::document;
use futures::future::BoxFuture;
use instant_acme::{Account, BodyWrapper, BytesResponse, Error, HttpClient, NewAccount};
use model::{Collection, Secret};
use raft_store::{Expect, State};
use serde::{Deserialize, Serialize};
use std::time::Duration;

const KEY: &str = "acme/account";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);

#[derive(Serialize, Deserialize)]
struct Stored {
    directory_url: String,
    contact_email: String,
    /// The account's URL and private key, as JSON.
    credentials: Secret,
}

/// Sends the ACME client's requests with our timeouts and size limits.
struct Transport(reqwest::Client);

impl HttpClient for Transport {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, Error>> {
        let client = self.0.clone();
        Box::pin(async move {
            let (parts, body) = request.into_parts();
            let body = to_bytes(Body::new(body), usize::MAX)
                .await
                .map_err(|error| Error::Other(error.into()))?;
            let response = exchange(&client, Request::from_parts(parts, body.into())).await;
            let (parts, body) = response.map_err(|error| Error::Other(error.into()))?.into_parts();
            Ok(BytesResponse { parts, body: Box::new(Bytes::from(body)) })
        })
    }
}

fn stored(state: &State, config: &AcmeConfig) -> Option<Stored> {
    let stored: Stored = state.document(Collection::Setting, KEY).and_then(document::read)?;
    (stored.directory_url == config.directory_url && stored.contact_email == config.contact_email)
        .then_some(stored)
}

/// Whether the configured CA has an account with the configured address.
#[must_use]
pub fn is_registered(state: &State, config: &AcmeConfig) -> bool {
    stored(state, config).is_some()
}

/// Returns the account, and creates it if there is none or if it `is_lost`.
pub(super) async fn open(
    context: &NodeContext,
    config: &AcmeConfig,
    is_lost: bool,
) -> Result<Account, AcmeError> {
    let builder = Account::builder_with_http(Box::new(Transport(trusting_client(
        REQUEST_TIMEOUT,
        &config.ca_certificate,
    )?)));
    let stored = stored(&context.store.state(), config);
    // `is_lost` means that the CA no longer knows the stored account.
    if !is_lost
        && let Some(stored) = stored
        && let Ok(credentials) = serde_json::from_str(stored.credentials.expose())
    {
        return Ok(builder.from_credentials(credentials).await?);
    }

    let contact = format!("mailto:{}", config.contact_email);
    let new = NewAccount {
        contact: &[&contact],
        terms_of_service_agreed: true,
        only_return_existing: false,
    };
    let (account, credentials) = builder.create(&new, config.directory_url.clone(), None).await?;
    let stored = Stored {
        directory_url: config.directory_url.clone(),
        contact_email: config.contact_email.clone(),
        credentials: Secret::new(serde_json::to_string(&credentials)?),
    };
    let op = document::put(Collection::Setting, KEY, &stored, Expect::Any);
    Journal::new(context).write(vec![op]).await?;
    Ok(account)
}

/// Creates the account unless it exists.
///
/// # Errors
/// The CA is unreachable or refuses the account.
pub async fn register(context: &NodeContext, config: &AcmeConfig) -> Result<(), ApiError> {
    open(context, config, false).await.map(drop).map_err(|why| failure(&config.directory_url, &why))
}
