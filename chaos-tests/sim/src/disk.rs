//! A simulated file system with a page cache.
//!
//! A power failure keeps any subset of the sectors that were not synced, and a prefix of the changes to directories
//! since the last sync of a directory, as a journal does.

use crate::lock;
use platform::fs::{Disk, DiskFile, Metadata, Open, Space};
use rand::RngExt as _;
use rand_pcg::Pcg64;
use std::collections::BTreeMap;
use std::fs::TryLockError;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const SECTOR_BYTES: usize = 512;
const FREE_BYTES: u64 = 1 << 40;

/// The condition of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Health {
    Healthy,
    /// Flushes take up to this many milliseconds.
    Slow(u64),
    /// Flushes of the log do not return.
    Hung,
    /// Writes succeed, but only this many MiB are free.
    LowSpace(u64),
    /// Every write fails with `ENOSPC`, as on a copy-on-write file system.
    Full,
    ReadOnly,
    /// Half of all writes and syncs fail with `EIO`.
    Failing,
}

#[derive(Debug, Default)]
struct Content {
    cached: Vec<u8>,
    durable: Vec<u8>,
    /// Covers all bytes written since the last sync.
    dirty: Range<usize>,
}

impl Content {
    fn touch(&mut self, range: Range<usize>) {
        self.dirty = match self.dirty.is_empty() {
            true => range,
            false => self.dirty.start.min(range.start)..self.dirty.end.max(range.end),
        };
    }

    /// Writes the dirty sectors for which `is_written` holds, and marks all as clean.
    fn write_back(&mut self, mut is_written: impl FnMut() -> bool) {
        if is_written() {
            self.durable.resize(self.cached.len(), 0);
        }
        let dirty = std::mem::take(&mut self.dirty);
        let end = dirty.end.min(self.cached.len()).min(self.durable.len());
        for sector in dirty.start / SECTOR_BYTES..end.div_ceil(SECTOR_BYTES) {
            let start = (sector * SECTOR_BYTES).max(dirty.start).min(end);
            let range = start..end.min((sector + 1) * SECTOR_BYTES);
            if is_written() {
                self.durable[range.clone()].copy_from_slice(&self.cached[range]);
            }
        }
    }
}

/// A file's content, or `None` for a directory.
type Inode = Option<Arc<Mutex<Content>>>;
type Names = BTreeMap<PathBuf, Inode>;

#[derive(Debug)]
struct State {
    names: Names,
    /// The names before each change since the last sync of a directory.
    journal: Vec<Names>,
    health: Health,
    /// The power fails at this many further writes and syncs.
    power_fails_in: Option<u32>,
    has_failed: bool,
    /// The names and contents of the last snapshot by a hypervisor.
    image: Names,
    rng: Pcg64,
}

impl State {
    /// Decides whether a write or sync succeeds.
    fn admit(&mut self, needs_space: bool) -> io::Result<()> {
        self.power_fails_in = self.power_fails_in.map(|count| count.saturating_sub(1));
        let error = match self.health {
            _ if self.power_fails_in == Some(0) => return Err(io::Error::other("no power")),
            Health::Full if needs_space => ErrorKind::StorageFull.into(),
            Health::ReadOnly => ErrorKind::ReadOnlyFilesystem.into(),
            Health::Failing if self.rng.random() => io::Error::other("Input/output error"),
            Health::Healthy
            | Health::Slow(_)
            | Health::Hung
            | Health::LowSpace(_)
            | Health::Full
            | Health::Failing => {
                return Ok(());
            }
        };
        self.has_failed = true;
        Err(error)
    }

    fn change_names(&mut self, change: impl FnOnce(&mut Names)) -> io::Result<()> {
        self.admit(false)?;
        self.journal.push(self.names.clone());
        change(&mut self.names);
        Ok(())
    }

    fn inode(&self, path: &Path) -> io::Result<Inode> {
        self.names.get(path).cloned().ok_or_else(|| ErrorKind::NotFound.into())
    }
}

