//! The assignment log in backups: each file encrypted with the backup key, as one line of JSON.

use super::parts::{self, Part};
use super::retention::Limits;
use super::writer::blocking;
use crate::errors::{host_error, internal};
use api::ApiError;
use api::types::address::AssignmentArchive;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use context::NodeContext;
use model::{Revision, Secret};
use raft_store::BackupError;
use std::path::Path;

fn key_error(error: &BackupError) -> ApiError {
    ApiError::invalid("key", error.to_string())
}

fn disk_error(error: impl std::fmt::Display) -> ApiError {
    host_error(internal(format!("the assignment log: {error}")))
}

/// Blocks.
pub(super) fn encrypt(
    directory: &Path,
    part: &Part,
    key: &Secret,
) -> Result<AssignmentArchive, ApiError> {
    let content = std::fs::read(parts::path(directory, part));
    let (copy, content) =
        content.and_then(|content| parts::as_copy(part, content)).map_err(disk_error)?;
    let name = parts::name(&copy);
    let sealed = raft_store::encrypt_backup_file(key.expose(), &name, &content);
    Ok(AssignmentArchive { name, content: BASE64.encode(sealed.map_err(|e| key_error(&e))?) })
}

/// Whether a compressed file of this node cannot be read, or fails its checksum. Blocks.
fn is_damaged(directory: &Path, part: &Part) -> bool {
    // Only gzip has a checksum.
    if part.form == parts::FileForm::Plain {
        return false;
    }
    let content = std::fs::read(parts::path(directory, part));
    content.and_then(|content| parts::verify(part, &content)).is_err()
}

/// Stores a file unless the log covers its time, and returns whether it did. Blocks.
pub(super) fn store(
    directory: &Path,
    file: &AssignmentArchive,
    key: &Secret,
) -> Result<bool, ApiError> {
    let malformed = || ApiError::invalid("", "this is not a backup of the assignment log");
    let part = parts::parse_name(&file.name, 0).ok_or_else(malformed)?;
    let mut sealed = BASE64.decode(&file.content).map_err(|_| malformed())?;
    let content = raft_store::decrypt_backup_file(key.expose(), &file.name, &mut sealed);
    let content = content.map_err(|e| key_error(&e))?;

    // A damaged file does not count as covering its time, so that the backup can stand in for it.
    let mut held = parts::list(directory).map_err(disk_error)?;
    held.retain(|own| {
        let overlaps = own.start < part.until && part.start < own.until;
        !(overlaps && is_damaged(directory, own))
    });
    if parts::needed(&held, &[part], u64::MAX).is_empty() {
        return Ok(false);
    }
    parts::store(directory, &part, content).map(|()| true).map_err(disk_error)
}

async fn list(context: &NodeContext) -> Result<Vec<Part>, ApiError> {
    let directory = super::directory(context);
    blocking(move || parts::list(&directory)).await.map_err(disk_error)
}

/// Returns a file's position in the log. All copies of a file have the same position.
fn place(part: &Part) -> (u64, Revision) {
    (part.start, part.revision)
}

/// Encrypts the oldest file after the one named `after`; `None` if there is none.
///
/// # Errors
/// The key or the name is malformed, or a file cannot be read.
pub async fn next(
    context: &NodeContext,
    key: Secret,
    after: Option<&str>,
) -> Result<Option<AssignmentArchive>, ApiError> {
    let after = match after {
        Some(name) => {
            let part = parts::parse_name(name, 0)
                .ok_or_else(|| ApiError::invalid("after", "names no file"))?;
            Some(place(&part))
        }
        None => None,
    };
    let later = list(context).await?.into_iter().filter(|part| Some(place(part)) > after);
    // Among the copies of one file, the longest is taken.
    match later.min_by_key(|part| (place(part), std::cmp::Reverse(part.until))) {
        Some(part) => read(context, part, key).await.map(Some),
        None => Ok(None),
    }
}

/// Encrypts one of this node's files.
pub(crate) async fn read(
    context: &NodeContext,
    part: Part,
    key: Secret,
) -> Result<AssignmentArchive, ApiError> {
    let directory = super::directory(context);
    tokio::task::spawn_blocking(move || encrypt(&directory, &part, &key)).await.map_err(internal)?
}

/// Adds a line of a backup to this node's log, from which the others copy it. Returns whether it was missing.
///
/// # Errors
/// The line is damaged or has another key, or the disk is full.
pub async fn restore(context: &NodeContext, line: Vec<u8>, key: Secret) -> Result<bool, ApiError> {
    let directory = super::directory(context);
    let restore = move || {
        let file = serde_json::from_slice(&line).map_err(|error| {
            ApiError::invalid("", format!("this is not a backup of the assignment log: {error}"))
        })?;
        store(&directory, &file, &key)
    };
    tokio::task::spawn_blocking(restore).await.map_err(internal)?
}

/// Given the names in an archive, returns this node's files that it lacks, newest first.
pub(crate) async fn missing(
    context: &NodeContext,
    names: &[String],
) -> Result<Vec<Part>, ApiError> {
    let held: Vec<_> = names.iter().filter_map(|name| parts::parse_name(name, 0)).collect();
    Ok(parts::needed(&held, &list(context).await?, u64::MAX))
}

/// Returns the names in an archive that are superseded or too old.
pub(crate) fn obsolete(context: &NodeContext, names: &[String]) -> Vec<String> {
    let held: Vec<_> = names.iter().filter_map(|name| parts::parse_name(name, 0)).collect();
    let limits = Limits::in_effect(&context.store.state());
    let (old, _) = limits.map(|limits| limits.excess(&held)).unwrap_or_default();
    let is_obsolete =
        |part: &&Part| old.contains(part) || held.iter().any(|new| parts::supersedes(new, part));
    held.iter().filter(is_obsolete).map(parts::name).collect()
}
