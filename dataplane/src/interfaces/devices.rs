//! Resolves the configured interfaces to kernel devices and checks that they can serve subscribers.
//!
//! XDP must see frames with all their VLAN tags. It is attached to the interface itself, or for a bond to each member,
//! because the kernel strips the outer tag before a frame reaches the bond.

use crate::config::AccessPort;
use crate::config::core::Core;
use crate::error::DataplaneError;
use crate::interfaces::settings::{Interfaces, Link, MasterKind};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the driver of a NIC, or `None` for a virtual device.
pub(crate) fn driver_of(interface: &str) -> Option<String> {
    let driver = std::fs::read_link(format!("/sys/class/net/{interface}/device/driver")).ok()?;
    Some(driver.file_name()?.to_str()?.to_owned())
}

/// The kernel devices that the eBPF programs attach to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Devices {
    /// Interface name to ifindex.
    pub(crate) interfaces: BTreeMap<String, u32>,
    /// Access port to the ifindex of its interface.
    pub(crate) ports: BTreeMap<u16, u32>,
    /// The devices that receive subscriber frames, by ifindex.
    pub(crate) ingress: BTreeMap<u32, IngressDevice>,
    /// The devices below each interface that has some, such as a bond's members: name to ifindex.
    pub(crate) lower: BTreeMap<String, BTreeMap<String, u32>>,
    /// Active member of each active-backup bond. When it changes, switches must relearn our MAC addresses.
    pub(crate) active: BTreeMap<String, u32>,
}

/// A device that receives subscriber frames: an access interface or a member of an access bond.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct IngressDevice {
    pub(crate) name: String,
    /// The first access port of its interface.
    pub(crate) port: u16,
}

impl Devices {
    /// Resolves the configured interfaces among the kernel's links.
    ///
    /// # Errors
    /// [`DataplaneError::InterfaceMissing`], or [`DataplaneError::InterfaceUnsuitable`] with a remedy.
    pub(crate) fn of<'a>(
        access: &'a [AccessPort],
        core: impl IntoIterator<Item = &'a str> + Clone,
        links: &[Link],
    ) -> Result<Self, DataplaneError> {
        let mut devices = Self::default();
        let all: Vec<&str> =
            access.iter().map(|port| port.interface.as_str()).chain(core.clone()).collect();
        for AccessPort { interface, port, .. } in access {
            let link = devices.add(interface, links)?;
            check_access(link, &all, links)?;
            devices.ports.insert(port.0, link.index);
            match link.master_kind {
                // The kernel strips the outer tag before a frame reaches a bond, so XDP runs on its members.
                Some(MasterKind::Bond(_)) => {
                    for member in bond_members(link, links) {
                        devices.add_ingress(member, port.0);
                    }
                }
                Some(MasterKind::Bridge) | None => devices.add_ingress(link, port.0),
            }
        }
        for core in core {
            devices.add(core, links)?;
        }
        Ok(devices)
    }

    /// Records a device that receives subscriber frames. If several access ports share it, it keeps the first.
    fn add_ingress(&mut self, link: &Link, port: u16) {
        self.ingress
            .entry(link.index)
            .or_insert_with(|| IngressDevice { name: link.name.clone(), port });
    }

    /// Checks an interface, and records it with the devices below it.
    fn add<'a>(&mut self, name: &str, links: &'a [Link]) -> Result<&'a Link, DataplaneError> {
        let link = links
            .iter()
            .find(|link| link.name == name)
            .ok_or_else(|| DataplaneError::InterfaceMissing { name: name.to_owned() })?;
        check(link, links)?;
        self.interfaces.insert(name.to_owned(), link.index);
        for below in link.with_lower_devices(links) {
            if below.index != link.index {
                self.lower
                    .entry(name.to_owned())
                    .or_default()
                    .insert(below.name.clone(), below.index);
            }
            if let Some(MasterKind::Bond(bond)) = below.master_kind
                && let Some(active) = bond.active
            {
                self.active.insert(below.name.clone(), active);
            }
        }
        Ok(link)
    }

    /// Returns the interfaces and the devices below them.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&String, &u32)> {
        self.interfaces.iter().chain(self.lower.values().flatten())
    }

    /// Returns the ifindexes of the NICs, and of the interfaces that have none below them.
    pub(crate) fn lowest(&self) -> BTreeSet<u32> {
        let mut lowest = BTreeSet::new();
        for (name, index) in self.all() {
            let stands_alone = self.interfaces.contains_key(name) && !self.lower.contains_key(name);
            if stands_alone || driver_of(name).is_some() {
                lowest.insert(*index);
            }
        }
        lowest
    }

    /// Returns an interface and the devices below it.
    pub(crate) fn stack<'a>(&'a self, interface: &'a str) -> impl Iterator<Item = &'a str> {
        let lower = self.lower.get(interface).into_iter().flat_map(BTreeMap::keys);
        std::iter::once(interface).chain(lower.map(String::as_str))
    }

    /// Returns the devices of an access port: its interface and its ingress devices.
    pub(crate) fn of_port(&self, port: u16) -> impl Iterator<Item = u32> {
        let own = self.ports.get(&port);
        let ingress =
            self.ingress.iter().filter(move |(_, ingress)| self.ports.get(&ingress.port) == own);
        own.into_iter().chain(ingress.map(|(index, _)| index)).copied()
    }
}

