//! Background load of new flows: one datagram each from a fresh port, like DNS queries.

use super::hosts::{HOSTS, Hosts};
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
/// Interval between a host's bursts.
const TURN: Duration = Duration::from_millis(10);
/// NAT metrics of a node; see `docs/reference/metrics.md`.
const MAPPINGS: &str = "tandem_nat_mappings ";
const BEHIND: &str = "tandem_nat_mappings_behind_milliseconds{";

/// Rate of new flows, and the standby's replication lag.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Report {
    /// New flows per second.
    per_s: f64,
    /// Maximum number of NAT mappings on a node.
    mappings: f64,
    /// Maximum replication lag of a mapping, sampled before each fault.
    behind_ms: f64,
}

/// Generates new flows until dropped.
pub(super) struct FlowGenerator {
    stop: Arc<AtomicBool>,
    begun: Arc<AtomicU64>,
    since: Tick,
    threads: Vec<std::thread::JoinHandle<Result<()>>>,
    report: Report,
}

impl FlowGenerator {
    /// Starts `per_s` new flows per second, spread over the hosts.
    ///
    /// # Errors
    /// Fails if a thread cannot start.
    pub(super) fn start(hosts: &Hosts, per_s: u64) -> Result<Self> {
        let (stop, begun) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let mut threads = Vec::new();
        for namespace in &hosts.private {
            let (stop, begun, each) = (stop.clone(), begun.clone(), per_s / u64::from(HOSTS));
            let work = async move || send(&stop, &begun, each).await;
            threads.push(thread_in(namespace, "new-flows", work)?);
        }
        Ok(Self { stop, begun, since: boottime_now(), threads, report: Report::default() })
    }

    /// Samples the nodes' NAT metrics; call while the cluster is healthy.
    ///
    /// # Errors
    /// Fails if a node does not respond.
    pub(super) async fn sample(&mut self, lab: &Lab) -> Result<()> {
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

    pub(super) fn report(&self) -> Report {
        self.report
    }
}

impl Drop for FlowGenerator {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Release);
        for thread in self.threads.drain(..) {
            if !matches!(thread.join(), Ok(Ok(()))) {
                eprintln!("lab: a host could not start new flows");
            }
        }
    }
}

/// Sends from successive ports. Missed ticks are not made up.
async fn send(stop: &AtomicBool, begun: &AtomicU64, per_s: u64) -> Result<()> {
    let mut ports = PORTS.cycle();
    let mut turns = tokio::time::interval(TURN);
    turns.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let each = per_s * u64::try_from(TURN.as_millis())? / 1000;
    while !stop.load(Ordering::Acquire) {
        turns.tick().await;
        for _ in 0..each {
            let port = ports.next().context("no port")?;
            // Skip ports that are in use.
            let Ok(socket) = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)) else { continue };
            if socket.send_to(&[0; 32], (TARGET, DNS)).is_ok() {
                begun.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
    Ok(())
}
