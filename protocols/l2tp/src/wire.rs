//! The L2TP header. RFC 2661 §3.1.
//!
//! ```text
//! |T|L|x|x|S|x|O|P|x|x|x|x| version |      length (if L)       |
//! |            tunnel ID            |        session ID        |
//! |            Ns (if S)            |        Nr (if S)         |
//! |       offset size (if O)        |         padding...       |
//! ```

use crate::DropReason;

/// Set in a control message, and clear in a data packet.
const TYPE: u16 = 0x8000;
const LENGTH: u16 = 0x4000;
const SEQUENCE: u16 = 0x0800;
const OFFSET: u16 = 0x0200;
const VERSION_MASK: u16 = 0x000f;
const VERSION: u16 = 2;
const CONTROL_HEADER_OCTETS: usize = 12;
/// HDLC's address and control fields. Some LACs require them, and others leave them out.
const PPP_PREFIX: [u8; 2] = [0xff, 0x03];

/// A control message. Its IDs are those that the receiver has assigned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Control<'a> {
    /// Tunnel ID; 0 until the sender knows it.
    pub tunnel: u16,
    /// Session ID; 0 for the tunnel itself, or until the sender knows it.
    pub session: u16,
    /// Its sequence number.
    pub ns: u16,
    /// The next sequence number that its sender expects.
    pub nr: u16,
    /// The AVPs. A message without any (ZLB) is only an acknowledgement.
    pub body: &'a [u8],
}

/// The payload of a UDP datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Packet<'a> {
    /// A control message.
    Control(Control<'a>),
    /// A PPP frame.
    Data {
        /// The receiver's tunnel ID.
        tunnel: u16,
        /// The receiver's session ID.
        session: u16,
        /// The frame, from its protocol field on.
        ppp: &'a [u8],
    },
}

/// Takes a 16-bit number from the front.
pub(crate) fn take_u16(octets: &mut &[u8]) -> Option<u16> {
    let (word, rest) = octets.split_first_chunk()?;
    *octets = rest;
    Some(u16::from_be_bytes(*word))
}

/// Takes a 16-bit field of the header from the front.
fn take_field(rest: &mut &[u8]) -> Result<u16, DropReason> {
    take_u16(rest).ok_or(DropReason::Header)
}

impl<'a> Packet<'a> {
    /// Parses a datagram. Reserved bits, and octets beyond the stated length, are ignored.
    ///
    /// # Errors
    /// [`DropReason::Header`] or [`DropReason::Version`].
    pub fn parse(datagram: &'a [u8]) -> Result<Self, DropReason> {
        Self::parse_until(datagram, usize::from)
    }

    /// Parses as much of a datagram as a capture has kept, whatever length it states.
    #[must_use]
    pub fn parse_captured(start: &'a [u8]) -> Option<Self> {
        Self::parse_until(start, |_| start.len()).ok()
    }

    /// Parses a datagram. `end` maps the header's length field to the offset at which the packet ends.
    fn parse_until(datagram: &'a [u8], end: impl Fn(u16) -> usize) -> Result<Self, DropReason> {
        let mut rest = datagram;
        let flags = take_field(&mut rest)?;
        if flags & VERSION_MASK != VERSION {
            return Err(DropReason::Version);
        }
        if flags & LENGTH != 0 {
            let length = take_field(&mut rest)?;
            // The length counts from the start of the header, of which 4 octets have been read.
            rest = datagram.get(4..end(length)).ok_or(DropReason::Header)?;
        }
        let tunnel = take_field(&mut rest)?;
        let session = take_field(&mut rest)?;
        // A data packet may have sequence numbers too. They are skipped, since calls that require sequencing are
        // refused.
        let mut ns = 0;
        let mut nr = 0;
        if flags & SEQUENCE != 0 {
            ns = take_field(&mut rest)?;
            nr = take_field(&mut rest)?;
        }

        if flags & TYPE != 0 {
            // A control message must have a length and sequence numbers, and no offset. RFC 2661 §3.1.
            if flags & (LENGTH | SEQUENCE | OFFSET) != LENGTH | SEQUENCE {
                return Err(DropReason::Header);
            }
            return Ok(Self::Control(Control { tunnel, session, ns, nr, body: rest }));
        }
        if flags & OFFSET != 0 {
            let padding = take_field(&mut rest)?;
            rest = rest.get(padding.into()..).ok_or(DropReason::Header)?;
        }
        Ok(Self::Data { tunnel, session, ppp: rest.trim_prefix(&PPP_PREFIX) })
    }

    /// Returns the datagram. A data packet gets the shortest header.
    #[must_use]
    pub fn emit(&self) -> Vec<u8> {
        match *self {
            Self::Control(Control { tunnel, session, ns, nr, body }) => {
                let length = u16::try_from(CONTROL_HEADER_OCTETS + body.len()).unwrap_or(u16::MAX);
                let header = [TYPE | LENGTH | SEQUENCE | VERSION, length, tunnel, session, ns, nr];
                [header.map(u16::to_be_bytes).as_flattened(), body].concat()
            }
            Self::Data { tunnel, session, ppp } => {
                let header = [VERSION, tunnel, session].map(u16::to_be_bytes);
                [header.as_flattened(), &PPP_PREFIX, ppp].concat()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_a_data_header_gives_the_same_frame() {
        let frame = Packet::Data { tunnel: 1, session: 2, ppp: &[0xc0, 0x21] };
        let rows = [
            ("0002 0001 0002 ff03 c021", Ok(frame)),
            ("0102 0001 0002 c021", Ok(frame)),
            ("4002 000a 0001 0002 c021 0000", Ok(frame)),
            ("4a02 0013 0001 0002 0005 0000 0001 00 ff03 c021", Ok(frame)),
            ("4002 000b 0001 0002 c021", Err(DropReason::Header)),
            ("4002 0003 0001 0002", Err(DropReason::Header)),
            ("0202 0001 0002 0003 c021", Err(DropReason::Header)),
            ("8002 0001 0002", Err(DropReason::Header)),
            ("c803 000c 0000 0001 0000 0000", Err(DropReason::Version)),
        ];
        for (text, want) in rows {
            assert_eq!(Packet::parse(&hex::decode(text.replace(' ', "")).unwrap()), want, "{text}");
        }
        assert_eq!(hex::encode(frame.emit()), rows[0].0.replace(' ', ""));
    }
}
