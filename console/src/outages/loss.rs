//! Subscribers who were lost at one place, in words that a support desk can read to callers.

use crate::clock::Clock;
use crate::subscriber::snapshot::is_part;
use crate::text::{ago, count, encoded};
use api::types::past::{Disturbance, PastSession};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Why sessions end that nobody has ended.
const LOST: &[&str] = &["lost_carrier", "expired", "replaced"];
/// What stands between the parts of a line's name, such as `olt1 0/3/7`.
const SEPARATORS: &[char] = &[' ', '/', ':'];

pub(super) struct Loss {
    /// Port and outer VLAN, or the port alone.
    pub(super) place: String,
    /// None where only a few were lost at a time.
    pub(super) together: Option<Disturbance>,
    /// Each of them once; who was lost last comes first.
    pub(super) sessions: Vec<PastSession>,
}

/// What all names of lines begin with; empty when they have nothing in common.
fn common<'a>(mut names: impl Iterator<Item = &'a str>) -> &'a str {
    let mut common = names.next().unwrap_or_default();
    for name in names {
        let same = common.chars().zip(name.chars()).take_while(|(a, b)| a == b);
        let octets: usize = same.map(|(a, _)| a.len_utf8()).sum();
        common = &common[..octets];
    }
    common.rfind(SEPARATORS).map_or("", |end| common[..end].trim_end_matches(SEPARATORS))
}

fn pace(all: &Disturbance) -> String {
    if all.seconds < 120 { format!("{} s", all.seconds.max(1)) } else { ago(all.seconds) }
}

fn back(all: &Disturbance) -> String {
    match all.back {
        0 => "none back yet".to_owned(),
        back if back >= all.lost => "all back".to_owned(),
        back => format!("{} back", count(back as u64)),
    }
}

/// How many were lost, and how many are back.
pub(crate) fn lost_and_back(all: &Disturbance) -> String {
    format!("{} lost in {}, {}", count(all.lost as u64), pace(all), back(all))
}

impl Loss {
    /// What the lines have in common, such as `olt1 0/3`. Of a list that was not read to its end nobody knows.
    pub(super) fn lines(&self) -> &str {
        let is_whole = self.together.as_ref().is_none_or(|all| all.lost <= self.sessions.len());
        let names = self.sessions.iter().map(|one| one.circuit_id.as_deref().unwrap_or_default());
        if is_whole { common(names) } else { "" }
    }

    /// A sentence for callers.
    pub(super) fn sentence(&self, clock: &Clock) -> String {
        let place = match self.lines() {
            "" => self.place.clone(),
            lines => format!("{} ({lines})", self.place),
        };
        match &self.together {
            Some(all) => {
                let (lost, at) = (count(all.lost as u64), clock.when(all.started_at));
                format!("{place}: {lost} lost at {at} in {}, {}", pace(all), back(all))
            }
            None => format!("{place}: {} lost, the last at {}", self.lost(), self.last(clock)),
        }
    }

    pub(super) fn lost(&self) -> String {
        count(self.sessions.len() as u64)
    }

    pub(super) fn last(&self, clock: &Clock) -> String {
        self.sessions.first().map(|last| clock.when(last.ended_at)).unwrap_or_default()
    }

    /// The page that lists them.
    pub(super) fn link(&self, since: u64) -> String {
        let at = self.together.as_ref().map(|all| format!("&at={}", all.started_at));
        let (place, at) = (encoded(&self.place), at.unwrap_or_default());
        format!("/disturbances/lost?since={since}&place={place}{at}")
    }
}

/// Port and outer VLAN of an access line.
fn place(interface: &str) -> &str {
    interface.match_indices('.').nth(1).map_or(interface, |(inner, _)| &interface[..inner])
}

