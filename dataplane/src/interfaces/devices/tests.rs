use super::*;
use crate::interfaces::settings::Bond;
use model::PortId;

fn link(index: u32, name: &str) -> Link {
    Link { index, name: name.into(), ..Link::default() }
}

fn bond(index: u32, name: &str, bond: Bond) -> Link {
    Link { master_kind: Some(MasterKind::Bond(bond)), ..link(index, name) }
}

fn port(index: u32, name: &str, master: u32) -> Link {
    Link { master: Some(master), ..link(index, name) }
}

fn vlan(index: u32, name: &str, below: u32, id: u16) -> Link {
    Link { vlan: Some((below, id)), ..link(index, name) }
}

fn devices(access: &[&str], core: &str, links: &[Link]) -> Result<Devices, DataplaneError> {
    let port = |(port, interface): (u16, &&str)| AccessPort {
        port: PortId(port),
        interface: (*interface).into(),
        ..AccessPort::default()
    };
    let access: Vec<_> = (1..).zip(access).map(port).collect();
    Devices::of(&access, Some(core), links)
}

/// Two NICs in a bond with two VLAN devices, a bridge with one port, and a standalone NIC.
fn machine(settings: Bond) -> Vec<Link> {
    vec![
        port(1, "eth0", 3),
        port(2, "eth1", 3),
        bond(3, "bond0", settings),
        vlan(4, "bond0.100", 3, 100),
        vlan(5, "bond0.200", 3, 200),
        Link { master_kind: Some(MasterKind::Bridge), ..link(6, "br0") },
        port(7, "eth2", 6),
        link(8, "eth3"),
    ]
}

#[test]
fn ingress_devices_are_the_bond_members_or_the_interface_itself() {
    // access, core, ingress devices of port 1
    let rows: &[(&str, &str, &[u32])] = &[
        ("eth3", "bond0", &[8]),
        ("bond0", "eth3", &[1, 2]),
        ("bond0.100", "bond0.200", &[4]),
        ("eth3", "br0", &[8]),
    ];
    let links = machine(Bond { active: Some(2), ..Bond::default() });
    for (access, core, want) in rows {
        let found = devices(&[access], core, &links).unwrap();
        assert!(found.ingress.keys().eq(*want), "{access}: {found:?}");
        let own = found.interfaces[*access];
        assert_eq!(found.of_port(1).next(), Some(own), "{access}");
        assert_eq!(found.interfaces.len(), 2);
    }
}

#[test]
fn unsuitable_interfaces_are_rejected_with_a_remedy() {
    let fine = Bond::default();
    let unsupported_mode = Bond { unsupported_mode: Some("rewrites source MAC addresses"), ..fine };
    let arp = Bond { arp_monitoring: true, ..fine };
    // access, core, bond, expected message
    let rows: &[(&[&str], &str, Bond, &str)] = &[
        (&["br0"], "eth3", fine, "interface br0 is a bridge"),
        (&["eth0"], "eth3", fine, "interface eth0 is a member of bond0; configure bond0 instead"),
        (&["eth3"], "eth2", fine, "interface eth2 is a port of the bridge br0; remove it"),
        (&["bond0"], "eth3", unsupported_mode, "set its mode to 802.3ad or active-backup"),
        (
            &["eth3"],
            "bond0.200",
            unsupported_mode,
            "interface bond0.200 depends on bond0, a bond that rewrites",
        ),
        (&["bond0.100"], "eth3", arp, "set its miimon to 100"),
        (&["bond0"], "bond0.200", fine, "would receive the same frames as bond0.200"),
        (&["bond0.100"], "bond0", fine, "its own VLAN device"),
        (&["eth3", "eth9"], "bond0", fine, "interface eth9 does not exist"),
    ];
    for (access, core, bond, message) in rows {
        let refused = devices(access, core, &machine(*bond)).unwrap_err();
        assert!(refused.to_string().contains(message), "{access:?} {core}: {refused}");
    }
    // ARP monitoring works on the core interface.
    devices(&["eth3"], "bond0", &machine(arp)).unwrap();
}
