//! Webhook delivery: one task per webhook, on the leader only.

use super::post::{Poster, SubscriberEvents};
use super::store::{Cursor, StoredDeadLetter, Webhooks, hooks, truncate};
use crate::audit::new_client;
use api::ApiError;
use api::types::event::{EventId, Resync, SubscriberEvent};
use api::types::webhook::WebhookFailing;
use context::settings::settings;
use context::{NodeContext, clock};
use model::Tick;
use reqwest::StatusCode;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinSet;
use tracing::{error, info, warn};

/// The leader posts only if a quorum confirmed it within this time, since there may be a new leader.
const QUORUM_FRESH: Duration = Duration::from_secs(2);
/// Interval at which the leader checks for added and deleted webhooks.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between cursor writes of a busy webhook.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// Delay before a failed cursor write is retried.
const SAVE_RETRY_DELAY: Duration = Duration::from_millis(500);

/// Delay after the first failed delivery; doubles with each further failure.
const RETRY_FIRST: Duration = Duration::from_secs(1);
/// Maximum delay between attempts.
const RETRY_MAX: Duration = Duration::from_secs(60);

/// Returns the delay after `failed` attempts.
fn backoff(failed: u32) -> Duration {
    let factor = 1_u32.checked_shl(failed.saturating_sub(1)).unwrap_or(u32::MAX);
    RETRY_FIRST.saturating_mul(factor).min(RETRY_MAX)
}

/// Delivers webhooks while this node is the leader. Runs on every node.
pub async fn run(context: NodeContext) {
    let poster = match Poster::new() {
        Ok(poster) => poster,
        Err(cause) => {
            error!(event = "TANDEM-WEBHOOK-DISABLED", %cause, "this node cannot deliver webhooks");
            return;
        }
    };
    let mut raft = context.store.status();
    while raft.wait_for(|r| r.leads_within(QUORUM_FRESH)).await.is_ok() {
        tokio::select! {
            _ = raft.wait_for(|r| !r.leads_within(QUORUM_FRESH)) => {}
            () = lead(&context, &poster) => {}
        }
    }
}

/// Runs a worker for each webhook. Dropping the future aborts them; the next leader repeats deliveries in flight.
async fn lead(context: &NodeContext, poster: &Poster) {
    // Catch up with the cursors that the previous leader wrote.
    while context.store.read_index().await.is_err() {
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
    }
    let mut tasks = JoinSet::new();
    let mut workers = BTreeMap::new();
    loop {
        let wanted = hooks(&context.store.state());
        workers.retain(|id, task: &mut tokio::task::AbortHandle| {
            let stays = wanted.contains_key(id) && !task.is_finished();
            if !stays {
                task.abort();
            }
            stays
        });

        for (id, (hook, cursor)) in wanted {
            workers.entry(id.clone()).or_insert_with(|| {
                let context = context.clone();
                let poster = poster.clone();
                tasks.spawn(async move {
                    let source =
                        SubscriberEvents::new(&context, poster, (id.clone(), hook), cursor.at)
                            .await;
                    Worker::new(&context, source, id, cursor).run().await;
                })
            });
        }
        while tasks.try_join_next().is_some() {}
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
    }
}

/// One request to a receiver.
pub(crate) struct Delivery {
    /// The position after it.
    pub(crate) id: EventId,
    /// JSON.
    pub(crate) body: Vec<u8>,
    /// The event that a dead letter keeps.
    pub(crate) event: Option<SubscriberEvent>,
}

/// Why an attempt has failed, with a message for the operator.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Failure {
    /// The receiver works, but does not take this event.
    #[error("{0}")]
    Refused(String),
    /// The receiver takes no events at present.
    #[error("{0}")]
    Unavailable(String),
}

impl Failure {
    /// Classifies a response that is no success.
    pub(crate) fn of_status(status: StatusCode) -> Self {
        let why = format!("returned {status}");
        // Only these statuses are about the request's content. The other 4xx, such as those for a wrong token, a missing
        // route during an update or a rate limit, would hit every event alike, so giving up would lose them all.
        match status {
            StatusCode::BAD_REQUEST
            | StatusCode::CONFLICT
            | StatusCode::PAYLOAD_TOO_LARGE
            | StatusCode::UNPROCESSABLE_ENTITY => Self::Refused(why),
            _ => Self::Unavailable(why),
        }
    }
}

/// What one webhook posts, and how.
pub(crate) trait Source: Send + Sync {
    /// Waits for the next deliveries, or for a gap in the events. Cancel safe.
    fn next(&mut self) -> impl Future<Output = Result<Vec<Delivery>, Resync>> + Send;

    /// Returns the position up to which [`Source::next`] has returned everything.
    fn position(&self) -> EventId;

    /// Makes one attempt.
    fn post(&self, delivery: &Delivery) -> impl Future<Output = Result<(), Failure>> + Send;
}

/// Delivers the events of one webhook.
pub(crate) struct Worker<S> {
    webhooks: Webhooks,
    source: S,
    id: String,
    /// The cursor as stored in the Raft log.
    saved: Cursor,
    /// All events up to here are delivered or dead-lettered.
    at: EventId,
    last_save: Tick,
}

/// The webhook was deleted, or another leader took over.
struct Stopped;

impl<S: Source> Worker<S> {
    /// `source` must start at the cursor.
    pub(crate) fn new(context: &NodeContext, source: S, id: String, saved: Cursor) -> Self {
        let webhooks = Webhooks::new(context.clone());
        let at = saved.at;
        Self { webhooks, source, id, saved, at, last_save: clock::now() }
    }

