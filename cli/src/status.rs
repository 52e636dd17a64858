//! `bngctl status`: what the health checks have found.

use crate::error::CliError;
use crate::global::Global;
use crate::{group, output};
use api::types::ClusterStatus;
use api::types::problem::{Problem, ProblemSeverity};

pub(crate) async fn run(global: &Global) -> Result<(), CliError> {
    let answer = global.client()?.cluster().await?;
    output::answer(global.json, &answer, text)?;
    let is_critical = |problem: &Problem| problem.severity == ProblemSeverity::Critical;
    if answer.data.problems.iter().any(is_critical) { Err(CliError::Unhealthy) } else { Ok(()) }
}

fn text(status: &ClusterStatus) -> String {
    let describe = |p: &Problem| format!("{}: {}\n  {}", p.severity.label(), p.cause, p.next_step);
    let problems: Vec<String> = status.problems.iter().map(describe).collect();
    let problems =
        if problems.is_empty() { "No problems found.".to_owned() } else { problems.join("\n") };
    format!("{problems}\n\n{}", group::group_table(&status.groups))
}
