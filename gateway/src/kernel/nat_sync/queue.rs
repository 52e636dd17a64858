//! What one other node still has to hear of, in order. It has a bound: who is far behind gets everything instead.

use dataplane::Mapping;
use model::Tick;
use std::collections::VecDeque;
use std::time::Duration;

/// Mappings in one message: some 40 kB.
pub const PART: usize = 1000;
/// Mappings that may wait.
const MOST: usize = 64 * PART;

/// What to send next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Load {
    /// There are no news.
    Nothing,
    /// News.
    Part(Vec<Mapping>),
    /// More than could be kept: all that there is.
    Everything,
}

/// The news for one node.
#[derive(Debug, Default)]
pub struct Queue {
    waiting: VecDeque<Mapping>,
    /// Since when something waits.
    since: Option<Tick>,
    /// Some were not kept.
    lost: bool,
}

impl Queue {
    /// Adds news.
    pub fn push(&mut self, mappings: &[Mapping], now: Tick) {
        if self.lost {
            return;
        }
        if self.waiting.len() + mappings.len() > MOST {
            self.lost();
            return;
        }
        self.since.get_or_insert(now);
        self.waiting.extend(mappings);
    }

    /// Notes that the node needs a whole copy.
    pub fn lost(&mut self) {
        self.lost = true;
        self.waiting.clear();
    }

    /// Takes what is sent next. What comes after it is news again.
    pub fn take(&mut self) -> Load {
        if std::mem::take(&mut self.lost) {
            return Load::Everything;
        }
        let part: Vec<Mapping> = self.waiting.drain(..self.waiting.len().min(PART)).collect();
        if part.is_empty() {
            self.since = None;
            return Load::Nothing;
        }
        Load::Part(part)
    }

    /// Takes back what did not arrive.
    pub fn put_back(&mut self, load: Load) {
        match load {
            Load::Nothing => {}
            Load::Everything => self.lost(),
            Load::Part(_) if self.lost => {}
            Load::Part(part) => part.into_iter().rev().for_each(|m| self.waiting.push_front(m)),
        }
    }

    /// Returns how many wait, and for how long the first has.
    #[must_use]
    pub fn behind(&self, now: Tick) -> (usize, Duration) {
        (self.waiting.len(), self.since.map(|since| now.since(since)).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn some(count: usize) -> Vec<Mapping> {
        let octets = |n: usize| [u8::try_from(n % 251).unwrap(); Mapping::OCTETS];
        (0..count).map(|n| Mapping::from_octets(&octets(n))).collect()
    }

    #[test]
    fn news_go_out_in_order_and_come_back_to_their_place() {
        let (mut queue, now) = (Queue::default(), Tick::from_ns(7));
        assert_eq!(queue.take(), Load::Nothing);
        queue.push(&some(PART + 5), now);
        assert_eq!(queue.behind(Tick::from_ns(9)), (PART + 5, Duration::from_nanos(2)));
        let first = queue.take();
        assert_eq!(first, Load::Part(some(PART)));
        queue.put_back(first.clone());
        assert_eq!(queue.take(), first);
        assert_eq!(queue.take(), Load::Part(some(PART + 5)[PART..].to_vec()));
        assert_eq!((queue.take(), queue.behind(now)), (Load::Nothing, (0, Duration::ZERO)));
    }

    #[test]
    fn a_node_that_is_far_behind_gets_everything_once() {
        let (mut queue, now) = (Queue::default(), Tick::ZERO);
        for _ in 0..=MOST / PART {
            queue.push(&some(PART), now);
        }
        let everything = queue.take();
        assert_eq!(everything, Load::Everything);
        queue.put_back(everything);
        queue.push(&some(1), now);
        assert_eq!(queue.take(), Load::Everything);
        queue.push(&some(1), now);
        assert_eq!((queue.take(), queue.take()), (Load::Part(some(1)), Load::Nothing));
    }
}
