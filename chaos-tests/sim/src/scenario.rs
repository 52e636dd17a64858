//! Turns a seed into a site and a schedule of faults.

use crate::disk::Health;
use crate::fault::{Action, Target};
use crate::network::Segment;
use crate::site::{Link, Node, Site, Switch};
use context::node_config::Profile;
use model::GroupId;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use rand_pcg::Pcg64;
use std::time::Duration;

/// The gap in forwarding that counts as staying online: one quorum lease.
pub(crate) const ONE_LEASE: Duration = Duration::from_millis(200);
/// Limit for the failover after a single fault, which may include an election.
const FAILOVER_MAX: Duration = Duration::from_secs(1);

const PROFILES: [Profile; 3] = [Profile::Fast, Profile::Default, Profile::Wan];

/// A family of schedules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scenario {
    /// Any faults, on three to five nodes.
    Random,
    /// Switchovers and drains.
    Planned,
    ActiveFails,
    ManagementSwitch,
    /// The disks of all nodes stop accepting writes.
    DisksFail,
    /// Standby and witness, or all nodes, have no room for a snapshot.
    LowSpace,
    WitnessThenStandby,
    /// The active node is cut off during a hold, and the others restart.
    HoldThenPartition,
    /// All nodes lose power after midnight.
    Blackout,
    /// The leader runs an older release.
    Upgrade,
    /// The witness and a data node lose power together, and the operator resumes forwarding or the active node continues.
    TwoFailTogether,
    /// Three data nodes serve two groups, whose active nodes fail in turn.
    NPlusOne,
}

impl Scenario {
    /// Every other seed is random, and the rest take turns.
    pub(crate) fn of(seed: u64) -> Self {
        const TARGETED: [Scenario; 11] = [
            Scenario::Planned,
            Scenario::ActiveFails,
            Scenario::ManagementSwitch,
            Scenario::DisksFail,
            Scenario::LowSpace,
            Scenario::WitnessThenStandby,
            Scenario::HoldThenPartition,
            Scenario::Blackout,
            Scenario::Upgrade,
            Scenario::TwoFailTogether,
            Scenario::NPlusOne,
        ];
        if seed % 2 == 1 { Self::Random } else { TARGETED[(seed / 2 % 11) as usize] }
    }
}

/// The site and fault schedule of one run.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) site: Site,
    /// Each action, and the milliseconds that pass after it. Then all faults end.
    pub(crate) steps: Vec<(Action, u64)>,
    /// The longest gap in forwarding that is correct, if the faults allow a limit.
    pub(crate) gap_max: Option<Duration>,
    /// Whether the run waits after each action until the service is as good as it can be.
    pub(crate) waits_for_service: bool,
    /// Whether the faults wait until the data nodes have found each other's core addresses, which takes a second.
    pub(crate) needs_two_paths: bool,
    /// Milliseconds from the start of the simulation to midnight.
    pub(crate) midnight_ms: u64,
}

fn one_of<T: Copy>(rng: &mut Pcg64, all: &[T]) -> T {
    all.choose(rng).copied().unwrap_or(all[0])
}

impl Plan {
    /// Returns the time that is added to each limit, because a node has the profile `wan` at some point.
    pub(crate) fn slack(&self) -> Duration {
        let sets_wan =
            |(action, _): &(Action, u64)| matches!(action, Action::SetProfile(_, Profile::Wan));
        let has_wan = self.site.profiles.contains(&Profile::Wan) || self.steps.iter().any(sets_wan);
        Duration::from_secs(if has_wan { 10 } else { 0 })
    }

