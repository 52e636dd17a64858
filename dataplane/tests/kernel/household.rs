//! CGNAT as a household sees it: its neighbours, a full port block, tunnels, and packet sizes.

use crate::firewall::{filter, rule, set};
use crate::frame::{ACK, ESP, FIN, GRE, RST, SYN, ipv4};
use crate::lab::{Lab, Setup, run_both_paths};
use crate::nat::PUBLIC;
use crate::site::{
    self, BLOCK_PORTS, Host, NEIGHBOUR, PRIVATE, PUBLIC_HOST, Tuple, arrived, dnat, exchange,
    forward, fragments, no_inbound, only, reassemble, set_header_checksum,
};
use dataplane::SessionEntry;
use model::Rate;
use model::firewall::{Firewall, Interface, Traffic, Verdict};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

fn v4(host: Host) -> Ipv4Addr {
    let IpAddr::V4(address) = host.address(false) else { panic!() };
    address
}

/// Sends a datagram in two fragments, and returns it as it leaves the node.
async fn forward_split(lab: &Lab, sent: Tuple) -> Tuple {
    let mut got = Vec::new();
    let id = sent.from.port() ^ sent.to.port();
    fragments(&sent.packet_of(0, 1400), id)
        .iter()
        .for_each(|ip| Host::of(sent.from.ip()).send(lab, ip));
    lab.wait(&format!("fragments of {sent:?}"), || {
        got.extend(arrived(lab));
        got.len() == 2
    })
    .await;
    Tuple::of(&reassemble(&got[0].1, &got[1].1)).unwrap()
}

/// Sends a datagram and its reply, whole and in fragments. Returns it as it arrives.
pub(crate) async fn converse(lab: &Lab, sent: Tuple) -> Tuple {
    let arrives = forward(lab, sent, 0).await;
    assert_eq!(forward(lab, arrives.reply(), 0).await, sent.reply());
    assert_eq!(forward_split(lab, sent).await, arrives);
    assert_eq!(forward_split(lab, arrives.reply()).await, sent.reply());
    arrives
}

#[test]
fn neighbours_reach_mapped_and_forwarded_ports_as_from_the_internet() {
    run_both_paths("neighbours", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        // As with a full routing table, which has no route to the node's own public addresses.
        lab.node_command("ip", "route del default");
        lab.node_command("ip", "route add 198.51.100.0/24 via 192.0.2.254");
        let forwarded = SocketAddr::from((PUBLIC, 80));
        let with_forward = Firewall {
            nat: vec![dnat(Interface::Core, only(forwarded), PRIVATE.at(8080))],
            ..Firewall::default()
        };
        for (port, firewall) in [(4000, Firewall::default()), (4001, with_forward)] {
            set(lab, &firewall).await;
            let mapped =
                converse(lab, Tuple::udp(PRIVATE.at(port), Host::Core.at(3478))).await.from;
            let forward = firewall.nat.first().map(|_| (forwarded, 8080));
            for (outside, inside) in [(mapped, port)].into_iter().chain(forward) {
                for host in [Host::Core, PUBLIC_HOST, NEIGHBOUR, PRIVATE] {
                    let arrives =
                        converse(lab, Tuple::udp(host.at(1000 + port + inside), outside)).await;
                    let seen_as = host.block().map_or(v4(host), |block| block.public);
                    assert_eq!(
                        (arrives.from.ip(), arrives.to),
                        (seen_as.into(), PRIVATE.at(inside))
                    );
                }
            }
        }
    });
}

