//! The frame of a firewall probe, and the nftables expressions that find its tag.

use super::{FirewallProbe, Transport};
use model::MacAddr;
use std::net::IpAddr;

/// The tag follows the first 8 bytes of the transport header: it is the payload of UDP, and the acknowledgment number
/// of TCP, which a SYN does not use.
pub(super) const TAG: &str = "@th,64,32";
/// Where the tag is in the responses to a rejected probe: a TCP reset acknowledges it, and an ICMP error quotes it.
pub(super) const TAG_IN_RESPONSES: [&str; 3] = [
    "meta l4proto tcp @th,64,32",
    "icmp type destination-unreachable @th,288,32",
    "icmpv6 type destination-unreachable @th,448,32",
];

/// Enough for the forward hook. If another program deletes the table in that moment, the next router drops the probe.
const HOP_LIMIT: u8 = 2;
const TCP: u8 = 6;
const UDP: u8 = 17;

/// Returns the frame, or `None` if the probe's addresses are of different IP versions.
pub(super) fn frame(
    destination: MacAddr,
    source: MacAddr,
    probe: &FirewallProbe,
    tag: u32,
) -> Option<Vec<u8>> {
    let mut frame = [destination.0, source.0].concat();
    let protocol = match probe.transport {
        Transport::Tcp => TCP,
        Transport::Udp => UDP,
    };
    match (probe.source.ip(), probe.destination.ip()) {
        (IpAddr::V4(from), IpAddr::V4(to)) => {
            let addresses = [from.octets(), to.octets()].concat();
            let segment = segment(probe, protocol, &addresses, tag);
            let length = u8::try_from(20 + segment.len()).ok()?;
            let mut header = vec![0x45, 0, 0, length, 0, 0, 0, 0, HOP_LIMIT, protocol, 0, 0];
            header.extend(addresses);
            let sum = checksum(&header);
            header[10..12].copy_from_slice(&sum);
            frame.extend([0x08, 0x00]);
            frame.extend(header);
            frame.extend(segment);
        }
        (IpAddr::V6(from), IpAddr::V6(to)) => {
            let addresses = [from.octets(), to.octets()].concat();
            let segment = segment(probe, protocol, &addresses, tag);
            let length = u8::try_from(segment.len()).ok()?;
            frame.extend([0x86, 0xdd]);
            frame.extend([0x60, 0, 0, 0, 0, length, protocol, HOP_LIMIT]);
            frame.extend(addresses);
            frame.extend(segment);
        }
        (IpAddr::V4(_) | IpAddr::V6(_), _) => return None,
    }
    Some(frame)
}

/// Returns the TCP segment or UDP datagram. Its checksum must be right, or conntrack would call the packet invalid.
fn segment(probe: &FirewallProbe, protocol: u8, addresses: &[u8], tag: u32) -> Vec<u8> {
    let mut segment =
        [probe.source.port(), probe.destination.port()].map(u16::to_be_bytes).concat();
    let (length, checksum_at) = match probe.transport {
        Transport::Tcp => {
            // A reset acknowledges the sequence number plus one, which is the tag again.
            segment.extend(tag.wrapping_sub(1).to_be_bytes());
            segment.extend(tag.to_be_bytes());
            // Header length, SYN, window, checksum and urgent pointer.
            segment.extend([0x50, 0x02, 0xff, 0xff, 0, 0, 0, 0]);
            (20, 16)
        }
        Transport::Udp => {
            // Length and checksum.
            segment.extend([0, 12, 0, 0]);
            segment.extend(tag.to_be_bytes());
            (12, 6)
        }
    };
    // The pseudo-headers of both IP versions have the same sum.
    let sum = checksum(&[addresses, &[0, protocol, 0, length], &segment].concat());
    segment[checksum_at..checksum_at + 2].copy_from_slice(&sum);
    segment
}

/// Returns the Internet checksum (RFC 1071) of an even number of bytes. It is never zero, which in UDP means none.
fn checksum(bytes: &[u8]) -> [u8; 2] {
    let mut sum: u16 = 0;
    for word in bytes.chunks(2) {
        let (low, has_carry) = sum.overflowing_add(u16::from_be_bytes([word[0], word[1]]));
        sum = low + u16::from(has_carry);
    }
    if sum == u16::MAX { sum.to_be_bytes() } else { (!sum).to_be_bytes() }
}
