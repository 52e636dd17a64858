//! The only place of the daemon that reads a clock.

use api::ApiError;
use api::types::timestamp;
use model::{Tick, UnixMs};
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// How long work waits after a change of owner that grows with the number of sessions: it takes a core for a moment, and subscribers' packets are
/// finding their new way just then.
pub(crate) const AFTER_MOVE: Duration = Duration::from_millis(50);
/// How far a file may come from the future: clocks are set by small steps.
const FUTURE_MAX_S: u64 = 60;

/// Now, on the clock of the fence: `CLOCK_BOOTTIME`, which counts through suspend.
#[must_use]
pub fn now() -> Tick {
    dataplane::boottime_now()
}

/// The node's own wall clock; the leader's becomes replicated time (see `raft_store`).
#[must_use]
#[expect(clippy::disallowed_methods, reason = "the one place that reads the wall clock")]
pub fn wall() -> UnixMs {
    unix(SystemTime::now())
}

fn unix(at: SystemTime) -> UnixMs {
    let since = at.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
    UnixMs(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// Refuses a wall clock that cannot be right, before a cluster takes its time from it: it is behind what was written on this machine,
/// this program among it. One that nobody keeps right is only told of.
///
/// # Errors
/// [`ApiError::Conflict`].
pub fn check(data_dir: &Path) -> Result<(), ApiError> {
    let written = [
        Path::new("/proc/self/exe"),
        // Where systemd-timesyncd keeps the time over restarts of a machine without a battery.
        Path::new("/var/lib/systemd/timesync/clock"),
        Path::new("/var/log"),
        Path::new("/etc"),
        data_dir,
    ];
    check_against(wall(), &written)?;
    if !dataplane::clock_is_synchronised() {
        tracing::warn!(
            event = "TANDEM-CLOCK-UNCONFIRMED",
            now = timestamp(wall()),
            "the cluster takes its time from this machine's clock, which no NTP daemon keeps: see that it is right"
        );
    }
    Ok(())
}

fn check_against(now: UnixMs, written: &[&Path]) -> Result<(), ApiError> {
    let newest = written
        .iter()
        .filter_map(|path| Some((unix(path.metadata().ok()?.modified().ok()?), path)))
        .max_by_key(|(at, _)| *at);
    match newest {
        Some((at, path)) if at.as_secs() > now.as_secs() + FUTURE_MAX_S => {
            Err(ApiError::conflict(format!(
                "this machine's clock says {}, but {} was written at {}. The cluster would take its time from it: set the clock first \
                 (`timedatectl set-ntp true`, or `date --set`), then try again. Nothing was done",
                timestamp(now),
                path.display(),
                timestamp(at),
            )))
        }
        Some(_) | None => Ok(()),
    }
}

/// Waits until `at`; returns at once when it has passed, never when there is none.
pub async fn until(at: Option<Tick>) {
    match at {
        Some(at) => tokio::time::sleep(at.since(now())).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_behind_what_was_written_is_refused_with_the_way_out() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(check_against(wall(), &[dir.path()]), Ok(()));
        assert_eq!(check_against(wall(), &[Path::new("/not/there")]), Ok(()));
        // As on a machine that has lost its battery.
        let error = check_against(UnixMs(0), &[Path::new("/not/there"), dir.path()]).unwrap_err();
        let text = error.to_string();
        for part in ["1970-01-01", dir.path().to_str().unwrap(), "timedatectl", "Nothing was done"]
        {
            assert!(text.contains(part), "{part} in {text}");
        }
    }
}
