//! The checks of the replicated state: pools, accounting, backups and certificates.

use crate::config::affected::source_nat_warnings;
use api::types::problem::{HealthCheck, Problem};
use context::settings::running;
use model::{SESSIONS_MAX, UnixMs};
use raft_store::State;

/// A resource is nearly used up from this share on.
const FULL_PERCENT: u64 = 90;
/// Accounting records are overdue after this long.
const ACCOUNTING_WAIT_MAX_S: u64 = 300;

pub(super) fn problems(state: &State, now: UnixMs) -> Vec<Problem> {
    let mut all = capacity(state);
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
    all.extend(source_nat_warnings(state, &running(state).config).into_iter().map(|warning| {
        let cause = "A source NAT rule shares its address with CGNAT";
        HealthCheck::Pools.warning(cause, format!("{} {}.", warning.path, warning.message))
    }));
    all.extend(crate::subscribers::webhook::failing(state).map(|(id, error)| {
        let next_step = format!("Cause: {error}. Its events wait, and then become dead letters.");
        HealthCheck::Services.warning(format!("The webhook {id} fails"), next_step)
    }));
    all.extend(crate::config::rollback_problem(state, now));
    all.extend(crate::monitoring::mail::problem(state));
    all.extend(crate::addons::acme::problems(state, now.as_secs()));
    all
}

fn nearly_full(what: &str, used: u64, total: u64, remedy: &str) -> Option<Problem> {
    let is_nearly_full =
        total > 0 && u128::from(used) * 100 >= u128::from(total) * u128::from(FULL_PERCENT);
    if !is_nearly_full {
        return None;
    }
    let next_step = format!("{used} of {total} are in use. {remedy}");
    Some(HealthCheck::Pools.warning(format!("{what} are nearly used up"), next_step))
}

fn capacity(state: &State) -> Vec<Problem> {
    let sessions = state.sessions().len() as u64;
    let remedy = "Further subscribers need another cluster.";
    let mut all = Vec::from_iter(nearly_full(
        "The cluster's sessions",
        sessions,
        SESSIONS_MAX as u64,
        remedy,
    ));
    for name in state.pools().map(|pool| &pool.name) {
        // The name of each resource, with its used and total amount.
        let mut resources = Vec::new();
        // A pool without sessions that has no free address holds only reservations.
        if let Some(usage) = state.pool_usage(name)
            && usage.sessions > 0
        {
            resources.push(("addresses", usage.total - usage.free, usage.total));
        }
        if let Some(usage) = state.nat_usage(name) {
            resources.push(("port blocks", usage.used, usage.blocks));
        }
        for usage in state.ipv6_usage(name) {
            resources.push(("IPv6 prefixes", usage.total - usage.free, usage.total));
        }
        for (what, used, total) in resources {
            all.extend(nearly_full(
                &format!("The {what} of pool {name}"),
                used,
                total,
                "Enlarge the pool, or add another.",
            ));
        }
    }
    all
}
