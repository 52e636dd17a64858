//! Parses a session's rate limits and timers from RADIUS attributes.

use crate::attributes::Reader;
use crate::dictionary::attr;
use crate::error::BadValue;
use model::parse_rate;

/// Minimum interim update interval. RFC 2869 §5.16. A smaller value is reported and raised to this.
pub const INTERIM_S_MIN: u32 = 60;

/// Minimum plausible rate. A smaller value was probably meant in kilobits or megabits.
const BPS_MIN: u64 = 1000;

/// Bits per second in each direction, if specified; 0 means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RateLimit {
    /// Towards the subscriber.
    pub down_bps: Option<u64>,
    /// From the subscriber.
    pub up_bps: Option<u64>,
}

impl RateLimit {
    /// Reads the rates. Each direction uses the first of these that specifies it:
    ///
    /// 1. Tandem-Rate-Down and Tandem-Rate-Up, in bits per second;
    /// 2. Mikrotik-Rate-Limit, `UP/DOWN` with k, M or G; the other fields (bursts, priority, guaranteed rate) are
    ///    ignored;
    /// 3. WISPr-Bandwidth-Max-Down and -Up, in bits per second, limited to 4.2 Gbit/s.
    ///
    /// Tandem's attributes take precedence because they can only be meant for this NAS.
    fn read(reader: &mut Reader<'_>) -> Self {
        let ours = Self {
            down_bps: reader.one_with(attr::TANDEM_RATE_DOWN, plausible),
            up_bps: reader.one_with(attr::TANDEM_RATE_UP, plausible),
        };
        let mikrotik = reader.one_with(attr::MIKROTIK_RATE_LIMIT, |text: String| mikrotik(&text));
        let wispr = |bps: u32| plausible(bps.into());
        let wispr = Self {
            down_bps: reader.one_with(attr::WISPR_BANDWIDTH_MAX_DOWN, wispr),
            up_bps: reader.one_with(attr::WISPR_BANDWIDTH_MAX_UP, wispr),
        };
        ours.or(mikrotik.unwrap_or_default()).or(wispr)
    }

    fn or(self, other: Self) -> Self {
        Self { down_bps: self.down_bps.or(other.down_bps), up_bps: self.up_bps.or(other.up_bps) }
    }
}

/// Rejects an implausibly low rate.
fn plausible(bps: u64) -> Result<u64, BadValue> {
    if (1..BPS_MIN).contains(&bps) { Err(BadValue::Slow(bps)) } else { Ok(bps) }
}

/// Parses the leading rates of a Mikrotik-Rate-Limit. "rx" is what the router receives, so upload comes first. A single
/// rate applies to both directions.
fn mikrotik(text: &str) -> Result<RateLimit, BadValue> {
    let mut rates = String::new();
    for word in text.split_whitespace() {
        // Allow spaces before units and around the slash. A word that starts with a digit begins the next field.
        let continues = rates.is_empty()
            || rates.ends_with('/')
            || word.starts_with(|c: char| c == '/' || c.is_ascii_alphabetic());
        if !continues {
            break;
        }
        rates.push_str(word);
    }
    let (up, down) = rates.split_once('/').unwrap_or((&rates, &rates));
    Ok(RateLimit { down_bps: Some(parse_rate(down)?), up_bps: Some(parse_rate(up)?) })
}

/// The attributes that an Access-Accept sets and a CoA-Request changes. `None` or an empty list means absent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// Rates.
    pub rate: RateLimit,
    /// Session-Timeout in seconds from the session's start.
    pub session_timeout_s: Option<u32>,
    /// Idle-Timeout in seconds.
    pub idle_timeout_s: Option<u32>,
    /// Acct-Interim-Interval in seconds, [`INTERIM_S_MIN`] at least.
    pub interim_s: Option<u32>,
    /// Filter-Id values, in order.
    pub filters: Vec<String>,
    /// Class attributes: opaque, echoed in all later accounting records.
    pub class: Vec<Vec<u8>>,
}

impl Limits {
    pub(crate) fn read(reader: &mut Reader<'_>) -> Self {
        Self {
            rate: RateLimit::read(reader),
            session_timeout_s: reader.number(attr::SESSION_TIMEOUT, 1, u32::MAX),
            idle_timeout_s: reader.number(attr::IDLE_TIMEOUT, 1, u32::MAX),
            interim_s: interim(reader),
            filters: reader.all(attr::FILTER_ID),
            class: reader.all(attr::CLASS),
        }
    }
}

fn interim(reader: &mut Reader<'_>) -> Option<u32> {
    let value = reader.one(attr::ACCT_INTERIM_INTERVAL)?;
    if value < INTERIM_S_MIN {
        let why = BadValue::Range { value, min: INTERIM_S_MIN, max: u32::MAX };
        reader.report(attr::ACCT_INTERIM_INTERVAL, why);
    }
    Some(value.max(INTERIM_S_MIN))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mikrotik_rate_has_the_upload_first() {
        let rate = |down, up| Some(RateLimit { down_bps: Some(down), up_bps: Some(up) });
        let billing = "206848k/206848k 0k/0k 0k/0k 0/0 8 103424k/103424k";
        for (text, want) in [
            ("10M/50M", rate(50_000_000, 10_000_000)),
            ("512k", rate(512_000, 512_000)),
            ("1000000/2G", rate(2_000_000_000, 1_000_000)),
            ("10M/50M 20M/100M 10M/50M 8/8 5", rate(50_000_000, 10_000_000)),
            ("0/0", rate(0, 0)),
            ("", None),
            ("/", None),
            ("10M/", None),
            ("+5/5", None),
            ("10M/5M 20M/10M 8M/4M 16/16 8", rate(5_000_000, 10_000_000)),
            (billing, rate(206_848_000, 206_848_000)),
            ("10 M/5 M", rate(5_000_000, 10_000_000)),
            ("10 M / 5 M 20 M/10 M", rate(5_000_000, 10_000_000)),
            ("10Mbps/5Mbps", rate(5_000_000, 10_000_000)),
            ("10,5M/5M", rate(5_000_000, 10_500_000)),
            ("10/5", None),
            ("10MB/5MB", None),
            ("18446744073709551615k", None),
        ] {
            assert_eq!(mikrotik(text).ok(), want, "{text:?}");
        }
    }
}
