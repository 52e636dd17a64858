//! IPv6 and UDP codecs.

use crate::{WireError, checksum, ip_protocol};
use std::net::Ipv6Addr;

const IP_HEADER_OCTETS: usize = 40;
const UDP_HEADER_OCTETS: usize = 8;

/// An IPv6 packet. Extension headers are not parsed: Neighbor Discovery and DHCPv6, which the BNG handles itself, use
/// none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ipv6<'a> {
    /// Source address.
    pub src: Ipv6Addr,
    /// Destination address.
    pub dst: Ipv6Addr,
    /// Protocol of the payload.
    pub next_header: u8,
    /// Hop Limit.
    pub hop_limit: u8,
    /// Payload, truncated to Payload Length.
    pub payload: &'a [u8],
}

impl<'a> Ipv6<'a> {
    /// Largest payload, in octets.
    pub const PAYLOAD_OCTETS_MAX: usize = 0xffff;

    /// Reads a packet. RFC 8200 §3. Octets after its payload are padding and left out.
    ///
    /// # Errors
    /// [`WireError::Truncated`] or [`WireError::IpVersion`].
    pub fn parse(packet: &'a [u8]) -> Result<Ipv6<'a>, WireError> {
        let truncated =
            |need| WireError::Truncated { what: "IPv6 packet", have: packet.len(), need };
        let Some((h, rest)) = packet.split_first_chunk::<IP_HEADER_OCTETS>() else {
            return Err(truncated(IP_HEADER_OCTETS));
        };
        if h[0] >> 4 != 6 {
            return Err(WireError::IpVersion(h[0] >> 4));
        }
        let length = usize::from(u16::from_be_bytes([h[4], h[5]]));
        let payload = rest.get(..length).ok_or(truncated(IP_HEADER_OCTETS + length))?;
        let (addresses, _) = h[8..].as_chunks::<16>();
        Ok(Self {
            src: Ipv6Addr::from(addresses[0]),
            dst: Ipv6Addr::from(addresses[1]),
            next_header: h[6],
            hop_limit: h[7],
            payload,
        })
    }

    /// Returns the packet as octets.
    ///
    /// A payload above [`Self::PAYLOAD_OCTETS_MAX`] is truncated.
    #[must_use]
    pub fn emit(&self) -> Vec<u8> {
        let payload = &self.payload[..self.payload.len().min(Self::PAYLOAD_OCTETS_MAX)];
        let length =
            u16::try_from(payload.len()).expect("the payload was truncated to a 16-bit length");
        let mut out = Vec::with_capacity(IP_HEADER_OCTETS + payload.len());
        out.extend_from_slice(&[0x60, 0, 0, 0]);
        out.extend_from_slice(&length.to_be_bytes());
        out.extend_from_slice(&[self.next_header, self.hop_limit]);
        out.extend_from_slice(&self.src.octets());
        out.extend_from_slice(&self.dst.octets());
        out.extend_from_slice(payload);
        out
    }

    /// Returns the reply packet if this is an ICMPv6 Echo Request, otherwise `None`. RFC 4443 §4.2.
    #[must_use]
    pub fn echo_reply(&self) -> Option<Vec<u8>> {
        const REPLY: [u8; 4] = [129, 0, 0, 0];
        let (head, rest) = self.payload.split_first_chunk::<4>()?;
        let is_request = self.next_header == ip_protocol::ICMPV6 && head[..2] == [128, 0];
        if !is_request || self.payload_checksum() != 0 {
            return None;
        }
        let mut payload = [&REPLY, rest].concat();
        let sum = self.reversed(&payload).payload_checksum().to_be_bytes();
        payload[2..4].copy_from_slice(&sum);
        Some(self.reversed(&payload).emit())
    }

    /// Returns a packet of the same protocol with source and destination swapped.
    fn reversed<'b>(&self, payload: &'b [u8]) -> Ipv6<'b> {
        Ipv6 { src: self.dst, dst: self.src, next_header: self.next_header, hop_limit: 64, payload }
    }

    /// Returns the checksum over pseudo-header and payload (RFC 8200 §8.1); 0 if the embedded checksum is correct.
    #[must_use]
    pub fn payload_checksum(&self) -> u16 {
        let length = u32::try_from(self.payload.len()).unwrap_or(u32::MAX).to_be_bytes();
        let src = self.src.octets();
        let dst = self.dst.octets();
        checksum(&[&src, &dst, &length, &[0, 0, 0, self.next_header], self.payload])
    }
}

/// A UDP datagram with its IPv6 header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Udp6<'a> {
    /// Source address.
    pub src: Ipv6Addr,
    /// Destination address.
    pub dst: Ipv6Addr,
    /// Source port.
    pub src_port: u16,
    /// Destination port.
    pub dst_port: u16,
    /// Hop Limit.
    pub hop_limit: u8,
    /// UDP payload.
    pub payload: &'a [u8],
}

