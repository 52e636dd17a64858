//! What has been: sessions that have ended, where many were lost at once, and takeovers.

use model::{Epoch, MacAddr, SessionId};
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;
use utoipa::{IntoParams, ToSchema};

/// Which ended sessions to list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct PastQuery {
    /// Only of this customer: the name in accounting, or the hardware address of an IPoE host in any spelling.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub username: Option<String>,
    /// Only those that ended at this time or later, in seconds since 1970. When absent, all of a customer, and those of everybody that
    /// ended within the last hour.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<u64>,
    /// At most so many, 1 to 1000; 100 when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<u32>,
    /// Only those that follow a page: its `next`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

impl PastQuery {
    /// The limit when the caller names none.
    pub const LIMIT_DEFAULT: u32 = 100;
    /// The largest page.
    pub const LIMIT_MAX: u32 = 1000;
}

/// A session that has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PastSession {
    /// Its id.
    #[schema(value_type = u64)]
    pub id: SessionId,
    /// The name in accounting; of an IPoE host, its hardware address.
    pub username: String,
    /// When it came up, in seconds since 1970.
    pub started_at: u64,
    /// When it ended.
    pub ended_at: u64,
    /// Why, in the words of `session.down` events.
    #[schema(example = "lost_carrier")]
    pub reason: String,
    /// Octets from the subscriber; null for the moment until they are told.
    pub bytes_in: Option<u64>,
    /// Octets to the subscriber, likewise.
    pub bytes_out: Option<u64>,
    /// The address that it had.
    #[schema(value_type = String, format = Ipv4)]
    pub ip_address: Ipv4Addr,
    /// The hardware address of the subscriber.
    #[schema(value_type = String)]
    pub mac_address: MacAddr,
    /// Access port and VLAN tags.
    #[schema(example = "port1.200.20")]
    pub interface: String,
    /// The line, as the access network names it.
    #[schema(example = "olt1 0/3/7")]
    pub circuit_id: Option<String>,
}

/// Ended sessions. The cluster keeps the last 20 of each customer, and 524,288 of all.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PastList {
    /// The one that ended last comes first.
    pub sessions: Vec<PastSession>,
    /// How many are on this page.
    pub count: usize,
    /// Pass it as `after` to get the next page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// Since when to look for disturbances.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct DisturbanceQuery {
    /// In seconds since 1970; an hour ago when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<u64>,
}

/// A place where at least 5 subscribers were lost, with at most 30 seconds from one to the next. Who hangs up, or is disconnected, is not lost; who
/// dials anew before its old session has timed out is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Disturbance {
    /// Access port and outer VLAN tag; the port alone where several VLANs have lost a few subscribers each.
    #[schema(example = "port1.100")]
    pub interface: String,
    /// When the first one was lost, in seconds since 1970.
    pub started_at: u64,
    /// Seconds from the first one to the last.
    pub seconds: u64,
    /// How many subscribers were lost.
    pub lost: usize,
    /// How many of them have a session again.
    pub back: usize,
}

/// Places where many subscribers were lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DisturbanceList {
    /// Newest first.
    pub disturbances: Vec<Disturbance>,
    /// How many.
    pub count: usize,
}

/// Which takeovers to list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct TakeoverQuery {
    /// Only of this group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// At most so many, 1 to 1000; 100 when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<u32>,
}

/// How a group got its owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Takeover {
    /// When the cluster decided it, in seconds since 1970.
    pub at: u64,
    /// The group.
    pub group: String,
    /// The owner before; null when there was none.
    pub from: Option<String>,
    /// The owner from then on.
    pub to: String,
    /// The epoch of its ownership.
    #[schema(value_type = u64)]
    pub epoch: Epoch,
    /// Whether the owner before could hand the group over.
    pub planned: bool,
    /// `operator`, `drained` (maintenance), `stopping` (its daemon was stopped), `better_found` (it had the group for want of a better node) or
    /// `preferred`, all planned; `owner_lost` (it was not heard any more), `given_up` (it let go by itself, see TANDEM-GROUP-GIVEN-UP in its log) or
    /// `no_owner`. Null when it is not known.
    #[schema(example = "owner_lost")]
    pub reason: Option<String>,
    /// For how many milliseconds no fence was open. The new owner measures it on its own clock: from the end of the fence that the former owner's
    /// last renewal had set, or from its release of the group, until the new fence opened. Right to some milliseconds, the way of a message.
    ///
    /// Null in the first seconds after the takeover, and when the new owner had not heard the former one, as after its own start.
    pub no_fence_ms: Option<u64>,
    /// The same from that last renewal itself: subscribers were without service for so long at most. If only the daemon of the former owner had
    /// died, its kernel went on until the end of its fence, and `no_fence_ms` is right. If the machine had died, this is nearer.
    pub unheard_ms: Option<u64>,
}

/// Takeovers and planned moves. The cluster keeps the last 1000.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TakeoverList {
    /// Newest first.
    pub takeovers: Vec<Takeover>,
    /// How many.
    pub count: usize,
}

/// Whose line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct LineQuery {
    /// The customer: its name in accounting, or the hardware address of an IPoE host in any spelling.
    pub username: String,
}

/// Some minutes of a line. Rates and times are off by 5 % at most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LineStep {
    /// When they begin, in seconds since 1970.
    pub at: u64,
    /// Mean bits per second from the subscriber.
    pub bps_in: u64,
    /// Mean bits per second towards it.
    pub bps_out: u64,
    /// Mean time of the LCP echoes that were answered, in milliseconds.
    pub echo_ms: Option<u64>,
    /// Of a hundred echoes so many were not answered; null when none was sent, as with IPoE.
    pub echoes_lost_percent: Option<u8>,
}

/// The last 24 hours of a customer's line, through all its sessions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LineHistory {
    /// Seconds of each step.
    pub step_s: u64,
    /// Oldest first; those without traffic and echoes are left out. The last one may still run.
    pub steps: Vec<LineStep>,
}
