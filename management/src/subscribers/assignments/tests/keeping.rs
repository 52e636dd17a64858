//! Deletion, copies between nodes, backups, and the export across gaps.

use super::*;
use crate::subscribers::assignments::nat_rules::Rule;
use api::types::config::SyslogFraming;
use api::types::operations::BackupRequest;

const ADDRESS: &str = "100.64.0.7";

impl Log {
    pub(super) fn joined(revision: u64, s: u64) -> Self {
        let dir = TempDir::new().unwrap();
        let mut log = Self { writer: Writer::open(dir.path()).unwrap(), dir };
        log.skip_to(revision, s);
        log
    }

    /// Returns the number of files that it has copied.
    pub(super) fn copy_from(&self, other: &Self, limits: Limits) -> usize {
        let [held, offered] = [self, other].map(|log| parts::list(log.dir.path()).unwrap());
        let wanted = copy::wanted(&held, &offered, limits);
        for part in &wanted {
            let content = std::fs::read(parts::path(other.dir.path(), part)).unwrap();
            let (copy, content) = parts::as_copy(part, content).unwrap();
            parts::store(self.dir.path(), &copy, &content).unwrap();
        }
        wanted.len()
    }

    fn answer(&self, s: u64) -> (Vec<String>, bool) {
        (self.names(ADDRESS, None, s), self.search(ADDRESS, None, s).complete)
    }
}

/// Returns a log in which ann has the address on day 0, and bob on day 2. It ends at revision 7, on day 3.
pub(super) fn three_days() -> Log {
    let mut log = Log::new();
    log.write(10, [Change::SessionUp(session(1, 7, "ann"))]);
    log.write(DAY_S, [down(session(1, 7, "ann"))]);
    log.write(2 * DAY_S, [Change::SessionUp(session(2, 7, "bob"))]);
    log.write(2 * DAY_S + 60, [down(session(2, 7, "bob"))]);
    log.write(3 * DAY_S, []);
    log.write(3 * DAY_S + 60, []);
    log
}

fn exported(tail: &Tail) -> Vec<String> {
    tail.ready.iter().map(|record| format!("{} {}", record.kind.label(), record.username)).collect()
}

#[test]
fn the_log_survives_the_replacement_of_every_node() {
    let first = three_days();
    let mut second = Log::joined(7, 3 * DAY_S + 60);
    assert_eq!(second.answer(20), (vec![], false));
    assert_eq!([0; 2].map(|_| second.copy_from(&first, LIMITS)), [4, 0]);
    second.write(4 * DAY_S, []);
    let third = Log::joined(8, 4 * DAY_S);
    third.copy_from(&second, LIMITS);
    for s in [5, 20, DAY_S - 1, DAY_S, 2 * DAY_S, 2 * DAY_S + 59, 3 * DAY_S + 30] {
        assert_eq!(third.answer(s), first.answer(s), "at {s}");
    }
    assert_eq!(third.search(ADDRESS, None, 5).logged_since, Some(START_S));
}

#[test]
fn what_would_be_deleted_is_not_copied() {
    let (new, limits) = (Log::joined(7, 3 * DAY_S + 60), Limits { days: 2, ..LIMITS });
    assert_eq!(new.copy_from(&three_days(), limits), 3);
    retention::delete(new.dir.path(), limits).unwrap();
    assert_eq!(new.copy_from(&three_days(), limits), 0);
}

#[test]
fn the_export_waits_at_a_gap_and_takes_the_records_from_a_copy() {
    let mut was_down = Log::new();
    was_down.write(10, [Change::SessionUp(session(1, 7, "ann"))]);
    was_down.skip_to(7, 3 * DAY_S + 60);
    for mut log in [was_down, Log::joined(7, 3 * DAY_S + 60)] {
        log.write(3 * DAY_S + 70, [Change::SessionUp(session(3, 8, "eve"))]);
        let tail = || Tail::new(log.dir.path().to_owned(), Revision(2));
        let (mut patient, mut impatient) = (tail(), tail());
        assert!(patient.read().unwrap().is_some() && patient.ready.is_empty());
        let gap = impatient.read().unwrap().unwrap();
        impatient.pass(gap);
        assert_eq!(impatient.read().unwrap(), None);
        assert_eq!(exported(&impatient).last().unwrap(), "assign eve");
        log.copy_from(&three_days(), LIMITS);
        assert_eq!(patient.read().unwrap(), None);
        assert_eq!(exported(&patient), ["release ann", "assign bob", "release bob", "assign eve"]);
        assert_eq!(log.answer(2 * DAY_S + 5), (vec!["bob".to_owned()], true));
    }
}

#[test]
fn a_jump_of_the_clock_deletes_nothing() {
    let mut log = three_days();
    log.write(730 * DAY_S, []);
    log.write(731 * DAY_S, []);
    retention::delete(log.dir.path(), LIMITS).unwrap();
    assert_eq!(log.answer(20), (vec!["ann".to_owned()], true));
}

