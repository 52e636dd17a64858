//! Administration of API users, roles and API keys.

use crate::PermissionSet;
use model::{ApiRole, Revision, Secret};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A user of the API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UserInfo {
    /// User ID; equal to the login name.
    pub id: String,
    /// Login name.
    pub username: String,
    /// Role.
    #[schema(value_type = String)]
    pub role: ApiRole,
    /// Role ID; equal to the role name.
    pub role_id: String,
    /// Whether the user may log in.
    pub enabled: bool,
    /// Whether 2FA is enabled.
    pub totp_enabled: bool,
    /// Whether a RADIUS server asked for a second factor at the last login.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub radius_challenge: bool,
    /// `local`, `radius`, or the name of a single sign-on provider.
    pub auth_provider: String,
    /// Creation time (Unix seconds); null if unknown.
    pub created_at: Option<u64>,
    /// Version for `If-Match`.
    #[schema(value_type = u64)]
    pub revision: Revision,
}

/// Users.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UserList {
    /// All users, by name.
    pub users: Vec<UserInfo>,
    /// Number of entries.
    pub count: usize,
}

/// A new user. Either `password` or `password_hash` is required.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UserCreate {
    /// Login name.
    pub username: String,
    /// Password; only its argon2id hash is stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password)]
    pub password: Option<Secret>,
    /// A bcrypt (`$2b$`) or argon2id hash imported from another system.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub password_hash: Option<Secret>,
    /// Role; default `viewer`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
}

/// Partial update of a user; absent fields are unchanged. A new password revokes all of the user's tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UserUpdate {
    /// Must match the current name: users cannot be renamed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub username: Option<String>,
    /// A new password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password)]
    pub password: Option<Secret>,
    /// A password hash, instead of `password`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub password_hash: Option<Secret>,
    /// New role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// Whether the user may log in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// `false` resets 2FA, for a user who has lost the authenticator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub totp_enabled: Option<bool>,
}

/// Response to a deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Deleted {
    /// ID of the deleted object.
    pub id: String,
}

/// A role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RoleInfo {
    /// Role ID; equal to the name.
    pub id: String,
    /// Name.
    pub name: String,
    /// Free-text description.
    pub description: String,
    /// Permissions that the role grants.
    #[schema(value_type = Vec<String>)]
    pub permissions: PermissionSet,
    /// Further permissions that were added after release 0.2.0, whose clients reject unknown names in `permissions`.
    #[serde(default)]
    #[schema(value_type = Vec<String>)]
    pub more_permissions: PermissionSet,
    /// Whether the role limits `subscribers:write` to disconnecting sessions and changing rates.
    #[serde(default)]
    pub customers_locked: bool,
    /// Whether the role is built in and so read-only.
    pub builtin: bool,
    /// Version for `If-Match`; 0 for a built-in role.
    #[schema(value_type = u64)]
    pub revision: Revision,
}

/// Roles.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RoleList {
    /// Roles, built-in ones first.
    pub roles: Vec<RoleInfo>,
    /// Number of entries.
    pub count: usize,
}

/// A new role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RoleCreate {
    /// Name.
    #[schema(example = "noc")]
    pub name: String,
    /// Permissions to grant; the caller must hold all of them.
    #[schema(example = json!(["subscribers:read", "subscribers:write"]))]
    pub permissions: Vec<String>,
    /// Free-text description.
    #[serde(default)]
    pub description: String,
}

/// Partial update of a role; absent fields are unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RoleUpdate {
    /// Must match the current name: roles cannot be renamed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// New list of permissions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub permissions: Option<Vec<String>>,
    /// Free-text description.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
}

/// A permission.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PermissionInfo {
    /// Name.
    #[schema(example = "subscribers:read")]
    pub key: String,
    /// Resource that the permission covers.
    #[schema(example = "subscribers")]
    pub category: String,
    /// Action that it allows on the resource.
    #[schema(example = "read")]
    pub action: String,
}

/// Permissions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PermissionList {
    /// All permissions.
    pub permissions: Vec<PermissionInfo>,
    /// Number of entries.
    pub count: usize,
}

/// Request for an API key owned by the caller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ApiKeyRequest {
    /// Name that describes the key's purpose.
    #[schema(example = "prom-scraper")]
    pub name: String,
    /// Permissions of the key, always limited to its owner's current permissions.
    #[schema(example = json!(["subscribers:read"]))]
    pub permissions: Vec<String>,
    /// Expiry time (Unix seconds). If absent, a local user's key never expires, and another user's after 30 days.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<u64>,
}

/// A new API key with its secret, which is shown only once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ApiKeyCreated {
    /// Unique ID.
    pub id: String,
    /// Name that describes the key's purpose.
    pub name: String,
    /// The secret, for `Authorization: ApiKey`.
    #[schema(value_type = String)]
    pub key: Secret,
    /// First characters of the secret, to identify the key.
    pub prefix: String,
    /// Permissions of the key; null for all of its owner's.
    #[schema(value_type = Option<Vec<String>>)]
    pub permissions: Option<PermissionSet>,
    /// Further permissions that were added after release 0.2.0, whose clients reject unknown names in `permissions`.
    #[serde(default)]
    #[schema(value_type = Vec<String>)]
    pub more_permissions: PermissionSet,
    /// Expiry time (Unix seconds).
    pub expires_at: Option<u64>,
}

/// An API key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ApiKeyInfo {
    /// Unique ID.
    pub id: String,
    /// Name that describes the key's purpose.
    pub name: String,
    /// First characters of the secret.
    pub prefix: String,
    /// User who created the key and whose permissions limit it.
    pub owner: String,
    /// Permissions of the key; null for all of its owner's.
    #[schema(value_type = Option<Vec<String>>)]
    pub permissions: Option<PermissionSet>,
    /// Further permissions that were added after release 0.2.0, whose clients reject unknown names in `permissions`.
    #[serde(default)]
    #[schema(value_type = Vec<String>)]
    pub more_permissions: PermissionSet,
    /// Creation time (Unix seconds).
    pub created_at: u64,
    /// Expiry time (Unix seconds).
    pub expires_at: Option<u64>,
    /// Last use on the responding node (Unix seconds); not replicated between nodes.
    pub last_used_at: Option<u64>,
    /// Version for `If-Match`.
    #[schema(value_type = u64)]
    pub revision: Revision,
}

/// API keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ApiKeyList {
    /// All keys, by id.
    pub api_keys: Vec<ApiKeyInfo>,
    /// Number of entries.
    pub count: usize,
}

impl RoleInfo {
    /// Returns all permissions of the role.
    #[must_use]
    pub fn all_permissions(&self) -> PermissionSet {
        self.permissions.union(self.more_permissions)
    }
}

impl ApiKeyInfo {
    /// Returns all permissions of the key; `None` if it has its owner's.
    #[must_use]
    pub fn all_permissions(&self) -> Option<PermissionSet> {
        self.permissions.map(|original| original.union(self.more_permissions))
    }
}
