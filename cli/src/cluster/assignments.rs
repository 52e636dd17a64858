//! Backup and restore of the assignment log.

use super::read_file;
use super::recovery::create;
use crate::error::CliError;
use crate::global::Global;
use crate::output;
use api::model::Secret;
use api::types::address::{AssignmentArchive, AssignmentBackupRequest};
use clap::Args;
use client::{Client, ClientError};
use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::path::{Path, PathBuf};

/// Progress is reported once for this many files.
const PROGRESS_FILES: usize = 25;

#[derive(Args)]
pub(crate) struct RestoreArgs {
    /// FILE.assignments from `cluster backup`, or the objects from `assignments/` in the S3 bucket.
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// File with the backup's encryption key.
    #[arg(long, value_name = "FILE")]
    key_file: PathBuf,
}

/// Returns the path of the assignment log that belongs to a backup.
pub(super) fn path_beside(backup: &Path) -> PathBuf {
    let mut path = backup.as_os_str().to_owned();
    path.push(".assignments");
    path.into()
}

fn report_progress(files: usize) {
    if files.is_multiple_of(PROGRESS_FILES) {
        output::notice(format!("assignment log: {files} files so far"));
    }
}

/// Writes the assignment log beside a backup.
pub(super) async fn back_up(client: &Client, backup: &Path, key: Secret) -> Result<(), CliError> {
    let path = path_beside(backup);
    let mut out = create(&path)?;
    let failed = |e| CliError::file(&path, e);
    let written = async {
        let mut request = AssignmentBackupRequest { key, after: None };
        let mut files = 0;
        while let Some(file) = client.back_up_assignments(&request).await?.data.file {
            out.write_all((serde_json::json!(file).to_string() + "\n").as_bytes())
                .map_err(failed)?;
            request.after = Some(file.name);
            files += 1;
            report_progress(files);
        }
        out.sync_all().map_err(failed)
    };
    let result = written.await;
    if result.is_err() {
        let _best_effort = std::fs::remove_file(&path);
    }
    match result {
        Ok(()) => {
            output::notice(format!("assignment log: {}", path.display()));
            Ok(())
        }
        Err(CliError::Client { source, .. })
            if matches!(*source, ClientError::Api { status: 404, .. }) =>
        {
            output::notice("the node's release cannot back up the assignment log");
            Ok(())
        }
        Err(error) => Err(error),
    }
}

pub(super) async fn restore(global: &Global, args: &RestoreArgs) -> Result<(), CliError> {
    let client = global.client()?;
    let key = Secret::new(read_file(&args.key_file)?.trim());
    let limit = u64::try_from(AssignmentArchive::BYTES_MAX).unwrap_or(u64::MAX);
    let mut files = 0;
    let mut stored = 0;
    for path in &args.files {
        let failed = |e| CliError::file(path, e);
        let mut reader = BufReader::new(File::open(path).map_err(failed)?);
        loop {
            let mut line = Vec::new();
            if reader.by_ref().take(limit).read_until(b'\n', &mut line).map_err(failed)? == 0 {
                break;
            }
            if client.restore_assignments(line, &key).await?.data.stored {
                stored += 1;
            }
            files += 1;
            report_progress(files);
        }
    }
    if global.json {
        return output::line(serde_json::json!({ "files": files, "stored": stored }));
    }
    output::text(format!("restored {stored} of {files} files; the log already had the others"))
}
