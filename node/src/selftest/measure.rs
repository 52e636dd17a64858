//! Sends the provider's mix of the forwarding benchmark through the data plane, in private namespaces.

use super::thousands;
use anyhow::{Context as _, Result};
use dataplane::{Dataplane, XdpMode, boottime_now};
use serde::Serialize;
use std::fmt;
use std::time::Duration;
use testbed::drops::Drops;
use testbed::frames::{Access, Framing, Mix};
use testbed::gateway::{self, Direction, Gateway, Kind, Variant};
use testbed::track::{self, Track, median};

const ROUNDS: usize = 3;
/// No further round starts after this time, so that a slow machine finishes too.
const ROUNDS_WITHIN: Duration = Duration::from_secs(20);
/// Packets for each flow in one measurement.
const PACKETS_PER_FLOW: usize = 20;
/// Minimum number of packets in one measurement.
const PACKETS_MIN: usize = 5000;

/// The measured speed of one core.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Forwarding {
    /// Number of synthetic subscribers.
    subscribers: usize,
    /// The XDP mode of the veth devices: `native` or `generic`.
    xdp: &'static str,
    /// Packets per second, including reception.
    up_pps: u64,
    down_pps: u64,
    /// Packets sent in all measurements. All of them arrived.
    packets: u64,
    /// Packets that took the fast path.
    fast_packets: u64,
}

impl Forwarding {
    pub(super) fn slower_pps(&self) -> u64 {
        self.up_pps.min(self.down_pps)
    }
}

impl fmt::Display for Forwarding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let subscribers = thousands(self.subscribers as u64);
        writeln!(
            f,
            "One core, with {subscribers} PPPoE subscribers, policers, CGNAT, IPv6 and rules:"
        )?;
        writeln!(f, "  upstream   {:>10}  packets per second", thousands(self.up_pps))?;
        writeln!(f, "  downstream {:>10}  packets per second", thousands(self.down_pps))?;
        let packets = thousands(self.packets);
        let fast = 100 * self.fast_packets / self.packets;
        write!(
            f,
            "All {packets} packets arrived, {fast} % by the fast path, on veth with {} XDP.",
            self.xdp
        )
    }
}

/// Measures both directions and reports progress on standard error. The thread stays in the private namespaces.
pub(super) fn run(subscribers: usize) -> Result<Forwarding> {
    // If memory runs out, the kernel ends this process and not the daemon.
    std::fs::write("/proc/self/oom_score_adj", "1000").context("cannot set oom_score_adj")?;
    eprintln!(
        "Loading the eBPF programs and {} sessions in a private namespace",
        thousands(subscribers as u64)
    );
    gateway::isolate()?;
    let variant = Variant {
        name: "selftest",
        kind: Kind::Tandem(XdpMode::Auto),
        access: Access { framing: Framing::Pppoe, nat: true, mix: Mix::Provider },
        subscribers,
        flows_each: 1,
        logins_per_s: 0,
        is_monitored: false,
        counts_ports: false,
        routes: 0,
    };

    let mut drops = Drops::load().context("cannot load an eBPF program")?;
    let gateway =
        Gateway::build(0, variant, &mut drops).context("cannot build the test gateway")?;
    // The test can run without tracing drops, so this failure is only a warning.
    if let Some(Err(error)) = gateway.dataplane.as_ref().map(Dataplane::trace_drops) {
        eprintln!("warning: {error}");
    }

    track::pin()?;
    measure(&gateway, &mut drops).with_context(|| {
        let mut dropped: Vec<_> = gateway.dataplane.iter().flat_map(|plane| plane.drops()).collect();
        dropped.retain(|(_, packets)| *packets > 0);
        format!("the test failed (drops: {dropped:?}); if it fails again, report this with the output of `uname -a`")
    })
}

/// Checks both directions, and then measures each direction in several rounds. The result is the median of the rounds.
fn measure(gateway: &Gateway, drops: &mut Drops) -> Result<Forwarding> {
    eprintln!("Checking each subscriber's packets in both directions");
    let mut tracks = Vec::new();
    let mut outside = Vec::new();
    for direction in [Direction::Up, Direction::Down] {
        tracks.push((Track::open(gateway, direction, &mut outside, drops)?, Vec::new()));
    }

    let since = boottime_now();
    let fast_before = gateway.fast_packets();
    let mut packets = 0;
    for round in 1..=ROUNDS {
        eprintln!("Measuring, round {round} of {ROUNDS}");
        for (track, times) in &mut tracks {
            let (ns, sent) =
                track.measure(PACKETS_MIN.max(PACKETS_PER_FLOW * gateway.flows.len()))?;
            times.push(ns);
            packets += sent;
        }
        if boottime_now().since(since) > ROUNDS_WITHIN {
            break;
        }
    }

    let [up_pps, down_pps] = [0, 1].map(|at| per_s(median(&mut tracks[at].1)));
    let subscribers = gateway.variant.subscribers;
    let fast_packets = gateway.fast_packets() - fast_before;
    let xdp = if tracks.iter().all(|(track, _)| track.native) { "native" } else { "generic" };
    Ok(Forwarding { subscribers, xdp, up_pps, down_pps, packets, fast_packets })
}

/// Converts nanoseconds per packet to packets per second, rounded to thousands.
#[expect(clippy::cast_possible_truncation, reason = "a whole number of at most a million")]
fn per_s(ns: f64) -> u64 {
    (1e6 / ns.max(1.0)).round() as u64 * 1000
}
