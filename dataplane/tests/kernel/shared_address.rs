//! CGNAT on an address that the host uses too.

use crate::frame::{Encap, GRE, ipv4, ping, read_udp, udp, update_checksum};
use crate::lab::{
    ADDRESS, CORE_ADDRESS, GROUP, Lab, NODE_ADDRESS, ROUTER_MAC, SERVER, Setup, VMAC, drain, group,
    receive, run_both_paths, session,
};
use crate::nat::{ENCAP, from_client, from_router, is_data, public_source_to};
use dataplane::SessionEntry;
use model::{MacAddr, NatBlock, NatPool, Tick};
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::net::UdpSocket;

const REMOTE: (Ipv4Addr, u16) = (SERVER, 4433);

async fn open(lab: &Lab, public: Ipv4Addr, first_port: u16) {
    let nat =
        NatPool { public: public.into(), ports_per_block: 64, extra_blocks: 0, last_port: None };
    lab.dp().put_group(&group(Some(nat))).await.unwrap();
    lab.open_fence();
    let nat = Some(NatBlock { public, first_port, last_port: first_port + 63 });
    lab.put(SessionEntry { nat, ..session(ENCAP) }).await;
}

fn core_mac(lab: &Lab) -> MacAddr {
    let shown = lab.node_command("ip", "-o link show core0");
    shown.split("link/ether ").nth(1).unwrap()[..17].parse().unwrap()
}

/// Sends a datagram from the router, and waits until the host's socket has it.
async fn reaches_host(lab: &Lab, socket: &UdpSocket, mac: MacAddr, marker: u32) {
    let to = (NODE_ADDRESS, socket.local_addr().unwrap().port());
    lab.core.send(&Encap::PLAIN.data(mac, ROUTER_MAC, &udp(REMOTE, to, marker, 40))).unwrap();
    let mut buf = [0; 64];
    tokio::time::timeout(Duration::from_secs(10), socket.recv(&mut buf)).await.unwrap().unwrap();
    assert_eq!(buf[..4], marker.to_be_bytes());
}

#[test]
fn subscribers_and_the_host_share_its_own_address() {
    run_both_paths("own", Setup::default(), async |lab: &mut Lab| {
        let listener = UdpSocket::bind("0.0.0.0:2050").await.unwrap();
        let connection = UdpSocket::bind("0.0.0.0:0").await.unwrap();
        open(lab, NODE_ADDRESS, 2048).await;
        let mac = core_mac(lab);
        let fast = lab.fast().down;
        let outside = public_source_to(lab, (2050, REMOTE.1), 1).await;
        assert!(outside.0 == NODE_ADDRESS && outside.1 != 2050, "{outside:?}");
        for (marker, mac) in [(2, mac), (3, VMAC)] {
            lab.core
                .send(&Encap::PLAIN.data(mac, ROUTER_MAC, &udp(REMOTE, outside, marker, 40)))
                .unwrap();
            let (got, _) = receive(&lab.client, "the reply", is_data).await;
            assert_eq!(
                (&got[38..42], &got[44..46]),
                (&ADDRESS.octets()[..], &2050u16.to_be_bytes()[..])
            );
            reaches_host(lab, &listener, mac, marker).await;
            reaches_host(lab, &connection, mac, marker).await;
        }
        assert_eq!(lab.fast().down - fast, if lab.cfg.fast { 2 } else { 0 });

        // A program starts to listen on the subscriber's port.
        let late = UdpSocket::bind(("0.0.0.0", outside.1)).await.unwrap();
        lab.dp().follow_host().unwrap();
        reaches_host(lab, &late, mac, 4).await;
        assert_ne!(public_source_to(lab, (2050, REMOTE.1), 5).await, outside);

        lab.dp().set_fence(GROUP, Tick::ZERO).unwrap();
        reaches_host(lab, &listener, mac, 6).await;
        reaches_host(lab, &connection, VMAC, 7).await;
    });
}

#[test]
fn a_public_range_is_routed_via_the_own_address_also_after_the_group_has_left_it() {
    run_both_paths("tied", Setup::default(), async |lab: &mut Lab| {
        let nat = crate::nat::private();
        let block = NatBlock { public: nat.public.first, first_port: 2048, last_port: 2111 };
        let mut tied = group(Some(nat));
        let spare = std::mem::replace(&mut tied.core_address, NODE_ADDRESS);
        lab.dp().put_group(&tied).await.unwrap();
        lab.open_fence();
        lab.put(SessionEntry { nat: Some(block), ..session(ENCAP) }).await;
        for address in [NODE_ADDRESS, spare] {
            tied.core_address = address;
            lab.dp().put_group(&tied).await.unwrap();
            let outside = public_source_to(lab, (2050, REMOTE.1), 1).await;
            let fast = lab.fast().down;
            let reply = udp(REMOTE, outside, 2, 40);
            lab.core.send(&Encap::PLAIN.data(core_mac(lab), ROUTER_MAC, &reply)).unwrap();
            let (got, _) = receive(&lab.client, "the reply", is_data).await;
            assert_eq!(got[38..42], ADDRESS.octets());
            assert_eq!(lab.fast().down - fast, u64::from(lab.cfg.fast));
        }
    });
}

