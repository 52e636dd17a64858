//! Groups and pools as lists, the format of release 0.1.0. They are converted to the configuration's form.

use super::{GroupInit, PoolInit};
use crate::types::config::addressing::{GroupPlan, PORTS_PER_BLOCK};
use crate::types::config::{GroupConfig, NatConfig, PoolConfig, ServiceName, rate_text};
use crate::types::validator::Validator;
use model::Pool;
use std::ops::RangeInclusive;

impl Validator {
    /// Validates the lists, and returns their groups and pools.
    pub(super) fn lists(
        &mut self,
        groups: &[GroupInit],
        pools: &[PoolInit],
    ) -> (Vec<GroupPlan>, Vec<Pool>) {
        let group_configs: Vec<_> =
            groups.iter().enumerate().map(|(i, group)| self.listed_group(i, group)).collect();
        let pool_configs: Vec<_> =
            pools.iter().enumerate().map(|(i, pool)| self.listed_pool(i, pool)).collect();
        let groups = Vec::from_iter(groups.iter().map(|group| &*group.name).zip(&group_configs));
        let pools = Vec::from_iter(pools.iter().map(|pool| &*pool.name).zip(&pool_configs));
        self.network_plan(&groups, &pools)
    }

    /// Narrows a number. One that is too large is reported, and replaced so that the other checks can go on.
    fn narrow<T>(&mut self, path: String, number: u32, range: RangeInclusive<T>) -> T
    where
        T: TryFrom<u32> + std::fmt::Display,
    {
        T::try_from(number).unwrap_or_else(|_| {
            let (low, high) = range.into_inner();
            self.reject(path, format!("{number} is not {low} to {high}"));
            low
        })
    }

    fn service(&mut self, path: String, text: &str) -> Option<ServiceName> {
        match text {
            "pppoe" => Some(ServiceName::Pppoe),
            "dhcp" => Some(ServiceName::Dhcp),
            other => {
                self.reject(path, format!("{other:?} is not \"pppoe\" or \"dhcp\""));
                None
            }
        }
    }

    fn listed_group(&mut self, i: usize, group: &GroupInit) -> GroupConfig {
        let at = |field: &str| format!("groups[{i}].{field}");
        let vrid = self.narrow(at("vrid"), group.vrid, 1..=u8::MAX);
        let services = (group.services.iter().enumerate())
            .filter_map(|(k, text)| self.service(at(&format!("services[{k}]")), text))
            .collect();
        GroupConfig {
            preferred: group.preferred.clone(),
            ..GroupConfig::new(vrid, group.core_address.clone(), group.ac_name.clone(), services)
        }
    }

    fn listed_pool(&mut self, i: usize, pool: &PoolInit) -> PoolConfig {
        let at = |field: &str| format!("pools[{i}].{field}");
        let service = self.service(at("service"), &pool.service).unwrap_or(ServiceName::Pppoe);
        let prefix_len = self.narrow(at("prefix_len"), pool.prefix_len, 8..=32);
        let rate = pool.rate.map(|rate| self.rate(&at("rate"), rate));
        let nat = pool.nat.as_ref().map(|nat| NatConfig {
            extra_blocks: nat.extra_blocks,
            ..NatConfig::new(
                nat.public.clone(),
                self.narrow(at("nat.ports_per_block"), nat.ports_per_block, PORTS_PER_BLOCK),
            )
        });
        let (range, gateway) = (pool.range.clone(), pool.gateway.clone());
        PoolConfig {
            extra_ranges: pool.extra_ranges.clone(),
            dns: pool.dns.clone(),
            lease_s: pool.lease_s,
            nat,
            rate_down: rate.map(|rate| rate_text(rate.down_bps)),
            rate_up: rate.map(|rate| rate_text(rate.up_bps)),
            ipv6: pool.ipv6.clone(),
            ..PoolConfig::new(pool.group.clone(), service, range, prefix_len, gateway)
        }
    }
}
