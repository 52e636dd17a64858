//! Fuzz targets for the Ethernet, ARP, IP and UDP codecs.

use ether::{Arp, Frame, Ipv4, Ipv6, Udp4, Udp6, checksum};

pub(crate) fn frame(data: &[u8]) {
    let Ok(frame) = Frame::parse(data) else { return };
    let octets = frame.emit();
    let mut again = Frame::parse(&octets).expect("an emitted frame is valid");
    assert!(again.payload.starts_with(frame.payload), "{frame:?} became {again:?}");
    // Short frames are padded.
    again.payload = &again.payload[..frame.payload.len()];
    assert_eq!(again, frame);
}

pub(crate) fn arp(data: &[u8]) {
    let Ok(arp) = Arp::parse(data) else { return };
    assert_eq!(Arp::parse(&arp.emit()).as_ref(), Ok(&arp));
    let answer = arp.answer(model::MacAddr::virtual_router(51));
    assert_eq!(Arp::parse(&answer.emit()), Ok(answer));
}

pub(crate) fn ipv4(data: &[u8]) {
    for packet in [data.to_vec(), fix_ipv4_checksum(data)] {
        let Ok(ip) = Ipv4::parse(&packet) else { continue };
        let octets = ip.emit();
        let again = Ipv4::parse(&octets).expect("an emitted packet is valid");
        let fits = ip.payload.len().min(Ipv4::PAYLOAD_OCTETS_MAX);
        assert_eq!(again, Ipv4 { payload: &ip.payload[..fits], ..ip });
    }
}

pub(crate) fn udp(data: &[u8]) {
    for packet in
        [data.to_vec(), fix_ipv4_checksum(data), fix_ipv4_checksum(&without_udp_checksum(data))]
    {
        let Ok(Some(udp)) = Udp4::parse(&packet) else { continue };
        let octets = udp.emit();
        let again = Udp4::parse(&octets).expect("an emitted datagram is valid").expect("it is UDP");
        let fits = udp.payload.len().min(Udp4::PAYLOAD_OCTETS_MAX);
        assert_eq!(again, Udp4 { payload: &udp.payload[..fits], ..udp });
    }
}

pub(crate) fn udp6(data: &[u8]) {
    for packet in [data.to_vec(), fix_udp6_header(data)] {
        let Ok(Some(udp)) = Udp6::parse(&packet) else { continue };
        let octets = udp.emit();
        let again = Udp6::parse(&octets).expect("an emitted datagram is valid");
        assert_eq!(again, Some(udp));
    }
}

/// Fixes the IPv4 header checksum, so that mutations get past it.
pub(crate) fn fix_ipv4_checksum(packet: &[u8]) -> Vec<u8> {
    let mut packet = packet.to_vec();
    let Some(first) = packet.first() else { return packet };
    let header_octets = usize::from(first & 0x0f) * 4;
    if let Some(header) = packet.get_mut(..header_octets).filter(|h| h.len() >= 20) {
        header[10..12].fill(0);
        let sum = checksum(&[header]);
        header[10..12].copy_from_slice(&sum.to_be_bytes());
    }
    packet
}

/// Zeroes the UDP checksum, which disables it (RFC 768).
fn without_udp_checksum(packet: &[u8]) -> Vec<u8> {
    let mut packet = packet.to_vec();
    let Some(first) = packet.first() else { return packet };
    let at = usize::from(first & 0x0f) * 4 + 6;
    if let Some(field) = packet.get_mut(at..at + 2) {
        field.fill(0);
    }
    packet
}

/// Fixes the UDP length and checksum of an IPv6 packet.
fn fix_udp6_header(packet: &[u8]) -> Vec<u8> {
    const HEADER_OCTETS: usize = 40;
    let mut fixed = packet.to_vec();
    let Ok(ip) = Ipv6::parse(packet) else { return fixed };
    let end = HEADER_OCTETS + ip.payload.len();
    if let Some(datagram) = fixed.get_mut(HEADER_OCTETS..end).filter(|d| d.len() >= 8) {
        datagram[4..6].copy_from_slice(&packet[4..6]);
        datagram[6..8].fill(0);
        let sum = match (Ipv6 { payload: datagram, ..ip }).payload_checksum() {
            0 => 0xffff,
            sum => sum,
        };
        datagram[6..8].copy_from_slice(&sum.to_be_bytes());
    }
    fixed
}
