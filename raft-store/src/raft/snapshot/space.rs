//! Free disk space, and the part of it that the Raft log and the next snapshot need.

use super::SnapshotDir;
use crate::state::Section;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Free space reserved for the log entries of essential commands.
const LOG_RESERVE_BYTES: u64 = 32 << 20;
/// Free space that a snapshot must leave, because a failed log write stops the store. It is below the log's reserve,
/// so that a snapshot can still be written, and the log purged, once other writes are refused.
const LEFT_BYTES_MIN: u64 = LOG_RESERVE_BYTES / 2;

/// The file system that holds the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Disk {
    pub(crate) is_read_only: bool,
    pub(crate) free_bytes: u64,
    /// Free space that the log and the next snapshot need.
    pub(crate) reserve_bytes: u64,
}

/// The space that the next snapshot needs.
#[derive(Debug, Default)]
pub(super) struct Space {
    /// Size of the state when it was last measured.
    expected_bytes: AtomicU64,
    /// The part of it that an unfinished snapshot already occupies.
    written_bytes: AtomicU64,
}

impl Space {
    pub(super) fn expect(&self, bytes: u64) {
        self.expected_bytes.store(bytes, Relaxed);
    }

    pub(super) fn progress(&self) -> Progress<'_> {
        Progress(&self.written_bytes)
    }

    fn reserve_bytes(&self) -> u64 {
        let written = self.written_bytes.load(Relaxed);
        LOG_RESERVE_BYTES + self.expected_bytes.load(Relaxed).saturating_sub(written)
    }
}

/// Counts the bytes of a snapshot while it is written, so that using the reserve does not look like a full disk.
pub(super) struct Progress<'a>(&'a AtomicU64);

impl Progress<'_> {
    pub(super) fn add(&self, bytes: u64) {
        self.0.fetch_add(bytes, Relaxed);
    }
}

impl Drop for Progress<'_> {
    fn drop(&mut self) {
        self.0.store(0, Relaxed);
    }
}

/// Returns the bytes that a section's records and their lengths take in a file.
pub(super) fn size(section: &Section) -> u64 {
    section.records.iter().map(|record| 4 + record.len() as u64).sum()
}

fn ensure_room(free_bytes: u64, bytes: u64) -> io::Result<()> {
    let needed = bytes.saturating_add(LEFT_BYTES_MIN);
    if free_bytes >= needed {
        return Ok(());
    }
    let needed_mib = needed.div_ceil(1 << 20);
    let free_mib = free_bytes >> 20;
    let text = format!("it needs {needed_mib} MiB of free space, and the disk has {free_mib} MiB");
    Err(io::Error::new(io::ErrorKind::StorageFull, text))
}

impl SnapshotDir {
    /// Returns the state of the file system, or `None` if `statvfs` fails.
    pub(crate) fn disk(&self) -> Option<Disk> {
        let platform::fs::Space { free_bytes, is_read_only } =
            platform::fs::space(&self.dir).ok()?;
        Some(Disk { is_read_only, free_bytes, reserve_bytes: self.space.reserve_bytes() })
    }

    /// Fails with `StorageFull` if `bytes` of a snapshot would take the space that the log needs.
    pub(crate) fn ensure_room(&self, bytes: u64) -> io::Result<()> {
        let Some(disk) = self.disk() else { return Ok(()) };
        ensure_room(disk.free_bytes, bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn the_reserve_is_the_unwritten_part_of_the_next_snapshot_plus_room_for_the_log() {
        let space = Space::default();
        assert_eq!(space.reserve_bytes(), 32 * MIB);
        space.expect(60 * MIB);
        assert_eq!(space.reserve_bytes(), 92 * MIB);
        let progress = space.progress();
        progress.add(50 * MIB);
        assert_eq!(space.reserve_bytes(), 42 * MIB);
        drop(progress);
        assert_eq!(space.reserve_bytes(), 92 * MIB);
    }

    #[test]
    fn a_snapshot_never_takes_the_last_space_of_the_log() {
        let refused = ensure_room(46 * MIB, 60 * MIB).unwrap_err();
        assert_eq!(refused.to_string(), "it needs 76 MiB of free space, and the disk has 46 MiB");
        assert!(ensure_room(76 * MIB - 1, 60 * MIB).is_err());
        assert!(ensure_room(76 * MIB, 60 * MIB).is_ok());
    }
}
