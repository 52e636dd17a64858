//! Subscriber events, derived from the Raft log so that they are identical on every node.

use crate::errors::propose_error;
use api::ApiError;
use api::types::event::{
    EventData, EventFilter, EventId, EventKind, Resync, StreamItem, SubscriberEvent,
};
use api::types::timestamp;
use context::clock;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use model::{Revision, Session, Tick};
use raft_store::{AccountingKey, Change, ChangeBatch, ChangeFeed, RaftStatus, State, Store};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Stream of events; ends when the node stops.
pub type EventStream = BoxStream<'static, StreamItem>;

/// Idle time after which the client is sent its current position.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// Maximum time that a session-down event waits for the final counters, which the active node reports shortly
/// afterwards.
const FINAL_COUNTERS_WAIT_MS: u64 = 1_000;

/// Returns the events of one Raft log entry. Their number and order depend only on the entry.
pub(crate) fn of_batch(state: &State, batch: &ChangeBatch) -> Vec<SubscriberEvent> {
    let changes: Vec<_> = batch.changes.iter().filter_map(of_change).collect();
    let count = changes.len();
    let event =
        |(index, (event, session, reason)): (usize, (EventKind, &Session, _))| SubscriberEvent {
            event,
            timestamp: timestamp(batch.at),
            id: EventId::after(batch.revision, index, count),
            data: data(state, batch, session, reason),
        };
    changes.into_iter().enumerate().map(event).collect()
}

fn of_change(change: &Change) -> Option<(EventKind, &Session, Option<&'static str>)> {
    match change {
        Change::SessionUp(session) => Some((EventKind::SessionUp, session, None)),
        Change::SessionChanged(session) => Some((EventKind::SessionChanged, session, None)),
        Change::SessionDown { session, reason } => {
            Some((EventKind::SessionDown, session, Some(reason.label())))
        }
        Change::GroupChanged(_)
        | Change::OwnerChanged { .. }
        | Change::PoolChanged(_)
        | Change::NodeChanged(_)
        | Change::BanChanged(_)
        | Change::SubscriberChanged(_)
        | Change::ApiUserChanged(_)
        | Change::ClusterChanged
        | Change::DocumentPut { .. }
        | Change::DocumentDeleted { .. } => None,
    }
}

fn data(
    state: &State,
    batch: &ChangeBatch,
    session: &Session,
    reason: Option<&'static str>,
) -> EventData {
    let usage = reason.and_then(|_| state.usage_at_end(batch.at, session.id));
    let duration_ms = batch.at.0.saturating_sub(session.started_at.0);
    EventData {
        bytes_in: usage.map(|usage| usage.octets_up),
        bytes_out: usage.map(|usage| usage.octets_down),
        seconds: reason.map(|_| duration_ms / 1000),
        id: session.id,
        session_type: (&session.kind).into(),
        username: session.username.clone(),
        ip_address: session.address,
        interface: session.line_name(),
        group: state.group_name(session.group),
        rate_down: session.effective.rate.down_bps,
        rate_up: session.effective.rate.up_bps,
        reason: reason.map(str::to_owned),
        mac_address: Some(session.attachment.mac.to_string()),
        circuit_id: Some(session.agent_ids().circuit_id).filter(|id| !id.is_empty()),
        assigned: crate::subscribers::assignments::Resource::all_of(session)
            .iter()
            .map(ToString::to_string)
            .collect(),
        plan: session.effective.plan.clone(),
        restricted: session.effective.restriction.map(|why| why.label().to_owned()),
    }
}

/// Reads events from a position onwards and reports gaps.
pub(crate) struct Reader {
    store: Store,
    feed: ChangeFeed,
    /// A batch taken from the feed but not yet returned.
    held: Option<Arc<ChangeBatch>>,
    /// The last event that the consumer has seen.
    seen: EventId,
}

impl Reader {
    /// Starts after `seen`. If that position is not retained, starts at the oldest one that is and reports the gap.
    pub(crate) fn new(store: &Store, seen: EventId) -> (Self, Option<Resync>) {
        let (feed, at) = follow(store, seen.last_complete_revision());
        let mut reader = Self { store: store.clone(), feed, held: None, seen };
        if at > seen.last_complete_revision() {
            let missing = resync(EventId::all_of(at));
            reader.seen = missing.from;
            return (reader, Some(missing));
        }
        (reader, None)
    }

    /// Starts at the current revision; the state reflects all earlier events.
    fn now(store: &Store) -> Self {
        let (feed, at) = follow(store, store.state().applied());
        Self { store: store.clone(), feed, held: None, seen: EventId::all_of(at) }
    }

    /// Returns the position up to which [`Reader::next`] has returned all events.
    pub(crate) fn position(&self) -> EventId {
        let read = match &self.held {
            Some(held) => Revision(held.revision.0.saturating_sub(1)),
            None => self.feed.position(),
        };
        self.seen.max(EventId::all_of(read))
    }

