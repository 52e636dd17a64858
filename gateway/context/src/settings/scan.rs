//! Runs full scans of the state off the async runtime.

use tokio::sync::Semaphore;

/// Allows one scan at a time. A scan occupies a CPU for hundreds of milliseconds and must not starve subscriber
/// handling.
static SCAN: Semaphore = Semaphore::const_new(1);

/// A scan has panicked.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ScanFailed(String);

/// Runs `work` on a blocking thread, after any other scan.
///
/// # Errors
/// `work` panicked.
pub async fn scan<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ScanFailed> {
    let permit = SCAN.acquire().await.map_err(|error| ScanFailed(error.to_string()))?;
    let done = platform::spawn_blocking(move || {
        // Hold the permit until the scan ends, even if the caller is cancelled.
        let _permit = permit;
        work()
    });
    done.await.map_err(|error| ScanFailed(error.to_string()))
}
