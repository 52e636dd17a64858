//! `bngctl key`: API keys.

use crate::error::CliError;
use crate::format::{or_dash, time};
use crate::global::Global;
use crate::output;
use api::types::{ApiKeyInfo, ApiKeyRequest};
use clap::Subcommand;

#[derive(Subcommand)]
pub(crate) enum KeyCommand {
    /// List the API keys of all users, without their secrets.
    ///
    /// Example: bngctl key list
    List,
    /// Create an API key for yourself. Its secret is printed only once.
    ///
    /// Clients send it as `Authorization: ApiKey`; bngctl reads it from BNGCTL_TOKEN.
    ///
    /// Examples:
    ///   bngctl key create backup --allow ha:manage
    ///   bngctl key create portal --allow subscribers:read --allow subscribers:write
    ///   bngctl key create visitor --allow subscribers:read --expires-at $(date -d '+90 days' +%s)
    #[command(verbatim_doc_comment)]
    Create {
        /// Name that describes the key's purpose.
        name: String,
        /// Permission to grant; repeatable.
        #[arg(long, value_name = "PERMISSION", required = true)]
        allow: Vec<String>,
        /// Expiry time in Unix seconds; default: never. The key of a user of RADIUS or an identity provider expires within 30 days.
        #[arg(long, value_name = "SECONDS")]
        expires_at: Option<u64>,
    },
    /// Revoke an API key.
    ///
    /// Example: bngctl key revoke 0123456789abcdef
    Revoke {
        /// Key ID.
        id: String,
    },
}

pub(crate) async fn run(global: &Global, command: KeyCommand) -> Result<(), CliError> {
    let client = global.client()?;
    let json = global.json;
    match command {
        KeyCommand::List => {
            output::answer(json, &client.api_keys().await?, |list| table(&list.api_keys))
        }
        KeyCommand::Create { name, allow, expires_at } => {
            let request = ApiKeyRequest { name, permissions: allow, expires_at };
            let answer = client.create_api_key(&request).await?;
            output::answer(json, &answer, |created| created.key.expose().to_owned())?;
            if !json {
                output::notice(format!("key {}: the secret is not shown again", answer.data.id));
            }
            Ok(())
        }
        KeyCommand::Revoke { id } => {
            output::answer(json, &client.delete_api_key(&id).await?, |done| {
                format!("key {} revoked", done.id)
            })
        }
    }
}

fn table(keys: &[ApiKeyInfo]) -> String {
    let mut table = output::table(&["ID", "NAME", "OWNER", "PERMISSIONS", "EXPIRES", "LAST SEEN"])
        .csv_title("PERMISSIONS", "ALLOWS");
    for key in keys {
        let allows = key.all_permissions().map(|set| set.names().join(","));
        table.add_row([
            key.id.clone(),
            key.name.clone(),
            key.owner.clone(),
            allows.unwrap_or_else(|| "all of its owner".to_owned()),
            or_dash(key.expires_at.map(time)),
            or_dash(key.last_used_at.map(time)),
        ]);
    }
    output::rows(&table)
}
