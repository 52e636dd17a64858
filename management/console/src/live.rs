//! Live page updates: a WebSocket sends the HTML fragments that have changed.

use crate::client::RequestError;
use crate::clock::Clock;
use crate::verdict::Verdict;
use askama::Template;
use axum::extract::ws::{Message, WebSocket};
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Interval, MissedTickBehavior, interval};

/// An HTML fragment, which replaces the element with the same `data-part` name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fragment {
    pub(crate) name: &'static str,
    pub(crate) html: String,
}

impl Fragment {
    pub(crate) fn of(name: &'static str, template: &impl Template) -> Result<Self, RequestError> {
        Ok(Self { name, html: template.render().map_err(RequestError::internal)? })
    }
}

/// The live content of a page at one point in time.
#[derive(Debug)]
pub(crate) struct LiveView {
    /// The status at the top of the page. Its summary is also the page title.
    pub(crate) verdict: Verdict,
    pub(crate) clock: Clock,
    pub(crate) parts: Vec<Fragment>,
}

impl LiveView {
    /// Returns the HTML of a fragment; empty if the page has none of this name.
    pub(crate) fn part(&self, name: &str) -> &str {
        self.parts.iter().find(|part| part.name == name).map_or("", |part| &part.html)
    }
}

/// The JSON message sent to the browser.
#[derive(Serialize)]
struct Update<'a> {
    title: &'a str,
    /// The current time in the site's time zone.
    time: String,
    /// The fragments that changed since the last frame.
    parts: BTreeMap<&'static str, &'a str>,
}

/// A browser connected for live updates.
pub(crate) struct Viewer {
    socket: WebSocket,
    ticker: Interval,
    last_sent: Option<Arc<LiveView>>,
}

impl Viewer {
    pub(crate) fn new(socket: WebSocket, period: Duration) -> Self {
        let mut ticker = interval(period);
        ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { socket, ticker, last_sent: None }
    }

    /// Waits until the next frame is due. Returns `false` if the browser has disconnected.
    pub(crate) async fn is_due(&mut self) -> bool {
        loop {
            tokio::select! {
                _ = self.ticker.tick() => return true,
                message = self.socket.recv() => match message {
                    Some(Ok(Message::Close(_)) | Err(_)) | None => return false,
                    Some(Ok(_)) => {}
                }
            }
        }
    }

    /// Sends a frame. Returns `false` if the browser has disconnected.
    pub(crate) async fn show(&mut self, now: Arc<LiveView>) -> bool {
        let old = self.last_sent.as_ref().map_or(&[][..], |last_sent| &last_sent.parts);
        let new = now.parts.iter().filter(|part| !old.contains(part));
        let parts = new.map(|part| (part.name, part.html.as_str())).collect();
        // A frame without fragments serves as a keepalive.
        let update = Update { title: &now.verdict.summary, time: now.clock.time(), parts };
        let Ok(text) = serde_json::to_string(&update) else { return false };
        let is_sent = self.socket.send(Message::Text(text.into())).await.is_ok();
        self.last_sent = Some(now);
        is_sent
    }
}