#[test]
fn a_forward_on_another_address_works_through_the_core_router() {
    run_both_paths("via-router", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        let outside = SocketAddr::from(([203, 0, 113, 80], 80));
        let nat = vec![dnat(Interface::Core, only(outside), PRIVATE.at(8080))];
        set(lab, &Firewall { nat, ..filter(vec![rule("all", Verdict::Pass, Traffic::default())]) })
            .await;
        // A business has a routed network besides its address.
        let routed = Ipv4Addr::new(198, 19, 0, 9);
        let mut business = PUBLIC_HOST.entry();
        let network = model::Ipv6Net::around(routed.to_ipv6_mapped(), 125).unwrap();
        business.networks6 = business.networks6.iter().chain([network]).collect();
        lab.dp().reconcile(&[PRIVATE.entry(), business]).await.unwrap();

        for from in [PUBLIC_HOST.at(5000), (routed, 5000).into()] {
            let sent = Tuple::udp(from, outside);
            let (_, at_router) = exchange(lab, PUBLIC_HOST, &sent.packet(0)).await;
            let (host, ip) = exchange(lab, Host::Core, &at_router).await;
            let arrives = Tuple::of(&ip).unwrap();
            assert_eq!((host, arrives.to), (PRIVATE, PRIVATE.at(8080)));
            let (host, ip) = exchange(lab, PRIVATE, &arrives.reply().packet(0)).await;
            assert_eq!((host, Tuple::of(&ip)), (PUBLIC_HOST, Some(sent.reply())));
        }
    });
}

#[test]
fn isolation_hides_private_addresses_from_other_subscribers() {
    run_both_paths("isolation", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        let direct = |from: Host, to: Host, port| Tuple::udp(from.at(port), to.at(7000));
        for sent in [direct(NEIGHBOUR, PRIVATE, 4000), direct(PRIVATE, PUBLIC_HOST, 4000)] {
            assert_eq!(converse(lab, sent).await, sent);
        }
        let all = rule("all", Verdict::Pass, Traffic::default());
        for (port, rules) in [(4001, vec![]), (4002, vec![all])] {
            set(lab, &Firewall { isolate_nat: true, ..filter(rules) }).await;
            for host in [NEIGHBOUR, PUBLIC_HOST] {
                // If it passes, it arrives in place of the next packet.
                host.send(lab, &direct(host, PRIVATE, port).packet(0));
            }
            let arrives = converse(lab, direct(PRIVATE, PUBLIC_HOST, port)).await;
            assert_eq!(arrives.from.ip(), PUBLIC);
        }
    });
}

#[test]
fn isolation_ends_the_open_flows_to_private_addresses() {
    for rule_count in [0, 1] {
        run_both_paths("isolate-open", Setup::default(), async move |lab: &mut Lab| {
            site::open(lab).await;
            let rules = vec![rule("all", Verdict::Pass, Traffic::default()); rule_count];
            set(lab, &filter(rules.clone())).await;
            let ends = [(NEIGHBOUR, PRIVATE), (PUBLIC_HOST, PRIVATE), (PRIVATE, PUBLIC_HOST)];
            let flows = ends.map(|(from, to)| Tuple::udp(from.at(4000), to.at(7000)));
            for sent in flows {
                assert_eq!(converse(lab, sent).await, sent);
            }
            set(lab, &Firewall { isolate_nat: true, ..filter(rules) }).await;
            for sent in [flows[0], flows[0].reply(), flows[1], flows[2].reply()] {
                // If it passes, it arrives in place of the next packet.
                Host::of(sent.from.ip()).send(lab, &sent.packet(0));
            }
            let arrives = converse(lab, Tuple::udp(PRIVATE.at(4001), PUBLIC_HOST.at(7000))).await;
            assert_eq!(arrives.from.ip(), PUBLIC);
        });
    }
}

/// RFC 6888 REQ-11.
#[test]
fn a_block_is_used_to_its_last_port_and_then_still_resolves_names() {
    run_both_paths("last-port", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        // Linux gives its TCP connections even ports.
        let flow = |n: u16| Tuple::udp(PRIVATE.at(32_768 + 2 * n), Host::Core.at(443));
        let mut outside = Vec::new();
        for n in 0..BLOCK_PORTS {
            outside.push(forward(lab, flow(n), 0).await);
        }
        let ports: BTreeSet<u16> = outside.iter().map(|tuple| tuple.from.port()).collect();
        assert_eq!(ports, (2048..2048 + BLOCK_PORTS).collect());
        let (host, error) = exchange(lab, PRIVATE, &flow(BLOCK_PORTS).packet(0)).await;
        assert_eq!((host, error[9], &error[20..22]), (PRIVATE, 1, &[3, 1][..]), "host unreachable");
        assert_eq!(
            (&error[40..52], lab.dropped("no_port")),
            (&flow(BLOCK_PORTS).packet(0)[12..24], 1)
        );

        let queries = [1001, 1001 + BLOCK_PORTS, 1500]
            .map(|port| Tuple::udp(PRIVATE.at(port), Host::Core.at(53)));
        let mut replies = Vec::new();
        for query in queries {
            replies.push((forward(lab, query, 0).await.reply(), query.reply()));
        }
        replies.extend((0..).zip(outside).map(|(n, tuple)| (tuple.reply(), flow(n).reply())));
        for (reply, wanted) in replies {
            assert_eq!(forward(lab, reply, 0).await, wanted);
        }
    });
}

