//! Records the lease duration on disk, so that a restart with a faster timer profile waits out the longer promises.

use context::clock;
use quorum_lease::Timing;
use raft_store::files::write_private;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tracing::warn;

/// Holds the longest lease, in milliseconds, for which this node may have an unexpired promise.
const FILE: &str = "lease-ms";

/// Records `lease` before this process makes a promise, and returns that of the previous process.
pub async fn replace(data_dir: &Path, lease: Duration) -> Duration {
    let file = data_dir.join(FILE);
    let previous = read(&file);
    match previous {
        Some(previous) if previous == lease => {}
        // A restart before the old promises have expired must still find the longer lease.
        Some(previous) if previous > lease => drop(tokio::spawn(async move {
            clock::until(Some(clock::now() + 2 * previous)).await;
            write(file, lease).await;
        })),
        Some(_) | None => write(file, lease).await,
    }
    previous.unwrap_or(lease)
}

/// Returns `None` if there is no file, and the longest profile's lease if it is damaged.
fn read(file: &Path) -> Option<Duration> {
    let longest = Timing::WAN.lease;
    if !platform::fs::exists(file) {
        return None;
    }
    match read_ms(file) {
        Some(ms) => Some(Duration::from_millis(ms).min(longest)),
        None => Some(longest),
    }
}

fn read_ms(file: &Path) -> Option<u64> {
    let bytes = platform::fs::read(file).ok()?;
    String::from_utf8(bytes).ok()?.trim().parse().ok()
}

async fn write(file: PathBuf, lease: Duration) {
    let text = format!("{}\n", lease.as_millis());
    let written = platform::spawn_blocking(move || write_private(&file, text.as_bytes())).await;
    if let Ok(Err(error)) = written {
        warn!(%error, "cannot record the lease duration in the data directory");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_longer_lease_stays_on_record_until_its_promises_have_expired() {
        let dir = tempfile::tempdir().unwrap();
        let (short, long) = (Timing::DEFAULT.lease, Timing::WAN.lease);
        for (lease, previous) in [(short, short), (long, short), (short, long), (short, long)] {
            assert_eq!(replace(dir.path(), lease).await, previous);
        }
        std::fs::write(dir.path().join(FILE), "").unwrap();
        assert_eq!(replace(dir.path(), short).await, long, "a damaged file");
    }
}
