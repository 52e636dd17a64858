//! Groups and pools as lists, the format of release 0.1.0. They are converted to the configuration's form.

use super::{GroupInit, PoolInit, RateInit};
use crate::types::config::addressing::{GroupPlan, PORTS_PER_BLOCK};
use crate::types::config::{GroupConfig, NatConfig, PoolConfig, ServiceName};
use config::validator::Validator;
use model::{Pool, RATE_BPS_MAX, Rate};
use std::ops::RangeInclusive;

/// Validates the lists, and returns their groups and pools.
pub(super) fn lists(
    check: &mut Validator,
    groups: &[GroupInit],
    pools: &[PoolInit],
) -> (Vec<GroupPlan>, Vec<Pool>) {
    let group_configs: Vec<_> =
        groups.iter().enumerate().map(|(i, group)| listed_group(check, i, group)).collect();
    let pool_configs: Vec<_> =
        pools.iter().enumerate().map(|(i, pool)| listed_pool(check, i, pool)).collect();
    let groups = Vec::from_iter(groups.iter().map(|group| &*group.name).zip(&group_configs));
    let pools = Vec::from_iter(pools.iter().map(|pool| &*pool.name).zip(&pool_configs));
    check.network_plan(&groups, &pools)
}

/// Validates a rate.
pub(super) fn checked_rate(check: &mut Validator, path: &str, rate: RateInit) -> Rate {
    for (field, bps) in [("down_bps", rate.down_bps), ("up_bps", rate.up_bps)] {
        if bps > RATE_BPS_MAX {
            check.reject(
                format!("{path}.{field}"),
                format!("{bps} is more than {RATE_BPS_MAX} bits per second"),
            );
        }
    }
    Rate { down_bps: rate.down_bps, up_bps: rate.up_bps }
}

/// Narrows a number. If the number is too large, it is reported, and replaced so that the other checks can go on.
fn narrow<T>(check: &mut Validator, path: String, number: u32, range: RangeInclusive<T>) -> T
where
    T: TryFrom<u32> + std::fmt::Display,
{
    T::try_from(number).unwrap_or_else(|_| {
        let (low, high) = range.into_inner();
        check.reject(path, format!("{number} is not {low} to {high}"));
        low
    })
}

fn service(check: &mut Validator, path: String, text: &str) -> Option<ServiceName> {
    match text {
        "pppoe" => Some(ServiceName::Pppoe),
        "dhcp" => Some(ServiceName::Dhcp),
        other => {
            check.reject(path, format!("{other:?} is not \"pppoe\" or \"dhcp\""));
            None
        }
    }
}

fn listed_group(check: &mut Validator, i: usize, group: &GroupInit) -> GroupConfig {
    let at = |field: &str| format!("groups[{i}].{field}");
    let vrid = narrow(check, at("vrid"), group.vrid, 1..=u8::MAX);
    let services = (group.services.iter().enumerate())
        .filter_map(|(k, text)| service(check, at(&format!("services[{k}]")), text))
        .collect();
    GroupConfig {
        preferred: group.preferred.clone(),
        ..GroupConfig::new(
            vrid,
            group.core_address.as_str().into(),
            group.ac_name.clone(),
            services,
        )
    }
}

fn listed_pool(check: &mut Validator, i: usize, pool: &PoolInit) -> PoolConfig {
    let at = |field: &str| format!("pools[{i}].{field}");
    // An unknown service is reported, and replaced so that the other checks can go on.
    let service = service(check, at("service"), &pool.service).unwrap_or(ServiceName::Pppoe);
    let prefix_len = narrow(check, at("prefix_len"), pool.prefix_len, 8..=32);
    let rate = pool.rate.map(|rate| checked_rate(check, &at("rate"), rate));
    let nat = pool.nat.as_ref().map(|nat| NatConfig {
        extra_blocks: nat.extra_blocks,
        ..NatConfig::new(
            nat.public.clone(),
            narrow(check, at("nat.ports_per_block"), nat.ports_per_block, PORTS_PER_BLOCK),
        )
    });
    let range = pool.range.as_str().into();
    let gateway = pool.gateway.as_str().into();
    PoolConfig {
        extra_ranges: pool.extra_ranges.iter().map(|range| range.as_str().into()).collect(),
        dns: pool.dns.iter().map(|server| server.as_str().into()).collect(),
        lease_s: pool.lease_s,
        nat,
        rate_down: rate.map(|rate| rate.down_bps.into()),
        rate_up: rate.map(|rate| rate.up_bps.into()),
        ipv6: pool.ipv6.clone(),
        ..PoolConfig::new(pool.group.clone(), service, range, prefix_len, gateway)
    }
}
