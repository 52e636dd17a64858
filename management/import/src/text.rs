//! Turns the bytes of a file that somebody has brought into text.

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

/// The text of a file.
#[derive(Debug)]
pub struct Decoded {
    /// The text, without a byte order mark.
    pub text: String,
    /// The encoding in which it was read.
    pub encoding: &'static Encoding,
    /// Whether some bytes were invalid in that encoding.
    pub is_malformed: bool,
}

impl Decoded {
    /// Whether the file is in a code page. Unlike Unicode, that can only be guessed, and a short file may be misread.
    #[must_use]
    pub fn is_in_code_page(&self) -> bool {
        ![UTF_8, UTF_16BE, UTF_16LE].contains(&self.encoding)
    }
}

/// Decodes a file in the `given` encoding, or else in the one that its bytes suggest. A byte order mark overrides both.
#[must_use]
pub fn decode(bytes: &[u8], given: Option<&'static Encoding>) -> Decoded {
    let encoding = given.unwrap_or_else(|| {
        let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
        detector.feed(bytes, true);
        detector.guess(None, Utf8Detection::Allow)
    });
    let (text, encoding, is_malformed) = encoding.decode(bytes);
    Decoded { text: text.into_owned(), encoding, is_malformed }
}
