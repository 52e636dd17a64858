//! The latency and loss of every line and place, from the results of the active nodes' probes. No I/O and no clock.
//!
//! Every node gets all results, so a takeover loses nothing. [`Lines`] keeps each line's recent results, and a
//! [`Survey`] of them is made every few seconds. A line is judged beside the survey of its places.

mod places;

pub use places::{location_of, places_of};

use config::LimitTree;
use context::peer::probed_line::{
    Activity, Figures, LineKey, Location, ProbedLine, Queueing, Reach,
};
use imbl::OrdMap;
use model::{Attachment, DownAndUp, Session, SessionId, UnixMs};
use places::Places;
use raft_store::State;
use status::quality::{LineFault, LineQuality, PlaceQuality, percent};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

/// A line without a session is kept this long: for its reconnect, or as a silent line of its place.
const OFFLINE_KEPT_MS: u64 = 86_400_000;
/// At this number of lines, those without a session are dropped.
const LINES_MAX: usize = 200_000;
/// Allows for the delay of results, when lines that fall silent together are told from others.
const OUTAGE_SLACK: Duration = Duration::from_secs(20);
/// The number of places and of lines in a ranking.
const RANKED_MAX: usize = 100;
/// A line with this many silences in an hour is unstable. Support's own advice causes one or two.
const UNSTABLE_SILENCES: usize = 3;
/// This much traffic can fill a weak radio link, however fast its plan is.
const BUSY_BPS: u64 = 256_000;
const HOUR_MS: u64 = 3_600_000;

/// A time in which a line was silent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Silence {
    /// Where the line is attached.
    pub attachment: Attachment,
    /// Its accounting name.
    pub account: String,
    /// When it stopped answering.
    pub since: UnixMs,
    /// When it answered again.
    pub until: Option<UnixMs>,
}

impl Silence {
    /// Returns whether the line was silent at a time.
    #[must_use]
    pub fn covers(&self, at: UnixMs) -> bool {
        self.since <= at && self.until.is_none_or(|until| at <= until)
    }
}

/// The state of all lines at one time.
#[derive(Debug, Default)]
pub struct Survey {
    /// The places with enough measurable lines, by name.
    pub places: BTreeMap<String, PlaceQuality>,
    /// The sessions that lose the most, worst first.
    pub worst_lines: Vec<SessionId>,
    /// The number of measurable sessions.
    pub measured: u32,
}

/// Returns whether a line loses clearly more than most of its neighbours over the same time. After a fault of the whole
/// place, every line still has lost probes.
fn stands_out(line: &ProbedLine, place: &PlaceQuality) -> bool {
    line.shown_figures().loss_permille() > 3 * place.median_loss_permille
}

impl Survey {
    /// Returns the places of a line that have enough lines, nearest first.
    fn places_of(&self, location: &Location, limits: &LimitTree) -> Vec<&PlaceQuality> {
        places_of(location, limits).iter().filter_map(|name| self.places.get(name)).collect()
    }

    /// Returns the worst places: those with an outage first, then the lossy and the slow ones.
    #[must_use]
    pub fn worst_places(&self) -> Vec<PlaceQuality> {
        let mut all = Vec::from_iter(self.places.values());
        all.sort_by_key(|place| {
            let has_fault = place.is_lossy() || place.slower_than_ms.is_some();
            Reverse((place.outage_since.is_some(), has_fault, place.loss_permille, place.rtt_ms))
        });
        all.into_iter().take(RANKED_MAX).cloned().collect()
    }
}

/// The recent results of each line. A copy takes constant time, so that work on all lines needs no lock.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lines(OrdMap<LineKey, Arc<ProbedLine>>);

/// The result of a probe, and the session's traffic at that time.
#[derive(Clone, Copy)]
pub(crate) struct Outcome {
    /// `None` if the probe was lost.
    pub(crate) rtt_ms: Option<u32>,
    pub(crate) bps: DownAndUp<u64>,
}

fn activity(bps: DownAndUp<u64>) -> Activity {
    // Traffic towards a dead line is counted too, so only the upload shows that the router is there.
    if bps.up == 0 {
        Activity::Idle
    } else if bps.down.max(bps.up) < BUSY_BPS {
        Activity::Sending
    } else {
        Activity::Busy
    }
}

