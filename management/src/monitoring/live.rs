//! Live metrics: per-second time series of this node, and the frames streamed to clients.

pub mod frames;
mod recorder;
mod saved;
mod subscribers;
mod trace;
pub mod valkey;

use crate::system::host::{self, InterfaceCounters};
use crate::system::process::Process;
use api::ApiError;
use api::types::status::{LiveFrame, LiveTick, MetricsSnapshot, Point, Series, SeriesQuery};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use context::clock;
use gateway::member::Member;
use model::Tick;
use recorder::{Recorder, SERIES};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use tokio::sync::{Semaphore, broadcast};
use trace::Traces;

pub use frames::{View, follow};
pub use trace::Trace;

/// Frames buffered for a slow client before it misses some.
const FRAMES_BEHIND_MAX: usize = 16;
/// Maximum number of concurrent conntrack dumps; each walks the kernel's whole table.
const FLOW_LISTS_MAX: usize = 2;
/// Seconds for which a saved series is kept although its group or pool is unknown.
const CATCH_UP_S: u64 = 300;

/// Series names, in the order of [`Sampler::sample`]. The first ones match AiFw's names.
pub const NAMES: [&str; 14] = [
    "pf.states",
    "traffic.bps_in",
    "traffic.bps_out",
    "traffic.pps_in",
    "traffic.pps_out",
    "api.requests",
    "api.errors",
    "system.cpu_percent",
    "system.load",
    "system.memory_used",
    "sessions.total",
    "groups.serving",
    "log.entries",
    "dataplane.drops",
];

/// This node's metric history and the channel to its live streams.
pub struct Live {
    recorder: Mutex<Recorder<SERIES>>,
    /// The series of subscribers, groups and pools, by name.
    named: Mutex<BTreeMap<String, Recorder<1>>>,
    /// When the saved series were read; 0 if there were none.
    restored_at_s: AtomicU64,
    traces: Mutex<Traces>,
    frames: broadcast::Sender<Arc<LiveFrame>>,
    requests: AtomicU64,
    errors: AtomicU64,
    /// Whether the history was last written to Valkey.
    pub is_in_valkey: AtomicBool,
    /// Limits concurrent conntrack dumps.
    pub flow_lists: Semaphore,
}

impl Default for Live {
    fn default() -> Self {
        Self {
            recorder: Mutex::default(),
            named: Mutex::default(),
            restored_at_s: AtomicU64::new(0),
            traces: Mutex::default(),
            frames: broadcast::Sender::new(FRAMES_BEHIND_MAX),
            requests: AtomicU64::new(0),
            errors: AtomicU64::new(0),
            is_in_valkey: AtomicBool::new(false),
            flow_lists: Semaphore::new(FLOW_LISTS_MAX),
        }
    }
}

/// Maps series names to their values.
fn named(values: [f64; SERIES]) -> BTreeMap<String, f64> {
    NAMES.iter().map(|name| (*name).to_owned()).zip(values).collect()
}

/// Returns the time of the series: Unix seconds at the first call, and from then on the monotonic clock, so that points
/// stay ordered when the wall clock steps back.
fn now_s() -> u64 {
    static START: LazyLock<(Tick, u64)> = LazyLock::new(|| (clock::now(), clock::wall().as_secs()));
    let (started, started_s) = *START;
    started_s + clock::now().since(started).as_secs()
}

/// Converts a time of the series to Unix time.
fn wall_s(at_s: u64) -> u64 {
    clock::wall().as_secs().saturating_sub(now_s().saturating_sub(at_s))
}

impl Live {
    fn recorder(&self) -> MutexGuard<'_, Recorder<SERIES>> {
        self.recorder.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn named(&self) -> MutexGuard<'_, BTreeMap<String, Recorder<1>>> {
        self.named.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the names of all series.
    pub fn names(&self) -> Vec<String> {
        NAMES.map(str::to_owned).into_iter().chain(self.named().keys().cloned()).collect()
    }

    /// Returns how many seconds the series reach back.
    pub fn recorded_s(&self) -> u64 {
        self.recorder().oldest_s().map_or(0, |oldest_s| now_s().saturating_sub(oldest_s))
    }

