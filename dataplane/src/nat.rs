//! CGNAT mappings. The eBPF programs create them (`bpf/nat.h`); this module exports them for replication, installs
//! replicated ones, lists them and removes expired ones.
//!
//! A *group* is a set of subscribers that fails over as a unit. Its *active* node forwards, and replicates its mappings
//! to the *standbys*, so that connections survive a takeover. An inside endpoint has a *preferred* public port, which
//! is computed from its own port. Only if it got another one is it listed in the map `moved`. A *tick* is about a
//! second.

mod empty_blocks;
mod forwards;
mod sweep;

pub use empty_blocks::EmptyBlock;
pub(crate) use forwards::Forwards;
pub use forwards::RESERVED_PER_RULE_MAX;

use crate::ebpf::abi::{EndpointKey, M_MOVED, M_SHARED, MappingEvent, MappingValue};
use crate::ebpf::batch;
use crate::ebpf::loader::NatMaps;
use crate::ebpf::map::ignore_missing;
use crate::ebpf::map::map_error;
use crate::error::DataplaneError;
use crate::netfilter::conntrack::Flow;
use crate::session_table::Table;
use crate::sys::clock::{tick, ticks_to_s};
use crate::sys::mutex::lock;
use aya::maps::{HashMap, MapData, RingBuf};
use model::GroupId;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

const ICMP: u8 = 1;
const TCP: u8 = 6;
const UDP: u8 = 17;

/// `FLOW_TRANSIENT` and `FLOW_OPEN` of `bpf/nat.h`.
const TRANSIENT: u8 = 0;
const OPEN: u8 = 1;
/// Last byte of an encoded mapping. Without it, release 0.5.0 would let the mapping's packets pass its firewall.
const REPLICATES_FLOWS: u8 = 1;
/// State names as the connection list shows them.
const TCP_STATES: [&str; 3] = ["syn_sent", "established", "fin_wait"];

/// A NAT mapping from an inside to an outside endpoint, with enough flow state for another node to take over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mapping {
    outside: EndpointKey,
    value: MappingValue,
    /// Ticks since the latest packet.
    idle: u32,
}

impl Mapping {
    /// Size of the wire encoding.
    pub const OCTETS: usize = 28;

    /// Encodes the mapping for replication.
    #[must_use]
    pub fn to_octets(&self) -> [u8; Self::OCTETS] {
        let Self { outside, value, .. } = self;
        let mut bytes = [0; Self::OCTETS];
        let idle = u16::try_from(self.idle).unwrap_or(u16::MAX).to_be_bytes();
        let session = value.session.to_be_bytes();
        let parts: [&[u8]; 12] = [
            &outside.address,
            &outside.port,
            &[outside.protocol],
            &value.address,
            &value.port,
            &[value.state],
            &[value.flags],
            &session,
            &value.remote,
            &value.remote_port,
            &idle,
            &[REPLICATES_FLOWS],
        ];
        for (to, from) in bytes.iter_mut().zip(parts.into_iter().flatten()) {
            *to = *from;
        }
        bytes
    }

    /// Decodes a replicated mapping.
    #[must_use]
    pub fn from_octets(bytes: &[u8; Self::OCTETS]) -> Self {
        fn part<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
            bytes.get(at..).and_then(<[u8]>::first_chunk).copied().unwrap_or([0; N])
        }
        let [protocol] = part(bytes, 6);
        let [state, flags] = part(bytes, 13);
        let outside =
            EndpointKey { address: part(bytes, 0), port: part(bytes, 4), protocol, pad: 0 };
        let value = MappingValue {
            address: part(bytes, 7),
            port: part(bytes, 11),
            state,
            flags,
            session: u32::from_be_bytes(part(bytes, 15)),
            remote: part(bytes, 19),
            remote_port: part(bytes, 23),
            ..MappingValue::default()
        };
        Self { outside, value, idle: u16::from_be_bytes(part(bytes, 25)).into() }
    }

    /// Whether the mapping is worth replicating. Half-open connections and single request-response exchanges are not.
    #[must_use]
    pub fn needs_replication(&self) -> bool {
        self.value.state != TRANSIENT
    }

    fn inside(&self) -> EndpointKey {
        EndpointKey { address: self.value.address, port: self.value.port, ..self.outside }
    }

    /// Returns the mapping as the connection list shows it.
    fn flow(&self) -> Flow {
        let EndpointKey { address: [.., a, b], port: [c, d], protocol, .. } = self.outside;
        let left = idle_max(protocol, self.value.state).saturating_sub(self.idle);
        let tcp = if protocol == TCP {
            TCP_STATES.get(usize::from(self.value.state)).copied()
        } else {
            None
        };
        Flow {
            id: u32::from_be_bytes([a, b, c, d]),
            protocol,
            source: listed_endpoint(self.value.address, self.value.port),
            destination: listed_endpoint(self.value.remote, self.value.remote_port),
            reply_to: listed_endpoint(self.outside.address, self.outside.port),
            tcp,
            assured: self.value.state == OPEN,
            sent: None,
            received: None,
            expires_s: ticks_to_s(left),
        }
    }
}