    pub(crate) fn new(scenario: Scenario, rng: &mut Pcg64) -> Self {
        let shapes: &[(u8, u8)] = match scenario {
            Scenario::Random | Scenario::Planned => {
                &[(1, 2), (1, 2), (1, 2), (0, 3), (1, 3), (1, 4)]
            }
            Scenario::ActiveFails
            | Scenario::ManagementSwitch
            | Scenario::DisksFail
            | Scenario::LowSpace
            | Scenario::WitnessThenStandby
            | Scenario::HoldThenPartition
            | Scenario::Blackout
            | Scenario::Upgrade
            | Scenario::TwoFailTogether => &[(1, 2)],
            Scenario::NPlusOne => &[(0, 3), (1, 3)],
        };
        let (witnesses, data_nodes) = one_of(rng, shapes);
        let is_random = scenario == Scenario::Random;
        let groups = if scenario == Scenario::NPlusOne {
            2
        } else if shapes.len() > 1 {
            rng.random_range(1..=3)
        } else {
            1
        };
        // A hold would delay the takeovers that these scenarios measure.
        let measures_takeover = matches!(scenario, Scenario::ActiveFails | Scenario::NPlusOne);
        let mut site = Site {
            continues: false,
            has_lac: false,
            witnesses,
            data_nodes,
            groups,
            has_spare: is_random && witnesses + data_nodes > 3 && rng.random(),
            has_older_witness: scenario == Scenario::Upgrade,
            hold_after_s: if measures_takeover || (is_random && rng.random()) { 60 } else { 1 },
            hold_s: if is_random && rng.random_ratio(3, 4) { 600 } else { 5 },
            profiles: match is_random && rng.random_ratio(1, 8) {
                true => [(); 5].map(|()| one_of(rng, &PROFILES)),
                false => [Profile::Default; 5],
            },
        };
        let (mut steps, mut gap_max) = schedule(scenario, &site, rng);
        let latest_ms = if scenario == Scenario::Blackout { 1_500 } else { 8_000 };
        let needs_two_paths = scenario == Scenario::ManagementSwitch || (is_random && rng.random());
        let midnight_ms = rng.random_range(1_000..latest_ms);
        site.continues = (scenario == Scenario::TwoFailTogether && rng.random())
            || (is_random && rng.random_ratio(1, 4));
        if site.continues && !is_random {
            steps = vec![
                (Action::Compact(Target::Standby), 1_000),
                (Action::PowerOff(Target::Witness), 0),
                (Action::PowerOff(Target::Standby), 3_000),
            ];
            gap_max = Some(ONE_LEASE);
        }
        steps.iter_mut().for_each(|(action, _)| vary_access_fault(action, &site, rng));
        Self { site, steps, gap_max, waits_for_service: is_random, needs_two_paths, midnight_ms }
    }
}

/// Makes some lasting faults of an access port silent. Continuation assumes that one switch still connects the nodes.
fn vary_access_fault(action: &mut Action, site: &Site, rng: &mut Pcg64) {
    let Action::Unplug(target, Link::Access(switch), for_ms) = *action else { return };
    let switch = if site.continues { Switch::Large } else { switch };
    *action = match for_ms.is_none() && rng.random() {
        true => Action::Silence(target, switch),
        false => Action::Unplug(target, Link::Access(switch), for_ms),
    };
}

fn schedule(
    scenario: Scenario,
    site: &Site,
    rng: &mut Pcg64,
) -> (Vec<(Action, u64)>, Option<Duration>) {
    use Action::{Compact, Disk, Isolate, Kill, PowerOff, PowerOn};
    use Target::{Active, All, Standby, Witness};
    let (short, long) = (rng.random_range(0..300), rng.random_range(1_000..3_000));
    let stop: fn(Target) -> Action = one_of(rng, &[PowerOff, Isolate]);
    match scenario {
        Scenario::Random => (random_steps(site, rng), None),
        Scenario::Planned => {
            let step = |_| (planned_action(site, rng), rng.random_range(100..600));
            ((0..5).map(step).collect(), Some(ONE_LEASE))
        }
        Scenario::ActiveFails => {
            // Late enough that some of the traffic is older than a counter report.
            let before = (Compact(Standby), 2_500 + 5 * short);
            (vec![before, (one_of(rng, &[stop, Kill])(Active), long)], Some(FAILOVER_MAX))
        }
        Scenario::ManagementSwitch => {
            (vec![(Action::CutSegment(Segment::Management), long)], Some(ONE_LEASE))
        }
        Scenario::DisksFail => {
            let health =
                one_of(rng, &[Health::Full, Health::ReadOnly, Health::Failing, Health::Hung]);
            (
                vec![
                    (Disk(one_of(rng, &[Active, Standby, Witness]), health), short),
                    (Disk(All, health), long),
                ],
                Some(ONE_LEASE),
            )
        }
        Scenario::LowSpace => {
            let low = Health::LowSpace(rng.random_range(1..16));
            let steps = vec![
                (Disk(Standby, low), 0),
                (Disk(one_of(rng, &[Witness, All]), low), short),
                (Compact(All), 1_000 + long),
            ];
            (steps, Some(ONE_LEASE))
        }
        Scenario::WitnessThenStandby => {
            (vec![(stop(Witness), 2_000 + short), (PowerOff(Standby), long)], Some(ONE_LEASE))
        }
        Scenario::HoldThenPartition => {
            let restart = [(PowerOff(Standby), 0), (PowerOn(All), 2 * long)];
            let first = [
                (PowerOff(Witness), 2_000 + short),
                (Compact(Standby), 20),
                (Isolate(Active), short),
            ];
            ([&first[..], &restart].concat(), None)
        }
        Scenario::Blackout => {
            let cut = one_of(rng, &[PowerOff(All), Action::PowerOffAtWrite(All, 3)]);
            let slow = Disk(All, Health::Slow(rng.random_range(40..120)));
            (vec![(slow, 2_000 + short), (Compact(All), short), (cut, 200)], None)
        }
        Scenario::Upgrade => (vec![(Action::TransferLeadership(Witness), long)], Some(ONE_LEASE)),
        Scenario::TwoFailTogether => {
            let second = (PowerOff(one_of(rng, &[Active, Standby])), 2_200);
            let steps = vec![(PowerOff(Witness), 0), second, (Action::ForceHold(GroupId(1)), long)];
            (steps, Some(Duration::from_millis(2_500)))
        }
        Scenario::NPlusOne => (failures_in_turn(rng), Some(FAILOVER_MAX)),
    }
}