/// The disk of one machine. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct SimulatedDisk(Arc<Mutex<State>>);

impl SimulatedDisk {
    /// Returns a disk that has only the directory `dir`.
    pub(crate) fn new(dir: &Path, rng: Pcg64) -> Self {
        let names = dir.ancestors().map(|dir| (dir.to_owned(), None)).collect();
        let (journal, health) = (Vec::new(), Health::Healthy);
        let state = State {
            names,
            journal,
            health,
            power_fails_in: None,
            has_failed: false,
            image: Names::new(),
            rng,
        };
        Self(Arc::new(Mutex::new(state)))
    }

    pub(crate) fn set_health(&self, health: Health) {
        lock(&self.0).health = health;
    }

    pub(crate) fn health(&self) -> Health {
        lock(&self.0).health
    }

    /// Returns whether the disk has ever reported an error.
    pub(crate) fn has_failed(&self) -> bool {
        lock(&self.0).has_failed
    }

    pub(crate) fn latency(&self) -> Option<Duration> {
        let mut state = lock(&self.0);
        let most = if let Health::Slow(ms) = state.health { ms } else { 3 };
        let latency = Duration::from_millis(state.rng.random_range(most / 2..=most));
        (state.health != Health::Hung).then_some(latency)
    }

    /// Lets the power fail at one of the next writes or syncs, or cancels that.
    pub(crate) fn fail_power_in(&self, operations: Option<u32>) {
        lock(&self.0).power_fails_in = operations;
    }

    pub(crate) fn has_power(&self) -> bool {
        lock(&self.0).power_fails_in != Some(0)
    }

    /// Takes a snapshot of the whole disk, with its page cache.
    pub(crate) fn take_image(&self) {
        let copy = |content: &Arc<Mutex<Content>>| {
            let cached = lock(content).cached.clone();
            Arc::new(Mutex::new(Content { durable: cached.clone(), cached, dirty: 0..0 }))
        };
        let mut state = lock(&self.0);
        state.image = state
            .names
            .iter()
            .map(|(path, inode)| (path.clone(), inode.as_ref().map(copy)))
            .collect();
    }

    /// Reverts the disk to its snapshot. The machine must be off.
    pub(crate) fn revert(&self) {
        let mut state = lock(&self.0);
        state.names = std::mem::take(&mut state.image);
    }

    /// Drops the page cache, of which a random part has reached the disk.
    pub(crate) fn lose_power(&self) {
        let State { names, journal, power_fails_in, rng, .. } = &mut *lock(&self.0);
        *power_fails_in = None;
        let kept = rng.random_range(0..=journal.len());
        if let Some(older) = std::mem::take(journal).into_iter().nth(kept) {
            *names = older;
        }
        for content in names.values().flatten() {
            // Mostly nothing has been written back, sometimes half, sometimes all.
            let (mut content, share) =
                (lock(content), rng.random_range(0..6_u32).saturating_sub(3));
            content.write_back(|| rng.random_ratio(share, 2));
            content.cached = content.durable.clone();
        }
    }
}

