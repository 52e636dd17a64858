//! What moves on a page: a WebSocket sends the parts that have changed.

use crate::client::Refused;
use crate::clock::Clock;
use crate::verdict::Verdict;
use askama::Template;
use axum::extract::ws::{Message, WebSocket};
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Interval, MissedTickBehavior, interval};

/// A part of a page that is replaced as a whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Part {
    pub(crate) name: &'static str,
    pub(crate) html: String,
}

impl Part {
    pub(crate) fn of(name: &'static str, template: &impl Template) -> Result<Self, Refused> {
        Ok(Self { name, html: template.render().map_err(Refused::fault)? })
    }
}

/// What a page shows at a moment.
#[derive(Debug)]
pub(crate) struct Now {
    /// What stands on top. Its sentence is the title of the page as well.
    pub(crate) verdict: Verdict,
    pub(crate) clock: Clock,
    pub(crate) parts: Vec<Part>,
}

impl Now {
    /// The text of a part, which is HTML already; empty when the page has no such part.
    pub(crate) fn part(&self, name: &str) -> &str {
        self.parts.iter().find(|part| part.name == name).map_or("", |part| &part.html)
    }
}

/// What a browser puts into the page.
#[derive(Serialize)]
struct Frame<'a> {
    title: &'a str,
    /// What the clocks of the site show.
    time: String,
    /// Only those that differ from what it has.
    parts: BTreeMap<&'static str, &'a str>,
}

/// A browser that is sent what has changed.
pub(crate) struct Viewer {
    socket: WebSocket,
    beat: Interval,
    shown: Option<Arc<Now>>,
}

impl Viewer {
    pub(crate) fn new(socket: WebSocket, every: Duration) -> Self {
        let mut beat = interval(every);
        beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { socket, beat, shown: None }
    }

    /// Waits until the next frame is due; false when the browser has gone.
    pub(crate) async fn is_due(&mut self) -> bool {
        loop {
            tokio::select! {
                _ = self.beat.tick() => return true,
                said = self.socket.recv() => match said {
                    Some(Ok(Message::Close(_)) | Err(_)) | None => return false,
                    Some(Ok(_)) => {}
                }
            }
        }
    }

    /// Sends a frame; false when the browser has gone.
    pub(crate) async fn show(&mut self, now: Arc<Now>) -> bool {
        let old = self.shown.as_ref().map_or(&[][..], |shown| &shown.parts);
        let new = now.parts.iter().filter(|part| !old.contains(part));
        let parts = new.map(|part| (part.name, part.html.as_str())).collect();
        // A frame without parts says that all is as it was.
        let frame = Frame { title: &now.verdict.sentence, time: now.clock.time(), parts };
        let Ok(text) = serde_json::to_string(&frame) else { return false };
        let is_sent = self.socket.send(Message::Text(text.into())).await.is_ok();
        self.shown = Some(now);
        is_sent
    }
}
