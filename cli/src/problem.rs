//! `bngctl problem`: acknowledgements of warnings.

use crate::error::CliError;
use crate::format::time;
use crate::global::Global;
use crate::output;
use api::ReadLevel;
use api::types::problem::{AcknowledgeRequest, AcknowledgementList};
use clap::Subcommand;

#[derive(Subcommand)]
pub(crate) enum ProblemCommand {
    /// Acknowledge a warning, so that it raises no alert for a while.
    ///
    /// The warning stays visible, but no longer makes `bngctl doctor` fail. It counts again when the time is up, and while
    /// it is critical.
    ///
    /// Example: bngctl problem acknowledge 3fa85f64 --for 7d --reason "New NIC ordered"
    #[command(visible_alias = "ack")]
    Acknowledge {
        /// ID of the warning, as `bngctl status` shows it.
        id: String,
        /// For how long, such as 30m, 12h or 7d; at most 90d.
        #[arg(long = "for", value_name = "DURATION", value_parser = parse_duration)]
        duration_s: u64,
        /// Why the warning can wait.
        #[arg(long)]
        reason: String,
    },
    /// List the acknowledgements that have not ended, even if their warning has gone.
    ///
    /// Example: bngctl problem acknowledgements
    Acknowledgements,
    /// Withdraw an acknowledgement, so that its warning counts again.
    ///
    /// Example: bngctl problem withdraw 3fa85f64
    Withdraw {
        /// ID of the warning.
        id: String,
    },
}

/// Parses a number with a unit, such as `12h`, into seconds.
fn parse_duration(text: &str) -> Result<u64, String> {
    for (unit, unit_s) in [('s', 1), ('m', 60), ('h', 3600), ('d', 86_400)] {
        if let Some(number) = text.strip_suffix(unit)
            && let Ok(number) = number.parse::<u64>()
        {
            return Ok(number.saturating_mul(unit_s));
        }
    }
    Err(format!("{text:?} is not a duration such as 30m, 12h or 7d"))
}

pub(crate) async fn run(global: &Global, command: ProblemCommand) -> Result<(), CliError> {
    let client = global.client()?;
    match command {
        ProblemCommand::Acknowledge { id, duration_s, reason } => {
            let answer =
                client.acknowledge(&id, &AcknowledgeRequest { reason, duration_s }).await?;
            output::answer(global.json, &answer, |done| {
                format!("acknowledged until {}: {}", time(done.until), done.cause)
            })
        }
        ProblemCommand::Acknowledgements => output::answer(
            global.json,
            &client.acknowledgements(ReadLevel::Linearizable).await?,
            table,
        ),
        ProblemCommand::Withdraw { id } => {
            let answer = client.withdraw_acknowledgement(&id).await?;
            output::answer(global.json, &answer, |_| format!("{id} is no longer acknowledged"))
        }
    }
}

fn table(list: &AcknowledgementList) -> String {
    let mut table = output::table(&["ID", "UNTIL", "BY", "WARNING", "REASON"]);
    for one in &list.acknowledgements {
        table.add_row([&one.id, &time(one.until), &one.by, &one.cause, &one.reason]);
    }
    output::rows(&table)
}
