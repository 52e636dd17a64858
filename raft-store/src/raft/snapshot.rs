//! Snapshot file format and the snapshot directory.
//!
//! ```text
//! prefix:  magic "TNDMSNAP" | version (4) | sealed key of the file (72)
//! body:    block* | end
//! block:   length (4) | content, sealed under the file's key
//! end:     length 0 (4) | tag of an empty block (16) | sha256 of the body before it (32)
//! ```
//! The first block is a `SnapshotHeader` (protobuf). Each other block is a part of one section: kind (4), number of
//! records (4), then each record's length (4) and bytes. Integers are little-endian. A file gets its final name only
//! once it is durable and its state has been loaded from it. Two snapshots and the log after the older one are kept, so
//! one corrupt file loses no data.
//!
//! Each file has its own key, stored in the prefix and encrypted with the node's key. The body is sent to peers
//! unchanged, along with the file key, and the receiver writes its own prefix. So nothing is re-encrypted, an
//! interrupted transfer can resume, and a partial file is encrypted too.

mod reader;
mod retry;
mod space;
#[cfg(test)]
mod tests;
mod writer;

use super::wire::proto;
use super::{LogId, SnapshotMeta, StoredMembership};
use crate::state::State;
use crate::vault::{FileKey, KEY_BYTES, Purpose, SEAL_BYTES, Unreadable, Vault};
use model::ClusterId;
use platform::fs::{self, File};
use retry::Retry;
use space::Space;
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

pub(crate) use reader::load;
pub(crate) use retry::Operation;
pub(crate) use space::Disk;
pub(crate) use writer::{sync_and_evict, write};

const MAGIC: &[u8; 8] = b"TNDMSNAP";
const VERSION: u32 = 2;
const PREFIX_LEN: usize = MAGIC.len() + 4 + KEY_BYTES + SEAL_BYTES;
/// Offset of the body in a file.
pub(crate) const PREFIX_BYTES: u64 = PREFIX_LEN as u64;
const DIGEST_BYTES: usize = 32;
/// Target size of a block. A single larger record gets its own block.
const BLOCK_BYTES: usize = 256 << 10;
/// A block above this size is treated as corrupt.
const BLOCK_BYTES_MAX: u32 = 64 << 20;
/// Number of snapshots kept.
const KEEP: usize = 2;
const PREFIX: &str = "snap-";
const SUFFIX: &str = ".tandem";
/// Suffix added to a corrupt file, which is kept for diagnosis.
const DAMAGED_SUFFIX: &str = ".damaged";
const PARTIAL_PREFIX: &str = "partial-";
/// Linux's `EIO`, `EBADMSG` and `EUCLEAN`, which report a bad sector, a failed checksum and a corrupt inode.
const DAMAGE_ERRNOS: [i32; 3] = [5, 74, 117];

/// Error reading a snapshot.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("not a snapshot")]
    Magic,
    #[error("format version {0}, this build reads {VERSION}")]
    Version(u32),
    #[error("damaged: {0}")]
    Damaged(String),
    #[error("belongs to cluster {found}, expected {expected}")]
    Cluster { found: String, expected: String },
    #[error("contents: {0}")]
    Contents(String),
}

impl From<Unreadable> for SnapshotError {
    fn from(e: Unreadable) -> Self {
        Self::Damaged(e.to_string())
    }
}

impl From<SnapshotError> for io::Error {
    fn from(e: SnapshotError) -> Self {
        match e {
            SnapshotError::Io(e) => e,
            e @ (SnapshotError::Magic
            | SnapshotError::Version(_)
            | SnapshotError::Damaged(_)
            | SnapshotError::Cluster { .. }
            | SnapshotError::Contents(_)) => {
                Self::new(io::ErrorKind::InvalidData, format!("snapshot: {e}"))
            }
        }
    }
}

/// An open snapshot file. It stays readable even if the file is deleted.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotHandle {
    /// `None` in [`SnapshotHandle::empty`].
    file: Option<File>,
    pub(crate) path: PathBuf,
    /// Length of the body, the part that is sent to peers.
    pub(crate) length: u64,
    pub(crate) digest: [u8; DIGEST_BYTES],
    pub(crate) key: FileKey,
}

impl SnapshotHandle {
    pub(crate) fn open(path: &Path, vault: &Vault) -> Result<Self, SnapshotError> {
        let file = File::open(path)?;
        let file_len = file.metadata()?.len;
        let length = file_len.checked_sub(PREFIX_BYTES).ok_or_else(|| too_short(file_len))?;

        let mut bytes = [0; PREFIX_LEN];
        file.read_exact_at(&mut bytes, 0)?;
        let key = open_prefix(vault, bytes)?;

        // The digest is at the end of the body.
        let mut digest = [0; DIGEST_BYTES];
        let at = length.checked_sub(digest.len() as u64).ok_or_else(|| too_short(file_len))?;
        file.read_exact_at(&mut digest, PREFIX_BYTES + at)?;
        Ok(Self { file: Some(file), path: path.to_owned(), length, digest, key })
    }

