//! Subscriber search across sessions, customers and refused logins.

use super::Params;
use crate::client::{RequestError, User};
use crate::text::{plural, url_encode};
use api::types::SubscriberList;
use api::types::local_user::{LocalUser, LocalUserList, RefusedList, UserState, customer_name};
use std::collections::{BTreeMap, BTreeSet};

/// A match without a session.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Offline {
    pub(super) name: String,
    /// The plan, the suspension or the reason for the refusal.
    pub(super) about: String,
}

/// All matches of a search.
pub(super) struct Matches {
    pub(super) sessions: SubscriberList,
    customers: LocalUserList,
    refused: RefusedList,
}

/// Whether the customer's full name or username contains `wanted`, which is in lower case.
fn is_named(customer: &LocalUser, wanted: &str) -> bool {
    customer.full_name.to_lowercase().contains(wanted)
        || customer.username.to_lowercase().contains(wanted)
}

impl Matches {
    pub(super) async fn of(user: &User, params: &Params) -> Result<Self, RequestError> {
        let search = url_encode(params.search.trim());
        let sessions = format!("/api/v1/subscribers?limit=100{}", params.query());
        let customers = format!("/api/v1/subscribers/users?search={search}");
        let refused = format!("/api/v1/subscribers/refused?search={search}");
        let (sessions, customers, refused) =
            tokio::join!(user.get(&sessions), user.get(&customers), user.get(&refused),);
        Ok(Self { sessions: sessions?, customers: customers?, refused: refused? })
    }

    fn online(&self) -> BTreeSet<&str> {
        self.sessions.sessions.iter().map(|session| session.username.as_str()).collect()
    }

    /// Returns the username if exactly one subscriber matches. A match in a customer's note counts only if no username
    /// matches.
    pub(super) fn unique_match(&self, params: &Params) -> Option<&str> {
        // A later page, or a filtered or sorted list, stays a list.
        let is_plain_search =
            params.after.is_none() && params.kind.is_empty() && params.sorting.order.is_empty();
        if !is_plain_search {
            return None;
        }
        let wanted = customer_name(params.search.trim()).to_lowercase();
        let mut names = self.online();
        for customer in &self.customers.users {
            if is_named(customer, &wanted) {
                names.insert(customer.username.as_str());
            }
        }
        if names.is_empty() {
            let customers = self.customers.users.iter().map(|customer| customer.username.as_str());
            let refused = self.refused.refused.iter().map(|login| login.username.as_str());
            names.extend(customers.chain(refused).filter(|name| !name.is_empty()));
        }
        if names.len() == 1 { names.first().copied() } else { None }
    }

    /// Returns the matches that have no session. That is known only if the page has all sessions that match.
    pub(super) fn offline(&self, params: &Params) -> Vec<Offline> {
        let is_paged = params.after.is_some() || self.sessions.sessions.len() >= super::ROWS;
        if is_paged || !params.kind.is_empty() {
            return Vec::new();
        }
        let online = self.online();
        let mut offline = BTreeMap::new();
        for login in &self.refused.refused {
            offline
                .entry(login.username.as_str())
                .or_insert_with(|| format!("refused: {}", login.reason));
        }
        for customer in &self.customers.users {
            let about = match customer.state {
                UserState::Active => customer.plan.clone(),
                UserState::Suspended | UserState::Restricted => customer.state.to_string(),
            };
            offline.entry(&customer.username).or_insert(about);
        }
        offline.retain(|name, _| !name.is_empty() && !online.contains(name));
        offline.into_iter().map(|(name, about)| Offline { name: name.to_owned(), about }).collect()
    }

    /// Returns the headline; `offline` is the number of matches without a session.
    pub(super) fn headline(&self, search: &str, offline: usize) -> String {
        let sessions = self.sessions.sessions.len();
        let more = if self.sessions.next.is_some() { "the first " } else { "" };
        if sessions + offline == 0 {
            return format!("No results for “{search}”.");
        }
        let sessions = plural(sessions as u64, "session");
        let offline = match offline {
            0 => String::new(),
            n => format!(" and {}", plural(n as u64, "offline subscriber")),
        };
        format!("“{search}”: {more}{sessions}{offline}.")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subscriber::snapshot::example::{customer, refusal};
    use api::types::SubscriberSummary;
    use serde_json::json;

    fn matches(online: &[&str], customers: Vec<LocalUser>, is_refused: bool) -> Matches {
        let session = |name: &&str| -> SubscriberSummary {
            serde_json::from_value(json!({
                "id": 7, "type": "PPPoE", "username": name, "ip_address": "100.64.0.7", "mac_address": "02:00:00:00:00:01",
                "interface": "port1", "group": "south", "rate_down": 0, "rate_up": 0, "state": "active", "started_at": 1
            }))
            .unwrap()
        };
        let sessions: Vec<_> = online.iter().map(session).collect();
        let refused: Vec<_> = is_refused.then(|| refusal("unknown user", 1)).into_iter().collect();
        Matches {
            sessions: SubscriberList { count: sessions.len(), sessions, next: None },
            customers: LocalUserList {
                count: customers.len(),
                users: customers,
                next: None,
                total: None,
            },
            refused: RefusedList { count: refused.len(), refused },
        }
    }

    fn named(name: &str) -> LocalUser {
        LocalUser { username: name.to_owned(), ..customer(UserState::Active) }
    }

    #[test]
    fn a_search_redirects_only_for_a_unique_match() {
        let params = |search: &str| Params { search: search.to_owned(), ..Params::default() };
        let one = matches(&["ann"], vec![named("ann"), named("bob")], false);
        assert_eq!(
            one.unique_match(&params("100.64.0.7")),
            Some("ann"),
            "bob's note has the address"
        );
        assert_eq!(matches(&["ann"], vec![named("anna")], false).unique_match(&params("an")), None);
        assert_eq!(
            matches(&[], vec![named("bob")], false).unique_match(&params("gold")),
            Some("bob")
        );
        assert_eq!(matches(&[], vec![], true).unique_match(&params("port1")), Some("ann"));
        assert_eq!(matches(&[], vec![], false).unique_match(&params("x")), None);
    }

    #[test]
    fn an_offline_subscriber_is_listed_once() {
        let matches = matches(&["bob"], vec![named("ann"), named("bob")], true);
        let want = Offline { name: "ann".to_owned(), about: "refused: unknown user".to_owned() };
        assert_eq!(matches.offline(&Params::default()), [want]);
        let only_dhcp = Params { kind: "dhcp".to_owned(), ..Params::default() };
        assert_eq!(matches.offline(&only_dhcp), [], "ann may have a PPPoE session");
    }
}
