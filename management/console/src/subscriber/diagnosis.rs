//! Status line of the subscriber page: online or offline, and whether a fault is at the customer, on the access line or
//! in our network.

use super::Snapshot;
use super::history::{DAY_S, drops, why};
use super::rate_drops;
use super::snapshot::RETRY_WINDOW_S;
use super::whereabouts::{Whereabouts, may_cut_off};
use crate::clock::Clock;
use crate::text;
use crate::verdict::{Severity, Verdict, is_served};
use api::types::SubscriberDetail;
use api::types::limits::LimitedBy;
use api::types::local_user::RefusedLogin;
use api::types::problem::{Problem, ProblemSeverity};
use api::types::quality::LineFault;
use model::BanScope;

/// Number of drops per day at which a line counts as unstable.
const UNSTABLE_DROPS: usize = 3;
/// Share of its rate limit at which a line counts as saturated, in percent.
const SATURATED_PERCENT: u64 = 85;
/// Seconds after which a session that only sends has a fault.
const ONE_WAY_S: u64 = 60;
const CHECK_ROUTER: &str =
    "Check the router's power and cable. If both are fine, suspect the access line.";

/// Returns the suggested action for a refusal reason.
fn advice(reason: &str) -> &'static str {
    match reason {
        api::refusal::WRONG_PASSWORD => {
            "The password on the router differs from the stored one. Re-enter one of them."
        }
        api::refusal::UNKNOWN_USER => {
            "No customer has this username. Check its spelling on the router."
        }
        api::refusal::INACTIVE_OR_EXPIRED => "The customer's account has expired or is disabled.",
        api::refusal::RADIUS_TIMEOUT => {
            "The fault is on our side: the RADIUS servers are not responding."
        }
        _ if reason.starts_with(api::refusal::RADIUS_REJECT) => {
            "The RADIUS server rejected the login. Its log has the reason."
        }
        _ if reason.contains("address is taken") => {
            "Another session has the customer's fixed address. Search for that address and disconnect its holder, or choose another."
        }
        _ => "Authentication succeeded, but no session could be set up. Escalate to an engineer.",
    }
}

/// Describes the full shared limits that hold a session below its own rates.
fn slowed_by_limit(session: &SubscriberDetail) -> Option<String> {
    let limit = session.shared_limit.as_ref()?;
    let directions = [
        ("download", &limit.down_limited_by, session.rate_down_bps),
        ("upload", &limit.up_limited_by, session.rate_up_bps),
    ];
    let mut sentences = Vec::new();
    for (direction, limited_by, own_bps) in directions {
        let Some(LimitedBy { limit, rate_bps }) = limited_by else { continue };
        let rate = text::rate(*rate_bps);
        // A rate of 0 is unlimited.
        let own =
            if own_bps == 0 { String::new() } else { format!(" of its {}", text::rate(own_bps)) };
        sentences.push(format!(
            "The shared limit {limit} is full, so the {direction} gets up to {rate}{own}."
        ));
    }
    if sentences.is_empty() { None } else { Some(sentences.join(" ")) }
}

/// Returns the summary of a fault that the probes have found.
fn line_fault(fault: LineFault) -> Option<&'static str> {
    match fault {
        LineFault::PlaceSilent => Some("but cut off by an outage"),
        LineFault::Silent => Some("but its router does not answer"),
        LineFault::PlaceLoses => Some("but its sector loses packets"),
        LineFault::Loses => Some("but its line loses packets"),
        LineFault::Unstable => Some("but its line keeps dropping out"),
        LineFault::PlaceSlow => Some("but its sector is slow"),
        LineFault::Queueing => Some("but its line is slow while it is busy"),
        LineFault::NotMeasurable | LineFault::None => None,
    }
}

