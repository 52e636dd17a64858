//! Backup, restore and forced recovery after a permanent loss of quorum.

use super::{Bootstrap, read_file};
use crate::error::CliError;
use crate::format::time;
use crate::global::Global;
use crate::output;
use api::model::{ClusterId, Revision, Secret};
use api::types::operations::{BackupRequest, RecoverRequest};
use clap::Args;
use client::ClientError;
use std::fs::{File, OpenOptions};
use std::io::{IsTerminal, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Polling interval while the node restarts.
const POLL: Duration = Duration::from_millis(500);

#[derive(Args)]
pub(crate) struct BackupArgs {
    /// Output file; must not exist.
    file: PathBuf,
    /// File with the encryption key; created if it does not exist. Store it separately from the backups.
    #[arg(long, value_name = "FILE")]
    key_file: PathBuf,
    /// Do not write the assignment log to FILE.assignments.
    #[arg(long)]
    without_assignments: bool,
}

#[derive(Args)]
pub(crate) struct RestoreArgs {
    /// Backup file.
    file: PathBuf,
    /// File with the backup's encryption key. For a local backup, that is the storage key of the node that made it.
    #[arg(long, value_name = "FILE")]
    key_file: PathBuf,
    /// Proceed even if members of the old cluster respond. Both clusters then serve the same subscribers.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

#[derive(Args)]
pub(crate) struct RecoverArgs {
    /// Skip the confirmation prompt for the cluster ID.
    #[arg(long)]
    yes_i_know: bool,
    /// Discard all changes after this revision, when every node stops at the next entry. TANDEM-STORE-FAILED names it.
    #[arg(long, value_name = "REVISION")]
    up_to: Option<u64>,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

/// Creates a new file with mode 0600.
pub(crate) fn create(path: &Path) -> Result<File, CliError> {
    let new = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    new.map_err(|e| CliError::file(path, e))
}

/// Reads the backup key, creating it if the file does not exist.
pub(crate) fn backup_key(path: &Path) -> Result<Secret, CliError> {
    if path.exists() {
        return Ok(Secret::new(read_file(path)?.trim()));
    }
    let key = BackupRequest::new_key().map_err(|e| CliError::file("/dev/urandom", e))?;
    let mut file = create(path)?;
    let written_key = writeln!(file, "{}", key.expose()).and_then(|()| file.sync_all());
    written_key.map_err(|e| CliError::file(path, e))?;
    let text =
        "created the backup key; backups are unreadable without it, so store a copy separately";
    output::notice(format!("{}: {text}", path.display()));
    Ok(key)
}

pub(super) async fn backup(global: &Global, args: &BackupArgs) -> Result<(), CliError> {
    let client = global.client()?;
    let key = backup_key(&args.key_file)?;
    let mut file = create(&args.file)?;
    let failed = |e: std::io::Error| CliError::file(&args.file, e);
    let written = async {
        let mut download = client.backup(key.clone()).await?;
        while let Some(chunk) = download.next().await? {
            file.write_all(&chunk).map_err(failed)?;
        }
        file.sync_all().map_err(failed)?;
        Ok::<_, CliError>(download.info)
    };
    // Do not leave a partial backup behind.
    let info = written.await.inspect_err(|_| drop(std::fs::remove_file(&args.file)))?;
    if !args.without_assignments {
        super::assignments::back_up(&client, &args.file, key).await?;
    }
    if global.json {
        return output::line(serde_json::json!(info));
    }
    output::text(output::pairs(&[
        ("backup", args.file.display().to_string()),
        ("cluster", info.cluster_id.to_string()),
        ("revision", info.revision.to_string()),
        ("as of", time(info.created_at)),
        ("version", info.version),
        ("sha256", info.sha256),
    ]))
}

pub(super) async fn restore(global: &Global, args: &RestoreArgs) -> Result<(), CliError> {
    let key = Secret::new(read_file(&args.key_file)?.trim());
    let file = File::open(&args.file).map_err(|e| CliError::file(&args.file, e))?;
    let client = global.bootstrap_client()?;
    let token = args.bootstrap.token()?;
    // A node that refuses the caller closes the connection during the upload, which can hide its reason. An empty backup
    // changes nothing and brings that reason out.
    let empty = File::open("/dev/null").map_err(|e| CliError::file("/dev/null", e))?;
    match client.restore(empty, &key, args.force, &token).await {
        Ok(_) | Err(ClientError::Api { status: 422, .. }) => {}
        Err(refusal) => return Err(refusal.into()),
    }
    let answer = client.restore(file, &key, args.force, &token).await?;
    let assignments = super::assignments::path_beside(&args.file);
    if assignments.exists() {
        output::notice(format!(
            "after the login, run: bngctl cluster restore-assignments {} --key-file {}",
            assignments.display(),
            args.key_file.display()
        ));
    }
    output::answer(global.json, &answer, |restored| {
        format!(
            "cluster {} restored from a backup of {}, with {} sessions; this is node {}\nfingerprint {}\n\
             next: bngctl --fingerprint {} login, then `bngctl cluster add` for each other node",
            restored.cluster_id,
            restored.former_id,
            restored.sessions,
            restored.node_id,
            restored.ca_fingerprint,
            restored.ca_fingerprint,
        )
    })
}

/// Prompts for the cluster ID, so that a recovery cannot start by accident.
fn prompt_cluster_id() -> Result<ClusterId, CliError> {
    let mut input = std::io::stdin();
    if !input.is_terminal() {
        let text = "cannot confirm without a terminal: pass --yes-i-know to proceed";
        return Err(CliError::Usage(text.to_owned()));
    }
    output::notice(
        "This node will become the only member of its cluster. Changes that only the other members have are\n\
         lost. Make sure that they are shut down.\n\
         Type the cluster ID (see /var/lib/bngd/identity/identity: node-N.ID.tandem) to continue:",
    );
    let mut line = String::new();
    let read = std::io::BufRead::read_line(&mut std::io::BufReader::new(&mut input), &mut line);
    read.map_err(|e| CliError::Usage(e.to_string()))?;
    Ok(ClusterId(line.trim().to_owned()))
}

pub(super) async fn recover(global: &Global, args: &RecoverArgs) -> Result<(), CliError> {
    let client = global.bootstrap_client()?;
    let token = args.bootstrap.token()?;
    let up_to = args.up_to.map(Revision);
    if let Some(revision) = up_to {
        output::notice(format!("All changes after revision {revision} will be discarded."));
    }
    let cluster_id = if args.yes_i_know {
        let identity = args.bootstrap.data_dir.join("identity/identity");
        // `node-<id>.<cluster>.tandem`
        let name = read_file(&identity)?;
        let cluster = name.trim().strip_suffix(".tandem").and_then(|n| n.split_once('.'));
        let (_, cluster) = cluster
            .ok_or_else(|| CliError::file(&identity, "is not the identity of a cluster node"))?;
        ClusterId(cluster.to_owned())
    } else {
        prompt_cluster_id()?
    };
    let answer = client.recover(&RecoverRequest { cluster_id, up_to }, &token).await?;
    output::notice(format!("{} is restarting ...", answer.data.node));
    let limit = Duration::from_secs(global.timeout);
    let wait = async {
        loop {
            tokio::time::sleep(POLL).await;
            if client.health().await.is_ok_and(|health| health.data.has_leader) {
                return;
            }
        }
    };
    if tokio::time::timeout(limit, wait).await.is_err() {
        let s = limit.as_secs();
        let text = format!("the node is not the leader after {s} s; check `journalctl -u bngd`");
        return Err(CliError::NotYet(text));
    }
    output::answer(global.json, &answer, |done| {
        format!(
            "{} is the only member now, with everything up to revision {}\nlost members: {}\n\
             next: `bngctl node rejoin` on each that returns, or `bngctl cluster add` here for a new machine",
            done.node,
            done.revision,
            done.lost.join(", ")
        )
    })
}
