//! RADIUS wire format. RFC 2865 §3:
//!
//! ```text
//!  0        1        2                 4
//! +--------+--------+-----------------+---------------------------+----------------
//! | code   | id     | length          | authenticator (16 octets) | attributes ...
//! +--------+--------+-----------------+---------------------------+----------------
//! attribute: type, length including these two octets, value
//! attribute 26: 26, length, vendor (4 octets), then attributes of the vendor in the same form
//! ```

use crate::attributes::{AttributeId, Attributes};
use crate::dictionary::attr;
use crate::error::{EncodeError, WireError};

/// Octets before the attributes.
pub(crate) const HEADER_OCTETS: usize = 20;

/// Longest packet. RFC 2865 §3.
pub const PACKET_OCTETS_MAX: usize = 4096;

/// Octets before the value of an attribute.
const ATTRIBUTE_HEADER_OCTETS: usize = 2;

/// Octets before the attributes of a vendor.
const VENDOR_HEADER_OCTETS: usize = 4;

/// A 16-octet authenticator or digest.
pub type Authenticator = [u8; 16];

/// The packet type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    /// RFC 2865 §4.1.
    AccessRequest = 1,
    /// RFC 2865 §4.2.
    AccessAccept = 2,
    /// RFC 2865 §4.3.
    AccessReject = 3,
    /// RFC 2866 §4.1.
    AccountingRequest = 4,
    /// RFC 2866 §4.2.
    AccountingResponse = 5,
    /// RFC 2865 §4.4.
    AccessChallenge = 11,
    /// RFC 5997 §3.
    StatusServer = 12,
    /// RFC 5176 §2.1.
    DisconnectRequest = 40,
    /// The session was ended.
    DisconnectAck = 41,
    /// The session was not ended.
    DisconnectNak = 42,
    /// RFC 5176 §2.2.
    CoaRequest = 43,
    /// The session was changed.
    CoaAck = 44,
    /// The session was not changed.
    CoaNak = 45,
}

impl Code {
    const ALL: [Self; 13] = [
        Self::AccessRequest,
        Self::AccessAccept,
        Self::AccessReject,
        Self::AccountingRequest,
        Self::AccountingResponse,
        Self::AccessChallenge,
        Self::StatusServer,
        Self::DisconnectRequest,
        Self::DisconnectAck,
        Self::DisconnectNak,
        Self::CoaRequest,
        Self::CoaAck,
        Self::CoaNak,
    ];

    fn from_octet(octet: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|code| *code as u8 == octet)
    }
}

/// A decoded packet, not yet authenticated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Packet {
    /// Packet type.
    pub code: Code,
    /// Identifier, which matches a response to its request.
    pub id: u8,
    /// The authenticator field.
    pub authenticator: Authenticator,
    /// The attributes.
    pub attributes: Attributes,
}

impl Packet {
    /// Reads a datagram. Octets after the packet are padding (RFC 2865 §3).
    ///
    /// # Errors
    /// [`WireError`] if the datagram is malformed and must be dropped.
    pub fn decode(datagram: &[u8]) -> Result<Self, WireError> {
        let octets = trim(datagram)?;
        let code = Code::from_octet(octets[0]).ok_or(WireError::Code(octets[0]))?;
        let mut authenticator = [0; 16];
        authenticator.copy_from_slice(&octets[4..HEADER_OCTETS]);
        let mut attributes = Attributes::default();
        let mut rest = &octets[HEADER_OCTETS..];
        while !rest.is_empty() {
            let (number, value, after) = split_attribute(rest)?;
            let is_flattened =
                number == attr::VENDOR_SPECIFIC.number && read_vendor(value, &mut attributes);
            if !is_flattened {
                attributes.push_raw(AttributeId { vendor: 0, number }, value);
            }
            rest = after;
        }
        Ok(Self { code, id: octets[1], authenticator, attributes })
    }

    /// Encodes the packet without signing it.
    ///
    /// # Errors
    /// [`EncodeError`] when an attribute or all of them are too long.
    pub fn encode(&self) -> Result<Vec<u8>, EncodeError> {
        let mut out = vec![self.code as u8, self.id, 0, 0];
        out.extend(self.authenticator);
        for (id, value) in self.attributes.iter() {
            write_attribute(&mut out, id, value)?;
        }
        let length = match u16::try_from(out.len()) {
            Ok(length) if out.len() <= PACKET_OCTETS_MAX => length,
            Ok(_) | Err(_) => return Err(EncodeError::PacketTooLong(out.len())),
        };
        out[2..4].copy_from_slice(&length.to_be_bytes());
        Ok(out)
    }
}

/// Strips trailing padding. The result is at least as long as the header.
pub(crate) fn trim(datagram: &[u8]) -> Result<&[u8], WireError> {
    let have = datagram.len();
    let Some([_, _, high, low, ..]) = datagram.first_chunk::<HEADER_OCTETS>() else {
        return Err(WireError::Truncated { have, need: HEADER_OCTETS });
    };
    let length = u16::from_be_bytes([*high, *low]);
    let need = usize::from(length);
    if !(HEADER_OCTETS..=PACKET_OCTETS_MAX).contains(&need) {
        return Err(WireError::Length(length));
    }
    datagram.get(..need).ok_or(WireError::Truncated { have, need })
}