/// Returns a failure of the active node of the first group, then of the second, and of the first again.
fn failures_in_turn(rng: &mut Pcg64) -> Vec<(Action, u64)> {
    /// The next fault waits until the repaired node votes again, because two failures at once would cost the quorum.
    const REJOIN_MS: u64 = 2_000;
    let mut steps = Vec::new();
    for group in [1, 2, 1].map(GroupId) {
        let fail: fn(Target) -> Action =
            one_of(rng, &[Action::PowerOff, Action::Isolate, Action::Kill]);
        // Long enough for a gap to exceed its limit before the repair could end it.
        steps.push((fail(Target::ActiveOf(group)), rng.random_range(1_100..1_500)));
        steps.push((Action::RepairNetwork, 0));
        steps.push((Action::PowerOn(Target::All), REJOIN_MS));
    }
    steps
}

fn random_steps(site: &Site, rng: &mut Pcg64) -> Vec<(Action, u64)> {
    let mut steps = Vec::new();
    // No protocol keeps acknowledged writes if a disk is reverted while others fail, so that comes first.
    if !site.has_spare && site.profiles == [Profile::Default; 5] && rng.random_ratio(1, 8) {
        let node = Target::Node(random_node(site, rng));
        steps.extend([(Action::TakeImage(node), 300), (Action::PowerOff(node), 700)]);
        steps.extend([(Action::RevertDisk(node), 0), (Action::PowerOn(node), 1_000)]);
    }
    let count = rng.random_range(2..=8);
    steps.extend((0..count).map(|_| (random_action(site, rng), pause_ms(rng))));
    steps
}

fn pause_ms(rng: &mut Pcg64) -> u64 {
    let most = one_of(rng, &[10, 300, 300, 1_000, 2_000]);
    rng.random_range(0..most)
}

fn random_node(site: &Site, rng: &mut Pcg64) -> Node {
    Node(rng.random_range(0..site.witnesses + site.data_nodes))
}

fn planned_action(site: &Site, rng: &mut Pcg64) -> Action {
    let node = Target::Node(random_node(site, rng));
    let switchover = Action::Switchover(GroupId(rng.random_range(1..=site.groups).into()));
    let others = [
        Action::Drain(node, true),
        Action::Drain(Target::All, false),
        Action::TransferLeadership(node),
        Action::Compact(node),
    ];
    if rng.random() { switchover } else { one_of(rng, &others) }
}

fn random_action(site: &Site, rng: &mut Pcg64) -> Action {
    let (from, to) = (random_node(site, rng), random_node(site, rng));
    let node = Target::Node(from);
    let target = one_of(rng, &[node, node, node, Target::Active, Target::Leader, Target::All]);
    let segment = one_of(rng, &Segment::ALL);
    let slow = match rng.random_range(10..900) {
        ms @ ..500 => Health::Slow(ms),
        _ => Health::Hung,
    };
    let low = Health::LowSpace(rng.random_range(1..32));
    let health =
        one_of(rng, &[slow, low, Health::Full, Health::ReadOnly, Health::Failing, Health::Healthy]);
    let link = one_of(rng, &[Link::Core, Link::Access(Switch::Large), Link::Access(Switch::Small)]);
    let actions = [
        Action::Unplug(target, link, None),
        Action::Unplug(one_of(rng, &[Target::Active, Target::All]), link, None),
        Action::Unplug(
            one_of(rng, &[Target::Active, target]),
            link,
            Some(rng.random_range(20..600)),
        ),
        Action::BlockTcp(one_of(rng, &[Target::Active, target])),
        Action::SetProfile(
            node,
            one_of(rng, &[Profile::Fast, Profile::Default, Profile::Fast, Profile::Wan]),
        ),
        Action::Kill(target),
        Action::PowerOff(target),
        Action::PowerOffAtWrite(target, rng.random_range(1..20)),
        Action::PowerOn(Target::All),
        Action::PowerOn(target),
        Action::Isolate(target),
        Action::CutLink { from, to, segment: one_of(rng, &[None, Some(segment)]) },
        Action::CutSegment(segment),
        Action::Loss { percent: rng.random_range(1..40) },
        Action::Jitter { ms: rng.random_range(1..120) },
        Action::RepairNetwork,
        Action::Disk(target, health),
        Action::Disk(target, health),
        Action::StepWallClock(target, rng.random_range(-30_000..30_000)),
        Action::Compact(target),
        planned_action(site, rng),
        planned_action(site, rng),
    ];
    one_of(rng, &actions)
}
