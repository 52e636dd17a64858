//! Changes of sessions as events, the same on every node.

use crate::errors::propose_error;
use crate::view::{group_name, interface};
use api::ApiError;
use api::types::event::{
    EventData, EventFilter, EventId, EventKind, Resync, StreamItem, SubscriberEvent,
};
use api::types::timestamp;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use gateway::clock;
use model::{Revision, Session, Tick};
use raft_store::{AccountingKey, Change, ChangeBatch, ChangeFeed, RaftStatus, State, Store};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Events without end; ends when the node stops.
pub type EventStream = BoxStream<'static, StreamItem>;

/// After this long without a word, the reader is told how far it is.
const QUIET: Duration = Duration::from_secs(15);

/// How long the end of a session waits for what the session had carried, which the node that forwarded for it tells a moment later.
const COUNTED_WITHIN_MS: u64 = 1_000;

/// The events of one entry, in order. Their number and order depend on the entry alone.
pub(crate) fn of_batch(state: &State, batch: &ChangeBatch) -> Vec<SubscriberEvent> {
    let told: Vec<_> = batch.changes.iter().filter_map(of_change).collect();
    let count = told.len();
    let event =
        |(index, (event, session, reason)): (usize, (EventKind, &Session, _))| SubscriberEvent {
            event,
            timestamp: timestamp(batch.at),
            id: EventId::after(batch.revision, index, count),
            data: data(state, batch, session, reason),
        };
    told.into_iter().enumerate().map(event).collect()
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
    let lasted_ms = batch.at.0.saturating_sub(session.started_at.0);
    EventData {
        bytes_in: usage.map(|usage| usage.octets_up),
        bytes_out: usage.map(|usage| usage.octets_down),
        seconds: reason.map(|_| lasted_ms / 1000),
        id: session.id,
        session_type: session.kind.service().into(),
        username: session.username.clone(),
        ip_address: session.address,
        interface: interface(session.attachment.line()),
        group: group_name(state, session),
        rate_down: session.rate.down_bps,
        rate_up: session.rate.up_bps,
        reason: reason.map(str::to_owned),
    }
}

/// Reads events from a place on, and says when some are missing.
pub(crate) struct Reader {
    store: Store,
    feed: ChangeFeed,
    /// Taken from the feed, and not returned yet.
    held: Option<Arc<ChangeBatch>>,
    /// Events up to here were seen.
    seen: EventId,
}

impl Reader {
    /// Begins after `seen`, or at the first place after it that is still kept, and tells which.
    pub fn new(store: &Store, seen: EventId) -> (Self, Option<Resync>) {
        let (feed, at) = follow(store, seen.whole());
        let missing = (at > seen.whole()).then(|| resync(EventId::all_of(at)));
        let seen = missing.as_ref().map_or(seen, |resync| resync.from);
        (Self { store: store.clone(), feed, held: None, seen }, missing)
    }

    /// Begins now: the state has everything that happened before.
    fn now(store: &Store) -> Self {
        let (feed, at) = follow(store, store.state().applied());
        Self { store: store.clone(), feed, held: None, seen: EventId::all_of(at) }
    }

    /// Everything up to here was returned by [`Reader::next`].
    pub fn position(&self) -> EventId {
        let before = |held: &Arc<ChangeBatch>| Revision(held.revision.0.saturating_sub(1));
        let read = self.held.as_ref().map_or_else(|| self.feed.position(), before);
        self.seen.max(EventId::all_of(read))
    }

    /// The events of the next entry that has any the reader has not seen, or what is missing. Dropping the future loses
    /// nothing.
    pub async fn next(&mut self) -> Result<Vec<SubscriberEvent>, Resync> {
        loop {
            let batch = match &self.held {
                Some(held) => Arc::clone(held),
                None => match self.feed.next().await {
                    Ok(batch) => batch,
                    // Going on with the oldest that is kept, a reader this slow would soon be here again.
                    Err(_gone) => {
                        *self = Self::now(&self.store);
                        return Err(resync(self.seen));
                    }
                },
            };
            self.held = Some(Arc::clone(&batch));
            counted(&self.store, &batch).await;
            self.held = None;
            let mut events = of_batch(&self.store.state(), &batch);
            events.retain(|event| event.id > self.seen);
            if !events.is_empty() {
                return Ok(events);
            }
        }
    }
}

