//! Fatal error reporting. Only the first error is kept, since later ones are its consequences.

use tokio::sync::watch;

/// Handle for reporting a fatal error. Clones share the same slot.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fatal {
    reason: watch::Sender<Option<String>>,
}

impl Fatal {
    pub(crate) fn report(&self, reason: String) {
        self.reason.send_if_modified(|current| {
            let first = current.is_none();
            if first {
                tracing::error!(event = "TANDEM-STORE-FAILED", %reason, "the store failed; stopping this node");
                *current = Some(reason);
            }
            first
        });
    }

    pub(crate) fn reason(&self) -> Option<String> {
        self.reason.borrow().clone()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<String>> {
        self.reason.subscribe()
    }
}
