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

/// The fields that the packets of one exported flow share. Addresses are those on the subscriber's side of CGNAT.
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
    /// The ifindex of the egress port.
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
            FRAGMENT_HEADER if word_at(rest, 2) >> 3 != 0 => rest.len(),
            FRAGMENT_HEADER => 8,
            _ if OPTION_HEADERS.contains(&protocol) => 8 + 8 * usize::from(units),
            _ => break,
        };
        (protocol, rest) = (next, rest.get(len..).unwrap_or_default());
    }
    (protocol, rest)
}

impl Sample {
    fn parse(value: &SampleValue) -> Option<Self> {
        let head = value.head.as_flattened();
        let ip = head.get(..usize::try_from(value.bytes).ok()?).unwrap_or(head);
        let [first, second] = bytes_at(ip, 0)?;
        let (addresses, class, (protocol, transport)) = if first >> 4 == 4 {
            let rest = ip.get(4 * usize::from(first & 15)..).filter(|_| word_at(ip, 6) << 3 == 0);
            (
                [bytes_at::<4>(ip, 12)?, bytes_at(ip, 16)?].map(IpAddr::from),
                second,
                (*ip.get(9)?, rest.unwrap_or_default()),
            )
        } else {
            let addresses = [bytes_at::<16>(ip, 8)?, bytes_at(ip, 24)?].map(IpAddr::from);
            (addresses, first << 4 | second >> 4, upper_layer(*ip.get(6)?, ip.get(40..)?))
        };
        let ports = match protocol {
            TCP | UDP | SCTP => [word_at(transport, 0), word_at(transport, 2)],
            ICMP | ICMP6 => [0, word_at(transport, 0)],
            _ => [0, 0],
        };
        let [source, destination] = [0, 1].map(|end| SocketAddr::new(addresses[end], ports[end]));
        let SampleValue { bytes, input, output, is_down, .. } = *value;
        let flow = SampledFlow {
            source,
            destination,
            protocol,
            class: class & !3,
            input,
            output,
            is_down: is_down != 0,
        };
        let tcp_flags =
            transport.get(TCP_FLAGS_AT).copied().filter(|_| protocol == TCP).unwrap_or(0);
        Some(Self { flow, bytes, tcp_flags, session: None, index: value.index })
    }
}

/// The maps of sampling. They are not pinned, so a new daemon starts without it.
pub(crate) struct SamplingMaps {
    pub(super) rate: Array<MapData, u32>,
    pub(super) samplers: PerCpuArray<MapData, SamplerValue>,
    pub(super) packets: RingBuf<MapData>,
    /// The lost samples that have been reported.
    pub(super) missed: u64,
}

impl SamplingMaps {
    pub(crate) fn set_rate(&mut self, one_in: u32) -> Result<(), DataplaneError> {
        self.rate.set(0, one_in, 0).map_err(map_error("sampling_rate"))
    }

    pub(crate) fn take(&mut self) -> (Vec<Sample>, u64) {
        // Two batches empty the buffer, so that no sample is left for another rate.
        let values: Vec<SampleValue> =
            [(); 2].map(|()| super::batch::drain(&mut self.packets)).concat();
        let missed = self
            .samplers
            .get(&0, 0)
            .map_or(self.missed, |cpus| cpus.iter().map(|cpu| cpu.missed).sum());
        (
            values.iter().filter_map(Sample::parse).collect(),
            missed - std::mem::replace(&mut self.missed, missed),
        )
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
