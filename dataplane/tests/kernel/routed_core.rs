//! A routed core: several core interfaces, and the relay to the active node.

use crate::frame::{Encap, checksum, ipv4, read_udp, udp};
use crate::lab::{
    ADDRESS, CLIENT_MAC, GROUP, Lab, NODE_ADDRESS, ROUTER_MAC, SERVER, Setup, VMAC, can_trace,
    drain_udp, pin_to, receive, run_nft_optional, session,
};
use crate::steering::{has_one_cpu, packets_by_cpu};
use dataplane::{Relay, RoutedGroups, Shaper, XdpMode};
use model::{MacAddr, Rate};
use std::net::Ipv4Addr;

const ENCAP: Encap = Encap::PLAIN;
const PEER: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 12);
const PORT_MAC: MacAddr = MacAddr([2, 0, 0, 0, 0, 0xc0]);
const IPIP: u8 = 4;

fn down(marker: u32) -> Vec<u8> {
    udp((SERVER, 53), (ADDRESS, 4000), marker, 1400)
}

/// Makes the core routed, with a peer and a session.
async fn prepare_relay(lab: &mut Lab) {
    lab.node_command("ip", &format!("link set core0 address {PORT_MAC}"));
    lab.make_routed().await;
    crate::cluster_ports::set_members(lab, &[NODE_ADDRESS.into(), PEER.into()]).await;
    let routed = RoutedGroups {
        networks: [("100.64.0.0/16".parse().unwrap(), GROUP)].into(),
        relays: [(GROUP, Relay { source: NODE_ADDRESS, peer: PEER })].into(),
    };
    lab.dp().set_routed_groups(&routed).await.unwrap();
    lab.put(session(ENCAP)).await;
}

#[test]
fn a_standby_relays_a_packet_once_and_the_active_node_takes_it_only_from_a_member() {
    run_nft_optional("relay", Setup::default(), async |lab| {
        prepare_relay(lab).await;
        let send =
            |packet: &[u8]| lab.core.send(&ENCAP.data(PORT_MAC, ROUTER_MAC, packet)).unwrap();

        send(&down(1));
        let (frame, _) =
            receive(&lab.core, "the relayed packet", |frame| frame.get(23) == Some(&IPIP)).await;
        assert_eq!(frame[..12], [ROUTER_MAC.0, PORT_MAC.0].concat());
        assert_eq!(frame[26..34], [NODE_ADDRESS.octets(), PEER.octets()].concat());
        assert_eq!((checksum(&frame[14..34]), &frame[34..]), (0, &down(1)[..]));
        let shut = lab.dropped("fence_shut");
        send(&ipv4(IPIP, PEER, NODE_ADDRESS, &down(2)));
        lab.wait_dropped("fence_shut", shut, 1).await;
        assert_eq!(lab.dp().relayed_packets(), 1);

        lab.open_fence();
        send(&ipv4(IPIP, SERVER, NODE_ADDRESS, &down(3)));
        send(&ipv4(IPIP, PEER, NODE_ADDRESS, &down(4)));
        send(&down(5));
        for marker in [4, 5] {
            let (frame, _) =
                receive(&lab.client, "a packet", |frame| read_udp(frame).is_some()).await;
            assert_eq!(read_udp(&frame).unwrap().2, marker);
        }
        assert_eq!(lab.fast().down, 2);
    });
}

#[test]
fn a_packet_that_cannot_be_relayed_is_counted() {
    run_nft_optional(
        "relay-loss",
        Setup { xdp: XdpMode::Native, ..Setup::default() },
        async |lab| {
            prepare_relay(lab).await;
            lab.node_command("ip", "link set core0 mtu 1500");
            let send = |bytes: usize| {
                let packet = udp((SERVER, 53), (ADDRESS, 4000), 0, bytes - 28);
                lab.core.send(&ENCAP.data(PORT_MAC, ROUTER_MAC, &packet)).unwrap();
            };
            send(1481);
            lab.wait_dropped("too_big", 0, 1).await;
            // The other end of the veth pair takes no XDP frames.
            send(1480);
            if can_trace() {
                lab.wait_dropped("redirect_failed", 0, 1).await;
            } else {
                println!("SKIPPED: this kernel has no BTF");
            }
        },
    );
}

#[test]
fn relayed_packets_are_spread_across_cpus() {
    const SERVERS: u8 = 100;
    if has_one_cpu() {
        return;
    }
    for xdp in [XdpMode::Generic, XdpMode::Native] {
        run_nft_optional("relay-cpus", Setup { xdp, ..Setup::default() }, async move |lab| {
            pin_to(0);
            prepare_relay(lab).await;
            lab.dp().steer(&[0, 1]).unwrap();
            let send_all = |lab: &Lab| {
                for n in 0..SERVERS {
                    let packet = udp((Ipv4Addr::new(203, 0, 113, n), 443), (ADDRESS, 4000), 0, 100);
                    let relayed = ipv4(IPIP, PEER, NODE_ADDRESS, &packet);
                    lab.core.send(&ENCAP.data(PORT_MAC, ROUTER_MAC, &relayed)).unwrap();
                }
            };
            send_all(lab);
            lab.wait_dropped("fence_shut", 0, SERVERS.into()).await;
            lab.open_fence();
            send_all(lab);
            let mut delivered = 0;
            lab.wait("all packets", || {
                delivered += drain_udp(&lab.client).len();
                delivered == usize::from(SERVERS)
            })
            .await;
            let by_cpu = packets_by_cpu(lab, true);
            assert!(by_cpu[..2].iter().all(|packets| *packets > 25), "{xdp:?}: {by_cpu:?}");
            assert_eq!(lab.dp().relayed_packets(), 0);
        });
    }
}

#[test]
fn upstream_flows_use_both_links_on_the_fast_path() {
    const FLOWS: u8 = 32;
    // A veth port takes no redirects from native XDP, so the tc program chooses the link.
    run_nft_optional(
        "ecmp",
        Setup { xdp: XdpMode::Native, shaper: Shaper::Htb, ..Setup::default() },
        async |lab| {
            let second = lab.make_routed().await;
            lab.open_fence();
            let rate = Rate { down_bps: 100_000_000, up_bps: 100_000_000 };
            lab.put(dataplane::SessionEntry { rate, ..session(ENCAP) }).await;
            for n in 0..FLOWS {
                let packet =
                    udp((ADDRESS, 4000), (Ipv4Addr::new(203, 0, 113, n), 443), n.into(), 100);
                lab.client.send(&ENCAP.data(VMAC, CLIENT_MAC, &packet)).unwrap();
            }
            let mut counts = [0, 0];
            lab.wait("all packets", || {
                counts =
                    [counts[0] + drain_udp(&lab.core).len(), counts[1] + drain_udp(&second).len()];
                counts[0] + counts[1] == usize::from(FLOWS)
            })
            .await;
            assert!(!counts.contains(&0), "{counts:?}");
            assert_eq!(lab.fast().up, u64::from(FLOWS));
            // With a class on each link, the subscriber would get its rate twice.
            assert_eq!(lab.node_command("tc", "class show dev core1"), "");
        },
    );
}
