//! The outages that a single gateway or a healthy majority would not have, and that are accepted nonetheless.
//!
//! `docs/operate/failover.md` lists the same rules. Each one that is removed is an improvement.

use super::site_view::SiteView;
use crate::cluster::Cluster;
use crate::site::{Link, Node, Switch};
use model::GroupId;

/// Returns whether the network loses or delays packets. Leases and elections may then time out at any moment.
pub(super) fn unreliable_network(view: &SiteView) -> bool {
    view.faults.loss_percent > 0 || view.faults.jitter_ms > 0
}

/// Returns whether the active node has to stop, because it hears no majority and has no hold.
pub(super) fn no_quorum(view: &SiteView, active: Node, has_hold: bool) -> bool {
    !has_hold && (unreliable_network(view) || !view.has_votes(active))
}

/// Returns whether a takeover has to wait, because the node that has a hold cannot give it up.
pub(super) fn hold_of_lost_node(view: &SiteView, holder: Option<Node>) -> bool {
    holder.is_some_and(|node| !view.is_in_majority(node))
}

/// Returns whether the active node cannot report a lost link, because it is cut off from Raft. It is replaced only for
/// admitting nobody.
pub(super) fn cut_off_node(view: &SiteView, active: Option<Node>) -> bool {
    active.is_some_and(|node| view.faults.no_tcp.contains(&node))
}

/// Returns whether the active node has a silent port on which it has never heard another data node. Its subscribers might
/// just be switched off.
pub(super) fn unproven_port(
    cluster: &Cluster,
    view: &SiteView,
    group: GroupId,
    active: Option<Node>,
) -> bool {
    let Some((node, member)) = active.and_then(|node| Some((node, cluster.member(node)?))) else {
        return false;
    };
    let results = member.context.eligibility.probe_results();
    Switch::ALL.into_iter().any(|switch| {
        view.faults.silent.contains(&(node, Link::Access(switch)))
            && !results.borrow().once_confirmed.contains(&switch.port(group))
    })
}

/// Returns whether the node's store failed during a change of the voters, who then no longer accept its renewals.
pub(super) fn missed_voter_change(cluster: &Cluster, view: &SiteView, node: Node) -> bool {
    cluster.member(node).is_some_and(|member| {
        let store = &member.context.store;
        store.failure().is_some()
            && store.status().borrow().membership.log_index < view.membership.log_index
    })
}
