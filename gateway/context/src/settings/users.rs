//! Local authentication database: PPP subscribers and batch-created users.

use super::document;
use config::parse_timestamp;
use model::{Collection, MacAddr, Revision, Secret, UnixMs};
use raft_store::{Document, State};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use status::radius::AccessAccept;

/// Seconds per day.
const DAY_S: u64 = 86_400;

/// Returns whether the customer with this username or MAC address is suspended. So is a host that is a batch user
/// and may not log in, since no password check would refuse it.
#[must_use]
pub fn is_suspended(state: &State, name: &str) -> bool {
    if state.customer(name).is_some_and(|user| user.is_suspended) {
        return true;
    }
    let is_host = name.contains(':') && name.parse::<MacAddr>().is_ok();
    if !is_host {
        return false;
    }
    let Some((user, _)) = find(state, name) else { return false };
    remaining_s(state, &user, state.time()) == Some(0)
}

/// A batch-created user, stored under its username.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct UserDoc {
    /// The password.
    pub password: Secret,
    /// Email address, for the operator's other systems.
    pub email: String,
    /// First name, for the operator's other systems.
    pub first_name: String,
    /// Last name, for the operator's other systems.
    pub last_name: String,
    /// Whether the user may log in.
    pub is_active: bool,
    /// Name of its batch.
    pub batch: String,
    /// The revision that created the batch. Deleting a batch removes only its document, so this distinguishes orphaned
    /// users from those of a later batch with the same name.
    pub begun: Revision,
}

/// A batch of users, stored under its name.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BatchDoc {
    /// `csv` or `prefix`.
    pub strategy: String,
    /// The file that the users were imported from.
    pub file: Option<String>,
    /// The common prefix of the usernames.
    pub prefix: Option<String>,
    /// The last day on which its users may log in.
    pub expiration_date: Option<String>,
    /// Number of users.
    pub users: usize,
    /// Whether all users have been written. None may log in before that.
    pub is_complete: bool,
}

impl UserDoc {
    /// Returns the fields recorded in the audit log.
    #[must_use]
    pub fn record(&self) -> Value {
        json!({
            "email": self.email, "first_name": self.first_name, "last_name": self.last_name,
            "is_active": self.is_active, "batch": self.batch,
        })
    }
}

impl BatchDoc {
    /// Returns the fields recorded in the audit log.
    #[must_use]
    pub fn record(&self) -> Value {
        json!({
            "strategy": self.strategy, "users": self.users, "expiration_date": self.expiration_date,
        })
    }

    /// Returns the end of the expiration day.
    fn ends_at(&self) -> Option<UnixMs> {
        Some(parse_timestamp(self.expiration_date.as_deref()?)?.plus_secs(DAY_S))
    }
}

/// Returns a user's batch, unless it was deleted.
#[must_use]
pub fn batch_of<'a>(state: &'a State, user: &UserDoc) -> Option<&'a Document> {
    state.document(Collection::RadiusBatch, &user.batch).filter(|batch| batch.created == user.begun)
}

/// Returns a user of an existing batch, even an incomplete one.
#[must_use]
pub fn find(state: &State, username: &str) -> Option<(UserDoc, Revision)> {
    let document = state.document(Collection::RadiusUser, username)?;
    let user: UserDoc = document::read(document)?;
    batch_of(state, &user)?;
    Some((user, document.modified))
}

/// Returns the seconds for which a batch user may still log in; `None` without a limit.
fn remaining_s(state: &State, user: &UserDoc, now: UnixMs) -> Option<u64> {
    match batch_of(state, user).and_then(document::read::<BatchDoc>) {
        Some(batch) if user.is_active && batch.is_complete => {
            batch.ends_at().map(|end| end.as_secs().saturating_sub(now.as_secs()))
        }
        Some(_) | None => Some(0),
    }
}

/// Returns whether a local user with this name exists, even a disabled one.
#[must_use]
pub fn is_known(state: &State, username: &str) -> bool {
    let subscriber =
        state.subscriber_by_login(username).filter(|user| !user.password.expose().is_empty());
    find(state, username).is_some() || subscriber.is_some()
}

/// A user's credentials and authorisation.
pub struct Account {
    /// The password.
    pub password: Secret,
    /// The attributes granted on login.
    pub accept: AccessAccept,
}

/// Returns the account of a user who may log in at cluster time `now`. A batch user takes precedence over a PPP
/// subscriber of the same name, so a disabled user stays locked out.
#[must_use]
pub fn account(state: &State, username: &str, now: UnixMs) -> Option<Account> {
    if is_suspended(state, username) {
        return None;
    }
    let Some((user, _)) = find(state, username) else {
        // A subscriber that authenticates through RADIUS has no local password.
        let subscriber =
            state.subscriber_by_login(username).filter(|u| !u.password.expose().is_empty())?;
        let accept = AccessAccept { address: subscriber.address, session_timeout_s: None };
        return Some(Account { password: subscriber.password.clone(), accept });
    };
    let remaining_s = remaining_s(state, &user, now);
    if remaining_s == Some(0) {
        return None;
    }
    let session_timeout_s = remaining_s.map(|s| u32::try_from(s).unwrap_or(u32::MAX));
    let address = state.subscriber(username).and_then(|record| record.address);
    let accept = AccessAccept { address, session_timeout_s };
    Some(Account { password: user.password, accept })
}
