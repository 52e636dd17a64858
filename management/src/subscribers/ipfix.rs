//! The framing of IPFIX (RFC 7011), for the assignment log and flow export.

use model::UnixMs;

const VERSION: u16 = 10;
pub(super) const TEMPLATE_SET: u16 = 2;
/// A message is closed at this size, which with one more record stays below the usual MTU.
pub(super) const MESSAGE_BYTES: usize = 1050;
/// userName, of variable length.
pub(super) const USERNAME: Element = (371, u16::MAX);
/// The longest value with a length of one octet.
const TEXT_BYTES_MAX: usize = 254;

/// An information element and its length.
pub(super) type Element = (u16, u16);

pub(super) fn length(bytes: usize) -> u16 {
    u16::try_from(bytes).unwrap_or(u16::MAX)
}

pub(super) fn set(id: u16, body: &[u8]) -> Vec<u8> {
    [&id.to_be_bytes()[..], &length(4 + body.len()).to_be_bytes(), body].concat()
}

pub(super) fn template(id: u16, elements: &[Element]) -> Vec<u8> {
    let pairs = [&[(id, length(elements.len()))], elements].concat();
    pairs.into_iter().flat_map(<[u16; 2]>::from).flat_map(u16::to_be_bytes).collect()
}

/// Encodes a value of variable length.
pub(super) fn text(value: &str) -> Vec<u8> {
    let value = &value.as_bytes()[..value.floor_char_boundary(TEXT_BYTES_MAX)];
    [&[u8::try_from(value.len()).unwrap_or(0)], value].concat()
}

pub(super) fn message(now: UnixMs, sequence: u32, domain: u32, sets: &[u8]) -> Vec<u8> {
    let words =
        [u32::try_from(now.as_secs()).unwrap_or(u32::MAX), sequence, domain].map(u32::to_be_bytes);
    [&VERSION.to_be_bytes()[..], &length(16 + sets.len()).to_be_bytes(), words.as_flattened(), sets]
        .concat()
}
