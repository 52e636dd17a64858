//! `bngctl subscriber import`.

mod dialog;

use crate::error::CliError;
use crate::import_file::read_import;
use crate::output;
use api::text::title_key;
use api::types::FieldError;
use api::types::import::{ImportColumn, ImportProgress, ImportQuery, ImportReport, Sample};
use clap::Args;
use client::{Answer, Client, ClientError};
use import::customer_file::Field;
use indicatif::{ProgressBar, ProgressStyle};
use std::io::IsTerminal as _;
use std::path::PathBuf;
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
    /// Encoding of the file, such as windows-1251. Default: detected.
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
    /// Read this sheet of a workbook, by name or number. Repeatable.
    #[arg(long, value_name = "SHEET")]
    sheet: Vec<String>,
    /// Leave out the rows that have neither a username nor a MAC address.
    #[arg(long)]
    skip_unnamed: bool,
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

pub(super) async fn run(json: bool, client: &Client, args: ImportArgs) -> Result<(), CliError> {
    let file = read_import(&args.file)?;
    let sheets = Vec::from_iter(args.sheet.iter().map(|name| title_key(name)));
    let mut query = ImportQuery {
        dry_run: args.dry_run,
        preview: false,
        encoding: args.encoding,
        rate_unit: args.rate_unit,
        columns: joined(&args.column),
        states: joined(&args.state),
        plans: joined(&args.plan),
        ignore_future_expiry: args.ignore_future_expiry,
        sheets: joined(&sheets),
        skip_unnamed: args.skip_unnamed,
    };
    let can_ask = !json
        && args.file.as_os_str() != "-"
        && std::io::stdin().is_terminal()
        && std::io::stdout().is_terminal();

    let mut outcome = send(client, &file, &query).await;
    if can_ask
        && file_errors(&outcome).is_some()
        && dialog::settle(client, &file, &mut query).await?
    {
        outcome = send(client, &file, &query).await;
    }
    if !json && let Some(errors) = file_errors(&outcome) {
        return Err(CliError::Refused(format!("nothing was imported\n{}", error_lines(errors))));
    }
    output::answer(json, &outcome?, summary)
}

/// Sends the file, and shows the node's progress.
async fn send(
    client: &Client,
    file: &[u8],
    query: &ImportQuery,
) -> Result<Answer<ImportReport>, ClientError> {
    // The bar is drawn only if standard error is a terminal.
    let style = ProgressStyle::with_template("{bar:30} {elapsed} {msg}").expect("a valid template");
    let bar = ProgressBar::new(100).with_style(style).with_message("sending");
    bar.enable_steady_tick(Duration::from_millis(200));
    let outcome = client.import_users(file.to_vec(), query, |progress| show(&bar, progress)).await;
    bar.finish_and_clear();
    outcome
}

/// Returns the questions and errors, if the node has refused the file or the options.
fn file_errors(outcome: &Result<Answer<ImportReport>, ClientError>) -> Option<&[FieldError]> {
    match outcome {
        Err(ClientError::Api { body, .. }) if !body.errors.is_empty() => Some(&body.errors),
        Ok(_) | Err(_) => None,
    }
}

fn error_lines(errors: &[FieldError]) -> String {
    let lines = errors.iter().map(|error| format!("  {}: {}", error.path, error.message));
    lines.collect::<Vec<_>>().join("\n")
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

/// Returns `TITLE=FIELD` for a column that is imported.
fn mapping(column: &ImportColumn) -> Option<String> {
    let field = column.field.as_deref()?;
    if field == Field::Skip.name() { None } else { Some(format!("{}={field}", column.title)) }
}

fn summary(report: &ImportReport) -> String {
    let ImportReport { added, changed, unchanged, skipped, encoding, unused, .. } = report;
    let prefix = if report.dry_run { "nothing was written; dry run: " } else { "" };
    let mut lines = vec![
        format!("{prefix}{added} added, {changed} changed, {unchanged} unchanged"),
        format!("states: {}", report.states),
    ];
    if *skipped > 0 {
        lines.push(format!("rows left out: {skipped}"));
    }
    let lists = [
        ("let in", &report.let_in),
        ("suspended or restricted", &report.suspended),
        ("changed", &report.updated),
        ("plans that are not configured, and so are not stored", &report.unknown_plans),
        ("warnings", &report.warnings),
    ];
    lines.extend(lists.into_iter().filter_map(|(label, sample)| names(label, sample)));
    if encoding != "UTF-8" {
        lines.push(format!("read as {encoding}: check names with accented letters"));
    }
    let read = Vec::from_iter(report.columns.iter().filter_map(mapping));
    if !read.is_empty() {
        lines.push(format!("columns: {}", read.join(", ")));
    }
    if !unused.is_empty() {
        lines.push(format!("ignored columns: {}", unused.join(", ")));
    }
    lines.join("\n")
}
