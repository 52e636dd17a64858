//! Assignment records as IPFIX messages (RFC 7011), with the NAT events of RFC 8158.

use super::record::{Kind, Record, Resource};
use crate::subscribers::ipfix::{
    Element, MESSAGE_BYTES, TEMPLATE_SET, USERNAME, message, set, template, text,
};
use ipnet::IpNet;
use model::UnixMs;

const OBSERVATION_DOMAIN: u32 = 1;

// natEvent, RFC 8158 §4.3. The event of the release is one higher.
const ADDRESS_BINDING_CREATE: u8 = 14;
const PORT_BLOCK_ALLOCATION: u8 = 16;

/// observationTimeMilliseconds, natEvent and sourceMacAddress begin every record, and userName ends it.
const FIRST: [Element; 3] = [(323, 8), (230, 1), (56, 6)];
/// sourceIPv4Address, postNATSourceIPv4Address, portRangeStart and portRangeEnd. The first port is repeated as
/// postNAPTSourceTransportPort, because Debian 12's nfdump drops the range.
const PORT_BLOCK: (u16, &[Element]) = (256, &[(8, 4), (225, 4), (361, 2), (362, 2), (227, 2)]);
/// sourceIPv4Address, sourceIPv4PrefixLength, and the same address as postNATSourceIPv4Address. RFC 8158 §4.6.9.
const IPV4: (u16, &[Element]) = (257, &[(8, 4), (9, 1), (225, 4)]);
/// sourceIPv6Address, sourceIPv6PrefixLength, and 0.0.0.0 as postNATSourceIPv4Address.
const IPV6: (u16, &[Element]) = (258, &[(27, 16), (29, 1), (225, 4)]);

fn template_set() -> Vec<u8> {
    let template =
        |(id, own): (u16, &[Element])| template(id, &[&FIRST, own, &[USERNAME]].concat());
    set(TEMPLATE_SET, &[PORT_BLOCK, IPV4, IPV6].map(template).concat())
}

fn data_set(record: &Record, resource: Resource) -> Vec<u8> {
    let (template, event, own) = match resource {
        Resource::Ports(block) => {
            let ports = [block.first_port, block.last_port, block.first_port]
                .map(u16::to_be_bytes)
                .concat();
            (
                PORT_BLOCK.0,
                PORT_BLOCK_ALLOCATION,
                [&record.address.octets()[..], &block.public.octets(), &ports].concat(),
            )
        }
        Resource::Network(IpNet::V4(net)) => (
            IPV4.0,
            ADDRESS_BINDING_CREATE,
            [&net.addr().octets()[..], &[net.prefix_len()], &net.addr().octets()].concat(),
        ),
        Resource::Network(IpNet::V6(net)) => (
            IPV6.0,
            ADDRESS_BINDING_CREATE,
            [&net.addr().octets()[..], &[net.prefix_len()], &[0; 4]].concat(),
        ),
    };
    let event = event + u8::from(record.kind == Kind::Release);
    set(
        template,
        &[&record.at.0.to_be_bytes()[..], &[event], &record.mac.0, &own, &text(&record.username)]
            .concat(),
    )
}

/// Encodes the records for a new transport session. Each message has the templates, so it can be read alone.
pub(super) fn messages(records: &[Record], now: UnixMs) -> Vec<Vec<u8>> {
    let sets = records
        .iter()
        .flat_map(|record| record.resources.iter().map(|resource| data_set(record, *resource)));
    let mut sets = sets.peekable();
    let mut all = Vec::new();
    let mut sequence = 0_u32;
    while sets.peek().is_some() {
        let mut body = template_set();
        // A message's sequence number counts the data records before it.
        let first = sequence;
        while body.len() < MESSAGE_BYTES
            && let Some(set) = sets.next()
        {
            body.extend(set);
            sequence = sequence.wrapping_add(1);
        }
        all.push(message(now, first, OBSERVATION_DOMAIN, &body));
    }
    all
}
