//! Unified view of customers from all sources: local users, FreeRADIUS batches and external RADIUS.
//!
//! A customer's plan, state and notes are in its [`Subscriber`] record, which `apply` reads when a session starts. A
//! customer from a FreeRADIUS batch also has a login document. One that an external RADIUS server authenticates has a
//! record without a password.

mod change;
mod import;
mod needle;
mod removal;

pub use change::{Change, write_all};
pub use import::ImportPlan;
pub(crate) use needle::Needle;

use crate::scan;
use crate::subscribers::radius;
use api::ApiError;
use api::types::local_user::{LocalUser, LocalUserOrder, LocalUserQuery, customer_name, host_mac};
use context::settings::users;
use model::{Collection, Session, SessionId, Subscriber};
use raft_store::State;
use std::collections::BTreeSet;
use std::iter::Peekable;
use std::sync::Arc;

/// Returns whether a customer has a record or a login.
pub fn exists(state: &State, name: &str) -> bool {
    state.subscriber(name).is_some() || users::find(state, name).is_some()
}

/// Returns the stored name for `text`, which may be a customer's MAC address in any notation.
pub fn stored_name(state: &State, text: &str) -> String {
    let name = name_to_store(state, text, false);
    if exists(state, &name) { name } else { customer_name(text) }
}

/// Like [`stored_name`], and also finds the customer whose logins may have this spelling. A second record would separate the two.
pub fn name_for_state(state: &State, text: &str) -> String {
    let name = stored_name(state, text);
    if let Some(customer) = state.customer(&name)
        && !exists(state, &name)
    {
        return customer.username.clone();
    }
    name
}

/// Returns the name to write a customer under. Without a password, a new name that parses as a MAC address is one.
pub fn name_to_store(state: &State, text: &str, has_password: bool) -> String {
    let name = customer_name(text);
    if !has_password
        && let Some(mac) = host_mac(text)
        && !exists(state, &name)
    {
        return mac.to_string();
    }
    name
}

/// Returns a record with nothing but a name.
pub fn empty_record(name: &str) -> Subscriber {
    Subscriber { username: name.to_owned(), ..Subscriber::default() }
}

/// Returns a customer from any source, with the password and state that apply to it.
pub fn record(state: &State, name: &str) -> Option<Subscriber> {
    match users::find(state, name) {
        Some((login, _)) => Some(batch_record(state, name, &login)),
        None => state.subscriber(name).cloned(),
    }
}

fn batch_record(state: &State, name: &str, login: &users::UserDoc) -> Subscriber {
    let record = state.subscriber(name).cloned().unwrap_or_else(|| empty_record(name));
    let is_suspended = record.is_suspended || !login.is_active;
    let is_restricted = record.is_restricted && !is_suspended;
    Subscriber { password: login.password.clone(), is_suspended, is_restricted, ..record }
}

/// Converts a customer's new record to API form.
pub fn describe(state: &State, record: &Subscriber) -> LocalUser {
    let (batch, last_day) =
        find(state, &record.username).map(|old| (old.batch, old.last_day)).unwrap_or_default();
    LocalUser { batch, last_day, ..record.into() }
}

/// Returns a customer in API form.
pub fn find(state: &State, name: &str) -> Option<LocalUser> {
    let Some((login, revision)) = users::find(state, name) else {
        return state.subscriber(name).map(LocalUser::from);
    };
    let user = LocalUser::from(&batch_record(state, name, &login));
    let info = radius::info(state, name, login, revision);
    Some(LocalUser { batch: Some(info.batch), last_day: info.expiration_date, ..user })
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

/// Whether one of a customer's searchable fields has the search text.
fn matches_search(user: &LocalUser, needle: &Needle) -> bool {
    let address = user.address.map(|address| address.to_string()).unwrap_or_default();
    [&user.username, &address, &user.plan, &user.note].iter().any(|text| needle.is_in(text))
        || needle.is_in_contact(&user.full_name, &user.phone)
        || needle.is_in(&user.email)
        || needle.is_in(&user.street_address)
        || user.username.parse().is_ok_and(|mac| needle.is_in_mac(mac))
}

/// Returns a page of the customers that match `query`. With an order, also returns the number on all pages.
pub fn list(
    state: &State,
    query: &LocalUserQuery,
    limit: usize,
) -> (Vec<LocalUser>, Option<usize>) {
    let search = query.search.as_deref().map(Needle::new);
    let found = names(state, query.after.as_deref())
        .filter_map(|name| find(state, name))
        .filter(|user| query.state.is_none_or(|state| state == user.state))
        .filter(|user| query.plan.as_ref().is_none_or(|plan| *plan == user.plan))
        .filter(|user| search.as_ref().is_none_or(|needle| matches_search(user, needle)));
    // The names come sorted, so without another order only one page needs to be read.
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

/// Returns what in a customer's record puts it in the walled garden.
pub fn record_restrictions(state: &State, customer: &Subscriber) -> Vec<model::Restriction> {
    let mut causes = Vec::new();
    if customer.is_restricted {
        causes.push(model::Restriction::Customer);
    }
    if state.named_plan(None, Some(customer)).is_some_and(|plan| plan.is_restricted) {
        causes.push(model::Restriction::Plan);
    }
    let pool = customer.pool.as_ref().and_then(|pool| state.pool(pool));
    if pool.is_some_and(|pool| pool.options.is_restricted) {
        causes.push(model::Restriction::Pool);
    }
    causes
}

/// Returns what restricts a customer's sessions. For a customer who is offline, it is what will restrict the next one.
///
/// # Errors
/// As [`session_ids`].
pub async fn restrictions(state: &Arc<State>, name: &str) -> Result<Vec<String>, ApiError> {
    let ids = session_ids(state, [name.to_owned()].into()).await?;
    let mut causes =
        Vec::from_iter(ids.iter().filter_map(|id| state.session(*id)?.effective.restriction));
    if ids.is_empty()
        && let Some(customer) = state.customer(name)
    {
        causes.extend(record_restrictions(state, customer));
    }
    let mut labels = BTreeSet::from_iter(causes.into_iter().map(model::Restriction::label));
    for session in ids.iter().filter_map(|id| state.session(*id)) {
        if !session.kind.is_allowed() {
            labels.insert("disallowed");
        }
        if state
            .bans()
            .any(|ban| ban.scope == model::BanScope::All && ban.network.contains(session.address))
        {
            labels.insert("banned");
        }
    }
    Ok(labels.into_iter().map(str::to_owned).collect())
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
