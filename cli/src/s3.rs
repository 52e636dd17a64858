//! `bngctl s3`: backups in an S3 bucket.

use crate::cluster::recovery::backup_key;
use crate::error::CliError;
use crate::format::time;
use crate::global::Global;
use crate::output;
use api::types::config::S3BackupConfig;
use api::types::s3_backup::{S3BackupList, S3BackupStatus, S3ImportRequest};
use clap::Subcommand;
use std::path::PathBuf;

#[derive(Subcommand)]
pub(crate) enum S3Command {
    /// Set the key that encrypts the backups. A backup cannot be restored without it.
    ///
    /// Example: bngctl s3 key /root/tandem-backup.key
    Key {
        /// File with the key; created if it does not exist. Keep it outside the cluster.
        file: PathBuf,
    },
    /// Write, list, read and delete a small object, with the settings in the section `s3_backup`.
    ///
    /// Example: bngctl s3 test
    Test,
    /// Store a backup now, and delete those beyond the retention.
    ///
    /// Example: bngctl s3 backup
    Backup,
    /// Show the latest backup, and the latest error.
    ///
    /// Example: bngctl s3 status
    Status,
    /// List the backups in the bucket, newest first.
    ///
    /// Example: bngctl s3 list
    List,
    /// Load a backup's configuration as the candidate.
    ///
    /// Example: bngctl s3 import tandem-south-1a2b3c4d-20261124T030000.000Z.backup
    Import {
        /// The object's key, as listed.
        key: String,
    },
}

pub(crate) async fn run(global: &Global, command: S3Command) -> Result<(), CliError> {
    let client = global.client()?;
    let json = global.json;
    match command {
        S3Command::Key { file } => {
            let current = client.s3_config().await?.data;
            let config = S3BackupConfig { key: Some(backup_key(&file)?), ..current };
            let text =
                |_: &_| format!("new backups are encrypted with the key in {}", file.display());
            output::answer(json, &client.s3_set_config(&config).await?, text)
        }
        S3Command::Test => {
            let answer = client.s3_test().await?;
            match &answer.data.error {
                Some(error) => Err(CliError::Refused(error.clone())),
                None => output::answer(json, &answer, |_| {
                    "write, list, read and delete work".to_owned()
                }),
            }
        }
        S3Command::Backup => output::answer(json, &client.s3_backup().await?, |object| {
            format!("stored {}, {} bytes", object.key, object.size)
        }),
        S3Command::Status => output::answer(json, &client.s3_status().await?, status),
        S3Command::List => output::answer(json, &client.s3_list().await?, table),
        S3Command::Import { key } => {
            let answer = client.s3_import(&S3ImportRequest { key }).await?;
            output::answer(json, &answer, |_| {
                "loaded as the candidate\nnext: `bngctl config compare`, then `bngctl config commit`".to_owned()
            })
        }
    }
}

fn status(S3BackupStatus { stored, stored_at, error }: &S3BackupStatus) -> String {
    let latest = match (stored, stored_at) {
        (Some(object), Some(at)) => format!("latest backup: {}, {}", time(*at), object.key),
        _ => "no backup has been stored".to_owned(),
    };
    match error {
        Some(error) => format!("{latest}\nthe latest attempt failed: {error}"),
        None => latest,
    }
}

fn table(list: &S3BackupList) -> String {
    let mut table = output::table(&["KEY", "BYTES", "STORED"]);
    for object in &list.backups {
        let stored = object.last_modified.clone().unwrap_or_default();
        table.add_row([object.key.clone(), object.size.to_string(), stored]);
    }
    output::rows(&table)
}
