//! Report of a chaos run: timeline, fault counts and JSON summary.

use super::history::Size;
use super::listeners;
use super::nemesis::FaultKind;
use crate::lab::probe::Percentiles;
use crate::lab::wire::FrameReport;
use anyhow::{Result, anyhow, ensure};
use dataplane::boottime_now;
use model::Tick;
use rand::seq::IndexedRandom as _;
use rand_pcg::Pcg64;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// Injections of one kind that may all show no effect before the kind counts as broken.
const INEFFECTIVE_MAX: usize = 3;

/// Event log of the run, printed on failure.
pub(super) struct Timeline {
    lines: Vec<String>,
    started: Tick,
    quiet: bool,
}

impl Timeline {
    pub(super) fn start(quiet: bool) -> Self {
        Self { lines: Vec::new(), started: boottime_now(), quiet }
    }

    pub(super) fn elapsed(&self) -> Duration {
        boottime_now().since(self.started)
    }

    /// Adds an entry with the run time and the boot time; the wire watcher reports the latter.
    pub(super) fn note(&mut self, text: &str) {
        let now = boottime_now();
        let seconds = |d: Duration| d.as_secs_f64();
        let line = format!(
            "{:>7.2} s ({:.2})  {text}",
            seconds(now.since(self.started)),
            seconds(now.since(Tick::ZERO))
        );
        if !self.quiet {
            println!("{line}");
        }
        self.lines.push(line);
    }
}

impl fmt::Display for Timeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.lines.join("\n"))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Count {
    injected: usize,
    acted: usize,
}

/// The fault kinds of a run and their counts.
#[derive(Clone, Debug, Default)]
pub(super) struct Faults {
    counts: BTreeMap<FaultKind, Count>,
    skipped: BTreeMap<FaultKind, String>,
}

impl Faults {
    /// Selects the `wanted` kinds, or all if empty. Kinds that this host does not support are skipped with a reason.
    pub(super) fn choose(wanted: &[FaultKind]) -> Self {
        let mut this = Self::default();
        for &kind in wanted {
            match kind.available() {
                Ok(()) => {
                    this.counts.insert(kind, Count::default());
                }
                Err(reason) => {
                    this.skipped.insert(kind, format!("{reason:#}"));
                }
            }
        }
        this
    }

    pub(super) fn has(&self, kind: FaultKind) -> bool {
        self.counts.contains_key(&kind)
    }

    pub(super) fn skipped(&self) -> Vec<(FaultKind, String)> {
        self.skipped.clone().into_iter().collect()
    }

    /// Picks a kind uniformly at random.
    pub(super) fn draw(&self, rng: &mut Pcg64) -> Result<FaultKind> {
        let kinds: Vec<FaultKind> = self.counts.keys().copied().collect();
        kinds
            .choose(rng)
            .copied()
            .ok_or_else(|| anyhow!("no fault is available: {:?}", self.skipped))
    }

    pub(super) fn count(&mut self, kind: FaultKind, acted: bool) {
        let count = self.counts.entry(kind).or_default();
        count.injected += 1;
        count.acted += usize::from(acted);
    }

    /// Fails if a kind was injected several times without any observed effect.
    pub(super) fn all_acted(&self) -> Result<()> {
        for (kind, count) in &self.counts {
            ensure!(
                count.acted > 0 || count.injected <= INEFFECTIVE_MAX,
                "{kind} was injected {} times without any observed effect",
                count.injected
            );
        }
        Ok(())
    }
}

/// Input of the JSON summary.
pub(super) struct Summary<'a> {
    pub(super) seed: u64,
    pub(super) violated: bool,
    pub(super) faults: &'a Faults,
    pub(super) recovery: Vec<Duration>,
    pub(super) frame_report: &'a FrameReport,
    pub(super) history: Size,
    pub(super) events: listeners::Size,
    pub(super) leases_lapsed: usize,
}

/// Returns the JSON summary. Keys may be added but never renamed.
pub(super) fn line(mut run: Summary<'_>) -> Value {
    let recovered = Percentiles::of(&mut run.recovery);
    let counts = &run.faults.counts;
    let by_fault: Map<String, Value> = counts
        .iter()
        .map(|(kind, c)| (kind.to_string(), json!({"struck": c.injected, "acted": c.acted})))
        .collect();
    let skipped: Map<String, Value> =
        run.faults.skipped.iter().map(|(kind, why)| (kind.to_string(), json!(why))).collect();
    let frames: Map<String, Value> =
        run.frame_report.tally.legal.iter().map(|(c, n)| (c.name().to_owned(), json!(n))).collect();
    json!({
        "seed": run.seed,
        "faults": counts.values().map(|c| c.injected).sum::<usize>(),
        "violations": usize::from(run.violated),
        "recovery_ms": {"p50": recovered.p50, "max": recovered.max},
        "acted": counts.values().map(|c| c.acted).sum::<usize>(),
        "by_fault": by_fault,
        "skipped": skipped,
        // An exit is a violation.
        "stopped_by_disk": 0,
        "history": {
            "registers": run.history.registers,
            "writes": run.history.writes,
            "reads": run.history.reads,
            "unknown": run.history.unknown,
            "repeated": run.history.repeated,
        },
        "events": {
            "told": run.events.events,
            "gaps": run.events.gaps,
            "webhook_repeated": run.events.repeated,
        },
        "owner_frames": frames,
        "standby_violations": run.frame_report.violations.len(),
        "unjudged_frames": run.frame_report.tally.unjudged,
        "fence_unwatched_ms": run.frame_report.unwatched.as_millis(),
        "leases_lapsed": run.leases_lapsed,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_that_never_acts_fails_the_run() {
        let mut faults = Faults::choose(&[FaultKind::Kill, FaultKind::Loss]);
        for _ in 0..INEFFECTIVE_MAX {
            faults.count(FaultKind::Loss, false);
        }
        assert!(faults.all_acted().is_ok(), "a few ineffective faults may be chance");
        faults.count(FaultKind::Loss, false);
        assert!(
            faults.all_acted().unwrap_err().to_string().starts_with("loss was injected 4 times")
        );
        faults.count(FaultKind::Loss, true);
        assert!(faults.all_acted().is_ok());
    }

    #[test]
    fn the_line_keeps_its_keys() {
        let mut faults = Faults::choose(&[FaultKind::Kill]);
        faults.count(FaultKind::Kill, true);
        let line = line(Summary {
            seed: 5,
            violated: true,
            faults: &faults,
            recovery: vec![Duration::from_millis(20)],
            frame_report: &FrameReport::default(),
            history: Size::default(),
            events: listeners::Size::default(),
            leases_lapsed: 2,
        });
        for (pointer, want) in [
            ("/seed", json!(5)),
            ("/faults", json!(1)),
            ("/violations", json!(1)),
            ("/recovery_ms/max", json!(20.0)),
            ("/by_fault/kill/acted", json!(1)),
            ("/leases_lapsed", json!(2)),
        ] {
            assert_eq!(line.pointer(pointer), Some(&want), "{pointer}");
        }
    }
}
