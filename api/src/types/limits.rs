//! The state of shared limits: load, congestion and members.

pub use super::config::LimitMatch;
use model::SessionId;
use serde::{Deserialize, Serialize};
pub use status::limits::LimitedBy;
use utoipa::{IntoParams, ToSchema};

/// Number of local days, including today, for which congestion is kept.
pub const CONGESTION_DAYS: u32 = 14;

/// One direction of a shared limit. All figures include the limits below it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LimitTraffic {
    /// The configured rate in bits per second; 0 is unlimited.
    pub rate_bps: u64,
    /// Traffic over the last few seconds, in bits per second.
    pub load_bps: u64,
    /// The part of their own rates that this limit leaves its members now, in thousandths; 1000 unless it is full.
    pub share_permille: u16,
    /// Sum of the rates of the members that are online. Unlimited members add nothing.
    pub subscribed_bps: u64,
    /// Sum of their guaranteed rates.
    pub guaranteed_bps: u64,
    /// Bytes that the data nodes have forwarded since their daemons started.
    pub bytes: u64,
    /// Packets that they have dropped because of the limit in that time.
    pub dropped_packets: u64,
    /// Seconds for which it was full today, in `system.timezone`.
    pub congested_today_s: u64,
    /// Seconds for which it was full in the last 14 days.
    pub congested_s: u64,
}

impl LimitTraffic {
    /// Whether the limit slows its members now.
    #[must_use]
    pub fn is_congested(&self) -> bool {
        self.share_permille < 1000
    }

    /// Returns the share as a percentage, with a decimal below one. Only a limit that is not full has 100.
    #[must_use]
    pub fn share_percent(&self) -> String {
        match self.share_permille {
            tenths @ 1..10 => format!("0.{tenths}"),
            tenths => (tenths / 10).to_string(),
        }
    }
}

/// A shared limit and its load.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LimitStatus {
    /// Its name in `limits`.
    pub name: String,
    /// Its description.
    pub description: String,
    /// The limit that it is part of.
    pub parent: Option<String>,
    /// Number of limits above it.
    pub depth: usize,
    /// Number of sessions in it and in the limits below it.
    pub members: u64,
    /// The active nodes of those sessions. Each of them allows an equal part of the rate.
    pub nodes: Vec<String>,
    /// Towards the subscribers.
    pub down: LimitTraffic,
    /// From the subscribers.
    pub up: LimitTraffic,
    /// Why the limit cannot keep its rate or its guarantees.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A name from RADIUS that is not in `limits`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UnknownLimit {
    /// The name.
    pub name: String,
    /// Number of sessions that have it.
    pub sessions: u64,
}

/// All shared limits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LimitList {
    /// The limits in tree order: each is followed by those below it, and siblings are sorted by name.
    pub limits: Vec<LimitStatus>,
    /// Number of entries.
    pub count: usize,
    /// Names from RADIUS that are not configured; at most 100.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown: Vec<UnknownLimit>,
    /// Data nodes that did not respond. Their traffic is missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreachable: Vec<String>,
}

/// The congestion of a shared limit on one day.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LimitDay {
    /// The date in `system.timezone`.
    #[schema(example = "2027-01-31")]
    pub date: String,
    /// Seconds for which the download was full.
    pub down_congested_s: u64,
    /// Seconds for which the upload was full.
    pub up_congested_s: u64,
}

/// A shared limit with its history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LimitDetail {
    /// The limit.
    pub limit: LimitStatus,
    /// The limits directly below it, sorted by name.
    pub children: Vec<LimitStatus>,
    /// The last 14 days, oldest first.
    pub days: Vec<LimitDay>,
    /// Data nodes that did not respond. Their traffic is missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreachable: Vec<String>,
}

/// A session in a shared limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LimitMember {
    /// The session.
    pub session: super::SubscriberSummary,
    /// Its lowest limit.
    pub limit: String,
    /// The attribute that has matched that limit.
    pub matched_by: LimitMatch,
    /// Its guaranteed download rate in bits per second; 0 is none.
    pub guaranteed_down_bps: u64,
    /// Its guaranteed upload rate.
    pub guaranteed_up_bps: u64,
}

/// Selects a page of a limit's members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct LimitMemberQuery {
    /// Maximum number of sessions, 1 to 1000; default 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<u32>,
    /// Return only sessions with a greater ID; use `next` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(value_type = Option<u64>)]
    pub after: Option<SessionId>,
}

/// A page of the sessions in a shared limit and in the limits below it, sorted by ID.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LimitMemberList {
    /// The sessions.
    pub members: Vec<LimitMember>,
    /// Number of entries on this page.
    pub count: usize,
    /// The `after` of the next page; absent on the last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>)]
    pub next: Option<SessionId>,
}

/// The shared limit of a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SessionLimit {
    /// Its lowest limit.
    pub name: String,
    /// The limits above that, nearest first.
    pub parents: Vec<String>,
    /// The attribute that has matched.
    pub matched_by: LimitMatch,
    /// Its guaranteed download rate in bits per second; 0 is none.
    pub guaranteed_down_bps: u64,
    /// Its guaranteed upload rate.
    pub guaranteed_up_bps: u64,
    /// The limit that slows its download now, if one does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub down_limited_by: Option<LimitedBy>,
    /// The limit that slows its upload now, if one does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub up_limited_by: Option<LimitedBy>,
}