    /// Returns the handle of a snapshot that covers no entry and has no file.
    pub(crate) fn empty() -> Self {
        let digest = [0; DIGEST_BYTES];
        let key = FileKey([0; KEY_BYTES]);
        Self { file: None, path: PathBuf::new(), length: 0, digest, key }
    }

    pub(crate) fn file(&self) -> io::Result<&File> {
        self.file.as_ref().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// Reads from the body at `offset`.
    pub(crate) fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        self.file()?.read_exact_at(bytes, PREFIX_BYTES + offset)
    }

    /// Returns the file, positioned at its body.
    fn body(&self) -> io::Result<File> {
        Ok(self.file()?.at(PREFIX_BYTES))
    }
}

fn too_short(file_len: u64) -> SnapshotError {
    SnapshotError::Damaged(format!("the file is too short ({file_len} bytes)"))
}

/// Removes an unfinished file when dropped. A finished file has been renamed by then.
struct Unfinished(PathBuf);

impl Drop for Unfinished {
    fn drop(&mut self) {
        let _best_effort = fs::remove_file(&self.0);
    }
}

fn prefix(vault: &Vault, key: &FileKey) -> io::Result<Vec<u8>> {
    let mut out = [&MAGIC[..], &VERSION.to_le_bytes()].concat();
    vault.seal(Purpose::SnapshotKey, &[], &key.0, &mut out)?;
    Ok(out)
}

fn open_prefix(vault: &Vault, mut bytes: [u8; PREFIX_LEN]) -> Result<FileKey, SnapshotError> {
    let (start, sealed) = bytes.split_at_mut(MAGIC.len() + 4);
    let (magic, version) = start.split_at(MAGIC.len());
    if magic != MAGIC {
        return Err(SnapshotError::Magic);
    }
    let version = u32::from_le_bytes(version.try_into().unwrap_or_default());
    if version != VERSION {
        return Err(SnapshotError::Version(version));
    }
    let key: &[u8] = vault.open(Purpose::SnapshotKey, &[], sealed)?;
    let key = key.try_into().map_err(|_| SnapshotError::Damaged("its key is short".to_owned()))?;
    Ok(FileKey(key))
}

/// The newest snapshot and its metadata.
#[derive(Clone, Debug)]
pub(crate) struct Current {
    pub(crate) meta: SnapshotMeta,
    pub(crate) handle: SnapshotHandle,
}

/// The state loaded from the newest snapshot at startup.
#[derive(Debug)]
pub(crate) struct Loaded {
    pub(crate) meta: SnapshotMeta,
    pub(crate) state: State,
}

/// The snapshot directory.
#[derive(Debug)]
pub(crate) struct SnapshotDir {
    dir: PathBuf,
    cluster: ClusterId,
    vault: Arc<Vault>,
    current: Mutex<Option<Current>>,
    loaded: Mutex<Option<Loaded>>,
    space: Space,
    retry: Mutex<Retry>,
}

impl SnapshotDir {
    /// Opens the directory and loads the newest valid snapshot. Corrupt ones are renamed with [`DAMAGED_SUFFIX`], so
    /// that they no longer count among the snapshots that are kept.
    ///
    /// The caller has already opened the log, which refuses a wrong key and another cluster's store. So a file that
    /// does not decrypt or names another cluster is itself at fault. Finding no snapshot is not an error here: the
    /// caller checks that the snapshot and the log leave no gap.
    pub(crate) fn open(dir: PathBuf, cluster: ClusterId, vault: Arc<Vault>) -> io::Result<Self> {
        crate::files::create_dir(&dir)?;
        for path in fs::list(&dir)? {
            if path.extension().is_some_and(|e| e == "tmp") {
                // Left over from a crash during a write.
                fs::remove_file(path)?;
            }
        }

        let this = Self {
            dir,
            cluster,
            vault,
            current: Mutex::default(),
            loaded: Mutex::default(),
            space: Space::default(),
            retry: Mutex::default(),
        };
        for path in this.list(PREFIX)?.into_iter().rev() {
            let checked =
                this.handle(&path).and_then(|handle| Ok((load(&handle, &this.cluster)?, handle)));
            match checked {
                Ok((contents, handle)) => {
                    let meta = contents.meta;
                    // `state` is an error if a newer build wrote a state that this build cannot use. The file is not
                    // corrupt, so it still becomes the current snapshot. Installing it reports the error.
                    if let Ok(state) = contents.state {
                        let loaded = Loaded { meta: meta.clone(), state };
                        *this.loaded.lock().unwrap_or_else(PoisonError::into_inner) = Some(loaded);
                    }
                    this.set_current(&meta, &handle);
                    break;
                }
                // A file in another build's format is not corrupt either. It keeps its name, so that the build that
                // wrote it can still start from it.
                Err(SnapshotError::Version(v)) => {
                    return Err(SnapshotError::Version(v).into());
                }
                // A lack of memory, file descriptors or permissions says nothing about the file. It would affect the
                // older snapshot too, and renaming both would leave a store that cannot start again.
                Err(SnapshotError::Io(e)) if !is_damage(&e) => {
                    return Err(io::Error::new(e.kind(), format!("{}: {e}", path.display())));
                }
                Err(e) => {
                    tracing::error!(
                        event = "TANDEM-SNAPSHOT-DAMAGED", path = %path.display(), error = %e,
                        "renamed a corrupt snapshot; using the previous snapshot and the Raft log instead"
                    );
                    let mut renamed = path.clone().into_os_string();
                    renamed.push(DAMAGED_SUFFIX);
                    fs::rename(&path, renamed)?;
                }
            }
        }
        Ok(this)
    }

