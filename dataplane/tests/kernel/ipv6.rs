//! IPv6 forwarding, anti-spoofing and control frames.

use crate::frame::{Encap, ICMPV6, UDP, icmpv6, source_mac, udp6};
use crate::lab::{
    CLIENT_MAC, GROUP, Lab, PORT, ROUTER_MAC, Setup, VMAC, drain, group, receive, run,
    run_both_paths, session, vlans,
};
use dataplane::{
    Drift, GroupConfig, Ipv6Route, Networks6, PacketSocket, Services, SessionChange, SessionEntry,
    boottime_now,
};
use model::{Ipv6Net, MacAddr, SessionId};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::time::Duration;

const LINK: &str = "2001:db8:100:5::/64";
const DELEGATED: &str = "2001:db8:7001:100::/56";
/// The subscriber's addresses: from SLAAC, from DHCPv6, and in its delegated prefix.
pub(crate) const OWN: [&str; 3] = ["2001:db8:100:5::9", "2001:db8:0:70::5", "2001:db8:7001:1ff::1"];
const ROUTER: &str = "2001:db8:100::1";
const SERVER: &str = "2001:db8:ffff::7";
/// The core router's own address on the core network.
pub(crate) const CORE_ROUTER: &str = "2001:db8:fe::fe";

fn ip(text: &str) -> Ipv6Addr {
    text.parse().unwrap()
}

pub(crate) fn group6() -> GroupConfig {
    let networks = ["2001:db8:100::/40", "2001:db8:0:70::/64", "2001:db8:7000::/40"];
    let route = |network: &str| Ipv6Route {
        network: network.parse().unwrap(),
        router: ip(ROUTER),
        port: PORT,
        mtu: 1492,
    };
    GroupConfig { ipv6: networks.map(route).into(), ..group(None) }
}

pub(crate) fn session6(encap: Encap) -> SessionEntry {
    let networks = [LINK, "2001:db8:0:70::5", DELEGATED];
    let networks6 = networks.into_iter().map(|net| net.parse::<Ipv6Net>().unwrap()).collect();
    SessionEntry { networks6, ..session(encap) }
}

/// Sets up a group with IPv6, an open fence and a default route to the core router.
pub(crate) async fn prepare(lab: &Lab) {
    lab.dp().put_group(&group6()).await.unwrap();
    lab.open_fence();
    lab.node_command("ip", "-6 addr add 2001:db8:fe::11/64 dev core0 nodad");
    lab.node_command("ip", &format!("-6 route add default via {CORE_ROUTER}"));
    let neighbour = format!("-6 neigh add {CORE_ROUTER} lladdr {ROUTER_MAC} dev core0");
    lab.node_command("ip", &format!("{neighbour} nud permanent"));
}

pub(crate) fn up(from: &str, marker: u32) -> Vec<u8> {
    udp6((ip(from), 4000), (ip(SERVER), 53), marker, 100)
}

pub(crate) fn down(to: &str, marker: u32) -> Vec<u8> {
    udp6((ip(SERVER), 53), (ip(to), 4000), marker, 100)
}

/// The packet after one router.
fn routed(mut packet: Vec<u8>) -> Vec<u8> {
    packet[7] -= 1;
    packet
}

/// Whether an untagged frame is IPv6 with this next header.
fn carries(frame: &[u8], next_header: u8) -> bool {
    frame[12..14] == [0x86, 0xdd] && frame[20] == next_header
}

async fn both_ways(lab: &Lab, encap: Encap) {
    let entry = session6(encap);
    lab.put(entry).await;
    let before = lab.dp().counters(entry.id).unwrap();
    for own in OWN {
        lab.client.send(&encap.data(VMAC, CLIENT_MAC, &up(own, 7))).unwrap();
        let (got, _) = receive(&lab.core, &format!("from {own}"), |f| carries(f, UDP)).await;
        assert_eq!((source_mac(&got), &got[..6]), (VMAC, &ROUTER_MAC.0[..]), "{encap:?}");
        assert_eq!(got[14..], routed(up(own, 7)), "{encap:?}: only the hop limit changes");

        lab.core.send(&Encap::PLAIN.data(VMAC, ROUTER_MAC, &down(own, 8))).unwrap();
        let is_ours = |f: &[u8]| f[..6] == CLIENT_MAC.0;
        let (got, _) = receive(&lab.client, &format!("to {own}"), is_ours).await;
        assert_eq!(got, encap.data(CLIENT_MAC, VMAC, &routed(down(own, 8))), "{encap:?}");
    }
    let after = lab.dp().counters(entry.id).unwrap();
    assert_eq!(after.packets_up - before.packets_up, 3, "{encap:?}");
    assert_eq!(after.bytes_down - before.bytes_down, 3 * 148, "{encap:?}");
}

