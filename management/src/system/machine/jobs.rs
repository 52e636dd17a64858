//! Privileged host jobs. systemd runs each as root in an instance of the package's template unit; the instance name
//! encodes the command (see `deploy/machine/job`).

use api::ApiError;
use api::types::updates::MachineJob;
use context::{NodeContext, clock};
use services::{has_units, systemctl};
use std::time::Duration;

/// Directory for job output.
const OUTPUT_DIR: &str = "/var/lib/tandem-machine";
/// Maximum time that a caller waits for a job.
const WAIT_MAX: Duration = Duration::from_secs(20);

fn unit(command: &str) -> String {
    format!("tandem-machine@{command}.service")
}

/// Returns a job output file; empty if it does not exist.
pub fn output(name: &str) -> String {
    std::fs::read_to_string(format!("{OUTPUT_DIR}/{name}")).unwrap_or_default()
}

/// Returns the recent jobs, newest first.
pub fn history() -> Vec<MachineJob> {
    output("history").lines().rev().filter_map(parse_job).collect()
}

/// Parses a line of the history: time, action, outcome and details, separated by tabs.
fn parse_job(line: &str) -> Option<MachineJob> {
    let mut fields = line.splitn(4, '\t');
    let at = fields.next()?.parse().ok()?;
    let action = fields.next()?.to_owned();
    let is_done = fields.next()? == "done";
    let details = fields.next()?.to_owned();
    Some(MachineJob { at, action, is_done, details })
}

/// Fails unless this node runs as the packaged service, which provides the job unit.
pub fn check_available(context: &NodeContext) -> Result<(), ApiError> {
    if context.has_kernel() && has_units() {
        return Ok(());
    }
    let node = &context.config.name;
    Err(ApiError::conflict(format!(
        "node {node} does not run as the packaged bngd.service, so it cannot manage its host"
    )))
}

/// Returns whether a job that matches `command` is running; `*` is a wildcard.
pub async fn is_running(command: &str) -> bool {
    has_units()
        && systemctl(&["list-units", "--no-legend", "--state=activating", &unit(command)])
            .await
            .is_ok_and(|units| !units.trim().is_empty())
}

/// Runs `action` with arguments made of letters, digits, `.` and `:`. Returns the job's output, or `None` if it is
/// still running after 20 seconds.
pub async fn run(
    context: &NodeContext,
    action: &str,
    args: &[String],
) -> Result<Option<String>, ApiError> {
    check_available(context)?;
    let command: Vec<_> = [action].into_iter().chain(args.iter().map(String::as_str)).collect();
    let unit = unit(&command.join("_"));
    let start_s = clock::wall().as_secs();
    let Ok(started) = tokio::time::timeout(WAIT_MAX, systemctl(&["start", &unit])).await else {
        return Ok(None);
    };
    let job = history().into_iter().find(|job| job.action == action && job.at >= start_s);
    match started {
        Ok(_) => Ok(Some(job.map(|job| job.details).unwrap_or_default())),
        Err(why) => {
            // A job that has recorded its failure explains it better than systemctl does.
            let why = match job {
                Some(job) if !job.is_done => job.details,
                Some(_) | None => why.to_string(),
            };
            Err(ApiError::conflict(format!(
                "host job failed on node {}: {why}",
                context.config.name
            )))
        }
    }
}
