//! Real TCP and UDP connections of subscribers: measures how many survive a fault and how long they stall.
//!
//! Each subscriber is a namespace that uses the kernel's TCP. The firewall blocks new inbound flows, except to a port
//! forward. The receiving end records arrivals. The UDP server always replies to a flow's first source address, and the
//! client accepts replies only from the address that it sends to, so a flow whose translation changes counts as dead.

mod client;
mod server;

use crate::probe::{Percentiles, Track};
use crate::wait::{eventually, pause};
use anyhow::{Result, anyhow, ensure};
use dataplane::boottime_now;
use model::Tick;
use serde::Serialize;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// Maximum number of connections; leaves room in the port blocks for mappings from earlier runs.
pub const MAX: usize = 4000;
/// Total message rate of all connections, and the minimum interval on one connection.
const MESSAGES_PER_S: u64 = 5000;
const INTERVAL_MIN: Duration = Duration::from_millis(20);
const MESSAGE_BYTES: usize = 100;
/// Timeout for opening all connections.
const OPEN_WITHIN: Duration = Duration::from_secs(30);
/// Timeout for a surviving connection to carry data after the cluster has recovered.
const ALIVE_WITHIN: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(20);

/// A namespace, and the address of a server that listens or is reached there.
pub type Place = (String, SocketAddr);

/// Traffic pattern of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// The server sends.
    Download,
    /// The client sends.
    Upload,
    /// Silent until the liveness check.
    Idle,
    /// UDP requests and replies.
    Udp,
}

const KINDS: [Kind; 4] = [Kind::Download, Kind::Upload, Kind::Idle, Kind::Udp];
/// Plural names of the kinds, for reports.
const NAMES: [&str; KINDS.len()] = ["downloads", "uploads", "idle ones", "UDP flows"];

/// State of one connection.
#[derive(Default)]
struct Row {
    track: Track,
    count: AtomicU64,
    /// The connection was closed or reset.
    ended: AtomicBool,
}

impl Row {
    fn heard(&self) {
        let seq = self.count.fetch_add(1, Ordering::Relaxed) + 1;
        self.track.arrived(seq, boottime_now());
    }
}

struct Shared {
    rows: Vec<Row>,
    interval: Duration,
    /// Signals idle connections to send a liveness check.
    wake_idle: watch::Sender<()>,
    stop: AtomicBool,
}

impl Shared {
    fn kind(at: usize) -> Kind {
        KINDS[at % KINDS.len()]
    }

    /// Returns the send timer of a connection. Missed ticks are not made up.
    fn turns(&self) -> tokio::time::Interval {
        let mut turns = tokio::time::interval(self.interval);
        turns.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        turns
    }

    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Acquire)
    }

    fn is_alive(&self, at: usize, since: Tick) -> bool {
        let row = &self.rows[at];
        !row.ended.load(Ordering::Acquire) && row.track.last() > since
    }
}

/// Connection survival, summed over all runs of a fault.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    before: usize,
    after: usize,
    /// Dead connections by kind.
    dead: [usize; KINDS.len()],
    silences: Vec<Duration>,
}

/// [`Outcome`] as it appears in the JSON report.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Survival {
    /// Connections that were open before the fault.
    pub before: usize,
    /// Those that carried data afterwards.
    pub after: usize,
    /// How long the survivors were silent.
    pub silence_ms: Silence,
}

/// Percentiles of the longest stall of each surviving, non-idle connection.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Silence {
    /// The median.
    pub p50: f64,
    /// The longest.
    pub max: f64,
}

impl Outcome {
    /// Adds another run.
    pub fn add(&mut self, other: &Self) {
        self.before += other.before;
        self.after += other.after;
        self.dead.iter_mut().zip(other.dead).for_each(|(sum, dead)| *sum += dead);
        self.silences.extend(&other.silences);
    }

    /// Returns the summary; `None` without connections.
    pub fn survival(&self) -> Option<Survival> {
        let Percentiles { p50, max, .. } = Percentiles::of(&mut self.silences.clone());
        let silence_ms = Silence { p50, max };
        (self.before > 0).then_some(Survival { before: self.before, after: self.after, silence_ms })
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(Survival { before, after, silence_ms }) = self.survival() else {
            return f.write_str("-");
        };
        let Silence { p50, max } = silence_ms;
        write!(f, "{after} of {before} connections survived, stalled for {p50}/{max} ms")?;
        let dead = self.dead.iter().zip(NAMES).filter(|(dead, _)| **dead > 0);
        let dead: Vec<String> = dead.map(|(dead, name)| format!("{dead} {name}")).collect();
        if dead.is_empty() { Ok(()) } else { write!(f, "; dead: {}", dead.join(", ")) }
    }
}

