//! The backups that a node keeps on its own disk: one for each day, and one from before each import.
//!
//! They undo an operator's mistake, and are lost with the machine. They are encrypted with the node's storage key, so they
//! reveal no more than its Raft log does.

use super::{compact_time, file};
use api::ApiError;
use api::types::problem::HealthCheck;
use api::types::zone::{day_text, local_day};
use context::NodeContext;
use context::settings::running;
use futures::TryStreamExt as _;
use model::{NodeRole, Secret};
use std::cmp::Reverse;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use tokio::io::AsyncWriteExt as _;
use tokio::sync::Mutex;
use tracing::{info, warn};

const HEALTH_SOURCE: &str = "local backups";
/// How often a node checks whether today's backup exists. A failed backup is repeated as often.
const CHECK_INTERVAL: Duration = Duration::from_secs(300);
/// How often a node that has no quorum yet asks again.
const QUORUM_INTERVAL: Duration = Duration::from_secs(5);
/// The name of the file that is being written. A crash leaves at most this one behind.
const UNFINISHED: &str = "unfinished.tmp";
/// The space of all backups together.
const BYTES_MAX: u64 = 2 << 30;
/// A backup is deleted at this age, since it holds the personal data of customers who have left.
const AGE_MAX: Duration = Duration::from_secs(30 * 86_400);

/// One backup is made at a time, since each holds a second copy of the state in memory while it is verified.
static WRITING: Mutex<()> = Mutex::const_new(());

/// Why a backup was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Occasion {
    Daily,
    Import,
}

impl Occasion {
    fn file_name(self, time: &str) -> String {
        match self {
            Self::Daily => format!("daily-{time}.backup"),
            Self::Import => format!("before-import-{time}.backup"),
        }
    }

    /// Returns `None` for a file that is none of these backups, such as one that an operator has renamed to keep it.
    fn of_file(name: &str) -> Option<Self> {
        let (start, time) = name.strip_suffix(".backup")?.split_at(name.find(char::is_numeric)?);
        let is_time = time.chars().all(|c| c.is_ascii_digit() || "-.TZ".contains(c));
        match start {
            "daily-" if is_time => Some(Self::Daily),
            "before-import-" if is_time => Some(Self::Import),
            _ => None,
        }
    }

    fn kept(self) -> usize {
        match self {
            Self::Daily => 7,
            Self::Import => 10,
        }
    }
}

/// A backup on the disk.
#[derive(Clone, Debug)]
struct Stored {
    path: PathBuf,
    occasion: Occasion,
    bytes: u64,
    written_at: SystemTime,
}

