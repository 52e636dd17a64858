//! Ethernet frame codec, with VLAN and QinQ tags.

use crate::WireError;
use model::{MacAddr, Vlans};

/// The IEEE EtherType values that Tandem uses.
pub mod ethertype {
    /// Internet Protocol version 4.
    pub const IPV4: u16 = 0x0800;
    /// Address Resolution Protocol.
    pub const ARP: u16 = 0x0806;
    /// Customer VLAN tag, IEEE 802.1Q.
    pub const VLAN: u16 = 0x8100;
    /// Service VLAN tag, IEEE 802.1Q (formerly 802.1ad).
    pub const SVLAN: u16 = 0x88a8;
    /// Internet Protocol version 6.
    pub const IPV6: u16 = 0x86dd;
    /// PPPoE discovery stage, RFC 2516 §4.
    pub const PPPOE_DISCOVERY: u16 = 0x8863;
    /// PPPoE session stage, RFC 2516 §4.
    pub const PPPOE_SESSION: u16 = 0x8864;
}

/// Minimum frame length in octets, without the frame check sequence.
pub const FRAME_OCTETS_MIN: usize = 60;

/// Maximum number of VLAN tags per frame.
pub const TAGS_MAX: usize = 2;

/// Smaller values are IEEE 802.3 lengths, not EtherTypes.
const ETHERTYPE_MIN: u16 = 0x0600;
const VID_MASK: u16 = 0x0fff;
/// Offset of the outer TPID, after both addresses.
const TPID_AT: usize = 12;

/// An Ethernet II frame with up to two VLAN tags (QinQ).
///
/// The priority and drop-eligible bits of tags are discarded. The payload of a received frame includes any padding, so
/// the inner protocol needs its own length field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame<'a> {
    /// Destination address.
    pub dst: MacAddr,
    /// Source address.
    pub src: MacAddr,
    /// VLAN identifiers.
    pub vlans: Vlans,
    /// The outer tag's TPID is 0x88a8 instead of 0x8100.
    pub s_tag: bool,
    /// Type of the payload, after all tags.
    pub ethertype: u16,
    /// The payload.
    pub payload: &'a [u8],
}

impl<'a> Frame<'a> {
    /// Reads a frame without its frame check sequence.
    ///
    /// A priority tag (VID 0) is skipped, IEEE 802.1Q §9.6.
    ///
    /// # Errors
    /// [`WireError::Truncated`], [`WireError::GroupSource`], [`WireError::TooManyTags`] or
    /// [`WireError::NotEthernet2`].
    pub fn parse(octets: &'a [u8]) -> Result<Frame<'a>, WireError> {
        let truncated = WireError::Truncated { what: "frame", have: octets.len(), need: 14 };
        let (dst, rest) = octets.split_first_chunk::<6>().ok_or(truncated)?;
        let (src, mut rest) = rest.split_first_chunk::<6>().ok_or(truncated)?;
        let src = MacAddr(*src);
        // A group address is never a valid source. A reply to it would go to many hosts.
        if src.is_multicast() {
            return Err(WireError::GroupSource(src));
        }

        // In `Vlans`, an identifier of 0 means that the tag is absent. Each pass of the loop reads one type field,
        // which either starts a tag or is the EtherType that ends the header.
        let mut vlans = Vlans::NONE;
        let mut s_tag = false;
        let mut tags = 0;
        loop {
            let (field, after) = rest.split_first_chunk::<2>().ok_or(truncated)?;
            let field = u16::from_be_bytes(*field);
            if !is_tpid(field) {
                if field < ETHERTYPE_MIN {
                    return Err(WireError::NotEthernet2(field));
                }
                let dst = MacAddr(*dst);
                return Ok(Self { dst, src, vlans, s_tag, ethertype: field, payload: after });
            }

            // `Vlans` has room for only two identifiers, so frames that differ in a third could not be told apart.
            if tags == TAGS_MAX {
                return Err(WireError::TooManyTags);
            }
            tags += 1;
            let need = 14 + 4 * tags;
            let (tci, after) = after.split_first_chunk::<2>().ok_or(WireError::Truncated {
                what: "tagged frame",
                have: octets.len(),
                need,
            })?;
            let vid = u16::from_be_bytes(*tci) & VID_MASK;
            // A priority tag has VID 0 and leaves `outer` unset, so the next tag counts as the outer one.
            if vlans.outer == 0 {
                vlans.outer = vid;
                s_tag = vid != 0 && field == ethertype::SVLAN;
            } else {
                vlans.inner = vid;
            }
            rest = after;
        }
    }

    /// Returns the frame as octets, padded to [`FRAME_OCTETS_MIN`].
    ///
    /// The inner tag always has TPID 0x8100. An inner identifier without an outer one has no
    /// meaning and is left out.
    #[must_use]
    pub fn emit(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity((14 + 4 * TAGS_MAX + self.payload.len()).max(60));
        out.extend_from_slice(&self.dst.0);
        out.extend_from_slice(&self.src.0);
        if self.vlans.outer != 0 {
            let tpid = if self.s_tag { ethertype::SVLAN } else { ethertype::VLAN };
            out.extend_from_slice(&tpid.to_be_bytes());
            out.extend_from_slice(&(self.vlans.outer & VID_MASK).to_be_bytes());
            if self.vlans.inner != 0 {
                out.extend_from_slice(&ethertype::VLAN.to_be_bytes());
                out.extend_from_slice(&(self.vlans.inner & VID_MASK).to_be_bytes());
            }
        }
        out.extend_from_slice(&self.ethertype.to_be_bytes());
        out.extend_from_slice(self.payload);
        out.resize(out.len().max(FRAME_OCTETS_MIN), 0);
        out
    }
}

/// Whether a frame has two VLAN tags (QinQ).
#[must_use]
pub fn has_two_tags(frame: &[u8]) -> bool {
    has_tag_at(frame, TPID_AT) && has_tag_at(frame, TPID_AT + 4)
}

/// Whether a type field starts a VLAN tag.
fn is_tpid(field: u16) -> bool {
    field == ethertype::VLAN || field == ethertype::SVLAN
}

/// Whether a VLAN tag starts at this offset of the frame.
fn has_tag_at(frame: &[u8], at: usize) -> bool {
    let Some(&[high, low]) = frame.get(at..at + 2) else { return false };
    is_tpid(u16::from_be_bytes([high, low]))
}

/// Sets the TPID of a frame's outer tag, if it has one, to S-tag (0x88a8) or C-tag (0x8100).
pub fn set_outer_tag(frame: &mut [u8], is_service: bool) {
    if has_tag_at(frame, TPID_AT) {
        let tpid = if is_service { ethertype::SVLAN } else { ethertype::VLAN };
        frame[TPID_AT..TPID_AT + 2].copy_from_slice(&tpid.to_be_bytes());
    }
}
