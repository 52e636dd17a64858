//! A log of sled, carried over into files of our own.
//!
//! sled can lose what it was told to keep when the power is cut, so a node does not stay with it unless it is asked to. Octets are
//! copied as they are, sealed; whoever opens the log verifies them afterwards. Both logs lie in one folder, and as long as sled's
//! main file is there, the log is sled's: an interrupted copy is made anew at the next start.

use super::sealed::KEY_FORMAT;
use super::verify::{KEY_COMMITTED, KEY_OWNER, KEY_PURGED, KEY_VOTE};
use super::{LogEngine, SegmentEngine, SledEngine};
use crate::files::sync_parent;
use std::io;
use std::ops::ControlFlow;
use std::path::Path;

/// Payload that is written at once.
const BATCH_OCTETS: usize = 1 << 20;

/// Turns a log of sled in `log` into one of [`SegmentEngine`]; does nothing when there is none.
///
/// # Errors
/// Whatever the disk says; the log is still sled's then.
pub(crate) fn carry_over(log: &Path) -> io::Result<()> {
    if SledEngine::is_in(log) {
        SegmentEngine::remove(log)?;
        copy(&SledEngine::open(log)?, &SegmentEngine::open(log)?)?;
        let main = log.join(SledEngine::MAIN_FILE);
        std::fs::remove_file(&main)?;
        sync_parent(&main)?;
        tracing::info!(log = %log.display(), "the log was carried over from sled into files of our own");
    }
    // What is left of sled means nothing without its main file. A power cut may have kept it from an earlier start.
    SledEngine::remove_rest(log)
}

fn copy(from: &dyn LogEngine, to: &dyn LogEngine) -> io::Result<()> {
    for key in [KEY_FORMAT, KEY_OWNER, KEY_VOTE, KEY_COMMITTED, KEY_PURGED] {
        if let Some(value) = from.meta_get(key)? {
            to.meta_put(key, &value)?;
        }
    }
    let (mut batch, mut octets, mut failed) = (Vec::new(), 0, Ok(()));
    from.range(0, u64::MAX, &mut |index, frame| {
        octets += frame.len();
        batch.push((index, frame.to_vec()));
        if octets < BATCH_OCTETS {
            return ControlFlow::Continue(());
        }
        octets = 0;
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
    fn an_interrupted_copy_is_made_anew_and_holds_everything() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("log");
        let entries: Vec<_> = (5..40).map(|n: u64| (n, vec![7; 300 * 1000])).collect();
        let sled = SledEngine::open(&log).unwrap();
        sled.append_batch(&entries).unwrap();
        sled.meta_put(KEY_VOTE, b"vote").unwrap();
        sled.flush().unwrap();
        drop(sled);
        // What a try left that was cut short.
        let partial = SegmentEngine::open(&log).unwrap();
        partial.append_batch(&[(99, vec![1])]).unwrap();
        drop(partial);
        for _ in 0..2 {
            carry_over(&log).unwrap();
            // And what one left that was cut short when only sled's main file was gone.
            std::fs::create_dir_all(log.join("blobs")).unwrap();
            std::fs::write(log.join("conf"), "x").unwrap();
            carry_over(&log).unwrap();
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
