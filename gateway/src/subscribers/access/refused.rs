//! Subscribers that were refused last: who, where and why, for those whom they call.

use model::{AgentIds, Attachment, MacAddr, UnixMs};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

/// Refusals that are remembered; the oldest gives way.
const KEPT: usize = 1000;
/// How long the same refusal is no news: a router dials every few seconds.
const SAME_FOR_MS: u64 = 60_000;

/// A subscriber that got no session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refused {
    /// The last time.
    pub at: UnixMs,
    /// How often in a row.
    pub times: u64,
    /// What it calls itself; an IPoE host, its hardware address, or the name of its line.
    pub username: String,
    /// Its hardware address.
    pub mac: MacAddr,
    /// Access port and VLANs.
    pub interface: String,
    /// The line, as the access network names it.
    pub circuit_id: String,
    /// Why.
    pub reason: String,
}

impl Refused {
    /// Somebody who was refused just now.
    pub fn new(
        username: &str,
        host: &Attachment,
        agent: &AgentIds,
        reason: impl Into<String>,
        at: UnixMs,
    ) -> Self {
        Self {
            at,
            times: 1,
            username: username.to_owned(),
            mac: host.mac,
            interface: host.line().to_string(),
            circuit_id: agent.circuit_id.clone(),
            reason: reason.into(),
        }
    }

    /// What makes it the same refusal as before.
    fn key(&self) -> (MacAddr, &str, &str, &str) {
        (self.mac, &self.interface, &self.username, &self.reason)
    }
}

/// The refusals of one node, by age.
#[derive(Debug, Default)]
pub struct RefusedList(Mutex<VecDeque<Refused>>);

impl RefusedList {
    /// Notes a refusal; whether it is news.
    pub fn note(&self, mut new: Refused) -> bool {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let known = all.iter().position(|old| old.key() == new.key());
        let old = known.and_then(|at| all.remove(at));
        new.times += old.as_ref().map_or(0, |old| old.times);
        let is_news = old.is_none_or(|old| new.at.0.saturating_sub(old.at.0) >= SAME_FOR_MS);
        if all.len() >= KEPT {
            all.pop_front();
        }
        all.push_back(new);
        is_news
    }

    /// All of them, the newest first.
    #[must_use]
    pub fn list(&self) -> Vec<Refused> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter().rev().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_router_that_goes_on_dialling_stands_there_once_and_is_no_news() {
        let list = RefusedList::default();
        let at = |s: u64, user: &str| {
            let host = Attachment::UNKNOWN;
            let agent = AgentIds::default();
            list.note(Refused::new(user, &host, &agent, "wrong password", UnixMs(s * 1000)))
        };
        assert_eq!(
            [at(1, "ann"), at(2, "bob"), at(4, "ann"), at(65, "ann")],
            [true, true, false, true]
        );
        let shown: Vec<_> = list.list().into_iter().map(|r| (r.username, r.times)).collect();
        assert_eq!(shown, [("ann".to_owned(), 3), ("bob".to_owned(), 1)]);
        for n in 0..2000 {
            at(100, &format!("u{n}"));
        }
        assert_eq!(list.list().len(), KEPT);
    }
}
