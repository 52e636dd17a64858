//! Groups that go to the nodes that should own them: when nobody had them before, since those may have joined later, and
//! after a failure where `preempt` says so.

use super::{Manager, QUORUM_FRESH, SwitchError};
use crate::clock;
use futures::future::join_all;
use model::{Group, GroupId, MoveReason, NodeId, Tick};
use std::collections::BTreeMap;
use std::time::Duration;
use tracing::{debug, info};

/// How often the leader asks the better nodes how they are.
const LOOK: Duration = Duration::from_secs(1);

/// Runs until the store stops.
pub(super) async fn keep(manager: &Manager) {
    let mut steady = Steady::default();
    while manager.local.store.status().has_changed().is_ok() {
        clock::until(Some(clock::now() + LOOK)).await;
        if !manager.local.store.status().borrow().leads_within(QUORUM_FRESH) {
            // Another leader has its own view of them.
            steady = Steady::default();
            continue;
        }
        let state = manager.local.store.state();
        steady.forget_all_but(|group, node| {
            state.group(group).is_some_and(|group| better(group).any(|better| better == node))
        });
        for group in state.groups() {
            let Some(to) = manager.steady_one(group, &mut steady).await else { continue };
            match manager.switch(group.id, Some(to), MoveReason::Preferred).await {
                Ok(moved) => {
                    info!(event = "TANDEM-OWNER-PREFERRED", group = group.name, from = ?moved.from, %to, "the group goes to a node that should own it");
                }
                // Some other move was faster, or the next look finds out more.
                Err(error @ (SwitchError::Busy | SwitchError::NotLeader)) => {
                    debug!(%error, "no move")
                }
                Err(error) => {
                    info!(group = group.name, %to, %error, "a preferred node does not get the group yet")
                }
            }
        }
    }
}

impl Manager {
    /// The best of the better nodes that have been fit for long enough.
    async fn steady_one(&self, group: &Group, steady: &mut Steady) -> Option<NodeId> {
        let asked = better(group).map(|node| async move {
            (node, self.local.ask_candidate(node, group.id, group.revision).await)
        });
        let hold_down = Duration::from_secs(group.placement.hold_down_s.into());
        let answers = join_all(asked).await;
        let mut found = None;
        for (node, answer) in answers {
            let willing = answer.ok().filter(|answer| answer.refusal.is_none());
            let fit_for = willing.map(|answer| Duration::from_millis(answer.fit_ms));
            if steady.lasts((group.id, node), fit_for, clock::now()) >= Some(hold_down) {
                found = found.or(Some(node));
            }
        }
        found
    }
}

/// Nodes that should rather own a group that may go to them, best first.
fn better(group: &Group) -> impl Iterator<Item = NodeId> + '_ {
    let owner = group.owner.filter(|_| group.placement.may_move());
    let is_better = move |node: &&NodeId| owner.is_some_and(|owner| **node != owner);
    group.preferred.iter().take_while(is_better).copied()
}

/// Since when nodes have been fit for a group, each time that they were asked.
#[derive(Debug, Default)]
struct Steady(BTreeMap<(GroupId, NodeId), Tick>);

impl Steady {
    /// Notes what a node said of itself, or that it did not; returns for how long it has been fit without a break.
    fn lasts(
        &mut self,
        key: (GroupId, NodeId),
        fit_for: Option<Duration>,
        now: Tick,
    ) -> Option<Duration> {
        let Some(fit_for) = fit_for else {
            self.0.remove(&key);
            return None;
        };
        // What it has been through since it was asked last it alone knows.
        let since = self.0.entry(key).or_insert(now);
        *since = (*since).max(now - fit_for);
        Some(now.since(*since))
    }

    fn forget_all_but(&mut self, is_asked: impl Fn(GroupId, NodeId) -> bool) {
        self.0.retain(|(group, node), _| is_asked(*group, *node));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::group;
    use model::{Arrival, Placement};

    #[test]
    fn a_group_goes_to_better_nodes_only_where_it_may() {
        use Arrival::{ByHand, First, Moved};
        let (back, stay) = (true, false);
        // preempt, how it came to its owner, owner, better nodes among 2 and 3
        type Row<'a> = (bool, Arrival, Option<u64>, &'a [u64], &'a str);
        let rows: &[Row<'_>] = &[
            (stay, Moved, Some(1), &[], "after a failure it stays"),
            (back, Moved, Some(1), &[2, 3], "or goes back"),
            (back, Moved, Some(3), &[2], "to the best one"),
            (back, Moved, Some(2), &[], "where it may be already"),
            (stay, First, Some(1), &[2, 3], "they have joined after the first owner"),
            (back, ByHand, Some(1), &[], "an operator's word counts more"),
            (back, Moved, None, &[], "without an owner there is a takeover"),
        ];
        for (preempt, arrival, owner, want, what) in rows {
            let group = Group {
                preferred: vec![NodeId(2), NodeId(3)],
                placement: Placement {
                    preempt: *preempt,
                    arrival: *arrival,
                    ..Placement::default()
                },
                owner: owner.map(NodeId),
                ..group(1)
            };
            let want: Vec<NodeId> = want.iter().copied().map(NodeId).collect();
            assert_eq!(better(&group).collect::<Vec<_>>(), want, "{what}");
        }
    }

    #[test]
    fn the_time_of_a_node_counts_from_its_last_break() {
        let rows: &[(u64, Option<u64>, Option<u64>, &str)] = &[
            // second, fit for so long by its own word, steady for so long
            (100, Some(500), Some(0), "heard of for the first time"),
            (130, Some(530), Some(30), "fit all the time"),
            (131, Some(10), Some(10), "a cable was out between two looks"),
            (150, None, None, "no answer, or a refusal"),
            (151, Some(30), Some(0), "it begins anew"),
            (211, Some(90), Some(60), "long enough"),
        ];
        let (mut steady, key) = (Steady::default(), (GroupId(1), NodeId(2)));
        for (at, fit_for, want, what) in rows {
            let seconds = |s: &u64| Duration::from_secs(*s);
            let now = Tick::from_ms(at * 1000);
            let got = steady.lasts(key, fit_for.as_ref().map(seconds), now);
            assert_eq!(got, want.as_ref().map(seconds), "{what}");
        }
    }
}