/// Checks that these interfaces can serve subscribers, without changing them. Returns the names that do not exist on
/// this host. Must run in a tokio runtime.
///
/// # Errors
/// [`DataplaneError::InterfaceUnsuitable`] with a remedy.
pub async fn check_interfaces(
    access: &[AccessPort],
    core: &Core,
) -> Result<Vec<String>, DataplaneError> {
    let links = Interfaces::open()?.list().await?;
    let exists = |name: &str| links.iter().any(|link| link.name == name);
    let (access, missing): (Vec<_>, Vec<_>) =
        access.iter().cloned().partition(|port| exists(&port.interface));
    let mut missing: Vec<String> = missing.into_iter().map(|port| port.interface).collect();
    // Several ports may share one interface.
    missing.sort_unstable();
    missing.dedup();
    missing.extend(core.interfaces().filter(|core| !exists(core)).map(str::to_owned));
    Devices::of(&access, core.interfaces().filter(|core| exists(core)), &links)?;
    Ok(missing)
}

fn bond_members<'a>(bond: &Link, links: &'a [Link]) -> impl Iterator<Item = &'a Link> {
    let index = bond.index;
    links.iter().filter(move |link| link.master == Some(index))
}

fn unsuitable(link: &Link, why: impl Into<String>, remedy: impl Into<String>) -> DataplaneError {
    DataplaneError::InterfaceUnsuitable {
        name: link.name.clone(),
        why: why.into(),
        remedy: remedy.into(),
    }
}

/// Checks the restrictions that apply to both access and core interfaces.
fn check(link: &Link, links: &[Link]) -> Result<(), DataplaneError> {
    let master = links.iter().find(|master| link.master == Some(master.index));
    match master.and_then(|master| Some((&master.name, master.master_kind?))) {
        Some((bond, MasterKind::Bond(_))) => {
            return Err(unsuitable(
                link,
                format!("is a member of {bond}"),
                format!("configure {bond} instead"),
            ));
        }
        Some((bridge, MasterKind::Bridge)) => {
            let remedy = format!("remove it with `ip link set {} nomaster`", link.name);
            return Err(unsuitable(link, format!("is a port of the bridge {bridge}"), remedy));
        }
        None => {}
    }
    for below in link.with_lower_devices(links) {
        if let Some(MasterKind::Bond(bond)) = below.master_kind
            && let Some(why) = bond.unsupported_mode
        {
            let why = format!("depends on {}, a bond that {why}", below.name);
            return Err(unsuitable(link, why, "set its mode to 802.3ad or active-backup"));
        }
    }
    Ok(())
}

/// Checks the restrictions that apply only to access interfaces. `all` names every access and core interface.
fn check_access(link: &Link, all: &[&str], links: &[Link]) -> Result<(), DataplaneError> {
    if link.master_kind == Some(MasterKind::Bridge) {
        let remedy = "make each of its ports an access port of the group, or join them in a bond";
        return Err(unsuitable(link, "is a bridge, which hides subscriber VLAN tags", remedy));
    }
    for below in link.with_lower_devices(links) {
        if let Some(MasterKind::Bond(bond)) = below.master_kind
            && bond.arp_monitoring
        {
            let why = format!("depends on {}, a bond that uses ARP monitoring", below.name);
            return Err(unsuitable(link, why, "set its miimon to 100 and its arp_interval to 0"));
        }
    }
    for other in links.iter().filter(|other| other.index != link.index) {
        if !all.contains(&other.name.as_str()) {
            continue;
        }
        let is_below_other = other.with_lower_devices(links).contains(&link);
        let is_above_other = link.with_lower_devices(links).contains(&other);
        if is_below_other || is_above_other {
            let why = format!("would receive the same frames as {}", other.name);
            return Err(unsuitable(link, why, "give each of them its own VLAN device"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
