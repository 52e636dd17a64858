//! Flow records as IPFIX (RFC 7011) or NetFlow v9 (RFC 3954) datagrams.

use super::table::{Flows, Record};
use crate::subscribers::ipfix::{self, Element, MESSAGE_BYTES, USERNAME, length};
use api::types::config::{FlowCollectorConfig, FlowProtocol};
use dataplane::SampledFlow;
use model::UnixMs;
use std::net::{IpAddr, SocketAddr};

/// Source and destination port, protocol, class of service, TCP flags, direction, ingress and egress interface,
/// sampling interval, octets and packets.
const COMMON: [Element; 11] =
    [(7, 2), (11, 2), (4, 1), (5, 1), (6, 1), (61, 1), (10, 4), (14, 4), (34, 4), (1, 8), (2, 8)];
const OPTIONS_TEMPLATE: u16 = 300;
/// NetFlow's times are relative to an uptime. This much of it precedes the first flow.
const UPTIME_AT_START_MS: u64 = 3_600_000;

/// The templates, with their IDs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Template {
    Ipv4 = 301,
    Ipv6 = 302,
    Translated = 303,
}

impl Template {
    const ALL: [Self; 3] = [Self::Ipv4, Self::Ipv6, Self::Translated];

    fn of(flow: &SampledFlow, record: &Record) -> Self {
        match record.public {
            Some(_) => Self::Translated,
            None if flow.source.is_ipv4() => Self::Ipv4,
            None => Self::Ipv6,
        }
    }

    fn addresses(self) -> &'static [Element] {
        match self {
            Self::Ipv4 => &[(8, 4), (12, 4)],
            Self::Ipv6 => &[(27, 16), (28, 16)],
            Self::Translated => &[(8, 4), (12, 4), (225, 4), (226, 4), (227, 2), (228, 2)],
        }
    }
}

fn low_word(number: u64) -> u32 {
    u32::try_from(number & u64::from(u32::MAX)).unwrap_or_default()
}

fn put_addresses(ends: [SocketAddr; 2], out: &mut Vec<u8>) {
    for end in ends {
        match end.ip() {
            IpAddr::V4(address) => out.extend(address.octets()),
            IpAddr::V6(address) => out.extend(address.octets()),
        }
    }
}

fn put_ports(ends: [SocketAddr; 2], out: &mut Vec<u8>) {
    out.extend(ends.map(|end| end.port().to_be_bytes()).as_flattened());
}

/// A datagram, and the number of flow records in it.
#[derive(Clone)]
pub(super) struct Datagram {
    pub(super) bytes: Vec<u8>,
    pub(super) flows: usize,
}

/// The stream of datagrams for one collector.
pub(super) struct Encoder {
    protocol: FlowProtocol,
    has_usernames: bool,
    sampling: u32,
    domain: u32,
    booted_at_ms: u64,
    /// IPFIX counts data records, and NetFlow datagrams.
    sequence: u32,
}

impl Encoder {
    pub(super) fn new(
        collector: &FlowCollectorConfig,
        sampling: u32,
        node: model::NodeId,
        now: UnixMs,
    ) -> Self {
        // The assignment log has domain 1, and is not sampled.
        let domain = low_word(node.0 + 1000);
        let booted_at_ms = now.0.saturating_sub(UPTIME_AT_START_MS);
        Self {
            protocol: collector.protocol,
            has_usernames: collector.usernames,
            sampling,
            domain,
            booted_at_ms,
            sequence: 0,
        }
    }

    /// A collector may still have the templates of other settings.
    fn id(&self, template: Template) -> u16 {
        template as u16 + if self.has_usernames { 10 } else { 0 }
    }

    fn uptime(&self, at: UnixMs) -> u32 {
        low_word(at.0.wrapping_sub(self.booted_at_ms))
    }

    /// Returns a datagram with one set of `count` records.
    fn datagram(&mut self, set: u16, mut body: Vec<u8>, count: usize, now: UnixMs) -> Vec<u8> {
        body.resize(body.len().next_multiple_of(4), 0);
        let sets = ipfix::set(set, &body);
        let sequence = self.sequence;
        match self.protocol {
            FlowProtocol::Ipfix => {
                // Sets with lower IDs hold templates, which IPFIX does not count.
                if set >= OPTIONS_TEMPLATE {
                    self.sequence = sequence.wrapping_add(length(count).into());
                }
                ipfix::message(now, sequence, self.domain, &sets)
            }
            FlowProtocol::NetflowV9 => {
                self.sequence = sequence.wrapping_add(1);
                // The header has whole seconds, and no flow may end after it.
                let at = UnixMs(now.0.next_multiple_of(1000));
                let words = [self.uptime(at), low_word(at.as_secs()), sequence, self.domain]
                    .map(u32::to_be_bytes);
                [
                    [9, length(count)].map(u16::to_be_bytes).as_flattened(),
                    words.as_flattened(),
                    &sets,
                ]
                .concat()
            }
        }
    }

