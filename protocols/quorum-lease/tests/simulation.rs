//! Randomised cluster simulation: two fences are never open at once, and each injected bug is detected.
//!
//! A run is determined by its seed, which a failure prints. `TANDEM_SEED=<seed>` runs that seed alone, and
//! `TANDEM_SEEDS=<count>` sets the number of seeds.

#[path = "../../../chaos-tests/src/sim/clock.rs"]
pub mod clock;
#[path = "../../../chaos-tests/src/sim/fence.rs"]
pub mod fence;
#[path = "../../../chaos-tests/src/sim/lease.rs"]
pub mod lease;
#[path = "../../../chaos-tests/src/sim/lease_chaos.rs"]
pub mod lease_chaos;
#[path = "../../../chaos-tests/src/sim/lease_node.rs"]
pub mod lease_node;
#[path = "../../../chaos-tests/src/sim/net.rs"]
pub mod net;

use clock::TrueNs;
use lease::{Setup, World};
use lease_node::Bug;
use model::{GroupId, NodeId};
use net::{Faults, SLOW_MAX_US};
use quorum_lease::Timing;
use std::time::Duration;

/// Simulated time under chaos per seed.
const CHAOS_MS: u64 = 10_000;

/// Default number of seeds.
const SEEDS: u64 = 100;

/// Lease periods within which a healed cluster must have an owner for each group.
const HEAL_LEASES: u64 = 4;

/// Simulated time for which the owner of a healed cluster is watched.
const STEADY_MS: u64 = 500;

/// Seeds within which each injected bug must be detected.
const FIND_SEEDS: u64 = 150;

const GROUP: GroupId = GroupId(1);

/// The smallest valid margin, so that the simulation has no slack.
const TIGHT: Timing = Timing { margin: Duration::from_millis(4), ..Timing::DEFAULT };

fn setup(seed: u64, bug: Bug) -> Setup {
    let faults = |lost, doubled, slow| Faults { lost, doubled, slow };
    let (faults, delay_us) = match seed % 4 {
        0 => (faults(10, 10, 10), (100, 2_000)),
        1 => (faults(50, 50, 60), (100, 2_000)),
        2 => (faults(20, 20, 20), (5_000, 70_000)),
        _ => (faults(100, 100, 300), (100, 20_000)),
    };
    let (voters, spares) = match seed % 3 {
        0 => (5, 2),
        1 => (3, 2),
        _ => (3, 3),
    };
    let groups = 1 + u32::from(seed.is_multiple_of(5));
    let chaos_us = if seed.is_multiple_of(2) { (1_000, 100_000) } else { (1_000, 200_000) };
    Setup { seed, voters, spares, groups, timing: TIGHT, faults, delay_us, chaos_us, bug }
}

fn lease_ms() -> u64 {
    u64::try_from(TIGHT.lease.as_millis()).expect("lease fits in u64")
}

fn replay(seed: u64) -> String {
    format!("replay with TANDEM_SEED={seed} cargo test -p quorum-lease --test simulation")
}

fn chaos(seed: u64, bug: Bug) -> World {
    let mut world = World::new(setup(seed, bug));
    world.unleash();
    world.run_until(TrueNs(0).plus_us(CHAOS_MS * 1_000));
    world
}

fn groups(world: &World) -> impl Iterator<Item = GroupId> + use<> {
    (1..=world.setup.groups).map(GroupId)
}

fn number_from_env(name: &str) -> Option<u64> {
    Some(std::env::var(name).ok()?.parse().expect("a number"))
}

/// Returns the even (`half` = 0) or odd (`half` = 1) seeds.
fn seeds(half: u64) -> Vec<u64> {
    if let Some(seed) = number_from_env("TANDEM_SEED") {
        return vec![seed];
    }
    let count = number_from_env("TANDEM_SEEDS").unwrap_or(SEEDS);
    (1..=count).filter(|seed| seed % 2 == half).collect()
}

/// Checks safety under faults, then uninterrupted ownership after healing. Returns the number of takeovers.
fn check_seed(seed: u64) -> u64 {
    let mut world = chaos(seed, Bug::None);
    assert_eq!(world.fences.violation, None, "{}", replay(seed));
    let takeovers = world.fences.takeovers;
    world.heal();
    // Wait for delayed messages, then the quarantine of restarted voters, one lease until a voter suspects the owner,
    // another for the remaining promises, and a few round trips.
    let healed = world.in_ms(SLOW_MAX_US / 1_000 + HEAL_LEASES * lease_ms());
    world.run_until(healed);
    for _ in 0..STEADY_MS {
        for group in groups(&world) {
            let owner = world.acting_owner(group);
            assert!(owner.is_some(), "group {group} at {:?}; {}", world.now, replay(seed));
        }
        world.run_until(world.in_ms(1));
    }
    assert_eq!(world.fences.violation, None, "{}", replay(seed));
    takeovers
}