/// Waits until it is known what the sessions that ended in an entry had carried, for as long as that usually takes.
async fn counted(store: &Store, batch: &ChangeBatch) {
    let is_open = |state: &State, change: &Change| {
        let Change::SessionDown { session, .. } = change else { return false };
        state.has_accounting(&AccountingKey::end(batch.at, session.id))
            && state.usage_at_end(batch.at, session.id).is_none()
    };
    let mut applied = store.applied();
    loop {
        applied.borrow_and_update();
        let state = store.state();
        let passed_ms = store.now().0.saturating_sub(batch.at.0);
        let left = Duration::from_millis(COUNTED_WITHIN_MS.saturating_sub(passed_ms));
        if left.is_zero() || !batch.changes.iter().any(|change| is_open(&state, change)) {
            return;
        }
        tokio::select! {
            changed = applied.changed() => if changed.is_err() { return },
            () = clock::until(Some(clock::now() + left)) => {}
        }
    }
}

/// The changes after `at`, or after the first later place from which they are kept.
fn follow(store: &Store, mut at: Revision) -> (ChangeFeed, Revision) {
    loop {
        match store.changes(at) {
            Ok(feed) => return (feed, at),
            Err(gone) => at = gone.oldest,
        }
    }
}

fn resync(from: EventId) -> Resync {
    let message = format!("events up to {from} are no longer kept; list the sessions anew");
    Resync { from, message }
}

/// The stream of one client.
struct Follow {
    reader: Reader,
    filter: EventFilter,
    ready: VecDeque<StreamItem>,
    /// When the client was told something last.
    told: Tick,
    raft: watch::Receiver<RaftStatus>,
}

/// Events from `after` on, or from now on.
///
/// # Errors
/// [`ApiError::BadRequest`] when the cluster has not come to `after` yet; [`ApiError::NoLeader`] and
/// [`ApiError::Timeout`] when this node is cut off or far behind: another one can tell.
pub async fn stream(
    store: &Store,
    after: Option<EventId>,
    filter: EventFilter,
) -> Result<EventStream, ApiError> {
    let at = store.read_index().await.map_err(|e| propose_error(&e))?;
    if let Some(id) = after.filter(|id| id.revision > at) {
        let message = format!("the cluster has not come to revision {} yet", id.revision);
        return Err(ApiError::BadRequest { message });
    }
    let (reader, missing) = match after.map(|seen| Reader::new(store, seen)) {
        Some((reader, None)) => (reader, false),
        // The client lists the sessions anew, so it needs nothing older than the state.
        Some((_, Some(_))) => (Reader::now(store), true),
        None => (Reader::now(store), false),
    };
    // The client has a place to go on from, even if nothing happens before its node dies.
    let from = reader.seen;
    let first = if missing { StreamItem::Resync(resync(from)) } else { StreamItem::Position(from) };
    let (ready, told, raft) = (VecDeque::from([first]), clock::now(), store.status());
    let follow = Follow { reader, filter, ready, told, raft };
    let items = futures::stream::unfold(follow, async |mut follow| {
        let item = follow.next().await?;
        Some((item, follow))
    });
    Ok(items.boxed())
}

impl Follow {
    /// The next item; `None` when the store has stopped, or this node is cut off from the others.
    async fn next(&mut self) -> Option<StreamItem> {
        loop {
            if let Some(item) = self.ready.pop_front() {
                self.told = clock::now();
                return Some(item);
            }
            let next = tokio::select! {
                next = self.reader.next() => Some(next),
                // Also while much happens that this client does not want.
                () = clock::until(Some(self.told + QUIET)) => None,
                _ = self.raft.wait_for(|_| false) => return None,
            };
            match next {
                Some(Ok(events)) => {
                    let wanted = events.into_iter().filter(|event| self.filter.fits(event));
                    self.ready.extend(wanted.map(|event| StreamItem::Event(Box::new(event))));
                }
                Some(Err(resync)) => self.ready.push_back(StreamItem::Resync(resync)),
                None => {
                    // Of a node that is cut off, the client would believe that nothing happens.
                    self.reader.store.read_index().await.ok()?;
                    self.ready.push_back(StreamItem::Position(self.reader.position()));
                }
            }
        }
    }
}
