//! Reliable delivery of control messages (RFC 2661 §5.8), in step with their commits.
//!
//! We are the network server (LNS), and the peer is the access concentrator (LAC). A *commit* stores the tunnel's state
//! in the cluster's Raft log, which needs a quorum of nodes. At a *failover*, another node continues the tunnel from
//! the last commit, without the LAC's help. So a message is committed before it is sent, and is normally acknowledged
//! only when its effects are committed. The *former node* is the one that had the tunnel before the failover.
//!
//! Messages are numbered from 0 in each direction. A message's *number* never wraps; Ns and Nr are its low 16 bits.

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
/// Two copies this far apart count as three, since the LAC has backed off and may give up before a third.
const BACKED_OFF: Duration = Duration::from_secs(3);
/// A message that arrives this soon after a failover may be one that the former node has acknowledged.
const DELAY_MAX: Duration = Duration::from_secs(5);

/// Returns a message's sequence number: the low 16 bits of its number, which itself never wraps.
fn on_wire(number: u64) -> u16 {
    let [.., high, low] = number.to_be_bytes();
    u16::from_be_bytes([high, low])
}

/// Returns the first number from `base` on that has this sequence number; `None` if that is before `base`.
fn number_of(sequence: u16, base: u64) -> Option<u64> {
    let ahead = sequence.wrapping_sub(on_wire(base));
    (ahead < 0x8000).then(|| base + u64::from(ahead))
}

/// Returns the first number from `base` on that has this sequence number, however far ahead that is.
fn next_number_of(sequence: u16, base: u64) -> u64 {
    base + u64::from(sequence.wrapping_sub(on_wire(base)))
}

/// A message from the LAC that has not been handled yet.
pub(crate) struct Incoming {
    pub(crate) session: u16,
    pub(crate) body: Vec<u8>,
    /// How often it has arrived. After a failover, `next_message` skips a gap before a message that keeps arriving.
    copies: u8,
    first_at: Tick,
}

/// How far the channel has come, in numbers of messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The LAC's messages that have been handled or skipped.
    pub(crate) received: u64,
    /// Our messages that the LAC has acknowledged.
    pub(crate) acknowledged: u64,
    /// Our messages that have been queued, whether or not they have been sent.
    queued: u64,
}

/// Both directions of a tunnel's control connection.
#[derive(Default)]
pub(crate) struct Channel {
    pub(crate) progress: Progress,
    /// The progress as of the last completed commit, from which another node would continue.
    committed: Progress,
    /// The commit under way, and when it becomes overdue. That time is `None` once the commit is overdue.
    committing: Option<(Progress, Option<Tick>)>,
    outgoing: BTreeMap<u64, Outgoing>,
    /// The number of the next message to transmit.
    transmitted: u64,
    retries: usize,
    retry_at: Option<Tick>,
    incoming: BTreeMap<u64, Incoming>,
    /// The number of the LAC's messages that we have acknowledged.
    confirmed: u64,
    is_ack_due: bool,
    /// The time of the failover, while the former node may have confirmed more messages than it has committed.
    resumed_at: Option<Tick>,
    /// The LAC may have acknowledged this many messages to the former node. Some LACs ignore duplicates, so those must
    /// not fill the window.
    maybe_acknowledged: u64,
    /// The last Nr that was too high, and how often it has arrived in a row. Kept from a failover until the first
    /// packet with a valid Nr.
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

    /// Whether only the SCCRQ has arrived. Its source may be forged, so each copy gets one reply, which is not
    /// retransmitted.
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
        if let Some(number) = number_of(control.nr, acknowledged)
            && number > acknowledged
        {
            // Only committed messages are sent, so the LAC cannot have received any others.
            if number > self.committed.queued {
                return Err(DropReason::WrongAck);
            }
            self.outgoing = self.outgoing.split_off(&number);
            self.progress.acknowledged = number;
            // The acknowledgement may cover messages that were due for retransmission, or that the former node sent.
            self.transmitted = self.transmitted.max(number);
            self.retries = 0;
            self.retry_at = None;
        }
        // This Nr fits our state, so the state is not from an older backup, and `adopt_if_outdated` must not replace
        // it.
        self.too_high = None;

        // A packet without a body is only an acknowledgement.
        if control.body.is_empty() {
            return Ok(());
        }
        let Some(number) = number_of(control.ns, received) else {
            // The LAC repeats an old message, so it has missed our acknowledgement or, for an SCCRQ, our reply.
            self.is_ack_due = true;
            // No timer retransmits the reply to an SCCRQ, so send it again now.
            if self.is_unconfirmed() {
                self.transmitted = 0;
            }
            return Err(DropReason::Duplicate);
        };

        // After a failover the LAC may be ahead by any number of messages that only the former node has seen.
        let is_too_far = number >= received + u64::from(WINDOW) && self.resumed_at.is_none();
        // A message that arrives early waits in memory, so its size is bounded. The LAC will retransmit it.
        let is_too_long_to_keep = number > received && control.body.len() > EARLY_OCTETS_MAX;
        if is_too_far || is_too_long_to_keep {
            return Err(DropReason::OutOfWindow);
        }

