//! Login lockout against brute-force guessing of passwords and TOTP codes.
//!
//! The table is local to this node: a Raft write per wrong password would let anyone put load on the cluster. An
//! attacker who tries all three nodes gets three times the attempts, which is still few. The table is bounded and
//! evicts the entry that has been idle longest.

use model::Tick;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// Capacity of the table.
const ENTRIES_MAX: usize = 4096;
/// Concurrent attempts allowed beyond the failure limit. Scripts log in in parallel, and pending attempts are not
/// failures yet.
const PENDING_MAX: u32 = 16;
/// Length to which usernames are truncated for the table and for logs.
const NAME_BYTES_MAX: usize = 64;

/// Key by which failures are counted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    /// A username. Failures from loopback are counted separately, so that remote clients cannot lock out a local
    /// operator.
    Name { name: String, is_loopback: bool },
    /// The address of a peer.
    Peer(IpAddr),
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    failures: u32,
    /// Attempts that are still being verified.
    pending: u32,
    last_at: Tick,
    /// Whether the lock was logged. It is logged once, so that further attempts cannot flood the log.
    is_logged: bool,
}

/// Decision about a login attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The attempt may proceed.
    Free,
    /// Too many attempts are pending; wait until one completes.
    Busy,
    /// Locked out for this duration.
    Locked(Duration),
}

/// Outcome of a login attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The password was wrong, or the client disconnected early.
    Failed,
    /// The password was correct. This resets the name's count but not the address's; otherwise one valid password would
    /// allow unlimited guessing of others.
    Succeeded,
    /// The password could not be verified; the attempt does not count.
    NotChecked,
}

/// Lockout settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Limits {
    /// Number of failures that triggers the lock.
    pub(crate) failures_max: u32,
    /// Duration of the lock after the last failure, and the idle time after which failures are forgotten.
    pub(crate) lock: Duration,
}

/// Failed logins, by user name and by peer address.
#[derive(Debug, Default)]
pub(crate) struct Lockout {
    entries: BTreeMap<Key, Entry>,
    settled: Arc<Notify>,
}

/// Truncates untrusted text for storage and logging.
pub(crate) fn truncate(text: &str) -> &str {
    &text[..text.floor_char_boundary(NAME_BYTES_MAX)]
}

fn keys(username: &str, peer: Option<IpAddr>) -> impl Iterator<Item = Key> {
    let is_loopback = peer.is_some_and(|peer| peer.is_loopback());
    let name = Key::Name { name: truncate(username).to_owned(), is_loopback };
    std::iter::once(name).chain(peer.map(Key::Peer))
}

impl Lockout {
    /// Decides whether `peer` may try `username` now.
    pub(crate) fn check(
        &self,
        username: &str,
        peer: Option<IpAddr>,
        now: Tick,
        limits: Limits,
    ) -> Verdict {
        let concurrent_max = limits.failures_max.saturating_add(PENDING_MAX);
        let mut longest_wait: Option<Duration> = None;
        let mut is_busy = false;
        for key in keys(username, peer) {
            let Some(entry) = self.entries.get(&key) else { continue };
            let left = (entry.last_at + limits.lock).since(now);
            let concurrent = entry.failures.saturating_add(entry.pending);
            if entry.failures >= limits.failures_max && !left.is_zero() {
                longest_wait = longest_wait.max(Some(left));
            } else if concurrent >= concurrent_max && entry.pending > 0 {
                // A busy caller waits for an attempt to complete, so at least one must be pending.
                is_busy = true;
            }
        }
        match longest_wait {
            Some(wait) => Verdict::Locked(wait),
            None if is_busy => Verdict::Busy,
            None => Verdict::Free,
        }
    }

    /// Marks the lock that this attempt hit as logged; returns whether it was not logged before.
    pub(crate) fn mark_logged(
        &mut self,
        username: &str,
        peer: Option<IpAddr>,
        limits: Limits,
    ) -> bool {
        let mut is_new = false;
        for key in keys(username, peer) {
            if let Some(entry) = self.entries.get_mut(&key)
                && entry.failures >= limits.failures_max
                && !entry.is_logged
            {
                entry.is_logged = true;
                is_new = true;
            }
        }
        is_new
    }

    /// Returns the notifier for completed attempts.
    pub(crate) fn settled(&self) -> Arc<Notify> {
        Arc::clone(&self.settled)
    }

