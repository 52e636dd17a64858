//! `bngctl status` and `bngctl doctor`: what the health checks have found.

use crate::error::CliError;
use crate::global::Global;
use crate::{group, output};
use api::types::ClusterStatus;
use api::types::problem::{Diagnosis, Problem, ProblemSeverity, ReturnPath};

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

fn problems(all: &[Problem]) -> String {
    let describe = |p: &Problem| format!("{}: {}\n  {}", p.severity.label(), p.cause, p.next_step);
    let lines: Vec<String> = all.iter().map(describe).collect();
    if lines.is_empty() { "No problems found.".to_owned() } else { lines.join("\n") }
}

fn text(status: &ClusterStatus) -> String {
    format!("{}\n\n{}", problems(&status.problems), group::group_table(&status.groups))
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
    paragraphs.push(problems(&found.problems));
    paragraphs.join("\n\n")
}