#[test]
fn ipv6_flows_both_ways_in_every_encapsulation_until_the_fence_expires() {
    run_both_paths("v6wrap", Setup::default(), async |lab: &mut Lab| {
        prepare(lab).await;
        let double = Encap { vlans: vlans(100, 200), outer_tpid: 0x88a8, ..Encap::PLAIN };
        for encap in [Encap::PLAIN, double, Encap::pppoe(7), Encap { pppoe_sid: Some(9), ..double }]
        {
            both_ways(lab, encap).await;
        }
        lab.dp().set_fence(GROUP, boottime_now() + Duration::from_millis(1)).unwrap();
        lab.wait("the fence expires", || boottime_now() > lab.dp().fence(GROUP)).await;
        let encap = Encap { pppoe_sid: Some(9), ..double };
        let before = lab.dropped("fence_shut");
        lab.client.send(&encap.data(VMAC, CLIENT_MAC, &up(OWN[0], 1))).unwrap();
        lab.core.send(&Encap::PLAIN.data(VMAC, ROUTER_MAC, &down(OWN[0], 1))).unwrap();
        lab.wait_dropped("fence_shut", before, 2).await;
        assert!(!drain(&lab.core).iter().any(|f| carries(f, UDP)));
    });
}

#[test]
fn an_access_port_that_has_lost_ipv6_is_repaired() {
    run("v6repair", Setup { fast: false, ..Setup::default() }, async |lab: &mut Lab| {
        prepare(lab).await;
        let settings = |lab: &Lab| {
            let names = "net.ipv6.conf.acc0.accept_ra net.ipv6.conf.acc0.addr_gen_mode";
            lab.node_command("sysctl", names)
                + &lab.node_command("ip", "-6 addr show acc0 scope link")
        };
        let before = settings(lab);
        assert_eq!(lab.dp().audit_nics().await.unwrap(), 0);
        let changes = [
            ("ip", "link set acc0 mtu 1279"),
            ("sysctl", "net.ipv6.conf.acc0.disable_ipv6=1"),
            ("sysctl", "net.ipv6.conf.acc0.disable_ipv6=1 net.ipv6.conf.acc0.disable_ipv6=0"),
            ("sysctl", "net.ipv6.conf.all.forwarding=0"),
            ("ip", "link set acc0 arp on"),
        ];
        for (program, arguments) in changes {
            lab.node_command(program, arguments);
            assert_ne!(lab.dp().audit_nics().await.unwrap(), 0, "{arguments}");
            assert_eq!(settings(lab), before, "{arguments}");
            both_ways(lab, Encap::pppoe(7)).await;
            assert_eq!(lab.dp().audit_nics().await.unwrap(), 0, "{arguments}");
        }
    });
}

#[test]
fn a_rule_that_suppresses_the_default_route_applies_to_uploads() {
    const OTHER_MAC: [u8; 6] = [2, 0, 0, 0, 0, 0x77];
    run_both_paths("v6suppress", Setup::default(), async |lab: &mut Lab| {
        prepare(lab).await;
        lab.put(session6(Encap::PLAIN)).await;
        for command in [
            "neigh add 2001:db8:fe::77 lladdr 02:00:00:00:00:77 dev core0",
            "route add default via 2001:db8:fe::77 table 77",
            "rule add pref 99 lookup main suppress_prefixlength 0",
            "rule add pref 100 iif acc0 lookup 77",
        ] {
            lab.node_command("ip", &format!("-6 {command}"));
        }
        lab.dp().follow_routing_rules().await.unwrap();
        lab.client.send(&Encap::PLAIN.data(VMAC, CLIENT_MAC, &up(OWN[0], 1))).unwrap();
        assert_eq!(receive(&lab.core, "the upload", |f| carries(f, UDP)).await.0[..6], OTHER_MAC);
    });
}

