//! API authentication: login, tokens and 2FA.

mod admin;
mod audit;
mod settings;

pub use admin::{
    ApiKeyCreated, ApiKeyInfo, ApiKeyList, ApiKeyRequest, Deleted, PermissionInfo, PermissionList,
    RoleCreate, RoleInfo, RoleList, RoleUpdate, UserCreate, UserInfo, UserList, UserUpdate,
};
pub use audit::{AuditEntry, AuditKind, AuditList, AuditQuery};
pub use settings::{AuthSettings, AuthSettingsUpdate};

use crate::PermissionSet;
use crate::types::OkStatus;
use model::{ApiRole, Secret};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Name and password of an API user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LoginRequest {
    /// Login name.
    #[schema(example = "admin")]
    pub username: String,
    /// Password in clear text; the API is served over TLS only.
    #[schema(value_type = String, format = Password)]
    pub password: Secret,
}

/// Second step of a 2FA login: the code with either the challenge or the username and password.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TotpLoginRequest {
    /// Challenge returned by the first step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub challenge: Option<Secret>,
    /// TOTP code or recovery code.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, example = "123456")]
    pub code: Option<Secret>,
    /// Login name, if no challenge is given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub username: Option<String>,
    /// Password, if no challenge is given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password)]
    pub password: Option<Secret>,
    /// Alias of `code`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub totp_code: Option<Secret>,
}

/// A refresh token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RefreshRequest {
    /// Token from the login or the last refresh; single use.
    #[schema(value_type = String)]
    pub refresh_token: Secret,
}

/// Logout request. The access token of the request is always revoked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LogoutRequest {
    /// A refresh token whose token family is revoked too. The access token's family is always revoked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub refresh_token: Option<Secret>,
}

/// A 2FA code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CodeRequest {
    /// Six-digit TOTP code. A recovery code is also accepted for disabling 2FA.
    #[schema(value_type = String, example = "123456")]
    pub code: Secret,
}

/// Self-registration request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RegisterRequest {
    /// Login name.
    pub username: String,
    /// Password; only its hash is stored.
    #[schema(value_type = String, format = Password)]
    pub password: Secret,
}

/// Copy of the login tokens, for clients that expect them in a nested object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TokenPair {
    /// Access token.
    #[schema(value_type = String)]
    pub access_token: Secret,
    /// Refresh token.
    #[schema(value_type = Option<String>)]
    pub refresh_token: Option<Secret>,
    /// Expiry time of the access token (Unix seconds).
    pub access_expires_at: u64,
    /// Expiry time of the refresh token (Unix seconds).
    pub refresh_expires_at: Option<u64>,
    /// Always `bearer`.
    pub token_type: String,
}

/// Response to a successful login; not wrapped in an envelope.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TokenAnswer {
    /// JWT (HS256) for `Authorization: Bearer`; valid on every node of the cluster.
    #[schema(value_type = String)]
    pub access_token: Secret,
    /// Always `bearer`.
    #[schema(example = "bearer")]
    pub token_type: String,
    /// Seconds until the token expires.
    #[schema(example = 3600)]
    pub expires_in: u64,
    /// Expiry time of the access token (Unix seconds).
    pub access_expires_at: u64,
    /// Single-use token for `POST /api/v1/auth/refresh`. Absent while the cluster has no quorum to store it.
    #[serde(default)]
    #[schema(value_type = Option<String>)]
    pub refresh_token: Option<Secret>,
    /// Expiry time of the refresh token (Unix seconds).
    #[serde(default)]
    pub refresh_expires_at: Option<u64>,
    /// The role that the token carries.
    #[schema(value_type = String, example = "admin")]
    pub role: ApiRole,
    /// Always false: no 2FA code is pending.
    #[serde(default)]
    pub totp_required: bool,
    /// 2FA is mandatory but this user has not set it up. Until then, the token is valid only for 2FA setup.
    #[serde(default)]
    pub totp_setup_required: bool,
    /// Copy of the tokens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tokens: Option<TokenPair>,
}

/// Response to a login that still needs a 2FA code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChallengeAnswer {
    /// Always true.
    pub totp_required: bool,
    /// Always null.
    pub tokens: Option<TokenPair>,
    /// Challenge for `POST /api/v1/auth/totp/login`; valid for five minutes.
    #[schema(value_type = String)]
    pub challenge: Secret,
    /// The question of a RADIUS server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prompt: Option<String>,
}

/// Response to a login: tokens or a 2FA challenge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum LoginAnswer {
    /// Logged in.
    Tokens(Box<TokenAnswer>),
    /// The password is correct and a 2FA code is required.
    Challenge(ChallengeAnswer),
}

/// A new TOTP secret. 2FA takes effect once a first code has been verified.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TotpSetup {
    /// The secret in base32, for manual entry.
    #[schema(value_type = String)]
    pub secret: Secret,
    /// The secret as a URI, for display as a QR code.
    #[schema(value_type = String)]
    pub provisioning_uri: Secret,
    /// Single-use recovery codes. Shown only once.
    #[schema(value_type = Vec<String>)]
    pub recovery_codes: Vec<Secret>,
}

/// A ticket that authenticates one stream; not wrapped in an envelope.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StreamTicket {
    /// 64 hexadecimal digits for `?ticket=`; single use, valid on any node.
    #[schema(value_type = String)]
    pub ticket: Secret,
    /// Seconds until it expires.
    #[schema(example = 30)]
    pub expires_in_seconds: u64,
}

/// Type of credential that authenticated a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum CredentialKind {
    /// An access token.
    Token,
    /// An API key.
    ApiKey,
    /// A ticket for one stream.
    Ticket,
    /// The shared key of a dialect that has no users.
    DialectKey,
}

/// The authenticated caller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Me {
    /// User ID; equal to the login name.
    pub id: String,
    /// Login name.
    pub username: String,
    /// Role.
    #[schema(value_type = String)]
    pub role: ApiRole,
    /// Role ID; equal to the role name.
    pub role_id: String,
    /// Permissions of this credential.
    #[schema(value_type = Vec<String>)]
    pub permissions: PermissionSet,
    /// Further permissions that were added after release 0.2.0, whose clients reject unknown names in `permissions`.
    #[serde(default)]
    #[schema(value_type = Vec<String>)]
    pub more_permissions: PermissionSet,
    /// Whether the role limits `subscribers:write` to disconnecting sessions and changing rates.
    #[serde(default)]
    pub customers_locked: bool,
    /// Whether 2FA is enabled.
    pub totp_enabled: bool,
    /// Whether a RADIUS server asked for a second factor at the last login.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub radius_challenge: bool,
    /// `local`, `radius`, or the name of a single sign-on provider.
    pub auth_provider: String,
    /// Type of credential used for this request.
    pub credential: CredentialKind,
}

/// Response to an action that returns no data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MessageAnswer {
    /// Always `ok`.
    pub status: OkStatus,
    /// Always empty.
    #[schema(value_type = Object)]
    pub data: serde_json::Map<String, serde_json::Value>,
    /// Description of the result.
    pub message: String,
}
