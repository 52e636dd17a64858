//! The planted bugs, and where the simulation must find each.

use crate::scenario::Scenario;
use platform::Bug;
use serde::Serialize;

/// Name, bug, the scenario that finds it, and a part of the violation that it must cause.
const BUGS: [(&str, Bug, Scenario, &str); 12] = [
    ("level-unchecked", Bug::LevelUnchecked, Scenario::Upgrade, "lacks the write"),
    ("counters-from-zero", Bug::CountersFromZero, Scenario::Blackout, "must be billed"),
    (
        "snapshot-failure-stops-store",
        Bug::SnapshotFailureStopsStore,
        Scenario::LowSpace,
        "although its disk works",
    ),
    ("transfer-to-unhealthy", Bug::TransferToUnhealthy, Scenario::LowSpace, "terms passed"),
    ("ack-before-sync", Bug::AckBeforeSync, Scenario::Blackout, "lacks the write"),
    ("hold-forgotten", Bug::HoldForgotten, Scenario::HoldThenPartition, "both forward"),
    ("snapshot-unsynced", Bug::SnapshotUnsynced, Scenario::Blackout, "does not open"),
    ("fence-outlasts-lease", Bug::FenceOutlastsLease, Scenario::ActiveFails, "both forward"),
    ("release-with-open-fence", Bug::ReleaseWithOpenFence, Scenario::Planned, "both forward"),
    ("stale-read", Bug::StaleRead, Scenario::ManagementSwitch, "a linearizable read"),
    ("single-path", Bug::SinglePath, Scenario::ManagementSwitch, "was not forwarded"),
    ("final-counters-unsent", Bug::FinalCountersUnsent, Scenario::Planned, "must be billed"),
];

/// Each bug is found by a seed below this.
const SEEDS: u64 = 200;

/// A planted bug, for `cargo xtask sim --bugs`.
#[derive(Serialize)]
pub(crate) struct Planted {
    name: &'static str,
    violation: &'static str,
    /// The seeds of its scenario, one of which must find it.
    seeds: Vec<u64>,
}

pub(crate) fn list() -> Vec<Planted> {
    let planted = |(name, _, scenario, violation)| {
        let seeds = (0..SEEDS).filter(|seed| Scenario::of(*seed) == scenario).collect();
        Planted { name, violation, seeds }
    };
    BUGS.into_iter().map(planted).collect()
}

pub(crate) fn parse(text: &str) -> Result<Bug, String> {
    let found = BUGS.iter().find(|(name, ..)| *name == text).map(|(_, bug, ..)| *bug);
    found.ok_or_else(|| format!("the bugs are {}", BUGS.map(|(name, ..)| name).join(", ")))
}
