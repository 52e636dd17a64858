//! `bngctl mail`: email notification.

use crate::error::CliError;
use crate::global::Global;
use crate::output;
use clap::Subcommand;

#[derive(Subcommand)]
pub(crate) enum MailCommand {
    /// Send a test message with the settings in the section `mail` of the running configuration.
    ///
    /// Example: bngctl mail test
    Test,
}

pub(crate) async fn run(global: &Global, MailCommand::Test: MailCommand) -> Result<(), CliError> {
    output::answer(global.json, &global.client()?.mail_test().await?, |sent| {
        format!("the server has accepted a message from {} for {}", sent.node, sent.to.join(", "))
    })
}
