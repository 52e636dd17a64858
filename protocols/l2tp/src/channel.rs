//! Reliable delivery of control messages (RFC 2661 §5.8), in step with their commits.

use crate::wire::{Control, Packet};
use crate::{DropReason, Head, Outgoing};
use model::Tick;
use std::collections::BTreeMap;
use std::time::Duration;

/// Our Receive Window Size. An acknowledgement waits for a commit, so this bounds a tunnel's rate of calls.
pub(crate) const WINDOW: u16 = 256;
/// A longer message that arrives early is not kept.
const EARLY_OCTETS_MAX: usize = 1500;
/// The time after each transmission, in seconds. After the last, the LAC counts as dead. The sum exceeds a Hello interval,
/// since a LAC that ignores duplicates repeats a lost acknowledgement only in its next message.
const RETRY_S: [u64; 11] = [1, 2, 4, 8, 8, 8, 8, 8, 8, 8, 8];
/// If a commit takes longer, messages are acknowledged without it, or the LAC would close the tunnel.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(4);
/// After a failover, this many copies of a message show that the LAC has no earlier one to retransmit.
const COPIES_TO_SKIP: u8 = 3;
/// So do two copies this far apart. The LAC has backed off then, and may give up before a third.
const BACKED_OFF: Duration = Duration::from_secs(3);
/// A message that arrives this soon after a failover may be one that the former node has acknowledged.
const DELAY_MAX: Duration = Duration::from_secs(5);

fn on_wire(number: u64) -> u16 {
    let [.., high, low] = number.to_be_bytes();
    u16::from_be_bytes([high, low])
}

/// Returns the first number from `base` on that has this sequence number; `None` if that is before `base`.
fn number_of(sequence: u16, base: u64) -> Option<u64> {
    let ahead = sequence.wrapping_sub(on_wire(base));
    (ahead < 0x8000).then(|| base + u64::from(ahead))
}

/// A message from the LAC that has not been handled yet.
pub(crate) struct Incoming {
    pub(crate) session: u16,
    pub(crate) body: Vec<u8>,
    copies: u8,
    first_at: Tick,
}

/// How far the channel has come, in numbers of messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) received: u64,
    pub(crate) acknowledged: u64,
    queued: u64,
}

/// Both directions of a tunnel's control connection.
#[derive(Default)]
pub(crate) struct Channel {
    pub(crate) progress: Progress,
    committed: Progress,
    /// The commit under way, and when it becomes overdue; `None` once it is.
    committing: Option<(Progress, Option<Tick>)>,
    outgoing: BTreeMap<u64, Outgoing>,
    /// The number of the next message to transmit.
    transmitted: u64,
    retries: usize,
    retry_at: Option<Tick>,
    incoming: BTreeMap<u64, Incoming>,
    /// The number of messages that the LAC has been told of.
    confirmed: u64,
    is_ack_due: bool,
    /// The time of the failover, while the former node may have confirmed more messages than it has committed.
    resumed_at: Option<Tick>,
    /// The LAC may have acknowledged this many messages to the former node. Some LACs ignore duplicates, so those must
    /// not fill the window.
    maybe_acknowledged: u64,
    /// After a failover, and until a packet fits: the last Nr that was too high, and how often it has come.
    too_high: Option<(u16, u8)>,
}

impl Channel {
    /// Continues the channel of another node.
    pub(crate) fn resume(
        received: u64,
        acknowledged: u64,
        outgoing: BTreeMap<u64, Outgoing>,
        now: Tick,
    ) -> Self {
        let queued = outgoing.last_key_value().map_or(acknowledged, |(last, _)| last + 1);
        let progress = Progress { received, acknowledged, queued };
        Self {
            progress,
            committed: progress,
            outgoing,
            transmitted: acknowledged,
            resumed_at: Some(now),
            maybe_acknowledged: queued,
            too_high: Some((0, 0)),
            ..Self::default()
        }
    }

