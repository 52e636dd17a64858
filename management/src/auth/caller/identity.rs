//! Credentials, identities and login sessions.

use crate::auth::caller::jwt::Claims;
use api::types::LoginRequest;
use api::{API_KEY_ID_DIGITS, API_KEY_PREFIX, PermissionSet};
use model::{ApiRole, Secret};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// Source of an unauthenticated request, for logs and audit records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// Address of the client.
    pub address: Option<IpAddr>,
    /// ID of the request.
    pub request_id: String,
}

/// A well-formed credential that a client presented.
#[derive(Clone, Copy, Debug)]
pub enum Presented<'a> {
    /// An unexpired access token of this cluster.
    Token(&'a Claims),
    /// The value after `ApiKey` in the `Authorization` header.
    ApiKey(&'a str),
}

/// The owner of a credential and its current permissions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Login name.
    pub username: String,
    /// The user's role.
    pub role: ApiRole,
    /// Permissions of the credential.
    pub permissions: PermissionSet,
}

/// Reference to the login or API key behind a credential. Revoking that also ends the streams opened with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum CredentialRef {
    /// A login.
    Login {
        /// Login name.
        username: String,
        /// The user's generation at login.
        generation: u64,
        /// ID of the access token.
        jti: String,
        /// Refresh token family. The login lasts as long as the family does.
        family: Option<String>,
        /// Unix time at which a login without refresh tokens expires.
        expires_at: u64,
    },
    /// An API key.
    ApiKey {
        /// Key ID.
        id: String,
    },
}

impl Presented<'_> {
    /// Returns the login or API key behind this credential.
    pub fn credential_ref(&self) -> CredentialRef {
        match self {
            Self::Token(claims) => CredentialRef::Login {
                username: claims.sub.clone(),
                generation: claims.generation,
                jti: claims.jti.clone(),
                family: claims.fam.clone(),
                expires_at: claims.exp,
            },
            Self::ApiKey(text) => {
                let text = text.strip_prefix(API_KEY_PREFIX).unwrap_or_default();
                CredentialRef::ApiKey { id: text.chars().take(API_KEY_ID_DIGITS).collect() }
            }
        }
    }
}

/// An issued refresh token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refresh {
    /// The token.
    pub token: Secret,
    /// The family that it belongs to.
    pub family: String,
    /// Expiry, in Unix time.
    pub expires_at: u64,
}

/// A new or refreshed login session, from which the access token's claims are built.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    /// Login name.
    pub username: String,
    /// The user's role.
    pub role: ApiRole,
    /// The user's permissions.
    pub permissions: PermissionSet,
    /// The user's generation.
    pub generation: u64,
    /// ID of the access token.
    pub jti: String,
    /// Expiry of the access token, in Unix time.
    pub access_expires_at: u64,
    /// `None` if it could not be stored for lack of a quorum.
    pub refresh: Option<Refresh>,
    /// Whether the user must set up 2FA before doing anything else.
    pub totp_setup_required: bool,
}

/// Proof of the password, presented in the second step of a 2FA login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FirstStep {
    /// The password itself.
    Password(LoginRequest),
    /// A verified challenge from the first step.
    Challenge {
        /// Login name.
        username: String,
        /// The user's generation at the first step.
        generation: u64,
    },
    /// The challenge of a RADIUS server, which has yet to accept the user.
    Radius {
        /// Login name.
        username: String,
        /// The challenge.
        challenge: crate::auth::radius::Challenge,
    },
}

impl FirstStep {
    /// Returns the login name.
    #[must_use]
    pub fn username(&self) -> &str {
        match self {
            Self::Password(request) => &request.username,
            Self::Challenge { username, .. } | Self::Radius { username, .. } => username,
        }
    }
}
