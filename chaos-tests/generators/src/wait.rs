//! Waiting for a condition.

use anyhow::Result;
use std::time::Duration;
use tokio::time::Instant;

/// Retries `attempt` until it succeeds or `within` has passed.
///
/// # Errors
/// The last error, with `what` as context.
pub async fn eventually<T, F, Fut>(what: &str, within: Duration, mut attempt: F) -> Result<T>
where
    F: FnMut() -> Fut,
    Fut: Future<Output = Result<T>>,
{
    let first = Instant::now();
    loop {
        let began = Instant::now();
        match attempt().await {
            Ok(value) => return Ok(value),
            Err(error) if first.elapsed() >= within => {
                return Err(error.context(format!("not within {} s: {what}", within.as_secs())));
            }
            Err(_) => pause(poll_interval(first.elapsed(), began.elapsed())).await,
        }
    }
}

/// Returns the pause after a failed attempt that `took` so long. An attempt may start a program or load a debug build, so
/// slow ones take only a fifth of a long wait. That prolongs the wait by at most an eighth.
fn poll_interval(waited: Duration, took: Duration) -> Duration {
    (4 * took).min(waited / 8).clamp(Duration::from_millis(25), Duration::from_secs(1))
}

/// Sleeps for a fixed time. To wait for a condition, use [`eventually`].
pub async fn pause(time: Duration) {
    tokio::time::sleep(time).await;
}