/// A failure to make a backup.
#[derive(Debug, thiserror::Error)]
enum LocalError {
    #[error("the disk has {} MiB free, and a backup needs {} MiB", free_bytes >> 20, needed_bytes >> 20)]
    NoRoom { free_bytes: u64, needed_bytes: u64 },
    #[error("the storage key cannot be read: {0}")]
    Key(io::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Backup(#[from] ApiError),
}

fn directory(context: &NodeContext) -> PathBuf {
    context.config.data_dir.join("backups")
}

async fn list(directory: &Path) -> io::Result<Vec<Stored>> {
    let mut all = Vec::new();
    let mut entries = tokio::fs::read_dir(directory).await?;
    while let Some(entry) = entries.next_entry().await? {
        let Some(occasion) = entry.file_name().to_str().and_then(Occasion::of_file) else {
            continue;
        };
        let metadata = entry.metadata().await?;
        let written_at = metadata.modified()?;
        all.push(Stored { path: entry.path(), occasion, bytes: metadata.len(), written_at });
    }
    Ok(all)
}

/// Returns the backups beyond the limits, given the one that has just been written.
fn excess(mut all: Vec<Stored>, new: &Path) -> Vec<PathBuf> {
    // The new backup comes first even if the clock has been set back.
    all.sort_by_key(|backup| (backup.path != new, Reverse(backup.written_at)));
    let Some(now) = all.first().map(|backup| backup.written_at) else { return Vec::new() };
    let mut kept: Vec<&Stored> = Vec::new();
    let mut excess = Vec::new();
    for backup in &all {
        let newer = kept.iter().filter(|other| other.occasion == backup.occasion).count();
        let bytes = backup.bytes + kept.iter().map(|other| other.bytes).sum::<u64>();
        // The newest of each occasion stays whatever its size, so that a large site has both.
        let has_room = newer == 0 || (newer < backup.occasion.kept() && bytes <= BYTES_MAX);
        let is_old = now.duration_since(backup.written_at).is_ok_and(|age| age >= AGE_MAX);
        if has_room && !is_old {
            kept.push(backup);
        } else {
            excess.push(backup.path.clone());
        }
    }
    excess
}

/// Refuses a backup that could use up the store's reserve.
fn check_room(context: &NodeContext) -> Result<(), LocalError> {
    let store = context.store.metrics();
    // The reserve is larger than a snapshot, and a backup is on the disk twice while it is written.
    let needed_bytes = 3 * store.disk_reserve_bytes;
    if store.disk_free_bytes < needed_bytes {
        return Err(LocalError::NoRoom { free_bytes: store.disk_free_bytes, needed_bytes });
    }
    Ok(())
}

/// Writes a backup of this node's state to `path`.
async fn write(context: &NodeContext, path: &Path) -> Result<(), LocalError> {
    let key = tokio::fs::read_to_string(&context.config.storage_key).await;
    let key = Secret::new(key.map_err(LocalError::Key)?.trim());
    let mut backup = file::write(&context.config.data_dir, context.store.state(), key).await?;
    let mut options = tokio::fs::File::options();
    let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(path).await?;
    while let Some(chunk) = backup.content.try_next().await? {
        file.write_all(&chunk).await?;
    }
    // Tokio reports the failure of the last write only when the file is flushed.
    file.flush().await?;
    Ok(file.sync_all().await?)
}

/// Stores a backup under this name, and deletes those beyond the limits.
async fn store(context: &NodeContext, name: &str) -> Result<(), LocalError> {
    let _only_writer = WRITING.lock().await;
    check_room(context)?;
    let directory = directory(context);
    tokio::fs::create_dir_all(&directory).await?;
    let unfinished = directory.join(UNFINISHED);
    if let Err(error) = write(context, &unfinished).await {
        let _best_effort = tokio::fs::remove_file(&unfinished).await;
        return Err(error);
    }
    let path = directory.join(name);
    tokio::fs::rename(&unfinished, &path).await?;
    tokio::fs::File::open(&directory).await?.sync_all().await?;
    info!(path = %path.display(), "local backup stored");

    for old in excess(list(&directory).await?, &path) {
        tokio::fs::remove_file(old).await?;
    }
    Ok(())
}

/// Stores a backup on this node, for an import that is about to change something.
///
/// # Errors
/// [`ApiError::Conflict`] if the backup fails. The import must not happen then, since it could not be undone.
pub async fn before_import(context: &NodeContext) -> Result<(), ApiError> {
    context.store.read_index().await.map_err(|error| crate::errors::propose_error(&error))?;
    let name = Occasion::Import.file_name(&compact_time(context.store.now()));
    store(context, &name).await.map_err(|error| {
        ApiError::conflict(format!(
            "nothing was imported, because {} cannot make a backup first: {error}. Repair that, or import on another node",
            context.config.name
        ))
    })
}

/// Makes today's backup, unless it exists.
async fn ensure_daily(context: &NodeContext) -> Result<(), LocalError> {
    let settings = running(&context.store.state());
    let today = local_day(&settings.config.system.timezone, context.store.now());
    let name = Occasion::Daily.file_name(&day_text(today));
    if tokio::fs::try_exists(directory(context).join(&name)).await? {
        return Ok(());
    }
    store(context, &name).await
}

/// Makes the daily backups until the store stops.
pub(crate) async fn run(context: NodeContext) {
    // A witness may be a small machine, without the memory for a second copy of the state.
    if context.config.role != NodeRole::Data {
        return;
    }
    let mut status = context.store.status();
    loop {
        let mut pause = QUORUM_INTERVAL;
        // A state that is still being replayed is older than the day in the backup's name.
        if context.store.read_index().await.is_ok() {
            pause = CHECK_INTERVAL;
            report(&context, ensure_daily(&context).await.err());
        }
        // The wait for the status ends only when the store stops.
        if tokio::time::timeout(pause, status.wait_for(|_| false)).await.is_ok() {
            return;
        }
    }
}

fn report(context: &NodeContext, error: Option<LocalError>) {
    let problem = error.as_ref().map(|error| {
        let cause = format!("{} cannot make its daily backup", context.config.name);
        let next_step = format!("Cause: {error}. Check {}.", directory(context).display());
        HealthCheck::Disk.warning(cause, next_step)
    });
    let had_failed = context.health.report(HEALTH_SOURCE, problem);
    if !had_failed && let Some(error) = error {
        warn!(event = "TANDEM-BACKUP-FAILED", %error, "the daily local backup failed");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the backups that are deleted, from these occasions and ages in days. The first has just been written.
    fn deleted(bytes: u64, backups: &[(Occasion, u64)]) -> Vec<String> {
        let stored = backups.iter().map(|&(occasion, days)| Stored {
            path: occasion.file_name(&days.to_string()).into(),
            occasion,
            bytes,
            written_at: SystemTime::UNIX_EPOCH + Duration::from_secs((100 - days) * 86_400),
        });
        let all = Vec::from_iter(stored);
        let new = all[0].path.clone();
        excess(all, &new).iter().map(|path| path.display().to_string()).collect()
    }

    #[test]
    fn backups_are_bounded_in_number_size_and_age() {
        use Occasion::{Daily, Import};
        let mut week = Vec::from_iter((0..8).map(|days| (Daily, days)));
        week.extend([(Import, 29), (Import, 30)]);
        assert_eq!(deleted(1000, &week), ["daily-7.backup", "before-import-30.backup"]);
        let large = [(Daily, 0), (Daily, 1), (Import, 2), (Import, 3)];
        assert_eq!(deleted(BYTES_MAX, &large), ["daily-1.backup", "before-import-3.backup"]);
        assert_eq!(
            deleted(BYTES_MAX, &[(Daily, 50), (Daily, 0)]),
            ["daily-0.backup"],
            "a clock was set back"
        );
    }

    #[test]
    fn other_files_are_never_deleted() {
        let import = Occasion::Import.file_name(&compact_time(model::UnixMs(0)));
        assert_eq!(Occasion::of_file(&import), Some(Occasion::Import));
        assert_eq!(Occasion::of_file("daily-2027-01-09.backup"), Some(Occasion::Daily));
        for name in
            ["daily-2027-01-09-keep.backup", "keep-daily-1.backup", "daily-.backup", UNFINISHED]
        {
            assert_eq!(Occasion::of_file(name), None, "{name}");
        }
    }
}
