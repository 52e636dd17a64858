//! Puts back what others have taken, without a look at all that there is.

use crate::config::Drift;
use crate::error::DataplaneError;
use crate::kernel::Kernel;
use crate::kernel::reconcile;
use crate::sys::monitor::{Monitor, Taken};
use crate::{Dataplane, Inner};

/// What was put back, by kind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mended {
    /// Addresses and routes.
    pub routes: Drift,
    /// Rules and port blocks of nftables.
    pub rules: Drift,
    /// Queues, classes and programs of interfaces.
    pub queues: Drift,
}

impl Mended {
    /// Returns the sums.
    #[must_use]
    pub fn total(&self) -> Drift {
        self.routes.plus(self.rules).plus(self.queues)
    }
}

impl Dataplane {
    /// Follows what others take from the data plane; `None` where there is no kernel to take it from.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`].
    pub fn monitor(&self) -> Result<Option<Monitor>, DataplaneError> {
        let Inner::Kernel(kernel) = &self.inner else { return Ok(None) };
        let interfaces = kernel.interfaces().map(str::to_owned).collect();
        Monitor::open_all(interfaces, kernel.nft.tables()).map(Some)
    }

    /// Puts back what is missing of the kinds that were taken, and returns what that was. Sessions are not compared:
    /// [`reconcile`](Self::reconcile) does that.
    ///
    /// # Errors
    /// [`DataplaneError`], after everything was tried.
    pub async fn mend(&self, taken: &Taken) -> Result<Mended, DataplaneError> {
        match &self.inner {
            Inner::Kernel(kernel) => kernel.mend(taken).await,
            Inner::Simulated(_) => Ok(Mended::default()),
        }
    }
}

impl Kernel {
    async fn mend(&self, taken: &Taken) -> Result<Mended, DataplaneError> {
        let _working = self.work.lock().await;
        let (mut mended, mut done) = (Mended::default(), Ok(()));
        if taken.queues {
            done = done.and(reconcile::repair_queues(self, &mut mended.queues).await);
        }
        if taken.routes {
            done = done.and(reconcile::repair_routes(self, &mut mended.routes).await);
            done = done.and(self.repair_ipv6(&mut mended.routes).await);
        }
        if taken.rules {
            done = done.and(reconcile::repair_rules(self, &mut mended.rules).await);
        }
        done.map(|()| mended)
    }
}
