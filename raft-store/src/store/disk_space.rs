//! Disk space guard for proposals.
//!
//! A failed log write stops the node, so the leader refuses writes early. On a nearly full disk it accepts only the
//! commands that keep subscribers online.

use super::Store;
use crate::command::Command;
use crate::raft::snapshot::{Disk, SnapshotDir};
use std::fmt;

/// A problem with the disk that holds the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskProblem {
    /// Only the reserve for essential commands and the next snapshot is left.
    LowSpace,
    /// The file system is read-only.
    ReadOnly,
}

impl fmt::Display for DiskProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LowSpace => f.write_str(
                "its disk has too little free space for the Raft log and the next snapshot",
            ),
            Self::ReadOnly => f.write_str("its disk is read-only"),
        }
    }
}

impl DiskProblem {
    fn of(disk: Disk) -> Option<Self> {
        if disk.is_read_only {
            Some(Self::ReadOnly)
        } else if disk.free_bytes < disk.reserve_bytes {
            Some(Self::LowSpace)
        } else {
            None
        }
    }

    /// Returns whether `command` is refused until the problem is fixed.
    pub(super) fn blocks(self, command: &Command) -> bool {
        let is_essential = matches!(
            command,
            Command::Acquire { .. }
                | Command::Place { .. }
                | Command::Hold(_)
                | Command::EndHold(_)
                | Command::Sessions(_)
                | Command::AddPortBlock(_)
                | Command::Expire
                | Command::RaiseLevel { .. }
        );
        self == Self::ReadOnly || !is_essential
    }
}

impl SnapshotDir {
    /// Returns the disk's problem, or `None` if it has none or `statvfs` fails.
    pub(super) fn disk_problem(&self) -> Option<DiskProblem> {
        self.disk().and_then(DiskProblem::of)
    }
}

impl Store {
    /// Returns the problem with this node's disk, if it cannot accept all writes.
    #[must_use]
    pub fn disk_problem(&self) -> Option<DiskProblem> {
        self.inner.snapshots.disk_problem()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{Epoch, GroupId, NodeId};

    const RESERVE_BYTES: u64 = 92 << 20;

    #[test]
    fn the_reserve_is_only_used_for_essential_commands() {
        let essential = Command::Acquire { group: GroupId(1), node: NodeId(1), epoch: Epoch(2) };
        let end = crate::command::HoldEnd { group: GroupId(1), up_to: model::Revision(9) };
        let before_takeover = Command::EndHold(end);
        let ordinary = Command::RemoveSubscriber("somebody".into());
        // read-only, free bytes, essential command refused, other command refused
        let rows = [
            (false, 1 << 40, false, false),
            (false, RESERVE_BYTES, false, false),
            (false, RESERVE_BYTES - 1, false, true),
            (false, 0, false, true),
            (true, 1 << 40, true, true),
        ];
        for row @ (is_read_only, left, essential_blocked, ordinary_blocked) in rows {
            let problem = DiskProblem::of(Disk {
                is_read_only,
                free_bytes: left,
                reserve_bytes: RESERVE_BYTES,
            });
            assert_eq!(
                problem.is_some_and(|problem| problem.blocks(&essential)),
                essential_blocked,
                "{row:?}"
            );
            assert_eq!(
                problem.is_some_and(|problem| problem.blocks(&before_takeover)),
                essential_blocked,
                "{row:?}"
            );
            assert_eq!(
                problem.is_some_and(|problem| problem.blocks(&ordinary)),
                ordinary_blocked,
                "{row:?}"
            );
        }
    }
}
