//! Pending hosts: sources in an IPoE network that have no session and await admission by an operator.
//!
//! The owner keeps the list and replicates it to the other data nodes ([`sync`]) for failover. It bypasses the Raft
//! log, which spoofed sources must not be able to flood. Limits per line and per group ensure that a flood evicts only
//! entries of its own line.

mod admit;
pub mod sync;

pub use admit::{AllowError, allow};

use context::peer::pending_hosts::PendingHost;
use model::{Attachment, GroupId, Line, Tick, UnixMs};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Maximum pending hosts per group.
const PER_GROUP_MAX: usize = 4096;
/// Maximum pending hosts per line.
const PER_LINE_MAX: usize = 256;
/// A host expires after being silent for this long.
const EXPIRY: Duration = Duration::from_secs(1800);

/// The pending hosts of all groups, seen locally or replicated from the owner.
#[derive(Debug, Default)]
pub struct PendingHosts(Mutex<BTreeMap<GroupId, Sources>>);

#[derive(Debug, Default)]
struct Sources {
    by_address: BTreeMap<Ipv4Addr, Entry>,
    /// Each line's hosts, least recently seen first.
    by_line: BTreeMap<Line, BTreeSet<(LastSeen, Ipv4Addr)>>,
    by_age: BTreeSet<(LastSeen, Ipv4Addr)>,
    sequence: u64,
}

/// When a host was last seen, with a sequence number to break ties.
type LastSeen = (Tick, u64);

#[derive(Debug)]
struct Entry {
    source: PendingHost,
    seen: LastSeen,
}

impl PendingHosts {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<GroupId, Sources>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a host was seen.
    pub fn note(
        &self,
        group: GroupId,
        address: Ipv4Addr,
        from: Attachment,
        now: Tick,
        wall: UnixMs,
    ) {
        let mut groups = self.lock();
        let sources = groups.entry(group).or_default();
        sources.expire(now);
        let first_seen = sources.remove(address).map_or(wall, |entry| entry.source.first_seen);
        sources.add(PendingHost { address, attachment: from, first_seen, last_seen: wall }, now);
    }

    /// Merges a peer's list, sent at `sent` on the peer's clock. Existing entries only gain an earlier `first_seen`.
    pub fn merge(&self, group: GroupId, reported: &[PendingHost], sent: UnixMs, now: Tick) {
        let mut groups = self.lock();
        let sources = groups.entry(group).or_default();
        for source in reported {
            let silent = Duration::from_millis(sent.0.saturating_sub(source.last_seen.0));
            match sources.by_address.get_mut(&source.address) {
                Some(known) => {
                    known.source.first_seen = known.source.first_seen.min(source.first_seen);
                }
                None => sources.add(*source, now - silent),
            }
        }
        sources.expire(now);
    }

    /// Removes a host that now has a session.
    pub fn forget(&self, group: GroupId, address: Ipv4Addr) {
        if let Some(sources) = self.lock().get_mut(&group) {
            sources.remove(address);
        }
    }

    /// Empties the list of a group.
    pub fn clear(&self, group: GroupId) {
        self.lock().remove(&group);
    }

    /// Returns a group's pending hosts, ordered by address.
    #[must_use]
    pub fn list(&self, group: GroupId, now: Tick) -> Vec<PendingHost> {
        let mut groups = self.lock();
        let Some(sources) = groups.get_mut(&group) else { return Vec::new() };
        sources.expire(now);
        sources.by_address.values().map(|entry| entry.source).collect()
    }

    /// Returns the number of pending hosts in a group.
    #[must_use]
    pub fn len(&self, group: GroupId) -> usize {
        self.lock().get(&group).map_or(0, |sources| sources.by_address.len())
    }
}

impl Sources {
    /// Adds a host that is not in the list.
    fn add(&mut self, source: PendingHost, at: Tick) {
        let address = source.address;
        let line = source.attachment.line();
        if self.by_line.get(&line).is_some_and(|line| line.len() >= PER_LINE_MAX) {
            self.drop_oldest_of(line);
        } else if self.by_address.len() >= PER_GROUP_MAX {
            // Evict from the fullest line, so that a flood affects only its own line.
            let fullest = self.by_line.iter().max_by_key(|(_, sources)| sources.len());
            if let Some(fullest) = fullest.map(|(line, _)| *line) {
                self.drop_oldest_of(fullest);
            }
        }
        self.sequence += 1;
        let seen = (at, self.sequence);
        self.by_address.insert(address, Entry { source, seen });
        self.by_line.entry(line).or_default().insert((seen, address));
        self.by_age.insert((seen, address));
    }

    fn remove(&mut self, address: Ipv4Addr) -> Option<Entry> {
        let entry = self.by_address.remove(&address)?;
        let line = entry.source.attachment.line();
        if let Some(sources) = self.by_line.get_mut(&line) {
            sources.remove(&(entry.seen, address));
            if sources.is_empty() {
                self.by_line.remove(&line);
            }
        }
        self.by_age.remove(&(entry.seen, address));
        Some(entry)
    }

