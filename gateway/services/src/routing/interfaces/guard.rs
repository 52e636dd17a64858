//! Lockout protection: rejects interface settings that would cut this node off or stop subscriber traffic.
//!
//! The settings come from the replicated configuration. `bngd.toml` is the node's local file. It names the access
//! ports, which face the subscribers, the core ports, which face the Internet, and the cluster address, at which the
//! other members reach this node. A node that loses that address cannot receive the change that would repair it.

use context::node_config::Config;
use dataplane::Link;
use model::{LinkSettings, VlanLink};
use std::collections::BTreeSet;

/// Minimum MTU of an access port in bytes: 1500 for the subscriber plus 8 for PPPoE. RFC 2516 §4.
const ACCESS_MTU_MIN: u32 = 1508;

/// A rejected interface setting.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Refusal {
    /// The interface.
    pub interface: String,
    /// The setting's configuration key; empty if the whole interface is rejected.
    pub setting: &'static str,
    /// The reason.
    pub why: String,
}

fn is_access(name: &str, node_config: &Config) -> bool {
    node_config
        .dataplane
        .iter()
        .flat_map(|plane| &plane.access)
        .any(|access| access.interface == name)
}

/// Returns the interfaces that `bngd.toml` depends on, including their lower devices, each with the key that refers to
/// it.
fn in_use<'a>(links: &'a [Link], node_config: &Config) -> Vec<(&'a Link, &'static str)> {
    let cluster = node_config.raft_addr.ip();
    let mut used = Vec::new();
    for link in links {
        let key = if is_access(&link.name, node_config) {
            "dataplane.access"
        } else if node_config.core().has(&link.name) {
            "dataplane.core"
        } else if link.addresses.keys().any(|address| address.addr() == cluster) {
            "cluster.address"
        } else {
            continue;
        };
        used.extend(link.with_lower_devices(links).into_iter().map(|link| (link, key)));
    }
    used
}

/// Returns the VLAN settings of a link that this daemon created.
fn vlan_of(link: &Link, links: &[Link]) -> Option<VlanLink> {
    if !link.ours {
        return None;
    }
    let (parent, id) = link.vlan?;
    let parent = links.iter().find(|link| link.index == parent)?.name.clone();
    Some(VlanLink { parent, id })
}

/// Removes unsafe settings from `desired` and returns them.
///
/// `desired` is the complete target: a VLAN device or address that this daemon created (`ours`) is deleted if it is
/// missing there. So this also adds what must stay. `links` are the kernel's current interfaces.
pub(crate) fn guard(
    desired: &mut Vec<LinkSettings>,
    links: &[Link],
    node_config: &Config,
) -> BTreeSet<Refusal> {
    let mut refused = BTreeSet::new();
    // Subscribers may use any VLAN of an access port, so none can be given to a device of the host.
    desired.retain(|LinkSettings { name, vlan, .. }| {
        let parent = vlan.as_ref().map(|vlan| vlan.parent.as_str());
        let Some(port) = parent.filter(|parent| is_access(parent, node_config)) else {
            return true;
        };
        let why = format!("all VLANs of access port {port} are reserved for subscribers");
        refused.insert(Refusal { interface: name.clone(), setting: "vlan.parent", why });
        false
    });

    for (link, key) in in_use(links, node_config) {
        let mut refuse = |setting, why: String| {
            let why = format!("{why}: `{key}` of this node's bngd.toml relies on it");
            refused.insert(Refusal { interface: link.name.clone(), setting, why });
        };
        let untouched = LinkSettings { name: link.name.clone(), ..LinkSettings::default() };
        // Take the link's settings out of `desired`, correct them, and put them back at the end.
        let mut settings = match desired.iter().position(|settings| settings.name == link.name) {
            Some(at) => desired.swap_remove(at),
            None => untouched.clone(),
        };

        // A VLAN device that this daemon created would be deleted or recreated if its settings were missing or changed.
        let vlan = vlan_of(link, links);
        if vlan.is_some() && settings.vlan != vlan {
            refuse("vlan", "the device must stay as it is".to_owned());
            settings.vlan = vlan;
        }
        // `None` leaves the link as it is.
        if settings.up == Some(false) {
            refuse("enabled", "it must stay enabled".to_owned());
            settings.up = None;
        }
        // The node needs its cluster address. The host's own addresses are never removed, so they need no check.
        for (address, ours) in &link.addresses {
            let is_cluster = address.addr() == node_config.raft_addr.ip();
            if *ours && is_cluster && !settings.addresses.contains(address) {
                refuse("addresses", format!("{address} must stay"));
                settings.addresses.push(*address);
            }
        }
        if is_access(&link.name, node_config) {
            if !settings.addresses.is_empty() {
                refuse("addresses", "an access port cannot have addresses".to_owned());
                settings.addresses.clear();
            }
            if let Some(mtu) = settings.mtu.take_if(|mtu| *mtu < ACCESS_MTU_MIN) {
                refuse("mtu", format!("{mtu} is less than {ACCESS_MTU_MIN}, which PPPoE needs"));
            }
        }

        // A link for which nothing is set needs no entry.
        if settings != untouched {
            desired.push(settings);
        }
    }
    refused
}

