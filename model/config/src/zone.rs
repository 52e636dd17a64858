//! Time zone conversions.

use super::parse_timestamp;
use chrono::{DateTime, Offset as _, TimeZone as _};
use chrono_tz::Tz;
use model::UnixMs;

/// Seconds per day.
const DAY_S: u64 = 86_400;

/// Returns whether `name` is a known time zone; empty means UTC.
pub(crate) fn is_zone(name: &str) -> bool {
    name.is_empty() || name.parse::<Tz>().is_ok()
}

/// Shifts `at` by the zone's offset, so that it reads as local time when formatted as UTC. An unknown zone counts as
/// UTC.
#[must_use]
pub fn local(zone: &str, at: UnixMs) -> UnixMs {
    let utc = i64::try_from(at.0).ok().and_then(DateTime::from_timestamp_millis);
    let offset_s = utc.zip(zone.parse::<Tz>().ok()).map_or(0, |(utc, zone)| {
        zone.offset_from_utc_datetime(&utc.naive_utc()).fix().local_minus_utc()
    });
    UnixMs(at.0.saturating_add_signed(i64::from(offset_s) * 1000))
}

/// Parses a time like [`parse_timestamp`], optionally followed by an offset or a time zone name, or one from a mail
/// header or a web server's log.
#[must_use]
pub fn parse_time(text: &str) -> Option<UnixMs> {
    let text = text.trim();
    // The parser of RFC 2822 takes a military zone, which is one letter, for UTC.
    let has_zone = text.rsplit(' ').next().is_some_and(|zone| zone.len() > 1);
    let of_mail = DateTime::parse_from_rfc2822(text).ok().filter(|_| has_zone);
    let of_log = || DateTime::parse_from_str(text.trim_matches(['[', ']']), "%d/%b/%Y:%T %z").ok();
    if let Some(at) = of_mail.or_else(of_log) {
        return u64::try_from(at.timestamp_millis()).ok().map(UnixMs);
    }
    let (clock, last) = text.rsplit_once(' ').unwrap_or((text, ""));
    if last.starts_with(['+', '-']) {
        return parse_timestamp(&format!("{}{last}", clock.trim()));
    }
    let Ok(zone) = last.parse::<Tz>() else { return parse_timestamp(text) };
    let local_time = i64::try_from(parse_timestamp(clock)?.0).ok()?;
    let local_time = DateTime::from_timestamp_millis(local_time)?.naive_utc();
    // For an ambiguous time at the end of daylight saving, take the earlier one.
    let at = zone.from_local_datetime(&local_time).earliest()?;
    u64::try_from(at.timestamp_millis()).ok().map(UnixMs)
}

/// Returns the local day number, counted from 1970-01-01.
#[must_use]
pub fn local_day(zone: &str, at: UnixMs) -> u32 {
    u32::try_from(local(zone, at).as_secs() / DAY_S).unwrap_or(u32::MAX)
}

/// Returns the date of a day since 1970-01-01, such as `2026-12-24`.
#[must_use]
pub fn day_text(day: u32) -> String {
    super::timestamp(UnixMs(u64::from(day) * DAY_S * 1000)).chars().take(10).collect()
}

/// Returns the first day of the month that contains `day`. Both are counted from 1970-01-01.
#[must_use]
pub fn first_of_month(day: u32) -> u32 {
    let date = DateTime::from_timestamp(i64::from(day) * 86_400, 0);
    day - date.map_or(0, |date| chrono::Datelike::day0(&date))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_times_of_mail_and_web_logs_need_a_known_zone() {
        for text in [
            "Mon, 2 Nov 2026 14:05:00 +0100 (CET)",
            "2 Nov 2026 13:05 GMT",
            "[02/Nov/2026:08:05:00 -0500]",
        ] {
            assert_eq!(parse_time(text), parse_timestamp("2026-11-02T13:05:00Z"), "{text}");
        }
        for text in ["2 Nov 2026 14:05:00 IST", "2 Nov 2026 14:05:00 A", "02/Nov/2026:08:05:00"] {
            assert_eq!(parse_time(text), None, "{text}");
        }
    }

    #[test]
    fn local_time_follows_the_zone_and_daylight_saving() {
        let hours = |zone: &str, at: &str| {
            let at = crate::parse_timestamp(at).unwrap();
            (local(zone, at).0 as i128 - at.0 as i128) / 3_600_000
        };
        let rows = [
            ("", 0, 0),
            ("Europe/Berlin", 1, 2),
            ("America/New_York", -5, -4),
            ("Asia/Tokyo", 9, 9),
            ("Nowhere", 0, 0),
        ];
        for (zone, winter, summer) in rows {
            let got = (hours(zone, "2026-01-15T12:00:00Z"), hours(zone, "2026-07-15T12:00:00Z"));
            assert_eq!(got, (winter, summer), "{zone}");
        }
        assert!(is_zone("") && is_zone("Europe/Berlin") && !is_zone("Nowhere"));
        let evening = crate::parse_timestamp("2026-07-15T22:30:00Z").unwrap();
        assert_eq!(local_day("Europe/Berlin", evening), local_day("", evening) + 1);
    }
}