    /// Replaces every series with a simulated day, for `bngd dev`. `value` gets a series' name and a Unix time. Where it
    /// returns `None`, the series has its latest value.
    pub fn simulate_day(&self, value: impl Fn(&str, u64) -> Option<f64>) {
        // The locks are taken first, so that no later sample precedes the simulated ones.
        let mut recorder = self.recorder();
        let mut named = self.named();
        let now_s = now_s();
        // The finest tiers cover an hour.
        let times = (now_s - 86_400..now_s - 3600).step_by(10).chain(now_s - 3600..now_s);
        let latest = recorder.newest().map_or([0.0; SERIES], |(_, values)| values);
        *recorder = Recorder::default();
        for at_s in times.clone() {
            let values = std::array::from_fn(|at| value(NAMES[at], at_s).unwrap_or(latest[at]));
            recorder.add(at_s, values);
        }
        for (name, series) in named.iter_mut() {
            let latest = series.newest().map_or(0.0, |(_, [value])| value);
            *series = Recorder::default();
            for at_s in times.clone() {
                series.add(at_s, [value(name, at_s).unwrap_or(latest)]);
            }
        }
    }

    /// Adds a sample to the series of subscribers, groups and pools, and drops those of removed ones.
    pub fn record_subscribers(&self, member: &Member) {
        let values = subscribers::sample(member);
        let mut named = self.named();
        let mut before = std::mem::take(&mut *named);
        for (name, value) in values {
            let mut series = before.remove(&name).unwrap_or_default();
            series.add(now_s(), [value]);
            named.insert(name, series);
        }
        // The node may still be catching up with the log, and so lack a pool whose history it has just read.
        if now_s() < self.restored_at_s.load(Ordering::Relaxed) + CATCH_UP_S {
            named.append(&mut before);
        }
    }

    /// Returns the latest value of a series; 0 before the first sample.
    pub fn value(&self, name: &str) -> f64 {
        let newest = self.recorder().newest();
        let Some((_, values)) = newest else { return 0.0 };
        match NAMES.iter().position(|n| *n == name) {
            Some(at) => values[at],
            None => 0.0,
        }
    }

    /// Returns the latest value of every series.
    pub fn snapshot(&self, node: String) -> MetricsSnapshot {
        let newest = self.recorder().newest();
        match newest {
            Some((at_s, values)) => {
                MetricsSnapshot { node, at: Some(wall_s(at_s)), values: named(values) }
            }
            None => MetricsSnapshot { node, at: None, values: BTreeMap::new() },
        }
    }

    /// Returns the points of one series.
    ///
    /// # Errors
    /// [`ApiError::NotFound`] for an unknown name.
    pub fn series(&self, query: &SeriesQuery, node: String) -> Result<Series, ApiError> {
        let limit = usize::try_from(query.limit.unwrap_or(u32::MAX)).unwrap_or(usize::MAX);
        let age_s = query.until.map_or(0, |until| clock::wall().as_secs().saturating_sub(until));
        let now_s = now_s();
        let range_s = u64::from(query.range_secs());
        // A caller's "now" is a moment ago, which must not select a coarser tier.
        let until_s = if age_s < 10 { now_s } else { now_s.saturating_sub(age_s) };
        let range = until_s.saturating_sub(range_s)..=until_s;
        let found = match NAMES.iter().position(|name| *name == query.name) {
            Some(at) => Some(self.recorder().find(at, now_s, range, limit)),
            None => self.named().get(&query.name).map(|one| one.find(0, now_s, range, limit)),
        };
        let found = found.ok_or_else(|| ApiError::not_found("a series of that name"))?;
        let point = |(at_s, span): &(u64, recorder::Span)| Point {
            t: wall_s(*at_s),
            v: span.mean,
            min: span.min,
            max: span.max,
        };
        let points: Vec<_> = found.points.iter().map(point).collect();
        Ok(Series {
            node,
            name: query.name.clone(),
            tier: found.tier.to_owned(),
            interval_secs: u32::try_from(found.interval_s).unwrap_or(u32::MAX),
            count: points.len(),
            points,
        })
    }

    /// Adds the values of the last second. Streams start with the last `history_s` seconds.
    pub fn record(&self, values: [f64; SERIES], history_s: u32) {
        self.recorder().add(now_s(), values);
        let trace = Trace::now(self.value("system.cpu_percent"), values);
        self.traces().add(trace, history_s as usize);
    }

