//! The backup file: a header line in JSON, then a snapshot that is encrypted with the backup key.

use crate::errors::{host_error, internal};
use api::types::operations::BackupInfo;
use api::{ApiError, ByteStream};
use futures::StreamExt as _;
use md5::Md5;
use model::Secret;
use raft_store::{BackupError, State};
use sha2::{Digest as _, Sha256};
use std::io::{Read as _, Seek as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Chunk size for reading and sending a backup.
const CHUNK_BYTES: usize = 256 << 10;
/// Largest accepted backup, so that an upload cannot fill the disk.
const BACKUP_BYTES_MAX: u64 = 8 << 30;

/// A temporary file, deleted on drop.
struct TempFile(PathBuf);

impl Drop for TempFile {
    fn drop(&mut self) {
        let _best_effort = std::fs::remove_file(&self.0);
    }
}

impl TempFile {
    /// Numbers start again in each process, so a file that a crash left behind is reused.
    fn new(dir: &Path) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(dir.join(format!("backup-{}.tmp", NEXT.fetch_add(1, Ordering::Relaxed))))
    }
}

/// A backup that is ready to be sent.
pub struct Backup {
    /// Its header.
    pub info: BackupInfo,
    /// Size of `content`.
    pub bytes: u64,
    /// MD5 digest of `content`, for S3.
    pub(super) md5: [u8; 16],
    /// The whole file.
    pub content: ByteStream,
}

/// Makes a backup, with a temporary file in `dir`.
///
/// # Errors
/// Fails if the key is malformed or the disk is full.
pub async fn write(dir: &Path, state: Arc<State>, key: Secret) -> Result<Backup, ApiError> {
    let dir = dir.to_owned();
    let write = move || {
        let (info, mut file) = write_file(&state, &key, &dir)?;
        let mut line = serde_json::to_vec(&info).map_err(internal)?;
        line.push(b'\n');
        let mut md5 = Md5::new_with_prefix(&line);
        let bytes = line.len() as u64 + add_file(&mut md5, &mut file).map_err(internal)?;
        let line = futures::stream::once(std::future::ready(Ok(line.into())));
        let content = line.chain(api::file_stream(file, CHUNK_BYTES)).boxed();
        Ok(Backup { info, bytes, md5: md5.finalize().into(), content })
    };
    tokio::task::spawn_blocking(write).await.map_err(internal)?
}

/// Adds a file to a digest and rewinds it. Returns its size.
fn add_file(digest: &mut impl sha2::Digest, file: &mut std::fs::File) -> std::io::Result<u64> {
    let mut chunk = vec![0; CHUNK_BYTES];
    let mut bytes = 0;
    loop {
        let length = file.read(&mut chunk)?;
        if length == 0 {
            file.rewind()?;
            return Ok(bytes);
        }
        digest.update(&chunk[..length]);
        bytes += length as u64;
    }
}

/// Reads a backup, with a temporary file in `dir`.
///
/// # Errors
/// [`ApiError::Invalid`] if it is no backup, is damaged or has another key.
pub async fn read(
    dir: &Path,
    content: ByteStream,
    key: Secret,
) -> Result<(BackupInfo, State), ApiError> {
    let file = TempFile::new(dir);
    let info = receive(content, &file.0).await?;
    let cluster = info.cluster_id.clone();
    let read = move || {
        // Move the whole guard into the task, so that the file is deleted only after it has been read.
        let file = file;
        raft_store::read_backup(&file.0, key.expose(), &cluster)
    };
    let state = tokio::task::spawn_blocking(read).await.map_err(internal)?;
    Ok((info, state.map_err(|e| ApiError::invalid("", e.to_string()))?))
}

