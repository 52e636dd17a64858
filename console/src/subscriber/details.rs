//! What is known of a subscriber, line by line: for the page, and as text for a ticket.

use super::Known;
use super::history::why;
use crate::clock::Clock;
use crate::text::{self, limit};
use crate::verdict::Verdict;
use api::types::SubscriberDetail;
use api::types::local_user::{LocalUser, UserState};
use model::UnixMs;
use std::fmt::{Display, Write as _};

/// Past sessions, and as many refused logins, in a ticket.
const LAST: usize = 5;

/// Something that is known, under its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Fact {
    pub(super) name: &'static str,
    pub(super) value: String,
}

/// Both directions of a rate.
pub(crate) fn rates(down: u64, up: u64) -> String {
    match (down, up) {
        (0, 0) => limit(0),
        _ => format!("{} down, {} up", limit(down), limit(up)),
    }
}

/// The rate that a customer has by its plan.
pub(crate) fn plan_rate(customer: &LocalUser) -> String {
    let rate = customer.rate_down.zip(customer.rate_up);
    rate.map_or_else(|| "that of its pool".to_owned(), |(down, up)| rates(down, up))
}

fn facts<const N: usize>(all: [(&'static str, Option<String>); N]) -> Vec<Fact> {
    let known = all.into_iter().filter_map(|(name, value)| Some(Fact { name, value: value? }));
    known.filter(|fact| !fact.value.is_empty()).collect()
}

fn shown(value: Option<impl Display>) -> Option<String> {
    value.map(|value| value.to_string())
}

/// Where a session is, and who serves it.
pub(super) fn line(session: &SubscriberDetail) -> Vec<Fact> {
    let node = session.node.as_deref().unwrap_or("no node");
    facts([
        ("Line", session.circuit_id.clone()),
        ("Its other name", session.remote_id.clone()),
        ("Port and VLANs", Some(session.access_interface.clone())),
        ("MAC address", Some(session.mac_address.to_string())),
        ("Behind the router", shown(session.router_mac)),
        ("Host name", session.hostname.clone()),
        ("Kind", Some(session.session_type.to_string())),
        ("Served by", Some(format!("{node}, group {}", session.group))),
        ("Accounting id", Some(session.acct_session_id.clone())),
    ])
}

/// What a session has of addresses, and its rate.
pub(super) fn addresses(session: &SubscriberDetail, clock: &Clock) -> Vec<Fact> {
    let nat = session.nat.as_ref();
    let ipv6 = session.ipv6.as_ref();
    let full = Some(session.refused_packets).filter(|packets| *packets > 0);
    facts([
        ("Address", Some(session.ip_address.to_string())),
        ("Public address", nat.map(|nat| nat.public.to_string())),
        ("Public ports", nat.map(|nat| format!("{} to {}", nat.first_port, nat.last_port))),
        (
            "Ports were full",
            full.map(|packets| format!("{} were dropped", text::things(packets, "packet"))),
        ),
        ("IPv6 prefix", ipv6.and_then(|ipv6| shown(ipv6.delegated))),
        ("IPv6 on its link", ipv6.and_then(|ipv6| shown(ipv6.link))),
        ("IPv6 address", ipv6.and_then(|ipv6| shown(ipv6.address))),
        ("Gateway", shown(session.gateway)),
        ("Pool", Some(session.pool.clone())),
        ("Lease until", session.lease_expires_at.map(|at| clock.when(at))),
        ("Rate", Some(rates(session.rate_down_bps, session.rate_up_bps))),
    ])
}

/// What the cluster keeps of a customer.
pub(super) fn contract(customer: &LocalUser) -> Vec<Fact> {
    let is_suspended = customer.state == UserState::Suspended;
    facts([
        ("Plan", Some(customer.plan.clone())),
        ("Rate of the plan", Some(plan_rate(customer))),
        ("Fixed address", shown(customer.address)),
        ("Fixed pool", customer.pool.clone()),
        ("Last day", customer.last_day.clone()),
        ("Suspended", is_suspended.then(|| "yes".to_owned())),
        ("Note", Some(customer.note.clone())),
    ])
}

/// All of it as text.
pub(super) fn ticket(known: &Known, verdict: &Verdict, clock: &Clock) -> String {
    // A ticket is read on another day.
    let when = |at_s: u64| clock.exact(UnixMs(at_s * 1000));
    let mut ticket = format!(
        "{}\n{}\n\nAs of {} ({})\n",
        verdict.sentence,
        verdict.next,
        clock.exact(clock.now),
        clock.zone()
    );
    let mut add = |name: &str, value: &str| {
        // Writing into a text does not fail.
        let _ = writeln!(ticket, "{name}: {value}");
    };
    add("Name", &known.name);
    if let Some(session) = &known.session {
        add("Online since", &when(session.started_at));
        let (down, up) = (text::octets(session.bytes_out), text::octets(session.bytes_in));
        add("Carried", &format!("{down} down, {up} up"));
        for fact in addresses(session, clock).into_iter().chain(line(session)) {
            add(fact.name, &fact.value);
        }
    }
    for fact in known.customer.iter().flat_map(contract) {
        add(fact.name, &fact.value);
    }
    for past in known.past.iter().take(LAST) {
        let lasted = text::ago(past.ended_at.saturating_sub(past.started_at));
        let (at, why) = (when(past.ended_at), why(&past.reason));
        add("Session ended", &format!("{at} after {lasted}, because {why}"));
    }
    for login in known.refused.iter().take(LAST) {
        let times = text::things(login.times, "time");
        add("Refused", &format!("{}, {times}, last at {}", login.reason, when(login.at)));
    }
    ticket
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subscriber::diagnosis::standing;
    use crate::subscriber::snapshot::example::{NOW, known, refusal, session};

    #[test]
    fn a_ticket_has_what_the_page_has_with_full_times() {
        let clock = Clock::new("", NOW);
        let known = Known {
            refused: vec![refusal("wrong password", 60)],
            ..known(Some(session("active", 3600)))
        };
        let text = ticket(&known, &standing(&known, &clock), &clock);
        for want in [
            "As of 2026-12-24 14:00:00 (UTC)\nName: ann\nOnline since: 2026-12-24 13:00:00\n",
            "\nLine: olt1 0/3/7\n",
            "\nRate: 100 Mbit/s down, unlimited up\n",
            "\nRefused: wrong password, 4 times, last at 2026-12-24 13:59:00\n",
        ] {
            assert!(text.contains(want), "{want:?} is missing in {text}");
        }
        assert!(!text.contains("Host name"), "nothing without a value");
    }
}
