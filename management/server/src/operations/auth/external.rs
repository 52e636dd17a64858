//! The users of identity providers and RADIUS servers.

use super::users::{change_user, new_user, user_json};
use super::{check_name, records};
use crate::operations::dhcp::caught_up;
use api::{ApiError, ReadLevel};
use management::audit::{Actor, AuditEvent};
use management::auth::caller::{Meta, Origin};
use management::auth::external::{Authority, Identity, is_same_account};
use management::service::Api;
use model::{ApiRole, ApiUser};
use raft_store::Expect;

/// The role of a user to whom its RADIUS server gives none. No role can have this name.
const NO_ROLE: &str = "(none)";

/// Ends the logins of a RADIUS user that has lost its role, if there is one. Its API keys lose their permissions.
pub(super) async fn withdraw_role(api: &Api, username: &str, origin: &Origin) {
    let Ok(member) = api.member() else { return };
    let state = member.context.store.state();
    let Some(user) = state.api_user(username) else { return };
    if Authority::of(user) != Authority::Radius || user.role.as_str() == NO_ROLE {
        return;
    }
    let role = ApiRole::new(NO_ROLE);
    // A new generation invalidates the user's tokens.
    let generation = user.generation.saturating_add(1);
    let changed = ApiUser { role, generation, ..user.clone() };
    let audit = AuditEvent::new("user.update", format!("user/{username}"))
        .before(user_json(user))
        .after(user_json(&changed));
    let actor = Actor::unauthenticated(username, "", origin);
    let command = change_user(changed, Expect::Revision(user.modified));
    match api.commit(&actor, command, audit).await {
        Ok(committed) => drop(caught_up(api, Meta::at(committed.revision)).await),
        Err(error) => {
            tracing::warn!(user = username, %error, "cannot withdraw the role of a user; disable it")
        }
    }
}

/// Returns the user of an identity. Creates it at its first login, and gives it its current role.
pub(super) async fn user_of(
    api: &Api,
    identity: Identity,
    origin: &Origin,
) -> Result<ApiUser, ApiError> {
    let Identity { username, role, marker } = identity;
    check_name("username", &username).map_err(|error| {
        ApiError::denied(format!("Your name cannot be used here ({error}); set username_claim"))
    })?;
    // An unchanged user can log in without a quorum.
    let state = api.member()?.context.store.state();
    if let Some(user) = state.api_user(&username)
        && user.enabled
        && user.password_hash == marker
        && user.role.as_str() == role
    {
        return Ok(user.clone());
    }
    let state = api.read(ReadLevel::Linearizable).await?;
    if records::role_permissions(&state, &role).is_none() {
        return Err(ApiError::denied(format!("Your role {role} does not exist")));
    }
    let role = ApiRole::new(&role);
    let stored = state.api_user(&username);
    let (user, expect, action) = match stored {
        Some(user) if !is_same_account(user, &marker) => {
            return Err(ApiError::denied(format!(
                "The name {username} belongs to another account"
            )));
        }
        Some(user) if !user.enabled => {
            return Err(ApiError::denied(format!("The user {username} is disabled")));
        }
        // The marker records whether the server challenges this user, which counts as 2FA. When that changes, earlier
        // logins end, or their tokens would gain the permissions of a login with a second factor.
        Some(user) if user.password_hash != marker => {
            let generation = user.generation.saturating_add(1);
            let changed = ApiUser { role, password_hash: marker, generation, ..user.clone() };
            (changed, Expect::Revision(user.modified), "user.update")
        }
        Some(user) if user.role == role => return Ok(user.clone()),
        Some(user) => {
            (ApiUser { role, ..user.clone() }, Expect::Revision(user.modified), "user.update")
        }
        None => (new_user(api, username.clone(), marker, role), Expect::Absent, "user.create"),
    };
    let audit = AuditEvent::new(action, format!("user/{username}"))
        .before(stored.map(user_json).unwrap_or_default())
        .after(user_json(&user));
    let actor = Actor::unauthenticated(&username, "", origin);
    let committed = api.commit(&actor, change_user(user, expect), audit).await?;
    let state = caught_up(api, Meta::at(committed.revision)).await?;
    state.api_user(&username).cloned().ok_or(ApiError::Unauthorized)
}