    /// Returns the number of messages that the LAC has not acknowledged.
    pub(crate) fn backlog(&self) -> usize {
        self.outgoing.len()
    }

    /// Whether only the SCCRQ has arrived. Its source may be forged, so each copy gets one reply, and no timer repeats that.
    fn is_unconfirmed(&self) -> bool {
        self.progress.acknowledged == 0 && self.progress.received <= 1
    }

    pub(crate) fn oldest_unacknowledged(&self) -> Option<&[u8]> {
        self.outgoing.values().next().map(|message| &message.body[..])
    }

    pub(crate) fn queue(&mut self, session: u16, body: Vec<u8>) {
        self.outgoing.insert(self.progress.queued, Outgoing { session, body });
        self.progress.queued += 1;
    }

    /// Takes a packet's acknowledgement, and keeps its message for [`Self::next_message`].
    pub(crate) fn receive(&mut self, control: &Control<'_>, now: Tick) -> Result<(), DropReason> {
        let Progress { received, acknowledged, .. } = self.progress;
        if let Some(number) = number_of(control.nr, acknowledged).filter(|n| *n > acknowledged) {
            if number > self.committed.queued {
                return Err(DropReason::WrongAck);
            }
            self.outgoing = self.outgoing.split_off(&number);
            (self.progress.acknowledged, self.transmitted) = (number, self.transmitted.max(number));
            (self.retries, self.retry_at) = (0, None);
        }
        self.too_high = None;
        if control.body.is_empty() {
            return Ok(());
        }
        let Some(number) = number_of(control.ns, received) else {
            self.is_ack_due = true;
            if self.is_unconfirmed() {
                self.transmitted = 0;
            }
            return Err(DropReason::Duplicate);
        };
        let is_too_far = number >= received + u64::from(WINDOW) && self.resumed_at.is_none();
        if is_too_far || (number > received && control.body.len() > EARLY_OCTETS_MAX) {
            return Err(DropReason::OutOfWindow);
        }
        let new = || Incoming {
            session: control.session,
            body: control.body.to_vec(),
            copies: 0,
            first_at: now,
        };
        let message = self.incoming.entry(number).or_insert_with(new);
        message.copies =
            message.copies.saturating_add(1 + u8::from(now.since(message.first_at) >= BACKED_OFF));
        if self.incoming.len() > WINDOW.into() {
            self.incoming.pop_last();
        }
        Ok(())
    }

    /// Notes a packet that acknowledges too much. If the LAC insists, the stored state is from a backup: takes the
    /// packet's numbers, and returns true.
    pub(crate) fn adopt_if_outdated(&mut self, control: &Control<'_>) -> bool {
        let Some((nr, copies)) = self.too_high.as_mut().filter(|_| self.committing.is_none())
        else {
            return false;
        };
        (*nr, *copies) = (control.nr, if *nr == control.nr { *copies + 1 } else { 1 });
        if *copies < COPIES_TO_SKIP {
            return false;
        }
        let next = |sequence: u16, base| base + u64::from(sequence.wrapping_sub(on_wire(base)));
        let queued = next(control.nr, self.progress.queued);
        let progress = Progress {
            received: next(control.ns, self.progress.received),
            acknowledged: queued,
            queued,
        };
        *self = Self { progress, committed: progress, transmitted: queued, ..Self::default() };
        true
    }

    /// Returns the LAC's next message, and the number of earlier ones that only the former node has seen.
    pub(crate) fn next_message(&mut self, now: Tick) -> Option<(Incoming, u64)> {
        let first = self.incoming.first_entry()?;
        let skipped = first.key() - self.progress.received;
        if skipped > 0 && (self.resumed_at.is_none() || first.get().copies < COPIES_TO_SKIP) {
            return None;
        }
        self.resumed_at.take_if(|at| skipped > 0 || now.since(*at) > DELAY_MAX);
        self.progress.received += skipped + 1;
        Some((first.remove(), skipped))
    }

