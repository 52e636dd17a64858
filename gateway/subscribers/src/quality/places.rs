//! Sums the lines of each place. A place is a shared limit, or else a VLAN, a port or an L2TP tunnel.

use super::line::{Figures, Line, PROBES_FOR_PLACE, Reach, median};
use config::LimitTree;
use model::{DownAndUp, Session, UnixMs};
use status::quality::PlaceQuality;
use std::collections::BTreeMap;

/// Fewer lines say nothing about their place. This also leaves out the VLANs that belong to one subscriber.
const LINES_MIN: u32 = 5;
const PLACES_MAX: usize = 8191;

/// Returns the names of a session's places, nearest first.
#[must_use]
pub fn places_of(session: &Session, limits: &LimitTree) -> Vec<String> {
    if let Some((limit, _)) = limits.of_session(session) {
        let mut path = Vec::from_iter(limits.upwards(limit).map(|limit| limit.name.as_str()));
        path.reverse();
        return (1..=path.len()).rev().map(|length| path[..length].join("/")).collect();
    }
    let attachment = session.attachment;
    if attachment.l2tp_call().is_some() || attachment.vlans.outer == 0 {
        return vec![attachment.segment_name()];
    }
    vec![attachment.segment_name(), attachment.port_name()]
}

/// The lines of one place so far.
#[derive(Default)]
struct Sums {
    lines: u32,
    lossy: u32,
    probes: Figures,
    times: Vec<u16>,
    silent_since: Vec<UnixMs>,
    bps: DownAndUp<u64>,
}

/// The places while they are summed.
#[derive(Default)]
pub(super) struct Places(BTreeMap<String, Sums>);

impl Places {
    /// Adds a measurable line to each of its places.
    pub(super) fn add(&mut self, line: &Line, places: Vec<String>) {
        let figures = line.figures_of_last(PROBES_FOR_PLACE);
        for place in places {
            let sums = self.0.entry(place).or_default();
            sums.lines += 1;
            // A router that is switched off must not count as its place's loss.
            if let Reach::SilentSince(since) = line.reach() {
                sums.silent_since.push(since);
                continue;
            }
            sums.bps = sums.bps.saturating_add(line.bps);
            sums.lossy += u32::from(figures.is_lossy());
            sums.probes.probes += figures.probes;
            sums.probes.lost += figures.lost;
            sums.times.extend(figures.rtt_ms);
        }
    }

    /// Returns the places that have enough lines, by name.
    pub(super) fn finish(self) -> BTreeMap<String, PlaceQuality> {
        let large = self.0.into_iter().filter(|(_, sums)| sums.lines >= LINES_MIN);
        large.take(PLACES_MAX).map(|(name, sums)| (name.clone(), sums.into_place(name))).collect()
    }
}

impl Sums {
    fn into_place(mut self, name: String) -> PlaceQuality {
        let silent = u32::try_from(self.silent_since.len()).unwrap_or(u32::MAX);
        let mut outage_since = None;
        if silent >= LINES_MIN && 2 * silent > self.lines {
            // Some routers were off before the outage, so the earliest time would be wrong.
            self.silent_since.sort_unstable();
            outage_since = Some(self.silent_since[self.silent_since.len() / 2].as_secs());
        }
        PlaceQuality {
            name,
            lines: self.lines,
            silent,
            lossy: self.lossy,
            rtt_ms: median(self.times),
            loss_permille: self.probes.loss_permille(),
            outage_since,
            bps_in: self.bps.up,
            bps_out: self.bps.down,
        }
    }
}
