//! Shaping checks: offers sessions more than their rate in both directions.

use super::checks::{Checks, until};
use super::{PPPOE, Site};
use crate::lab::cluster::pause;
use crate::lab::outcome::Spoiled;
use crate::lab::stalls::Stalls;
use crate::lab::subscribers::Load;
use anyhow::{Result, ensure};
use dataplane::boottime_now;
use model::{Rate, SessionId, Tick};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A QinQ PPPoE subscriber whose rate comes from its user.
pub(super) const BY_USER: usize = 2;
/// A single-tagged DHCP subscriber whose rate is set with `bngctl`.
const BY_HAND: usize = PPPOE + 1;
const SHAPED: [usize; 2] = [BY_USER, BY_HAND];

/// Offered load as a multiple of the rate.
const OVERLOAD: u64 = 2;
/// Time to drain the shaper's burst; a policer passes 100 ms of traffic at once.
const SETTLE: Duration = Duration::from_millis(700);
/// Measurement window.
const WINDOW: Duration = Duration::from_millis(2500);
/// Timeout for the first load packet.
const FIRST: Duration = Duration::from_secs(5);
/// Measurement attempts, and the host stall time that invalidates one.
const TRIES: usize = 5;
const STALL_MAX: Duration = Duration::from_millis(150);
/// Allowed deviation from the rate, in percent. HTB counts Ethernet frames, which are about 3 % larger than the
/// packets.
const TOLERANCE_PERCENT: u64 = 15;

/// The rates of both shaped sessions at one time.
pub(super) struct Rates {
    name: &'static str,
    /// Rates of [`BY_USER`] and [`BY_HAND`].
    pub(super) rates: [Rate; 2],
}

const fn mbit(down: u64, up: u64) -> Rate {
    Rate { down_bps: down * 1_000_000, up_bps: up * 1_000_000 }
}

/// Rates before the failover.
pub(super) const BEFORE: Rates = Rates { name: "first", rates: [mbit(4, 2), mbit(4, 2)] };
/// Rates set after the failover.
pub(super) const AFTER: Rates = Rates { name: "new", rates: [mbit(6, 3), mbit(3, 1)] };

/// Bytes received upstream and downstream, at one time.
#[derive(Clone, Copy)]
struct Sample {
    at: Tick,
    bytes: [(u64, u64); 2],
}

/// The rate of `bytes` in `time`, in bits per second.
fn bps(bytes: u64, time: Duration) -> u64 {
    let us = u64::try_from(time.as_micros()).unwrap_or(u64::MAX).max(1);
    bytes.saturating_mul(8_000_000) / us
}

/// Fails if the measured rate is outside the tolerance.
fn near(direction: &str, measured_bps: u64, expected_bps: u64) -> Result<String> {
    let off_percent = measured_bps.abs_diff(expected_bps) * 100 / expected_bps.max(1);
    let [measured, expected] = [measured_bps, expected_bps].map(|b| {
        let kbps = u32::try_from(b / 1000).unwrap_or(u32::MAX);
        format!("{:.2}", f64::from(kbps) / 1e3)
    });
    ensure!(
        off_percent <= TOLERANCE_PERCENT,
        "{direction} {measured} Mbit/s instead of {expected}"
    );
    Ok(format!("{direction} {measured} of {expected} Mbit/s"))
}

impl Site {
    /// Sets rates with `bngctl session rate`: initially on the session without one, later on both.
    pub(super) async fn limit_by_hand(&self, checks: &mut Checks, rates: &Rates) {
        for (i, rate) in SHAPED.into_iter().zip(rates.rates) {
            if i == BY_USER && rate == BEFORE.rates[0] {
                continue;
            }
            let found = self.limit(i, rate).await;
            let name =
                format!("bngctl session rate sets the {} rate of subscriber {i}", rates.name);
            checks.note("shaping", &name, found);
        }
    }

