//! The latency and loss of every line and place, from the results of the active nodes' probes. No I/O and no clock.
//!
//! Every node gets all results, so a takeover loses nothing. [`Lines`] keeps each session's recent results, and a
//! [`Survey`] of them is made every few seconds. A line is judged beside the survey of its places.

mod line;
mod places;

pub(crate) use line::Activity;
pub use places::places_of;

use config::LimitTree;
use line::{Line, Reach};
use model::{DownAndUp, Session, SessionId, UnixMs};
use places::Places;
use status::quality::{LineFault, LineQuality, PlaceQuality, percent};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The number of places and of lines in a ranking.
const RANKED_MAX: usize = 100;
/// A line that has lost fewer probes has had bad luck, whatever share they are.
const LOST_MIN: u32 = 3;

/// A line that has been silent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Silence {
    /// Its session.
    pub session: SessionId,
    /// When it stopped answering.
    pub since: UnixMs,
    /// Whether it answers again.
    pub is_over: bool,
}

/// The state of all lines at one time.
#[derive(Debug, Default)]
pub struct Survey {
    /// The places with enough measurable lines, by name.
    pub places: BTreeMap<String, PlaceQuality>,
    /// The sessions that lose the most, worst first.
    pub worst_lines: Vec<SessionId>,
    /// The last silence of each line that has had one.
    pub silences: Vec<Silence>,
    /// The number of measurable lines.
    pub measured: u32,
}

impl Survey {
    /// Returns the worst places: those with an outage first, and then by their loss.
    #[must_use]
    pub fn worst_places(&self) -> Vec<PlaceQuality> {
        let mut all = Vec::from_iter(self.places.values());
        all.sort_by_key(|place| {
            Reverse((place.outage_since.is_some(), place.loss_permille, place.rtt_ms))
        });
        all.into_iter().take(RANKED_MAX).cloned().collect()
    }
}

/// The recent results of each session. A copy shares them, so that a survey needs no lock.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lines(BTreeMap<SessionId, Arc<Line>>);

impl Lines {
    /// Adds a probe's round-trip time, or `None` if it was lost. Returns whether the line is measurable.
    pub(crate) fn add(
        &mut self,
        session: SessionId,
        rtt_ms: Option<u32>,
        activity: Activity,
        now: UnixMs,
    ) -> bool {
        let line = Arc::make_mut(self.0.entry(session).or_default());
        line.add(rtt_ms, activity, now);
        line.reach() != Reach::NotMeasurable
    }

    /// Notes a session's present traffic in bit/s, for the sums of its places.
    pub(crate) fn set_rate(&mut self, session: SessionId, bps: DownAndUp<u64>) {
        if let Some(line) = self.0.get_mut(&session) {
            Arc::make_mut(line).bps = bps;
        }
    }

    pub(crate) fn retain(&mut self, exists: impl Fn(SessionId) -> bool) {
        self.0.retain(|id, _| exists(*id));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes time in proportion to the sessions.
    pub(crate) fn survey<'a>(
        &self,
        sessions: impl Iterator<Item = &'a Session>,
        limits: &LimitTree,
    ) -> Survey {
        let mut survey = Survey::default();
        let mut places = Places::default();
        let mut lossy = Vec::new();
        for session in sessions {
            let Some(line) = self.0.get(&session.id) else { continue };
            let silence = match line.reach() {
                Reach::NotMeasurable => continue,
                Reach::SilentSince(since) => Some((since, false)),
                Reach::Answering => line.former_silence().map(|since| (since, true)),
            };
            if let Some((since, is_over)) = silence {
                survey.silences.push(Silence { session: session.id, since, is_over });
            }
            survey.measured += 1;
            places.add(line, places_of(session, limits));
            let figures = line.figures();
            if figures.is_lossy() && figures.lost >= LOST_MIN {
                lossy.push((Reverse(figures.loss_permille()), session.id));
            }
        }
        lossy.sort_unstable();
        survey.worst_lines = lossy.into_iter().take(RANKED_MAX).map(|(_, id)| id).collect();
        survey.places = places.finish();
        survey
    }

