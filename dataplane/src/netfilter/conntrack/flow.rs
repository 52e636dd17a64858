//! Conntrack entries decoded for the connection list.

use super::padding;
use super::wire::{
    self, CTA_ID, CTA_IP_V4_DST, CTA_IP_V4_SRC, CTA_PROTO_DST_PORT, CTA_PROTO_ICMP_ID,
    CTA_PROTO_NUM, CTA_PROTO_SRC_PORT, CTA_TIMEOUT, CTA_TUPLE_IP, CTA_TUPLE_ORIG, CTA_TUPLE_PROTO,
    CTA_TUPLE_REPLY, address, find,
};
use std::io;
use std::net::Ipv4Addr;
use std::ops::ControlFlow;

const CTA_STATUS: u16 = 3;
const CTA_PROTOINFO: u16 = 4;
const CTA_COUNTERS_ORIG: u16 = 9;
const CTA_COUNTERS_REPLY: u16 = 10;
const CTA_PROTOINFO_TCP: u16 = 1;
const CTA_PROTOINFO_TCP_STATE: u16 = 1;
const CTA_COUNTERS_PACKETS: u16 = 1;
const CTA_COUNTERS_BYTES: u16 = 2;
/// `IPS_ASSURED`: traffic was seen in both directions, and the kernel does not evict the entry early.
const ASSURED: u32 = 1 << 2;
/// `enum tcp_conntrack`, from 0.
const TCP_STATES: [&str; 10] = [
    "none",
    "syn_sent",
    "syn_recv",
    "established",
    "fin_wait",
    "close_wait",
    "last_ack",
    "time_wait",
    "close",
    "syn_sent2",
];

/// A flow that the kernel tracks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Flow {
    /// Conntrack ID, or a hash of the endpoints.
    pub id: u32,
    /// IP protocol number.
    pub protocol: u8,
    /// Initiator's address and port or ICMP identifier, before NAT.
    pub source: (Option<Ipv4Addr>, u16),
    /// Destination address and port.
    pub destination: (Option<Ipv4Addr>, u16),
    /// Destination of replies: the source after NAT.
    pub reply_to: (Option<Ipv4Addr>, u16),
    /// TCP state.
    pub tcp: Option<&'static str>,
    /// Whether traffic was seen in both directions.
    pub assured: bool,
    /// Packets and bytes from the initiator, if conntrack accounting is on.
    pub sent: Option<(u64, u64)>,
    /// Packets and bytes to the initiator.
    pub received: Option<(u64, u64)>,
    /// Seconds until the entry expires if it stays idle.
    pub expires_s: u32,
}

