//! The outages that a single gateway or a healthy majority would not have, and that are accepted nonetheless.
//!
//! `docs/operate/failover.md` lists the same rules. Each one that is removed is an improvement.

use super::site_view::SiteView;
use crate::site::Node;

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
