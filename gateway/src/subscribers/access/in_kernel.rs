//! Whether this node's kernel has a session: its subscriber hears that it is up only then, since the first packets follow
//! at once.

use super::engine::EventCounters;
use crate::peer::NodeContext;
use crate::subscribers::proposer::OpOutcome;
use dataplane::Dataplane;
use model::Revision;
use raft_store::OpReply;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tracing::warn;

/// How long a subscriber waits for the kernel. A kernel that refuses costs the node its groups, and another one has the
/// session; a busy one is late by a few packets.
const PATIENCE: Duration = Duration::from_secs(1);

/// Asks the kernel of this node, if it has one.
#[derive(Clone)]
pub(super) struct InKernel {
    kernel: Option<(Arc<Dataplane>, watch::Receiver<Revision>)>,
    counters: Arc<EventCounters>,
}

impl InKernel {
    pub(super) fn new(local: &NodeContext, counters: Arc<EventCounters>) -> Self {
        Self { kernel: local.dataplane.clone().zip(local.programmed.clone()), counters }
    }

    #[cfg(test)]
    pub(super) fn none() -> Self {
        Self { kernel: None, counters: Arc::default() }
    }

    /// Waits until packets of the session of this outcome pass, if it is about one; not for ever.
    pub(super) async fn wait(self, outcome: &OpOutcome) {
        let OpOutcome::Committed(OpReply::Session(session)) = outcome else { return };
        let Some((dataplane, mut programmed)) = self.kernel else { return };
        if !session.attachment.is_known() {
            return;
        }
        let open = programmed.wait_for(|_| dataplane.is_open(session));
        if tokio::time::timeout(PATIENCE, open).await.is_err() {
            self.counters.add("sessions", "kernel_late");
            warn!(session = %session.id, "the kernel does not have a session yet whose subscriber hears that it is up");
        }
    }
}
