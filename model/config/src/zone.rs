//! Time zone conversions.
//!
//! The rules come from the host's tzdata, which gets updates when a country changes its clocks. Hosts can therefore
//! differ, so nothing that the state machine applies may use this module.

use super::parse_timestamp;
use jiff::Timestamp;
use jiff::civil::{Date, DateTime};
use jiff::fmt::temporal::DateTimeParser;
use jiff::fmt::{rfc2822, strtime};
use jiff::tz::{AmbiguousOffset, TimeZone, TimeZoneDatabase};
use model::UnixMs;
use std::ops::Range;
use std::sync::LazyLock;

/// Seconds per day.
const DAY_S: u64 = 86_400;
const SECOND_MS: u64 = 1000;
const HOST_RULES_DIR: &str = "/usr/share/zoneinfo";
/// The names of zones in RFC 2822 §4.3. Others, such as IST, have several meanings.
const MAIL_ZONES: [&str; 10] =
    ["UT", "GMT", "EST", "EDT", "CST", "CDT", "MST", "MDT", "PST", "PDT"];

static HOST_RULES: LazyLock<Option<TimeZoneDatabase>> =
    LazyLock::new(|| TimeZoneDatabase::from_dir(HOST_RULES_DIR).ok());

/// Returns the rules of the zone `name`.
fn find(name: &str) -> Option<TimeZone> {
    if name.is_empty() {
        return Some(TimeZone::UTC);
    }
    // Without the built-in rules, schedules would run in UTC on a host without tzdata. Debian 13 also keeps older names,
    // such as Europe/Kiev, in a package that is rarely installed.
    let zone = of_host(name).or_else(|| TimeZoneDatabase::bundled().get(name).ok())?;
    // The library has a placeholder by the name Etc/Unknown.
    if zone.is_unknown() { None } else { Some(zone) }
}

fn of_host(name: &str) -> Option<TimeZone> {
    HOST_RULES.as_ref()?.get(name).ok()
}

/// Returns whether this host had time zone data when the process first needed it. Otherwise the built-in rules apply.
#[must_use]
pub fn host_has_rules() -> bool {
    HOST_RULES.is_some()
}

/// Returns whether `name` is a known time zone; empty means UTC.
#[must_use]
pub fn is_zone(name: &str) -> bool {
    find(name).is_some()
}

fn to_timestamp(at: UnixMs) -> Option<Timestamp> {
    Timestamp::from_millisecond(i64::try_from(at.0).ok()?).ok()
}

fn to_unix(at: Timestamp) -> Option<UnixMs> {
    u64::try_from(at.as_millisecond()).ok().map(UnixMs)
}

/// Shifts `at` by the zone's offset, so that it reads as local time when formatted as UTC. An unknown zone counts as
/// UTC.
#[must_use]
pub fn local(zone: &str, at: UnixMs) -> UnixMs {
    let (Some(zone), Some(instant)) = (find(zone), to_timestamp(at)) else { return at };
    let offset_s = zone.to_offset(instant).seconds();
    UnixMs(at.0.saturating_add_signed(i64::from(offset_s) * 1000))
}

/// Why a text names no single time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimeError {
    /// It has no known form.
    #[error("is not a time such as 2026-11-02 14:05:07")]
    Malformed,
    /// It is a local time, and nothing says of which zone.
    #[error(
        "has no time zone: add one, as in \"2026-11-02 14:05 Europe/Berlin\" or \"2026-11-02 14:05 UTC\", or set system.timezone"
    )]
    NoZone,
    /// It is in the hour that the start of daylight saving skips.
    #[error("does not exist, because the clocks were put forward")]
    Skipped,
    /// It is in the hour that the end of daylight saving repeats.
    #[error(
        "occurs twice, because the clocks were put back: use UTC, in which it is {} or {}",
        super::timestamp(*.0),
        super::timestamp(*.1)
    )]
    Repeated(UnixMs, UnixMs),
}

/// Returns the start of the period that [`parse_period`] reads. A time without a zone is in UTC.
///
/// # Errors
/// The text is no time, or a local time that a change of the clocks skips or repeats.
pub fn parse_time(text: &str) -> Result<UnixMs, TimeError> {
    Ok(parse_period(text, "UTC")?.start)
}

