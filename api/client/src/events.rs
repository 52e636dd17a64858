//! Client calls for webhooks, and a reconnecting reader of the subscriber event stream.

use super::{Answer, Call, Client, ClientError, display_url, query_string, receive, transport};
use api::types::event::{EventId, EventQuery, Resync, StreamItem, SubscriberEvent};
use api::types::webhook::{
    DeadLetterList, DeadLetterQuery, WebhookCreated, WebhookDeleted, WebhookList, WebhookRequest,
};
use reqwest::{Method, Response, Url};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

/// Silence after which a node counts as dead; a live node sends its position every 15 seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(40);
/// Time allowed for the response headers, so that a hung node delays failover only this long.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Effectively unlimited: the stream never ends by itself.
const STREAM_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 3600);
/// Delay before trying all nodes again.
const RECONNECT_PAUSE: Duration = Duration::from_millis(500);
/// Time after which reconnecting is given up.
const RECONNECT_MAX: Duration = Duration::from_secs(60);
/// Maximum size of an event, in bytes.
const EVENT_BYTES_MAX: usize = 1 << 20;

/// Webhooks and events. All methods fail with [`ClientError`].
#[allow(clippy::missing_errors_doc, reason = "documented on the impl block")]
impl Client {
    /// `GET /api/v1/webhooks`.
    pub async fn webhooks(&self) -> Result<Answer<WebhookList>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "webhooks"])).await
    }

    /// `POST /api/v1/webhooks`.
    pub async fn webhook_add(
        &self,
        request: &WebhookRequest,
    ) -> Result<Answer<WebhookCreated>, ClientError> {
        let call = Call::new(Method::POST, &["api", "v1", "webhooks"]);
        self.enveloped(call.json(request)).await
    }

    /// `DELETE /api/v1/webhooks/{id}`.
    pub async fn webhook_delete(&self, id: &str) -> Result<Answer<WebhookDeleted>, ClientError> {
        self.enveloped(Call::new(Method::DELETE, &["api", "v1", "webhooks", id])).await
    }

    /// `GET /api/v1/webhooks/dead-letters`.
    pub async fn dead_letters(
        &self,
        query: &DeadLetterQuery,
    ) -> Result<Answer<DeadLetterList>, ClientError> {
        let path = ["api", "v1", "webhooks", "dead-letters"];
        let mut call = Call::new(Method::GET, &path);
        call.query = query_string(&[
            ("limit", query.limit.map(|n| n.to_string())),
            ("before", query.before.clone()),
        ]);
        self.enveloped(call).await
    }

    /// `DELETE /api/v1/webhooks/dead-letters/{id}`.
    pub async fn dead_letter_delete(
        &self,
        id: &str,
    ) -> Result<Answer<WebhookDeleted>, ClientError> {
        let path = ["api", "v1", "webhooks", "dead-letters", id];
        self.enveloped(Call::new(Method::DELETE, &path)).await
    }

    /// `GET /api/v1/events/subscribers`, from [`EventQuery::last_event_id`] or from now on.
    #[must_use]
    pub fn follow_events(&self, query: EventQuery) -> EventFollower {
        let position = query.last_event_id;
        EventFollower { client: self.clone(), query, position, next: 0, open: None }
    }
}

/// Reader of the event stream. If a node fails, it resumes at the same position on another.
#[derive(Debug)]
pub struct EventFollower {
    client: Client,
    query: EventQuery,
    position: Option<EventId>,
    /// Index of the node to try first.
    next: usize,
    open: Option<OpenStream>,
}

#[derive(Debug)]
struct OpenStream {
    url: String,
    response: Response,
    parser: Parser,
    ready: VecDeque<StreamItem>,
}

impl EventFollower {
    /// Returns the position of the last item returned.
    #[must_use]
    pub fn position(&self) -> Option<EventId> {
        self.position
    }

    /// Waits for the next item, reconnecting as needed.
    ///
    /// # Errors
    /// If a node rejects the request, or none is reachable for a minute.
    pub async fn next(&mut self) -> Result<StreamItem, ClientError> {
        let mut open = match self.open.take() {
            Some(open) => open,
            None => self.connect().await?,
        };
        loop {
            if let Some(item) = open.ready.pop_front() {
                self.position = Some(match &item {
                    StreamItem::Event(event) => event.id,
                    StreamItem::Position(id) => *id,
                    StreamItem::Resync(resync) => resync.from,
                });
                self.open = Some(open);
                return Ok(item);
            }
            match tokio::time::timeout(IDLE_TIMEOUT, open.response.chunk()).await {
                Ok(Ok(Some(chunk))) => {
                    open.ready = open.parser.push(&chunk).map_err(|cause| {
                        ClientError::Foreign { url: open.url.clone(), status: 200, cause }
                    })?;
                }
                // The node closed the stream or went silent: resume on another.
                Ok(Ok(None) | Err(_)) | Err(_) => open = self.connect().await?,
            }
        }
    }

    /// Opens the stream on any node, retrying for up to [`RECONNECT_MAX`].
    async fn connect(&mut self) -> Result<OpenStream, ClientError> {
        let deadline = Instant::now() + RECONNECT_MAX;
        loop {
            let failed = match self.connect_once().await {
                Ok(open) => return Ok(open),
                Err(failed) => failed,
            };
            if !is_retryable(&failed) || Instant::now() >= deadline {
                return Err(failed);
            }
            tokio::time::sleep(RECONNECT_PAUSE).await;
        }
    }

