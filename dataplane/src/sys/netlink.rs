//! Raw netlink attributes, for message types that no dependency decodes.

const TYPE_MASK: u16 = 0x3fff;
/// Alignment of messages and attributes.
const ALIGN_BYTES: usize = 4;

/// Iterator over attributes: type, value, and raw bytes with header and padding. Stops at the first malformed one.
pub(crate) struct Attributes<'a>(pub(crate) &'a [u8]);

impl<'a> Iterator for Attributes<'a> {
    type Item = (u16, &'a [u8], &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        let [l0, l1, t0, t1] = *self.0.first_chunk()?;
        let len = usize::from(u16::from_ne_bytes([l0, l1]));
        let value = self.0.get(4..len)?;
        // The kernel pads each attribute, the last one of a message too.
        let whole = self.0.get(..aligned(len)).unwrap_or(self.0);
        self.0 = self.0.get(aligned(len)..).unwrap_or_default();
        Some((u16::from_ne_bytes([t0, t1]) & TYPE_MASK, value, whole))
    }
}

/// Returns the value of the first attribute of a kind.
pub(crate) fn find(attributes: &[u8], wanted: u16) -> Option<&[u8]> {
    Attributes(attributes).find(|(kind, _, _)| *kind == wanted).map(|(_, value, _)| value)
}

/// Encodes an attribute. The value must fit a 16-bit length.
pub(crate) fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let len = u16::try_from(4 + value.len()).unwrap_or(u16::MAX);
    let mut a = [len.to_ne_bytes(), kind.to_ne_bytes()].concat();
    a.extend(value);
    a.resize(aligned(a.len()), 0);
    a
}

pub(crate) fn aligned(len: usize) -> usize {
    len.next_multiple_of(ALIGN_BYTES)
}