impl Lines {
    /// Adds the result of a probe. Returns whether the line is measurable.
    pub(crate) fn add(
        &mut self,
        session: &Session,
        limits: &LimitTree,
        outcome: Outcome,
        now: UnixMs,
    ) -> bool {
        let location = location_of(session, limits);
        let line = self.0.entry(LineKey::of(session));
        let line = line.or_insert_with(|| Arc::new(ProbedLine::new(location.clone(), now)));
        let line = Arc::make_mut(line);
        line.location = location;
        line.bps = outcome.bps;
        line.add(outcome.rtt_ms, activity(outcome.bps), now);
        line.reach() != Reach::NotMeasurable
    }

    /// Returns the silent lines whose routers answer on a newer line, because they were moved to another VLAN.
    fn moved(&self) -> Self {
        let mut silent = BTreeMap::new();
        for (key, line) in &self.0 {
            if let Reach::SilentSince(_) = line.reach() {
                silent.insert((&key.account, line.location.attachment.mac), (key, line));
            }
        }
        let mut moved = Self::default();
        for (key, line) in self.0.iter().filter(|(_, line)| line.reach() == Reach::Answering) {
            if let Some(&(old_key, old)) = silent.get(&(&key.account, line.location.attachment.mac))
                && old.first_probed_at < line.first_probed_at
            {
                moved.0.insert(old_key.clone(), old.clone());
            }
        }
        moved
    }

    /// Returns the lines that have moved, or have been without a session for long.
    pub(crate) fn stale(&self, state: &State, now: UnixMs) -> Self {
        let mut stale = self.moved();
        let has_room = self.0.len() < LINES_MAX;
        for (key, line) in &self.0 {
            let is_recent = now.0.saturating_sub(line.last_probed_at.0) < OFFLINE_KEPT_MS;
            let is_kept = state.session(line.location.session).is_some() || (is_recent && has_room);
            if !is_kept {
                stale.0.insert(key.clone(), line.clone());
            }
        }
        stale
    }

