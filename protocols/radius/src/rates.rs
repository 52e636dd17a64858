//! The attributes that carry a rate, with each vendor's unit and order.

use crate::attributes::{AttributeId, Reader};
use crate::dictionary::attr;
use crate::error::BadValue;
use model::{Burst, Direction, DownAndUp, Rate, RouterOsRateLimit, parse_rate};

/// Minimum plausible rate. A smaller value was probably meant in kilobits or megabits.
const BPS_MIN: u64 = 1000;
/// A Mikrotik-Rate-Limit without a unit is reported below this rate, since it was probably meant in kilobits.
const UNITLESS_BPS_MIN: u64 = 64_000;

/// Bits per second in each direction, if specified; 0 means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RateLimit {
    /// Towards the subscriber.
    pub down_bps: Option<u64>,
    /// From the subscriber.
    pub up_bps: Option<u64>,
}

/// How an integer attribute expresses a rate.
#[derive(Clone, Copy)]
enum Unit {
    /// Bits per second in 64 bits.
    Bps64,
    Bps,
    /// Bits per second, where 0 means that there is no peak rate.
    PeakBps,
    Kbps,
}

type Parser = fn(&str) -> Result<RateLimit, BadValue>;

enum Source {
    /// An attribute for each direction.
    Pair {
        down: AttributeId,
        up: AttributeId,
        unit: Unit,
    },
    Text(AttributeId, Parser),
    /// A text that may be repeated, and may have other meanings.
    Texts(AttributeId, Parser),
}

const fn pair(down: AttributeId, up: AttributeId, unit: Unit) -> Source {
    Source::Pair { down, up, unit }
}

/// Each direction uses the first row that specifies it. Tandem's attributes come first because they can only be meant
/// for this NAS. A vendor's "input" is the subscriber's upload.
const SOURCES: &[Source] = &[
    pair(attr::TANDEM_RATE_DOWN, attr::TANDEM_RATE_UP, Unit::Bps64),
    Source::Text(attr::MIKROTIK_RATE_LIMIT, mikrotik),
    pair(attr::WISPR_BANDWIDTH_MAX_DOWN, attr::WISPR_BANDWIDTH_MAX_UP, Unit::Bps),
    pair(attr::PPPD_DOWNSTREAM_SPEED_LIMIT, attr::PPPD_UPSTREAM_SPEED_LIMIT, Unit::Kbps),
    pair(attr::RP_DOWNSTREAM_SPEED_LIMIT, attr::RP_UPSTREAM_SPEED_LIMIT, Unit::Kbps),
    pair(attr::HUAWEI_OUTPUT_PEAK_RATE, attr::HUAWEI_INPUT_PEAK_RATE, Unit::PeakBps),
    pair(attr::HUAWEI_OUTPUT_AVERAGE_RATE, attr::HUAWEI_INPUT_AVERAGE_RATE, Unit::Bps),
    pair(attr::NETELASTIC_OUTPUT_PEAK_RATE, attr::NETELASTIC_INPUT_PEAK_RATE, Unit::PeakBps),
    pair(attr::NETELASTIC_OUTPUT_AVERAGE_RATE, attr::NETELASTIC_INPUT_AVERAGE_RATE, Unit::Bps),
    Source::Texts(attr::CISCO_AVPAIR, cisco_rate_limit),
    Source::Texts(attr::CISCO_ACCOUNT_INFO, cisco_qos),
];

/// Whether an attribute can carry a rate. Filter-Id does not count, since it has other meanings first.
#[must_use]
pub fn is_rate(id: AttributeId) -> bool {
    SOURCES.iter().any(|source| match *source {
        Source::Pair { down, up, .. } => id == down || id == up,
        Source::Text(own, _) | Source::Texts(own, _) => id == own,
    })
}

impl RateLimit {
    /// Reads the rates by the priority of [`SOURCES`]. All sources are read, so that each bad value is reported.
    pub(crate) fn read(reader: &mut Reader<'_>) -> Self {
        let mut rate = Self::default();
        for source in SOURCES {
            let found = match *source {
                Source::Pair { down, up, unit } => {
                    Self { down_bps: unit.read(reader, down), up_bps: unit.read(reader, up) }
                }
                Source::Text(id, parse) => {
                    reader.one_with(id, |text: String| parse(&text)).unwrap_or_default()
                }
                Source::Texts(id, parse) => {
                    let rates = reader.all_with(id, |text: String| parse(&text));
                    rates.into_iter().fold(Self::default(), Self::or)
                }
            };
            rate = rate.or(found);
        }
        rate
    }

