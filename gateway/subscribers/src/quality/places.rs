//! Sums the lines of each place. A place is a shared limit, or else a VLAN, a port or an L2TP tunnel.

use config::LimitTree;
use context::peer::probed_line::{
    Figures, Location, ProbedLine, RECENT_PROBES, RISE_MIN_MS, Reach, median,
};
use model::{DownAndUp, Session, UnixMs};
use status::quality::PlaceQuality;
use std::collections::BTreeMap;
use std::time::Duration;

/// Fewer lines say nothing about their place. This also leaves out the VLANs that belong to one subscriber.
const LINES_MIN: u32 = 5;
const PLACES_MAX: usize = 8191;

/// Returns where a session's line is.
#[must_use]
pub fn location_of(session: &Session, limits: &LimitTree) -> Location {
    let limit = limits.of_session(session).map(|(limit, _)| limit.name.clone());
    Location { session: session.id, attachment: session.attachment, limit }
}

/// Returns the names of a line's places, nearest first.
#[must_use]
pub fn places_of(location: &Location, limits: &LimitTree) -> Vec<String> {
    if let Some(limit) = location.limit.as_ref().and_then(|name| limits.get(name)) {
        let mut path = Vec::from_iter(limits.upwards(limit).map(|limit| limit.name.as_str()));
        path.reverse();
        return (1..=path.len()).rev().map(|length| path[..length].join("/")).collect();
    }
    let attachment = location.attachment;
    if attachment.l2tp_call().is_some() || attachment.vlans.outer == 0 {
        return vec![attachment.segment_name()];
    }
    vec![attachment.segment_name(), attachment.port_name()]
}

/// The lines of one place so far.
#[derive(Default)]
struct Sums {
    /// The next wider place.
    parent: Option<String>,
    lines: u32,
    lossy: u32,
    probes: Figures,
    times: Vec<u16>,
    lowest_times: Vec<u16>,
    /// The loss of each line over all its probes, in thousandths.
    losses: Vec<u16>,
    silent_since: Vec<UnixMs>,
    /// The start of the last silence of each line that answers again.
    former_silences: Vec<UnixMs>,
    bps: DownAndUp<u64>,
}

/// The places while they are summed.
#[derive(Default)]
pub(super) struct Places(BTreeMap<String, Sums>);

impl Places {
    /// Adds a measurable line to each of its places, which are given nearest first.
    pub(super) fn add(&mut self, line: &ProbedLine, places: Vec<String>) {
        let figures = line.figures_of_last(RECENT_PROBES);
        let loss_permille = line.figures().loss_permille();
        let mut places = places.into_iter().peekable();
        while let Some(place) = places.next() {
            let sums = self.0.entry(place);
            let sums =
                sums.or_insert_with(|| Sums { parent: places.peek().cloned(), ..Sums::default() });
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
            sums.losses.push(loss_permille);
            sums.times.extend(figures.rtt_ms);
            sums.lowest_times.extend(line.lowest_ms());
            sums.former_silences.extend(line.silences().last().map(|(since, _)| since));
        }
    }

    /// Returns the places that have enough lines, by name. Lines that are cut at once fall silent within `window`.
    pub(super) fn finish(self, window: Duration) -> BTreeMap<String, PlaceQuality> {
        let large = self.0.into_iter().filter(|(_, sums)| sums.lines >= LINES_MIN);
        let mut places = BTreeMap::new();
        let mut parents = BTreeMap::new();
        for (name, mut sums) in large.take(PLACES_MAX) {
            if let Some(parent) = sums.parent.take() {
                parents.insert(name.clone(), parent);
            }
            places.insert(name.clone(), sums.into_place(name, window));
        }

        // A large sector's outage is not its tower's, unless most of the tower's other lines are silent too.
        let outages =
            Vec::from_iter(places.values().filter(|place| place.outage_since.is_some()).cloned());
        for outage in outages {
            for name in std::iter::successors(parents.get(&outage.name), |name| parents.get(*name))
            {
                let Some(wider) = places.get_mut(name) else { continue };
                let others = wider.lines.saturating_sub(outage.lines);
                if others > 0 && 2 * wider.silent.saturating_sub(outage.silent) <= others {
                    wider.outage_since = None;
                }
            }
        }
        places
    }
}

impl Sums {
    /// Returns when most of the lines that were answering fell silent together, if they did. Routers that are switched
    /// off one by one are no outage. An outage lasts while more than a quarter of its lines are silent.
    fn outage_since(&mut self, window: Duration) -> Option<UnixMs> {
        self.silent_since.sort_unstable();
        self.former_silences.sort_unstable();
        let window_ms = u64::try_from(window.as_millis()).unwrap_or(u64::MAX);
        for (earlier, since) in self.silent_since.iter().enumerate() {
            let later = &self.silent_since[earlier..];
            let together = later.partition_point(|other| other.0 - since.0 <= window_ms);
            let answering_before = self.lines as usize - earlier;
            let former = &self.former_silences;
            let back = former.partition_point(|other| other.0 <= since.0 + window_ms)
                - former.partition_point(|other| other.0 + window_ms < since.0);
            let is_outage = 2 * (together + back) > answering_before;
            if is_outage && together >= LINES_MIN as usize && 3 * together > back {
                return Some(*since);
            }
        }
        None
    }

    fn into_place(mut self, name: String, window: Duration) -> PlaceQuality {
        let outage_since = self.outage_since(window).map(UnixMs::as_secs);
        let rtt_ms = median(self.times);
        let usual_ms = median(self.lowest_times);
        let is_slow = rtt_ms
            .zip(usual_ms)
            .is_some_and(|(now, usual)| now.saturating_sub(usual) >= RISE_MIN_MS);
        // Of two middle values the lower counts: if half of the lines are bad, most neighbours of each are sound.
        self.losses.sort_unstable();
        let median_loss = self.losses.get(self.losses.len().saturating_sub(1) / 2);
        PlaceQuality {
            name,
            lines: self.lines,
            silent: u32::try_from(self.silent_since.len()).unwrap_or(u32::MAX),
            lossy: self.lossy,
            outage_since,
            rtt_ms,
            slower_than_ms: if is_slow { usual_ms } else { None },
            median_loss_permille: median_loss.copied().unwrap_or(0),
            loss_permille: self.probes.loss_permille(),
            bps_in: self.bps.up,
            bps_out: self.bps.down,
        }
    }
}