    pub(crate) async fn run(mut self) {
        let Err(Stopped) = self.serve().await;
    }

    async fn serve(&mut self) -> Result<!, Stopped> {
        let store = self.webhooks.context.store.clone();
        loop {
            match tokio::time::timeout(SAVE_INTERVAL, self.source.next()).await {
                Ok(Ok(deliveries)) => {
                    for delivery in deliveries {
                        self.deliver(delivery).await?;
                    }
                }
                Ok(Err(resync)) => self.record_gap(resync.from).await?,
                Err(_quiet) => {}
            }
            // Keep the cursor ahead of the snapshot: a restarted node has no older events and may become the leader.
            let snapshot = store.status().borrow().snapshot;
            if snapshot.is_some_and(|snapshot| self.at.revision.0 < snapshot) {
                self.at = self.source.position();
            }
            if clock::now() >= self.last_save + SAVE_INTERVAL {
                self.save(self.saved.failing.clone(), None).await?;
            }
        }
    }

    fn refusals_max(&self) -> u32 {
        settings(&self.webhooks.context.store.state()).webhooks.attempts
    }

    /// Posts one delivery until it is accepted, or has been refused so often that it becomes a dead letter.
    async fn deliver(&mut self, delivery: Delivery) -> Result<(), Stopped> {
        let mut failed = 0_u32;
        let mut refusals = 0;
        loop {
            let Err(failure) = self.source.post(&delivery).await else { break };
            let why = truncate(&failure.to_string());
            failed = failed.saturating_add(1);
            let is_refused = matches!(failure, Failure::Refused(_));
            if is_refused {
                refusals += 1;
            }
            if is_refused && refusals >= self.refusals_max() {
                warn!(
                    event = "TANDEM-WEBHOOK-DEAD-LETTER", webhook = self.id, delivery = %delivery.id, attempts = failed, why,
                    "webhook delivery abandoned"
                );
                let letter = StoredDeadLetter {
                    webhook: self.id.clone(),
                    attempts: failed,
                    error: why.clone(),
                    event: delivery.event,
                };
                self.at = delivery.id;
                let failing = self.saved.failing.clone();
                return self.save(failing, Some(letter)).await;
            }
            // Only the first failure is logged and stored, until a delivery succeeds.
            if self.saved.failing.is_none() {
                warn!(
                    event = "TANDEM-WEBHOOK-FAILING",
                    webhook = self.id,
                    why,
                    "webhook delivery is failing"
                );
                let since = self.webhooks.context.store.now().as_secs();
                self.save(Some(WebhookFailing { since, error: why }), None).await?;
            }
            clock::until(Some(clock::now() + backoff(failed))).await;
        }

        self.at = delivery.id;
        if self.saved.failing.is_some() {
            info!(
                event = "TANDEM-WEBHOOK-RECOVERED",
                webhook = self.id,
                "webhook delivery recovered"
            );
            return self.save(None, None).await;
        }
        if clock::now() >= self.last_save + SAVE_INTERVAL {
            return self.save(None, None).await;
        }
        Ok(())
    }

    /// Records a dead letter for the events up to `from`, which have been compacted away.
    async fn record_gap(&mut self, from: EventId) -> Result<(), Stopped> {
        warn!(
            event = "TANDEM-WEBHOOK-GAP", webhook = self.id, after = %self.at, %from,
            "webhook fell too far behind; events were lost"
        );
        let letter = StoredDeadLetter {
            webhook: self.id.clone(),
            attempts: 0,
            error: format!("events after {} up to {from} were no longer kept", self.at),
            event: None,
        };
        self.at = from;
        self.save(self.saved.failing.clone(), Some(letter)).await
    }

    /// Writes the cursor and the dead letter, retrying until they are committed. Retries reuse the client ID, so the
    /// dead letter is written exactly once.
    async fn save(
        &mut self,
        failing: Option<WebhookFailing>,
        letter: Option<StoredDeadLetter>,
    ) -> Result<(), Stopped> {
        let cursor = Cursor { at: self.at, failing };
        if cursor == self.saved && letter.is_none() {
            return Ok(());
        }
        let mut client = new_client();
        loop {
            match self.webhooks.save(&self.id, &cursor, letter.as_ref(), client).await {
                Ok(()) => break,
                Err(ApiError::NotFound { .. }) => return Err(Stopped),
                Err(cause) => {
                    // A rejection is cached under the client ID, so use a new one. After an unknown outcome, keep it.
                    if matches!(cause, ApiError::Conflict { .. } | ApiError::Invalid { .. }) {
                        client = new_client();
                    }
                    info!(webhook = self.id, %cause, "failed to write the webhook cursor; retrying");
                    clock::until(Some(clock::now() + SAVE_RETRY_DELAY)).await;
                }
            }
        }
        self.saved = cursor;
        self.last_save = clock::now();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_its_maximum() {
        let delays: Vec<u64> = (1..10).map(|n| backoff(n).as_secs()).collect();
        assert_eq!(delays, [1, 2, 4, 8, 16, 32, 60, 60, 60]);
        assert_eq!(backoff(40), RETRY_MAX, "no overflow");
    }

    #[test]
    fn only_a_status_about_the_content_refuses_an_event() {
        let is_refusal = |code: &u16| {
            let status = StatusCode::from_u16(*code).unwrap();
            matches!(Failure::of_status(status), Failure::Refused(_))
        };
        assert_eq!(Vec::from_iter((300..600).filter(is_refusal)), [400, 409, 413, 422]);
    }
}
