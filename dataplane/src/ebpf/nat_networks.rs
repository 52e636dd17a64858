//! Private and public CGNAT networks in the eBPF maps. The programs check both, so private addresses cannot leak to the
//! core even if the nftables rules are flushed.

use crate::config::GroupConfig;
use crate::ebpf::map::ignore_missing;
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
/// Networks with their map values.
pub(crate) type Networks = BTreeMap<Network, u32>;

const MAP: &str = "NAT networks";

/// Returns the private networks of the groups' NAT pools. The value is unused.
pub(crate) fn private<'a>(groups: impl IntoIterator<Item = &'a GroupConfig>) -> Networks {
    let pools = groups.into_iter().flat_map(|g| &g.pools);
    pools.filter(|p| p.nat.is_some()).map(|p| ((p.prefix_len, p.network), 1)).collect()
}

/// Returns the public NAT ranges as networks, each with the slot of its group.
pub(crate) fn public<'a>(
    groups: impl IntoIterator<Item = &'a GroupConfig>,
    slots: &BTreeMap<GroupId, u8>,
) -> Networks {
    let mut networks = Networks::new();
    for group in groups {
        let slot = slots.get(&group.id).map_or(0, |slot| u32::from(*slot));
        for nat in group.pools.iter().filter_map(|pool| pool.nat.as_ref()) {
            for net in Ipv4Subnets::new(nat.public.first, nat.public.last, 0) {
                networks.insert((net.prefix_len(), net.network()), slot);
            }
        }
    }
    networks
}

/// Reads the networks from a map.
pub(crate) fn installed(map: &LpmTrie<MapData, [u8; 4], u32>) -> Result<Networks, DataplaneError> {
    let mut installed = Networks::new();
    for item in map.iter() {
        let (key, value) = item.map_err(map_error(MAP))?;
        let len = u8::try_from(key.prefix_len()).unwrap_or(u8::MAX);
        installed.insert((len, Ipv4Addr::from(key.data())), value);
    }
    Ok(installed)
}

/// Returns a network's key in an LPM trie.
fn key((len, address): Network) -> Key<[u8; 4]> {
    Key::new(u32::from(len), address.octets())
}

/// Updates a map from `old` to `new`, adding before removing.
pub(crate) fn change(
    map: &mut LpmTrie<MapData, [u8; 4], u32>,
    old: &Networks,
    new: &Networks,
) -> Result<(), DataplaneError> {
    for (network, value) in new.iter().filter(|(network, value)| old.get(network) != Some(value)) {
        map.insert(&key(*network), value, 0).map_err(map_error(MAP))?;
    }
    for network in old.keys().filter(|network| !new.contains_key(network)) {
        ignore_missing(map.remove(&key(*network))).map_err(map_error(MAP))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::PoolRoute;
    use model::{MacAddr, NatPool, PortId};

    #[test]
    fn public_ranges_are_split_into_networks() {
        let pool = |n, public: Option<&str>| PoolRoute {
            network: Ipv4Addr::new(100, n, 0, 0),
            prefix_len: 16,
            port: PortId(1),
            mtu: 1492,
            nat: public.map(|range| NatPool {
                public: range.parse().unwrap(),
                ports_per_block: 64,
                extra_blocks: 0,
                last_port: None,
            }),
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
