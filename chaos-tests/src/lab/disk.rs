//! Disk faults: a small ext4 image on a loop device per node, which can be filled or frozen without affecting the host.

use super::netns::run;
use anyhow::{Context as _, Result, bail, ensure};
use nix::fcntl::{FallocateFlags, fallocate};
use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// Size of a node's file system; enough for several chaos runs.
const BYTES: u64 = 256 << 20;
const FILLER: &str = "filler";
const PROBE: &str = "probe";
/// Attempts to take the last free blocks; the daemon may free some meanwhile.
const FILL_ROUNDS: usize = 16;

/// Checks that the host supports loop devices and ext4.
///
/// # Errors
/// Names the missing prerequisite.
pub fn available() -> Result<()> {
    ensure!(Path::new("/dev/loop-control").exists(), "the kernel has no loop devices");
    let known = fs::read_to_string("/proc/filesystems")?;
    ensure!(known.split_whitespace().any(|fs| fs == "ext4"), "the kernel has no ext4");
    run("mkfs.ext4", &["-V"]).map(|_| ()).context("the package e2fsprogs is missing")
}

/// Makes the image `image` and mounts it at `data`.
///
/// # Errors
/// Fails if an external command reports an error.
pub fn mount(image: &Path, data: &Path) -> Result<()> {
    File::create(image)?.set_len(BYTES)?;
    let (image, at) = (text(image)?, text(data)?);
    // Reserve no blocks for root, because lab daemons run as root.
    run("mkfs.ext4", &["-q", "-F", "-m", "0", image])?;
    fs::create_dir_all(data)?;
    run("mount", &["-o", "loop", image, at]).map(|_| ())
}

/// Mounts a tmpfs of `bytes` at `data`. It can be filled, but not frozen.
///
/// # Errors
/// Fails if `mount` reports an error.
pub fn mount_tmpfs(data: &Path, bytes: u64) -> Result<()> {
    fs::create_dir_all(data)?;
    let options = format!("size={bytes},mode=700");
    run("mount", &["-t", "tmpfs", "-o", &options, "tandem-node", text(data)?]).map(|_| ())
}

/// Fills the file system at `data` and verifies that a write fails.
///
/// # Errors
/// Fails if the file system cannot be filled.
pub fn fill(data: &Path) -> Result<()> {
    let is_mount_point = fs::metadata(data)?.dev() != fs::metadata(data.join(".."))?.dev();
    ensure!(is_mount_point, "{} has no file system of its own", data.display());
    let mut filler = File::create(data.join(FILLER))?;
    let mut end = 0;
    for _ in 0..FILL_ROUNDS {
        let free = nix::sys::statvfs::statvfs(data)?;
        let bytes = i64::try_from(free.blocks_available() * free.fragment_size())?;
        if bytes > 0 && fallocate(&filler, FallocateFlags::empty(), end, bytes).is_ok() {
            end += bytes;
        }
        // Fill the remainder block by block.
        let block = usize::try_from(free.fragment_size())?;
        while fallocate(&filler, FallocateFlags::empty(), end, i64::try_from(block)?).is_ok() {
            end += i64::try_from(block)?;
        }
        filler.flush()?;
        if is_full(data)? {
            return Ok(());
        }
    }
    bail!("{} could not be filled", data.display())
}

/// Whether writing a new two-block file fails with ENOSPC.
///
/// # Errors
/// Returns any other I/O error.
pub fn is_full(data: &Path) -> Result<bool> {
    let probe = data.join(PROBE);
    let written = File::create(&probe).and_then(|mut f| f.write_all(&[1; 8192]).and(f.sync_all()));
    let _ = fs::remove_file(&probe);
    match written {
        Ok(()) => Ok(false),
        Err(e) if e.kind() == ErrorKind::StorageFull => Ok(true),
        Err(e) => Err(e.into()),
    }
}

/// Deletes the filler file.
///
/// # Errors
/// Fails if the file does not exist.
pub fn free(data: &Path) -> Result<()> {
    fs::remove_file(data.join(FILLER)).with_context(|| data.display().to_string())
}

/// A frozen file system: every write blocks.
pub struct Stalled {
    data: PathBuf,
    probe: Child,
}

impl Stalled {
    /// Freezes the file system at `data` and starts a probe write, which should block.
    ///
    /// # Errors
    /// Fails on a kernel error.
    pub fn begin(data: &Path) -> Result<Self> {
        run("fsfreeze", &["-f", text(data)?])?;
        let probe = Command::new("touch")
            .arg(data.join(PROBE))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .spawn()?;
        Ok(Self { data: data.to_owned(), probe })
    }

    /// Thaws the file system; returns whether the probe write was blocked until then.
    ///
    /// # Errors
    /// Fails on a kernel error.
    pub fn end(mut self) -> Result<bool> {
        let waited = self.probe.try_wait()?.is_none();
        run("fsfreeze", &["-u", text(&self.data)?])?;
        let written = self.probe.wait()?.success();
        Ok(waited && written)
    }
}

/// Thaws and unmounts `dir` and everything below it. Open files only delay the release of the loop device.
///
/// # Errors
/// Fails if a file system stays mounted.
pub fn unmount(dir: &Path) -> Result<()> {
    // Newest first, because mounts may be nested.
    for line in fs::read_to_string("/proc/mounts")?.lines().rev() {
        let Some(at) = line.split(' ').nth(1).filter(|at| Path::new(at).starts_with(dir)) else {
            continue;
        };
        // Fails harmlessly if it is not frozen.
        let _ = run("fsfreeze", &["-u", at]);
        run("umount", &["-l", at])?;
    }
    Ok(())
}

fn text(path: &Path) -> Result<&str> {
    path.to_str().context("the path is not UTF-8")
}
