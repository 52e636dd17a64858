//! Which outside port the private end of a subscriber has. The programs decide it packet by packet (`bpf/nat.h`); here their entries are told to
//! other nodes, learned from them, listed, and cleared away when they are over.

#[expect(unsafe_code, reason = "one system call that no dependency wraps")]
mod batch;
mod forwards;
mod sweep;

pub(crate) use forwards::Forwards;
pub(crate) use sweep::Sweeper;

use crate::ebpf::abi::{EndKey, M_HEARD, M_MOVED, MappingValue, ToldValue};
use crate::ebpf::loader::NatMaps;
use crate::ebpf::map::absent_is_fine;
use crate::ebpf::map::map_error;
use crate::error::DataplaneError;
use crate::netfilter::conntrack::Flow;
use crate::session_table::Table;
use crate::sys::mutex::lock;
use aya::maps::{HashMap, MapData, RingBuf};
use model::GroupId;
use nix::time::{ClockId, clock_gettime};
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

const ICMP: u8 = 1;
const TCP: u8 = 6;
const UDP: u8 = 17;

/// Time is counted in units of 2^30 ns, as the programs do.
const TICK_SHIFT: u32 = 30;
const NS_PER_S: u64 = 1_000_000_000;
/// `FLOW_PARTLY` and `FLOW_OPEN` of `bpf/nat.h`.
const PARTLY: u8 = 0;
const OPEN: u8 = 1;
/// Names of the states as lists of connections have them.
const TCP_STATES: [&str; 3] = ["syn_sent", "established", "fin_wait"];
/// Entries read at a time: some tenths of a millisecond.
const SLICE: usize = 1024;
/// Entries taken from the programs at a time.
const TOLD_MAX: usize = 4096;

/// A private end, what it is outside, and what is known of its flows: enough for another node to go on with them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mapping {
    outside: EndKey,
    value: MappingValue,
    /// Ticks since the latest packet.
    idle: u32,
}

impl Mapping {
    /// Octets of one in a message.
    pub const OCTETS: usize = 28;

    /// Returns it as other nodes are told.
    #[must_use]
    pub fn to_octets(&self) -> [u8; Self::OCTETS] {
        let (o, v) = (&self.outside, &self.value);
        let mut octets = [0; Self::OCTETS];
        let idle = u16::try_from(self.idle).unwrap_or(u16::MAX).to_be_bytes();
        let session = v.session.to_be_bytes();
        let parts: [&[u8]; 11] = [
            &o.address,
            &o.port,
            &[o.protocol],
            &v.address,
            &v.port,
            &[v.state],
            &[v.flags],
            &session,
            &v.far,
            &v.far_port,
            &idle,
        ];
        let all = parts.into_iter().flatten();
        octets.iter_mut().zip(all).for_each(|(to, from)| *to = *from);
        octets
    }

    /// Reads one that another node has told.
    #[must_use]
    pub fn from_octets(octets: &[u8; Self::OCTETS]) -> Self {
        fn part<const N: usize>(octets: &[u8], at: usize) -> [u8; N] {
            octets.get(at..).and_then(<[u8]>::first_chunk).copied().unwrap_or([0; N])
        }
        let [protocol] = part(octets, 6);
        let [state, flags] = part(octets, 13);
        let outside = EndKey { address: part(octets, 0), port: part(octets, 4), protocol, pad: 0 };
        let value = MappingValue {
            address: part(octets, 7),
            port: part(octets, 11),
            state,
            flags,
            session: u32::from_be_bytes(part(octets, 15)),
            far: part(octets, 19),
            far_port: part(octets, 23),
            ..MappingValue::default()
        };
        Self { outside, value, idle: u16::from_be_bytes(part(octets, 25)).into() }
    }

    /// Whether other nodes have to know it. The programs do not tell of flows that have only begun, or are one question and its answer.
    #[must_use]
    pub fn lasts(&self) -> bool {
        self.value.state != PARTLY
    }

    fn inside(&self) -> EndKey {
        EndKey { address: self.value.address, port: self.value.port, ..self.outside }
    }

    fn flow(&self) -> Flow {
        let end =
            |address: [u8; 4], port| (Some(Ipv4Addr::from(address)), u16::from_be_bytes(port));
        let EndKey { address: [.., a, b], port: [c, d], protocol, .. } = self.outside;
        let left = idle_max(protocol, self.value.state).saturating_sub(self.idle);
        Flow {
            id: u32::from_be_bytes([a, b, c, d]),
            protocol,
            source: end(self.value.address, self.value.port),
            destination: end(self.value.far, self.value.far_port),
            answers_to: end(self.outside.address, self.outside.port),
            tcp: TCP_STATES.get(usize::from(self.value.state)).copied().filter(|_| protocol == TCP),
            assured: self.value.state == OPEN,
            sent: None,
            received: None,
            expires_s: u32::try_from((u64::from(left) << TICK_SHIFT) / NS_PER_S)
                .unwrap_or(u32::MAX),
        }
    }
}

