//! Stores the changes of tunnels exactly once.
//!
//! A proposal of an earlier engine, or a proposal that has timed out, may be applied at any later time. So each change
//! names the version that it follows, and versions grow by random steps, which tell this engine's changes from those of
//! another engine.

use crate::access::engine::{Pending, Wire};
use crate::proposer::OpOutcome;
use model::l2tp::Update;
use raft_store::{OpReply, Refusal, SessionOp, Tunnel, TunnelChange};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

const VERSION_STEP_MAX: u64 = 1 << 24;

/// The final outcome of a change.
pub(super) enum Settled {
    Stored,
    /// Another engine has removed the tunnel.
    Gone,
}

#[derive(Default)]
pub(super) struct Commits {
    /// The newest stored version of each tunnel, as far as it is known.
    versions: BTreeMap<u16, u64>,
    under_way: BTreeMap<u16, TunnelChange>,
    failed: BTreeSet<u16>,
    /// The last version of each removed tunnel, which this node's state may still have.
    removed: BTreeMap<u16, u64>,
}

fn send(wire: &mut Wire, change: &TunnelChange) {
    wire.propose(
        Pending::Tunnel { id: change.id, version: change.version },
        SessionOp::Tunnel(change.clone()),
    );
}

impl Commits {
    pub(super) fn propose(&mut self, wire: &mut Wire, id: u16, address: Ipv4Addr, update: Update) {
        self.removed.remove(&id);
        let after = self.versions.get(&id).copied().unwrap_or_default();
        let version = after + rand::random_range(1..=VERSION_STEP_MAX);
        let change = TunnelChange { id, address, after, version, update };
        send(wire, &change);
        self.under_way.insert(id, change);
    }

    pub(super) fn fail_all(&mut self) {
        self.failed.extend(self.under_way.keys());
    }

    pub(super) fn repeat_failed(&mut self, wire: &mut Wire) {
        for change in
            std::mem::take(&mut self.failed).iter().filter_map(|id| self.under_way.get(id))
        {
            send(wire, change);
        }
    }

    /// Returns `None` if the change is outdated, or will be repeated.
    pub(super) fn settle(&mut self, id: u16, version: u64, outcome: &OpOutcome) -> Option<Settled> {
        let change = self.under_way.get(&id).filter(|change| change.version == version)?;
        let (settled, is_removed) = match outcome {
            OpOutcome::Committed(OpReply::Done) => {
                (Settled::Stored, change.update == Update::Remove)
            }
            OpOutcome::Committed(OpReply::Refused(Refusal::UnknownSession)) => {
                (Settled::Gone, true)
            }
            OpOutcome::Committed(_) | OpOutcome::Unknown => {
                self.failed.insert(id);
                return None;
            }
        };
        self.under_way.remove(&id);
        if is_removed {
            if let Some(last) = self.versions.remove(&id) {
                self.removed.insert(id, last);
            }
        } else {
            self.versions.insert(id, version);
        }
        Some(settled)
    }

    /// Returns whether another engine has written this version. A change under way is then given up.
    pub(super) fn adopt_if_newer(&mut self, &Tunnel { id, version, .. }: &Tunnel) -> bool {
        let is_known = self.versions.get(&id).is_some_and(|known| version <= *known);
        // The state may show this engine's own change before its outcome arrives, or a tunnel after its removal.
        let is_own = self.under_way.get(&id).is_some_and(|change| change.version == version);
        let is_removed = self.removed.get(&id).is_some_and(|last| version <= *last);
        let is_newer = !is_known && !is_own && !is_removed;
        if is_newer {
            self.versions.insert(id, version);
            self.under_way.remove(&id);
        }
        is_newer
    }
}
