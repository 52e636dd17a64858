//! `bngctl user reset`: root on a member sets a lost password.

use crate::error::CliError;
use crate::global::Global;
use crate::login::new_password;
use crate::output;
use api::model::Secret;
use api::types::operations::PasswordReset;
use clap::Args;
use client::TlsTrust;
use std::fs::{self, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use tempfile::NamedTempFile;

#[derive(Args)]
pub(crate) struct ResetArgs {
    /// Login name.
    name: String,
    /// Also remove the user's 2FA, if the device and the recovery codes are lost.
    #[arg(long = "remove-2fa")]
    remove_totp: bool,
    /// Data directory of the node on this host.
    #[arg(long, value_name = "DIR", default_value = "/var/lib/bngd")]
    data_dir: PathBuf,
}

fn read_private(path: &Path) -> Result<String, CliError> {
    fs::read_to_string(path).map_err(|error| {
        CliError::file(path, format!("{error}; run this command as root on a member"))
    })
}

/// Writes the proof that this process can change the data directory.
fn write_proof(data_dir: &Path, proof: &str) -> io::Result<()> {
    // Renaming a new file does not follow a link that the directory's owner may have put in its place.
    let mut file = NamedTempFile::new_in(data_dir)?;
    file.write_all(proof.as_bytes())?;
    // The daemon must read what root has written. The directory's own mode keeps everybody else out.
    file.as_file().set_permissions(Permissions::from_mode(0o644))?;
    file.persist(data_dir.join(PasswordReset::PROOF_FILE))?;
    Ok(())
}

pub(super) async fn run(global: &Global, args: ResetArgs) -> Result<(), CliError> {
    let ResetArgs { name, remove_totp, data_dir } = args;
    let bootstrap = Secret::new(read_private(&data_dir.join("bootstrap-token"))?.trim());
    // The certificate is verified even on loopback, where any local user can take the port while the daemon is down.
    let trust = match global.trust()? {
        Some(trust) => trust,
        None => TlsTrust::Ca { pem: read_private(&data_dir.join("identity/ca.pem"))? },
    };
    let client = global.connect(global.urls(None), None, trust)?;
    let password = new_password(&name)?;

    let proof = format!("{:032x}", rand::random::<u128>());
    let proof_file = data_dir.join(PasswordReset::PROOF_FILE);
    write_proof(&data_dir, &proof).map_err(|error| CliError::file(&proof_file, error))?;
    let request =
        PasswordReset { username: name, password, remove_totp, proof: Secret::new(proof) };
    let answer = client.reset_password(&request, &bootstrap).await;
    // The node has deleted the file, unless the request did not get that far.
    let _best_effort = fs::remove_file(&proof_file);
    let answer = answer?;

    if !answer.data.enabled {
        output::notice("note: this user is disabled; an administrator runs `bngctl user enable`");
    }
    if answer.data.totp_enabled {
        output::notice(
            "note: the login still needs a 2FA code; if that is lost too, repeat with --remove-2fa",
        );
    }
    output::answer(global.json, &answer, |user| {
        format!("user {} has a new password; existing logins are revoked", user.username)
    })
}