/// Converts an address and port of a mapping to their form in a [`Flow`].
fn listed_endpoint(address: [u8; 4], port: [u8; 2]) -> (Option<Ipv4Addr>, u16) {
    (Some(Ipv4Addr::from(address)), u16::from_be_bytes(port))
}

/// Returns the group of a mapping, if its session still has the inside address.
fn current_group(table: &Table, value: &MappingValue) -> Option<GroupId> {
    let holder = table.at(Ipv4Addr::from(value.address))?;
    if low_half(holder.entry.id.0) == value.session { Some(holder.entry.group) } else { None }
}

/// Returns the idle timeout of a mapping in ticks. Mirrors `idle_max` in `bpf/nat.h`.
fn idle_max(protocol: u8, state: u8) -> u32 {
    match (protocol, state) {
        (TCP, OPEN) => 7160,
        (TCP, _) => 225,
        (ICMP, _) => 56,
        (_, OPEN) => 336,
        _ => 28,
    }
}

/// The NAT mapping table of one node.
pub(crate) struct Nat {
    mappings: Mutex<HashMap<MapData, EndpointKey, MappingValue>>,
    moved: Mutex<HashMap<MapData, EndpointKey, [u8; 4]>>,
    events: Mutex<RingBuf<MapData>>,
    table: Arc<Mutex<Table>>,
    /// The ports that no mapping may have; `None` until the rules are known.
    reserved: Mutex<Option<Forwards>>,
    /// Number of mappings after the last sweep.
    count: AtomicU64,
    /// The further port blocks that the last sweep found empty, until somebody takes them.
    empty_blocks: Mutex<Option<Vec<EmptyBlock>>>,
}

impl Nat {
    pub(crate) fn open(maps: NatMaps, table: Arc<Mutex<Table>>) -> Arc<Self> {
        let NatMaps { mappings, moved, events } = maps;
        Arc::new(Self {
            mappings: Mutex::new(mappings),
            moved: Mutex::new(moved),
            events: Mutex::new(events),
            table,
            reserved: Mutex::default(),
            count: AtomicU64::new(0),
            empty_blocks: Mutex::default(),
        })
    }

    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    pub(crate) fn take_empty_blocks(&self) -> Option<Vec<EmptyBlock>> {
        lock(&self.empty_blocks).take()
    }

    pub(crate) fn has_reserved(&self, forwards: &Forwards) -> bool {
        lock(&self.reserved).as_ref() == Some(forwards)
    }

    /// Removes the mappings on newly forwarded ports. Their subscribers get other ports with their next packets. Blocks.
    pub(crate) fn reserve(&self, forwards: &Forwards) -> Result<(), DataplaneError> {
        let old = lock(&self.reserved).replace(forwards.clone());
        if !forwards.has_more_than(&old.unwrap_or_default()) {
            return Ok(());
        }
        let removed = self.remove_on(forwards);
        if removed.is_err() {
            // The next call must do the work again.
            *lock(&self.reserved) = None;
        }
        removed
    }

    /// Removes the mapping of an outside endpoint, if it has one.
    pub(crate) fn remove_at(&self, outside: &EndpointKey) -> Result<(), DataplaneError> {
        let Ok(value) = lock(&self.mappings).get(outside, 0) else { return Ok(()) };
        self.remove(outside, &value)
    }

    fn remove_on(&self, forwards: &Forwards) -> Result<(), DataplaneError> {
        let mut at = None;
        loop {
            let (slice, next) = self.slice(at)?;
            for (outside, value) in slice.iter().filter(|(outside, _)| forwards.contain(*outside)) {
                self.remove(outside, value)?;
            }
            at = next;
            if at.is_none() {
                return Ok(());
            }
        }
    }