/// Returns why a working session may seem slow or broken to its user, as a summary and a detail.
fn limitation(
    snapshot: &Snapshot,
    session: &SubscriberDetail,
    up_s: u64,
) -> Option<(&'static str, String)> {
    if let Some(by) = &session.restricted {
        let detail = format!("Only the walled garden is reachable. Restricted by: {by}.");
        return Some(("but restricted", detail));
    }
    if session.over_quota {
        let detail = "The plan's terms for that case apply.";
        return Some(("but its quota is used up", detail.to_owned()));
    }
    let slowed = slowed_by_limit(session);
    if let Some(line) = &session.quality
        && let Some(summary) = line_fault(line.fault)
    {
        let causes = Vec::from_iter([line.summary.clone()].into_iter().chain(slowed));
        return Some((summary, causes.join(" ")));
    }
    if let Some(detail) = slowed {
        return Some(("but slowed by a shared limit, not by its plan", detail));
    }
    let (down, up) = snapshot.throughput.unwrap_or_default();
    let directions =
        [("download", down, session.rate_down_bps), ("upload", up, session.rate_up_bps)];
    for (direction, bps, limit) in directions {
        let is_saturated = limit > 0 && bps >= limit / 100 * SATURATED_PERCENT;
        if is_saturated {
            let bps = text::rate(bps);
            let limit = text::rate(limit);
            if snapshot.has_session_rate() {
                let detail = format!(
                    "The {direction} runs at {bps} of {limit}. That rate lasts until the session ends, unless you reset it."
                );
                return Some(("and at a rate that an operator has set", detail));
            }
            let detail = format!(
                "The {direction} runs at {bps} of {limit}, so everything else feels slow. Find the busy device, or offer a faster plan."
            );
            return Some(("and at its plan's rate", detail));
        }
    }
    let only_sends = session.bytes_out == 0 && session.bytes_in > 0;
    if only_sends && up_s >= ONE_WAY_S {
        let detail = "Its packets arrive, but none return. Check that the core router has a route to its pool or public address.";
        return Some(("but receives nothing", detail.to_owned()));
    }
    rate_drops::explain(session, snapshot.dropping)
}

/// Describes a session that has no fault now. Frequent drops in the last day make it a warning.
fn working(snapshot: &Snapshot, session: &SubscriberDetail, up_s: u64, clock: &Clock) -> Verdict {
    let since = if up_s < DAY_S {
        format!("since {}", clock.when(session.started_at))
    } else {
        format!("for {}", text::duration(up_s))
    };
    let node = session.node.as_deref().unwrap_or("unknown");
    let access_line = session.circuit_id.as_ref().unwrap_or(&session.access_interface);
    let drops = drops(&snapshot.past, clock.now);
    let is_unstable = drops.is_some_and(|(times, _)| times >= UNSTABLE_DROPS);
    let dropped = match drops {
        Some((times, why)) => {
            let often = if times == 1 { "" } else { "most often: " };
            let times = text::plural(times as u64, "time");
            format!("The session dropped {times} in the last 24 hours ({often}{why}). ")
        }
        None => String::new(),
    };
    Verdict {
        severity: if is_unstable { Severity::Warning } else { Severity::Ok },
        summary: format!("{} has been online {since}.", snapshot.name),
        detail: format!("{dropped}Access line {access_line}, active node {node}."),
    }
}

