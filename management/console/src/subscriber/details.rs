//! Subscriber details as labelled values, for the page and as plain text for a ticket.

use super::Snapshot;
use super::history::why;
use crate::clock::Clock;
use crate::limits::amount;
use crate::text::{self, limit};
use crate::verdict::Verdict;
use api::types::SubscriberDetail;
use api::types::limits::SessionLimit;
use api::types::local_user::{LocalUser, UserState};
use api::types::quality::LineQuality;
use model::UnixMs;
use std::fmt::{Display, Write as _};

/// Number of past sessions, and of refused logins, in a ticket.
const LAST: usize = 5;

/// A labelled value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Detail {
    pub(super) name: &'static str,
    pub(super) value: String,
}

/// Formats the download and upload rate limits.
pub(crate) fn rates(down: u64, up: u64) -> String {
    match (down, up) {
        (0, 0) => limit(0),
        _ => format!("{} down, {} up", limit(down), limit(up)),
    }
}

/// Formats the rate limit of a customer's plan.
pub(crate) fn plan_rate(customer: &LocalUser) -> String {
    match (customer.rate_down, customer.rate_up) {
        (Some(down), Some(up)) => rates(down, up),
        _ if customer.plan.is_empty() => "Pool default".to_owned(),
        _ => "Set by the plan".to_owned(),
    }
}