    /// Returns the unseen events of the next entry that has any, or the gap. Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<Vec<SubscriberEvent>, Resync> {
        loop {
            let batch = match &self.held {
                Some(held) => Arc::clone(held),
                None => match self.feed.next().await {
                    Ok(batch) => batch,
                    // Skip to the present: from the oldest retained entry, a reader this slow would soon fall behind
                    // again.
                    Err(_gone) => {
                        *self = Self::now(&self.store);
                        return Err(resync(self.seen));
                    }
                },
            };
            // The batch must not be lost if this future is cancelled during the wait.
            self.held = Some(Arc::clone(&batch));
            wait_for_final_counters(&self.store, &batch).await;
            self.held = None;
            let mut events = of_batch(&self.store.state(), &batch);
            events.retain(|event| event.id > self.seen);
            if !events.is_empty() {
                return Ok(events);
            }
        }
    }
}

/// Whether a change ends a session that has an accounting record without final counters.
fn lacks_counters(state: &State, batch: &ChangeBatch, change: &Change) -> bool {
    let Change::SessionDown { session, .. } = change else { return false };
    state.has_accounting(&AccountingKey::end(batch.at, session.id))
        && state.usage_at_end(batch.at, session.id).is_none()
}

/// Waits up to [`FINAL_COUNTERS_WAIT_MS`] for the final counters of the sessions that ended in `batch`.
pub(crate) async fn wait_for_final_counters(store: &Store, batch: &ChangeBatch) {
    let mut applied = store.applied();
    loop {
        applied.borrow_and_update();
        let state = store.state();
        let passed_ms = store.now().0.saturating_sub(batch.at.0);
        let left = Duration::from_millis(FINAL_COUNTERS_WAIT_MS.saturating_sub(passed_ms));
        if left.is_zero()
            || !batch.changes.iter().any(|change| lacks_counters(&state, batch, change))
        {
            return;
        }
        tokio::select! {
            changed = applied.changed() => if changed.is_err() { return },
            () = clock::until(Some(clock::now() + left)) => {}
        }
    }
}

/// Returns the change feed after `at`, or after the oldest retained revision if that is later.
pub(crate) fn follow(store: &Store, mut at: Revision) -> (ChangeFeed, Revision) {
    loop {
        match store.changes(at) {
            Ok(feed) => return (feed, at),
            Err(gone) => at = gone.oldest,
        }
    }
}

/// Returns the notice that the events up to `from` are gone.
pub(crate) fn resync(from: EventId) -> Resync {
    let message = format!("events up to {from} are no longer kept; list the sessions again");
    Resync { from, message }
}

/// State of one client's event stream.
struct Subscription {
    reader: Reader,
    filter: EventFilter,
    ready: VecDeque<StreamItem>,
    /// Time of the last item sent to the client.
    last_sent: Tick,
    raft: watch::Receiver<RaftStatus>,
}

/// Returns the stream of events after `after`, or from now on.
///
/// # Errors
/// [`ApiError::BadRequest`] if `after` is in the future. [`ApiError::NoLeader`] or [`ApiError::Timeout`] if this node
/// is partitioned or lagging; the client should try another node.
pub async fn stream(
    store: &Store,
    after: Option<EventId>,
    filter: EventFilter,
) -> Result<EventStream, ApiError> {
    let at = store.read_index().await.map_err(|e| propose_error(&e))?;
    if let Some(id) = after
        && id.revision > at
    {
        let message = format!("the cluster has not reached revision {} yet", id.revision);
        return Err(ApiError::BadRequest { message });
    }
    let (reader, missing) = match after.map(|seen| Reader::new(store, seen)) {
        Some((reader, None)) => (reader, false),
        // The client must list the sessions again, so it needs no events older than the state.
        Some((_, Some(_))) => (Reader::now(store), true),
        None => (Reader::now(store), false),
    };
    // Send a position first, so that the client can resume even if this node fails before the first event.
    let from = reader.seen;
    let first = if missing { StreamItem::Resync(resync(from)) } else { StreamItem::Position(from) };
    let follow = Subscription {
        reader,
        filter,
        ready: VecDeque::from([first]),
        last_sent: clock::now(),
        raft: store.status(),
    };
    let items = futures::stream::unfold(follow, async |mut follow| {
        let item = follow.next().await?;
        Some((item, follow))
    });
    Ok(items.boxed())
}

impl Subscription {
    /// Returns the next item; `None` if the store has stopped or this node is partitioned.
    async fn next(&mut self) -> Option<StreamItem> {
        loop {
            if let Some(item) = self.ready.pop_front() {
                self.last_sent = clock::now();
                return Some(item);
            }
            let next = tokio::select! {
                next = self.reader.next() => Some(next),
                // Also fires while the filter drops all events.
                () = clock::until(Some(self.last_sent + KEEPALIVE_INTERVAL)) => None,
                // This completes only when the store stops.
                _ = self.raft.wait_for(|_| false) => return None,
            };
            match next {
                Some(Ok(events)) => {
                    let wanted = events.into_iter().filter(|event| self.filter.matches(event));
                    self.ready.extend(wanted.map(|event| StreamItem::Event(Box::new(event))));
                }
                Some(Err(resync)) => self.ready.push_back(StreamItem::Resync(resync)),
                None => {
                    // End the stream on a partitioned node, where it would merely look idle.
                    self.reader.store.read_index().await.ok()?;
                    self.ready.push_back(StreamItem::Position(self.reader.position()));
                }
            }
        }
    }
}