    /// Drains the mapping events that are queued for replication.
    pub(crate) fn take_events(&self) -> Vec<Mapping> {
        let taken: Vec<MappingEvent> = batch::drain(&mut lock(&self.events));
        let table = lock(&self.table);
        let now = tick();
        let mut mappings = Vec::new();
        for MappingEvent { outside, mapping: value } in taken {
            // The session may have ended since the event was queued.
            if current_group(&table, &value).is_some() {
                mappings.push(Mapping { outside, value, idle: now.saturating_sub(value.seen) });
            }
        }
        mappings
    }

    /// Returns a page of live mappings, optionally of one group, and the next cursor.
    pub(crate) fn page(
        &self,
        group: Option<GroupId>,
        at: Option<u32>,
    ) -> Result<(Vec<Mapping>, Option<u32>), DataplaneError> {
        let (slice, next) = self.slice(at)?;
        let table = lock(&self.table);
        let now = tick();
        let mut page = Vec::new();
        for (outside, value) in slice {
            let Some(own_group) = current_group(&table, &value) else { continue };
            let idle = now.saturating_sub(value.seen);
            let is_live = idle <= idle_max(outside.protocol, value.state);
            if is_live && group.is_none_or(|group| group == own_group) {
                page.push(Mapping { outside, value, idle });
            }
        }
        Ok((page, next))
    }

    fn slice(
        &self,
        at: Option<u32>,
    ) -> Result<batch::Slice<EndpointKey, MappingValue>, DataplaneError> {
        batch::slice(&lock(&self.mappings), "mappings", at)
    }

    /// Installs replicated mappings, except on forwarded ports. A live local mapping on the same port wins if this node
    /// is active for its group; on a standby the local one is outdated and is replaced.
    pub(crate) fn learn(
        &self,
        replicated: &[Mapping],
        is_active: impl Fn(GroupId) -> bool,
    ) -> Result<(), DataplaneError> {
        let now = tick();
        let mut mappings = lock(&self.mappings);
        let reserved = lock(&self.reserved);
        for mapping in replicated {
            // An operator's NAT rule, such as a port forward, has this port, and a mapping would take its packets.
            if reserved.as_ref().is_some_and(|forwards| forwards.contain(mapping.outside)) {
                continue;
            }
            let Mapping { outside, value, idle } = mapping;
            let mut flags = value.flags;
            if let Ok(local) = mappings.get(outside, 0) {
                let is_same = local.address == value.address
                    && local.port == value.port
                    && local.session == value.session;
                let age = now.saturating_sub(local.seen);
                let is_expired = age > idle_max(outside.protocol, local.state);
                if !is_expired && self.group_of(&local).is_some_and(&is_active) {
                    if !is_same {
                        continue;
                    }
                    // The former active node does not know of the connections since the takeover. Without `M_SHARED`,
                    // the end of one connection would close the mapping for the others.
                    flags |= local.flags & M_SHARED;
                }
                // The replaced mapping's entry in `moved` would point at a port that is now another's.
                if !is_same && local.flags & M_MOVED != 0 {
                    let inside =
                        EndpointKey { address: local.address, port: local.port, ..mapping.outside };
                    ignore_missing(lock(&self.moved).remove(&inside))
                        .map_err(map_error("moved"))?;
                }
            }
            // Each node has its own clock, so a mapping travels with its idle time. `synced` is the tick of the last
            // replication, from which the programs decide when the next is due.
            let seen = now.saturating_sub(*idle);
            let synced = u16::try_from(now & 0xffff).unwrap_or_default();
            let value = MappingValue { seen, synced, flags, ..*value };
            mappings.insert(outside, &value, 0).map_err(map_error("mappings"))?;
            if value.flags & M_MOVED != 0 {
                let [a, b] = outside.port;
                let port = [a, b, 0, 0];
                let inside = mapping.inside();
                lock(&self.moved).insert(&inside, &port, 0).map_err(map_error("moved"))?;
            }
        }
        Ok(())
    }

    /// Like [`current_group`], but locks the session table.
    fn group_of(&self, value: &MappingValue) -> Option<GroupId> {
        current_group(&lock(&self.table), value)
    }

