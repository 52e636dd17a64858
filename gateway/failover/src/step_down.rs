//! Step-down: asks the leader to move a group that this node serves badly or only in part.
//!
//! The node keeps forwarding until another has taken over. A released group needs a Raft entry to be served again, so
//! releasing it would turn a link flap without a quorum into a lasting outage. The exception is a node that cannot read
//! the firewall rules.
//!
//! A group is the set of subscribers that fails over together. Its owner forwards while the fence, a deadline in the
//! kernel, is open. That needs a majority of the voters to keep promising it a short lease. A planted `Bug` is a
//! deliberate fault with which the simulation tests its own checks; `bngd` never has one.

use crate::ownership::Manager;
use context::eligibility::Fault;
use context::verdict::{Move, Obstacle, Purpose, Verdict};
use context::{NodeContext, clock};
use futures::future::join_all;
use model::{GroupId, MoveReason, NodeRole, Revision, Tick};
use platform::Bug;
use raft_store::State;
use std::time::Duration;
use tracing::{debug, warn};

/// First delay between requests to move the groups. It doubles up to [`RETRY_MAX`], unless a group is not served at all.
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(1);
/// Wait after the loss of some of a group's ports. If their switch has failed, the other nodes lose them too.
const PORT_LOSS_DELAY: Duration = Duration::from_millis(100);

/// Runs until the store stops.
pub async fn watch(context: NodeContext, manager: Manager) {
    tokio::select! {
        () = release_groups(&context) => {}
        () = request_moves(&context, &manager) => {}
    }
}

/// Closes the fences while this node would forward traffic that the firewall rules block.
async fn release_groups(context: &NodeContext) {
    let mut faults = context.eligibility.subscribe();
    let mut lease = context.lease.status();
    let fault =
        if Bug::ReleaseOnCarrierLoss.is_planted() { Fault::Carrier } else { Fault::Firewall };
    loop {
        let why = faults.borrow_and_update().get(&fault).cloned();
        let open = lease.borrow_and_update().open.clone();
        if let Some(why) = &why {
            for group in open.into_keys() {
                warn!(event = "TANDEM-GROUP-GIVEN-UP", %group, why, "releasing the group");
                context.lease.release(group);
            }
        }
        tokio::select! {
            r = faults.changed() => if r.is_err() { return },
            r = lease.changed() => if r.is_err() { return },
        }
    }
}

/// A reason to move a group away from this node.
struct Defect {
    why: String,
    /// Whether this node serves none of its subscribers.
    is_total: bool,
    /// When to request the move.
    due: Tick,
    /// Whether a site may run like this for good.
    may_be_normal: bool,
}

/// Returns whether an active node with this obstacle requests a move.
fn calls_for_move(obstacle: &Obstacle) -> bool {
    match obstacle {
        Obstacle::Faults(_)
        | Obstacle::SilentPorts(_)
        | Obstacle::NoPort(_)
        | Obstacle::NoMajority => true,
        // A drain and a shutdown move the groups themselves. The rest only keeps a node from taking a group.
        Obstacle::Drained
        | Obstacle::Stopping
        | Obstacle::Witness
        | Obstacle::NoDataplane
        | Obstacle::CoreAddressTaken(..)
        | Obstacle::Unsettled
        | Obstacle::KernelBehind
        | Obstacle::KernelFarBehind => false,
    }
}

/// Returns the most serious reason for which this node should hand a group over, if there is one.
fn defect(context: &NodeContext, state: &State, group: GroupId) -> Option<Defect> {
    let node = context.node_facts();
    let facts = context.group_facts(group, Revision(0));
    let connectivity = &facts.connectivity;
    let is_total = connectivity.working().is_empty()
        || node.faults.contains_key(&Fault::Carrier)
        || node.lacks_majority;
    let obstacle = node.obstacles_for(&facts).into_iter().find(calls_for_move);
    if let Some(why) = obstacle.map(|obstacle| obstacle.to_string()).or(connectivity.silence()) {
        return Some(Defect { why, is_total, due: Tick::ZERO, may_be_normal: false });
    }

    // If a switch has failed, the other nodes lose these ports too. The delay lets them notice that first.
    let links = context.eligibility.links();
    let down = connectivity.down_interfaces().into_iter();
    let lost_at = down.filter_map(|name| Some(links.borrow().get(name)?.since)).min();
    let due = lost_at.map_or(Tick::ZERO, |at| at + PORT_LOSS_DELAY);
    if let Some(why) = connectivity.missing_ports(state, group) {
        return Some(Defect { why, is_total, due, may_be_normal: false });
    }
    if connectivity.lacks_route() {
        let why = "a default route or its router is missing".to_owned();
        return Some(Defect { why, is_total, due, may_be_normal: true });
    }
    None
}

