//! Numbers and times as people read them.

use std::fmt::Write as _;

/// With a space between thousands, such as `12 345`.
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

/// A number of things, such as `1 session` or `8 412 sessions`.
pub(crate) fn things(n: u64, what: &str) -> String {
    format!("{} {what}{}", count(n), if n == 1 { "" } else { "s" })
}

/// What follows a number of things: `1 session is`, `2 sessions are`.
pub(crate) fn is(n: u64) -> &'static str {
    if n == 1 { "is" } else { "are" }
}

/// A text as one part of a path, or as a value in a query.
pub(crate) fn encoded(text: &str) -> String {
    let mut path = String::with_capacity(text.len());
    for octet in text.bytes() {
        if octet.is_ascii_alphanumeric() || b"-._~".contains(&octet) {
            path.push(char::from(octet));
        } else {
            // Writing into a text does not fail.
            let _ = write!(path, "%{octet:02X}");
        }
    }
    path
}

/// One digit behind the point below ten, none above, with the letter of its thousand.
fn scaled(n: u64, step: u64, letters: &[&str]) -> String {
    let mut unit = 1;
    let mut letter = "";
    for next in letters {
        if n / unit < step {
            break;
        }
        unit *= step;
        letter = next;
    }
    let tenths = u128::from(n) * 10 / u128::from(unit);
    if unit > 1 && tenths < 100 {
        format!("{}.{} {letter}", tenths / 10, tenths % 10)
    } else {
        format!("{} {letter}", n / unit)
    }
}

/// A rate, such as `7.9 Gbit/s`.
pub(crate) fn rate(bps: u64) -> String {
    scaled(bps, 1000, &["k", "M", "G", "T"]) + "bit/s"
}

/// The highest rate that somebody may have, where 0 is no limit.
pub(crate) fn limit(bps: u64) -> String {
    if bps == 0 { "unlimited".to_owned() } else { rate(bps) }
}

/// A volume, such as `1.4 GB`.
pub(crate) fn octets(n: u64) -> String {
    scaled(n, 1000, &["k", "M", "G", "T", "P"]) + "B"
}

/// The largest unit of a time that has passed, such as `3 days`.
pub(crate) fn ago(seconds: u64) -> String {
    let (n, unit) = match seconds {
        0..60 => (seconds, "second"),
        60..3600 => (seconds / 60, "minute"),
        3600..86_400 => (seconds / 3600, "hour"),
        _ => (seconds / 86_400, "day"),
    };
    format!("{n} {unit}{}", if n == 1 { "" } else { "s" })
}

/// Minutes and seconds, such as `04:12`.
pub(crate) fn countdown(seconds: u64) -> String {
    format!("{:02}:{:02}", seconds / 60, seconds % 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_short_and_say_their_unit() {
        assert_eq!(
            [0, 999, 1000, 8_412_345].map(count),
            ["0", "999", "1\u{202f}000", "8\u{202f}412\u{202f}345"]
        );
        assert_eq!(
            [0, 900, 1000, 7_900_000_000, 100_000_000, u64::MAX].map(rate),
            ["0 bit/s", "900 bit/s", "1.0 kbit/s", "7.9 Gbit/s", "100 Mbit/s", "18446744 Tbit/s"]
        );
        assert_eq!(octets(1_440_000_000), "1.4 GB");
        assert_eq!(
            [1, 59, 60, 7200, 259_200].map(ago),
            ["1 second", "59 seconds", "1 minute", "2 hours", "3 days"]
        );
        assert_eq!(countdown(252), "04:12");
        assert_eq!(
            [0, 1, 8412].map(|n| things(n, "session")),
            ["0 sessions", "1 session", "8\u{202f}412 sessions"]
        );
    }

    #[test]
    fn a_name_stays_one_part_of_a_path() {
        assert_eq!(encoded("home-2.a_b~"), "home-2.a_b~");
        assert_eq!(encoded("../é?x=1&y #"), "..%2F%C3%A9%3Fx%3D1%26y%20%23");
    }
}
