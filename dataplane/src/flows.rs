//! The flow table. The eBPF programs fill it (`bpf/flow_table.h`); this module exports its entries for replication,
//! installs replicated ones, lists them and removes expired ones.
//!
//! The table keeps the firewall's verdict for each open connection, and is replicated so that connections survive a
//! failover. Each entry belongs to a subscriber's session. A session may use only a *share* of the table, so that its
//! flood leaves room for others. A *review* applies changed rules to existing entries. A *tick* is about a second.

mod classifier;
mod entry;
mod review;

pub(crate) use classifier::Classifier;
pub use entry::FlowEntry;

use crate::ebpf::abi::{FlowEvent, FlowKey, FlowValue, OverShareValue};
use crate::ebpf::batch;
use crate::ebpf::counters::CounterMap;
use crate::ebpf::loader::FlowMaps;
use crate::ebpf::map::{ignore_missing, map_error};
use crate::error::DataplaneError;
use crate::netfilter::conntrack::Flow;
use crate::netfilter::conntrack_limits::flows_max;
use crate::netfilter::ruleset::Ruleset;
use crate::session_table::Table;
use crate::sys::clock::tick;
use crate::sys::mutex::lock;
use aya::maps::{HashMap, MapData, RingBuf};
use model::{Direction, DownAndUp, GroupId, SessionId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};

const MAP: &str = "flow_table";
/// Bounds of the map's size. An entry takes 128 bytes, and 16 bytes for each possible one are allocated at once.
const CAPACITY_MIN: u32 = 1 << 16;
const CAPACITY_MAX: u32 = 1 << 22;
/// Grace period in ticks for a replicated entry that arrives before its session.
const ORPHAN_GRACE: u32 = 60;
/// The index at which the session counters hold the table's totals.
const TOTALS: u32 = 0;
/// Without rules, flows may fill this fraction (1/n) of the table. No session is then at its share when the first rule
/// is committed.
const PART_WITHOUT_RULES: u32 = 4;
/// Reviewed entries that may wait for replication. The other nodes review their own copies too.
const REVIEWED_MAX: usize = 1 << 15;

/// The flow table of one node.
pub(crate) struct FlowTable {
    entries: Mutex<HashMap<MapData, FlowKey, FlowValue>>,
    events: Mutex<RingBuf<MapData>>,
    sessions: Arc<Mutex<Table>>,
    counts: Arc<CounterMap>,
    over_share: Mutex<HashMap<MapData, u64, OverShareValue>>,
    /// The number of entries allowed.
    limit: AtomicU32,
    /// Whether there are rules for forwarded traffic, so that the table has every flow.
    is_complete: AtomicBool,
    rules: Mutex<Option<Arc<Ruleset>>>,
    /// The keys of blocked flows, which every change of the rules may release.
    blocked: Mutex<BTreeSet<FlowKey>>,
    /// Entries that a review has changed, for replication.
    reviewed: Mutex<Vec<FlowEntry>>,
}

/// A session's entries during a sweep. Outbound flows count as up, and inbound ones as down.
struct Recount {
    /// The session's index in the counters.
    index: u32,
    /// Its counters before the sweep.
    before: DownAndUp<u32>,
    /// The entries that the sweep has kept.
    found: DownAndUp<u32>,
}

impl FlowTable {
    /// Returns the size of the map, which follows from the host's memory.
    pub(crate) fn capacity() -> u32 {
        u32::try_from(flows_max(None)).unwrap_or(u32::MAX).clamp(CAPACITY_MIN, CAPACITY_MAX)
    }

    pub(crate) fn open(
        maps: FlowMaps,
        sessions: Arc<Mutex<Table>>,
        counts: Arc<CounterMap>,
    ) -> Self {
        Self {
            entries: Mutex::new(maps.entries),
            events: Mutex::new(maps.events),
            over_share: Mutex::new(maps.over_share),
            sessions,
            counts,
            limit: AtomicU32::default(),
            is_complete: AtomicBool::default(),
            rules: Mutex::default(),
            blocked: Mutex::default(),
            reviewed: Mutex::default(),
        }
    }

