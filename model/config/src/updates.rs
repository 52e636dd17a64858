//! Weekly window for automatic operating system updates.

use crate::{Section, TimeOfDay};
use model::{Permission, UnixMs};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] =
    &[Section { level: 8, permissions: &[Permission::UpdatesInstall], ..Section::new("updates") }];

/// Weekdays, starting with that of the Unix epoch (a Thursday).
const DAYS: [&str; 7] = ["thu", "fri", "sat", "sun", "mon", "tue", "wed"];
const DAY_S: u64 = 86_400;

/// A weekly two-hour window in which each node updates its operating system packages. Tandem itself is not updated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "independent configuration switches")]
pub struct UpdatesConfig {
    /// Enable the update window.
    pub enabled: bool,
    /// Day of the week, `mon` to `sun`.
    #[schema(pattern = "^(mon|tue|wed|thu|fri|sat|sun)$")]
    pub day_of_week: String,
    /// Start time as `HH:MM` in `system.timezone`.
    #[schema(value_type = String, pattern = "^([01][0-9]|2[0-3]):[0-5][0-9]$")]
    pub time: TimeOfDay,
    /// Refresh the package lists.
    pub auto_check: bool,
    /// Install available updates.
    pub auto_install: bool,
    /// Reboot hosts that need it, one at a time, draining each first.
    pub auto_reboot: bool,
}

impl Default for UpdatesConfig {
    fn default() -> Self {
        Self {
            enabled: false,
            day_of_week: "sun".to_owned(),
            time: "03:00".into(),
            auto_check: true,
            auto_install: false,
            auto_reboot: false,
        }
    }
}

impl UpdatesConfig {
    /// Returns the seconds since the window opened at local time `local`, or `None` if it is closed.
    #[must_use]
    pub fn open_for(&self, local: UnixMs) -> Option<u64> {
        if !self.enabled {
            return None;
        }
        let (day, _) = (0..).zip(DAYS).find(|(_, day)| *day == self.day_of_week)?;
        // The window first opened in the week of the Unix epoch, and repeats every week.
        let first_opening = day * DAY_S + u64::from(self.time.get()?) * 60;
        let since = local.as_secs().checked_sub(first_opening)? % (7 * DAY_S);
        (since < 2 * 3600).then_some(since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::zone::parse_time;

    #[test]
    fn the_window_lasts_two_hours_also_into_the_next_day() {
        let time = "23:30".into();
        let sunday = UpdatesConfig { enabled: true, time, ..UpdatesConfig::default() };
        for (at, want) in [
            ("2026-12-27T23:29:59Z", None),
            ("2026-12-27T23:30:00Z", Some(0)),
            ("2026-12-28T01:29:00Z", Some(7140)),
            ("2026-12-28T01:30:00Z", None),
            ("2026-12-26T23:30:00Z", None),
        ] {
            let at = parse_time(at).unwrap();
            assert_eq!(sunday.open_for(at), want, "{at:?}");
            assert_eq!(UpdatesConfig { enabled: false, ..sunday.clone() }.open_for(at), None);
        }
    }
}