/// Type and value of the first attribute, and what follows it.
pub(crate) fn split_attribute(octets: &[u8]) -> Result<(u8, &[u8], &[u8]), WireError> {
    let (number, len) = match octets {
        [number, len, ..] => (*number, *len),
        [number] => (*number, 0),
        [] => (0, 0),
    };
    let bad = WireError::Attribute { number, len, left: octets.len() };
    let (attribute, after) = octets.split_at_checked(len.into()).ok_or(bad)?;
    let value = attribute.get(ATTRIBUTE_HEADER_OCTETS..).ok_or(bad)?;
    Ok((number, value, after))
}

/// Parses the value of attribute 26. Returns `false` if it does not use the recommended format (RFC 2865 §5.26), which
/// is legal; the caller then keeps it raw.
fn read_vendor(value: &[u8], attributes: &mut Attributes) -> bool {
    let Some((vendor, mut rest)) = value.split_first_chunk::<VENDOR_HEADER_OCTETS>() else {
        return false;
    };
    let vendor = u32::from_be_bytes(*vendor);
    if vendor == 0 || rest.is_empty() {
        return false;
    }
    let mut found = vec![];
    while !rest.is_empty() {
        let Ok((number, value, after)) = split_attribute(rest) else { return false };
        found.push((AttributeId { vendor, number }, value));
        rest = after;
    }
    for (id, value) in found {
        attributes.push_raw(id, value);
    }
    true
}

/// Appends an attribute. A vendor's attribute is wrapped in an attribute 26 of its own.
fn write_attribute(out: &mut Vec<u8>, id: AttributeId, value: &[u8]) -> Result<(), EncodeError> {
    let too_long = EncodeError::ValueTooLong { attribute: id, octets: value.len() };
    let own = u8::try_from(ATTRIBUTE_HEADER_OCTETS + value.len()).map_err(|_| too_long)?;
    if id.vendor != 0 {
        let outer = ATTRIBUTE_HEADER_OCTETS + VENDOR_HEADER_OCTETS + usize::from(own);
        let outer = u8::try_from(outer).map_err(|_| too_long)?;
        out.extend([attr::VENDOR_SPECIFIC.number, outer]);
        out.extend(id.vendor.to_be_bytes());
    }
    out.extend([id.number, own]);
    out.extend_from_slice(value);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: &str = "0107001800000000000000000000000000000000";

    #[test]
    fn malformed_packets_are_rejected_with_details() {
        let long = format!("01071001{}", "00".repeat(4093));
        let rows: [(&str, WireError); 9] = [
            ("", WireError::Truncated { have: 0, need: 20 }),
            ("0107", WireError::Truncated { have: 2, need: 20 }),
            (HEADER, WireError::Truncated { have: 20, need: 24 }),
            (&HEADER.replace("0018", "0013"), WireError::Length(19)),
            (&long, WireError::Length(4097)),
            (&HEADER.replace("01070018", "06070014"), WireError::Code(6)),
            (&format!("{HEADER}01050000"), WireError::Attribute { number: 1, len: 5, left: 4 }),
            (&format!("{HEADER}01010000"), WireError::Attribute { number: 1, len: 1, left: 4 }),
            (&format!("{HEADER}01030009"), WireError::Attribute { number: 9, len: 0, left: 1 }),
        ];
        for (octets, want) in rows {
            let got = Packet::decode(&hex::decode(octets).unwrap());
            assert_eq!(got, Err(want), "{octets}");
        }
    }

    #[test]
    fn vendor_attributes_are_flattened_unless_non_standard() {
        let decode = |attributes: &str| {
            let octets =
                format!("0107{:04x}{}{attributes}", 20 + attributes.len() / 2, &HEADER[8..]);
            Packet::decode(&hex::decode(octets).unwrap()).unwrap().attributes
        };
        let two = decode("1a120000013701060a0000011c060a000002");
        let got: Vec<_> = two.iter().map(|(id, value)| (id.vendor, id.number, value[3])).collect();
        assert_eq!(got, [(311, 1, 1), (311, 28, 2)]);
        for odd in ["1a0400ff", "1a06000001ff", "1a08000001ff0109", "1a0900000000010361"] {
            let whole = decode(odd);
            assert_eq!(
                whole.get(attr::VENDOR_SPECIFIC),
                Some(&hex::decode(&odd[4..]).unwrap()[..])
            );
        }
    }

    #[test]
    fn oversized_packets_are_not_encoded() {
        let packet = |count, id, octets: usize| {
            let mut attributes = Attributes::default();
            for _ in 0..count {
                attributes.push(id, &vec![7_u8; octets]);
            }
            let packet =
                Packet { code: Code::AccessRequest, id: 0, authenticator: [0; 16], attributes };
            packet.encode().map(|octets| octets.len())
        };
        let (class, vendor) = (attr::CLASS, attr::ADSL_AGENT_CIRCUIT_ID);
        assert_eq!(packet(1, class, 253), Ok(275));
        assert_eq!(packet(1, vendor, 247), Ok(275));
        for (attribute, octets) in [(class, 254), (vendor, 248), (vendor, 300)] {
            let error = EncodeError::ValueTooLong { attribute, octets };
            assert_eq!(packet(1, attribute, octets), Err(error));
        }
        assert_eq!(packet(15, class, 253), Ok(3845));
        assert_eq!(packet(16, class, 253), Err(EncodeError::PacketTooLong(4100)));
    }
}
