//! Step-down: gives up this node's groups when it becomes ineligible.
//!
//! A node detects its own faults first. Releasing its groups saves the leader from waiting for the quorum lease to
//! expire. The node also declines new groups while the fault lasts. After a fault of its disk or store it keeps
//! forwarding and requests a planned move instead; see [`Fault::keeps_groups`].

use crate::clock;
use crate::cluster::ownership::Manager;
use crate::context::NodeContext;
use crate::eligibility::{Fault, Faults, describe};
use model::{Epoch, GroupId, MoveReason};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tracing::{debug, warn};

/// First delay between requests to move the groups. It doubles up to [`RETRY_MAX`].
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(2);

/// Decides which groups to release.
#[derive(Debug, Default)]
struct StepDown {
    previous: BTreeSet<Fault>,
}

impl StepDown {
    /// Returns the groups to release now.
    ///
    /// A new fault releases all open groups. A group opened later was assigned as a last resort and is kept, unless the
    /// fault prevents forwarding. Faults that [keep the groups](Fault::keeps_groups) do not count. Without a
    /// leader no other node can take over, so the groups are kept for as long as this one can forward.
    fn step(
        &mut self,
        faults: &Faults,
        open: &BTreeMap<GroupId, Epoch>,
        has_leader: bool,
    ) -> Vec<GroupId> {
        let now: BTreeSet<Fault> = faults.keys().copied().filter(|f| !f.keeps_groups()).collect();
        let is_new = has_leader && now.difference(&self.previous).next().is_some();
        let cannot_forward = now.iter().any(|f| f.prevents_forwarding());
        self.previous = now;
        if is_new || cannot_forward { open.keys().copied().collect() } else { Vec::new() }
    }
}

/// Releases groups when a fault is raised, and requests a better owner for those that the node keeps.
pub(crate) async fn watch(context: NodeContext, manager: Manager) {
    tokio::select! {
        () = release_groups(&context) => {}
        () = request_moves(&context, &manager) => {}
    }
}

async fn release_groups(context: &NodeContext) {
    let mut faults = context.eligibility.subscribe();
    let mut lease = context.lease.status();
    let mut step_down = StepDown::default();
    loop {
        let now_faults = faults.borrow_and_update().clone();
        let open = lease.borrow_and_update().open.clone();
        for group in step_down.step(&now_faults, &open, context.store.has_leader()) {
            let why = describe(&now_faults);
            warn!(event = "TANDEM-GROUP-GIVEN-UP", %group, why, "releasing the group");
            context.lease.release(group);
        }
        tokio::select! {
            r = faults.changed() => if r.is_err() { return },
            r = lease.changed() => if r.is_err() { return },
        }
    }
}

async fn request_moves(context: &NodeContext, manager: &Manager) {
    let mut faults = context.eligibility.subscribe();
    let mut delay = RETRY_MIN;
    loop {
        let is_faulty = !faults.borrow_and_update().is_empty();
        tokio::select! {
            r = faults.changed() => {
                if r.is_err() {
                    return;
                }
                delay = RETRY_MIN;
                // Otherwise the groups are being released.
                if !faults.borrow().keys().all(|f| f.keeps_groups()) {
                    continue;
                }
            }
            () = clock::until(is_faulty.then(|| clock::now() + delay)) => {
                delay = RETRY_MAX.min(delay * 2);
            }
        }
        let Some(why) = context.eligibility.refusal() else { continue };
        // Not the open fences: after a change of members, a node with a failed store still collects promises, which
        // prevent a takeover, although they no longer open its fence.
        let promises = context.lease.status().borrow().promises.clone();
        for (group, (holder, _)) in promises {
            let owner = context.store.state().group(group).and_then(|g| g.owner);
            if holder != context.me || owner != Some(context.me) {
                continue;
            }
            match manager.move_away(group, MoveReason::BetterFound).await {
                Ok(moved) => {
                    warn!(event = "TANDEM-GROUP-GIVEN-UP", %group, why, to = %moved.to, "handed the group over");
                }
                Err(error) => debug!(%group, %error, "no better owner"),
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
        use Fault::{Carrier, Configuration, Disk, Kernel, Store};
        let nothing: BTreeMap<GroupId, Epoch> = BTreeMap::new();
        let one: BTreeMap<GroupId, Epoch> = [(GroupId(1), Epoch(3))].into();
        // faults, open groups, whether they are released
        type Row<'a> = (&'a [Fault], &'a BTreeMap<GroupId, Epoch>, bool, &'a str);
        let rows: &[Row<'_>] = &[
            (&[], &one, false, "healthy"),
            (&[Disk], &one, false, "a slow disk waits for a planned move"),
            (&[Disk, Store], &one, false, "so does a failed store"),
            (&[Configuration], &one, true, "a configuration of a newer build"),
            (&[Configuration], &nothing, false, "given up"),
            (&[Configuration], &one, false, "reacquired as last resort"),
            (&[Configuration, Kernel], &one, true, "another fault"),
            (&[Configuration, Kernel], &one, false, "reacquired again"),
            (&[], &one, false, "healthy again"),
            (&[Kernel], &one, true, "a new episode"),
            (&[Carrier], &one, true, "carrier lost"),
            (&[Carrier], &one, true, "an Acquire that was in flight"),
        ];
        let mut step_down = StepDown::default();
        for (of, open, want, what) in rows {
            let got = step_down.step(&faults(of), open, true);
            assert_eq!(!got.is_empty(), *want, "{what}");
        }
        assert_eq!(step_down.step(&faults(&[Kernel]), &one, false), [], "nobody could take over");
        assert_eq!(step_down.step(&faults(&[Kernel, Carrier]), &one, false), [GroupId(1)]);
    }
}
