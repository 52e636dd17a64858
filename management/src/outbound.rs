//! Requests to servers that the operator has configured.

use api::ApiError;
use axum::http;
use reqwest::{Certificate, Client, ClientBuilder, RequestBuilder, Response};
use serde::de::DeserializeOwned;
use std::error::Error as _;
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a response from an API.
const API_BYTES_MAX: usize = 1 << 20;

fn builder(timeout: Duration, connect_timeout: Duration) -> ClientBuilder {
    // Fails only if a provider is already installed.
    let _already_set =
        rustls::crypto::CryptoProvider::install_default(rustls::crypto::ring::default_provider());
    Client::builder()
        .timeout(timeout)
        .connect_timeout(connect_timeout)
        // The operator chose the URL; the server must not redirect requests elsewhere.
        .redirect(reqwest::redirect::Policy::none())
        .user_agent(concat!("tandem/", env!("CARGO_PKG_VERSION")))
}

/// Returns a client with the given timeouts for the whole request and for connecting.
///
/// # Errors
/// Fails if TLS cannot be initialized.
pub(crate) fn web_client(
    timeout: Duration,
    connect_timeout: Duration,
) -> Result<Client, reqwest::Error> {
    builder(timeout, connect_timeout).build()
}

/// Returns a client that trusts the CAs in `ca_pem`, which may be empty, besides the host's.
pub(crate) fn trusting_client(timeout: Duration, ca_pem: &str) -> Result<Client, String> {
    let more = Certificate::from_pem_bundle(ca_pem.as_bytes()).map_err(cause)?;
    builder(timeout, CONNECT_TIMEOUT).tls_certs_merge(more).build().map_err(cause)
}

/// Returns the root cause of a failed request. It leaves out the URL, which may hold a secret.
pub(crate) fn cause(error: reqwest::Error) -> String {
    let error = error.without_url();
    let root = std::iter::successors(error.source(), |cause| (*cause).source()).last();
    root.map_or_else(|| error.to_string(), ToString::to_string)
}

/// Reads a response's body of at most `bytes_max`.
pub(crate) async fn body(mut response: Response, bytes_max: usize) -> Result<Vec<u8>, String> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(cause)? {
        body.extend(chunk);
        if body.len() > bytes_max {
            return Err(format!("the response is too large: over {bytes_max} bytes"));
        }
    }
    Ok(body)
}

/// Sends a request, and returns the body of a successful response. Other bodies may quote a secret, and are dropped.
pub(crate) async fn fetch(request: RequestBuilder, bytes_max: usize) -> Result<Vec<u8>, String> {
    successful_body(request.send().await.map_err(cause)?, bytes_max).await
}

async fn successful_body(response: Response, bytes_max: usize) -> Result<Vec<u8>, String> {
    match response.status() {
        status if status.is_success() => body(response, bytes_max).await,
        status => Err(format!("the server returned {status}")),
    }
}

/// Sends a request to an API, and returns the body of a successful response.
pub(crate) async fn call(request: RequestBuilder) -> Result<Vec<u8>, String> {
    fetch(request, API_BYTES_MAX).await
}

/// Like [`call`], for a response in JSON.
pub(crate) async fn call_json<T: DeserializeOwned>(request: RequestBuilder) -> Result<T, String> {
    let request = request.header(http::header::ACCEPT, "application/json");
    json_body(request.send().await.map_err(cause)?).await
}

/// Parses the body of an API's successful response.
pub(crate) async fn json_body<T: DeserializeOwned>(response: Response) -> Result<T, String> {
    let body = successful_body(response, API_BYTES_MAX).await?;
    serde_json::from_slice(&body).map_err(|_| "its response is not the expected JSON".to_owned())
}

/// Sends a request that a library has built.
pub(crate) async fn exchange(
    client: &Client,
    request: http::Request<Vec<u8>>,
) -> Result<http::Response<Vec<u8>>, std::io::Error> {
    let exchange = async {
        let response = client.execute(request.try_into().map_err(cause)?).await.map_err(cause)?;
        let mut head = http::Response::new(());
        (*head.status_mut(), *head.headers_mut()) = (response.status(), response.headers().clone());
        body(response, API_BYTES_MAX).await.map(|body| head.map(|()| body))
    };
    exchange.await.map_err(std::io::Error::other)
}

/// Returns the content of the first XML element of this name in a response of Amazon's APIs.
pub(crate) fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once(&format!("</{name}>"))?.0)
}

/// Shortens text that may quote a server to one line.
pub(crate) fn one_line(text: &str) -> String {
    text.replace(char::is_control, " ").chars().take(300).collect()
}

/// Returns the error for a failed request.
pub(crate) fn failure(server: &str, cause: &str) -> ApiError {
    ApiError::Upstream { message: format!("{server}: {}", one_line(cause)) }
}
