//! Session history: terminate causes, drop count, and the online timeline.

use super::Snapshot;
use crate::chart::TimeSpan;
use crate::text;
use api::types::past::{LineHistory, PastSession};
use model::UnixMs;
use std::collections::BTreeMap;

pub(super) const DAY_S: u64 = 86_400;
/// Width of the timeline's view box.
pub(super) const WIDTH: u64 = 300;

/// Returns the x coordinate of a time.
fn x_of(at: u64, span: TimeSpan) -> u64 {
    at.saturating_sub(span.from) * WIDTH / span.length_s().max(1)
}

/// Describes a terminate cause.
pub(crate) fn why(reason: &str) -> &str {
    match reason {
        "user_request" => "closed by the router",
        "lost_carrier" => "lost carrier",
        "expired" => "lease expired",
        "admin_reset" => "administrative disconnect",
        "lease_ended" => "lease ended by an operator",
        "declined" => "address declined",
        "replaced" => "replaced by a new session",
        "negotiation_failed" => "negotiation failed",
        "session_timeout" => "session timeout",
        "idle_timeout" => "idle timeout",
        other => other,
    }
}

/// Returns the number of drops in the last 24 hours and the most frequent cause. Disconnects by an operator do not
/// count.
pub(super) fn drops(past: &[PastSession], now: UnixMs) -> Option<(usize, &str)> {
    let recent = past.iter().filter(|one| one.ended_at + DAY_S > now.as_secs());
    let mut reasons: BTreeMap<&str, usize> = BTreeMap::new();
    for one in recent.filter(|one| !matches!(&*one.reason, "admin_reset" | "lease_ended")) {
        *reasons.entry(&one.reason).or_default() += 1;
    }
    let times = reasons.values().sum();
    let (reason, _) = reasons.into_iter().max_by_key(|(_, times)| *times)?;
    Some((times, why(reason)))
}

/// Returns for how many seconds back anything is known about the subscriber; a day if nothing is.
pub(super) fn recorded_s(snapshot: &Snapshot, line: Option<&LineHistory>, now: UnixMs) -> u64 {
    let current = snapshot.session.iter().map(|session| session.started_at);
    let past = snapshot.past.iter().map(|past| past.started_at);
    let steps = line.into_iter().flat_map(|line| &line.steps).map(|step| step.at);
    match current.chain(past).chain(steps).min() {
        Some(first) => now.as_secs().saturating_sub(first),
        None => DAY_S,
    }
}

/// Online timeline of the period of the charts, oldest on the left.
pub(super) struct Timeline {
    /// The x coordinate and width of each session.
    pub(super) online: Vec<(u64, u64)>,
    pub(super) caption: String,
}

/// Builds the online timeline of the last `period_s` seconds, which are whole hours.
pub(super) fn timeline(snapshot: &Snapshot, now: UnixMs, period_s: u64) -> Timeline {
    let to = now.as_secs();
    let span = TimeSpan::ending_at(to, period_s);
    let current = snapshot.session.iter().map(|session| (session.started_at, to));
    let past = snapshot.past.iter().map(|past| (past.started_at, past.ended_at));
    let all = current.chain(past).filter(|(_, end)| *end > span.from);
    let all: Vec<_> = all.map(|(begin, end)| (begin.max(span.from), end.min(to))).collect();
    let online_s =
        all.iter().map(|(begin, end)| end.saturating_sub(*begin)).sum::<u64>().min(period_s);
    let period = match period_s / 3600 {
        1 => "the last hour".to_owned(),
        hours => format!("the last {hours} hours"),
    };
    let caption = if online_s == 0 {
        format!("Offline for {period}")
    } else if online_s == period_s {
        format!("Online for {period}")
    } else {
        format!("Online for {} of {period}", text::duration(online_s))
    };
    let mut online = Vec::new();
    for (begin, end) in all {
        let x = x_of(begin, span);
        // Even the shortest session is visible.
        let width = x_of(end, span).saturating_sub(x).max(1);
        online.push((x, width));
    }
    Timeline { online, caption }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subscriber::snapshot::example::{NOW, past, session, snapshot};

    #[test]
    fn drops_cover_one_day_and_exclude_administrative_disconnects() {
        let ended = [
            past("admin_reset", 10),
            past("lost_carrier", 100),
            past("user_request", 200),
            past("lost_carrier", 300),
            past("user_request", 2 * DAY_S),
        ];
        assert_eq!(drops(&ended, NOW), Some((3, "lost carrier")));
        assert_eq!(drops(&ended[..1], NOW), None);
    }

    #[test]
    fn the_timeline_positions_each_session() {
        let mut snapshot = snapshot(Some(session("active", DAY_S / 4)));
        snapshot.past = vec![past("lost_carrier", DAY_S / 2), past("lost_carrier", 2 * DAY_S)];
        let timeline = timeline(&snapshot, NOW, DAY_S);
        assert_eq!(timeline.online, [(225, 75), (137, 13)]);
        assert_eq!(timeline.caption, "Online for 7 hours of the last 24 hours");
        snapshot.session = Some(session("active", 3 * DAY_S));
        assert_eq!(super::timeline(&snapshot, NOW, 3600).caption, "Online for the last hour");
    }

    #[test]
    fn the_recording_begins_with_the_oldest_session() {
        assert_eq!(recorded_s(&snapshot(None), None, NOW), DAY_S);
        let mut snapshot = snapshot(Some(session("active", 420)));
        assert_eq!(recorded_s(&snapshot, None, NOW), 420);
        snapshot.past = vec![past("lost_carrier", 500)];
        assert_eq!(recorded_s(&snapshot, None, NOW), 4100);
    }
}
