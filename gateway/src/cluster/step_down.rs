//! Gives groups up when this node should not own them.
//!
//! A node is the first to know that nobody can be served through it. It gives its groups up by
//! itself, so that the leader need not wait for a lease to run out, and says no when it is asked to
//! take one.

use crate::clock;
use crate::cluster::ownership::Manager;
use crate::eligibility::{Fault, Faults, words};
use crate::peer::NodeContext;
use model::{Epoch, GroupId, MoveReason, Tick};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tracing::{debug, info, warn};

/// Decides what to give up.
#[derive(Debug, Default)]
struct GiveUp {
    known: BTreeSet<Fault>,
}

impl GiveUp {
    /// The groups to give up now.
    ///
    /// A fault gives up what is open when it begins. What opens later came as a last resort and
    /// stays, unless it serves nobody here.
    fn step(&mut self, faults: &Faults, open: &BTreeMap<GroupId, Epoch>) -> Vec<GroupId> {
        let now: BTreeSet<Fault> = faults.keys().copied().collect();
        let begun = now.difference(&self.known).next().is_some();
        let useless = now.iter().any(|f| f.serves_nobody());
        self.known = now;
        if begun || useless { open.keys().copied().collect() } else { Vec::new() }
    }
}

/// Gives groups up when a fault begins; while one lasts, asks for a better owner from time to time.
pub(crate) async fn watch(local: NodeContext, manager: Manager) {
    /// Between two requests to move what this node holds as a last resort.
    const ASK_AGAIN: Duration = Duration::from_secs(5);
    let mut faults = local.fitness.subscribe();
    let mut lease = local.lease.status();
    let mut give_up = GiveUp::default();
    let mut ask_at: Option<Tick> = None;
    loop {
        let now_faults = faults.borrow_and_update().clone();
        let open = lease.borrow_and_update().open.clone();
        for group in give_up.step(&now_faults, &open) {
            let why = words(&now_faults);
            warn!(event = "TANDEM-GROUP-GIVEN-UP", %group, why, "giving the group up");
            local.lease.release(group);
        }
        if now_faults.is_empty() || open.is_empty() {
            ask_at = None;
        } else {
            ask_at = ask_at.or_else(|| Some(clock::now() + ASK_AGAIN));
        }
        tokio::select! {
            r = faults.changed() => if r.is_err() { return },
            r = lease.changed() => if r.is_err() { return },
            () = clock::until(ask_at) => {
                ask_at = None;
                for group in open.into_keys() {
                    match manager.move_away(group, MoveReason::BetterFound).await {
                        Ok(moved) => info!(%group, to = %moved.to, "a better owner was found"),
                        Err(error) => debug!(%group, error, "no better owner"),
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
    fn a_fault_gives_up_what_is_open_once_and_what_serves_nobody_always() {
        use Fault::{Carrier, Disk, Kernel};
        let nothing: BTreeMap<GroupId, Epoch> = BTreeMap::new();
        let one: BTreeMap<GroupId, Epoch> = [(GroupId(1), Epoch(3))].into();
        // faults, what is open, whether it is given up
        type Row<'a> = (&'a [Fault], &'a BTreeMap<GroupId, Epoch>, bool, &'a str);
        let rows: &[Row<'_>] = &[
            (&[], &one, false, "fit"),
            (&[Disk], &one, true, "the disk became slow"),
            (&[Disk], &nothing, false, "given up"),
            (&[Disk], &one, false, "came back as a last resort"),
            (&[Disk, Kernel], &one, true, "another fault"),
            (&[Disk, Kernel], &one, false, "and back once more"),
            (&[], &one, false, "fit again"),
            (&[Kernel], &one, true, "a new episode"),
            (&[Carrier], &one, true, "the cable is out"),
            (&[Carrier], &one, true, "an Acquire that was on its way"),
        ];
        let mut give_up = GiveUp::default();
        for (of, open, want, what) in rows {
            let got = give_up.step(&faults(of), open);
            assert_eq!(!got.is_empty(), *want, "{what}");
        }
    }
}
