//! Per-node wall clock: libfaketime adds an offset, read from a file, to `CLOCK_REALTIME`. Monotonic clocks are
//! unaffected.

use anyhow::{Context as _, Result};
use std::path::{Path, PathBuf};
use std::process::Command;

const LIBRARY: &str = "faketime/libfaketimeMT.so.1";
/// Seconds for which libfaketime caches the file; 1 is its minimum.
const CACHE_S: &str = "1";

/// Returns the path of libfaketime for this architecture.
///
/// # Errors
/// Fails if the library is not installed.
pub fn library() -> Result<PathBuf> {
    let dirs = std::fs::read_dir("/usr/lib")?.flatten().map(|entry| entry.path().join(LIBRARY));
    dirs.into_iter().find(|path| path.exists()).context("the package libfaketime is missing")
}

/// Makes `command` use the clock offset in `file`.
///
/// # Errors
/// Fails if the library is not installed.
pub fn preload(command: &mut Command, file: &Path) -> Result<()> {
    command
        .env("LD_PRELOAD", library()?)
        .env("FAKETIME_TIMESTAMP_FILE", file)
        .env("FAKETIME_DONT_FAKE_MONOTONIC", "1")
        .env("FAKETIME_CACHE_DURATION", CACHE_S)
        .env("NO_FAKE_STAT", "1");
    Ok(())
}

/// Writes the offset from real time to `file`.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn set(file: &Path, offset_s: i64) -> Result<()> {
    let next = file.with_extension("next");
    std::fs::write(&next, format!("{offset_s:+}\n"))?;
    // Replace atomically: the daemon may read it at any time.
    Ok(std::fs::rename(&next, file)?)
}

/// Removes the shared memory that libfaketime leaks for killed processes.
///
/// # Errors
/// Fails if the directory cannot be read.
pub fn clean_up() -> Result<()> {
    for entry in std::fs::read_dir("/dev/shm")?.flatten() {
        let name = entry.file_name();
        let name = name.to_string_lossy();
        let parts = ["faketime_shm_", "sem.faketime_sem_"];
        let pid = parts.iter().find_map(|p| name.strip_prefix(p));
        if pid.is_some_and(|pid| !Path::new("/proc").join(pid).exists()) {
            // A concurrent cleanup may have removed it.
            let _ = std::fs::remove_file(entry.path());
        }
    }
    Ok(())
}
