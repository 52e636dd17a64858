//! What listeners were told of subscriber events, and whether each was told everything, once and in order.
//!
//! The listeners judge each other: what one was told and another was not is lost. That all of them together know
//! everything is seen from the list of sessions: it has to be what the events make of an older list.

use anyhow::{Context as _, Result, ensure};
use api::types::SubscriberSummary;
use api::types::event::{EventData, EventId, EventKind, SubscriberEvent};
use model::SessionId;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// Address and rates of each session.
pub(super) type Sessions = BTreeMap<SessionId, (Ipv4Addr, u64, u64)>;

/// What one listener was told.
#[derive(Clone, Debug)]
pub(super) struct Told {
    name: String,
    /// It listens from here on.
    from: EventId,
    events: Vec<SubscriberEvent>,
    /// After the first place, up to the second, nothing was kept for it any more, as it was told.
    gaps: Vec<(EventId, EventId)>,
}

impl Told {
    pub(super) fn new(name: String, from: EventId) -> Self {
        Self { name, from, events: Vec::new(), gaps: Vec::new() }
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn hear(&mut self, event: SubscriberEvent) {
        self.events.push(event);
    }

    /// Notes that events up to `to` are missing, as the listener was told.
    pub(super) fn miss(&mut self, to: EventId) {
        self.gaps.push((self.last(), to));
    }

    /// The last place that it knows of.
    pub(super) fn last(&self) -> EventId {
        let event = self.events.last().map_or(self.from, |event| event.id);
        self.gaps.last().map_or(event, |(_, to)| event.max(*to))
    }

    /// An event that it was told before.
    pub(super) fn find(&self, id: EventId) -> Option<&SubscriberEvent> {
        self.events.iter().rev().find(|event| event.id == id)
    }

    pub(super) fn events(&self) -> usize {
        self.events.len()
    }

    /// The events of an address, a line each.
    pub(super) fn story(&self, address: Ipv4Addr) -> Vec<String> {
        let own = self.events.iter().filter(|event| event.data.ip_address == address);
        let line = |event: &SubscriberEvent| {
            let (data, reason) = (&event.data, event.data.reason.as_deref().unwrap_or_default());
            let (at, what, user) = (&event.timestamp, event.event, &data.username);
            format!("{at} {what:?} {reason} session {} of {user}", data.id)
        };
        own.map(line).collect()
    }

    pub(super) fn gaps(&self) -> usize {
        self.gaps.len()
    }

    /// Whether it should have been told of this.
    fn counts_on(&self, id: EventId) -> bool {
        id > self.from && !self.gaps.iter().any(|(after, to)| id > *after && id <= *to)
    }
}

/// Whether two listeners were told the same of an event. Who heard of an end while its node was dying may lack the octets.
pub(super) fn agree(one: &SubscriberEvent, other: &SubscriberEvent) -> bool {
    let octets = |event: &SubscriberEvent| (event.data.bytes_in, event.data.bytes_out);
    let bare = |event: &SubscriberEvent| {
        let data = EventData { bytes_in: None, bytes_out: None, ..event.data.clone() };
        SubscriberEvent { data, ..event.clone() }
    };
    let lacks = |event| octets(event) == (None, None);
    bare(one) == bare(other) && (octets(one) == octets(other) || lacks(one) || lacks(other))
}

/// All events up to `until`, if every listener was told those that it counts on, once and in order.
///
/// # Errors
/// The first event that was lost, repeated, out of order, or told in two ways.
pub(super) fn judge(listeners: &[Told], until: EventId) -> Result<Vec<SubscriberEvent>> {
    let mut all: BTreeMap<EventId, (&str, &SubscriberEvent)> = BTreeMap::new();
    for told in listeners {
        let mut last = told.from;
        for event in told.events.iter().filter(|event| event.id <= until) {
            ensure!(event.id > last, "{} was told of {} after {last}", told.name, event.id);
            last = event.id;
            let (first, same) = *all.entry(event.id).or_insert((&told.name, event));
            let name = &told.name;
            ensure!(agree(same, event), "{first} was told {same:?}, and {name} {event:?}");
        }
    }
    for told in listeners {
        let heard: BTreeSet<EventId> = told.events.iter().map(|event| event.id).collect();
        let lost = all.iter().find(|(id, _)| told.counts_on(**id) && !heard.contains(id));
        if let Some((id, (by, event))) = lost {
            anyhow::bail!("{} was never told of {id}, but {by} was: {event:?}", told.name);
        }
    }
    Ok(all.into_values().map(|(_, event)| event.clone()).collect())
}

/// What the API lists, in the form of [`after`].
pub(super) fn listed(sessions: &[SubscriberSummary]) -> Sessions {
    sessions.iter().map(|s| (s.id, (s.ip_address, s.rate_down, s.rate_up))).collect()
}

/// The sessions that there are after these events, as somebody knows them who mirrors the list.
///
/// # Errors
/// An event that does not fit: a session that begins twice, or changes or ends without being there.
pub(super) fn after(
    mut sessions: Sessions,
    events: impl Iterator<Item = SubscriberEvent>,
) -> Result<Sessions> {
    for event in events {
        let (id, data) = (event.data.id, &event.data);
        let now = (data.ip_address, data.rate_down, data.rate_up);
        let before = match event.event {
            EventKind::SessionUp | EventKind::SessionChanged => sessions.insert(id, now),
            EventKind::SessionDown => sessions.remove(&id),
        };
        let begins = event.event == EventKind::SessionUp;
        ensure!(begins == before.is_none(), "session {id} was {before:?} before {event:?}");
    }
    Ok(sessions)
}

/// Fails with the first difference between what the events say and what the API lists.
pub(super) fn compare(told: &Sessions, listed: &Sessions) -> Result<()> {
    for id in told.keys().chain(listed.keys()) {
        let (a, b) = (told.get(id), listed.get(id));
        ensure!(a == b, "session {id} is {a:?} by the events, and {b:?} in the list");
    }
    Ok(())
}

/// The place of an event that a write has caused.
///
/// # Errors
/// When the answer names no revision.
pub(super) fn place_of<T>(answer: &api::Answer<T>) -> Result<EventId> {
    answer.revision.map(EventId::all_of).context("an answer without a revision")
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::types::SessionType;
    use model::Revision;

    fn at(revision: u64) -> EventId {
        EventId::all_of(Revision(revision))
    }

    fn event(id: u64, kind: EventKind, session: u64) -> SubscriberEvent {
        let data = EventData {
            id: SessionId(session),
            session_type: SessionType::Pppoe,
            username: String::new(),
            ip_address: Ipv4Addr::LOCALHOST,
            interface: String::new(),
            group: String::new(),
            rate_down: 1,
            rate_up: 2,
            reason: None,
            bytes_in: None,
            bytes_out: None,
            seconds: None,
        };
        SubscriberEvent { event: kind, timestamp: String::new(), id: at(id), data }
    }

    fn told(from: u64, ids: &[u64]) -> Told {
        let mut told = Told::new(format!("from {from}"), at(from));
        ids.iter().for_each(|id| told.hear(event(*id, EventKind::SessionChanged, 1)));
        told
    }

    #[test]
    fn what_is_lost_repeated_or_out_of_order_is_found() {
        let rows: &[(&[u64], Option<&str>)] = &[
            (&[3, 4, 6], None),
            (&[3, 4, 6, 9], None), // After the end that is judged.
            (&[3, 6], Some("never told of 4")),
            (&[4, 6], Some("never told of 3")),
            (&[3, 4], Some("never told of 6")),
            (&[3, 4, 4, 6], Some("told of 4 after 4")),
            (&[3, 6, 4], Some("told of 4 after 6")),
            (&[1, 3, 4, 6], Some("told of 1 after 2")),
        ];
        for (ids, want) in rows {
            let judged = judge(&[told(4, &[6]), told(2, &[3, 4, 6]), told(2, ids)], at(6));
            match (judged, want) {
                (Ok(all), None) => assert_eq!(all.len(), 3, "{ids:?}"),
                (Err(error), Some(want)) => assert!(error.to_string().contains(want), "{error}"),
                (judged, _) => panic!("{ids:?}: {judged:?}"),
            }
        }
        let mut other = told(2, &[3, 4]);
        let mut last = event(6, EventKind::SessionChanged, 1);
        last.data.rate_up = 3;
        other.hear(last);
        assert!(judge(&[told(2, &[3, 4, 6]), other], at(6)).is_err(), "told in two ways");
    }

    #[test]
    fn octets_may_be_unknown_to_one_but_not_others_for_another() {
        let down = |octets| {
            let mut event = event(3, EventKind::SessionDown, 1);
            (event.data.bytes_in, event.data.bytes_out) = (octets, octets);
            event
        };
        let rows = [(None, None, true), (None, Some(7), true), (Some(7), Some(7), true)];
        for (one, other, want) in rows.into_iter().chain([(Some(7), Some(8), false)]) {
            assert_eq!(agree(&down(one), &down(other)), want, "{one:?} {other:?}");
        }
    }

    #[test]
    fn nobody_counts_on_what_it_was_told_is_no_longer_kept() {
        let mut behind = told(2, &[3]);
        behind.miss(at(5));
        assert_eq!(behind.last(), at(5));
        behind.hear(event(6, EventKind::SessionChanged, 1));
        assert!(judge(&[told(2, &[3, 4, 6]), behind.clone()], at(6)).is_ok());
        assert!(judge(&[told(2, &[3, 4, 6, 7]), behind], at(7)).is_err());
    }

    #[test]
    fn a_mirror_that_lacks_an_event_does_not_fit() {
        /// Events, and the sessions that are there after them if they fit.
        type Row<'a> = (&'a [(EventKind, u64)], Option<&'a [u64]>);
        use EventKind::{SessionChanged as Changed, SessionDown as Down, SessionUp as Up};
        let rows: &[Row<'_>] = &[
            (&[(Up, 2), (Changed, 1), (Down, 1)], Some(&[2])),
            (&[(Up, 2), (Up, 2)], None),
            (&[(Down, 2)], None),
            (&[(Down, 1), (Changed, 1)], None),
        ];
        for (row, want) in rows {
            let before = Sessions::from([(SessionId(1), (Ipv4Addr::LOCALHOST, 1, 2))]);
            let events = row.iter().map(|(kind, session)| event(1, *kind, *session));
            let ids = after(before, events).map(|s| s.keys().map(|id| id.0).collect::<Vec<_>>());
            assert_eq!(ids.ok().as_deref(), *want, "{row:?}");
        }
    }
}
