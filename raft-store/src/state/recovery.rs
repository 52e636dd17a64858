//! The state that a cluster goes on with when its former members are gone for ever.

use super::{Cluster, State};
use model::{ClusterId, Epoch, Node, NodeId, Revision};
use std::sync::Arc;

impl State {
    /// Added to revisions and epochs when a cluster begins anew: whatever the former members did that this state does
    /// not know of, numbers of entries, nodes, sessions and owners are not given a second time.
    pub const STEP_ANEW: u64 = 1 << 20;

    /// This state as the beginning of a cluster with `node` as its only member. Sessions, users and settings stay;
    /// groups have no owner, all other members are retired, join tokens are worth nothing.
    ///
    /// A group's preference for a node of the same name stays, that for others is dropped.
    #[must_use]
    pub fn begin_anew(mut self, cluster: ClusterId, node: &Node) -> Self {
        self.applied = Revision(self.applied.0 + Self::STEP_ANEW);
        let later = |epoch: Epoch| Epoch(epoch.0 + Self::STEP_ANEW);
        let same: Vec<NodeId> =
            self.nodes.values().filter(|n| n.name == node.name).map(|n| n.id).collect();
        let ids: Vec<_> = self.groups.keys().copied().collect();
        for id in ids {
            if let Some(group) = self.groups.get_mut(&id) {
                group.owner = None;
                group.epoch = later(group.epoch);
                let wanted = group.preferred.iter().any(|id| same.contains(id));
                group.preferred = if wanted { vec![node.id] } else { vec![] };
            }
        }
        self.removed_groups =
            self.removed_groups.iter().map(|(id, epoch)| (*id, later(*epoch))).collect();
        self.retired.extend(self.nodes.keys().copied().filter(|id| *id != node.id));
        self.nodes = [(node.id, Arc::new(node.clone()))].into_iter().collect();
        self.drained.clear();
        self.join_tokens.clear();
        if let Some(known) = self.cluster.take() {
            self.cluster = Some(Arc::new(Cluster { id: cluster, ..Cluster::clone(&known) }));
        }
        self
    }
}
