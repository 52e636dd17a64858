//! What only root can do. systemd runs it as a unit of the package, whose name says the whole order (`deploy/machine/job`).

use api::ApiError;
use api::types::updates::MachineJob;
use gateway::clock;
use gateway::peer::NodeContext;
use gateway::services::{has_units, systemctl};
use std::time::Duration;

/// Where jobs leave what they have to say.
const FOLDER: &str = "/var/lib/tandem-machine";
/// How long a caller waits for one.
const PATIENCE: Duration = Duration::from_secs(20);

fn unit(order: &str) -> String {
    format!("tandem-machine@{order}.service")
}

/// A file that jobs have written; empty where there is none.
pub fn said(name: &str) -> String {
    std::fs::read_to_string(format!("{FOLDER}/{name}")).unwrap_or_default()
}

/// The last ones, the newest first.
pub fn history() -> Vec<MachineJob> {
    let job = |line: &str| {
        let mut fields = line.splitn(4, '\t');
        let (at, action) = (fields.next()?.parse().ok()?, fields.next()?.to_owned());
        Some(MachineJob {
            at,
            action,
            is_done: fields.next()? == "done",
            details: fields.next()?.to_owned(),
        })
    };
    said("history").lines().rev().filter_map(job).collect()
}

/// Refuses orders to a machine that is not this node's, or has no jobs.
pub fn possible(local: &NodeContext) -> Result<(), ApiError> {
    if local.has_kernel() && has_units() {
        return Ok(());
    }
    let node = &local.config.name;
    Err(ApiError::conflict(format!(
        "node {node} does not run as the package's bngd.service, so the machine below it is not its own"
    )))
}

/// Whether a job of these orders runs now; `*` stands for any words.
pub async fn is_running(order: &str) -> bool {
    has_units()
        && systemctl(&["list-units", "--no-legend", "--state=activating", &unit(order)])
            .await
            .is_ok_and(|units| !units.trim().is_empty())
}

/// Has the machine do something: an action, and words of letters, digits, `.` and `:`. Returns what came of it; `None` while it goes on.
pub async fn run(
    local: &NodeContext,
    action: &str,
    words: &[String],
) -> Result<Option<String>, ApiError> {
    possible(local)?;
    let order: Vec<_> = [action].into_iter().chain(words.iter().map(String::as_str)).collect();
    let (unit, begin) = (unit(&order.join("_")), clock::wall().as_secs());
    let Ok(started) = tokio::time::timeout(PATIENCE, systemctl(&["start", &unit])).await else {
        return Ok(None);
    };
    let job = history().into_iter().find(|job| job.action == action && job.at >= begin);
    match started {
        Ok(_) => Ok(Some(job.map(|job| job.details).unwrap_or_default())),
        Err(why) => {
            let why = job.filter(|job| !job.is_done).map_or(why, |job| job.details);
            Err(ApiError::conflict(format!("the machine of node {}: {why}", local.config.name)))
        }
    }
}
