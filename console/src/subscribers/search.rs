//! What a search has found: sessions, and those who are offline.

use super::Asked;
use crate::client::{Refused, User};
use crate::text::{encoded, is, things};
use api::types::SubscriberList;
use api::types::local_user::{LocalUserList, RefusedList, UserState, customer_name};
use std::collections::{BTreeMap, BTreeSet};

/// Somebody without a session.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Offline {
    pub(super) name: String,
    /// What is known of it.
    pub(super) about: String,
}

/// Everything that a text may mean.
pub(super) struct Found {
    pub(super) sessions: SubscriberList,
    customers: LocalUserList,
    refused: RefusedList,
}

impl Found {
    pub(super) async fn of(user: &User, asked: &Asked) -> Result<Self, Refused> {
        let search = encoded(asked.search.trim());
        let sessions = format!("/api/v1/subscribers?limit=100{}", asked.query());
        let customers = format!("/api/v1/subscribers/users?search={search}");
        let refused = format!("/api/v1/subscribers/refused?search={search}");
        let (sessions, customers, refused) =
            tokio::join!(user.get(&sessions), user.get(&customers), user.get(&refused),);
        Ok(Self { sessions: sessions?, customers: customers?, refused: refused? })
    }

    fn online(&self) -> BTreeSet<&str> {
        self.sessions.sessions.iter().map(|session| session.username.as_str()).collect()
    }

    /// The name of the only subscriber that can be meant. A customer in whose note the text stands counts only if nobody is called so.
    pub(super) fn only(&self, asked: &Asked) -> Option<&str> {
        let wanted = customer_name(asked.search.trim()).to_lowercase();
        let is_called = |name: &&str| name.to_lowercase().contains(&wanted);
        let customers = || self.customers.users.iter().map(|customer| customer.username.as_str());
        let mut names = self.online();
        names.extend(customers().filter(is_called));
        if names.is_empty() {
            let refused = self.refused.refused.iter().map(|login| login.username.as_str());
            names.extend(customers().chain(refused).filter(|name| !name.is_empty()));
        }
        let is_all = asked.after.is_none() && asked.kind.is_empty();
        names.first().copied().filter(|_| is_all && names.len() == 1)
    }

    /// Those who have none of the sessions.
    pub(super) fn offline(&self) -> Vec<Offline> {
        let online = self.online();
        let mut offline = BTreeMap::new();
        for login in &self.refused.refused {
            let about = || format!("refused: {}", login.reason);
            offline.entry(login.username.as_str()).or_insert_with(about);
        }
        for customer in &self.customers.users {
            let about = match customer.state {
                UserState::Active => customer.plan.clone(),
                UserState::Suspended => "suspended".to_owned(),
            };
            offline.entry(&customer.username).or_insert(about);
        }
        offline.retain(|name, _| !name.is_empty() && !online.contains(name));
        let offline = offline.into_iter().map(|(name, about)| (name.to_owned(), about));
        offline.map(|(name, about)| Offline { name, about }).collect()
    }

    /// The first line of the page, which lists so many who are offline.
    pub(super) fn words(&self, search: &str, offline: usize) -> String {
        let sessions = self.sessions.sessions.len();
        let more = if self.sessions.next.is_some() { "the first " } else { "" };
        if sessions + offline == 0 {
            return format!("Nobody is found for “{search}”.");
        }
        let sessions = things(sessions as u64, "session");
        let offline = match offline {
            0 => String::new(),
            n => format!(", and {n} who {} offline", is(n as u64)),
        };
        format!("“{search}”: {more}{sessions}{offline}.")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subscriber::snapshot::example::{customer, refusal};
    use api::types::SubscriberSummary;
    use api::types::local_user::LocalUser;
    use serde_json::json;

    fn found(online: &[&str], customers: Vec<LocalUser>, is_refused: bool) -> Found {
        let session = |name: &&str| -> SubscriberSummary {
            serde_json::from_value(json!({
                "id": 7, "type": "PPPoE", "username": name, "ip_address": "100.64.0.7", "mac_address": "02:00:00:00:00:01",
                "interface": "port1", "group": "south", "rate_down": 0, "rate_up": 0, "state": "active", "started_at": 1
            }))
            .unwrap()
        };
        let sessions: Vec<_> = online.iter().map(session).collect();
        let refused: Vec<_> = is_refused.then(|| refusal("unknown user", 1)).into_iter().collect();
        Found {
            sessions: SubscriberList { count: sessions.len(), sessions, next: None },
            customers: LocalUserList { count: customers.len(), users: customers, next: None },
            refused: RefusedList { count: refused.len(), refused },
        }
    }

    fn called(name: &str) -> LocalUser {
        LocalUser { username: name.to_owned(), ..customer(UserState::Active) }
    }

    #[test]
    fn a_search_leads_on_only_when_nobody_else_can_be_meant() {
        let asked = |search: &str| Asked { search: search.to_owned(), ..Asked::default() };
        let one = found(&["ann"], vec![called("ann"), called("bob")], false);
        assert_eq!(one.only(&asked("100.64.0.7")), Some("ann"), "bob's note has the address");
        assert_eq!(found(&["ann"], vec![called("anna")], false).only(&asked("an")), None);
        assert_eq!(found(&[], vec![called("bob")], false).only(&asked("gold")), Some("bob"));
        assert_eq!(found(&[], vec![], true).only(&asked("port1")), Some("ann"));
        assert_eq!(found(&[], vec![], false).only(&asked("x")), None);
    }

    #[test]
    fn who_is_offline_is_listed_once() {
        let found = found(&["bob"], vec![called("ann"), called("bob")], true);
        let want = Offline { name: "ann".to_owned(), about: "refused: unknown user".to_owned() };
        assert_eq!(found.offline(), [want]);
    }
}
