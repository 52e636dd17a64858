//! `bngctl machine`: package updates and reboot of the responding node's host.

use crate::error::CliError;
use crate::format::{time, yes_no};
use crate::global::Global;
use crate::output;
use api::types::updates::{MachineJobList, MachineOrder, PowerRequest, UpdateStatus};
use clap::Subcommand;

#[derive(Subcommand)]
pub(crate) enum MachineCommand {
    /// List the available package updates.
    ///
    /// Example: bngctl machine updates
    Updates,
    /// List the jobs that the host has run for the API.
    ///
    /// Example: bngctl machine history
    History,
    /// Drain the node and reboot its host. Rejected unless the cluster can run without it.
    ///
    /// Example: bngctl --url https://10.255.0.2:8443 machine reboot
    Reboot {
        /// Reboot even if subscribers lose service or the cluster loses its quorum.
        #[arg(long)]
        force: bool,
    },
}

pub(crate) async fn run(global: &Global, command: MachineCommand) -> Result<(), CliError> {
    let client = global.client()?;
    let json = global.json;
    match command {
        MachineCommand::Updates => output::answer(json, &client.updates().await?, updates),
        MachineCommand::History => output::answer(json, &client.machine_jobs().await?, history),
        MachineCommand::Reboot { force } => {
            let message = |order: &MachineOrder| {
                format!("node {} is drained and reboots in a moment", order.node)
            };
            output::answer(json, &client.reboot(PowerRequest { force }).await?, message)
        }
    }
}

fn updates(status: &UpdateStatus) -> String {
    let node = &status.node;
    let count = status.pending_packages.len();
    let reboot = if status.needs_reboot { ", and it needs a reboot" } else { "" };
    let head = format!("{count} packages of node {node} have a newer version{reboot}");
    status.pending_packages.iter().fold(head, |all, one| all + "\n" + one)
}

fn history(all: &MachineJobList) -> String {
    let mut table = output::table(&["WHEN", "ACTION", "SUCCEEDED", "DETAILS"])
        .csv_title("ACTION", "WHAT")
        .csv_title("SUCCEEDED", "DONE");
    for job in &all.jobs {
        table.add_row([&time(job.at), &job.action, yes_no(job.is_done), &job.details]);
    }
    output::rows(&table)
}