    /// Sets the number of entries allowed, as far as the map has room, and returns it.
    pub(crate) fn set_limit(&self, entries: u64, has_rules: bool) -> u32 {
        let limit = u32::try_from(entries).unwrap_or(u32::MAX).min(Self::capacity());
        let limit = if has_rules { limit } else { limit / PART_WITHOUT_RULES };
        self.limit.store(limit, Ordering::Relaxed);
        self.is_complete.store(has_rules, Ordering::Relaxed);
        limit
    }

    /// Returns the number of entries, including those that expired since the last sweep, and the limit. `None` while
    /// no rule needs the table.
    pub(crate) fn usage(&self) -> Option<(u64, u64)> {
        let limit = self.limit.load(Ordering::Relaxed);
        let totals = self.counts.flows(TOTALS);
        let entries = u64::from(totals.down) + u64::from(totals.up);
        if self.is_complete.load(Ordering::Relaxed) { Some((entries, limit.into())) } else { None }
    }

    /// Returns the packets that were dropped because a session had used up its share of the table.
    pub(crate) fn refused(&self, session: SessionId) -> u64 {
        lock(&self.over_share).get(&session.0, 0).map_or(0, |over| over.refused)
    }

    /// Returns [`Self::refused`] for the sessions that have any such drops.
    pub(crate) fn all_refused(&self) -> Result<Vec<(SessionId, u64)>, DataplaneError> {
        let all = batch::all(&lock(&self.over_share), "over_share")?.into_iter();
        Ok(all.map(|(id, over)| (SessionId(id), over.refused)).filter(|(_, n)| *n > 0).collect())
    }

    pub(crate) fn under_pressure(&self) -> bool {
        self.usage().is_some_and(|(entries, limit)| entries > limit / 2)
    }

    /// Drains a bounded number of the entries that are queued for replication.
    pub(crate) fn take_events(&self) -> Vec<FlowEntry> {
        let events: Vec<FlowEvent> = batch::drain(&mut lock(&self.events));
        let now = tick();
        let events =
            events.into_iter().map(|FlowEvent { key, flow }| FlowEntry::new(key, flow, now));
        events.chain(std::mem::take(&mut *lock(&self.reviewed))).collect()
    }

    /// Queues reviewed entries for replication, if this node is active for their groups. They replace those that were on
    /// their way while the other nodes reviewed theirs.
    pub(crate) fn replicate(
        &self,
        mut changed: Vec<FlowEntry>,
        is_active: impl Fn(GroupId) -> bool,
    ) {
        changed.retain(|entry| {
            entry.needs_replication() && self.holder(entry).is_some_and(|h| is_active(h.group))
        });
        let mut reviewed = lock(&self.reviewed);
        reviewed.append(&mut changed);
        reviewed.truncate(REVIEWED_MAX);
    }

    fn slice(&self, at: Option<u32>) -> Result<(Vec<FlowEntry>, Option<u32>), DataplaneError> {
        let (slice, next) = batch::slice(&lock(&self.entries), MAP, at)?;
        let now = tick();
        Ok((slice.into_iter().map(|(key, flow)| FlowEntry::new(key, flow, now)).collect(), next))
    }

    /// Returns a page of live entries, optionally of one group, and the next cursor.
    pub(crate) fn page(
        &self,
        group: Option<GroupId>,
        at: Option<u32>,
    ) -> Result<(Vec<FlowEntry>, Option<u32>), DataplaneError> {
        let (mut page, next) = self.slice(at)?;
        let sessions = lock(&self.sessions);
        page.retain(|entry| {
            let Some(session) = sessions.get(entry.session()) else { return false };
            entry.is_live() && group.is_none_or(|group| group == session.entry.group)
        });
        Ok((page, next))
    }

    /// Returns a page of IPv4 flows, and the next cursor.
    pub(crate) fn flows(
        &self,
        at: Option<u32>,
    ) -> Result<(Vec<Flow>, Option<u32>), DataplaneError> {
        let (page, next) = self.page(None, at)?;
        Ok((page.iter().filter_map(FlowEntry::flow).collect(), next))
    }