fn check_seeds(half: u64) {
    let seeds = seeds(half);
    let takeovers: u64 = seeds.iter().map(|&seed| check_seed(seed)).sum();
    println!("{takeovers} takeovers in {} seeds", seeds.len());
    let enough = 10 * u64::try_from(seeds.len()).expect("a number of seeds");
    assert!(seeds.len() == 1 || takeovers >= enough, "{takeovers} takeovers are too few");
}

// Split in two to use two cores.
#[test]
fn no_two_fences_are_open_and_an_owner_acts_once_healed_in_odd_seeds() {
    check_seeds(1);
}

#[test]
fn no_two_fences_are_open_and_an_owner_acts_once_healed_in_even_seeds() {
    check_seeds(0);
}

/// Validates the simulation by checking that it detects a known bug.
fn assert_detected(bug: Bug) {
    let seen = |seed| Some((seed, chaos(seed, bug).fences.violation?));
    let found = (1..=FIND_SEEDS).find_map(seen);
    println!("{bug:?}: {found:?}");
    assert!(found.is_some(), "{bug:?} was not detected in {FIND_SEEDS} seeds");
}

#[test]
fn a_voter_that_promises_to_a_second_node_early_is_found() {
    assert_detected(Bug::PromisesTwice);
}

#[test]
fn a_restarted_voter_that_answers_at_once_is_found() {
    assert_detected(Bug::AnswersAtOnce);
}

#[test]
fn an_owner_that_counts_from_receipt_is_found() {
    assert_detected(Bug::CountsFromReceipt);
}

#[test]
fn an_owner_that_leaves_clock_drift_no_margin_is_found() {
    assert_detected(Bug::NoMargin);
}

#[test]
fn a_voter_that_hides_newer_memberships_is_found() {
    assert_detected(Bug::HidesMembership);
}

#[test]
fn a_holder_that_does_not_let_a_membership_settle_is_found() {
    assert_detected(Bug::OpensUnsettled);
}

/// Builds three fault-free nodes with 1 ms latency and one group that has an owner.
fn quiet(seed: u64) -> (World, NodeId) {
    let (faults, delay_us) = (Faults::default(), (1_000, 1_000));
    let setup =
        Setup { voters: 3, spares: 0, groups: 1, faults, delay_us, ..setup(seed, Bug::None) };
    let mut world = World::new(setup);
    world.run_until(world.in_ms(5 * lease_ms()));
    let owner = world.acting_owner(GROUP).expect("the leader assigned the group");
    (world, owner)
}

/// Runs until another node acts for the group, and returns how long that took.
fn until_other_acts(world: &mut World, old: NodeId) -> Duration {
    let began = world.now;
    while world.acting_owner(GROUP).is_none_or(|node| node == old) {
        world.run_until(world.now.plus_us(20));
        assert!(world.now < began.plus_us(10_000_000), "no active node; seed {}", world.setup.seed);
    }
    Duration::from_nanos(world.now.0 - began.0)
}

#[test]
fn a_planned_switch_takes_two_message_rounds() {
    for seed in 1..=20 {
        let (mut world, old) = quiet(seed);
        let target = NodeId(old.0 % 3 + 1);
        world.switch(GROUP, target);
        let took = until_other_acts(&mut world, old);
        // The entry reaches the nodes and the release reaches the voters. The target's first request was rejected, and
        // it retries within one eager interval, which adds a round.
        let limit = Duration::from_millis(1 + 2 + 2) + TIGHT.eager();
        assert!(took <= limit, "seed {seed}: {took:?}");
        assert_eq!(world.acting_owner(GROUP), Some(target));
        assert_eq!(world.fences.violation, None);
    }
}

/// The owner's Raft log may lag, for example after a broken connection. The voters inform it on its next renewal.
#[test]
fn lagging_owner_does_not_delay_a_switchover_by_a_lease() {
    for seed in 1..=20 {
        let (mut world, old) = quiet(seed);
        world.cut_off_from_log(old, 5 * lease_ms());
        world.switch(GROUP, NodeId(old.0 % 3 + 1));
        let took = until_other_acts(&mut world, old);
        let limit = TIGHT.renew + Duration::from_millis(1 + 2 + 2) + TIGHT.eager() * 2;
        assert!(took <= limit, "seed {seed}: {took:?}");
        assert_eq!(world.fences.violation, None);
    }
}

#[test]
fn after_a_power_loss_another_node_acts_in_little_more_than_a_lease() {
    let mut longest = Duration::ZERO;
    for seed in 1..=20 {
        let (mut world, old) = quiet(seed);
        if old == NodeId(1) {
            continue; // The owner is also the leader, so Raft would need an election first.
        }
        world.power_off(old);
        longest = longest.max(until_other_acts(&mut world, old));
        assert_eq!(world.fences.violation, None);
    }
    println!("longest takeover {longest:?}");
    let limit = TIGHT.quarantine() + TIGHT.renew + Duration::from_millis(25);
    assert!(Duration::ZERO < longest && longest <= limit, "{longest:?}");
}
