//! Tracks changes of the voter set. Takeovers and further changes wait for a quarantine period after each.

use model::{NodeId, Tick};
use raft_store::Membership;
use std::collections::BTreeSet;
use std::time::Duration;

/// The most recent committed change of voters.
#[derive(Debug, Default)]
pub(super) struct VoterWatch {
    voters: Vec<BTreeSet<NodeId>>,
    changed_at: Option<Tick>,
}

impl VoterWatch {
    /// Observes the newest membership in the Raft log. `committed` is the commit index.
    ///
    /// The first membership that this process sees counts as a change, since it may have just been committed.
    pub(super) fn observe(&mut self, newest: &Membership, committed: u64, now: Tick) {
        if newest.log_index <= committed && newest.voters != self.voters {
            self.voters.clone_from(&newest.voters);
            self.changed_at = Some(now);
        }
    }

    /// Returns when the voters last changed. Equal values mean no change in between.
    pub(super) fn changed_at(&self) -> Option<Tick> {
        self.changed_at
    }

    /// Returns whether all promises made under earlier memberships have expired.
    ///
    /// `quarantine` is the longest time that a promise can have any effect.
    pub(super) fn is_older_than(&self, now: Tick, quarantine: Duration) -> bool {
        self.changed_at.is_some_and(|at| now >= at + quarantine)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_sealed_for_a_quarantine_after_a_committed_change_of_voters() {
        const Q: Duration = Duration::from_millis(204);
        // at_ms, index of the membership, its voters, committed, may seal
        type Row<'a> = (u64, u64, &'a [&'a [u64]], u64, bool, &'a str);
        let rows: &[Row<'_>] = &[
            (0, 0, &[], 0, false, "nothing is known"),
            (10, 5, &[&[1, 2]], 9, false, "first seen, may be newly committed"),
            (213, 5, &[&[1, 2]], 9, false, "just before"),
            (214, 5, &[&[1, 2]], 9, true, "after quarantine"),
            (300, 10, &[&[1, 2]], 12, true, "a learner added, same voters"),
            (400, 20, &[&[1, 2], &[1, 2, 3]], 19, true, "in the log, not committed"),
            (410, 20, &[&[1, 2], &[1, 2, 3]], 20, false, "joint and committed"),
            (600, 21, &[&[1, 2, 3]], 20, false, "the next one is in flight"),
            (614, 21, &[&[1, 2, 3]], 20, true, "a quarantine after the joint one"),
            (620, 21, &[&[1, 2, 3]], 21, false, "the final config is a change too"),
            (823, 21, &[&[1, 2, 3]], 30, false, "just before"),
            (824, 21, &[&[1, 2, 3]], 30, true, "settled"),
        ];
        let mut watch = VoterWatch::default();
        for (at_ms, log_index, voters, committed, want, what) in rows {
            let voters = voters.iter().map(|v| v.iter().copied().map(NodeId).collect()).collect();
            let newest = Membership { log_index: *log_index, voters, ..Membership::default() };
            let now = Tick::from_ms(*at_ms);
            watch.observe(&newest, *committed, now);
            // An empty voter list is not a membership.
            assert_eq!(watch.is_older_than(now, Q), *want, "{what} at {at_ms} ms");
        }
    }
}
