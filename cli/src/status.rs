//! `bngctl status` and `bngctl doctor`: what the health checks have found.

use crate::error::CliError;
use crate::format::time;
use crate::global::Global;
use crate::login::now_s;
use crate::{group, output};
use api::model::UnixMs;
use api::text::impact;
use api::types::ClusterStatus;
use api::types::problem::{Acknowledgement, Diagnosis, Problem, ProblemSeverity, ReturnPath};

pub(crate) async fn run(global: &Global) -> Result<(), CliError> {
    let answer = global.client()?.cluster().await?;
    output::answer(global.json, &answer, text)?;
    let is_critical = |problem: &Problem| problem.severity == ProblemSeverity::Critical;
    if answer.data.problems.iter().any(is_critical) {
        Err(CliError::Unhealthy("a critical problem"))
    } else {
        Ok(())
    }
}

pub(crate) async fn doctor(global: &Global) -> Result<(), CliError> {
    let answer = global.client()?.diagnose().await?;
    output::answer(global.json, &answer, diagnosis)?;
    if answer.data.problems.is_empty() { Ok(()) } else { Err(CliError::Unhealthy("a problem")) }
}

/// Formats a problem: its cause and ID, and below them the details.
fn describe(problem: &Problem, now: UnixMs) -> String {
    let mut heading = format!("{}: {}", problem.severity.label(), problem.cause);
    // What only `doctor` finds has no ID.
    if !problem.id.is_empty() {
        heading = format!("{heading} [{}]", problem.id);
    }
    let mut lines = vec![heading];
    lines.extend(impact(problem, now));
    lines.push(match &problem.acknowledgement {
        Some(Acknowledgement { by, until, reason, .. }) => {
            format!("By {by} until {}: {reason}", time(*until))
        }
        None => problem.next_step.clone(),
    });
    lines.join("\n  ")
}

fn list(problems: &[Problem]) -> String {
    let now = UnixMs(now_s() * 1000);
    Vec::from_iter(problems.iter().map(|problem| describe(problem, now))).join("\n")
}

/// Formats the acknowledged warnings, and then the problems that count.
fn problems(open: &[Problem], acknowledged: &[Problem]) -> String {
    let mut paragraphs = Vec::new();
    if !acknowledged.is_empty() {
        paragraphs.push(format!("Acknowledged:\n{}", list(acknowledged)));
    }
    if !open.is_empty() {
        paragraphs.push(list(open));
    } else if acknowledged.is_empty() {
        paragraphs.push("No problems found.".to_owned());
    } else {
        paragraphs.push("No other problems found.".to_owned());
    }
    paragraphs.join("\n\n")
}

fn text(status: &ClusterStatus) -> String {
    let problems = problems(&status.problems, &status.acknowledged);
    format!("{problems}\n\n{}", group::group_table(&status.groups))
}

pub(crate) fn diagnosis(found: &Diagnosis) -> String {
    let mut table = output::table(&["GROUP", "NETWORK", "VIA", "PROBE"]);
    for route in &found.routes {
        let via = route.via.map_or_else(|| "announced".to_owned(), |via| via.to_string());
        let probe = match route.return_path {
            ReturnPath::Works => "came back",
            ReturnPath::ToOneNode => "came back to the node's own address",
            ReturnPath::Missing => "lost",
            ReturnPath::NotTested => "not tested",
        };
        table.add_row([route.group.as_str(), &route.network, &via, probe]);
    }
    let mut paragraphs = Vec::new();
    if !found.notes.is_empty() {
        paragraphs.push(found.notes.join("\n"));
    }
    if !found.routes.is_empty() {
        paragraphs.push(format!("Routes that the core router needs:\n{}", output::rows(&table)));
    }
    if !found.unknown.is_empty() {
        paragraphs.push(format!("Could not be judged:\n  {}", found.unknown.join("\n  ")));
    }
    paragraphs.push(problems(&found.problems, &found.acknowledged));
    paragraphs.join("\n\n")
}
