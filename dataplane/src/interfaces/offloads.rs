//! The offloads that must be off on the ports and on the devices below them.

use super::devices::Devices;
use super::setup::Links;
use crate::sys::ethtool::{self, Feature};
use std::collections::BTreeMap;
use std::io;

/// Merged packets cannot be sent to PPPoE or tagged subscribers.
pub(crate) const COALESCING: [&str; 3] = ["rx-gro", "rx-lro", "rx-gro-hw"];
/// These would hide the outer tag from XDP. Both must be off, or bnxt_en toggles both at every change of the device.
pub(crate) const VLAN_STRIPPING: [&str; 2] = ["rx-vlan-hw-parse", "rx-vlan-stag-hw-parse"];
/// NICs cannot apply these inside PPPoE.
const TRANSMIT: [&str; 10] = [
    "tx-checksum-sctp",
    "tx-tcp-accecn-segmentation",
    "tx-checksum-ipv4",
    "tx-checksum-ip-generic",
    "tx-checksum-ipv6",
    "tx-tcp-segmentation",
    "tx-tcp-ecn-segmentation",
    "tx-tcp-mangleid-segmentation",
    "tx-tcp6-segmentation",
    "tx-generic-segmentation",
];

/// The offloads of one device that were found on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct WrongOffloads {
    /// Those that are now off.
    pub(crate) repaired: Vec<String>,
    /// Those that the driver keeps on.
    pub(crate) stuck: Vec<String>,
}

/// Returns the offloads that must be off, by device name.
pub(crate) fn unwanted(devices: &Devices) -> BTreeMap<String, Vec<&'static str>> {
    let mut unwanted = BTreeMap::new();
    for (name, index) in devices.all() {
        let mut names = COALESCING.to_vec();
        // XDP may run on the configured interfaces, and on the members of an access bond.
        if devices.interfaces.contains_key(name) || devices.ingress.contains_key(index) {
            names.extend(VLAN_STRIPPING);
        }
        // Only access interfaces send PPPoE.
        if devices.ports.values().any(|port| port == index) {
            names.extend(TRANSMIT);
        }
        unwanted.insert(name.clone(), names);
    }
    unwanted
}

/// Returns those of these offloads that are in effect.
pub(crate) fn active(features: &[Feature], names: &[&str]) -> Vec<String> {
    let on = features.iter().filter(|feature| feature.is_active && names.contains(&&*feature.name));
    on.map(|feature| feature.name.clone()).collect()
}

impl Links {
    /// Turns off these offloads, and reads them back. Leaves the device alone if only the `stuck` ones are on, since a
    /// change can reset a NIC.
    pub(crate) fn disable_offloads(
        &self,
        device: &str,
        names: &[&str],
        stuck: &[String],
    ) -> io::Result<WrongOffloads> {
        let features = ethtool::features(&self.control, device)?;
        let before = active(&features, names);
        let are_all_stuck = before.iter().all(|name| stuck.contains(name));
        // The kernel tries to activate a requested offload at the next change of the device.
        let is_any_requested =
            features.iter().any(|feature| feature.is_requested && names.contains(&&*feature.name));
        if are_all_stuck && !is_any_requested {
            return Ok(WrongOffloads { repaired: Vec::new(), stuck: before });
        }
        ethtool::disable(&self.control, device, &features, names)?;
        let stuck = active(&ethtool::features(&self.control, device)?, names);
        let repaired = before.into_iter().filter(|name| !stuck.contains(name)).collect();
        Ok(WrongOffloads { repaired, stuck })
    }
}