/// Writes a backup to an unlinked file; returns its header and the open file.
fn write_file(
    state: &State,
    key: &Secret,
    dir: &Path,
) -> Result<(BackupInfo, std::fs::File), ApiError> {
    let temporary = TempFile::new(dir);
    let written = raft_store::write_backup(state, key.expose(), &temporary.0);
    let opened = std::fs::File::open(&temporary.0);
    // The open file stays readable, and nothing is left behind if the process dies.
    drop(temporary);
    written.map_err(|e| match e {
        BackupError::Key => ApiError::invalid("key", e.to_string()),
        BackupError::Io(_) => host_error(internal(e)),
        BackupError::Empty | BackupError::Unreadable(_) => internal(e),
    })?;
    let mut file = opened.map_err(internal)?;
    let mut digest = Sha256::new();
    let octets = add_file(&mut digest, &mut file).map_err(internal)?;
    let info = BackupInfo {
        format: BackupInfo::FORMAT.to_owned(),
        cluster_id: state.cluster_id().cloned().ok_or(ApiError::NotInitialised)?,
        revision: state.applied(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        created_at: state.time().as_secs(),
        octets,
        sha256: hex::encode(digest.finalize()),
    };
    Ok((info, file))
}

/// Writes an uploaded backup to `path` without its header line, and returns the parsed header.
async fn receive(mut backup: ByteStream, path: &Path) -> Result<BackupInfo, ApiError> {
    let failed = |error| internal(format!("{}: {error}", path.display()));
    let mut file = std::fs::File::create(path).map_err(failed)?;
    let mut line = Vec::new();
    let mut info = None;
    let mut bytes = 0_u64;
    while let Some(chunk) = backup.next().await {
        let chunk = chunk.map_err(|e| ApiError::BadRequest { message: e.to_string() })?;
        let mut rest: &[u8] = &chunk;
        // The header line may span several chunks.
        if info.is_none() {
            let end = rest.iter().position(|byte| *byte == b'\n');
            line.extend_from_slice(&rest[..end.unwrap_or(rest.len())]);
            if line.len() > BackupInfo::HEADER_BYTES_MAX {
                return Err(ApiError::invalid("", "this is not a Tandem backup"));
            }
            let Some(end) = end else { continue };
            info = Some(
                BackupInfo::parse(&String::from_utf8_lossy(&line))
                    .map_err(|why| ApiError::invalid("", why))?,
            );
            rest = &rest[end + 1..];
        }
        bytes += rest.len() as u64;
        if bytes > BACKUP_BYTES_MAX {
            return Err(ApiError::TooLarge);
        }
        file.write_all(rest).map_err(failed)?;
    }
    info.ok_or_else(|| ApiError::invalid("", "the backup is empty"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads the backup in a directory of this crate.
    async fn read_stored(directory: &str) -> (BackupInfo, State) {
        let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join(directory);
        let key = Secret::new(std::fs::read_to_string(stored.join("backup.key")).unwrap().trim());
        let content = api::file_stream(std::fs::File::open(stored.join("backup")).unwrap(), 4096);
        let dir = tempfile::tempdir().unwrap();
        read(dir.path(), content, key).await.unwrap()
    }

    #[tokio::test]
    async fn a_backup_of_release_0_3_has_its_sessions_and_a_configuration_that_is_understood() {
        let (info, state) = read_stored("tests/stored").await;
        assert_eq!((&*info.cluster_id.0, info.revision.0), ("dev-669f8bfa", 16));
        assert_eq!((state.level(), state.sessions().len()), (9, 4));
        assert_eq!(state.check_invariants(), Ok(()));
        let running = context::settings::running(&state);
        assert_eq!(running.unknown_paths, [""; 0]);
        let config = serde_json::to_value(&running.config).unwrap();
        assert_eq!(config["policing"]["per_host"], 25);
        assert_eq!(config["firewall"]["rules"]["smtp"]["action"], "block");
    }

    #[tokio::test]
    async fn a_backup_of_release_0_4_has_its_sessions_and_a_configuration_that_is_understood() {
        let (info, state) = read_stored("tests/stored/0.4").await;
        assert_eq!((&*info.cluster_id.0, info.revision.0), ("dev-ed61e0c9", 18));
        assert_eq!((state.level(), state.sessions().len()), (13, 4));
        assert_eq!(state.check_invariants(), Ok(()));
        let running = context::settings::running(&state);
        assert_eq!(running.unknown_paths, [""; 0]);
        let config = serde_json::to_value(&running.config).unwrap();
        assert_eq!(config["limits"]["village"]["parent"], "backhaul");
        assert_eq!(config["l2tp"]["lacs"]["wholesaler"]["address"], "198.51.100.0/28");
        assert_eq!(config["flow_export"]["sampling"], 500);
    }

    #[tokio::test]
    async fn a_backup_of_release_0_5_has_its_sessions_and_a_configuration_that_is_understood() {
        let (info, state) = read_stored("tests/stored/0.5").await;
        assert_eq!((&*info.cluster_id.0, info.revision.0), ("dev-d39f9d00", 21));
        assert_eq!((state.level(), state.sessions().len()), (14, 4));
        assert_eq!(state.check_invariants(), Ok(()));
        let running = context::settings::running(&state);
        assert_eq!(running.unknown_paths, [""; 0]);
        let config = serde_json::to_value(&running.config).unwrap();
        assert_eq!(config["api"]["allowed"][0], "127.0.0.0/8");
        assert_eq!(running.config.line_probes.interval_s, 10);
        let served = state.group_by_name("dev").unwrap().served_hosts.as_ref().unwrap();
        assert_eq!(served.vlans, "100-199,300".parse().unwrap());
    }
}
