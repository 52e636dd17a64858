//! Health state of one gateway, derived from probe results. No I/O and no clock.
//!
//! A gateway is an upstream router. It gets no traffic while it is `Down`. `Warning` means that it is usable, but has
//! more loss or latency than the limits for coming up allow.

use config::UplinkGatewayConfig;
use model::{Tick, UnixMs};
use status::uplinks::{GatewayEvent, GatewayHealth, GatewaySample, GatewayState, SlaWindow};
use std::collections::VecDeque;
use std::time::Duration;

/// Number of recent probes from which loss and latency are computed.
const RECENT: usize = 20;
const EVENTS_MAX: usize = 100;
const MINUTE_S: u64 = 60;
const HOUR_S: u64 = 3600;

/// A probe's round-trip time, or why it failed.
pub(super) type Outcome = Result<Duration, String>;

/// Round-trip times in milliseconds; `None` for a failed probe.
#[derive(Clone, Debug, Default)]
struct RttSamples(VecDeque<Option<f64>>);

fn mean(values: impl Iterator<Item = f64>) -> Option<f64> {
    let (sum, count) = values.fold((0.0, 0_u32), |(sum, count), value| (sum + value, count + 1));
    if count == 0 { None } else { Some(sum / f64::from(count)) }
}

/// Returns the nearest-rank percentile of sorted values.
fn percentile(sorted: &[f64], percent: usize) -> Option<f64> {
    let rank = (sorted.len() * percent).div_ceil(100);
    sorted.get(rank.checked_sub(1)?).copied()
}

impl RttSamples {
    fn answered(&self) -> impl Iterator<Item = f64> {
        self.0.iter().flatten().copied()
    }

    fn jitter(&self) -> Option<f64> {
        mean(self.answered().zip(self.answered().skip(1)).map(|(a, b)| (a - b).abs()))
    }

    fn loss_pct(&self) -> Option<f64> {
        mean(self.0.iter().map(|time| if time.is_some() { 0.0 } else { 100.0 }))
    }

    /// Returns a description if loss or latency exceeds these limits.
    fn exceeds(&self, loss_pct: u32, latency_ms: Option<u32>) -> Option<String> {
        if let Some(loss) = self.loss_pct()
            && loss > f64::from(loss_pct)
        {
            return Some(format!("{loss:.0} % of the probes are lost"));
        }
        if let Some(limit) = latency_ms
            && let Some(ms) = mean(self.answered())
            && ms > f64::from(limit)
        {
            return Some(format!("probes take {ms:.0} ms"));
        }
        None
    }
}

/// Probe statistics in buckets of a fixed length.
#[derive(Debug)]
struct Buckets {
    length_s: u64,
    capacity: usize,
    past: VecDeque<GatewaySample>,
    current: Bucket,
}

/// The probes of the bucket that is being filled.
#[derive(Debug, Default)]
struct Bucket {
    /// Its start, in Unix seconds.
    at: u64,
    times: RttSamples,
    up_ms: u64,
}

impl Buckets {
    fn new(length_s: u64, capacity: usize) -> Self {
        Self { length_s, capacity, past: VecDeque::new(), current: Bucket::default() }
    }

    fn current_sample(&self) -> Option<GatewaySample> {
        let Bucket { at, times, up_ms } = &self.current;
        let mut sorted: Vec<_> = times.answered().collect();
        sorted.sort_by(f64::total_cmp);

        Some(GatewaySample {
            at: *at,
            samples: u32::try_from(times.0.len()).unwrap_or(u32::MAX),
            rtt_avg: mean(times.answered()),
            rtt_p95: percentile(&sorted, 95),
            rtt_p99: percentile(&sorted, 99),
            jitter_avg: times.jitter(),
            loss_pct: times.loss_pct()?,
            up_seconds: (up_ms / 1000).min(self.length_s),
        })
    }

    fn record(&mut self, now_s: u64, time: Option<f64>, up_ms: u32) {
        let at = now_s - now_s % self.length_s;
        if at != self.current.at {
            if let Some(sample) = self.current_sample() {
                self.past.push_back(sample);
            }
            self.past.drain(..self.past.len().saturating_sub(self.capacity));
            self.current = Bucket { at, ..Bucket::default() };
        }
        self.current.times.0.push_back(time);
        self.current.up_ms += u64::from(up_ms);
    }
}

