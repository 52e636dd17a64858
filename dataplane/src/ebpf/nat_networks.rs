//! The networks that translation knows: private ones, whose addresses must not leave towards the core, and those of the addresses that they
//! are translated to. The programs ask for both, so that it holds whatever becomes of the nftables rules.

use crate::config::GroupConfig;
use crate::ebpf::map::absent_is_fine;
use crate::ebpf::map::map_error;
use crate::error::DataplaneError;
use aya::maps::MapData;
use aya::maps::lpm_trie::{Key, LpmTrie};
use ipnet::Ipv4Subnets;
use model::GroupId;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// Prefix length and network address.
pub(crate) type Network = (u8, Ipv4Addr);
/// Networks with what the programs know of each.
pub(crate) type Networks = BTreeMap<Network, u32>;

const MAP: &str = "networks of translation";

/// Returns the networks of the pools with NAT of some groups; the value means nothing.
pub(crate) fn private<'a>(groups: impl IntoIterator<Item = &'a GroupConfig>) -> Networks {
    let pools = groups.into_iter().flat_map(|g| &g.pools);
    pools.filter(|p| p.nat.is_some()).map(|p| ((p.prefix_len, p.network), 1)).collect()
}

/// Returns the networks that the addresses of their port blocks make up, with the slot of each group.
pub(crate) fn public<'a>(
    groups: impl IntoIterator<Item = &'a GroupConfig>,
    slots: &BTreeMap<GroupId, u8>,
) -> Networks {
    let slot = |group: &GroupConfig| slots.get(&group.id).map_or(0, |slot| u32::from(*slot));
    let of = |group: &'a GroupConfig| {
        let ranges = group.pools.iter().filter_map(|pool| pool.nat.as_ref()).map(|nat| nat.public);
        let networks = ranges.flat_map(|range| Ipv4Subnets::new(range.first, range.last, 0));
        let slot = slot(group);
        networks.map(move |net| ((net.prefix_len(), net.network()), slot))
    };
    groups.into_iter().flat_map(of).collect()
}

/// Reads the networks that the kernel holds.
pub(crate) fn held(map: &LpmTrie<MapData, [u8; 4], u32>) -> Result<Networks, DataplaneError> {
    let mut held = Networks::new();
    for item in map.iter() {
        let (key, value) = item.map_err(map_error(MAP))?;
        let len = u8::try_from(key.prefix_len()).unwrap_or(u8::MAX);
        held.insert((len, Ipv4Addr::from(key.data())), value);
    }
    Ok(held)
}

/// Brings the kernel from `old` to `new`; what is added is added first.
pub(crate) fn change(
    map: &mut LpmTrie<MapData, [u8; 4], u32>,
    old: &Networks,
    new: &Networks,
) -> Result<(), DataplaneError> {
    let key = |(len, network): &Network| Key::new(u32::from(*len), network.octets());
    for (network, value) in new.iter().filter(|(network, value)| old.get(network) != Some(value)) {
        map.insert(&key(network), value, 0).map_err(map_error(MAP))?;
    }
    for network in old.keys().filter(|network| !new.contains_key(network)) {
        absent_is_fine(map.remove(&key(network))).map_err(map_error(MAP))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::PoolRoute;
    use model::{MacAddr, NatPool, PortId};

    #[test]
    fn the_addresses_of_blocks_are_known_by_their_networks() {
        let pool = |n, public: Option<&str>| PoolRoute {
            network: Ipv4Addr::new(100, n, 0, 0),
            prefix_len: 16,
            port: PortId(1),
            mtu: 1492,
            nat: public
                .map(|range| NatPool { public: range.parse().unwrap(), ports_per_block: 64 }),
        };
        let group = GroupConfig {
            id: GroupId(7),
            vmac: MacAddr::virtual_router(1),
            core_address: Ipv4Addr::new(192, 0, 2, 1),
            core_prefix_len: 24,
            ports: vec![PortId(1)],
            gateways: vec![],
            pools: vec![pool(64, Some("203.0.113.1-203.0.113.4")), pool(65, None)],
            ipv6: vec![],
        };
        let slots = BTreeMap::from([(GroupId(7), 3)]);
        let public = public([&group], &slots);
        let network = |len, last| ((len, Ipv4Addr::new(203, 0, 113, last)), 3);
        assert_eq!(public, BTreeMap::from([network(32, 1), network(31, 2), network(32, 4)]));
        assert_eq!(private([&group]), BTreeMap::from([((16, Ipv4Addr::new(100, 64, 0, 0)), 1)]));
    }
}
