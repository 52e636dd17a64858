//! Compares the lookup with a plain list of everything that has happened.

use super::*;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::BTreeSet;

const ADDRESSES: u16 = 3;

/// A session that had the addresses of subscriber `n`, in seconds after the start.
struct Held {
    id: u64,
    n: u16,
    from: u64,
    until: Option<u64>,
}

#[derive(Default)]
struct History {
    held: Vec<Held>,
    /// The times that the node has missed.
    gaps: Vec<(u64, u64)>,
    /// The seconds in which something has happened.
    moments: Vec<u64>,
}

/// Plays random logins and logouts, with restarts, missed times and changes of the day.
fn play(seed: u64, log: &mut Log) -> History {
    let mut dice = StdRng::seed_from_u64(seed);
    let mut history = History::default();
    let mut now = 0;
    for id in 1..=30 {
        let before = now;
        now += match dice.random_range(0..8) {
            0 => DAY_S - now % DAY_S + dice.random_range(0..2),
            1 => 1,
            _ => dice.random_range(2..5000),
        };
        history.moments.push(now);
        if dice.random_ratio(1, 12) {
            // All sessions have ended meanwhile.
            log.skip_to(log.writer.ledger.revision.0 + 10, now);
            history.gaps.push((before, now));
            for held in &mut history.held {
                held.until.get_or_insert(now);
            }
            continue;
        }
        if dice.random_ratio(1, 8) {
            log.writer = Writer::open(log.dir.path()).unwrap();
        }

        let n = dice.random_range(0..ADDRESSES);
        let mut changes = Vec::new();
        let running = history.held.iter_mut().find(|held| held.n == n && held.until.is_none());
        let is_free = running.is_none();
        if let Some(held) = running {
            held.until = Some(now);
            changes.push(down(session(held.id, n, &held.id.to_string())));
        }
        if is_free || dice.random() {
            history.held.push(Held { id, n, from: now, until: None });
            changes.push(Change::SessionUp(session(id, n, &id.to_string())));
        }
        log.write(now, changes);
    }
    log.write(now + 100, []);
    history
}

#[test]
fn an_answer_is_complete_outside_the_gaps_and_then_names_exactly_the_holder() {
    for seed in 0..12 {
        let mut log = Log::new();
        let history = play(seed, &mut log);
        let seconds = history.moments.iter().flat_map(|moment| moment - 1..=moment + 1);
        for (second, n) in seconds.flat_map(|second| (0..ADDRESSES).map(move |n| (second, n))) {
            let is_missed =
                history.gaps.iter().any(|(from, until)| (*from..*until).contains(&second));
            let holders = history.held.iter().filter(|held| {
                held.n == n && held.from <= second && held.until.is_none_or(|until| second < until)
            });
            let want = BTreeSet::from_iter(holders.map(|held| held.id.to_string()));
            let resources = [
                (format!("100.64.0.{n}"), None),
                ("203.0.113.0".to_owned(), Some(1024 * (n + 1) + 7)),
                (format!("2001:db8:{n:x}:ff::1"), None),
            ];
            for (address, port) in resources {
                let found = log.search(&address, port, second);
                let what = format!("seed {seed}, {address} at {second}");
                assert_eq!(found.complete, !is_missed, "{what}");
                let have =
                    BTreeSet::from_iter(found.holders.into_iter().map(|holder| holder.username));
                assert!(is_missed || have == want, "{what}: {have:?}, but it was {want:?}");
            }
        }
    }
}
