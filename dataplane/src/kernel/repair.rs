//! Drift repair: restores routes, nftables rules and qdiscs that another program deleted, without a full
//! reconciliation.

use crate::config::Drift;
use crate::error::DataplaneError;
use crate::kernel::Kernel;
use crate::kernel::reconcile;
use crate::sys::monitor::{ExternalChanges, Monitor};
use crate::{Dataplane, Inner};

/// Repaired objects, by kind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Repaired {
    /// Addresses and routes.
    pub routes: Drift,
    /// nftables rules.
    pub rules: Drift,
    /// Qdiscs, classes and attached programs.
    pub queues: Drift,
}

impl Repaired {
    /// Returns the sums.
    #[must_use]
    pub fn total(&self) -> Drift {
        self.routes.plus(self.rules).plus(self.queues)
    }
}

impl Dataplane {
    /// Opens a monitor for external changes to the data plane, or returns `None` if it is simulated.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`].
    pub fn monitor(&self) -> Result<Option<Monitor>, DataplaneError> {
        let Inner::Kernel(kernel) = &self.inner else { return Ok(None) };
        let interfaces = kernel.interfaces().map(str::to_owned).collect();
        Monitor::open_all(interfaces, kernel.nft.tables()).map(Some)
    }

    /// Repairs the kinds of objects that were changed and returns the drift. Sessions are not compared;
    /// [`reconcile`](Self::reconcile) does that.
    ///
    /// # Errors
    /// [`DataplaneError`], after all repairs were attempted.
    pub async fn repair(&self, changes: &ExternalChanges) -> Result<Repaired, DataplaneError> {
        match &self.inner {
            Inner::Kernel(kernel) => kernel.repair(changes).await,
            Inner::Simulated(_) => Ok(Repaired::default()),
        }
    }
}

impl Kernel {
    async fn repair(&self, changes: &ExternalChanges) -> Result<Repaired, DataplaneError> {
        let _working = self.work.lock().await;
        let mut repaired = Repaired::default();
        // Every repair is attempted, and `done` keeps the first failure.
        let mut done = Ok(());
        if changes.queues {
            done = done.and(reconcile::repair_queues(self, &mut repaired.queues).await);
        }
        if changes.routes {
            done = done.and(reconcile::repair_routes(self, &mut repaired.routes).await);
            done = done.and(self.repair_ipv6(&mut repaired.routes).await);
            if done.is_err() {
                self.route_audit.request();
            }
        }
        if changes.rules {
            done = done.and(reconcile::repair_rules(self, &mut repaired.rules).await);
        }
        done.map(|()| repaired)
    }
}
