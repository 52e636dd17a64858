//! Which settings of interfaces this node does not take: they would cut it off, or stop the packets of subscribers.

use crate::config::Config;
use dataplane::Link;
use model::{LinkSettings, VlanLink};
use std::collections::BTreeSet;

/// MTU that an access port needs, in octets: 1500 for the subscriber, 8 for PPPoE. RFC 2516 §4.
const ACCESS_MTU_MIN: u32 = 1508;

/// A setting that is refused.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Refusal {
    /// The interface.
    pub interface: String,
    /// The setting, as the configuration names it; empty for all of them.
    pub setting: &'static str,
    /// Why.
    pub why: String,
}

fn is_access(name: &str, own: &Config) -> bool {
    own.dataplane.iter().flat_map(|plane| &plane.access).any(|access| access.interface == name)
}

/// The interfaces that the node's own file relies on, those below them included, with the key that does.
fn in_use<'a>(links: &'a [Link], own: &Config) -> Vec<(&'a Link, &'static str)> {
    let cluster = own.raft_addr.ip();
    let core = own.dataplane.as_ref().and_then(|plane| plane.core.as_ref());
    let mut used = Vec::new();
    for link in links {
        let key = if is_access(&link.name, own) {
            "dataplane.access"
        } else if core == Some(&link.name) {
            "dataplane.core"
        } else if link.addresses.keys().any(|address| address.addr() == cluster) {
            "cluster.address"
        } else {
            continue;
        };
        used.extend(link.with_those_below(links).into_iter().map(|link| (link, key)));
    }
    used
}

/// The VLAN device as settings have it.
fn vlan_of(link: &Link, links: &[Link]) -> Option<VlanLink> {
    let (parent, id) = link.vlan.filter(|_| link.ours)?;
    let parent = links.iter().find(|link| link.index == parent)?.name.clone();
    Some(VlanLink { parent, id })
}

/// Takes out of `wanted` what this node must not do, and tells it.
pub(crate) fn guard(
    wanted: &mut Vec<LinkSettings>,
    links: &[Link],
    own: &Config,
) -> BTreeSet<Refusal> {
    let mut refused = BTreeSet::new();
    wanted.retain(|LinkSettings { name, vlan, .. }| {
        let parent = vlan.as_ref().map(|vlan| vlan.parent.as_str());
        let Some(port) = parent.filter(|parent| is_access(parent, own)) else { return true };
        let why = format!("every tag of the access port {port} is for subscribers");
        refused.insert(Refusal { interface: name.clone(), setting: "vlan.parent", why });
        false
    });
    for (link, key) in in_use(links, own) {
        let mut refuse = |setting, why: String| {
            let why = format!("{why}: `{key}` of this node's bngd.toml relies on it");
            refused.insert(Refusal { interface: link.name.clone(), setting, why });
        };
        let untouched = LinkSettings { name: link.name.clone(), ..LinkSettings::default() };
        let at = wanted.iter().position(|settings| settings.name == link.name);
        let mut settings = at.map_or_else(|| untouched.clone(), |at| wanted.swap_remove(at));
        let vlan = vlan_of(link, links);
        if vlan.is_some() && settings.vlan != vlan {
            refuse("vlan", "the device must stay as it is".to_owned());
            settings.vlan = vlan;
        }
        if settings.up == Some(false) {
            refuse("enabled", "it must stay switched on".to_owned());
            settings.up = None;
        }
        for (address, ours) in &link.addresses {
            let is_cluster = address.addr() == own.raft_addr.ip();
            if *ours && is_cluster && !settings.addresses.contains(address) {
                refuse("addresses", format!("{address} must stay"));
                settings.addresses.push(*address);
            }
        }
        if is_access(&link.name, own) {
            if !settings.addresses.is_empty() {
                refuse("addresses", "an access port has none of its own".to_owned());
                settings.addresses.clear();
            }
            if let Some(mtu) = settings.mtu.take_if(|mtu| *mtu < ACCESS_MTU_MIN) {
                refuse("mtu", format!("{mtu} is less than {ACCESS_MTU_MIN}, which PPPoE needs"));
            }
        }
        if settings != untouched {
            wanted.push(settings);
        }
    }
    refused
}

