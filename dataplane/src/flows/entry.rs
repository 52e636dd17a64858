//! An entry of the flow table, and its encoding for replication. The constants mirror `bpf/flow_table.h`.

use crate::ebpf::abi::{FlowKey, FlowValue};
use crate::netfilter::conntrack::Flow;
use crate::sys::clock::ticks_to_s;
use model::SessionId;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::net::Ipv6Addr;

const TCP: u8 = 6;

// Roles.
const UP_ORIGINAL: u8 = 0x01;
const UP_REPLY: u8 = 0x02;
const DOWN_ORIGINAL: u8 = 0x04;
const BRIEF: u8 = 0x40;

// States.
const SEEN_REPLY: u8 = 0x02;
const ESTABLISHED: u8 = 0x03;
const FINISHED: u8 = 0x0c;
const RESET: u8 = 0x10;
const UNSYNCED: u8 = 0x20;

/// An entry of the flow table, with enough state for another node to take over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FlowEntry {
    pub(super) key: FlowKey,
    pub(super) value: FlowValue,
    /// Ticks since the latest packet.
    pub(super) idle: u32,
}

impl FlowEntry {
    /// Size of the wire encoding.
    pub const BYTES: usize = 68;

    pub(super) fn new(key: FlowKey, value: FlowValue, now: u32) -> Self {
        Self { key, value, idle: now.saturating_sub(value.seen) }
    }

    /// Returns the value for the map of a node whose clock is at tick `now`.
    pub(super) fn value_at(&self, now: u32) -> FlowValue {
        let (seen, state) = (now.saturating_sub(self.idle), self.value.state & !UNSYNCED);
        FlowValue { seen, state, ..self.value }
    }

    /// Encodes the entry for replication. Nodes of two releases exchange it, so it must not change.
    #[must_use]
    pub fn to_bytes(&self) -> [u8; Self::BYTES] {
        let (key, value) = (&self.key, &self.value);
        let parts: [&[u8]; 9] = [
            &key.source,
            &key.destination,
            &key.source_port,
            &key.destination_port,
            &[key.protocol, key.is_ipv6, value.state, value.roles],
            &value.address,
            &value.port,
            &value.session.to_be_bytes(),
            &u16::try_from(self.idle).unwrap_or(u16::MAX).to_be_bytes(),
        ];
        let mut bytes = [0; Self::BYTES];
        bytes.iter_mut().zip(parts.into_iter().flatten()).for_each(|(to, from)| *to = *from);
        bytes
    }

    /// Decodes a replicated entry.
    #[must_use]
    pub fn from_bytes(bytes: &[u8; Self::BYTES]) -> Self {
        fn take<const N: usize>(rest: &mut impl Iterator<Item = u8>) -> [u8; N] {
            std::array::from_fn(|_| rest.next().unwrap_or(0))
        }
        let rest = &mut bytes.iter().copied();
        let (source, destination) = (take(rest), take(rest));
        let (source_port, destination_port) = (take(rest), take(rest));
        let [protocol, is_ipv6, state, roles] = take(rest);
        let (address, port, session) = (take(rest), take(rest), u64::from_be_bytes(take(rest)));
        Self {
            key: FlowKey {
                source,
                destination,
                source_port,
                destination_port,
                protocol,
                is_ipv6,
                pad: 0,
            },
            value: FlowValue { session, seen: 0, state, roles, port, address },
            idle: u16::from_be_bytes(take(rest)).into(),
        }
    }

    /// Whether the entry is worth replicating. Half-open connections, DNS queries and unanswered inbound packets are not.
    #[must_use]
    pub fn needs_replication(&self) -> bool {
        match self.key.protocol {
            TCP => self.has(ESTABLISHED),
            _ => self.value.roles & BRIEF == 0 && (self.has(SEEN_REPLY) || !self.is_inbound()),
        }
    }

    pub(super) fn session(&self) -> SessionId {
        SessionId(self.value.session)
    }

