//! Backfill: a new leader reads the events that it lacks from another member.
//!
//! A node has no events from before its latest start or its latest snapshot from the leader. It can become the leader
//! seconds after either, while a webhook's cursor is still older.

use crate::subscribers::events::{of_batch, wait_for_final_counters};
use api::types::event::{EventId, SubscriberEvent};
use context::NodeContext;
use context::peer::{RequestError, request};
use futures::FutureExt as _;
use model::{NodeId, Revision};
use raft_store::Store;
use std::time::Duration;
use tracing::info;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// A response ends with the log entry that brings it to this many events.
const PAGE_EVENTS: usize = 500;

/// Returns the events after `after`, up to and including those of `until`; `None` if no other member has them all.
pub(super) async fn fetch(
    context: &NodeContext,
    after: EventId,
    until: Revision,
) -> Option<Vec<SubscriberEvent>> {
    let mut members: Vec<NodeId> = context.store.state().nodes().map(|node| node.id).collect();
    members.retain(|node| *node != context.me);
    // The former leader may be dead, and its timeout would delay the deliveries.
    members.sort_by_key(|node| !context.lease.paths().is_connected(*node));
    for node in members {
        match fetch_from(context, node, after, until).await {
            Ok(events) => return Some(events),
            Err(error) => {
                info!(%node, %error, "cannot read earlier subscriber events from a member")
            }
        }
    }
    None
}

async fn fetch_from(
    context: &NodeContext,
    node: NodeId,
    mut after: EventId,
    until: Revision,
) -> Result<Vec<SubscriberEvent>, RequestError> {
    let mut events = Vec::new();
    loop {
        let request = request::SubscriberEvents { after: after.to_string(), until };
        let response = context.request(node, &request, REQUEST_TIMEOUT).await?;
        let page: Vec<SubscriberEvent> = serde_json::from_value(response)?;
        let Some(last) = page.last() else { return Ok(events) };
        after = last.id;
        events.extend(page);
    }
}

/// Handles a [`request::SubscriberEvents`]. This node must have applied its last revision.
pub(crate) async fn serve(
    store: &Store,
    request: &request::SubscriberEvents,
) -> Result<Vec<SubscriberEvent>, String> {
    let after: EventId = request.after.parse().map_err(|_| "malformed event ID".to_owned())?;
    let mut feed =
        store.changes(after.last_complete_revision()).map_err(|gone| gone.to_string())?;
    let mut page = Vec::new();
    while page.len() < PAGE_EVENTS {
        // An entry without changes has no batch, so the feed may end before `until`.
        let Some(batch) = feed.next().now_or_never() else { break };
        let batch = batch.map_err(|gone| gone.to_string())?;
        if batch.revision > request.until {
            break;
        }
        wait_for_final_counters(store, &batch).await;
        let events = of_batch(&store.state(), &batch);
        page.extend(events.into_iter().filter(|event| event.id > after));
    }
    Ok(page)
}
