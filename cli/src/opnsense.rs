//! `bngctl firewall import`: rules from OPNsense or pfSense.

use crate::error::CliError;
use crate::global::Global;
use crate::output;
use api::types::opnsense::{OpnsenseImport, OpnsenseRequest};
use std::io::Read as _;
use std::path::{Path, PathBuf};

/// Import rules, NAT, aliases and routes from the config.xml of OPNsense or pfSense.
///
/// Without --apply it only shows what would be taken, and what not.
///
/// Example: bngctl firewall import config.xml --map opt1=port2 --apply
#[derive(clap::Args)]
pub(crate) struct ImportArgs {
    /// The exported configuration.
    file: PathBuf,
    /// Our interface for one of theirs. By default wan is core and lan is access.
    #[arg(long, value_name = "THEIRS=OURS", value_parser = mapping)]
    map: Vec<(String, String)>,
    /// Commit the changes. They roll back after five minutes unless you run `bngctl config commit`.
    #[arg(long)]
    apply: bool,
}

fn mapping(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=')
        .map(|(theirs, ours)| (theirs.to_owned(), ours.to_owned()))
        .ok_or("is not like opt1=port2")
}

/// Reads a file, which old versions save in Latin-1. The node refuses one that is too large.
fn read(path: &Path) -> std::io::Result<String> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?
        .take(OpnsenseRequest::XML_BYTES_MAX as u64 + 1)
        .read_to_end(&mut bytes)?;
    Ok(import::text::decode(&bytes, None).text)
}

fn report(import: &OpnsenseImport, is_applied: bool) -> String {
    let counts = &import.counts;
    let mut lines = vec![format!(
        "{}: {} rules, {} aliases, {} NAT rules, {} routes",
        if is_applied { "imported" } else { "would import" },
        counts.rules,
        counts.aliases,
        counts.nat_port_forwards + counts.nat_outbound + counts.nat_one_to_one,
        counts.static_routes
    )];
    lines.extend(import.skipped.iter().map(|line| format!("not taken: {line}")));
    if import.commit_confirm_started {
        lines.push("next: `bngctl config commit` within five minutes".to_owned());
    }
    if !is_applied {
        lines.push("next: add --json to see each change, or --apply to commit them".to_owned());
    }
    lines.join("\n")
}

pub(crate) async fn run(
    global: &Global,
    ImportArgs { file, map, apply }: ImportArgs,
) -> Result<(), CliError> {
    let xml = read(&file).map_err(|error| CliError::file(&file, error))?;
    let client = global.client()?;
    let request = OpnsenseRequest {
        xml,
        interface_map: map.into_iter().collect(),
        ..OpnsenseRequest::default()
    };
    let answer = if apply {
        client.import_opnsense(&request).await?
    } else {
        client.preview_opnsense(&request).await?
    };
    output::answer(global.json, &answer, |import| report(import, apply))
}