    /// Returns the templates and the sampling rate. nfdump applies the rate only from an options record with nothing else.
    fn preamble(&mut self, now: UnixMs) -> Vec<Vec<u8>> {
        let (set, times, options) = match self.protocol {
            // The scope is the observation domain, or the system.
            FlowProtocol::Ipfix => {
                (ipfix::TEMPLATE_SET, [(152, 8), (153, 8)], [OPTIONS_TEMPLATE, 2, 1, 149, 4, 34, 4])
            }
            FlowProtocol::NetflowV9 => {
                (0, [(22, 4), (21, 4)], [OPTIONS_TEMPLATE, 4, 4, 1, 4, 34, 4])
            }
        };
        let username: &[Element] = if self.has_usernames { &[USERNAME] } else { &[] };
        let templates = Template::ALL.map(|template| {
            ipfix::template(
                self.id(template),
                &[template.addresses(), &COMMON, &times, username].concat(),
            )
        });
        vec![
            self.datagram(set, templates.concat(), templates.len(), now),
            self.datagram(set + 1, options.map(u16::to_be_bytes).concat(), 1, now),
            self.datagram(
                OPTIONS_TEMPLATE,
                [self.domain, self.sampling].map(u32::to_be_bytes).concat(),
                1,
                now,
            ),
        ]
    }

    fn put_record(&self, flow: &SampledFlow, record: &Record, out: &mut Vec<u8>) {
        let ends = [flow.source, flow.destination];
        put_addresses(ends, out);
        if let Some(public) = record.public {
            // CGNAT translates the subscriber's end: the source of an upload, or the destination of a download.
            let mut outside = ends;
            outside[usize::from(flow.is_down)] = public.into();
            put_addresses(outside, out);
            put_ports(outside, out);
        }
        put_ports(ends, out);
        out.extend([flow.protocol, flow.class, record.tcp_flags, flow.is_down.into()]);
        out.extend([flow.input, flow.output, self.sampling].map(u32::to_be_bytes).as_flattened());
        out.extend([record.bytes, record.packets].map(u64::to_be_bytes).as_flattened());
        for at in [record.first, record.last] {
            match self.protocol {
                FlowProtocol::Ipfix => out.extend(at.0.to_be_bytes()),
                FlowProtocol::NetflowV9 => out.extend(self.uptime(at).to_be_bytes()),
            }
        }
        if self.has_usernames {
            out.extend(ipfix::text(&record.username));
        }
    }

    /// Returns the datagrams of one export, which a collector can read without any earlier one.
    pub(super) fn encode(&mut self, flows: &Flows, now: UnixMs) -> Vec<Datagram> {
        let preamble = self.preamble(now).into_iter();
        let mut datagrams = Vec::from_iter(preamble.map(|bytes| Datagram { bytes, flows: 0 }));
        for template in Template::ALL {
            let mut flows = flows
                .iter()
                .filter(|(flow, record)| Template::of(flow, record) == template)
                .peekable();
            while flows.peek().is_some() {
                let mut body = Vec::new();
                let mut count = 0;
                while body.len() < MESSAGE_BYTES
                    && let Some((flow, record)) = flows.next()
                {
                    self.put_record(flow, record, &mut body);
                    count += 1;
                }
                let bytes = self.datagram(self.id(template), body, count, now);
                datagrams.push(Datagram { bytes, flows: count });
            }
        }
        datagrams
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn datagrams_fit_the_mtu_and_the_sequence_counts_every_record() {
        let flow = |port| {
            let end = SocketAddr::from(([0x2001, 0xdb8, 0, 0, 0, 0, 0, 1], port));
            let flow = SampledFlow {
                source: end,
                destination: end,
                protocol: 6,
                class: 0,
                input: 1,
                output: 2,
                is_down: false,
            };
            (
                flow,
                Record { username: "ü".repeat(usize::from(port) * 7 % 200), ..Record::default() },
            )
        };
        let collector = FlowCollectorConfig { usernames: true, ..FlowCollectorConfig::default() };
        let mut encoder = Encoder::new(&collector, 1000, model::NodeId(1), UnixMs(0));
        let datagrams = encoder.encode(&(0..1000).map(flow).collect(), UnixMs(0));
        assert!(datagrams.iter().all(|datagram| datagram.bytes.len() <= 1500 - 48));
        assert_eq!(datagrams.iter().map(|datagram| datagram.flows).sum::<usize>(), 1000);
        assert_eq!(
            encoder.encode(&Flows::new(), UnixMs(0))[0].bytes[8..12],
            1001_u32.to_be_bytes()
        );
    }
}