    pub(crate) fn is_committing(&self) -> bool {
        self.committing.is_some()
    }

    /// Whether the commit under way has taken too long, as without a quorum.
    pub(crate) fn is_stalled(&self) -> bool {
        matches!(self.committing, Some((_, None)))
    }

    pub(crate) fn has_changed(&self) -> bool {
        self.progress != self.committed
    }

    /// Returns the messages that the next commit must add.
    pub(crate) fn begin_commit(&mut self, now: Tick) -> BTreeMap<u64, Outgoing> {
        self.committing = Some((self.progress, Some(now + COMMIT_WAIT_MAX)));
        self.outgoing
            .range(self.committed.queued..)
            .map(|(n, message)| (*n, message.clone()))
            .collect()
    }

    pub(crate) fn end_commit(&mut self) {
        self.committed = self.committing.take().map_or(self.committed, |(progress, _)| progress);
    }

    /// Handles due timers. Returns false if the LAC has stopped answering.
    pub(crate) fn on_time(&mut self, now: Tick) -> bool {
        if let Some((_, overdue_at)) = &mut self.committing {
            overdue_at.take_if(|at| *at <= now);
        }
        if self.retry_at.take_if(|at| *at <= now).is_some() {
            self.transmitted = self.progress.acknowledged;
            // The only message that the LAC would answer may be waiting for its commit.
            self.retries += usize::from(!self.is_stalled());
        }
        self.retries < RETRY_S.len()
    }

    /// Returns the datagrams that are due.
    pub(crate) fn transmit(&mut self, head: &Head, now: Tick) -> Vec<Vec<u8>> {
        // Before its SCCCN is stored, a tunnel has no sessions to keep, and the next node needs the LAC to repeat.
        let safe = if self.is_stalled() && self.committed.received >= 2 {
            self.progress
        } else {
            self.committed
        }
        .received;
        let is_ack_due = std::mem::take(&mut self.is_ack_due) || safe > self.confirmed;
        self.confirmed = self.confirmed.max(safe);
        let (tunnel, nr) = (head.peer_id, on_wire(self.confirmed));
        let emit = |number, session, body| {
            Packet::Control(Control { tunnel, session, ns: on_wire(number), nr, body }).emit()
        };
        let window_end = self.progress.acknowledged + u64::from(head.peer_window);
        let end = window_end.max(self.maybe_acknowledged + 1).min(self.committed.queued);
        let due = self.outgoing.range(self.transmitted..end);
        let mut datagrams =
            Vec::from_iter(due.map(|(n, message)| emit(*n, message.session, &message.body)));
        self.transmitted = end;
        if is_ack_due && datagrams.is_empty() {
            datagrams.push(emit(end, 0, &[]));
        }
        if end > self.progress.acknowledged && self.retry_at.is_none() && !self.is_unconfirmed() {
            self.retry_at = RETRY_S.get(self.retries).map(|s| now + Duration::from_secs(*s));
        }
        datagrams
    }

    pub(crate) fn deadline(&self) -> Option<Tick> {
        self.retry_at
            .into_iter()
            .chain(self.committing.and_then(|(_, overdue_at)| overdue_at))
            .min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_after_a_failover_is_skipped_before_the_lac_gives_up() {
        // The copies that one node sees, of a LAC that sends at 0, 1, 3, 7, 15 and 23 s.
        for copies_s in [&[0, 1, 3][..], &[1, 3, 7], &[3, 7], &[15, 23]] {
            let mut channel = Channel::resume(5, 0, BTreeMap::new(), Tick::ZERO);
            let skipped_at = copies_s.iter().find(|&&at_s| {
                let now = Tick::from_ms(at_s * 1000);
                channel
                    .receive(&Control { tunnel: 1, session: 0, ns: 8, nr: 0, body: &[0] }, now)
                    .unwrap();
                channel.next_message(now).is_some_and(|(_, skipped)| skipped == 3)
            });
            assert_eq!(skipped_at, copies_s.last());
        }
    }
}
