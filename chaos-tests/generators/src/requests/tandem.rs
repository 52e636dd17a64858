//! Requests to Tandem's API.

use super::{Caller, Tally, Turn, run};
use anyhow::Result;
use api::ReadLevel;
use api::types::{RateRequest, SubscriberList, SubscriberQuery};
use model::SessionId;
use std::ops::RangeInclusive;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// Starts a turn with one reader for each session.
#[must_use]
pub fn read(
    client: &client::Client,
    sessions: &[SessionId],
    level: ReadLevel,
    turn: Turn,
) -> JoinHandle<Result<Tally>> {
    let readers = sessions.iter().map(|id| Reader { client: client.clone(), id: *id, level });
    let readers = readers.collect();
    tokio::spawn(async move { Ok(run(readers, turn).await?.1) })
}

/// Starts a turn with one writer for each session.
#[must_use]
pub fn write(
    client: &client::Client,
    sessions: &[SessionId],
    turn: Turn,
) -> JoinHandle<Result<(Vec<Writer>, Tally)>> {
    let writers = sessions.iter().map(|id| Writer::new(client.clone(), *id));
    tokio::spawn(run(writers.collect(), turn))
}

/// Requests one page of sessions, and measures the time until it is decoded.
#[must_use]
pub fn list(
    client: client::Client,
    query: SubscriberQuery,
) -> JoinHandle<Result<(SubscriberList, Duration)>> {
    tokio::spawn(async move {
        let sent = Instant::now();
        let page = client.subscribers(&query, ReadLevel::Linearizable).await?.data;
        Ok((page, sent.elapsed()))
    })
}

/// Reads one session.
struct Reader {
    client: client::Client,
    id: SessionId,
    level: ReadLevel,
}

impl Caller for Reader {
    async fn call(&mut self) -> Result<()> {
        self.client.subscriber(self.id, self.level).await?;
        Ok(())
    }
}

/// Writes increasing rates to one session.
pub struct Writer {
    client: client::Client,
    id: SessionId,
    sent: u64,
    acked: u64,
}

/// High enough that the written rates limit no traffic.
const RATE_MIN: u64 = 1_000_000_000;

impl Caller for Writer {
    async fn call(&mut self) -> Result<()> {
        self.sent = self.sent.max(RATE_MIN) + 1;
        let request = RateRequest { rate_down: self.sent, rate_up: self.sent };
        self.client.set_rate(self.id, &request).await?;
        self.acked = self.sent;
        Ok(())
    }
}

impl Writer {
    /// Returns a writer that has written nothing yet.
    #[must_use]
    pub fn new(client: client::Client, id: SessionId) -> Self {
        Self { client, id, sent: 0, acked: 0 }
    }

    /// Returns the session that it writes.
    #[must_use]
    pub fn session(&self) -> SessionId {
        self.id
    }

    /// Returns the rates that the session may have now. An unacknowledged write may have been applied too.
    #[must_use]
    pub fn possible_rates(&self) -> RangeInclusive<u64> {
        self.acked..=self.sent
    }
}
