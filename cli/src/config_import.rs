//! `bngctl config import`: the configuration of accel-ppp, VyOS, RouterOS or LibreQoS.

use crate::error::CliError;
use crate::output;
use api::types::config::text;
use api::types::convert::{ConvertQuery, ConvertReport, SkippedSetting};
use client::Client;
use std::path::PathBuf;

#[derive(clap::Args)]
pub(crate) struct ImportArgs {
    /// The file, or `-` for standard input.
    file: PathBuf,
    /// Report the result without changing the candidate.
    #[arg(long)]
    dry_run: bool,
    /// Import the file although settings that open or shut access, or limit rates, are not taken.
    #[arg(long)]
    acknowledge_access: bool,
    /// The group that gets the pools. Required if there are several.
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// Encoding of the file, such as windows-1251. Default: detected.
    #[arg(long, value_name = "NAME")]
    encoding: Option<String>,
}

/// Formats a title with its lines indented below it; `None` if there are no lines.
fn section(title: &str, lines: impl Iterator<Item = String>) -> Option<String> {
    let lines = Vec::from_iter(lines.map(|line| format!("  {line}")));
    if lines.is_empty() { None } else { Some(format!("{title}:\n{}", lines.join("\n"))) }
}

fn skipped_line(one: &SkippedSetting) -> String {
    let plural = if one.count > 1 { "s" } else { "" };
    let setting = if one.setting.is_empty() { String::new() } else { format!("{}: ", one.setting) };
    format!("line{plural} {}: {setting}{}", one.lines_text(), one.reason)
}

fn summary(report: &ConvertReport) -> String {
    let ConvertReport { format, dry_run, changes, errors, access, customers, .. } = report;
    let skipped_access = report.skipped_access();
    let first_step = if *dry_run && !skipped_access.is_empty() {
        "Nothing was changed. To import without the settings about access, use --acknowledge-access, without --dry-run."
    } else if *dry_run {
        "Nothing was changed. Run the command again without --dry-run."
    } else if errors.is_empty() {
        "`bngctl config commit` applies the candidate, and `bngctl config discard` drops it."
    } else {
        "Correct the errors with `bngctl config set` or `delete`, then commit."
    };
    let mut steps = vec![first_step.to_owned()];
    if *customers > 0 {
        steps.push(format!(
            "Customers in the file: {customers}. After the commit, `bngctl subscriber import` takes them from it."
        ));
    }
    let sections = [
        Some(format!("Read as a configuration of {format}.")),
        section("Access, not taken", skipped_access.into_iter().map(skipped_line)),
        section("Access", access.iter().map(|note| format!("- {note}"))),
        section("Changes", text(changes).lines().map(str::to_owned)),
        section("Not taken", report.skipped_others().into_iter().map(skipped_line)),
        section("To check", report.other_notes().iter().map(|note| format!("- {note}"))),
        section(
            "Errors",
            errors.iter().map(|error| format!("! {}: {}", error.path, error.message)),
        ),
        section("Next", steps.into_iter()),
    ];
    Vec::from_iter(sections.into_iter().flatten()).join("\n\n")
}

pub(crate) async fn run(json: bool, client: &Client, args: ImportArgs) -> Result<(), CliError> {
    let ImportArgs { file, dry_run, acknowledge_access, group, encoding } = args;
    let file = crate::import_file::read_import(&file)?;
    let query = ConvertQuery { dry_run, acknowledge_access, group, encoding };
    // The API would refuse the import with only a list of errors. The operator needs the whole report to decide.
    if !dry_run && !acknowledge_access {
        let preview = ConvertQuery { dry_run: true, ..query.clone() };
        let answer = client.config_convert(file.clone(), &preview).await?;
        if !answer.data.skipped_access().is_empty() {
            output::answer(json, &answer, summary)?;
            let why = "settings that open or shut access, or limit rates, are not taken: see the top of the report";
            return Err(CliError::Refused(why.to_owned()));
        }
    }
    let answer = client.config_convert(file, &query).await?;
    output::answer(json, &answer, summary)?;
    match answer.data.errors.len() {
        0 => Ok(()),
        count => Err(CliError::Refused(format!("{count} errors prevent a commit"))),
    }
}
