//! Step-down: releases this node's groups when it becomes ineligible.
//!
//! A node detects its own faults first. Releasing its groups saves the leader from waiting for the quorum lease to
//! expire. The node also declines new groups while the fault lasts.

use crate::clock;
use crate::cluster::ownership::Manager;
use crate::context::NodeContext;
use crate::eligibility::{Fault, Faults, describe};
use model::{Epoch, GroupId, MoveReason, Tick};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tracing::{debug, info, warn};

/// Decides which groups to release.
#[derive(Debug, Default)]
struct StepDown {
    previous: BTreeSet<Fault>,
}

impl StepDown {
    /// Returns the groups to release now.
    ///
    /// A new fault releases all open groups. A group opened later was assigned as a last resort and is kept, unless the
    /// fault prevents forwarding.
    fn step(&mut self, faults: &Faults, open: &BTreeMap<GroupId, Epoch>) -> Vec<GroupId> {
        let now: BTreeSet<Fault> = faults.keys().copied().collect();
        let is_new = now.difference(&self.previous).next().is_some();
        let cannot_forward = now.iter().any(|f| f.prevents_forwarding());
        self.previous = now;
        if is_new || cannot_forward { open.keys().copied().collect() } else { Vec::new() }
    }
}

/// Releases groups when a fault is raised, and periodically requests a better owner while it lasts.
pub(crate) async fn watch(context: NodeContext, manager: Manager) {
    /// Interval between requests to move groups held as a last resort.
    const RETRY_INTERVAL: Duration = Duration::from_secs(5);
    let mut faults = context.eligibility.subscribe();
    let mut lease = context.lease.status();
    let mut step_down = StepDown::default();
    let mut retry_at: Option<Tick> = None;
    loop {
        let now_faults = faults.borrow_and_update().clone();
        let open = lease.borrow_and_update().open.clone();
        for group in step_down.step(&now_faults, &open) {
            let why = describe(&now_faults);
            warn!(event = "TANDEM-GROUP-GIVEN-UP", %group, why, "releasing the group");
            context.lease.release(group);
        }
        if now_faults.is_empty() || open.is_empty() {
            retry_at = None;
        } else {
            retry_at = retry_at.or_else(|| Some(clock::now() + RETRY_INTERVAL));
        }
        tokio::select! {
            r = faults.changed() => if r.is_err() { return },
            r = lease.changed() => if r.is_err() { return },
            () = clock::until(retry_at) => {
                retry_at = None;
                for group in open.into_keys() {
                    match manager.move_away(group, MoveReason::BetterFound).await {
                        Ok(moved) => info!(%group, to = %moved.to, "a better owner was found"),
                        Err(error) => debug!(%group, %error, "no better owner"),
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn faults(of: &[Fault]) -> Faults {
        of.iter().map(|f| (*f, f.label().to_owned())).collect()
    }

    #[test]
    fn fault_releases_groups_once_unless_it_prevents_forwarding() {
        use Fault::{Carrier, Disk, Kernel};
        let nothing: BTreeMap<GroupId, Epoch> = BTreeMap::new();
        let one: BTreeMap<GroupId, Epoch> = [(GroupId(1), Epoch(3))].into();
        // faults, open groups, whether they are released
        type Row<'a> = (&'a [Fault], &'a BTreeMap<GroupId, Epoch>, bool, &'a str);
        let rows: &[Row<'_>] = &[
            (&[], &one, false, "healthy"),
            (&[Disk], &one, true, "the disk became slow"),
            (&[Disk], &nothing, false, "given up"),
            (&[Disk], &one, false, "reacquired as last resort"),
            (&[Disk, Kernel], &one, true, "another fault"),
            (&[Disk, Kernel], &one, false, "reacquired again"),
            (&[], &one, false, "healthy again"),
            (&[Kernel], &one, true, "a new episode"),
            (&[Carrier], &one, true, "carrier lost"),
            (&[Carrier], &one, true, "an Acquire that was in flight"),
        ];
        let mut step_down = StepDown::default();
        for (of, open, want, what) in rows {
            let got = step_down.step(&faults(of), open);
            assert_eq!(!got.is_empty(), *want, "{what}");
        }
    }
}
