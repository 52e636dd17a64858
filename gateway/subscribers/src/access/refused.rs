//! Recently refused subscribers, with location and reason, for support staff.

pub use context::peer::refusals::Refused;
use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

/// Number of refusals kept. The oldest is evicted first.
const CAPACITY: usize = 1000;
/// A repeat within this time is not logged again. Routers retry every few seconds.
const REPEAT_WINDOW_MS: u64 = 60_000;

/// This node's refusals, oldest first.
#[derive(Debug, Default)]
pub struct RefusedList(Mutex<VecDeque<Refused>>);

impl RefusedList {
    /// Records a refusal. Returns whether it should be logged.
    pub fn note(&self, mut new: Refused) -> bool {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let index = all.iter().position(|old| old.key() == new.key());
        let old = index.and_then(|at| all.remove(at));
        new.times += old.as_ref().map_or(0, |old| old.times);
        let should_log =
            old.is_none_or(|old| new.at.0.saturating_sub(old.at.0) >= REPEAT_WINDOW_MS);
        if all.len() >= CAPACITY {
            all.pop_front();
        }
        all.push_back(new);
        should_log
    }

    /// Returns all refusals, newest first.
    #[must_use]
    pub fn list(&self) -> Vec<Refused> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter().rev().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{AgentIds, Attachment, UnixMs};

    #[test]
    fn repeated_refusal_is_listed_and_logged_once() {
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
        let listed: Vec<_> = list.list().into_iter().map(|r| (r.username, r.times)).collect();
        assert_eq!(listed, [("ann".to_owned(), 3), ("bob".to_owned(), 1)]);
        for n in 0..2000 {
            at(100, &format!("u{n}"));
        }
        assert_eq!(list.list().len(), CAPACITY);
    }
}
