//! Which access port a frame comes from, and so which group it is for: by its device, and by its outer VLAN where several ports have one interface.

use crate::config::AccessPort;
use crate::ebpf::abi::{PortValue, PortVlanKey};
use crate::ebpf::loader::Maps;
use crate::ebpf::map::absent_is_fine;
use crate::ebpf::map::map_error;
use crate::error::DataplaneError;
use crate::interfaces::devices::Devices;
use crate::kernel::Kernel;
use crate::sys::mutex::lock;
use model::PortId;
use std::collections::BTreeMap;

/// What stands for a device where no port has the frames that the others leave.
const NOBODY: u16 = 0;

/// The access ports of a configuration as the maps have them.
#[derive(Debug, Default, PartialEq, Eq)]
struct Places {
    /// The port of each device, or [`NOBODY`], and whether others have some of its VLANs.
    devices: BTreeMap<u32, (u16, bool)>,
    /// The ports that have VLANs of a device.
    vlans: BTreeMap<PortVlanKey, u16>,
}

impl Places {
    fn of(access: &[AccessPort], devices: &Devices) -> Self {
        let mut places = Self::default();
        for AccessPort { port, vlans, .. } in access {
            for ifindex in devices.of_port(port.0) {
                let (rest, is_shared) = places.devices.entry(ifindex).or_insert((NOBODY, false));
                if vlans.is_empty() {
                    *rest = port.0;
                } else {
                    *is_shared = true;
                }
                let keys = vlans.iter().map(|vlan| PortVlanKey { ifindex, vlan: vlan.into() });
                places.vlans.extend(keys.map(|key| (key, port.0)));
            }
        }
        places
    }

    /// What stands for a device whose port has no group: frames of other ports come in by it, too.
    fn nobodys(&self, device: u32) -> Option<PortValue> {
        let (_, is_shared) = self.devices.get(&device)?;
        is_shared.then_some(PortValue { port: NOBODY, slot: 0, shared: 1 })
    }
}

impl Kernel {
    /// Makes these the access ports of a slot's group. What comes in by a port without a group is dropped.
    pub(crate) fn write_ports(&self, slot: u8, ports: &[PortId]) -> Result<(), DataplaneError> {
        let places = Places::of(&self.cfg.access, &lock(&self.devices));
        let mut maps = self.change();
        let is_own = |port: u16| ports.contains(&PortId(port));
        for (device, (port, is_shared)) in &places.devices {
            if is_own(*port) {
                let value = PortValue { port: *port, slot, shared: (*is_shared).into() };
                maps.ports.insert(device, value, 0).map_err(map_error("ports"))?;
            } else if maps.ports.get(device, 0).is_ok_and(|old| old.slot == slot) {
                maps.leave_port(*device, places.nobodys(*device))?;
            }
        }
        for (key, port) in &places.vlans {
            if is_own(*port) {
                let value = PortValue { port: *port, slot, shared: 0 };
                maps.port_vlans.insert(key, value, 0).map_err(map_error("port_vlans"))?;
            } else if maps.port_vlans.get(key, 0).is_ok_and(|old| old.slot == slot) {
                absent_is_fine(maps.port_vlans.remove(key)).map_err(map_error("port_vlans"))?;
            }
        }
        Ok(())
    }
}

impl Maps {
    fn leave_port(&mut self, device: u32, to: Option<PortValue>) -> Result<(), DataplaneError> {
        let left = match to {
            Some(value) => self.ports.insert(device, value, 0),
            None => absent_is_fine(self.ports.remove(&device)),
        };
        left.map_err(map_error("ports"))
    }

    /// Removes the access ports that are not among these; the others forward on until their group is put.
    pub(crate) fn forget_ports(
        &mut self,
        access: &[AccessPort],
        devices: &Devices,
    ) -> Result<(), DataplaneError> {
        let places = Places::of(access, devices);
        let old: BTreeMap<u32, PortValue> =
            self.ports.iter().collect::<Result<_, _>>().map_err(map_error("ports"))?;
        for (device, value) in &old {
            match places.devices.get(device) {
                Some((port, is_shared)) if *port == value.port => {
                    let value = PortValue { shared: (*is_shared).into(), ..*value };
                    self.ports.insert(device, value, 0).map_err(map_error("ports"))?;
                }
                _ => self.leave_port(*device, places.nobodys(*device))?,
            }
        }
        for device in places.devices.keys().filter(|device| !old.contains_key(device)) {
            self.leave_port(*device, places.nobodys(*device))?;
        }
        let old: Vec<_> =
            self.port_vlans.iter().collect::<Result<_, _>>().map_err(map_error("port_vlans"))?;
        for (key, _) in
            old.into_iter().filter(|(key, old)| places.vlans.get(key) != Some(&old.port))
        {
            absent_is_fine(self.port_vlans.remove(&key)).map_err(map_error("port_vlans"))?;
        }
        self.lead_to_devices(devices)
    }

    fn lead_to_devices(&mut self, devices: &Devices) -> Result<(), DataplaneError> {
        let failed = || map_error("port_devices");
        let is_port = |port: &u32| devices.ports.keys().any(|own| u32::from(*own) == *port);
        let old: Vec<u32> = self.port_devices.keys().collect::<Result<_, _>>().map_err(failed())?;
        for port in old.into_iter().filter(|port| !is_port(port)) {
            absent_is_fine(self.port_devices.remove(&port)).map_err(failed())?;
        }
        for (port, index) in &devices.ports {
            self.port_devices.insert(u32::from(*port), index, 0).map_err(failed())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interfaces::settings::{Bond, Joins, Link};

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
    fn vlans_lead_to_their_port_on_all_links_of_a_bond_and_the_others_to_the_port_without_any() {
        let link = |index, name: &str| Link { index, name: name.into(), ..Link::default() };
        let there = [
            Link { master: Some(3), ..link(1, "eth0") },
            Link { master: Some(3), ..link(2, "eth1") },
            Link { joins: Some(Joins::Bond(Bond::default())), ..link(3, "bond0") },
            link(4, "eth2"),
            link(5, "eth3"),
        ];
        let access = [
            port(1, "bond0", "100-101"),
            port(2, "bond0", ""),
            port(3, "eth2", "7"),
            port(4, "eth3", ""),
        ];
        let places = Places::of(&access, &Devices::of(&access, None, &there).unwrap());
        let devices =
            [(1, (2, true)), (2, (2, true)), (3, (2, true)), (4, (0, true)), (5, (4, false))];
        assert_eq!(places.devices, devices.into());
        let vlans = places.vlans.iter().map(|(key, port)| (key.ifindex, key.vlan, *port));
        let bond = [1, 2, 3].into_iter().flat_map(|link| [(link, 100, 1), (link, 101, 1)]);
        assert!(vlans.eq(bond.chain([(4, 7, 3)])), "{places:?}");
    }
}
