//! Candidate selection: collects eligibility responses and picks a group's next owner.

use super::SwitchError;
use crate::clock;
use crate::peer;
use model::{Group, GroupId, NodeId, Revision};
use raft_store::State;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

/// The reason why a node is not eligible for a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Ineligible {
    pub why: String,
    /// The revision programmed in its kernel, if it can serve as a last resort.
    pub(super) last_resort: Option<Revision>,
}

pub(super) type Verdict = Result<(), Ineligible>;
pub(super) type Verdicts = BTreeMap<NodeId, Verdict>;

pub(super) fn verdict_of(response: Result<peer::Candidate, peer::RequestError>) -> Verdict {
    match response {
        Ok(peer::Candidate { refusal: None, .. }) => Ok(()),
        Ok(peer::Candidate { refusal: Some(why), last_resort, programmed, .. }) => {
            Err(Ineligible { why, last_resort: last_resort.then_some(programmed) })
        }
        Err(error) => Err(Ineligible { why: error.to_string(), last_resort: None }),
    }
}

/// Collects responses. After the first eligible one, the remaining nodes get only a short grace period.
///
/// A dead owner never responds, and its timeout would dominate the failover time.
pub(super) async fn collect_verdicts<F>(requests: Vec<F>) -> Verdicts
where
    F: Future<Output = (NodeId, Verdict)>,
{
    use futures::StreamExt as _;
    const GRACE: Duration = Duration::from_millis(3);
    let mut answers = Verdicts::new();
    let mut pending: futures::stream::FuturesUnordered<F> = requests.into_iter().collect();
    let mut stop_at = None;
    loop {
        let next = tokio::select! {
            answer = pending.next() => answer,
            () = clock::until(stop_at) => None,
        };
        let Some((node, answer)) = next else { return answers };
        if answer.is_ok() && stop_at.is_none() {
            stop_at = Some(clock::now() + GRACE);
        }
        answers.insert(node, answer);
    }
}

/// Picks the best eligible node. Avoids the failed node if possible, then orders by configured preference, fewest
/// groups and lowest ID.
pub(super) fn pick(
    state: &State,
    group: GroupId,
    answers: &Verdicts,
    failed: Option<NodeId>,
) -> Option<NodeId> {
    let record = state.group(group)?;
    let eligible = answers.iter().filter(|(_, answer)| answer.is_ok()).map(|(node, _)| *node);
    eligible.min_by_key(|node| rank(state, record, failed, *node))
}

/// Picks the last-resort candidate with the most up-to-date kernel, for when no node is eligible.
///
/// Sessions already in a kernel keep working despite a slow disk or rejected updates. Without an owner they would all
/// drop.
pub(super) fn last_resort(
    state: &State,
    group: GroupId,
    answers: &Verdicts,
    failed: Option<NodeId>,
) -> Option<NodeId> {
    let record = state.group(group)?;
    let fallback = |(node, answer): (&NodeId, &Verdict)| {
        let programmed = answer.as_ref().err()?.last_resort?;
        Some((programmed, *node))
    };
    let key = |(programmed, node): &(Revision, NodeId)| {
        (Reverse(*programmed), rank(state, record, failed, *node))
    };
    answers.iter().filter_map(fallback).min_by_key(key).map(|(_, node)| node)
}

/// Returns a node's sort key; lower is better.
fn rank(
    state: &State,
    record: &Group,
    failed: Option<NodeId>,
    node: NodeId,
) -> (bool, usize, usize, NodeId) {
    let load = state.groups().filter(|g| g.owner == Some(node)).count();
    let preference = record.preferred.iter().position(|p| *p == node).unwrap_or(usize::MAX);
    (Some(node) == failed, preference, load, node)
}

pub(super) fn no_candidate(answers: &Verdicts) -> SwitchError {
    let reasons: Vec<String> = answers
        .iter()
        .filter_map(|(node, answer)| {
            answer.as_ref().err().map(|ineligible| format!("node {node}: {}", ineligible.why))
        })
        .collect();
    SwitchError::NoCandidate(if reasons.is_empty() {
        "no node responded".into()
    } else {
        reasons.join("; ")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{group, node};
    use model::{ClusterId, Epoch, Secret, UnixMs};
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
            level: 1,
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

    #[test]
    fn ineligible_node_is_picked_only_as_last_resort() {
        let yes: Verdict = Ok(());
        let no = |last_resort: Option<u64>| -> Verdict {
            Err(Ineligible { why: "slow".into(), last_resort: last_resort.map(Revision) })
        };
        // responses of nodes 1 to 3, failed node, expected pick, expected last resort
        type Row = ([Verdict; 3], Option<u64>, Option<u64>, Option<u64>, &'static str);
        let rows: &[Row] = &[
            ([yes.clone(), yes.clone(), yes.clone()], None, Some(2), None, "preferred"),
            ([yes.clone(), yes.clone(), yes.clone()], Some(2), Some(3), None, "fewest groups"),
            (
                [yes.clone(), no(Some(9)), no(None)],
                Some(1),
                Some(1),
                Some(2),
                "eligible, although it failed",
            ),
            ([no(Some(8)), no(Some(9)), no(None)], Some(2), None, Some(2), "the most programmed"),
            ([no(Some(9)), no(Some(9)), no(None)], Some(2), None, Some(1), "not the failed one"),
            ([no(None), no(None), no(None)], None, None, None, "no node can serve"),
        ];
        let state = state();
        for (answers, failed, want, resort, what) in rows {
            let answers: Verdicts = (1..).map(NodeId).zip(answers.iter().cloned()).collect();
            let failed = failed.map(NodeId);
            let got = pick(&state, GroupId(1), &answers, failed);
            assert_eq!(got, want.map(NodeId), "{what}");
            let got = last_resort(&state, GroupId(1), &answers, failed);
            assert_eq!(got, resort.map(NodeId), "{what}");
        }
    }
}