    /// Takes each direction that `self` does not specify from `other`.
    pub(crate) fn or(self, other: Self) -> Self {
        Self { down_bps: self.down_bps.or(other.down_bps), up_bps: self.up_bps.or(other.up_bps) }
    }

    fn both(down_bps: u64, up_bps: u64) -> Self {
        Self { down_bps: Some(down_bps), up_bps: Some(up_bps) }
    }
}

impl Unit {
    fn read(self, reader: &mut Reader<'_>, id: AttributeId) -> Option<u64> {
        match self {
            Self::Bps64 => reader.one_with(id, plausible),
            Self::Bps => reader.one_with(id, |bps: u32| plausible(bps.into())),
            Self::PeakBps => Self::Bps.read(reader, id).filter(|bps| *bps > 0),
            Self::Kbps => reader.one_with(id, |kbps: u32| Ok(parse_rate(&format!("{kbps}k"))?)),
        }
    }
}

/// Rejects an implausibly low rate.
pub(crate) fn plausible(bps: u64) -> Result<u64, BadValue> {
    if (1..BPS_MIN).contains(&bps) { Err(BadValue::Slow(bps)) } else { Ok(bps) }
}

/// Parses the rates of a Mikrotik-Rate-Limit.
fn mikrotik(text: &str) -> Result<RateLimit, BadValue> {
    let DownAndUp { down, up } = RouterOsRateLimit::new(text).rates;
    Ok(RateLimit::both(parse_rate(&down)?, parse_rate(&up)?))
}

/// Returns the burst of a Mikrotik-Rate-Limit.
pub(crate) fn mikrotik_burst(text: &str, rate: RateLimit) -> Result<Option<Burst>, BadValue> {
    let (down_bps, down_ms) = mikrotik_peak(text, rate.down_bps, Direction::Down)?;
    let (up_bps, up_ms) = mikrotik_peak(text, rate.up_bps, Direction::Up)?;
    let burst = Burst { down_bps, up_bps, down_ms, up_ms };
    if burst == Burst::default() { Ok(None) } else { Ok(Some(burst)) }
}

/// Returns the rate and the milliseconds of the burst in one direction. Both are 0 if there is none.
fn mikrotik_peak(
    text: &str,
    rate_bps: Option<u64>,
    direction: Direction,
) -> Result<(u64, u32), BadValue> {
    let limit = RouterOsRateLimit::new(text);
    let Some(peaks) = &limit.peaks else { return Ok((0, 0)) };
    let rate_bps = rate_bps.unwrap_or(0);
    let peak_bps = parse_rate(&peaks[direction])?;
    let threshold_bps = match &limit.thresholds {
        Some(thresholds) => parse_rate(&thresholds[direction])?,
        None => rate_bps,
    };
    let time_s = match &limit.times {
        Some(times) => times[direction].trim_end_matches('s').parse::<u16>(),
        None => Ok(1),
    };
    let time_s = time_s.map_err(|_| BadValue::Syntax(text.to_owned()))?;
    match RouterOsRateLimit::burst_ms(rate_bps, peak_bps, threshold_bps, time_s.into()) {
        Some(ms) => Ok((peak_bps, ms)),
        None => Ok((0, 0)),
    }
}

/// Returns the guaranteed rates of a Mikrotik-Rate-Limit. RouterOS guarantees the whole rate if they are absent,
/// which would keep a shared limit from slowing anybody.
pub(crate) fn mikrotik_guaranteed(text: &str) -> Result<Option<Rate>, BadValue> {
    let Some(field) = RouterOsRateLimit::new(text).guaranteed else { return Ok(None) };
    let [down, up] = [field.down, field.up].map(|text| text.parse().or_else(|_| parse_rate(&text)));
    let rate = Rate { down_bps: down?, up_bps: up? };
    if rate == Rate::default() { Ok(None) } else { Ok(Some(rate)) }
}

