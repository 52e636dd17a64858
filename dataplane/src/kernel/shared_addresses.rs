//! Divides the ports of an address between CGNAT and the host (`bpf/shared_address.h`).
//!
//! A public CGNAT address is *shared* if it is also the host's own address on the core port, or the *core address* of
//! its group: the virtual address that moves with the group at a failover. A packet for a shared address belongs to a
//! subscriber if it has a mapping, and otherwise to the host.

use super::Kernel;
use crate::ebpf::abi::{EndpointKey, SHARES, SharedAddressValue};
use crate::ebpf::map::{ignore_missing, map_error};
use crate::error::DataplaneError;
use crate::host::{self, sockets};
use crate::sys::mutex::lock;
use crate::{Dataplane, Inner};
use aya::Pod;
use aya::maps::{HashMap, MapData};
use model::NatPool;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

impl Dataplane {
    /// Follows the host's addresses and listening ports, which CGNAT must leave to the host. Blocks.
    ///
    /// # Errors
    /// [`DataplaneError`] if a map cannot be written.
    pub fn follow_host(&self) -> Result<(), DataplaneError> {
        let Inner::Kernel(kernel) = &self.inner else { return Ok(()) };
        // Until the groups are known, the maps are those of the previous process.
        if kernel.groups().is_empty() { Ok(()) } else { kernel.sync_shared_addresses() }
    }
}

/// Gives a map these entries. Returns the keys that it has added, changed or removed.
fn replace<K: Pod + Ord, V: Pod + PartialEq>(
    map: &mut HashMap<MapData, K, V>,
    wanted: &BTreeMap<K, V>,
    name: &'static str,
) -> Result<Vec<K>, DataplaneError> {
    let installed: BTreeMap<K, V> =
        map.iter().collect::<Result<_, _>>().map_err(map_error(name))?;
    let mut changed = Vec::new();
    for (key, value) in wanted.iter().filter(|(key, value)| installed.get(key) != Some(value)) {
        map.insert(key, value, 0).map_err(map_error(name))?;
        changed.push(*key);
    }
    for key in installed.keys().filter(|key| !wanted.contains_key(key)) {
        ignore_missing(map.remove(key)).map_err(map_error(name))?;
        changed.push(*key);
    }
    Ok(changed)
}

impl Kernel {
    /// Returns the public addresses that are among `own` or are their group's core address, each with CGNAT's last port.
    fn shared_addresses(&self, own: &[Ipv4Addr]) -> BTreeMap<Ipv4Addr, u16> {
        let mut shared = BTreeMap::new();
        for group in lock(&self.groups).values() {
            for nat in group.pools.iter().filter_map(|pool| pool.nat.as_ref()) {
                let candidates = own.iter().chain([&group.core_address]);
                let last_port = nat.last_port.unwrap_or(u16::MAX);
                shared.extend(
                    candidates
                        .filter(|own| nat.public.contains(**own))
                        .map(|own| (*own, last_port)),
                );
            }
        }
        shared
    }

    /// Writes the public addresses that CGNAT shares with the host, and the ports on them that the host keeps.
    pub(super) fn sync_shared_addresses(&self) -> Result<(), DataplaneError> {
        // `own` stays empty unless the core is a single port on a LAN. `last_port` is `None` if no address is shared.
        let own = self.cfg.core.shared().map(host::ipv4_addresses).unwrap_or_default();
        let ephemeral = sockets::EphemeralPorts::read();
        let last_port = self.shared_addresses(&own).into_values().max();
        // The host keeps all ports from `host_first` on, for its own connections. Below that, it keeps only those on
        // which it listens. `reserve` moves the kernel's ephemeral ports above CGNAT's, if the kernel can spare them.
        let host_first = match last_port {
            Some(last_port) => ephemeral.reserve(last_port),
            None => ephemeral.first,
        };
        let mut listeners = if last_port.is_some() { sockets::listeners() } else { Vec::new() };
        listeners.retain(|(_, port)| (NatPool::FIRST_PORT..host_first).contains(port));

        // One call at a time, so that the last one writes the current groups.
        let _syncing = lock(&self.shared_sync);
        let mut shared = BTreeMap::new();
        for address in self.shared_addresses(&own).into_keys() {
            let value = SharedAddressValue { host_first, is_local: own.contains(&address).into() };
            shared.insert(address.octets(), value);
        }
        let group_uses_host_address =
            lock(&self.groups).values().any(|group| own.contains(&group.core_address));
        let endpoints = shared.keys().flat_map(|&address| {
            listeners.iter().map(move |&(protocol, port)| {
                (EndpointKey { address, port: port.to_be_bytes(), protocol, pad: 0 }, 1)
            })
        });

        let mut maps = self.maps_mut();
        let ports = replace(&mut maps.host_ports, &endpoints.collect(), "host_ports")?;
        let addresses = replace(&mut maps.shared_public, &shared, "shared_public")?;
        // With this flag, the programs look for subscribers' packets among the frames for the port's own MAC address.
        // It is never cleared: when a group moves from the host's address to a spare one, the router's routes still
        // lead to the host's address.
        if group_uses_host_address || !shared.is_empty() {
            maps.set_flag(SHARES, true)?;
        }
        // A subscriber that has a port on which the host now listens gets another port with its next packet.
        ports.iter().try_for_each(|endpoint| self.nat.remove_at(endpoint))?;
        // Unlocking the maps empties the flow cache, which is needless if nothing has changed.
        maps.keep_cache_if(ports.is_empty() && addresses.is_empty());
        Ok(())
    }
}
