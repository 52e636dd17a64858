//! Stored documents of the auth module, and queries on them.

use api::types::AuthSettings;
use api::{BuiltinRole, PermissionSet, builtin_role, support_role};
pub(super) use context::settings::document::{delete, put, read};
use management::auth::caller::{CredentialRef, Identity};
use management::auth::external::{Authority, has_second_factor, key_expiry};
use model::{ApiUser, Collection, Revision, UnixMs};
use raft_store::{DocumentOp, Expect, State};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// Key of the login settings in [`Collection::Setting`].
pub(super) const SETTINGS: &str = "auth";
/// Key prefix of refresh token families.
const FAMILY: &str = "family/";
/// Key prefix of revoked access tokens.
const REVOKED: &str = "revoked/";
/// Number of hex digits of a family ID that are derived from the username.
const FAMILY_USER_DIGITS: usize = 16;
/// Maximum number of refreshable logins per user. The least recently used one is evicted.
pub(super) const FAMILIES_PER_USER_MAX: usize = 64;
/// Maximum number of expired revocations that one logout deletes.
const SWEEP_MAX: usize = 32;

/// A custom role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RoleDoc {
    pub(super) description: String,
    /// Stored by name, so that an older build can skip those that it does not know.
    pub(super) permissions: Vec<String>,
}

impl RoleDoc {
    pub(super) fn permissions(&self) -> PermissionSet {
        self.permissions.iter().filter_map(|name| name.parse().ok()).collect()
    }
}

/// An API key; its id is the document's key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KeyDoc {
    pub(super) name: String,
    pub(super) owner: String,
    pub(super) prefix: String,
    /// Hex SHA-256 of the whole key. The key has 256 random bits, so no salt is needed.
    pub(super) digest: String,
    /// `None` only in a key of a release up to 0.5.0, which has all permissions of its owner.
    pub(super) permissions: Option<Vec<String>>,
    pub(super) created_at_s: u64,
    pub(super) expires_at_s: Option<u64>,
}

impl KeyDoc {
    /// Returns when the key expires, in Unix seconds.
    pub(super) fn expiry(&self, state: &State) -> Option<u64> {
        key_expiry(state, &self.owner, self.created_at_s, self.expires_at_s)
    }

    pub(super) fn scope(&self) -> Option<PermissionSet> {
        let names = self.permissions.as_ref()?;
        Some(names.iter().filter_map(|name| name.parse().ok()).collect())
    }
}

/// A refresh token family: the tokens of one login. Only the newest is valid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FamilyDoc {
    pub(super) username: String,
    pub(super) generation: u64,
    /// Digest of the valid token.
    pub(super) current: String,
    /// Digest of the previous token.
    pub(super) previous: Option<String>,
    pub(super) rotated_at: UnixMs,
    pub(super) expires_at_s: u64,
    /// ID of the newest access token.
    pub(super) jti: String,
    pub(super) access_expires_at_s: u64,
}

/// A revoked access token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct RevokedDoc {
    expires_at_s: u64,
}

/// A ticket; its digest is the document's key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TicketDoc {
    pub(super) username: String,
    pub(super) generation: u64,
    pub(super) permissions: Vec<String>,
    pub(super) expires_at: UnixMs,
    /// The credential that created the ticket.
    #[serde(rename = "hold")]
    pub(super) credential_ref: CredentialRef,
}

pub(super) fn sha256(text: &str) -> String {
    hex::encode(Sha256::digest(text))
}

/// Returns the login settings and their version, which is 0 if they were never changed.
pub(super) fn settings(state: &State) -> (AuthSettings, Revision) {
    let document = state.document(Collection::Setting, SETTINGS);
    let revision = document.map_or(Revision(0), |d| d.modified);
    (document.and_then(read).unwrap_or_default(), revision)
}

/// Returns a role's permissions; `None` if the role does not exist.
pub(super) fn role_permissions(state: &State, name: &str) -> Option<PermissionSet> {
    if let Some(role) = built_in(state, name) {
        return Some(role.permissions);
    }
    let custom: RoleDoc = read(state.document(Collection::Role, name)?)?;
    Some(custom.permissions())
}

/// Returns the built-in role `name`. A custom role overrides the built-in support role.
pub(super) fn built_in(state: &State, name: &str) -> Option<BuiltinRole> {
    if let Some(role) = builtin_role(name) {
        return Some(role);
    }
    let support = support_role();
    if name == support.name && state.document(Collection::Role, name).is_none() {
        return Some(support);
    }
    None
}

/// Returns whether 2FA is required and this user has not set it up.
pub(super) fn lacks_totp(state: &State, user: &ApiUser) -> bool {
    !has_second_factor(user) && settings(state).0.require_totp
}

/// Returns a user's identity with its current permissions.
pub(super) fn identity(state: &State, user: &ApiUser) -> Identity {
    let permissions = if lacks_totp(state, user) {
        PermissionSet::NONE
    } else {
        role_permissions(state, user.role.as_str()).unwrap_or_default()
    };
    Identity { username: user.username.clone(), role: user.role.clone(), permissions }
}

/// Returns the user if it is enabled, and so is the system that authenticates it.
pub(super) fn enabled_user<'a>(state: &'a State, username: &str) -> Option<&'a ApiUser> {
    state.api_user(username).filter(|user| user.enabled && Authority::of(user).is_enabled(state))
}

