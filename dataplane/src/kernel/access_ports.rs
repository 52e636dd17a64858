//! Maps ingress devices, and outer VLANs on shared interfaces, to access ports and their groups.
//!
//! An *access port* is a numbered, subscriber-facing interface, or a set of outer VLANs on one. A device's *default
//! port* gets the frames of all VLANs that no other port claims. Each port belongs to a *group*, the unit of failover,
//! whose *slot* is its index in the eBPF arrays.

use crate::config::AccessPort;
use crate::ebpf::abi::{PortValue, PortVlanKey};
use crate::ebpf::loader::Maps;
use crate::ebpf::map::ignore_missing;
use crate::ebpf::map::map_error;
use crate::error::DataplaneError;
use crate::interfaces::devices::Devices;
use crate::kernel::Kernel;
use crate::sys::mutex::lock;
use model::PortId;
use std::collections::BTreeMap;

/// Port number of a device that has no default port.
const NO_PORT: u16 = 0;

/// The configured access ports in the form that the maps need.
#[derive(Debug, Default, PartialEq, Eq)]
struct PortLayout {
    /// Each device's default port or [`NO_PORT`], and whether other ports claim VLANs on it.
    devices: BTreeMap<u32, (u16, bool)>,
    /// The port of each claimed VLAN.
    vlans: BTreeMap<PortVlanKey, u16>,
}

impl PortLayout {
    fn of(access: &[AccessPort], devices: &Devices) -> Self {
        let mut layout = Self::default();
        for AccessPort { port, vlans, .. } in access {
            for ifindex in devices.of_port(port.0) {
                let (default_port, is_shared) =
                    layout.devices.entry(ifindex).or_insert((NO_PORT, false));
                if vlans.is_empty() {
                    *default_port = port.0;
                } else {
                    *is_shared = true;
                }
                let keys = vlans.iter().map(|vlan| PortVlanKey { ifindex, vlan: vlan.into() });
                layout.vlans.extend(keys.map(|key| (key, port.0)));
            }
        }
        layout
    }

    /// Returns the entry for a device whose default port has no group. A shared device needs one for its other ports.
    fn unassigned(&self, device: u32) -> Option<PortValue> {
        let (_, is_shared) = self.devices.get(&device)?;
        if *is_shared { Some(PortValue { port: NO_PORT, slot: 0, shared: 1 }) } else { None }
    }
}

impl Kernel {
    /// Assigns these access ports to the group in `slot`. Frames on a port without a group are dropped.
    pub(crate) fn write_ports(&self, slot: u8, ports: &[PortId]) -> Result<(), DataplaneError> {
        let layout = PortLayout::of(&self.cfg.access, &lock(&self.devices));
        let mut maps = self.maps_mut();
        // An entry that has this slot but is not among `ports` belongs to a port that the group has given up.
        for (device, (port, is_shared)) in &layout.devices {
            if ports.contains(&PortId(*port)) {
                let value = PortValue { port: *port, slot, shared: (*is_shared).into() };
                maps.ports.insert(device, &value, 0).map_err(map_error("ports"))?;
            } else if maps.ports.get(device, 0).is_ok_and(|old| old.slot == slot) {
                maps.release_device(*device, layout.unassigned(*device))?;
            }
        }
        for (key, port) in &layout.vlans {
            if ports.contains(&PortId(*port)) {
                let value = PortValue { port: *port, slot, shared: 0 };
                maps.port_vlans.insert(key, &value, 0).map_err(map_error("port_vlans"))?;
            } else if maps.port_vlans.get(key, 0).is_ok_and(|old| old.slot == slot) {
                ignore_missing(maps.port_vlans.remove(key)).map_err(map_error("port_vlans"))?;
            }
        }
        Ok(())
    }
}

impl Maps {
    /// Replaces a device's entry with `to`, or removes the entry.
    fn release_device(&mut self, device: u32, to: Option<PortValue>) -> Result<(), DataplaneError> {
        let left = match to {
            Some(value) => self.ports.insert(&device, &value, 0),
            None => ignore_missing(self.ports.remove(&device)),
        };
        left.map_err(map_error("ports"))
    }

    /// Adapts the maps to the configured access ports and their current devices, at startup and after a change of
    /// devices. Removes the ports that are not configured. The others keep forwarding until their group is updated.
    pub(crate) fn prune_ports(
        &mut self,
        access: &[AccessPort],
        devices: &Devices,
    ) -> Result<(), DataplaneError> {
        let layout = PortLayout::of(access, devices);
        let old: BTreeMap<u32, PortValue> =
            self.ports.iter().collect::<Result<_, _>>().map_err(map_error("ports"))?;
        for (device, value) in &old {
            // A device that still has the same default port keeps its group.
            match layout.devices.get(device) {
                Some((port, is_shared)) if *port == value.port => {
                    let value = PortValue { shared: (*is_shared).into(), ..*value };
                    self.ports.insert(device, &value, 0).map_err(map_error("ports"))?;
                }
                _ => self.release_device(*device, layout.unassigned(*device))?,
            }
        }
        // A new device has no group yet, but needs an entry if other ports claim VLANs on it.
        for device in layout.devices.keys().filter(|device| !old.contains_key(device)) {
            self.release_device(*device, layout.unassigned(*device))?;
        }

        // Remove the VLANs that now belong to another port, or to none.
        let old: Vec<_> =
            self.port_vlans.iter().collect::<Result<_, _>>().map_err(map_error("port_vlans"))?;
        for (key, value) in old {
            if layout.vlans.get(&key) != Some(&value.port) {
                ignore_missing(self.port_vlans.remove(&key)).map_err(map_error("port_vlans"))?;
            }
        }

        // The programs find a port's interface in `port_devices`. The set of ports is fixed for the life of the
        // process.
        devices.ports.iter().try_for_each(|(port, index)| {
            self.port_devices.set(u32::from(*port), index, 0).map_err(map_error("port_devices"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interfaces::settings::{Bond, Link, MasterKind};

    fn port(port: u16, interface: &str, vlans: &str) -> AccessPort {
        let vlans = vlans.parse().unwrap_or_default();
        AccessPort {
            port: PortId(port),
            interface: interface.into(),
            vlans,
            ..AccessPort::default()
        }
    }

    #[test]
    fn vlans_map_to_their_port_on_all_bond_members_and_the_rest_to_the_default_port() {
        let link = |index, name: &str| Link { index, name: name.into(), ..Link::default() };
        let there = [
            Link { master: Some(3), ..link(1, "eth0") },
            Link { master: Some(3), ..link(2, "eth1") },
            Link { master_kind: Some(MasterKind::Bond(Bond::default())), ..link(3, "bond0") },
            link(4, "eth2"),
            link(5, "eth3"),
        ];
        let access = [
            port(1, "bond0", "100-101"),
            port(2, "bond0", ""),
            port(3, "eth2", "7"),
            port(4, "eth3", ""),
        ];
        let layout = PortLayout::of(&access, &Devices::of(&access, None, &there).unwrap());
        let devices =
            [(1, (2, true)), (2, (2, true)), (3, (2, true)), (4, (0, true)), (5, (4, false))];
        assert_eq!(layout.devices, devices.into());
        let vlans = layout.vlans.iter().map(|(key, port)| (key.ifindex, key.vlan, *port));
        let bond = [1, 2, 3].into_iter().flat_map(|link| [(link, 100, 1), (link, 101, 1)]);
        assert!(vlans.eq(bond.chain([(4, 7, 3)])), "{layout:?}");
    }
}
