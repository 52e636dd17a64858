//! Subscriber session events, for the event stream and for webhooks.

use super::{SessionType, TypeFilter};
use model::{Revision, SessionId};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::Ipv4Addr;
use std::str::FromStr;
use utoipa::{IntoParams, ToSchema};

/// A position in the event stream, the same on every node. It is the `id` field of server-sent events.
///
/// `42` is the position after all events of revision 42; `42.3` is after its first three.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EventId {
    /// The revision.
    pub revision: Revision,
    /// Number of the revision's events before this position.
    part: Part,
}

/// The variant order matters: `First(n)` sorts before `All`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    First(u32),
    All,
}

impl EventId {
    /// Returns the position after all events of `revision`.
    #[must_use]
    pub fn all_of(revision: Revision) -> Self {
        Self { revision, part: Part::All }
    }

    /// Returns the position after event `index` (from 0) of the `count` events of `revision`.
    #[must_use]
    pub fn after(revision: Revision, index: usize, count: usize) -> Self {
        match u32::try_from(index + 1) {
            Ok(first) if index + 1 < count => Self { revision, part: Part::First(first) },
            Ok(_) | Err(_) => Self::all_of(revision),
        }
    }

    /// Returns the last revision whose events all precede this position.
    #[must_use]
    pub fn last_complete_revision(self) -> Revision {
        match self.part {
            Part::All => self.revision,
            Part::First(_) => Revision(self.revision.0.saturating_sub(1)),
        }
    }
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.part {
            Part::All => write!(f, "{}", self.revision),
            Part::First(first) => write!(f, "{}.{first}", self.revision),
        }
    }
}

/// Error parsing an event ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("an event id is a revision, such as 42, or a part of one, such as 42.3")]
pub struct ParseEventIdError;

/// Parses a number that consists only of digits. `u64::from_str` alone would also accept a leading `+`.
fn parse_digits(digits: &str) -> Result<u64, ParseEventIdError> {
    if !digits.bytes().all(|b| b.is_ascii_digit()) {
        return Err(ParseEventIdError);
    }
    digits.parse().map_err(|_| ParseEventIdError)
}

impl FromStr for EventId {
    type Err = ParseEventIdError;

    fn from_str(text: &str) -> Result<Self, ParseEventIdError> {
        let Some((revision, part)) = text.split_once('.') else {
            return Ok(Self::all_of(Revision(parse_digits(text)?)));
        };
        let first = u32::try_from(parse_digits(part)?).map_err(|_| ParseEventIdError)?;
        Ok(Self { revision: Revision(parse_digits(revision)?), part: Part::First(first) })
    }
}

impl Serialize for EventId {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for EventId {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

/// Event type.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
pub enum EventKind {
    /// A session started.
    #[serde(rename = "session.up")]
    SessionUp,
    /// A session changed, for example its rate or its lease.
    #[serde(rename = "session.changed")]
    SessionChanged,
    /// A session ended.
    #[serde(rename = "session.down")]
    SessionDown,
}

impl EventKind {
    /// All event types.
    pub const ALL: [Self; 3] = [Self::SessionUp, Self::SessionChanged, Self::SessionDown];

    /// Returns the name used in requests and responses.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::SessionUp => "session.up",
            Self::SessionChanged => "session.changed",
            Self::SessionDown => "session.down",
        }
    }
}

/// Error parsing an event type; holds the unknown name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{:?} is not an event type; use {}", .0, EventKind::ALL.map(EventKind::label).join(", "))]
pub struct UnknownEventKind(pub String);

impl FromStr for EventKind {
    type Err = UnknownEventKind;

    fn from_str(text: &str) -> Result<Self, UnknownEventKind> {
        let kind = Self::ALL.into_iter().find(|kind| kind.label() == text);
        kind.ok_or_else(|| UnknownEventKind(text.to_owned()))
    }
}

/// A subscriber event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SubscriberEvent {
    /// Event type.
    pub event: EventKind,
    /// Event time in cluster time (RFC 3339).
    #[schema(example = "2026-11-24T12:00:00.250Z")]
    pub timestamp: String,
    /// Position in the stream; the same on every node and never reused.
    #[schema(value_type = String, example = "42.3")]
    pub id: EventId,
    /// The session.
    pub data: EventData,
}