    pub(crate) fn cluster(&self) -> &ClusterId {
        &self.cluster
    }

    /// Takes the state loaded at startup, so that the slowest startup step is not repeated.
    pub(crate) fn take_loaded(&self) -> Option<Loaded> {
        self.loaded.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Returns the last index of the second newest snapshot. That snapshot is a usable fallback while the log after it
    /// exists.
    pub(crate) fn previous(&self) -> io::Result<Option<u64>> {
        let files = self.list(PREFIX)?;
        let second_newest = files.iter().rev().nth(1);
        Ok(second_newest.and_then(|path| last_index_in_name(path)))
    }

    pub(crate) fn handle(&self, path: &Path) -> Result<SnapshotHandle, SnapshotError> {
        SnapshotHandle::open(path, &self.vault)
    }

    pub(crate) fn current(&self) -> Option<Current> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Makes a snapshot the current one, unless a newer one was installed while it was written.
    fn set_current(&self, meta: &SnapshotMeta, handle: &SnapshotHandle) {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if current.as_ref().is_none_or(|current| current.meta.last_log_id <= meta.last_log_id) {
            self.space.expect(handle.length);
            *current = Some(Current { meta: meta.clone(), handle: handle.clone() });
        }
    }

    fn name(&self, last: Option<LogId>) -> PathBuf {
        let (index, term) = last.map_or((0, 0), |id| (id.index, id.leader_id.term));
        self.dir.join(format!("{PREFIX}{index:020}-{term:020}{SUFFIX}"))
    }

    /// Writes a snapshot, loads it again, and only then makes it the current one.
    ///
    /// # Errors
    /// Any I/O error, too little free space, or a file that does not load. The older snapshots are then unchanged.
    pub(crate) fn save(&self, meta: &SnapshotMeta, state: &State) -> io::Result<SnapshotHandle> {
        let bytes = state.sections().map(|section| space::size(&section)).sum();
        self.space.expect(bytes);
        self.ensure_room(bytes)?;
        let progress = self.space.progress();
        let sections = state.sections().inspect(|section| progress.add(space::size(section)));
        let tmp = Unfinished(self.name(meta.last_log_id).with_extension("tmp"));
        write(&tmp.0, &self.vault, &self.cluster, meta, sections)?;
        self.verify_and_adopt(tmp, meta)
    }

    #[expect(clippy::needless_pass_by_value, reason = "dropping it removes a rejected file")]
    fn verify_and_adopt(&self, tmp: Unfinished, meta: &SnapshotMeta) -> io::Result<SnapshotHandle> {
        load(&self.handle(&tmp.0)?, &self.cluster)?.state.map_err(SnapshotError::Contents)?;
        self.adopt(&tmp.0, meta)
    }

    /// Renames a verified file to its final name and deletes the files that it makes obsolete.
    fn adopt(&self, tmp: &Path, meta: &SnapshotMeta) -> io::Result<SnapshotHandle> {
        let path = self.name(meta.last_log_id);
        fs::rename(tmp, &path)?;
        crate::log::sync_parent(&path)?;
        let handle = self.handle(&path)?;
        self.set_current(meta, &handle);
        self.record_success();
        if let Err(error) = self.remove_obsolete(meta.last_log_id.map_or(0, |id| id.index)) {
            tracing::warn!(%error, "cannot remove an old snapshot; the next snapshot tries again");
        }
        Ok(handle)
    }

    /// Removes old snapshots, and partial transfers of snapshots that end at or before `index`.
    fn remove_obsolete(&self, index: u64) -> io::Result<()> {
        // The indexes in the names have a fixed width, so the names compare like the indexes.
        let newer = format!("{PARTIAL_PREFIX}{:020}", index + 1);
        let partials = self.select(|name| name.starts_with(PARTIAL_PREFIX) && name < &*newer)?;
        let old = self.list(PREFIX)?.into_iter().rev().skip(KEEP);
        // The newest corrupt file is kept for diagnosis.
        let damaged = self.list_damaged()?.into_iter().rev().skip(1);
        old.chain(damaged).chain(partials).try_for_each(fs::remove_file)
    }

    /// Makes a complete file the current snapshot. The file is either at a [`SnapshotDir::partial`] path or in another
    /// directory.
    pub(crate) fn install(
        &self,
        handle: &SnapshotHandle,
        meta: &SnapshotMeta,
    ) -> io::Result<SnapshotHandle> {
        let target = self.name(meta.last_log_id);
        if handle.path == target {
            self.set_current(meta, handle);
            return Ok(handle.clone());
        }
        if handle.path.parent() == Some(&self.dir) {
            return self.adopt(&handle.path, meta);
        }
        // A file from another directory is copied, with a prefix under this node's key.
        let tmp = Unfinished(target.with_extension("tmp"));
        self.begin(&tmp.0, &handle.key)?;
        let mut to = File::append(&tmp.0)?;
        io::copy(&mut handle.body()?.take(handle.length), &mut to)?;
        sync_and_evict(&to)?;
        self.verify_and_adopt(tmp, meta)
    }

    /// Returns the path for an incoming transfer. It includes the digest, so that a transfer resumes only the same
    /// file.
    pub(crate) fn partial(&self, file: &proto::SnapshotProbe) -> io::Result<PathBuf> {
        let last = file.last.unwrap_or_default();
        let digest = hex::encode(&file.digest);
        if digest.len() != 2 * DIGEST_BYTES {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "digest has a wrong length"));
        }
        let name = format!("{PARTIAL_PREFIX}{:020}-{:020}-{digest}", last.index, last.term);
        Ok(self.dir.join(name))
    }

    /// Removes all partial transfers except `kept`.
    pub(crate) fn remove_partials(&self, kept: Option<&Path>) -> io::Result<()> {
        let partials = self.list(PARTIAL_PREFIX)?;
        partials.iter().filter(|path| Some(path.as_path()) != kept).try_for_each(fs::remove_file)
    }

    /// Creates a file with this node's prefix. The caller appends the body.
    pub(crate) fn begin(&self, path: &Path, key: &FileKey) -> io::Result<()> {
        File::create(path)?.write_all(&prefix(&self.vault, key)?)
    }

    /// Lists the files whose name starts with `prefix`, oldest first.
    fn list(&self, prefix: &str) -> io::Result<Vec<PathBuf>> {
        self.select(|name| name.starts_with(prefix) && (prefix != PREFIX || name.ends_with(SUFFIX)))
    }

    /// Lists the files marked as corrupt, oldest first.
    fn list_damaged(&self) -> io::Result<Vec<PathBuf>> {
        self.select(|name| name.ends_with(DAMAGED_SUFFIX))
    }

    fn select(&self, is_wanted: impl Fn(&str) -> bool) -> io::Result<Vec<PathBuf>> {
        let mut paths = fs::list(&self.dir)?;
        paths.retain(|path| is_wanted(&path.file_name().unwrap_or_default().to_string_lossy()));
        Ok(paths)
    }
}

