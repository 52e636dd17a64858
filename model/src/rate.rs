//! Parses and formats human-readable bit rates, and bounds them.

/// The highest accepted rate in bits per second. Anything higher is assumed to be a typo.
pub const RATE_BPS_MAX: u64 = 1_000_000_000_000;
/// Maximum number of shared limits.
pub const LIMITS_MAX: usize = 8191;
/// Maximum number of levels in a tree of shared limits.
pub const LIMIT_DEPTH_MAX: usize = 8;
/// A unitless number below this is rejected: it probably means megabits, not bits.
const UNITLESS_MIN: u64 = 1000;

/// The text is not a valid rate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseRateError {
    /// The number is missing or the unit is unknown.
    #[error("{0:?} is not a rate such as 100M, 1.5G, 64k, 100mbit or unlimited")]
    Form(String),
    /// A small number without a unit.
    #[error("{0} without a unit is {0} bits per second; write {0}M, {0}k, or {0}bit")]
    Plain(u64),
    /// The unit is bytes per second.
    #[error("{text:?} is in bytes; write {digits}{unit} for bits per second")]
    Octets {
        /// The input.
        text: String,
        /// The numeric part.
        digits: String,
        /// The suggested bit unit of the same magnitude.
        unit: &'static str,
    },
    /// The separator is ambiguous: `1.000M` may mean 1M or 1000M.
    #[error("{0:?} is ambiguous; write the number without a separator")]
    Ambiguous(String),
    /// The rate exceeds [`RATE_BPS_MAX`].
    #[error("{0:?} is more than 1000G")]
    TooHigh(String),
}

/// Parses a rate such as `100M`, `1.5 Gbit/s`, `512kbps` or `unlimited` into bits per second; 0 means unlimited.
///
/// # Errors
/// [`ParseRateError`] describes the problem and suggests a correction.
pub fn parse_rate(text: &str) -> Result<u64, ParseRateError> {
    let whole = text.trim();
    let bad = || ParseRateError::Form(whole.to_owned());
    if ["unlimited", "none", "no limit"].iter().any(|word| whole.eq_ignore_ascii_case(word)) {
        return Ok(0);
    }
    let is_number = |c: char| c.is_ascii_digit() || matches!(c, '.' | ',');
    let end = whole.find(|c| !is_number(c)).unwrap_or(whole.len());
    let (digits, unit) = whole.split_at(end);
    let unit = unit.trim();
    // A space stands for a unit without a prefix. A lower-case `m` means mega too, as in `100mbit`.
    let (letter, rest) = match unit.chars().next() {
        Some(letter @ ('k' | 'K' | 'm' | 'M' | 'g' | 'G' | 't' | 'T')) => {
            (letter.to_ascii_lowercase(), &unit[1..])
        }
        _ => (' ', unit),
    };
    // `short` is the unit that an error message suggests.
    let (factor, short) = match letter {
        'k' => (1_000, "k"),
        'm' => (1_000_000, "M"),
        'g' => (1_000_000_000, "G"),
        't' => (1_000_000_000_000, "T"),
        _ => (1, "bit"),
    };
    // A capital `B` means bytes. This is tested before the case is folded, or `10 MB/s` would silently become an eighth
    // of the intended rate.
    if matches!(rest, "B" | "Byte" | "Bytes" | "B/s" | "Bps") {
        let text = whole.to_owned();
        let digits = digits.to_owned();
        return Err(ParseRateError::Octets { text, digits, unit: short });
    }
    let name = rest.to_ascii_lowercase();
    if !["", "b", "bit", "bits", "bps", "b/s", "bit/s", "bits/s"].contains(&&*name) {
        return Err(bad());
    }
    let bps = scaled(digits, factor).map_err(|error| match error {
        NumberError::Form => bad(),
        NumberError::Ambiguous => ParseRateError::Ambiguous(whole.to_owned()),
        NumberError::TooHigh => ParseRateError::TooHigh(whole.to_owned()),
    })?;
    match bps {
        1..UNITLESS_MIN if unit.is_empty() => Err(ParseRateError::Plain(bps)),
        _ if bps > RATE_BPS_MAX => Err(ParseRateError::TooHigh(whole.to_owned())),
        _ => Ok(bps),
    }
}

enum NumberError {
    Form,
    Ambiguous,
    TooHigh,
}

