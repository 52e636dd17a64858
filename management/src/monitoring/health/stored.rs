//! The checks of the replicated state: background work that fails or is overdue.

use crate::config::affected::missing_pool_warnings;
use crate::config::mistakes::{cgnat_errors, schedule_errors};
use api::types::problem::{HealthCheck, Problem};
use context::settings::running;
use model::UnixMs;
use raft_store::State;

/// Accounting records are overdue after this long.
const ACCOUNTING_WAIT_MAX_S: u64 = 300;

pub(super) fn problems(state: &State, now: UnixMs) -> Vec<Problem> {
    let mut all = Vec::new();
    if let Some(oldest) = state.accounting().next()
        && oldest.at.as_secs() + ACCOUNTING_WAIT_MAX_S < now.as_secs()
    {
        let cause = "Accounting records have waited for more than five minutes";
        all.push(HealthCheck::Radius.warning(cause, "See `bngctl radius status`."));
    }
    if running(state).config.s3_backup.enabled
        && let Some(error) = crate::cluster::backup::status(state).error
    {
        all.push(HealthCheck::Backups.warning(
            "The backup to S3 failed",
            format!("Cause: {error}. See `bngctl s3 status`."),
        ));
    }
    // A commit refuses these, but an earlier release has accepted them.
    let firewall = &running(state).config.firewall;
    for error in cgnat_errors(firewall, state) {
        let cause = "A NAT rule shares its ports with CGNAT";
        all.push(HealthCheck::Pools.warning(cause, format!("{} {}.", error.path, error.message)));
    }
    if let Some(error) = schedule_errors(firewall).first() {
        let cause = "A firewall rule has no schedule, so it always blocks or never passes";
        all.push(HealthCheck::Services.warning(cause, format!("The {}.", error.message)));
    }
    all.extend(super::source_nat::problem(&running(state).config, &Vec::from_iter(state.pools())));
    all.extend(super::migration::problem(state, &running(state).config.migration));
    let missing = missing_pool_warnings(state);
    if !missing.is_empty() {
        let sentences =
            missing.iter().map(|warning| format!("{} {}.", warning.path, warning.message));
        let next_step = Vec::from_iter(sentences).join(" ");
        all.push(HealthCheck::Pools.warning("A service has no pool", next_step));
    }
    all.extend(crate::subscribers::webhook::failing(state).map(|(id, error)| {
        let next_step =
            format!("Cause: {error}. Its events wait. Repair the receiver, or remove the webhook.");
        HealthCheck::Services.warning(format!("The webhook {id} fails"), next_step)
    }));
    all.extend(super::unknown_names::problems(state));
    all.extend(crate::config::upgrade::problem(state, now));
    all.extend(crate::config::rollback_problem(state, now));
    all.extend(crate::monitoring::mail::problem(state));
    all.extend(crate::addons::acme::problems(state));
    all
}