    async fn limit(&self, i: usize, rate: Rate) -> Result<String> {
        let SessionId(id) = self.detail_of(i).await?.id;
        let (down, up) = (rate.down_bps.to_string(), rate.up_bps.to_string());
        let id = id.to_string();
        let output = self.bngctl.run(&["session", "rate", &id, "--down", &down, "--up", &up])?;
        Ok(output.trim().to_owned())
    }

    /// Checks that the active node's shaper holds both sessions to their rates.
    pub(super) async fn check_rates(&self, checks: &mut Checks, rates: &Rates) {
        let mut measured = self.measure_undisturbed(rates).await;
        for _ in 1..TRIES {
            if !measured.as_ref().is_err_and(anyhow::Error::is::<Spoiled>) {
                break;
            }
            measured = self.measure_undisturbed(rates).await;
        }
        let (shaper, measured) = match measured {
            Ok(found) => found,
            Err(error) => {
                return checks.note("shaping", "sessions under load", Err(error));
            }
        };
        for ((i, rate), (up, down)) in SHAPED.into_iter().zip(rates.rates).zip(measured) {
            let found = near("down", down, rate.down_bps)
                .and_then(|d| Ok(format!("{d}, {}", near("up", up, rate.up_bps)?)));
            let service = if i < PPPOE { "PPPoE" } else { "DHCP" };
            let name = format!("{shaper}: {service} subscriber {i} gets its {} rate", rates.name);
            checks.note("shaping", &name, found);
        }
    }

    /// Measures the rates; fails if the host stalled, because a shaper does not catch up afterwards.
    async fn measure_undisturbed(&self, rates: &Rates) -> Result<(&'static str, Vec<(u64, u64)>)> {
        let stalls = Stalls::watch();
        let measured = self.measure_rates(rates).await;
        self.lab.subscribers.load(Vec::new());
        let stalled = stalls.total();
        ensure!(stalled < STALL_MAX, Spoiled(stalled));
        measured
    }

    /// Loads both sessions and returns the received rates in bit/s, upstream and downstream.
    async fn measure_rates(&self, rates: &Rates) -> Result<(&'static str, Vec<(u64, u64)>)> {
        let shaper = self.shaper().await?;
        let before = self.sample();
        let loads = SHAPED.into_iter().zip(rates.rates).map(|(session, rate)| Load {
            session,
            up_bps: rate.up_bps * OVERLOAD,
            down_bps: rate.down_bps * OVERLOAD,
        });
        self.lab.subscribers.load(loads.collect());
        until("both loads arrive in both directions", FIRST, || {
            let more = self.sample().bytes.into_iter().zip(before.bytes);
            let all = more.into_iter().all(|((up, down), (u, d))| up > u && down > d);
            ensure!(all, "some are missing");
            Ok(())
        })
        .await?;
        pause(SETTLE).await;
        let start = self.sample();
        pause(WINDOW).await;
        let end = self.sample();
        let time = end.at.since(start.at);
        let measured = end.bytes.into_iter().zip(start.bytes);
        let measured =
            measured.map(|((up, down), (u, d))| (bps(up - u, time), bps(down - d, time)));
        Ok((shaper, measured.collect()))
    }

    fn sample(&self) -> Sample {
        let seen = &self.lab.subscribers.shared().seen;
        let bytes = SHAPED.map(|i| {
            let load = |n: &std::sync::atomic::AtomicU64| n.load(Ordering::Relaxed);
            (load(&seen[i].up_bytes), load(&seen[i].down_bytes))
        });
        Sample { at: boottime_now(), bytes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_near_within_fifteen_percent_to_both_sides() {
        assert_eq!(bps(500_000, Duration::from_secs(1)), 4_000_000);
        let rows = [
            (4_000_000, true),
            (4_600_000, true),
            (3_400_000, true),
            (4_650_000, false),
            (3_350_000, false),
            (8_000_000, false),
            (0, false),
        ];
        for (measured, good) in rows {
            assert_eq!(near("up", measured, 4_000_000).is_ok(), good, "{measured}");
        }
    }
}
