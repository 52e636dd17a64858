//! Packet sampling (`bpf/sampling.h`).

use crate::ebpf::abi::{SampleValue, SamplerValue};
use crate::ebpf::map::map_error;
use crate::error::DataplaneError;
use aya::maps::{Array, MapData, PerCpuArray, RingBuf};
use model::SessionId;
use std::net::{IpAddr, SocketAddr};

const ICMP: u8 = 1;
const TCP: u8 = 6;
const UDP: u8 = 17;
const ICMP6: u8 = 58;
const SCTP: u8 = 132;
const FRAGMENT_HEADER: u8 = 44;
/// Hop-by-hop options, routing header and destination options.
const OPTION_HEADERS: [u8; 3] = [0, 43, 60];
const TCP_FLAGS_AT: usize = 13;
const ECN_MASK: u8 = 0x03;
// The places of `struct sample`.
const SAMPLE_UP: u32 = 0;
const SAMPLE_ARRIVAL: u32 = 2;

/// What the data plane samples. The default is nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sampling {
    /// One in this many packets is sampled; 0 for none.
    pub one_in: u32,
    /// Whether the packets from the core are also sampled as they arrive.
    pub has_arrivals: bool,
}

/// The fields that the packets of one exported flow share. Except in an arrival, addresses are those on the subscriber's
/// side of CGNAT.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SampledFlow {
    /// The port is 0 in later fragments, and for protocols without ports.
    pub source: SocketAddr,
    /// For ICMP, the port has the type and code.
    pub destination: SocketAddr,
    /// The IP protocol.
    pub protocol: u8,
    /// The TOS byte or traffic class, without ECN.
    pub class: u8,
    /// The ifindex of the ingress port; 0 for the node's own packets.
    pub input: u32,
    /// The ifindex of the egress port; 0 in an arrival.
    pub output: u32,
    /// Whether it goes to a subscriber.
    pub is_down: bool,
}

impl SampledFlow {
    /// Returns the subscriber's end.
    #[must_use]
    pub fn subscriber(&self) -> SocketAddr {
        if self.is_down { self.destination } else { self.source }
    }

    /// Returns the other end.
    pub(crate) fn remote(&self) -> SocketAddr {
        if self.is_down { self.source } else { self.destination }
    }
}

/// A sampled packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sample {
    /// Its flow.
    pub flow: SampledFlow,
    /// Its length from the IP header on.
    pub bytes: u32,
    /// Its TCP flags, or 0.
    pub tcp_flags: u8,
    /// Its session, unless that has ended.
    pub session: Option<SessionId>,
    /// Whether it was sampled as it arrived from the core, before any translation or drop. It then has no session.
    pub is_arrival: bool,
    pub(crate) index: u32,
}

fn bytes_at<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

fn word_at(bytes: &[u8], at: usize) -> u16 {
    bytes_at(bytes, at).map_or(0, u16::from_be_bytes)
}

/// Skips IPv6 extension headers, as far as they are in the sample.
fn upper_layer(mut protocol: u8, mut rest: &[u8]) -> (u8, &[u8]) {
    while let [next, units, ..] = *rest {
        let len = match protocol {
            // A later fragment has no transport header, so all the rest is skipped.
            FRAGMENT_HEADER if word_at(rest, 2) >> 3 != 0 => rest.len(),
            FRAGMENT_HEADER => 8,
            _ if OPTION_HEADERS.contains(&protocol) => 8 + 8 * usize::from(units),
            _ => break,
        };
        protocol = next;
        rest = rest.get(len..).unwrap_or_default();
    }
    (protocol, rest)
}

/// The fields of a sampled IP header, and the bytes that follow it.
struct IpHeader<'a> {
    source: IpAddr,
    destination: IpAddr,
    /// The TOS byte or traffic class.
    class: u8,
    protocol: u8,
    /// The length of the packet, as the header states it.
    bytes: u32,
    /// The sampled bytes from the transport header on. Empty in a later fragment.
    transport: &'a [u8],
}

