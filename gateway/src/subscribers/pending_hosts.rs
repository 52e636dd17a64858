//! Sources in an IPoE network that are no session: they wait for an operator to let them in.
//!
//! The list is the owner's, where the frames are. The owner tells the other data nodes of it ([`tell`]), so that the next one goes on
//! with it; it is not in the log, which a flood of forged sources must not reach. It is bounded for each line and in all, so that
//! whoever forges sources only pushes out others of the same line.

mod admit;
pub mod tell;

pub use admit::allow;

use crate::peer::waiting::Waiting;
use model::{Attachment, GroupId, Line, Tick, UnixMs};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Sources of one group.
const WAITING_MAX: usize = 4096;
/// Sources of one line.
const WAITING_PER_LINE_MAX: usize = 256;
/// A source that was silent for this long waits no more.
const FORGET_AFTER: Duration = Duration::from_secs(1800);

/// The waiting sources of all groups: as this node hears them, or as their owner has told.
#[derive(Debug, Default)]
pub struct WaitingList(Mutex<BTreeMap<GroupId, Sources>>);

#[derive(Debug, Default)]
struct Sources {
    by_address: BTreeMap<Ipv4Addr, Entry>,
    /// Of each line, in the order in which they were heard last.
    by_line: BTreeMap<Line, BTreeSet<(Heard, Ipv4Addr)>>,
    by_age: BTreeSet<(Heard, Ipv4Addr)>,
    noted: u64,
}

/// When a source was heard last. The number orders those of one instant.
type Heard = (Tick, u64);

#[derive(Debug)]
struct Entry {
    source: Waiting,
    heard: Heard,
}

impl WaitingList {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<GroupId, Sources>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that a source was heard.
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
        sources.forget_old(now);
        let first_seen = sources.remove(address).map_or(wall, |entry| entry.source.first_seen);
        sources.add(Waiting { address, attachment: from, first_seen, last_seen: wall }, now);
    }

    /// Takes in what another node has told, `sent` by its clock. What this node has heard itself since then stands.
    pub fn take_in(&self, group: GroupId, told: &[Waiting], sent: UnixMs, now: Tick) {
        let mut groups = self.lock();
        let sources = groups.entry(group).or_default();
        for source in told {
            let silent = Duration::from_millis(sent.0.saturating_sub(source.last_seen.0));
            match sources.by_address.get_mut(&source.address) {
                Some(known) => {
                    known.source.first_seen = known.source.first_seen.min(source.first_seen);
                }
                None => sources.add(*source, now - silent),
            }
        }
        sources.forget_old(now);
    }

    /// Takes a source off the list: it has a session now.
    pub fn forget(&self, group: GroupId, address: Ipv4Addr) {
        if let Some(sources) = self.lock().get_mut(&group) {
            sources.remove(address);
        }
    }

    /// Empties the list of a group.
    pub fn clear(&self, group: GroupId) {
        self.lock().remove(&group);
    }

    /// The sources of a group, by address.
    #[must_use]
    pub fn list(&self, group: GroupId, now: Tick) -> Vec<Waiting> {
        let mut groups = self.lock();
        let Some(sources) = groups.get_mut(&group) else { return Vec::new() };
        sources.forget_old(now);
        sources.by_address.values().map(|entry| entry.source).collect()
    }

    /// How many sources of a group wait.
    #[must_use]
    pub fn len(&self, group: GroupId) -> usize {
        self.lock().get(&group).map_or(0, |sources| sources.by_address.len())
    }
}

impl Sources {
    /// Adds a source that is not there.
    fn add(&mut self, source: Waiting, at: Tick) {
        let (address, line) = (source.address, source.attachment.line());
        if self.by_line.get(&line).is_some_and(|line| line.len() >= WAITING_PER_LINE_MAX) {
            self.drop_oldest_of(line);
        } else if self.by_address.len() >= WAITING_MAX {
            // The fullest line pays: a flood stays where it comes from.
            let fullest = self.by_line.iter().max_by_key(|(_, sources)| sources.len());
            if let Some(fullest) = fullest.map(|(line, _)| *line) {
                self.drop_oldest_of(fullest);
            }
        }
        self.noted += 1;
        let heard = (at, self.noted);
        self.by_address.insert(address, Entry { source, heard });
        self.by_line.entry(line).or_default().insert((heard, address));
        self.by_age.insert((heard, address));
    }

