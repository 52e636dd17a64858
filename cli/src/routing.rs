//! `bngctl routing`: BGP and OSPF neighbours, and what the nodes announce.

use crate::error::CliError;
use crate::format::or_dash;
use crate::global::Global;
use crate::output;
use api::types::routing::{NodeRouting, RoutingStatus};
use clap::Subcommand;

#[derive(Clone, Copy, Subcommand)]
pub(crate) enum RoutingCommand {
    /// List the BGP and OSPF neighbours of each data node.
    ///
    /// Example: bngctl routing neighbors
    #[command(visible_alias = "neighbours")]
    Neighbors,
    /// List the networks that each data node announces. On a routed core the active node has the lowest metric.
    ///
    /// Example: bngctl routing announced
    Announced,
}

pub(crate) async fn run(global: &Global, command: RoutingCommand) -> Result<(), CliError> {
    let answer = global.client()?.routing().await?;
    match command {
        RoutingCommand::Neighbors => output::answer(global.json, &answer, neighbors),
        RoutingCommand::Announced => output::answer(global.json, &answer, announced),
    }
}

fn neighbors(status: &RoutingStatus) -> String {
    let mut table = output::table(&[
        "NODE",
        "PROTOCOL",
        "NEIGHBOUR",
        "AS",
        "STATE",
        "SECONDS",
        "RECEIVED",
        "SENT",
    ]);
    let mut warnings = String::new();
    for NodeRouting { node, routing } in &status.nodes {
        let Some(routing) = routing else {
            table.add_row([
                node.as_str(),
                "-",
                "-",
                "-",
                "the node does not respond",
                "-",
                "-",
                "-",
            ]);
            continue;
        };
        for one in &routing.neighbors {
            table.add_row([
                node.clone(),
                one.protocol.to_string(),
                one.name.clone(),
                or_dash(one.remote_as),
                one.state.clone(),
                one.uptime_s.to_string(),
                or_dash(one.prefixes_received),
                or_dash(one.prefixes_sent),
            ]);
        }
        warnings.extend(routing.warnings.iter().map(|warning| format!("\n~ {node}: {warning}")));
    }
    output::rows(&table) + &warnings
}

fn announced(status: &RoutingStatus) -> String {
    let mut table = output::table(&["NODE", "PREFIX", "GROUP", "METRIC"]);
    for NodeRouting { node, routing } in &status.nodes {
        for one in routing.iter().flat_map(|routing| &routing.announced) {
            table.add_row([
                node.clone(),
                one.prefix.clone(),
                one.group.clone(),
                or_dash(one.metric),
            ]);
        }
    }
    output::rows(&table)
}
