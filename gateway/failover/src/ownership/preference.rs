//! Preemption: moves groups to their preferred nodes. Applies after the first assignment, because a preferred node may
//! join later, and after a failover if `preempt` is set.
//!
//! A group of subscribers has one owner, the node that forwards for it, and an operator's list of preferred nodes. The
//! hold-down time keeps a group from returning to a node that is still flapping.

use super::{Manager, QUORUM_FRESH, SwitchError};
use context::clock;
use futures::future::join_all;
use model::{Group, GroupId, MoveReason, NodeId, Tick};
use std::collections::BTreeMap;
use std::time::Duration;
use tracing::{debug, info};

/// How often the leader polls the preferred nodes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the store stops.
pub(super) async fn run(manager: &Manager) {
    let mut timers = HoldDownTimers::default();
    // `has_changed` fails once the store has stopped.
    while manager.context.store.status().has_changed().is_ok() {
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
        if !manager.context.store.status().borrow().leads_within(QUORUM_FRESH) {
            // Only a leader with a recent quorum polls the nodes. A timer that survived this gap would count time in
            // which its node was not observed.
            timers = HoldDownTimers::default();
            continue;
        }
        let state = manager.context.store.state();
        // For the same reason, drop the timers of the nodes that are no longer polled.
        timers.retain(|group, node| {
            state.group(group).is_some_and(|group| preferred_over_owner(group).any(|id| id == node))
        });
        for group in state.groups() {
            let Some(to) = manager.stable_preferred_node(group, &mut timers).await else {
                continue;
            };
            match manager.switch(group.id, Some(to), MoveReason::Preferred).await {
                Ok(moved) => {
                    info!(event = "TANDEM-OWNER-PREFERRED", group = group.name, from = ?moved.from, %to, "group moved to a preferred node");
                }
                // Another move came first, or leadership changed. The next poll sorts it out.
                Err(error @ (SwitchError::Busy | SwitchError::NotLeader)) => {
                    debug!(%error, "preemption skipped")
                }
                // An eligible node is still refused if it serves less of the group than the owner. Every poll tries
                // again, so this is no warning.
                Err(error) => {
                    debug!(group = group.name, %to, %error, "cannot move the group to a preferred node yet")
                }
            }
        }
    }
}

impl Manager {
    /// Returns the most preferred node that has been eligible for the whole hold-down time.
    async fn stable_preferred_node(
        &self,
        group: &Group,
        timers: &mut HoldDownTimers,
    ) -> Option<NodeId> {
        let requests = preferred_over_owner(group).map(|node| async move {
            (node, self.context.query_candidate(node, group.id, group.revision).await)
        });
        let hold_down = Duration::from_secs(group.placement.hold_down_s.into());
        let answers = join_all(requests).await;
        let mut found = None;
        for (node, answer) in answers {
            let eligible = answer.ok().filter(|answer| answer.obstacle.is_none());
            let eligible_for = eligible.map(|answer| Duration::from_millis(answer.eligible_ms));
            // The loop goes on after a match, because every node's timer needs this observation.
            let stable_for = timers.observe((group.id, node), eligible_for, clock::now());
            if found.is_none() && stable_for >= Some(hold_down) {
                found = Some(node);
            }
        }
        found
    }
}

/// Returns the nodes preferred over the current owner, best first. Empty if the group may not move.
fn preferred_over_owner(group: &Group) -> impl Iterator<Item = NodeId> + '_ {
    let preferred: &[NodeId] =
        if group.owner.is_some() && group.placement.may_move() { &group.preferred } else { &[] };
    preferred.iter().copied().take_while(move |node| Some(*node) != group.owner)
}

/// Since when each node has been continuously eligible for each group.
#[derive(Debug, Default)]
struct HoldDownTimers(BTreeMap<(GroupId, NodeId), Tick>);

impl HoldDownTimers {
    /// Records a node's reported eligibility (`None` if ineligible or silent). Returns how long it has been
    /// continuously eligible.
    fn observe(
        &mut self,
        key: (GroupId, NodeId),
        eligible_for: Option<Duration>,
        now: Tick,
    ) -> Option<Duration> {
        let Some(eligible_for) = eligible_for else {
            self.0.remove(&key);
            return None;
        };
        // Only the node itself knows of faults between two polls.
        let since = self.0.entry(key).or_insert(now);
        *since = (*since).max(now - eligible_for);
        Some(now.since(*since))
    }

    fn retain(&mut self, is_polled: impl Fn(GroupId, NodeId) -> bool) {
        self.0.retain(|(group, node), _| is_polled(*group, *node));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use context::fixtures::group;
    use model::{Arrival, Placement};

    #[test]
    fn group_is_preempted_only_when_allowed() {
        use Arrival::{ByHand, First, Moved};
        let (back, stay) = (true, false);
        // preempt, how the owner got the group, owner, expected nodes out of 2 and 3
        type Row<'a> = (bool, Arrival, Option<u64>, &'a [u64], &'a str);
        let rows: &[Row<'_>] = &[
            (stay, Moved, Some(1), &[], "no failback by default"),
            (back, Moved, Some(1), &[2, 3], "failback"),
            (back, Moved, Some(3), &[2], "to the best node"),
            (back, Moved, Some(2), &[], "already there"),
            (stay, First, Some(1), &[2, 3], "preferred nodes joined later"),
            (back, ByHand, Some(1), &[], "a manual move overrides preemption"),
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
            assert_eq!(preferred_over_owner(&group).collect::<Vec<_>>(), want, "{what}");
        }
    }

    #[test]
    fn hold_down_restarts_after_each_fault() {
        let rows: &[(u64, Option<u64>, Option<u64>, &str)] = &[
            // time in s, reported eligible time, expected continuous time
            (100, Some(500), Some(0), "first status received"),
            (130, Some(530), Some(30), "continuously eligible"),
            (131, Some(10), Some(10), "link flap between two polls"),
            (150, None, None, "no reply, or an error"),
            (151, Some(30), Some(0), "the timer restarts"),
            (211, Some(90), Some(60), "long enough"),
        ];
        let (mut timers, key) = (HoldDownTimers::default(), (GroupId(1), NodeId(2)));
        for (at, eligible_for, want, what) in rows {
            let seconds = |s: &u64| Duration::from_secs(*s);
            let now = Tick::from_ms(at * 1000);
            let got = timers.observe(key, eligible_for.as_ref().map(seconds), now);
            assert_eq!(got, want.as_ref().map(seconds), "{what}");
        }
    }
}