/// Returns all of the time that a text names: `14:05` is a minute, and a date is a day.
///
/// The text is like that of [`parse_timestamp`], optionally followed by an offset or a time zone name, or it is from a
/// mail header or a web server's log. A time that names no zone is in `default_zone`.
///
/// # Errors
/// The text is no time, a change of the clocks skips or repeats it, or it has no zone and `default_zone` is empty.
pub fn parse_period(text: &str, default_zone: &str) -> Result<Range<UnixMs>, TimeError> {
    let text = text.trim();
    if let Some(at) = of_web_log(text) {
        return period(at, SECOND_MS);
    }
    if let Some(at) = of_mail(text) {
        let clock = text.split_whitespace().find(|word| word.contains(':'));
        return period(at, precision_ms(clock.unwrap_or_default())?);
    }

    let (local, named_zone) = split_zone(text)?;
    let as_utc = parse_timestamp(local).and_then(to_timestamp).ok_or(TimeError::Malformed)?;
    let start = TimeZone::UTC.to_datetime(as_utc);
    let zone = match named_zone {
        Some(zone) => zone,
        None if default_zone.is_empty() => return Err(TimeError::NoZone),
        None => find(default_zone).ok_or(TimeError::NoZone)?,
    };
    match local.split_once(['T', ' ']) {
        Some((_, clock)) => period(instant_in(&zone, start)?, precision_ms(clock)?),
        None => day_in(&zone, start.date()).ok_or(TimeError::Malformed),
    }
}

/// Separates the date and the time of day from the zone that follows them, if any does.
fn split_zone(text: &str) -> Result<(&str, Option<TimeZone>), TimeError> {
    if let Some((local, name)) = text.rsplit_once(' ')
        && let Some(zone) = find(name)
    {
        return without_offset(local.trim_end(), zone);
    }
    // The search for an offset begins after the date, which has dashes of its own.
    let Some(date_end) = text.find(['T', ' ']) else { return Ok((text, None)) };
    let Some(clock_length) = text[date_end..].find(['Z', '+', '-']) else {
        return Ok((text, None));
    };
    let (local, offset) = text.split_at(date_end + clock_length);
    let zone = match offset {
        "Z" => TimeZone::UTC,
        _ if offset.starts_with('Z') => return Err(TimeError::Malformed),
        _ => DateTimeParser::new().parse_time_zone(offset).map_err(|_| TimeError::Malformed)?,
    };
    Ok((local.trim_end(), Some(zone)))
}

/// Refuses a time that has an offset besides the name of a zone, because the two may contradict each other.
fn without_offset(local: &str, zone: TimeZone) -> Result<(&str, Option<TimeZone>), TimeError> {
    match local.split_once(['T', ' ']) {
        Some((_, clock)) if clock.contains(['Z', '+', '-']) => Err(TimeError::Malformed),
        Some(_) | None => Ok((local, Some(zone))),
    }
}

/// Returns the length of the last unit in a time of day, such as a minute for `14:05`.
fn precision_ms(clock: &str) -> Result<u64, TimeError> {
    let whole = clock.split(['.', ',']).next().unwrap_or_default();
    let has_fraction = whole.len() < clock.len();
    match (whole.bytes().filter(u8::is_ascii_digit).count(), has_fraction) {
        (2, false) => Ok(3600 * SECOND_MS),
        (4, false) => Ok(60 * SECOND_MS),
        (6, false) => Ok(SECOND_MS),
        (6, true) => Ok(1),
        _ => Err(TimeError::Malformed),
    }
}

fn period(start: Timestamp, length_ms: u64) -> Result<Range<UnixMs>, TimeError> {
    let start = to_unix(start).ok_or(TimeError::Malformed)?;
    Ok(start..UnixMs(start.0 + length_ms))
}

/// Returns the only instant at which the clocks of `zone` show `local`.
fn instant_in(zone: &TimeZone, local: DateTime) -> Result<Timestamp, TimeError> {
    let at = zone.to_ambiguous_timestamp(local);
    let earlier = at.earlier().map_err(|_| TimeError::Malformed)?;
    match at.offset() {
        AmbiguousOffset::Unambiguous { .. } => Ok(earlier),
        AmbiguousOffset::Gap { .. } => Err(TimeError::Skipped),
        AmbiguousOffset::Fold { .. } => match (to_unix(earlier), at.later().ok().and_then(to_unix))
        {
            (Some(earlier), Some(later)) => Err(TimeError::Repeated(earlier, later)),
            _ => Err(TimeError::Malformed),
        },
    }
}

/// Returns the time that a date lasts in `zone`.
fn day_in(zone: &TimeZone, date: Date) -> Option<Range<UnixMs>> {
    // A day on which the clocks change does not have 24 hours. If they skip midnight, this gives the time of the change.
    let start = date.to_zoned_datetime(zone.clone()).ok()?;
    let end = date.tomorrow().ok()?.to_zoned_datetime(zone.clone()).ok()?;
    Some(to_unix(start.timestamp())?..to_unix(end.timestamp())?)
}

fn of_mail(text: &str) -> Option<Timestamp> {
    // The library reads an unknown zone name as UTC, so only the names in `MAIL_ZONES` and numeric offsets may pass.
    let before_comment = text.split('(').next()?;
    let zone = before_comment.split_whitespace().next_back()?;
    let is_named = MAIL_ZONES.iter().any(|known| zone.eq_ignore_ascii_case(known));
    if !is_named && !zone.starts_with(['+', '-']) {
        return None;
    }
    Some(rfc2822::parse(text).ok()?.timestamp())
}

