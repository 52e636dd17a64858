//! Groups dropped sessions by port and VLAN, and describes each group for the support desk.

use crate::clock::Clock;
use crate::text::{count, duration, url_encode};
use api::types::past::{Disturbance, PastSession};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Terminate causes of sessions that neither the customer nor an operator ended.
const DROP_CAUSES: &[&str] = &["lost_carrier", "expired", "replaced"];
/// Separators within a circuit ID such as `olt1 0/3/7`.
const SEPARATORS: &[char] = &[' ', '/', ':'];

pub(super) struct Loss {
    /// Port and outer VLAN, or the port alone.
    pub(super) place: String,
    /// The mass outage; `None` for isolated drops.
    pub(super) mass: Option<Disturbance>,
    /// One session per subscriber, most recent drop first.
    pub(super) sessions: Vec<PastSession>,
}

/// Returns the common prefix of circuit IDs, cut at a separator; empty if there is none.
fn common_prefix<'a>(mut names: impl Iterator<Item = &'a str>) -> &'a str {
    let mut common_prefix = names.next().unwrap_or_default();
    for name in names {
        let same = common_prefix.chars().zip(name.chars()).take_while(|(a, b)| a == b);
        let len: usize = same.map(|(a, _)| a.len_utf8()).sum();
        common_prefix = &common_prefix[..len];
    }
    common_prefix
        .rfind(SEPARATORS)
        .map_or("", |end| common_prefix[..end].trim_end_matches(SEPARATORS))
}

fn period(outage: &Disturbance) -> String {
    if outage.seconds < 120 {
        format!("{} s", outage.seconds.max(1))
    } else {
        duration(outage.seconds)
    }
}

fn back(outage: &Disturbance) -> String {
    match outage.back {
        0 => "none back yet".to_owned(),
        back if back >= outage.lost => "all back".to_owned(),
        back => format!("{} back", count(back as u64)),
    }
}

/// Describes how many subscribers dropped and how many are back online.
pub(crate) fn lost_and_back(outage: &Disturbance) -> String {
    format!("{} dropped in {}, {}", count(outage.lost as u64), period(outage), back(outage))
}

impl Loss {
    /// Returns the common circuit ID prefix, such as `olt1 0/3`; empty if the session list is incomplete.
    pub(super) fn circuit_prefix(&self) -> &str {
        let is_complete =
            self.mass.as_ref().is_none_or(|outage| outage.lost <= self.sessions.len());
        let names = self.sessions.iter().map(|one| one.circuit_id.as_deref().unwrap_or_default());
        if is_complete { common_prefix(names) } else { "" }
    }

    /// Describes the outage in one line.
    pub(super) fn summary(&self, clock: &Clock) -> String {
        let place = match self.circuit_prefix() {
            "" => self.place.clone(),
            circuit_prefix => format!("{} ({circuit_prefix})", self.place),
        };
        match &self.mass {
            Some(outage) => {
                let lost = count(outage.lost as u64);
                let at = clock.when(outage.started_at);
                format!("{place}: {lost} dropped at {at} in {}, {}", period(outage), back(outage))
            }
            None => format!("{place}: {} dropped, the last at {}", self.lost(), self.last(clock)),
        }
    }

    pub(super) fn lost(&self) -> String {
        count(self.sessions.len() as u64)
    }

    pub(super) fn last(&self, clock: &Clock) -> String {
        self.sessions.first().map(|last| clock.when(last.ended_at)).unwrap_or_default()
    }

    /// Returns the URL of the list of affected subscribers.
    pub(super) fn link(&self, since: u64) -> String {
        let place = url_encode(&self.place);
        let at = match &self.mass {
            Some(outage) => format!("&at={}", outage.started_at),
            None => String::new(),
        };
        format!("/disturbances/lost?since={since}&place={place}{at}")
    }
}

/// Returns the port and outer VLAN of an interface name.
fn place(interface: &str) -> &str {
    interface.match_indices('.').nth(1).map_or(interface, |(inner, _)| &interface[..inner])
}

