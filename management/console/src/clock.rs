//! Time formatting in the site's time zone, which all pages use.

use api::types::timestamp;
use api::types::zone::local;
use model::UnixMs;
use std::time::UNIX_EPOCH;

/// Returns the system time.
#[expect(clippy::disallowed_methods, reason = "pages show the time of rendering")]
pub(crate) fn now() -> UnixMs {
    let since = std::time::SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    UnixMs(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// The site's time zone and the time at which a page is rendered.
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    /// Empty for UTC.
    zone: String,
    pub(crate) now: UnixMs,
}

impl Clock {
    pub(crate) fn new(zone: &str, now: UnixMs) -> Self {
        Self { zone: zone.to_owned(), now }
    }

    /// Returns a clock with the same zone at another time.
    pub(crate) fn at(&self, now: UnixMs) -> Self {
        Self { now, ..self.clone() }
    }

    pub(crate) fn configured_zone(&self) -> Option<&str> {
        if self.zone.is_empty() { None } else { Some(&self.zone) }
    }

    pub(crate) fn zone(&self) -> &str {
        self.configured_zone().unwrap_or("UTC")
    }

    /// Formats date and time, such as `2026-12-24 14:03:07`.
    pub(crate) fn exact(&self, at: UnixMs) -> String {
        timestamp(local(&self.zone, at)).replacen('T', " ", 1).chars().take(19).collect()
    }

    /// Returns today's date, such as `2026-12-24`.
    pub(crate) fn today(&self) -> String {
        self.exact(self.now).split(' ').next().unwrap_or_default().to_owned()
    }

    /// Formats a Unix time as hours and minutes, with the date unless it is today.
    pub(crate) fn when(&self, at_s: u64) -> String {
        let text = self.to_the_second(at_s);
        text.rsplit_once(':').map_or_default(|(minute, _)| minute.to_owned())
    }

    /// Like [`Self::when`], with seconds.
    pub(crate) fn to_the_second(&self, at_s: u64) -> String {
        let at = self.exact(UnixMs(at_s.saturating_mul(1000)));
        match at.split_once(' ') {
            Some((day, time)) if self.today() == day => time.to_owned(),
            _ => at,
        }
    }

    /// Formats the current time.
    pub(crate) fn time(&self) -> String {
        self.to_the_second(self.now.as_secs())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_date_is_omitted_for_today() {
        let now = UnixMs(1_766_620_800_000); // 2025-12-25 00:00 UTC
        let minute_ago = now.as_secs() - 60;
        let (utc, berlin) = (Clock::new("", now), Clock::new("Europe/Berlin", now));
        assert_eq!(utc.when(minute_ago), "2025-12-24 23:59");
        assert_eq!(berlin.when(minute_ago), "00:59");
        assert_eq!(berlin.to_the_second(minute_ago), "00:59:00");
        assert_eq!(
            (berlin.today(), berlin.time()),
            ("2025-12-25".to_owned(), "01:00:00".to_owned())
        );
        assert_eq!((utc.zone(), berlin.zone()), ("UTC", "Europe/Berlin"));
    }
}
