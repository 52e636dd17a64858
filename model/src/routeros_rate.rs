//! The `rate-limit` of RouterOS. RADIUS carries it as Mikrotik-Rate-Limit, and the importer finds it in profiles.

use crate::DownAndUp;

/// Returns the values of one field. RouterOS names first what the router receives, which is the upload. A single value
/// applies to both directions.
fn values(field: &str) -> DownAndUp<String> {
    let (up, down) = field.split_once('/').unwrap_or((field, field));
    DownAndUp { down: down.to_owned(), up: up.to_owned() }
}

/// The fields of a text such as `5M/20M 10M/40M 4M/15M 8/8 8 1M/2M`. All but the first are optional.
///
/// The values are text, because a number without a unit is judged differently in each source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RouterOsRateLimit {
    /// The lasting rates.
    pub rates: DownAndUp<String>,
    /// The rates of a burst.
    pub peaks: Option<DownAndUp<String>>,
    /// The average rates below which a burst is allowed; by default the lasting rates.
    pub thresholds: Option<DownAndUp<String>>,
    /// The times over which that average is taken; by default one second.
    pub times: Option<DownAndUp<String>>,
    /// The priority of the queue.
    pub priority: Option<String>,
    /// The guaranteed rates.
    pub guaranteed: Option<DownAndUp<String>>,
}

impl RouterOsRateLimit {
    /// Splits a text into its fields.
    #[must_use]
    pub fn new(text: &str) -> Self {
        let fields = Self::split(text);
        let pair = |index: usize| fields.get(index).map(|field| values(field));
        Self {
            rates: pair(0).unwrap_or_default(),
            peaks: pair(1),
            thresholds: pair(2),
            times: pair(3),
            priority: fields.get(4).cloned(),
            guaranteed: pair(5),
        }
    }

    /// Returns the fields as they are written, but without the spaces that people put before units and around a slash.
    #[must_use]
    pub fn split(text: &str) -> Vec<String> {
        let mut fields: Vec<String> = Vec::new();
        for word in text.split_whitespace() {
            let is_rest = word.starts_with(|c: char| c == '/' || c.is_ascii_alphabetic());
            match fields.last_mut() {
                Some(last) if is_rest || last.ends_with('/') => last.push_str(word),
                Some(_) | None => fields.push(word.to_owned()),
            }
        }
        fields
    }

    /// Returns for how many milliseconds a burst lasts after a pause, or `None` if the values allow no burst.
    ///
    /// RouterOS allows the peak while the average over the time is below the threshold.
    #[must_use]
    pub fn burst_ms(rate_bps: u64, peak_bps: u64, threshold_bps: u64, time_s: u32) -> Option<u32> {
        if rate_bps == 0 || peak_bps <= rate_bps || threshold_bps == 0 || time_s == 0 {
            return None;
        }
        let allowance = u128::from(threshold_bps.min(peak_bps)) * u128::from(time_s) * 1000;
        Some(u32::try_from(allowance / u128::from(peak_bps)).unwrap_or(u32::MAX))
    }
}
