//! The plugin `webhook`: batches of events, delivered like those of the other webhooks.

use super::{Event, Kind, Log};
use crate::audit::Journal;
use crate::cluster::job::{config_version, leader_turn, leads, next_turn};
use crate::outbound::{HttpError, call, trusting_client};
use crate::subscribers::events::{follow, resync};
use crate::subscribers::webhook::{Cursor, Delivery, Failure, PLUGIN_ID, Source, Worker, cursor};
use api::types::config::WebhookPluginConfig;
use api::types::event::{EventId, Resync};
use context::settings::{document, running};
use context::{NodeContext, clock};
use futures::FutureExt as _;
use model::{Collection, Revision, Secret, Tick};
use raft_store::{ChangeFeed, Expect, State, Store};
use serde_json::json;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Events are collected for this time, unless a request is full.
const INTERVAL: Duration = Duration::from_secs(1);
const EVENTS_MAX: usize = 1000;
const LOG_MAX: usize = 100;

fn config(state: &State) -> WebhookPluginConfig {
    running(state).config.plugins.webhook.clone()
}

fn is_posted(event: &Event, config: &WebhookPluginConfig) -> bool {
    match event.kind {
        Kind::SessionUp | Kind::SessionDown => config.notify_on_connection,
        Kind::Ban | Kind::Unban | Kind::Alert => config.notify_on_block,
    }
}

struct Batches<'a> {
    store: &'a Store,
    log: &'a Log,
    feed: ChangeFeed,
    /// The gap before the first event.
    missing: Option<Resync>,
    not_before: Tick,
}

impl Source for Batches<'_> {
    async fn next(&mut self) -> Result<Vec<Delivery>, Resync> {
        if let Some(gap) = self.missing.take() {
            return Err(gap);
        }
        clock::until(Some(self.not_before)).await;

        let before = self.position();
        let mut events = Vec::new();
        while events.len() < EVENTS_MAX {
            // Wait only while no event is collected: a cancellation during the wait would lose collected events.
            let next = if events.is_empty() {
                Some(self.feed.next().await)
            } else {
                self.feed.next().now_or_never()
            };
            let state = self.store.state();
            match next {
                Some(Ok(batch)) => {
                    let config = config(&state);
                    events.extend(
                        Event::all_of(&batch, &state).filter(|event| is_posted(event, &config)),
                    );
                }
                // The feed has a gap. Report it, and continue at the current state.
                Some(Err(_)) if events.is_empty() => {
                    self.feed = follow(self.store, state.applied()).0;
                    return Err(resync(self.position()));
                }
                // Deliver what has been collected. The next call reports a gap.
                Some(Err(_)) | None => break,
            }
        }
        // After a full request, more events may be waiting, so the next request follows at once.
        if events.len() < EVENTS_MAX {
            self.not_before = clock::now() + INTERVAL;
        }

        let at = self.store.now().as_secs();
        let count = events.len().div_ceil(EVENTS_MAX);
        let mut deliveries = Vec::new();
        for (number, events) in (1..).zip(events.chunks(EVENTS_MAX)) {
            // A request may end within a revision, so only the last request advances the position.
            let id = if number == count { self.position() } else { before };
            let body = json!({ "at": at, "events": events, "skipped": 0 }).to_string().into_bytes();
            deliveries.push(Delivery { id, body, event: None });
        }
        Ok(deliveries)
    }

    fn position(&self) -> EventId {
        EventId::all_of(self.feed.position())
    }

    async fn post(&self, delivery: &Delivery) -> Result<(), Failure> {
        let url = config(&self.store.state()).url;
        let attempt = async {
            let request =
                trusting_client(REQUEST_TIMEOUT, "")?.post(url.as_ref().map_or("", Secret::expose));
            call(request.header("Content-Type", "application/json").body(delivery.body.clone()))
                .await
        };
        let outcome = attempt.await.map(drop);
        let line = match &outcome {
            Ok(()) => format!("posted the events up to {}", delivery.id),
            Err(why) => format!("cannot post the events up to {}: {why}", delivery.id),
        };
        self.log.add(self.store.now().as_secs(), std::iter::once(line), LOG_MAX);
        match outcome {
            // A body is read only after a success, and its size must not make the same events repeat for ever.
            Ok(()) | Err(HttpError::TooLarge(_)) => Ok(()),
            Err(HttpError::Status(status)) => Err(Failure::of_status(status)),
            Err(other) => Err(Failure::Unavailable(other.to_string())),
        }
    }
}

/// Returns the worker that continues at the stored cursor, or else at the latest commit, which has enabled the plugin.
fn worker<'a>(context: &'a NodeContext, log: &'a Log, state: &State) -> Worker<Batches<'a>> {
    let stored = cursor(state, PLUGIN_ID).filter(|cursor| cursor.at.revision <= state.applied());
    let wanted = match &stored {
        Some(cursor) => cursor.at.revision,
        None => Revision(config_version(state)),
    };
    let (feed, at) = follow(&context.store, wanted);
    // If the feed no longer reaches back to the cursor, the events in between are lost.
    let has_gap = stored.is_some() && at > wanted;
    let missing = if has_gap { Some(resync(EventId::all_of(at))) } else { None };
    let source = Batches { store: &context.store, log, feed, missing, not_before: clock::now() };
    let cursor = stored.unwrap_or(Cursor { at: EventId::all_of(at), failing: None });
    Worker::new(context, source, PLUGIN_ID.to_owned(), cursor)
}

/// Posts while this node is the leader and the plugin is enabled, until the store stops.
pub(super) async fn run(context: &NodeContext, log: &Log) {
    let has_work = |state: &State| config(state).enabled || cursor(state, PLUGIN_ID).is_some();
    while leader_turn(context, &has_work).await.is_some() {
        // Catch up with the cursor that the previous leader wrote.
        if context.store.read_index().await.is_err() {
            continue;
        }
        if !config(&context.store.state()).enabled {
            // Delete the cursor, so that enabling the plugin again does not post what happened meanwhile. A failure is
            // retried at the next turn.
            let forget = document::delete(Collection::WebhookCursor, PLUGIN_ID, Expect::Any);
            let _ = Journal::new(context).write(vec![forget]).await;
            continue;
        }

        let until_it_ends = async {
            while let Some(state) = next_turn(context, &|_| true).await {
                if !leads(context) || !config(&state).enabled {
                    break;
                }
            }
        };
        let worker = worker(context, log, &context.store.state());
        tokio::select! {
            () = worker.run() => {}
            () = until_it_ends => {}
        }
    }
}
