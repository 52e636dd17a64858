//! Tells the data plane where the members accept cluster traffic (`bpf/cluster.h`).

use crate::ebpf::map::{ignore_missing, map_error};
use crate::error::DataplaneError;
use crate::kernel::Kernel;
use crate::netfilter::cluster::{ClusterAddressKind, ClusterEndpoints};
use crate::sys::mutex::lock;
use crate::{Dataplane, Inner};
use std::collections::BTreeMap;
use std::net::IpAddr;

const MAP: &str = "cluster_ports";
/// The `struct cluster_ports` of an address at which eBPF reserves no ports.
const NO_RESERVED_PORTS: [u16; 2] = [0, 0];

/// Returns `struct cluster_key`.
fn key(address: IpAddr) -> [u8; 16] {
    match address {
        IpAddr::V4(address) => (u128::from(address.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(address) => address.octets(),
    }
}

/// Returns the entries of the map.
fn entries(endpoints: &ClusterEndpoints) -> BTreeMap<[u8; 16], [u16; 2]> {
    let mut entries = BTreeMap::new();
    for endpoint in endpoints {
        // An address of either kind needs an entry, which exempts it from bans and keeps it off the fast path.
        let reserved = entries.entry(key(endpoint.address)).or_insert(NO_RESERVED_PORTS);
        if endpoint.kind == ClusterAddressKind::Additional {
            *reserved = [endpoint.ports.raft.to_be(), endpoint.ports.lease.to_be()];
        }
    }
    entries
}

impl Dataplane {
    /// Replaces the members' addresses. No built-in rule, ban or firewall rule blocks cluster traffic between them, and
    /// subscribers cannot send to their cluster ports.
    ///
    /// # Errors
    /// [`DataplaneError`]; repeating the call completes what was left undone.
    pub async fn set_cluster_endpoints(
        &self,
        endpoints: &ClusterEndpoints,
    ) -> Result<(), DataplaneError> {
        let Inner::Kernel(kernel) = &self.inner else { return Ok(()) };
        let _working = kernel.work.lock().await;
        kernel.put_cluster_ports(endpoints)?;
        lock(&kernel.firewall).endpoints.clone_from(endpoints);
        kernel.write_rules().await
    }
}

impl Kernel {
    fn put_cluster_ports(&self, endpoints: &ClusterEndpoints) -> Result<(), DataplaneError> {
        let wanted = entries(endpoints);
        let mut maps = self.maps_mut();
        let map = &mut maps.cluster_ports;
        let installed: Result<Vec<[u8; 16]>, _> = map.keys().collect();
        for old in installed.map_err(map_error(MAP))? {
            if !wanted.contains_key(&old) {
                ignore_missing(map.remove(&old)).map_err(map_error(MAP))?;
            }
        }
        for (address, ports) in wanted {
            map.insert(&address, &ports, 0).map_err(map_error(MAP))?;
        }
        Ok(())
    }
}