/// Returns whether a read error means that the stored data is lost.
fn is_damage(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::UnexpectedEof
        || error.raw_os_error().is_some_and(|errno| DAMAGE_ERRNOS.contains(&errno))
}

/// Returns the index of a snapshot's last entry from its file name.
fn last_index_in_name(path: &Path) -> Option<u64> {
    let name = path.file_name()?.to_str()?;
    name.strip_prefix(PREFIX)?.split('-').next()?.parse().ok()
}

pub(crate) fn header(cluster: &ClusterId, meta: &SnapshotMeta) -> proto::SnapshotHeader {
    proto::SnapshotHeader {
        cluster: cluster.0.clone(),
        last: meta.last_log_id.map(Into::into),
        membership: Some((&meta.last_membership).into()),
    }
}

fn meta(header: proto::SnapshotHeader) -> Result<SnapshotMeta, SnapshotError> {
    let membership = header.membership.ok_or_else(|| missing("membership"))?;
    let last_membership: StoredMembership =
        membership.try_into().map_err(|e: super::wire::WireError| missing(&e.to_string()))?;
    Ok(SnapshotMeta { last_log_id: header.last.map(Into::into), last_membership })
}

fn missing(what: &str) -> SnapshotError {
    SnapshotError::Damaged(format!("header: {what}"))
}