/// RFC 5382 section 5.
#[test]
fn a_mapping_outlives_one_fin_and_a_reset_that_is_ignored() {
    run_both_paths("half-close", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        let state = async || lab.dp().flows(0, 10).await.unwrap()[0].tcp.unwrap();
        let up = Tuple::tcp(PRIVATE.at(4000), Host::Core.at(80));
        let down = forward(lab, up, SYN).await.reply();
        for (packet, flags) in [(down, SYN | ACK), (up, ACK), (up, FIN | ACK), (down, ACK)] {
            forward(lab, packet, flags).await;
        }
        assert_eq!(state().await, "established");
        forward(lab, down, RST).await;
        assert_eq!(state().await, "fin_wait");
        let recovered = async {
            while state().await != "established" {
                forward(lab, down, ACK).await;
                tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            }
        };
        tokio::time::timeout(std::time::Duration::from_secs(20), recovered).await.unwrap();
        forward(lab, down, FIN | ACK).await;
        assert_eq!(state().await, "fin_wait");
    });
}

#[test]
fn one_subscriber_of_an_address_has_a_tunnel_to_a_server() {
    run_both_paths("tunnels", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        let closed = filter(vec![no_inbound()]);
        set(lab, &closed).await;
        let (server, other) = (v4(Host::Core), Ipv4Addr::new(198, 51, 100, 8));
        let tunnels = [(ESP, PRIVATE, server), (GRE, PRIVATE, server), (ESP, NEIGHBOUR, other)];
        let payload = [0, 0, 8, 0, 1, 2, 3, 4, 5, 6, 7, 8];
        for (protocol, host, server) in tunnels {
            let (_, ip) = exchange(lab, host, &ipv4(protocol, v4(host), server, &payload)).await;
            assert_eq!(ip[12..], ipv4(protocol, PUBLIC, server, &payload)[12..]);
        }
        site::take_over(lab).await;
        set(lab, &closed).await;
        for (protocol, host, server) in tunnels {
            let (to, ip) =
                exchange(lab, Host::Core, &ipv4(protocol, server, PUBLIC, &payload)).await;
            assert_eq!((to, &ip[12..]), (host, &ipv4(protocol, server, v4(host), &payload)[12..]));
        }
        // A second tunnel to the same server, and 6in4.
        for (protocol, host) in [(ESP, NEIGHBOUR), (41, PRIVATE)] {
            let (to, error) =
                exchange(lab, host, &ipv4(protocol, v4(host), server, &payload)).await;
            assert_eq!((to, error[9], &error[20..22]), (host, 1, &[3, 13][..]), "prohibited");
        }
        let conflicts = |host: Host| lab.dp().forwarding(host.entry().id).unwrap().tunnel_conflicts;
        assert_eq!([PRIVATE, NEIGHBOUR].map(conflicts), [0, 1]);
    });
}

