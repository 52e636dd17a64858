//! Cluster time operations: a new leader's initial query of its peers, clock offset reports, and operator corrections.

use super::{Inner, Store};
use crate::net::{Lane, within};
use crate::raft::wire::proto;
use futures::stream::{FuturesUnordered, StreamExt as _};
use model::{NodeId, UnixMs};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// A wall clock more than a day behind the last log entry is ignored.
const BEHIND_MAX_MS: u64 = 86_400_000;

impl Inner {
    /// Ensures that this node knows the cluster time.
    ///
    /// A node that has not heard from a leader since it started takes the time from any peer that knows it. If none
    /// does, all have just started, and the median wall clock is used so that one wrong clock cannot expire leases.
    pub(super) async fn ensure_time_known(&self) {
        let Err(walls) = self.learn_time().await else { return };
        let clock = &self.published.clock;
        let last = self.published.state.load().time();
        let at = median(walls, last);
        // A new cluster has no deadlines that could expire early.
        clock.record_guess(if last.0 == 0 { 0 } else { at.0 - last.0 });
        clock.learn(at, Instant::now());
    }

    /// Takes the time from a peer, unless this node knows it. If no node knows it, returns the wall clocks.
    async fn learn_time(&self) -> Result<(), Vec<UnixMs>> {
        if self.published.time_ms(&self.clock) > 0 {
            return Ok(());
        }
        let mut responses: FuturesUnordered<_> =
            self.others().into_iter().map(|node| self.time_of(node)).collect();
        let mut walls = vec![(self.clock)()];
        while let Some(response) = responses.next().await {
            let Some(reply) = response else { continue };
            // A peer sends 0 if it does not know the cluster time.
            if reply.time_ms > 0 {
                self.published.clock.learn(UnixMs(reply.time_ms), Instant::now());
                return Ok(());
            }
            walls.push(UnixMs(reply.wall_ms));
        }
        Err(walls)
    }

    async fn time_of(&self, node: NodeId) -> Option<proto::TimeReply> {
        let mut client = self.client(node, Lane::Forward).ok()?;
        within(self.round_timeout(), client.time(proto::TimeRequest {})).await.ok()
    }

    pub(crate) fn serve_time(&self) -> proto::TimeReply {
        let time_ms = self.published.time_ms(&self.clock);
        proto::TimeReply { time_ms, wall_ms: (self.clock)().0 }
    }
}

impl Store {
    /// Like [`Store::now`], but a node that has not heard from a leader since its start asks its peers before it relies
    /// on its wall clock.
    pub async fn confirmed_now(&self) -> UnixMs {
        let _ = self.inner.learn_time().await;
        self.now()
    }

    /// Returns each responding member's wall clock offset from the cluster time, in milliseconds. Positive means ahead.
    pub async fn clocks(&self) -> BTreeMap<NodeId, i64> {
        let inner = &self.inner;
        let mut responses: FuturesUnordered<_> = inner
            .others()
            .into_iter()
            .map(|node| async move { (node, inner.time_of(node).await) })
            .collect();
        let mut clocks = BTreeMap::from([(inner.node, self.clock_offset_ms((inner.clock)()))]);
        while let Some((node, response)) = responses.next().await {
            if let Some(reply) = response {
                clocks.insert(node, self.clock_offset_ms(UnixMs(reply.wall_ms)));
            }
        }
        clocks
    }

    /// Returns how far a wall clock is ahead of the cluster time, in milliseconds.
    fn clock_offset_ms(&self, wall: UnixMs) -> i64 {
        let offset = i128::from(wall.0) - i128::from(self.now().0);
        i64::try_from(offset).unwrap_or(if offset < 0 { i64::MIN } else { i64::MAX })
    }

    /// Starts or ends a backward correction. While this node leads, cluster time runs at half speed until its wall
    /// clock catches up.
    pub fn hold_time(&self, held: bool) {
        self.inner.published.clock.hold(held, (self.inner.clock)(), Instant::now());
    }

    /// Steps the cluster time forward on the leader. Leases and tokens expire correspondingly earlier.
    pub fn step_time(&self, by: Duration) {
        self.inner.published.clock.step(by, (self.inner.clock)(), Instant::now());
    }

    /// Returns how far the wall clocks advanced the cluster time after a full restart. If they are right, this is how
    /// long all members were down. Zero after [`Store::clear_guessed_time`].
    #[must_use]
    pub fn guessed_time(&self) -> Duration {
        self.inner.published.clock.guessed()
    }

    /// Resets [`Store::guessed_time`] to zero.
    pub fn clear_guessed_time(&self) {
        self.inner.published.clock.record_guess(0);
    }
}

/// Returns the median wall clock, but not earlier than `last`, the time of the last entry. A tie takes the earlier
/// clock, since time cannot be stepped back. Clocks far behind the log, as after a dead RTC battery, are ignored.
fn median(mut walls: Vec<UnixMs>, last: UnixMs) -> UnixMs {
    walls.retain(|wall| wall.0 + BEHIND_MAX_MS >= last.0);
    walls.sort_unstable();
    walls.get(walls.len().saturating_sub(1) / 2).copied().unwrap_or(last).max(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_wrong_clock_does_not_decide() {
        const LAST: u64 = 1_700_000_000_000;
        // Wall clocks in seconds after the last entry, and the expected result.
        let rows: &[(&[i64], i64)] = &[
            (&[7], 7),
            (&[9, 5], 5),
            (&[5, 90_000, 6], 6),
            (&[-60, 6, 5], 5),
            (&[-60, -61, 90_000], 0),
            (&[-900_000_000, 28_800], 28_800),
            (&[-900_000_000], 0),
        ];
        for (walls, want) in rows {
            let at = |s: i64| UnixMs(LAST.checked_add_signed(s * 1000).unwrap());
            assert_eq!(median(walls.iter().copied().map(at).collect(), UnixMs(LAST)), at(*want));
        }
    }
}