/// Returns whether the leader would find a better node. Asking the leader itself would make other moves wait.
async fn has_better_node(context: &NodeContext, group: GroupId) -> bool {
    let state = context.store.state();
    let mut own = context.candidate_now(group, Revision(0));
    // Only the ports and routes are compared. An obstacle such as a drain would make an equal node seem better.
    own.obstacle = None;
    let repair = Move { state: &state, group, purpose: Purpose::Repair, active: Some(&own) };
    let others = state.nodes().filter(|node| node.role == NodeRole::Data && node.id != context.me);
    let responses =
        join_all(others.map(|node| context.query_candidate(node.id, group, Revision(0)))).await;
    responses.iter().flatten().any(|candidate| repair.verdict(candidate) == Verdict::Eligible)
}

/// Returns the groups that this node owns and should hand over.
fn defects(context: &NodeContext) -> Vec<(GroupId, Defect)> {
    let state = context.store.state();
    let lease = context.lease.status().borrow().clone();
    // Not only the open fences: after a change of members, a node with a failed store still collects promises, which
    // prevent a takeover, although they no longer open its fence.
    let held = state.groups().filter(|group| {
        let is_promised = lease.promises.get(&group.id).is_some_and(|(to, _)| *to == context.me);
        group.owner == Some(context.me) && (is_promised || lease.open.contains_key(&group.id))
    });
    held.filter_map(|group| Some((group.id, defect(context, &state, group.id)?))).collect()
}

/// Returns whether this node renews a lease that does not open its fence, which becomes a defect if it lasts.
fn is_fenced(context: &NodeContext) -> bool {
    let lease = context.lease.status();
    let lease = lease.borrow();
    lease
        .promises
        .iter()
        .any(|(group, (to, _))| *to == context.me && !lease.open.contains_key(group))
}

/// Requests that the leader move a group. This node keeps the group if there is no better owner.
async fn request_move(context: &NodeContext, manager: &Manager, group: GroupId, defect: &Defect) {
    if defect.may_be_normal && !has_better_node(context, group).await {
        return;
    }
    match manager.move_away(group, MoveReason::BetterFound).await {
        Ok(moved) => {
            warn!(event = "TANDEM-GROUP-GIVEN-UP", %group, why = defect.why, to = %moved.to, "handed the group over");
        }
        Err(error) => debug!(%group, %error, "no better owner"),
    }
}

/// Keeps requesting a move of each group that has a defect.
async fn request_moves(context: &NodeContext, manager: &Manager) {
    let mut faults = context.eligibility.subscribe();
    let mut links = context.eligibility.links();
    let mut lease = context.lease.status();
    let mut results = context.eligibility.probe_results();
    let mut delay = RETRY_MIN;
    loop {
        let all = defects(context);
        let now = clock::now();
        let mut requests = Vec::new();
        for (group, defect) in &all {
            // A move for lost ports is due only after `PORT_LOSS_DELAY`.
            if defect.due <= now {
                requests.push(request_move(context, manager, *group, defect));
            }
        }
        join_all(requests).await;

        // There is no backoff while the subscribers of a group have no service at all. A fenced node may have no
        // defect yet: missing votes become one through the passing of time, which none of the channels below
        // reports.
        let is_urgent = all.iter().any(|(_, defect)| defect.is_total) || is_fenced(context);
        let retry_at = clock::now() + if is_urgent { RETRY_MIN } else { delay };
        // Wake up before the retry if a delayed move becomes due.
        let wake = all
            .iter()
            .map(|(_, defect)| defect.due)
            .filter(|due| *due > now)
            .fold(retry_at, Tick::min);
        // A change of this node's faults or ports may change the leader's decision, so it resets the backoff.
        delay = tokio::select! {
            Ok(()) = faults.changed() => RETRY_MIN,
            Ok(()) = links.changed() => RETRY_MIN,
            Ok(()) = results.changed() => RETRY_MIN,
            r = lease.changed() => if r.is_ok() { delay } else { return },
            () = clock::until(Some(wake)) => RETRY_MAX.min(delay * 2),
        };
    }
}
