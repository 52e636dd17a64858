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

fn problem(status: &AcmeStatus) -> Option<String> {
    let webhook = || {
        status
            .webhooks
            .iter()
            .find_map(|(name, delivery)| Some(format!("{name}: {}", delivery.error.as_ref()?)))
    };
    status.error.clone().or_else(webhook)
}

pub(crate) async fn run(global: &Global, command: AcmeCommand) -> Result<(), CliError> {
    let (client, json) = (global.client()?, global.json);
    let answer = match command {
        AcmeCommand::List => {
            return output::answer(json, &client.acme_certificates().await?, |list| {
                let mut table = output::table(&["NAME", "HOST", "STATE", "EXPIRES", "PROBLEM"]);
                for one in &list.items {
                    let (state, expires) =
                        (one.status.state.as_str(), or_dash(one.status.expires_at.map(time)));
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
    match problem(&answer.data) {
        _ if answer.data.state == AcmeState::Renewing => {
            Err(CliError::NotYet("the order is still running; see `bngctl acme list`".to_owned()))
        }
        Some(why) => Err(CliError::Refused(why)),
        None => output::answer(json, &answer, |status| {
            format!("valid until {}", or_dash(status.expires_at.map(time)))
        }),
    }
}
