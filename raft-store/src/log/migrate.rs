//! Migrates a sled log to the segment engine.
//!
//! sled can lose flushed writes on power failure, so a node migrates unless it is configured to use sled. Frames are
//! copied still encrypted, and are verified when the log is opened. Both logs share one directory. The sled log is
//! authoritative while its main file exists, so an interrupted migration restarts from scratch.

use super::sealed::KEY_FORMAT;
use super::verify::{KEY_COMMITTED, KEY_OWNER, KEY_PURGED, KEY_VOTE};
use super::{LogEngine, SegmentEngine, SledEngine};
use crate::files::sync_parent;
use std::io;
use std::ops::ControlFlow;
use std::path::Path;

/// Bytes written per batch.
const BATCH_BYTES: usize = 1 << 20;

/// Converts the sled log in the directory `log` to a [`SegmentEngine`] log. Does nothing if there is no sled log.
///
/// # Errors
/// Any I/O error. The sled log is then still authoritative.
pub(crate) fn migrate_from_sled(log: &Path) -> io::Result<()> {
    if SledEngine::is_in(log) {
        SegmentEngine::remove(log)?;
        copy(&SledEngine::open(log)?, &SegmentEngine::open(log)?)?;
        let main = log.join(SledEngine::MAIN_FILE);
        std::fs::remove_file(&main)?;
        sync_parent(&main)?;
        tracing::info!(log = %log.display(), "migrated the Raft log from sled to segment files");
    }
    // Always remove sled's other files: a power failure may have interrupted an earlier cleanup.
    SledEngine::remove_rest(log)
}

fn copy(from: &dyn LogEngine, to: &dyn LogEngine) -> io::Result<()> {
    for key in [KEY_FORMAT, KEY_OWNER, KEY_VOTE, KEY_COMMITTED, KEY_PURGED] {
        if let Some(value) = from.meta_get(key)? {
            to.meta_put(key, &value)?;
        }
    }
    let (mut batch, mut bytes, mut failed) = (Vec::new(), 0, Ok(()));
    from.range(0, u64::MAX, &mut |index, frame| {
        bytes += frame.len();
        batch.push((index, frame.to_vec()));
        if bytes < BATCH_BYTES {
            return ControlFlow::Continue(());
        }
        bytes = 0;
        failed = to.append_batch(&std::mem::take(&mut batch));
        if failed.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    failed?;
    to.append_batch(&batch)?;
    to.flush()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_migration_restarts_and_loses_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("log");
        let entries: Vec<_> = (5..40).map(|n: u64| (n, vec![7; 300 * 1000])).collect();
        let sled = SledEngine::open(&log).unwrap();
        sled.append_batch(&entries).unwrap();
        sled.meta_put(KEY_VOTE, b"vote").unwrap();
        sled.flush().unwrap();
        drop(sled);
        // Simulate an interrupted copy.
        let partial = SegmentEngine::open(&log).unwrap();
        partial.append_batch(&[(99, vec![1])]).unwrap();
        drop(partial);
        for _ in 0..2 {
            migrate_from_sled(&log).unwrap();
            // Simulate an interruption right after sled's main file was removed.
            std::fs::create_dir_all(log.join("blobs")).unwrap();
            std::fs::write(log.join("conf"), "x").unwrap();
            migrate_from_sled(&log).unwrap();
            let mut found = vec![];
            let new = SegmentEngine::open(&log).unwrap();
            new.range(0, u64::MAX, &mut |index, frame| {
                found.push((index, frame.to_vec()));
                ControlFlow::Continue(())
            })
            .unwrap();
            assert!(found == entries, "{} entries", found.len());
            assert_eq!(new.meta_get(KEY_VOTE).unwrap().unwrap(), b"vote");
            assert!(
                std::fs::read_dir(&log).unwrap().all(|f| f
                    .unwrap()
                    .path()
                    .extension()
                    .is_some_and(|end| end == "log"))
            );
        }
    }
}