/// One gateway's health as seen from this node.
#[derive(Debug)]
pub(super) struct Health {
    pub(super) state: GatewayState,
    /// When it last entered or left the down state.
    pub(super) since: Tick,
    recent: RttSamples,
    /// Number of consecutive probes with the same result as the last one.
    consecutive: u32,
    /// The time of the last probe in Unix seconds, and why it failed.
    last: Option<(u64, Option<String>)>,
    pub(super) events: VecDeque<GatewayEvent>,
    minutes: Buckets,
    hours: Buckets,
}

impl Health {
    pub(super) fn new(now: Tick) -> Self {
        Self {
            state: GatewayState::Unknown,
            since: now,
            recent: RttSamples::default(),
            consecutive: 0,
            last: None,
            events: VecDeque::new(),
            minutes: Buckets::new(MINUTE_S, 24 * 60),
            hours: Buckets::new(HOUR_S, 30 * 24),
        }
    }

    /// Records a probe result. Returns the state change that it causes, if any.
    pub(super) fn record(
        &mut self,
        config: &UplinkGatewayConfig,
        outcome: Outcome,
        now: Tick,
        wall: UnixMs,
    ) -> Option<&GatewayEvent> {
        let time = outcome.as_ref().ok().map(|time| time.as_secs_f64() * 1000.0);
        let same_as_last =
            self.recent.0.back().is_some_and(|last| last.is_some() == time.is_some());
        self.consecutive = if same_as_last { self.consecutive.saturating_add(1) } else { 1 };
        if self.state == GatewayState::Down && time.is_some() && self.is_silent(config) {
            // Losses during an outage must not count against the recovered gateway.
            // `recent` does not have this probe yet, so this is the first response after a silence. A gateway that is
            // down for partial loss or latency keeps its samples.
            self.recent.0.clear();
        }
        self.recent.0.push_back(time);
        self.recent.0.drain(..self.recent.0.len().saturating_sub(RECENT));
        self.last = Some((wall.as_secs(), outcome.err()));

        let from = self.state;
        let (to, reason) = self.evaluate(config, now);
        self.state = to;
        // For the availability history, each probe stands for one probe interval.
        let up_ms = if to == GatewayState::Down { 0 } else { config.interval_ms };
        self.minutes.record(wall.as_secs(), time, up_ms);
        self.hours.record(wall.as_secs(), time, up_ms);

        if to == from {
            return None;
        }
        // `since` times the dampening in `evaluate`, and how long a recovered gateway waits until traffic returns to
        // it. A change between `Up` and `Warning` must not restart that wait.
        if from == GatewayState::Down || to == GatewayState::Down {
            self.since = now;
        }
        self.events.truncate(EVENTS_MAX - 1);
        self.events.push_front(GatewayEvent { at: wall.as_secs(), from, to, reason });
        self.events.front()
    }

    /// Returns whether enough consecutive probes have failed to mark the gateway down.
    fn is_silent(&self, config: &UplinkGatewayConfig) -> bool {
        let failed = self.recent.0.iter().rev().take_while(|time| time.is_none()).count();
        failed >= usize::try_from(config.consec_fail_down).unwrap_or(RECENT).min(RECENT)
    }

    /// Returns the state that the recent probes call for, and the reason.
    fn evaluate(&self, config: &UplinkGatewayConfig, now: Tick) -> (GatewayState, String) {
        let problem = self.last.as_ref().and_then(|(_, problem)| problem.as_ref());
        // There are separate limits for coming up and for going down, so that a gateway near a limit does not flap.
        // Without a latency limit for coming up, the one for going down serves for both.
        let degraded = self
            .recent
            .exceeds(config.loss_pct_up, config.latency_ms_up.or(config.latency_ms_down));
        if self.state == GatewayState::Down {
            // A failed gateway stays down for a minimum time, and returns only after a series of good probes, because
            // each change moves traffic. `record` uses the reason only if the state changes.
            let dampening_over =
                now.since(self.since).as_secs() >= u64::from(config.dampening_secs);
            let is_good =
                problem.is_none() && self.consecutive >= config.consec_ok_up && degraded.is_none();
            let state =
                if dampening_over && is_good { GatewayState::Up } else { GatewayState::Down };
            return (state, format!("{} answers in a row", self.consecutive));
        }

        if let Some(why) = problem
            && self.consecutive >= config.consec_fail_down
        {
            let reason = format!("{} probes in a row have failed: {why}", self.consecutive);
            return (GatewayState::Down, reason);
        }
        // Loss and latency take a gateway down only when they are measured over a full window of probes. In a short
        // window, a single lost probe would be a high percentage.
        if self.recent.0.len() == RECENT
            && let Some(why) = self.recent.exceeds(config.loss_pct_down, config.latency_ms_down)
        {
            return (GatewayState::Down, why);
        }
        match degraded {
            Some(why) => (GatewayState::Warning, why),
            None => (GatewayState::Up, "probes are answered".to_owned()),
        }
    }

