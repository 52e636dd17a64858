//! The condition of the site at one moment, derived from the injected faults and not from what the nodes believe.

use crate::cluster::Cluster;
use crate::network::{Faults, Segment};
use crate::site::{Link, Node, Switch};
use raft_store::Membership;
use std::collections::BTreeSet;

pub(super) struct SiteView {
    pub(super) faults: Faults,
    running: BTreeSet<Node>,
    /// The nodes that know each other's core address.
    on_core: BTreeSet<Node>,
    pub(super) membership: Membership,
    /// Every set of healthy voters that can all reach each other and form a majority.
    majorities: Vec<BTreeSet<Node>>,
}

impl SiteView {
    /// `bad_disks` are the nodes that have had a disk fault.
    pub(super) fn new(
        cluster: &Cluster,
        bad_disks: &BTreeSet<Node>,
        on_core: &BTreeSet<Node>,
    ) -> Self {
        let memberships =
            cluster.members().map(|(_, m)| m.context.store.status().borrow().membership.clone());
        let mut view = Self {
            faults: cluster.network.with_faults(|faults| faults.clone()),
            running: cluster.members().map(|(node, _)| node).collect(),
            on_core: on_core.clone(),
            membership: memberships
                .max_by_key(|membership| membership.log_index)
                .unwrap_or_default(),
            majorities: Vec::new(),
        };
        let is_healthy = |node: &Node| {
            !bad_disks.contains(node) && !view.faults.no_tcp.contains(node) && view.votes(*node)
        };
        let healthy: Vec<Node> = view.running.iter().copied().filter(is_healthy).collect();
        let subset = |bits: u32| {
            (0..).zip(&healthy).filter(|(i, _)| bits >> i & 1 == 1).map(|(_, node)| *node).collect()
        };
        let is_majority = |set: &BTreeSet<Node>| {
            view.is_quorum(|node| set.contains(&node))
                && set.iter().all(|a| set.iter().all(|b| view.are_connected(*a, *b)))
        };
        view.majorities = (0..1 << healthy.len()).map(subset).filter(is_majority).collect();
        view
    }

    fn votes(&self, node: Node) -> bool {
        self.membership.voters.iter().all(|set| set.contains(&node.id()))
    }

    fn is_quorum(&self, agrees: impl Fn(Node) -> bool) -> bool {
        let membership = context::lease::membership(&self.membership);
        membership.has_quorum(|id| self.running.iter().any(|node| node.id() == id && agrees(*node)))
    }

    fn are_connected(&self, a: Node, b: Node) -> bool {
        let works = |on: Segment| {
            let (a, b) = (on.address(a), on.address(b));
            !self.faults.is_cut(a, b) && !self.faults.is_cut(b, a)
        };
        let share_core = self.on_core.contains(&a) && self.on_core.contains(&b);
        a == b || works(Segment::Management) || (share_core && works(Segment::Core))
    }

    /// Returns whether a majority can answer the node's renewals, which needs neither TCP nor a disk.
    pub(super) fn has_votes(&self, node: Node) -> bool {
        self.is_quorum(|other| self.are_connected(node, other))
    }

    pub(super) fn is_in_majority(&self, node: Node) -> bool {
        self.majorities.iter().any(|set| set.contains(&node))
    }

    pub(super) fn has_majority_without(&self, node: Node) -> bool {
        self.majorities.iter().any(|set| !set.contains(&node))
    }

    /// Returns the access switches whose subscribers a data node can connect to the core.
    pub(super) fn switches(&self, node: Node) -> BTreeSet<Switch> {
        let has = |link| self.faults.passes_frames(node, link);
        Switch::ALL
            .into_iter()
            .filter(|switch| has(Link::Core) && has(Link::Access(*switch)))
            .collect()
    }
}