/// Gives everybody who was lost to a disturbance, or to the few of the same VLAN. Disturbances come first, the newest before the others, and then
/// the places with most.
pub(super) fn losses(disturbances: Vec<Disturbance>, ended: Vec<PastSession>) -> Vec<Loss> {
    let together = |all: Disturbance| Loss {
        place: all.interface.clone(),
        together: Some(all),
        sessions: Vec::new(),
    };
    let mut losses: Vec<Loss> = disturbances.into_iter().map(together).collect();
    let mut few: BTreeMap<String, Vec<PastSession>> = BTreeMap::new();
    for one in ended.into_iter().filter(|one| LOST.contains(&one.reason.as_str())) {
        let has_it =
            |loss: &&mut Loss| loss.together.as_ref().is_some_and(|all| is_part(&one, all));
        // Who was lost with a VLAN does not count for its port again.
        match losses.iter_mut().filter(has_it).max_by_key(|loss| loss.place.len()) {
            Some(loss) => loss.sessions.push(one),
            None => few.entry(place(&one.interface).to_owned()).or_default().push(one),
        }
    }
    let few = few.into_iter().map(|(place, sessions)| Loss { place, together: None, sessions });
    losses.extend(few);
    for loss in &mut losses {
        let mut known = BTreeSet::new();
        loss.sessions.retain(|one| known.insert((one.interface.clone(), one.mac_address)));
    }
    losses.sort_by_key(|loss| match &loss.together {
        Some(all) => (false, Reverse(all.started_at)),
        None => (true, Reverse(loss.sessions.len() as u64)),
    });
    losses
}

#[cfg(test)]
mod tests {
    use super::super::tests::{clock, disturbance};
    use super::*;
    use crate::subscriber::snapshot::example::past;

    /// Somebody who was lost so many seconds ago.
    fn lost(interface: &str, mac: u8, circuit: &str, ago_s: u64) -> PastSession {
        PastSession {
            interface: interface.to_owned(),
            mac_address: format!("02:00:00:00:00:{mac:02x}").parse().unwrap(),
            circuit_id: Some(circuit.to_owned()),
            ..past("lost_carrier", ago_s)
        }
    }

    #[test]
    fn lines_have_in_common_what_all_their_names_begin_with() {
        let rows: &[(&[&str], &str)] = &[
            (&["olt1 0/3/7", "olt1 0/3/12", "olt1 0/3/1"], "olt1 0/3"),
            (&["olt1 0/3/7", "olt1 1/3/7"], "olt1"),
            (&["olt-1 0/3/7", "olt-2 0/3/7"], ""),
            (&["olt1 0/3/7", ""], ""),
            (&["münchen eth 0/1:7", "münster eth 0/1:7"], ""),
            (&[], ""),
        ];
        for (names, want) in rows {
            assert_eq!(common(names.iter().copied()), *want, "{names:?}");
        }
    }

    #[test]
    fn everybody_who_was_lost_counts_once_and_at_one_place() {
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
        let told: Vec<_> =
            losses(disturbances, ended).iter().map(|loss| loss.sentence(&clock())).collect();
        let want = [
            "port1.200 (olt1 0/3): 2 lost at 13:58 in 20 s, none back yet",
            "port1: 2 lost at 13:58 in 20 s, none back yet",
            "port1.200 (olt1 0/3): 2 lost, the last at 13:59",
            "port2: 1 lost, the last at 13:10",
        ];
        assert_eq!(told, want);
    }

    #[test]
    fn what_was_not_read_to_its_end_says_nothing_of_its_lines() {
        let ended = vec![lost("port1.200.7", 7, "olt1 0/3/7", 95)];
        let losses = losses(vec![disturbance("port1.200", 100, 312)], ended);
        assert_eq!(
            losses[0].sentence(&clock()),
            "port1.200: 312 lost at 13:58 in 20 s, none back yet"
        );
        let all = Disturbance { seconds: 0, back: 290, ..disturbance("port1", 100, 312) };
        assert_eq!(lost_and_back(&all), "312 lost in 1 s, 290 back");
        let all = Disturbance { seconds: 300, back: 312, ..all };
        assert_eq!(lost_and_back(&all), "312 lost in 5 minutes, all back");
    }
}
