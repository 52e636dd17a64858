//! Event consumers that run during faults: stream readers that each start at a different node, and a webhook receiver.
//! At the end, each node's stream is replayed for comparison.

use super::event_log::{EventLog, Sessions, after, agree, compare, judge, listed, position_of};
use crate::lab::cluster::{ADMIN, client_of, eventually, mgmt_urls};
use crate::scenario::Lab;
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use api::ReadLevel;
use api::types::event::{EventId, EventKind, EventQuery, StreamItem, SubscriberEvent};
use api::types::webhook::{DeadLetterQuery, WebhookRequest};
use api::types::{LoginRequest, RateRequest, SubscriberQuery};
use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use client::{Client, ClientConfig, TlsTrust};
use hmac::{Hmac, KeyInit as _, Mac as _};
use model::{Secret, SessionId};
use sha2::Sha256;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::JoinSet;

/// Address of the webhook receiver, on the management network.
const RECEIVER: &str = "10.255.0.254:0";
const SECRET: &str = "known to lab and cluster";
/// Request timeout.
const REQUEST_MAX: Duration = Duration::from_secs(5);
/// Timeout for the final event; a failed webhook backs off for up to a minute.
const LAST_MAX: Duration = Duration::from_secs(70);
/// A rate that nothing else in a run sets, in bits per second.
const MARK: u64 = 999_000_000;

/// State of one listener, updated by its task.
struct Listener {
    log: EventLog,
    /// The error that stopped it, or the first invalid delivery.
    wrong: Option<String>,
    /// Duplicate deliveries.
    repeated: usize,
}

type Shared = Arc<Mutex<Listener>>;

fn lock(state: &Shared) -> MutexGuard<'_, Listener> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Listener {
    fn open(name: String, from: EventId) -> Shared {
        Arc::new(Mutex::new(Self { log: EventLog::new(name, from), wrong: None, repeated: 0 }))
    }

    /// Verifies and records a webhook delivery.
    fn receive(&mut self, headers: &HeaderMap, body: &[u8]) -> Result<()> {
        let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let signature = header("x-tandem-signature").and_then(|text| text.strip_prefix("sha256="));
        let signature = hex::decode(signature.context("delivery has no signature")?)?;
        let mac = Hmac::<Sha256>::new_from_slice(SECRET.as_bytes()).map_err(|e| anyhow!("{e}"))?;
        ensure!(mac.chain_update(body).verify_slice(&signature).is_ok(), "invalid signature");
        let event: SubscriberEvent = serde_json::from_slice(body)?;
        let delivery = header("x-tandem-delivery").and_then(|text| text.split_once(':'));
        let id = delivery.context("delivery has no ID")?.1;
        ensure!(id == event.id.to_string(), "delivery {id} holds {event:?}");
        match self.log.find(event.id) {
            Some(same) => {
                ensure!(agree(same, &event), "{event:?} differs from {same:?}");
                self.repeated += 1;
            }
            None => self.log.record(event),
        }
        Ok(())
    }
}

/// Delivery statistics for the report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Size {
    /// The most events that any listener received.
    pub(super) events: usize,
    /// Duplicate deliveries.
    pub(super) repeated: usize,
    /// Resync notices received, which report events that are no longer retained.
    pub(super) gaps: usize,
}

/// The listeners of a run.
pub(super) struct Listeners {
    token: Secret,
    /// Sessions at the start.
    sessions: Sessions,
    from: EventId,
    states: Vec<Shared>,
    _tasks: JoinSet<()>,
}

impl Listeners {
    /// Starts the listeners.
    ///
    /// # Errors
    /// Fails if the cluster does not respond.
    pub(super) async fn start(lab: &Lab) -> Result<Self> {
        let login = LoginRequest { username: ADMIN.0.into(), password: Secret::new(ADMIN.1) };
        let anonymous = client_of(0, REQUEST_MAX)?;
        let token = eventually("a login", REQUEST_MAX, || async {
            Ok(anonymous.login(&login).await?.data.access_token)
        });
        let token = token.await?;
        let first = client(mgmt_urls(lab.cluster.nodes()), &token)?;
        let read = eventually("the sessions", REQUEST_MAX, || sessions(&first));
        let (sessions, from) = read.await?;
        let mut tasks = JoinSet::new();
        let mut states = Vec::new();
        for node in 0..lab.cluster.nodes() {
            let mut urls = mgmt_urls(lab.cluster.nodes());
            urls.rotate_left(node);
            let state = Listener::open(format!("the reader that began at n{}", node + 1), from);
            tasks.spawn(listen(client(urls, &token)?, from, state.clone()));
            states.push(state);
        }
        let listener = tokio::net::TcpListener::bind(RECEIVER).await?;
        let request = WebhookRequest {
            url: format!("http://{}/", listener.local_addr()?),
            events: EventKind::ALL.to_vec(),
            secret: Some(Secret::new(SECRET)),
        };
        let state = Listener::open(
            "the webhook".to_owned(),
            position_of(&first.webhook_add(&request).await?)?,
        );
        let router = Router::new().route("/", post(receive)).with_state(state.clone());
        tasks.spawn(async move {
            let _ = axum::serve(listener, router).await;
        });
        states.push(state);
        Ok(Self { token, sessions, from, states, _tasks: tasks })
    }

