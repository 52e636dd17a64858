//! An entry of the flow table, and its encoding for replication. The constants mirror `bpf/flow_table.h`.

use crate::ebpf::abi::{FlowKey, FlowValue};
use crate::netfilter::conntrack::Flow;
use crate::netfilter::ruleset::{Packet, Ruleset, Side};
use crate::session_table::Holder;
use crate::sys::clock::ticks_to_s;
use model::SessionId;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

const TCP: u8 = 6;

// Roles.
const UP_ORIGINAL: u8 = 0x01;
const UP_REPLY: u8 = 0x02;
const DOWN_ORIGINAL: u8 = 0x04;
const DOWN_REPLY: u8 = 0x08;
const PAIRED_UP: u8 = 0x10;
const PAIRED_DOWN: u8 = 0x20;
const BRIEF: u8 = 0x40;
const ORIGINAL: u8 = UP_ORIGINAL | DOWN_ORIGINAL;
const PAIRED: u8 = PAIRED_UP | PAIRED_DOWN;

// States.
const SEEN_REPLY: u8 = 0x02;
const ESTABLISHED: u8 = 0x03;
const FINISHED: u8 = 0x0c;
const RESET: u8 = 0x10;
const UNSYNCED: u8 = 0x20;
const BLOCKED: u8 = 0x40;
const ENDED: u8 = 0x80;