/// Diagnoses a subscriber with a session.
fn online(snapshot: &Snapshot, session: &SubscriberDetail, clock: &Clock) -> Verdict {
    let name = &snapshot.name;
    let group = &session.group;
    let address = session.ip_address;
    let groups = snapshot.cluster.iter().flat_map(|cluster| &cluster.groups);
    let is_group_down = groups.filter(|g| g.name == *group).any(|g| !is_served(g));
    let ban = snapshot.ban.as_ref().filter(|ban| ban.scope == BanScope::All);
    let up_s = clock.now.as_secs().saturating_sub(session.started_at);
    let (severity, summary, detail) = if is_group_down {
        let detail = "The fault is on our side. See the overview for the next step.".to_owned();
        (
            Severity::Critical,
            format!("{name} has no service: no node is forwarding for {group}."),
            detail,
        )
    } else if let Some(ban) = ban {
        let since = clock.when(ban.since);
        let detail = format!("All traffic of {} has been dropped since {since}.", ban.network);
        (Severity::Critical, format!("{name} is online, but banned."), detail)
    } else if session.state == "disallowed" {
        let detail = format!("An operator blocked {address}, so its traffic is dropped.");
        (Severity::Critical, format!("{name} is online, but blocked."), detail)
    } else if let Some(problem) = critical_problems(snapshot).find(|p| may_cut_off(p, session)) {
        let summary = format!("{name} is online, but a fault on our side may stop the traffic.");
        (Severity::Critical, summary, describe_problem(problem, clock))
    } else if session.state == "unseen" {
        let detail = format!(
            "Check the cable and the router, and that the router is configured with {address}."
        );
        (Severity::Warning, format!("No traffic from {name} yet."), detail)
    } else if let Some((but, detail)) = limitation(snapshot, session, up_s) {
        (Severity::Warning, format!("{name} is online, {but}."), detail)
    } else {
        return working(snapshot, session, up_s, clock);
    };
    Verdict { severity, summary, detail }
}

/// Diagnoses a router that keeps retrying and is refused.
fn refused(name: &str, last: &RefusedLogin, clock: &Clock) -> Verdict {
    let RefusedLogin { username, reason, .. } = last;
    let summary = if username == name {
        format!("{name} is refused: {reason}.")
    } else {
        format!("{name} is offline: the router logs in as “{username}”, and is refused.")
    };
    let at = clock.when(last.at);
    let times = text::plural(last.times, "attempt");
    let detail = format!("{times}, last at {at} on {}. {}", last.interface, advice(reason));
    Verdict { severity: Severity::Critical, summary, detail }
}

/// Diagnoses an offline subscriber without recent login attempts.
fn offline(snapshot: &Snapshot, clock: &Clock) -> Verdict {
    let name = &snapshot.name;
    let refused = snapshot.refused.first();
    let ended = snapshot.past.first();
    // The end of the last session explains the state only if no login has been refused since.
    let ended = ended.filter(|ended| refused.is_none_or(|login| login.at < ended.ended_at));
    let (severity, summary, detail) = match (&snapshot.disturbance, ended, refused) {
        (Some(outage), ..) => (
            Severity::Critical,
            format!(
                "{name} is offline in a mass outage: {} subscribers dropped on {}.",
                text::count(outage.lost as u64),
                outage.interface
            ),
            format!(
                "It began at {}; {} are back online. The fault is not at the customer's premises.",
                clock.when(outage.started_at),
                text::count(outage.back as u64)
            ),
        ),
        (None, Some(ended), _) => (
            Severity::Warning,
            format!(
                "{name} has been offline since {}: {}.",
                clock.when(ended.ended_at),
                why(&ended.reason)
            ),
            format!("No login attempt since then. {CHECK_ROUTER}"),
        ),
        (None, None, Some(login)) => (
            Severity::Warning,
            format!(
                "{name} is offline, and has not tried to log in since {}.",
                clock.when(login.at)
            ),
            format!("That login was refused: {}. {CHECK_ROUTER}", login.reason),
        ),
        (None, None, None) => {
            let who = if snapshot.customer.is_some() {
                ""
            } else {
                " No local customer has this username."
            };
            let summary = format!("{name} is offline, and no login attempt has been seen.");
            (Severity::Warning, summary, format!("{CHECK_ROUTER}{who}"))
        }
    };
    Verdict { severity, summary, detail }
}

