//! What moves on the page of a subscriber, who may be on the phone: it restarts its router, and whoever looks sees it come back.

use super::details::{Fact, addresses, line};
use super::diagnosis::standing;
use super::{Asked, Known};
use crate::client::{Refused, User};
use crate::clock::{Clock, now};
use crate::live::{Now, Part, Viewer};
use api::types::SubscriberDetail;
use api::types::local_user::customer_name;
use askama::Template;
use axum::extract::ws::WebSocket;
use axum::extract::{Path, Query, WebSocketUpgrade};
use axum::response::Response;
use model::{SessionId, UnixMs};
use std::sync::Arc;
use std::time::Duration;

/// Between two frames: long enough for a rate that can be read.
const BEAT: Duration = Duration::from_secs(2);

/// What a session has carried at a moment.
#[derive(Clone, Copy)]
struct Count {
    session: SessionId,
    at: UnixMs,
    down: u64,
    up: u64,
}

impl Count {
    fn of(session: &SubscriberDetail, at: UnixMs) -> Self {
        Self { session: session.id, at, down: session.bytes_out, up: session.bytes_in }
    }

    /// Bits per second down and up since an earlier count.
    fn pace(&self, before: &Self) -> Option<(u64, u64)> {
        let ms = self.at.0.checked_sub(before.at.0).filter(|ms| *ms > 0)?;
        let bps = |now: u64, then: u64| now.saturating_sub(then).saturating_mul(8000) / ms;
        let is_same = self.session == before.session;
        is_same.then(|| (bps(self.down, before.down), bps(self.up, before.up)))
    }
}

#[derive(Template)]
#[template(path = "subscriber/session.html")]
struct Session<'a> {
    name: &'a str,
    session: &'a SubscriberDetail,
    since: String,
    pace: Option<(u64, u64)>,
    /// Whether the rest of the page is about the same session.
    is_on_page: bool,
    line: Vec<Fact>,
    addresses: Vec<Fact>,
}

/// Judges the subscriber, and makes the parts that move.
pub(super) fn present(
    known: &Known,
    pace: Option<(u64, u64)>,
    is_on_page: bool,
    clock: Clock,
) -> Result<Now, Refused> {
    let verdict = standing(known, &clock);
    let session = match &known.session {
        Some(session) => {
            let session = Session {
                name: &known.name,
                session,
                since: clock.when(session.started_at),
                pace,
                is_on_page,
                line: line(session),
                addresses: addresses(session, &clock),
            };
            Part::of("session", &session)?
        }
        None => Part { name: "session", html: String::new() },
    };
    let parts = vec![Part::of("verdict", &verdict)?, session];
    Ok(Now { verdict, clock, parts })
}

async fn watch(socket: WebSocket, user: User, name: String, on_page: Option<SessionId>) {
    let opened = user.clock().await;
    let mut viewer = Viewer::new(socket, BEAT);
    let mut before: Option<Count> = None;
    while viewer.is_due().await {
        let Ok(user) = user.again().await else { return };
        let Ok(known) = Known::of(&user, &name, on_page, false).await else { return };
        let clock = opened.at(now());
        let count = known.session.as_ref().map(|session| Count::of(session, clock.now));
        let pace = count.zip(before).and_then(|(count, before)| count.pace(&before));
        let is_on_page = count.map(|count| count.session) == on_page;
        let Ok(present) = present(&known, pace, is_on_page, clock) else { return };
        if !viewer.show(Arc::new(present)).await {
            return;
        }
        before = count;
    }
}

pub(super) async fn open(
    user: User,
    Path(name): Path<String>,
    Query(asked): Query<Asked>,
    upgrade: WebSocketUpgrade,
) -> Response {
    let name = customer_name(&name);
    upgrade.on_upgrade(move |socket| watch(socket, user, name, asked.session))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_that_of_one_session() {
        let count =
            |session, at, down| Count { session: SessionId(session), at: UnixMs(at), down, up: 0 };
        let first = count(7, 1000, 5_000_000);
        assert_eq!(count(7, 3000, 5_500_000).pace(&first), Some((2_000_000, 0)));
        assert_eq!(
            count(7, 3000, 0).pace(&first),
            Some((0, 0)),
            "a takeover may forget some seconds"
        );
        assert_eq!(count(8, 3000, 5_500_000).pace(&first), None);
        assert_eq!(count(7, 1000, 5_500_000).pace(&first), None);
    }
}
