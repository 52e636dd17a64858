use super::*;
use context::connectivity::{Connectivity, PortState, Proof, WorkingPort};
use context::fixtures::{group, node};
use context::verdict::Purpose;
use model::{ClusterId, Epoch, GroupId, MoveReason, PortId, Revision, Secret, UnixMs};
use raft_store::{Bootstrap, Command, Entry};

/// Three data nodes. Group 1 prefers node 2, and node 1 owns group 2.
fn state() -> State {
    let group = |id, preferred| Group { preferred, ..group(id) };
    let bootstrap = Command::Bootstrap(Box::new(Bootstrap {
        cluster_id: ClusterId("test".into()),
        nodes: vec![node(1), node(2), node(3)],
        groups: vec![group(1, vec![NodeId(2)]), group(2, vec![])],
        pools: vec![],
        subscribers: vec![],
        api_users: vec![],
        jwt_secret: Secret::new("secret"),
        cookie_key: [0; 32],
        level: raft_store::LEVEL_SUPPORTED,
    }));
    let acquire = Command::Acquire { group: GroupId(2), node: NodeId(1), epoch: Epoch(1) };
    let mut state = State::new();
    for (revision, command) in (1..).zip([bootstrap, acquire]) {
        let entry = Entry { at: UnixMs(1), client: None, trace: None, command };
        let _ = state.apply(Revision(revision), &entry);
    }
    assert_eq!(state.group(GroupId(2)).unwrap().owner, Some(NodeId(1)));
    state
}

/// Parses a candidate: the ports as digits, then what is special about the last: `n` if it has just come up, `l` if its probes
/// are lost, `u` if it is unverified, `C` if it is confirmed, `c` if it once was, `s` if it is silent. `d` is a slow disk, `k` a kernel fault, `x` that the node cannot
/// forward, `o` that the silence is the core's, `f` a host firewall, `r` and `v` a missing IPv4 and IPv6 route, and `+` that its kernel is further ahead.
fn candidate(text: &str) -> Candidate {
    let digits = text.bytes().filter(u8::is_ascii_digit);
    let all: Vec<PortId> = digits.map(|digit| PortId((digit - b'0').into())).collect();
    let mut ports: BTreeMap<PortId, PortState> =
        all.iter().map(|port| (*port, PortState::Working(WorkingPort::default()))).collect();
    if let Some(last) = all.last() {
        ports.insert(*last, port_state(text));
    }
    let connectivity = Connectivity {
        ports,
        possible_fault: text.contains('f').then(|| "a firewall".to_owned()),
        lacks_ipv4: text.contains('r'),
        lacks_ipv6: text.contains('v'),
        ..Connectivity::default()
    };
    let is_silent = text.contains('s') && connectivity.working().is_empty();
    Candidate {
        programmed: Revision(text.contains('+').into()),
        obstacle: (is_silent || text.contains(['d', 'k', 'x'])).then(|| "a fault".to_owned()),
        last_resort: is_silent || text.contains(['d', 'k']),
        impaired: is_silent || text.contains(['k', 'x']),
        connectivity: Some(connectivity),
        ..Candidate::default()
    }
}

fn port_state(text: &str) -> PortState {
    if text.contains('o') {
        return PortState::CoreSilent("core".to_owned());
    }
    if text.contains('s') {
        return PortState::Silent("acc".to_owned());
    }
    let proofs = [('l', Proof::Lost), ('u', Proof::Unverified), ('C', Proof::Confirmed)];
    let proof = proofs.into_iter().find(|(flag, _)| text.contains(*flag));
    PortState::Working(WorkingPort {
        proof: proof.map_or(Proof::Heard, |(_, proof)| proof),
        is_new: text.contains('n'),
        was_confirmed: text.contains('c'),
    })
}

fn owned_by(state: &State, owner: Option<u64>) -> Group {
    Group { owner: owner.map(NodeId), ..state.group(GroupId(1)).unwrap().clone() }
}

#[test]
fn a_takeover_picks_the_eligible_node_with_most_ports_and_otherwise_a_last_resort() {
    // reports of nodes 1 to 3, failed node, expected pick, expected last resort
    let rows = [
        (["1", "1", "1"], None, Some(2), None, "preferred"),
        (["1", "1", "1"], Some(2), Some(3), None, "fewest groups"),
        (["12", "1", "2"], None, Some(1), None, "most ports"),
        (["1", "1d", "x"], Some(1), Some(1), Some(2), "eligible, although it failed"),
        (["1d", "1d+", "x"], Some(2), None, Some(2), "the most programmed"),
        (["12d", "1d+", "x"], None, None, Some(1), "ports come first"),
        (["1d", "1d", "x"], Some(2), None, Some(1), "not the failed one"),
        (["x", "1l", "1"], Some(1), Some(3), None, "the one that hears subscribers"),
        (["x", "1r", "1v"], Some(1), Some(3), None, "the one with an IPv4 route"),
        (["x", "1l", "x"], Some(1), Some(2), None, "the probes end with the failed node"),
        (["x", "1s", "x"], Some(1), None, Some(2), "a silent port may work again"),
        (["x", "x", "x"], None, None, None, "no node can serve"),
    ];
    let state = state();
    for (answers, failed, want, resort, what) in rows {
        let answers: Candidates = (1..).map(NodeId).zip(answers.map(candidate)).collect();
        let group = owned_by(&state, failed);
        let takeover =
            Move { state: &state, group: group.id, purpose: Purpose::Takeover, active: None };
        let eligible = want.map(|node| (NodeId(node), Grade::Eligible));
        let resort = resort.map(|node| (NodeId(node), Grade::LastResort));
        assert_eq!(pick(&takeover, &group, &answers), eligible.or(resort), "{what}");
    }
}

