//! Requests to servers that the operator has configured.

use api::ApiError;
use api::url_mask::{mask_url, mask_urls_in};
use axum::http;
use nix::sys::socket::{setsockopt, sockopt};
use reqwest::{Certificate, Client, ClientBuilder, RequestBuilder, Response, StatusCode};
use serde::de::DeserializeOwned;
use std::error::Error as _;
use std::fmt::Display;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;
use tokio::net::UdpSocket;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a response from an API.
const API_BYTES_MAX: usize = 1 << 20;

/// A failed HTTP request. It holds neither the URL nor the body, since both may contain a secret.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum HttpError {
    #[error("{root_cause}")]
    Transport { root_cause: String },
    #[error("the server returned {0}")]
    Status(StatusCode),
    #[error("the response is too large: over {0} bytes")]
    TooLarge(usize),
    #[error("its response is not the expected JSON")]
    UnexpectedJson,
}

impl From<reqwest::Error> for HttpError {
    fn from(error: reqwest::Error) -> Self {
        let error = error.without_url();
        let root = std::iter::successors(error.source(), |cause| (*cause).source()).last();
        Self::Transport { root_cause: root.map_or_else(|| error.to_string(), ToString::to_string) }
    }
}

fn builder(timeout: Duration, connect_timeout: Duration) -> ClientBuilder {
    // reqwest needs the provider to be installed.
    raft_store::crypto_provider();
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
pub(crate) fn trusting_client(timeout: Duration, ca_pem: &str) -> Result<Client, HttpError> {
    let more = Certificate::from_pem_bundle(ca_pem.as_bytes())?;
    Ok(builder(timeout, CONNECT_TIMEOUT).tls_certs_merge(more).build()?)
}

/// Reads a response's body of at most `bytes_max`.
pub(crate) async fn body(mut response: Response, bytes_max: usize) -> Result<Vec<u8>, HttpError> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        body.extend(chunk);
        if body.len() > bytes_max {
            return Err(HttpError::TooLarge(bytes_max));
        }
    }
    Ok(body)
}

/// Sends a request, and returns the body of a successful response. Other bodies may quote a secret, and are dropped.
pub(crate) async fn fetch(request: RequestBuilder, bytes_max: usize) -> Result<Vec<u8>, HttpError> {
    successful_body(request.send().await?, bytes_max).await
}

async fn successful_body(response: Response, bytes_max: usize) -> Result<Vec<u8>, HttpError> {
    match response.status() {
        status if status.is_success() => body(response, bytes_max).await,
        status => Err(HttpError::Status(status)),
    }
}

/// Sends a request to an API, and returns the body of a successful response.
pub(crate) async fn call(request: RequestBuilder) -> Result<Vec<u8>, HttpError> {
    fetch(request, API_BYTES_MAX).await
}

/// Like [`call`], for a response in JSON.
pub(crate) async fn call_json<T: DeserializeOwned>(
    request: RequestBuilder,
) -> Result<T, HttpError> {
    let request = request.header(http::header::ACCEPT, "application/json");
    json_body(request.send().await?).await
}

/// Parses the body of an API's successful response.
pub(crate) async fn json_body<T: DeserializeOwned>(response: Response) -> Result<T, HttpError> {
    let body = successful_body(response, API_BYTES_MAX).await?;
    serde_json::from_slice(&body).map_err(|_| HttpError::UnexpectedJson)
}

/// Sends a request that a library has built.
pub(crate) async fn exchange(
    client: &Client,
    request: http::Request<Vec<u8>>,
) -> Result<http::Response<Vec<u8>>, std::io::Error> {
    let exchange = async {
        let response = client.execute(request.try_into()?).await?;
        let mut head = http::Response::new(());
        *head.status_mut() = response.status();
        *head.headers_mut() = response.headers().clone();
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

/// Returns a UDP socket that is connected to a server.
pub(crate) async fn udp_to(server: SocketAddr) -> io::Result<UdpSocket> {
    let any =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    udp_from(any, server).await
}

/// Like [`udp_to`], with a source address. The socket reports all ICMP errors: by default, Linux ignores an unreachable host.
pub(crate) async fn udp_from(source: IpAddr, server: SocketAddr) -> io::Result<UdpSocket> {
    let socket = UdpSocket::bind((source, 0)).await?;
    match source {
        IpAddr::V4(_) => setsockopt(&socket, sockopt::Ipv4RecvErr, &true)?,
        IpAddr::V6(_) => setsockopt(&socket, sockopt::Ipv6RecvErr, &true)?,
    }
    socket.connect(server).await.map(|()| socket)
}

/// Returns the error for a failed request.
pub(crate) fn failure(server: &str, cause: impl Display) -> ApiError {
    // The message is logged, stored, and shown to users who may not see secrets.
    let server = mask_urls_in(&mask_url(server));
    let cause = one_line(&mask_urls_in(&cause.to_string()));
    ApiError::Upstream { message: format!("{server}: {cause}") }
}
