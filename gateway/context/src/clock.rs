//! Clock access. No other module of the daemon reads a clock.

use model::{Tick, UnixMs};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Delay after a failover for work that scales with the session count, so that it does not compete for CPU while
/// subscriber traffic moves.
pub const AFTER_MOVE: Duration = Duration::from_millis(50);

/// Returns `CLOCK_BOOTTIME`, which the fence uses and which keeps counting during suspend.
#[must_use]
pub fn now() -> Tick {
    platform::simulated().map_or_else(dataplane::boottime_now, |host| host.boot_time())
}

/// Returns this node's wall clock. The leader's wall clock becomes cluster time (see `raft_store`).
#[must_use]
#[expect(clippy::disallowed_methods, reason = "the one place that reads the wall clock")]
pub fn wall() -> UnixMs {
    platform::simulated().map_or_else(|| unix(SystemTime::now()), |host| host.wall_time())
}

/// Converts a time of the system, such as that of a file.
#[must_use]
pub fn unix(at: SystemTime) -> UnixMs {
    let since = at.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
    UnixMs(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// Sleeps until `at`. Returns immediately if it has passed, and never if it is `None`.
pub async fn until(at: Option<Tick>) {
    match at {
        Some(at) => tokio::time::sleep(at.since(now())).await,
        None => std::future::pending().await,
    }
}
