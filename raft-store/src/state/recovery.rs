//! Derives the state of a recovered cluster whose other members are permanently lost.
//!
//! A *revision* is the index of a Raft log entry. A *group* is the unit of failover, its *owner* is the node that
//! serves it, and its *epoch* grows with each new owner. The *level* is the version of the replicated format.

use super::apply::Effects;
use super::{Cluster, State};
use crate::command::{LEVEL_OLDEST, LEVEL_SUPPORTED};
use model::{ClusterId, Epoch, Node, NodeId, Revision};
use std::sync::Arc;

impl State {
    /// Offset added to revisions and epochs on recovery. The lost members may have advanced past this state, and their
    /// revisions, node ids, session ids and epochs must not be reused.
    pub const RECOVERY_OFFSET: u64 = 1 << 20;

    /// Converts this state into the initial state of a cluster with `node` as its only member.
    ///
    /// Sessions, users and settings are kept. Groups lose their owner, all other members are retired, and join tokens
    /// are revoked. A group's preferred nodes are awaited by name.
    ///
    /// A forced recovery passes the state's own `cluster` id. The restore of a backup passes a new id, because the old
    /// cluster may still be intact.
    #[must_use]
    pub fn into_recovered(mut self, cluster: ClusterId, node: &Node) -> Self {
        self.applied = Revision(self.applied.0 + Self::RECOVERY_OFFSET);
        if self.level < LEVEL_OLDEST {
            // This build proposes nothing below `LEVEL_OLDEST`, and no other member is left that could need the old
            // level.
            self.raise_level(LEVEL_SUPPORTED, &mut Effects::new(self.applied));
        }

        let bump = |epoch: Epoch| Epoch(epoch.0 + Self::RECOVERY_OFFSET);
        let same_name: Vec<NodeId> =
            self.nodes.values().filter(|n| n.name == node.name).map(|n| n.id).collect();
        let ids: Vec<_> = self.groups.keys().copied().collect();
        for id in ids {
            if let Some(group) = self.groups.get_mut(&id) {
                group.owner = None;
                group.epoch = bump(group.epoch);

                // The other preferred nodes will rejoin with new ids, so their names are remembered. A group that
                // already awaits nodes has all the names.
                if group.placement.awaited.is_empty() {
                    let preferred = group.preferred.iter().filter_map(|id| self.nodes.get(id));
                    let names: Vec<String> = preferred.map(|n| n.name.clone()).collect();
                    if names.iter().any(|name| *name != node.name) {
                        group.placement.awaited = names;
                    }
                }
                // Until then, only this node can be preferred. It may have had another id.
                let is_preferred = group.preferred.iter().any(|id| same_name.contains(id));
                group.preferred = if is_preferred { vec![node.id] } else { vec![] };
            }
        }
        // A removed group that is created again continues from this epoch.
        self.removed_groups =
            self.removed_groups.iter().map(|(id, epoch)| (*id, bump(*epoch))).collect();

        // The other members are retired: their ids are never reused and their Raft messages are rejected, or they could
        // elect a leader that overwrites this log. `lost_members` lists those that may ask to rejoin, which is possible
        // only if the cluster keeps its id.
        self.retired.extend(self.nodes.keys().copied().filter(|id| *id != node.id));
        if self.cluster_id() == Some(&cluster) {
            self.lost_members = self.lost_members.clone().union(self.nodes.without(&node.id));
        } else {
            self.lost_members.clear();
        }

        self.nodes = [(node.id, Arc::new(node.clone()))].into_iter().collect();
        // The only member must be able to take every group. A drain would keep groups off it, and a hold (an old
        // owner's permission to forward without a quorum) would bar any new owner.
        self.drained.clear();
        self.holds.clear();
        // The lost members may have given out further L2TP session IDs, which the peers still use.
        self.skip_call_ids();
        self.join_tokens.clear();
        if let Some(old) = self.cluster.take() {
            self.cluster = Some(Arc::new(Cluster { id: cluster, ..Cluster::clone(&old) }));
        }
        self
    }
}
