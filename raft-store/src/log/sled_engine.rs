//! Log engine on sled 0.34.
//!
//! sled's periodic flush is disabled: only the writer thread flushes, and it acknowledges only what it has flushed.
//! sled can panic on a corrupt file, so opening is wrapped in `catch_unwind`.
//!
//! sled's own flush is not durable. It uses `sync_file_range`, which syncs neither the file length nor the disk cache,
//! and it never syncs the `blobs/` files that hold values above about 128 KiB. This engine syncs both.

use super::LogEngine;
use super::lock::lock;
use crate::files::{create_dir, sync_parent};
use platform::fs::{self, File};
use std::collections::BTreeSet;
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

/// Size of sled's page cache. Recent entries are also cached above the engine.
const CACHE_BYTES: u64 = 32 << 20;
/// Removals per batch. A batch is one record in sled's log and must fit its buffer.
const REMOVALS_PER_BATCH: u64 = 1024;
const ENTRIES: &[u8] = b"raft-log";
const META: &[u8] = b"raft-meta";

/// A [`LogEngine`] on sled.
#[derive(Debug)]
pub(crate) struct SledEngine {
    db: sled::Db,
    entries: sled::Tree,
    meta: sled::Tree,
    /// sled's main file.
    file: File,
    blobs: Blobs,
}

/// sled's blob files, which hold large values.
#[derive(Debug)]
struct Blobs {
    dir: PathBuf,
    synced: Mutex<BTreeSet<PathBuf>>,
}

impl Blobs {
    /// Syncs new blob files and their directory. Returns the paths of all blob files.
    fn sync(&self) -> io::Result<BTreeSet<PathBuf>> {
        let names = BTreeSet::from_iter(fs::list(&self.dir)?);
        let synced = self.synced.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let mut new = names.difference(&synced).peekable();
        let first_new = new.peek().copied();
        for path in new {
            match File::open(path) {
                Ok(file) => file.sync_all()?,
                // sled removed it in the meantime.
                Err(e) if e.kind() == io::ErrorKind::NotFound => {}
                Err(e) => return Err(e),
            }
        }
        // The blobs share one directory, so one sync covers all new names.
        if let Some(path) = first_new {
            sync_parent(path)?;
        }
        Ok(names)
    }
}

impl SledEngine {
    /// sled's main file. Its presence marks a sled log.
    pub(super) const MAIN_FILE: &str = "db";

    /// Returns whether `dir` contains a sled log.
    pub(crate) fn is_in(dir: &Path) -> bool {
        fs::exists(dir.join(Self::MAIN_FILE))
    }

    /// Removes all of sled's files except the main file.
    pub(super) fn remove_rest(dir: &Path) -> io::Result<()> {
        let entries = match fs::list(dir) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };
        for path in entries {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if name == "blobs" {
                fs::remove_dir_all(&path)?;
            } else if name == "conf" || name.starts_with("snap.") {
                fs::remove_file(&path)?;
            }
        }
        Ok(())
    }

    /// Opens or creates the log in `dir`. Blocks for up to three seconds if it is locked.
    ///
    /// # Errors
    /// `WouldBlock` if another process holds the lock; otherwise sled's error or panic message.
    pub(crate) fn open(dir: &Path) -> io::Result<Self> {
        create_dir(dir)?;
        let blobs = Blobs { dir: dir.join("blobs"), synced: Mutex::default() };
        // Wait for the lock here: sled tries only once, and its background threads hold the lock briefly after a close.
        match lock(&dir.join(Self::MAIN_FILE)) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
            // A new log has no main file yet.
            Err(_) => {}
            // sled's recovery writes a durable index of all that it can read, including what a killed process left in
            // the page cache. If a power failure then took that away, sled would refuse to open.
            Ok(main) => {
                // So everything is synced first. The directory of the blobs may not exist yet.
                if let Err(e) = blobs.sync()
                    && e.kind() != io::ErrorKind::NotFound
                {
                    return Err(e);
                }
                main.sync_all()?;
            }
        }

        let config = sled::Config::new()
            .path(dir)
            .cache_capacity(CACHE_BYTES)
            .flush_every_ms(None)
            .mode(sled::Mode::HighThroughput);
        let opened =
            std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| -> sled::Result<Self> {
                let db = config.open()?;
                let entries = db.open_tree(ENTRIES)?;
                let meta = db.open_tree(META)?;
                let file = File::open(dir.join(Self::MAIN_FILE))?;
                // sled does not sync the files and directory that it creates.
                File::open(dir.join("conf"))?.sync_all()?;
                sync_parent(&blobs.dir)?;
                Ok(Self { db, entries, meta, file, blobs })
            }));
        match opened {
            Ok(result) => result.map_err(to_io_error),
            Err(panic) => {
                // A panic is reported as `InvalidData`, which the caller takes for a corrupt log.
                let text = panic
                    .downcast_ref::<String>()
                    .cloned()
                    .or_else(|| panic.downcast_ref::<&str>().map(|s| (*s).to_owned()));
                let text = text.unwrap_or_else(|| "panic".to_owned());
                Err(io::Error::new(io::ErrorKind::InvalidData, text))
            }
        }
    }

    fn remove(&self, keys: impl Iterator<Item = sled::Result<sled::IVec>>) -> io::Result<()> {
        let mut batch = sled::Batch::default();
        let mut pending = 0;
        for key in keys {
            batch.remove(key.map_err(to_io_error)?);
            pending += 1;
            if pending == REMOVALS_PER_BATCH {
                self.entries.apply_batch(std::mem::take(&mut batch)).map_err(to_io_error)?;
                pending = 0;
            }
        }
        self.entries.apply_batch(batch).map_err(to_io_error)
    }
}

