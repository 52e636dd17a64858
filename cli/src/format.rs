//! Formatting of rates, sizes and times. With `--csv`, quantities are plain numbers of bit/s, bytes or seconds.

use crate::output::is_csv;

/// Formats a rate limit in bits per second: `100M`, `1.5G`, `64k`, `unlimited`.
pub(crate) fn rate(bps: u64) -> String {
    if is_csv() {
        return bps.to_string();
    }
    if bps == 0 {
        return "unlimited".to_owned();
    }
    for (unit, suffix) in [(1_000_000_000, "G"), (1_000_000, "M"), (1000, "k")] {
        if bps >= unit && bps.is_multiple_of(unit / 10) {
            let (whole, tenth) = (bps / unit, bps % unit / (unit / 10));
            return if tenth == 0 {
                format!("{whole}{suffix}")
            } else {
                format!("{whole}.{tenth}{suffix}")
            };
        }
    }
    bps.to_string()
}

/// Formats a measured rate in bits per second, rounded to two significant digits: `0`, `64k`, `1.5M`.
pub(crate) fn measured_rate(bps: u64) -> String {
    let step = 10_u64.pow(bps.checked_ilog10().unwrap_or(0).saturating_sub(1));
    if bps == 0 || is_csv() {
        bps.to_string()
    } else {
        rate(bps.saturating_add(step / 2) / step * step)
    }
}

/// Formats a sum of rates or a guarantee, where 0 is none.
pub(crate) fn amount(bps: u64) -> String {
    or_dash((bps > 0).then(|| rate(bps)))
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
    let seconds = text.parse().ok();
    let at = || api::types::zone::parse_time(text).map(|at| at.as_secs());
    seconds.or_else(at).ok_or_else(|| {
        format!(
            "{text:?} is not a time such as 2026-11-02T14:05:00Z or \"2026-11-02 14:05 Europe/Berlin\""
        )
    })
}

/// Formats Unix seconds as RFC 3339 in UTC.
pub(crate) fn time(s: u64) -> String {
    let (days, rest) = (s / 86_400, s % 86_400);
    // Days since 0000-03-01, so that the leap day ends a year; 400 years have 146,097 days.
    let z = days + 719_468;
    let (era, day) = (z / 146_097, z % 146_097);
    let year = (day - day / 1460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let month = (5 * day + 2) / 153; // 0 is March
    let d = day - (153 * month + 2) / 5 + 1;
    let m = if month < 10 { month + 3 } else { month - 9 };
    let y = era * 400 + year + u64::from(m <= 2);
    let (h, min, s) = (rest / 3600, rest / 60 % 60, rest % 60);
    format!("{y:04}-{m:02}-{d:02}T{h:02}:{min:02}:{s:02}Z")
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