/// Assigns each dropped session to a mass outage, or to the isolated drops of its VLAN. Mass outages come first, newest
/// first; isolated drops follow, largest group first.
pub(super) fn losses(disturbances: Vec<Disturbance>, ended: Vec<PastSession>) -> Vec<Loss> {
    let mut losses: Vec<Loss> = disturbances
        .into_iter()
        .map(|outage| Loss {
            place: outage.interface.clone(),
            mass: Some(outage),
            sessions: Vec::new(),
        })
        .collect();
    let mut isolated: BTreeMap<String, Vec<PastSession>> = BTreeMap::new();
    for one in ended.into_iter().filter(|one| DROP_CAUSES.contains(&one.reason.as_str())) {
        // A session that dropped with its VLAN is not counted again for the port. The VLAN has the longer name.
        let narrowest = losses
            .iter_mut()
            .filter(|loss| loss.mass.as_ref().is_some_and(|outage| outage.includes(&one)))
            .max_by_key(|loss| loss.place.len());
        match narrowest {
            Some(loss) => loss.sessions.push(one),
            None => isolated.entry(place(&one.interface).to_owned()).or_default().push(one),
        }
    }
    let isolated =
        isolated.into_iter().map(|(place, sessions)| Loss { place, mass: None, sessions });
    losses.extend(isolated);
    for loss in &mut losses {
        let mut seen = BTreeSet::new();
        loss.sessions.retain(|one| {
            // Each L2TP call has a new interface and MAC address, so only the username identifies its subscriber.
            let subscriber = if one.interface.starts_with("l2tp.") {
                (one.username.clone(), None)
            } else {
                (one.interface.clone(), Some(one.mac_address))
            };
            seen.insert(subscriber)
        });
    }
    losses.sort_by_key(|loss| match &loss.mass {
        Some(outage) => (false, Reverse(outage.started_at)),
        None => (true, Reverse(loss.sessions.len() as u64)),
    });
    losses
}

#[cfg(test)]
mod tests {
    use super::super::tests::{clock, disturbance};
    use super::*;
    use crate::subscriber::snapshot::example::past;

    /// Returns a session that dropped `ago_s` seconds ago.
    fn lost(interface: &str, mac: u8, circuit: &str, ago_s: u64) -> PastSession {
        PastSession {
            interface: interface.to_owned(),
            mac_address: format!("02:00:00:00:00:{mac:02x}").parse().unwrap(),
            circuit_id: Some(circuit.to_owned()),
            ..past("lost_carrier", ago_s)
        }
    }

    #[test]
    fn the_common_circuit_id_prefix_ends_at_a_separator() {
        let rows: &[(&[&str], &str)] = &[
            (&["olt1 0/3/7", "olt1 0/3/12", "olt1 0/3/1"], "olt1 0/3"),
            (&["olt1 0/3/7", "olt1 1/3/7"], "olt1"),
            (&["olt-1 0/3/7", "olt-2 0/3/7"], ""),
            (&["olt1 0/3/7", ""], ""),
            (&["münchen eth 0/1:7", "münster eth 0/1:7"], ""),
            (&[], ""),
        ];
        for (names, want) in rows {
            assert_eq!(common_prefix(names.iter().copied()), *want, "{names:?}");
        }
    }

    #[test]
    fn each_dropped_subscriber_is_counted_once() {
        let disturbances = vec![disturbance("port1", 110, 2), disturbance("port1.200", 100, 2)];
        let ended = vec![
            lost("port1.200.8", 8, "olt1 0/3/8", 10),
            lost("port1.200.9", 9, "olt1 0/3/9", 20),
            past("user_request", 30),
            lost("port1.200.8", 8, "olt1 0/3/8", 90),
            lost("port1.200.7", 7, "olt1 0/3/7", 95),
            lost("port1.201.7", 6, "olt2 0/3/7", 96),
            lost("port1.200.8", 8, "olt1 0/3/8", 99),
            lost("port1.202.7", 5, "olt1 0/3/7", 105),
            lost("port2", 4, "", 3000),
        ];
        let texts: Vec<_> =
            losses(disturbances, ended).iter().map(|loss| loss.summary(&clock())).collect();
        let want = [
            "port1.200 (olt1 0/3): 2 dropped at 13:58 in 20 s, none back yet",
            "port1: 2 dropped at 13:58 in 20 s, none back yet",
            "port1.200 (olt1 0/3): 2 dropped, the last at 13:59",
            "port2: 1 dropped, the last at 13:10",
        ];
        assert_eq!(texts, want);
    }

    #[test]
    fn a_truncated_list_shows_no_circuit_id_prefix() {
        let ended = vec![lost("port1.200.7", 7, "olt1 0/3/7", 95)];
        let losses = losses(vec![disturbance("port1.200", 100, 312)], ended);
        assert_eq!(
            losses[0].summary(&clock()),
            "port1.200: 312 dropped at 13:58 in 20 s, none back yet"
        );
        let outage = Disturbance { seconds: 0, back: 290, ..disturbance("port1", 100, 312) };
        assert_eq!(lost_and_back(&outage), "312 dropped in 1 s, 290 back");
        let outage = Disturbance { seconds: 300, back: 312, ..outage };
        assert_eq!(lost_and_back(&outage), "312 dropped in 5 minutes, all back");
    }
}
