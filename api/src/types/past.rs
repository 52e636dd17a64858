//! History: ended sessions, access outages, takeovers and line quality.

use model::{Epoch, MacAddr, SessionId};
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;
use utoipa::{IntoParams, ToSchema};

/// Ended session query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct PastQuery {
    /// Only this customer: the accounting username, or an IPoE host's MAC address in any notation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub username: Option<String>,
    /// Only sessions that ended at or after this time (Unix seconds). Default: no limit if `username` is given,
    /// otherwise the last hour.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<u64>,
    /// Maximum number of entries, 1 to 1000; default 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<u32>,
    /// Pagination cursor: `next` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

impl PastQuery {
    /// Default page size.
    pub const LIMIT_DEFAULT: u32 = 100;
    /// Maximum page size.
    pub const LIMIT_MAX: u32 = 1000;
}

/// A session that has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PastSession {
    /// Unique ID.
    #[schema(value_type = u64)]
    pub id: SessionId,
    /// Accounting username or, for an IPoE host, its MAC address.
    pub username: String,
    /// Start time (Unix seconds).
    pub started_at: u64,
    /// End time (Unix seconds).
    pub ended_at: u64,
    /// Termination reason, as in `session.down` events.
    #[schema(example = "lost_carrier")]
    pub reason: String,
    /// Bytes from the subscriber; briefly null until the final counters are reported.
    pub bytes_in: Option<u64>,
    /// Bytes to the subscriber; briefly null until the final counters are reported.
    pub bytes_out: Option<u64>,
    /// Assigned address.
    #[schema(value_type = String, format = Ipv4)]
    pub ip_address: Ipv4Addr,
    /// MAC address of the subscriber.
    #[schema(value_type = String)]
    pub mac_address: MacAddr,
    /// Access port and VLAN tags, or `l2tp.TUNNEL.SESSION`.
    #[schema(example = "port1.200.20")]
    pub interface: String,
    /// Agent Circuit ID.
    #[schema(example = "olt1 0/3/7")]
    pub circuit_id: Option<String>,
}

/// Ended sessions. The cluster keeps the last 20 per customer and 524,288 in total, for 63 days or until the customer is removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PastList {
    /// Sessions, most recently ended first.
    pub sessions: Vec<PastSession>,
    /// Number of entries on this page.
    pub count: usize,
    /// Cursor for the next page; pass it as `after`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// Access outage query.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct DisturbanceQuery {
    /// Start of the period (Unix seconds); default: one hour ago.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<u64>,
}

/// An access outage: at least 5 subscribers lost on one port or VLAN, at most 30 seconds apart. A logout or an
/// administrative disconnect does not count as a loss; reconnecting before the old session has timed out does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Disturbance {
    /// Access port and outer VLAN tag; the port alone where several VLANs have lost a few subscribers each.
    /// For L2TP, `l2tp.TUNNEL`, or `l2tp` for several tunnels.
    #[schema(example = "port1.100")]
    pub interface: String,
    /// Time of the first loss (Unix seconds).
    pub started_at: u64,
    /// Seconds from the first loss to the last.
    pub seconds: u64,
    /// Number of subscribers lost.
    pub lost: usize,
    /// Number of those subscribers that have reconnected.
    pub back: usize,
    /// When the last of their sessions timed out (Unix seconds), if probes had noticed the outage before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timed_out_at: Option<u64>,
}

impl Disturbance {
    /// Returns whether a session ended as part of this outage.
    #[must_use]
    pub fn includes(&self, past: &PastSession) -> bool {
        let suffix = past.interface.strip_prefix(&self.interface);
        let is_on_interface = suffix.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
        let last_s = self.timed_out_at.unwrap_or(self.started_at + self.seconds);
        is_on_interface && (self.started_at..=last_s).contains(&past.ended_at)
    }
}

/// Access outages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DisturbanceList {
    /// Entries, newest first.
    pub disturbances: Vec<Disturbance>,
    /// Number of entries.
    pub count: usize,
}

/// Takeover history query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct TakeoverQuery {
    /// Only this group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// Maximum number of entries, 1 to 1000; default 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<u32>,
}

/// A change of a group's active node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Takeover {
    /// Time of the decision (Unix seconds).
    pub at: u64,
    /// Group name.
    pub group: String,
    /// Previous active node; null if there was none.
    pub from: Option<String>,
    /// New active node.
    pub to: String,
    /// New ownership epoch.
    #[schema(value_type = u64)]
    pub epoch: Epoch,
    /// Whether the previous active node handed the group over in an orderly way.
    pub planned: bool,
    /// Cause; null if unknown. Planned: `operator`, `drained` (maintenance), `stopping` (the daemon was stopped),
    /// `better_found` (the node was active only for lack of a better one) or `preferred`. Unplanned: `owner_lost` (the
    /// active node became unreachable), `given_up` (it stepped down; see TANDEM-GROUP-GIVEN-UP in its log) or
    /// `no_owner`.
    #[schema(example = "owner_lost")]
    pub reason: Option<String>,
    /// Milliseconds during which no node's fence was open. The new active node measures this on its own clock, from the
    /// expiry of the previous node's last lease renewal, or its release of the group, until its own fence opened.
    /// Accurate to the message delay of a few milliseconds.
    ///
    /// Null in the first seconds after the takeover, and if the new active node had not heard from the previous one,
    /// for example after a restart.
    pub no_fence_ms: Option<u64>,
    /// Like `no_fence_ms`, but measured from the last renewal itself: an upper bound on the outage. If only the daemon
    /// died, its kernel forwarded until the fence expired and `no_fence_ms` is accurate. If the whole host died, this
    /// value is closer.
    pub unheard_ms: Option<u64>,
}

/// Takeovers and planned failovers. The cluster keeps the last 1000.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TakeoverList {
    /// Entries, newest first.
    pub takeovers: Vec<Takeover>,
    /// Number of entries.
    pub count: usize,
}

/// Line history query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct LineQuery {
    /// The customer's accounting username, or an IPoE host's MAC address in any notation.
    pub username: String,
}

/// Place history query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct PlaceQuery {
    /// The place's name, as the ranking has it.
    #[param(example = "tower1/north")]
    pub name: String,
}

/// Query for the ranking of places and lines.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct QualityQuery {
    /// List the online lines of this place, including the sound ones, instead of the worst lines of all places.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(example = "tower1/north")]
    pub place: Option<String>,
}

/// One interval of a line's history. Rates and times are accurate to 5 %.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LineStep {
    /// Start of the interval (Unix seconds).
    pub at: u64,
    /// Average upload rate in bits per second.
    pub bps_in: u64,
    /// Average download rate in bits per second.
    pub bps_out: u64,
    /// Average round-trip time of probes, in milliseconds.
    pub echo_ms: Option<u64>,
    /// The lowest round-trip time, which is that of the line without queues. Absent for a place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub echo_lowest_ms: Option<u64>,
    /// The highest round-trip time. Absent for a place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub echo_highest_ms: Option<u64>,
    /// Unanswered probes in percent; null if none were sent, or if the line is not measurable.
    pub echoes_lost_percent: Option<u8>,
}

/// The last 24 hours of a place, or of a customer's line across all sessions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LineHistory {
    /// Length of an interval in seconds.
    pub step_s: u64,
    /// Intervals, oldest first. Those without traffic or echoes are omitted; the last may be incomplete.
    pub steps: Vec<LineStep>,
}