    pub(super) fn to_info(&self) -> GatewayHealth {
        let (probed_at, problem) = self.last.clone().unzip();
        GatewayHealth {
            state: self.state,
            rtt_ms: mean(self.recent.answered()),
            jitter_ms: self.recent.jitter(),
            loss_pct: self.recent.loss_pct(),
            probed_at,
            problem: problem.flatten(),
        }
    }

    pub(super) fn samples(&self, window: SlaWindow, wall: UnixMs) -> Vec<GatewaySample> {
        let (buckets, days) = match window {
            SlaWindow::Day => (&self.minutes, 1),
            SlaWindow::Week => (&self.hours, 7),
            SlaWindow::Month => (&self.hours, 30),
        };
        let from = wall.as_secs().saturating_sub(days * 24 * HOUR_S);
        buckets
            .past
            .iter()
            .copied()
            .chain(buckets.current_sample())
            .filter(|sample| sample.at >= from)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs one probe every 500 ms: `.` takes 10 ms, `s` takes 300 ms, `x` fails. Returns the first letter of the state
    /// after each.
    fn states(config: &UplinkGatewayConfig, probes: &str) -> (String, Health) {
        let mut health = Health::new(Tick::ZERO);
        let state = |(n, probe): (u64, char)| {
            let time = Duration::from_millis(if probe == 's' { 300 } else { 10 });
            let outcome = if probe == 'x' { Err("no answer".to_owned()) } else { Ok(time) };
            health.record(config, outcome, Tick::from_ms(n * 500), UnixMs(n * 500));
            health.state.label().chars().next().unwrap()
        };
        ((0..).zip(probes.chars()).map(state).collect(), health)
    }

    #[test]
    fn gateway_goes_down_quickly_and_recovers_after_dampening() {
        let quick = UplinkGatewayConfig {
            dampening_secs: 0,
            latency_ms_down: Some(100),
            ..Default::default()
        };
        let dampened = UplinkGatewayConfig { dampening_secs: 5, ..quick.clone() };
        for (config, probes, want) in [
            (&quick, "..xxx......", "uuwwddddduu"),
            (&quick, "xxx...x.....", "wwdddddddddd"),
            (&dampened, "xxx...........", "wwdddddddddduu"),
            // One loss in twenty is tolerated. Losing every other probe takes the gateway down without three
            // consecutive failures.
            (&quick, "...................x.", "uuuuuuuuuuuuuuuuuuuuu"),
            (&quick, ".x.x.x.x.x.x.x.x.x.x.", "uwwwwwwwwwwwwwwwwwwdd"),
            (&quick, "ssssssssssssssssssss", "wwwwwwwwwwwwwwwwwwwd"),
        ] {
            assert_eq!(states(config, probes).0, want, "{probes}");
        }
    }

    #[test]
    fn minute_bucket_reports_loss_percentiles_and_uptime() {
        let probes = [".".repeat(110), "s".repeat(4), "x".repeat(7)].concat();
        let (_, health) = states(&UplinkGatewayConfig::default(), &probes);
        let [first, second] = health.samples(SlaWindow::Day, UnixMs(60_000))[..] else { panic!() };
        assert_eq!((first.samples, first.loss_pct, first.up_seconds), (120, 5.0, 58));
        assert_eq!((first.rtt_p95, first.rtt_p99), (Some(10.0), Some(300.0)));
        assert_eq!((second.at, second.rtt_avg, second.loss_pct), (60, None, 100.0));
        assert_eq!(health.events[0].reason, "3 probes in a row have failed: no answer");
    }
}