/// After how many ticks without a packet an entry is over; `idle_max` of `bpf/nat.h`.
fn idle_max(protocol: u8, state: u8) -> u32 {
    match (protocol, state) {
        (TCP, OPEN) => 6950,
        (TCP, _) => 225,
        (UDP, OPEN) => 280,
        (UDP, _) => 28,
        _ => 56,
    }
}

/// The same where there is no room: `IDLE_PRESSED` and `IDLE_PRESSED_LONG` of `bpf/nat.h`.
const PRESSED: u32 = 10;
const PRESSED_LONG: u32 = 280;

/// The programs' clock.
fn tick() -> u32 {
    let now = clock_gettime(ClockId::CLOCK_MONOTONIC_COARSE);
    let ns = now.map_or(0, |now| {
        u64::try_from(now.tv_sec()).unwrap_or(0) * NS_PER_S
            + u64::try_from(now.tv_nsec()).unwrap_or(0)
    });
    u32::try_from(ns >> TICK_SHIFT).unwrap_or(u32::MAX)
}

/// A place in the table of entries, to read on from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MappingsAt(Option<u32>);

/// The entries of one node.
pub(crate) struct Nat {
    mappings: Mutex<HashMap<MapData, EndKey, MappingValue>>,
    listed: MapData,
    moved: Mutex<HashMap<MapData, EndKey, [u8; 4]>>,
    told: Mutex<RingBuf<MapData>>,
    table: Arc<Mutex<Table>>,
    /// Entries that the last sweep has left.
    count: AtomicU64,
}

impl Nat {
    pub(crate) fn open(maps: NatMaps, table: Arc<Mutex<Table>>) -> Arc<Self> {
        let NatMaps { mappings, listed, moved, told } = maps;
        Arc::new(Self {
            mappings: Mutex::new(mappings),
            listed,
            moved: Mutex::new(moved),
            told: Mutex::new(told),
            table,
            count: AtomicU64::new(0),
        })
    }

    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// Takes what other nodes have to hear of.
    pub(crate) fn take_told(&self) -> Vec<Mapping> {
        let mut told = lock(&self.told);
        let mut taken: Vec<ToldValue> = Vec::new();
        while taken.len() < TOLD_MAX {
            let Some(item) = told.next() else { break };
            taken.extend(batch::read::<ToldValue>(&item));
        }
        drop(told);
        let (table, now) = (lock(&self.table), tick());
        let of_its_session = |ToldValue { outside, mapping }| {
            let holder = table.at(Ipv4Addr::from(mapping.address))?;
            let is_its = low_half(holder.entry.id.0) == mapping.session;
            let idle = now.saturating_sub(mapping.seen);
            is_its.then_some(Mapping { outside, value: mapping, idle })
        };
        taken.into_iter().filter_map(of_its_session).collect()
    }

    /// Returns a part of all entries of a group, and where the next part begins.
    pub(crate) fn page(
        &self,
        group: Option<GroupId>,
        MappingsAt(at): MappingsAt,
    ) -> Result<(Vec<Mapping>, Option<MappingsAt>), DataplaneError> {
        let (slice, next) = self.slice(at)?;
        let (table, now) = (lock(&self.table), tick());
        let wanted = |mapping: &Mapping| {
            let holder = table.at(Ipv4Addr::from(mapping.value.address));
            holder.is_some_and(|holder| {
                low_half(holder.entry.id.0) == mapping.value.session
                    && group.is_none_or(|group| group == holder.entry.group)
            }) && mapping.idle <= idle_max(mapping.outside.protocol, mapping.value.state)
        };
        let of = |(outside, value): batch::Entry| {
            let idle = now.saturating_sub(value.seen);
            Mapping { outside, value, idle }
        };
        let page = slice.into_iter().map(of).filter(wanted).collect();
        Ok((page, next.map(|at| MappingsAt(Some(at)))))
    }

    fn slice(&self, at: Option<u32>) -> Result<(Vec<batch::Entry>, Option<u32>), DataplaneError> {
        batch::lookup(&self.listed, at, SLICE)
            .map_err(|e| DataplaneError::Map { map: "mappings", detail: e.to_string() })
    }

