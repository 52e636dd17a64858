//! Backup, restore, and the way out when the majority is gone for ever.

use super::{Bootstrap, read_file};
use crate::error::CliError;
use crate::format::time;
use crate::global::Global;
use crate::output;
use api::model::{ClusterId, Secret};
use api::types::operations::{BackupRequest, RecoverRequest};
use clap::Args;
use std::fs::{File, OpenOptions};
use std::io::{IsTerminal, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How often a node is asked whether it is back.
const POLL: Duration = Duration::from_millis(500);

#[derive(Args)]
pub(crate) struct BackupArgs {
    /// Where to write the backup; a file that exists is not touched.
    file: PathBuf,
    /// The key that encrypts it; made when the file does not exist. Keep it apart from the backups.
    #[arg(long, value_name = "FILE")]
    key_file: PathBuf,
}

#[derive(Args)]
pub(crate) struct RestoreArgs {
    /// The backup.
    file: PathBuf,
    /// The key that it was written with.
    #[arg(long, value_name = "FILE")]
    key_file: PathBuf,
    /// Go on though members of the old cluster answer. Both clusters then serve the same
    /// subscribers.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

#[derive(Args)]
pub(crate) struct RecoverArgs {
    /// Do not ask to type the cluster's id.
    #[arg(long)]
    yes_i_know: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

/// Makes a file that did not exist, for its owner alone.
fn create(path: &Path) -> Result<File, CliError> {
    let new = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    new.map_err(|e| CliError::file(path, e))
}

/// Reads the key; makes one when there is none yet.
fn backup_key(path: &Path) -> Result<Secret, CliError> {
    if path.exists() {
        return Ok(Secret::new(read_file(path)?.trim()));
    }
    let key = BackupRequest::new_key().map_err(|e| CliError::file("/dev/urandom", e))?;
    let mut file = create(path)?;
    let kept = writeln!(file, "{}", key.expose()).and_then(|()| file.sync_all());
    kept.map_err(|e| CliError::file(path, e))?;
    let text = "made the backup key; without it no backup can be read: keep a copy apart from them";
    output::remark(format!("{}: {text}", path.display()));
    Ok(key)
}

pub(super) async fn backup(global: &Global, args: &BackupArgs) -> Result<(), CliError> {
    let client = global.client()?;
    let key = backup_key(&args.key_file)?;
    let mut file = create(&args.file)?;
    let failed = |e: std::io::Error| CliError::file(&args.file, e);
    let written = async {
        let mut download = client.backup(key).await?;
        while let Some(octets) = download.next().await? {
            file.write_all(&octets).map_err(failed)?;
        }
        file.sync_all().map_err(failed)?;
        Ok::<_, CliError>(download.info)
    };
    match written.await {
        Ok(info) if global.json => output::line(serde_json::json!(info)),
        Ok(info) => output::words(output::pairs(&[
            ("backup", args.file.display().to_string()),
            ("cluster", info.cluster_id.to_string()),
            ("revision", info.revision.to_string()),
            ("as of", time(info.created_at)),
            ("version", info.version),
            ("sha256", info.sha256),
        ])),
        Err(e) => {
            // A part of a backup is none.
            let _best_effort = std::fs::remove_file(&args.file);
            Err(e)
        }
    }
}

pub(super) async fn restore(global: &Global, args: &RestoreArgs) -> Result<(), CliError> {
    let key = Secret::new(read_file(&args.key_file)?.trim());
    let file = File::open(&args.file).map_err(|e| CliError::file(&args.file, e))?;
    let client = global.bootstrap_client()?;
    let answer = client.restore(file, &key, args.force, &args.bootstrap.token()?).await?;
    output::answer(global.json, &answer, |made| {
        format!(
            "cluster {} made from a backup of {}, with {} sessions; this is node {}\nfingerprint {}\n\
             next: bngctl --fingerprint {} login, then `bngctl cluster add` for each other node",
            made.cluster_id,
            made.former_id,
            made.sessions,
            made.node_id,
            made.ca_fingerprint,
            made.ca_fingerprint,
        )
    })
}

/// Asks for the id to be typed: nobody does that by accident.
fn typed_id() -> Result<ClusterId, CliError> {
    let mut input = std::io::stdin();
    if !input.is_terminal() {
        let text = "there is no terminal to confirm at: give --yes-i-know when you are sure";
        return Err(CliError::Usage(text.to_owned()));
    }
    output::remark(
        "This node will be the only member of its cluster. Every other member is written off: what only they\n\
         knew is lost, and they must never run again with what is on their disks. Switch them off first.\n\
         Type the id of the cluster (`bngctl cluster status --url https://127.0.0.1:8443`) to go on:",
    );
    let mut line = String::new();
    let read = std::io::BufRead::read_line(&mut std::io::BufReader::new(&mut input), &mut line);
    read.map_err(|e| CliError::Usage(e.to_string()))?;
    Ok(ClusterId(line.trim().to_owned()))
}

pub(super) async fn recover(global: &Global, args: &RecoverArgs) -> Result<(), CliError> {
    let client = global.bootstrap_client()?;
    let token = args.bootstrap.token()?;
    let cluster_id = if args.yes_i_know {
        let identity = args.bootstrap.data_dir.join("identity/identity");
        // `node-<id>.<cluster>.tandem`
        let name = read_file(&identity)?;
        let cluster = name.trim().strip_suffix(".tandem").and_then(|n| n.split_once('.'));
        let (_, cluster) = cluster
            .ok_or_else(|| CliError::file(&identity, "does not name a node of a cluster"))?;
        ClusterId(cluster.to_owned())
    } else {
        typed_id()?
    };
    let answer = client.recover(&RecoverRequest { cluster_id }, &token).await?;
    output::remark(format!("{} restarts on its own ...", answer.data.node));
    let limit = Duration::from_secs(global.timeout);
    let back = async {
        loop {
            tokio::time::sleep(POLL).await;
            if client.health().await.is_ok_and(|health| health.data.has_leader) {
                return;
            }
        }
    };
    if tokio::time::timeout(limit, back).await.is_err() {
        let s = limit.as_secs();
        let text = format!("the node does not lead after {s} s; look at `journalctl -u bngd`");
        return Err(CliError::NotYet(text));
    }
    output::answer(global.json, &answer, |done| {
        format!(
            "{} is the only member now, with everything up to revision {}\nwritten off: {}\n\
             next: on each of them wipe /var/lib/bngd, then `bngctl cluster add` here",
            done.node,
            done.revision,
            done.lost.join(", ")
        )
    })
}
