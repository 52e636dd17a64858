//! Compares the frames on the wire with a node's drop counters, and their bytes with the sessions' counters.

use super::PATIENCE;
use super::site::SUBSCRIBERS;
use super::wire::{Tally, Wire};
use crate::lab::cluster::{eventually, pause, user_name};
use crate::lab::subscribers::index_of;
use anyhow::{Context as _, Result, ensure};
use api::ReadLevel;
use api::types::SubscriberQuery;
use dataplane::boottime_now;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

const DROPS: &str = "tandem_dataplane_dropped_total{";
/// Drop reasons for which the kernel does not show the frame, which therefore stays billed.
const PORT_LOSSES: [&str; 3] = ["tx_ring_full", "tx_queue_full", "redirect_failed"];
/// Delay between two readings, which cost an emulated node much CPU time.
const POLL: Duration = Duration::from_millis(500);
/// Time without any change after which the counters are final, and the least number of readings in it.
const FINAL_AFTER: (Duration, u32) = (Duration::from_secs(20), 10);

/// Frames of all cases.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Totals {
    pub(super) offered: u64,
    pub(super) dropped: u64,
    pub(super) uncounted: u64,
}

/// The counters of the wire and of a node, or their increase.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Reading {
    wire: Tally,
    /// Dropped frames by the labels of the metric.
    drops: BTreeMap<String, u64>,
    /// Billed bytes, indexed like [`Tally::bytes`].
    billed: [[u64; 2]; SUBSCRIBERS],
}

fn drops_in(metrics: &str) -> Result<BTreeMap<String, u64>> {
    let samples = metrics.lines().filter_map(|line| line.strip_prefix(DROPS)?.split_once("} "));
    let name = |labels: &str| labels.replace("reason=", "").replace('"', "");
    samples.map(|(labels, count)| Ok((name(labels), count.parse()?))).collect()
}

impl Reading {
    async fn take(node: &client::Client, wire: &Wire) -> Result<Self> {
        let mut billed = [[0; 2]; SUBSCRIBERS];
        let listed = node.subscribers(&SubscriberQuery::default(), ReadLevel::Local).await?.data;
        for session in listed.sessions {
            // An L2TP session does not have its subscriber's MAC address.
            let by_name = || (0..SUBSCRIBERS).find(|i| user_name(*i) == session.username);
            let bytes =
                index_of(session.mac_address).or_else(by_name).and_then(|i| billed.get_mut(i));
            *bytes.context("an unknown session")? = [session.bytes_in, session.bytes_out];
        }
        Ok(Self { drops: drops_in(&node.metrics().await?)?, wire: wire.tally()?, billed })
    }

    fn since(&self, earlier: &Self) -> Self {
        let mut increase = self.clone();
        increase.wire.offered -= earlier.wire.offered;
        increase.wire.delivered -= earlier.wire.delivered;
        for (now, then) in [
            (&mut increase.wire.bytes, &earlier.wire.bytes),
            (&mut increase.billed, &earlier.billed),
        ] {
            for (now, then) in now.as_flattened_mut().iter_mut().zip(then.as_flattened()) {
                *now = now.saturating_sub(*then);
            }
        }
        for (reason, count) in &mut increase.drops {
            *count = count.saturating_sub(earlier.drops.get(reason).copied().unwrap_or(0));
        }
        increase.drops.retain(|_, count| *count > 0);
        increase
    }

    pub(super) fn missing(&self) -> u64 {
        self.wire.offered.saturating_sub(self.wire.delivered)
    }

    fn dropped(&self) -> u64 {
        self.drops.values().sum()
    }

    fn uncounted(&self) -> u64 {
        self.missing().saturating_sub(self.dropped())
    }

    /// Whether the node counted more drops than frames are missing. It does when it drops a frame that is not the
    /// lab's traffic, such as its kernel's MLD report or an LCP echo in a flood.
    pub(super) fn has_other_drops(&self) -> bool {
        self.wire.delivered + self.dropped() > self.wire.offered
    }

    /// Whether all drops are those of a guest that the host has stalled: its quorum lease expires, and CAKE drops what
    /// has waited too long.
    pub(super) fn was_stalled(&self) -> bool {
        let is_by_stall = |reason: &String| ["fence_shut", "shaped"].contains(&reason.as_str());
        self.missing() > 0 && self.uncounted() == 0 && self.drops.keys().all(is_by_stall)
    }

    /// Checks that offered frames equal delivered frames plus counted drops.
    ///
    /// # Errors
    /// Returns the numbers.
    pub(super) fn check_frames(&self) -> Result<String> {
        ensure!(self.wire.offered > 0, "no frame was offered");
        ensure!(self.uncounted() == 0, "{} frames are not counted: {self}", self.uncounted());
        ensure!(!self.has_other_drops(), "more drops are counted than frames are missing: {self}");
        Ok(self.to_string())
    }

