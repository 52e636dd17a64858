//! Which devices of the kernel carry the interfaces of the configuration.
//!
//! Subscribers are heard where their frames still have all tags: at the interface itself, and for a bond at each of its
//! links, since the kernel has taken the outer tag off when a frame gets to the bond.

use crate::config::AccessPort;
use crate::error::DataplaneError;
use crate::interfaces::settings::{Interfaces, Joins, Link};
use std::collections::BTreeMap;

/// What the programs are attached to, or are to be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Devices {
    /// The number of each interface.
    pub(crate) interfaces: BTreeMap<String, u32>,
    /// The number of the interface of each access port.
    pub(crate) ports: BTreeMap<u16, u32>,
    /// The devices that hear subscribers, by number.
    pub(crate) heard: BTreeMap<u32, Heard>,
    /// The link that a bond sends by, where it is always one. Switches have to hear of another.
    pub(crate) active: BTreeMap<String, u32>,
}

/// A device that hears subscribers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Heard {
    pub(crate) name: String,
    /// The first access port of its interface.
    pub(crate) port: u16,
}

impl Devices {
    /// Finds the devices of a configuration among those that are there.
    ///
    /// # Errors
    /// [`DataplaneError::InterfaceMissing`], or [`DataplaneError::InterfaceUnfit`] with what to do instead.
    pub(crate) fn of(
        access: &[AccessPort],
        core: Option<&str>,
        there: &[Link],
    ) -> Result<Self, DataplaneError> {
        let mut devices = Self::default();
        let all: Vec<&str> =
            access.iter().map(|port| port.interface.as_str()).chain(core).collect();
        for AccessPort { interface, port, .. } in access {
            let link = devices.add(interface, there)?;
            check_access(link, &all, there)?;
            devices.ports.insert(port.0, link.index);
            let mut heard = |link: &Link| {
                let of = || Heard { name: link.name.clone(), port: port.0 };
                devices.heard.entry(link.index).or_insert_with(of);
            };
            match link.joins {
                Some(Joins::Bond(_)) => links_of(link, there).for_each(heard),
                Some(Joins::Bridge) | None => heard(link),
            }
        }
        if let Some(core) = core {
            devices.add(core, there)?;
        }
        Ok(devices)
    }

    fn add<'a>(&mut self, name: &str, there: &'a [Link]) -> Result<&'a Link, DataplaneError> {
        let missing = || DataplaneError::InterfaceMissing { name: name.to_owned() };
        let link = there.iter().find(|link| link.name == name).ok_or_else(missing)?;
        check(link, there)?;
        self.interfaces.insert(name.to_owned(), link.index);
        for below in link.with_those_below(there) {
            if let Some(Joins::Bond(bond)) = below.joins {
                self.active.extend(bond.active.map(|active| (below.name.clone(), active)));
            }
        }
        Ok(link)
    }

    /// The devices that belong to an access port: its interface, and where that hears subscribers.
    pub(crate) fn of_port(&self, port: u16) -> impl Iterator<Item = u32> {
        let own = self.ports.get(&port);
        let heard = self.heard.iter().filter(move |(_, heard)| self.ports.get(&heard.port) == own);
        own.into_iter().chain(heard.map(|(index, _)| index)).copied()
    }
}

/// Looks whether subscribers can be served through these interfaces, and changes nothing. Returns those that this machine
/// does not have. Must run in a tokio runtime.
///
/// # Errors
/// [`DataplaneError::InterfaceUnfit`] with what to do instead.
pub async fn check_interfaces(
    access: &[AccessPort],
    core: Option<&str>,
) -> Result<Vec<String>, DataplaneError> {
    let there = Interfaces::open()?.there().await?;
    let is_there = |name: &str| there.iter().any(|link| link.name == name);
    let (access, missing): (Vec<_>, Vec<_>) =
        access.iter().cloned().partition(|port| is_there(&port.interface));
    let mut missing: Vec<String> = missing.into_iter().map(|port| port.interface).collect();
    // Several ports may have one interface.
    missing.sort_unstable();
    missing.dedup();
    missing.extend(core.filter(|core| !is_there(core)).map(str::to_owned));
    Devices::of(&access, core.filter(|core| is_there(core)), &there)?;
    Ok(missing)
}

fn links_of<'a>(bond: &Link, there: &'a [Link]) -> impl Iterator<Item = &'a Link> {
    let index = bond.index;
    there.iter().filter(move |link| link.master == Some(index))
}

fn unfit(link: &Link, why: impl Into<String>, instead: impl Into<String>) -> DataplaneError {
    let (why, instead) = (why.into(), instead.into());
    DataplaneError::InterfaceUnfit { name: link.name.clone(), why, instead }
}

/// What no interface of the configuration may be.
fn check(link: &Link, there: &[Link]) -> Result<(), DataplaneError> {
    let master = there.iter().find(|master| link.master == Some(master.index));
    match master.and_then(|master| Some((&master.name, master.joins?))) {
        Some((bond, Joins::Bond(_))) => {
            return Err(unfit(link, format!("is a link of {bond}"), format!("name {bond}")));
        }
        Some((bridge, Joins::Bridge)) => {
            let instead = format!("take it out with `ip link set {} nomaster`", link.name);
            return Err(unfit(link, format!("is a port of the bridge {bridge}"), instead));
        }
        None => {}
    }
    for below in link.with_those_below(there) {
        if let Some(Joins::Bond(bond)) = below.joins
            && let Some(why) = bond.spoils
        {
            let why = format!("needs {}, a bond that {why}", below.name);
            return Err(unfit(link, why, "set its mode to 802.3ad or active-backup"));
        }
    }
    Ok(())
}

fn check_access(link: &Link, all: &[&str], there: &[Link]) -> Result<(), DataplaneError> {
    if link.joins == Some(Joins::Bridge) {
        let instead = "make each of its ports an access port of the group, or join them in a bond";
        return Err(unfit(link, "is a bridge, which hides the tags of subscribers", instead));
    }
    for below in link.with_those_below(there) {
        if let Some(Joins::Bond(bond)) = below.joins
            && bond.asks_by_arp
        {
            let why = format!("needs {}, a bond that asks by ARP whether links work", below.name);
            return Err(unfit(link, why, "set its miimon to 100 and its arp_interval to 0"));
        }
    }
    for other in there.iter().filter(|other| other.index != link.index) {
        if !all.contains(&other.name.as_str()) {
            continue;
        }
        let is_below = |lower: &Link, upper: &Link| upper.with_those_below(there).contains(&lower);
        if is_below(link, other) || is_below(other, link) {
            let why = format!("would take the same frames as {}", other.name);
            return Err(unfit(link, why, "give each of them a VLAN device of its own"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