/// Returns the last refused login if the router is probably still retrying.
fn recent_refusal<'a>(snapshot: &'a Snapshot, clock: &Clock) -> Option<&'a RefusedLogin> {
    let last = snapshot.refused.first()?;
    let is_recent = last.at + RETRY_WINDOW_S > clock.now.as_secs();
    // A session that began afterwards shows that the cause was removed.
    let has_logged_in = snapshot.past.first().is_some_and(|session| session.started_at > last.at);
    if is_recent && !has_logged_in { Some(last) } else { None }
}

fn critical_problems(snapshot: &Snapshot) -> impl Iterator<Item = &Problem> {
    let all = snapshot.cluster.iter().flat_map(|cluster| &cluster.problems);
    all.filter(|problem| problem.severity == ProblemSeverity::Critical)
}

fn describe_problem(problem: &Problem, clock: &Clock) -> String {
    let mut sentences = vec![format!("{}.", problem.cause)];
    sentences.extend(api::text::impact(problem, clock.now));
    sentences.join(" ")
}

/// Diagnoses a subscriber.
pub(super) fn diagnose(snapshot: &Snapshot, clock: &Clock) -> Verdict {
    if let Some(session) = &snapshot.session {
        return online(snapshot, session, clock);
    }
    let name = &snapshot.name;
    if snapshot.is_suspended() {
        return Verdict {
            severity: Severity::Warning,
            summary: format!("{name} is suspended."),
            detail: "The customer stays offline until reactivated.".to_owned(),
        };
    }
    // A refusal is evidence about this very subscriber, while a problem of the cluster only may be the cause.
    if let Some(last) = recent_refusal(snapshot, clock) {
        return refused(name, last, clock);
    }
    let whereabouts = Whereabouts::of(snapshot);
    if let Some(problem) =
        critical_problems(snapshot).find(|p| whereabouts.may_be_among(&p.affects))
    {
        return Verdict {
            severity: Severity::Critical,
            summary: format!("{name} is offline, and the fault may be on our side."),
            detail: describe_problem(problem, clock),
        };
    }
    offline(snapshot, clock)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subscriber::snapshot::example::{NOW, customer, past, refusal, session, snapshot};
    use api::types::local_user::UserState;
    use api::types::past::{Disturbance, PastSession};
    use api::types::policy::BanInfo;
    use api::types::problem::{Affected, HealthCheck};

    fn describe(snapshot: &Snapshot) -> (Severity, String) {
        let verdict = diagnose(snapshot, &Clock::new("", NOW));
        (verdict.severity, format!("{} {}", verdict.summary, verdict.detail))
    }

    #[test]
    fn an_online_subscriber_shows_uptime_bans_and_drops() {
        let up = |ago_s| snapshot(Some(session("active", ago_s)));
        let want =
            "ann has been online since 13:00. Access line olt1 0/3/7, active node n1.".to_owned();
        assert_eq!(describe(&up(3600)), (Severity::Ok, want));
        assert!(describe(&up(3 * DAY_S)).1.starts_with("ann has been online for 3 days."));
        let (severity, text) = describe(&snapshot(Some(session("disallowed", 60))));
        assert!(severity == Severity::Critical && text.contains("but blocked"), "{text}");
        let ban = |scope| {
            let network = "100.64.0.0/24".parse().unwrap();
            Snapshot { ban: Some(BanInfo { network, scope, since: 0 }), ..up(60) }
        };
        assert!(describe(&ban(BanScope::All)).1.starts_with("ann is online, but banned."));
        assert_eq!(
            describe(&ban(BanScope::Icmp)).0,
            Severity::Ok,
            "an ICMP ban does not affect service"
        );
        let drops = vec![past("lost_carrier", 4000); 3];
        let (severity, text) = describe(&Snapshot { past: drops, ..up(3600) });
        assert_eq!(severity, Severity::Warning);
        assert!(text.contains("3 times in the last 24 hours (most often: lost carrier)"), "{text}");
    }

    #[test]
    fn a_line_that_feels_slow_or_dead_gets_no_green_tick() {
        let good = || session("active", 3600);
        let restricted = SubscriberDetail { restricted: Some("customer".to_owned()), ..good() };
        for (session, throughput, want) in [
            (good(), Some((96_000_000, 0)), "and at its plan's rate. The download runs at 96"),
            (restricted, None, "but restricted"),
            (SubscriberDetail { dropped_out: 886, ..good() }, None, "often hit a rate limit"),
            (SubscriberDetail { over_quota: true, ..good() }, None, "quota is used up"),
            (SubscriberDetail { bytes_out: 0, ..good() }, None, "but receives nothing"),
        ] {
            let (severity, text) = describe(&Snapshot { throughput, ..snapshot(Some(session)) });
            assert!(severity == Severity::Warning && text.contains(want), "{text}");
        }
        // The upload has no limit.
        let busy = Snapshot { throughput: Some((50_000_000, u64::MAX)), ..snapshot(Some(good())) };
        assert_eq!(describe(&busy).0, Severity::Ok);
    }

    #[test]
    fn a_full_shared_limit_is_named_instead_of_the_plan() {
        let member = |down_limited_by: serde_json::Value| {
            let limit = serde_json::json!({
                "name": "north", "parents": ["tower"], "matched_by": "vlan", "guaranteed_down_bps": 0, "guaranteed_up_bps": 0,
                "down_limited_by": down_limited_by,
            });
            let shared_limit = serde_json::from_value(limit).unwrap();
            describe(&snapshot(Some(SubscriberDetail { shared_limit, ..session("active", 3600) })))
        };
        assert_eq!(member(serde_json::Value::Null).0, Severity::Ok);
        let want = "ann is online, but slowed by a shared limit, not by its plan. The shared limit tower is full, so the download \
                    gets up to 43 Mbit/s of its 100 Mbit/s.";
        let slowed = member(serde_json::json!({ "limit": "tower", "rate_bps": 43_000_000 }));
        assert_eq!(slowed, (Severity::Warning, want.to_owned()));
    }

    #[test]
    fn an_offline_subscriber_shows_refusals_and_suspension() {
        let (_, text) = describe(&snapshot(None));
        assert!(
            text.contains("no login") && text.ends_with("No local customer has this username."),
            "{text}"
        );
        let refused =
            |ago_s| Snapshot { refused: vec![refusal("wrong password", ago_s)], ..snapshot(None) };
        let (severity, text) = describe(&refused(60));
        assert_eq!(severity, Severity::Critical);
        assert!(
            text.starts_with("ann is refused: wrong password. 4 attempts, last at 13:59"),
            "{text}"
        );
        let (severity, text) = describe(&refused(3600));
        assert_eq!(severity, Severity::Warning);
        assert!(text.contains("not tried to log in since 13:00"), "{text}");
        let suspended = Snapshot { customer: Some(customer(UserState::Suspended)), ..refused(60) };
        assert!(describe(&suspended).1.starts_with("ann is suspended."));
    }

    /// Returns an offline local customer, last seen on port 1 with an address of the pool `home` in the group `south`,
    /// while the cluster has a critical problem.
    fn during_problem(affects: Affected) -> Snapshot {
        let problem = HealthCheck::Ports.warning("It is down", "Look.").critical_if(true);
        let cluster = serde_json::json!({
            "cluster_id": "c", "term": 1, "revision": 9, "nodes": [], "groups": [],
            "problems": [problem.affecting(affects)],
        });
        let pool = serde_json::json!({
            "name": "home", "group": "south", "service": "pppoe", "range": "100.64.0.2-100.64.0.254", "prefix_len": 24,
            "gateway": "100.64.0.1", "dns": [], "lease_s": 600, "rate_down": 0, "rate_up": 0, "total": 253, "free": 253,
            "sessions": 0,
        });
        Snapshot {
            customer: Some(customer(UserState::Active)),
            past: vec![past("lost_carrier", 3600)],
            cluster: Some(serde_json::from_value(cluster).unwrap()),
            pools: vec![serde_json::from_value(pool).unwrap()],
            ..snapshot(None)
        }
    }

    #[test]
    fn an_online_customer_is_told_of_a_problem_that_may_stop_the_traffic() {
        let online = session("active", 3600);
        for (check, pool, want) in [
            (HealthCheck::Forwarding, online.pool.as_str(), Severity::Critical),
            (HealthCheck::Forwarding, "another", Severity::Ok),
            (HealthCheck::Pools, online.pool.as_str(), Severity::Ok),
        ] {
            let mut snapshot = during_problem(Affected::Pool { pool: pool.to_owned() });
            snapshot.cluster.as_mut().unwrap().problems[0].check = check;
            snapshot.session = Some(online.clone());
            assert_eq!(describe(&snapshot).0, want, "{check:?} for {pool}");
        }
    }

    #[test]
    fn only_a_problem_that_may_affect_the_customer_is_offered_as_the_cause() {
        let group = |name: &str| Affected::Group { group: name.to_owned() };
        let port = |port| Affected::Port { group: "south".to_owned(), port, vlans: Vec::new() };
        let pool = |name: &str| Affected::Pool { pool: name.to_owned() };
        // whom it affects; whether it is offered for the known customer, and for a name that was never seen
        let rows = [
            (Affected::Everybody, true, true),
            (Affected::Unknown, true, true),
            (Affected::Nobody, false, false),
            (group("south"), true, true),
            (group("north"), false, true),
            (port(1), true, true),
            (port(2), false, true),
            (pool("home"), true, false),
            (pool("spare"), false, false),
            (Affected::RadiusLogins, false, true),
            (Affected::Tunnels, false, false),
        ];
        for (affects, for_known, for_unseen) in rows {
            let known = during_problem(affects.clone());
            let unseen =
                Snapshot { customer: None, past: Vec::new(), ..during_problem(affects.clone()) };
            let offered = [known, unseen].map(|one| describe(&one).1.contains("It is down."));
            assert_eq!(offered, [for_known, for_unseen], "{affects:?}");
        }
        let mut tunnelled = during_problem(Affected::Tunnels);
        tunnelled.past[0].interface = "l2tp.7.3".to_owned();
        assert!(describe(&tunnelled).1.ends_with("Affects the subscribers in L2TP tunnels."));
    }

    #[test]
    fn a_recent_refusal_comes_before_a_problem_unless_a_session_followed_it() {
        let refused = vec![refusal("wrong password", 600)];
        let mut snapshot = Snapshot { refused, ..during_problem(Affected::Everybody) };
        assert!(describe(&snapshot).1.starts_with("ann is refused: wrong password."));
        let started_at = NOW.as_secs() - 300;
        snapshot.past = vec![PastSession { started_at, ..past("lost_carrier", 60) }];
        assert!(describe(&snapshot).1.contains("the fault may be on our side"));
    }

    #[test]
    fn the_last_session_distinguishes_an_outage_from_a_customer_fault() {
        let lost = || Snapshot { past: vec![past("lost_carrier", 3600)], ..snapshot(None) };
        let want = "ann has been offline since 13:00: lost carrier.";
        assert!(describe(&lost()).1.starts_with(want));
        let outage = Disturbance {
            interface: "port1".to_owned(),
            started_at: NOW.as_secs(),
            seconds: 1,
            lost: 9,
            back: 2,
            timed_out_at: None,
        };
        let (severity, text) = describe(&Snapshot { disturbance: Some(outage), ..lost() });
        assert!(
            severity == Severity::Critical
                && text.contains("mass outage: 9 subscribers dropped on port1"),
            "{text}"
        );
        let typo = RefusedLogin { username: "anm".to_owned(), ..refusal("unknown user", 60) };
        let (_, text) = describe(&Snapshot { refused: vec![typo], ..lost() });
        assert!(text.starts_with("ann is offline: the router logs in as “anm”"), "{text}");
    }
}
