//! The endpoint of L2TP tunnels.

use super::Kernel;
use crate::config::LnsEndpoint;
use crate::ebpf::abi::LnsValue;
use crate::ebpf::map::map_error;
use crate::error::DataplaneError;
use crate::sys::mutex::lock;
use model::{GroupId, PortId};

impl Kernel {
    /// Returns the access port to which the IP stack attributes a group's L2TP subscribers.
    pub(super) fn tunnel_port(&self, group: GroupId) -> Option<PortId> {
        lock(&self.groups).get(&group)?.ports.first().copied()
    }

    /// Returns the map entry for an endpoint, or `None` if its group has no port or slot on this node.
    fn lns_value(&self, endpoint: &LnsEndpoint) -> Option<LnsValue> {
        let PortId(port) = self.tunnel_port(endpoint.group)?;
        let slot = self.slot(endpoint.group).ok()?;
        Some(LnsValue { address: endpoint.address.octets(), port, slot: slot.into() })
    }

    /// Sets the endpoint, or removes it if there is none for a group of this node.
    pub(super) async fn put_lns(
        &self,
        endpoint: Option<&LnsEndpoint>,
    ) -> Result<(), DataplaneError> {
        let value = endpoint.and_then(|endpoint| self.lns_value(endpoint));
        // After a restart, a group has its slot before it is set. The previous process's endpoint stays until then.
        let awaits_group = endpoint.is_some_and(|endpoint| self.slot(endpoint.group).is_ok());
        let old = lock(&self.maps).lns.get(&0, 0).map_err(map_error("lns_endpoint"))?;
        let is_absent = old == LnsValue::default();
        if value.is_none() && (awaits_group || is_absent) {
            return Ok(());
        }

        lock(&self.maps)
            .lns
            .set(0, &value.unwrap_or_default(), 0)
            .map_err(map_error("lns_endpoint"))?;
        // Tunnels arrive on the core, so its frames must now be spread across the CPUs too.
        let cpus = lock(&self.steered_cpus).clone();
        if value.is_some() && !cpus.is_empty() {
            lock(&self.programs).steer(&cpus, true)?;
        }
        self.routes.set_service_address("l2tp", value.map(|value| value.address.into())).await
    }

    /// Whether frames from the core are spread across CPUs.
    pub(super) fn steers_core(&self) -> bool {
        self.cfg.core.is_routed() || lock(&self.services).lns.is_some()
    }
}