impl<'a> Udp6<'a> {
    /// Largest payload, in octets.
    pub const PAYLOAD_OCTETS_MAX: usize = Ipv6::PAYLOAD_OCTETS_MAX - UDP_HEADER_OCTETS;

    /// Reads the datagram of an IPv6 packet; `None` when the packet is not UDP, or is a fragment.
    ///
    /// # Errors
    /// Those of [`Ipv6::parse`], and [`WireError::UdpLength`] or [`WireError::UdpChecksum`], which IPv6
    /// does not let the sender leave out.
    pub fn parse(packet: &'a [u8]) -> Result<Option<Udp6<'a>>, WireError> {
        let ip = Ipv6::parse(packet)?;
        // Extension headers are not followed, so this also covers a fragment, whose next header is the Fragment header.
        if ip.next_header != ip_protocol::UDP {
            return Ok(None);
        }
        let Some((h, payload)) = ip.payload.split_first_chunk::<UDP_HEADER_OCTETS>() else {
            return Err(WireError::Truncated {
                what: "UDP header",
                have: ip.payload.len(),
                need: UDP_HEADER_OCTETS,
            });
        };
        let udp_octets = usize::from(u16::from_be_bytes([h[4], h[5]]));
        // `payload_checksum` takes its length from the IP payload, so it verifies the datagram only if both agree.
        if udp_octets != ip.payload.len() {
            let ip_payload_octets = ip.payload.len();
            return Err(WireError::UdpLength { udp_octets, ip_payload_octets });
        }
        // Over IPv6 the UDP checksum is mandatory. RFC 8200 §8.1.
        let has_checksum = (h[6], h[7]) != (0, 0);
        if !has_checksum || ip.payload_checksum() != 0 {
            return Err(WireError::UdpChecksum);
        }
        Ok(Some(Self {
            src: ip.src,
            dst: ip.dst,
            src_port: u16::from_be_bytes([h[0], h[1]]),
            dst_port: u16::from_be_bytes([h[2], h[3]]),
            hop_limit: ip.hop_limit,
            payload,
        }))
    }

    /// Returns the whole IPv6 packet with its checksum.
    ///
    /// A payload above [`Self::PAYLOAD_OCTETS_MAX`] is truncated.
    #[must_use]
    pub fn emit(&self) -> Vec<u8> {
        let payload = &self.payload[..self.payload.len().min(Self::PAYLOAD_OCTETS_MAX)];
        let length = u16::try_from(UDP_HEADER_OCTETS + payload.len())
            .expect("the payload was truncated to a 16-bit length");
        let mut datagram = Vec::with_capacity(usize::from(length));
        for field in [self.src_port, self.dst_port, length, 0] {
            datagram.extend_from_slice(&field.to_be_bytes());
        }
        datagram.extend_from_slice(payload);

        let Self { src, dst, hop_limit, .. } = *self;
        let next_header = ip_protocol::UDP;
        let packet = Ipv6 { src, dst, next_header, hop_limit, payload: &datagram };
        let sum = match packet.payload_checksum() {
            0 => 0xffff, // Receivers discard a datagram whose checksum is 0. RFC 8200 §8.1.
            sum => sum,
        };
        datagram[6..8].copy_from_slice(&sum.to_be_bytes());
        Ipv6 { src, dst, next_header, hop_limit, payload: &datagram }.emit()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    fn datagram() -> Udp6<'static> {
        Udp6 {
            src: "fe80::1".parse().unwrap(),
            dst: "ff02::1:2".parse().unwrap(),
            src_port: 546,
            dst_port: 547,
            hop_limit: 1,
            payload: b"odd",
        }
    }

    #[test]
    fn datagram_round_trips_and_corruption_is_detected() {
        let octets = datagram().emit();
        assert_eq!(Udp6::parse(&octets), Ok(Some(datagram())));
        let padded = [&octets[..], &[0; 9]].concat();
        assert_eq!(Udp6::parse(&padded), Ok(Some(datagram())), "Ethernet padding");
        for at in 8..octets.len() {
            let mut changed = octets.clone();
            changed[at] ^= 0x10;
            assert!(Udp6::parse(&changed).is_err(), "octet {at}");
        }
        let mut without = octets;
        without[46..48].fill(0);
        assert_eq!(Udp6::parse(&without), Err(WireError::UdpChecksum));
    }

    #[test]
    fn non_udp_packets_are_distinguished_from_malformed_ones() {
        let mut octets = datagram().emit();
        octets[6] = 58;
        assert_eq!(Udp6::parse(&octets), Ok(None));
        octets[0] = 0x45;
        assert_eq!(Ipv6::parse(&octets), Err(WireError::IpVersion(4)));
        octets[0] = 0x60;
        assert_matches!(Ipv6::parse(&octets[..45]), Err(WireError::Truncated { .. }));
    }
}