#[test]
fn lower_limits_apply_after_a_week_of_running_with_them() {
    let days = |days| Limits { days, ..LIMITS };
    let lowered = Retention::new(LIMITS).after(days(30), 0).after(days(30), 167);
    assert_eq!(lowered.applied, LIMITS);
    assert_eq!(lowered.after(days(30), 1), Retention::new(days(30)));
    assert_eq!(lowered.after(LIMITS, 1), Retention::new(LIMITS), "rolled back");
    assert_eq!(lowered.after(days(0), 1).after(days(0), 167).applied, LIMITS, "lowered again");
    let log = three_days();
    retention::delete(log.dir.path(), days(0)).unwrap();
    assert_eq!(parts::list(log.dir.path()).unwrap(), []);
}

#[test]
fn a_backup_is_unreadable_without_its_key_and_restores_the_answers() {
    let (old, new) = (three_days(), Log::joined(9, 5 * DAY_S));
    let [key, other] = [0; 2].map(|_| BackupRequest::new_key().unwrap());
    for part in parts::list(old.dir.path()).unwrap() {
        let file = archive::encrypt(old.dir.path(), &part, &key).unwrap();
        let renamed =
            api::types::address::AssignmentArchive { name: "1_2_3".into(), ..file.clone() };
        assert!(archive::store(new.dir.path(), &file, &other).is_err());
        assert!(archive::store(new.dir.path(), &renamed, &key).is_err());
        assert_eq!(
            [0; 2].map(|_| archive::store(new.dir.path(), &file, &key).unwrap()),
            [true, false]
        );
    }
    assert_eq!(new.answer(20), (vec!["ann".to_owned()], true));
    assert_eq!(new.answer(4 * DAY_S), (vec![], false), "after the backup");
}

#[test]
fn nat_rules_are_found_for_the_time_that_they_existed() {
    let mut log = Log::new();
    let rule = Rule::parse("web|203.0.113.0/32|8200-8201|100.64.0.9").unwrap();
    for (s, rules) in [(100, vec![rule]), (DAY_S + 100, vec![])] {
        log.write(s - 100, []);
        log.writer.ledger.push(Line::Nat(UnixMs((START_S + s) * 1000), rules));
        log.write(s + 1, []);
        log.writer = Writer::open(log.dir.path()).unwrap();
    }
    let rules = |port, s| log.search("203.0.113.0", Some(port), s).nat_rules.len();
    assert_eq!([99, 100, DAY_S + 99, DAY_S + 100].map(|s| rules(8200, s)), [0, 1, 1, 0]);
    assert_eq!(rules(8202, 200), 0);
}

#[test]
fn syslog_messages_are_lines_on_the_default_port_and_counted_on_others() {
    let stream =
        |framing, port| syslog::stream(&[b"one".to_vec(), b"three".to_vec()], framing, port);
    assert_eq!(stream(None, 514), b"one\nthree\n");
    assert_eq!(stream(None, 601), b"4 one\n6 three\n");
    assert_eq!(stream(Some(SyslogFraming::Lines), 601), stream(None, 514));
    assert_eq!(stream(Some(SyslogFraming::OctetCounting), 514), stream(None, 601));
}

#[test]
fn the_longest_prefix_names_the_holder() {
    let mut log = Log::new();
    let mut ann = Session::clone(&session(1, 1, "ann"));
    let routes = vec!["100.64.0.0/24".parse().unwrap()];
    ann.effective = model::Derived::new(model::Effective { routes, ..Default::default() });
    log.write(10, [Change::SessionUp(Arc::new(ann))]);
    log.write(20, [Change::SessionUp(session(2, 7, "bob"))]);
    log.write(30, [down(session(2, 7, "bob"))]);
    log.write(60, []);
    for (s, want) in [(15, "ann"), (25, "bob"), (35, "ann")] {
        let query = Assignments {
            address: ADDRESS.parse().unwrap(),
            port: None,
            at: Some(START_S + s),
            last: None,
        };
        let found = crate::subscribers::assignments::search::search_alone(
            log.dir.path(),
            &State::new(),
            query,
        )
        .unwrap();
        assert_eq!(Vec::from_iter(found.holders.iter().map(|holder| &holder.username)), [want]);
    }
}

#[test]
fn the_export_reads_the_longest_of_overlapping_copies() {
    let (log, mut short) = (Log::joined(5, 100), Log::joined(2, 15));
    let mut long = Log::new();
    for s in [10, 20, 90, 100] {
        long.write(s, [Change::SessionUp(session(s, 7, "ann"))]);
    }
    short.write(20, [Change::SessionUp(session(20, 7, "ann"))]);
    log.copy_from(&short, LIMITS);
    log.copy_from(&long, LIMITS);
    let mut tail = Tail::new(log.dir.path().to_owned(), Revision(2));
    assert_eq!((tail.read().unwrap(), tail.ready.len()), (None, 3));
}
