//! Delays the reply that brings a session up until the session is in the kernel, because traffic follows immediately.

use super::events::EventCounters;
use crate::proposer::OpOutcome;
use context::NodeContext;
use dataplane::Dataplane;
use model::Revision;
use raft_store::OpReply;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tracing::warn;

/// Maximum wait for the kernel. If it keeps failing, the group fails over. If it is only busy, a few packets are lost.
const KERNEL_TIMEOUT: Duration = Duration::from_secs(1);

/// Waits for sessions to reach this node's kernel, if it has one.
#[derive(Clone)]
pub(super) struct KernelWait {
    kernel: Option<(Arc<Dataplane>, watch::Receiver<Revision>)>,
    counters: Arc<EventCounters>,
}

impl KernelWait {
    pub(super) fn new(context: &NodeContext, counters: Arc<EventCounters>) -> Self {
        Self { kernel: context.dataplane.clone().zip(context.programmed.clone()), counters }
    }

    #[cfg(test)]
    pub(super) fn none() -> Self {
        Self { kernel: None, counters: Arc::default() }
    }

    /// Waits, with a timeout, until the session in `outcome` forwards packets. Returns immediately for other outcomes.
    pub(super) async fn wait(self, outcome: &OpOutcome) {
        let OpOutcome::Committed(OpReply::Session(session)) = outcome else { return };
        let Some((dataplane, mut programmed)) = self.kernel else { return };
        // A session without an attachment cannot forward yet.
        if !session.attachment.is_known() {
            return;
        }
        let open = programmed.wait_for(|_| dataplane.is_open(session));
        if tokio::time::timeout(KERNEL_TIMEOUT, open).await.is_err() {
            self.counters.add("sessions", "kernel_late");
            warn!(session = %session.id, "confirming a session that is not in the kernel yet");
        }
    }
}
