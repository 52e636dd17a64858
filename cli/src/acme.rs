//! `bngctl acme`: certificates from an ACME CA.

use crate::error::CliError;
use crate::format::{or_dash, time};
use crate::global::Global;
use crate::output;
use api::types::acme::{AcmeState, AcmeStatus};
use clap::Subcommand;

#[derive(Subcommand)]
pub(crate) enum AcmeCommand {
    /// List the certificates in `acme.certificates`, with their state.
    ///
    /// Example: bngctl acme list
    List,
    /// Order a certificate now, and wait for it.
    ///
    /// Example: bngctl acme renew console
    Renew {
        /// The certificate's name.
        name: String,
    },
    /// Send a certificate to its webhook targets again.
    ///
    /// Example: bngctl acme publish console
    Publish {
        /// The certificate's name.
        name: String,
    },
    /// Create and delete a TXT record at a DNS provider.
    ///
    /// Example: bngctl acme test own
    Test {
        /// The provider's name.
        provider: String,
    },
}

/// Returns the error of the last order, or else that of the first webhook that failed.
fn problem(status: &AcmeStatus) -> Option<String> {
    if let Some(error) = &status.error {
        return Some(error.clone());
    }
    for (name, delivery) in &status.webhooks {
        if let Some(error) = &delivery.error {
            return Some(format!("{name}: {error}"));
        }
    }
    None
}

pub(crate) async fn run(global: &Global, command: AcmeCommand) -> Result<(), CliError> {
    let client = global.client()?;
    let json = global.json;
    let answer = match command {
        AcmeCommand::List => {
            return output::answer(json, &client.acme_certificates().await?, |list| {
                let mut table = output::table(&["NAME", "HOST", "STATE", "EXPIRES", "PROBLEM"]);
                for one in &list.items {
                    let state = one.status.state.as_str();
                    let expires = or_dash(one.status.expires_at.map(time));
                    table.add_row([
                        &*one.id,
                        &one.common_name,
                        state,
                        &expires,
                        &or_dash(problem(&one.status)),
                    ]);
                }
                output::rows(&table)
            });
        }
        AcmeCommand::Test { provider } => {
            return output::answer(
                json,
                &client.test_dns_provider(&provider).await?,
                |_| "a TXT record was created and deleted",
            );
        }
        AcmeCommand::Renew { name } => client.acme_renew(&name).await?,
        AcmeCommand::Publish { name } => client.acme_publish(&name).await?,
    };
    if answer.data.state == AcmeState::Renewing {
        let why = "the order is still running; see `bngctl acme list`";
        return Err(CliError::NotYet(why.to_owned()));
    }
    if let Some(why) = problem(&answer.data) {
        return Err(CliError::Refused(why));
    }
    output::answer(json, &answer, |status| {
        format!("valid until {}", or_dash(status.expires_at.map(time)))
    })
}
