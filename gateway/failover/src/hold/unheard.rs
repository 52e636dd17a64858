//! Finds out whether a voter that is silent towards the active node is down, or only cut off from it.
//!
//! If the others still hear it, they can take over when the active node fails, and a hold would only delay them.

use context::peer::request::{Hears, Status};
use context::{NodeContext, clock};
use futures::future::join_all;
use model::NodeId;
use platform::Bug;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::watch;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout for the silent voter's response to the member that is asked about it.
const TIMEOUT: Duration = Duration::from_millis(300);

/// Publishes the silent voters that no other voter hears either. Runs until the lease thread ends.
pub(super) async fn run(context: &NodeContext, unheard: &watch::Sender<BTreeSet<NodeId>>) {
    let mut lease = context.lease.status();
    loop {
        let silent: BTreeSet<NodeId> = lease.borrow_and_update().silent.keys().copied().collect();
        let voters = super::membership(context).nodes();
        let others: Vec<NodeId> =
            voters.difference(&silent).copied().filter(|node| *node != context.me).collect();
        let mut found = BTreeSet::new();
        for &node in &silent {
            let is_heard = !hearing(context, &others, node).await.is_empty();
            if !is_heard || Bug::HoldWhileOthersHear.is_planted() {
                found.insert(node);
            }
        }
        unheard.send_replace(found);

        // What the others hear can change without a change of this node's lease status.
        let poll_at = if silent.is_empty() { None } else { Some(clock::now() + POLL_INTERVAL) };
        tokio::select! {
            changed = lease.changed() => if changed.is_err() { return },
            () = clock::until(poll_at) => {}
        }
    }
}

/// Returns those of `asked` that hear `node`, in the same order.
pub(crate) async fn hearing(context: &NodeContext, asked: &[NodeId], node: NodeId) -> Vec<NodeId> {
    let responses = join_all(asked.iter().map(|other| ask(context, *other, node))).await;
    let pairs = asked.iter().zip(responses);
    pairs.filter(|(_, hears)| *hears == Some(true)).map(|(other, _)| *other).collect()
}

/// Asks a member whether it hears `node`. Returns `None` if it does not respond, or is too old for the request.
pub async fn ask(context: &NodeContext, member: NodeId, node: NodeId) -> Option<bool> {
    context.request(member, &Hears { node }, 2 * TIMEOUT).await.ok()
}

/// Handles a [`Hears`].
pub async fn hears(context: &NodeContext, request: &Hears) -> bool {
    let votes = tokio::time::timeout(TIMEOUT, context.store.can_ask_for_vote(request.node));
    let (status, votes) = tokio::join!(context.request(request.node, &Status, TIMEOUT), votes);
    votes == Ok(true)
        && status.is_ok_and(|status| status.store_failure.is_none())
        && context.store.failure().is_none()
}
