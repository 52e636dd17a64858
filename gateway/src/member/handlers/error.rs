//! Errors of the handlers of peer requests.

use crate::kernel::nat_sync::BatchError;
use crate::member::pending_hosts::PendingHostsError;
use context::resync::RESYNC_TIMEOUT;
use dataplane::DataplaneError;
use failover::hold::HoldError;
use failover::ownership::SwitchError;
use model::NodeId;
use services::routing::uplinks::FlowError;
use subscribers::counters::error::CounterError;

/// A failure to handle another node's request. That node receives only the message.
#[derive(Debug, thiserror::Error)]
pub enum HandlerError {
    /// The node is stopping.
    #[error("the node is stopping")]
    Stopping,
    /// The sender must rejoin first.
    #[error("node {0} is not a member")]
    NotMember(NodeId),
    /// The request needs a data plane.
    #[error("it has no data plane")]
    NoDataplane,
    /// This node lacks the CA's key.
    #[error("this node does not hold the cluster CA")]
    NoClusterCa,
    /// A kernel resync did not finish in time.
    #[error("not done within {} s", RESYNC_TIMEOUT.as_secs())]
    ResyncTimeout,
    /// A kernel resync left the node ineligible, for the given reason.
    #[error("{0}")]
    NotEligible(String),
    /// The request could not be decoded, or the response could not be encoded.
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    /// The kernel could not be read.
    #[error(transparent)]
    Dataplane(#[from] DataplaneError),
    /// A switchover failed.
    #[error(transparent)]
    Switch(#[from] SwitchError),
    /// A hold was not extended or released.
    #[error(transparent)]
    Hold(#[from] HoldError),
    /// Counters were not stored or confirmed.
    #[error(transparent)]
    Counters(#[from] CounterError),
    /// This node has no list of pending hosts.
    #[error(transparent)]
    PendingHosts(#[from] PendingHostsError),
    /// NAT mappings were not installed.
    #[error(transparent)]
    Mappings(#[from] BatchError),
    /// Flows were not listed or migrated.
    #[error(transparent)]
    Flows(#[from] FlowError),
    /// A trace, packet capture or RADIUS test failed.
    #[error("{0}")]
    Diagnostic(String),
    /// The management plane's handler failed.
    #[error("{0}")]
    Management(String),
}