    /// Whether the entry's session received the flow's first packet.
    pub(super) fn is_inbound(&self) -> bool {
        self.value.roles & (DOWN_ORIGINAL | UP_REPLY) != 0
    }

    fn has(&self, states: u8) -> bool {
        self.value.state & states == states
    }

    /// Returns the idle timeout in ticks.
    fn timeout(&self) -> u32 {
        match self.key.protocol {
            TCP if self.has(ESTABLISHED) && !self.has(RESET) && !self.has(FINISHED) => 6950,
            TCP => 56,
            _ if self.value.roles & BRIEF != 0 => 28,
            _ if self.has(SEEN_REPLY) => 280,
            _ => 112,
        }
    }

    pub(super) fn is_live(&self) -> bool {
        self.idle <= self.timeout()
    }

    /// Returns its value without the roles for the initiator's packets.
    pub(super) fn revoked(&self) -> FlowValue {
        FlowValue { roles: self.value.roles & !(UP_ORIGINAL | DOWN_ORIGINAL), ..self.value }
    }

    /// Returns the flow for the connection list, or `None` for IPv6 and for the second entry of a pair.
    pub(super) fn flow(&self) -> Option<Flow> {
        let Self { key, value, idle } = *self;
        let end =
            |address, port| (Ipv6Addr::from(address).to_ipv4_mapped(), u16::from_be_bytes(port));
        let near = end(key.source, key.source_port);
        let far = end(key.destination, key.destination_port);
        let (source, destination) = match value.roles & (UP_ORIGINAL | DOWN_ORIGINAL) {
            _ if key.is_ipv6 != 0 => return None,
            UP_ORIGINAL => (near, far),
            DOWN_ORIGINAL => (far, near),
            _ => return None,
        };
        let states = [
            (self.has(RESET), "close"),
            (self.has(FINISHED), "time_wait"),
            (value.state & FINISHED != 0, "fin_wait"),
            (self.has(ESTABLISHED), "established"),
            (self.has(SEEN_REPLY), "syn_recv"),
        ];
        let state =
            states.into_iter().find(|(holds, _)| *holds).map_or("syn_sent", |(_, name)| name);
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one((
            source,
            destination,
            key.protocol,
        ));
        Some(Flow {
            id: u32::try_from(hash >> 32).unwrap_or_default(),
            protocol: key.protocol,
            source,
            destination,
            reply_to: source,
            tcp: (key.protocol == TCP).then_some(state),
            assured: self.has(ESTABLISHED),
            sent: None,
            received: None,
            expires_s: ticks_to_s(self.timeout().saturating_sub(idle)),
        })
    }
}

/// Returns the keys that a flow has if it began on the access side, and on the core side.
pub(super) fn keys_of(flow: &Flow) -> [Option<FlowKey>; 2] {
    [(flow.source, flow.destination), (flow.destination, flow.source)].map(|(near, far)| {
        Some(FlowKey {
            source: near.0?.to_ipv6_mapped().octets(),
            destination: far.0?.to_ipv6_mapped().octets(),
            source_port: near.1.to_be_bytes(),
            destination_port: far.1.to_be_bytes(),
            protocol: flow.protocol,
            ..FlowKey::default()
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_byte_of_the_encoding_has_its_fixed_place() {
        let bytes = std::array::from_fn(|at| u8::try_from(at).unwrap());
        let entry = FlowEntry::from_bytes(&bytes);
        assert_eq!(entry.to_bytes(), bytes);
        let FlowEntry { key, value, idle } = entry;
        assert_eq!((key.source[0], key.destination[0]), (0, 16));
        assert_eq!((key.source_port, key.destination_port), ([32, 33], [34, 35]));
        assert_eq!([key.protocol, key.is_ipv6, value.state, value.roles], [36, 37, 38, 39]);
        assert_eq!((value.address[0], value.port), (40, [56, 57]));
        assert_eq!((value.session, idle), (0x3a3b_3c3d_3e3f_4041, 0x4243));
    }
}
