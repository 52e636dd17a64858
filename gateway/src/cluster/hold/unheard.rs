//! Finds out whether a voter that is silent towards the active node is down, or only cut off from it.
//!
//! If the others still hear it, they can take over when the active node fails, and a hold would only delay them.

use crate::clock;
use crate::context::NodeContext;
use crate::peer::request::{Hears, Status};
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
            let request = Hears { node };
            let requests =
                others.iter().map(|other| context.request(*other, &request, 2 * TIMEOUT));
            let is_heard = join_all(requests).await.into_iter().any(|heard| heard.unwrap_or(false));
            found.extend((!is_heard || Bug::HoldWhileOthersHear.is_planted()).then_some(node));
        }
        unheard.send_replace(found);
        tokio::select! {
            changed = lease.changed() => if changed.is_err() { return },
            () = clock::until((!silent.is_empty()).then(|| clock::now() + POLL_INTERVAL)) => {}
        }
    }
}

/// Handles a [`Hears`].
pub(crate) async fn hears(context: &NodeContext, request: &Hears) -> bool {
    let status = context.request(request.node, &Status, TIMEOUT).await;
    status.is_ok_and(|status| status.store_failure.is_none()) && context.store.failure().is_none()
}