/// Returns the user if it is enabled and has this generation.
pub(super) fn live_user<'a>(
    state: &'a State,
    username: &str,
    generation: u64,
) -> Option<&'a ApiUser> {
    enabled_user(state, username).filter(|user| user.generation == generation)
}

/// Returns the user of an access token or stream, if it has the login's original generation or the one that the token
/// family was moved to.
pub(super) fn user_of_login<'a>(
    state: &'a State,
    username: &str,
    generation: u64,
    family: Option<&str>,
) -> Option<&'a ApiUser> {
    if let Some(user) = live_user(state, username, generation) {
        return Some(user);
    }
    // The login that survives a password change still has access tokens of the old generation.
    let document = state.document(Collection::RefreshToken, &family_key(family?))?;
    let family: FamilyDoc = read(document)?;
    if family.username != username {
        return None;
    }
    live_user(state, username, family.generation)
}

pub(super) fn revoked_key(jti: &str) -> String {
    format!("{REVOKED}{jti}")
}

/// Revokes an access token until its expiry, and deletes expired revocations.
pub(super) fn revoke(state: &State, jti: &str, expires_at_s: u64, now: UnixMs) -> Vec<DocumentOp> {
    let revoked = RevokedDoc { expires_at_s };
    let key = revoked_key(jti);
    let mut ops = vec![put(Collection::RefreshToken, &key, &revoked, Expect::Any)];
    let all = state.documents_from(Collection::RefreshToken, Some(REVOKED), SWEEP_MAX);
    for (key, document) in all.take_while(|(key, _)| key.starts_with(REVOKED)) {
        let is_expired =
            read::<RevokedDoc>(document).is_none_or(|r| r.expires_at_s <= now.as_secs());
        if is_expired && key != revoked_key(jti) {
            ops.push(delete(Collection::RefreshToken, key, Expect::Any));
        }
    }
    ops
}

/// Returns the common prefix of a user's family IDs.
fn family_user(username: &str) -> String {
    sha256(username).chars().take(FAMILY_USER_DIGITS).collect()
}

/// Returns a new family ID. It does not reveal the username, but allows a prefix scan for one user's families.
pub(super) fn family_id(username: &str, random: u64) -> String {
    format!("{}{random:016x}", family_user(username))
}

pub(super) fn family_key(id: &str) -> String {
    format!("{FAMILY}{id}")
}

/// Returns whether a login can still be refreshed.
pub(super) fn is_family_valid(state: &State, id: &str, now: UnixMs) -> bool {
    let family = state.document(Collection::RefreshToken, &family_key(id));
    family.and_then(read::<FamilyDoc>).is_some_and(|family| family.expires_at_s > now.as_secs())
}

/// Returns a user's token families with their keys and revisions.
pub(super) fn families(state: &State, username: &str) -> Vec<(String, FamilyDoc, Revision)> {
    let prefix = family_key(&family_user(username));
    // A user has few families; the bound only guards against users with the same digest prefix.
    state
        .documents_from(Collection::RefreshToken, Some(&prefix), 4 * FAMILIES_PER_USER_MAX)
        .take_while(|(key, _)| key.starts_with(&prefix))
        .filter_map(|(key, document)| {
            Some((key.to_owned(), read::<FamilyDoc>(document)?, document.modified))
        })
        .filter(|(_, family, _)| family.username == username)
        .collect()
}

/// Revokes all refresh tokens of a user.
pub(super) fn end_families(state: &State, username: &str) -> Vec<DocumentOp> {
    end_other_families(state, username, None, 0)
}

/// Revokes a user's refresh tokens except the family `kept`, which moves to the new `generation`.
pub(super) fn end_other_families(
    state: &State,
    username: &str,
    kept: Option<&str>,
    generation: u64,
) -> Vec<DocumentOp> {
    let kept = kept.map(family_key);
    let all = families(state, username).into_iter().take(FAMILIES_PER_USER_MAX);
    all.map(|(key, family, modified)| {
        if kept.as_ref() == Some(&key) {
            let family = FamilyDoc { generation, ..family };
            put(Collection::RefreshToken, &key, &family, Expect::Revision(modified))
        } else {
            delete(Collection::RefreshToken, &key, Expect::Any)
        }
    })
    .collect()
}

/// Makes room for one more family: deletes expired ones, then the least recently used.
pub(super) fn trim_families(state: &State, username: &str, now: UnixMs) -> Vec<DocumentOp> {
    let mut all = families(state, username);
    // Expired families sort first, because `false` is less than `true`.
    all.sort_by_key(|(_, family, modified)| (family.expires_at_s > now.as_secs(), *modified));
    let expired = all.iter().filter(|(_, f, _)| f.expires_at_s <= now.as_secs()).count();
    let excess = (all.len() + 1).saturating_sub(FAMILIES_PER_USER_MAX);
    let evicted = all.iter().take(expired.max(excess).min(FAMILIES_PER_USER_MAX));
    evicted.map(|(key, ..)| delete(Collection::RefreshToken, key, Expect::Any)).collect()
}

/// Returns the IDs of a user's API keys.
pub(super) fn keys_of<'a>(state: &'a State, owner: &str) -> Vec<&'a str> {
    let all = state.documents(Collection::ApiKey);
    all.filter(|(_, d)| read::<KeyDoc>(d).is_some_and(|key| key.owner == owner))
        .map(|(id, _)| id)
        .collect()
}
