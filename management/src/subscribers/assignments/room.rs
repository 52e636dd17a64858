//! How much of the disk the log may take, and when it will have outgrown that.

use super::parts::{FileForm, Part};
use super::retention::{Limits, NO_SIZE_LIMIT_MB, RESERVE_BYTES};
use api::types::problem::{HealthCheck, Problem};
use api::types::zone::{day_text, local_day};
use context::NodeContext;
use context::settings::running;

const DAY_S: u64 = 86_400;
const MB: u64 = 1_000_000;
/// The free space that the log leaves, besides that for the store and for a backup.
const SPARE_BYTES: u64 = 1 << 30;
/// The log keeps this much on any disk. Otherwise another program that fills the disk would erase all of it.
const ROOM_MB_MIN: u32 = 4096;
/// The growth is that of the newest files that cover this time.
const GROWTH_PERIOD_S: u64 = 7 * DAY_S;
/// How long before the first early deletion there is a problem. That leaves the time to get a larger disk.
const NOTICE_DAYS: u64 = 30;

/// The disk of the data directory.
#[derive(Clone, Copy, Debug)]
pub(super) struct Disk {
    pub(super) free_bytes: u64,
    /// What the store needs to keep free; 0 if it cannot measure the disk.
    pub(super) reserve_bytes: u64,
}

impl Disk {
    pub(super) fn of(context: &NodeContext) -> Self {
        let store = context.store.metrics();
        Self { free_bytes: store.disk_free_bytes, reserve_bytes: store.disk_reserve_bytes }
    }

    /// Returns the size to which a log of these files may grow.
    pub(super) fn room_mb(self, held: &[Part]) -> u32 {
        // A failed measurement must delete nothing.
        if self.reserve_bytes == 0 {
            return u32::MAX;
        }
        let kept_free = 3 * self.reserve_bytes + SPARE_BYTES;
        let room_bytes = (bytes(held) + self.free_bytes).saturating_sub(kept_free);
        u32::try_from(room_bytes / MB).unwrap_or(u32::MAX).max(ROOM_MB_MIN)
    }
}

fn bytes(parts: &[Part]) -> u64 {
    parts.iter().map(|part| part.bytes).sum()
}

/// Returns by how much the log grows in a day; `None` until finished files cover a day. `held` is sorted by start.
fn bytes_per_day(held: &[Part]) -> Option<u64> {
    let mut seconds = 0;
    let mut bytes = 0;
    // The newest file is not compressed yet, and so is several times as large as it will be.
    for part in held.iter().rev().filter(|part| part.form != FileForm::Plain) {
        if seconds >= GROWTH_PERIOD_S {
            break;
        }
        seconds += part.until.saturating_sub(part.start);
        bytes += part.bytes;
    }
    if seconds < DAY_S { None } else { Some(bytes * DAY_S / seconds) }
}

/// Returns the days until records are deleted for lack of room; `None` if all their days will fit.
pub(super) fn days_left(held: &[Part], limits: Limits) -> Option<u64> {
    let per_day = bytes_per_day(held)?;
    let room_bytes = (u64::from(limits.size_mb) * MB).saturating_sub(RESERVE_BYTES);
    if per_day * u64::from(limits.days) <= room_bytes {
        return None;
    }
    room_bytes.saturating_sub(bytes(held)).checked_div(per_day)
}

/// Returns the problem of a log that has room for `days` more days, if that is too few.
pub(super) fn problem(context: &NodeContext, configured: Limits, days: u64) -> Option<Problem> {
    if days > NOTICE_DAYS {
        return None;
    }
    let full_at = context.store.now().plus_secs(days * DAY_S);
    let zone = running(&context.store.state()).config.system.timezone.clone();
    let mut advice = format!(
        "Free up space on the disk of {}, or enlarge it",
        context.config.data_dir.display()
    );
    if configured.size_mb < NO_SIZE_LIMIT_MB {
        advice = format!("Raise or delete assignment_log.size_mb. {advice} if that is nearly full");
    }
    let mut problem = HealthCheck::AssignmentLog.warning(
        format!(
            "The assignment log of {} has no room for {} days",
            context.config.name, configured.days
        ),
        format!(
            "From about {} on, its oldest records are deleted early. {advice}.",
            day_text(local_day(&zone, full_at))
        ),
    );
    problem.runs_out_at = Some(full_at.as_secs());
    Some(problem)
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Revision;

    const DEFAULT: Limits = Limits { days: 400, size_mb: NO_SIZE_LIMIT_MB };

    /// Returns a log of 100 MB a day.
    fn log(days: u64) -> Vec<Part> {
        let part = |day| Part {
            start: day * DAY_S,
            revision: Revision(day),
            until: (day + 1) * DAY_S,
            bytes: 100 * MB,
            form: FileForm::Compressed,
        };
        (0..days).map(part).collect()
    }

    fn with_free(held: &[Part], free_mb: u64) -> Limits {
        DEFAULT.on_disk(held, Disk { free_bytes: free_mb * MB, reserve_bytes: 100 * MB })
    }

    #[test]
    fn the_log_grows_into_free_disk_but_a_full_disk_does_not_erase_it() {
        let held = log(100);
        let deleted = |limits: Limits| limits.excess(&held).1.len();
        assert_eq!(deleted(with_free(&held, 2000)), 0);
        assert_eq!(deleted(with_free(&held, 1000)), 5, "the store keeps its room");
        assert_eq!(deleted(DEFAULT.on_disk(&held, Disk { free_bytes: 0, reserve_bytes: 0 })), 0);
        let small = log(40);
        assert_eq!(with_free(&small, 0).excess(&small).1, []);
    }

    #[test]
    fn the_day_is_forecast_only_if_the_days_will_not_fit() {
        let held = log(100);
        assert_eq!(days_left(&held, with_free(&held, 40_000)), None);
        assert_eq!(days_left(&held, with_free(&held, 3500)), Some(20));
        assert_eq!(days_left(&held, with_free(&held, 0)), Some(0));
        assert_eq!(days_left(&held, Limits { days: 400, size_mb: 11_100 }), Some(10));
        assert_eq!(days_left(&[], with_free(&[], 0)), None, "the growth is not known yet");
    }
}
