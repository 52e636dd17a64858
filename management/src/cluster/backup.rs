//! Backups: the file, local copies, and scheduled copies in an S3 bucket with their retention.

pub mod file;
pub mod latest;
pub mod local;
mod s3;

use crate::cluster::job::Job;
use crate::subscribers::assignments::archive;
use api::ApiError;
use api::types::config::S3BackupConfig;
use api::types::s3_backup::{S3BackupStatus, S3Object, S3Test};
use api::types::timestamp;
use context::NodeContext;
use context::settings::running;
use model::{ClusterId, Secret, UnixMs};
use raft_store::State;
use s3::Folder;
use std::sync::Arc;
use std::time::Duration;
use tracing::{info, warn};

const JOB: Job<S3BackupStatus> = Job::new("s3-backup-progress", |config| config.s3_backup.enabled);
const RETRY_DELAY: Duration = Duration::from_secs(300);
/// An object's name is this prefix, the cluster's ID, a dash, the time and this suffix.
const NAME_PREFIX: &str = "tandem-";
const NAME_SUFFIX: &str = ".backup";
const ASSIGNMENTS_SUFFIX: &str = ".assignments";
const TIME_EXAMPLE: &str = "20261124T030000.000Z";

/// Returns the outcome of the latest backups.
#[must_use]
pub fn status(state: &State) -> S3BackupStatus {
    JOB.progress(state)
}

fn key_of(config: &S3BackupConfig) -> Result<Secret, ApiError> {
    let missing = || ApiError::invalid("s3_backup.key", "is missing: run `bngctl s3 key FILE`");
    config.key.clone().ok_or_else(missing)
}

/// Returns the time in a backup's key, in a form that sorts; `None` for other objects.
fn time_of(key: &str) -> Option<&str> {
    let (_, time) = key.strip_suffix(NAME_SUFFIX)?.rsplit_once('-')?;
    let shape = |text: &str| text.replace(|c: char| c.is_ascii_digit(), "0");
    (shape(time) == shape(TIME_EXAMPLE)).then_some(time)
}

/// Returns the backups whose names continue with `start`, newest first.
async fn backups(folder: &Folder, start: &str) -> Result<Vec<S3Object>, ApiError> {
    let mut all = folder.list(&format!("{}{NAME_PREFIX}{start}", folder.prefix)).await?;
    all.retain(|object| time_of(&object.key).is_some());
    all.sort_by(|a, b| time_of(&b.key).cmp(&time_of(&a.key)));
    Ok(all)
}

/// Returns the backups of all clusters in the configured folder, newest first.
///
/// # Errors
/// Fails if the settings are incomplete or the server refuses.
pub async fn list(config: &S3BackupConfig) -> Result<Vec<S3Object>, ApiError> {
    backups(&Folder::of(config)?, "").await
}

/// Tries each kind of request that backups need.
///
/// # Errors
/// Fails if the settings are incomplete.
pub async fn test(config: &S3BackupConfig) -> Result<S3Test, ApiError> {
    Ok(Folder::of(config)?.test().await)
}

/// Returns the state in one of the listed backups.
///
/// # Errors
/// Fails if there is no such backup, or the configured key does not decrypt it.
pub async fn fetch(
    context: &NodeContext,
    config: &S3BackupConfig,
    key: &str,
) -> Result<State, ApiError> {
    let folder = Folder::of(config)?;
    let secret = key_of(config)?;
    if !backups(&folder, "").await?.iter().any(|object| object.key == key) {
        return Err(ApiError::not_found(format!("backup {key:?}")));
    }
    Ok(file::read(&context.config.data_dir, folder.download(key).await?, secret).await?.1)
}

