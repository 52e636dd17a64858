//! `bngctl session quality`: the worst places and lines.

use super::past::{milliseconds, step_cells};
use crate::error::CliError;
use crate::format::{or_dash, time};
use crate::global::Global;
use crate::output;
use api::types::quality::{LineQuality, PlaceQuality, percent};

#[derive(clap::Args)]
pub(crate) struct QualityArgs {
    /// Show the last 24 hours of this place.
    place: Option<String>,
    /// List the lines that lose the most, instead of the places. With a place, list its lines.
    #[arg(long)]
    lines: bool,
}

pub(super) async fn run(global: &Global, args: QualityArgs) -> Result<(), CliError> {
    if let Some(place) = &args.place
        && !args.lines
    {
        return history(global, place).await;
    }
    let answer = global.client()?.quality(args.place.as_deref()).await?;
    if let Some(place) = &args.place
        && answer.data.lines.is_empty()
    {
        let why =
            format!("no line is online at {place:?}; `bngctl session quality` lists the places");
        return Err(CliError::NotFound(why));
    }
    output::answer(global.json, &answer, |report| {
        if args.lines { lines(&report.lines) } else { places(&report.places) }
    })?;
    if answer.data.interval_s == 0 {
        output::notice(
            "Probes are off, so only PPP keepalives are counted. Delete line_probes.interval_s to switch them on.",
        );
    }
    Ok(())
}

async fn history(global: &Global, place: &str) -> Result<(), CliError> {
    let answer = global.client()?.place(place).await?;
    if answer.data.steps.is_empty() {
        let why = format!("{place:?} has no history; `bngctl session quality` lists the places");
        return Err(CliError::NotFound(why));
    }
    output::answer(global.json, &answer, |history| {
        let mut table = output::table(&["FROM", "DOWN", "UP", "RTT", "LOSS"]);
        for step in &history.steps {
            table.add_row(step_cells(step));
        }
        output::rows(&table)
    })
}

fn places(places: &[PlaceQuality]) -> String {
    let mut table =
        output::table(&["PLACE", "LINES", "SILENT", "LOSSY", "LOSS", "RTT", "OUTAGE SINCE"]);
    for place in places {
        table.add_row([
            place.name.clone(),
            place.lines.to_string(),
            place.silent.to_string(),
            place.lossy.to_string(),
            percent(place.loss_permille),
            milliseconds(place.rtt_ms),
            or_dash(place.outage_since.map(time)),
        ]);
    }
    output::rows(&table)
}

fn lines(lines: &[LineQuality]) -> String {
    let mut table = output::table(&["USER", "PLACE", "LOSS", "RTT", "FINDING"]);
    for line in lines {
        table.add_row([
            line.username.clone(),
            or_dash(line.place.as_ref()),
            or_dash(line.loss_permille.map(percent)),
            milliseconds(line.rtt_ms),
            line.summary.clone(),
        ]);
    }
    output::rows(&table)
}

/// Returns the rows of `session show`.
pub(super) fn rows(line: &LineQuality) -> Vec<(&'static str, String)> {
    let mut rows = vec![("line", line.summary.clone())];
    if let Some(loss) = line.loss_permille {
        rows.push(("probes", format!("{}, {} lost", milliseconds(line.rtt_ms), percent(loss))));
    }
    rows
}
