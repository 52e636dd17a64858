//! Credentials, and what they hang on.

use crate::caller::jwt::Claims;
use api::types::LoginRequest;
use api::{API_KEY_ID_DIGITS, API_KEY_MARK, PermissionSet};
use model::{ApiRole, Secret};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// Where a request without a credential comes from, for logs and audit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// Address of the client.
    pub address: Option<IpAddr>,
    /// Id of the request.
    pub request_id: String,
}

/// A credential whose form was found to be good.
#[derive(Clone, Copy, Debug)]
pub enum Presented<'a> {
    /// An access token of this cluster that has not expired.
    Token(&'a Claims),
    /// The text behind `ApiKey`.
    ApiKey(&'a str),
}

/// Whose credential it is, and what it may do now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Login name.
    pub username: String,
    /// The user's role.
    pub role: ApiRole,
    /// What this credential may do.
    pub permissions: PermissionSet,
}

/// What a credential hangs on, and with it every stream that it opened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Hold {
    /// A login.
    Login {
        /// Whose.
        username: String,
        /// The user's generation then.
        generation: u64,
        /// Id of the access token.
        jti: String,
        /// The refresh tokens of the login: it lasts as long as they do.
        family: Option<String>,
        /// When a login without refresh tokens ends, in seconds since 1970.
        expires_at: u64,
    },
    /// An API key.
    ApiKey {
        /// Its id.
        id: String,
    },
}

impl Presented<'_> {
    /// What the credential hangs on.
    pub fn hold(&self) -> Hold {
        match self {
            Self::Token(claims) => Hold::Login {
                username: claims.sub.clone(),
                generation: claims.generation,
                jti: claims.jti.clone(),
                family: claims.fam.clone(),
                expires_at: claims.exp,
            },
            Self::ApiKey(text) => {
                let text = text.strip_prefix(API_KEY_MARK).unwrap_or_default();
                Hold::ApiKey { id: text.chars().take(API_KEY_ID_DIGITS).collect() }
            }
        }
    }
}

/// A refresh token that was handed out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refresh {
    /// Its text.
    pub token: Secret,
    /// The family that it belongs to.
    pub family: String,
    /// In seconds since 1970.
    pub expires_at: u64,
}

/// A login that has begun or goes on: what the access token says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    /// Login name.
    pub username: String,
    /// The user's role.
    pub role: ApiRole,
    /// What it may do.
    pub permissions: PermissionSet,
    /// The user's generation.
    pub generation: u64,
    /// Id of the access token.
    pub jti: String,
    /// In seconds since 1970.
    pub access_expires_at: u64,
    /// `None` when there was no quorum to keep it.
    pub refresh: Option<Refresh>,
    /// The user must set up a second factor before anything else.
    pub totp_setup_required: bool,
}

/// How a second login step proves that the password was right.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FirstStep {
    /// By the password itself.
    Password(LoginRequest),
    /// By a challenge that was verified.
    Challenge {
        /// Login name.
        username: String,
        /// The user's generation at the first step.
        generation: u64,
    },
}

impl FirstStep {
    /// Whose login it is.
    #[must_use]
    pub fn username(&self) -> &str {
        match self {
            Self::Password(request) => &request.username,
            Self::Challenge { username, .. } => username,
        }
    }
}