/// What [`guard`] finds, and what cannot be done on this machine.
pub fn refusals(mut wanted: Vec<LinkSettings>, links: &[Link], own: &Config) -> BTreeSet<Refusal> {
    let mut refused = BTreeSet::new();
    for settings in &wanted {
        let mut refuse = |setting, why: String| {
            refused.insert(Refusal { interface: settings.name.clone(), setting, why });
        };
        let link = links.iter().find(|link| link.name == settings.name);
        match (&settings.vlan, link) {
            (Some(_), Some(link)) if !link.ours => {
                refuse(
                    "vlan",
                    "the machine's own tools have made an interface of that name".into(),
                );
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
    refused.extend(guard(&mut wanted, links, own));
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

    fn own(core: &str) -> Config {
        let text = format!(
            "[node]\nname = \"bng1\"\n[cluster]\naddress = \"10.255.0.1\"\n[dataplane]\ncore = \"{core}\"\n\
             [[dataplane.access]]\ninterface = \"eth1\"\ngroup = \"south\"\n"
        );
        Config::parse(&text, Path::new("bngd.toml")).unwrap()
    }

    fn settings(name: &str) -> LinkSettings {
        LinkSettings { name: name.into(), ..LinkSettings::default() }
    }

    fn told(refused: &BTreeSet<Refusal>) -> Vec<(&str, &str)> {
        refused.iter().map(|r| (r.interface.as_str(), r.setting)).collect()
    }

    #[test]
    fn a_node_is_neither_cut_off_nor_are_its_ports_switched_off() {
        let links = [
            link(1, "eth0", &[("10.255.0.1/24", false)]),
            link(2, "eth1", &[]),
            link(3, "eth2", &[]),
            device(4, "eth2.7", 3, 7),
            link(5, "eth3", &[]),
        ];
        let off = |name| LinkSettings { up: Some(false), mtu: Some(1400), ..settings(name) };
        let names = ["eth0", "eth1", "eth2", "eth3"];
        let mut wanted: Vec<_> = names.map(off).into();
        wanted[1].addresses = vec!["192.0.2.5/24".parse().unwrap()];
        // The core is a VLAN device: what is below it must stay on too, and so must the device itself.
        let refused = guard(&mut wanted, &links, &own("eth2.7"));
        let want = [
            ("eth0", "enabled"),
            ("eth1", "addresses"),
            ("eth1", "enabled"),
            ("eth1", "mtu"),
            ("eth2", "enabled"),
            ("eth2.7", "vlan"),
        ];
        assert_eq!(told(&refused), want);
        let of = |name: &str| wanted.iter().find(|settings| settings.name == name);
        assert_eq!(of("eth0"), Some(&LinkSettings { mtu: Some(1400), ..settings("eth0") }));
        assert_eq!(of("eth1"), None, "nothing is left to set");
        assert_eq!(of("eth3"), Some(&off("eth3")));
        let vlan = Some(VlanLink { parent: "eth2".into(), id: 7 });
        assert_eq!(of("eth2.7"), Some(&LinkSettings { vlan, ..settings("eth2.7") }));
    }

    #[test]
    fn the_address_of_the_node_in_the_cluster_stays_also_when_it_was_set_here() {
        let links = [link(1, "eth0", &[("10.255.0.1/24", true), ("192.0.2.5/24", true)])];
        let mut wanted = Vec::new();
        let refused = guard(&mut wanted, &links, &own("eth2"));
        assert_eq!(told(&refused), [("eth0", "addresses")]);
        let kept: Vec<_> = wanted[0].addresses.iter().map(ToString::to_string).collect();
        assert_eq!(kept, ["10.255.0.1/24"]);
    }

    #[test]
    fn ports_of_a_bridge_or_bond_that_is_relied_on_stay_switched_on() {
        let port = |index, name, master| Link { master: Some(master), ..link(index, name, &[]) };
        let links = [
            link(1, "br0", &[("10.255.0.1/24", false)]),
            port(2, "bond0", 1),
            port(3, "eth0", 2),
            port(4, "eth3", 9),
        ];
        let off = |name| LinkSettings { up: Some(false), ..settings(name) };
        let mut wanted = vec![off("eth0"), off("bond0"), off("eth3")];
        let refused = guard(&mut wanted, &links, &own("eth2"));
        assert_eq!(told(&refused), [("bond0", "enabled"), ("eth0", "enabled")]);
        assert_eq!(wanted, [off("eth3")]);
    }

    #[test]
    fn a_vlan_device_on_an_access_port_is_left_out() {
        let vlan = Some(VlanLink { parent: "eth1".into(), id: 5 });
        let mut wanted = vec![LinkSettings { vlan, ..settings("eth1.5") }, settings("eth2")];
        let refused = guard(&mut wanted, &[link(2, "eth1", &[])], &own("eth2"));
        assert_eq!(told(&refused), [("eth1.5", "vlan.parent")]);
        assert_eq!(wanted, [settings("eth2")]);
    }

    #[test]
    fn what_this_machine_cannot_have_is_told_before_a_commit() {
        let links = [link(2, "eth1", &[]), link(3, "eth2", &[]), device(4, "eth2.7", 3, 7)];
        let vlan = |name, parent: &str, id| {
            let vlan = Some(VlanLink { parent: parent.into(), id });
            LinkSettings { vlan, up: Some(true), ..settings(name) }
        };
        let wanted = vec![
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
        assert_eq!(told(&refusals(wanted, &links, &own("core"))), want);
    }
}
