//! Search for a part of a name, phone number or MAC address.

use api::text::fold_letters;
use model::MacAddr;

/// Fewer digits would match most phone numbers and MAC addresses.
const DIGITS_MIN: usize = 4;

/// A shorter text with a leading zero is only a part of a number.
const NATIONAL_DIGITS_MIN: usize = 7;

/// A search text. Case and accents are ignored, and so is the punctuation of phone numbers and MAC addresses.
pub(crate) struct Needle {
    text: String,
    /// Its words without accents. Phones and lists write apostrophes differently, so those separate words too.
    words: Vec<String>,
    /// The text without punctuation, if it may be part of a phone number or MAC address.
    digits: Option<String>,
}

fn without_punctuation(text: &str) -> String {
    text.chars().filter(|c| !":-. ()+/".contains(*c)).collect()
}

impl Needle {
    pub(crate) fn new(text: &str) -> Self {
        let text = text.trim().to_lowercase();
        let digits = without_punctuation(&text);
        let is_number = digits.len() >= DIGITS_MIN && digits.chars().all(|c| c.is_ascii_hexdigit());
        let words = fold_letters(&text).split([' ', ',', '\'', '’']).map(str::to_owned).collect();
        Self { words, text, digits: is_number.then_some(digits) }
    }

    /// Returns the text in lower case.
    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    /// Whether a text has every word, in any order: lists often put the surname first.
    pub(crate) fn is_in(&self, text: &str) -> bool {
        let text = fold_letters(text);
        self.words.iter().all(|word| text.contains(word))
    }

    pub(crate) fn is_in_mac(&self, mac: MacAddr) -> bool {
        self.digits.as_ref().is_some_and(|digits| hex::encode(mac.0).contains(digits))
    }

    pub(crate) fn is_in_contact(&self, name: &str, phone: &str) -> bool {
        let is_in_phone = |digits: &String| {
            // The zero of a national number is not in its international form.
            let national =
                digits.strip_prefix('0').filter(|rest| rest.len() >= NATIONAL_DIGITS_MIN);
            without_punctuation(phone).contains(national.unwrap_or(digits))
        };
        self.is_in(name) || self.digits.as_ref().is_some_and(is_in_phone)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn punctuation_of_numbers_is_ignored() {
        let mac = MacAddr([2, 0, 0, 0, 0xab, 4]);
        for (text, in_mac, in_contact) in [
            ("AB:04", true, false),
            ("00-ab04", true, false),
            ("04", false, false),
            ("555 01-00", false, true),
            ("n HAR", false, true),
            ("hart, ann", false, true),
            ("hart bob", false, false),
            ("0555 0100", false, true),
        ] {
            let needle = Needle::new(text);
            assert_eq!(needle.is_in_mac(mac), in_mac, "{text}");
            assert_eq!(needle.is_in_contact("Ann Härt", "+1 (555) 0100"), in_contact, "{text}");
        }
    }
}
