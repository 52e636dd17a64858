//! Users whose password another system checks. They have a marker in place of a password hash, which no password matches.

use context::settings::running;
use model::{ApiUser, Collection, Secret};
use raft_store::State;

/// Precedes the provider's name and the user's immutable ID there.
pub(super) const OAUTH_MARKER: &str = "oauth:";
pub(super) const RADIUS_MARKER: &str = "radius:";
/// The marker of a RADIUS user whose last login has answered an Access-Challenge.
pub(super) const CHALLENGED_MARKER: &str = "radius:challenged";

/// Maximum lifetime of such a user's API key. The cluster does not learn when the other system deletes the user.
pub const KEY_DAYS_MAX: u64 = 30;

/// The rule of [`is_valid_name`].
pub const NAME_RULE: &str = "must be 1 to 64 characters from a-z, A-Z, 0-9, '.', '_', '@' and '-'";

/// Whether a user or a role may have this name.
#[must_use]
pub fn is_valid_name(name: &str) -> bool {
    (1..=64).contains(&name.len())
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"._@-".contains(&b))
}

/// Whether a role is built in or stored.
#[must_use]
pub fn role_exists(state: &State, role: &str) -> bool {
    api::builtin_role(role).is_some()
        || api::support_role().name == role
        || state.document(Collection::Role, role).is_some()
}

/// A user as an identity provider or a RADIUS server knows it.
#[derive(Clone, Debug)]
pub struct Identity {
    /// Login name.
    pub username: String,
    /// Name of the user's role.
    pub role: String,
    /// The marker that is stored in place of a password hash.
    pub marker: Secret,
}

/// The system that authenticates a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authority<'a> {
    /// This cluster.
    Local,
    /// The identity provider of this name.
    Oauth(&'a str),
    /// The servers of `operator_login`.
    Radius,
}

impl<'a> Authority<'a> {
    /// Returns the system that authenticates `user`.
    #[must_use]
    pub fn of(user: &'a ApiUser) -> Self {
        let hash = user.password_hash.expose();
        match hash.strip_prefix(OAUTH_MARKER).and_then(|rest| rest.split_once(':')) {
            Some((provider, _)) => Self::Oauth(provider),
            None if hash.starts_with(RADIUS_MARKER) => Self::Radius,
            None => Self::Local,
        }
    }

    /// Returns its name in the API.
    #[must_use]
    pub fn name(self) -> &'a str {
        match self {
            Self::Local => "local",
            Self::Oauth(provider) => provider,
            Self::Radius => "radius",
        }
    }

    /// Whether its users' tokens and keys are valid.
    #[must_use]
    pub fn is_enabled(self, state: &State) -> bool {
        match self {
            Self::Local => true,
            Self::Oauth(provider) => {
                running(state).config.oauth.providers.get(provider).is_some_and(|one| one.enabled)
            }
            Self::Radius => running(state).config.operator_login.is_enabled(),
        }
    }
}

/// Returns when an API key expires, given the time that it states, if any. Times are Unix seconds.
///
/// Creating a key takes a login, so another system's user keeps no key for long after its last confirmed login.
#[must_use]
pub fn key_expiry(state: &State, owner: &str, created_at: u64, stated: Option<u64>) -> Option<u64> {
    if state.api_user(owner).is_none_or(|user| Authority::of(user) == Authority::Local) {
        return stated;
    }
    let latest = created_at + KEY_DAYS_MAX * 86_400;
    Some(stated.map_or(latest, |stated| stated.min(latest)))
}

/// Whether an identity with this marker belongs to `user`. A RADIUS user has either of two markers, depending on
/// whether the last login was challenged.
#[must_use]
pub fn is_same_account(user: &ApiUser, marker: &Secret) -> bool {
    user.password_hash == *marker
        || (Authority::of(user) == Authority::Radius && marker.expose().starts_with(RADIUS_MARKER))
}

/// Whether a user's last login has answered an Access-Challenge.
#[must_use]
pub fn is_challenged(user: &ApiUser) -> bool {
    user.password_hash.expose() == CHALLENGED_MARKER
}

/// Whether a user logs in with a code, which this cluster or a RADIUS server checks.
#[must_use]
pub fn has_second_factor(user: &ApiUser) -> bool {
    user.has_totp() || is_challenged(user)
}

/// Whether a user can administer the cluster while no other system responds.
#[must_use]
pub fn is_local_admin(user: &ApiUser) -> bool {
    user.enabled && user.role.is_admin() && Authority::of(user) == Authority::Local
}

/// Returns the users that a RADIUS server may take for this name. Many ignore its case, and strip the provider's realm.
pub(super) fn users_named<'a>(
    state: &'a State,
    name: &'a str,
) -> impl Iterator<Item = &'a ApiUser> {
    fn account(name: &str) -> &str {
        name.split_once('@').map_or(name, |(account, _)| account)
    }
    state.api_users().filter(move |user| match Authority::of(user) {
        Authority::Radius => account(&user.username).eq_ignore_ascii_case(account(name)),
        Authority::Local | Authority::Oauth(_) => user.username.eq_ignore_ascii_case(name),
    })
}
