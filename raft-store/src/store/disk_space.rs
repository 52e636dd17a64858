//! Whether the disk can take what callers want to write.
//!
//! A log that cannot be written ends its node, so a leader refuses in time: with a disk that is nearly full it writes only what
//! keeps subscribers served.

use super::Store;
use crate::command::Command;
use crate::raft::snapshot::SnapshotDir;
use nix::sys::statvfs::{FsFlags, statvfs};
use std::fmt;

/// What is kept for the cluster's own work.
const RESERVE_OCTETS: u64 = 32 << 20;

/// What the disk under a store lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskLack {
    /// Room for more than the cluster's own work.
    Room,
    /// It cannot be written at all.
    Writing,
}

impl fmt::Display for DiskLack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Room => write!(f, "its disk has less than {} MiB left", RESERVE_OCTETS >> 20),
            Self::Writing => f.write_str("its disk is read-only"),
        }
    }
}

impl DiskLack {
    fn of(is_read_only: bool, octets_left: u64) -> Option<Self> {
        if is_read_only {
            return Some(Self::Writing);
        }
        (octets_left < RESERVE_OCTETS).then_some(Self::Room)
    }

    /// Whether a command has to wait until the disk is mended.
    pub(super) fn stops(self, command: &Command) -> bool {
        let is_own = matches!(
            command,
            Command::Acquire { .. }
                | Command::Place { .. }
                | Command::Sessions(_)
                | Command::Expire
                | Command::RaiseLevel { .. }
        );
        self == Self::Writing || !is_own
    }
}

impl SnapshotDir {
    /// What the disk lacks; nothing when it does not say.
    pub(super) fn disk_lack(&self) -> Option<DiskLack> {
        let disk = statvfs(self.dir()).ok()?;
        let octets_left = disk.blocks_available().saturating_mul(disk.fragment_size());
        DiskLack::of(disk.flags().contains(FsFlags::ST_RDONLY), octets_left)
    }
}

impl Store {
    /// What the disk of this node lacks to take every write.
    #[must_use]
    pub fn disk_lack(&self) -> Option<DiskLack> {
        self.inner.snapshots.disk_lack()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{Epoch, GroupId, NodeId};

    #[test]
    fn the_last_room_is_for_the_clusters_own_work() {
        let own = Command::Acquire { group: GroupId(1), node: NodeId(1), epoch: Epoch(2) };
        let others = Command::RemoveSubscriber("somebody".into());
        // read-only, octets left, whether the cluster's own work stops, whether that of callers does
        let rows = [
            (false, 1 << 40, false, false),
            (false, RESERVE_OCTETS, false, false),
            (false, RESERVE_OCTETS - 1, false, true),
            (false, 0, false, true),
            (true, 1 << 40, true, true),
        ];
        for row @ (is_read_only, left, own_stops, others_stop) in rows {
            let lack = DiskLack::of(is_read_only, left);
            assert_eq!(lack.is_some_and(|lack| lack.stops(&own)), own_stops, "{row:?}");
            assert_eq!(lack.is_some_and(|lack| lack.stops(&others)), others_stop, "{row:?}");
        }
    }
}
