//! Applies the operator's interface settings: VLAN devices, addresses, MTU and administrative state.
//!
//! Devices and addresses created here are tagged in the kernel, so a restarted daemon recognizes its own and never
//! removes those of other software.

use crate::config::Drift;
use crate::error::{DataplaneError, chain};
use crate::sys::rtnl::{STATIC_ROUTE_PROTOCOL, connect, dump, failed, ignore_missing};
use ipnet::IpNet;
use model::{LinkSettings, VlanLink};
use netlink_packet_route::address::{AddressAttribute, AddressMessage, AddressProtocol};
use netlink_packet_route::link::{
    BondMode, InfoBond, InfoData, InfoKind, InfoVlan, LinkAttribute, LinkFlags, LinkInfo,
    LinkMessage,
};
use rtnetlink::{Handle, LinkUnspec, LinkVlan};
use std::collections::{BTreeMap, BTreeSet};

/// Link group that tags our devices (`ip link show group 7627885`), set atomically at creation. The number is unlikely
/// to be chosen by hand.
const INTERFACE_MARK: u32 = 0x74_64_6d;
/// Marks addresses (`IFA_PROTO`), as [`STATIC_ROUTE_PROTOCOL`] marks routes.
const ADDRESS_PROTOCOL: AddressProtocol = AddressProtocol::Other(STATIC_ROUTE_PROTOCOL);

/// A kernel network interface.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Link {
    /// Kernel ifindex.
    pub index: u32,
    /// Interface name.
    pub name: String,
    /// MTU in bytes.
    pub mtu: u32,
    /// Administratively up.
    pub up: bool,
    /// For a VLAN device, the parent's ifindex and the VLAN ID.
    pub vlan: Option<(u32, u16)>,
    /// For a bridge port or bond member, the master's ifindex.
    pub master: Option<u32>,
    /// Set if this interface is a bridge or a bond.
    pub master_kind: Option<MasterKind>,
    /// Whether Tandem created it.
    pub ours: bool,
    /// Addresses with their prefix length, and whether Tandem added them.
    pub addresses: BTreeMap<IpNet, bool>,
}

/// The kind of a master device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MasterKind {
    /// A bridge.
    Bridge,
    /// A bond.
    Bond(Bond),
}

/// Bond settings that affect subscriber traffic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bond {
    /// The reason why its mode is unsupported, if it is.
    pub unsupported_mode: Option<&'static str>,
    /// Whether it monitors its members with ARP.
    pub arp_monitoring: bool,
    /// The ifindex of the active member, in modes that have one.
    pub active: Option<u32>,
}

impl Bond {
    fn of(settings: &[InfoBond]) -> Self {
        let mut bond = Self::default();
        for setting in settings {
            if let InfoBond::Mode(mode) = setting {
                bond.unsupported_mode =
                    if matches!(mode, BondMode::BalanceTlb | BondMode::BalanceAlb) {
                        Some("rewrites source MAC addresses")
                    } else if matches!(mode, BondMode::Broadcast) {
                        Some("sends every frame on all members")
                    } else {
                        None
                    };
            } else if let InfoBond::ArpInterval(interval) = setting {
                bond.arp_monitoring = *interval > 0;
            } else if let InfoBond::ActivePort(index) = setting {
                bond.active = Some(*index);
            }
        }
        bond
    }
}

impl Link {
    /// Returns this interface and all its lower devices: a VLAN device's parent, bridge ports and bond members.
    #[must_use]
    pub fn with_lower_devices<'a>(&'a self, links: &'a [Self]) -> Vec<&'a Self> {
        let mut all = vec![self];
        let mut next = 0;
        while let Some(&upper) = all.get(next) {
            let parent = upper.vlan.map(|(parent, _)| parent);
            for link in links {
                let is_below = link.master == Some(upper.index) || parent == Some(link.index);
                // A parent's ifindex may belong to another network namespace, so guard against cycles.
                if is_below && !all.iter().any(|seen| seen.index == link.index) {
                    all.push(link);
                }
            }
            next += 1;
        }
        all
    }
}

/// Configures the interfaces of the network namespace where it was opened.
#[derive(Debug)]
pub struct Interfaces {
    pub(super) handle: Handle,
    task: tokio::task::JoinHandle<()>,
}

