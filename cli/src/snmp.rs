//! `bngctl snmp`: status of the SNMP agents.

use crate::error::CliError;
use crate::global::Global;
use crate::output;
use api::ReadLevel;
use api::types::snmp::{SnmpAgent, SnmpStatus};
use clap::Subcommand;

#[derive(Subcommand)]
pub(crate) enum SnmpCommand {
    /// List each data node's agent with its address, SNMPv3 engine ID and state.
    ///
    /// Example: bngctl snmp status
    Status,
}

pub(crate) async fn run(global: &Global, command: SnmpCommand) -> Result<(), CliError> {
    match command {
        SnmpCommand::Status => {
            let answer = global.client()?.snmp_status(ReadLevel::Local).await?;
            output::answer(global.json, &answer, agent_table)
        }
    }
}

fn state(agent: &SnmpAgent) -> String {
    let Some(service) = &agent.service else { return "unknown".to_owned() };
    let problems = Vec::from_iter(service.problem.iter().chain(&agent.problems).cloned());
    if !problems.is_empty() {
        problems.join("; ")
    } else if service.running {
        "running".to_owned()
    } else if service.enabled {
        "starting".to_owned()
    } else {
        "off".to_owned()
    }
}

fn agent_table(status: &SnmpStatus) -> String {
    let mut table = output::table(&["NODE", "ADDRESS", "ENGINE ID", "STATE"]);
    for agent in &status.agents {
        let state = if status.enabled { state(agent) } else { "off".to_owned() };
        table.add_row([&agent.node, &agent.address.to_string(), &agent.engine_id, &state]);
    }
    output::rows(&table)
}