    /// Checks that each session's billed bytes equal its delivered bytes. Only frames that the outgoing port has lost
    /// may be billed in addition, each with up to `packet_bytes_max`.
    ///
    /// # Errors
    /// Returns those that differ.
    pub(super) fn check_bytes(&self, packet_bytes_max: usize) -> Result<String> {
        let lost: u64 = PORT_LOSSES.iter().filter_map(|reason| self.drops.get(*reason)).sum();
        let pairs = self.billed.as_flattened().iter().zip(self.wire.bytes.as_flattened());
        let excess: Option<u64> = pairs.map(|(billed, sent)| billed.checked_sub(*sent)).sum();
        let excess_max = lost * u64::try_from(packet_bytes_max)?;
        if let Some(excess) = excess.filter(|excess| (1..=excess_max).contains(excess)) {
            return Ok(format!("and {excess} bytes of {lost} frames that the outgoing port lost"));
        }
        let sessions = self.billed.iter().zip(&self.wire.bytes).enumerate();
        let wrong: Vec<String> = sessions
            .filter(|(_, (billed, delivered))| billed != delivered)
            .map(|(i, (billed, delivered))| {
                format!("subscriber {i}: billed {billed:?}, delivered {delivered:?}")
            })
            .collect();
        ensure!(wrong.is_empty(), "bytes up and down of {}", wrong.join("; "));
        Ok(format!("{} bytes", self.billed.as_flattened().iter().sum::<u64>()))
    }

    pub(super) fn add_to(&self, totals: &mut Totals) {
        totals.offered += self.wire.offered;
        totals.dropped += self.dropped();
        totals.uncounted += self.uncounted();
    }
}

impl fmt::Display for Reading {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} offered, {} delivered", self.wire.offered, self.wire.delivered)?;
        self.drops.iter().try_for_each(|(reason, count)| write!(f, ", {count} {reason}"))
    }
}

/// Divides a node's counters into consecutive periods.
pub(super) struct Ledger {
    node: client::Client,
    last: Reading,
}

impl Ledger {
    /// Begins the first period; no frame may be on its way.
    ///
    /// # Errors
    /// Fails if the node does not respond.
    pub(super) async fn open(node: client::Client, wire: &Wire) -> Result<Self> {
        let mut ledger = Self { node, last: Reading::default() };
        ledger.last = ledger.read(wire).await?;
        Ok(ledger)
    }

    /// Begins the first period after traffic that is not accounted for, once nothing changes any more.
    ///
    /// # Errors
    /// As [`Ledger::close`].
    pub(super) async fn open_when_idle(node: client::Client, wire: &Wire) -> Result<Self> {
        let mut ledger = Self { node, last: Reading::default() };
        ledger.last = ledger.settle(wire, |_| false).await?;
        Ok(ledger)
    }

    async fn read(&self, wire: &Wire) -> Result<Reading> {
        eventually("the node's counters", PATIENCE, || Reading::take(&self.node, wire)).await
    }

    /// Ends a period when all of its frames and bytes are accounted for, or nothing changes any more. Returns the
    /// increase of the counters.
    ///
    /// # Errors
    /// Fails if the node does not respond, or the counters keep changing.
    pub(super) async fn close(&mut self, wire: &Wire, packet_bytes_max: usize) -> Result<Reading> {
        let is_balanced = |period: &Reading| {
            period.uncounted() == 0 && period.check_bytes(packet_bytes_max).is_ok()
        };
        let reading = self.settle(wire, is_balanced).await?;
        let period = reading.since(&self.last);
        self.last = reading;
        Ok(period)
    }

    /// Reads the counters until their increase is complete while the wire is idle, or they are final.
    async fn settle(&self, wire: &Wire, is_complete: impl Fn(&Reading) -> bool) -> Result<Reading> {
        let started = boottime_now();
        let (mut previous, mut changed_at, mut readings) = (None, started, 0);
        loop {
            let before = wire.tally()?;
            pause(POLL).await;
            let reading = self.read(wire).await?;
            let (period, now) = (reading.since(&self.last), boottime_now());
            if previous.as_ref() != Some(&reading) {
                (changed_at, readings) = (now, 0);
            }
            readings += 1;
            let is_final = now.since(changed_at) >= FINAL_AFTER.0 && readings >= FINAL_AFTER.1;
            if is_final || (reading.wire == before && is_complete(&period)) {
                return Ok(reading);
            }
            ensure!(now.since(started) < PATIENCE, "the counters keep changing: {period}");
            previous = Some(reading);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(offered: u64, delivered: u64, policed: u64) -> Reading {
        let metrics = format!(
            "{DROPS}reason=\"policed\"}} {policed}\n{DROPS}reason=\"banned\"}} 7\nother 1\n"
        );
        let wire = Tally { offered, delivered, ..Tally::default() };
        Reading { wire, drops: drops_in(&metrics).unwrap(), ..Reading::default() }
    }

    #[test]
    fn a_period_balances_only_if_its_drops_equal_its_missing_frames() {
        let period = |policed| reading(110, 70, policed).since(&reading(10, 10, 5));
        assert_eq!(period(45).check_frames().unwrap(), "100 offered, 60 delivered, 40 policed");
        assert_eq!(period(42).uncounted(), 3);
        assert!(period(42).check_frames().is_err());
        assert!(period(46).has_other_drops() && period(46).check_frames().is_err());
    }

    #[test]
    fn a_billed_byte_that_was_not_delivered_is_reported() {
        let mut period = reading(1, 1, 0);
        period.billed[2][1] = 1;
        let error = period.check_bytes(100).unwrap_err().to_string();
        assert!(error.ends_with("subscriber 2: billed [0, 1], delivered [0, 0]"), "{error}");
        period.drops.insert("tx_ring_full".to_owned(), 1);
        assert!(period.check_bytes(100).is_ok());
        period.billed[2][1] = 101;
        assert!(period.check_bytes(100).is_err());
    }
}
