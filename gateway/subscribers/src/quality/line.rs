//! The results of one session's recent probes.

use model::{DownAndUp, UnixMs};
use std::collections::VecDeque;
use std::num::NonZeroU16;

/// The number of probes by which a line is judged: half an hour's, at the usual interval.
const PROBES_KEPT: usize = 180;
/// A place has many lines, so five minutes of each are enough.
pub(super) const PROBES_FOR_PLACE: usize = 30;
/// A line is silent once this many probes in a row are lost.
const SILENT_AFTER: u16 = 3;
/// A run of this length is an outage, a router that was switched off or one that ignores probes, and not packet loss.
const LONG_RUN: u16 = 10;
/// Heavy loss makes short runs by chance, so only a run of this length is remembered as a silence.
const REMEMBERED_RUN: u16 = 6;
/// The number of round-trip times that are kept from while the line was full, and for how long they count.
const LOADED_KEPT: usize = 5;
const LOADED_VALID_MS: u64 = 30 * 60_000;

/// How much a session sends and receives when a probe's result comes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Activity {
    /// It has sent nothing for some seconds.
    Idle,
    Sending,
    /// It uses most of its rate in some direction.
    Full,
}

/// Whether a line answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reach {
    NotMeasurable,
    Answering,
    SilentSince(UnixMs),
}

/// The probes that were lost since the last answer.
#[derive(Clone, Copy, Debug)]
struct Run {
    since: UnixMs,
    length: u16,
    /// Whether the router has sent traffic long after its last answer.
    has_traffic: bool,
}

/// The counts and the median round-trip time of some probes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Figures {
    pub(super) probes: u32,
    pub(super) lost: u32,
    pub(super) rtt_ms: Option<u16>,
}

impl Figures {
    pub(super) fn loss_permille(self) -> u16 {
        let rounded = (u64::from(self.lost) * 1000 + u64::from(self.probes / 2))
            / u64::from(self.probes.max(1));
        u16::try_from(rounded).unwrap_or(u16::MAX)
    }

    pub(super) fn is_lossy(self) -> bool {
        self.loss_permille() > 20
    }
}

pub(super) fn median(mut values: Vec<u16>) -> Option<u16> {
    if values.is_empty() {
        return None;
    }
    let middle = values.len() / 2;
    Some(*values.select_nth_unstable(middle).1)
}

/// The recent probes of one session.
#[derive(Clone, Debug, Default)]
pub(super) struct Line {
    /// Round-trip times in milliseconds up to the last answer, oldest first. `None` is a lost probe.
    results: VecDeque<Option<NonZeroU16>>,
    run: Option<Run>,
    /// The start of the last silence that has ended.
    former_silence: Option<UnixMs>,
    loaded: VecDeque<(UnixMs, u16)>,
    /// The traffic at the last probe, in bit/s.
    pub(super) bps: DownAndUp<u64>,
}

impl Line {
    pub(super) fn add(&mut self, rtt_ms: Option<u32>, activity: Activity, now: UnixMs) {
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
            if run.length < LONG_RUN {
                (0..run.length).for_each(|_| self.push(None));
            }
            if run.length >= REMEMBERED_RUN && !run.has_traffic {
                self.former_silence = Some(run.since);
            }
        }
        let rtt_ms = u16::try_from(rtt_ms).unwrap_or(u16::MAX).max(1);
        self.push(NonZeroU16::new(rtt_ms));
        if activity == Activity::Full {
            if self.loaded.len() == LOADED_KEPT {
                self.loaded.pop_front();
            }
            self.loaded.push_back((now, rtt_ms));
        }
    }

    fn push(&mut self, result: Option<NonZeroU16>) {
        if self.results.len() == PROBES_KEPT {
            self.results.pop_front();
        }
        self.results.push_back(result);
    }

    pub(super) fn reach(&self) -> Reach {
        match self.run {
            _ if self.results.is_empty() => Reach::NotMeasurable,
            Some(run) if run.has_traffic && run.length >= LONG_RUN => Reach::NotMeasurable,
            Some(run) if !run.has_traffic && run.length >= SILENT_AFTER => {
                Reach::SilentSince(run.since)
            }
            Some(_) | None => Reach::Answering,
        }
    }

    pub(super) fn former_silence(&self) -> Option<UnixMs> {
        self.former_silence
    }

    /// Returns the figures of all probes that are kept.
    pub(super) fn figures(&self) -> Figures {
        self.figures_of_last(PROBES_KEPT)
    }

    pub(super) fn figures_of_last(&self, count: usize) -> Figures {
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

    /// Returns the lowest round-trip time and the usual one while the line is full, if the rise would disturb a call.
    pub(super) fn queueing(&self, now: UnixMs) -> Option<(u16, u16)> {
        const RISE_MIN_MS: u16 = 50;
        let recent =
            self.loaded.iter().filter(|(at, _)| now.0.saturating_sub(at.0) < LOADED_VALID_MS);
        let times = Vec::from_iter(recent.map(|(_, rtt_ms)| *rtt_ms));
        // One slow reply may be the router's own doing.
        if times.len() < 3 {
            return None;
        }
        let lowest = self.results.iter().flatten().min()?.get();
        let loaded = median(times)?;
        if loaded.saturating_sub(lowest) >= RISE_MIN_MS { Some((lowest, loaded)) } else { None }
    }
}