fn of_web_log(text: &str) -> Option<Timestamp> {
    let text = text.trim_matches(['[', ']']);
    let parsed = strtime::parse("%d/%b/%Y:%T %z", text);
    let parsed = parsed.or_else(|_| strtime::parse("%d/%b/%Y:%T %:z", text));
    parsed.ok()?.to_timestamp().ok()
}

/// Returns the time at which a date, such as `2026-12-24`, ends in `zone`. Returns `None` for an invalid date or zone.
#[must_use]
pub fn end_of_day(zone: &str, date: &str) -> Option<UnixMs> {
    let date = TimeZone::UTC.to_datetime(to_timestamp(parse_timestamp(date)?)?).date();
    Some(day_in(&find(zone)?, date)?.end)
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
    let Some(midnight) = to_timestamp(UnixMs(u64::from(day) * DAY_S * 1000)) else { return day };
    let day_of_month = TimeZone::UTC.to_datetime(midnight).day();
    day - u32::from(day_of_month.unsigned_abs() - 1)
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
            assert_eq!(parse_time(text).ok(), parse_timestamp("2026-11-02T13:05:00Z"), "{text}");
        }
        for text in ["2 Nov 2026 14:05:00 IST", "2 Nov 2026 14:05:00 A", "02/Nov/2026:08:05:00"] {
            assert_eq!(parse_time(text), Err(TimeError::Malformed), "{text}");
        }
    }

    #[test]
    fn a_local_time_is_read_with_the_rules_of_its_zone() {
        let at = |text| parse_timestamp(text).unwrap();
        let twice = TimeError::Repeated(at("2026-10-25T00:30:00Z"), at("2026-10-25T01:30:00Z"));
        let rows = [
            // Paraguay has kept its summer time since October 2024.
            ("2026-07-01 12:00 America/Asuncion", Ok(at("2026-07-01T15:00:00Z"))),
            ("2026-07-01 12:00 Europe/Kiev", Ok(at("2026-07-01T09:00:00Z"))),
            ("2026-10-25 02:30 Europe/Berlin", Err(twice)),
            ("2026-03-29 02:30 Europe/Berlin", Err(TimeError::Skipped)),
            ("2026-07-01 12:00 ../../../etc/localtime", Err(TimeError::Malformed)),
            ("2026-07-01 12:00 Etc/Unknown", Err(TimeError::Malformed)),
        ];
        for (text, want) in rows {
            assert_eq!(parse_time(text), want, "{text}");
        }
    }

    #[test]
    fn a_period_is_as_long_as_the_last_unit_that_was_typed() {
        let rows = [
            ("2026-11-02 14:05", "2026-11-02T17:05:00Z", 60_000),
            ("2026-11-02T14:05:07", "2026-11-02T17:05:07Z", 1000),
            ("2026-11-02 14:05:07.250", "2026-11-02T17:05:07.250Z", 1),
            ("2026-11-02", "2026-11-02T03:00:00Z", 86_400_000),
            ("2026-11-02T14:05Z", "2026-11-02T14:05:00Z", 60_000),
            ("2026-11-02 14:05 UTC", "2026-11-02T14:05:00Z", 60_000),
            ("2026-11-02T14:05-05:00", "2026-11-02T19:05:00Z", 60_000),
            ("2026-11-02 14:05:00 +0100", "2026-11-02T13:05:00Z", 1000),
            ("2026-11-02 +01:00", "2026-11-01T23:00:00Z", 86_400_000),
            ("2026-10-25 Europe/Berlin", "2026-10-24T22:00:00Z", 25 * 3_600_000),
            ("2 Nov 2026 13:05 GMT", "2026-11-02T13:05:00Z", 60_000),
            ("[02/Nov/2026:08:05:00 -0500]", "2026-11-02T13:05:00Z", 1000),
        ];
        for (text, start, length_ms) in rows {
            let start = parse_timestamp(start).unwrap();
            let want = start..UnixMs(start.0 + length_ms);
            assert_eq!(parse_period(text, "America/Sao_Paulo"), Ok(want), "{text}");
        }
    }

    #[test]
    fn a_period_needs_exactly_one_zone() {
        for text in ["2026-11-02", "2026-11-02 14:05", "2026-11-02T14:05:07"] {
            assert_eq!(parse_period(text, ""), Err(TimeError::NoZone), "{text}");
        }
        for text in
            ["2026-11-02T14:05Z Europe/Berlin", "2026-11-02 14:05 Zulu1", "2026-11-02 14:05 +x"]
        {
            assert_eq!(parse_period(text, "UTC"), Err(TimeError::Malformed), "{text}");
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
