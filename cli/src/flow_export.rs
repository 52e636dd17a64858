//! `bngctl flow-export`: export of sampled flows.

use crate::error::CliError;
use crate::format::{or_dash, time};
use crate::global::Global;
use crate::output;
use api::ReadLevel;
use api::types::flow_export::{FlowExportNode, FlowExportStatus};
use clap::Subcommand;

#[derive(Subcommand)]
pub(crate) enum FlowExportCommand {
    /// Show what each data node has sent to each collector, its errors and its lost samples.
    ///
    /// The counters restart with the daemon, and when `flow_export` changes.
    ///
    /// Example: bngctl flow-export status
    Status,
}

pub(crate) async fn run(global: &Global, command: FlowExportCommand) -> Result<(), CliError> {
    let FlowExportCommand::Status = command;
    let answer = global.client()?.flow_export_status(ReadLevel::Local).await?;
    output::answer(global.json, &answer, table)?;
    if !global.json {
        remarks(&answer.data).into_iter().for_each(output::notice);
    }
    Ok(())
}

/// Returns why the table lacks a node.
fn remarks(status: &FlowExportStatus) -> Vec<String> {
    if status.sampling.is_none() {
        return vec!["flow export is disabled: add to flow_export.collectors".to_owned()];
    }
    let mut remarks = Vec::new();
    for FlowExportNode { node, exporter } in &status.nodes {
        let Some(exporter) = exporter else {
            remarks.push(format!("{node} does not respond"));
            continue;
        };
        if let Some(failure) = &exporter.failure {
            remarks.push(format!("{node} exports no flows: {failure}"));
        }
    }
    remarks
}

fn table(status: &FlowExportStatus) -> String {
    let mut table = output::table(&[
        "NODE",
        "COLLECTOR",
        "ADDRESS",
        "SOURCE",
        "SAMPLES",
        "LOST SAMPLES",
        "RECORDS",
        "DATAGRAMS",
        "ERRORS",
        "LAST ERROR",
    ]);
    for FlowExportNode { node, exporter } in &status.nodes {
        let Some(exporter) = exporter else { continue };
        for one in &exporter.collectors {
            let names = [node.clone(), one.name.clone(), or_dash(one.address), or_dash(one.source)];
            let counts =
                [exporter.samples, exporter.samples_lost, one.records, one.datagrams, one.errors];
            let error = one.last_error_at.zip(one.last_error.as_ref());
            let error = or_dash(error.map(|(at, why)| format!("{}: {why}", time(at))));
            table.add_row(names.into_iter().chain(counts.map(|n| n.to_string())).chain([error]));
        }
    }
    output::rows(&table)
}