    /// Whether the table has taken over a flow from conntrack.
    pub(crate) fn has(&self, flow: &Flow) -> bool {
        let entries = lock(&self.entries);
        entry::keys_of(flow).into_iter().flatten().any(|key| entries.get(&key, 0).is_ok())
    }

    /// Installs replicated entries, under this node's rules. A local one wins if this node is active for its group.
    pub(crate) fn learn(
        &self,
        replicated: &[FlowEntry],
        is_active: impl Fn(GroupId) -> bool,
    ) -> Result<(), DataplaneError> {
        let now = tick();
        let mut active_by_group: BTreeMap<GroupId, bool> = BTreeMap::new();
        let mut blocked = Vec::new();
        for entry in replicated {
            let holder = self.holder(entry);
            // The lock keeps a review of the table from passing this entry before it is there.
            let mut entries = lock(&self.entries);
            let is_active_here = holder.is_some_and(|holder| {
                *active_by_group.entry(holder.group).or_insert_with(|| is_active(holder.group))
            });
            if is_active_here && entries.get(&entry.key, 0).is_ok() {
                continue;
            }
            let entry = self.reviewed(entry, holder, false);
            entries.insert(&entry.key, &entry.value_at(now), 0).map_err(map_error(MAP))?;
            if let Some(packet) = entry.blocked_packet() {
                blocked.push(packet);
            }
        }
        review::end_in_conntrack(&blocked);
        Ok(())
    }

    /// Removes the expired entries, and recounts each session's entries. The eBPF programs enforce the shares with
    /// counters that they only increase, so without the recount a session would never get its room back. Blocks, and
    /// stops early if `go_on` returns false between two slices of the map.
    pub(crate) fn sweep(&self, go_on: impl Fn() -> bool) -> Result<(), DataplaneError> {
        let mut recounts: BTreeMap<SessionId, Recount> = lock(&self.sessions)
            .iter()
            .map(|session| {
                let before = self.counts.flows(session.index);
                (
                    session.entry.id,
                    Recount { index: session.index, before, found: DownAndUp::both(0) },
                )
            })
            .collect();
        let total_before = self.counts.flows(TOTALS);
        let mut total = DownAndUp::both(0_u32);
        let mut at = None;
        loop {
            let (slice, next) = self.slice(at)?;
            for entry in slice {
                let recount = recounts.get_mut(&entry.session());
                // An entry without a session is left from one that has ended, or was replicated before its session was
                // programmed here. The grace period protects the latter.
                let is_orphan = recount.is_none() && entry.idle > ORPHAN_GRACE;
                if (is_orphan || !entry.is_live()) && self.remove(&entry)? {
                    continue;
                }
                if entry.is_blocked() {
                    // A former process may have blocked the flow. It must be in `blocked`, so that a change of the
                    // rules can release it.
                    self.note_blocked(&entry);
                }
                let direction = if entry.is_inbound() { Direction::Down } else { Direction::Up };
                total[direction] += 1;
                if let Some(recount) = recount {
                    recount.found[direction] += 1;
                }
            }
            at = next;
            if at.is_none() {
                break;
            }
            if !go_on() {
                // The counts are incomplete, so they cannot correct the counters.
                return Ok(());
            }
        }
        // The programs have gone on counting during the sweep. So each counter is changed by the difference between
        // `before` and the recount, instead of being overwritten.
        self.counts.correct_flows(TOTALS, total_before, total);
        for Recount { index, before, found } in recounts.into_values() {
            if before != found {
                self.counts.correct_flows(index, before, found);
            }
        }
        Ok(())
    }

    /// Removes an entry, unless a packet has used it since it was read.
    fn remove(&self, entry: &FlowEntry) -> Result<bool, DataplaneError> {
        let mut entries = lock(&self.entries);
        let is_unused = entries.get(&entry.key, 0).is_ok_and(|now| now.seen == entry.value.seen);
        if is_unused {
            ignore_missing(entries.remove(&entry.key)).map_err(map_error(MAP))?;
            lock(&self.blocked).remove(&entry.key);
        }
        Ok(is_unused)
    }
}
