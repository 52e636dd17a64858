//! Codec for the ctnetlink messages (`linux/netfilter/nfnetlink_conntrack.h`) that list, add and delete flows.

use crate::netfilter::ruleset::Packet;
pub(super) use crate::sys::netlink::find;
use crate::sys::netlink::{Attributes, aligned, attribute};
use std::net::{IpAddr, Ipv4Addr};

/// `NFNL_SUBSYS_CTNETLINK` in the high byte, the operation in the low one.
const CT_NEW: u16 = 1 << 8;
const CT_GET: u16 = 1 << 8 | 1;
const CT_DELETE: u16 = 1 << 8 | 2;

const NLM_F_REQUEST: u16 = 0x01;
const NLM_F_ACK: u16 = 0x04;
const NLM_F_DUMP: u16 = 0x300;
const NLM_F_CREATE: u16 = 0x400;
const NLMSG_ERROR: u16 = 2;
const NLMSG_DONE: u16 = 3;

pub(super) const CTA_TUPLE_ORIG: u16 = 1;
pub(super) const CTA_TUPLE_REPLY: u16 = 2;
pub(super) const CTA_TIMEOUT: u16 = 7;
const CTA_MARK: u16 = 8;
pub(super) const CTA_ID: u16 = 12;
const CTA_MARK_MASK: u16 = 21;
const NLA_F_NESTED: u16 = 0x8000;
pub(super) const CTA_TUPLE_IP: u16 = 1;
pub(super) const CTA_TUPLE_PROTO: u16 = 2;
pub(super) const CTA_IP_V4_SRC: u16 = 1;
pub(super) const CTA_IP_V4_DST: u16 = 2;
const CTA_IP_V6_SRC: u16 = 3;
const CTA_IP_V6_DST: u16 = 4;
pub(super) const CTA_PROTO_NUM: u16 = 1;
pub(super) const CTA_PROTO_SRC_PORT: u16 = 2;
pub(super) const CTA_PROTO_DST_PORT: u16 = 3;
pub(super) const CTA_PROTO_ICMP_ID: u16 = 4;

/// Sizes of `nlmsghdr` and `nfgenmsg`.
const HEADER_BYTES: usize = 16;
pub(super) const GENERIC_BYTES: usize = 4;
/// `AF_UNSPEC`, `AF_INET` and `AF_INET6`.
pub(super) const ALL: u8 = 0;
pub(super) const IPV4: u8 = 2;
const IPV6: u8 = 10;
const UDP: u8 = 17;

/// One message of a reply.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Message<T> {
    /// A flow.
    Entry(T),
    /// A flow that the parser skipped: not IPv4, or incomplete.
    Other,
    /// End of the dump.
    Done,
    /// `NLMSG_ERROR`: 0 as an acknowledgement, otherwise an errno.
    Status(i32),
}

/// The buffer does not hold valid netlink messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a ctnetlink message is truncated at byte {0}")]
pub(crate) struct Malformed(usize);

/// Builds a dump request for an address family.
pub(super) fn list(sequence: u32, family: u8) -> Vec<u8> {
    message(CT_GET, NLM_F_REQUEST | NLM_F_DUMP, sequence, family, &[])
}

/// Builds a request to delete the flow with these attributes.
pub(super) fn delete(family: u8, attributes: &[u8]) -> Vec<u8> {
    message(CT_DELETE, NLM_F_REQUEST, 0, family, attributes)
}

/// Builds a request to delete a packet's flow. The kernel finds it by the tuple of either direction.
pub(super) fn delete_flow_of(packet: &Packet) -> Vec<u8> {
    delete(if packet.source.is_ipv4() { IPV4 } else { IPV6 }, &tuple(CTA_TUPLE_ORIG, packet))
}

/// Encodes a packet's addresses, protocol and ports as an attribute of this kind.
fn tuple(kind: u16, &Packet { protocol, source, destination }: &Packet) -> Vec<u8> {
    let address = |address, ipv4_kind, ipv6_kind| match address {
        IpAddr::V4(address) => attribute(ipv4_kind, &address.octets()),
        IpAddr::V6(address) => attribute(ipv6_kind, &address.octets()),
    };
    let ip = [
        address(source.ip(), CTA_IP_V4_SRC, CTA_IP_V6_SRC),
        address(destination.ip(), CTA_IP_V4_DST, CTA_IP_V6_DST),
    ];
    let proto = [
        attribute(CTA_PROTO_NUM, &[protocol]),
        attribute(CTA_PROTO_SRC_PORT, &source.port().to_be_bytes()),
        attribute(CTA_PROTO_DST_PORT, &destination.port().to_be_bytes()),
    ];
    let both = [
        attribute(CTA_TUPLE_IP | NLA_F_NESTED, &ip.concat()),
        attribute(CTA_TUPLE_PROTO | NLA_F_NESTED, &proto.concat()),
    ];
    attribute(kind | NLA_F_NESTED, &both.concat())
}

/// Builds a request to delete all flows whose mark equals `mark` under `mask`.
pub(crate) fn delete_marked(sequence: u32, mark: u32, mask: u32) -> Vec<u8> {
    let mark = attribute(CTA_MARK, &mark.to_be_bytes());
    let filter = [mark, attribute(CTA_MARK_MASK, &mask.to_be_bytes())].concat();
    message(CT_DELETE, NLM_F_REQUEST | NLM_F_ACK, sequence, IPV4, &filter)
}