/// Multiplies a decimal number by a power of ten. The result must be an integer.
fn scaled(digits: &str, factor: u64) -> Result<u64, NumberError> {
    let is_digits = |part: &str| part.bytes().all(|octet| octet.is_ascii_digit());
    let (whole, fraction) = match digits.split_once(['.', ',']) {
        None => (digits, ""),
        Some((_, "")) => return Err(NumberError::Form),
        // Depending on the locale, either separator may be a thousands separator.
        Some((whole, fraction))
            if fraction.len() == 3 && is_digits(whole) && is_digits(fraction) =>
        {
            return Err(NumberError::Ambiguous);
        }
        Some(parts) => parts,
    };
    if whole.is_empty() || !is_digits(whole) || !is_digits(fraction) {
        return Err(NumberError::Form);
    }
    let mut unit = factor;
    let mut bps = whole.parse::<u64>().ok().and_then(|n| n.checked_mul(factor));
    for digit in fraction.bytes() {
        if !unit.is_multiple_of(10) {
            return Err(NumberError::Form);
        }
        unit /= 10;
        bps = bps.and_then(|bps| bps.checked_add(u64::from(digit - b'0') * unit));
    }
    bps.ok_or(NumberError::TooHigh)
}

/// The numbers that [`format_rate`] may write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RateDigits {
    /// Only whole numbers, as in `1500k`.
    Whole,
    /// Also one decimal, as in `1.5M`.
    Tenths,
}

/// Formats a rate with the largest prefix that needs no rounding, such as `100M`. If none fits, the number stands alone.
#[must_use]
pub fn format_rate(bps: u64, digits: RateDigits) -> String {
    for (unit, prefix) in [(1_000_000_000, "G"), (1_000_000, "M"), (1000, "k")] {
        if bps < unit {
            continue;
        }
        let whole = bps / unit;
        if bps.is_multiple_of(unit) {
            return format!("{whole}{prefix}");
        }
        let tenth = unit / 10;
        if digits == RateDigits::Tenths && bps.is_multiple_of(tenth) {
            return format!("{whole}.{}{prefix}", bps % unit / tenth);
        }
    }
    bps.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_formatted_rate_parses_to_the_same_value() {
        assert_eq!(format_rate(1_500_000, RateDigits::Whole), "1500k");
        assert_eq!(format_rate(1_500_000, RateDigits::Tenths), "1.5M");
        for factor in [1, 10, 100, 1000, 100_000, 1_000_000, 100_000_000] {
            for bps in (1000..3000).map(|n| n * factor) {
                for digits in [RateDigits::Whole, RateDigits::Tenths] {
                    assert_eq!(parse_rate(&format_rate(bps, digits)), Ok(bps));
                }
            }
        }
    }

    #[test]
    fn common_rate_notations_parse() {
        let rows = [
            ("0", 0),
            ("unlimited", 0),
            (" None ", 0),
            ("100M", 100_000_000),
            ("100m", 100_000_000),
            ("100 M", 100_000_000),
            ("100mbit", 100_000_000),
            ("100 Mbit/s", 100_000_000),
            ("100Mbps", 100_000_000),
            ("100Mb", 100_000_000),
            ("1.5G", 1_500_000_000),
            ("10,5M", 10_500_000),
            ("2.25mbit", 2_250_000),
            ("206848k", 206_848_000),
            ("100000000", 100_000_000),
            ("8000", 8000),
            ("100bit", 100),
            ("1T", 1_000_000_000_000),
        ];
        for (text, bps) in rows {
            assert_eq!(parse_rate(text), Ok(bps), "{text:?}");
        }
    }

    #[test]
    fn invalid_rates_are_rejected_with_a_hint() {
        let rows = [
            ("", "is not a rate"),
            ("M", "is not a rate"),
            ("fast", "is not a rate"),
            ("-1M", "is not a rate"),
            ("1.M", "is not a rate"),
            ("1.5", "is not a rate"),
            ("1.2.3M", "is not a rate"),
            ("10 M/5 M", "is not a rate"),
            ("10Mibit", "is not a rate"),
            ("\u{661}M", "is not a rate"),
            ("100", "write 100M, 100k, or 100bit"),
            ("10 MB/s", "write 10M for bits per second"),
            ("1.000M", "is ambiguous"),
            ("1,000 kbit", "is ambiguous"),
            ("1001G", "more than 1000G"),
            ("99999999999999999999G", "more than 1000G"),
        ];
        for (text, want) in rows {
            let message = parse_rate(text).expect_err(text).to_string();
            assert!(message.contains(want), "{text:?}: {message}");
        }
    }
}
