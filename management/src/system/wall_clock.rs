//! Checks this machine's wall clock before a cluster takes its time from it.

use api::ApiError;
use api::types::timestamp;
use context::clock::{unix, wall};
use model::UnixMs;
use std::path::Path;

/// Tolerance for file timestamps in the future, since clocks are adjusted in small steps.
const FUTURE_MAX_S: u64 = 60;

/// Checks the wall clock before a cluster takes its time from it. Logs a warning if NTP does not synchronise it.
///
/// # Errors
/// [`ApiError::Conflict`] if the clock is behind the modification time of local files, this executable included.
pub fn check(data_dir: &Path) -> Result<(), ApiError> {
    let written = [
        Path::new("/proc/self/exe"),
        // systemd-timesyncd saves the time here for machines without an RTC battery.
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
            "cluster time comes from this machine's clock, which is not synchronised by NTP; check that it is correct"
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
                "this machine's clock reads {}, but {} was written at {}. The cluster would take its time from it: set the clock first \
                 (`timedatectl set-ntp true`, or `date --set`), then try again. Nothing was done",
                timestamp(now),
                path.display(),
                timestamp(at),
            )))
        }
        Some(_) | None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_behind_file_timestamps_is_rejected_with_advice() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(check_against(wall(), &[dir.path()]), Ok(()));
        assert_eq!(check_against(wall(), &[Path::new("/not/there")]), Ok(()));
        // Simulates a dead RTC battery.
        let error = check_against(UnixMs(0), &[Path::new("/not/there"), dir.path()]).unwrap_err();
        let text = error.to_string();
        for part in ["1970-01-01", dir.path().to_str().unwrap(), "timedatectl", "Nothing was done"]
        {
            assert!(text.contains(part), "{part} in {text}");
        }
    }
}
