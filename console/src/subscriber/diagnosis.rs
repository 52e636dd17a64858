//! The sentence on top of a subscriber's page: is it online, and if not, is it the house, the line, or us?

use super::Known;
use super::history::{DAY_S, drops, why};
use super::snapshot::STILL_TRIES_S;
use crate::clock::Clock;
use crate::text;
use crate::verdict::{Verdict, Worry, is_served, verdict};
use api::types::SubscriberDetail;
use api::types::local_user::RefusedLogin;
use model::BanScope;

/// So many drops within a day are no accident.
const DROPS_MANY: usize = 3;
const NO_WORD: &str = "Is its router on, and its cable in? Then it is the line.";

/// What to do about a refusal, by its reason.
fn advice(reason: &str) -> &'static str {
    match reason {
        "wrong password" => {
            "The router has another password than we do: one of the two must be typed anew."
        }
        "unknown user" => {
            "No customer is called so: compare the name in the router letter by letter."
        }
        "not active, or expired" => "The customer's time is over, or its login was switched off.",
        "no RADIUS server answers" => "It is on our side: the RADIUS servers must answer again.",
        _ if reason.starts_with("refused by RADIUS") => {
            "The RADIUS server decides this, and its log says why."
        }
        _ => "The login was good, but there is no session for it: an engineer should look.",
    }
}

/// Judges a session that is up.
fn online(known: &Known, session: &SubscriberDetail, clock: &Clock) -> Verdict {
    let name = &known.name;
    let (group, address) = (&session.group, session.ip_address);
    let groups = known.cluster.iter().flat_map(|cluster| &cluster.groups);
    let is_silent = groups.filter(|g| g.name == *group).any(|g| !is_served(g));
    let ban = known.ban.as_ref().filter(|ban| ban.scope == BanScope::All);
    let (worry, sentence, next) = if is_silent {
        let next = "It is on our side: the overview says what to do first.".to_owned();
        (Worry::Now, format!("{name} has no service: no node serves {group}."), next)
    } else if let Some(ban) = ban {
        let since = clock.when(ban.since);
        let next = format!("All packets of {} have been dropped since {since}.", ban.network);
        (Worry::Now, format!("{name} is online, but banned."), next)
    } else if session.state == "disallowed" {
        let next = format!("Somebody here decided that the packets of {address} are dropped.");
        (Worry::Now, format!("{name} is online, but not allowed."), next)
    } else if session.state == "unseen" {
        let next = format!("Cable, router, or another address than {address} in the router.");
        (Worry::Next, format!("Nothing has been heard of {name} yet."), next)
    } else {
        let up_s = clock.now.as_secs().saturating_sub(session.started_at);
        let since = if up_s < DAY_S {
            format!("since {}", clock.when(session.started_at))
        } else {
            format!("for {}", text::ago(up_s))
        };
        let node = session.node.as_deref().unwrap_or("a node");
        let place = session.circuit_id.as_ref().unwrap_or(&session.access_interface);
        let drops = drops(&known.past, clock.now);
        let worry = if drops.is_some_and(|(times, _)| times >= DROPS_MANY) {
            Worry::Next
        } else {
            Worry::None
        };
        let dropped = drops.map(|(times, why)| {
            let often = if times == 1 { "" } else { "mostly " };
            let times = text::things(times as u64, "time");
            format!("It dropped {times} in the last 24 hours, {often}because {why}. ")
        });
        let next = format!("{}{node} serves it on {place}.", dropped.unwrap_or_default());
        (worry, format!("{name} has been online {since}."), next)
    };
    Verdict { worry, sentence, next }
}

/// Judges a router that goes on dialling, and is refused.
fn refused(name: &str, last: &RefusedLogin, clock: &Clock) -> Verdict {
    let (called, reason) = (&last.username, &last.reason);
    let sentence = if called == name {
        format!("{name} is refused: {reason}.")
    } else {
        format!("{name} is offline: its router logs in as “{called}”, and is refused.")
    };
    let (at, times) = (clock.when(last.at), text::things(last.times, "time"));
    let next = format!("{times}, last at {at} on {}. {}", last.interface, advice(reason));
    Verdict { worry: Worry::Now, sentence, next }
}

/// Judges somebody of whom nothing is heard.
fn silent(known: &Known, clock: &Clock) -> Verdict {
    let name = &known.name;
    let when = |at_s: u64| clock.when(at_s);
    let refused = known.refused.first();
    let ended = known.past.first();
    let ended = ended.filter(|ended| refused.is_none_or(|login| login.at < ended.ended_at));
    let (worry, sentence, next) = match (&known.disturbance, ended, refused) {
        (Some(all), ..) => (
            Worry::Now,
            format!(
                "{name} is offline, and not alone: {} were lost on {}.",
                text::count(all.lost as u64),
                all.interface
            ),
            format!(
                "That was at {}; {} of them are back. It is not the house.",
                when(all.started_at),
                text::count(all.back as u64)
            ),
        ),
        (None, Some(ended), _) => (
            Worry::Next,
            format!(
                "{name} has been offline since {}: {}.",
                when(ended.ended_at),
                why(&ended.reason)
            ),
            format!("No login has reached us since. {NO_WORD}"),
        ),
        (None, None, Some(login)) => (
            Worry::Next,
            format!("{name} is offline, and has not tried to log in since {}.", when(login.at)),
            format!("It was refused then: {}. {NO_WORD}", login.reason),
        ),
        (None, None, None) => {
            let who = if known.customer.is_some() { "" } else { " No customer here is called so." };
            let sentence = format!("{name} is offline, and no login has reached us.");
            (Worry::Next, sentence, format!("{NO_WORD}{who}"))
        }
    };
    Verdict { worry, sentence, next }
}