    /// Registers an attempt before its password is verified. Must be followed by [`Lockout::settle`].
    pub(crate) fn attempt(
        &mut self,
        username: &str,
        peer: Option<IpAddr>,
        now: Tick,
        limits: Limits,
    ) {
        for key in keys(username, peer) {
            if self.entries.len() >= ENTRIES_MAX && !self.entries.contains_key(&key) {
                self.make_room(now, limits);
            }
            let new = Entry { failures: 0, pending: 0, last_at: now, is_logged: false };
            let entry = self.entries.entry(key).or_insert(new);
            if now.since(entry.last_at) >= limits.lock {
                entry.failures = 0;
                entry.is_logged = false;
            }
            entry.pending = entry.pending.saturating_add(1);
        }
    }

    /// Records the outcome of an attempt.
    pub(crate) fn settle(
        &mut self,
        username: &str,
        peer: Option<IpAddr>,
        now: Tick,
        outcome: Outcome,
    ) {
        for key in keys(username, peer) {
            let Some(entry) = self.entries.get_mut(&key) else { continue };
            entry.pending = entry.pending.saturating_sub(1);
            match outcome {
                Outcome::Failed => {
                    entry.failures = entry.failures.saturating_add(1);
                    entry.last_at = now;
                }
                Outcome::Succeeded if matches!(key, Key::Name { .. }) => entry.failures = 0,
                Outcome::Succeeded | Outcome::NotChecked => {}
            }
            if entry.failures == 0 && entry.pending == 0 {
                self.entries.remove(&key);
            }
        }
        self.settled.notify_waiters();
    }

    /// Forgets the failures of a user, and those of all addresses: any of them may be where that user has been guessing.
    pub(crate) fn unlock(&mut self, username: &str) {
        for (key, entry) in &mut self.entries {
            let is_other_user = matches!(key, Key::Name { name, .. } if name != truncate(username));
            if !is_other_user {
                entry.failures = 0;
                entry.is_logged = false;
            }
        }
    }