    fn drop_oldest_of(&mut self, line: Line) {
        let oldest = self.by_line.get(&line).and_then(BTreeSet::first).map(|&(_, address)| address);
        if let Some(address) = oldest {
            self.remove(address);
        }
    }

    fn expire(&mut self, now: Tick) {
        while let Some(&((at, _), address)) = self.by_age.first()
            && now.since(at) >= EXPIRY
        {
            self.remove(address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{MacAddr, PortId, Vlans};

    const GROUP: GroupId = GroupId(1);

    fn from(vlan: u16) -> Attachment {
        let vlans = Vlans { outer: vlan, inner: 0 };
        Attachment { port: PortId(1), vlans, mac: MacAddr([2, 0, 0, 0, 0, 9]) }
    }

    fn address(n: usize) -> Ipv4Addr {
        Ipv4Addr::from(0x0a00_0000 + u32::try_from(n).unwrap())
    }

    fn note(list: &PendingHosts, n: usize, vlan: u16, ms: u64) {
        list.note(GROUP, address(n), from(vlan), Tick::from_ms(ms), UnixMs(1_000_000 + ms));
    }

    #[test]
    fn host_is_listed_once_with_its_times_and_last_attachment() {
        let list = PendingHosts::default();
        note(&list, 1, 7, 10);
        note(&list, 1, 8, 20);
        let want = PendingHost {
            address: address(1),
            attachment: from(8),
            first_seen: UnixMs(1_000_010),
            last_seen: UnixMs(1_000_020),
        };
        assert_eq!(list.list(GROUP, Tick::from_ms(30)), [want]);
        list.forget(GROUP, address(1));
        assert_eq!(list.list(GROUP, Tick::from_ms(30)), []);
        note(&list, 1, 8, 40);
        assert_eq!(list.list(GROUP, Tick::from_ms(40))[0].first_seen, UnixMs(1_000_040));
        list.clear(GROUP);
        assert_eq!(list.len(GROUP), 0);
    }

    #[test]
    fn silent_host_expires_after_half_an_hour() {
        let list = PendingHosts::default();
        note(&list, 1, 7, 0);
        note(&list, 2, 7, 0);
        note(&list, 1, 7, 1_000);
        let at = |ms| list.list(GROUP, Tick::from_ms(ms)).len();
        assert_eq!(at(1_799_999), 2);
        assert_eq!(at(1_800_000), 1);
        assert_eq!(at(1_801_000), 0);
    }

    #[test]
    fn next_owner_continues_with_the_replicated_list() {
        let (owner, next) = (PendingHosts::default(), PendingHosts::default());
        note(&owner, 1, 7, 1_000);
        note(&owner, 2, 7, 61_000);
        let reported = owner.list(GROUP, Tick::from_ms(61_000));
        // The next owner's clock differs, and it has already seen the second host on another VLAN.
        let now = 5_000_000;
        note(&next, 2, 8, now);
        next.merge(GROUP, &reported, UnixMs(1_061_000), Tick::from_ms(now));
        let list = next.list(GROUP, Tick::from_ms(now));
        assert_eq!(list[0], reported[0]);
        assert_eq!((list[1].first_seen, list[1].attachment), (reported[1].first_seen, from(8)));
        // The first host had been silent for a minute when the list was sent.
        assert_eq!(next.list(GROUP, Tick::from_ms(now + 1_739_999)).len(), 2);
        assert_eq!(next.list(GROUP, Tick::from_ms(now + 1_740_000)).len(), 1);
    }

    #[test]
    fn flood_evicts_only_its_own_line() {
        let list = PendingHosts::default();
        note(&list, 0, 7, 0);
        for n in 1..10_000 {
            note(&list, n, 8, 1);
        }
        let hosts = list.list(GROUP, Tick::from_ms(1));
        assert_eq!(hosts.len(), 1 + PER_LINE_MAX);
        assert_eq!(hosts[0].address, address(0));
        assert_eq!(hosts.last().map(|w| w.address), Some(address(9_999)), "the newest stay");
    }

    #[test]
    fn many_lines_together_stay_under_the_bound_of_the_group() {
        let list = PendingHosts::default();
        let mut n = 0;
        for vlan in 1..40 {
            for _ in 0..PER_LINE_MAX {
                n += 1;
                note(&list, n, vlan, 1);
            }
        }
        assert_eq!(list.len(GROUP), PER_GROUP_MAX);
        note(&list, 1_000_000, 99, 2);
        assert_eq!(list.len(GROUP), PER_GROUP_MAX);
        let hosts = list.list(GROUP, Tick::from_ms(2));
        assert!(hosts.iter().any(|w| w.attachment == from(99)), "a quiet line still gets an entry");
    }
}
