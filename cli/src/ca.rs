//! `bngctl ca`: the local certificate authority.

use crate::cluster::recovery::create;
use crate::error::CliError;
use crate::format::time;
use crate::global::Global;
use crate::output;
use api::types::ca::{Ca, CaRequest, CertificateList, CertificateRequest, CertificateType};
use clap::{Args, Subcommand};
use std::io::Write as _;
use std::path::{Path, PathBuf};

#[derive(Subcommand)]
pub(crate) enum CaCommand {
    /// Create the CA.
    ///
    /// Example: bngctl ca init --name "Example CA"
    Init {
        /// The CA's name.
        #[arg(long, default_value_t = CaRequest::default().common_name)]
        name: String,
        /// The organisation in its subject.
        #[arg(long)]
        organization: Option<String>,
        /// Days of validity.
        #[arg(long, default_value_t = CaRequest::default().validity_days)]
        days: u32,
        /// Replace an existing CA, and delete its key and certificates.
        #[arg(long)]
        replace: bool,
    },
    /// Show the CA.
    ///
    /// Example: bngctl ca show
    Show,
    /// Print the CA's certificate, for those who are to trust it.
    ///
    /// Example: bngctl ca cert
    Cert,
    /// Print a revocation list, which is valid for seven days.
    ///
    /// Example: bngctl ca crl
    Crl,
    /// Issue a certificate with a new key, and write both to new files.
    ///
    /// Example: bngctl ca issue bng.example.net --san 192.0.2.1 --cert-file bng.crt --key-file bng.key
    Issue(IssueArgs),
    /// List the issued certificates.
    ///
    /// Example: bngctl ca list
    List,
    /// Put a certificate on the revocation list.
    ///
    /// Example: bngctl ca revoke 5f1c0e8a7b3d4c2e9a6f0b1d2c3e4f50
    Revoke {
        /// Its serial number.
        serial: String,
    },
    /// Revoke a certificate, and delete it and its key.
    ///
    /// Example: bngctl ca remove 5f1c0e8a7b3d4c2e9a6f0b1d2c3e4f50
    Remove {
        /// Its serial number.
        serial: String,
    },
}

#[derive(Args)]
pub(crate) struct IssueArgs {
    /// The common name: a server's host name or address, or any name for a client.
    name: String,
    /// Issue it for a TLS client instead of a server.
    #[arg(long)]
    client: bool,
    /// A further host name, IP address or email address. Can be repeated.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    san: Vec<String>,
    /// Days of validity.
    #[arg(long, default_value_t = 365)]
    days: u32,
    /// File for the certificate.
    #[arg(long, value_name = "FILE")]
    cert_file: PathBuf,
    /// File for the private key.
    #[arg(long, value_name = "FILE")]
    key_file: PathBuf,
}

pub(crate) async fn run(global: &Global, command: CaCommand) -> Result<(), CliError> {
    let client = global.client()?;
    let json = global.json;
    match command {
        CaCommand::Init { name, organization, days, replace } => {
            let request =
                CaRequest { common_name: name, organization, validity_days: days, replace };
            output::answer(json, &client.create_ca(&request).await?, describe)
        }
        CaCommand::Show => output::answer(json, &client.ca().await?, describe),
        CaCommand::Cert => {
            output::answer(json, &client.ca().await?, |ca| ca.certificate_pem.trim_end().to_owned())
        }
        CaCommand::Crl => {
            output::answer(json, &client.ca().await?, |ca| ca.crl_pem.trim_end().to_owned())
        }
        CaCommand::Issue(args) => issue(global, args).await,
        CaCommand::List => output::answer(json, &client.certificates().await?, table),
        CaCommand::Revoke { serial } => {
            output::answer(json, &client.revoke_certificate(&serial).await?, |one| {
                format!(
                    "revoked {}\nnext: distribute the output of `bngctl ca crl`",
                    one.common_name
                )
            })
        }
        CaCommand::Remove { serial } => {
            output::answer(json, &client.delete_certificate(&serial).await?, |one| {
                format!("revoked and removed {}", one.common_name)
            })
        }
    }
}

fn write(path: &Path, text: &str) -> Result<(), CliError> {
    let mut file = create(path)?;
    file.write_all(text.as_bytes())
        .and_then(|()| file.sync_all())
        .map_err(|e| CliError::file(path, e))
}

async fn issue(global: &Global, args: IssueArgs) -> Result<(), CliError> {
    // Both files are tried first, so that no certificate is issued that cannot be saved.
    for path in [&args.cert_file, &args.key_file] {
        create(path)?;
        std::fs::remove_file(path).map_err(|e| CliError::file(path, e))?;
    }
    let cert_type = if args.client { CertificateType::Client } else { CertificateType::Server };
    let request = CertificateRequest {
        cert_type,
        common_name: args.name,
        sans: args.san,
        validity_days: args.days,
    };
    let answer = global.client()?.issue_certificate(&request).await?;
    write(&args.key_file, answer.data.private_key_pem.expose())?;
    write(&args.cert_file, &answer.data.certificate.certificate_pem)?;
    output::answer(global.json, &answer, |issued| {
        format!(
            "issued {}, valid until {}",
            issued.certificate.id,
            time(issued.certificate.not_after)
        )
    })
}

fn describe(ca: &Ca) -> String {
    output::pairs(&[
        ("subject", ca.subject.clone()),
        ("serial", ca.serial.clone()),
        ("valid until", time(ca.not_after)),
        ("SHA-256", ca.fingerprint.clone()),
    ])
}

fn table(list: &CertificateList) -> String {
    let mut table = output::table(&["SERIAL", "TYPE", "NAME", "STATUS", "EXPIRES"]);
    for one in &list.certificates {
        table.add_row([
            &one.id,
            one.cert_type.as_str(),
            &one.common_name,
            one.status.as_str(),
            &time(one.not_after),
        ]);
    }
    output::rows(&table)
}