/// State of the session after the event; for `session.down`, its final state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EventData {
    /// Session ID, unique in the cluster.
    #[schema(value_type = u64)]
    pub id: SessionId,
    /// `PPPoE`, `L2TP`, `DHCP` or `Static`.
    #[serde(rename = "type")]
    pub session_type: SessionType,
    /// PPP user, or the MAC address for DHCP.
    pub username: String,
    /// The subscriber's address.
    #[schema(value_type = String, format = Ipv4)]
    pub ip_address: Ipv4Addr,
    /// Access port and VLAN tags, or `l2tp.TUNNEL.SESSION`.
    #[schema(example = "port1.200.20")]
    pub interface: String,
    /// Redundancy group.
    pub group: String,
    /// Download rate in bits per second; 0 is unlimited.
    pub rate_down: u64,
    /// Upload rate in bits per second; 0 is unlimited.
    pub rate_up: u64,
    /// Termination reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "user_request")]
    pub reason: Option<String>,
    /// On `session.down`: bytes from the subscriber. Absent if the forwarding node's counters are not available.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_in: Option<u64>,
    /// On `session.down`: bytes to the subscriber. Absent in the same case as `bytes_in`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_out: Option<u64>,
    /// On `session.down`: session duration in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds: Option<u64>,
    /// The subscriber's MAC address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mac_address: Option<String>,
    /// Circuit ID of the access line, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub circuit_id: Option<String>,
    /// Everything that the session has: its address, prefixes, routed networks and CGNAT port blocks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(example = json!(["100.64.0.7", "203.0.113.7:1024-2047", "2001:db8:100::/56"]))]
    pub assigned: Vec<String>,
    /// The plan in effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
    /// Why the session is in the walled garden, if it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restricted: Option<String>,
}

/// Event stream filter; all conditions must match.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct EventQuery {
    /// Only these event types, separated by commas: `session.up,session.down`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(example = "session.up,session.down")]
    pub events: Option<String>,
    /// Only sessions of this kind: `pppoe`, `l2tp`, `dhcp` or `static`.
    #[serde(rename = "type", default, skip_serializing_if = "Option::is_none")]
    #[param(value_type = Option<String>, example = "pppoe")]
    pub service: Option<TypeFilter>,
    /// Only sessions of this user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub username: Option<String>,
    /// Only sessions of this redundancy group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// Only this session.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(value_type = Option<u64>)]
    pub session: Option<SessionId>,
    /// Resume after this event. For clients that cannot send the `Last-Event-ID` header, which takes precedence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(value_type = Option<String>)]
    pub last_event_id: Option<EventId>,
}

/// A validated [`EventQuery`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EventFilter {
    /// Event types; empty matches all.
    pub kinds: Vec<EventKind>,
    /// The kind of session.
    pub session_type: Option<SessionType>,
    /// The user.
    pub username: Option<String>,
    /// Group name.
    pub group: Option<String>,
    /// The session.
    pub session: Option<SessionId>,
}

impl EventFilter {
    /// Returns whether the event matches the filter.
    #[must_use]
    pub fn matches(&self, event: &SubscriberEvent) -> bool {
        let data = &event.data;
        (self.kinds.is_empty() || self.kinds.contains(&event.event))
            && self.session_type.is_none_or(|wanted| wanted == data.session_type)
            && self.username.as_ref().is_none_or(|wanted| *wanted == data.username)
            && self.group.as_ref().is_none_or(|wanted| *wanted == data.group)
            && self.session.is_none_or(|wanted| wanted == data.id)
    }
}

impl EventQuery {
    /// Builds the filter.
    ///
    /// # Errors
    /// [`UnknownEventKind`] if an event type does not exist.
    pub fn filter(&self) -> Result<EventFilter, UnknownEventKind> {
        let names = self.events.as_deref().unwrap_or_default();
        let kinds = names.split(',').filter(|name| !name.is_empty()).map(str::parse);
        Ok(EventFilter {
            kinds: kinds.collect::<Result<_, _>>()?,
            session_type: self.service.map(SessionType::from),
            username: self.username.clone(),
            group: self.group.clone(),
            session: self.session,
        })
    }
}

/// The `resync` event: the requested events have been discarded, and the stream continues at `from`. A client that
/// mirrors sessions must list them again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Resync {
    /// Events up to this position may be missing.
    #[schema(value_type = String)]
    pub from: EventId,
    /// Human-readable explanation.
    pub message: String,
}

/// An item of the event stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamItem {
    /// An event.
    Event(Box<SubscriberEvent>),
    /// No matching event occurred up to this position.
    Position(EventId),
    /// Events are missing.
    Resync(Resync),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_ids_round_trip_and_sort_by_position() {
        let all = |n| EventId::all_of(Revision(n));
        assert_eq!(EventId::after(Revision(7), 0, 1), all(7));
        assert_eq!(EventId::after(Revision(7), 2, 3), all(7));
        let first_two = EventId::after(Revision(7), 1, 3);
        assert_eq!(
            (first_two.to_string(), first_two.last_complete_revision()),
            ("7.2".to_owned(), Revision(6))
        );
        assert_eq!(all(7).last_complete_revision(), Revision(7));
        assert!(all(6) < first_two && first_two < all(7));
        for id in [all(0), all(u64::MAX), first_two] {
            assert_eq!(id.to_string().parse(), Ok(id));
        }
        for text in [
            "",
            ".",
            "7.",
            ".2",
            "7.2.1",
            "-1",
            "+1",
            "7.-2",
            "99999999999999999999",
            "1.4294967296",
        ] {
            assert_eq!(text.parse::<EventId>(), Err(ParseEventIdError), "{text:?}");
        }
    }
}
