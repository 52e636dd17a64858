//! Tells whom a rule's addresses single out. A rule that treats all subscribers alike blocks no debtor.

use super::pools::{Pool, is_within, merged, whole};
use super::site::Site;
use api::types::config::ServiceName;
use model::Ipv4Range;
use model::private_block;

/// Whether a range has a whole block of private addresses. Such a rule is against spoofing, not against debtors.
pub(super) fn is_bogon(range: Ipv4Range) -> bool {
    private_block(range.first).is_some_and(|block| range.count() >= whole(block).count())
}

/// Whether one of some [`merged`] ranges has a part of `range`.
fn overlaps(ranges: &[Ipv4Range], range: Ipv4Range) -> bool {
    let next = ranges.partition_point(|other| other.last < range.first);
    ranges.get(next).is_some_and(|other| other.overlaps(range))
}

fn addresses_of<'a>(pools: impl Iterator<Item = &'a Pool>) -> Vec<Ipv4Range> {
    merged(pools.flat_map(|pool| pool.ranges.clone()).collect())
}

/// The addresses that a file's subscribers may have.
pub(super) struct Subscribers {
    /// The addresses of all pools, merged.
    pub(super) pools: Vec<Ipv4Range>,
    dhcp_pools: Vec<Ipv4Range>,
    fixed: Vec<Ipv4Range>,
    uses_radius: bool,
    has_only_assigned_addresses: bool,
}

impl Subscribers {
    /// The site must have its fixed addresses and its RADIUS settings.
    pub(super) fn of(site: &Site, pools: &[Pool]) -> Self {
        let dhcp_pools = pools.iter().filter(|pool| pool.service == ServiceName::Dhcp);
        Self {
            pools: addresses_of(pools.iter()),
            dhcp_pools: addresses_of(dhcp_pools),
            fixed: site.fixed.iter().copied().map(Ipv4Range::from).collect(),
            uses_radius: site.uses_radius(),
            has_only_assigned_addresses: site.has_only_assigned_addresses,
        }
    }

    /// Whether a pool has some of these addresses.
    pub(super) fn is_in_pools(&self, range: Ipv4Range) -> bool {
        overlaps(&self.pools, range)
    }

    /// Whether only PPP pools have some of these addresses.
    pub(super) fn is_only_in_ppp_pools(&self, range: Ipv4Range) -> bool {
        self.is_in_pools(range) && !overlaps(&self.dhcp_pools, range)
    }

    /// Whether subscribers may have some of these addresses.
    pub(super) fn may_have(&self, range: Ipv4Range) -> bool {
        if is_bogon(range) {
            return false;
        }
        // RADIUS may assign addresses outside the pools, such as a private network for debtors.
        let may_be_assigned = private_block(range.first).is_some()
            || (self.has_only_assigned_addresses && range.count() == 1);
        self.is_in_pools(range)
            || overlaps(&self.fixed, range)
            || (self.uses_radius && may_be_assigned)
    }

    /// Whether some [`merged`] ranges have every pool.
    pub(super) fn are_all_in(&self, ranges: &[Ipv4Range]) -> bool {
        !self.pools.is_empty() && self.pools.iter().all(|pool| is_within(ranges, *pool))
    }

    /// Whether some [`merged`] ranges have a part of the pools, and lack another part.
    pub(super) fn are_divided_by(&self, ranges: &[Ipv4Range]) -> bool {
        ranges.iter().any(|range| self.is_in_pools(*range)) && !self.are_all_in(ranges)
    }

    /// Whether a rule for some [`merged`] ranges may match some subscribers, but not all.
    pub(super) fn are_singled_out_by(&self, ranges: &[Ipv4Range]) -> bool {
        // A list of bogons has other private networks too, which are nobody's.
        if ranges.iter().any(|range| is_bogon(*range)) {
            return false;
        }
        ranges.iter().any(|range| self.may_have(*range)) && !self.are_all_in(ranges)
    }
}