    fn remove(&mut self, address: Ipv4Addr) -> Option<Entry> {
        let entry = self.by_address.remove(&address)?;
        let line = entry.source.attachment.line();
        if let Some(sources) = self.by_line.get_mut(&line) {
            sources.remove(&(entry.heard, address));
            if sources.is_empty() {
                self.by_line.remove(&line);
            }
        }
        self.by_age.remove(&(entry.heard, address));
        Some(entry)
    }

    fn drop_oldest_of(&mut self, line: Line) {
        let oldest = self.by_line.get(&line).and_then(BTreeSet::first).map(|&(_, address)| address);
        if let Some(address) = oldest {
            self.remove(address);
        }
    }

    fn forget_old(&mut self, now: Tick) {
        while let Some(&((at, _), address)) = self.by_age.first()
            && now.since(at) >= FORGET_AFTER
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

    fn note(list: &WaitingList, n: usize, vlan: u16, ms: u64) {
        list.note(GROUP, address(n), from(vlan), Tick::from_ms(ms), UnixMs(1_000_000 + ms));
    }

    #[test]
    fn a_source_waits_once_with_its_first_and_last_time_and_its_last_place() {
        let list = WaitingList::default();
        note(&list, 1, 7, 10);
        note(&list, 1, 8, 20);
        let want = Waiting {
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
    fn who_is_silent_for_half_an_hour_waits_no_more() {
        let list = WaitingList::default();
        note(&list, 1, 7, 0);
        note(&list, 2, 7, 0);
        note(&list, 1, 7, 1_000);
        let at = |ms| list.list(GROUP, Tick::from_ms(ms)).len();
        assert_eq!(at(1_799_999), 2);
        assert_eq!(at(1_800_000), 1);
        assert_eq!(at(1_801_000), 0);
    }

    #[test]
    fn the_next_owner_goes_on_with_what_it_was_told() {
        let (owner, next) = (WaitingList::default(), WaitingList::default());
        note(&owner, 1, 7, 1_000);
        note(&owner, 2, 7, 61_000);
        let told = owner.list(GROUP, Tick::from_ms(61_000));
        // Its clock began at another time. It has heard the second one itself by now, at another place.
        let now = 5_000_000;
        note(&next, 2, 8, now);
        next.take_in(GROUP, &told, UnixMs(1_061_000), Tick::from_ms(now));
        let list = next.list(GROUP, Tick::from_ms(now));
        assert_eq!(list[0], told[0]);
        assert_eq!((list[1].first_seen, list[1].attachment), (told[1].first_seen, from(8)));
        // The first was silent for a minute when it was told.
        assert_eq!(next.list(GROUP, Tick::from_ms(now + 1_739_999)).len(), 2);
        assert_eq!(next.list(GROUP, Tick::from_ms(now + 1_740_000)).len(), 1);
    }

    #[test]
    fn a_flood_on_one_line_pushes_out_only_its_own() {
        let list = WaitingList::default();
        note(&list, 0, 7, 0);
        for n in 1..10_000 {
            note(&list, n, 8, 1);
        }
        let waiting = list.list(GROUP, Tick::from_ms(1));
        assert_eq!(waiting.len(), 1 + WAITING_PER_LINE_MAX);
        assert_eq!(waiting[0].address, address(0));
        assert_eq!(waiting.last().map(|w| w.address), Some(address(9_999)), "the newest stay");
    }

    #[test]
    fn many_lines_together_stay_under_the_bound_of_the_group() {
        let list = WaitingList::default();
        let mut n = 0;
        for vlan in 1..40 {
            for _ in 0..WAITING_PER_LINE_MAX {
                n += 1;
                note(&list, n, vlan, 1);
            }
        }
        assert_eq!(list.len(GROUP), WAITING_MAX);
        note(&list, 1_000_000, 99, 2);
        assert_eq!(list.len(GROUP), WAITING_MAX);
        let waiting = list.list(GROUP, Tick::from_ms(2));
        assert!(waiting.iter().any(|w| w.attachment == from(99)), "a quiet line has its place");
    }
}
