//! `bngctl uplink`: multi-WAN gateway health and flows.

use crate::error::CliError;
use crate::format::or_dash;
use crate::global::Global;
use crate::output;
use api::types::uplinks::{UplinkFlowList, UplinkStatus};
use clap::Subcommand;

#[derive(Subcommand)]
pub(crate) enum UplinkCommand {
    /// Show each gateway's health on each data node, and the groups that use it.
    ///
    /// Example: bngctl uplink status
    Status,
    /// List subscriber flows with their gateways.
    ///
    /// Example: bngctl uplink flows
    Flows,
    /// Restart the flows of the subscribers that a policy routes, so that source NAT rules choose their address again.
    ///
    /// Example: bngctl uplink migrate all
    Migrate {
        /// The policy's ID.
        policy: String,
    },
}

pub(crate) async fn run(global: &Global, command: UplinkCommand) -> Result<(), CliError> {
    let client = global.client()?;
    let json = global.json;
    match command {
        UplinkCommand::Status => output::answer(json, &client.uplinks().await?, status),
        UplinkCommand::Flows => output::answer(json, &client.uplink_flows().await?, flows),
        UplinkCommand::Migrate { policy } => {
            output::answer(json, &client.migrate_flows(&policy).await?, |done| {
                format!("flows restarted: {}", done.killed)
            })
        }
    }
}

fn status(all: &UplinkStatus) -> String {
    let mut table =
        output::table(&["NODE", "GATEWAY", "STATE", "RTT", "LOSS", "USED BY", "PROBLEM"])
            .csv_title("RTT", "TIME")
            .csv_title("USED BY", "CARRIES");
    for node in &all.nodes {
        for (id, health) in &node.gateways {
            let groups = node.groups.iter().filter(|(_, active)| active.contains(id));
            let groups = groups.map(|(group, _)| group.clone()).reduce(|all, one| all + "," + &one);
            table.add_row([
                node.node.clone(),
                id.clone(),
                health.state.label().to_owned(),
                or_dash(health.rtt_ms.map(|ms| format!("{ms:.1} ms"))),
                or_dash(health.loss_pct.map(|loss| format!("{loss:.0} %"))),
                or_dash(groups),
                or_dash(health.problem.as_ref()),
            ]);
        }
        if let Some(problem) = &node.problem {
            table.add_row([&node.node, "-", "-", "-", "-", "-", problem]);
        }
    }
    output::rows(&table)
}

fn flows(all: &UplinkFlowList) -> String {
    let mut table = output::table(&["PROTOCOL", "FROM", "TO", "ROUTED BY", "GATEWAYS"])
        .csv_title("ROUTED BY", "BY");
    for flow in &all.flows {
        let by = flow.way.by.as_deref().unwrap_or("host routes");
        let gateways = flow.way.gateways.join(",");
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
