//! Formatting of rates, sizes and times. With `--csv`, quantities are plain numbers of bit/s, bytes or seconds.

use crate::output::is_csv;
use api::model::{RateDigits, format_rate};
use api::types::zone::{self, TimeError};

/// Formats a rate limit in bits per second: `100M`, `1.5G`, `64k`, `unlimited`.
pub(crate) fn rate(bps: u64) -> String {
    if is_csv() {
        return bps.to_string();
    }
    if bps == 0 {
        return "unlimited".to_owned();
    }
    format_rate(bps, RateDigits::Tenths)
}

/// Formats a measured rate in bits per second, rounded to two significant digits: `0`, `64k`, `1.5M`.
pub(crate) fn measured_rate(bps: u64) -> String {
    if bps == 0 || is_csv() {
        return bps.to_string();
    }
    let second_digit = 10_u64.pow(bps.ilog10().saturating_sub(1));
    rate(bps.saturating_add(second_digit / 2) / second_digit * second_digit)
}

/// Formats a sum of rates or a guarantee, where 0 is none.
pub(crate) fn amount(bps: u64) -> String {
    if bps == 0 { "-".to_owned() } else { rate(bps) }
}

/// Formats a byte count with a decimal unit.
pub(crate) fn bytes(count: u64) -> String {
    if is_csv() {
        return count.to_string();
    }
    for (unit, name) in
        [(1_000_000_000_000, "TB"), (1_000_000_000, "GB"), (1_000_000, "MB"), (1000, "kB")]
    {
        if count >= unit {
            let tenths = count / (unit / 10);
            return format!("{}.{} {name}", tenths / 10, tenths % 10);
        }
    }
    format!("{count} B")
}

/// Formats a duration in seconds as hours and minutes.
pub(crate) fn hours(seconds: u64) -> String {
    if is_csv() {
        return seconds.to_string();
    }
    format!("{}:{:02}", seconds / 3600, seconds / 60 % 60)
}

/// Parses an ISO 8601 time, optionally with an offset or a zone name, or Unix seconds.
pub(crate) fn parse_time(text: &str) -> Result<u64, String> {
    if let Ok(seconds) = text.parse() {
        return Ok(seconds);
    }
    match zone::parse_time(text) {
        Ok(at) => Ok(at.as_secs()),
        Err(error @ (TimeError::NoZone | TimeError::Skipped | TimeError::Repeated(..))) => {
            Err(format!("{text:?} {error}"))
        }
        Err(TimeError::Malformed) => Err(format!(
            "{text:?} is not a time such as 2026-11-02T14:05:00Z or \"2026-11-02 14:05 Europe/Berlin\""
        )),
    }
}

/// Formats Unix seconds as RFC 3339 in UTC.
pub(crate) fn time(s: u64) -> String {
    api::types::timestamp(api::model::UnixMs(s.saturating_mul(1000)))
}

/// Formats an optional value, with `-` for `None`.
pub(crate) fn or_dash<T: ToString>(value: Option<T>) -> String {
    value.map_or_else(|| "-".to_owned(), |v| v.to_string())
}

/// Formats a boolean as `yes` or `no`.
pub(crate) fn yes_no(value: bool) -> &'static str {
    if value { "yes" } else { "no" }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::model::parse_rate;

    #[test]
    fn rates_round_trip() {
        let rows = [
            (0, "unlimited"),
            (1, "1"),
            (999, "999"),
            (1000, "1k"),
            (64_000, "64k"),
            (1_500_000, "1.5M"),
            (1_550_000, "1550k"),
            (100_000_000, "100M"),
            (2_500_000_000, "2.5G"),
            (1_000_000_000_000, "1000G"),
        ];
        for (bps, text) in rows {
            assert_eq!(rate(bps), text);
            assert!(bps < 1000 && bps > 0 || parse_rate(text) == Ok(bps), "{text}");
        }
        assert_eq!([0, 999, 1500, 7_040_000_000].map(bytes), ["0 B", "999 B", "1.5 kB", "7.0 GB"]);
        assert_eq!(hours(93_720), "26:02");
    }

    #[test]
    fn times_parse_in_utc_and_local_formats() {
        for text in [
            "1793628300",
            "2026-11-02T14:05:00Z",
            "2026-11-02 14:05",
            "2026-11-02 15:05 +01:00",
            "2026-11-02 15:05 Europe/Berlin",
        ] {
            assert_eq!(parse_time(text), Ok(1_793_628_300), "{text}");
        }
        assert!(parse_time("yesterday").unwrap_err().contains("Europe/Berlin"));
    }

    #[test]
    fn times_format_correctly_across_leap_years() {
        let rows = [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_400, "2000-02-29T00:00:00Z"),
            (1_700_000_000, "2023-11-14T22:13:20Z"),
            (1_709_251_199, "2024-02-29T23:59:59Z"),
            (4_102_444_800, "2100-01-01T00:00:00Z"),
            (4_107_542_400, "2100-03-01T00:00:00Z"),
        ];
        for (s, text) in rows {
            assert_eq!(time(s), text);
        }
    }
}
