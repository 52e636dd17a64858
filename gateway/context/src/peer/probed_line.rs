//! The recent probes of one subscriber's line. They outlast its sessions, because bad lines reconnect most often.

use model::{Attachment, DownAndUp, Session, SessionId, UnixMs};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::num::NonZeroU16;

/// The number of probes by which a line is judged: half an hour's, at the usual interval.
const PROBES_KEPT: usize = 180;
/// The probes that say how a line is now: those of five minutes.
pub const RECENT_PROBES: usize = 30;
/// A line that has lost fewer probes has had bad luck, whatever share they are.
const LOST_MIN: u32 = 3;
/// A route may change for good, so a line's lowest round-trip time is measured anew after a day.
const USUAL_VALID_MS: u64 = 86_400_000;
/// A line is silent once this many probes in a row are lost. That is a reboot, a cut or a router that was switched
/// off, and not packet loss.
const SILENT_AFTER: u16 = 3;
/// A router that sends traffic but misses this many probes in a row ignores them.
const IGNORED_AFTER: u16 = 10;
const SILENCES_KEPT: usize = 8;
/// Queueing is judged by this many probes of a busy line. One slow reply may be the router's own doing.
const BUSY_PROBES: usize = 3;
/// A smaller rise of the round-trip time does not disturb a call.
pub const RISE_MIN_MS: u16 = 50;
const QUEUEING_VALID_MS: u64 = 30 * 60_000;

/// The identity of a line across its sessions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LineKey {
    /// `None` for L2TP, where each call has another attachment.
    host: Option<Attachment>,
    /// The accounting name.
    pub account: String,
}

impl LineKey {
    /// Returns the key of a session's line.
    #[must_use]
    pub fn of(session: &Session) -> Self {
        let is_call = session.attachment.l2tp_call().is_some();
        let host = if is_call { None } else { Some(session.attachment) };
        Self { host, account: session.account().to_owned() }
    }
}

/// Where a line was at its last probe.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Location {
    /// Its session, which may have ended since.
    pub session: SessionId,
    /// That session's attachment.
    pub attachment: Attachment,
    /// The name of its lowest shared limit.
    pub limit: Option<String>,
}

/// How much a session sends and receives when a probe's result comes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    /// It has sent nothing for some seconds.
    Idle,
    /// It has a little traffic.
    Sending,
    /// It has enough traffic to fill a slow line.
    Busy,
}

/// Whether a line answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Its router has never answered, or ignores probes.
    NotMeasurable,
    /// It answers, although it may lose some probes.
    Answering,
    /// It has stopped answering.
    SilentSince(UnixMs),
}

/// The probes that were lost since the last answer.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Run {
    since: UnixMs,
    length: u16,
    /// Whether the router has sent traffic long after its last answer.
    has_traffic: bool,
}

/// The counts and the median round-trip time of some probes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Figures {
    /// The number of probes.
    pub probes: u32,
    /// Those without a reply.
    pub lost: u32,
    /// The median round-trip time of the others.
    pub rtt_ms: Option<u16>,
}

impl Figures {
    /// Returns the loss in thousandths.
    #[must_use]
    pub fn loss_permille(self) -> u16 {
        let rounded = (u64::from(self.lost) * 1000 + u64::from(self.probes / 2))
            / u64::from(self.probes.max(1));
        u16::try_from(rounded).unwrap_or(u16::MAX)
    }

    /// Returns whether more than 2 % are lost.
    #[must_use]
    pub fn is_lossy(self) -> bool {
        self.loss_permille() > 20
    }

    /// Returns whether it is lossy, and not just by chance.
    #[must_use]
    pub fn is_surely_lossy(self) -> bool {
        self.is_lossy() && self.lost >= LOST_MIN
    }
}

/// Returns the median, or the higher of the two middle values.
#[must_use]
pub fn median(mut values: Vec<u16>) -> Option<u16> {
    if values.is_empty() {
        return None;
    }
    let middle = values.len() / 2;
    Some(*values.select_nth_unstable(middle).1)
}

/// A rise of the round-trip time while the line was busy.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Queueing {
    at: UnixMs,
    /// The line's own round-trip time.
    pub lowest_ms: u16,
    /// The usual time under load.
    pub busy_ms: u16,
}

/// The recent probes of one line.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ProbedLine {
    /// Where it is.
    pub location: Location,
    /// Of two nodes' records of a line, the one that begins earlier knows more.
    pub first_probed_at: UnixMs,
    /// When its last result came.
    pub last_probed_at: UnixMs,
    /// Its traffic at that time, in bit/s.
    #[serde(skip)]
    pub bps: DownAndUp<u64>,
    /// Round-trip times in milliseconds up to the last answer, oldest first. `None` is a lost probe.
    results: VecDeque<Option<NonZeroU16>>,
    run: Option<Run>,
    /// The start and the end of its last silences, oldest first.
    silences: VecDeque<(UnixMs, UnixMs)>,
    /// The last round-trip times, for as long as the line has been busy.
    busy_times: VecDeque<u16>,
    queueing: Option<Queueing>,
    /// The lowest round-trip time, and when it was last seen.
    lowest: Option<(UnixMs, u16)>,
}

/// Appends a value, and drops the oldest beyond `kept`.
fn push<T>(values: &mut VecDeque<T>, value: T, kept: usize) {
    if values.len() >= kept {
        values.pop_front();
    }
    values.push_back(value);
}