/// Returns a further part of a Mikrotik-Rate-Limit, if that attribute has given `rate`.
pub(crate) fn read_mikrotik<T>(
    reader: &mut Reader<'_>,
    rate: RateLimit,
    parse: impl FnOnce(&str) -> Result<Option<T>, BadValue>,
) -> Option<T> {
    let text = str::from_utf8(reader.peek(attr::MIKROTIK_RATE_LIMIT)?).ok()?;
    if mikrotik(text).ok()? != rate {
        return None;
    }
    match parse(text) {
        Ok(part) => part,
        Err(why) => {
            reader.report(attr::MIKROTIK_RATE_LIMIT, why);
            None
        }
    }
}

/// Reports a Mikrotik-Rate-Limit that is valid, but probably lacks its unit, or that asks for a priority.
pub(crate) fn report_mikrotik_warnings(reader: &mut Reader<'_>) {
    let Some(octets) = reader.peek(attr::MIKROTIK_RATE_LIMIT) else { return };
    let Ok(text) = str::from_utf8(octets) else { return };

    // 8 is the default priority.
    let priority = RouterOsRateLimit::new(text).priority;
    if priority.is_some_and(|priority| priority != "8") {
        reader.report(attr::MIKROTIK_RATE_LIMIT, BadValue::Priority);
    }

    let has_unit = text.contains(char::is_alphabetic);
    if !has_unit
        && let Ok(rate) = mikrotik(text)
        && let Some(bps) = rate.down_bps
        && (1..UNITLESS_BPS_MIN).contains(&bps)
    {
        reader.report(attr::MIKROTIK_RATE_LIMIT, BadValue::Slow(bps));
    }
}

/// Parses a Filter-Id as accel-ppp and VyOS do: `DOWN/UP` or one rate for both, in kbit/s unless it has a unit.
pub(crate) fn filter_id(text: &str) -> Option<RateLimit> {
    let (down, up) = text.split_once(['/', '\\', ':']).unwrap_or((text, text));
    Some(RateLimit::both(filter_id_bps(down)?, filter_id_bps(up)?))
}

/// Parses one direction of a Filter-Id; `None` if the text is no rate.
fn filter_id_bps(text: &str) -> Option<u64> {
    let text = text.trim();
    // A comma would introduce a time range.
    if !text.starts_with(|c: char| c.is_ascii_digit()) || text.contains(',') {
        return None;
    }
    let unit = if text.ends_with(|c: char| c.is_ascii_digit()) { "k" } else { "" };
    parse_rate(&format!("{text}{unit}")).ok()
}

/// Parses a word of digits as bits per second. `text` is the attribute's whole value, for the error.
fn bps(word: Option<&str>, text: &str) -> Result<u64, BadValue> {
    match word {
        Some(word) if word.bytes().all(|c| c.is_ascii_digit()) => Ok(parse_rate(word)?),
        Some(_) | None => Err(BadValue::Syntax(text.to_owned())),
    }
}

/// Accepts a value that is no rate if the table gives it another meaning.
fn no_rate(id: AttributeId, text: &str) -> Result<RateLimit, BadValue> {
    if crate::table::is_built_in(id, text.as_bytes()) {
        Ok(RateLimit::default())
    } else {
        Err(BadValue::NoEffect)
    }
}

/// Parses `lcp:interface-config=rate-limit output BPS …`, or the same with `input`.
fn cisco_rate_limit(text: &str) -> Result<RateLimit, BadValue> {
    let Some((_, command)) = text.split_once("=rate-limit ") else {
        return no_rate(attr::CISCO_AVPAIR, text);
    };
    let mut words = command.split_whitespace();
    match words.next() {
        Some("output") => Ok(RateLimit { down_bps: Some(bps(words.next(), text)?), up_bps: None }),
        Some("input") => Ok(RateLimit { down_bps: None, up_bps: Some(bps(words.next(), text)?) }),
        Some(_) | None => Err(BadValue::Syntax(text.to_owned())),
    }
}

/// Parses `QU;BPS;…;D;BPS;…`, in which bursts may follow each rate.
fn cisco_qos(text: &str) -> Result<RateLimit, BadValue> {
    let Some(fields) = text.strip_prefix('Q') else {
        return no_rate(attr::CISCO_ACCOUNT_INFO, text);
    };
    let rate = RateLimit {
        down_bps: cisco_qos_bps(fields, "D", text)?,
        up_bps: cisco_qos_bps(fields, "U", text)?,
    };
    if rate == RateLimit::default() { Err(BadValue::Syntax(text.to_owned())) } else { Ok(rate) }
}

