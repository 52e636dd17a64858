//! Unified view of customers from all sources: local users, FreeRADIUS batches and external RADIUS.
//!
//! A customer's plan, state and notes are in its [`Subscriber`] record, which `apply` reads when a session starts. A
//! customer from a FreeRADIUS batch also has a login document. One that an external RADIUS server authenticates has a
//! record without a password.

mod import;
mod needle;

pub use import::ImportPlan;
pub(crate) use needle::Needle;

use crate::audit::Write;
use crate::subscribers::radius;
use api::ApiError;
use api::types::local_user::{
    LocalUser, LocalUserOrder, LocalUserQuery, UserState, customer_name, host_mac,
};
use gateway::settings::users;
use gateway::settings::users::UserDoc;
use gateway::settings::{document, scan};
use model::{Collection, Secret, Session, SessionId, Subscriber};
use raft_store::{Command, DocumentOp, Expect, State};
use std::collections::BTreeSet;
use std::iter::Peekable;
use std::sync::Arc;

/// Returns whether a customer has a record or a login.
pub fn exists(state: &State, name: &str) -> bool {
    state.subscriber(name).is_some() || users::find(state, name).is_some()
}

/// Returns the stored name for `text`, which may be a customer's MAC address in any notation.
pub fn stored_name(state: &State, text: &str) -> String {
    Some(name_to_store(state, text, false))
        .filter(|name| exists(state, name))
        .unwrap_or_else(|| customer_name(text))
}

/// Like [`stored_name`], and also finds the customer whose logins may have this spelling. A second record would separate the two.
pub fn name_for_state(state: &State, text: &str) -> String {
    let name = stored_name(state, text);
    let other = state.customer(&name).filter(|_| !exists(state, &name));
    other.map_or(name.clone(), |customer| customer.username.clone())
}

/// Returns the name to write a customer under. Without a password, a new name that parses as a MAC address is one.
pub fn name_to_store(state: &State, text: &str, has_password: bool) -> String {
    let name = customer_name(text);
    let mac = host_mac(text).filter(|_| !has_password && !exists(state, &name));
    mac.map_or(name, |mac| mac.to_string())
}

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

/// Returns a page of the customers that match `query`. With an order, also returns the number on all pages.
pub fn list(
    state: &State,
    query: &LocalUserQuery,
    limit: usize,
) -> (Vec<LocalUser>, Option<usize>) {
    let search = query.search.as_deref().map(Needle::new);
    let has = |user: &LocalUser, needle: &Needle| {
        let address = user.address.map(|address| address.to_string()).unwrap_or_default();
        [&user.username, &address, &user.plan, &user.note].iter().any(|text| needle.is_in(text))
            || needle.is_in_contact(&user.full_name, &user.phone)
            || user.username.parse().is_ok_and(|mac| needle.is_in_mac(mac))
    };
    let found = names(state, query.after.as_deref())
        .filter_map(|name| find(state, name))
        .filter(|user| query.state.is_none_or(|state| state == user.state))
        .filter(|user| query.plan.as_ref().is_none_or(|plan| *plan == user.plan))
        .filter(|user| search.as_ref().is_none_or(|needle| has(user, needle)));
    let Some(order) = query.order else { return (found.take(limit).collect(), None) };
    let mut all: Vec<LocalUser> = found.collect();
    match order {
        LocalUserOrder::Username => {}
        LocalUserOrder::FullName => all.sort_by_cached_key(|user| user.full_name.to_lowercase()),
        LocalUserOrder::State => all.sort_by_cached_key(|user| user.state),
        LocalUserOrder::Plan => all.sort_by_cached_key(|user| user.plan.to_lowercase()),
        LocalUserOrder::Address => all.sort_by_cached_key(|user| user.address),
    }
    if query.reverse {
        all.reverse();
    }
    let total = Some(all.len());
    (all.into_iter().skip(query.offset.unwrap_or(0)).take(limit).collect(), total)
}

/// Returns the sessions of the customers with these names, which need not have a record yet.
pub async fn session_ids(
    state: &Arc<State>,
    names: BTreeSet<String>,
) -> Result<Vec<SessionId>, ApiError> {
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let state = Arc::clone(state);
    let spellings = raft_store::CustomerNames::from_iter(&names);
    scan(move || {
        let matches = |s: &&Arc<Session>| {
            let is_meant = |user: &Subscriber| names.contains(&user.username);
            let is_named =
                |name| names.contains(name) || state.customer(name).is_some_and(is_meant);
            // Another spelling may be the name of another record.
            spellings.may_own(s)
                && (s.names().any(is_named) || state.customer_of(s).is_none_or(is_meant))
        };
        state.sessions().filter(matches).map(|s| s.id).collect()
    })
    .await
}

/// Returns the operation that applies `change` to a batch user's login; `None` for other customers.
fn changed_login(
    state: &State,
    name: &str,
    change: impl FnOnce(&mut UserDoc),
) -> Option<DocumentOp> {
    let (mut login, revision) = users::find(state, name)?;
    change(&mut login);
    Some(document::put(Collection::RadiusUser, name, &login, Expect::Revision(revision)))
}

/// Prepares a record for storing, with a new password and state if they are given. A batch user has these in its login
/// instead, which the returned operation changes.
pub fn set_login(
    state: &State,
    record: &mut Subscriber,
    password: Option<&Secret>,
    wanted: Option<UserState>,
) -> Option<DocumentOp> {
    let op = changed_login(state, &record.username, |login| {
        password.into_iter().for_each(|password| login.password = password.clone());
        login.is_active = wanted.map_or(login.is_active, |wanted| wanted != UserState::Suspended);
    });
    // An empty password keeps the stored one, which another caller may be changing.
    record.password = password.filter(|_| op.is_none()).cloned().unwrap_or_default();
    op.filter(|_| password.is_some() || wanted.is_some())
}

/// Adds the removal of a customer's record and login to a write.
pub fn remove(state: &State, name: &str, write: &mut Write) {
    let login = users::find(state, name).map(|(_, revision)| revision);
    // For an unknown name, the state machine refuses the command or repeats its earlier result.
    if login.is_none() || state.subscriber(name).is_some() {
        write.also.push(Command::RemoveSubscriber(name.to_owned()));
    }
    let delete = |at| document::delete(Collection::RadiusUser, name, Expect::Revision(at));
    write.ops.extend(login.map(delete));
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