/// Returns the details whose value is present and not empty.
fn details<const N: usize>(all: [(&'static str, Option<String>); N]) -> Vec<Detail> {
    let filled = all.into_iter().filter_map(|(name, value)| Some(Detail { name, value: value? }));
    filled.filter(|detail| !detail.value.is_empty()).collect()
}

fn to_text(value: Option<impl Display>) -> Option<String> {
    value.map(|value| value.to_string())
}

/// Returns the value of a detail that is shown only while `is_shown`.
fn text_if(is_shown: bool, text: &str) -> Option<String> {
    if is_shown { Some(text.to_owned()) } else { None }
}

/// Formats the two IDs of an L2TP tunnel or session.
fn l2tp_ids(ours: u16, theirs: u16) -> String {
    format!("{ours} ({theirs} at the LAC)")
}

/// Formats a drop counter; `None` if it is zero.
fn dropped(packets: u64) -> Option<String> {
    if packets == 0 {
        return None;
    }
    Some(format!("{} dropped", text::plural(packets, "packet")))
}

/// Formats the rates that a session is guaranteed in its shared limit; `None` if it has no guarantee.
fn guaranteed(shared: &SessionLimit) -> Option<String> {
    match (shared.guaranteed_down_bps, shared.guaranteed_up_bps) {
        (0, 0) => None,
        (down, up) => Some(format!("{} down, {} up", amount(down), amount(up))),
    }
}

/// Returns the details of a session's access line and active node.
pub(super) fn line(session: &SubscriberDetail) -> Vec<Detail> {
    let node = session.node.as_deref().unwrap_or("no node");
    let line_bps =
        session.sources.as_ref().and_then(|line| line.line_down_bps.zip(line.line_up_bps));
    let call = session.l2tp.as_ref();
    details([
        ("Calling number", call.and_then(|call| call.calling_number.clone())),
        ("Called number", call.and_then(|call| call.called_number.clone())),
        ("Circuit ID", session.circuit_id.clone()),
        ("Line rate", line_bps.map(|(down, up)| rates(down, up))),
        ("Remote ID", session.remote_id.clone()),
        ("Interface", Some(session.access_interface.clone())),
        ("LAC", call.and_then(|call| call.lac.clone())),
        ("LAC host", call.map(|call| format!("{} ({})", call.host_name, call.peer_address))),
        ("L2TP tunnel", call.map(|call| l2tp_ids(call.tunnel_id, call.peer_tunnel_id))),
        ("L2TP session", call.map(|call| l2tp_ids(call.session_id, call.peer_session_id))),
        ("MAC address", text_if(call.is_none(), &session.mac_address.to_string())),
        ("Router MAC address", to_text(session.router_mac)),
        ("Hostname", session.hostname.clone()),
        ("Type", Some(session.session_type.to_string())),
        ("Active node", Some(format!("{node}, group {}", session.group))),
        ("Acct-Session-Id", Some(session.acct_session_id.clone())),
    ])
}

fn line_quality(line: &LineQuality) -> String {
    match line.rtt_ms {
        Some(ms) => format!("{} Round trip {ms} ms.", line.summary),
        None => line.summary.clone(),
    }
}

fn shared_limit(SessionLimit { name, parents, matched_by, .. }: &SessionLimit) -> String {
    let above = String::from_iter(parents.iter().map(|parent| format!(", in {parent}")));
    format!("{name} (by {}){above}", matched_by.text())
}

/// Returns a session's addresses and rate limit.
pub(super) fn addresses(session: &SubscriberDetail, clock: &Clock) -> Vec<Detail> {
    let nat = session.nat.as_ref();
    let blocks = nat.into_iter().chain(&session.extra_blocks);
    let ports: Vec<_> = blocks.map(|b| format!("{} to {}", b.first_port, b.last_port)).collect();
    let ipv6 = session.ipv6.as_ref();
    let given = session.authorisation.as_ref();
    let shared = session.shared_limit.as_ref();
    details([
        ("IPv4 address", Some(session.ip_address.to_string())),
        ("Public address", nat.map(|nat| nat.public.to_string())),
        ("Public ports", nat.map(|_| ports.join(", "))),
        ("Port block exhausted", dropped(session.refused_packets)),
        ("VPN server in use by a neighbour", dropped(session.tunnel_conflict_packets)),
        ("Flow limit reached", dropped(session.flow_limit_packets)),
        ("Delegated IPv6 prefix", ipv6.and_then(|ipv6| to_text(ipv6.delegated))),
        ("IPv6 link prefix", ipv6.and_then(|ipv6| to_text(ipv6.link))),
        ("IPv6 address", ipv6.and_then(|ipv6| to_text(ipv6.address))),
        ("Routed to the session", Some(session.routes.join(", "))),
        ("Gateway", to_text(session.gateway)),
        ("Pool", Some(session.pool.clone())),
        ("Plan in effect", session.plan.clone()),
        ("Rate limit from", session.sources.as_ref().map(|sources| sources.rates())),
        ("Plan from", session.sources.as_ref().and_then(|sources| sources.plan.clone())),
        ("Services", given.map(|given| given.services.join(", "))),
        ("Volume from RADIUS", given.and_then(|given| to_text(given.volume))),
        ("Times out", given.and_then(|given| given.timeout_at).map(|at| clock.when(at))),
        ("Warnings", Some(session.warnings.join("; "))),
        ("Quota", text_if(session.over_quota, "used up")),
        ("In the walled garden by", session.restricted.clone()),
        ("Lease expires", session.lease_expires_at.map(|at| clock.when(at))),
        ("Line quality", session.quality.as_ref().map(line_quality)),
        ("Rate limit", Some(rates(session.rate_down_bps, session.rate_up_bps))),
        ("Shared limit", shared.map(shared_limit)),
        ("Guaranteed", shared.and_then(guaranteed)),
        ("Download above the limit", dropped(session.dropped_out)),
        ("Upload above the limit", dropped(session.dropped_in)),
    ])
}

/// Returns the details of a customer record.
pub(super) fn customer_details(customer: &LocalUser) -> Vec<Detail> {
    details([
        ("Name", Some(customer.full_name.clone())),
        ("Phone", Some(customer.phone.clone())),
        ("Email", Some(customer.email.clone())),
        ("Street address", Some(customer.street_address.clone())),
        ("Plan", Some(customer.plan.clone())),
        ("Rate limit", Some(plan_rate(customer))),
        ("Static address", to_text(customer.address)),
        ("Static prefix", customer.prefix.clone()),
        ("Routed networks", Some(customer.routes.join(", "))),
        ("Assigned pool", customer.pool.clone()),
        ("Valid through", customer.last_day.clone()),
        ("Suspended", text_if(customer.state == UserState::Suspended, "yes")),
        ("Restricted", text_if(customer.state == UserState::Restricted, "yes")),
        ("Note", Some(customer.note.clone())),
    ])
}

/// Formats a Unix time with its full date, since a ticket is read later.
fn ticket_time(at_s: u64, clock: &Clock) -> String {
    clock.exact(UnixMs(at_s * 1000))
}

/// Appends a labelled line to a ticket.
fn add_line(ticket: &mut String, name: &str, value: &str) {
    // Writing to a `String` cannot fail.
    let _ = writeln!(ticket, "{name}: {value}");
}

/// Formats the status and all details as plain text.
pub(super) fn ticket(snapshot: &Snapshot, verdict: &Verdict, clock: &Clock) -> String {
    let mut ticket = format!(
        "{}\n{}\n\nAs of {} ({})\n",
        verdict.summary,
        verdict.detail,
        clock.exact(clock.now),
        clock.zone()
    );
    add_line(&mut ticket, "Name", &snapshot.name);
    if let Some(session) = &snapshot.session {
        add_line(&mut ticket, "Online since", &ticket_time(session.started_at, clock));
        let down = text::bytes(session.bytes_out);
        let up = text::bytes(session.bytes_in);
        add_line(&mut ticket, "Traffic", &format!("{down} down, {up} up"));
        for detail in addresses(session, clock).into_iter().chain(line(session)) {
            add_line(&mut ticket, detail.name, &detail.value);
        }
    }
    if let Some(customer) = &snapshot.customer {
        for detail in customer_details(customer) {
            add_line(&mut ticket, detail.name, &detail.value);
        }
    }
    for past in snapshot.past.iter().take(LAST) {
        let lasted = text::duration(past.ended_at.saturating_sub(past.started_at));
        let at = ticket_time(past.ended_at, clock);
        let why = why(&past.reason);
        add_line(&mut ticket, "Session ended", &format!("{at} after {lasted}: {why}"));
    }
    for login in snapshot.refused.iter().take(LAST) {
        let times = text::plural(login.times, "attempt");
        let at = ticket_time(login.at, clock);
        add_line(&mut ticket, "Refused", &format!("{}, {times}, last at {at}", login.reason));
    }
    ticket
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subscriber::diagnosis::diagnose;
    use crate::subscriber::snapshot::example::{NOW, refusal, session, snapshot};

    #[test]
    fn a_ticket_has_the_details_with_full_dates() {
        let clock = Clock::new("", NOW);
        let snapshot = Snapshot {
            refused: vec![refusal("wrong password", 60)],
            ..snapshot(Some(session("active", 3600)))
        };
        let text = ticket(&snapshot, &diagnose(&snapshot, &clock), &clock);
        for want in [
            "As of 2026-12-24 14:00:00 (UTC)\nName: ann\nOnline since: 2026-12-24 13:00:00\n",
            "\nCircuit ID: olt1 0/3/7\n",
            "\nRate limit: 100 Mbit/s down, unlimited up\n",
            "\nRefused: wrong password, 4 attempts, last at 2026-12-24 13:59:00\n",
        ] {
            assert!(text.contains(want), "{want:?} is missing in {text}");
        }
        assert!(!text.contains("Hostname"), "empty values are omitted");
    }
}
