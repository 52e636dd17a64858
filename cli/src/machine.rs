//! Packages and power of the machine below the node that answers.

use crate::error::CliError;
use crate::format::{time, yes};
use crate::global::Global;
use crate::output;
use api::types::updates::{MachineJobList, MachineOrder, PowerRequest, UpdateStatus};
use clap::Subcommand;

#[derive(Subcommand)]
pub(crate) enum MachineCommand {
    /// Packages that have a newer version.
    ///
    /// Example: bngctl machine updates
    Updates,
    /// What the machine has done for the API.
    ///
    /// Example: bngctl machine history
    History,
    /// Drain the node, then reboot its machine. Refused unless the cluster can do without it.
    ///
    /// Example: bngctl --url https://10.255.0.2:8443 machine reboot
    Reboot {
        /// Also when subscribers lose their service by it, or the cluster its majority.
        #[arg(long)]
        force: bool,
    },
}

pub(crate) async fn run(global: &Global, command: MachineCommand) -> Result<(), CliError> {
    let (client, json) = (global.client()?, global.json);
    match command {
        MachineCommand::Updates => output::answer(json, &client.updates().await?, updates),
        MachineCommand::History => output::answer(json, &client.machine_jobs().await?, history),
        MachineCommand::Reboot { force } => {
            let told = |order: &MachineOrder| {
                format!("node {} is drained and reboots in a moment", order.node)
            };
            output::answer(json, &client.reboot(PowerRequest { force }).await?, told)
        }
    }
}

fn updates(status: &UpdateStatus) -> String {
    let (node, count) = (&status.node, status.pending_packages.len());
    let reboot = if status.needs_reboot { ", and it needs a reboot" } else { "" };
    let head = format!("{count} packages of node {node} have a newer version{reboot}");
    status.pending_packages.iter().fold(head, |all, one| all + "\n" + one)
}

fn history(all: &MachineJobList) -> String {
    let mut table = output::table(&["WHEN", "WHAT", "DONE", "DETAILS"]);
    for job in &all.jobs {
        table.add_row([&time(job.at), &job.action, yes(job.is_done), &job.details]);
    }
    output::rows(&table)
}
