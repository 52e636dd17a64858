//! What an operation on a map of the programs comes to.

use crate::error::{DataplaneError, chain};
use aya::maps::MapError;

/// Returns the error of an operation on a map.
pub(crate) fn map_error(map: &'static str) -> impl FnOnce(MapError) -> DataplaneError {
    move |e| DataplaneError::Map { map, detail: chain(&e) }
}

/// Turns "no such entry" into success.
pub(crate) fn absent_is_fine(result: Result<(), MapError>) -> Result<(), MapError> {
    match result {
        Err(MapError::KeyNotFound) => Ok(()),
        Err(MapError::SyscallError(e)) if e.io_error.raw_os_error() == Some(libc::ENOENT) => Ok(()),
        other => other,
    }
}
