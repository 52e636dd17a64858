//! Flows that begin all the time: one datagram each, from a port that was not used lately, as those who ask for names send them.

use super::{HOSTS, Hosts};
use crate::lab::cluster::NodeName;
use crate::lab::netns::thread_in;
use crate::lab::topology::TARGET;
use crate::scenario::Lab;
use anyhow::{Context as _, Result};
use dataplane::boottime_now;
use model::Tick;
use serde::Serialize;
use std::net::{Ipv4Addr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

const DNS: u16 = 53;
const PORTS: std::ops::RangeInclusive<u16> = 1024..=u16::MAX;
/// How often a host sends what is due.
const TURN: Duration = Duration::from_millis(10);
/// What a node says of its mappings, `docs/metrics.md`.
const MAPPINGS: &str = "tandem_nat_mappings ";
const BEHIND: &str = "tandem_nat_mappings_behind_milliseconds{";

/// What new flows were there, and how the standby kept up.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(in crate::bench) struct Report {
    /// Flows that began in a second.
    per_s: f64,
    /// Ports in use at a node, at most.
    mappings: f64,
    /// How long a mapping waited until the other node heard of it, at most, as seen before each fault.
    behind_ms: f64,
}

/// Hosts that begin flows until this is dropped.
pub(in crate::bench) struct Newcomers {
    stop: Arc<AtomicBool>,
    begun: Arc<AtomicU64>,
    since: Tick,
    threads: Vec<std::thread::JoinHandle<Result<()>>>,
    report: Report,
}

impl Newcomers {
    /// Lets the hosts together begin so many flows in a second.
    ///
    /// # Errors
    /// When a thread cannot start.
    pub(in crate::bench) fn start(hosts: &Hosts, per_s: u64) -> Result<Self> {
        let (stop, begun) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let mut threads = Vec::new();
        for namespace in &hosts.0 {
            let (stop, begun, each) = (stop.clone(), begun.clone(), per_s / u64::from(HOSTS));
            let work = async move || send(&stop, &begun, each).await;
            threads.push(thread_in(namespace, "newcomers", work)?);
        }
        Ok(Self { stop, begun, since: boottime_now(), threads, report: Report::default() })
    }

    /// Notes how the nodes keep up, while nothing is wrong.
    ///
    /// # Errors
    /// When a node does not answer.
    pub(in crate::bench) async fn look(&mut self, lab: &Lab) -> Result<()> {
        let seconds = boottime_now().since(self.since).as_secs_f64();
        let begun = u32::try_from(self.begun.load(Ordering::Relaxed)).unwrap_or(u32::MAX);
        self.report.per_s = (f64::from(begun) / seconds.max(1.0)).round();
        for node in 0..lab.cluster.nodes() {
            let metrics = lab.cluster.client(NodeName(node)).metrics().await?;
            let largest = |name: &str| -> Result<f64> {
                let lines = metrics.lines().filter(|line| line.starts_with(name));
                let values = lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok());
                Ok(values.fold(0.0, f64::max))
            };
            self.report.mappings = self.report.mappings.max(largest(MAPPINGS)?);
            self.report.behind_ms = self.report.behind_ms.max(largest(BEHIND)?);
        }
        Ok(())
    }

    pub(in crate::bench) fn report(&self) -> Report {
        self.report
    }
}

impl Drop for Newcomers {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Release);
        for thread in self.threads.drain(..) {
            if !matches!(thread.join(), Ok(Ok(()))) {
                eprintln!("lab: a host could not begin flows");
            }
        }
    }
}

/// Sends from one port after the other. A busy machine sends fewer, and makes up for none.
async fn send(stop: &AtomicBool, begun: &AtomicU64, per_s: u64) -> Result<()> {
    let mut ports = PORTS.cycle();
    let mut turns = tokio::time::interval(TURN);
    turns.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let each = per_s * u64::try_from(TURN.as_millis())? / 1000;
    while !stop.load(Ordering::Acquire) {
        turns.tick().await;
        for _ in 0..each {
            let port = ports.next().context("no port")?;
            // One that a connection has is left out.
            let Ok(socket) = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)) else { continue };
            if socket.send_to(&[0; 32], (TARGET, DNS)).is_ok() {
                begun.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
    Ok(())
}
