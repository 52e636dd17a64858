//! Files. The functions mirror those of `std::fs`, and return its errors.

mod os;

use std::fmt::Debug;
use std::fs::TryLockError;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// How to open a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Open {
    /// Read an existing file, or sync or lock a directory.
    Read,
    /// Read and write an existing file.
    Update,
    /// Read and write a file, which is created if it is missing.
    UpdateOrCreate,
    /// Read and write an empty file, which replaces any existing content.
    Create,
    /// Write a new file with mode 0600.
    CreatePrivate,
}

/// The attributes of a file.
#[derive(Clone, Copy, Debug)]
pub struct Metadata {
    /// Length in bytes.
    pub len: u64,
    /// Whether it is a regular file.
    pub is_file: bool,
    /// Permission bits.
    pub mode: u32,
}

/// The state of a file system.
#[derive(Clone, Copy, Debug)]
pub struct Space {
    /// Bytes that an unprivileged process can still write.
    pub free_bytes: u64,
    /// Whether it is mounted read-only.
    pub is_read_only: bool,
}

/// A file system: that of the operating system, or a simulated one.
#[expect(missing_docs, reason = "the functions of this module document them")]
pub trait Disk: Send + Sync {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn DiskFile>>;
    fn exists(&self, path: &Path) -> bool;
    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>>;
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    fn remove_dir_all(&self, dir: &Path) -> io::Result<()>;
    fn space(&self, path: &Path) -> io::Result<Space>;
}

/// An open file or directory of a [`Disk`].
pub trait DiskFile: Debug + Send + Sync {
    /// Reads at `offset`, and returns the number of bytes: 0 at the end of the file.
    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Writes all bytes at `offset`.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Returns the attributes.
    fn metadata(&self) -> io::Result<Metadata>;
    /// Truncates the file, or extends it with zeros.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Makes the content and the length durable. Fails on a file system that has become read-only.
    fn sync_data(&self) -> io::Result<()>;
    /// Makes the content and all attributes durable; for a directory, its entries.
    fn sync_all(&self) -> io::Result<()>;
    /// Takes an exclusive lock, which lasts until the file is closed.
    fn try_lock(&self) -> Result<(), TryLockError>;
    /// Drops the file from the page cache, as far as possible.
    fn evict(&self);
}

fn with_disk<T>(operation: impl FnOnce(&dyn Disk) -> T) -> T {
    match crate::simulated() {
        Some(host) => operation(host.disk()),
        None => operation(&os::Os),
    }
}

/// An open file. Clones share the file, but each has its own position.
#[derive(Clone, Debug)]
pub struct File {
    file: Arc<dyn DiskFile>,
    position: u64,
}

impl File {
    /// Opens a file or directory for reading.
    pub fn open(path: impl AsRef<Path>) -> io::Result<Self> {
        Self::open_as(path, Open::Read)
    }

    /// Creates or empties a file.
    pub fn create(path: impl AsRef<Path>) -> io::Result<Self> {
        Self::open_as(path, Open::Create)
    }

    /// Opens an existing file for writing at its end.
    pub fn append(path: impl AsRef<Path>) -> io::Result<Self> {
        let file = Self::open_as(path, Open::Update)?;
        Ok(file.at(file.metadata()?.len))
    }

    /// Opens a file.
    pub fn open_as(path: impl AsRef<Path>, how: Open) -> io::Result<Self> {
        Ok(Self { file: with_disk(|disk| disk.open(path.as_ref(), how))?, position: 0 })
    }

    /// Returns a clone that reads or writes from `position` on.
    #[must_use]
    pub fn at(&self, position: u64) -> Self {
        Self { file: Arc::clone(&self.file), position }
    }

    /// Fills `bytes` from `offset` on.
    pub fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        io::Read::read_exact(&mut self.at(offset), bytes)
    }
}

impl std::ops::Deref for File {
    type Target = dyn DiskFile;

    fn deref(&self) -> &Self::Target {
        &*self.file
    }
}

impl io::Read for File {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(bytes, self.position)?;
        self.position += count as u64;
        Ok(count)
    }
}

impl io::Write for File {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_all_at(bytes, self.position)?;
        self.position += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads a whole file.
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let mut bytes = vec![0; usize::try_from(file.metadata()?.len).map_err(io::Error::other)?];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes)
}

/// Returns whether a file or directory exists.
pub fn exists(path: impl AsRef<Path>) -> bool {
    with_disk(|disk| disk.exists(path.as_ref()))
}

/// Returns the paths of a directory's entries, sorted.
pub fn list(dir: impl AsRef<Path>) -> io::Result<Vec<PathBuf>> {
    with_disk(|disk| disk.list(dir.as_ref()))
}

/// Creates a directory and its missing parents, with mode 0700.
pub fn create_dir_all(dir: impl AsRef<Path>) -> io::Result<()> {
    with_disk(|disk| disk.create_dir_all(dir.as_ref()))
}

/// Renames a file or directory, replacing any file at `to`.
pub fn rename(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    with_disk(|disk| disk.rename(from.as_ref(), to.as_ref()))
}

/// Removes a file. It stays usable for those who have it open.
pub fn remove_file(path: impl AsRef<Path>) -> io::Result<()> {
    with_disk(|disk| disk.remove_file(path.as_ref()))
}

/// Removes a directory with its content.
pub fn remove_dir_all(dir: impl AsRef<Path>) -> io::Result<()> {
    with_disk(|disk| disk.remove_dir_all(dir.as_ref()))
}

/// Returns the state of the file system that holds `path`.
pub fn space(path: impl AsRef<Path>) -> io::Result<Space> {
    with_disk(|disk| disk.space(path.as_ref()))
}
