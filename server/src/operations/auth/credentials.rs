//! Credentials: whose they are, and what they allow now.

use super::records::{self, KeyDoc, TicketDoc, sha256};
use api::{API_KEY_ID_DIGITS, API_KEY_MARK, ApiError, PermissionSet, ReadLevel};
use management::caller::{Hold, Identity, Presented};
use management::service::Api;
use model::{Collection, UnixMs};
use raft_store::{Command, DocumentBatch, Expect, State};
use std::sync::PoisonError;

/// The owner of an API key and what the key allows, if its text is right. Its use is noted.
fn identify_key(api: &Api, state: &State, text: &str) -> Option<Identity> {
    let id = text.strip_prefix(API_KEY_MARK)?.get(..API_KEY_ID_DIGITS)?;
    let now = api.now();
    let (key, identity) = live_key(state, id, now)?;
    // Digests: how far they agree tells nothing of the text.
    if key.digest != sha256(text) {
        return None;
    }
    let mut used = api.keys_used.lock().unwrap_or_else(PoisonError::into_inner);
    if used.len() >= Collection::ApiKey.limits().documents_max && !used.contains_key(id) {
        used.clear();
    }
    used.insert(id.to_owned(), now.as_secs());
    Some(identity)
}

/// A key that has not expired, with what it may do.
fn live_key(state: &State, id: &str, now: UnixMs) -> Option<(KeyDoc, Identity)> {
    let key: KeyDoc = records::read(state.document(Collection::ApiKey, id)?)?;
    let good = key.expires_at_s.is_none_or(|expires| expires > now.as_secs());
    let owner = state.api_user(&key.owner).filter(|owner| good && owner.enabled)?;
    let identity = records::identity(state, owner);
    let scope = key.scope().unwrap_or(identity.permissions);
    let permissions = identity.permissions.intersection(scope);
    Some((key, Identity { permissions, ..identity }))
}

/// Whose credential it is and what it may do now, as this node knows it.
///
/// # Errors
/// [`ApiError::Unauthorized`] when the token was revoked, the key does not exist or has
/// expired, or the user is gone, disabled or of another generation.
pub(crate) fn identify(api: &Api, presented: Presented<'_>) -> Result<Identity, ApiError> {
    let state = api.member()?.local.store.state();
    let identity = match presented {
        Presented::Token(claims) => {
            let revoked = records::revoked_key(&claims.jti);
            let (name, family) = (&claims.sub, claims.fam.as_deref());
            let live = records::user_of_login(&state, name, claims.generation, family);
            live.filter(|_| state.document(Collection::RefreshToken, &revoked).is_none())
                .map(|user| records::identity(&state, user))
        }
        Presented::ApiKey(text) => identify_key(api, &state, text),
    };
    identity.ok_or(ApiError::Unauthorized)
}

/// What the holder of an open stream may do now, as this node knows it.
///
/// # Errors
/// [`ApiError::Unauthorized`] when the login or the key has ended, or the user may not log in.
pub fn stream_permissions(api: &Api, hold: &Hold) -> Result<PermissionSet, ApiError> {
    let state = api.member()?.local.store.state();
    let now = api.now();
    let identity = match hold {
        Hold::ApiKey { id } => live_key(&state, id, now).map(|(_, identity)| identity),
        Hold::Login { username, generation, jti, family, expires_at } => {
            let revoked = state.document(Collection::RefreshToken, &records::revoked_key(jti));
            // A login lasts as long as its refresh tokens; the access token is changed meanwhile.
            let lasts = match family {
                Some(family) => records::family_lives(&state, family, now),
                None => *expires_at > now.as_secs(),
            };
            let family = family.as_deref();
            let user = records::user_of_login(&state, username, *generation, family);
            user.filter(|_| lasts && revoked.is_none()).map(|user| records::identity(&state, user))
        }
    };
    identity.map(|identity| identity.permissions).ok_or(ApiError::Unauthorized)
}

/// Takes a ticket, which is then spent on all nodes. Also tells what its maker's credential hangs on.
///
/// # Errors
/// [`ApiError::Unauthorized`] when there is no such ticket, it was spent or has expired, or its user may not log in.
pub async fn spend_ticket(api: &Api, ticket: &str) -> Result<(Identity, Hold), ApiError> {
    let key = sha256(ticket);
    // It may have been made on another node a moment ago.
    let state = api.read(ReadLevel::Linearizable).await?;
    let stored = state.document(Collection::Ticket, &key).ok_or(ApiError::Unauthorized)?;
    let ticket: TicketDoc = records::read(stored).ok_or(ApiError::Unauthorized)?;
    let op = records::delete(Collection::Ticket, &key, Expect::Revision(stored.modified));
    let command = Command::Documents(DocumentBatch::from(vec![op]));
    // The log decides who was first, on whichever nodes it is shown.
    api.propose(command, None)
        .await
        .map_err(|error| if error.is_conflict() { ApiError::Unauthorized } else { error.into() })?;
    let user = records::live_user(&state, &ticket.username, ticket.generation);
    let user = user.filter(|_| ticket.expires_at > api.now());
    let identity = records::identity(&state, user.ok_or(ApiError::Unauthorized)?);
    let scope = ticket.permissions.iter().filter_map(|name| name.parse().ok()).collect();
    let permissions = identity.permissions.intersection(scope);
    // One that an older build made does not say: its client gets another.
    let hold = ticket.hold.ok_or(ApiError::Unauthorized)?;
    Ok((Identity { permissions, ..identity }, hold))
}
