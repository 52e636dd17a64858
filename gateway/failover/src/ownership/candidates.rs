//! Candidate selection: collects eligibility responses and picks a group's next owner.
//!
//! The owner is the node that forwards for a group of subscribers. Each node responds with its verdict, a `Candidate`:
//!
//! - `refusal` says why the node is not eligible; `None` means that it is.
//! - `last_resort` says that it could forward despite the refusal, for example with a slow disk.
//! - `impaired` says that its fault may leave subscribers without service.
//! - `reach` lists its working ports and routes. A silent port has carrier, but nothing answers probes on it.

use super::SwitchError;
use context::clock;
use context::peer::{Candidate, RequestError};
use context::reach::{Ports, Reach};
use model::{Group, MoveReason, NodeId};
use raft_store::State;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

pub(super) type Verdicts = BTreeMap<NodeId, Candidate>;
/// Why each node cannot take a group.
pub(super) type Refusals = BTreeMap<NodeId, String>;

/// Treats a node that does not respond as ineligible.
pub(super) fn verdict_of(response: Result<Candidate, RequestError>) -> Candidate {
    response.unwrap_or_else(|error| Candidate {
        refusal: Some(error.to_string()),
        ..Candidate::default()
    })
}

/// Collects responses. After the first eligible one, the remaining nodes get only a short grace period, since the timeout
/// of a dead node would dominate the failover time. The owner gets none if [`pick`] would not take it anyway.
pub(super) async fn collect_verdicts<F: Future<Output = Candidate>>(
    state: &State,
    group: &Group,
    nodes: &[NodeId],
    ask: impl Fn(NodeId) -> F,
) -> Verdicts {
    use futures::{FutureExt as _, StreamExt as _};
    const GRACE: Duration = Duration::from_millis(3);
    let mut answers = Verdicts::new();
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
        if answer.refusal.is_none() && stop_at.is_none() {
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

/// Returns whether a node is eligible, and no node could serve more of the group.
fn serves_all(state: &State, group: &Group, answer: &Candidate) -> bool {
    answer.refusal.is_none()
        && answer.reach.as_ref().is_some_and(|reach| reach.is_complete(state, group.id))
}

/// Returns the nodes that pass `is_usable`, without those that serve less of the group than another of them.
fn widest<'a>(
    state: &'a State,
    group: &'a Group,
    answers: &'a Verdicts,
    is_usable: fn(&Candidate) -> bool,
) -> impl Iterator<Item = (&'a NodeId, &'a Candidate)> {
    let usable = move || answers.iter().filter(move |(_, answer)| is_usable(answer));
    usable().filter(move |(_, answer)| {
        let mut pairs =
            usable().filter_map(|(_, other)| other.reach.as_ref().zip(answer.reach.as_ref()));
        !pairs.any(|(other, own)| other.serves_more(own, state, group.id))
    })
}

/// Picks the eligible node that serves most of the group. Among equals it avoids the current owner, then orders by
/// configured preference, fewest groups and lowest ID.
pub(super) fn pick(state: &State, group: &Group, answers: &Verdicts) -> Option<NodeId> {
    let eligible = widest(state, group, answers, |answer| answer.refusal.is_none());
    eligible.map(|(node, _)| *node).min_by_key(|node| rank(state, group, *node))
}

/// Picks the last-resort candidate with the most up-to-date kernel, for when no node is eligible.
///
/// Sessions already in a kernel keep working despite a slow disk or rejected updates. Without an owner they would all
/// drop.
pub(super) fn last_resort(state: &State, group: &Group, answers: &Verdicts) -> Option<NodeId> {
    let usable = widest(state, group, answers, |answer| answer.last_resort);
    let best = usable
        .min_by_key(|(node, answer)| (Reverse(answer.programmed), rank(state, group, **node)));
    best.map(|(node, _)| *node)
}

/// The owner's part in a planned move.
#[derive(Clone, Debug)]
pub(super) enum Owner {
    /// Its own verdict.
    Verdict(Box<Candidate>),
    /// It is silent, or leaves anyway.
    Unknown,
    /// An operator moves the group whatever the nodes serve.
    Overruled,
}

impl Owner {
    pub(super) fn verdict(&self) -> Option<&Candidate> {
        match self {
            Self::Verdict(verdict) => Some(verdict),
            Self::Unknown | Self::Overruled => None,
        }
    }
}

/// Picks the target of a planned move.
///
/// A group does not move to a node that serves less of it, unless the owner's forwarding is impaired. An eligible owner
/// that asks for a better node keeps the group unless another serves more.
pub(super) fn successor(
    state: &State,
    group: &Group,
    owner: &Owner,
    mut answers: Verdicts,
    reason: MoveReason,
) -> Result<NodeId, Refusals> {
    // This reason marks a move that was requested because the owner has a fault or has lost ports.
    let wants_better = reason == MoveReason::BetterFound;
    let is_forced = matches!(owner, Owner::Overruled);
    let owner = owner.verdict();
    // The owner's only fault is that all its ports are silent. It must not yield to a node that is just as silent.
    let is_owner_silent = owner.is_some_and(|owner| owner.last_resort && owner.reaches_nobody());

    // What the successor must serve at least; `None` if any node will do.
    let served = match owner {
        // The ports of an impaired owner do not show whom it really serves, so they set no minimum.
        Some(owner) if owner.impaired && !is_owner_silent => None,
        Some(owner) => owner.reach.clone(),
        // An owner without a verdict still renews its lease, so it may be forwarding on all ports.
        None if wants_better => {
            let working: Ports = state.ports_in_use(group.id).collect();
            Some(Reach { unverified: working.clone(), working, ..Reach::default() })
        }
        // The owner is stopping, was overruled, or is silent in a move that does not depend on its faults.
        None => None,
    };
    // A fault that the nodes share, such as a failed switch, must not move the group back and forth.
    let is_owner_eligible = owner.is_some_and(|owner| owner.refusal.is_none());
    let must_gain = wants_better && (is_owner_silent || is_owner_eligible);

    // Refuse the usable nodes that would be no improvement, as a last resort too. `answers` has no entry for the owner
    // unless the request names the owner as its target.
    for answer in
        answers.values_mut().filter(|answer| answer.refusal.is_none() || answer.last_resort)
    {
        // An older release reports no ports, and is eligible only if all of them work.
        let (Some(served), Some(reach)) = (&served, &answer.reach) else { continue };
        // The routes of an owner without a verdict are unknown, so only the ports are compared.
        let served = &if owner.is_some() { served.clone() } else { served.with_routes_of(reach) };
        // A port that has only just come up attracts no group, unless the owner serves nobody.
        let gains = if is_owner_silent { reach.clone() } else { reach.stable() };
        let why = if served.serves_more(reach, state, group.id) {
            reach.deficit(served)
        } else if must_gain && !gains.serves_more(served, state, group.id) {
            "it serves no more ports than the active node".to_owned()
        } else {
            continue;
        };
        answer.refusal = Some(why);
        answer.last_resort = false;
    }

    if let Some(node) = pick(state, group, &answers) {
        return Ok(node);
    }
    // A node with a fault gets the group only on an operator's order, or from an owner that cannot forward at all.
    let is_down =
        is_owner_silent || owner.is_some_and(|owner| owner.refusal.is_some() && !owner.last_resort);
    let accepts_last_resort = is_forced || (wants_better && is_down);
    if accepts_last_resort && let Some(node) = last_resort(state, group, &answers) {
        return Ok(node);
    }
    Err(refusals(&answers))
}

/// Returns a node's sort key; lower is better.
fn rank(state: &State, group: &Group, node: NodeId) -> (bool, usize, usize, NodeId) {
    let load = state.groups().filter(|g| g.owner == Some(node)).count();
    let preference = group.preferred.iter().position(|p| *p == node).unwrap_or(usize::MAX);
    (Some(node) == group.owner, preference, load, node)
}

pub(super) fn refusals(answers: &Verdicts) -> Refusals {
    answers.iter().filter_map(|(node, answer)| Some((*node, answer.refusal.clone()?))).collect()
}

/// Returns the error of a planned move to the node `to`, or to any node.
pub(super) fn no_successor(state: &State, to: Option<NodeId>, refusals: &Refusals) -> SwitchError {
    match to.zip(refusals.values().next()) {
        Some((node, why)) => {
            SwitchError::NotEligible { node: state.node_name(node), why: why.clone() }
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
