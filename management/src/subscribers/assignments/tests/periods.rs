//! Lookups of a minute or a day.

use super::keeping::three_days;
use super::*;
use crate::subscribers::assignments::search::search_alone;
use api::types::address::LookupPeriod;

fn query(first_s: u64, last_s: u64) -> Assignments {
    let period = LookupPeriod { first: START_S + first_s, last: START_S + last_s };
    Assignments::new("100.64.0.7".parse().unwrap(), None, Some(period))
}

/// Returns the sorted names of the holders, and whether the answer is complete.
fn answer(log: &Log, query: Assignments) -> (String, bool) {
    let (found, _) = search_files(log.dir.path(), query, UnixMs(u64::MAX)).unwrap();
    let mut names = Vec::from_iter(found.holders.iter().map(|holder| &*holder.username));
    names.sort_unstable();
    (names.join(" "), found.complete)
}

#[test]
fn a_minute_names_every_holder_in_it_and_no_other() {
    let mut log = Log::new();
    for (id, name, from, until) in [(1, "ann", 10, 60), (2, "bob", 60, 65), (3, "cid", 67, 120)] {
        log.write(from, [Change::SessionUp(session(id, 7, name))]);
        log.write(until, [down(session(id, 7, name))]);
    }
    log.write(120, [Change::SessionUp(session(4, 7, "dan"))]);
    assert_eq!(answer(&log, query(60, 119)), ("bob cid".to_owned(), true));
}

#[test]
fn a_day_across_files_is_complete_in_the_log_and_in_its_copies() {
    let own = three_days();
    let copied = Log::joined(7, 3 * DAY_S + 60);
    copied.copy_from(&own, LIMITS);
    for log in [&own, &copied] {
        assert_eq!(answer(log, query(DAY_S / 2, DAY_S * 3 / 2)), ("ann".to_owned(), true));
        assert_eq!(answer(log, query(DAY_S * 3 / 2, DAY_S * 5 / 2)), ("bob".to_owned(), true));
    }
}

#[test]
fn a_period_is_incomplete_if_any_part_of_it_is_missing() {
    let mut was_down = Log::new();
    was_down.write(100, [Change::SessionUp(session(1, 7, "ann"))]);
    was_down.skip_to(7, 200);
    was_down.write(400, []);
    assert!(!answer(&was_down, query(0, 300)).1, "a gap");
    assert!(!answer(&was_down, query(300, 500)).1, "after the last mark");

    for deleted in [0, 1] {
        let log = three_days();
        files::list(log.dir.path()).unwrap()[deleted].remove().unwrap();
        assert!(!answer(&log, query(DAY_S / 2, DAY_S * 5 / 2)).1, "without file {deleted}");
        assert_eq!(answer(&log, query(2 * DAY_S + 1, DAY_S * 5 / 2)), ("bob".to_owned(), true));
    }
}

#[test]
fn a_list_that_is_cut_says_so() {
    let mut log = Log::new();
    let changes = (1..=1001).flat_map(|id| {
        let session = session(id, 7, "ann");
        [Change::SessionUp(session.clone()), down(session)]
    });
    log.write(10, Vec::from_iter(changes));
    log.write(100, []);
    let found = search_alone(log.dir.path(), &State::new(), query(0, 59)).unwrap();
    assert_eq!((found.count, found.truncated), (NatHolders::MAX, true));
}