    fn remove(&self, outside: &EndpointKey, value: &MappingValue) -> Result<(), DataplaneError> {
        ignore_missing(lock(&self.mappings).remove(outside)).map_err(map_error("mappings"))?;
        let inside = EndpointKey { address: value.address, port: value.port, ..*outside };
        let mut moved = lock(&self.moved);
        // The inside endpoint may have a newer mapping on another port.
        let is_current = |[a, b, ..]: [u8; 4]| [a, b] == outside.port;
        if value.flags & M_MOVED != 0 && moved.get(&inside, 0).is_ok_and(is_current) {
            ignore_missing(moved.remove(&inside)).map_err(map_error("moved"))?;
        }
        Ok(())
    }

    /// Returns a page of mappings as flows, and the next cursor.
    pub(crate) fn flows(
        &self,
        at: Option<u32>,
    ) -> Result<(Vec<Flow>, Option<u32>), DataplaneError> {
        let (page, next) = self.page(None, at)?;
        Ok((page.iter().map(Mapping::flow).collect(), next))
    }

    /// Returns the outside endpoint of a tracked flow, which is known only by its inside addresses.
    pub(crate) fn outside_of(&self, flow: &Flow) -> Option<(Ipv4Addr, u16)> {
        let (Some(address), port) = flow.source else { return None };
        self.expected_outside(address, port, flow.protocol)
    }

    /// Returns the outside endpoint of a TCP or UDP mapping. For other packets, returns the public address and port 0.
    pub(crate) fn mapped(&self, inside: SocketAddrV4, protocol: u8) -> Option<SocketAddrV4> {
        let (public, port) = self.expected_outside(*inside.ip(), inside.port(), protocol)?;
        if ![TCP, UDP].contains(&protocol) || inside.port() == 0 {
            return Some(SocketAddrV4::new(public, 0));
        }
        let key =
            EndpointKey { address: public.octets(), port: port.to_be_bytes(), protocol, pad: 0 };
        let mapping = lock(&self.mappings).get(&key, 0).ok()?;
        // Several inside endpoints prefer the same port, so the mapping there may be another's.
        let is_own =
            mapping.address == inside.ip().octets() && mapping.port == inside.port().to_be_bytes();
        if is_own { Some(SocketAddrV4::new(public, port)) } else { None }
    }

    /// Returns where the mapping of an inside endpoint is, if it has one.
    fn expected_outside(
        &self,
        address: Ipv4Addr,
        port: u16,
        protocol: u8,
    ) -> Option<(Ipv4Addr, u16)> {
        let block = lock(&self.table).at(address)?.entry.nat?;
        let size = block.last_port - block.first_port + 1;
        let preferred = block.first_port + port.wrapping_sub(block.first_port) % size;
        let inside = EndpointKey {
            address: address.octets(),
            port: port.to_be_bytes(),
            protocol: if [TCP, UDP].contains(&protocol) { protocol } else { ICMP },
            pad: 0,
        };
        let moved = lock(&self.moved).get(&inside, 0).ok();
        let port = moved.map_or(preferred, |[a, b, ..]| u16::from_be_bytes([a, b]));
        Some((block.public, port))
    }
}

/// Returns the low 32 bits of a session ID, which is what a mapping stores.
fn low_half(session: u64) -> u32 {
    u32::try_from(session & u64::from(u32::MAX)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mapping_round_trips_through_its_encoding() {
        let outside =
            EndpointKey { address: [203, 0, 113, 5], port: [8, 1], protocol: UDP, pad: 0 };
        let value = MappingValue {
            address: [100, 64, 0, 9],
            port: [15, 160],
            state: OPEN,
            flags: M_MOVED,
            session: 0x0102_0304,
            remote: [198, 51, 100, 7],
            remote_port: [0, 53],
            ..MappingValue::default()
        };
        let mapping = Mapping { outside, value, idle: 77 };
        assert_eq!(Mapping::from_octets(&mapping.to_octets()), mapping);
        assert_eq!(mapping.to_octets().last(), Some(&1), "release 0.5.0 reads the last byte");
        let late = Mapping { idle: 1 << 20, ..mapping };
        assert_eq!(Mapping::from_octets(&late.to_octets()).idle, 0xffff);
        let flow = mapping.flow();
        assert_eq!(flow.source, (Some(Ipv4Addr::new(100, 64, 0, 9)), 4000));
        assert_eq!(flow.reply_to, (Some(Ipv4Addr::new(203, 0, 113, 5)), 2049));
        assert_eq!((flow.assured, flow.tcp, flow.expires_s), (true, None, 278));
        let brief = MappingValue { state: TRANSIENT, ..value };
        assert!(
            mapping.needs_replication() && !Mapping { value: brief, ..mapping }.needs_replication()
        );
    }
}