/// Builds a request to add a UDP flow between two ports of one address, which expires after `timeout_s`.
pub(crate) fn insert(
    sequence: u32,
    address: Ipv4Addr,
    ports: (u16, u16),
    mark: u32,
    timeout_s: u32,
) -> Vec<u8> {
    let packet = |from, to| Packet {
        protocol: UDP,
        source: (address, from).into(),
        destination: (address, to).into(),
    };
    let flow = [
        tuple(CTA_TUPLE_ORIG, &packet(ports.0, ports.1)),
        tuple(CTA_TUPLE_REPLY, &packet(ports.1, ports.0)),
        attribute(CTA_TIMEOUT, &timeout_s.to_be_bytes()),
        attribute(CTA_MARK, &mark.to_be_bytes()),
    ];
    message(CT_NEW, NLM_F_REQUEST | NLM_F_CREATE, sequence, IPV4, &flow.concat())
}

/// Builds a request for a numbered resource, such as an NFLOG group.
pub(super) fn for_resource(kind: u16, resource: u16, attributes: &[u8]) -> Vec<u8> {
    let mut m = message(kind, NLM_F_REQUEST, 0, ALL, attributes);
    m[HEADER_BYTES + 2..][..2].copy_from_slice(&resource.to_be_bytes());
    m
}

fn message(kind: u16, flags: u16, sequence: u32, family: u8, attributes: &[u8]) -> Vec<u8> {
    let len = HEADER_BYTES + GENERIC_BYTES + attributes.len();
    let mut m = Vec::with_capacity(len);
    m.extend(u32::try_from(len).unwrap_or(u32::MAX).to_ne_bytes());
    m.extend(kind.to_ne_bytes());
    m.extend(flags.to_ne_bytes());
    m.extend(sequence.to_ne_bytes());
    m.extend([0; 4]); // the kernel fills in the port
    m.extend([family, 0, 0, 0]); // family, version, resource id
    m.extend(attributes);
    m
}

/// Decodes one received datagram and calls `on_message` with the sequence number and content of every message. `parse`
/// decodes the attributes of a flow.
pub(super) fn read_as<T>(
    mut bytes: &[u8],
    parse: impl Fn(&[u8]) -> Option<T>,
    mut on_message: impl FnMut(u32, Message<T>),
) -> Result<(), Malformed> {
    let total = bytes.len();
    while !bytes.is_empty() {
        let malformed = Malformed(total - bytes.len());
        let header = bytes.first_chunk::<HEADER_BYTES>().ok_or(malformed)?;
        let len = usize::try_from(word(&header[..4]).ok_or(malformed)?).unwrap_or(usize::MAX);
        let body = bytes.get(HEADER_BYTES..len).ok_or(malformed)?;
        let kind = u16::from_ne_bytes([header[4], header[5]]);
        let message = match kind {
            NLMSG_DONE => Message::Done,
            NLMSG_ERROR => {
                Message::Status(word(body).ok_or(malformed)?.cast_signed().saturating_neg())
            }
            _ => parse(body).map_or(Message::Other, Message::Entry),
        };
        on_message(word(&header[8..]).ok_or(malformed)?, message);
        bytes = bytes.get(aligned(len)..).unwrap_or_default();
    }
    Ok(())
}

/// The attributes of an IPv4 flow.
pub(super) fn attributes(body: &[u8]) -> Option<Attributes<'_>> {
    let attributes = body.get(GENERIC_BYTES..)?;
    let family = *body.first()?;
    if family == IPV4 { Some(Attributes(attributes)) } else { None }
}

pub(super) fn address(bytes: &[u8]) -> Option<Ipv4Addr> {
    Some(Ipv4Addr::from(*bytes.first_chunk::<4>()?))
}

fn word(bytes: &[u8]) -> Option<u32> {
    Some(u32::from_ne_bytes(*bytes.first_chunk()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    type Read = (u32, Message<Vec<u8>>);

    fn read_all(bytes: &[u8]) -> Result<Vec<Read>, Malformed> {
        let mut all = Vec::new();
        read_as(bytes, |body| Some(body.to_vec()), |sequence, m| all.push((sequence, m)))?;
        Ok(all)
    }

    #[test]
    fn an_insert_request_decodes_as_a_flow() {
        let address = Ipv4Addr::new(192, 0, 0, 8);
        let bytes = insert(7, address, (5, 9), 0xc000_0001, 30);
        let all = read_all(&bytes).unwrap();
        let [(7, Message::Entry(body))] = &all[..] else { panic!("{all:?}") };
        let tuple = |kind| {
            let (_, tuple, _) = attributes(body).unwrap().find(|(k, ..)| *k == kind).unwrap();
            let ip = find(tuple, CTA_TUPLE_IP).unwrap();
            let port = find(find(tuple, CTA_TUPLE_PROTO).unwrap(), CTA_PROTO_SRC_PORT).unwrap();
            (super::address(find(ip, CTA_IP_V4_SRC).unwrap()), port.to_vec())
        };
        assert_eq!(tuple(CTA_TUPLE_ORIG), (Some(address), vec![0, 5]));
        assert_eq!(tuple(CTA_TUPLE_REPLY), (Some(address), vec![0, 9]));
    }

    #[test]
    fn a_reply_carries_its_sequence_number_and_errno() {
        let mut refused = message(NLMSG_ERROR, 0, 9, IPV4, &[]);
        refused[16..20].copy_from_slice(&(-2_i32).to_ne_bytes());
        assert_eq!(read_all(&refused).unwrap(), [(9, Message::Status(2))]);
        let done = message(NLMSG_DONE, 0, 7, IPV4, &[]);
        assert_eq!(read_all(&done).unwrap(), [(7, Message::Done)]);
    }

    #[test]
    fn truncated_messages_are_rejected() {
        let whole = insert(7, Ipv4Addr::LOCALHOST, (5, 9), 1, 30);
        for cut in 1..whole.len() {
            assert!(read_all(&whole[..cut]).is_err(), "cut at {cut}");
        }
        assert_eq!(read_all(&[0; 16]), Err(Malformed(0)), "a zero length must not loop");
    }
}
