//! Checks that every listener received every subscriber event, exactly once and in order.
//!
//! Listeners are compared with each other: an event that only some received was lost. To detect events that all of them
//! missed, the events are applied to an earlier session list and the result is compared with the current one.

use anyhow::{Context as _, Result, ensure};
use api::types::SubscriberSummary;
use api::types::event::{EventData, EventId, EventKind, SubscriberEvent};
use model::SessionId;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// Address and rates of each session.
pub(super) type Sessions = BTreeMap<SessionId, (Ipv4Addr, u64, u64)>;

/// The events that one listener received.
#[derive(Clone, Debug)]
pub(super) struct EventLog {
    name: String,
    /// Stream position at which it started.
    from: EventId,
    events: Vec<SubscriberEvent>,
    /// Ranges (exclusive start, inclusive end) that the server reported as no longer retained.
    gaps: Vec<(EventId, EventId)>,
}

impl EventLog {
    pub(super) fn new(name: String, from: EventId) -> Self {
        Self { name, from, events: Vec::new(), gaps: Vec::new() }
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn record(&mut self, event: SubscriberEvent) {
        self.events.push(event);
    }

    /// Records a resync notice: events up to `to` are missing.
    pub(super) fn record_gap(&mut self, to: EventId) {
        self.gaps.push((self.last(), to));
    }

    /// Its latest stream position.
    pub(super) fn last(&self) -> EventId {
        let event = self.events.last().map_or(self.from, |event| event.id);
        self.gaps.last().map_or(event, |(_, to)| event.max(*to))
    }

    /// Finds a received event.
    pub(super) fn find(&self, id: EventId) -> Option<&SubscriberEvent> {
        self.events.iter().rev().find(|event| event.id == id)
    }

    pub(super) fn events(&self) -> usize {
        self.events.len()
    }

    /// The events of an address, a line each.
    pub(super) fn history_of(&self, address: Ipv4Addr) -> Vec<String> {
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

    /// Whether this listener should have received event `id`.
    fn expects(&self, id: EventId) -> bool {
        id > self.from && !self.gaps.iter().any(|(after, to)| id > *after && id <= *to)
    }
}

/// Whether two copies of an event match. A session end reported while its node was failing may lack byte counts.
pub(super) fn agree(one: &SubscriberEvent, other: &SubscriberEvent) -> bool {
    let bytes = |event: &SubscriberEvent| (event.data.bytes_in, event.data.bytes_out);
    let bare = |event: &SubscriberEvent| {
        let data = EventData { bytes_in: None, bytes_out: None, ..event.data.clone() };
        SubscriberEvent { data, ..event.clone() }
    };
    let lacks = |event| bytes(event) == (None, None);
    bare(one) == bare(other) && (bytes(one) == bytes(other) || lacks(one) || lacks(other))
}

/// Returns all events up to `until`, after checking that each listener received its events once and in order.
///
/// # Errors
/// The first event that was lost, duplicated, reordered or inconsistent.
pub(super) fn judge(listeners: &[EventLog], until: EventId) -> Result<Vec<SubscriberEvent>> {
    let mut all: BTreeMap<EventId, (&str, &SubscriberEvent)> = BTreeMap::new();
    for log in listeners {
        let mut last = log.from;
        for event in log.events.iter().filter(|event| event.id <= until) {
            ensure!(event.id > last, "{} received {} after {last}", log.name, event.id);
            last = event.id;
            let (first, same) = *all.entry(event.id).or_insert((&log.name, event));
            let name = &log.name;
            ensure!(agree(same, event), "{first} received {same:?}, but {name} received {event:?}");
        }
    }
    for log in listeners {
        let received: BTreeSet<EventId> = log.events.iter().map(|event| event.id).collect();
        let lost = all.iter().find(|(id, _)| log.expects(**id) && !received.contains(id));
        if let Some((id, (by, event))) = lost {
            anyhow::bail!("{} never received {id}, but {by} did: {event:?}", log.name);
        }
    }
    Ok(all.into_values().map(|(_, event)| event.clone()).collect())
}

/// Converts the API's session list for comparison with [`after`].
pub(super) fn listed(sessions: &[SubscriberSummary]) -> Sessions {
    sessions.iter().map(|s| (s.id, (s.ip_address, s.rate_down, s.rate_up))).collect()
}

/// Applies `events` to a session list, as a client that mirrors the list would.
///
/// # Errors
/// Fails if a session starts twice, or an unknown session changes or ends.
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

/// Fails at the first difference between the mirrored and the listed sessions.
pub(super) fn compare(log: &Sessions, listed: &Sessions) -> Result<()> {
    for id in log.keys().chain(listed.keys()) {
        let (a, b) = (log.get(id), listed.get(id));
        ensure!(a == b, "session {id} is {a:?} per the events but {b:?} in the list");
    }
    Ok(())
}

/// Returns the stream position of the event that a write caused.
///
/// # Errors
/// Fails if the response has no revision.
pub(super) fn position_of<T>(answer: &client::Answer<T>) -> Result<EventId> {
    answer.revision.map(EventId::all_of).context("response has no revision")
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
            plan: None,
            restricted: None,
            assigned: Vec::new(),
            circuit_id: Default::default(),
            mac_address: Default::default(),
        };
        SubscriberEvent { event: kind, timestamp: String::new(), id: at(id), data }
    }