/// Converts between the session ID of an entry and the one in its encoding. The encoding inverts it for a flow that is
/// blocked or has ended, and release 0.5.0 expects that.
fn encoded_session(session: u64, state: u8) -> u64 {
    if state & (BLOCKED | ENDED) == 0 { session } else { !session }
}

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
        let seen = now.saturating_sub(self.idle);
        let state = self.value.state & !UNSYNCED;
        FlowValue { seen, state, ..self.value }
    }

    /// Encodes the entry for replication. Nodes of two releases exchange it, so it must not change.
    #[must_use]
    pub fn to_bytes(&self) -> [u8; Self::BYTES] {
        let Self { key, value, .. } = self;
        let parts: [&[u8]; 9] = [
            &key.source,
            &key.destination,
            &key.source_port,
            &key.destination_port,
            &[key.protocol, key.is_ipv6, value.state, value.roles],
            &value.address,
            &value.port,
            &encoded_session(value.session, value.state).to_be_bytes(),
            &u16::try_from(self.idle).unwrap_or(u16::MAX).to_be_bytes(),
        ];
        let mut bytes = [0; Self::BYTES];
        for (to, from) in bytes.iter_mut().zip(parts.into_iter().flatten()) {
            *to = *from;
        }
        bytes
    }

    /// Decodes a replicated entry.
    #[must_use]
    pub fn from_bytes(bytes: &[u8; Self::BYTES]) -> Self {
        fn take<const N: usize>(rest: &mut impl Iterator<Item = u8>) -> [u8; N] {
            std::array::from_fn(|_| rest.next().unwrap_or(0))
        }
        let rest = &mut bytes.iter().copied();
        let source = take(rest);
        let destination = take(rest);
        let source_port = take(rest);
        let destination_port = take(rest);
        let [protocol, is_ipv6, state, roles] = take(rest);
        let address = take(rest);
        let port = take(rest);
        let session = encoded_session(u64::from_be_bytes(take(rest)), state);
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
    /// Queries to a forwarded port are, or CGNAT would give the replies another port.
    #[must_use]
    pub fn needs_replication(&self) -> bool {
        let is_brief = self.value.roles & BRIEF != 0;
        let is_paired = self.value.roles & PAIRED != 0;
        if self.key.protocol == TCP {
            self.has(ESTABLISHED)
        } else if self.is_inbound() {
            self.has(SEEN_REPLY) && (!is_brief || is_paired)
        } else {
            !is_brief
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
            TCP if self.has(ESTABLISHED) && !self.has(RESET) && !self.has(FINISHED) => 7160,
            TCP => 56,
            _ if self.value.roles & BRIEF != 0 => 28,
            _ if self.has(SEEN_REPLY) => 336,
            _ => 112,
        }
    }

    pub(super) fn is_live(&self) -> bool {
        self.idle <= self.timeout()
    }

    pub(super) fn is_blocked(&self) -> bool {
        self.has(BLOCKED)
    }

    fn endpoint(&self, address: [u8; 16], port: [u8; 2]) -> SocketAddr {
        let address = IpAddr::from(address);
        let address = if self.key.is_ipv6 == 0 { address.to_canonical() } else { address };
        SocketAddr::new(address, u16::from_be_bytes(port))
    }

    /// Returns the endpoints of the key, first the one on the access side.
    fn endpoints(&self) -> [SocketAddr; 2] {
        let FlowKey { source, destination, source_port, destination_port, .. } = self.key;
        [self.endpoint(source, source_port), self.endpoint(destination, destination_port)]
    }

    /// Returns the initiator's packets as they enter the IP stack, if the entry is for those.
    fn sent(&self) -> Option<Packet> {
        let [near, far] = self.endpoints();
        let (source, destination) =
            if self.original_role()? == UP_ORIGINAL { (near, far) } else { (far, near) };
        Some(Packet { protocol: self.key.protocol, source, destination })
    }

    /// Like [`Self::sent`], if the flow is blocked.
    pub(super) fn blocked_packet(&self) -> Option<Packet> {
        if self.is_blocked() { self.sent() } else { None }
    }

    /// Returns all addresses that the flow has, before and after its translation.
    pub(super) fn ends(&self) -> [IpAddr; 3] {
        let [near, far] = self.endpoints();
        [near, far, self.endpoint(self.value.address, self.value.port)].map(|end| end.ip())
    }

    /// Returns the entry without the role for outbound packets from the initiator, if it has that.
    pub(super) fn revoked(&self) -> Option<Self> {
        if self.value.roles & UP_ORIGINAL == 0 {
            return None;
        }
        let value = FlowValue { roles: self.value.roles & !UP_ORIGINAL, ..self.value };
        Some(Self { value, ..*self })
    }

    /// Whether a change of the rules can affect the flow, although no filters have changed.
    pub(super) fn depends_on_rules(&self) -> bool {
        let is_first_of_pair = self.value.roles & PAIRED != 0 && self.value.roles & ORIGINAL != 0;
        self.is_blocked() || is_first_of_pair
    }

    /// Returns the role for the initiator's packets, even if it has been revoked.
    /// `None` for the second entry of a pair, and if the other roles do not tell.
    fn original_role(&self) -> Option<u8> {
        match self.value.roles & !BRIEF {
            DOWN_REPLY | PAIRED_DOWN => Some(UP_ORIGINAL),
            UP_REPLY => Some(DOWN_ORIGINAL),
            roles if roles & ORIGINAL != 0 => Some(roles & ORIGINAL),
            _ => None,
        }
    }

    /// Returns the entry with the flags that follow from the rules. The filter rules judge only a flow that is blocked
    /// or revoked, or whose subscriber has new filters. Of a pair, the first entry has the flags for both.
    pub(super) fn under(
        &self,
        rules: &Ruleset,
        holder: Option<Holder>,
        is_refiltered: bool,
    ) -> Self {
        let Some(role) = self.original_role() else { return *self };
        let Some(sent) = self.sent() else { return *self };
        let value = self.value;
        let access = Side::Access(holder.map(|holder| holder.port));
        // The sides on which the initiator's packets enter and leave.
        let sides = match (role, value.roles & PAIRED) {
            (UP_ORIGINAL, PAIRED_UP) => [access, access],
            (UP_ORIGINAL, _) => [access, Side::Core],
            _ => [Side::Core, access],
        };
        let to = self.endpoint(value.address, value.port);
        let mut state = value.state & !(BLOCKED | ENDED);

        let is_translated = to != sent.destination;
        if is_translated && !rules.gives_destination(sent, sides[0], to) {
            state |= ENDED;
        }
        let is_revoked = value.roles & role == 0;
        let needs_verdict = is_refiltered || self.is_blocked() || is_revoked;
        if needs_verdict && !rules.accepts(Packet { destination: to, ..sent }, sides) {
            state |= BLOCKED;
        }
        Self { value: FlowValue { state, roles: value.roles | role, ..value }, ..*self }
    }

    /// Returns the flow for the connection list, or `None` for IPv6, for a flow that may not continue, and for the second
    /// entry of a pair.
    pub(super) fn flow(&self) -> Option<Flow> {
        let Self { key, value, idle } = *self;
        if key.is_ipv6 != 0 || value.state & (BLOCKED | ENDED) != 0 {
            return None;
        }
        let near = listed_endpoint(key.source, key.source_port);
        let far = listed_endpoint(key.destination, key.destination_port);
        let (source, destination) = match value.roles & ORIGINAL {
            UP_ORIGINAL => (near, far),
            DOWN_ORIGINAL => (far, near),
            _ => return None,
        };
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
            tcp: if key.protocol == TCP { Some(self.tcp_state()) } else { None },
            assured: self.has(ESTABLISHED),
            sent: None,
            received: None,
            expires_s: ticks_to_s(self.timeout().saturating_sub(idle)),
        })
    }

    /// Returns conntrack's name for the state of a TCP connection.
    fn tcp_state(&self) -> &'static str {
        if self.has(RESET) {
            "close"
        } else if self.has(FINISHED) {
            "time_wait"
        } else if self.value.state & FINISHED != 0 {
            // `FINISHED` has a bit for each direction, and only one is set.
            "fin_wait"
        } else if self.has(ESTABLISHED) {
            "established"
        } else if self.has(SEEN_REPLY) {
            "syn_recv"
        } else {
            "syn_sent"
        }
    }
}

/// Converts an address and port of a key to their form in a [`Flow`].
fn listed_endpoint(address: [u8; 16], port: [u8; 2]) -> (Option<Ipv4Addr>, u16) {
    (Ipv6Addr::from(address).to_ipv4_mapped(), u16::from_be_bytes(port))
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

    #[test]
    fn release_0_3_finds_no_session_for_a_flow_that_may_not_continue() {
        for state in [BLOCKED, ENDED] {
            let value = FlowValue { session: 7, state, ..FlowValue::default() };
            let entry = FlowEntry::new(FlowKey::default(), value, 0);
            assert_eq!(entry.to_bytes()[58..66], (!7_u64).to_be_bytes());
            assert_eq!(FlowEntry::from_bytes(&entry.to_bytes()), entry);
        }
    }
}