impl ProbedLine {
    /// Returns a line without any probe.
    #[must_use]
    pub fn new(location: Location, now: UnixMs) -> Self {
        Self {
            location,
            first_probed_at: now,
            last_probed_at: now,
            bps: DownAndUp::default(),
            results: VecDeque::new(),
            run: None,
            silences: VecDeque::new(),
            busy_times: VecDeque::new(),
            queueing: None,
            lowest: None,
        }
    }

    /// Adds a probe's round-trip time, or `None` if it was lost.
    pub fn add(&mut self, rtt_ms: Option<u32>, activity: Activity, now: UnixMs) {
        self.last_probed_at = now;
        let Some(rtt_ms) = rtt_ms else {
            let run = self.run.get_or_insert(Run { since: now, length: 0, has_traffic: false });
            run.length = run.length.saturating_add(1);
            // The traffic from just before a cut is reported with a delay, so that of the first losses shows nothing.
            if run.length > SILENT_AFTER && activity != Activity::Idle {
                run.has_traffic = true;
            }
            return;
        };

        // The probes before the first answer have met a router that was still starting.
        if let Some(run) = self.run.take()
            && !self.results.is_empty()
        {
            self.end_run(run, now);
        }
        let rtt_ms = u16::try_from(rtt_ms).unwrap_or(u16::MAX).max(1);
        push(&mut self.results, NonZeroU16::new(rtt_ms), PROBES_KEPT);
        let is_lowest = self.lowest.is_none_or(|(at, lowest_ms)| {
            rtt_ms <= lowest_ms || now.0.saturating_sub(at.0) > USUAL_VALID_MS
        });
        if is_lowest {
            self.lowest = Some((now, rtt_ms));
        }
        if activity == Activity::Busy {
            self.add_busy_time(rtt_ms, now);
        } else {
            self.busy_times.clear();
        }
    }

    fn end_run(&mut self, run: Run, now: UnixMs) {
        if run.length < SILENT_AFTER {
            for _ in 0..run.length {
                push(&mut self.results, None, PROBES_KEPT);
            }
        } else if !run.has_traffic {
            push(&mut self.silences, (run.since, now), SILENCES_KEPT);
        }
    }

    fn add_busy_time(&mut self, rtt_ms: u16, now: UnixMs) {
        push(&mut self.busy_times, rtt_ms, BUSY_PROBES);
        let fastest_ms = self.busy_times.iter().copied().min().unwrap_or(0);
        let lowest_ms = self.lowest_ms().unwrap_or(rtt_ms);
        if self.busy_times.len() == BUSY_PROBES
            && fastest_ms.saturating_sub(lowest_ms) >= RISE_MIN_MS
        {
            let busy_ms = median(self.busy_times.iter().copied().collect()).unwrap_or(rtt_ms);
            self.queueing = Some(Queueing { at: now, lowest_ms, busy_ms });
        }
    }

    /// Returns the lowest round-trip time of about a day, which is that of the line without queues.
    #[must_use]
    pub fn lowest_ms(&self) -> Option<u16> {
        self.lowest.map(|(_, lowest_ms)| lowest_ms)
    }

    /// Returns whether it answers.
    #[must_use]
    pub fn reach(&self) -> Reach {
        match self.run {
            _ if self.results.is_empty() => Reach::NotMeasurable,
            Some(run) if run.has_traffic && run.length >= IGNORED_AFTER => Reach::NotMeasurable,
            Some(run) if !run.has_traffic && run.length >= SILENT_AFTER => {
                Reach::SilentSince(run.since)
            }
            Some(_) | None => Reach::Answering,
        }
    }

    /// Returns the start of each of its last silences, and the end of those that are over.
    pub fn silences(&self) -> impl Iterator<Item = (UnixMs, Option<UnixMs>)> {
        let present = match self.reach() {
            Reach::SilentSince(since) => Some((since, None)),
            Reach::Answering | Reach::NotMeasurable => None,
        };
        self.silences.iter().map(|&(since, until)| (since, Some(until))).chain(present)
    }

    /// Returns the figures of all probes that are kept.
    #[must_use]
    pub fn figures(&self) -> Figures {
        self.figures_of_last(PROBES_KEPT)
    }

    /// Returns the figures to show. They are the recent ones, except for a loss that only a longer time reveals.
    #[must_use]
    pub fn shown_figures(&self) -> Figures {
        let recent = self.figures_of_last(RECENT_PROBES);
        let all = self.figures();
        // A few lost probes in a short time overstate a steady loss.
        let has_worsened =
            recent.is_surely_lossy() && recent.loss_permille() > 2 * all.loss_permille();
        if has_worsened { recent } else { Figures { rtt_ms: recent.rtt_ms, ..all } }
    }

    /// Returns the figures of the newest probes.
    #[must_use]
    pub fn figures_of_last(&self, count: usize) -> Figures {
        let mut figures = Figures::default();
        let mut times = Vec::new();
        for result in self.results.iter().rev().take(count) {
            figures.probes += 1;
            match result {
                Some(rtt_ms) => times.push(rtt_ms.get()),
                None => figures.lost += 1,
            }
        }
        Figures { rtt_ms: median(times), ..figures }
    }

    /// Returns the last queueing, unless that was long ago.
    #[must_use]
    pub fn queueing(&self, now: UnixMs) -> Option<Queueing> {
        self.queueing.filter(|queueing| now.0.saturating_sub(queueing.at.0) < QUEUEING_VALID_MS)
    }
}