/// Returns the settings that [`guard`] rejects, plus those that this machine cannot apply.
pub fn refusals(
    mut desired: Vec<LinkSettings>,
    links: &[Link],
    node_config: &Config,
) -> BTreeSet<Refusal> {
    let mut refused = BTreeSet::new();
    for settings in &desired {
        let mut refuse = |setting, why: String| {
            refused.insert(Refusal { interface: settings.name.clone(), setting, why });
        };
        let link = links.iter().find(|link| link.name == settings.name);
        match (&settings.vlan, link) {
            (Some(_), Some(link)) if !link.ours => {
                refuse("vlan", "the host already has an unmanaged interface of that name".into());
            }
            (Some(VlanLink { parent, .. }), _) if !links.iter().any(|l| l.name == *parent) => {
                refuse("vlan.parent", format!("there is no interface {parent}"));
            }
            (None, None) => refuse("", "there is no such interface".into()),
            (None, Some(link)) if link.ours => {
                refuse("", "is a VLAN device of the configuration, and needs `vlan`".into());
            }
            (Some(_), _) | (None, Some(_)) => {}
        }
    }
    refused.extend(guard(&mut desired, links, node_config));
    refused
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    fn link(index: u32, name: &str, addresses: &[(&str, bool)]) -> Link {
        let addresses = addresses.iter().map(|(a, ours)| (a.parse().unwrap(), *ours)).collect();
        Link { index, name: name.into(), mtu: 1500, up: true, addresses, ..Link::default() }
    }

    fn device(index: u32, name: &str, below: u32, id: u16) -> Link {
        Link { vlan: Some((below, id)), ours: true, ..link(index, name, &[]) }
    }

    fn node_config(core: &str) -> Config {
        let text = format!(
            "[node]\nname = \"bng1\"\n[cluster]\naddress = \"10.255.0.1\"\n[dataplane]\ncore = \"{core}\"\n\
             [[dataplane.access]]\ninterface = \"eth1\"\ngroup = \"south\"\n"
        );
        Config::parse(&text, Path::new("bngd.toml")).unwrap()
    }

    fn settings(name: &str) -> LinkSettings {
        LinkSettings { name: name.into(), ..LinkSettings::default() }
    }

    fn rejected(refused: &BTreeSet<Refusal>) -> Vec<(&str, &str)> {
        refused.iter().map(|r| (r.interface.as_str(), r.setting)).collect()
    }

    #[test]
    fn interfaces_in_use_cannot_be_disabled() {
        let links = [
            link(1, "eth0", &[("10.255.0.1/24", false)]),
            link(2, "eth1", &[]),
            link(3, "eth2", &[]),
            device(4, "eth2.7", 3, 7),
            link(5, "eth3", &[]),
        ];
        let off = |name| LinkSettings { up: Some(false), mtu: Some(1400), ..settings(name) };
        let names = ["eth0", "eth1", "eth2", "eth3"];
        let mut desired: Vec<_> = names.map(off).into();
        desired[1].addresses = vec!["192.0.2.5/24".parse().unwrap()];
        // The core is a VLAN device, so both it and its parent must stay up.
        let refused = guard(&mut desired, &links, &node_config("eth2.7"));
        let want = [
            ("eth0", "enabled"),
            ("eth1", "addresses"),
            ("eth1", "enabled"),
            ("eth1", "mtu"),
            ("eth2", "enabled"),
            ("eth2.7", "vlan"),
        ];
        assert_eq!(rejected(&refused), want);
        let of = |name: &str| desired.iter().find(|settings| settings.name == name);
        assert_eq!(of("eth0"), Some(&LinkSettings { mtu: Some(1400), ..settings("eth0") }));
        assert_eq!(of("eth1"), None, "nothing is left to set");
        assert_eq!(of("eth3"), Some(&off("eth3")));
        let vlan = Some(VlanLink { parent: "eth2".into(), id: 7 });
        assert_eq!(of("eth2.7"), Some(&LinkSettings { vlan, ..settings("eth2.7") }));
    }

    #[test]
    fn managed_cluster_address_cannot_be_removed() {
        let links = [link(1, "eth0", &[("10.255.0.1/24", true), ("192.0.2.5/24", true)])];
        let mut desired = Vec::new();
        let refused = guard(&mut desired, &links, &node_config("eth2"));
        assert_eq!(rejected(&refused), [("eth0", "addresses")]);
        let kept: Vec<_> = desired[0].addresses.iter().map(ToString::to_string).collect();
        assert_eq!(kept, ["10.255.0.1/24"]);
    }

    #[test]
    fn members_of_a_bridge_or_bond_in_use_stay_enabled() {
        let port = |index, name, master| Link { master: Some(master), ..link(index, name, &[]) };
        let links = [
            link(1, "br0", &[("10.255.0.1/24", false)]),
            port(2, "bond0", 1),
            port(3, "eth0", 2),
            port(4, "eth3", 9),
        ];
        let off = |name| LinkSettings { up: Some(false), ..settings(name) };
        let mut desired = vec![off("eth0"), off("bond0"), off("eth3")];
        let refused = guard(&mut desired, &links, &node_config("eth2"));
        assert_eq!(rejected(&refused), [("bond0", "enabled"), ("eth0", "enabled")]);
        assert_eq!(desired, [off("eth3")]);
    }

    #[test]
    fn vlan_device_on_an_access_port_is_rejected() {
        let vlan = Some(VlanLink { parent: "eth1".into(), id: 5 });
        let mut desired = vec![LinkSettings { vlan, ..settings("eth1.5") }, settings("eth2")];
        let refused = guard(&mut desired, &[link(2, "eth1", &[])], &node_config("eth2"));
        assert_eq!(rejected(&refused), [("eth1.5", "vlan.parent")]);
        assert_eq!(desired, [settings("eth2")]);
    }

    #[test]
    fn impossible_settings_are_reported_before_commit() {
        let links = [link(2, "eth1", &[]), link(3, "eth2", &[]), device(4, "eth2.7", 3, 7)];
        let vlan = |name, parent: &str, id| {
            let vlan = Some(VlanLink { parent: parent.into(), id });
            LinkSettings { vlan, up: Some(true), ..settings(name) }
        };
        let desired = vec![
            settings("eth9"),
            settings("eth2.7"),
            vlan("eth1.5", "eth1", 5),
            vlan("eth9.5", "eth9", 5),
            vlan("eth2", "eth1", 6),
            vlan("eth2.8", "eth2", 8),
        ];
        let want = [
            ("eth1.5", "vlan.parent"),
            ("eth2", "vlan"),
            ("eth2", "vlan.parent"),
            ("eth2.7", ""),
            ("eth9", ""),
            ("eth9.5", "vlan.parent"),
        ];
        assert_eq!(rejected(&refusals(desired, &links, &node_config("core"))), want);
    }
}