#[test]
fn pptp_calls_to_one_server_are_told_apart_by_their_call_ids() {
    run_both_paths("pptp", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        let server = v4(Host::Core);
        let request = |host: Host, call_id: u8| {
            let message = [0, 168, 0, 1, 0x1a, 0x2b, 0x3c, 0x4d, 0, 7, 0, 0, 0, call_id, 0, 1];
            Tuple::tcp(host.at(4000), Host::Core.at(1723)).segment_with(&message)
        };
        let gre = |from, to, call_id: u8| {
            ipv4(GRE, from, to, &[0x30, 1, 0x88, 0x0b, 0, 0, 0, call_id, 0, 0, 0, 1])
        };
        assert_eq!(exchange(lab, PRIVATE, &request(PRIVATE, 0)).await.0, Host::Core);
        let (refused, _) = exchange(lab, NEIGHBOUR, &request(NEIGHBOUR, 0)).await;
        assert_eq!(refused, NEIGHBOUR, "a call ID that is in use gets an ICMP error");
        assert_eq!(exchange(lab, NEIGHBOUR, &request(NEIGHBOUR, 1)).await.0, Host::Core);

        for has_failed_over in [false, true] {
            if has_failed_over {
                site::take_over(lab).await;
                set(lab, &Firewall::default()).await;
            }
            for (host, call_id) in [(PRIVATE, 0), (NEIGHBOUR, 1)] {
                let (to, ip) = exchange(lab, host, &gre(v4(host), server, 100 + call_id)).await;
                assert_eq!(
                    (to, &ip[12..]),
                    (Host::Core, &gre(PUBLIC, server, 100 + call_id)[12..])
                );
                let (to, ip) = exchange(lab, Host::Core, &gre(server, PUBLIC, call_id)).await;
                assert_eq!((to, &ip[12..]), (host, &gre(server, v4(host), call_id)[12..]));
            }
            site::assert_dropped(lab, Host::Core, &gre(server, PUBLIC, 2)).await;
        }
    });
}

/// Ages the new mappings by way of their replicated form, which has the idle time.
fn age_mappings(lab: &mut Lab, idle_ticks: u16) {
    for entry in crate::nat::replicated(lab) {
        let dataplane::SyncEntry::Mapping(mapping) = entry else { continue };
        let mut octets = mapping.to_octets();
        octets[25..27].copy_from_slice(&idle_ticks.to_be_bytes());
        let aged = dataplane::Mapping::from_octets(&octets);
        lab.dp().learn(&[dataplane::SyncEntry::Mapping(aged)]).unwrap();
    }
}

/// Otherwise the server's packets for a quiet subscriber would reach its neighbour.
#[test]
fn a_tunnel_keeps_its_owner_until_its_mapping_has_timed_out() {
    for (idle_ticks, owner) in [(35_u16, PRIVATE), (300, PRIVATE), (340, NEIGHBOUR)] {
        run_both_paths("idle-tunnel", Setup::default(), async move |lab: &mut Lab| {
            site::open(lab).await;
            let packet = |host| ipv4(GRE, v4(host), v4(Host::Core), &[0; 12]);
            exchange(lab, PRIVATE, &packet(PRIVATE)).await;
            age_mappings(lab, idle_ticks);
            let (to, _) = exchange(lab, NEIGHBOUR, &packet(NEIGHBOUR)).await;
            assert_eq!(to, if owner == NEIGHBOUR { Host::Core } else { NEIGHBOUR });
            let from_server = ipv4(GRE, v4(Host::Core), PUBLIC, &[0; 12]);
            assert_eq!(exchange(lab, Host::Core, &from_server).await.0, owner);
        });
    }
}

#[test]
fn the_mtu_of_a_session_applies_to_both_ip_versions() {
    run_both_paths("small-mtu", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        let entry = SessionEntry { mtu: Some(1480), ..PUBLIC_HOST.entry() };
        assert_eq!(
            lab.dp().reconcile(&[entry]).await.unwrap().missing,
            2,
            "a route for each version"
        );
        assert!(lab.dp().reconcile(&[entry]).await.unwrap().is_none());
        // IP version, bytes of its header, and the ICMP type for a packet that is too big.
        for (is_ipv6, header, too_big) in [(false, 20, 3), (true, 40, 2)] {
            let at = |host: Host| SocketAddr::new(host.address(is_ipv6), 4000);
            let up = Tuple::tcp(at(PUBLIC_HOST), at(Host::Core));
            for syn in [up, up, up.reply()] {
                let (_, ip) = exchange(lab, Host::of(syn.from.ip()), &syn.packet(SYN)).await;
                let mss = u16::from_be_bytes([ip[header + 22], ip[header + 23]]);
                assert_eq!((Tuple::of(&ip), usize::from(mss)), (Some(syn), 1460 - header));
            }
            let sized = |bytes: usize| up.reply().packet_of(ACK, bytes - header - 24);
            assert_eq!(exchange(lab, Host::Core, &sized(1480)).await.0, PUBLIC_HOST);
            let (host, error) = exchange(lab, Host::Core, &sized(1481)).await;
            assert_eq!((host, error[header]), (Host::Core, too_big));
            assert_eq!(error[header + 6..header + 8], 1480_u16.to_be_bytes());
        }
    });
}

