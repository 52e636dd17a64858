//! Reports how the active node's kernel forwards and shapes a session.

use crate::context::NodeContext;
use crate::peer::{PeerRequest, request};
use dataplane::Overhead;
use model::{Session, SessionId};
use serde::{Deserialize, Serialize};
use status::ReadLevel;
use status::limits::LimitedBy;
use std::time::Duration;

/// Timeout for the owner's response.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(300);

/// A session's forwarding state in the kernel.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardingStatus {
    /// `cake`, `htb` or `policer`; `None` without a rate limit.
    pub shaper: Option<String>,
    /// Name of the overhead profile, if packets count as more than their IP length.
    pub overhead: Option<String>,
    /// `fast` or `stack`; from release 0.2.0 also `connections`.
    pub forwarding: Option<String>,
    /// Packets dropped because the CGNAT port block was exhausted.
    pub refused: u64,
    /// Packets dropped because the session had used up its share of the flow table, if there are any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flow_limit: Option<u64>,
    /// The shared limits that slow the upload and the download, if one does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limited_by: Option<[Option<LimitedBy>; 2]>,
}

impl PeerRequest for request::Forwarding {
    type Response = Option<ForwardingStatus>;
}

impl ForwardingStatus {
    /// Reads a session's state from this node's kernel.
    #[must_use]
    pub fn local(context: &NodeContext, session: SessionId) -> Option<Self> {
        let plane = context.dataplane.as_ref()?;
        let forwarding = plane.forwarding(session)?;
        let shaped = plane.shaped(session);
        let overhead = shaped.map(|shaped| shaped.overhead.name);
        let limited_by = plane
            .limited_by(session)
            .map(|by| by.map(|(limit, rate_bps)| LimitedBy { limit, rate_bps }));
        Some(Self {
            shaper: shaped.map(|shaped| shaped.by.to_owned()),
            overhead: overhead.filter(|name| *name != Overhead::IP.name).map(str::to_owned),
            forwarding: Some(forwarding.path.to_owned()),
            refused: forwarding.refused,
            flow_limit: Some(forwarding.flow_limit).filter(|packets| *packets > 0),
            limited_by: Some(limited_by).filter(|both| both.iter().any(Option::is_some)),
        })
    }

    /// Queries the owner of the session's group. A local read uses this node's kernel.
    pub async fn of(context: &NodeContext, session: &Session, level: ReadLevel) -> Option<Self> {
        let owner = context.store.state().group(session.group)?.owner;
        match owner.filter(|owner| *owner != context.me && level != ReadLevel::Local) {
            None => Self::local(context, session.id),
            Some(owner) => {
                let request = request::Forwarding { session: session.id };
                // A node of another version may not support the request.
                context.request(owner, &request, REQUEST_TIMEOUT).await.ok().flatten()
            }
        }
    }
}
