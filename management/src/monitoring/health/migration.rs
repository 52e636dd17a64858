//! The check for a cut-over that has left networks unannounced.

use api::types::config::MigrationConfig;
use api::types::problem::{HealthCheck, Problem};
use ipnet::{IpNet, Ipv4Subnets};
use model::Pool;
use raft_store::State;

/// Returns whether the old gateway keeps any of a pool's own or public networks.
fn is_withheld(pool: &Pool, migration: &MigrationConfig) -> bool {
    let public =
        pool.nat.iter().flat_map(|nat| Ipv4Subnets::new(nat.public.first, nat.public.last, 0));
    pool.ip_networks().chain(public.map(IpNet::V4)).any(|network| migration.withholds(network))
}

/// Reports the pools that have sessions although their networks are said to be the old gateway's.
pub(super) fn problem(state: &State, migration: &MigrationConfig) -> Option<Problem> {
    if migration.old_networks.is_empty() {
        return None;
    }
    let mut names = Vec::new();
    for pool in state.pools() {
        // Beside the old gateway, an operator may route single addresses of an old pool to the group.
        let has_share = state.group(pool.group).is_some_and(|group| group.served_hosts.is_some());
        let has_sessions = state.pool_usage(&pool.name).is_some_and(|usage| usage.sessions > 0);
        if !has_share && has_sessions && is_withheld(pool, migration) {
            names.push(pool.name.as_str());
        }
    }
    if names.is_empty() {
        return None;
    }
    let next_step = format!(
        "`migration.old_networks` has networks of the pools {}. Once the old gateway is off, run \
         `bngctl config delete migration`, and commit.",
        names.join(", ")
    );
    Some(
        HealthCheck::Routing
            .warning("Subscribers are in networks that are not announced", next_step),
    )
}
