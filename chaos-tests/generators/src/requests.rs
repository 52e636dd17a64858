//! Closed-loop load generator: each caller sends one request at a time.

pub mod etcd;
pub mod tandem;

use anyhow::Result;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Delay after a failed request, to avoid a retry flood.
const BACKOFF: Duration = Duration::from_millis(10);

/// A client with one request in flight at a time.
pub trait Caller: Send + 'static {
    /// Sends one request and waits for the response.
    fn call(&mut self) -> impl Future<Output = Result<()>> + Send;
}

/// Results of one or more rounds.
#[derive(Debug, Default)]
pub struct Tally {
    /// Latency of each successful request.
    pub answered: Vec<Duration>,
    /// Calls that did not succeed.
    pub failed: usize,
    /// The first error.
    pub failure: Option<String>,
    /// Duration of the measurement.
    pub lasted: Duration,
}

impl Tally {
    /// Successful requests per second.
    pub fn per_s(&self) -> f64 {
        let answered = u32::try_from(self.answered.len()).unwrap_or(u32::MAX);
        f64::from(answered) / self.lasted.as_secs_f64().max(0.001)
    }

    /// Merges the results of a concurrent caller.
    fn merge(&mut self, other: Self) {
        self.answered.extend(other.answered);
        self.failed += other.failed;
        self.failure = self.failure.take().or(other.failure);
    }

    /// Adds another round.
    pub fn add(&mut self, other: Self) {
        self.lasted += other.lasted;
        self.merge(other);
    }
}

/// One measurement.
#[derive(Clone, Copy, Debug)]
pub struct Turn {
    /// The unmeasured start, while connections open and caches fill.
    pub warm_up: Duration,
    /// The measured time after it.
    pub lasts: Duration,
}

/// Runs all callers for one turn. Fails if a caller panicked.
async fn run<C: Caller>(callers: Vec<C>, turn: Turn) -> Result<(Vec<C>, Tally)> {
    let Turn { warm_up, lasts } = turn;
    let from = Instant::now() + warm_up;
    let until = from + lasts;
    let mut running: JoinSet<_> =
        callers.into_iter().map(|caller| one(caller, from, until)).collect();
    let (mut callers, mut all) = (Vec::new(), Tally { lasted: lasts, ..Tally::default() });
    while let Some(ended) = running.join_next().await {
        let (caller, tally) = ended?;
        callers.push(caller);
        all.merge(tally);
    }
    Ok((callers, all))
}

async fn one<C: Caller>(mut caller: C, from: Instant, until: Instant) -> (C, Tally) {
    let mut tally = Tally::default();
    loop {
        let sent = Instant::now();
        if sent >= until {
            return (caller, tally);
        }
        let answer = caller.call().await;
        let now = Instant::now();
        // Count a request by its completion time, so that the window edges do not depend on the number of callers.
        let counts = now >= from && now < until;
        match answer {
            Ok(()) if counts => tally.answered.push(now - sent),
            Ok(()) => {}
            Err(error) => {
                tally.failed += usize::from(counts);
                tally.failure.get_or_insert_with(|| format!("{error:#}"));
                tokio::time::sleep(BACKOFF).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes 10 ms per request and fails every fourth.
    struct Slow(u32);

    impl Caller for Slow {
        async fn call(&mut self) -> Result<()> {
            tokio::time::sleep(Duration::from_millis(10)).await;
            self.0 += 1;
            anyhow::ensure!(!self.0.is_multiple_of(4), "the {}th", self.0);
            Ok(())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_responses_within_the_window_count() {
        let callers = vec![Slow(0), Slow(0)];
        let turn = Turn { warm_up: Duration::from_millis(100), lasts: Duration::from_secs(1) };
        let (callers, tally) = run(callers, turn).await.unwrap();
        // Each of the two callers completes three requests, one failure and its backoff per 50 ms.
        assert!((118..=122).contains(&tally.answered.len()), "{tally:?}");
        assert!((38..=42).contains(&tally.failed), "{tally:?}");
        assert_eq!(tally.failure.as_deref(), Some("the 4th"));
        assert!(tally.answered.iter().all(|d| d.as_millis() == 10), "{tally:?}");
        assert!((tally.per_s() - 120.0).abs() < 3.0, "{}", tally.per_s());
        assert!(callers.iter().all(|c| c.0 >= 85));
    }
}
