//! Bounded queue of NAT mapping and flow updates for one peer. On overflow the peer gets a full sync instead.

use dataplane::SyncEntry;
use model::Tick;
use std::collections::VecDeque;
use std::time::Duration;

/// Entries per message, at most 90 kB.
pub const BATCH_MAX: usize = 1000;
/// Queue capacity in entries.
const CAPACITY: usize = 64 * BATCH_MAX;

/// The next thing to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pending {
    /// The queue is empty.
    Nothing,
    /// A batch of updates.
    Batch(Vec<SyncEntry>),
    /// The queue overflowed, so all mappings must be sent.
    FullSync,
}

/// Pending updates for one peer.
#[derive(Debug, Default)]
pub struct Queue {
    waiting: VecDeque<SyncEntry>,
    /// Since when the queue has been non-empty.
    since: Option<Tick>,
    /// Updates were dropped.
    needs_full_sync: bool,
}

impl Queue {
    /// Appends updates.
    pub fn push(&mut self, mappings: &[SyncEntry], now: Tick) {
        if self.needs_full_sync {
            return;
        }
        if self.waiting.len() + mappings.len() > CAPACITY {
            self.schedule_full_sync();
            return;
        }
        self.since.get_or_insert(now);
        self.waiting.extend(mappings);
    }

    /// Discards the queue and schedules a full sync.
    pub fn schedule_full_sync(&mut self) {
        self.needs_full_sync = true;
        self.waiting.clear();
    }

    /// Removes and returns the next thing to send.
    pub fn take(&mut self) -> Pending {
        if std::mem::take(&mut self.needs_full_sync) {
            return Pending::FullSync;
        }
        let part: Vec<SyncEntry> =
            self.waiting.drain(..self.waiting.len().min(BATCH_MAX)).collect();
        if part.is_empty() {
            self.since = None;
            return Pending::Nothing;
        }
        Pending::Batch(part)
    }

    /// Requeues an undelivered item at the front.
    pub fn requeue(&mut self, pending: Pending) {
        match pending {
            Pending::Nothing => {}
            Pending::FullSync => self.schedule_full_sync(),
            Pending::Batch(_) if self.needs_full_sync => {}
            Pending::Batch(part) => {
                for entry in part.into_iter().rev() {
                    self.waiting.push_front(entry);
                }
            }
        }
    }

    /// Returns the queue length and how long the queue has been non-empty.
    #[must_use]
    pub fn backlog(&self, now: Tick) -> (usize, Duration) {
        (self.waiting.len(), self.since.map(|since| now.since(since)).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dataplane::Mapping;

    fn some(count: usize) -> Vec<SyncEntry> {
        let bytes = |n: usize| [u8::try_from(n % 251).unwrap(); Mapping::OCTETS];
        (0..count).map(|n| SyncEntry::Mapping(Mapping::from_octets(&bytes(n)))).collect()
    }

    #[test]
    fn updates_are_sent_and_requeued_in_order() {
        let (mut queue, now) = (Queue::default(), Tick::from_ns(7));
        assert_eq!(queue.take(), Pending::Nothing);
        queue.push(&some(BATCH_MAX + 5), now);
        assert_eq!(queue.backlog(Tick::from_ns(9)), (BATCH_MAX + 5, Duration::from_nanos(2)));
        let first = queue.take();
        assert_eq!(first, Pending::Batch(some(BATCH_MAX)));
        queue.requeue(first.clone());
        assert_eq!(queue.take(), first);
        assert_eq!(queue.take(), Pending::Batch(some(BATCH_MAX + 5)[BATCH_MAX..].to_vec()));
        assert_eq!((queue.take(), queue.backlog(now)), (Pending::Nothing, (0, Duration::ZERO)));
    }

    #[test]
    fn overflow_triggers_one_full_sync() {
        let (mut queue, now) = (Queue::default(), Tick::ZERO);
        for _ in 0..=CAPACITY / BATCH_MAX {
            queue.push(&some(BATCH_MAX), now);
        }
        let everything = queue.take();
        assert_eq!(everything, Pending::FullSync);
        queue.requeue(everything);
        queue.push(&some(1), now);
        assert_eq!(queue.take(), Pending::FullSync);
        queue.push(&some(1), now);
        assert_eq!((queue.take(), queue.take()), (Pending::Batch(some(1)), Pending::Nothing));
    }
}
