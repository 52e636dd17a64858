//! Checks that the address ranges of different pools and groups do not overlap.
//!
//! An address must have one holder. A *group* is the unit of failover, and its *core address* is its virtual address on
//! the core network. With CGNAT, a pool's subscribers get blocks of ports on the addresses of its *public range*.

use super::{GroupPlan, IndexedPool, Validator};
use model::{Ipv4Range, Ipv6Net, Pool};

/// Returns the key of a pool's `n`-th range.
pub(super) fn range_key(n: usize) -> String {
    if n == 0 { "range".to_owned() } else { format!("extra_ranges[{}]", n - 1) }
}

/// Returns the words for a pool's ranges in an error message.
fn range_label(pool: &Pool) -> String {
    format!("the range of pool {}", pool.name)
}

fn ipv6_networks(pool: &Pool) -> Vec<Ipv6Net> {
    pool.ipv6.iter().flat_map(|ipv6| ipv6.networks()).collect()
}

/// Whether two pools take their CGNAT port blocks from one public range.
fn shares_public_range(pool: &Pool, other: &Pool) -> bool {
    let (Some(nat), Some(other_nat)) = (&pool.nat, &other.nat) else { return false };
    other.group == pool.group && other_nat.has_blocks_of(nat)
}

impl Validator {
    /// Reports each pool whose IPv6 networks overlap those of an earlier pool.
    pub(super) fn ipv6_overlaps(&mut self, pools: &[IndexedPool]) {
        for (at, IndexedPool { index: i, pool }) in pools.iter().enumerate() {
            let own = ipv6_networks(pool);
            let overlapping = pools[..at].iter().find(|earlier| {
                let others = ipv6_networks(&earlier.pool);
                others.iter().any(|other| own.iter().any(|net| net.overlaps(*other)))
            });
            if let Some(other) = overlapping {
                let text = format!("overlaps the IPv6 networks of pool {}", other.pool.name);
                self.reject(format!("pools[{i}].ipv6"), text);
            }
        }
    }

    /// Reports overlaps between core addresses, pool ranges, gateways and CGNAT ranges.
    pub(super) fn overlaps(&mut self, groups: &[GroupPlan], pools: &[IndexedPool]) {
        // The core addresses come first, so a group has the same position here as in `groups`.
        let mut taken: Vec<(String, Ipv4Range)> = groups
            .iter()
            .map(|g| (format!("the core address of group {}", g.name), g.core_address.into()))
            .collect();

        for (at, IndexedPool { index: i, pool }) in pools.iter().enumerate() {
            for (n, range) in pool.ranges().enumerate() {
                if let Some((other, _)) = taken.iter().find(|(_, used)| used.overlaps(range)) {
                    let path = format!("pools[{i}].{}", range_key(n));
                    self.reject(path, format!("overlaps {other}"));
                }
                taken.push((range_label(pool), range));
            }

            let Some(nat) = &pool.nat else { continue };
            // Pools of one group can share a public range if they divide it into the same blocks. The range is checked
            // and recorded only for the first of them, or it would be reported as overlapping itself.
            if pools[..at].iter().any(|earlier| shares_public_range(pool, &earlier.pool)) {
                continue;
            }
            // CGNAT may use its own group's core address, which fails over together with the pool. By default the
            // blocks then leave the higher ports to the nodes.
            let own_core_address = groups.iter().position(|g| g.id == pool.group);
            for (position, (other, used)) in taken.iter().enumerate() {
                if Some(position) != own_core_address && used.overlaps(nat.public) {
                    self.reject(format!("pools[{i}].nat.public"), format!("overlaps {other}"));
                    break;
                }
            }
            let label = format!(
                "the public range of pool {}, which only pools of its group with the same range, block size and last port can share",
                pool.name
            );
            taken.push((label, nat.public));
        }

        // Gateways are checked last, when `taken` has the ranges of all pools. They are not added to it, so pools may
        // share a gateway.
        for IndexedPool { index: i, pool } in pools {
            // `pool_network` has already reported a gateway inside its own pool's range.
            let own = range_label(pool);
            let hit =
                taken.iter().find(|(label, used)| *label != own && used.contains(pool.gateway));
            if let Some((label, _)) = hit {
                self.reject(format!("pools[{i}].gateway"), format!("is inside {label}"));
            }
        }
    }
}
