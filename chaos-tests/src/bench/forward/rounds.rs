//! Interleaves the measurements. A shared host changes its speed within seconds, so rows with the same traffic, and the
//! rows that measure reception, take turns in slices of a fraction of a second.

use super::logins::Logins;
use super::{Cost, Costs, DROP_FRAMES, DROP_PACKETS, DROP_PPPOE_FRAMES, ForwardArgs};
use anyhow::{Context as _, Result};
use dataplane::Dataplane;
use nix::sched::CpuSet;
use std::collections::BTreeMap;
use testbed::frames::Mix;
use testbed::gateway::{Direction, Gateway, Kind};
use testbed::track::{Track, median, precise};

/// Packet multiplier with many subscribers. Without it, a measurement would cover little more than each flow's first
/// packet. Beyond 10,000 flows it grows with their number.
const MANY_TURN: usize = 10;
const FLOWS_PER_TURN: usize = 1000;
/// The busy rows are measured in every third round, because a measurement takes eight times as long.
const BUSY_ROUND_STEP: usize = 3;
/// A measurement has at least this many slices, of at most [`SLICE_PACKETS_MAX`].
const SLICES_MIN: usize = 5;
const SLICE_PACKETS_MAX: usize = 40_000;
/// Packets in a slice of a row that measures reception.
const RECEPTION_PACKETS_MAX: usize = 4000;

/// One direction of one variant, with its results so far.
struct Row<'a> {
    gateway: &'a Gateway,
    track: Track,
    /// CPU time per packet in each round, with and without reception.
    total_ns: Vec<f64>,
    own_ns: Vec<f64>,
    sent: u64,
    /// Packets on the fast path.
    fast: u64,
}

/// Rows are compared if they have the same direction, mix and number of flows.
type Traffic = (Direction, Mix, usize);

impl Row<'_> {
    fn traffic(&self) -> Traffic {
        (self.track.direction, self.gateway.variant.access.mix, self.gateway.flows.len())
    }

    /// Returns the name of the row that only receives this row's frames.
    fn reception(&self) -> &'static str {
        match (self.track.native, self.track.pppoe) {
            (true, false) => DROP_FRAMES,
            (true, true) => DROP_PPPOE_FRAMES,
            (false, _) => DROP_PACKETS,
        }
    }

    /// Returns the CPU time per packet in ns.
    fn measure_slice(&mut self, packets: usize, logins: Option<&mut Logins<'_>>) -> Result<f64> {
        let Self { gateway, track, .. } = self;
        let packets = if gateway.forwards() { packets } else { packets.min(RECEPTION_PACKETS_MAX) };
        gateway.discard_sync_entries();
        // Tracepoints fire for the whole host. They would slow down plain routing, and the drops that measure reception.
        let shaped = gateway.dataplane.as_ref().filter(|_| gateway.variant.kind == Kind::Cake);
        if let Some(plane) = shaped {
            plane.trace_drops()?;
            // Loading the programs has emptied the CPU's caches.
            track.measure(1)?;
        }
        let before = gateway.fast_packets();
        let (ns, sent) = match logins.filter(|_| gateway.variant.logins_per_s > 0) {
            Some(logins) => logins.during(|| track.measure(packets)),
            None => track.measure(packets),
        }
        .with_context(|| format!("{}, {:?}", gateway.variant.name, track.direction))?;
        shaped.map(Dataplane::stop_tracing).transpose()?;
        self.sent += sent;
        self.fast += gateway.fast_packets() - before;
        Ok(ns)
    }

    fn cost(mut self) -> Cost {
        let is_tandem = self.gateway.dataplane.is_some();
        Cost {
            total: median(&mut self.total_ns),
            own: median(&mut self.own_ns),
            fast: is_tandem.then(|| precise(self.fast) / precise(self.sent)),
        }
    }
}

/// Returns the medians of all rounds, and the rate of logins that the busy row reached.
pub(super) fn run(
    args: &ForwardArgs,
    tracks: Vec<(&Gateway, Track)>,
    other_cpus: CpuSet,
) -> Result<(Costs, Option<f64>)> {
    let mut logins = tracks.iter().find_map(|(gateway, _)| Logins::of(gateway, other_cpus));
    let (mut rows, mut groups) = (Vec::new(), Vec::<(Traffic, &Gateway)>::new());
    for (gateway, track) in tracks {
        let row =
            Row { gateway, track, total_ns: Vec::new(), own_ns: Vec::new(), sent: 0, fast: 0 };
        if groups.iter().all(|(traffic, _)| *traffic != row.traffic()) {
            groups.push((row.traffic(), gateway));
        }
        rows.push(row);
    }
    for round in 0..args.rounds {
        for &(traffic @ (direction, ..), gateway) in &groups {
            if gateway.variant.flows_each > 1 && round % BUSY_ROUND_STEP != 0 {
                continue;
            }
            let group = rows.iter_mut().filter(|row| {
                row.traffic() == traffic
                    || (!row.gateway.forwards() && row.track.direction == direction)
            });
            measure_group(group.collect(), args.packets * turn(gateway), logins.as_mut())?;
        }
    }
    let costs =
        rows.into_iter().map(|row| ((row.gateway.variant.name, row.track.direction), row.cost()));
    Ok((costs.collect(), logins.as_ref().map(Logins::per_s)))
}

/// Adds one round's result to each row.
fn measure_group(
    mut rows: Vec<&mut Row<'_>>,
    packets: usize,
    mut logins: Option<&mut Logins<'_>>,
) -> Result<()> {
    let slices = packets.div_ceil(SLICE_PACKETS_MAX).max(SLICES_MIN);
    let mut mean_ns = BTreeMap::<_, f64>::new();
    for _ in 0..slices {
        for row in &mut rows {
            let ns = row.measure_slice(packets.div_ceil(slices), logins.as_deref_mut())?;
            *mean_ns.entry(row.gateway.variant.name).or_default() +=
                ns / precise(u64::try_from(slices)?);
        }
    }
    for row in rows {
        let total = mean_ns[row.gateway.variant.name];
        row.total_ns.push(total);
        row.own_ns.extend(row.gateway.forwards().then(|| total - mean_ns[row.reception()]));
    }
    Ok(())
}

/// Returns the multiplier for the packets per measurement.
fn turn(gateway: &Gateway) -> usize {
    let is_many = gateway.variant.subscribers > 1 && gateway.variant.access.mix != Mix::NewFlows;
    if is_many { MANY_TURN.max(gateway.flows.len() / FLOWS_PER_TURN) } else { 1 }
}
