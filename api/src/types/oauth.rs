//! Logins through an identity provider.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// The identity providers through which users can log in.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OauthLogins {
    /// Their names.
    pub providers: Vec<String>,
}

/// Begins a login.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct AuthorizeQuery {
    /// Where the provider sends the browser afterwards. Default: this node's `callback`.
    pub redirect_uri: Option<String>,
    /// A random value that the callback must repeat. It keeps others from using an intercepted code.
    pub binding: Option<String>,
}

/// A login that has begun.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuthorizeAnswer {
    /// The URL to open in the browser.
    pub authorize_url: String,
    /// The `state` that the provider returns. It is valid on every node for ten minutes.
    pub state: String,
}

/// The provider's response (RFC 6749 §4.1.2).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub struct CallbackQuery {
    /// The authorization code.
    pub code: Option<String>,
    /// The `state` from `authorize`.
    pub state: Option<String>,
    /// The provider's error code.
    pub error: Option<String>,
    /// The `binding` that was given to `authorize`.
    pub binding: Option<String>,
}
