//! Selects the engine of a log directory, and migrates a sled log to the segment engine.
//!
//! sled can lose flushed writes on power failure, so a node migrates unless it is configured to use sled. Frames are
//! copied still encrypted. Both logs share one directory, and it holds both after an interrupted migration, or after a
//! build that knows only sled has created an empty log beside the segments. The presence of a file therefore proves
//! nothing: a log is deleted only after the other one has been verified against the mark and is at least as new.

use super::sealed::KEY_FORMAT;
use super::verify::{self, KEY_COMMITTED, KEY_OWNER, KEY_PURGED, KEY_VOTE};
use super::{LogEngine, LogError, Opened, Position, SealedEngine, SegmentEngine, SledEngine};
use crate::files::sync_parent;
use crate::store::Engine;
use crate::vault::Vault;
use model::{ClusterId, NodeId};
use platform::fs;
use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

/// Bytes written per batch.
const BATCH_BYTES: usize = 1 << 20;

/// How new a log is: the term of its vote, whether a quorum granted that vote, and its last entry.
type Progress = (Option<(u64, bool)>, Option<Position>);

/// A log directory and what is needed to verify it.
pub(crate) struct LogDir<'a> {
    /// The store directory, which holds the mark file.
    pub(crate) store: &'a Path,
    /// The directory of the engine's files.
    pub(crate) log: &'a Path,
    pub(crate) vault: &'a Arc<Vault>,
    pub(crate) cluster: &'a ClusterId,
    pub(crate) node: NodeId,
}

impl LogDir<'_> {
    /// Opens and verifies the log. A new log uses the `configured` engine, and segment files never go back to sled.
    ///
    /// # Errors
    /// [`LogError`]. The newest valid log is then still there.
    pub(crate) fn open(&self, configured: Engine) -> Result<Opened, LogError> {
        if SledEngine::is_in(self.log) && SegmentEngine::is_in(self.log)? {
            self.remove_stale_log()?;
        }
        if SledEngine::is_in(self.log) {
            return match configured {
                Engine::Sled => self.verify(SledEngine::open(self.log)?),
                Engine::Segments => self.migrate(),
            };
        }
        // A power failure may have interrupted the removal of sled's files.
        SledEngine::remove_rest(self.log)?;
        if configured == Engine::Sled && !SegmentEngine::is_in(self.log)? {
            return self.verify(SledEngine::open(self.log)?);
        }
        self.verify(SegmentEngine::open(self.log)?)
    }

    fn verify(&self, engine: impl LogEngine) -> Result<Opened, LogError> {
        let engine = SealedEngine::open(engine, Arc::clone(self.vault))?;
        verify::open(Arc::new(engine), self.store, self.cluster, self.node)
    }

    /// Verifies a log that must have been in use.
    fn progress(&self, engine: io::Result<impl LogEngine>) -> Result<Progress, LogError> {
        let engine = engine?;
        // Without a mark file, an empty log would pass as that of a new node.
        if engine.meta_get(KEY_OWNER)?.is_none() {
            return Err(LogError::Corrupt("it is empty".to_owned()));
        }
        let log = self.verify(engine)?;
        Ok((log.vote.map(|vote| (vote.term, vote.committed)), log.last))
    }

    /// Removes the older or invalid one of two logs.
    fn remove_stale_log(&self) -> Result<(), LogError> {
        let sled = self.progress(SledEngine::open(self.log));
        let segments = self.progress(SegmentEngine::open(self.log));
        let keeps_sled = match (sled, segments) {
            // The mark may lag, so an incomplete copy can satisfy it too.
            (Ok(sled), Ok(segments)) => sled >= segments,
            (Ok(_), Err(LogError::Corrupt(_))) => true,
            (Err(LogError::Corrupt(_)), Ok(_)) => false,
            (Err(LogError::Corrupt(sled)), Err(LogError::Corrupt(segments))) => {
                let what = format!("the segment files: {segments}; the sled log: {sled}");
                return Err(LogError::Corrupt(what));
            }
            // A wrong key or an I/O error says nothing about the log's contents.
            (Err(LogError::Corrupt(_)) | Ok(_), Err(e)) | (Err(e), _) => return Err(e),
        };
        if keeps_sled {
            return Ok(SegmentEngine::remove(self.log)?);
        }
        tracing::warn!(log = %self.log.display(), "removing a stale sled log; the segment files hold the Raft log");
        Ok(self.remove_sled()?)
    }

    /// Copies the sled log to segment files, and removes it once the copy is verified.
    fn migrate(&self) -> Result<Opened, LogError> {
        drop(self.verify(SledEngine::open(self.log)?)?);
        copy(&SledEngine::open(self.log)?, &SegmentEngine::open(self.log)?)?;
        // The sled log is intact, so a bad copy must not be reported as a corrupt store.
        let copied = self.verify(SegmentEngine::open(self.log)?).map_err(|e| {
            LogError::Io(io::Error::other(format!("the copy of the sled log is invalid: {e}")))
        })?;
        self.remove_sled()?;
        tracing::info!(log = %self.log.display(), "migrated the Raft log from sled to segment files");
        Ok(copied)
    }

    fn remove_sled(&self) -> io::Result<()> {
        let main = self.log.join(SledEngine::MAIN_FILE);
        fs::remove_file(&main)?;
        sync_parent(&main)?;
        SledEngine::remove_rest(self.log)
    }
}