impl<'a> IpHeader<'a> {
    /// Parses an IPv4 or IPv6 header, or returns `None` if it is truncated.
    fn parse(ip: &'a [u8]) -> Option<Self> {
        let [first, second] = bytes_at(ip, 0)?;
        if first >> 4 == 4 {
            let header_len = 4 * usize::from(first & 15);
            // The shift removes the three flags before the fragment offset.
            let is_later_fragment = word_at(ip, 6) << 3 != 0;
            let transport: &[u8] =
                if is_later_fragment { &[] } else { ip.get(header_len..).unwrap_or_default() };
            Some(Self {
                source: IpAddr::from(bytes_at::<4>(ip, 12)?),
                destination: IpAddr::from(bytes_at::<4>(ip, 16)?),
                class: second,
                protocol: *ip.get(9)?,
                bytes: word_at(ip, 2).into(),
                transport,
            })
        } else {
            let (protocol, transport) = upper_layer(*ip.get(6)?, ip.get(40..)?);
            Some(Self {
                source: IpAddr::from(bytes_at::<16>(ip, 8)?),
                destination: IpAddr::from(bytes_at::<16>(ip, 24)?),
                class: first << 4 | second >> 4,
                protocol,
                bytes: 40 + u32::from(word_at(ip, 4)),
                transport,
            })
        }
    }
}

impl Sample {
    /// Decodes `struct sample`, or returns `None` if its IP header is truncated.
    fn parse(value: &SampleValue) -> Option<Self> {
        let SampleValue { bytes, input, output, place, index, .. } = *value;
        // Beyond the end of a short packet, the head has bytes of an earlier sample.
        let head = value.head.as_flattened();
        let ip = head.get(..usize::try_from(bytes).ok()?).unwrap_or(head);
        let IpHeader { source, destination, class, protocol, bytes: stated, transport } =
            IpHeader::parse(ip)?;
        let is_arrival = place == SAMPLE_ARRIVAL;
        // An arrival's length includes the padding of its frame.
        let bytes = if is_arrival { bytes.min(stated) } else { bytes };

        let (source_port, destination_port) = match protocol {
            TCP | UDP | SCTP => (word_at(transport, 0), word_at(transport, 2)),
            // The type and code take the place of the destination port.
            ICMP | ICMP6 => (0, word_at(transport, 0)),
            _ => (0, 0),
        };
        let flow = SampledFlow {
            source: SocketAddr::new(source, source_port),
            destination: SocketAddr::new(destination, destination_port),
            protocol,
            class: class & !ECN_MASK,
            input,
            output,
            is_down: place != SAMPLE_UP,
        };
        let tcp_flags =
            if protocol == TCP { transport.get(TCP_FLAGS_AT).copied().unwrap_or(0) } else { 0 };
        Some(Self { flow, bytes, tcp_flags, session: None, is_arrival, index })
    }
}

/// The maps of sampling. They are not pinned, so a new daemon starts without it.
pub(crate) struct SamplingMaps {
    pub(super) rate: Array<MapData, [u32; 2]>,
    pub(super) samplers: PerCpuArray<MapData, SamplerValue>,
    pub(super) packets: RingBuf<MapData>,
    /// The lost samples that have been reported.
    pub(super) missed: u64,
}

impl SamplingMaps {
    pub(crate) fn set(&mut self, sampling: Sampling) -> Result<(), DataplaneError> {
        let arriving = if sampling.has_arrivals { sampling.one_in } else { 0 };
        self.rate.set(0, &[sampling.one_in, arriving], 0).map_err(map_error("sampling_rate"))
    }

    /// Returns the waiting samples, and how many samples were lost since the last call.
    pub(crate) fn take(&mut self) -> (Vec<Sample>, u64) {
        // Two batches empty the buffer, so that no sample is left for another rate.
        let mut values: Vec<SampleValue> = super::batch::drain(&mut self.packets);
        values.extend(super::batch::drain::<SampleValue>(&mut self.packets));

        let missed = self
            .samplers
            .get(&0, 0)
            .map_or(self.missed, |cpus| cpus.iter().map(|cpu| cpu.missed).sum());
        let reported = std::mem::replace(&mut self.missed, missed);
        let samples = values.iter().filter_map(Sample::parse).collect();
        (samples, missed - reported)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_header_is_read_beyond_its_packet() {
        for (first, protocol) in
            [0x45, 0x4f, 0x60].into_iter().flat_map(|first| (0..=255).map(move |p| (first, p)))
        {
            for bytes in 0..=76_u8 {
                let [clean, stale] = [0, 0xff].map(|rest| {
                    let mut value = SampleValue { bytes: bytes.into(), ..SampleValue::default() };
                    let head = value.head.as_flattened_mut();
                    (head[0], head[if first == 0x60 { 6 } else { 9 }]) = (first, protocol);
                    head[bytes.into()..].fill(rest);
                    Sample::parse(&value)
                });
                assert_eq!(clean, stale, "{first:x} {protocol} {bytes}");
            }
        }
    }
}
