//! The documents of this module, and what is read from the replicated state.

use api::types::AuthSettings;
use api::{BuiltinRole, PermissionSet, builtin_role, support_role};
pub(super) use gateway::settings::document::{delete, put, read};
use management::caller::{Hold, Identity};
use model::{ApiUser, Collection, Revision, UnixMs};
use raft_store::{DocumentOp, Expect, State};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// Key of the settings of logins in [`Collection::Setting`].
pub(super) const SETTINGS: &str = "auth";
/// What the keys of families of refresh tokens begin with.
const FAMILY: &str = "family/";
/// What the keys of revoked access tokens begin with.
const REVOKED: &str = "revoked/";
/// Hexadecimal digits of a family's id that name its user.
const FAMILY_USER_DIGITS: usize = 16;
/// Logins of one user that can be refreshed; the one that was idle longest gives way.
pub(super) const FAMILIES_PER_USER_MAX: usize = 64;
/// Expired revocations that one logout clears away.
const SWEEP_MAX: usize = 32;

/// A custom role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RoleDoc {
    pub(super) description: String,
    /// Names, so that a node of an older build reads what it knows.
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
    /// SHA-256 of the whole text, in hexadecimal. The text has 256 random bits: no salt is needed.
    pub(super) digest: String,
    pub(super) permissions: Option<Vec<String>>,
    pub(super) created_at_s: u64,
    pub(super) expires_at_s: Option<u64>,
}

impl KeyDoc {
    pub(super) fn scope(&self) -> Option<PermissionSet> {
        let names = self.permissions.as_ref()?;
        Some(names.iter().filter_map(|name| name.parse().ok()).collect())
    }
}

/// The refresh tokens that came from one login. Only the newest is good.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FamilyDoc {
    pub(super) username: String,
    pub(super) generation: u64,
    /// Digest of the good one.
    pub(super) current: String,
    /// Digest of the one before.
    pub(super) previous: Option<String>,
    pub(super) rotated_at: UnixMs,
    pub(super) expires_at_s: u64,
    /// The newest access token.
    pub(super) jti: String,
    pub(super) access_expires_at_s: u64,
}

/// An access token that is worth nothing any more.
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
    /// What the credential of its maker hangs on.
    #[serde(default)]
    pub(super) hold: Option<Hold>,
}

pub(super) fn sha256(text: &str) -> String {
    hex::encode(Sha256::digest(text))
}

/// The settings of logins with their version, 0 when nobody ever changed them.
pub(super) fn settings(state: &State) -> (AuthSettings, Revision) {
    let document = state.document(Collection::Setting, SETTINGS);
    let revision = document.map_or(Revision(0), |d| d.modified);
    (document.and_then(read).unwrap_or_default(), revision)
}

/// What a role allows; nothing when there is no such role.
pub(super) fn role_permissions(state: &State, name: &str) -> Option<PermissionSet> {
    let made = || {
        let document = state.document(Collection::Role, name)?;
        read::<RoleDoc>(document).map(|role| role.permissions())
    };
    built_in(state, name).map(|role| role.permissions).or_else(made)
}

/// The role of that name, if it is there without being made.
pub(super) fn built_in(state: &State, name: &str) -> Option<BuiltinRole> {
    let is_meant =
        |role: &BuiltinRole| role.name == name && state.document(Collection::Role, name).is_none();
    builtin_role(name).or_else(|| Some(support_role()).filter(is_meant))
}

/// Whether the settings ask this user for a second factor that it does not have.
pub(super) fn lacks_totp(state: &State, user: &ApiUser) -> bool {
    !user.has_totp() && settings(state).0.require_totp
}

/// What a user may do now.
pub(super) fn identity(state: &State, user: &ApiUser) -> Identity {
    let permissions = if lacks_totp(state, user) {
        PermissionSet::NONE
    } else {
        role_permissions(state, user.role.as_str()).unwrap_or_default()
    };
    Identity { username: user.username.clone(), role: user.role.clone(), permissions }
}

/// A user that may log in, of that generation.
pub(super) fn live_user<'a>(
    state: &'a State,
    username: &str,
    generation: u64,
) -> Option<&'a ApiUser> {
    state.api_user(username).filter(|user| user.enabled && user.generation == generation)
}

