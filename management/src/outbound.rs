//! Requests to servers that the operator has configured.

use api::ApiError;
use std::time::Duration;

/// Returns a client with the given timeouts for the whole request and for connecting.
///
/// # Errors
/// Fails if TLS cannot be initialized.
pub(crate) fn web_client(
    timeout: Duration,
    connect_timeout: Duration,
) -> Result<reqwest::Client, reqwest::Error> {
    // Fails only if a provider is already installed.
    let _already_set =
        rustls::crypto::CryptoProvider::install_default(rustls::crypto::ring::default_provider());
    reqwest::Client::builder()
        .timeout(timeout)
        .connect_timeout(connect_timeout)
        // The operator chose the URL; the server must not redirect requests elsewhere.
        .redirect(reqwest::redirect::Policy::none())
        .user_agent(concat!("tandem/", env!("CARGO_PKG_VERSION")))
        .build()
}

/// Returns the error for a failed request. The cause may quote the server, so it is shortened to one line.
pub(crate) fn failure(server: &str, cause: &str) -> ApiError {
    let cause: String = cause.replace(char::is_control, " ").chars().take(300).collect();
    ApiError::Upstream { message: format!("{server}: {cause}") }
}
