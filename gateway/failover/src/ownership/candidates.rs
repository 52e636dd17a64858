//! Candidate selection: collects the nodes' reports on themselves, and picks a group's next owner by their
//! [verdicts](context::verdict).

use super::SwitchError;
use context::clock;
use context::connectivity::comparison::disadvantage;
use context::verdict::{Candidate, Grade, Move, Reason};
use model::{Group, NodeId, Revision};
use raft_store::State;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

pub(super) type Candidates = BTreeMap<NodeId, Candidate>;
/// Why each node is not eligible.
pub(super) type Refusals = BTreeMap<NodeId, Reason>;

/// Collects responses. After the first eligible one, the remaining nodes get only a short grace period, since the timeout
/// of a dead node would dominate the failover time. The owner gets none if [`pick`] would not take it anyway.
pub(super) async fn collect_candidates<F: Future<Output = Candidate>>(
    state: &State,
    group: &Group,
    nodes: &[NodeId],
    ask: impl Fn(NodeId) -> F,
) -> Candidates {
    use futures::{FutureExt as _, StreamExt as _};
    const GRACE: Duration = Duration::from_millis(3);
    let mut answers = Candidates::new();
    let mut pending: futures::stream::FuturesUnordered<_> =
        nodes.iter().map(|&node| ask(node).map(move |answer| (node, answer))).collect();
    let mut stop_at = None;
    loop {
        let next = tokio::select! {
            answer = pending.next() => answer,
            () = clock::until(stop_at) => None,
        };
        let Some((node, answer)) = next else { return answers };
        // Until a node is eligible there is no deadline, because any outstanding response may be the only good one.
        if answer.obstacle.is_none() && stop_at.is_none() {
            stop_at = Some(clock::now() + GRACE);
        }
        answers.insert(node, answer);

        // The owner ranks last among equals, so its response cannot matter once another node serves everything.
        let others_responded =
            nodes.iter().all(|node| answers.contains_key(node) || Some(*node) == group.owner);
        if others_responded && answers.values().any(|answer| serves_all(state, group, answer)) {
            return answers;
        }
    }
}

/// Returns whether a node has no obstacle, and no node could serve more of the group.
fn serves_all(state: &State, group: &Group, candidate: &Candidate) -> bool {
    candidate.obstacle.is_none()
        && candidate.connectivity.as_ref().is_some_and(|own| own.is_complete(state, group.id))
}

/// Picks the next owner from the nodes with the best verdict, and returns it with that verdict's grade.
///
/// Of these nodes it takes one that serves most of the group. Among last resorts, the most up-to-date kernel comes next.
pub(super) fn pick(
    planned: &Move<'_>,
    group: &Group,
    candidates: &Candidates,
) -> Option<(NodeId, Grade)> {
    let state = planned.state;
    let best = candidates.values().map(|candidate| planned.verdict(candidate).grade()).max()?;
    if best == Grade::Refused {
        return None;
    }
    let mut graded: Vec<(&NodeId, &Candidate)> = candidates.iter().collect();
    graded.retain(|(_, candidate)| planned.verdict(candidate).grade() == best);

    let widest = graded.iter().filter(|(_, candidate)| {
        !graded.iter().any(|(_, other)| serves_less(planned, candidate, other))
    });
    let (node, _) = widest.min_by_key(|(node, candidate)| {
        // The kernels of eligible nodes have all that the group needs.
        let programmed = if best == Grade::LastResort { candidate.programmed } else { Revision(0) };
        (Reverse(programmed), rank(state, group, **node))
    })?;
    Some((**node, best))
}

fn serves_less(planned: &Move<'_>, candidate: &Candidate, other: &Candidate) -> bool {
    let (Some(own), Some(others)) = (&candidate.connectivity, &other.connectivity) else {
        return false;
    };
    disadvantage(own, others, planned.state, planned.group).is_some()
}

/// Returns the sort key among equal nodes; lower is better. It avoids the current owner, then orders by configured
/// preference, fewest groups and lowest ID.
fn rank(state: &State, group: &Group, node: NodeId) -> (bool, usize, usize, NodeId) {
    let load = state.groups().filter(|g| g.owner == Some(node)).count();
    let preference = group.preferred.iter().position(|p| *p == node).unwrap_or(usize::MAX);
    (Some(node) == group.owner, preference, load, node)
}

pub(super) fn refusals(planned: &Move<'_>, candidates: &Candidates) -> Refusals {
    let reasons = candidates
        .iter()
        .filter_map(|(node, candidate)| Some((*node, planned.verdict(candidate).reason()?)));
    reasons.collect()
}

/// Returns the error of a planned move to the node `to`, or to any node.
pub(super) fn no_successor(state: &State, to: Option<NodeId>, refusals: &Refusals) -> SwitchError {
    match to.zip(refusals.values().next()) {
        Some((node, why)) => {
            SwitchError::NotEligible { node: state.node_name(node), why: why.to_string() }
        }
        None => no_candidate(state, refusals),
    }
}

pub(super) fn no_candidate(state: &State, refusals: &Refusals) -> SwitchError {
    let reasons: Vec<String> =
        refusals.iter().map(|(node, why)| format!("{}: {why}", state.node_name(*node))).collect();
    SwitchError::NoCandidate(if reasons.is_empty() {
        "no node responded".into()
    } else {
        reasons.join("; ")
    })
}

#[cfg(test)]
mod tests;