/// Open connections, closed on drop.
pub struct Connections {
    shared: Arc<Shared>,
    threads: Vec<std::thread::JoinHandle<Result<()>>>,
}

impl Connections {
    /// Opens `count` connections, an equal number of each kind, and waits until data has come through each.
    /// `path` returns the namespace and the server of the nth client.
    ///
    /// # Errors
    /// Fails if a connection does not open in time.
    pub async fn open(
        servers: Vec<Place>,
        path: impl Fn(usize) -> Place,
        count: usize,
    ) -> Result<Self> {
        let apart = Duration::from_secs(u64::try_from(count)?) / u32::try_from(MESSAGES_PER_S)?;
        let shared = Arc::new(Shared {
            rows: (0..count).map(|_| Row::default()).collect(),
            interval: apart.max(INTERVAL_MIN),
            wake_idle: watch::Sender::new(()),
            stop: AtomicBool::new(false),
        });
        let (ready, listening) = tokio::sync::oneshot::channel();
        let server = server::start(shared.clone(), servers, ready)?;
        let mut this = Self { shared: shared.clone(), threads: vec![server] };
        listening.await.map_err(|_| anyhow!("the server failed to start"))?;
        // Each path has connections of all kinds.
        let paths = (0..count).map(|at| path(at / KINDS.len())).collect();
        this.threads.push(client::start(shared, paths)?);
        let opened = eventually("all connections are open", OPEN_WITHIN, || async {
            let silent = this.silent_since(Tick::ZERO);
            ensure!(silent == 0, "{silent} of {count} are not open");
            Ok(())
        });
        opened.await?;
        Ok(this)
    }

    fn silent_since(&self, since: Tick) -> usize {
        (0..self.shared.rows.len()).filter(|at| !self.shared.is_alive(*at, since)).count()
    }

    /// Begins a measurement.
    pub fn mark(&self) {
        self.shared.rows.iter().for_each(|row| row.track.arm());
    }

    /// Probes the idle connections and returns the outcome of all connections since the mark.
    pub async fn judge(&self) -> Outcome {
        let now = boottime_now();
        let silence = |at: &usize| self.shared.rows[*at].track.silence(now);
        let silences: Vec<Duration> = (0..self.shared.rows.len()).map(|at| silence(&at)).collect();
        self.shared.wake_idle.send_replace(());
        while self.silent_since(now) > 0 && boottime_now().since(now) < ALIVE_WITHIN {
            pause(POLL).await;
        }
        let alive: Vec<usize> =
            (0..silences.len()).filter(|at| self.shared.is_alive(*at, now)).collect();
        let mut dead = [silences.len() / KINDS.len(); KINDS.len()];
        (0..silences.len() % KINDS.len()).for_each(|kind| dead[kind] += 1);
        alive.iter().for_each(|at| dead[at % KINDS.len()] -= 1);
        let busy = alive.iter().filter(|at| Shared::kind(**at) != Kind::Idle);
        Outcome {
            before: silences.len(),
            after: alive.len(),
            dead,
            silences: busy.map(|at| silences[*at]).collect(),
        }
    }
}

impl Drop for Connections {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Release);
        for thread in self.threads.drain(..) {
            match thread.join() {
                Ok(Ok(())) => {}
                Ok(Err(error)) => eprintln!("lab: connections failed: {error:#}"),
                Err(_) => eprintln!("lab: connections panicked"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outcomes_are_summed_over_runs() {
        let mut all = Outcome::default();
        assert!(all.survival().is_none());
        let ms = Duration::from_millis;
        all.add(&Outcome {
            before: 8,
            after: 3,
            dead: [2, 2, 1, 0],
            silences: vec![ms(40), ms(220)],
        });
        all.add(&Outcome { before: 8, after: 1, dead: [2, 2, 1, 2], silences: vec![ms(60)] });
        let survival = serde_json::to_value(all.survival()).unwrap();
        let silence = serde_json::json!({ "p50": 60.0, "max": 220.0 });
        let wanted = serde_json::json!({ "before": 16, "after": 4, "silence_ms": silence });
        assert_eq!(survival, wanted);
        let text = "4 of 16 connections survived, stalled for 60/220 ms; dead: 4 downloads, 4 uploads, 2 idle ones, 2 UDP flows";
        assert_eq!(all.to_string(), text);
    }
}