/// Stores a backup, records it in `status`, and deletes this cluster's backups beyond the retention.
async fn store(
    context: &NodeContext,
    state: &Arc<State>,
    status: &mut S3BackupStatus,
) -> Result<S3Object, ApiError> {
    let config = running(state).config.s3_backup.clone();
    let folder = Folder::of(&config)?;
    let now = context.store.now();
    let backup = file::write(&context.config.data_dir, state.clone(), key_of(&config)?).await?;
    let cluster_id = backup.info.cluster_id.clone();
    let cluster = format!("{cluster_id}-");
    let key = |time: &str| format!("{}{NAME_PREFIX}{cluster}{time}{NAME_SUFFIX}", folder.prefix);
    let object = S3Object {
        key: key(&compact_time(now)),
        size: backup.bytes,
        last_modified: Some(timestamp(now)),
    };
    folder.upload(&object.key, backup).await?;
    status.stored = Some(object.clone());
    status.stored_at = Some(now.as_secs());

    let mut older = backups(&folder, &cluster).await?;
    // Another cluster's ID may begin with this cluster's ID, so the whole key is compared.
    older.retain(|old| {
        old.key != object.key && time_of(&old.key).map(key).as_ref() == Some(&old.key)
    });
    // The new backup counts towards `keep`.
    for old in older.iter().skip((config.keep as usize).saturating_sub(1)) {
        folder.delete(&old.key).await?;
    }

    store_assignments(context, &folder, &cluster_id, key_of(&config)?).await?;
    Ok(object)
}

/// Uploads the files of the assignment log that the folder lacks, and deletes those beyond the log's retention.
async fn store_assignments(
    context: &NodeContext,
    folder: &Folder,
    cluster: &ClusterId,
    secret: Secret,
) -> Result<(), ApiError> {
    let start = format!("{}assignments/{cluster}/", folder.prefix);
    let key = |name: &str| format!("{start}{name}{ASSIGNMENTS_SUFFIX}");
    let name = |object: &S3Object| {
        Some(object.key.strip_circumfix(&start, ASSIGNMENTS_SUFFIX)?.to_owned())
    };
    let mut names: Vec<_> = folder.list(&start).await?.iter().filter_map(name).collect();
    for part in archive::missing(context, &names).await? {
        let file = archive::read(context, part, secret.clone()).await?;
        let line = serde_json::to_string(&file).map_err(crate::errors::internal)? + "\n";
        folder.put(&key(&file.name), line).await?;
        names.push(file.name);
    }
    for name in archive::obsolete(context, &names) {
        folder.delete(&key(&name)).await?;
    }
    Ok(())
}

fn compact_time(at: UnixMs) -> String {
    let seconds = timestamp(at).replace(['-', ':'], "");
    format!("{}.{:03}Z", seconds.split(['.', 'Z']).next().unwrap_or_default(), at.0 % 1000)
}

/// Makes a backup of `state` now, and records the outcome.
///
/// # Errors
/// Fails if the settings are incomplete, the disk is full or the server refuses.
pub async fn run_once(context: &NodeContext, state: &Arc<State>) -> Result<S3Object, ApiError> {
    let mut status = status(state);
    let stored = store(context, state, &mut status).await;
    // Only a manual run can find the settings incomplete, and its caller learns of that.
    if matches!(stored, Err(ApiError::Invalid { .. })) {
        return stored;
    }
    status.error = stored.as_ref().err().map(ToString::to_string);
    match &stored {
        Ok(object) => info!(key = object.key, bytes = object.size, "backup stored in S3"),
        Err(error) => warn!(event = "TANDEM-BACKUP-FAILED", %error, "the backup to S3 failed"),
    }
    JOB.finish(context, state, status, RETRY_DELAY).await;
    stored
}

/// Makes the scheduled backups while this node is the leader. Runs on every node until the store stops.
pub(crate) async fn run(context: NodeContext) {
    while let Some(state) = JOB.turn(&context).await {
        let S3BackupStatus { stored_at, error, .. } = status(&state);
        let interval_s = u64::from(running(&state).config.s3_backup.interval_hours) * 3600;
        let now = context.store.now().as_secs();
        // A failed backup is repeated as soon as the job's pause has passed.
        let is_due = error.is_some() || stored_at.is_none_or(|at| now.abs_diff(at) >= interval_s);
        if is_due && JOB.claim(&context, &state, 2 * s3::TRANSFER_TIMEOUT).await {
            let _recorded = run_once(&context, &state).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_objects_with_a_backups_name_are_listed_or_deleted() {
        let time = compact_time(UnixMs(1_795_489_200_000));
        assert_eq!(time, TIME_EXAMPLE);
        assert_eq!(time_of(&format!("a/tandem-south-1a2b-{time}.backup")), Some(TIME_EXAMPLE));
        for other in ["tandem-south-notes.backup", "tandem-south-20261124T030000.000Z.backup.old"] {
            assert_eq!(time_of(other), None);
        }
    }
}
