//! `bngctl plan`: service plans.

use crate::error::CliError;
use crate::format::{or_dash, rate};
use crate::global::Global;
use crate::output;
use api::types::plan::PlanList;
use clap::Subcommand;

#[derive(Subcommand)]
pub(crate) enum PlanCommand {
    /// List the plans with the rates in effect and their sessions.
    ///
    /// Plans are part of the configuration: `bngctl config explain plans.NAME`.
    ///
    /// Example: bngctl plan list
    List,
}

pub(crate) async fn run(global: &Global, command: PlanCommand) -> Result<(), CliError> {
    let PlanCommand::List = command;
    output::answer(global.json, &global.client()?.plans().await?, plans)
}

fn plans(list: &PlanList) -> String {
    let mut table = output::table(&["PLAN", "DOWN", "UP", "SESSIONS", "OVER QUOTA", "RESTRICTED"]);
    for plan in &list.plans {
        let [down, up] = [plan.rate_down, plan.rate_up].map(|bps| or_dash(bps.map(rate)));
        let counts =
            [plan.sessions, plan.over_quota, plan.restricted].map(|count| count.to_string());
        table.add_row([plan.name.clone(), down, up].into_iter().chain(counts));
    }
    output::rows(&table)
}
