//! The settings of one network device before it became a port.

use super::History;
use super::learned::is_link_local;
use super::sysctls::{self, Sysctls};
use crate::error::DataplaneError;
use crate::interfaces::settings::Link;
use crate::interfaces::setup::Links;
use crate::sys::{ethtool, syscall};
use serde::{Deserialize, Serialize};
use std::io;

/// The flags that the data plane sets on a port, besides `IFF_UP`.
const PORT_FLAGS: i32 = libc::IFF_NOARP | libc::IFF_PROMISC;

/// A device's role in the data plane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Role {
    Access,
    Core,
    /// A member of a port's bond, or the parent of its VLAN device. Only its offloads change.
    BelowPort,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DeviceRecord {
    pub(super) role: Role,
    /// The `IFF_*` flags.
    flags: i32,
    mtu_bytes: Option<i32>,
    /// The offloads that were on.
    offloads: Vec<String>,
    sysctls: Sysctls,
}

impl DeviceRecord {
    pub(super) fn read(links: &Links, name: &str, role: Role, history: History) -> Self {
        let mut flags = syscall::interface_flags(&links.control, name).unwrap_or(libc::IFF_UP);
        if history == History::Lost {
            flags &= !PORT_FLAGS;
        }
        let features = ethtool::features(&links.control, name).unwrap_or_default();
        let requested = features.into_iter().filter(|feature| feature.is_requested);
        Self {
            role,
            flags,
            mtu_bytes: syscall::interface_mtu(&links.control, name).ok(),
            offloads: requested.map(|feature| feature.name).collect(),
            sysctls: sysctls::read_port(name),
        }
    }

    /// Gives the device its recorded settings. Returns the first failure, after all steps were attempted.
    pub(super) fn restore(
        &self,
        links: &Links,
        link: &Link,
        all: &[Link],
    ) -> Result<(), DataplaneError> {
        let name = &link.name;
        let failed = |source| DataplaneError::Interface {
            name: name.clone(),
            action: "restore the former settings",
            source,
        };
        let offloads = self.restore_offloads(links, name).map_err(failed);
        if self.role == Role::BelowPort {
            return offloads;
        }
        // Enabling IPv6 creates a link-local address, which goes again if the link is then lowered.
        let sysctls = sysctls::restore_port(&self.sysctls, name);
        let flags = self.restore_flags(links, link, all).map_err(failed);
        let mtu = self.restore_mtu(links, name).map_err(failed);
        offloads.and(flags).and(mtu).and(sysctls)
    }

    fn restore_flags(&self, links: &Links, link: &Link, all: &[Link]) -> io::Result<()> {
        let mut added = PORT_FLAGS;
        // The host may have begun to use the device since, and must not be cut off.
        let has_address = link.addresses.keys().any(|address| !is_link_local(address.addr()));
        let is_parent = all
            .iter()
            .any(|other| !other.ours && other.vlan.is_some_and(|(parent, _)| parent == link.index));
        if !has_address && !is_parent && link.master.is_none() {
            added |= libc::IFF_UP;
        }
        syscall::clear_interface_flags(&links.control, &link.name, added & !self.flags)
    }

    fn restore_mtu(&self, links: &Links, name: &str) -> io::Result<()> {
        // The data plane changes only the MTU of an access port.
        if self.role == Role::Access
            && let Some(mtu) = self.mtu_bytes
            && syscall::interface_mtu(&links.control, name)? != mtu
        {
            return syscall::set_interface_mtu(&links.control, name, mtu);
        }
        Ok(())
    }

    fn restore_offloads(&self, links: &Links, name: &str) -> io::Result<()> {
        let features = ethtool::features(&links.control, name)?;
        let mut missing = Vec::new();
        for feature in &features {
            if !feature.is_requested && self.offloads.contains(&feature.name) {
                missing.push(feature.name.as_str());
            }
        }
        // A change can reset a NIC.
        if missing.is_empty() {
            return Ok(());
        }
        ethtool::enable(&links.control, name, &features, &missing)
    }
}
