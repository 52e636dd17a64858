//! Sessions that have ended: how often the line was lost, and a strip of the last day.

use super::Known;
use crate::chart::place;
use crate::text;
use api::types::past::PastSession;
use model::UnixMs;
use std::collections::BTreeMap;

pub(super) const DAY_S: u64 = 86_400;

/// Why a session has ended, in words that follow `because`.
pub(crate) fn why(reason: &str) -> &str {
    match reason {
        "user_request" => "its router hung up",
        "lost_carrier" => "its line went silent",
        "expired" => "its lease ran out",
        "admin_reset" => "it was disconnected here",
        "declined" => "it declined the address",
        "replaced" => "its router called anew",
        "negotiation_failed" => "the login came to nothing",
        "session_timeout" => "its time was up",
        "idle_timeout" => "it had been idle",
        other => other,
    }
}

/// How often it went offline within a day, not counting what was done here, and the most frequent reason.
pub(super) fn drops(past: &[PastSession], now: UnixMs) -> Option<(usize, &str)> {
    let recent = past.iter().filter(|one| one.ended_at + DAY_S > now.as_secs());
    let mut reasons: BTreeMap<&str, usize> = BTreeMap::new();
    for one in recent.filter(|one| one.reason != "admin_reset") {
        *reasons.entry(&one.reason).or_default() += 1;
    }
    let times = reasons.values().sum();
    let (reason, _) = reasons.into_iter().max_by_key(|(_, times)| *times)?;
    Some((times, why(reason)))
}

/// The last 24 hours, from the left.
pub(super) struct Strip {
    /// Where each session begins, and how wide it is.
    pub(super) online: Vec<(u64, u64)>,
    pub(super) words: String,
}

/// Draws when it was online.
pub(super) fn strip(known: &Known, now: UnixMs) -> Strip {
    let to = now.as_secs();
    let span = (to.saturating_sub(DAY_S), to);
    let present = known.session.iter().map(|session| (session.started_at, to));
    let past = known.past.iter().map(|past| (past.started_at, past.ended_at));
    let all = present.chain(past).filter(|(_, end)| *end > span.0);
    let all: Vec<_> = all.map(|(begin, end)| (begin.max(span.0), end.min(to))).collect();
    let online_s =
        all.iter().map(|(begin, end)| end.saturating_sub(*begin)).sum::<u64>().min(DAY_S);
    let words = match online_s {
        0 => "Offline for the last 24 hours".to_owned(),
        DAY_S => "Online for the last 24 hours".to_owned(),
        _ => format!("Online for {} of the last 24 hours", text::ago(online_s)),
    };
    let width = |begin, end| place(end, span).saturating_sub(place(begin, span)).max(1);
    let online = all.into_iter().map(|(begin, end)| (place(begin, span), width(begin, end)));
    Strip { online: online.collect(), words }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subscriber::snapshot::example::{NOW, known, past, session};

    #[test]
    fn drops_are_those_of_a_day_that_nobody_here_has_caused() {
        let ended = [
            past("admin_reset", 10),
            past("lost_carrier", 100),
            past("user_request", 200),
            past("lost_carrier", 300),
            past("user_request", 2 * DAY_S),
        ];
        assert_eq!(drops(&ended, NOW), Some((3, "its line went silent")));
        assert_eq!(drops(&ended[..1], NOW), None);
    }

    #[test]
    fn the_strip_has_each_session_in_its_place() {
        let mut known = known(Some(session("active", DAY_S / 4)));
        known.past = vec![past("lost_carrier", DAY_S / 2), past("lost_carrier", 2 * DAY_S)];
        let strip = strip(&known, NOW);
        assert_eq!(strip.online, [(225, 75), (137, 13)]);
        assert_eq!(strip.words, "Online for 7 hours of the last 24 hours");
        known.session = Some(session("active", 3 * DAY_S));
        assert_eq!(super::strip(&known, NOW).words, "Online for the last 24 hours");
    }
}