#[test]
fn a_planned_move_never_loses_ports_and_an_eligible_owner_yields_only_to_more() {
    use MoveReason::{BetterFound, Drained, Operator, Stopping};
    // the owner's report, the standby's, the reason, whether the group moves
    let rows = [
        (Some("1"), "1", BetterFound, false, "both have lost a switch"),
        (Some("1l"), "1C", BetterFound, false, "and a third node has stopped replying"),
        (Some("1f"), "1", BetterFound, false, "and the owner has a fault that is not certain"),
        (Some("1"), "12", BetterFound, true, "only the owner has"),
        (Some("1"), "12n", BetterFound, false, "the port has only just come up"),
        (Some("1"), "2", BetterFound, false, "different ports with equally many sessions"),
        (Some("1"), "12d", BetterFound, false, "a last resort does not attract a group"),
        (Some("x"), "1n", BetterFound, true, "anything is better than nothing"),
        (Some("x"), "1k", BetterFound, true, "even a last resort"),
        (Some("x"), "x", BetterFound, false, "neither can serve"),
        (Some("12d"), "12", BetterFound, true, "a slow disk"),
        (Some("12d"), "1", BetterFound, false, "a slow disk is better than a lost port"),
        (Some("12k"), "1", BetterFound, true, "impaired forwarding is not"),
        (Some("1k"), "1d", BetterFound, false, "two last resorts"),
        (Some("1"), "1", Operator, true, "a port that is down on both does not block maintenance"),
        (Some("12"), "1", Operator, false, "the standby lacks a port"),
        (Some("12d"), "1", Drained, false, "also for a drain"),
        (Some("1s"), "1l", BetterFound, true, "the owner is deaf"),
        (Some("12s"), "12l", BetterFound, true, "on one port"),
        (Some("1s"), "1C", BetterFound, false, "it is cut off together with the owner"),
        (Some("1so"), "1C", BetterFound, true, "the owner's core port is silent"),
        (Some("1so"), "1u", BetterFound, true, "also where the switch isolates the nodes"),
        (Some("1s"), "1s", BetterFound, false, "both are"),
        (Some("1s"), "1u", BetterFound, false, "a switch that boots passes nothing yet"),
        (Some("1"), "12u", BetterFound, true, "but carrier is better than none"),
        (Some("1"), "1l", Drained, false, "the standby is deaf"),
        (Some("1l"), "1l", Operator, true, "nobody knows which end is"),
        (Some("1"), "1u", Drained, true, "the switch may isolate the nodes"),
        (Some("1c"), "1u", Drained, false, "it did not before the standby restarted"),
        (Some("1c"), "12u", BetterFound, true, "which says nothing about another port"),
        (Some("1"), "1f", Drained, false, "a host firewall on the standby"),
        (Some("1f"), "1f", Drained, true, "on both"),
        (Some("1r"), "1", BetterFound, true, "the owner has lost its default route"),
        (Some("1r"), "1r", BetterFound, false, "both have"),
        (Some("1r"), "1r", Operator, true, "which does not block maintenance"),
        (Some("1"), "12r", BetterFound, false, "a further port is useless without a route"),
        (Some("1"), "1v", Operator, false, "IPv6 would stop"),
        (Some("1"), "12v", BetterFound, true, "but ports count more"),
        (None, "1r", BetterFound, true, "the routes of a silent owner are not known"),
        (None, "1", Stopping, true, "the owner stops anyway"),
    ];
    let state = state();
    let group = owned_by(&state, Some(1));
    let is_accepted = |owner: Option<&str>, standby, purpose| {
        let owner = owner.map(candidate);
        let planned = Move { state: &state, group: group.id, purpose, active: owner.as_ref() };
        pick(&planned, &group, &[(NodeId(2), candidate(standby))].into()).is_some()
    };
    for (owner, standby, reason, moves, what) in rows {
        assert_eq!(is_accepted(owner, standby, Purpose::of(reason, false)), moves, "{what}");
    }
    for (standby, moves) in [("1lr", true), ("1s", true), ("1d", true), ("x", false)] {
        let forced = Purpose::of(Operator, true);
        assert_eq!(is_accepted(None, standby, forced), moves, "forced to {standby}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_takeover_waits_for_the_owner_only_if_it_could_serve_more() {
    // report of node 2, delay of node 3 in ms, the nodes whose reports count. Owner 1 responds after 2 ms.
    let rows: [(&str, u64, &[u64]); 7] = [
        ("1C", 0, &[2, 3]),
        ("1C", 1, &[2, 3]),
        ("1C", 50, &[1, 2]),
        ("12s", 0, &[1, 2, 3]),
        ("1l", 0, &[1, 2, 3]),
        ("1v", 0, &[1, 2, 3]),
        ("1d", 0, &[1, 2, 3]),
    ];
    let state = state();
    for (second, third_ms, want) in rows {
        let ask = |node: NodeId| async move {
            let (ms, text) =
                [(2, "1"), (0, second), (third_ms, "x")][usize::try_from(node.0).unwrap() - 1];
            tokio::time::sleep(Duration::from_millis(ms)).await;
            candidate(text)
        };
        let group = owned_by(&state, Some(1));
        let answers = collect_candidates(&state, &group, &[1, 2, 3].map(NodeId), ask).await;
        assert_eq!(Vec::from_iter(answers.keys().map(|node| node.0)), want, "{second} {third_ms}");
    }
}
