//! The measured latency and loss of subscribers' lines, and of the places that they share.

use model::SessionId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The finding about a line. The first that applies is given.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LineFault {
    /// Most lines at its place are silent.
    PlaceSilent,
    /// It has answered no probe yet, or its router ignores them.
    NotMeasurable,
    /// It has stopped answering.
    Silent,
    /// Most lines at its place lose packets.
    PlaceLoses,
    /// It loses packets, and most of its neighbours do not.
    Loses,
    /// It has fallen silent several times in the last hour.
    Unstable,
    /// The latency at its place is far above the usual one.
    PlaceSlow,
    /// Its latency rises while it is busy.
    Queueing,
    /// No fault was measured.
    None,
}

/// The quality of one line, over its last 180 probes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LineQuality {
    /// The session.
    #[schema(value_type = u64)]
    pub session: SessionId,
    /// Its accounting name.
    pub username: String,
    /// The nearest place that has enough lines to compare with.
    pub place: Option<String>,
    /// The finding.
    pub fault: LineFault,
    /// The finding as a sentence.
    pub summary: String,
    /// The median round-trip time in milliseconds.
    pub rtt_ms: Option<u16>,
    /// Lost probes, in thousandths.
    pub loss_permille: Option<u16>,
}

/// The quality of a shared limit, a VLAN, a port or an L2TP tunnel, over the last 30 probes of each of its lines.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PlaceQuality {
    /// Its name. That of a shared limit begins with those above it.
    #[schema(example = "tower1/north")]
    pub name: String,
    /// Its measurable lines. A line that fell silent and lost its session counts for a day.
    pub lines: u32,
    /// Those that have stopped answering.
    pub silent: u32,
    /// Those that lose more than 2 %.
    pub lossy: u32,
    /// The median of its lines' round-trip times, in milliseconds.
    pub rtt_ms: Option<u16>,
    /// The usual round-trip time, if the present one is at least 50 ms higher.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slower_than_ms: Option<u16>,
    /// Lost probes of the lines that are not silent, in thousandths.
    pub loss_permille: u16,
    /// The median of those lines' losses over their last 180 probes, in thousandths.
    pub median_loss_permille: u16,
    /// When most of its lines fell silent together (Unix seconds).
    pub outage_since: Option<u64>,
    /// Upload rate of the lines that answer, in bits per second.
    pub bps_in: u64,
    /// Download rate of the lines that answer, in bits per second.
    pub bps_out: u64,
}

impl PlaceQuality {
    /// Returns whether most of the lines that answer lose packets.
    #[must_use]
    pub fn is_lossy(&self) -> bool {
        2 * self.lossy > self.lines.saturating_sub(self.silent)
    }
}

/// The worst places and lines.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct QualityReport {
    /// The setting `line_probes.interval_s`.
    pub interval_s: u32,
    /// The number of measurable lines.
    pub measured: u32,
    /// The number of other sessions.
    pub not_measurable: u32,
    /// Up to 100 places: those with an outage first, then the lossy and the slow ones.
    pub places: Vec<PlaceQuality>,
    /// Up to 100 lines that lose packets, by their loss. With the parameter `place`, up to 100 lines of that place: the
    /// silent ones first, and then by their loss.
    pub lines: Vec<LineQuality>,
}

/// Formats thousandths as a percentage, such as `4.8 %`.
#[must_use]
pub fn percent(permille: u16) -> String {
    match permille % 10 {
        0 => format!("{} %", permille / 10),
        tenths => format!("{}.{tenths} %", permille / 10),
    }
}
