//! Reversible text form of arbitrary bytes, such as circuit IDs.

/// Prefix of the hexadecimal form.
const HEX: &str = "0x";

/// Whether a character is visible and does not affect the rendering of adjacent text.
fn is_printable(c: char) -> bool {
    let is_hidden = matches!(c, '\u{ad}' | '\u{61c}' | '\u{180e}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}'
        | '\u{2060}'..='\u{206f}' | '\u{feff}' | '\u{fff9}'..='\u{fffd}');
    !is_hidden && !c.is_control() && (c == ' ' || !c.is_whitespace())
}

/// Formats bytes as text if they are printable, otherwise in hexadecimal. Distinct inputs give distinct results.
#[must_use]
pub fn octets_text(octets: &[u8]) -> String {
    let is_hex = |text: &str| text.starts_with(HEX) && text_octets(text).is_some();
    match std::str::from_utf8(octets) {
        Ok(text) if text.chars().all(is_printable) && !is_hex(text) => text.to_owned(),
        Ok(_) | Err(_) => format!("{HEX}{}", hex::encode(octets)),
    }
}

/// Parses the text form; `None` if a `0x` prefix is followed by invalid hexadecimal.
#[must_use]
pub fn text_octets(text: &str) -> Option<Vec<u8>> {
    match text.strip_prefix(HEX) {
        None => Some(text.as_bytes().to_vec()),
        Some(digits) => hex::decode(digits).ok(),
    }
}

/// Reverses [`octets_text`].
#[must_use]
pub fn octets_of(text: &str) -> Vec<u8> {
    text_octets(text).unwrap_or_else(|| text.as_bytes().to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printable_text_is_kept_and_all_bytes_round_trip() {
        let rows: [(&[u8], &str); 11] = [
            (b"", ""),
            (b"olt1 0/3/7", "olt1 0/3/7"),
            ("dslam-\u{e4}".as_bytes(), "dslam-\u{e4}"),
            (b"0x01", "0x30783031"),
            (b"0x1", "0x1"),
            (b"0xann@isp", "0xann@isp"),
            ("o\u{2019}brien".as_bytes(), "o\u{2019}brien"),
            (&[0, 4, 0, 200, 7], "0x000400c807"),
            (&[0, 4, 0, 201, 7], "0x000400c907"),
            (b"a\nb", "0x610a62"),
            // A zero-width character.
            ("a\u{200b}".as_bytes(), "0x61e2808b"),
        ];
        for (octets, text) in rows {
            assert_eq!(octets_text(octets), text);
            assert_eq!(octets_of(text), octets, "{text}");
        }
        assert_eq!(text_octets("0x123"), None);
    }
}