impl Drop for Interfaces {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The outcome of [`Interfaces::set`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InterfacesReport {
    /// The changes that were needed.
    pub drift: Drift,
    /// Settings that failed, as interface name and reason.
    pub refused: BTreeSet<(String, String)>,
}

impl InterfacesReport {
    /// Records a failed change; returns whether the change succeeded.
    fn note(&mut self, link: &str, what: &str, done: Result<(), rtnetlink::Error>) -> bool {
        match done {
            Ok(()) => true,
            Err(error) => {
                self.refused.insert((link.to_owned(), format!("{what}: {}", chain(&error))));
                false
            }
        }
    }
}

impl Interfaces {
    /// Opens a netlink socket. Must run in a tokio runtime.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`].
    pub fn open() -> Result<Self, DataplaneError> {
        let (handle, task) = connect()?;
        Ok(Self { handle, task })
    }

    /// Applies these settings and removes earlier ones that are not among them. A rejected setting does not block the
    /// others, and the next call retries it.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`] if the interfaces cannot be listed.
    pub async fn set(&self, wanted: &[LinkSettings]) -> Result<InterfacesReport, DataplaneError> {
        let mut done = InterfacesReport::default();
        self.set_devices(&self.list().await?, wanted, &mut done).await;
        // Without `promote_secondaries`, deleting a primary IPv4 address also deletes its secondaries. The second pass
        // restores them.
        for _ in 0..2 {
            let stale = done.drift.stale;
            self.set_links(&self.list().await?, wanted, &mut done).await;
            if done.drift.stale == stale {
                break;
            }
        }
        Ok(done)
    }

    /// Deletes and creates VLAN devices.
    async fn set_devices(
        &self,
        links: &[Link],
        wanted: &[LinkSettings],
        done: &mut InterfacesReport,
    ) {
        // Delete our devices that are no longer wanted, or that have another parent or VLAN ID than wanted.
        for link in links.iter().filter(|link| link.ours) {
            let settings = wanted.iter().find(|settings| settings.name == link.name);
            let vlan = settings.and_then(|settings| settings.vlan.as_ref());
            if vlan.and_then(|vlan| parent_and_id(vlan, links)) != link.vlan {
                let deleted =
                    ignore_missing(self.handle.link().del_ifindex(link.index).execute().await);
                done.drift.stale += u64::from(done.note(&link.name, "cannot be removed", deleted));
            }
        }

        for settings in wanted {
            // Settings without a VLAN are for an interface that must exist already.
            let Some(vlan) = &settings.vlan else { continue };
            let existing = links.iter().find(|link| link.name == settings.name);
            let Some((parent, id)) = parent_and_id(vlan, links) else {
                let why = format!("parent interface {} does not exist", vlan.parent);
                done.refused.insert((settings.name.clone(), why));
                continue;
            };
            // Only our own device with the right parent and ID is kept. A wrong one of ours was deleted above. If
            // another program's device has the name, the kernel refuses the new device, and that is reported.
            if existing.is_some_and(|link| link.ours && link.vlan == Some((parent, id))) {
                continue;
            }
            let device = LinkVlan::new(&settings.name, parent, id)
                .append_attribute(LinkAttribute::Group(INTERFACE_MARK));
            let made = self.handle.link().add(device.build()).execute().await;
            done.drift.missing += u64::from(done.note(&settings.name, "cannot be created", made));
        }
    }

    async fn set_links(
        &self,
        links: &[Link],
        wanted: &[LinkSettings],
        done: &mut InterfacesReport,
    ) {
        let nothing = LinkSettings::default();
        for link in links {
            let settings = wanted.iter().find(|settings| settings.name == link.name);
            // Skip a foreign device that has the name of one of our VLAN devices.
            let settings = settings.filter(|settings| settings.vlan.is_none() || link.ours);
            self.set_link(link, settings.unwrap_or(&nothing), done).await;
        }
        for LinkSettings { name, vlan, .. } in wanted {
            if vlan.is_none() && !links.iter().any(|link| link.name == *name) {
                done.refused.insert((name.clone(), "there is no such interface".to_owned()));
            }
        }
    }

    /// Sets the MTU, administrative state and addresses of one interface. An unset MTU or state is left alone.
    async fn set_link(&self, link: &Link, wanted: &LinkSettings, done: &mut InterfacesReport) {
        let by_index = || LinkUnspec::new_with_ifindex(link.index);
        if let Some(mtu) = wanted.mtu
            && mtu != link.mtu
        {
            let set = self.handle.link().set(by_index().mtu(mtu).build()).execute().await;
            done.drift.changed += u64::from(done.note(&link.name, &format!("MTU {mtu}"), set));
        }
        if let Some(up) = wanted.up
            && up != link.up
        {
            let message = if up { by_index().up() } else { by_index().down() };
            let set = self.handle.link().set(message.build()).execute().await;
            let what = if up { "cannot be enabled" } else { "cannot be disabled" };
            done.drift.changed += u64::from(done.note(&link.name, what, set));
        }

        // Remove only addresses that Tandem added, never those of other software.
        let ours = link.addresses.iter().filter(|(_, ours)| **ours).map(|(address, _)| address);
        for address in ours.filter(|address| !wanted.addresses.contains(address)) {
            let request =
                self.handle.address().del_ip(link.index, address.addr(), address.prefix_len());
            let deleted = ignore_missing(request.execute().await);
            let what = format!("{address} cannot be removed");
            done.drift.stale += u64::from(done.note(&link.name, &what, deleted));
        }
        for address in &wanted.addresses {
            // An address that other software has added serves as well. It stays untagged, so it is never removed here.
            if link.addresses.contains_key(address) {
                continue;
            }
            let mut add =
                self.handle.address().add_ip(link.index, address.addr(), address.prefix_len());
            add.message_mut().attributes.push(AddressAttribute::Protocol(ADDRESS_PROTOCOL));
            let added = add.execute().await;
            done.drift.missing +=
                u64::from(done.note(&link.name, &format!("address {address}"), added));
        }
    }

    /// Returns the kernel's interfaces, ordered by ifindex.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`].
    pub async fn list(&self) -> Result<Vec<Link>, DataplaneError> {
        let mut links = BTreeMap::new();
        let messages = dump(|| self.handle.link().dump().execute()).await;
        for message in messages.map_err(|e| failed("list interfaces".to_owned(), &e))? {
            links.insert(message.header.index, link_of(&message));
        }
        let messages = dump(|| self.handle.address().dump().execute()).await;
        for message in messages.map_err(|e| failed("list addresses".to_owned(), &e))? {
            if let Some(link) = links.get_mut(&message.header.index)
                && let Some((address, ours)) = address_of(&message)
            {
                link.addresses.insert(address, ours);
            }
        }
        Ok(links.into_values().collect())
    }
}

/// Returns the parent's ifindex and the VLAN ID, as in [`Link::vlan`], or `None` if the parent does not exist.
fn parent_and_id(vlan: &VlanLink, links: &[Link]) -> Option<(u32, u16)> {
    let parent = links.iter().find(|link| link.name == vlan.parent)?;
    Some((parent.index, vlan.id))
}

fn link_of(message: &LinkMessage) -> Link {
    let header = &message.header;
    let up = header.flags.contains(LinkFlags::Up);
    let mut link = Link { index: header.index, up, ..Link::default() };
    let mut parent = None;
    let mut tag = None;
    for attribute in &message.attributes {
        if let LinkAttribute::IfName(name) = attribute {
            link.name.clone_from(name);
        } else if let LinkAttribute::Mtu(mtu) = attribute {
            link.mtu = *mtu;
        } else if let LinkAttribute::Group(group) = attribute {
            link.ours = *group == INTERFACE_MARK;
        } else if let LinkAttribute::Link(index) = attribute {
            parent = Some(*index);
        } else if let LinkAttribute::Controller(index) = attribute {
            link.master = Some(*index);
        } else if let LinkAttribute::LinkInfo(infos) = attribute {
            tag = infos.iter().find_map(tag_of);
            link.master_kind = infos.iter().find_map(master_kind_of);
        }
    }
    link.vlan = parent.zip(tag);
    link
}

/// Classifies a link info attribute: bonds by their data, bridges by their kind.
fn master_kind_of(info: &LinkInfo) -> Option<MasterKind> {
    if let LinkInfo::Data(InfoData::Bond(settings)) = info {
        return Some(MasterKind::Bond(Bond::of(settings)));
    }
    if matches!(info, LinkInfo::Kind(InfoKind::Bridge)) { Some(MasterKind::Bridge) } else { None }
}

fn tag_of(info: &LinkInfo) -> Option<u16> {
    let LinkInfo::Data(InfoData::Vlan(all)) = info else { return None };
    all.iter().find_map(|one| if let InfoVlan::Id(id) = one { Some(*id) } else { None })
}

/// Returns the address, and whether Tandem added it.
fn address_of(message: &AddressMessage) -> Option<(IpNet, bool)> {
    let mut address = None;
    let mut ours = false;
    for attribute in &message.attributes {
        if let AddressAttribute::Local(local) = attribute {
            address = Some(*local);
        } else if let AddressAttribute::Address(other) = attribute {
            // On a point-to-point link this is the peer's address, so `Local` takes precedence.
            address = address.or(Some(*other));
        } else if let AddressAttribute::Protocol(protocol) = attribute {
            ours = *protocol == ADDRESS_PROTOCOL;
        }
    }
    Some((IpNet::new(address?, message.header.prefix_len).ok()?, ours))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_of_a_bridge_names_the_bridge() {
        let mut message = LinkMessage::default();
        message.attributes.push(LinkAttribute::IfName("eth0".to_owned()));
        message.attributes.push(LinkAttribute::Controller(7));
        let want = Link { name: "eth0".to_owned(), master: Some(7), ..Link::default() };
        assert_eq!(link_of(&message), want);
    }
}
