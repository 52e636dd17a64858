//! Samples subscribers' traffic and the use of pools. Every node has these for the whole cluster.

use super::float;
use gateway::member::Member;
use model::DownAndUp;

/// Maximum number of series; each takes 100 kB.
const SERIES_MAX: usize = 512;

fn percent(used: u64, total: u64) -> f64 {
    100.0 * float(used) / float(total.max(1))
}

/// Returns the download and the upload series of `name`.
fn traffic(name: &str, bps: DownAndUp<u64>) -> [(String, f64); 2] {
    [(format!("{name}.bps_down"), float(bps.down)), (format!("{name}.bps_up"), float(bps.up))]
}

/// Returns the name and current value of each series.
pub(super) fn sample(member: &Member) -> Vec<(String, f64)> {
    let state = member.context.store.state();
    let rates = member.line_history.group_rates();
    let total = rates.values().fold(DownAndUp::both(0_u64), |sum, rate| sum.saturating_add(*rate));
    let mut values = traffic("subscribers", total).to_vec();
    for group in state.groups() {
        values.extend(traffic(
            &format!("group.{}", group.name),
            rates.get(&group.id).copied().unwrap_or_default(),
        ));
    }
    for name in state.pools().map(|pool| &pool.name).take(SERIES_MAX) {
        if let Some(pool) = state.pool_usage(name) {
            let used = percent(pool.total.saturating_sub(pool.free), pool.total);
            values.push((format!("pool.{name}.addresses_percent"), used));
        }
        if let Some(nat) = state.nat_usage(name) {
            values.push((format!("pool.{name}.blocks_percent"), percent(nat.used, nat.blocks)));
        }
    }
    values.truncate(SERIES_MAX);
    values
}
