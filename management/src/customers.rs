//! Unified view of customers from all sources: local users, FreeRADIUS batches and external RADIUS.
//!
//! A customer's plan, state and notes are in its [`Subscriber`] record, which `apply` reads when a session starts. A
//! customer from a FreeRADIUS batch also has a login document. One that an external RADIUS server authenticates has a
//! record without a password.

use super::radius;
use api::ApiError;
use api::types::local_user::{LocalUser, LocalUserQuery, UserState};
use gateway::settings::users;
use gateway::settings::users::UserDoc;
use gateway::settings::{document, scan};
use model::{Collection, Session, SessionId, Subscriber};
use raft_store::State;
use std::collections::BTreeSet;
use std::iter::Peekable;
use std::sync::Arc;

/// Returns a customer in API form.
pub fn find(state: &State, name: &str) -> Option<LocalUser> {
    let record = state.subscriber(name);
    let login = users::find(state, name);
    if record.is_none() && login.is_none() {
        return None;
    }
    let mut user = match record {
        Some(record) => LocalUser::from(record),
        None => LocalUser { username: name.to_owned(), ..LocalUser::default() },
    };
    if let Some((login, revision)) = login {
        if !login.is_active {
            user.state = UserState::Suspended;
        }
        let info = radius::info(state, name, login, revision);
        (user.batch, user.last_day) = (Some(info.batch), info.expiration_date);
    }
    Some(user)
}

/// Returns a customer's record, or a default one for a batch user without a record.
pub fn record(state: &State, name: &str) -> Option<Subscriber> {
    let is_batch_user = || users::find(state, name).is_some();
    let bare = || Subscriber { username: name.to_owned(), ..Subscriber::default() };
    state.subscriber(name).cloned().or_else(|| is_batch_user().then(bare))
}

/// Returns the customer names after `after` from all sources, sorted and deduplicated.
fn names<'a>(state: &'a State, after: Option<&'a str>) -> impl Iterator<Item = &'a str> + 'a {
    let own = state.subscribers_after(after).map(|user| user.username.as_str());
    let batches = state.documents_from(Collection::RadiusUser, after, usize::MAX);
    merged(own.peekable(), batches.map(|(name, _)| name).peekable())
}

fn merged<'a>(
    mut a: Peekable<impl Iterator<Item = &'a str>>,
    mut b: Peekable<impl Iterator<Item = &'a str>>,
) -> impl Iterator<Item = &'a str> {
    std::iter::from_fn(move || {
        let next = match (a.peek(), b.peek()) {
            (Some(a), Some(b)) => a.min(b),
            (one, other) => one.or(other)?,
        };
        let next = *next;
        a.next_if_eq(&next);
        b.next_if_eq(&next);
        Some(next)
    })
}

/// Returns the customers that match `query`, sorted by name.
pub fn list(state: &State, query: &LocalUserQuery, limit: usize) -> Vec<LocalUser> {
    let search = query.search.as_ref().map(|text| text.to_lowercase());
    let has = |user: &LocalUser, search: &str| {
        let address = user.address.map(|address| address.to_string()).unwrap_or_default();
        [&user.username, &address, &user.plan, &user.note]
            .iter()
            .any(|text| text.to_lowercase().contains(search))
    };
    names(state, query.after.as_deref())
        .filter_map(|name| find(state, name))
        .filter(|user| query.state.is_none_or(|state| state == user.state))
        .filter(|user| search.as_ref().is_none_or(|search| has(user, search)))
        .take(limit)
        .collect()
}

/// Returns the sessions whose login name or accounting name is in `names`.
pub async fn session_ids(
    state: &Arc<State>,
    names: BTreeSet<String>,
) -> Result<Vec<SessionId>, ApiError> {
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let state = Arc::clone(state);
    let matches =
        move |s: &&Arc<Session>| names.contains(&s.username) || names.contains(s.account());
    scan(move || state.sessions().filter(matches).map(|s| s.id).collect()).await
}

/// Returns the operation that applies `change` to a batch user's login; `None` for other customers.
pub fn changed_login(
    state: &State,
    name: &str,
    change: impl FnOnce(&mut UserDoc),
) -> Option<raft_store::DocumentOp> {
    let (mut login, revision) = users::find(state, name)?;
    change(&mut login);
    let expect = raft_store::Expect::Revision(revision);
    Some(document::put(Collection::RadiusUser, name, &login, expect))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_names_are_sorted_and_unique() {
        let merge = |a: &[&'static str], b: &[&'static str]| -> Vec<&'static str> {
            merged(a.iter().copied().peekable(), b.iter().copied().peekable()).collect()
        };
        assert_eq!(merge(&["ann", "cid"], &["bob", "cid", "dan"]), ["ann", "bob", "cid", "dan"]);
        assert_eq!(merge(&[], &["bob"]), ["bob"]);
        assert_eq!(merge(&["ann"], &[]), ["ann"]);
    }
}