/// Returns the rate in the field after `direction`; `None` if the direction is absent.
fn cisco_qos_bps(fields: &str, direction: &str, text: &str) -> Result<Option<u64>, BadValue> {
    let mut rest = fields.split(';').skip_while(|field| *field != direction);
    if rest.next().is_none() {
        return Ok(None);
    }
    bps(rest.next(), text).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::attributes::{Attributes, Value as _};

    #[test]
    fn every_vendor_can_ask_for_20_down_and_5_up() {
        let (number, text) = (|n: u32| n.write(), |text: &str| text.as_bytes().to_vec());
        let policer = |direction| {
            text(&format!(
                "lcp:interface-config#1=rate-limit {direction} 8000 8000 conform-action transmit"
            ))
        };
        let requests = [
            vec![
                (attr::PPPD_DOWNSTREAM_SPEED_LIMIT, number(20_000)),
                (attr::PPPD_UPSTREAM_SPEED_LIMIT, number(5000)),
            ],
            vec![
                (attr::RP_DOWNSTREAM_SPEED_LIMIT, number(20_000)),
                (attr::RP_UPSTREAM_SPEED_LIMIT, number(5000)),
            ],
            vec![
                (attr::HUAWEI_OUTPUT_AVERAGE_RATE, number(1_000_000)),
                (attr::HUAWEI_OUTPUT_PEAK_RATE, number(20_000_000)),
                (attr::HUAWEI_INPUT_AVERAGE_RATE, number(5_000_000)),
                (attr::HUAWEI_INPUT_PEAK_RATE, number(0)),
            ],
            vec![
                (attr::NETELASTIC_OUTPUT_AVERAGE_RATE, number(20_000_000)),
                (attr::NETELASTIC_INPUT_AVERAGE_RATE, number(5_000_000)),
            ],
            vec![
                (attr::CISCO_AVPAIR, policer("input 5000000")),
                (attr::CISCO_AVPAIR, policer("output 20000000")),
            ],
            vec![(attr::CISCO_ACCOUNT_INFO, text("QU;5000000;937500;1875000;D;20000000"))],
            vec![
                (attr::PPPD_UPSTREAM_SPEED_LIMIT, number(1)),
                (attr::MIKROTIK_RATE_LIMIT, text("5M/20M")),
            ],
        ];
        for request in requests {
            let mut attributes = Attributes::default();
            request.iter().for_each(|(id, octets)| attributes.push_raw(*id, octets));
            let mut reader = Reader::new(&attributes);
            assert_eq!(
                RateLimit::read(&mut reader),
                RateLimit::both(20_000_000, 5_000_000),
                "{attributes:?}"
            );
            assert_eq!(reader.problems, []);
            assert!(request.iter().all(|(id, _)| is_rate(*id)));
        }
    }

    #[test]
    fn a_filter_id_has_the_download_first_in_kilobits() {
        for (text, want) in [
            ("20000/5000", Some((20_000, 5000))),
            ("20M/5m", Some((20_000, 5000))),
            ("20000:5000", Some((20_000, 5000))),
            ("512", Some((512, 512))),
            ("0", Some((0, 0))),
            ("1,20000/5000", None),
            ("20000/", None),
            ("none", None),
            ("100mb-plan", None),
            ("99999999999/1", None),
        ] {
            assert_eq!(
                filter_id(text),
                want.map(|(down, up)| RateLimit::both(down * 1000, up * 1000)),
                "{text}"
            );
        }
    }

    #[test]
    fn other_cisco_values_are_not_rates() {
        assert_eq!(cisco_rate_limit("ip:sub-qos-policy-in=gold"), Ok(RateLimit::default()));
        assert_eq!(cisco_rate_limit("ip:vrf-id=a"), Err(BadValue::NoEffect));
        assert!(
            cisco_rate_limit("lcp:interface-config=rate-limit output access-group 1 8000").is_err()
        );
        assert_eq!(cisco_qos("Agold"), Ok(RateLimit::default()));
        assert_eq!(cisco_qos("Ngold"), Ok(RateLimit::default()));
        for text in ["Q", "QU", "QU;fast;D;8000", "QU;5;D;20"] {
            assert!(cisco_qos(text).is_err(), "{text}");
        }
    }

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