fn to_io_error(e: sled::Error) -> io::Error {
    match e {
        sled::Error::Io(e) => e,
        e @ (sled::Error::CollectionNotFound(_)
        | sled::Error::Unsupported(_)
        | sled::Error::ReportableBug(_)
        | sled::Error::Corruption { .. }) => {
            io::Error::new(io::ErrorKind::InvalidData, e.to_string())
        }
    }
}

impl LogEngine for SledEngine {
    fn append_batch(&self, frames: &[(u64, Vec<u8>)]) -> io::Result<()> {
        let mut batch = sled::Batch::default();
        for (index, frame) in frames {
            batch.insert(&index.to_be_bytes(), frame.as_slice());
        }
        self.entries.apply_batch(batch).map_err(to_io_error)
    }

    fn range(
        &self,
        from: u64,
        to: u64,
        each: &mut dyn FnMut(u64, &[u8]) -> ControlFlow<()>,
    ) -> io::Result<()> {
        if from >= to {
            return Ok(());
        }
        for item in self.entries.range(from.to_be_bytes()..to.to_be_bytes()) {
            let (key, frame) = item.map_err(to_io_error)?;
            let key: [u8; 8] = key.as_ref().try_into().map_err(|_| {
                io::Error::new(io::ErrorKind::InvalidData, "a key of the log is not eight bytes")
            })?;
            if each(u64::from_be_bytes(key), &frame).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn truncate(&self, from: u64) -> io::Result<()> {
        self.remove(self.entries.range(from.to_be_bytes()..).keys().rev())
    }

    fn purge(&self, upto: u64) -> io::Result<()> {
        self.remove(self.entries.range(..=upto.to_be_bytes()).keys())
    }

    fn meta_get(&self, key: &str) -> io::Result<Option<Vec<u8>>> {
        Ok(self.meta.get(key).map_err(to_io_error)?.map(|v| v.to_vec()))
    }

    fn meta_put(&self, key: &str, value: &[u8]) -> io::Result<()> {
        self.meta.insert(key, value).map(drop).map_err(to_io_error)
    }

    fn flush(&self) -> io::Result<()> {
        // Sync blobs first: on recovery, sled truncates its log at a record whose blob is unreadable.
        let earlier = self.blobs.sync()?;
        self.db.flush().map_err(to_io_error)?;
        // Readers can rewrite pages and create blobs concurrently. Only those seen before the flush are known to be
        // complete.
        let names = self.blobs.sync()?;
        let synced = names.intersection(&earlier).cloned().collect();
        *self.blobs.synced.lock().unwrap_or_else(PoisonError::into_inner) = synced;
        self.file.sync_data()
    }

    fn size_bytes(&self) -> io::Result<u64> {
        self.db.size_on_disk().map_err(to_io_error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_waits_for_the_lock_and_reports_a_store_in_use() {
        let dir = tempfile::tempdir().unwrap();
        drop(SledEngine::open(dir.path()).unwrap());
        let holder = lock(&dir.path().join("db")).unwrap();
        let refused = SledEngine::open(dir.path()).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::WouldBlock);
        assert!(refused.to_string().ends_with("in use by another process"), "{refused}");

        let (began, begins) = std::sync::mpsc::channel();
        let path = dir.path().to_owned();
        let opener = std::thread::spawn(move || {
            began.send(()).unwrap();
            SledEngine::open(&path).map(drop)
        });
        begins.recv().unwrap();
        drop(holder);
        opener.join().unwrap().unwrap();
    }
}