/// Judges what is known of a subscriber.
pub(super) fn standing(known: &Known, clock: &Clock) -> Verdict {
    if let Some(session) = &known.session {
        return online(known, session, clock);
    }
    let name = &known.name;
    if known.is_suspended() {
        return Verdict {
            worry: Worry::Next,
            sentence: format!("{name} is suspended."),
            next: "It stays offline until somebody lets it in again.".to_owned(),
        };
    }
    let cluster = known.cluster.as_ref().map(verdict).filter(|cluster| cluster.worry == Worry::Now);
    if let Some(cluster) = cluster {
        return Verdict {
            worry: Worry::Now,
            sentence: format!("{name} is offline, and it may be on our side."),
            next: cluster.sentence,
        };
    }
    let last = known.refused.first();
    match last.filter(|login| login.at + STILL_TRIES_S > clock.now.as_secs()) {
        Some(last) => refused(name, last, clock),
        None => silent(known, clock),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subscriber::snapshot::example::{NOW, customer, known, past, refusal, session};
    use api::types::local_user::UserState;
    use api::types::past::Disturbance;
    use api::types::policy::BanInfo;

    fn judge(known: &Known) -> (Worry, String) {
        let verdict = standing(known, &Clock::new("", NOW));
        (verdict.worry, format!("{} {}", verdict.sentence, verdict.next))
    }

    #[test]
    fn who_is_online_is_told_since_when_and_what_stops_its_packets() {
        let up = |ago_s| known(Some(session("active", ago_s)));
        let want = "ann has been online since 13:00. n1 serves it on olt1 0/3/7.".to_owned();
        assert_eq!(judge(&up(3600)), (Worry::None, want));
        assert!(judge(&up(3 * DAY_S)).1.starts_with("ann has been online for 3 days."));
        let (worry, text) = judge(&known(Some(session("disallowed", 60))));
        assert!(worry == Worry::Now && text.contains("not allowed"), "{text}");
        let ban = |scope| {
            let network = "100.64.0.0/24".parse().unwrap();
            Known { ban: Some(BanInfo { network, scope, since: 0 }), ..up(60) }
        };
        assert!(judge(&ban(BanScope::All)).1.starts_with("ann is online, but banned."));
        assert_eq!(judge(&ban(BanScope::Icmp)).0, Worry::None, "only a ping gets no answer");
        let drops = vec![past("lost_carrier", 4000); 3];
        let (worry, text) = judge(&Known { past: drops, ..up(3600) });
        assert_eq!(worry, Worry::Next);
        assert!(
            text.contains("3 times in the last 24 hours, mostly because its line went"),
            "{text}"
        );
    }

    #[test]
    fn who_is_offline_is_told_whose_turn_it_is() {
        let (_, text) = judge(&known(None));
        assert!(
            text.contains("no login") && text.ends_with("No customer here is called so."),
            "{text}"
        );
        let refused =
            |ago_s| Known { refused: vec![refusal("wrong password", ago_s)], ..known(None) };
        let (worry, text) = judge(&refused(60));
        assert_eq!(worry, Worry::Now);
        assert!(
            text.starts_with("ann is refused: wrong password. 4 times, last at 13:59"),
            "{text}"
        );
        let (worry, text) = judge(&refused(3600));
        assert_eq!(worry, Worry::Next);
        assert!(text.contains("not tried to log in since 13:00"), "{text}");
        let suspended = Known { customer: Some(customer(UserState::Suspended)), ..refused(60) };
        assert!(judge(&suspended).1.starts_with("ann is suspended."));
    }

    #[test]
    fn the_last_session_tells_the_line_from_the_house() {
        let lost = || Known { past: vec![past("lost_carrier", 3600)], ..known(None) };
        let want = "ann has been offline since 13:00: its line went silent.";
        assert!(judge(&lost()).1.starts_with(want));
        let all = Disturbance {
            interface: "port1".to_owned(),
            started_at: NOW.as_secs(),
            seconds: 1,
            lost: 9,
            back: 2,
        };
        let (worry, text) = judge(&Known { disturbance: Some(all), ..lost() });
        assert!(worry == Worry::Now && text.contains("not alone: 9 were lost on port1"), "{text}");
        let typo = RefusedLogin { username: "anm".to_owned(), ..refusal("unknown user", 60) };
        let (_, text) = judge(&Known { refused: vec![typo], ..lost() });
        assert!(text.starts_with("ann is offline: its router logs in as “anm”"), "{text}");
    }
}