    /// Puts entries that another node has told, unless somebody else has their port here, in a group that this node serves. Where it does not, what it
    /// remembers is of an earlier time.
    pub(crate) fn learn(
        &self,
        told: &[Mapping],
        serves: impl Fn(GroupId) -> bool,
    ) -> Result<(), DataplaneError> {
        let now = tick();
        let mut mappings = lock(&self.mappings);
        for mapping in told {
            let Mapping { outside, value, idle } = mapping;
            if let Ok(there) = mappings.get(outside, 0) {
                let same = (there.address, there.port, there.session)
                    == (value.address, value.port, value.session);
                let age = now.saturating_sub(there.seen);
                let is_over = age > idle_max(outside.protocol, there.state);
                if !same && !is_over && self.group_of(&there).is_some_and(&serves) {
                    continue;
                }
                if !same && there.flags & M_MOVED != 0 {
                    let inside =
                        EndKey { address: there.address, port: there.port, ..mapping.outside };
                    absent_is_fine(lock(&self.moved).remove(&inside))
                        .map_err(map_error("moved"))?;
                }
            }
            let seen = now.saturating_sub(*idle);
            let told = u16::try_from(now & 0xffff).unwrap_or_default();
            let value = MappingValue { seen, told, flags: value.flags | M_HEARD, ..*value };
            mappings.insert(outside, value, 0).map_err(map_error("mappings"))?;
            if value.flags & M_MOVED != 0 {
                let [a, b] = outside.port;
                let port = [a, b, 0, 0];
                let inside = mapping.inside();
                lock(&self.moved).insert(inside, port, 0).map_err(map_error("moved"))?;
            }
        }
        Ok(())
    }

    /// The group of an entry whose session still has its address.
    fn group_of(&self, value: &MappingValue) -> Option<GroupId> {
        let table = lock(&self.table);
        let holder = table.at(Ipv4Addr::from(value.address))?;
        (low_half(holder.entry.id.0) == value.session).then_some(holder.entry.group)
    }

    fn forget(&self, outside: &EndKey, value: &MappingValue) -> Result<(), DataplaneError> {
        absent_is_fine(lock(&self.mappings).remove(outside)).map_err(map_error("mappings"))?;
        if value.flags & M_MOVED != 0 {
            let inside = EndKey { address: value.address, port: value.port, ..*outside };
            absent_is_fine(lock(&self.moved).remove(&inside)).map_err(map_error("moved"))?;
        }
        Ok(())
    }

    /// Returns a page of them as flows. Passing over `offset` costs as much as reading.
    pub(crate) fn flows(&self, offset: usize, limit: usize) -> Result<Vec<Flow>, DataplaneError> {
        let (mut flows, mut skip) = (Vec::new(), offset);
        let mut at = Some(MappingsAt::default());
        while let Some(from) = at.filter(|_| flows.len() < limit) {
            let (page, next) = self.page(None, from)?;
            let passed = skip.min(page.len());
            skip -= passed;
            let room = limit - flows.len();
            flows.extend(page.iter().skip(passed).take(room).map(Mapping::flow));
            at = next;
        }
        Ok(flows)
    }

    /// The outside end of a private one, for lists of what connection tracking sees inside.
    pub(crate) fn outside_of(&self, flow: &Flow) -> Option<(Ipv4Addr, u16)> {
        let (Some(address), port) = flow.source else { return None };
        let block = lock(&self.table).at(address)?.entry.nat?;
        let size = block.last_port - block.first_port + 1;
        let own = block.first_port + port.wrapping_sub(block.first_port) % size;
        let inside = EndKey {
            address: address.octets(),
            port: port.to_be_bytes(),
            protocol: if [TCP, UDP].contains(&flow.protocol) { flow.protocol } else { ICMP },
            pad: 0,
        };
        let moved = lock(&self.moved).get(&inside, 0).ok();
        let port = moved.map_or(own, |[a, b, ..]| u16::from_be_bytes([a, b]));
        Some((block.public, port))
    }
}

/// What entries keep of the number of a session.
fn low_half(session: u64) -> u32 {
    u32::try_from(session & u64::from(u32::MAX)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_comes_out_of_a_message_as_it_went_in() {
        let outside = EndKey { address: [203, 0, 113, 5], port: [8, 1], protocol: UDP, pad: 0 };
        let value = MappingValue {
            address: [100, 64, 0, 9],
            port: [15, 160],
            state: OPEN,
            flags: M_MOVED,
            session: 0x0102_0304,
            far: [198, 51, 100, 7],
            far_port: [0, 53],
            ..MappingValue::default()
        };
        let mapping = Mapping { outside, value, idle: 77 };
        assert_eq!(Mapping::from_octets(&mapping.to_octets()), mapping);
        let late = Mapping { idle: 1 << 20, ..mapping };
        assert_eq!(Mapping::from_octets(&late.to_octets()).idle, 0xffff);
        let flow = mapping.flow();
        assert_eq!(flow.source, (Some(Ipv4Addr::new(100, 64, 0, 9)), 4000));
        assert_eq!(flow.answers_to, (Some(Ipv4Addr::new(203, 0, 113, 5)), 2049));
        assert_eq!((flow.assured, flow.tcp, flow.expires_s), (true, None, 217));
        let brief = MappingValue { state: PARTLY, ..value };
        assert!(mapping.lasts() && !Mapping { value: brief, ..mapping }.lasts());
    }
}
