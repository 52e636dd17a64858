use super::*;
use crate::interfaces::settings::Bond;
use model::PortId;

fn link(index: u32, name: &str) -> Link {
    Link { index, name: name.into(), ..Link::default() }
}

fn bond(index: u32, name: &str, bond: Bond) -> Link {
    Link { joins: Some(Joins::Bond(bond)), ..link(index, name) }
}

fn port(index: u32, name: &str, master: u32) -> Link {
    Link { master: Some(master), ..link(index, name) }
}

fn vlan(index: u32, name: &str, below: u32, id: u16) -> Link {
    Link { vlan: Some((below, id)), ..link(index, name) }
}

fn devices(access: &[&str], core: &str, there: &[Link]) -> Result<Devices, DataplaneError> {
    let port = |(port, interface): (u16, &&str)| AccessPort {
        port: PortId(port),
        interface: (*interface).into(),
        ..AccessPort::default()
    };
    let access: Vec<_> = (1..).zip(access).map(port).collect();
    Devices::of(&access, Some(core), there)
}

/// Two cards in a bond with two VLAN devices, a bridge with a port, and a card.
fn machine(settings: Bond) -> Vec<Link> {
    vec![
        port(1, "eth0", 3),
        port(2, "eth1", 3),
        bond(3, "bond0", settings),
        vlan(4, "bond0.100", 3, 100),
        vlan(5, "bond0.200", 3, 200),
        Link { joins: Some(Joins::Bridge), ..link(6, "br0") },
        port(7, "eth2", 6),
        link(8, "eth3"),
    ]
}

#[test]
fn subscribers_are_heard_at_the_links_of_a_bond_and_else_at_the_interface_itself() {
    // access, core, where port 1 is heard
    let rows: &[(&str, &str, &[u32])] = &[
        ("eth3", "bond0", &[8]),
        ("bond0", "eth3", &[1, 2]),
        ("bond0.100", "bond0.200", &[4]),
        ("eth3", "br0", &[8]),
    ];
    let there = machine(Bond { active: Some(2), ..Bond::default() });
    for (access, core, want) in rows {
        let found = devices(&[access], core, &there).unwrap();
        assert!(found.heard.keys().eq(*want), "{access}: {found:?}");
        let own = found.interfaces[*access];
        assert_eq!(found.of_port(1).next(), Some(own), "{access}");
        assert_eq!(found.interfaces.len(), 2);
    }
}

#[test]
fn what_cannot_serve_subscribers_is_refused_with_what_to_do_instead() {
    let fine = Bond::default();
    let spoils = Bond { spoils: Some("puts addresses of its own on frames"), ..fine };
    let asks = Bond { asks_by_arp: true, ..fine };
    // access, core, bond, words
    let rows: &[(&[&str], &str, Bond, &str)] = &[
        (&["br0"], "eth3", fine, "interface br0 is a bridge"),
        (&["eth0"], "eth3", fine, "interface eth0 is a link of bond0; name bond0"),
        (&["eth3"], "eth2", fine, "interface eth2 is a port of the bridge br0; take it out"),
        (&["bond0"], "eth3", spoils, "set its mode to 802.3ad or active-backup"),
        (&["eth3"], "bond0.200", spoils, "interface bond0.200 needs bond0, a bond that puts"),
        (&["bond0.100"], "eth3", asks, "set its miimon to 100"),
        (&["bond0"], "bond0.200", fine, "would take the same frames as bond0.200"),
        (&["bond0.100"], "bond0", fine, "a VLAN device of its own"),
        (&["eth3", "eth9"], "bond0", fine, "interface eth9 does not exist"),
    ];
    for (access, core, bond, words) in rows {
        let refused = devices(access, core, &machine(*bond)).unwrap_err();
        assert!(refused.to_string().contains(words), "{access:?} {core}: {refused}");
    }
    // Who asks by ARP on the core gets answers.
    devices(&["eth3"], "bond0", &machine(asks)).unwrap();
}
