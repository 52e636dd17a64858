//! How a node's kernel forwards a session.

use super::up_then_down::UpThenDown;
use serde::{Deserialize, Serialize};
use status::limits::LimitedBy;

/// A session's forwarding state in the kernel.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardingStatus {
    /// `cake`, `htb` or `policer`; `None` without a rate limit.
    pub shaper: Option<String>,
    /// Name of the overhead profile, if packets count as more than their IP length.
    pub overhead: Option<String>,
    /// `fast` or `stack`.
    pub forwarding: Option<String>,
    /// Packets dropped because the CGNAT port block was exhausted.
    pub refused: u64,
    /// Packets dropped because the session had used up its share of the flow table, if there are any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flow_limit: Option<u64>,
    /// ESP and GRE packets dropped because a neighbour had a tunnel to their server, if there are any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tunnel_conflicts: Option<u64>,
    /// The shared limits that slow the upload and the download, if one does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limited_by: Option<UpThenDown<Option<LimitedBy>>>,
}