    /// Tries each node once, until one opens the stream or rejects the request for good.
    async fn connect_once(&mut self) -> Result<OpenStream, ClientError> {
        let mut tried = Vec::new();
        for _ in 0..self.client.urls.len() {
            let base = &self.client.urls[self.next];
            let outcome = self.connect_to(base).await;
            let name = display_url(base);
            // If this node fails later, it is tried last.
            self.next = (self.next + 1) % self.client.urls.len();
            match outcome {
                Err(ClientError::Unreachable { tried: one }) => tried.extend(one),
                Err(e) if is_retryable(&e) => tried.push((name, e.to_string())),
                other => return other,
            }
        }
        Err(ClientError::Unreachable { tried })
    }

    /// Opens the stream on one node, at the position of the last item returned.
    async fn connect_to(&self, base: &Url) -> Result<OpenStream, ClientError> {
        // The query's position is only where the stream began. The header below carries the current position.
        let query = EventQuery { last_event_id: None, ..self.query.clone() };
        let path = ["api", "v1", "events", "subscribers"];
        let call = Call::new(Method::GET, &path).query(&query);
        let mut request = self.client.request(base, &call).timeout(STREAM_TIMEOUT);
        if let Some(position) = self.position {
            request = request.header("Last-Event-ID", position.to_string());
        }
        let url = display_url(base);
        let sent = tokio::time::timeout(HEADER_TIMEOUT, request.send()).await;
        let response = sent
            .map_err(|_| ClientError::Timeout { url: url.clone() })?
            .map_err(|e| transport(&url, &e))?;
        if !response.status().is_success() {
            let status = response.status().as_u16();
            let cause = "the response is neither a stream nor an error".to_owned();
            return Err(match receive(url.clone(), response).await {
                Err(refused) => refused,
                Ok(_) => ClientError::Foreign { url, status, cause },
            });
        }
        Ok(OpenStream { url, response, parser: Parser::default(), ready: VecDeque::new() })
    }
}

/// Returns whether another node, or the same one later, may accept the request.
fn is_retryable(failed: &ClientError) -> bool {
    match failed {
        ClientError::Unreachable { .. }
        | ClientError::Broken { .. }
        | ClientError::Timeout { .. } => true,
        // The node has no leader or is far behind.
        ClientError::Api { status, .. } => matches!(status, 503 | 504),
        ClientError::NoUrl
        | ClientError::Url { .. }
        | ClientError::Name(_)
        | ClientError::Tls(_)
        | ClientError::CodeNeeded { .. }
        | ClientError::Foreign { .. } => false,
    }
}

/// Parser for the subset of `text/event-stream` (HTML, section 9.2.6) that the API sends.
#[derive(Debug, Default)]
struct Parser {
    buffer: Vec<u8>,
}

impl Parser {
    /// Adds received bytes, and returns the items that they complete. An empty line ends an item.
    fn push(&mut self, chunk: &[u8]) -> Result<VecDeque<StreamItem>, String> {
        self.buffer.extend_from_slice(chunk);
        let mut items = VecDeque::new();
        while let Some(end) = self.buffer.windows(2).position(|two| two == b"\n\n") {
            let rest = self.buffer.split_off(end + 2);
            let block = std::mem::replace(&mut self.buffer, rest);
            if let Some(item) = parse_item(&String::from_utf8_lossy(&block))? {
                items.push_back(item);
            }
        }
        if self.buffer.len() > EVENT_BYTES_MAX {
            return Err(format!("an event exceeds {EVENT_BYTES_MAX} bytes"));
        }
        Ok(items)
    }
}

/// Returns the value of a block's first `name: value` line.
fn field<'a>(block: &'a str, name: &str) -> Option<&'a str> {
    let value = block.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    Some(value.trim_prefix(' '))
}

fn parse_error(cause: impl std::fmt::Display) -> String {
    format!("cannot parse the event stream: {cause}")
}

/// Parses one block of the stream. Returns `None` for a block that is not an item.
fn parse_item(block: &str) -> Result<Option<StreamItem>, String> {
    match (field(block, "event"), field(block, "id"), field(block, "data")) {
        (Some("resync"), _, Some(data)) => {
            let resync: Resync = serde_json::from_str(data).map_err(parse_error)?;
            Ok(Some(StreamItem::Resync(resync)))
        }
        (Some(_), _, Some(data)) => {
            let event: SubscriberEvent = serde_json::from_str(data).map_err(parse_error)?;
            Ok(Some(StreamItem::Event(Box::new(event))))
        }
        (None, Some(id), None) => {
            Ok(Some(StreamItem::Position(id.parse::<EventId>().map_err(parse_error)?)))
        }
        // Ignore comments and anything that later versions add.
        _ => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_parse_across_any_chunk_boundary() {
        let text = b"id: 7\n\n: words\n\nevent: resync\nid: 9\ndata: {\"from\":\"9\",\"message\":\"m\"}\n\nid: 9.1\n\n";
        let id = |text: &str| text.parse::<EventId>().unwrap();
        let want = [
            StreamItem::Position(id("7")),
            StreamItem::Resync(Resync { from: id("9"), message: "m".into() }),
            StreamItem::Position(id("9.1")),
        ];
        for cut in 0..text.len() {
            let mut parser = Parser::default();
            let mut items = parser.push(&text[..cut]).unwrap();
            items.extend(parser.push(&text[cut..]).unwrap());
            assert_eq!(items, want, "cut at {cut}");
        }
        assert!(Parser::default().push(b"id: x\n\n").is_err());
    }
}
