//! VLAN devices and bridges as access or core interfaces.

use crate::bonds::socket_in;
use crate::forwarding::{ENCAPS, both_ways};
use crate::lab::{Lab, PORT, ROUTER_MAC, Setup, ip, run_nft_optional};
use dataplane::{AccessPort, Config, Dataplane, DataplaneError, XdpMode, check_interfaces};

/// VLAN ID of the devices.
const TAG: u16 = 300;

fn access(interface: &str) -> Vec<AccessPort> {
    vec![AccessPort { port: PORT, interface: interface.into(), ..AccessPort::default() }]
}

/// Creates a VLAN device at both ends of a link; false if the kernel lacks VLAN support.
fn tagged(ours: &str, theirs: &str, far: &str) -> bool {
    let device = |parent: &str| format!("link add link {parent} name {parent}.{TAG}");
    if let Err(why) = ip(&format!("{} type vlan id {TAG}", device(ours))) {
        println!("SKIPPED: no VLAN devices here: {why}");
        return false;
    }
    ip(&format!("link set {ours}.{TAG} up")).unwrap();
    ip(&format!("-n {far} {} type vlan id {TAG}", device(theirs))).unwrap();
    ip(&format!("-n {far} link set {theirs}.{TAG} up")).unwrap();
    true
}

/// Moves the core interface's address, route and neighbour to another interface.
fn move_core_to(interface: &str) {
    ip("addr flush dev core0").unwrap();
    ip(&format!("addr add 192.0.2.11/24 dev {interface}")).unwrap();
    ip("route add default via 192.0.2.254").unwrap();
    ip(&format!("neigh add 192.0.2.254 lladdr {ROUTER_MAC} dev {interface} nud permanent"))
        .unwrap();
}

fn far(test: &str, end: &str) -> String {
    format!("tdp-{}-{test}-{end}", std::process::id())
}

/// Replaces the access port with a VLAN device on top of it. With `purge_first`, the old state is purged first.
async fn serve_at_a_vlan_device(lab: &mut Lab, test: &str, purge_first: bool) {
    let far = far(test, "c");
    if !tagged("acc0", "sub0", &far) {
        return;
    }
    let previous = lab.dp.take().unwrap();
    if purge_first {
        previous.purge().await.unwrap();
    } else {
        previous.close().await;
    }
    lab.cfg = Config { access: access("acc0.300"), xdp: XdpMode::Native, ..lab.cfg.clone() };
    let refused = Dataplane::open(lab.cfg.clone()).await.unwrap_err().to_string();
    assert!(refused.contains("use xdp = generic"), "{refused}");

    lab.cfg.xdp = XdpMode::Auto;
    lab.client = socket_in(&far, "sub0.300");
    lab.reopen().await;
    lab.set_empty_firewall().await;
    lab.open_fence();
    for encap in ENCAPS {
        both_ways(lab, encap).await;
    }
}

#[test]
fn subscribers_are_served_at_a_vlan_device_with_their_own_tags_below_its_tag() {
    let test = async |lab: &mut Lab| serve_at_a_vlan_device(lab, "vacc", true).await;
    run_nft_optional("vacc", Setup::default(), test);
}

#[test]
fn a_vlan_device_takes_the_place_of_the_access_port_that_it_is_on() {
    let test = async |lab: &mut Lab| serve_at_a_vlan_device(lab, "vnext", false).await;
    run_nft_optional("vnext", Setup::default(), test);
}

#[test]
fn the_core_is_reached_by_a_vlan_device() {
    run_nft_optional("vcore", Setup::default(), async |lab: &mut Lab| {
        let far = far("vcore", "r");
        if !tagged("core0", "net0", &far) {
            return;
        }
        lab.dp = None;
        move_core_to("core0.300");
        lab.cfg.core = dataplane::Core::Shared("core0.300".into());
        lab.core = socket_in(&far, "net0.300");
        lab.reopen().await;
        lab.set_empty_firewall().await;
        lab.open_fence();
        for encap in ENCAPS {
            both_ways(lab, encap).await;
        }
    });
}

#[test]
fn the_core_is_reached_by_a_bridge_and_subscribers_are_not() {
    run_nft_optional("bridge", Setup::default(), async |lab: &mut Lab| {
        if let Err(why) = ip("link add br0 type bridge") {
            println!("SKIPPED: no bridges here: {why}");
            return;
        }
        lab.dp = None;
        ip("link set core0 master br0").unwrap();
        ip("link set br0 mtu 1600 up").unwrap();
        move_core_to("br0");
        lab.cfg.core = dataplane::Core::Shared("br0".into());
        lab.reopen().await;
        lab.set_empty_firewall().await;
        lab.open_fence();
        for encap in ENCAPS {
            both_ways(lab, encap).await;
        }

        ip("link add br1 type bridge").unwrap();
        let refused = check_interfaces(&access("br1"), &dataplane::Core::None).await;
        let Err(DataplaneError::InterfaceUnsuitable { name, remedy, .. }) = refused else {
            panic!("{refused:?}");
        };
        assert_eq!(name, "br1");
        assert!(remedy.contains("access port of the group"), "{remedy}");
    });
}
