//! Programs what a routed core needs (`bpf/routed_core.h`): the groups' networks, their discard routes, and the relay.
//!
//! A *routed core* connects the nodes to routers by point-to-point links instead of a shared LAN. A *group* is a set of
//! subscribers that fails over as a unit, and its *slot* is its index in the eBPF arrays. The programs find a
//! downstream packet's group by its destination, and *relay* the packet through a tunnel if another node is active for
//! that group.

use super::Kernel;
use crate::config::core::RoutedGroups;
use crate::ebpf::abi::{GROUPS_MAX, GroupNetworkValue, RelayValue};
use crate::ebpf::map::{ignore_missing, map_error};
use crate::error::DataplaneError;
use crate::sys::mutex::lock;
use crate::{Dataplane, Inner};
use aya::maps::lpm_trie::Key;
use ipnet::{IpNet, Ipv4Subnets};
use std::collections::{BTreeMap, BTreeSet};

const NETWORKS: &str = "group_networks";

/// Returns the prefix length and address of `struct network6`.
fn key(network: IpNet) -> (u32, [u8; 16]) {
    let len = u32::from(network.prefix_len());
    match network {
        IpNet::V4(network) => (96 + len, network.addr().to_ipv6_mapped().octets()),
        IpNet::V6(network) => (len, network.addr().octets()),
    }
}

impl Dataplane {
    /// Replaces the networks and relays of a routed core. Groups that are not programmed yet are skipped.
    ///
    /// # Errors
    /// [`DataplaneError`]; repeating the call completes what was left undone.
    pub async fn set_routed_groups(&self, routed: &RoutedGroups) -> Result<(), DataplaneError> {
        let Inner::Kernel(kernel) = &self.inner else { return Ok(()) };
        kernel.set_routed_groups(routed).await
    }

    /// Returns how many packets this node has relayed to another.
    #[must_use]
    pub fn relayed_packets(&self) -> u64 {
        let Inner::Kernel(kernel) = &self.inner else { return 0 };
        let [.., relayed] = lock(&kernel.maps).packets();
        relayed
    }
}

impl Kernel {
    pub(super) async fn set_routed_groups(
        &self,
        routed: &RoutedGroups,
    ) -> Result<(), DataplaneError> {
        self.put_relays(routed)?;
        let (pools, nat) = self.pool_networks();
        self.put_group_networks(routed, &pools.union(&nat).copied().collect())?;
        let unrouted: Vec<IpNet> =
            routed.networks.keys().filter(|net| !pools.contains(net)).copied().collect();
        self.discard_routes
            .set_discards(&unrouted, &Vec::from_iter(self.cfg.core.interfaces()))
            .await
    }

    /// Returns the networks that have a pool route, and the public CGNAT networks.
    fn pool_networks(&self) -> (BTreeSet<IpNet>, BTreeSet<IpNet>) {
        let groups = lock(&self.groups);
        let pools = groups.values().flat_map(|group| &group.pools);
        let ipv4 = pools.clone().map(|pool| IpNet::new(pool.network.into(), pool.prefix_len));
        let ipv6 = groups.values().flat_map(|group| &group.ipv6).map(|route| route.network);
        let ipv6 = ipv6.map(|net| IpNet::new(net.address().into(), net.prefix_len()));
        let ranges = pools.filter_map(|pool| pool.nat.as_ref()).map(|nat| nat.public);
        let nat = ranges.flat_map(|range| Ipv4Subnets::new(range.first, range.last, 0));
        (ipv4.chain(ipv6).flatten().collect(), nat.map(IpNet::V4).collect())
    }

    fn put_relays(&self, routed: &RoutedGroups) -> Result<(), DataplaneError> {
        let mut values = [RelayValue::default(); GROUPS_MAX];
        for (group, relay) in &routed.relays {
            if let Ok(slot) = self.slot(*group)
                && let Some(value) = values.get_mut(usize::from(slot))
            {
                *value = RelayValue { source: relay.source.octets(), peer: relay.peer.octets() };
            }
        }
        let relays = &mut lock(&self.maps).relays;
        (0..)
            .zip(values)
            .try_for_each(|(slot, value)| relays.set(slot, &value, 0))
            .map_err(map_error("relays"))
    }

    /// Replaces the map from destination networks to groups. `pools` has the address pools and the public CGNAT
    /// networks. No other group's session can be inside those, so for them the programs skip the search for a session
    /// with a more specific route.
    fn put_group_networks(
        &self,
        routed: &RoutedGroups,
        pools: &BTreeSet<IpNet>,
    ) -> Result<(), DataplaneError> {
        let mut wanted = BTreeMap::new();
        for (network, group) in &routed.networks {
            // A group that is not programmed yet has no slot.
            let Ok(slot) = self.slot(*group) else { continue };
            let value =
                GroupNetworkValue { slot: slot.into(), is_pool: pools.contains(network).into() };
            wanted.insert(key(*network), value);
        }

        let map = &mut lock(&self.maps).group_networks;
        let installed = map
            .iter()
            .map(|entry| entry.map(|(key, value)| ((key.prefix_len(), key.data()), value)));
        let installed: BTreeMap<_, _> =
            installed.collect::<Result<_, _>>().map_err(map_error(NETWORKS))?;

        for (&(len, address), value) in
            wanted.iter().filter(|(key, value)| installed.get(key) != Some(value))
        {
            map.insert(&Key::new(len, address), value, 0).map_err(map_error(NETWORKS))?;
        }
        for &(len, address) in installed.keys().filter(|key| !wanted.contains_key(key)) {
            ignore_missing(map.remove(&Key::new(len, address))).map_err(map_error(NETWORKS))?;
        }
        Ok(())
    }
}
