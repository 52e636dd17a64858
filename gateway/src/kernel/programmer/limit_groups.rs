//! Tracks the groups in which each shared limit has members.
//!
//! A node enforces a limit only for the sessions that it forwards. If the members are active on several nodes, each of
//! them must therefore allow only a part of the rate.

use config::{LimitNode, LimitTree};
use model::{GroupId, Rate, Session, SessionId};
use raft_store::State;
use std::collections::{BTreeMap, BTreeSet};

/// The members of the limits of one tree.
pub(super) struct LimitGroups {
    /// The position of each member's lowest limit.
    lowest: BTreeMap<SessionId, usize>,
    /// By a limit's position: its members in each group, including those of the limits below it.
    counts: Vec<BTreeMap<GroupId, usize>>,
}

impl LimitGroups {
    pub(super) fn of(tree: &LimitTree, state: &State) -> Self {
        let counts = vec![BTreeMap::new(); tree.limits().len()];
        let mut groups = Self { lowest: BTreeMap::new(), counts };
        for session in state.sessions() {
            groups.put(tree, session);
        }
        groups
    }

    /// Counts a new or changed session. Returns whether a limit may have gained or lost a group.
    pub(super) fn put(&mut self, tree: &LimitTree, session: &Session) -> bool {
        let Some((lowest, _)) = tree.of_session(session) else { return self.remove(tree, session) };
        if self.lowest.get(&session.id) == Some(&lowest.position) {
            return false;
        }
        let mut has_changed = self.remove(tree, session);
        self.lowest.insert(session.id, lowest.position);
        for limit in tree.upwards(lowest) {
            let count = self.counts[limit.position].entry(session.group).or_default();
            *count += 1;
            has_changed |= *count == 1;
        }
        has_changed
    }

    /// Stops counting a session. Returns whether a limit has lost a group.
    pub(super) fn remove(&mut self, tree: &LimitTree, session: &Session) -> bool {
        let Some(position) = self.lowest.remove(&session.id) else { return false };
        let mut has_changed = false;
        for limit in tree.upwards(&tree.limits()[position]) {
            let counts = &mut self.counts[limit.position];
            let Some(count) = counts.get_mut(&session.group) else { continue };
            *count -= 1;
            if *count == 0 {
                counts.remove(&session.group);
                has_changed = true;
            }
        }
        has_changed
    }

    /// Returns the rate that one node allows: an equal part for each node that is active for some of the members.
    pub(super) fn rate_per_node(&self, limit: &LimitNode, state: &State) -> Rate {
        let groups = self.counts[limit.position].keys();
        let nodes = BTreeSet::from_iter(groups.filter_map(|id| state.group(*id)?.owner));
        let parts = u64::try_from(nodes.len()).unwrap_or(u64::MAX).max(1);
        // Rounding up keeps a rate from becoming 0, which is unlimited.
        Rate {
            down_bps: limit.rate.down_bps.div_ceil(parts),
            up_bps: limit.rate.up_bps.div_ceil(parts),
        }
    }
}
