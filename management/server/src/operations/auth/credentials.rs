//! Resolves access tokens, API keys and tickets to identities and current permissions.

use super::records::{self, KeyDoc, TicketDoc, sha256};
use api::{API_KEY_ID_DIGITS, API_KEY_PREFIX, ApiError, PermissionSet, ReadLevel};
use management::auth::caller::{CredentialRef, Identity, Presented};
use management::service::Api;
use model::{Collection, UnixMs};
use raft_store::{Command, DocumentBatch, Expect, State};

/// Verifies an API key and records its use; returns its owner with the key's permissions.
fn identify_key(api: &Api, state: &State, text: &str) -> Option<Identity> {
    let id = text.strip_prefix(API_KEY_PREFIX)?.get(..API_KEY_ID_DIGITS)?;
    let now = api.now();
    let key: KeyDoc = records::read(state.document(Collection::ApiKey, id)?)?;
    // Comparing digests reveals nothing about the key through timing.
    if key.digest != sha256(text) {
        return None;
    }
    let identity = key_identity(state, &key, now);

    let mut history = api.member().ok()?.resource_history();
    let used = &mut history.keys_used;
    // Deleted keys stay in this map, so it is emptied before it outgrows the maximum number of keys.
    if used.len() >= Collection::ApiKey.limits().documents_max && !used.contains_key(id) {
        used.clear();
    }
    let usage = used.entry(id.to_owned()).or_default();
    if identity.is_some() {
        usage.accepted_at = Some(now.as_secs());
    } else {
        usage.refused_at = Some(now.as_secs());
    }
    identity
}

/// Returns the owner of a key with its effective permissions, unless the key has expired or its owner is disabled.
fn key_identity(state: &State, key: &KeyDoc, now: UnixMs) -> Option<Identity> {
    if key.expiry(state).is_some_and(|expires| expires <= now.as_secs()) {
        return None;
    }
    let owner = records::enabled_user(state, &key.owner)?;
    let identity = records::identity(state, owner);
    // A key never has more permissions than its owner has now. Without a scope, it has all of them.
    let scope = key.scope().unwrap_or(identity.permissions);
    let permissions = identity.permissions.intersection(scope);
    Some(Identity { permissions, ..identity })
}

/// Returns a credential's owner and current permissions, from this node's state.
///
/// # Errors
/// [`ApiError::Unauthorized`] if the token was revoked, the key is unknown or expired, or the user is deleted, disabled
/// or has a newer generation.
pub(crate) fn identify(api: &Api, presented: Presented<'_>) -> Result<Identity, ApiError> {
    let state = api.member()?.context.store.state();
    match presented {
        Presented::Token(claims) => {
            if is_revoked(&state, &claims.jti) {
                return Err(ApiError::Unauthorized);
            }
            let family = claims.fam.as_deref();
            let user = records::user_of_login(&state, &claims.sub, claims.generation, family)
                .ok_or(ApiError::Unauthorized)?;
            Ok(records::identity(&state, user))
        }
        Presented::ApiKey(text) => identify_key(api, &state, text).ok_or(ApiError::Unauthorized),
    }
}

/// Returns whether the access token with the ID `jti` was revoked.
fn is_revoked(state: &State, jti: &str) -> bool {
    state.document(Collection::RefreshToken, &records::revoked_key(jti)).is_some()
}

/// Returns the current permissions of an open stream's credential, from this node's state.
///
/// # Errors
/// [`ApiError::Unauthorized`] if the login or key has ended, or the user cannot log in.
pub fn stream_permissions(
    api: &Api,
    credential_ref: &CredentialRef,
) -> Result<PermissionSet, ApiError> {
    let state = api.member()?.context.store.state();
    let now = api.now();
    let identity = match credential_ref {
        CredentialRef::ApiKey { id } => {
            let key = state.document(Collection::ApiKey, id).and_then(records::read::<KeyDoc>);
            key.and_then(|key| key_identity(&state, &key, now))
        }
        CredentialRef::Login { username, generation, jti, family, expires_at } => {
            // A login lasts as long as its refresh tokens, across renewals of the access token.
            let is_alive = match family {
                Some(family) => records::is_family_valid(&state, family, now),
                None => *expires_at > now.as_secs(),
            };
            if !is_alive || is_revoked(&state, jti) {
                return Err(ApiError::Unauthorized);
            }
            records::user_of_login(&state, username, *generation, family.as_deref())
                .map(|user| records::identity(&state, user))
        }
    };
    identity.map(|identity| identity.permissions).ok_or(ApiError::Unauthorized)
}

/// Redeems a ticket, which invalidates it on all nodes. Also returns the credential that created it.
///
/// # Errors
/// [`ApiError::Unauthorized`] if the ticket is unknown, used or expired, or its user cannot log in.
pub async fn redeem_ticket(api: &Api, ticket: &str) -> Result<(Identity, CredentialRef), ApiError> {
    let key = sha256(ticket);
    // Another node may have issued it a moment ago.
    let state = api.read(ReadLevel::Linearizable).await?;
    let stored = state.document(Collection::Ticket, &key).ok_or(ApiError::Unauthorized)?;
    let ticket: TicketDoc = records::read(stored).ok_or(ApiError::Unauthorized)?;
    let op = records::delete(Collection::Ticket, &key, Expect::Revision(stored.modified));
    let command = Command::Documents(DocumentBatch::from(vec![op]));
    // If it is presented to several nodes at once, the Raft log picks the winner.
    api.propose(command, None)
        .await
        .map_err(|error| if error.is_conflict() { ApiError::Unauthorized } else { error.into() })?;
    let user = records::live_user(&state, &ticket.username, ticket.generation)
        .ok_or(ApiError::Unauthorized)?;
    if ticket.expires_at <= api.now() {
        return Err(ApiError::Unauthorized);
    }
    let identity = records::identity(&state, user);
    let scope = ticket.permissions.iter().filter_map(|name| name.parse().ok()).collect();
    let permissions = identity.permissions.intersection(scope);
    Ok((Identity { permissions, ..identity }, ticket.credential_ref))
}
