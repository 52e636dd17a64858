//! Formatting of numbers, rates and durations, and URL encoding.

pub(crate) use api::text::{duration, url_encode};

/// Formats a number with a narrow space between thousands, such as `12 345`.
pub(crate) fn count(n: u64) -> String {
    let digits = n.to_string();
    let mut text = String::with_capacity(digits.len() + digits.len() / 3);
    for (i, digit) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i).is_multiple_of(3) {
            text.push('\u{202f}');
        }
        text.push(digit);
    }
    text
}

/// Formats a count with a noun, such as `1 session` or `8 412 sessions`.
pub(crate) fn plural(n: u64, noun: &str) -> String {
    format!("{} {noun}{}", count(n), if n == 1 { "" } else { "s" })
}

/// Scales a number to an SI prefix, with one decimal if the result is below ten.
fn scaled(n: u64, step: u64, prefixes: &[&str]) -> String {
    let mut unit = 1;
    let mut prefix = "";
    for next in prefixes {
        if n / unit < step {
            break;
        }
        unit *= step;
        prefix = next;
    }
    let tenths = u128::from(n) * 10 / u128::from(unit);
    if unit > 1 && tenths < 100 {
        format!("{}.{} {prefix}", tenths / 10, tenths % 10)
    } else {
        format!("{} {prefix}", n / unit)
    }
}

/// Formats a rate, such as `7.9 Gbit/s`.
pub(crate) fn rate(bps: u64) -> String {
    scaled(bps, 1000, &["k", "M", "G", "T"]) + "bit/s"
}

/// Formats a rate for an input field, without rounding.
pub(crate) fn rate_input(bps: u64) -> String {
    match bps {
        0 => "unlimited".to_owned(),
        _ if bps.is_multiple_of(1000) => model::format_rate(bps, model::RateDigits::Whole),
        _ => format!("{bps}bit"),
    }
}

/// Formats a rate limit without rounding; 0 means unlimited.
pub(crate) fn limit(bps: u64) -> String {
    let Some(digits) = bps.checked_ilog10() else { return "unlimited".to_owned() };
    let thousands = (digits / 3).min(4);
    let unit = 1000_u64.pow(thousands);
    let prefix = ["", "k", "M", "G", "T"][thousands as usize];
    let decimals = 3 * thousands as usize;
    let number = format!("{}.{:0decimals$}", bps / unit, bps % unit);
    format!("{} {prefix}bit/s", number.trim_end_matches('0').trim_end_matches('.'))
}

/// Formats a volume, such as `1.4 GB`.
pub(crate) fn bytes(n: u64) -> String {
    scaled(n, 1000, &["k", "M", "G", "T", "P"]) + "B"
}

/// Formats minutes and seconds, such as `04:12`.
pub(crate) fn countdown(seconds: u64) -> String {
    format!("{:02}:{:02}", seconds / 60, seconds % 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_formatted_with_their_unit() {
        assert_eq!(
            [0, 999, 1000, 8_412_345].map(count),
            ["0", "999", "1\u{202f}000", "8\u{202f}412\u{202f}345"]
        );
        assert_eq!(
            [0, 900, 1000, 7_900_000_000, 100_000_000, u64::MAX].map(rate),
            ["0 bit/s", "900 bit/s", "1.0 kbit/s", "7.9 Gbit/s", "100 Mbit/s", "18446744 Tbit/s"]
        );
        assert_eq!(
            [0, 512, 2_500_000, 12_500_000, 2_125_000, 120_000_000].map(limit),
            ["unlimited", "512 bit/s", "2.5 Mbit/s", "12.5 Mbit/s", "2.125 Mbit/s", "120 Mbit/s"]
        );
        assert_eq!(bytes(1_440_000_000), "1.4 GB");
        assert_eq!(countdown(252), "04:12");
        assert_eq!(
            [0, 1, 8412].map(|n| plural(n, "session")),
            ["0 sessions", "1 session", "8\u{202f}412 sessions"]
        );
    }

    #[test]
    fn a_formatted_rate_parses_to_the_same_value() {
        for bps in [0, 1, 999, 1500, 64_000, 100_000_000, 1_500_000_000, 2_000_000_000, 12_345_678]
        {
            assert_eq!(model::parse_rate(&rate_input(bps)), Ok(bps));
        }
    }

    #[test]
    fn url_encoding_escapes_reserved_characters() {
        assert_eq!(url_encode("home-2.a_b~"), "home-2.a_b~");
        assert_eq!(url_encode("../é?x=1&y #"), "..%2F%C3%A9%3Fx%3D1%26y%20%23");
    }
}