    /// Removes the expired entries, and the one that has been idle longest if the table is still full.
    fn make_room(&mut self, now: Tick, limits: Limits) {
        self.entries.retain(|_, e| now.since(e.last_at) < limits.lock);
        if self.entries.len() >= ENTRIES_MAX {
            let oldest = self.entries.iter().min_by_key(|(_, e)| e.last_at).map(|(k, _)| k.clone());
            if let Some(oldest) = oldest {
                self.entries.remove(&oldest);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: Limits = Limits { failures_max: 5, lock: Duration::from_secs(300) };

    impl Lockout {
        fn wait(
            &self,
            name: &str,
            peer: Option<IpAddr>,
            now: Tick,
            limits: Limits,
        ) -> Option<Duration> {
            match self.check(name, peer, now, limits) {
                Verdict::Locked(wait) => Some(wait),
                Verdict::Free | Verdict::Busy => None,
            }
        }
    }

    fn peer(n: u8) -> Option<IpAddr> {
        Some(IpAddr::from([192, 0, 2, n]))
    }

    fn one(lockout: &mut Lockout, name: &str, peer: Option<IpAddr>, now: Tick, outcome: Outcome) {
        lockout.attempt(name, peer, now, LIMITS);
        lockout.settle(name, peer, now, outcome);
    }

    fn fail(lockout: &mut Lockout, times: u32, name: &str, peer: Option<IpAddr>, now: Tick) {
        for _ in 0..times {
            one(lockout, name, peer, now, Outcome::Failed);
        }
    }

    #[test]
    fn the_fifth_failure_locks_for_a_time_after_the_last_one() {
        let mut lockout = Lockout::default();
        let script: &[(u64, Option<u64>)] = &[
            // attempt at s, wait afterwards in s
            (0, None),
            (100, None),
            (200, None),
            (300, None),
            (400, Some(300)),
            (700, None), // the lock has passed and the count starts again
            (701, None),
            (1001, None),
        ];
        for (at_s, wait_s) in script {
            let now = Tick::from_ms(at_s * 1000);
            assert_eq!(lockout.wait("ann", peer(1), now, LIMITS), None, "before {at_s}");
            fail(&mut lockout, 1, "ann", peer(1), now);
            let want = wait_s.map(Duration::from_secs);
            assert_eq!(lockout.wait("ann", peer(1), now, LIMITS), want, "after {at_s}");
        }
    }

    #[test]
    fn names_and_addresses_are_counted_separately() {
        let mut lockout = Lockout::default();
        fail(&mut lockout, 3, "ann", peer(1), Tick::ZERO);
        fail(&mut lockout, 2, "ann", peer(2), Tick::ZERO);
        fail(&mut lockout, 2, "bob", peer(1), Tick::ZERO);
        let here = Some(IpAddr::from([127, 0, 0, 1]));
        for (name, from, locked) in [
            ("ann", peer(1), true),
            ("ann", peer(3), true),
            ("ann", None, true),
            ("bob", peer(1), true),
            ("eve", peer(1), true),
            ("bob", peer(2), false),
            ("eve", peer(2), false),
            ("ann", here, false),
        ] {
            let wait = lockout.wait(name, from, Tick::ZERO, LIMITS);
            assert_eq!(wait.is_some(), locked, "{name} from {from:?}");
        }
        fail(&mut lockout, 5, "ann", here, Tick::ZERO);
        assert!(lockout.wait("ann", here, Tick::ZERO, LIMITS).is_some());
    }

    #[test]
    fn a_success_clears_the_name_and_only_its_own_attempt_of_the_address() {
        let mut lockout = Lockout::default();
        fail(&mut lockout, 4, "ann", peer(1), Tick::ZERO);
        for _ in 0..9 {
            one(&mut lockout, "bob", peer(1), Tick::ZERO, Outcome::Succeeded);
        }
        assert_eq!(lockout.wait("ann", peer(1), Tick::ZERO, LIMITS), None);
        fail(&mut lockout, 1, "ann", peer(1), Tick::ZERO);
        assert!(lockout.wait("bob", peer(1), Tick::ZERO, LIMITS).is_some());
    }

    #[test]
    fn an_attempt_that_could_not_be_checked_does_not_count() {
        let mut lockout = Lockout::default();
        for _ in 0..20 {
            one(&mut lockout, "ann", peer(1), Tick::ZERO, Outcome::NotChecked);
        }
        assert_eq!(lockout.wait("ann", peer(1), Tick::ZERO, LIMITS), None);
        assert!(lockout.entries.is_empty());
    }

    #[test]
    fn concurrent_attempts_are_bounded_and_count_only_if_they_fail() {
        let mut lockout = Lockout::default();
        let mut tried = 0;
        while lockout.check("ann", peer(1), Tick::ZERO, LIMITS) == Verdict::Free {
            lockout.attempt("ann", peer(1), Tick::ZERO, LIMITS);
            tried += 1;
        }
        assert_eq!(tried, 5 + PENDING_MAX);
        assert_eq!(lockout.check("ann", peer(1), Tick::ZERO, LIMITS), Verdict::Busy);
        let mut guesses = Lockout { entries: lockout.entries.clone(), ..Lockout::default() };
        for _ in 0..tried {
            lockout.settle("ann", peer(1), Tick::ZERO, Outcome::Succeeded);
            guesses.settle("ann", peer(1), Tick::ZERO, Outcome::Failed);
        }
        assert!(lockout.entries.is_empty());
        assert_eq!(guesses.wait("ann", peer(1), Tick::ZERO, LIMITS), Some(LIMITS.lock));
    }

    #[test]
    fn a_lock_is_logged_once() {
        let mut lockout = Lockout::default();
        fail(&mut lockout, 5, "ann", peer(1), Tick::ZERO);
        let logged = [0; 3].map(|_| lockout.mark_logged("ann", peer(1), LIMITS));
        assert_eq!(logged, [true, false, false]);
        // A new lock is logged again.
        let later = Tick::from_ms(300_000);
        fail(&mut lockout, 5, "ann", peer(1), later);
        assert!(lockout.mark_logged("ann", peer(1), LIMITS));
    }

    #[test]
    fn new_limits_apply_immediately() {
        let mut lockout = Lockout::default();
        fail(&mut lockout, 3, "ann", peer(1), Tick::ZERO);
        let strict = Limits { failures_max: 3, lock: Duration::from_secs(10) };
        let wait = lockout.wait("ann", peer(1), Tick::ZERO, strict);
        assert_eq!(wait, Some(Duration::from_secs(10)));
    }

    #[test]
    fn the_table_forgets_the_longest_idle_when_full() {
        let mut lockout = Lockout::default();
        for n in 0..=ENTRIES_MAX {
            let now = Tick::from_ms(u64::try_from(n).unwrap());
            fail(&mut lockout, 1, &format!("user{n}"), None, now);
        }
        assert_eq!(lockout.entries.len(), ENTRIES_MAX);
        let known = |name| keys(name, None).any(|key| lockout.entries.contains_key(&key));
        assert!(!known("user0"));
        assert!(known("user1"));
    }

    #[test]
    fn a_long_name_is_cut_between_characters() {
        let name = |text: &str| match keys(text, None).next() {
            Some(Key::Name { name, .. }) => name,
            Some(Key::Peer(_)) | None => panic!("no name"),
        };
        assert_eq!(name(&"ä".repeat(100)), "ä".repeat(32));
        assert_eq!(name(&format!("x{}", "ä".repeat(100))).len(), 63);
    }
}