    fn traces(&self) -> MutexGuard<'_, Traces> {
        self.traces.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the per-second host samples of the last minutes, oldest first.
    pub fn trace_history(&self) -> Vec<Trace> {
        self.traces().iter().cloned().collect()
    }

    /// Returns the last two host samples, newest first.
    pub fn newest_traces(&self) -> [Trace; 2] {
        self.traces().newest()
    }

    /// Returns whether any live stream is open.
    pub fn is_watched(&self) -> bool {
        self.frames.receiver_count() > 0
    }

    /// Sends a frame to all live streams.
    pub fn broadcast(&self, frame: LiveFrame) {
        // Fails only if there are no subscribers.
        let _ = self.frames.send(Arc::new(frame));
    }

    fn history(&self) -> Vec<LiveTick> {
        self.traces()
            .iter()
            .map(|trace| LiveTick { t: trace.at, values: named(trace.values) })
            .collect()
    }
}

/// Middleware that counts requests and 5xx responses.
pub async fn count(State(daemon): State<Arc<Process>>, request: Request, next: Next) -> Response {
    daemon.live.requests.fetch_add(1, Ordering::Relaxed);
    let response = next.run(request).await;
    if response.status().is_server_error() {
        daemon.live.errors.fetch_add(1, Ordering::Relaxed);
    }
    response
}

/// Cumulative counters from which rates are computed.
#[derive(Clone, Copy, Default)]
struct Totals {
    traffic: InterfaceCounters,
    requests: u64,
    errors: u64,
    busy: u64,
    ticks: u64,
    entries: u64,
    drops: u64,
}

/// Computes per-second values from cumulative counters.
#[derive(Default)]
pub struct Sampler {
    before: Option<(Tick, Totals)>,
}

/// Converts a counter to a float; exact up to 2^53.
#[expect(clippy::cast_precision_loss, reason = "values are only displayed")]
fn float(n: u64) -> f64 {
    n as f64
}

impl Sampler {
    fn totals(daemon: &Process) -> Totals {
        let (busy, ticks) = host::cpu_ticks();
        let member = daemon.member.get();
        let plane = member.and_then(|m| m.context.dataplane.as_ref());
        Totals {
            traffic: host::total_counters(),
            requests: daemon.live.requests.load(Ordering::Relaxed),
            errors: daemon.live.errors.load(Ordering::Relaxed),
            busy,
            ticks,
            entries: member.map_or(0, |m| m.context.store.metrics().entries_appended),
            drops: plane.map_or(0, |p| p.drops().iter().map(|(_, n)| n).sum()),
        }
    }

    /// Returns the values for the interval since the last call; `None` on the first call.
    pub fn sample(&mut self, daemon: &Process) -> Option<[f64; SERIES]> {
        let now = clock::now();
        let totals = Self::totals(daemon);
        let (then, before) = self.before.replace((now, totals))?;
        let seconds = now.since(then).as_secs_f64().max(0.001);
        // Saturate, because a recreated counter restarts at 0.
        let rate = |after: u64, before: u64| float(after.saturating_sub(before)) / seconds;
        let new = totals.traffic;
        let old = before.traffic;
        let ticks = float(totals.ticks.saturating_sub(before.ticks)).max(1.0);
        let host_info = host::info();
        let member = daemon.member.get();
        let sessions = member.map_or(0, |m| m.context.store.state().sessions().len());
        let serving = member.map_or(0, |m| m.context.lease.status().borrow().open.len());
        let count = |n: usize| float(u64::try_from(n).unwrap_or(u64::MAX));
        Some([
            float(daemon.tracked_flows()),
            8.0 * rate(new.bytes_in, old.bytes_in),
            8.0 * rate(new.bytes_out, old.bytes_out),
            rate(new.packets_in, old.packets_in),
            rate(new.packets_out, old.packets_out),
            rate(totals.requests, before.requests),
            rate(totals.errors, before.errors),
            100.0 * float(totals.busy.saturating_sub(before.busy)) / ticks,
            host_info.load.la1,
            float(host_info.memory.used),
            count(sessions),
            count(serving),
            rate(totals.entries, before.entries),
            rate(totals.drops, before.drops),
        ])
    }
}
