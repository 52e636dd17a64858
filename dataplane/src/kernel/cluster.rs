//! Reserves the cluster's ports at the members' additional addresses for members (`bpf/cluster.h`).

use crate::ebpf::map::{ignore_missing, map_error};
use crate::error::DataplaneError;
use crate::kernel::Kernel;
use crate::netfilter::cluster::ClusterEndpoints;
use crate::sys::mutex::lock;
use crate::{Dataplane, Inner};
use std::net::IpAddr;

const MAP: &str = "cluster_ports";

/// Returns `struct cluster_key`.
fn key(address: IpAddr) -> [u8; 16] {
    match address {
        IpAddr::V4(address) => (u128::from(address.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(address) => address.octets(),
    }
}

impl Dataplane {
    /// Replaces the members' additional addresses. Subscribers cannot send to their Raft and lease ports, and from the
    /// core only these addresses can. No ban or firewall rule blocks cluster traffic between them.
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
        let mut maps = self.maps_mut();
        let map = &mut maps.cluster_ports;
        let installed: Result<Vec<[u8; 16]>, _> = map.keys().collect();
        for old in installed.map_err(map_error(MAP))? {
            if !endpoints.keys().any(|address| key(*address) == old) {
                ignore_missing(map.remove(&old)).map_err(map_error(MAP))?;
            }
        }
        for (address, ports) in endpoints {
            let ports = [ports.raft.to_be(), ports.lease.to_be()];
            map.insert(key(*address), ports, 0).map_err(map_error(MAP))?;
        }
        Ok(())
    }
}