#[test]
fn the_policer_marks_packets_that_support_ecn_before_it_drops() {
    run_both_paths("ecn", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        let cases = [false, true]
            .into_iter()
            .flat_map(|v6| [(v6, true, 2), (v6, false, 1), (v6, false, 0)]);
        for (id, (is_ipv6, is_up, ecn)) in (100..).zip(cases) {
            // A new session has a full bucket. At this rate it gains no packet during the test.
            let rate = Rate { down_bps: 100, up_bps: 100 };
            lab.put(SessionEntry { id: model::SessionId(id), rate, ..PUBLIC_HOST.entry() }).await;
            let at = |host: Host| SocketAddr::new(host.address(is_ipv6), 4000);
            let (from, to) =
                if is_up { (PUBLIC_HOST, Host::Core) } else { (Host::Core, PUBLIC_HOST) };
            let mut packet =
                Tuple::udp(at(from), at(to)).packet_of(0, if is_ipv6 { 1352 } else { 1372 });
            let shift = if is_ipv6 { 4 } else { 0 };
            packet[1] = ecn << shift;
            if !is_ipv6 {
                set_header_checksum(&mut packet);
            }
            let mut marks = Vec::new();
            for _ in 0..11 {
                let (_, ip) = exchange(lab, from, &packet).await;
                assert!(Tuple::of(&ip).is_some());
                marks.push(ip[1] >> shift);
            }
            let marked = if ecn == 0 { 0 } else { 3 };
            assert_eq!(
                marks,
                [vec![ecn; 8], vec![marked; 3]].concat(),
                "IPv6: {is_ipv6}, up: {is_up}"
            );
            let before = lab.dropped("policed");
            from.send(lab, &packet);
            lab.wait_dropped("policed", before, 1).await;
        }
    });
}

/// Receives packets up to one that is sent now.
async fn discard_errors(lab: &Lab) {
    PUBLIC_HOST.send(lab, &Tuple::udp(PUBLIC_HOST.at(9), Host::Core.at(9)).packet(0));
    lab.wait("the marker", || arrived(lab).into_iter().any(|(host, _)| host == Host::Core)).await;
    arrived(lab);
}

#[test]
fn an_extra_block_takes_the_flows_that_a_full_block_refuses() {
    run_both_paths("extra-block", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        let flow = |n: u16| Tuple::udp(PRIVATE.at(32_768 + n), Host::Core.at(443));
        let mut outside = Vec::new();
        for (extra_blocks, first) in
            [([0; 3], 2048), ([40_960, 0, 0], 40_960), ([40_960, 1024, 0], 1024)]
        {
            lab.put(SessionEntry { extra_blocks, ..PRIVATE.entry() }).await;
            discard_errors(lab).await;
            let done = u16::try_from(outside.len()).unwrap();
            for n in done..done + BLOCK_PORTS {
                outside.push(forward(lab, flow(n), 0).await);
            }
            let ports: BTreeSet<u16> =
                outside[done.into()..].iter().map(|tuple| tuple.from.port()).collect();
            assert_eq!(ports, (first..first + BLOCK_PORTS).collect());
            let refused = lab.dropped("no_port");
            PRIVATE.send(lab, &flow(done + BLOCK_PORTS).packet(0));
            lab.wait("a refusal", || lab.dropped("no_port") > refused).await;
        }
        discard_errors(lab).await;
        for (n, tuple) in (0..).zip(outside) {
            assert_eq!(forward(lab, tuple.reply(), 0).await, flow(n).reply());
            assert_eq!(forward(lab, flow(n), 0).await, tuple);
        }
    });
}