/// The user of an access token or stream: of the generation in which the login began, or of the one that its refresh tokens have
/// gone over to.
pub(super) fn user_of_login<'a>(
    state: &'a State,
    username: &str,
    generation: u64,
    family: Option<&str>,
) -> Option<&'a ApiUser> {
    let gone_over = || {
        let document = state.document(Collection::RefreshToken, &family_key(family?))?;
        let family = read::<FamilyDoc>(document).filter(|family| family.username == username)?;
        live_user(state, username, family.generation)
    };
    live_user(state, username, generation).or_else(gone_over)
}

pub(super) fn revoked_key(jti: &str) -> String {
    format!("{REVOKED}{jti}")
}

/// Makes an access token worth nothing until it expires anyway, and clears away what has.
pub(super) fn revoke(state: &State, jti: &str, expires_at_s: u64, now: UnixMs) -> Vec<DocumentOp> {
    let revoked = RevokedDoc { expires_at_s };
    let key = revoked_key(jti);
    let mut ops = vec![put(Collection::RefreshToken, &key, &revoked, Expect::Any)];
    let all = state.documents_from(Collection::RefreshToken, Some(REVOKED), SWEEP_MAX);
    for (key, document) in all.take_while(|(key, _)| key.starts_with(REVOKED)) {
        let over = read::<RevokedDoc>(document).is_none_or(|r| r.expires_at_s <= now.as_secs());
        if over && key != revoked_key(jti) {
            ops.push(delete(Collection::RefreshToken, key, Expect::Any));
        }
    }
    ops
}

/// The beginning of the ids of a user's families.
fn family_user(username: &str) -> String {
    sha256(username).chars().take(FAMILY_USER_DIGITS).collect()
}

/// An id for a new family of that user: whose it is cannot be read off, but all of one user are
/// found without looking at others.
pub(super) fn family_id(username: &str, random: u64) -> String {
    format!("{}{random:016x}", family_user(username))
}

pub(super) fn family_key(id: &str) -> String {
    format!("{FAMILY}{id}")
}

/// Whether a login can still be refreshed.
pub(super) fn family_lives(state: &State, id: &str, now: UnixMs) -> bool {
    let family = state.document(Collection::RefreshToken, &family_key(id));
    family.and_then(read::<FamilyDoc>).is_some_and(|family| family.expires_at_s > now.as_secs())
}

/// The families of a user with their keys.
pub(super) fn families(state: &State, username: &str) -> Vec<(String, FamilyDoc, Revision)> {
    let prefix = family_key(&family_user(username));
    // One user has few; the bound only holds off users whose digest begins alike.
    state
        .documents_from(Collection::RefreshToken, Some(&prefix), 4 * FAMILIES_PER_USER_MAX)
        .take_while(|(key, _)| key.starts_with(&prefix))
        .filter_map(|(key, document)| {
            Some((key.to_owned(), read::<FamilyDoc>(document)?, document.modified))
        })
        .filter(|(_, family, _)| family.username == username)
        .collect()
}

/// Ends all refresh tokens of a user.
pub(super) fn end_families(state: &State, username: &str) -> Vec<DocumentOp> {
    end_other_families(state, username, None, 0)
}

/// Ends the refresh tokens of a user but those of one login, which goes on under the user's new generation.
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

/// Makes room for one more family of a user: what has expired goes, then what was idle longest.
pub(super) fn trim_families(state: &State, username: &str, now: UnixMs) -> Vec<DocumentOp> {
    let mut all = families(state, username);
    all.sort_by_key(|(_, family, modified)| (family.expires_at_s > now.as_secs(), *modified));
    let expired = all.iter().filter(|(_, f, _)| f.expires_at_s <= now.as_secs()).count();
    let over = (all.len() + 1).saturating_sub(FAMILIES_PER_USER_MAX);
    let going = all.iter().take(expired.max(over).min(FAMILIES_PER_USER_MAX));
    going.map(|(key, ..)| delete(Collection::RefreshToken, key, Expect::Any)).collect()
}

/// The keys that a user owns.
pub(super) fn keys_of<'a>(state: &'a State, owner: &str) -> Vec<&'a str> {
    let all = state.documents(Collection::ApiKey);
    all.filter(|(_, d)| read::<KeyDoc>(d).is_some_and(|key| key.owner == owner))
        .map(|(id, _)| id)
        .collect()
}