/// Reads flows until the page is full.
pub(super) fn page(
    offset: usize,
    limit: usize,
    is_listed: impl Fn(&Flow) -> bool,
) -> io::Result<(Vec<Flow>, usize)> {
    let mut seen = 0_usize;
    let mut flows = Vec::new();
    super::for_each_flow(wire::IPV4, flow, |mut batch| {
        batch.retain(&is_listed);
        let skipped = offset.saturating_sub(seen);
        seen += batch.len();
        let room = limit - flows.len();
        flows.extend(batch.into_iter().skip(skipped).take(room));
        Ok(if flows.len() == limit { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    })?;
    Ok((flows, seen))
}

fn flow(body: &[u8]) -> Option<Flow> {
    let mut flow = Flow::default();
    for (kind, value, _) in wire::attributes(body)? {
        match kind {
            CTA_TUPLE_ORIG => {
                let ip = find(value, CTA_TUPLE_IP)?;
                let proto = find(value, CTA_TUPLE_PROTO)?;
                flow.protocol = *find(proto, CTA_PROTO_NUM)?.first()?;
                flow.source = (address(find(ip, CTA_IP_V4_SRC)?), port(proto, CTA_PROTO_SRC_PORT));
                flow.destination =
                    (address(find(ip, CTA_IP_V4_DST)?), port(proto, CTA_PROTO_DST_PORT));
            }
            CTA_TUPLE_REPLY => {
                let reply_to = address(find(find(value, CTA_TUPLE_IP)?, CTA_IP_V4_DST)?);
                let proto = find(value, CTA_TUPLE_PROTO)?;
                flow.reply_to = (reply_to, port(proto, CTA_PROTO_DST_PORT));
            }
            CTA_STATUS => flow.assured = word(value)? & ASSURED != 0,
            CTA_PROTOINFO => flow.tcp = tcp_state(value),
            CTA_TIMEOUT => flow.expires_s = word(value)?,
            CTA_ID => flow.id = word(value)?,
            CTA_COUNTERS_ORIG => flow.sent = counters(value),
            CTA_COUNTERS_REPLY => flow.received = counters(value),
            _ => {}
        }
    }
    // The dummy entries exist only for this dump.
    if flow.source.0? == padding::ADDRESS { None } else { Some(flow) }
}

/// Reads a port, or an ICMP echo identifier.
fn port(proto: &[u8], kind: u16) -> u16 {
    let bytes = find(proto, kind).or_else(|| find(proto, CTA_PROTO_ICMP_ID));
    bytes.and_then(<[u8]>::first_chunk).map_or(0, |bytes| u16::from_be_bytes(*bytes))
}

fn tcp_state(info: &[u8]) -> Option<&'static str> {
    let state = find(find(info, CTA_PROTOINFO_TCP)?, CTA_PROTOINFO_TCP_STATE)?.first()?;
    TCP_STATES.get(usize::from(*state)).copied()
}

fn counters(value: &[u8]) -> Option<(u64, u64)> {
    let number = |kind| Some(u64::from_be_bytes(*find(value, kind)?.first_chunk()?));
    Some((number(CTA_COUNTERS_PACKETS)?, number(CTA_COUNTERS_BYTES)?))
}

fn word(value: &[u8]) -> Option<u32> {
    Some(u32::from_be_bytes(*value.first_chunk()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
        let mut a = u16::try_from(4 + value.len()).unwrap().to_ne_bytes().to_vec();
        a.extend(kind.to_ne_bytes());
        a.extend(value);
        a.resize(a.len().next_multiple_of(4), 0);
        a
    }

    fn tuple(kind: u16, addresses: [[u8; 4]; 2], ports: [u16; 2]) -> Vec<u8> {
        let ip = [attribute(1, &addresses[0]), attribute(2, &addresses[1])].concat();
        let [source, destination] = ports.map(u16::to_be_bytes);
        let proto = [attribute(1, &[6]), attribute(2, &source), attribute(3, &destination)];
        attribute(kind, &[attribute(1, &ip), attribute(2, &proto.concat())].concat())
    }

    #[test]
    fn a_flow_is_decoded_with_addresses_and_counters() {
        let (inside, outside, server) = ([100, 64, 0, 9], [203, 0, 113, 5], [198, 51, 100, 7]);
        let count = |packets: u64, bytes: u64| {
            [attribute(1, &packets.to_be_bytes()), attribute(2, &bytes.to_be_bytes())].concat()
        };
        let body = [
            vec![2, 0, 0, 0],
            tuple(1, [inside, server], [4000, 443]),
            tuple(2, [server, outside], [443, 2049]),
            attribute(3, &0x0000_000e_u32.to_be_bytes()),
            attribute(4, &attribute(1, &attribute(1, &[3]))),
            attribute(7, &431_999_u32.to_be_bytes()),
            attribute(9, &count(5, 600)),
            attribute(12, &77_u32.to_be_bytes()),
        ]
        .concat();
        let want = Flow {
            id: 77,
            protocol: 6,
            source: (Some(inside.into()), 4000),
            destination: (Some(server.into()), 443),
            reply_to: (Some(outside.into()), 2049),
            tcp: Some("established"),
            assured: true,
            sent: Some((5, 600)),
            received: None,
            expires_s: 431_999,
        };
        assert_eq!(flow(&body), Some(want));
        for cut in 0..body.len() {
            // Truncated input may give a partial result or none, but must not panic.
            let _ = flow(&body[..cut]);
        }
        assert_eq!(flow(&[10, 0, 0, 0]), None, "not IPv4");
    }
}