#[test]
fn long_run_a_sweep_reports_the_further_blocks_without_a_mapping() {
    run_both_paths("empty-block", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        lab.put(SessionEntry { extra_blocks: [40_960, 1024, 0], ..PRIVATE.entry() }).await;
        lab.put(SessionEntry { extra_blocks: [41_984, 0, 0], ..NEIGHBOUR.entry() }).await;
        let flow = |host: Host, port| Tuple::udp(host.at(port), Host::Core.at(443));
        for n in 0..=BLOCK_PORTS {
            forward(lab, flow(PRIVATE, 32_768 + n), 0).await;
        }
        // Both prefer the last port of a block that has room.
        for port in [BLOCK_PORTS - 1, 2 * BLOCK_PORTS - 1] {
            forward(lab, flow(NEIGHBOUR, port), 0).await;
        }

        drop(lab.dp().take_empty_blocks());
        let swept = async {
            loop {
                match lab.dp().take_empty_blocks() {
                    Some(blocks) => return blocks,
                    None => tokio::time::sleep(std::time::Duration::from_millis(100)).await,
                }
            }
        };
        let empty = tokio::time::timeout(std::time::Duration::from_secs(60), swept).await.unwrap();
        let empty: Vec<_> = empty.iter().map(|block| (block.session.0, block.first_port)).collect();
        assert_eq!(empty, [(1, 1024), (2, 41_984)]);
    });
}

#[test]
fn the_gateway_answers_each_probe_of_a_traceroute() {
    run_both_paths("traceroute", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        // IP version, the offset of its TTL, the bytes of its header, and the ICMP type for an expired packet.
        for (is_ipv6, ttl_at, header, exceeded) in [(false, 8, 20, 11), (true, 7, 40, 3)] {
            let at = |host: Host| SocketAddr::new(host.address(is_ipv6), 33_434);
            let mut probe = Tuple::udp(at(PRIVATE), at(Host::Core)).packet(0);
            probe[ttl_at] = 1;
            if !is_ipv6 {
                set_header_checksum(&mut probe);
            }
            // Twice the kernel's burst, at 20 probes a second.
            let mut pace = tokio::time::interval(std::time::Duration::from_millis(50));
            pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
            for _ in 0..12 {
                pace.tick().await;
                let (host, error) = exchange(lab, PRIVATE, &probe).await;
                assert_eq!((host, error[header]), (PRIVATE, exceeded));
            }
        }
    });
}

#[test]
fn an_mss_at_any_offset_is_clamped_with_the_right_checksum() {
    run_both_paths("odd-mss", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        const MSS: [u8; 4] = [2, 4, 0x05, 0xb4];
        // Nothing, one NOP, two NOPs, and a window scale.
        let fronts: [&[u8]; 4] = [&[], &[1], &[1, 1], &[3, 3, 7]];
        for (is_ipv6, header) in [(false, 20), (true, 40)] {
            let at = |host: Host| SocketAddr::new(host.address(is_ipv6), 4000);
            let up = Tuple::tcp(at(PUBLIC_HOST), at(Host::Core));
            for (syn, front) in fronts.into_iter().flat_map(|f| [(up, f), (up.reply(), f)]) {
                let mut options = [front, &MSS].concat();
                options.resize(8, 1);
                let (_, ip) = exchange(lab, Host::of(syn.from.ip()), &syn.syn_with(&options)).await;
                assert_eq!(Tuple::of(&ip), Some(syn));

                let got = &ip[header + 20..];
                let clamped = u16::try_from(1492 - header - 20).unwrap().to_be_bytes();
                let clamped = [2, 4, clamped[0], clamped[1]];
                let mss_at = got.windows(4).position(|option| option == clamped).unwrap();
                let others = [&got[..mss_at], &got[mss_at + 4..]].concat();
                assert_eq!(others, [front, &options[front.len() + 4..]].concat());
            }
        }
    });
}