impl Disk for SimulatedDisk {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = lock(&self.0);
        let inode = match (state.inode(path), how) {
            (Ok(_), Open::CreatePrivate) => return Err(ErrorKind::AlreadyExists.into()),
            (found, Open::Read | Open::Update) => found?,
            (Ok(inode), Open::UpdateOrCreate | Open::Create) => inode,
            (Err(_), Open::UpdateOrCreate | Open::Create | Open::CreatePrivate) => {
                state.inode(path.parent().unwrap_or(path))?;
                let inode = Some(Arc::default());
                state.change_names(|names| drop(names.insert(path.to_owned(), inode.clone())))?;
                inode
            }
        };
        drop(state);
        let file = OpenFile { disk: self.clone(), inode };
        if how == Open::Create {
            file.set_len(0)?;
        }
        Ok(Arc::new(file))
    }

    fn exists(&self, path: &Path) -> bool {
        lock(&self.0).names.contains_key(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
        let state = lock(&self.0);
        state.inode(dir)?;
        Ok(state.names.keys().filter(|path| path.parent() == Some(dir)).cloned().collect())
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        if self.exists(dir) {
            return Ok(());
        }
        lock(&self.0)
            .change_names(|names| names.extend(dir.ancestors().map(|d| (d.to_owned(), None))))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = lock(&self.0);
        let file = state.inode(from)?.ok_or(ErrorKind::Unsupported)?;
        state.change_names(|names| {
            names.remove(from);
            names.insert(to.to_owned(), Some(file));
        })
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.remove_dir_all(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        let mut state = lock(&self.0);
        state.inode(dir)?;
        state.change_names(|names| names.retain(|path, _| !path.starts_with(dir)))
    }

    fn space(&self, _: &Path) -> io::Result<Space> {
        let health = self.health();
        let free_bytes = match health {
            Health::LowSpace(mib) => mib << 20,
            Health::Full => 0,
            Health::Healthy
            | Health::Slow(_)
            | Health::Hung
            | Health::ReadOnly
            | Health::Failing => FREE_BYTES,
        };
        Ok(Space { free_bytes, is_read_only: health == Health::ReadOnly })
    }
}

#[derive(Debug)]
struct OpenFile {
    disk: SimulatedDisk,
    inode: Inode,
}

impl OpenFile {
    fn content(&self) -> io::Result<std::sync::MutexGuard<'_, Content>> {
        self.inode.as_deref().map(lock).ok_or_else(|| ErrorKind::IsADirectory.into())
    }
}

fn index(offset: u64) -> io::Result<usize> {
    usize::try_from(offset).map_err(io::Error::other)
}

impl DiskFile for OpenFile {
    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<usize> {
        let content = self.content()?;
        io::Read::read(&mut content.cached.get(index(offset)?..).unwrap_or_default(), bytes)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut state = lock(&self.disk.0);
        let admitted = state.admit(true);
        // A failed write may have written its beginning.
        let is_partial = admitted.is_err() && state.health != Health::ReadOnly;
        let len = if is_partial { state.rng.random_range(0..=bytes.len()) } else { bytes.len() };
        if admitted.is_ok() || is_partial {
            let (mut content, start) = (self.content()?, index(offset)?);
            let end = start + len;
            if content.cached.len() < end {
                content.cached.resize(end, 0);
            }
            content.cached[start..end].copy_from_slice(&bytes[..len]);
            content.touch(start..end);
        }
        admitted
    }

    fn metadata(&self) -> io::Result<Metadata> {
        let len = self.content().map_or(0, |content| content.cached.len() as u64);
        Ok(Metadata { len, is_file: self.inode.is_some(), mode: 0o600 })
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        lock(&self.disk.0).admit(false)?;
        let (mut content, len) = (self.content()?, index(len)?);
        let before = content.cached.len();
        content.cached.resize(len, 0);
        content.touch(len.min(before)..len.max(before));
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = lock(&self.disk.0);
        let admitted = state.admit(false);
        match self.content() {
            // Like Linux, a failed sync leaves the pages cached and marks them clean.
            Ok(mut content) => content.write_back(|| admitted.is_ok() || state.rng.random()),
            Err(_) if admitted.is_ok() => state.journal.clear(),
            Err(_) => {}
        }
        admitted
    }

    fn sync_all(&self) -> io::Result<()> {
        self.sync_data()
    }

    fn try_lock(&self) -> Result<(), TryLockError> {
        // A machine runs one process at a time.
        Ok(())
    }

    fn evict(&self) {
        if let Ok(mut content) = self.content()
            && content.dirty.is_empty()
        {
            content.cached = content.durable.clone();
        }
    }
}