    /// Triggers a final event, waits for its delivery, and compares the listeners with each other, with each node's
    /// replay and with the session list. Requires a healthy cluster.
    ///
    /// # Errors
    /// Fails if an event was lost or wrong.
    pub(super) async fn finish(&self, lab: &Lab) -> Result<()> {
        let any = client(mgmt_urls(lab.cluster.nodes()), &self.token)?;
        let (now, at) = sessions(&any).await?;
        let marked = *now.keys().next().context("no session is left")?;
        let end = mark(&any, marked).await?;
        let mut all = Vec::new();
        for state in &self.states {
            all.push(wait_received(state, end, LAST_MAX).await?);
        }
        for node in 0..lab.cluster.nodes() {
            let state = Listener::open(format!("the log of n{}", node + 1), self.from);
            let one = client_of(node, REQUEST_MAX)?.with_token(self.token.clone());
            let replay = tokio::spawn(listen(one, self.from, state.clone()));
            let log = wait_received(&state, end, REQUEST_MAX).await;
            replay.abort();
            all.push(log?);
        }
        let events = judge(&all, end)?.into_iter().filter(|event| event.id <= at);
        compare(&after(self.sessions.clone(), events)?, &now)?;
        let letters = any.dead_letters(&DeadLetterQuery::default()).await?.data.dead_letters;
        ensure!(letters.is_empty(), "the webhook has given up: {letters:?}");
        Ok(())
    }

    /// Returns the events for `address` from the listener that received the most.
    pub(super) fn history_of(&self, address: Ipv4Addr) -> Vec<String> {
        let best = self.states.iter().map(lock).max_by_key(|state| state.log.events());
        best.map(|state| state.log.history_of(address)).unwrap_or_default()
    }

    /// Returns the delivery statistics.
    pub(super) fn size(&self) -> Size {
        let mut size = Size::default();
        for state in &self.states {
            let state = lock(state);
            size.events = size.events.max(state.log.events());
            size.gaps += state.log.gaps();
            size.repeated += state.repeated;
        }
        size
    }
}

/// Returns a client that tries `urls` in order.
fn client(urls: Vec<String>, token: &Secret) -> Result<Client> {
    let (token, trust) = (Some(token.clone()), TlsTrust::Insecure);
    Ok(Client::new(ClientConfig { urls, token, trust, timeout: REQUEST_MAX })?)
}

/// Returns all sessions and the matching stream position.
async fn sessions(client: &Client) -> Result<(Sessions, EventId)> {
    let query = SubscriberQuery { limit: Some(1000), ..SubscriberQuery::default() };
    let answer = client.subscribers(&query, ReadLevel::Linearizable).await?;
    ensure!(answer.data.next.is_none(), "the sessions exceed one page");
    Ok((listed(&answer.data.sessions), position_of(&answer)?))
}

/// Changes a session and returns the position of that event.
async fn mark(client: &Client, session: SessionId) -> Result<EventId> {
    let request = RateRequest { rate_down: MARK, rate_up: MARK };
    let client = client.with_idempotency_key("the-last-event");
    let marked = eventually("the last event happens", REQUEST_MAX, || async {
        Ok(client.set_rate(session, &request).await?)
    });
    position_of(&marked.await?)
}

/// Waits until a listener has received all events up to `end`.
async fn wait_received(state: &Shared, end: EventId, within: Duration) -> Result<EventLog> {
    let what = format!("{} receives event {end}", lock(state).log.name());
    let all = eventually(&what, within, || async {
        let state = lock(state);
        ensure!(state.wrong.is_some() || state.log.last() >= end, "at {}", state.log.last());
        Ok((state.log.clone(), state.wrong.clone()))
    });
    let (log, wrong) = all.await?;
    if let Some(wrong) = wrong {
        bail!("{}: {wrong}", log.name());
    }
    Ok(log)
}

/// Reads the event stream until it fails.
async fn listen(client: Client, from: EventId, state: Shared) {
    let query = EventQuery { last_event_id: Some(from), ..EventQuery::default() };
    let mut follower = client.follow_events(query);
    loop {
        let item = follower.next().await;
        let mut state = lock(&state);
        match item {
            Ok(StreamItem::Event(event)) => state.log.record(*event),
            Ok(StreamItem::Position(_)) => {}
            Ok(StreamItem::Resync(resync)) => state.log.record_gap(resync.from),
            Err(error) => {
                state.wrong = Some(error.to_string());
                return;
            }
        }
    }
}

async fn receive(State(state): State<Shared>, headers: HeaderMap, body: Bytes) -> StatusCode {
    let mut state = lock(&state);
    match state.receive(&headers, &body) {
        Ok(()) => StatusCode::NO_CONTENT,
        Err(wrong) => {
            state.wrong.get_or_insert(format!("{wrong:#}"));
            StatusCode::BAD_REQUEST
        }
    }
}