#[test]
fn only_a_session_with_an_inspected_prefix_leaves_the_fast_path() {
    run("v6inspect", Setup::default(), async |lab: &mut Lab| {
        prepare(lab).await;
        for (network, fast) in [("2001:db8:7002::/48", 3), (DELEGATED, 0), ("100.65.0.0/24", 3)] {
            let inspected = [network.parse().unwrap()].into();
            lab.dp().set_services(&Services { inspected, ..Services::default() }).await.unwrap();
            let rules = lab.node_command("nft", "list ruleset");
            let copies =
                rules.lines().filter(|rule| rule.contains(network) && rule.contains("log"));
            assert_eq!(copies.count(), 2, "one rule for each direction: {rules}");
            let before = lab.fast();
            both_ways(lab, Encap::pppoe(7)).await;
            assert_eq!(lab.fast(), before.map(|packets| packets + fast), "{network}");
        }
    });
}

#[test]
fn a_spoofed_ipv6_source_is_dropped() {
    run_both_paths("v6spoof", Setup::default(), async |lab: &mut Lab| {
        prepare(lab).await;
        let encap = Encap { vlans: vlans(100, 0), ..Encap::pppoe(9) };
        let neighbour = SessionEntry {
            id: SessionId(1002),
            address: Ipv4Addr::new(100, 64, 0, 10),
            networks6: Networks6::from_iter(["2001:db8:100:6::/64".parse().unwrap()]),
            ..session(Encap { pppoe_sid: Some(10), ..encap })
        };
        lab.dp()
            .apply(&[SessionChange::Put(session6(encap)), SessionChange::Put(neighbour)])
            .await
            .unwrap();
        let other_mac = MacAddr([2, 0, 0, 0, 0, 0x66]);
        let of_neighbour = up("2001:db8:100:6::9", 1);
        let mut cut = encap.data(VMAC, CLIENT_MAC, &up(OWN[0], 1));
        cut.truncate(80);
        let multicast = udp6((ip(OWN[0]), 1), (ip("ff02::fb"), 5353), 1, 20);
        let rows: Vec<(&str, Vec<u8>, &str)> = vec![
            ("a neighbour's", encap.data(VMAC, CLIENT_MAC, &of_neighbour), "spoofed_source"),
            (
                "its own from another MAC",
                encap.data(VMAC, other_mac, &up(OWN[2], 1)),
                "spoofed_source",
            ),
            (
                "its own without PPPoE",
                Encap { pppoe_sid: None, ..encap }.data(VMAC, CLIENT_MAC, &up(OWN[1], 1)),
                "spoofed_source",
            ),
            (
                "unassigned",
                encap.data(VMAC, CLIENT_MAC, &up("2001:db8:7001:200::1", 1)),
                "no_session",
            ),
            ("link-local", encap.data(VMAC, CLIENT_MAC, &up("fe80::9", 1)), "link_local"),
            ("to a multicast group", encap.data(VMAC, CLIENT_MAC, &multicast), "link_local"),
            ("to another station", encap.data(ROUTER_MAC, CLIENT_MAC, &up(OWN[0], 1)), "other_mac"),
            ("truncated", cut, "malformed"),
        ];
        for (name, frame, reason) in rows {
            let before = lab.dropped(reason);
            lab.client.send(&frame).unwrap();
            lab.wait(&format!("{name}: {reason}"), || lab.dropped(reason) == before + 1).await;
        }
        assert!(!drain(&lab.core).iter().any(|f| carries(f, UDP)));
        assert_eq!(
            lab.dp().take_unknown(GROUP).unwrap(),
            [],
            "IPv6 sources are not reported as unknown"
        );
    });
}

