//! `bngctl auth`: authentication settings.

use crate::error::CliError;
use crate::global::Global;
use crate::output;
use api::types::{AuthSettings, AuthSettingsUpdate};
use clap::Subcommand;
use serde_json::{Map, Value, json};

#[derive(Subcommand)]
pub(crate) enum AuthCommand {
    /// Show or change token lifetimes, lockout, password length and 2FA policy.
    ///
    /// Without arguments, shows the current settings.
    ///
    /// Examples:
    ///   bngctl auth settings
    ///   bngctl auth settings require_totp=true max_login_attempts=10
    #[command(verbatim_doc_comment)]
    Settings {
        /// Settings to change; all others are kept.
        #[arg(value_name = "NAME=VALUE")]
        changes: Vec<String>,
    },
}

pub(crate) async fn run(global: &Global, command: AuthCommand) -> Result<(), CliError> {
    let AuthCommand::Settings { changes } = command;
    let client = global.client()?;
    let answer = if changes.is_empty() {
        client.auth_settings().await?
    } else {
        client.update_auth_settings(&parse(&changes)?).await?
    };
    output::answer(global.json, &answer, show)
}

fn parse(changes: &[String]) -> Result<AuthSettingsUpdate, CliError> {
    let mut fields = Map::new();
    for change in changes {
        let (name, value) = change
            .split_once('=')
            .ok_or_else(|| CliError::Usage(format!("{change:?} is not NAME=VALUE")))?;
        let value = serde_json::from_str(value).unwrap_or_else(|_| Value::from(value));
        fields.insert(name.to_owned(), value);
    }
    serde_json::from_value(Value::Object(fields)).map_err(|e| CliError::Usage(e.to_string()))
}

fn show(settings: &AuthSettings) -> String {
    let Value::Object(fields) = json!(settings) else { return String::new() };
    let pairs: Vec<_> =
        fields.iter().map(|(name, value)| (name.as_str(), value.to_string())).collect();
    output::pairs(&pairs)
}