    fn log(from: u64, ids: &[u64]) -> EventLog {
        let mut log = EventLog::new(format!("from {from}"), at(from));
        ids.iter().for_each(|id| log.record(event(*id, EventKind::SessionChanged, 1)));
        log
    }

    #[test]
    fn lost_duplicate_and_reordered_events_are_detected() {
        let rows: &[(&[u64], Option<&str>)] = &[
            (&[3, 4, 6], None),
            (&[3, 4, 6, 9], None), // After the checked range.
            (&[3, 6], Some("never received 4")),
            (&[4, 6], Some("never received 3")),
            (&[3, 4], Some("never received 6")),
            (&[3, 4, 4, 6], Some("received 4 after 4")),
            (&[3, 6, 4], Some("received 4 after 6")),
            (&[1, 3, 4, 6], Some("received 1 after 2")),
        ];
        for (ids, want) in rows {
            let judged = judge(&[log(4, &[6]), log(2, &[3, 4, 6]), log(2, ids)], at(6));
            match (judged, want) {
                (Ok(all), None) => assert_eq!(all.len(), 3, "{ids:?}"),
                (Err(error), Some(want)) => assert!(error.to_string().contains(want), "{error}"),
                (judged, _) => panic!("{ids:?}: {judged:?}"),
            }
        }
        let mut other = log(2, &[3, 4]);
        let mut last = event(6, EventKind::SessionChanged, 1);
        last.data.rate_up = 3;
        other.record(last);
        assert!(judge(&[log(2, &[3, 4, 6]), other], at(6)).is_err(), "inconsistent copies");
    }

    #[test]
    fn byte_counts_may_be_missing_but_must_not_differ() {
        let down = |bytes| {
            let mut event = event(3, EventKind::SessionDown, 1);
            (event.data.bytes_in, event.data.bytes_out) = (bytes, bytes);
            event
        };
        let rows = [(None, None, true), (None, Some(7), true), (Some(7), Some(7), true)];
        for (one, other, want) in rows.into_iter().chain([(Some(7), Some(8), false)]) {
            assert_eq!(agree(&down(one), &down(other)), want, "{one:?} {other:?}");
        }
    }

    #[test]
    fn events_in_a_reported_gap_are_not_expected() {
        let mut behind = log(2, &[3]);
        behind.record_gap(at(5));
        assert_eq!(behind.last(), at(5));
        behind.record(event(6, EventKind::SessionChanged, 1));
        assert!(judge(&[log(2, &[3, 4, 6]), behind.clone()], at(6)).is_ok());
        assert!(judge(&[log(2, &[3, 4, 6, 7]), behind], at(7)).is_err());
    }

    #[test]
    fn a_mirror_that_lacks_an_event_does_not_fit() {
        /// Events, and the resulting sessions if the events are consistent.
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
