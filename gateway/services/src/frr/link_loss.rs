//! Makes OSPFv2 routers recalculate this node's routes at once when one of its core links fails.
//!
//! FRR finds the new path to the node within milliseconds, but applies it to external routes only a second later. It
//! recalculates an external route at once if its LSA changes (RFC 2328 §16.6), so the node changes its metrics briefly.

use context::announced::{Announced, STANDBY_METRIC};
use context::clock;
use dataplane::{Core, LinkEvents, host};
use futures::future::OptionFuture;
use model::Tick;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long the metrics stay changed. Routers discard an LSA that follows another within a second (`MinLSArrival`).
const DURATION: Duration = Duration::from_secs(2);

/// The recent loss of a core link.
#[derive(Debug, Default)]
pub(crate) struct LinkLoss {
    /// The core interfaces that had carrier at the last update.
    up: BTreeSet<String>,
    /// When the metrics return to normal.
    until: Option<Tick>,
}

impl LinkLoss {
    /// Records which core interfaces have carrier.
    pub(super) fn update(&mut self, up: BTreeSet<String>, now: Tick) {
        self.until = self.until.filter(|until| now < *until);
        // A flapping link must not extend the period: only a change of the metric has an effect.
        let has_lost_link = !self.up.is_subset(&up);
        if has_lost_link && self.until.is_none() {
            self.until = Some(now + DURATION);
        }
        self.up = up;
    }

    /// Lowers the metric of the active groups by one for [`DURATION`] after a loss. A higher metric could tie with a
    /// former active node or a standby. The lower metric ties at worst with the next active node.
    pub(crate) fn adjust(&self, announced: &mut Announced) {
        if self.until.is_none() {
            return;
        }
        let active = announced.groups.iter_mut().filter(|group| group.metric != STANDBY_METRIC);
        for group in active {
            group.metric -= 1;
        }
    }

    /// Waits until the period starts or ends. Cancelling this loses no change.
    pub(crate) async fn changed(&mut self, core: &Core, events: &mut Option<LinkEvents>) {
        let before = self.until;
        loop {
            let up = host::interfaces_with_carrier().into_iter().filter(|name| core.has(name));
            self.update(up.collect(), clock::now());
            if self.until != before {
                return;
            }
            let event = OptionFuture::from(events.as_mut().map(LinkEvents::next));
            tokio::select! {
                Some(is_open) = event => if !is_open { *events = None },
                () = clock::until(self.until) => {}
            }
        }
    }
}