    /// Removes the given lines, except those that have a new session by now.
    pub(crate) fn remove(&mut self, stale: &Self) {
        for (key, old) in &stale.0 {
            if self.0.get(key).is_some_and(|line| line.location.session == old.location.session) {
                self.0.remove(key);
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the lines whose keys sort after `key`.
    pub(crate) fn after(
        &self,
        key: Option<&LineKey>,
    ) -> impl Iterator<Item = (LineKey, ProbedLine)> {
        let start = key.map_or(Bound::Unbounded, Bound::Excluded);
        self.0
            .range::<_, LineKey>((start, Bound::Unbounded))
            .map(|(key, line)| (key.clone(), (**line).clone()))
    }

    /// Takes another node's record of a line, if that knows more.
    pub(crate) fn merge(&mut self, key: LineKey, line: ProbedLine) {
        if self.0.get(&key).is_none_or(|own| line.first_probed_at < own.first_probed_at) {
            self.0.insert(key, Arc::new(line));
        }
    }

    /// Returns the silences that are not over, and the last ones of each line that are.
    pub(crate) fn silences(&self) -> Vec<Silence> {
        let mut all = Vec::new();
        for (key, line) in &self.0 {
            for (since, until) in line.silences() {
                let attachment = line.location.attachment;
                all.push(Silence { attachment, account: key.account.clone(), since, until });
            }
        }
        all
    }

    /// Takes time in proportion to the lines. `round` is the time in which each line is probed once.
    pub(crate) fn survey(
        &self,
        state: &State,
        limits: &LimitTree,
        round: Duration,
        now: UnixMs,
    ) -> Survey {
        let mut survey = Survey::default();
        let mut places = Places::default();
        let mut lossy = Vec::new();
        for line in self.0.values() {
            let is_online = state.session(line.location.session).is_some();
            match line.reach() {
                Reach::NotMeasurable => continue,
                Reach::Answering if !is_online => continue,
                // The PPP sessions of a dead tower soon end, and its outage must not end with them.
                Reach::Answering | Reach::SilentSince(_) => {}
            }
            places.add(line, places_of(&line.location, limits));
            if !is_online {
                continue;
            }
            survey.measured += 1;
            if line.shown_figures().is_surely_lossy() {
                lossy.push(line);
            }
        }
        survey.places = places.finish(round + OUTAGE_SLACK);
        lossy.retain(|line| {
            let (fault, _) = finding(line, &survey.places_of(&line.location, limits), now);
            fault != LineFault::None
        });
        lossy.sort_by_cached_key(|line| Reverse(line.shown_figures().loss_permille()));
        survey.worst_lines =
            lossy.iter().take(RANKED_MAX).map(|line| line.location.session).collect();
        survey
    }

    /// Returns the worst online lines of a place: the silent ones first, and then by their loss. Takes time in proportion
    /// to all sessions.
    pub(crate) fn worst_at(
        &self,
        place: &str,
        state: &State,
        limits: &LimitTree,
        survey: &Survey,
        now: UnixMs,
    ) -> Vec<LineQuality> {
        let mut lines = Vec::new();
        for session in state.sessions() {
            let places = places_of(&location_of(session, limits), limits);
            if places.iter().any(|name| name == place) {
                lines.push(self.judge(session, limits, survey, now));
            }
        }
        lines.sort_by_key(|line| {
            let is_silent = matches!(line.fault, LineFault::Silent | LineFault::PlaceSilent);
            Reverse((is_silent, line.loss_permille, line.rtt_ms))
        });
        lines.truncate(RANKED_MAX);
        lines
    }

    /// Returns the figures of a session's line, and the one finding that support needs first.
    pub(crate) fn judge(
        &self,
        session: &Session,
        limits: &LimitTree,
        survey: &Survey,
        now: UnixMs,
    ) -> LineQuality {
        let location = location_of(session, limits);
        let places = survey.places_of(&location, limits);
        let unprobed = ProbedLine::new(location, now);
        let line = self.0.get(&LineKey::of(session)).map_or(&unprobed, |line| line);
        let (fault, summary) = finding(line, &places, now);
        let figures =
            if line.reach() == Reach::NotMeasurable { None } else { Some(line.shown_figures()) };
        LineQuality {
            session: session.id,
            username: session.account().to_owned(),
            place: places.first().map(|place| place.name.clone()),
            fault,
            summary,
            rtt_ms: figures.and_then(|figures| figures.rtt_ms),
            loss_permille: figures.map(Figures::loss_permille),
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
fn finding(line: &ProbedLine, places: &[&PlaceQuality], now: UnixMs) -> (LineFault, String) {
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
                "Not measurable: its router does not answer probes.".to_owned(),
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
    finding_of_answering(line, places.first().copied(), now)
}

/// Returns the first finding for a line that answers, at a place that loses no packets now.
fn finding_of_answering(
    line: &ProbedLine,
    place: Option<&PlaceQuality>,
    now: UnixMs,
) -> (LineFault, String) {
    let figures = line.shown_figures();
    if figures.is_surely_lossy() && place.is_none_or(|place| stands_out(line, place)) {
        let loss = percent(figures.loss_permille());
        let neighbours = if place.is_none() { "" } else { "; most of its neighbours do not" };
        return (LineFault::Loses, format!("This line loses {loss}{neighbours}."));
    }
    let silences =
        line.silences().filter(|(since, _)| now.0.saturating_sub(since.0) < HOUR_MS).count();
    if silences >= UNSTABLE_SILENCES {
        return (
            LineFault::Unstable,
            format!("This line fell silent {silences} times in the last hour."),
        );
    }
    if let Some(PlaceQuality {
        name, rtt_ms: Some(rtt_ms), slower_than_ms: Some(usual_ms), ..
    }) = place
    {
        return (
            LineFault::PlaceSlow,
            format!("Latency at {name} is {rtt_ms} ms, and usually {usual_ms} ms."),
        );
    }
    if let Some(Queueing { lowest_ms, busy_ms, .. }) = line.queueing(now) {
        return (
            LineFault::Queueing,
            format!("Latency rises from {lowest_ms} to {busy_ms} ms while this line is busy."),
        );
    }
    if let Some(PlaceQuality { name, .. }) = place
        && figures.is_surely_lossy()
    {
        return (
            LineFault::None,
            format!("This line has lost packets lately, like others at {name}."),
        );
    }
    if figures.is_lossy() {
        let Figures { lost, probes, .. } = figures;
        return (LineFault::None, format!("Too few probes to tell: {lost} of {probes} were lost."));
    }
    (LineFault::None, "No fault measured.".to_owned())
}
