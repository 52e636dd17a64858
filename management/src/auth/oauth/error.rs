//! Errors of single sign-on.

use crate::outbound::HttpError;

/// A failed request to an identity provider, or an invalid response.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum ProviderError {
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error(transparent)]
    Url(#[from] oauth2::url::ParseError),
    #[error("its discovery document names another issuer")]
    WrongIssuer,
    #[error("its discovery document has no https URL in {0}")]
    NoSecureEndpoint(&'static str),
    #[error("its ID token is malformed")]
    MalformedIdToken,
    #[error("its ID token has a wrong {0}")]
    WrongClaim(&'static str),
}
