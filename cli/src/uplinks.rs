//! Several ways out.

use crate::error::CliError;
use crate::format::maybe;
use crate::global::Global;
use crate::output;
use api::types::uplinks::{UplinkFlowList, UplinkStatus};
use clap::Subcommand;

#[derive(Subcommand)]
pub(crate) enum UplinkCommand {
    /// How each data node finds the gateways, and which groups use them.
    ///
    /// Example: bngctl uplink status
    Status,
    /// Flows of subscribers with the gateways that they take.
    ///
    /// Example: bngctl uplink flows
    Flows,
}

pub(crate) async fn run(global: &Global, command: UplinkCommand) -> Result<(), CliError> {
    let (client, json) = (global.client()?, global.json);
    match command {
        UplinkCommand::Status => output::answer(json, &client.uplinks().await?, status),
        UplinkCommand::Flows => output::answer(json, &client.uplink_flows().await?, flows),
    }
}

fn status(all: &UplinkStatus) -> String {
    let mut table =
        output::table(&["NODE", "GATEWAY", "STATE", "TIME", "LOSS", "CARRIES", "PROBLEM"]);
    for node in &all.nodes {
        for (id, health) in &node.gateways {
            let groups = node.groups.iter().filter(|(_, active)| active.contains(id));
            let groups = groups.map(|(group, _)| group.clone()).reduce(|all, one| all + "," + &one);
            table.add_row([
                node.node.clone(),
                id.clone(),
                health.state.label().to_owned(),
                maybe(health.rtt_ms.map(|ms| format!("{ms:.1} ms"))),
                maybe(health.loss_pct.map(|loss| format!("{loss:.0} %"))),
                maybe(groups),
                maybe(health.problem.as_ref()),
            ]);
        }
        if let Some(problem) = &node.problem {
            table.add_row([&node.node, "-", "-", "-", "-", "-", problem]);
        }
    }
    output::rows(&table)
}

fn flows(all: &UplinkFlowList) -> String {
    let mut table = output::table(&["PROTOCOL", "FROM", "TO", "BY", "GATEWAYS"]);
    for flow in &all.flows {
        let (by, gateways) = (
            flow.way.by.as_deref().unwrap_or("routes of the machine"),
            flow.way.gateways.join(","),
        );
        table.add_row([
            flow.protocol.clone(),
            flow.src.to_string(),
            flow.dst.to_string(),
            by.to_owned(),
            gateways,
        ]);
    }
    output::rows(&table) + if all.is_partial { "\nthere may be more" } else { "" }
}
