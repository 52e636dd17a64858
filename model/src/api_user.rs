//! Users and roles of the API.

use crate::{Revision, Secret, UnixMs};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The name of an API role, which grants a set of permissions.
///
/// Four roles are built in; custom roles are documents in the `role` collection.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ApiRole(String);

impl ApiRole {
    /// Full access.
    pub const ADMIN: &str = "admin";
    /// Read-only access to everything.
    pub const OPERATOR: &str = "operator";
    /// Read-only access, except to users, settings and the configuration.
    pub const VIEWER: &str = "viewer";
    /// Read and write access to subscriber services.
    pub const ENGINEER: &str = "engineer";

    /// Returns the role with the given name.
    #[must_use]
    pub fn new(name: impl Into<String>) -> Self {
        Self(name.into())
    }

    /// Returns the admin role. At least one user always has it.
    #[must_use]
    pub fn admin() -> Self {
        Self::new(Self::ADMIN)
    }

    /// Returns the read-only operator role.
    #[must_use]
    pub fn operator() -> Self {
        Self::new(Self::OPERATOR)
    }

    /// Whether this is the admin role.
    #[must_use]
    pub fn is_admin(&self) -> bool {
        self.0 == Self::ADMIN
    }

    /// Returns the role name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for ApiRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// 2FA state of an API user: time-based one-time passwords (RFC 6238).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totp {
    /// The shared key, in base32.
    pub secret: Secret,
    /// Whether login requires a code. False until the user has confirmed a first code.
    pub active: bool,
    /// Time step of the last accepted code, to prevent replay (RFC 6238 §5.2).
    pub last_step: u64,
    /// Hex digests of the unused recovery codes.
    pub recovery: Vec<Secret>,
}

/// A person or program that may log in to the API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApiUser {
    /// Login name.
    pub username: String,
    /// argon2id (`$argon2id$`) or bcrypt (`$2b$`) hash.
    pub password_hash: Secret,
    /// The user's role.
    pub role: ApiRole,
    /// A disabled user cannot log in, and their tokens and API keys are rejected.
    pub enabled: bool,
    /// Incremented when the password or 2FA changes, which invalidates earlier tokens.
    pub generation: u64,
    /// 2FA state.
    pub totp: Option<Totp>,
    /// Creation time; 0 if unknown.
    pub created_at: UnixMs,
    /// Revision of its last conditional change; 0 before the first.
    pub modified: Revision,
}

impl ApiUser {
    /// Creates an enabled user without 2FA.
    #[must_use]
    pub fn new(username: impl Into<String>, password_hash: Secret, role: ApiRole) -> Self {
        Self {
            username: username.into(),
            password_hash,
            role,
            enabled: true,
            generation: 0,
            totp: None,
            created_at: UnixMs(0),
            modified: Revision(0),
        }
    }

    /// Whether login requires a TOTP code.
    #[must_use]
    pub fn has_totp(&self) -> bool {
        self.totp.as_ref().is_some_and(|totp| totp.active)
    }
}
