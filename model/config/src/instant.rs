//! Formatting and parsing of timestamps.

use model::UnixMs;
use time::format_description::well_known::{Iso8601, Rfc3339};
use time::{Date, OffsetDateTime, PrimitiveDateTime};

/// Formats a time as RFC 3339 in UTC, with milliseconds.
#[must_use]
pub fn timestamp(at: UnixMs) -> String {
    let nanos = i128::from(at.0) * 1_000_000;
    OffsetDateTime::from_unix_timestamp_nanos(nanos)
        .ok()
        .and_then(|at| at.format(&Rfc3339).ok())
        .unwrap_or_default()
}

/// Parses an ISO 8601 timestamp; a space may replace the `T`. The offset defaults to UTC and the time to midnight.
/// Returns `None` for invalid text and for times before 1970.
#[must_use]
pub fn parse_timestamp(text: &str) -> Option<UnixMs> {
    let text = text.trim().replacen(' ', "T", 1);
    let format = &Iso8601::DEFAULT;
    let at = OffsetDateTime::parse(&text, format)
        .or_else(|_| PrimitiveDateTime::parse(&text, format).map(PrimitiveDateTime::assume_utc))
        .or_else(|_| Date::parse(&text, format).map(|day| day.midnight().assume_utc()))
        .ok()?;
    u64::try_from(at.unix_timestamp_nanos() / 1_000_000).ok().map(UnixMs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_round_trip_and_common_variants_parse() {
        let at = UnixMs(1_520_689_457_234);
        for text in [
            &timestamp(at),
            "2018-03-10T13:44:17.234Z",
            "2018-03-10T14:44:17.234035+01:00",
            "2018-03-10 13:44:17.234",
        ] {
            assert_eq!(parse_timestamp(text), Some(at), "{text}");
        }
        assert_eq!(parse_timestamp("2018-03-10"), Some(UnixMs(1_520_640_000_000)));
        for text in ["", "now", "2018-13-01", "1969-12-31", "2018-03-10T25:00:00Z", "1520689457"] {
            assert_eq!(parse_timestamp(text), None, "{text}");
        }
    }
}
