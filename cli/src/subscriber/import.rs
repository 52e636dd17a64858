//! `bngctl subscriber import`.

use crate::error::CliError;
use crate::output;
use api::text::title_key;
use api::types::import::{FILE_BYTES_MAX, ImportProgress, ImportQuery, ImportReport, Sample};
use clap::Args;
use client::Client;
use indicatif::{ProgressBar, ProgressStyle};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Number of names printed for each list of the report.
const NAMES_SHOWN: usize = 10;
/// The share of the progress bar at which checking begins and ends, in percent.
const CHECKING: (usize, usize) = (20, 60);

#[derive(Args)]
pub(crate) struct ImportArgs {
    /// The file, or `-` for standard input.
    file: PathBuf,
    /// Report the result without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Encoding of the file, such as windows-1251. Default: Unicode, or else windows-1252.
    #[arg(long, value_name = "NAME")]
    encoding: Option<String>,
    /// Unit of the rates that have none in their cell or title: bit, k, M or G.
    #[arg(long, value_name = "UNIT")]
    rate_unit: Option<String>,
    /// Give a column, by title or number, a field such as username, rate_down or note, or `skip` it. Repeatable.
    #[arg(long, value_name = "COLUMN=FIELD", value_parser = pair)]
    column: Vec<String>,
    /// Read a state value as active, suspended or restricted, or `skip` its rows. Repeatable.
    #[arg(long, value_name = "VALUE=STATE", value_parser = pair)]
    state: Vec<String>,
    /// Rename a plan of the file. Repeatable.
    #[arg(long, value_name = "VALUE=PLAN", value_parser = pair)]
    plan: Vec<String>,
    /// Accept expiry dates in the future, although nobody is suspended on that day.
    #[arg(long)]
    ignore_future_expiry: bool,
}

/// Normalises `NAME=VALUE`, so that the name contains no separator.
fn pair(text: &str) -> Result<String, &'static str> {
    let (name, value) = text.rsplit_once('=').ok_or("it has no `=`")?;
    Ok(format!("{}={value}", title_key(name)))
}

/// Joins the values of a repeated flag for the query; `None` if the flag is absent.
fn joined(pairs: &[String]) -> Option<String> {
    if pairs.is_empty() { None } else { Some(pairs.join(",")) }
}

/// Reads a file to import, or standard input for `-`.
pub(crate) fn read_import(file: &Path) -> Result<Vec<u8>, CliError> {
    let is_stdin = file.as_os_str() == "-";
    let name = if is_stdin { Path::new("standard input") } else { file };
    let input: Box<dyn Read> = if is_stdin {
        Box::new(std::io::stdin())
    } else {
        Box::new(std::fs::File::open(file).map_err(|error| CliError::file(name, error))?)
    };
    let mut all = Vec::new();
    // One byte more than the limit shows that the file is too large.
    let read = input.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut all);
    if read.map_err(|error| CliError::file(name, error))? > FILE_BYTES_MAX {
        let cause = format!("is larger than {} MiB; split it", FILE_BYTES_MAX >> 20);
        return Err(CliError::file(name, cause));
    }
    Ok(all)
}

pub(super) async fn run(json: bool, client: &Client, args: ImportArgs) -> Result<(), CliError> {
    let file = read_import(&args.file)?;
    let query = ImportQuery {
        dry_run: args.dry_run,
        preview: false,
        encoding: args.encoding,
        rate_unit: args.rate_unit,
        columns: joined(&args.column),
        states: joined(&args.state),
        plans: joined(&args.plan),
        ignore_future_expiry: args.ignore_future_expiry,
    };
    // The bar is drawn only if standard error is a terminal.
    let style = ProgressStyle::with_template("{bar:30} {elapsed} {msg}").expect("a valid template");
    let bar = ProgressBar::new(100).with_style(style).with_message("sending");
    bar.enable_steady_tick(Duration::from_millis(200));
    let answer = client.import_users(file, &query, |progress| show(&bar, progress)).await;
    bar.finish_and_clear();
    output::answer(json, &answer?, summary)
}

fn show(bar: &ProgressBar, progress: &ImportProgress) {
    let (from, to) = CHECKING;
    let (percent, message) = match progress {
        ImportProgress::Reading => (from / 2, "reading".to_owned()),
        ImportProgress::Checking { done, total } => {
            (from + (to - from) * done / total.max(&1), format!("checking {done} of {total}"))
        }
        ImportProgress::Writing => (to, "writing".to_owned()),
        ImportProgress::Done { .. } | ImportProgress::Failed { .. } => return,
    };
    bar.set_position(percent as u64);
    bar.set_message(message);
}

/// Formats one list of the report as a line; `None` if the list is empty.
fn names(label: &str, Sample { count, first }: &Sample) -> Option<String> {
    if *count == 0 {
        return None;
    }
    let shown = &first[..first.len().min(NAMES_SHOWN)];
    let more = count.saturating_sub(shown.len());
    let more = if more > 0 { format!(" and {more} more") } else { String::new() };
    Some(format!("{label}: {}{more}", shown.join(", ")))
}

fn summary(report: &ImportReport) -> String {
    let ImportReport { added, changed, unchanged, skipped, encoding, unused, .. } = report;
    let prefix = if report.dry_run { "nothing was written; dry run: " } else { "" };
    let mut lines =
        vec![format!("{prefix}{added} added, {changed} changed, {unchanged} unchanged")];
    if *skipped > 0 {
        lines.push(format!("rows left out: {skipped}"));
    }
    let lists = [
        ("let in", &report.let_in),
        ("suspended or restricted", &report.suspended),
        ("changed", &report.updated),
        ("plans that are not configured, and so set no rate", &report.unknown_plans),
        ("warnings", &report.warnings),
    ];
    lines.extend(lists.into_iter().filter_map(|(label, sample)| names(label, sample)));
    if encoding != "UTF-8" {
        lines.push(format!("read as {encoding}: check names with accented letters"));
    }
    if !unused.is_empty() {
        lines.push(format!("ignored columns: {}", unused.join(", ")));
    }
    lines.join("\n")
}
