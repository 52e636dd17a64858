//! HTTP client for operator-configured URLs.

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