        let message = self.incoming.entry(number).or_insert_with(|| Incoming {
            session: control.session,
            body: control.body.to_vec(),
            copies: 0,
            first_at: now,
        });
        // A late copy counts twice, since a LAC that has backed off may give up before it sends another.
        let weight = if now.since(message.first_at) >= BACKED_OFF { 2 } else { 1 };
        message.copies = message.copies.saturating_add(weight);
        // After a failover the window does not bound the waiting messages, so drop the one that is needed last.
        if self.incoming.len() > WINDOW.into() {
            self.incoming.pop_last();
        }
        Ok(())
    }

    /// Counts a packet that acknowledges messages that were never sent. If the LAC repeats the same Nr after a
    /// failover, the stored state is from an older backup. The channel then adopts the packet's sequence numbers, and
    /// returns true.
    pub(crate) fn adopt_if_outdated(&mut self, control: &Control<'_>) -> bool {
        // The numbers are not replaced under a commit that is storing them.
        if self.committing.is_some() {
            return false;
        }
        let Some((nr, copies)) = &mut self.too_high else { return false };
        if *nr == control.nr {
            *copies += 1;
        } else {
            *nr = control.nr;
            *copies = 1;
        }
        if *copies < COPIES_TO_SKIP {
            return false;
        }

        let queued = next_number_of(control.nr, self.progress.queued);
        let progress = Progress {
            received: next_number_of(control.ns, self.progress.received),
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
        // A gap normally means a lost message, which the LAC will retransmit. After a failover the former node may have
        // acknowledged the missing messages instead. The LAC shows that by repeating only a later message.
        let may_skip = self.resumed_at.is_some() && first.get().copies >= COPIES_TO_SKIP;
        if skipped > 0 && !may_skip {
            return None;
        }
        // We are in step with the LAC once the gap is skipped, or a message is too late to be a delayed packet that the
        // former node has acknowledged.
        if let Some(resumed_at) = self.resumed_at
            && (skipped > 0 || now.since(resumed_at) > DELAY_MAX)
        {
            self.resumed_at = None;
        }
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
        if let Some((progress, _)) = self.committing.take() {
            self.committed = progress;
        }
    }

    /// Handles due timers. Returns false if the LAC has stopped answering.
    pub(crate) fn on_time(&mut self, now: Tick) -> bool {
        if let Some((_, overdue_at)) = &mut self.committing {
            overdue_at.take_if(|at| *at <= now);
        }
        if self.retry_at.take_if(|at| *at <= now).is_some() {
            self.transmitted = self.progress.acknowledged;
            // The only message that the LAC would answer may be waiting for its commit, so a retry does not count while
            // commits are stalled.
            if !self.is_stalled() {
                self.retries += 1;
            }
        }
        self.retries < RETRY_S.len()
    }

    /// Returns the datagrams that are due.
    pub(crate) fn transmit(&mut self, head: &Head, now: Tick) -> Vec<Vec<u8>> {
        // A message is acknowledged when its effects are committed. If commits are stalled it is acknowledged anyway,
        // or the LAC would close the tunnel. That excludes a tunnel whose second message, the SCCCN, is not stored: it
        // has no sessions to keep, and the next node needs the LAC to repeat the SCCCN.
        let is_scccn_stored = self.committed.received >= 2;
        let to_confirm = if self.is_stalled() && is_scccn_stored {
            self.progress.received
        } else {
            self.committed.received
        };
        // An acknowledgement is due if the LAC has repeated a message, or if our Nr advances.
        let is_ack_due = std::mem::take(&mut self.is_ack_due) || to_confirm > self.confirmed;
        self.confirmed = self.confirmed.max(to_confirm);

        // Only committed messages are sent, so that the next node knows Ns. Messages that the LAC may have acknowledged
        // to the former node must not fill the window, since some LACs do not acknowledge duplicates.
        let window_end = self.progress.acknowledged + u64::from(head.peer_window);
        let end = window_end.max(self.maybe_acknowledged + 1).min(self.committed.queued);
        let due = self.outgoing.range(self.transmitted..end);
        let mut datagrams = Vec::from_iter(
            due.map(|(n, message)| self.datagram(head, *n, message.session, &message.body)),
        );
        self.transmitted = end;
        // Every message carries Nr, so an empty one (ZLB) is needed only if nothing else is sent.
        if is_ack_due && datagrams.is_empty() {
            datagrams.push(self.datagram(head, end, 0, &[]));
        }

        // The reply to an SCCRQ is not retransmitted, since the source of the request may be forged.
        let awaits_ack = end > self.progress.acknowledged;
        if awaits_ack && self.retry_at.is_none() && !self.is_unconfirmed() {
            self.retry_at = RETRY_S.get(self.retries).map(|s| now + Duration::from_secs(*s));
        }
        datagrams
    }

    /// Encodes the message with this number, and with our current acknowledgement.
    fn datagram(&self, head: &Head, number: u64, session: u16, body: &[u8]) -> Vec<u8> {
        let ns = on_wire(number);
        let nr = on_wire(self.confirmed);
        Packet::Control(Control { tunnel: head.peer_id, session, ns, nr, body }).emit()
    }

    pub(crate) fn deadline(&self) -> Option<Tick> {
        let overdue_at = self.committing.and_then(|(_, overdue_at)| overdue_at);
        [self.retry_at, overdue_at].into_iter().flatten().min()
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