    /// Returns the figures of a session's line, and the one finding that support needs first.
    pub(crate) fn judge(
        &self,
        session: &Session,
        limits: &LimitTree,
        survey: &Survey,
        now: UnixMs,
    ) -> LineQuality {
        let unprobed = Line::default();
        let line = self.0.get(&session.id).map_or(&unprobed, |line| line);
        let names = places_of(session, limits);
        let places = Vec::from_iter(names.iter().filter_map(|name| survey.places.get(name)));
        let (fault, summary) = finding(line, &places, now);
        let figures =
            if line.reach() == Reach::NotMeasurable { None } else { Some(line.figures()) };
        LineQuality {
            session: session.id,
            username: session.account().to_owned(),
            place: places.first().map(|place| place.name.clone()),
            fault,
            summary,
            rtt_ms: figures.and_then(|figures| figures.rtt_ms),
            loss_permille: figures.map(line::Figures::loss_permille),
        }
    }
}

/// Formats the time since `since_s`.
fn duration(since_s: u64, now: UnixMs) -> String {
    status::duration(now.as_secs().saturating_sub(since_s))
}

/// Returns the place that a fault belongs to. `affected` counts the lines that have it, and is 0 for a sound place.
///
/// A wider place is named only if most of its other lines have the fault too. Otherwise a large sector's fault would be
/// blamed on its tower.
fn widest<'a>(
    places: &[&'a PlaceQuality],
    affected: fn(&PlaceQuality) -> u32,
) -> Option<&'a PlaceQuality> {
    let (&nearest, wider) = places.split_first()?;
    if affected(nearest) == 0 {
        return None;
    }
    let mut found = nearest;
    for &place in wider {
        let others = place.lines.saturating_sub(found.lines);
        // A place without other lines says nothing more.
        if others == 0 {
            continue;
        }
        if 2 * affected(place).saturating_sub(affected(found)) <= others {
            break;
        }
        found = place;
    }
    Some(found)
}

/// Returns the first finding that applies. `places` are those of the line, nearest first.
fn finding(line: &Line, places: &[&PlaceQuality], now: UnixMs) -> (LineFault, String) {
    if line.reach() != Reach::Answering
        && let Some(place) =
            widest(places, |place| if place.outage_since.is_some() { place.silent } else { 0 })
    {
        let PlaceQuality { name, lines, silent, .. } = place;
        let lasted = duration(place.outage_since.unwrap_or_default(), now);
        return (
            LineFault::PlaceSilent,
            format!("{silent} of {lines} lines at {name} have been silent for {lasted}."),
        );
    }
    match line.reach() {
        Reach::NotMeasurable => {
            return (
                LineFault::NotMeasurable,
                "Not measurable: its router has not answered probes.".to_owned(),
            );
        }
        Reach::SilentSince(since) => {
            let lasted = duration(since.as_secs(), now);
            return (LineFault::Silent, format!("This line has been silent for {lasted}."));
        }
        Reach::Answering => {}
    }
    if let Some(place) = widest(places, |place| if place.is_lossy() { place.lossy } else { 0 }) {
        let loss = percent(place.loss_permille);
        return (
            LineFault::PlaceLoses,
            format!("Most lines at {} lose packets, {loss} on average.", place.name),
        );
    }
    let figures = line.figures();
    if figures.is_lossy() && figures.lost >= LOST_MIN {
        let loss = percent(figures.loss_permille());
        let neighbours = if places.is_empty() { "" } else { "; most of its neighbours do not" };
        return (LineFault::Loses, format!("This line loses {loss}{neighbours}."));
    }
    if let Some((lowest, loaded)) = line.queueing(now) {
        return (
            LineFault::Queueing,
            format!("Latency rises from {lowest} to {loaded} ms while this line is full."),
        );
    }
    (LineFault::None, "No fault measured.".to_owned())
}
