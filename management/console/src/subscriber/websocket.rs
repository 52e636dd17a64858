//! WebSocket for live updates of the subscriber page, so that support sees a caller's router reconnect.

use super::details::{Detail, addresses, line};
use super::diagnosis::diagnose;
use super::rate_drops::Dropping;
use super::{Params, Snapshot};
use crate::client::{RequestError, User};
use crate::clock::{Clock, now};
use crate::live::{Fragment, LiveView, Viewer};
use api::types::SubscriberDetail;
use api::types::local_user::customer_name;
use askama::Template;
use axum::extract::ws::WebSocket;
use axum::extract::{Path, Query, WebSocketUpgrade};
use axum::response::Response;
use model::{SessionId, UnixMs};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// Interval between frames, long enough for a stable rate reading.
const FRAME_INTERVAL: Duration = Duration::from_secs(2);
/// Number of samples in which a drop counts as present. TCP causes drops in bursts, and the status must not flicker.
const DROP_SAMPLES: usize = 10;
/// Number of drops within those samples from which a limit holds the session back. A single burst causes a few.
const DROPS_MIN: u64 = 20;

/// A sample of a session's counters.
#[derive(Clone, Copy)]
struct Sample {
    session: SessionId,
    at: UnixMs,
    down: u64,
    up: u64,
    dropped_down: u64,
    dropped_up: u64,
}

impl Sample {
    fn of(session: &SubscriberDetail, at: UnixMs) -> Self {
        Self {
            session: session.id,
            at,
            down: session.bytes_out,
            up: session.bytes_in,
            dropped_down: session.dropped_out,
            dropped_up: session.dropped_in,
        }
    }

    /// Returns the directions that have had drops since an earlier sample of the same session.
    fn dropping(&self, before: &Self) -> Dropping {
        Dropping {
            down: self.dropped_down.saturating_sub(before.dropped_down) >= DROPS_MIN,
            up: self.dropped_up.saturating_sub(before.dropped_up) >= DROPS_MIN,
        }
    }

    /// Returns the download and upload rates in bit/s since an earlier sample of the same session.
    fn throughput(&self, before: &Self) -> Option<(u64, u64)> {
        let ms = self.at.0.saturating_sub(before.at.0);
        if ms == 0 || self.session != before.session {
            return None;
        }
        let down = self.down.saturating_sub(before.down).saturating_mul(8000) / ms;
        let up = self.up.saturating_sub(before.up).saturating_mul(8000) / ms;
        Some((down, up))
    }
}

#[derive(Template)]
#[template(path = "subscriber/session.html")]
struct Session<'a> {
    name: &'a str,
    session: &'a SubscriberDetail,
    since: String,
    throughput: Option<(u64, u64)>,
    /// Whether the rest of the page shows the same session.
    is_on_page: bool,
    line: Vec<Detail>,
    addresses: Vec<Detail>,
}

/// Diagnoses the subscriber and renders the live fragments.
pub(super) fn render_live(
    snapshot: &Snapshot,
    is_on_page: bool,
    clock: Clock,
) -> Result<LiveView, RequestError> {
    let verdict = diagnose(snapshot, &clock);
    let session = match &snapshot.session {
        Some(session) => {
            let session = Session {
                name: &snapshot.name,
                session,
                since: clock.when(session.started_at),
                throughput: snapshot.throughput,
                is_on_page,
                line: line(session),
                addresses: addresses(session, &clock),
            };
            Fragment::of("session", &session)?
        }
        None => Fragment { name: "session", html: String::new() },
    };
    let parts = vec![Fragment::of("verdict", &verdict)?, session];
    Ok(LiveView { verdict, clock, parts })
}

async fn watch(socket: WebSocket, user: User, name: String, on_page: Option<SessionId>) {
    let opened = user.clock().await;
    let mut viewer = Viewer::new(socket, FRAME_INTERVAL);
    // The latest samples of the session, oldest first.
    let mut samples: VecDeque<Sample> = VecDeque::new();
    while viewer.is_due().await {
        let Ok(user) = user.revalidate().await else { return };
        let Ok(mut snapshot) = Snapshot::of(&user, &name, on_page, false).await else { return };
        let clock = opened.at(now());
        let sample = snapshot.session.as_ref().map(|session| Sample::of(session, clock.now));
        if let Some(sample) = sample {
            samples.retain(|before| before.session == sample.session);
            // Two samples are newer than the rates of the API.
            if let Some(last) = samples.back() {
                snapshot.throughput = sample.throughput(last);
            }
            if let Some(oldest) = samples.front() {
                snapshot.dropping = sample.dropping(oldest);
            }
            if samples.len() == DROP_SAMPLES {
                samples.pop_front();
            }
            samples.push_back(sample);
        }
        let is_on_page = sample.map(|sample| sample.session) == on_page;
        let Ok(live) = render_live(&snapshot, is_on_page, clock) else { return };
        if !viewer.show(Arc::new(live)).await {
            return;
        }
    }
}

pub(super) async fn open(
    user: User,
    Path(name): Path<String>,
    Query(params): Query<Params>,
    upgrade: WebSocketUpgrade,
) -> Response {
    let name = customer_name(&name);
    upgrade.on_upgrade(move |socket| watch(socket, user, name, params.session))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_computed_only_within_one_session() {
        let sample = |session, at, down| Sample {
            session: SessionId(session),
            at: UnixMs(at),
            down,
            up: 0,
            dropped_down: 0,
            dropped_up: 0,
        };
        let first = sample(7, 1000, 5_000_000);
        assert_eq!(sample(7, 3000, 5_500_000).throughput(&first), Some((2_000_000, 0)));
        assert_eq!(
            sample(7, 3000, 0).throughput(&first),
            Some((0, 0)),
            "a failover may lose the last seconds of the counters"
        );
        assert_eq!(sample(8, 3000, 5_500_000).throughput(&first), None);
        assert_eq!(sample(7, 1000, 5_500_000).throughput(&first), None);
    }
}
