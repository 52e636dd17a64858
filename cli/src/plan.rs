//! `bngctl plan`: service plans.

use crate::error::CliError;
use crate::format::{or_dash, rate};
use crate::global::Global;
use crate::{config, output};
use api::model::parse_rate;
use api::types::config::{path, rate_text};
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
    /// Add a plan or change its rates, and commit. Sessions with the plan get the rates at once.
    ///
    /// Example: bngctl plan set home --down 100M --up 20M
    #[command(visible_alias = "add")]
    Set {
        /// Name of the plan.
        name: String,
        /// Download rate in bits per second, such as 100M, or `unlimited`.
        #[arg(long, value_name = "RATE", value_parser = parse_rate, required_unless_present = "up")]
        down: Option<u64>,
        /// Upload rate.
        #[arg(long, value_name = "RATE", value_parser = parse_rate)]
        up: Option<u64>,
    },
    /// Delete a plan that no session or customer has, and commit.
    ///
    /// Example: bngctl plan delete home
    #[command(visible_alias = "remove")]
    Delete {
        /// Name of the plan.
        name: String,
    },
}

pub(crate) async fn run(global: &Global, command: PlanCommand) -> Result<(), CliError> {
    let client = global.client()?;
    match command {
        PlanCommand::List => output::answer(global.json, &client.plans().await?, plans),
        PlanCommand::Set { name, down, up } => {
            if name.contains('"') {
                return Err(CliError::Usage(
                    "a plan's name must not contain double quotes".to_owned(),
                ));
            }
            let mut values = Vec::new();
            for (key, bps) in [("rate_down", down), ("rate_up", up)] {
                if let Some(bps) = bps {
                    values.push((path(&["plans", &name, key]), rate_text(bps).into()));
                }
            }
            let answer = config::commit_values(&client, values, format!("plan {name}")).await?;
            output::answer(global.json, &answer, config::committed)
        }
        PlanCommand::Delete { name } => {
            let answer = config::commit_deletion(&client, "plans", "plan", &name).await?;
            output::answer(global.json, &answer, config::committed)
        }
    }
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
