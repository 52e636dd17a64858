//! Checks that the address ranges of different pools and groups do not overlap.

use super::{GroupPlan, IndexedPool, Validator};
use model::{Ipv4Range, Ipv6Net, Pool};

/// Returns the key of a pool's `n`-th range.
pub(super) fn range_key(n: usize) -> String {
    n.checked_sub(1).map_or_else(|| "range".to_owned(), |k| format!("extra_ranges[{k}]"))
}

impl Validator {
    pub(super) fn ipv6_overlaps(&mut self, pools: &[IndexedPool]) {
        let networks = |pool: &Pool| -> Vec<Ipv6Net> {
            pool.ipv6.iter().flat_map(|ipv6| ipv6.networks()).collect()
        };
        for (at, IndexedPool { index: i, pool }) in pools.iter().enumerate() {
            let own = networks(pool);
            let hits = |other: &Pool| {
                networks(other).iter().any(|other| own.iter().any(|net| net.overlaps(*other)))
            };
            if let Some(other) = pools[..at].iter().find(|other| hits(&other.pool)) {
                let text = format!("overlaps the IPv6 networks of pool {}", other.pool.name);
                self.reject(format!("pools[{i}].ipv6"), text);
            }
        }
    }

    /// Reports overlaps between core addresses, pool ranges, gateways and CGNAT ranges.
    pub(super) fn overlaps(&mut self, groups: &[GroupPlan], pools: &[IndexedPool]) {
        let mut taken: Vec<(String, Ipv4Range)> = groups
            .iter()
            .map(|g| (format!("the core address of group {}", g.name), g.core_address.into()))
            .collect();
        let range_of = |pool: &Pool| format!("the range of pool {}", pool.name);
        for (at, IndexedPool { index: i, pool }) in pools.iter().enumerate() {
            let shares = |other: &IndexedPool| {
                other.pool.group == pool.group
                    && other
                        .pool
                        .nat
                        .as_ref()
                        .zip(pool.nat.as_ref())
                        .is_some_and(|(a, b)| a.has_blocks_of(b))
            };
            let public = pool.nat.as_ref().filter(|_| !pools[..at].iter().any(shares)).map(|nat| {
                let what = format!(
                    "the public range of pool {}, which only pools of its group with the same range, block size and last port can share",
                    pool.name
                );
                ("nat.public".to_owned(), what, nat.public)
            });
            let ranges =
                pool.ranges().enumerate().map(|(n, range)| (range_key(n), range_of(pool), range));
            for (field, what, range) in ranges.chain(public) {
                // CGNAT may share its own group's core address.
                let own = groups.iter().position(|g| g.id == pool.group && field == "nat.public");
                let others = taken.iter().enumerate().filter(|(at, _)| Some(*at) != own);
                let hit = others.map(|(_, other)| other).find(|(_, t)| t.overlaps(range));
                if let Some((other, _)) = hit {
                    self.reject(format!("pools[{i}].{field}"), format!("overlaps {other}"));
                }
                taken.push((what, range));
            }
        }
        for IndexedPool { index: i, pool } in pools {
            let own = range_of(pool); // reported by `pool_network`
            let hit = taken.iter().find(|(what, t)| *what != own && t.contains(pool.gateway));
            if let Some((what, _)) = hit {
                self.reject(format!("pools[{i}].gateway"), format!("is inside {what}"));
            }
        }
    }
}