#[test]
fn a_subscriber_never_gets_the_ports_or_tunnels_of_the_host() {
    run_both_paths("hosts", Setup::default(), async |lab: &mut Lab| {
        open(lab, NODE_ADDRESS, 40_000).await;
        lab.client.send(&from_client(&udp((ADDRESS, 40_001), REMOTE, 1, 40))).unwrap();
        lab.wait_dropped("no_port", 0, 1).await;
        lab.client.send(&from_client(&ipv4(GRE, ADDRESS, SERVER, &[0; 24]))).unwrap();
        lab.wait_dropped("untranslated", 0, 1).await;
        assert_eq!(drain(&lab.core).iter().filter_map(|frame| read_udp(frame)).count(), 0);
    });
}

#[test]
fn pings_and_fragments_for_the_own_address_reach_their_receiver() {
    run_both_paths("ownfrag", Setup::default(), async |lab: &mut Lab| {
        open(lab, NODE_ADDRESS, 2048).await;
        let send =
            |ip: &[u8]| lab.core.send(&Encap::PLAIN.data(core_mac(lab), ROUTER_MAC, ip)).unwrap();
        let is_icmp = |kind| {
            move |frame: &[u8]| frame[12..14] == [8, 0] && frame[23] == 1 && frame[34] == kind
        };
        lab.client.send(&from_client(&ping(ADDRESS, SERVER))).unwrap();
        let (request, _) = receive(&lab.core, "the subscriber's ping", is_icmp(8)).await;
        // Another ping with the identifier that is mapped now.
        send(&ipv4(1, SERVER, NODE_ADDRESS, &request[34..]));
        receive(&lab.core, "the host's reply", is_icmp(0)).await;

        let outside = public_source_to(lab, (4000, REMOTE.1), 1).await;
        let whole = udp(REMOTE, outside, 2, 88);
        for (part, flags) in [(&whole[20..60], 0x2000u16), (&whole[60..], 5)] {
            let mut fragment = ipv4(17, SERVER, NODE_ADDRESS, part);
            fragment[6..8].copy_from_slice(&flags.to_be_bytes());
            update_checksum(&mut fragment);
            send(&fragment);
        }
        let (got, _) = receive(&lab.client, "the fragments", is_data).await;
        assert_eq!(
            (&got[38..42], &got[44..46]),
            (&ADDRESS.octets()[..], &4000u16.to_be_bytes()[..])
        );
    });
}

#[test]
fn cgnat_on_the_core_address_is_fenced() {
    run_both_paths("oncore", Setup::default(), async |lab: &mut Lab| {
        open(lab, CORE_ADDRESS, 2048).await;
        let outside = public_source_to(lab, (4000, REMOTE.1), 1).await;
        assert_eq!(outside.0, CORE_ADDRESS);
        lab.core.send(&from_router(&udp(REMOTE, outside, 2, 40))).unwrap();
        receive(&lab.client, "the reply", is_data).await;
        lab.dp().set_fence(GROUP, Tick::ZERO).unwrap();
        lab.core.send(&from_router(&udp(REMOTE, outside, 3, 40))).unwrap();
        lab.wait_dropped("fence_shut", 0, 1).await;
    });
}

#[test]
fn a_wide_range_of_ephemeral_ports_leaves_subscribers_theirs() {
    run_both_paths("wide", Setup::default(), async |lab: &mut Lab| {
        let sysctl = |name| format!("/proc/sys/net/ipv4/{name}");
        std::fs::write(sysctl("ip_local_port_range"), "1024 65535").unwrap();
        std::fs::write(sysctl("ip_local_reserved_ports"), "40000").unwrap();
        let (public, last_port) = (NODE_ADDRESS, Some(32_767));
        let nat =
            NatPool { public: public.into(), ports_per_block: 64, extra_blocks: 0, last_port };
        lab.dp().put_group(&group(Some(nat))).await.unwrap();
        lab.open_fence();
        let nat = Some(NatBlock { public, first_port: 2048, last_port: 2111 });
        lab.put(SessionEntry { nat, ..session(ENCAP) }).await;
        assert_eq!(public_source_to(lab, (2050, REMOTE.1), 1).await, (NODE_ADDRESS, 2050));
        let reserved = std::fs::read_to_string(sysctl("ip_local_reserved_ports")).unwrap();
        assert_eq!(reserved.trim(), "1024-32767,40000");
        let connection = UdpSocket::bind("0.0.0.0:0").await.unwrap();
        reaches_host(lab, &connection, core_mac(lab), 2).await;
    });
}
