//! File lock that gives one process exclusive access to the log.

use platform::fs::File;
use std::fs::TryLockError;
use std::io;
use std::path::Path;
use std::time::Duration;

/// Retry for three seconds, because a store releases its files shortly after it is closed.
const TRIES: u32 = 300;
const PAUSE: Duration = Duration::from_millis(10);

/// Locks a file or directory until the returned handle is dropped.
///
/// # Errors
/// `WouldBlock` if another process holds the lock.
#[expect(clippy::disallowed_methods, reason = "there is no file lock call with a timeout")]
pub(super) fn lock(path: &Path) -> io::Result<File> {
    let handle = File::open(path)?;
    for _ in 0..TRIES {
        match handle.try_lock() {
            Ok(()) => return Ok(handle),
            Err(TryLockError::Error(e)) => return Err(e),
            Err(TryLockError::WouldBlock) => std::thread::sleep(PAUSE),
        }
    }
    let text = format!("{} is in use by another process", path.display());
    Err(io::Error::new(io::ErrorKind::WouldBlock, text))
}
