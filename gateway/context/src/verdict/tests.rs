//! The obstacles, and the rule for health checks. The tests of `failover` cover the comparison of ports.

use super::*;
use crate::connectivity::{PortState, Proof, WorkingPort};
use crate::eligibility::Fault;
use model::PortId;

fn with_port(state: PortState) -> GroupFacts {
    GroupFacts {
        kernel: Kernel::Programmed(Revision(10_000)),
        needed: Revision(10_000),
        is_forwarding: false,
        connectivity: Connectivity {
            ports: [(PortId(1), state)].into(),
            ..Connectivity::default()
        },
        core_address_holder: None,
    }
}

fn programmed(revision: u64) -> GroupFacts {
    let healthy = with_port(PortState::Working(WorkingPort::default()));
    GroupFacts { kernel: Kernel::Programmed(Revision(revision)), ..healthy }
}

fn with_fault(fault: Fault) -> NodeFacts {
    NodeFacts { faults: [(fault, "a fault".to_owned())].into(), ..NodeFacts::default() }
}

#[test]
fn a_node_is_a_last_resort_only_if_each_of_its_obstacles_allows_that() {
    use Grade::{Eligible, LastResort, Refused};
    let healthy = NodeFacts::default;
    let drained = || NodeFacts { is_drained: true, ..healthy() };
    let rows = [
        (healthy(), programmed(10_000), Eligible, "healthy"),
        (healthy(), programmed(9_000), LastResort, "a little behind"),
        (healthy(), programmed(1_000), Refused, "far behind"),
        (drained(), programmed(10_000), LastResort, "drained"),
        (drained(), programmed(1_000), Refused, "drained and far behind"),
        (drained(), programmed(0), Refused, "drained and never programmed"),
        (with_fault(Fault::Kernel), programmed(1_000), LastResort, "held back by its fault"),
        (with_fault(Fault::Store), programmed(10_000), Refused, "it would not learn of the move"),
        (healthy(), with_port(PortState::Silent("a".into())), LastResort, "a silent port"),
        (drained(), with_port(PortState::Down("a".into())), Refused, "no carrier"),
    ];
    let state = State::new();
    let takeover =
        Move { state: &state, group: GroupId(1), purpose: Purpose::Takeover, active: None };
    for (node, group, want, what) in rows {
        let candidate = Candidate::of(&node, group);
        assert_eq!(takeover.verdict(&candidate).grade(), want, "{what}");
    }
}

#[test]
fn new_members_are_no_obstacle_for_a_node_that_forwards() {
    let node = NodeFacts { is_unsettled: true, ..NodeFacts::default() };
    let standby = programmed(10_000);
    assert_eq!(node.obstacles_for(&standby), [Obstacle::Unsettled]);
    assert_eq!(node.obstacles_for(&GroupFacts { is_forwarding: true, ..standby }), []);
}

#[test]
fn a_fault_is_reported_before_a_drain() {
    let node = NodeFacts { is_drained: true, ..with_fault(Fault::Disk) };
    let candidate = Candidate::of(&node, programmed(10_000));
    assert_eq!(candidate.obstacle.as_deref(), Some("a fault"));
}

#[test]
fn a_failed_check_refuses_only_an_operators_failover_from_a_node_that_passes_it() {
    let failing = |check: HealthCheck| Candidate {
        problems: vec![check.warning("It fails", "Repair it.")],
        ..Candidate::default()
    };
    let rows = [
        (Purpose::Failover, Candidate::default(), Grade::Refused),
        (Purpose::Failover, failing(HealthCheck::Ports), Grade::Refused),
        (Purpose::Failover, failing(HealthCheck::Radius), Grade::Eligible),
        (Purpose::Maintenance, Candidate::default(), Grade::Eligible),
        (Purpose::Takeover, Candidate::default(), Grade::Eligible),
    ];
    let state = State::new();
    for (purpose, active, want) in rows {
        let planned = Move { state: &state, group: GroupId(1), purpose, active: Some(&active) };
        let verdict = planned.verdict(&failing(HealthCheck::Radius));
        assert_eq!(verdict.grade(), want, "{purpose:?} from {active:?}");
    }
}

#[test]
fn a_problem_of_a_port_counts_only_for_a_group_whose_own_ports_are_in_doubt() {
    for (proof, count) in [(Proof::Confirmed, 0), (Proof::Unverified, 1)] {
        let port = PortState::Working(WorkingPort { proof, ..WorkingPort::default() });
        let mut candidate = Candidate::of(&NodeFacts::default(), with_port(port));
        candidate.set_problems(vec![HealthCheck::Ports.warning("It fails", "Repair it.")]);
        assert_eq!(candidate.problems.len(), count, "{proof:?}");
    }
}
