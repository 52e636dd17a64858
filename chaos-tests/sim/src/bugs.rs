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
    ("single-path", Bug::SinglePath, Scenario::ManagementSwitch, "not forwarded"),
    ("final-counters-unsent", Bug::FinalCountersUnsent, Scenario::Planned, "must be billed"),
];

/// Bugs that random seeds must find: name, bug, the seed at which the search starts to save time, and a part of the violation.
/// `|` separates alternatives: in a debug build, openraft itself asserts that no log is reverted.
const RANDOM_BUGS: [(&str, Bug, u64, &str); 8] = [
    ("silent-port-ignored", Bug::SilentPortIgnored, 591, "avoidable outage"),
    ("continues-while-others-reply", Bug::ContinuesWhileOthersReply, 837, "both forward"),
    ("port-stops-node", Bug::PortStopsNode, 1537, "avoidable outage"),
    ("release-on-carrier-loss", Bug::ReleaseOnCarrierLoss, 1773, "a single gateway"),
    ("reverted-log-ignored", Bug::RevertedLogIgnored, 45, "all nodes catch up|log reversion"),
    ("profiles-assumed-equal", Bug::ProfilesAssumedEqual, 3407, "both forward"),
    ("cut-off-owner-stays", Bug::CutOffOwnerStays, 43, "admits nobody"),
    ("hold-while-others-hear", Bug::HoldWhileOthersHear, 399, "has a hold"),
];

/// Each bug is found within this many seeds.
const SEEDS: u64 = 200;

/// A planted bug, for `cargo xtask sim --bugs`.
#[derive(Serialize)]
pub(crate) struct Planted {
    name: &'static str,
    violation: &'static str,
    /// The seeds of its scenario, one of which must find it.
    seeds: Vec<u64>,
}

/// Returns the name, bug, scenario, first seed and violation of every bug.
fn all() -> impl Iterator<Item = (&'static str, Bug, Scenario, u64, &'static str)> {
    let targeted = BUGS.map(|(name, bug, scenario, text)| (name, bug, scenario, 0, text));
    let random =
        RANDOM_BUGS.map(|(name, bug, from, text)| (name, bug, Scenario::Random, from, text));
    targeted.into_iter().chain(random)
}

pub(crate) fn list() -> Vec<Planted> {
    let planted = |(name, _, scenario, from, violation)| {
        let seeds = (from..from + SEEDS).filter(|seed| Scenario::of(*seed) == scenario).collect();
        Planted { name, violation, seeds }
    };
    all().map(planted).collect()
}

pub(crate) fn parse(text: &str) -> Result<Bug, String> {
    let found = all().find(|(name, ..)| *name == text).map(|(_, bug, ..)| bug);
    let names = || all().map(|(name, ..)| name).collect::<Vec<_>>().join(", ");
    found.ok_or_else(|| format!("the bugs are {}", names()))
}