#[test]
fn neighbour_discovery_and_dhcpv6_are_for_the_daemon_alone() {
    run("v6control", Setup::default(), async |lab: &mut Lab| {
        prepare(lab).await;
        let access = PacketSocket::open_access("acc0").unwrap();
        let (host, routers, servers) = (ip("fe80::9"), ip("ff02::2"), ip("ff02::1:2"));
        let solicitation = icmpv6(host, routers, 133, &[0; 4]);
        let dhcp = udp6((host, 546), (servers, 547), 1, 60);
        let all = MacAddr([0x33, 0x33, 0, 0, 0, 2]);
        let tagged = Encap { vlans: vlans(100, 200), outer_tpid: 0x88a8, ..Encap::PLAIN };
        let frames: Vec<Vec<u8>> = [&solicitation, &dhcp]
            .into_iter()
            .flat_map(|packet| {
                [
                    tagged.data(all, CLIENT_MAC, packet),
                    Encap::pppoe(7).data(VMAC, CLIENT_MAC, packet),
                ]
            })
            .collect();
        for frame in &frames {
            lab.client.send(frame).unwrap();
            let (got, _) = receive(&access, "control frame", |_| true).await;
            assert_eq!(got, *frame, "intact, with tags");
        }
        lab.dp().shut_fence(GROUP).unwrap();
        let before = lab.dropped("fence_shut");
        for frame in &frames {
            lab.client.send(frame).unwrap();
        }
        lab.wait_dropped("fence_shut", before, 4).await;
        assert_eq!(drain(&access), Vec::<Vec<u8>>::new());
        assert_eq!(drain(&lab.client), Vec::<Vec<u8>>::new(), "the kernel itself sends nothing");
    });
}

#[test]
fn the_gateway_answers_pings_and_sends_packet_too_big() {
    run("v6router", Setup::default(), async |lab: &mut Lab| {
        prepare(lab).await;
        let encap = Encap::pppoe(77);
        lab.put(session6(encap)).await;
        let closed = udp6((ip(OWN[0]), 1), (ip(ROUTER), 9), 1, 20);
        lab.client.send(&encap.data(VMAC, CLIENT_MAC, &closed)).unwrap();
        let ping = icmpv6(ip(OWN[0]), ip(ROUTER), 128, &[0, 1, 0, 1]);
        lab.client.send(&encap.data(VMAC, CLIENT_MAC, &ping)).unwrap();
        let (got, _) = receive(&lab.client, "first reply", |f| f[..6] == CLIENT_MAC.0).await;
        assert_eq!((source_mac(&got), got[22 + 40]), (VMAC, 129), "an echo reply, not an error");

        let large = udp6((ip(SERVER), 53), (ip(OWN[2]), 4000), 1, 1493 - 48);
        lab.core.send(&Encap::PLAIN.data(VMAC, ROUTER_MAC, &large)).unwrap();
        let is_error = |f: &[u8]| carries(f, ICMPV6) && f[54] == 2;
        let (got, _) = receive(&lab.core, "packet too big", is_error).await;
        assert_eq!(got[58..62], 1492_u32.to_be_bytes());
    });
}

#[test]
fn prefixes_and_routes_outlive_a_restart_and_are_repaired() {
    run("v6drift", Setup::default(), async |lab: &mut Lab| {
        prepare(lab).await;
        let entry = session6(Encap::pppoe(7));
        lab.put(entry).await;
        lab.reopen().await;
        lab.dp().put_group(&group6()).await.unwrap();
        assert_eq!(lab.dp().reconcile(&[entry]).await.unwrap(), Drift::default());

        // Another program removes a prefix and a route.
        let map = lab.pin("networks6");
        let key = "64 0 0 0 0x20 0x01 0x0d 0xb8 0x01 0x00 0 5 0 0 0 0 0 0 0 0";
        lab.node_command("bpftool", &format!("map delete pinned {map} key {key}"));
        lab.node_command("ip", "-6 route del 2001:db8:7000::/40");
        let drift = lab.dp().reconcile(&[entry]).await.unwrap();
        assert_eq!(drift, Drift { missing: 2, ..Drift::default() });
        both_ways(lab, Encap::pppoe(7)).await;

        // A prefix taken from the session stops working.
        let less = SessionEntry { networks6: entry.networks6.iter().take(1).collect(), ..entry };
        lab.put(less).await;
        let before = lab.dropped("no_session");
        for own in [OWN[0], OWN[2]] {
            lab.client.send(&Encap::pppoe(7).data(VMAC, CLIENT_MAC, &up(own, 1))).unwrap();
        }
        lab.wait_dropped("no_session", before, 2).await;
        assert!(lab.dp().reconcile(&[less]).await.unwrap().is_none());
    });
}
