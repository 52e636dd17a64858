//! Error handling for eBPF map operations.

use crate::error::{DataplaneError, chain};
use aya::maps::MapError;

/// Returns a converter from [`MapError`] to an error that names the map.
pub(crate) fn map_error(map: &'static str) -> impl FnOnce(MapError) -> DataplaneError {
    move |e| DataplaneError::Map { map, detail: chain(&e) }
}

/// Turns "no such entry" into success.
pub(crate) fn ignore_missing(result: Result<(), MapError>) -> Result<(), MapError> {
    match result {
        Err(MapError::KeyNotFound) => Ok(()),
        Err(MapError::SyscallError(e)) if e.io_error.raw_os_error() == Some(libc::ENOENT) => Ok(()),
        other => other,
    }
}
