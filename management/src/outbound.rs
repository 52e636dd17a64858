//! Requests to servers that operators have chosen.

use std::time::Duration;

/// A client that waits for a whole answer, and for a connection, no longer than this.
///
/// # Errors
/// What the TLS set-up says.
pub(crate) fn web_client(
    answer: Duration,
    connection: Duration,
) -> Result<reqwest::Client, reqwest::Error> {
    // An error means that a provider is there already.
    let _already_set =
        rustls::crypto::CryptoProvider::install_default(rustls::crypto::ring::default_provider());
    reqwest::Client::builder()
        .timeout(answer)
        .connect_timeout(connection)
        // The URL was chosen by an operator; where it points to is not for the server to choose.
        .redirect(reqwest::redirect::Policy::none())
        .user_agent(concat!("tandem/", env!("CARGO_PKG_VERSION")))
        .build()
}
