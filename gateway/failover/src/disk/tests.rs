use super::*;

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

const IDLE: DiskHealth = DiskHealth { unfinished: None, recent: None, last_ended: None };

fn took(recent: u64, ago: u64) -> DiskHealth {
    DiskHealth { unfinished: None, recent: Some(ms(recent)), last_ended: Some(ms(ago)) }
}

fn hangs(age: u64) -> DiskHealth {
    DiskHealth { unfinished: Some(ms(age)), ..took(2, age) }
}

/// A script row: time in ms, disk health, expected transition, description. The threshold is 500 ms.
type Row = (u64, DiskHealth, Option<Transition>, &'static str);

fn run(rows: &[Row]) -> Monitor {
    let mut monitor = Monitor::new(ms(500));
    for (at_ms, health, want, what) in rows {
        let got = monitor.step(*health, Tick::from_ms(*at_ms));
        assert_eq!(got, *want, "{what} at {at_ms} ms");
    }
    monitor
}

#[test]
fn disk_above_threshold_stays_slow_until_recovery_period_ends() {
    run(&[
        (0, IDLE, None, "nothing written yet"),
        (100, took(3, 10), None, "fast"),
        (1_000, hangs(490), None, "within the threshold"),
        (1_020, hangs(510), None, "briefly above it"),
        (1_519, hangs(1_009), None, "just before"),
        (
            1_520,
            hangs(1_010),
            Some(Transition::Slow { took: ms(1_010) }),
            "above it for a whole period",
        ),
        (9_000, hangs(8_490), None, "still"),
        (9_100, took(900, 5), None, "it finished, but the recent ones were slow"),
        (9_600, took(400, 5), None, "below the threshold is not yet fast"),
        (10_000, took(200, 5), None, "fast"),
        (11_999, took(3, 5), None, "just before"),
        (12_000, took(3, 5), Some(Transition::Recovered), "fast for four threshold periods"),
        (12_010, took(3, 5), None, "no change"),
    ]);
}

#[test]
fn single_slow_write_does_not_mark_disk_slow() {
    run(&[
        (0, hangs(600), None, "a single long flush"),
        (200, took(3, 5), None, "over"),
        (400, hangs(600), None, "another one"),
        (600, took(3, 5), None, "over"),
        (2_000, took(3, 5), None, "fast"),
    ]);
}

#[test]
fn relapse_restarts_recovery_period() {
    run(&[
        (0, took(700, 5), None, "above"),
        (500, took(700, 5), Some(Transition::Slow { took: ms(700) }), "slow"),
        (1_000, took(3, 5), None, "recovery begins"),
        (2_000, hangs(490), None, "one write within the threshold is not a relapse"),
        (2_500, hangs(510), None, "a relapse"),
        (3_000, took(3, 5), None, "recovery begins again"),
        (3_500, took(3, 5), None, "too early"),
        (5_000, took(3, 5), Some(Transition::Recovered), "fast for four threshold periods"),
    ]);
}

#[test]
fn stale_samples_are_ignored_unless_disk_is_already_slow() {
    run(&[
        (0, took(700, 5_001), None, "idle, samples are stale"),
        (600, took(700, 5_601), None, "still idle"),
        (1_000, took(700, 5), None, "written just now"),
        (1_500, took(700, 505), Some(Transition::Slow { took: ms(700) }), "slow"),
        (9_000, took(700, 8_005), None, "idle, still slow"),
    ]);
}

#[test]
fn only_idle_slow_disk_is_probed_once_per_period() {
    let mut fast = run(&[(0, took(3, 5), None, "fast")]);
    assert!(!fast.wants_probe(took(3, 60_000), Tick::from_ms(1)));
    let mut slow = run(&[
        (0, took(700, 5), None, "above"),
        (500, took(700, 5), Some(Transition::Slow { took: ms(700) }), "slow"),
    ]);
    assert!(!slow.wants_probe(hangs(10), Tick::from_ms(510)), "a write is in progress");
    assert!(!slow.wants_probe(took(700, 499), Tick::from_ms(990)), "a recent write");
    assert!(slow.wants_probe(took(700, 500), Tick::from_ms(1_000)));
    assert!(!slow.wants_probe(took(700, 900), Tick::from_ms(1_400)), "the probe is in flight");
    assert!(slow.wants_probe(took(700, 1_000), Tick::from_ms(1_500)));
}

#[test]
fn fast_profile_error_names_cause_measurement_and_remedy() {
    // real-time, p99 in microseconds, required text, forbidden text
    let rows: &[(bool, u64, &[&str], &[&str])] = &[
        (true, 4_999, &[], &[]),
        (false, 900, &["SCHED_FIFO", "CAP_SYS_NICE", "\"default\""], &["flushes"]),
        (true, 5_000, &["5.0 ms", "the limit is 5 ms", "\"default\""], &["SCHED_FIFO"]),
        (false, 21_340, &["SCHED_FIFO", "21.3 ms"], &[]),
    ];
    for (realtime, p99_us, must, must_not) in rows {
        let text = match evaluate(*realtime, Duration::from_micros(*p99_us)) {
            Ok(()) => String::new(),
            Err(refused) => refused.to_string(),
        };
        assert_eq!(text.is_empty(), must.is_empty(), "{realtime} {p99_us}: {text}");
        assert!(must.iter().all(|w| text.contains(w)), "{realtime} {p99_us}: {text}");
        assert!(!must_not.iter().any(|w| text.contains(w)), "{realtime} {p99_us}: {text}");
    }
}

#[test]
fn flushes_are_measured_in_the_data_directory_and_leave_nothing_behind() {
    let dir = tempfile::tempdir().unwrap();
    let flushes = measure(dir.path()).unwrap();
    assert!(!flushes.is_empty() && flushes.len() <= SAMPLES);
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    assert!(measure(&dir.path().join("missing")).is_err());
    let mut sorted: Vec<Duration> = (1..=100).rev().map(ms).collect();
    assert_eq!(p99(&mut sorted), ms(99));
    assert_eq!(p99(&mut [ms(4), ms(9)]), ms(9));
    assert_eq!(p99(&mut []), Duration::MAX, "no samples is not fast");
}

#[test]
fn full_disk_fault_clears_after_hold_down() {
    let (full, read_only) = (Some(DiskProblem::LowSpace), Some(DiskProblem::ReadOnly));
    let mut space = SpaceMonitor::default();
    // time in ms, sample, whether the state changes, whether the fault is set
    let rows = [
        (0, None, false, false),
        (100, full, true, true),
        (200, read_only, false, true),
        (300, None, false, true),
        (2_000, full, false, true),
        (3_999, None, false, true),
        (4_000, None, true, false),
        (4_100, None, false, false),
    ];
    for row @ (ms, found, changed, lacks) in rows {
        assert_eq!(space.step(found, Tick::from_ms(ms)), changed, "{row:?}");
        assert_eq!(space.lack.is_some(), lacks, "{row:?}");
    }
}

#[test]
fn the_description_of_the_fault_follows_the_disks_current_problem() {
    let eligibility = Eligibility::default();
    for description in [Some("full"), Some("slow"), Some("full"), None] {
        report(&eligibility, Fault::Disk, description.map(str::to_owned));
        assert_eq!(eligibility.refusal().as_deref(), description);
    }
}