/// Copies the metadata values and all frames to another engine, and flushes that engine.
fn copy(from: &dyn LogEngine, to: &dyn LogEngine) -> io::Result<()> {
    for key in [KEY_FORMAT, KEY_OWNER, KEY_VOTE, KEY_COMMITTED, KEY_PURGED] {
        if let Some(value) = from.meta_get(key)? {
            to.meta_put(key, &value)?;
        }
    }

    let mut batch = Vec::new();
    let mut batch_bytes = 0;
    let mut appended = Ok(());
    from.range(0, u64::MAX, &mut |index, frame| {
        batch_bytes += frame.len();
        batch.push((index, frame.to_vec()));
        if batch_bytes < BATCH_BYTES {
            return ControlFlow::Continue(());
        }
        batch_bytes = 0;
        appended = to.append_batch(&std::mem::take(&mut batch));
        if appended.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    appended?;
    to.append_batch(&batch)?;
    to.flush()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::mark::Mark;
    use crate::log::{MARK_FILE, Record, RecordKind, frame};

    /// Number of entries in a test log; together they fill more than one batch.
    const ENTRIES: u64 = 5;

    struct Fixture(tempfile::TempDir);

    impl Fixture {
        /// Creates a log whose mark is at entry `marked`.
        fn new(engine: Engine, marked: u64) -> Self {
            let this = Self(tempfile::tempdir().unwrap());
            let mut log = this.open(engine, 7).unwrap();
            for index in 0..ENTRIES {
                let (position, payload) = (Position { term: 1, index }, vec![7; 300_000].into());
                let record = Record { position, kind: RecordKind::Normal, payload };
                log.engine.append_batch(&[(index, frame::encode(&record))]).unwrap();
            }
            log.engine.flush().unwrap();
            let last = Some(Position { term: 1, index: marked });
            log.mark_file.write(&Mark { last, vote: None }, true).unwrap();
            this
        }

        fn log(&self) -> std::path::PathBuf {
            self.0.path().join("log")
        }

        fn open(&self, engine: Engine, key: u8) -> Result<Opened, LogError> {
            let (vault, cluster) = (&Arc::new(Vault::new(&[key; 32])), &ClusterId("lab".into()));
            let (store, log) = (self.0.path(), &self.log());
            LogDir { store, log, vault, cluster, node: NodeId(1) }.open(engine)
        }

        /// Returns the number of entries after opening, and whether a sled log and segment files exist.
        fn outcome(&self, engine: Engine) -> (u64, bool, bool) {
            let entries = self.open(engine, 7).unwrap().last.map_or(0, |last| last.index + 1);
            (entries, SledEngine::is_in(&self.log()), SegmentEngine::is_in(&self.log()).unwrap())
        }

        fn create_empty_sled(&self) {
            SledEngine::open(&self.log()).unwrap().flush().unwrap();
        }
    }

    #[test]
    fn an_interrupted_migration_restarts_and_loses_nothing() {
        // With the mark at entry 1, the incomplete copy satisfies it.
        for (marked, engine) in [(4, Engine::Segments), (1, Engine::Segments), (1, Engine::Sled)] {
            let dir = Fixture::new(Engine::Sled, marked);
            let partial = SegmentEngine::open(&dir.log()).unwrap();
            copy(&SledEngine::open(&dir.log()).unwrap(), &partial).unwrap();
            partial.truncate(3).unwrap();
            drop(partial);
            let is_sled = engine == Engine::Sled;
            assert_eq!(dir.outcome(engine), (ENTRIES, is_sled, !is_sled), "{marked} {engine:?}");
        }
    }

    #[test]
    fn an_interrupted_removal_of_sled_is_completed() {
        let dir = Fixture::new(Engine::Segments, 4);
        std::fs::create_dir(dir.log().join("blobs")).unwrap();
        std::fs::write(dir.log().join("conf"), "x").unwrap();
        assert_eq!(dir.outcome(Engine::Segments), (ENTRIES, false, true));
        assert_eq!(std::fs::read_dir(dir.log()).unwrap().count(), 1);
    }

    #[test]
    fn the_empty_sled_log_of_an_older_build_does_not_replace_the_segments() {
        let dir = Fixture::new(Engine::Segments, 4);
        for engine in [Engine::Segments, Engine::Sled] {
            dir.create_empty_sled();
            assert_eq!(dir.outcome(engine), (ENTRIES, false, true), "{engine:?}");
        }
    }

    #[test]
    fn no_log_is_deleted_unless_another_is_verified() {
        let dir = Fixture::new(Engine::Segments, 4);
        dir.create_empty_sled();
        assert!(matches!(dir.open(Engine::Segments, 8), Err(LogError::WrongKey)));
        let (mark, aside) = (dir.0.path().join(MARK_FILE), dir.0.path().join("aside"));
        std::fs::rename(&mark, &aside).unwrap();
        assert!(matches!(dir.open(Engine::Segments, 7), Err(LogError::Corrupt(_))));
        std::fs::rename(&aside, &mark).unwrap();
        assert_eq!(dir.outcome(Engine::Segments), (ENTRIES, false, true));

        let dir = Fixture::new(Engine::Sled, 4);
        assert!(matches!(dir.open(Engine::Segments, 8), Err(LogError::WrongKey)));
        assert_eq!(dir.outcome(Engine::Sled), (ENTRIES, true, false));
    }
}
